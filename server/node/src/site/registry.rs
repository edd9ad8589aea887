//! Reads the registry of sites from this server's tree, and replaces it by compare-and-set.
//!
//! The ACL of the znode lets clients only read. Deleting a znode is governed by its parent, and `/zookeeper` is open to
//! all, so the registry has a child: only a superuser can delete that, under an Apache leader too.

use std::time::Duration;

use bytes::Bytes;
use quorate_admin::site::{REGISTRY_NODE, Registry, RegistryWrite, VersionedRegistry};
use quorate_settings::check_host;
use thiserror::Error;
use tokio::time::timeout;
use zk_core::db::StoredRegistry;
use zk_wire::Acl;
use zk_wire::client::request::NO_TTL;
use zk_wire::client::{CreateOp, CreateRequest, ErrorCode, MultiOp, Request};
use zk_wire::data::perms;

use super::address::within;
use super::{Site, lock};
use crate::net::client_port::{CallError, Superuser};

/// Time that the core has to return the registry.
const READ_TIMEOUT: Duration = Duration::from_millis(400);

/// Timeout for opening the session, and again for the write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(4);

/// The reason why the registry was not, or may not have been, replaced.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The znode does not have the expected version.
    #[error("the registry has changed; read it again")]
    Conflict,
    /// The write was not sent, or the leader refused it.
    #[error("{0}; the registry was not changed")]
    NotWritten(String),
    /// The write was sent, and its outcome is unknown.
    #[error("{0}; it is unknown whether the registry was changed: read it again")]
    Unknown(String),
}

/// The registry in the tree, if it exists, or the reason why its znode cannot be used.
pub(super) type RegistryRead = Result<Option<VersionedRegistry>, String>;

impl Site {
    /// Reads the registry, and updates the known servers. Returns `None` if the core does not answer in time.
    pub(super) async fn read_registry(&self) -> Option<RegistryRead> {
        let queries = &self.port.core.queries;
        let stored = queries.inspect(|peer| peer.database().site_registry());
        Some(self.remember_registry(timeout(READ_TIMEOUT, stored).await.ok()??))
    }

    /// Parses the registry and updates the known servers. Without a usable registry, they stay as they are.
    pub(super) fn remember_registry(&self, stored: Option<StoredRegistry>) -> RegistryRead {
        let read = stored.as_ref().map(parse).transpose()?;
        if let Some(read) = &read {
            lock(&self.known).set_registry(&read.registry);
        }
        Ok(read)
    }

    /// Creates or replaces the registry, and returns it with its new version.
    ///
    /// # Errors
    /// Fails if the request is invalid, the version has changed, there is no leader, or the outcome is unknown.
    pub async fn write_registry(
        &self,
        write: RegistryWrite,
    ) -> Result<VersionedRegistry, RegistryError> {
        let not_written = |why: &str| RegistryError::NotWritten(why.to_owned());
        self.port.core.refresh().await;
        if !self.port.core.published().status.serving {
            return Err(not_written("this server has no leader"));
        }
        let read = self.read_registry().await;
        let current = read.ok_or_else(|| not_written("this server is busy"))?;
        let request = build_request(&write, current.map_err(RegistryError::NotWritten)?.as_ref())?;
        let connect = async {
            Superuser::connect(&self.port)
                .await
                .map_err(|e| e.to_string())
        };
        let mut session = within(WRITE_TIMEOUT, connect)
            .await
            .map_err(RegistryError::NotWritten)?;
        let reply = timeout(WRITE_TIMEOUT, session.write(&request)).await;
        tokio::spawn(session.close());
        match reply.unwrap_or(Err(CallError::Timeout)) {
            Ok(()) => {}
            Err(CallError::Code(code)) => return Err(refusal(code)),
            Err(e @ (CallError::Closed(_) | CallError::Timeout)) => {
                return Err(RegistryError::Unknown(e.to_string()));
            }
        }
        lock(&self.known).set_registry(&write.registry);
        Ok(VersionedRegistry {
            version: write
                .from_version
                .map_or(0, |version| version.wrapping_add(1)),
            registry: write.registry,
        })
    }
}

fn parse(stored: &StoredRegistry) -> Result<VersionedRegistry, String> {
    let registry = match serde_json::from_slice::<Registry>(&stored.data) {
        Ok(registry) if stored.is_read_only => Ok(registry),
        Ok(_) => Err("its ACL lets clients change it".to_owned()),
        Err(e) => Err(e.to_string()),
    };
    let registry = registry.map_err(|why| {
        format!("{REGISTRY_NODE} is not a registry of sites: {why}; delete it with deleteall, as a super user")
    })?;
    let version = stored.version;
    Ok(VersionedRegistry { version, registry })
}

