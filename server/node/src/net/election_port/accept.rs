//! Accepts election connections. A connection from a larger server id is kept; one from a smaller id is closed and
//! dialed back.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::join_all;
use quorate_process::listen::listen;
use quorate_settings::BindAddress;
use quorate_tls::PeerStream;
use thiserror::Error;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use zk_wire::election::{Greeting, InitialMessage};

use super::probe::PROBE_SID;
use super::{ElectionPort, advertised_addresses, link};
use crate::net::connect::Target;

const BACKLOG: u32 = 128;

/// Delay between attempts to bind the election port.
const BIND_PAUSE: Duration = Duration::from_secs(1);

/// Time for which a dial-back request may stay silent. A server sends its greeting or closes at once, but a proxy may not.
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);

/// The election port could not be bound.
#[derive(Debug, Error)]
#[error("election port: {0}")]
pub struct BindFailed(#[from] std::io::Error);

/// Binds each address in `binds`, trying up to `attempts` times (`None`: forever), and accepts connections until the
/// task is cancelled. One bound address is enough.
///
/// # Errors
/// Fails if none of the addresses can be bound.
pub async fn run(
    port: Arc<ElectionPort>,
    binds: Vec<BindAddress>,
    attempts: Option<u32>,
) -> Result<(), BindFailed> {
    let (port, several) = (&port, binds.len() > 1);
    port.lock_peers().bound.clear();
    let accepting = binds.iter().map(|bind| async move {
        let ended = accept_at(port, bind, attempts).await;
        if let (Err(e), true) = (&ended, several) {
            warn!("{e}; other servers cannot reach this server at that address; electionPortBindRetry=0 tries \
                   for ever");
        }
        ended
    });
    let ended = join_all(accepting).await;
    ended.into_iter().last().unwrap_or(Ok(()))
}

async fn accept_at(
    port: &Arc<ElectionPort>,
    bind: &BindAddress,
    attempts: Option<u32>,
) -> Result<(), BindFailed> {
    let mut failed = 0;
    let listener = loop {
        match listen(bind, BACKLOG).await {
            Ok(listener) => break listener,
            Err(e) => {
                failed += 1;
                if attempts.is_some_and(|max| failed >= max) {
                    return Err(e.into());
                }
                warn!("election port: {e}; trying again");
                sleep(BIND_PAUSE).await;
            }
        }
    };
    let bound = listener.local_addr()?.ip().to_canonical();
    port.lock_peers().bound.insert(bound);
    accept_all(port, listener).await;
    Ok(())
}

/// Accepts election connections until the task is cancelled. Each counts against the port's `ConnectionLimiter` only
/// during its handshake.
pub(super) async fn accept_all(port: &Arc<ElectionPort>, listener: TcpListener) {
    loop {
        let (stream, address, slot) = port.limiter.accept_with_slot(&listener).await;
        let port = port.clone();
        tokio::spawn(async move {
            match slot.until_evicted(handshake(&port, stream)).await {
                Some(Ok(())) => {}
                Some(Err(why)) => debug!("election port: {address}: {why}"),
                None => {
                    debug!("election port: {address}: closed to make room for another connection")
                }
            }
        });
    }
}

async fn handshake(port: &Arc<ElectionPort>, stream: TcpStream) -> Result<(), String> {
    port.configure_socket(&stream).map_err(|e| e.to_string())?;
    let mut stream = port.security.secure_incoming(stream).await?;
    let hello = timeout(port.handshake_timeout, read_hello(&mut stream))
        .await
        .map_err(|_| "no initial message in time".to_owned())??;
    // Intercept before SASL, because Apache does not log in when it dials an id that is not a voter's.
    if port.probes.intercept(hello.sid) {
        return Ok(());
    }
    // Authenticate before comparing server ids, so that only an authenticated server can trigger a dial-back.
    let mut stream = port.auth.authenticate_incoming(stream).await?;
    let sid = hello.sid;
    if sid == PROBE_SID {
        return port.probes.answer(stream).await;
    }
    if sid == port.sid {
        return Err("the other server has the same id as this one".into());
    }
    let mut connection = stream.connection();
    // A connection that is kept brings its greeting later. Apache closes a dial-back request without one.
    let greeting = match sid < port.sid {
        true => read_greeting(&mut stream).await,
        false => None,
    };
    let source = port
        .admit(sid, &mut connection, greeting)
        .map_err(|why| why.to_string())?;
    let Some(peer_link) = port.register_peer(&hello, connection.address) else {
        return Err(format!("server {sid} is not a member"));
    };
    if sid > port.sid {
        link::spawn(port, &peer_link, stream);
        return Ok(());
    }
    drop(stream);
    let named = [
        advertised_addresses(&hello, None),
        peer_link.configured.clone(),
    ]
    .concat();
    peer_link.request_dial_back(Target::all(source, &named));
    port.dial(&peer_link);
    Ok(())
}

/// Reads the greeting of a server that requests a dial-back. Returns `None` if it sends none.
async fn read_greeting(stream: &mut PeerStream) -> Option<Greeting> {
    let mut buf = BytesMut::new();
    let message = timeout(GREETING_TIMEOUT, link::read_message(stream, &mut buf));
    Greeting::decode(&message.await.ok()?.ok()?)
}

/// Reads the initial message byte by byte, so as not to consume the votes that follow it.
async fn read_hello(stream: &mut PeerStream) -> Result<InitialMessage, String> {
    let mut buf = BytesMut::new();
    loop {
        if let Some(hello) = InitialMessage::take(&mut buf).map_err(|e| e.to_string())? {
            return Ok(hello);
        }
        let byte = stream.read_u8().await.map_err(|e| e.to_string())?;
        buf.extend_from_slice(&[byte]);
    }
}
