//! Parses `zoo.cfg` into typed settings at startup. The keys in `runtime` can also be reloaded while the server runs.
//!
//! Every key of Apache ZooKeeper 3.9 is handled in one of three ways: it is honored, it is ignored with a warning (not
//! applicable, or not configurable), or it is rejected because ignoring it would be unsafe. The error for an invalid
//! value gives the file, line, key and a remedy. No other module of the server reads configuration keys.
//!
//! The crate `quorate-zoo-cfg` declares the keys, and has the `Reader` and the rules that the operator also checks. The
//! topic modules here (`auth`, `members` and so on) add the parts that need files, the server's identity or the core's
//! types. `settings` assembles the results, and `persist` writes membership changes back.

#[cfg(test)]
mod agreement_tests;
mod auth;
mod dynamic;
#[cfg(test)]
mod encoding_tests;
mod files;
mod identity;
mod joining;
mod kerberos;
mod krb5_conf;
mod limits;
mod listeners;
mod login_files;
mod members;
mod members_file;
mod migration;
mod mode;
mod paths;
mod persist;
mod role;
mod runtime;
mod sessions;
mod settings;
mod site;
mod sockets;
mod storage;
mod takeover;

pub use auth::{InboundPeerAuth, OutboundPeerAuth, PeerAuthSettings, affects_sasl_users};
pub use files::{replace, replace_with_mode};
pub use identity::{PodIdentity, persist_my_id};
pub use joining::{CLIENT_PORT, check_host};
pub use kerberos::{ClientKerberos, LearnerKerberos, ServiceKerberos};
pub use limits::{
    ConnectionThrottle, LargeRequests, Limits, MemoryLimits, RequestThrottle, SessionWeights,
};
pub use listeners::client_bind;
pub use login_files::LoginFiles;
pub use migration::Migration;
pub use mode::{MembershipSource, Mode};
pub use persist::{ConfigFiles, persist_members};
pub use quorate_zoo_cfg::keys::is_runtime;
pub use quorate_zoo_cfg::parser::audit::AuditSettings;
pub use quorate_zoo_cfg::parser::auth::{JAAS_KEY, SUPER_PASSWORD_KEY, USERS_DIR_KEY};
pub use quorate_zoo_cfg::parser::client_tls::ClientTlsSettings;
pub use quorate_zoo_cfg::parser::monitoring::{AdminSettings, MetricsProvider, PageLogin};
pub use quorate_zoo_cfg::parser::read_at_most;
pub use quorate_zoo_cfg::parser::secrets;
pub use quorate_zoo_cfg::parser::tls::bcfks_unsupported_message;
pub use quorate_zoo_cfg::parser::tls::{
    ClientAuth, ClientHostVerification, PeerTlsSettings, ServerHostVerification, StoreFile,
    StoreKind, StorePassword, TlsProtocols, TlsSettings, TlsVersion,
};
pub use quorate_zoo_cfg::parser::traces::TraceSettings;
pub use quorate_zoo_cfg::parser::{
    BindAddress, ConfigError, JvmFlags, MultiAddress, SystemProperty, Zones, bind, read_properties,
};
pub use runtime::{RuntimeSettings, changed_keys, revision_of};
pub use sessions::SessionSettings;
pub use settings::Settings;
pub use site::{Seed, SiteSettings};
pub use sockets::{Socket, connection_owner, established_connections};
pub use takeover::{OptionDifferences, RunningZooKeeper, supported_settings};
