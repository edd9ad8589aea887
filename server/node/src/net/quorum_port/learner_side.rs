//! The learner's side of the quorum port: connects to the leader and passes its packets to the core.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use quorate_observability::metrics::Summary;
use quorate_process::memory::pressure;
use quorate_process::nonce;
use quorate_tls::{PeerSecurity, PeerStream};
use tokio::io::AsyncRead;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};
use zk_core::{Input, LinkId};
use zk_wire::quorum::{Packet, PacketSource};

use super::{
    LinkFlowControl, ProgressReporter, close_gracefully, next_link_packet, run_link, snapshot,
};
use crate::net::connect::{self, Target};
use crate::net::messages::PeerMessage;
use crate::net::outbox::{Outbox, PlainWriter};
use crate::net::peer_auth::PeerAuth;

/// The learner stops dialing the leader once `ATTEMPTS * retry_delay` has elapsed. A new leader opens its port at once,
/// so a new election is better than a longer wait. Apache makes 5 attempts.
const ATTEMPTS: u32 = 10;

/// Initial delay between connection attempts. Doubles after each, up to `leaderConnectDelayDuringRetryMs`.
/// The first attempt often precedes the end of the leader's own election by a fraction of a millisecond.
const PAUSE_MIN: Duration = Duration::from_micros(125);

/// Minimum time to keep retrying a leader that is unreachable, because its DNS name may still resolve to an old
/// address. Kept short because its host may be down, which only a new election resolves.
const UNREACHABLE_RETRY_WINDOW: Duration = Duration::from_secs(3);

/// A request from the core to connect to the leader.
#[derive(Debug)]
pub struct Dial {
    /// The id that the core chose for the link. Dialed links have odd ids.
    pub link: LinkId,
    /// The leader's candidate addresses, in order of preference.
    pub addresses: Vec<Target>,
    /// Total timeout for all connection attempts.
    pub timeout: Duration,
}

/// Configuration for a learner's connections to the leader.
#[derive(Debug, Clone)]
pub struct LearnerSide {
    /// The Tokio runtime that runs the connection tasks.
    pub runtime: Handle,
    /// Maximum delay between connection attempts (`leaderConnectDelayDuringRetryMs`).
    pub retry_delay: Duration,
    /// Timeout for one TCP connect.
    pub attempt_timeout: Duration,
    /// Maximum length of a field in a packet from the leader, in bytes.
    pub field_len_max: usize,
    /// Maximum bytes of packets queued for the leader.
    pub queue_bytes_max: usize,
    /// TLS settings for connections between servers.
    pub security: PeerSecurity,
    /// SASL authentication with the leader.
    pub auth: PeerAuth,
    /// Metric for the time that it takes to close a connection.
    pub closing: Arc<Summary>,
    /// Channel to the driver that runs the core.
    pub to_core: mpsc::Sender<PeerMessage>,
}

/// Returns a random delay of up to half of `pause`, so that learners do not all retry at the same moment.
fn jitter(pause: Duration) -> Duration {
    let [random, ..] = nonce::fresh();
    pause * u32::from(random) / 512
}

impl LearnerSide {
    /// Starts connecting to the leader in the background. Returns the link's outbox at once, so that the core can close
    /// a link that is still connecting.
    #[must_use]
    pub fn dial(&self, dial: Dial) -> Arc<Outbox> {
        let outbox = Arc::new(Outbox::new(self.queue_bytes_max));
        let (side, queue) = (self.clone(), outbox.clone());
        self.runtime.spawn(async move {
            let link = dial.link;
            let why = side.follow(dial, &queue).await;
            info!("link {} to the leader ended: {why}", link.0);
            let closed = PeerMessage::Input(Input::LinkClosed { link });
            if side.to_core.send(closed).await.is_err() {
                debug!("shutting down");
            }
        });
        outbox
    }

    async fn follow(&self, dial: Dial, outbox: &Outbox) -> String {
        let stream = tokio::select! {
            connected = timeout(dial.timeout, self.connect(&dial.addresses)) => connected,
            why = outbox.finished() => return why,
        };
        let stream = match stream {
            Ok(Ok(stream)) => stream,
            Ok(Err(why)) => return why,
            Err(_) => return "no connection to the leader in time".into(),
        };
        let (mut reader, mut writer, direct) = stream.into_split(PlainWriter::share);
        outbox.attach_socket(direct);
        let read = async {
            let end = self.read(dial.link, &mut reader).await;
            end.err().unwrap_or_default()
        };
        let why = run_link(read, outbox.drain_to(&mut writer)).await;
        tokio::spawn(close_gracefully(reader, writer, self.closing.clone()));
        why
    }

