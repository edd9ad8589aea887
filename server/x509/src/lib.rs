//! X.509 code that the server and the operator share.

mod peer_ca;
mod validity;

pub use peer_ca::{PeerCa, PeerCertificate, is_issued_by_peer_ca};
pub use validity::{EndingCa, PathValidity, path_validity};
