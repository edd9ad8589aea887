//! Connects to the leader and follows its stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncRead;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};
use zk_core::{Input, LinkId};
use zk_wire::membership::HostPort;
use zk_wire::quorum::{From, Packet};

use super::{Activity, Intake, carry, next_of_link, part, snapshot};
use crate::net::connect;
use crate::net::messages::PeerMessage;
use crate::net::nonce;
use crate::net::outbox::Outbox;
use crate::net::peer_auth::PeerAuth;
use crate::net::tls::{PeerSecurity, PeerStream};
use crate::observability::metrics::Summary;

/// Longest pauses that attempts to connect may take together. A leader that has won opens its port
/// at once; one that does not within these is better elected anew. Apache tries 5 times.
const ATTEMPTS: u32 = 10;

/// Pause after the first attempt; it doubles up to `leaderConnectDelayDuringRetryMs`.
const PAUSE_MIN: Duration = Duration::from_millis(2);

/// How long to go on where nobody answers: the leader's name may still lead to where it was before. The
/// machine of the leader may as well be gone, which an election finds out.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// An attempt without success.
#[derive(Debug, Default)]
struct Missed {
    why: String,
    /// Nobody answered.
    silent: bool,
}

impl Missed {
    fn silent(why: String) -> Self {
        Self { why, silent: true }
    }
}

/// A connection to be made.
#[derive(Debug)]
pub struct Dial {
    /// Odd number, chosen by the core.
    pub link: LinkId,
    /// Where the leader may be.
    pub addresses: Vec<HostPort>,
    /// Bound of all attempts.
    pub patience: Duration,
}

/// What every dialed link needs.
#[derive(Debug, Clone)]
pub struct LearnerSide {
    /// Where the sockets live.
    pub runtime: Handle,
    /// Pause between attempts.
    pub retry_delay: Duration,
    /// Bound of waiting for an address to answer, and of one attempt where there is more than one place.
    pub answer_max: Duration,
    /// Bound of a packet's field.
    pub field_len_max: usize,
    /// Bound of the packets that wait for the leader.
    pub queue_bytes_max: usize,
    /// Whether and how connections are secured.
    pub security: PeerSecurity,
    /// Whether and how this server proves who it is.
    pub auth: PeerAuth,
    /// How long it takes to close connections.
    pub closing: Arc<Summary>,
    /// To the core.
    pub to_core: mpsc::Sender<PeerMessage>,
}

/// Up to half as much again, so that learners do not come all at once.
fn jitter(pause: Duration) -> Duration {
    let [random, ..] = nonce::fresh();
    pause * u32::from(random) / 512
}

impl LearnerSide {
    /// Begins to connect; the queue is there at once, so that the core may close what it dials.
    #[must_use]
    pub fn dial(&self, dial: Dial) -> Arc<Outbox> {
        let outbox = Arc::new(Outbox::new(self.queue_bytes_max));
        let (side, queue) = (self.clone(), outbox.clone());
        self.runtime.spawn(async move {
            let link = dial.link;
            let why = side.follow(dial, &queue).await;
            info!("link {} to the leader ended: {why}", link.0);
            if side.send(Input::LinkClosed { link }).await.is_err() {
                debug!("shutting down");
            }
        });
        outbox
    }

    async fn send(&self, input: Input) -> Result<(), String> {
        self.to_core
            .send(PeerMessage::Input(input))
            .await
            .map_err(|_| "shutting down".to_owned())
    }

    async fn follow(&self, dial: Dial, outbox: &Outbox) -> String {
        let stream = tokio::select! {
            connected = timeout(dial.patience, self.connect(&dial.addresses)) => connected,
            why = outbox.finished() => return why,
        };
        let stream = match stream {
            Ok(Ok(stream)) => stream,
            Ok(Err(why)) => return why,
            Err(_) => return "no connection to the leader in time".into(),
        };
        let (mut reader, mut writer, direct) = stream.into_split();
        outbox.connect(direct);
        let read = async {
            let end = self.read(dial.link, &mut reader).await;
            end.err().unwrap_or_default()
        };
        let why = carry(read, outbox.drain_to(&mut writer)).await;
        tokio::spawn(part(reader, writer, self.closing.clone()));
        why
    }

