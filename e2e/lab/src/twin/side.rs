//! One side of the twin test: executes script steps on a set of servers, and records the responses.
//!
//! Each burst is followed by a ping that acts as a barrier: its reply proves that all earlier requests were answered, so
//! the test needs neither reply counts nor sleeps. The other connections get a ping as well, to flush their watch
//! events. In an ensemble, a sync precedes that ping and is repeated until it reports the newest zxid that any server
//! has reported. This is needed because another server may lag, and so may the leader, whose sync does not wait.

mod handshake;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use quorate_testkit::peers::four_letter;
use quorate_testkit::tls_files;

use super::link::{FrameReadResult, Link};
use super::login;
use super::reply::{self, Cursor, Normalizer, Value};
use super::request::{Frame, Request, op};
use super::script::{ConnectParams, ConnectTarget, Session, Step};
use super::transcript::{Transcript, TranscriptEntry, sort_closes};

/// Timeout for one response.
const ANSWER_LIMIT: Duration = Duration::from_secs(12);

/// Time to wait for a possible close before the connection counts as still open.
const CLOSE_LIMIT: Duration = Duration::from_millis(250);

/// Timeout of an `Until` step.
const UNTIL_LIMIT: Duration = Duration::from_secs(30);

/// Polling interval of an `Until` step.
const UNTIL_PAUSE: Duration = Duration::from_millis(20);

/// Time for which the `srvr` output must stay unchanged to count as stable.
const STABLE_TIME: Duration = Duration::from_millis(300);

/// Lengths of a connect response, without and with the trailing `readOnly` flag.
const GREETING_LENGTHS: [usize; 2] = [36, 37];

/// Pseudo operation codes of the pings and syncs that this module appends to a step to learn when all replies have arrived. No real
/// operation uses these values.
const BARRIER: i32 = i32::MAX;
const BARRIER_SYNC: i32 = i32::MAX - 1;
const UNTIL_XID: i32 = 0x7fff_fff1;
const BARRIER_SYNC_XID: i32 = 0x7fff_fff0;

#[derive(Debug)]
struct Conn {
    link: Link,
    next_xid: i32,
    awaiting: Vec<(i32, i32)>,
    greeted: bool,
}

#[derive(Debug)]
struct SavedSession {
    id: i64,
    password: Vec<u8>,
    target: ConnectTarget,
}

/// One of the two sets of servers in the twin test, with its connections and sessions.
#[derive(Debug)]
pub struct Side {
    addresses: BTreeMap<ConnectTarget, SocketAddr>,
    ensemble: bool,
    prefix: String,
    /// Replaces the run-specific values in these servers' responses, such as session ids and timestamps, with placeholders.
    pub normalizer: Normalizer,
    /// The newest zxid that any server has reported, relative to the start of the script.
    newest: i64,
    conns: BTreeMap<u8, Conn>,
    sessions: BTreeMap<u8, SavedSession>,
}

