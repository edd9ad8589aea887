//! The I/O around the sans-I/O `zk-kerberos` crate: keytab files, the clock, randomness and connections to the KDC.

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

/// Process-wide Kerberos replay cache. Client and peer logins share it, because the same ticket is valid for both.
static REPLAYS: LazyLock<Replays> = LazyLock::new(Replays::default);

static REFUSED: LazyLock<Repeated> =
    LazyLock::new(|| Repeated::new("Kerberos logins of clients refused"));

/// Returns the current time as a duration since the Unix epoch.
pub(crate) fn now() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// Returns `N` cryptographically secure random bytes.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    const { assert!(N <= zk_core::NONCE_LEN) }
    let fresh = nonce::fresh();
    fresh.first_chunk().copied().expect("it is long enough")
}

/// The server-side state of the Kerberos (GSSAPI) login on one incoming connection.
#[derive(Debug, Default)]
pub enum Exchange {
    /// No token has been received yet.
    #[default]
    Fresh,
    /// The ticket was accepted, and the rest of the SASL exchange is in progress.
    Accepted(Box<Accepted>),
    /// The login succeeded or failed. A connection cannot log in a second time.
    Over,
}

impl Exchange {
    /// Processes the next token of the Kerberos login.
    ///
    /// # Errors
    /// Fails if authentication fails or the login has already ended. The message gives the cause and a remedy.
    pub async fn step(
        &mut self,
        token: Bytes,
        service: &ServiceKerberos,
    ) -> Result<Answer, String> {
        match std::mem::replace(self, Self::Over) {
            Self::Fresh => {
                let service = service.clone();
                // Read the keytab for each login, so that new keys take effect at once. Use a blocking thread, as the
                // disk may be slow.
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

    /// If Kerberos is configured for clients, verifies the token of a SASL request and replaces the frame with the
    /// result. Other frames are returned unchanged.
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
