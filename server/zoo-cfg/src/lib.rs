//! The keys of `zoo.cfg`, each declared once, and their parser.
//!
//! [`keys`] declares the name, type and default of each key, whether a running server reloads it, and whether the
//! operator reserves it. The tables of `docs/reference/configuration.md` are generated from these declarations. The
//! server reads its settings with `parser`, and the operator runs the same parser in `check_settings` before it
//! restarts a server.
//!
//! The crate depends on neither the server's core nor Kubernetes. Rules that need a server's identity or data directory
//! (members, sites, migrations), and the formats of JAAS and Kerberos files, are in the server's `config` module.

pub mod keys;
pub mod kubernetes;
#[cfg(test)]
mod manual;
#[cfg(feature = "parser")]
pub mod parser;

#[cfg(feature = "parser")]
pub use parser::check::{
    Refusal, UnknownKey, check_password, check_settings, check_site_secret, check_users,
};