    async fn connect(&self, leader: &[HostPort]) -> Result<PeerStream, String> {
        let start = Instant::now();
        let mut patience = self.retry_delay * ATTEMPTS;
        let mut pause = PAUSE_MIN.min(self.retry_delay);
        loop {
            let mut last = String::new();
            for place in leader {
                let attempt = self.attempt(place);
                // Where there is more than one place, none may hold up the others.
                let outcome = match leader.len() {
                    1 => attempt.await,
                    _ => timeout(self.answer_max, attempt).await.unwrap_or_else(|_| {
                        Err(Missed::silent(format!("{place} does not answer")))
                    }),
                };
                match outcome {
                    Ok(stream) => return Ok(stream),
                    Err(missed) => {
                        if missed.silent {
                            patience = patience.max(SILENCE_MAX);
                        }
                        last = missed.why;
                    }
                }
            }
            if start.elapsed() >= patience {
                return Err(last);
            }
            sleep(pause + jitter(pause)).await;
            pause = (pause * 2).min(self.retry_delay);
        }
    }

    /// One attempt at each address of one place.
    async fn attempt(&self, place: &HostPort) -> Result<PeerStream, Missed> {
        let addresses = quorate_dns::addresses(&place.host, place.port).await;
        let mut last = Missed::default();
        for address in addresses.map_err(|e| Missed::silent(e.to_string()))? {
            let named = |why: String| format!("{place} ({address}): {why}");
            let stream = match connect::server(address, self.answer_max).await {
                Ok(stream) => stream,
                Err(e) => {
                    last = Missed {
                        silent: connect::is_silence(&e),
                        why: named(e.to_string()),
                    };
                    continue;
                }
            };
            let name = quorate_dns::certified(&place.host);
            let proven = match self.security.dialed(stream, name).await {
                Ok(stream) => self.auth.dialed(stream, &place.host).await,
                Err(e) => Err(e),
            };
            match proven {
                Ok(stream) => return Ok(stream),
                Err(e) => {
                    last = Missed {
                        silent: false,
                        why: named(e),
                    };
                }
            }
        }
        Err(last)
    }

    async fn read<R: AsyncRead + Unpin>(&self, link: LinkId, reader: &mut R) -> Result<(), String> {
        self.send(Input::LeaderConnected { link }).await?;
        let (mut buf, mut intake) = (BytesMut::new(), Intake::new(link, &self.to_core));
        loop {
            let next = next_of_link(
                &mut intake,
                reader,
                &mut buf,
                From::Leader,
                self.field_len_max,
            );
            let packet = next.await?;
            let input = if let Packet::Snap(zxid) = packet {
                let activity = Activity::new(link, self.to_core.clone());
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
            self.send(input).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn side() -> LearnerSide {
        LearnerSide {
            runtime: Handle::current(),
            retry_delay: Duration::from_millis(10),
            answer_max: connect::ANSWER_MAX,
            field_len_max: 4096,
            queue_bytes_max: 1 << 20,
            security: PeerSecurity::default(),
            auth: PeerAuth::default(),
            closing: Arc::default(),
            to_core: mpsc::channel(1).0,
        }
    }

    fn at(address: std::net::SocketAddr) -> Vec<HostPort> {
        vec![HostPort {
            host: address.ip().to_string(),
            port: address.port(),
        }]
    }

    #[tokio::test]
    async fn a_leader_that_does_not_answer_yet_is_asked_again() {
        let (listener, _queued) = connect::tests::silent();
        let leader = at(listener.local_addr().unwrap());
        let side = side();
        let accepting = async {
            // Once the first attempt is over.
            sleep(connect::ANSWER_MAX).await;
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
    async fn a_leader_that_refuses_is_not_asked_for_long() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = at(listener.local_addr().unwrap());
        drop(listener);
        let start = Instant::now();
        assert!(side().connect(&leader).await.is_err());
        assert!(start.elapsed() < SILENCE_MAX);
    }
}