    async fn connect(&self, leader: &[Target]) -> Result<PeerStream, String> {
        let start = Instant::now();
        let mut retry_window = self.retry_delay * ATTEMPTS;
        let mut pause = PAUSE_MIN.min(self.retry_delay);
        loop {
            let handshake = |stream, host| self.handshake(stream, host);
            let error = match connect::any(leader, self.attempt_timeout, handshake).await {
                Ok(stream) => return Ok(stream),
                Err(error) => error,
            };
            if connect::is_unreachable(&error) {
                retry_window = retry_window.max(UNREACHABLE_RETRY_WINDOW);
            }
            if start.elapsed() >= retry_window {
                return Err(error.to_string());
            }
            sleep(pause + jitter(pause)).await;
            pause = (pause * 2).min(self.retry_delay);
        }
    }

    /// Performs TLS and SASL on `stream`, a connection to the server `host`.
    async fn handshake(&self, stream: TcpStream, host: String) -> Result<PeerStream, String> {
        let name = zk_dns::certificate_name(&host);
        let stream = self.security.secure_outgoing(stream, name).await?;
        self.auth.authenticate_outgoing(stream, &host).await
    }

    async fn read<R: AsyncRead + Unpin>(&self, link: LinkId, reader: &mut R) -> Result<(), String> {
        let (mut buf, mut flow) = (BytesMut::new(), LinkFlowControl::new(link, &self.to_core));
        let connected = Input::LeaderConnected { link };
        flow.reserve().await?.send(PeerMessage::Input(connected));
        loop {
            let next = next_link_packet(
                &mut flow,
                reader,
                &mut buf,
                PacketSource::Leader,
                self.field_len_max,
            );
            let packet = next.await?;
            if matches!(packet, Packet::Proposal { .. } | Packet::Inform { .. }) {
                pressure::pace().await;
            }
            let input = if let Packet::Snap(zxid) = packet {
                // Let the core drop a large tree before the next one is built.
                let snap = Input::LeaderPacket { link, packet };
                flow.reserve().await?.send(PeerMessage::Input(snap));
                flow.drain().await?;
                let activity = ProgressReporter::new(link, self.to_core.clone());
                let database =
                    snapshot::receive(reader, &mut buf, zxid, self.field_len_max, activity).await?;
                Input::LeaderSnapshot {
                    link,
                    zxid,
                    database,
                }
            } else {
                Input::LeaderPacket { link, packet }
            };
            flow.reserve().await?.send(PeerMessage::Input(input));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::connect::tests::host_port;

    fn side() -> LearnerSide {
        LearnerSide {
            runtime: Handle::current(),
            retry_delay: Duration::from_millis(10),
            attempt_timeout: connect::ATTEMPT_TIMEOUT,
            field_len_max: 4096,
            queue_bytes_max: 1 << 20,
            security: PeerSecurity::default(),
            auth: PeerAuth::default(),
            closing: Arc::default(),
            to_core: mpsc::channel(1).0,
        }
    }

    #[tokio::test]
    async fn connect_to_unresponsive_leader_is_retried_after_timeout() {
        let (listener, _queued) = connect::tests::unresponsive_listener();
        let leader = Target::all(None, &[host_port(listener.local_addr().unwrap())]);
        let side = side();
        let accepting = async {
            // Start accepting only after the first connection attempt has timed out.
            sleep(connect::ATTEMPT_TIMEOUT).await;
            let mut accepted = Vec::new();
            loop {
                accepted.push(listener.accept().await.unwrap());
            }
        };
        tokio::select! {
            connected = side.connect(&leader) => { connected.unwrap(); }
            () = accepting => {}
        }
    }

    #[tokio::test]
    async fn leader_that_listens_late_is_reached_while_its_other_address_is_unresponsive() {
        let late = tokio::net::TcpSocket::new_v4().unwrap();
        late.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (dead, _queued) = connect::tests::unresponsive_listener();
        let addresses = [late.local_addr(), dead.local_addr()];
        let leader = Target::all(None, &addresses.map(|address| host_port(address.unwrap())));
        let mut side = side();
        side.attempt_timeout = Duration::from_secs(60);
        let mut connecting = std::pin::pin!(side.connect(&leader));
        let early = timeout(connect::ATTEMPT_TIMEOUT / 2, &mut connecting).await;
        assert!(early.is_err(), "{early:?}");
        let _listener = late.listen(8).unwrap();
        let connected = timeout(side.attempt_timeout / 4, connecting).await;
        connected.expect("a connection in time").unwrap();
    }

    #[tokio::test]
    async fn refused_connection_to_leader_fails_before_retry_window_ends() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = Target::all(None, &[host_port(listener.local_addr().unwrap())]);
        drop(listener);
        let start = Instant::now();
        assert!(side().connect(&leader).await.is_err());
        assert!(start.elapsed() < UNREACHABLE_RETRY_WINDOW);
    }
}
