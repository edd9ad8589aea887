//! The commands of `quorate` that run beside a server or on its files. None of them depends on the shell.

pub mod backup;
pub mod confirm;
pub mod debian;
pub mod drill;
pub mod ensemble_status;
pub mod inspect;
mod local_admin;
pub mod members;
pub mod page_link;
pub mod protect_sessions;
pub mod status;
pub mod subtrees;
pub mod tenants;
pub mod transfer;