impl Side {
    /// Creates the script executor for one of the two compared sets of servers, at `addresses`. Opens no connection yet.
    #[must_use]
    pub fn new(
        addresses: BTreeMap<ConnectTarget, SocketAddr>,
        ensemble: bool,
        normalizer: Normalizer,
    ) -> Self {
        Self {
            addresses,
            ensemble,
            prefix: String::new(),
            normalizer,
            newest: 0,
            conns: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }

    /// Begins a script whose znodes are below `prefix`.
    ///
    /// # Errors
    /// Fails if the server does not report its last zxid.
    pub fn start(&mut self, prefix: &str) -> Result<()> {
        prefix.clone_into(&mut self.prefix);
        let address = self.address(ConnectTarget::Leader)?;
        let base = match self.probe(address)? {
            Some(zxid) => zxid,
            None => stable_zxid(address)?,
        };
        self.normalizer.rebase(base);
        self.newest = 0;
        Ok(())
    }

    /// Determines the last zxid with a temporary session. The replies to its writes carry their zxids, so no earlier
    /// transaction can still be in flight. Returns `None` if the server does not serve that session.
    fn probe(&self, address: SocketAddr) -> Result<Option<i64>> {
        let mut link = Link::open(address)?;
        link.send(&self.greeting(&ConnectParams::default()));
        let requests = [
            super::ops::auth("digest", b"probe:"),
            super::ops::delete("/nothing/here", -1).xid(1),
            super::ops::close().xid(2),
        ];
        for request in requests {
            link.send(&request.encode(request.xid.unwrap_or_default(), self.frame()));
        }
        let mut last = None;
        while let FrameReadResult::Frame(frame) = link.receive(ANSWER_LIMIT)? {
            let mut cursor = Cursor::new(&frame);
            // Use only the replies with xid 1 or 2. The connect response starts with the protocol version 0, so it is skipped.
            if let (Some(1 | 2), Some(zxid)) = (cursor.int(), cursor.long()) {
                last = last.max(Some(zxid).filter(|zxid| *zxid > 0));
            }
        }
        Ok(last)
    }

    /// Ends a script, and closes every session that it opened.
    ///
    /// # Errors
    /// Fails if a server cannot be reached.
    pub fn end(&mut self) -> Result<()> {
        self.conns.clear();
        for (slot, kept) in std::mem::take(&mut self.sessions) {
            let hello = ConnectParams {
                session: Session::Stranger(kept.id),
                ..ConnectParams::default()
            };
            let bytes = self.greeting(&hello);
            let mut link = Link::open(self.address(kept.target)?)?;
            link.send(&bytes);
            link.send(&Request::new(op::CLOSE, Vec::new()).encode(1, self.frame()));
            while let FrameReadResult::Frame(_) = link.receive(ANSWER_LIMIT)? {}
            drop((slot, kept));
        }
        Ok(())
    }

    /// Replaces the servers' addresses.
    pub fn relocate(&mut self, addresses: BTreeMap<ConnectTarget, SocketAddr>) {
        self.addresses = addresses;
    }

    fn address(&self, target: ConnectTarget) -> Result<SocketAddr> {
        let address = self.addresses.get(&target).copied();
        address.with_context(|| format!("no server for {target:?}"))
    }

    fn frame(&self) -> Frame<'_> {
        Frame {
            prefix: &self.prefix,
            base: self.normalizer.base,
        }
    }

    fn connect(&mut self, conn: u8, target: ConnectTarget, tls: Option<&str>) -> Result<&mut Conn> {
        let address = self.address(target)?;
        let link = match tls {
            None => Link::open(address)?,
            Some(name) => Link::open_tls(address, tls_files::config(name)?)?,
        };
        let fresh = Conn {
            link,
            next_xid: 1,
            awaiting: Vec::new(),
            greeted: false,
        };
        self.conns.insert(conn, fresh);
        self.conns.get_mut(&conn).context("a connection just made")
    }

