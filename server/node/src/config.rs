//! Parses `zoo.cfg` into typed settings at startup. The keys in `runtime` can also be reloaded while the server runs.
//!
//! Every key of Apache ZooKeeper 3.9 is handled in one of three ways: it is honored, it is ignored with a warning (not
//! applicable, or not supported yet), or it is rejected because ignoring it would be unsafe. The error for an invalid
//! value gives the file, line, key and a remedy. No code outside this module reads configuration keys.

mod audit;
mod auth;
mod dynamic;
mod env_file;
mod error;
mod flags;
mod identity;
mod jaas;
mod joining;
mod kerberos;
mod keys;
mod krb5_conf;
mod limits;
mod listeners;
mod members;
mod members_file;
mod migration;
mod monitoring;
mod multi_address;
mod password_files;
mod paths;
mod reader;
mod role;
mod runtime;
#[cfg(test)]
mod saved;
pub(crate) mod secrets;
mod sessions;
mod settings;
mod storage;
mod stray;
mod tls;
mod traces;
mod zones;

pub use audit::AuditSettings;
pub use auth::{Accepting, Dialing, JAAS_KEY, LoginFiles, PeerAuthSettings, is_about_users};
pub use dynamic::ConfigFiles;
pub use error::ConfigError;
pub use flags::{Flag, Flags};
pub use identity::{PodIdentity, settle_my_id};
pub use kerberos::{ClientKerberos, LearnerKerberos, ServiceKerberos};
pub use limits::{
    ConnectionThrottle, LargeRequests, Limits, MemoryLimits, RequestThrottle, SessionWeights,
};
pub use listeners::client_bind;
pub use members_file::settle_members;
pub use migration::Migration;
pub use monitoring::{AdminSettings, MetricsProvider, PageLogin};
pub use multi_address::MultiAddress;
pub use password_files::{SUPER_PASSWORD_KEY, USERS_DIR_KEY};
pub use runtime::{RuntimeSettings, changed_keys, is_runtime, revision_of};
pub use sessions::SessionSettings;
pub use settings::{BindAddress, MembersFrom, Mode, Settings, bind, read_text};
pub(crate) use tls::of_bouncy_castle;
pub use tls::{
    ClientAuth, ClientHosts, Offered, PeerTlsSettings, ServerNames, StoreFile, StoreKind,
    StorePassword, TlsSettings, TlsVersion,
};
pub use traces::TraceSettings;
pub use zones::Zones;
