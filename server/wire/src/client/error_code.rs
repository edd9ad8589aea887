//! Error codes of the client protocol (`KeeperException.Code`).

macro_rules! error_codes {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        /// The error code of a failed request. For a write, the code is part of the replicated outcome.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum ErrorCode { $($(#[$doc])* $name,)* }

        impl ErrorCode {
            /// Converts a wire number to an error code; `None` if the number is unknown.
            #[must_use]
            pub fn from_wire(number: i32) -> Option<Self> {
                match number { $($number => Some(Self::$name),)* _ => None }
            }

            /// Returns the name of the error code, such as `NoNode`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// Returns the number that represents this error on the wire.
            #[must_use]
            pub fn to_wire(self) -> i32 {
                match self { $(Self::$name => $number,)* }
            }
        }
    };
}

error_codes! {
    /// Result of every operation that follows the failed operation in a multi.
    RuntimeInconsistency = -2;
    /// The request body could not be decoded.
    MarshallingError = -5;
    /// The server does not implement the operation.
    Unimplemented = -6;
    /// The request was not executed and may be retried later.
    OperationTimeout = -7;
    /// A path, flag or other argument is invalid.
    BadArguments = -8;
    /// The proposed membership has no quorum of connected, synchronized servers.
    NewConfigNoQuorum = -13;
    /// Another reconfiguration is in progress.
    ReconfigInProgress = -14;
    /// The znode does not exist.
    NoNode = -101;
    /// The znode's ACL denies the operation.
    NoAuth = -102;
    /// The expected version does not match the current version.
    BadVersion = -103;
    /// The parent is an ephemeral znode, which cannot have children.
    NoChildrenForEphemerals = -108;
    /// The znode already exists.
    NodeExists = -110;
    /// The znode cannot be deleted because it has children.
    NotEmpty = -111;
    /// The session has expired or is closing.
    SessionExpired = -112;
    /// The ACL is empty or has an entry that no authentication provider accepts.
    InvalidAcl = -114;
    /// The credentials were rejected; the server closes the connection.
    AuthFailed = -115;
    /// The session has moved to another server. The old server closes the connection instead of sending this code.
    SessionMoved = -118;
    /// The request is a write, but the server is in read-only mode.
    NotReadOnly = -119;
    /// A local session tried to create an ephemeral znode while session upgrading is disabled.
    EphemeralOnLocalSession = -120;
    /// The watch to check or remove does not exist.
    NoWatcher = -121;
    /// The reconfiguration was rejected because `reconfigEnabled` is false.
    ReconfigDisabled = -123;
    /// The client has not authenticated with a required scheme; the server closes the connection.
    SessionClosedRequireSaslAuth = -124;
    /// The write would exceed a hard quota.
    QuotaExceeded = -125;
    /// The request waited too long in the throttle queue and was not executed.
    ThrottledOp = -127;
}
