//! Represents requests as lists of fields, so that tests can build malformed requests as easily as valid ones.
//!
//! The layouts follow Apache's `zookeeper.jute`. `docs/reference/differences.md` lists what is compared.

/// ZooKeeper's operation codes.
#[allow(missing_docs, reason = "each is the name of Apache's operation")]
pub mod op {
    pub const NOTIFICATION: i32 = 0;
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const COUNT: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE: i32 = -11;
}

/// An ACL entry. A scheme or id of `None` is encoded as null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    perms: i32,
    scheme: Option<String>,
    id: Option<String>,
}

/// One field of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Field {
    /// An `int`.
    Int(i32),
    /// A `long`.
    Long(i64),
    /// A boolean.
    Bool(bool),
    /// A string. `@` stands for the path prefix of the script's znodes.
    Text(Text),
    /// A buffer.
    Data(Data),
    /// A list of ACL entries.
    Acl(Acls),
    /// A list of strings.
    Paths(Paths),
    /// A zxid, relative to the start of the script.
    Zxid(i64),
    /// Operations of a multi, with their headers and the end marker.
    Ops(Vec<Request>),
    /// Raw bytes, without a length prefix.
    Raw(Vec<u8>),
}

/// A string, or null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text(pub(super) Option<Vec<u8>>);

/// Bytes, or null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Data(pub(super) Option<Vec<u8>>);

/// A list of ACL entries, or null. The text form is `"31 world:anyone; 1 ip:~"`, where `~` is null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acls(Option<Vec<Entry>>);

/// A nullable list of nullable strings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Paths(pub(super) Option<Vec<Text>>);

impl From<()> for Text {
    fn from((): ()) -> Self {
        Self(None)
    }
}
impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(Some(text.into()))
    }
}
impl From<String> for Text {
    fn from(text: String) -> Self {
        Self(Some(text.into()))
    }
}
impl From<()> for Data {
    fn from((): ()) -> Self {
        Self(None)
    }
}
impl<const N: usize> From<&[u8; N]> for Data {
    fn from(data: &[u8; N]) -> Self {
        Self(Some(data.to_vec()))
    }
}
impl From<Vec<u8>> for Data {
    fn from(data: Vec<u8>) -> Self {
        Self(Some(data))
    }
}
impl Acls {
    /// Formats the ACL in its text form. Returns `None` for a null ACL.
    pub(super) fn text(&self) -> Option<String> {
        let entries = self.0.as_ref()?.iter().map(|Entry { perms, scheme, id }| {
            let [scheme, id] = [scheme, id].map(|part| part.as_deref().unwrap_or("~"));
            format!("{perms} {scheme}:{id}")
        });
        Some(entries.collect::<Vec<_>>().join("; "))
    }

    /// Whether any ACL entry has a null scheme or id.
    #[must_use]
    pub fn has_null(&self) -> bool {
        let null = |entry: &Entry| entry.scheme.is_none() || entry.id.is_none();
        self.0.as_ref().is_some_and(|list| list.iter().any(null))
    }
}
impl From<()> for Acls {
    fn from((): ()) -> Self {
        Self(None)
    }
}
impl From<&str> for Acls {
    fn from(text: &str) -> Self {
        let null = |part: &str| (part != "~").then(|| part.to_owned());
        let entry = |text: &str| {
            let (perms, rest) = text.trim().split_once(' ')?;
            let (scheme, id) = rest.split_once(':')?;
            Some(Entry {
                perms: perms.parse().ok()?,
                scheme: null(scheme),
                id: null(id),
            })
        };
        Self(Some(text.split(';').filter_map(entry).collect()))
    }
}
impl From<()> for Paths {
    fn from((): ()) -> Self {
        Self(None)
    }
}
impl<const N: usize> From<[&str; N]> for Paths {
    fn from(paths: [&str; N]) -> Self {
        Self(Some(paths.map(Into::into).into()))
    }
}
impl From<Vec<Text>> for Paths {
    fn from(paths: Vec<Text>) -> Self {
        Self(Some(paths))
    }
}
impl From<Vec<String>> for Paths {
    fn from(paths: Vec<String>) -> Self {
        Self(Some(paths.into_iter().map(Into::into).collect()))
    }
}

/// The context for encoding a request: the path prefix and the base zxid of the current script run.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    /// The path prefix that replaces `@` in strings.
    pub prefix: &'a str,
    /// The zxid at the start of the script, to which the zxids in requests are relative.
    pub base: i64,
}

/// A request: its operation and the fields of its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The operation code.
    pub op: i32,
    /// The fields of the request body.
    pub fields: Vec<Field>,
    /// The request's xid. `None` uses the connection's next xid.
    pub xid: Option<i32>,
    /// If set, the body is truncated to this many bytes.
    pub cut: Option<usize>,
}

impl Request {
    /// Creates a request from any operation code and fields, which need not match.
    #[must_use]
    pub fn new(op: i32, fields: Vec<Field>) -> Self {
        Self {
            op,
            fields,
            xid: None,
            cut: None,
        }
    }

    /// Sets a fixed xid.
    #[must_use]
    pub fn xid(mut self, xid: i32) -> Self {
        self.xid = Some(xid);
        self
    }

    /// Truncates the body to `bytes` bytes.
    #[must_use]
    pub fn cut(mut self, bytes: usize) -> Self {
        self.cut = Some(bytes);
        self
    }