    /// First phase of a step: opens or drops its connection, and sends its requests.
    ///
    /// # Errors
    /// When a server cannot be reached.
    pub fn begin(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Open(conn, target, hello) => {
                let bytes = self.greeting(hello);
                self.conns.remove(conn);
                let conn = self.connect(*conn, *target, hello.tls.as_deref())?;
                conn.link.send(&bytes);
            }
            Step::Tcp(conn, target) => {
                self.conns.remove(conn);
                self.connect(*conn, *target, None)?;
            }
            Step::Send(conn, requests) => self.send(*conn, requests),
            Step::Raw(conn, bytes) => {
                if let Some(conn) = self.conns.get_mut(conn) {
                    conn.link.send(bytes);
                }
            }
            Step::Drop(conn) => {
                self.conns.remove(conn);
            }
            Step::Pause(millis) => std::thread::sleep(Duration::from_millis(*millis) / 2),
            Step::Word(..) | Step::Until(..) | Step::Login(..) | Step::LoseQuorum => {}
        }
        Ok(())
    }

    fn send(&mut self, conn: u8, requests: &[Request]) {
        let frame = Frame {
            prefix: &self.prefix,
            base: self.normalizer.base,
        };
        let Some(conn) = self.conns.get_mut(&conn) else {
            return;
        };
        let mut bytes = Vec::new();
        for request in requests {
            let xid = request.xid.unwrap_or(conn.next_xid);
            if request.xid.is_none() {
                conn.next_xid += 1;
            }
            bytes.extend_from_slice(&request.encode(xid, frame));
            let reply_xid = if request.op == op::PING { -2 } else { xid };
            conn.awaiting.push((reply_xid, request.op));
        }
        if !requests.iter().any(Request::may_close) {
            bytes.extend_from_slice(&conn.barrier(false));
        }
        conn.link.send(&bytes);
    }

    /// Second phase of a script step: reads the responses on the step's connection, and pings the other
    /// connections to flush their watch events.
    ///
    /// # Errors
    /// When a server cannot be reached.
    pub fn answer(&mut self, step: &Step) -> Result<Transcript> {
        let mut out = Vec::new();
        match step {
            Step::Open(conn, target, _) => self.greeted(*conn, *target, &mut out)?,
            Step::Send(conn, requests) => {
                let closing = requests.iter().any(Request::may_close);
                self.receive(*conn, closing, &mut out)?;
            }
            Step::Raw(conn, _) => self.receive(*conn, true, &mut out)?,
            Step::Word(target, word) => {
                let mut link = Link::open(self.address(*target)?)?;
                link.send(word);
                out.push((0, text(&mut link)?));
            }
            Step::Until(conn, request, error) => self.until(*conn, request, *error, &mut out)?,
            Step::Login(conn, login) => {
                self.send(*conn, &[super::ops::sasl(b"")]);
                let challenge = self.token(*conn, &mut out)?;
                if let Some(answer) = login::answer(login, &challenge) {
                    self.send(*conn, &[super::ops::sasl(answer.token.clone())]);
                    let got = self.token(*conn, &mut out)?;
                    let right = got == answer.proof.as_bytes();
                    out.push((
                        *conn,
                        TranscriptEntry::Text(format!("proof {right}").into_bytes()),
                    ));
                }
            }
            Step::Tcp(..) | Step::Drop(_) | Step::Pause(_) | Step::LoseQuorum => {}
        }
        if step.disturbs() {
            let own = own(step);
            for (number, conn) in &mut self.conns {
                if Some(*number) != own && conn.greeted {
                    let bytes = conn.barrier(self.ensemble);
                    conn.link.send(&bytes);
                }
            }
        }
        Ok(out)
    }

    /// Last phase of a script step: records in `out` the watch events and disconnects that the step has
    /// caused on other connections.
    ///
    /// # Errors
    /// Fails on an I/O error, or if a server does not catch up in time.
    pub fn finish(&mut self, step: &Step, out: &mut Transcript) -> Result<()> {
        if step.disturbs() {
            let own = own(step);
            let others: Vec<u8> = self.conns.keys().copied().collect();
            for number in others {
                let waits = |conn: &Conn| conn.greeted && !conn.awaiting.is_empty();
                if Some(number) != own && self.conns.get(&number).is_some_and(waits) {
                    self.receive(number, false, out)?;
                }
            }
        }
        if self.ensemble {
            self.catch_up(out)?;
        }
        sort_closes(out);
        Ok(())
    }

    /// Repeats sync and ping on each connection that reported an old zxid, until it reports the newest zxid.
    fn catch_up(&mut self, out: &mut Transcript) -> Result<()> {
        let newest = out.iter().filter_map(|(_, item)| item.zxid()).max();
        self.newest = self.newest.max(newest.unwrap_or_default());
        let until = Instant::now() + ANSWER_LIMIT;
        let mut at = 0;
        while let Some((number, item)) = out.get(at) {
            let number = *number;
            let behind =
                matches!(item, TranscriptEntry::Applied(_)) && item.zxid() < Some(self.newest);
            let Some(conn) = self.conns.get_mut(&number).filter(|_| behind) else {
                at += 1;
                continue;
            };
            if Instant::now() > until {
                bail!(
                    "connection {number} does not see transaction {:+}",
                    self.newest
                );
            }
            let bytes = conn.barrier(true);
            conn.link.send(&bytes);
            let mut received = Vec::new();
            self.receive(number, false, &mut received)?;
            out.splice(at..=at, received);
        }
        Ok(())
    }

    /// Reads a connection's frames into `out`, until the reply to the barrier ping, a close or a timeout.
    fn receive(&mut self, number: u8, may_close: bool, out: &mut Transcript) -> Result<()> {
        let Some(conn) = self.conns.get_mut(&number) else {
            out.push((number, TranscriptEntry::Closed(Vec::new())));
            return Ok(());
        };
        let mut limit = if may_close { CLOSE_LIMIT } else { ANSWER_LIMIT };
        let mut has_barrier = !may_close;
        loop {
            match conn.link.receive(limit)? {
                FrameReadResult::Frame(frame) => match conn.item(&frame, &mut self.normalizer) {
                    Some(TranscriptEntry::Applied(zxid)) => {
                        out.push((number, TranscriptEntry::Applied(zxid)));
                        return Ok(());
                    }
                    Some(item) => out.push((number, item)),
                    None => {}
                },
                FrameReadResult::Closed(rest) => {
                    out.push((number, TranscriptEntry::Closed(rest)));
                    break;
                }
                FrameReadResult::Silence if has_barrier => {
                    out.push((number, TranscriptEntry::Silence));
                    break;
                }
                // The server has not closed the connection, so send a ping. Its reply marks the end of this step's responses.
                FrameReadResult::Silence if conn.greeted => {
                    let bytes = conn.barrier(false);
                    conn.link.send(&bytes);
                    has_barrier = true;
                    limit = ANSWER_LIMIT;
                }
                FrameReadResult::Silence => {
                    out.push((number, TranscriptEntry::Silence));
                    return Ok(());
                }
            }
        }
        self.conns.remove(&number);
        Ok(())
    }

    fn until(
        &mut self,
        number: u8,
        request: &Request,
        error: i32,
        out: &mut Transcript,
    ) -> Result<()> {
        let until = Instant::now() + UNTIL_LIMIT;
        loop {
            let mut received = Vec::new();
            // Use a fixed xid, so that the number of polls does not affect the xids of later requests.
            self.send(number, &[request.clone().xid(UNTIL_XID)]);
            self.receive(number, request.may_close(), &mut received)?;
            let wanted = Value::Number(error.into());
            let mut reached = false;
            for (number, item) in received {
                if let TranscriptEntry::Reply(_, fields) = &item {
                    reached |= fields.contains(&("err", wanted.clone()));
                } else if !matches!(item, TranscriptEntry::Applied(_)) {
                    out.push((number, item));
                }
            }
            if reached {
                out.push((number, TranscriptEntry::Reached));
                return Ok(());
            }
            if Instant::now() > until || !self.conns.contains_key(&number) {
                out.push((number, TranscriptEntry::Silence));
                return Ok(());
            }
            std::thread::sleep(UNTIL_PAUSE);
        }
    }

    /// Reads the reply to a SASL request, and returns its token. The transcript gets the token without its random part.
    fn token(&mut self, number: u8, out: &mut Transcript) -> Result<Vec<u8>> {
        let mut received = Vec::new();
        self.receive(number, true, &mut received)?;
        let mut token = Vec::new();
        for (number, mut item) in received {
            if let TranscriptEntry::Reply(op::SASL, fields) = &mut item
                && let Some(("token", Value::Bytes(Some(bytes)))) = fields.last()
            {
                token.clone_from(bytes);
                let shape = Value::Mapped(login::shape(&token));
                fields.pop();
                fields.push(("token", shape));
            }
            out.push((number, item));
        }
        Ok(token)
    }
}

