//! The decisions in the status that cannot be observed again. Each data claim carries a copy, from which a `ZkEnsemble`
//! that has lost its status continues. The ensemble id and the membership have annotations of their own.

use std::collections::BTreeMap;

use kube::ResourceExt;
use quorate_crd::{MigrationStatus, PeerTlsPhase, Recovery, ZkEnsemble, ZkEnsembleStatus};
use serde::{Deserialize, Serialize};

/// The value of the claim annotation `quorate.dev/state`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Record {
    /// Incremented at each change, because the claims are not updated atomically.
    pub(super) serial: u64,
    /// `NAMESPACE/NAME` of the ensemble that uses the volume.
    pub(super) home: String,
    pub(super) assigned_ids: bool,
    pub(super) peer_tls: Option<PeerTlsPhase>,
    pub(super) initial_voters: Option<u8>,
    pub(super) recovery: Option<Recovery>,
    /// The StatefulSet that `migration` refers to. Its owner's permission does not extend to any other.
    pub(super) old_set: Option<String>,
    pub(super) migration: Option<MigrationStatus>,
    pub(super) site_fenced: bool,
    /// The first server id of each observer zone.
    pub(super) observer_ids: BTreeMap<String, u8>,
    /// The backup that a clone must not write to.
    pub(super) backup_url: Option<String>,
}

impl Record {
    /// Extracts the record from `status`, as the successor of `newest`.
    pub(super) fn next(object: &ZkEnsemble, status: &ZkEnsembleStatus, newest: &Self) -> Self {
        let source = object.spec.bootstrap.as_ref();
        let source = source.and_then(|bootstrap| bootstrap.from_ensemble.as_ref());
        let zones = status.observers.iter().flat_map(|counts| &counts.zones);
        let namespace = object.namespace().unwrap_or_default();
        let mut record = Self {
            serial: newest.serial,
            home: format!("{namespace}/{}", object.name_any()),
            assigned_ids: status.assigned_ids,
            peer_tls: status.peer_tls,
            initial_voters: status.formation.as_ref().map(|formation| formation.voters),
            recovery: status.recovery.clone(),
            old_set: source.map(|source| source.stateful_set.clone()),
            migration: status.migration.clone().map(|migration| MigrationStatus {
                blockers: Vec::new(),
                old_servers: Vec::new(),
                ..migration
            }),
            site_fenced: status.site.as_ref().is_some_and(|site| site.fenced),
            observer_ids: zones
                .map(|zone| (zone.name.clone(), zone.id_base))
                .collect(),
            backup_url: backup_url(object),
        };
        record.serial = newest.serial.saturating_add(u64::from(record != *newest));
        record
    }
}

/// Returns the URL of the ensemble's backup, without trailing slashes.
pub(super) fn backup_url(object: &ZkEnsemble) -> Option<String> {
    let url = object.spec.backup.as_ref()?.url.as_ref()?;
    Some(url.trim_end_matches('/').to_owned())
}
