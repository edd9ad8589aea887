//! DIGEST-MD5 for whoever needs it beside clients: servers prove their names to each other with it. And what the
//! shell makes of tokens of GSSAPI, which need a clock and keys of a file.

mod digest_md5;

use bytes::Bytes;

pub use digest_md5::{Client, DigestMd5, NONCE_LEN, NotProven, Service, Step};

/// What became of a client's token that the shell judged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judged {
    /// The client has to answer this.
    Challenge(Bytes),
    /// The exchange is complete.
    Proven {
        /// Who it is.
        user: String,
        /// The last word to the client, where there is one.
        answer: Option<Bytes>,
    },
    /// The client has not proved its name, and gets no second attempt.
    Refused,
}
