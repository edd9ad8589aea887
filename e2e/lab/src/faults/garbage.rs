//! Sends malformed frames to the client, quorum and election ports of a running ensemble. The servers must keep
//! serving, with bounded memory growth.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use clap::Args;
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::client::{flags, framed};
use quorate_testkit::peers::process::Memory;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings};
use quorate_testkit::progress::Progress;
use quorate_testkit::random::Random;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL, SetWatchesRequest};
use zk_wire::client::{ConnectRequest, Request};
use zk_wire::election::{InitialMessage, Notification, ServerState, WireVote};
use zk_wire::quorum::{ForwardedRequest, LearnerInfo, Packet};
use zk_wire::{Acl, Epoch, Round, SessionId, Sid, Xid, Zxid};

/// Timeout for one connect or write.
const IO_LIMIT: Duration = Duration::from_secs(2);

/// Timeout for the whole test.
const TOTAL_LIMIT: Duration = Duration::from_secs(180);

/// Time to wait for the server to close a connection after the test has closed its side.
const CLOSE_LIMIT: Duration = Duration::from_millis(200);

/// Maximum number of valid frames before the malformed one. A server closes the connection at the first malformed
/// frame, so each connection has only one.
const REAL_FRAMES_MAX: usize = 4;

/// Maximum memory growth of a server since it began serving, in bytes.
const GROWTH_MAX: u64 = 256 << 20;

/// Maximum number of response bytes to read.
const ANSWER_LEN_MAX: u64 = 1 << 20;

/// A server id that is not a member, so that valid frames from it have no effect.
const STRANGER: Sid = Sid(77);

/// Command-line options of the malformed-frame test.
#[derive(Debug, Clone, Copy, Args)]
pub struct Plan {
    /// Server implementation to test.
    #[arg(long, value_enum, default_value = "quorate")]
    pub kind: Kind,
    /// Number of frames.
    #[arg(long, default_value_t = 20_000)]
    pub frames: usize,
    /// Random seed for the frames. Defaults to the current time.
    #[arg(long, default_value_t = now_ms(), hide_default_value = true)]
    pub seed: u64,
}

/// The port, and so the protocol, that receives the malformed frames.
#[derive(Debug, Clone, Copy)]
enum Port {
    Client,
    Quorum,
    Election,
}

/// Sends malformed frames to three servers, and checks that they keep serving.
///
/// # Errors
/// Fails if a server exits, stops serving, or grows by too much memory.
pub fn run(progress: &Progress, plan: Plan) -> Result<()> {
    progress.say(format!(
        "garbage: quorate-e2e garbage --kind {} --frames {} --seed {}",
        plan.kind.name().to_lowercase(),
        plan.frames,
        plan.seed
    ));
    let mut ensemble = Ensemble::start(plan.kind, 3, &Settings::default())?;
    let mut client = Client::connect(first_address(&ensemble)?, Duration::from_secs(20))?;
    client.create("/before", b"kept", flags::PERSISTENT)?;
    let before = memory(&mut ensemble)?;
    let frames = send_all(&ensemble, plan)?;
    progress.say(format!(
        "sent {frames:?} frames to client, quorum and election ports"
    ));
    ensemble.wait_serving()?;
    let after = memory(&mut ensemble)?;
    for server in &ensemble.servers {
        let mut client = Client::connect(server.client_address(), Duration::from_secs(20))?;
        let path = format!("/after-{}", server.id);
        client.create(&path, b"served", flags::PERSISTENT)?;
        let (data, _) = client.get("/before", false)?;
        ensure!(
            data.as_deref() == Some(b"kept".as_slice()),
            "data changed: {data:?}"
        );
        client.close()?;
    }
    for server in &mut ensemble.servers {
        let id = server.id;
        if let Some(status) = server.process()?.ended()? {
            bail!(
                "server {id} ended with {status}: {}",
                server.process()?.log_tail()
            );
        }
    }
    for (before, after) in before.iter().zip(&after) {
        let (resident, peak) = (before.resident, after.peak);
        println!(
            "memory: {} MiB before, {} MiB at most",
            resident >> 20,
            peak >> 20
        );
        ensure!(
            peak <= resident + GROWTH_MAX || plan.kind == Kind::Apache,
            "memory grew from {resident} to {peak} bytes"
        );
    }
    println!("still serving after {frames:?} frames");
    Ok(())
}

