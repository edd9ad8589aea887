//! Tests ClickHouse's handshake variants over raw sockets: 64-bit xids, compression, and the refusal of tracing.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_testkit::peers::connection::{Stream, read_frame};
use zk_wire::Acl;
use zk_wire::client::keeper::{Batch, KeeperRead, ReadKind};
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::variant::{BlockHeader, Variant, encode_block};
use zk_wire::client::{ConnectResponse, ErrorCode, Request};

use crate::keeper_extensions::{ON, wait_for_log};
use crate::process::{Server, TIMEOUT, metric, wait_for};

const fn variant(wide_xids: bool, compressed: bool) -> Variant {
    Variant {
        wide_xids,
        compressed,
    }
}

pub(crate) const VARIANTS: [Variant; 4] = [
    variant(false, false),
    variant(false, true),
    variant(true, false),
    variant(true, true),
];

/// Returns ClickHouse's connect request. `version` is the last byte of the protocol version, followed by the flag bytes of
/// that version.
fn connect_request(version: &[u8]) -> Vec<u8> {
    let (timeout, password) = (30_000_i32.to_be_bytes(), 16_i32.to_be_bytes());
    let head = [0, 0, 0, 45, 0, 0, 0];
    [
        &head,
        version,
        &[0; 8],
        &timeout,
        &[0; 8],
        &password,
        &[0; 16],
        &[1],
    ]
    .concat()
}

