//! GSSAPI with Kerberos, as ZooKeeper's clients and servers use it in SASL (RFC 4752).
//!
//! ```text
//! initiator                                          acceptor
//!   AP-REQ: ticket, authenticator ----------------->  decrypts the ticket with a key from its keytab
//!          <----------------- AP-REP                  only if the initiator requests mutual authentication
//!   (empty) --------------------------------------->
//!          <----------------- Wrap: no security layer
//!   Wrap: no security layer, authorization id ----->  authenticated
//! ```
//!
//! The acceptor never contacts a KDC: the ticket is encrypted with a key that only the KDC and the keytab hold. The
//! initiator first obtains a ticket from a KDC. The crate does no I/O and has no clock or random source: times and
//! random bytes are arguments.
//!
//! Sources: RFC 4120 (Kerberos), RFC 4121 (its GSSAPI tokens), RFC 4752 (SASL), RFC 3961, 3962 and 8009 (encryption),
//! and `KerberosName` of Apache ZooKeeper 3.9 (name mapping). Not implemented: DES and RC4, which are broken; checks of
//! ticket addresses, transited realms and authorization data, which Java's acceptor also omits; and credential
//! delegation.

mod acceptor;
mod context;
mod crypto;
mod error;
mod gss;
mod initiator;
mod kdc;
mod keytab;
mod messages;
mod names;
mod principal;
mod replay;
#[cfg(any(test, feature = "made-up"))]
pub mod testing;

pub use acceptor::{AcceptStep, Accepted, Service, accept};
pub use crypto::{CONFOUNDER_LEN, Enctype};
pub use error::KerberosError;
pub use initiator::{Initiator, connect};
pub use kdc::{Credential, KDC_REPLY_LEN_MAX, TicketError, TicketRequest};
pub use keytab::{BadKeytab, KEYTAB_LEN_MAX, Keytab};
pub use names::{BadRules, NameRules};
pub use principal::{BadPrincipal, Principal};
pub use replay::ReplayCache;

/// Maximum tolerated clock difference when checking tickets and authenticators.
pub const CLOCK_SKEW: std::time::Duration = std::time::Duration::from_secs(5 * 60);

/// Maximum length in bytes of a client's first token. An Active Directory ticket lists its user's groups and can reach
/// about 48 KiB.
pub const TOKEN_LEN_MAX: usize = 128 * 1024;
