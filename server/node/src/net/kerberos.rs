//! Kerberos around `zk-kerberos`: the keytab, the clock, the random bytes, and the way to the KDC.

mod tickets;

use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use tokio::task::spawn_blocking;
use zk_core::ClientFrame;
use zk_core::sasl::Judged;
use zk_kerberos::{Accepted, Answer, Replays, Service, accept};
use zk_wire::client::Request;

use crate::config::ServiceKerberos;
use crate::context::ServerContext;
use crate::net::nonce;
use crate::observability::repeated::Repeated;

pub use tickets::Tickets;

/// Logins at this process; a ticket is good for clients and servers, and so is its memory.
static REPLAYS: LazyLock<Replays> = LazyLock::new(Replays::default);

static REFUSED: LazyLock<Repeated> =
    LazyLock::new(|| Repeated::new("Kerberos logins of clients refused"));

/// Time since 1970.
pub(crate) fn now() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// Bytes that were never used before.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    const { assert!(N <= zk_core::NONCE_LEN) }
    let fresh = nonce::fresh();
    fresh.first_chunk().copied().expect("it is long enough")
}

/// One login of somebody who connected to this server.
#[derive(Debug, Default)]
pub enum Exchange {
    /// Nothing has come.
    #[default]
    Fresh,
    /// The ticket is good.
    Accepted(Box<Accepted>),
    /// It ended, well or not: there is no second one on a connection.
    Over,
}

impl Exchange {
    /// Takes the next token.
    ///
    /// # Errors
    /// The other side has not proven who it is; why, and what helps.
    pub async fn step(
        &mut self,
        token: Bytes,
        service: &ServiceKerberos,
    ) -> Result<Answer, String> {
        match std::mem::replace(self, Self::Over) {
            Self::Fresh => {
                let service = service.clone();
                // Each time, so that a new keytab counts at once. It may sit on a slow disk.
                let accepted = spawn_blocking(move || first(&token, &service)).await;
                let (accepted, answer) = accepted.map_err(|e| e.to_string())??;
                *self = Self::Accepted(Box::new(accepted));
                Ok(Answer::Token(answer))
            }
            Self::Accepted(mut accepted) => {
                let answer = accepted.step(&token).map_err(|e| e.to_string())?;
                if matches!(answer, Answer::Token(_)) {
                    *self = Self::Accepted(accepted);
                }
                Ok(answer)
            }
            Self::Over => Err("the login has already ended".into()),
        }
    }

    /// Judges a client's tokens of SASL, where clients log in by Kerberos; leaves all else as it is.
    pub async fn judge(
        &mut self,
        frame: ClientFrame,
        context: &ServerContext,
        ip: IpAddr,
    ) -> ClientFrame {
        let ClientFrame::Request {
            xid,
            request: Request::Sasl { token },
            ..
        } = &frame
        else {
            return frame;
        };
        let Some(kerberos) = context.in_force().settings.kerberos.clone() else {
            return frame;
        };
        let judged = match self.step(token.clone(), &kerberos.service).await {
            Ok(Answer::Token(token)) => Ok(Judged::Challenge(token.into())),
            Ok(Answer::Proven(principal)) => {
                let user = kerberos.names.name(&principal);
                let proven = user.map(|user| Judged::Proven { user, answer: None });
                proven.map_err(|e| e.to_string())
            }
            Err(why) => Err(why),
        };
        let judged = judged.unwrap_or_else(|why| {
            let line = format!("Kerberos login of client {ip} refused: {why}");
            REFUSED.warn(Some(ip), line);
            Judged::Refused
        });
        ClientFrame::Sasl { xid: *xid, judged }
    }
}

fn first(token: &[u8], service: &ServiceKerberos) -> Result<(Accepted, Vec<u8>), String> {
    let keytab = service.keys()?;
    let service = Service {
        principal: &service.principal,
        keytab: &keytab,
        replays: &REPLAYS,
    };
    accept(token, service, now(), random()).map_err(|e| e.to_string())
}
