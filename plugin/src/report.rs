//! The status that a server reports on its admin port.

/// The `/v1/status` response of a server, with `u8` server ids as the operator assigns them.
pub type Report = quorate_admin::status::StatusPage<u8>;
