//! Accepts and serves learner connections on the quorum port and the observer master port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::join_all;
use quorate_observability::metrics::Summary;
use quorate_observability::repeated::RateLimitedLog;
use quorate_process::listen::listen;
use quorate_settings::BindAddress;
use quorate_tls::{PeerReader, PeerSecurity, PeerWriter};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::debug;
use zk_core::trust::PeerConnection;
use zk_core::{Input, LinkId};
use zk_wire::quorum::{Packet, PacketSource, SessionPacket};

use super::{LinkFlowControl, close_gracefully, next_link_packet, next_packet, run_link};
use crate::net::connection_limiter::ConnectionLimiter;
use crate::net::listen::set_peer_socket_options;
use crate::net::messages::PeerMessage;
use crate::net::outbox::{DirectWriter, Outbox, PlainWriter};
use crate::net::peer_auth::PeerAuth;

/// Maximum number of connections from learners, far more than any real ensemble has. A learner has up to two.
const LINKS_MAX: usize = 1024;

/// Maximum field length in a learner's first packet, which holds only a few numbers.
const FIRST_PACKET_FIELD_LEN_MAX: usize = 4096;

/// Length of the listen backlog, in which learners wait while a new leader starts up.
const BACKLOG: u32 = 128;

/// Delay between attempts to bind the quorum port. Retries are unlimited, because the core stops leading if no learners
/// connect.
pub const QUORUM_BIND_PAUSE: Duration = Duration::from_millis(25);

/// Delay between attempts to bind the observer master port. A follower keeps working without that port.
pub const OBSERVER_BIND_PAUSE: Duration = Duration::from_secs(2);

/// Configuration of a port that accepts learners: the quorum port or the observer master port.
#[derive(Debug, Clone)]
pub struct LeaderPort {
    /// The port's name in log messages.
    pub name: &'static str,
    /// Delay between attempts to bind the port.
    pub bind_pause: Duration,
    /// Timeout for a learner's first packet, which it sends right after connecting.
    pub first_packet_timeout: Duration,
    /// The addresses to listen on.
    pub bind: Vec<BindAddress>,
    /// Maximum length of a field in a learner's packet, in bytes.
    pub field_len_max: usize,
    /// Maximum bytes of packets queued for one learner.
    pub queue_bytes_max: usize,
    /// TLS settings for connections between servers.
    pub security: PeerSecurity,
    /// SASL authentication of learners.
    pub auth: PeerAuth,
    /// Limits incoming connections that have not completed their handshake.
    pub limiter: Arc<ConnectionLimiter>,
    /// Metric for the time that it takes to close a connection.
    pub closing: Arc<Summary>,
    /// Channel to the driver that runs the core.
    pub to_core: mpsc::Sender<PeerMessage>,
}

/// The listener for learner connections, which is opened and closed at the core's request.
#[derive(Debug)]
pub struct LeaderSide {
    runtime: Handle,
    port: Arc<LeaderPort>,
    next: Arc<AtomicU64>,
    permits: Arc<Semaphore>,
    accepting: Option<JoinHandle<()>>,
}

impl LeaderSide {
    /// Creates the listener for `port`, initially closed.
    #[must_use]
    pub fn new(runtime: Handle, port: LeaderPort) -> Self {
        Self {
            runtime,
            port: Arc::new(port),
            next: Arc::new(AtomicU64::new(2)),
            permits: Arc::new(Semaphore::new(LINKS_MAX)),
            accepting: None,
        }
    }

    /// Creates a listener for another learner port that shares this listener's link id sequence.
    #[must_use]
    pub fn sibling(&self, port: LeaderPort) -> Self {
        Self {
            next: self.next.clone(),
            ..Self::new(self.runtime.clone(), port)
        }
    }

    /// Changes the bind addresses, and restarts the listener if it is open.
    pub fn set_bind(&mut self, bind: Vec<BindAddress>) {
        if self.port.bind == bind {
            return;
        }
        self.port = Arc::new(LeaderPort {
            bind,
            ..LeaderPort::clone(&self.port)
        });
        if let Some(task) = self.accepting.take() {
            task.abort();
            self.set_open(true);
        }
    }

    /// Opens or closes the listener. Established links are not affected.
    pub fn set_open(&mut self, open: bool) {
        if let Some(task) = self.accepting.take() {
            if open && !task.is_finished() {
                self.accepting = Some(task);
                return;
            }
            task.abort();
        }
        if open {
            let (port, next, permits) =
                (self.port.clone(), self.next.clone(), self.permits.clone());
            self.accepting = Some(self.runtime.spawn(accept_all(port, next, permits)));
        }
    }
}

/// Accepts learners on all bind addresses concurrently, so that an address that cannot be bound does not block the
/// others.
async fn accept_all(port: Arc<LeaderPort>, next: Arc<AtomicU64>, permits: Arc<Semaphore>) {
    let each = port.bind.iter();
    join_all(each.map(|bind| accept_at(bind, &port, &next, &permits))).await;
}

