//! Parses the values of `zoo.cfg`.
//!
//! [`Reader`] merges the file with the `-D` properties of [`JvmFlags`], and reads each value by its declared type.
//! The topic modules add the formats of single keys and the rules between keys. A rule about a key that `spec.config`
//! may set belongs in one of them, and `check` must call it.

mod address;
pub mod audit;
pub mod auth;
pub(crate) mod check;
pub mod client_login;
pub mod client_tls;
mod env_file;
mod error;
mod files;
mod flags;
pub mod jaas;
mod java_words;
pub mod monitoring;
mod multi_address;
pub mod passwords;
pub mod purge;
mod reader;
pub mod secrets;
mod spelling;
pub mod timeouts;
pub mod tls;
pub mod traces;
mod typos;
mod zones;

pub use address::{BindAddress, address, bind};
pub use error::ConfigError;
pub use files::{read_at_most, read_properties};
pub use flags::{JvmFlags, SystemProperty};
pub use multi_address::MultiAddress;
pub use reader::{Reader, Value, comma_list, ms, to_usize};
pub use typos::typo_hint;
pub use zones::Zones;
