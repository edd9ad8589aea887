//! TLS on the client port and between servers: key stores, client certificates, renewal without restart.
//!
//! ```text
//!   settings --> files (stores) --> context (one rustls configuration) --> Contexts (the present one)
//!                  ^                                                         |
//!                  +-- watch: looks again, replaces it when all is well      +--> accept, peers: handshakes
//! ```
//! Sources: `NettyServerCnxnFactory`, `X509Util`, `FileKeyStoreLoader` and `X509AuthenticationProvider` of
//! Apache ZooKeeper 3.9. Left out: BCFKS stores, revocation, resumed sessions.

mod accept;
mod certificate;
mod chain;
mod context;
mod der;
mod elliptic;
mod files;
mod form;
mod hosts;
mod jks;
mod name;
mod peers;
mod pem;
mod pkcs12;
mod refusal;
mod stores;
mod trusted;
mod verifier;
mod version_one;
mod watch;

pub use accept::{Accepted, Refusal, TlsAcceptor};
pub use context::Contexts;
pub use files::StoreError;
pub use peers::{PeerReader, PeerSecurity, PeerStream, PeerWriter};
pub use watch::{Listener, watch};
