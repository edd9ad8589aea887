//! Errors of Kerberos authentication.

use crate::crypto::Enctype;

/// The reason why Kerberos authentication failed. Messages include a remedy where there is one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    /// The token is not a GSSAPI token of the Kerberos mechanism.
    #[error(
        "the token is not a Kerberos token of GSSAPI: the other side must log in with a Krb5LoginModule"
    )]
    NotKerberos,
    /// The named part of a message cannot be decoded, decrypted or verified.
    #[error("{0} is damaged")]
    Malformed(&'static str),
    /// A ticket or key uses an unsupported encryption type.
    #[error(
        "{what} is encrypted with {}, which is not supported: let the KDC and the clients use AES \
         (aes256-cts-hmac-sha1-96)", Enctype::name_of(*number)
    )]
    UnsupportedEnctype {
        /// The message part that uses the encryption type, such as "the ticket".
        what: &'static str,
        /// The IANA number of the encryption type.
        number: i32,
    },
    /// No key in the keytab decrypts the ticket.
    #[error(
        "the ticket is for {service}, and the keytab has no matching key of {principal} ({enctype}, version \
         {kvno}): export the keytab again, or let the client log in again"
    )]
    NoKey {
        /// The service principal that the ticket claims to be for (unverified).
        service: String,
        /// The principal whose keytab keys were tried.
        principal: String,
        /// The encryption type of the ticket.
        enctype: Enctype,
        /// The key version number in the ticket, or 0 if absent.
        kvno: u32,
    },
    /// The ticket has expired.
    #[error("the ticket of {client} expired {seconds} s ago: the client must log in again")]
    Expired {
        /// The client principal in the ticket.
        client: String,
        /// Seconds since the ticket expired.
        seconds: u64,
    },
    /// The ticket's start time is in the future, or its INVALID flag is set.
    #[error("the ticket of {client} is not valid yet: check the clocks")]
    NotYetValid {
        /// The client principal in the ticket.
        client: String,
    },
    /// The authenticator's timestamp differs from the local clock by more than the allowed clock skew.
    #[error(
        "the clock of {client} differs by {seconds} s, more than {} s: synchronize the clocks",
        crate::CLOCK_SKEW.as_secs()
    )]
    Skew {
        /// The client principal in the ticket.
        client: String,
        /// The clock difference in seconds.
        seconds: u64,
    },
    /// The authenticator is already in the replay cache. Holds the client principal.
    #[error("the login of {0} was already used once")]
    Replayed(String),
    /// The replay cache is full, so no more logins can be accepted for now.
    #[error("too many logins within {} s", 2 * crate::CLOCK_SKEW.as_secs())]
    ReplayCacheFull,
    /// The authenticator and the ticket name different clients.
    #[error("the ticket belongs to another principal")]
    ClientMismatch,
    /// The principal cannot be written as an unambiguous ACL id.
    #[error(
        "an ACL cannot contain this principal: it has more than two parts, an empty part, or a part with / or \
         @"
    )]
    InvalidName,
    /// The peer requires a SASL security layer (integrity or confidentiality), which is not supported.
    #[error("the client asked for a protection layer, which is not supported")]
    UnsupportedLayer,
}