/// Validates a write against the registry in this server's tree, and builds its multi.
fn build_request(
    RegistryWrite {
        from_version,
        registry,
    }: &RegistryWrite,
    current: Option<&VersionedRegistry>,
) -> Result<Request, RegistryError> {
    let invalid = |why: String| Err(RegistryError::Invalid(why));
    if registry.lineage.is_empty() {
        return invalid("the lineage is empty; write the id of the ensemble".into());
    }
    let mut hosts = registry
        .sites
        .values()
        .flat_map(|site| site.servers.values());
    if let Some(host) = hosts.find(|host| check_host(host).is_err()) {
        return invalid(format!("{host:?} is neither a host name nor an address"));
    }
    let data = serde_json::to_vec(registry).map_err(|e| RegistryError::Invalid(e.to_string()))?;
    let (path, data) = (REGISTRY_NODE.to_owned(), Bytes::from(data));
    let ops = match (*from_version, current) {
        (Some(version), _) if version < 0 => {
            return invalid("fromVersion is negative; write the version of the registry".into());
        }
        (None, None) => vec![
            create(path, data),
            create(format!("{REGISTRY_NODE}/pin"), Bytes::new()),
        ],
        (None, Some(_)) | (Some(_), None) => return Err(RegistryError::Conflict),
        (Some(_), Some(current)) if current.registry.lineage != registry.lineage => {
            return invalid(format!(
                "the lineage is {:?} and cannot change",
                current.registry.lineage
            ));
        }
        (Some(version), Some(_)) => vec![MultiOp::SetData {
            path,
            data: Some(data),
            version,
        }],
    };
    Ok(Request::Multi(ops))
}

fn create(path: String, data: Bytes) -> MultiOp {
    let create = CreateRequest {
        path,
        data: Some(data),
        acl: Some(vec![Acl::world(perms::READ)]),
        flags: 0,
        ttl_ms: NO_TTL,
    };
    let op = CreateOp::Create;
    MultiOp::Create { create, op }
}

fn refusal(code: i32) -> RegistryError {
    match ErrorCode::from_wire(code) {
        Some(ErrorCode::BadVersion | ErrorCode::NodeExists | ErrorCode::NoNode) => {
            RegistryError::Conflict
        }
        Some(known) => RegistryError::NotWritten(format!("the leader answered {}", known.name())),
        None => RegistryError::Unknown(format!("error {code} of the client protocol")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(json: &'static str, is_read_only: bool) -> StoredRegistry {
        StoredRegistry {
            data: Bytes::from_static(json.as_bytes()),
            version: 3,
            is_read_only,
        }
    }

    #[test]
    fn registry_znode_path_matches_core_constant() {
        assert_eq!(REGISTRY_NODE, zk_core::db::SITE_REGISTRY_PATH);
    }

    #[test]
    fn client_created_znode_is_not_accepted_as_registry() {
        assert_eq!(
            parse(&stored(r#"{"lineage":"l"}"#, true)).unwrap().version,
            3
        );
        for node in [stored(r#"{"lineage":"l"}"#, false), stored("text", true)] {
            assert!(parse(&node).unwrap_err().contains("deleteall"), "{node:?}");
        }
    }

    #[test]
    fn registry_update_with_changed_history_id_bad_version_or_invalid_host_is_rejected() {
        let current = parse(&stored(r#"{"lineage":"l"}"#, true)).unwrap();
        let bad_host =
            r#"{"lineage":"l","sites":{"a":{"firstId":1,"votes":true,"servers":{"1":"a/b"}}}}"#;
        for (from_version, registry, expected) in [
            (Some(-1), r#"{"lineage":"l"}"#, "negative"),
            (Some(3), r#"{"lineage":""}"#, "empty"),
            (Some(3), r#"{"lineage":"m"}"#, "cannot change"),
            (Some(3), bad_host, "\"a/b\""),
            (None, r#"{"lineage":"m"}"#, "has changed"),
        ] {
            let write = RegistryWrite {
                from_version,
                registry: serde_json::from_str(registry).unwrap(),
            };
            let why = build_request(&write, Some(&current))
                .unwrap_err()
                .to_string();
            assert!(why.contains(expected), "{why}");
        }
    }
}
