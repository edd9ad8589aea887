//! The thundering herd case: many clients watch one znode of the maximum size, and read it again after each event.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{self, Sender};
use std::thread;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::framed;
use zk_wire::client::event::EVENT_XID;
use zk_wire::client::{ReplyHeader, Request};
use zk_wire::jute::Reader;
use zk_wire::{Stat, Xid};

use super::requests::{LONGEST, ROOT, Run, TIMEOUT};
use crate::limits::pressure::session;

/// Number of watchers at scale 1.
const WATCHERS: usize = 200;

/// Number of updates after the watchers have begun to read.
const UPDATES: i32 = 3;

/// Encoded sizes of a reply header and of a `Stat`.
const HEADER_LEN: usize = 16;
const STAT_LEN: usize = 68;

/// Updates a large znode that many clients watch. Every watcher must read the last version without reconnecting.
pub(super) fn herd_watchers(run: &mut Run) -> Result<()> {
    let (count, value) = (WATCHERS * run.scale, vec![b'x'; LONGEST]);
    let last_version = run.client.set(ROOT, &value)?.version + UPDATES;
    let streams = (0..count).map(|_| session(run.leader, TIMEOUT));
    let streams: Vec<TcpStream> = streams.collect::<io::Result<_>>()?;
    let (sender, reads) = mpsc::channel();
    let watchers = streams.into_iter().map(|stream| {
        let sender = sender.clone();
        thread::spawn(move || watch(stream, last_version, &sender))
    });
    let watchers: Vec<_> = watchers.collect();
    for _ in 0..UPDATES {
        // Update the znode while half of the watchers are still reading, so that their unread replies
        // keep the old value in memory.
        for _ in 0..count / 2 {
            reads.recv_timeout(TIMEOUT).context("no watcher reads")?;
        }
        run.client.set(ROOT, &value)?;
    }
    for watcher in watchers {
        let outcome = watcher.join().ok().context("a watcher panicked")?;
        outcome.context("a watcher failed")?;
    }
    Ok(())
}

/// Reads the znode after each event until it has `last_version`, and reports each read.
fn watch(mut stream: TcpStream, last_version: i32, reads: &Sender<()>) -> Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let get = Request::GetData {
        path: ROOT.to_owned(),
        watch: true,
    };
    for xid in (1..).map(Xid) {
        stream.write_all(&framed(&get.encode_with_header(xid)))?;
        let version = Stat::decode(&mut read_tail(&mut stream, xid)?)?.version;
        reads.send(())?;
        if version == last_version {
            let close = Xid(xid.0 + 1);
            stream.write_all(&framed(&Request::CloseSession.encode_with_header(close)))?;
            read_tail(&mut stream, close)?;
            break;
        }
        read_tail(&mut stream, EVENT_XID)?;
    }
    Ok(())
}

/// Reads a successful frame with this xid, and returns its last [`STAT_LEN`] bytes. The rest is discarded, because a
/// copy of the value for each watcher would take gigabytes.
fn read_tail(stream: &mut TcpStream, xid: Xid) -> Result<Reader> {
    let (mut len, mut header) = ([0; 4], vec![0; HEADER_LEN]);
    stream.read_exact(&mut len)?;
    stream.read_exact(&mut header)?;
    let header = ReplyHeader::decode(&mut Reader::unlimited(header.into()))?;
    ensure!(
        header.xid == xid && header.err == 0,
        "{header:?} where {xid} was due"
    );
    let body_len = usize::try_from(u32::from_be_bytes(len))?.saturating_sub(HEADER_LEN);
    let mut tail = vec![0; body_len.min(STAT_LEN)];
    io::copy(
        &mut (&*stream).take((body_len - tail.len()) as u64),
        &mut io::sink(),
    )?;
    stream.read_exact(&mut tail)?;
    Ok(Reader::unlimited(tail.into()))
}