fn dial(server: &Server) -> TcpStream {
    let socket = TcpStream::connect(&server.client).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

/// A session that uses the framing of a handshake variant. The test kit's clients have only ZooKeeper's framing.
struct Session {
    stream: Box<dyn Stream>,
    variant: Variant,
    /// The number of plain bytes after which a request continues in another block.
    block_len: usize,
}

impl Session {
    fn connect(server: &Server, variant: Variant) -> Self {
        Self::open(Box::new(dial(server)), variant)
    }

    /// Sends the connect request byte by byte, and checks that the response repeats the version.
    fn open(mut stream: Box<dyn Stream>, variant: Variant) -> Self {
        let socket = stream.socket();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        let version = match (variant.wide_xids, variant.compressed) {
            (true, compressed) => vec![11, u8::from(compressed)],
            (false, true) => vec![10],
            (false, false) => vec![0],
        };
        for byte in connect_request(&version) {
            stream.write_all(&[byte]).unwrap();
        }
        let response = read_frame(stream.as_mut()).unwrap();
        assert_eq!(response[..4], [0, 0, 0, version[0]]);
        assert!(ConnectResponse::decode(response).unwrap().timeout_ms > 0);
        Self {
            stream,
            variant,
            block_len: 1 << 20,
        }
    }

    fn xid_len(&self) -> usize {
        if self.variant.wide_xids { 8 } else { 4 }
    }

    fn frame(&self, xid: i64, request: &Request) -> BytesMut {
        let (body, mut frame) = (request.encode(), BytesMut::new());
        frame.put_uint((self.xid_len() + 4 + body.len()) as u64, 4);
        frame.put_int(xid, self.xid_len());
        frame.put_i32(request.op().to_wire());
        frame.put(body);
        frame
    }

    fn send_plain(&mut self, plain: &[u8]) -> std::io::Result<()> {
        if !self.variant.compressed {
            return self.stream.write_all(plain);
        }
        let mut blocks = BytesMut::new();
        for piece in plain.chunks(self.block_len) {
            encode_block(piece, &mut blocks);
        }
        self.stream.write_all(&blocks)
    }

    fn send(&mut self, xid: i64, request: &Request) {
        self.send_plain(&self.frame(xid, request)).unwrap();
    }

    /// Reads the blocks of one frame, which must end with the last block.
    fn read_compressed(&mut self) -> Bytes {
        let mut plain = BytesMut::new();
        while plain.len() < 4 || plain.len() - 4 < (&plain[..]).get_u32() as usize {
            let mut block = vec![0; 25];
            self.stream.read_exact(&mut block).unwrap();
            let header = BlockHeader::peek(&block, 1 << 16).unwrap().unwrap();
            block.resize(header.wire_len(), 0);
            self.stream.read_exact(&mut block[25..]).unwrap();
            header.decode(&block, &mut plain).unwrap();
        }
        assert_eq!(plain.get_u32() as usize, plain.len());
        plain.freeze()
    }

    /// Reads a successful reply or an event with this xid, and returns its body.
    #[track_caller]
    fn receive(&mut self, xid: i64) -> Bytes {
        self.receive_with_code(xid, 0)
    }

    #[track_caller]
    fn receive_with_code(&mut self, xid: i64, code: i32) -> Bytes {
        let mut frame = match self.variant.compressed {
            true => self.read_compressed(),
            false => read_frame(self.stream.as_mut()).unwrap(),
        };
        let (found, _zxid) = (frame.get_int(self.xid_len()), frame.get_i64());
        assert_eq!((found, frame.get_i32()), (xid, code), "{:?}", self.variant);
        frame
    }

    #[track_caller]
    fn call(&mut self, xid: i64, request: &Request) -> Bytes {
        self.send(xid, request);
        self.receive(xid)
    }

    fn data(&mut self, xid: i64, path: &str) -> Bytes {
        let mut body = self.call(xid, &get(path, false));
        let len = body.get_u32() as usize;
        body.split_to(len)
    }

    /// Sends bytes for which the server must close the connection without a reply. The write may fail for that reason.
    fn ends_after(mut self, send: impl FnOnce(&mut Self) -> std::io::Result<()>) -> bool {
        match send(&mut self).and_then(|()| self.stream.read(&mut [0])) {
            Ok(len) => len == 0,
            Err(e) => matches!(e.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe),
        }
    }
}

fn get(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::GetData { path, watch }
}

fn set(path: &str, data: &[u8]) -> Request {
    Request::SetData {
        path: path.into(),
        data: Some(Bytes::copy_from_slice(data)),
        version: -1,
    }
}

fn create_ephemeral(path: &str) -> Request {
    let create = CreateRequest {
        path: path.into(),
        data: None,
        acl: Some(vec![Acl::world(31)]),
        flags: 1,
        ttl_ms: NO_TTL,
    };
    let op = CreateOp::Create;
    Request::Create { create, op }
}

/// Runs a session with every kind of xid, pipelined writes, and messages that span blocks.
pub(crate) fn check_session(stream: Box<dyn Stream>, variant: Variant) {
    let mut session = Session::open(stream, variant);
    let (scheme, auth) = (Some("digest".into()), Some("user:password".into()));
    session.call(-4, &Request::Auth { scheme, auth });
    assert_eq!(session.data(1, "/keeper/feature_flags").len(), 2);
    session.call(-2, &Request::Ping);
    session.call(2, &create_ephemeral("/a"));
    session.call(3, &get("/a", true));
    // The lower halves of the 64-bit xids collide with each other, with 0, and with the xids of events and pings.
    let (xids, close_xid) = match variant.wide_xids {
        true => (
            [1 << 31, (1 << 32) - 2, (1 << 32) - 1, 1 << 32, 1 << 33],
            i64::MAX,
        ),
        false => ([4, 5, 6, 7, 8], i32::MAX.into()),
    };
    let frames = xids.map(|xid| session.frame(xid, &set("/a", b"x")));
    session.send_plain(&frames.concat()).unwrap();
    assert!(session.receive(-1).ends_with(b"/a"));
    for xid in xids {
        session.receive(xid);
    }
    let long: Vec<u8> = (0..100_000_u32)
        .flat_map(|n| (n * 7919).to_le_bytes())
        .collect();
    for (block_len, data) in [(1 << 20, &long[..]), (50_000, &long[1..]), (3, b"short")] {
        session.block_len = block_len;
        session.call(9, &set("/a", data));
        assert!(session.data(10, "/a") == data, "{variant:?} {block_len}");
    }
    session.call(close_xid, &Request::CloseSession);
    assert!(session.ends_after(|_| Ok(())));
}

#[test]
fn session_requests_succeed_with_each_keeper_handshake_variant() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), ON);
    for variant in VARIANTS {
        check_session(Box::new(dial(&server)), variant);
    }
}

/// Opens a session in Keeper's dialect, and returns it with the announced limit on requests.
fn keeper_session(server: &Server, variant: Variant) -> (Session, usize) {
    let mut session = Session::connect(server, variant);
    session.data(1, "/keeper/feature_flags");
    let limit = session.data(2, "/keeper/max_request_size");
    (session, str::from_utf8(&limit).unwrap().parse().unwrap())
}

/// Returns a multiRead of missing znodes whose frame has `len` bytes.
fn multi_read(session: &Session, len: usize) -> BytesMut {
    let part = |name_len| KeeperRead {
        path: format!("/{}", "x".repeat(name_len)),
        watch: false,
        kind: ReadKind::Exists,
    };
    let frame = |parts| session.frame(3, &Request::KeeperRead(Batch::Multi(parts)));
    // Each operation of the multiRead takes 15 bytes besides the znode's name.
    let room = len - frame(vec![part(0)]).len();
    let mut parts = vec![part(985); room / 1000];
    parts.push(part(room % 1000));
    frame(parts)
}

