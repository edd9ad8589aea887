//! Why somebody has not proven a name.

use crate::crypto::Enctype;

/// What is wrong, and what helps.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Nothing of Kerberos.
    #[error(
        "the token is not a Kerberos token of GSSAPI: the other side must log in with a Krb5LoginModule"
    )]
    NotKerberos,
    /// A part that is not what it must be.
    #[error("{0} is damaged")]
    Damaged(&'static str),
    /// Something is encrypted in a way that is not understood.
    #[error(
        "{what} is encrypted with {}, which is not supported: let the KDC and the clients use AES \
         (aes256-cts-hmac-sha1-96)", Enctype::name_of(*number)
    )]
    Enctype {
        /// Name of the field.
        what: &'static str,
        /// By the number of the encryption type.
        number: i32,
    },
    /// No key to open the ticket.
    #[error(
        "the ticket is for {service}, and the keytab has no matching key of {principal} ({enctype}, version \
         {kvno}): export the keytab again, or let the client log in again"
    )]
    NoKey {
        /// Whom the ticket names.
        service: String,
        /// Whose keys were tried.
        principal: String,
        /// How it is encrypted.
        enctype: Enctype,
        /// The version of its key.
        kvno: u32,
    },
    /// The ticket is over.
    #[error("the ticket of {client} expired {seconds} s ago: the client must log in again")]
    Expired {
        /// The principal in the ticket.
        client: String,
        /// How long ago.
        seconds: u64,
    },
    /// The ticket begins later.
    #[error("the ticket of {client} is not valid yet: check the clocks")]
    NotYet {
        /// The principal in the ticket.
        client: String,
    },
    /// Clocks that differ.
    #[error(
        "the clock of {client} differs by {seconds} s, more than {} s: synchronize the clocks",
        crate::CLOCK_SKEW.as_secs()
    )]
    Skew {
        /// The principal in the ticket.
        client: String,
        /// By how much.
        seconds: u64,
    },
    /// The same login was there before.
    #[error("the login of {0} was already used once")]
    Replayed(String),
    /// So many logins are remembered that no more can be.
    #[error("too many logins within {} s", 2 * crate::CLOCK_SKEW.as_secs())]
    TooMany,
    /// The ticket is somebody else's than who shows it.
    #[error("the ticket belongs to another principal")]
    NotTheOwner,
    /// A name that no ACL could tell from another.
    #[error(
        "an ACL cannot contain this principal: it has more than two parts, an empty part, or a part with / or \
         @"
    )]
    Name,
    /// It wants what was not offered.
    #[error("the client asked for a protection layer, which is not supported")]
    Layer,
}