impl Conn {
    fn barrier(&mut self, sync: bool) -> Vec<u8> {
        let frame = Frame {
            prefix: "",
            base: 0,
        };
        let mut bytes = Vec::new();
        if sync {
            self.awaiting.push((BARRIER_SYNC_XID, BARRIER_SYNC));
            bytes.extend_from_slice(&super::ops::sync("/").encode(BARRIER_SYNC_XID, frame));
        }
        self.awaiting.push((-2, BARRIER));
        bytes.extend_from_slice(&super::ops::ping().encode(-2, frame));
        bytes
    }

    /// Decodes a frame into a transcript entry. Returns `None` for the reply to a barrier sync.
    fn item(&mut self, frame: &[u8], normalizer: &mut Normalizer) -> Option<TranscriptEntry> {
        let mut cursor = Cursor::new(frame);
        let (Some(xid), Some(_zxid)) = (cursor.int(), cursor.long()) else {
            return Some(TranscriptEntry::Stray(frame.to_vec()));
        };
        let position = self
            .awaiting
            .iter()
            .position(|(awaited, _)| *awaited == xid);
        let Some(position) = position else {
            return Some(match xid {
                -1 => TranscriptEntry::Event(reply::event(frame, normalizer)),
                _ => TranscriptEntry::Stray(frame.to_vec()),
            });
        };
        let (_, op) = self.awaiting.remove(position);
        match op {
            BARRIER_SYNC => None,
            BARRIER => {
                let fields = reply::reply(op::PING, frame, normalizer);
                let zxid = fields.into_iter().nth(1);
                Some(TranscriptEntry::Applied(
                    zxid.map_or(Value::Number(-1), |(_, v)| v),
                ))
            }
            op => Some(TranscriptEntry::Reply(
                op,
                reply::reply(op, frame, normalizer),
            )),
        }
    }
}

