//! Tickets for other servers, from a KDC. They are kept for as long as they are good, so that elections need no KDC.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use zk_kerberos::{ANSWER_LEN_MAX, Credential, Principal, Question};
use zk_wire::membership::HostPort;

use super::{now, random};
use crate::config::LearnerKerberos;

/// Patience with each KDC: whoever waits for the ticket is patient for 10 s.
const PATIENCE: Duration = Duration::from_secs(3);

/// A ticket that expires sooner is replaced.
const SPARE: Duration = Duration::from_secs(10 * 60);

/// Tickets by the service that they are for.
#[derive(Debug, Default)]
pub struct Tickets(Mutex<BTreeMap<Principal, Kept>>);

#[derive(Debug, Clone)]
struct Kept {
    ticket: Credential,
    /// Whether it was refused: the service may have a new key.
    is_doubted: bool,
}

impl Kept {
    fn lasts(&self, spare: Duration) -> bool {
        self.ticket.expires > now() + spare
    }
}

impl Tickets {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Principal, Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// One for the server on `host`.
    ///
    /// # Errors
    /// There is none to be had; why, and what helps.
    pub async fn get(&self, kerberos: &LearnerKerberos, host: &str) -> Result<Credential, String> {
        let service = service_on(kerberos, host)?;
        let known = self.lock().get(&service).cloned();
        let known = known.filter(|known| known.lasts(Duration::ZERO));
        if let Some(known) = &known
            && known.lasts(SPARE)
            && !known.is_doubted
        {
            return Ok(known.ticket.clone());
        }
        match fetch(kerberos, &service).await {
            Ok(ticket) => {
                let kept = Kept {
                    ticket: ticket.clone(),
                    is_doubted: false,
                };
                self.lock().insert(service, kept);
                Ok(ticket)
            }
            // Any that is good is better than none.
            Err(why) => known.map(|known| known.ticket).ok_or(why),
        }
    }

    /// The server on `host` did not take its ticket.
    pub fn doubt(&self, kerberos: &LearnerKerberos, host: &str) {
        if let Ok(service) = service_on(kerberos, host)
            && let Some(kept) = self.lock().get_mut(&service)
        {
            kept.is_doubted = true;
        }
    }
}

/// `_HOST` stands for the host that is connected to.
fn service_on(kerberos: &LearnerKerberos, host: &str) -> Result<Principal, String> {
    let name = kerberos
        .peers
        .replace("/_HOST", &format!("/{}", host.to_lowercase()));
    let name = if name.contains('@') {
        name
    } else {
        format!("{name}@{}", kerberos.own.principal.realm)
    };
    name.parse()
        .map_err(|e| format!("quorum.auth.kerberos.servicePrincipal: {e}"))
}

async fn fetch(kerberos: &LearnerKerberos, service: &Principal) -> Result<Credential, String> {
    let own = kerberos.own.clone();
    let keytab = spawn_blocking(move || own.keys()).await;
    let keytab = keytab.map_err(|e| e.to_string())??;
    let client = &kerberos.own.principal;
    let mut unreached = Vec::new();
    for kdc in &kerberos.kdcs {
        let question = Question::new(client, service, &keytab, now(), random(), random());
        let question = question.map_err(|e| e.to_string())?;
        match timeout(PATIENCE, ask(kdc, &question.message)).await {
            Ok(Ok(answer)) => return question.answered(&answer).map_err(|e| e.to_string()),
            Ok(Err(e)) => unreached.push(format!("{kdc}: {e}")),
            Err(_) => unreached.push(format!("{kdc}: no answer in {} s", PATIENCE.as_secs())),
        }
    }
    let path = kerberos.kdcs_from.display();
    let unreached = unreached.join("; ");
    Err(format!("no KDC listed in {path} answers ({unreached})"))
}

/// One question and its answer, each behind its length.
async fn ask(kdc: &HostPort, question: &[u8]) -> std::io::Result<Vec<u8>> {
    let addresses = quorate_dns::addresses(&kdc.host, kdc.port).await;
    let addresses = addresses.map_err(std::io::Error::other)?;
    let mut stream = TcpStream::connect(addresses.as_slice()).await?;
    let len = u32::try_from(question.len()).map_err(std::io::Error::other)?;
    let message = [&len.to_be_bytes(), question].concat();
    stream.write_all(&message).await?;
    let len = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if len > ANSWER_LEN_MAX {
        return Err(std::io::Error::other("the answer has an invalid length"));
    }
    let mut answer = vec![0; len];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
