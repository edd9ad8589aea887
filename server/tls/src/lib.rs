//! TLS on the client port and between servers: key stores, client certificates, and certificate reloading without a
//! restart.
//!
//! ```text
//!   settings --> files (key and trust stores) --> TlsContext (rustls configs) --> ReloadableTls
//!                  ^                                                                |
//!                  +-- watch: polls, and swaps in a valid new context               +--> accept, peers: handshakes
//! ```
//! Mirrors `NettyServerCnxnFactory`, `X509Util`, `FileKeyStoreLoader` and `X509AuthenticationProvider` of Apache
//! ZooKeeper 3.9. Not supported: BCFKS stores, OCSP and session resumption.

mod accept;
mod algorithms;
mod certificate;
mod client;
mod context;
mod der;
mod files;
mod hosts;
mod jks;
mod leaf;
mod name;
mod pbes1;
mod peer_stream;
mod peers;
mod pem;
mod pkcs12;
mod refusal;
mod secret;
mod store_format;
mod stores;
mod trust_store;
mod verifier;
mod watch;

pub use accept::{TlsAcceptor, TlsConnection, TlsHandshakeError};
pub use client::client_config;
pub use context::ReloadableTls;
pub use files::StoreError;
pub use peer_stream::{PeerReader, PeerStream, PeerWriter};
pub use peers::{HandshakeFailures, PeerSecurity};
pub use watch::{Reload, watch};