fn own(step: &Step) -> Option<u8> {
    match step {
        Step::Open(conn, ..)
        | Step::Tcp(conn, _)
        | Step::Send(conn, _)
        | Step::Raw(conn, _)
        | Step::Until(conn, ..)
        | Step::Login(conn, _) => Some(*conn),
        Step::Drop(_) | Step::Word(..) | Step::Pause(_) | Step::LoseQuorum => None,
    }
}

/// Polls `srvr` until its zxid is stable, because that output may lag by a transaction.
fn stable_zxid(address: SocketAddr) -> Result<i64> {
    let (mut last, mut since) = (None, Instant::now());
    loop {
        let text = four_letter::ask(address, "srvr")?;
        let zxid = text.lines().find_map(|line| line.strip_prefix("Zxid: 0x"));
        let zxid = zxid.with_context(|| format!("no Zxid in {text:?}"))?;
        let zxid = i64::from_str_radix(zxid.trim(), 16)?;
        if last.replace(zxid) != Some(zxid) {
            since = Instant::now();
        }
        if since.elapsed() > STABLE_TIME {
            return Ok(zxid);
        }
        std::thread::sleep(UNTIL_PAUSE);
    }
}

/// Reads a plain-text response until the server closes the connection.
fn text(link: &mut Link) -> Result<TranscriptEntry> {
    Ok(match link.receive(ANSWER_LIMIT)? {
        FrameReadResult::Closed(text) => TranscriptEntry::Text(text),
        FrameReadResult::Frame(frame) => TranscriptEntry::Stray(frame),
        FrameReadResult::Silence => TranscriptEntry::Silence,
    })
}