    /// Appends extra bytes to the body.
    #[must_use]
    pub fn and(mut self, bytes: &[u8]) -> Self {
        self.fields.push(Field::Raw(bytes.to_vec()));
        self
    }

    /// Replaces the operation code, and keeps the fields.
    #[must_use]
    pub fn op(mut self, op: i32) -> Self {
        self.op = op;
        self
    }

    /// Whether this request may make the server close the connection.
    #[must_use]
    pub fn may_close(&self) -> bool {
        match self.op {
            op::CREATE..=op::SYNC
            | op::PING
            | op::GET_CHILDREN2
            | op::MULTI..=op::CREATE_CONTAINER
            | op::CREATE_TTL
            | op::MULTI_READ
            | op::SET_WATCHES
            | op::GET_EPHEMERALS..=op::WHO_AM_I
            | op::CREATE_SESSION => false,
            op::AUTH => self.cut.is_some() || !self.is_harmless_auth(),
            _ => true,
        }
    }

    /// Whether this request changes nothing that another connection can observe.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        matches!(
            self.op,
            op::EXISTS
                | op::GET_DATA
                | op::GET_ACL
                | op::GET_CHILDREN
                | op::SYNC
                | op::PING
                | op::GET_CHILDREN2
                | op::CHECK_WATCHES
                | op::REMOVE_WATCHES
                | op::MULTI_READ
                | op::AUTH
                | op::SET_WATCHES
                | op::SASL
                | op::GET_EPHEMERALS
                | op::COUNT
                | op::SET_WATCHES2
                | op::ADD_WATCH
                | op::WHO_AM_I
        )
    }

    fn is_harmless_auth(&self) -> bool {
        let scheme = self.fields.get(1);
        let data = self.fields.get(2);
        let known = ["digest", "ip"].map(|name| Field::Text(name.into()));
        scheme.is_some_and(|scheme| known.contains(scheme))
            && matches!(data, Some(Field::Data(Data(Some(_)))))
    }

    /// Encodes the request as a length-prefixed frame.
    #[must_use]
    pub fn encode(&self, xid: i32, frame: Frame<'_>) -> Vec<u8> {
        let mut body = Vec::new();
        self.put_body(&mut body, frame);
        let mut out = Vec::with_capacity(body.len() + 12);
        put_count(&mut out, body.len() + 8);
        out.extend_from_slice(&xid.to_be_bytes());
        out.extend_from_slice(&self.op.to_be_bytes());
        out.extend_from_slice(&body);
        out
    }

    fn put_body(&self, out: &mut Vec<u8>, frame: Frame<'_>) {
        let start = out.len();
        for field in &self.fields {
            field.put(out, frame);
        }
        if let Some(cut) = self.cut {
            out.truncate(start + cut);
        }
    }
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.extend_from_slice(&i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes());
}

fn put_buffer(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => out.extend_from_slice(&(-1i32).to_be_bytes()),
        Some(bytes) => {
            put_count(out, bytes.len());
            out.extend_from_slice(bytes);
        }
    }
}

/// Replaces each `@` in `text` with the script's path prefix.
pub(super) fn placed(text: &[u8], prefix: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + prefix.len());
    for byte in text {
        match byte {
            b'@' => out.extend_from_slice(prefix.as_bytes()),
            byte => out.push(*byte),
        }
    }
    out
}

impl Text {
    fn put(&self, out: &mut Vec<u8>, prefix: &str) {
        let text = self.0.as_deref().map(|text| placed(text, prefix));
        put_buffer(out, text.as_deref());
    }
}

impl Field {
    fn put(&self, out: &mut Vec<u8>, frame: Frame<'_>) {
        match self {
            Self::Int(n) => out.extend_from_slice(&n.to_be_bytes()),
            Self::Long(n) => out.extend_from_slice(&n.to_be_bytes()),
            Self::Zxid(n) => out.extend_from_slice(&n.wrapping_add(frame.base).to_be_bytes()),
            Self::Bool(b) => out.push(u8::from(*b)),
            Self::Text(text) => text.put(out, frame.prefix),
            Self::Data(Data(data)) => put_buffer(out, data.as_deref()),
            Self::Acl(Acls(None)) | Self::Paths(Paths(None)) => put_buffer(out, None),
            Self::Acl(Acls(Some(entries))) => {
                put_count(out, entries.len());
                for entry in entries {
                    out.extend_from_slice(&entry.perms.to_be_bytes());
                    put_buffer(out, entry.scheme.as_ref().map(String::as_bytes));
                    put_buffer(out, entry.id.as_ref().map(String::as_bytes));
                }
            }
            Self::Paths(Paths(Some(paths))) => {
                put_count(out, paths.len());
                for path in paths {
                    path.put(out, frame.prefix);
                }
            }
            Self::Ops(ops) => {
                for request in ops {
                    multi_header(out, request.op, false);
                    request.put_body(out, frame);
                }
                multi_header(out, -1, true);
            }
            Self::Raw(bytes) => out.extend_from_slice(bytes),
        }
    }
}

fn multi_header(out: &mut Vec<u8>, op: i32, done: bool) {
    out.extend_from_slice(&op.to_be_bytes());
    out.push(u8::from(done));
    out.extend_from_slice(&(-1i32).to_be_bytes());
}