async fn accept_at(
    bind: &BindAddress,
    port: &Arc<LeaderPort>,
    next: &Arc<AtomicU64>,
    permits: &Arc<Semaphore>,
) {
    let failed = RateLimitedLog::new(format!("{}: cannot listen", port.name));
    let listener = loop {
        match listen(bind, BACKLOG).await {
            Ok(listener) => break listener,
            Err(e) => {
                failed.warn(None, format_args!("{}: {e}; trying again", port.name));
                tokio::time::sleep(port.bind_pause).await;
            }
        }
    };
    debug!("{} open", port.name);
    loop {
        let (stream, address, slot) = port.limiter.accept_with_slot(&listener).await;
        let (port, next, permits) = (port.clone(), next.clone(), permits.clone());
        tokio::spawn(async move {
            let introduced = slot.until_evicted(handshake(&port, stream, address)).await;
            drop(slot);
            let learner = match introduced {
                Some(Ok(learner)) => learner,
                Some(Err(why)) => return debug!("{}: {address}: {why}", port.name),
                None => {
                    return debug!(
                        "{}: {address}: closed to make room for another connection",
                        port.name
                    );
                }
            };
            let Ok(permit) = permits.try_acquire_owned() else {
                port.limiter.count_limit();
                let line = format_args!(
                    "{}: learners have {LINKS_MAX} connections, which is the maximum; {address} is refused",
                    port.name
                );
                return port
                    .limiter
                    .refused
                    .warn(Some(address.ip().to_canonical()), line);
            };
            let link = LinkId(next.fetch_add(2, Ordering::Relaxed));
            let why = serve(&port, link, learner, permit).await;
            debug!("link {} of learner {address} ended: {why}", link.0);
        });
    }
}

/// A learner connection that has authenticated and sent its first packet.
struct Learner {
    reader: PeerReader,
    writer: PeerWriter,
    direct: DirectWriter,
    connection: Box<PeerConnection>,
    /// FOLLOWERINFO, OBSERVERINFO, or the packet that attaches a lease link.
    first: Packet,
    /// Bytes that were already read beyond the first packet.
    buf: BytesMut,
}

/// Performs TLS and SASL on an accepted connection, and reads the learner's first packet. The core only sees
/// connections that pass this handshake.
async fn handshake(
    port: &LeaderPort,
    stream: TcpStream,
    address: SocketAddr,
) -> Result<Learner, String> {
    set_peer_socket_options(&stream).map_err(|e| e.to_string())?;
    let stream = match port.security.secure_incoming(stream).await {
        Ok(stream) => port.auth.authenticate_incoming(stream).await,
        Err(why) => Err(why),
    };
    let stream = stream.inspect_err(|why| {
        let line = format_args!("{}: connection from a learner refused: {why}", port.name);
        port.limiter
            .refused
            .warn(Some(address.ip().to_canonical()), line);
    })?;
    let connection = Box::new(stream.connection());
    let (mut reader, writer, direct) = stream.into_split(PlainWriter::share);
    let mut buf = BytesMut::new();
    let first = next_packet(
        &mut reader,
        &mut buf,
        PacketSource::Learner,
        FIRST_PACKET_FIELD_LEN_MAX,
    );
    let first = timeout(port.first_packet_timeout, first)
        .await
        .map_err(|_| "it did not send its id in time")??;
    if !matches!(
        first,
        Packet::FollowerInfo(_)
            | Packet::ObserverInfo(_)
            | Packet::Sessions(SessionPacket::AttachLeaseLink { .. })
    ) {
        return Err("its first packet is not FOLLOWERINFO or OBSERVERINFO".into());
    }
    Ok(Learner {
        reader,
        writer,
        direct,
        connection,
        first,
        buf,
    })
}

async fn serve(
    port: &LeaderPort,
    link: LinkId,
    learner: Learner,
    permit: OwnedSemaphorePermit,
) -> String {
    let Learner {
        mut reader,
        mut writer,
        direct,
        connection,
        first,
        mut buf,
    } = learner;
    let outbox = Arc::new(Outbox::new(port.queue_bytes_max));
    outbox.attach_socket(direct);
    let read = async {
        let accepted = PeerMessage::LinkAccepted {
            link,
            outbox: outbox.clone(),
            connection,
        };
        if port.to_core.send(accepted).await.is_err() {
            return "shutting down".into();
        }
        let (mut packet, mut flow) = (first, LinkFlowControl::new(link, &port.to_core));
        loop {
            match flow.reserve().await {
                Ok(permit) => {
                    permit.send(PeerMessage::Input(Input::LearnerPacket { link, packet }))
                }
                Err(why) => return why,
            }
            let next = next_link_packet(
                &mut flow,
                &mut reader,
                &mut buf,
                PacketSource::Learner,
                port.field_len_max,
            );
            packet = match next.await {
                Ok(packet) => packet,
                Err(why) => return why,
            };
        }
    };
    let why = run_link(read, outbox.drain_to(&mut writer)).await;
    tokio::spawn(close_gracefully(reader, writer, port.closing.clone()));
    drop(permit);
    if port
        .to_core
        .send(PeerMessage::Input(Input::LinkClosed { link }))
        .await
        .is_err()
    {
        return format!("{why}; shutting down");
    }
    why
}
