//! Defines the steps of a twin test script.

use super::request::Request;

/// The server that a connection targets. All variants refer to the same server if it is standalone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ConnectTarget {
    /// The leader.
    #[default]
    Leader,
    /// The follower with the lowest id.
    Follower,
    /// The follower with the highest id.
    OtherFollower,
}

/// The session that a connect request asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Session {
    /// A new session.
    New,
    /// The session last opened under this connection number, with its password.
    Of(u8),
    /// The session last opened under this connection number, with a wrong password.
    Forged(u8),
    /// A session id that was never created.
    Stranger(i64),
}

/// The parameters of a connect request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectParams {
    /// The protocol version.
    pub version: i32,
    /// The last zxid seen, relative to the start of the script. `None` sends 0.
    pub seen: Option<i64>,
    /// The requested session timeout in milliseconds.
    pub timeout: i32,
    /// The session to create or resume.
    pub session: Session,
    /// The length of the password field in a request for a new session. `None` sends a null password.
    pub password: Option<usize>,
    /// The trailing `readOnly` flag. `None` omits it, as old clients do.
    pub read_only: Option<bool>,
    /// If set, the request is truncated to this many bytes.
    pub cut: Option<usize>,
    /// If set, connects with TLS and presents the certificate of this name. An empty name presents none.
    pub tls: Option<String>,
}

impl Default for ConnectParams {
    fn default() -> Self {
        Self {
            version: 0,
            seen: None,
            timeout: 60_000,
            session: Session::New,
            password: Some(16),
            read_only: Some(false),
            cut: None,
            tls: None,
        }
    }
}

/// One step of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Opens the connection with this number, and sends a connect request. Later steps refer to the session by the same number.
    Open(u8, ConnectTarget, ConnectParams),
    /// Opens a TCP connection without sending anything.
    Tcp(u8, ConnectTarget),
    /// Sends requests in one burst, and waits for all replies.
    Send(u8, Vec<Request>),
    /// Sends raw bytes.
    Raw(u8, Vec<u8>),
    /// Close the connection without closing the session.
    Drop(u8),
    /// Sends a four-letter word on a separate connection.
    Word(ConnectTarget, Vec<u8>),
    /// Repeats a request until it returns this error code. The individual replies are not compared.
    Until(u8, Request, i32),
    /// Authenticates with DIGEST-MD5.
    Login(u8, Login),
    /// Waits for this many milliseconds.
    Pause(u64),
    /// Stops all servers except the follower with the lowest id, and waits until it serves in read-only mode.
    LoseQuorum,
}

/// The parameters of a valid or invalid DIGEST-MD5 negotiation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// Name of the user.
    pub user: String,
    /// The user's password.
    pub password: String,
    /// Overrides the realm that the server offered.
    pub realm: Option<String>,
    /// Overrides the digest URI `zookeeper/zk-sasl-md5`.
    pub uri: Option<String>,
}

impl Step {
    /// Whether this step may cause events or a close on other connections.
    #[must_use]
    pub fn disturbs(&self) -> bool {
        match self {
            Self::Send(_, requests) => requests.iter().any(|request| !request.only_reads()),
            Self::Word(..) => false,
            Self::Open(..)
            | Self::Tcp(..)
            | Self::Raw(..)
            | Self::Drop(_)
            | Self::Until(..)
            | Self::Login(..)
            | Self::Pause(_)
            | Self::LoseQuorum => true,
        }
    }
}

/// A script step, with the intentional difference that it expects, if any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The step to execute.
    pub step: Step,
    /// The intentional difference between Apache's and Quorate's responses to this step, if there is one.
    pub differs: Option<ExpectedDifference>,
}

/// An intentional difference from Apache; see `docs/reference/differences.md`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedDifference {
    /// Text that Apache's formatted responses must contain.
    pub apache: String,
    /// Text that Quorate's formatted responses must contain.
    pub quorate: String,
}

impl From<Step> for Line {
    fn from(step: Step) -> Self {
        Self {
            step,
            differs: None,
        }
    }
}

/// Formats steps in the syntax of scenario files.
#[must_use]
pub fn print(steps: &[Step]) -> String {
    let steps: Vec<String> = steps.iter().map(ToString::to_string).collect();
    steps.join("\n")
}
