//! What a server says about itself.

/// The status of a server of a `ZkEnsemble`.
pub type Report = quorate_admin::status::StatusPage<u8>;