fn first_address(ensemble: &Ensemble) -> Result<SocketAddr> {
    ensemble.addresses().first().copied().context("no servers")
}

fn memory(ensemble: &mut Ensemble) -> Result<Vec<Memory>> {
    ensemble
        .servers
        .iter_mut()
        .map(|server| server.process()?.memory())
        .collect()
}

fn send_all(ensemble: &Ensemble, plan: Plan) -> Result<[usize; 3]> {
    let mut random = Random::new(plan.seed);
    let began = Instant::now();
    let mut sent = [0; 3];
    let mut leader = ensemble.leader()?;
    let mut turn = 0;
    while sent.iter().sum::<usize>() < plan.frames {
        ensure!(
            began.elapsed() < TOTAL_LIMIT,
            "only {sent:?} frames in {TOTAL_LIMIT:?}"
        );
        turn += 1;
        let port = match turn % 3 {
            0 => Port::Client,
            1 => Port::Quorum,
            _ => Port::Election,
        };
        let server = match port {
            // Only the leader accepts connections on the quorum port.
            Port::Quorum => ensemble.servers.iter().find(|server| server.id == leader),
            Port::Client | Port::Election => random.choose(&ensemble.servers),
        };
        let ports = server.context("no servers")?.ports;
        let number = match port {
            Port::Client => ports.client,
            Port::Quorum => ports.quorum,
            Port::Election => ports.election,
        };
        if send((Ipv4Addr::LOCALHOST, number).into(), port, &mut random).is_err() {
            leader = ensemble.leader()?;
        } else if let Some(total) = sent.get_mut(port as usize) {
            *total += 1;
        }
    }
    Ok(sent)
}

/// Sends one malformed frame, preceded by valid frames in half of the cases, and waits until the server has handled it.
fn send(address: SocketAddr, port: Port, random: &mut Random) -> io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, IO_LIMIT)?;
    stream.set_write_timeout(Some(IO_LIMIT))?;
    stream.set_read_timeout(Some(CLOSE_LIMIT))?;
    let real = real_frames(port);
    let mut bytes = Vec::new();
    if random.below(2) == 0
        && let Some(greeting) = real.first()
    {
        bytes.extend_from_slice(greeting);
        for _ in 0..random.below(REAL_FRAMES_MAX) {
            bytes.extend_from_slice(random.choose(&real).map_or(&[], Vec::as_slice));
        }
    }
    bytes.extend_from_slice(&garbage(&real, random));
    stream.write_all(&bytes)?;
    stream.shutdown(Shutdown::Write)?;
    // Wait for the server to close the connection. Any response is acceptable, and so is a reset.
    drop(io::copy(&mut stream.take(ANSWER_LEN_MAX), &mut io::sink()));
    Ok(())
}

fn garbage(real: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut frame = random.choose(real).cloned().unwrap_or_default();
    let length: [u8; 4] = match random.below(8) {
        0 => (-1i32).to_be_bytes(),
        1 => 0i32.to_be_bytes(),
        2 => i32::MAX.to_be_bytes(),
        3 => i32::MIN.to_be_bytes(),
        4 => {
            frame.truncate(random.below(frame.len()));
            return frame;
        }
        5 => {
            for _ in 0..64 {
                frame.extend_from_slice(&random.next_u64().to_be_bytes());
            }
            return frame;
        }
        _ => {
            for _ in 0..=random.below(6) {
                let at = random.below(frame.len());
                if let Some(byte) = frame.get_mut(at) {
                    *byte = random.next_u64().to_le_bytes()[0];
                }
            }
            return frame;
        }
    };
    // Overwrite either the frame's length prefix or a random 4-byte word, which may be the length of a field.
    let words = frame.len() / 4;
    let at = if random.below(2) == 0 {
        0
    } else {
        random.below(words) * 4
    };
    if let Some(word) = frame.get_mut(at..at + 4) {
        word.copy_from_slice(&length);
    }
    frame
}