#[test]
fn multi_read_of_max_request_size_is_answered_and_one_byte_more_closes_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), &format!("{ON}jute.maxbuffer=100000\n"));
    for variant in VARIANTS {
        let (mut session, limit) = keeper_session(&server, variant);
        assert!((2 << 20..=(32 << 20) + 4).contains(&limit), "{limit}");
        session.send_plain(&multi_read(&session, limit)).unwrap();
        session.receive(3);
        let oversized = multi_read(&session, limit + 1);
        assert!(
            session.ends_after(|s| s.send_plain(&oversized)),
            "{variant:?}"
        );
    }
    wait_for_log(&server, "exceeds /keeper/max_request_size");
}

#[test]
fn write_over_jute_maxbuffer_gets_bad_arguments_and_keeps_session_in_each_handshake_variant() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), &format!("{ON}jute.maxbuffer=100000\n"));
    for (variant, path) in VARIANTS.into_iter().zip(["/a", "/b", "/c", "/d"]) {
        let (mut session, _) = keeper_session(&server, variant);
        session.call(3, &create_ephemeral(path));
        let room = 100_004 - session.frame(4, &set(path, b"")).len();
        session.call(4, &set(path, &vec![0; room]));
        session.send(5, &set(path, &vec![0; 100_000]));
        session.receive_with_code(5, ErrorCode::BadArguments.to_wire());
        assert_eq!(session.data(6, path).len(), room);
    }
    wait_for_log(&server, "is refused: it exceeds jute.maxbuffer");
}

#[test]
fn large_multi_read_whose_first_compressed_block_is_not_full_is_answered() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), ON);
    let (mut session, _) = keeper_session(&server, variant(false, true));
    session.block_len = 50_000;
    let request = multi_read(&session, 2 << 20);
    session.send_plain(&request).unwrap();
    session.receive(3);
}

#[test]
fn corrupt_or_oversized_compressed_block_closes_connection_and_reason_is_logged() {
    let block = |plain: &[u8]| {
        let mut block = BytesMut::new();
        encode_block(plain, &mut block);
        block.to_vec()
    };
    let ping = [0, 0, 0, 8, 0xff, 0xff, 0xff, 0xfe, 0, 0, 0, 11];
    let mut corrupt = block(&ping);
    corrupt[0] ^= 1;
    // Only the header of a block that expands to 1 GiB.
    let bomb = [&[0; 16][..], &[0x82, 0, 0, 0x40, 0, 0, 0, 0, 0x40]].concat();
    for (bytes, why) in [
        (corrupt, "a block has a wrong checksum"),
        (bomb, "1073741824 plain bytes exceeds jute.maxbuffer"),
        (block(&ping.repeat(10_000)), "holds several requests"),
    ] {
        // Each case has its own server, because the log aggregates the lines about one address.
        let dir = tempfile::tempdir().unwrap();
        let server = Server::alone(dir.path(), ON);
        let session = Session::connect(&server, variant(false, true));
        assert!(session.ends_after(|s| s.stream.write_all(&bytes)), "{why}");
        wait_for_log(&server, why);
    }
}

#[test]
fn handshake_requesting_opentelemetry_tracing_is_rejected_and_remedy_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), ON);
    let mut socket = dial(&server);
    socket.write_all(&connect_request(&[12, 1, 0])).unwrap();
    let response = read_frame(&mut socket).unwrap();
    assert_eq!(response, ConnectResponse::refusal(None).encode());
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    wait_for_log(&server, "turn off pass_opentelemetry_tracing_context");
}

#[test]
fn handshake_protocol_version_is_ignored_with_extensions_off() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let mut socket = dial(&server);
    socket.write_all(&connect_request(&[10])).unwrap();
    assert_eq!(read_frame(&mut socket).unwrap()[..4], [0; 4]);
    let mut session = Session {
        stream: Box::new(socket),
        variant: Variant::default(),
        block_len: 0,
    };
    session.call(1, &get("/", false));
}

#[test]
fn stalled_multi_reads_of_the_maximum_size_do_not_block_other_large_requests() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), ON);
    let (mut other, limit) = keeper_session(&server, VARIANTS[0]);
    let mut start = multi_read(&other, limit);
    start.truncate(100_000);
    // These stalled requests would exceed the memory budget if each reserved its decoded size in advance.
    let _stalled = [(); 8].map(|()| {
        let (mut session, _) = keeper_session(&server, VARIANTS[0]);
        let received = metric(&server, "bytes_received_count");
        session.send_plain(&start).unwrap();
        wait_for("the start of the request", || {
            (metric(&server, "bytes_received_count") >= received + 100_000).then_some(())
        });
        session
    });
    other.send_plain(&multi_read(&other, limit)).unwrap();
    other.receive(3);
    other.call(4, &create_ephemeral("/a"));
    other.call(5, &set("/a", &[0; 40_000]));
}