/// Returns valid frames for the port's protocol. The first frame is the handshake.
fn real_frames(port: Port) -> Vec<Vec<u8>> {
    match port {
        Port::Client => client_frames(),
        Port::Quorum => quorum_packets()
            .iter()
            .map(|packet| packet.encode().to_vec())
            .collect(),
        Port::Election => election_messages(),
    }
}

fn client_frames() -> Vec<Vec<u8>> {
    let greeting = ConnectRequest {
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 4000,
        session: None,
        password: Bytes::from_static(&[0; 16]),
        read_only: Some(false),
    };
    let path = || "/before".to_owned();
    let create = CreateRequest {
        path: "/garbage/none".to_owned(),
        data: Some(Bytes::from_static(b"x")),
        acl: Some(vec![Acl::world(31)]),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    let requests = [
        Request::GetData {
            path: path(),
            watch: true,
        },
        Request::GetChildren2 {
            path: path(),
            watch: true,
        },
        Request::Create {
            create,
            op: CreateOp::Create2,
        },
        Request::Multi(vec![zk_wire::client::MultiOp::Check {
            path: path(),
            version: 7,
        }]),
        Request::SetWatches(SetWatchesRequest {
            data: vec![path()],
            exist: vec![path()],
            child: vec![path()],
            ..SetWatchesRequest::default()
        }),
        Request::Sync { path: Some(path()) },
        Request::Ping,
    ];
    let requests = requests
        .iter()
        .map(|request| request.encode_with_header(Xid(1)));
    std::iter::once(greeting.encode())
        .chain(requests)
        .map(|frame| framed(&frame))
        .collect()
}

fn quorum_packets() -> Vec<Packet> {
    let zxid = Zxid::new(Epoch(1), 1);
    let learner = LearnerInfo {
        waits_for_listing: false,
        ensemble: None,
        config: None,
        accepted_epoch: Epoch(0),
        sid: STRANGER,
        config_version: 0,
        supports_transfer: false,
        instance: None,
        supports_heartbeats: false,
        supports_keeper: false,
        commits_early: false,
        accepts_no_room: false,
        wants_log: false,
    };
    vec![
        Packet::FollowerInfo(learner.clone()),
        Packet::AckEpoch {
            last_zxid: Zxid::ZERO,
            current_epoch: Some(Epoch(0)),
        },
        Packet::ObserverInfo(learner),
        Packet::Ack(zxid),
        Packet::PingReply {
            zxid,
            touched: vec![(SessionId(5), 4000)],
        },
        Packet::Revalidate {
            session: SessionId(5),
            timeout_ms: 4000,
        },
        Packet::Request(ForwardedRequest {
            session: SessionId(5),
            xid: Xid(1),
            op: 1,
            body: Bytes::from_static(b"\0\0\0\x02/x"),
            auth: Vec::new(),
        }),
    ]
}

fn election_messages() -> Vec<Vec<u8>> {
    let greeting = InitialMessage {
        sid: STRANGER,
        addresses: vec!["127.0.0.1:1".to_owned()],
    };
    let notification = Notification {
        sender: None,
        state: ServerState::Looking,
        vote: WireVote {
            leader: Some(STRANGER),
            zxid: Some(Zxid::ZERO),
            epoch: Some(Epoch(0)),
        },
        round: Round(1),
        config: Some("version=0".to_owned()),
    };
    vec![greeting.encode().to_vec(), framed(&notification.encode())]
}
