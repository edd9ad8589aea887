//! The decisions in the status that cannot be observed again. Each data claim carries a copy, from which a `ZkEnsemble`
//! that has lost its status continues. The ensemble id and the membership have annotations of their own.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt;
use quorate_crd::{
    MigrationStatus, PRUNE_BACKUP_ANNOTATION, PeerTlsPhase, Recovery, ZkEnsemble, ZkEnsembleStatus,
};
use serde::{Deserialize, Serialize};

use super::validate::ValidatedEnsemble;
use super::validate::backup::RestorePoint;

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
    /// The source and the moment of `spec.bootstrap.fromBackup`.
    pub(super) restored_from: Option<String>,
    /// The UIDs of the data claims. A copy of a claim has this annotation, but another UID.
    pub(super) claim_uids: BTreeSet<String>,
}

impl Record {
    /// Extracts the record from `status`, as the successor of `newest`. `claim_uids` are those of the current claims.
    pub(super) fn next(
        (object, status): (&ZkEnsemble, &ZkEnsembleStatus),
        ensemble: &ValidatedEnsemble,
        newest: &Self,
        claim_uids: BTreeSet<String>,
    ) -> Self {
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
            restored_from: restored_from(ensemble),
            claim_uids: match ensemble
                .backup
                .as_ref()
                .is_some_and(|backup| backup.is_pruning_held)
            {
                true => newest.claim_uids.clone(),
                false => claim_uids,
            },
        };
        record.serial = newest.serial.saturating_add(u64::from(record != *newest));
        record
    }

    /// Whether the claims with `claim_uids` are copies, and `object` writes to the backup of their original, which may still
    /// run in another cluster. False once a person has allowed the pruning for this object.
    pub(super) fn holds_pruning(&self, object: &ZkEnsemble, claim_uids: &BTreeSet<String>) -> bool {
        let are_copies = !self.claim_uids.is_empty() && self.claim_uids.is_disjoint(claim_uids);
        let is_allowed =
            object.annotations().get(PRUNE_BACKUP_ANNOTATION) == object.metadata.uid.as_ref();
        are_copies
            && self.backup_url.is_some()
            && self.backup_url == backup_url(object)
            && !is_allowed
    }
}

/// Describes the state that `spec.bootstrap.fromBackup` asks for.
pub(super) fn restored_from(ensemble: &ValidatedEnsemble) -> Option<String> {
    let source = ensemble.restore_source.as_ref()?;
    let place = source.store.location.text();
    Some(match &source.until {
        None => place,
        Some(RestorePoint::At(time)) => format!("{place} at {time}"),
        Some(RestorePoint::Zxid(zxid)) => format!("{place} at {zxid}"),
    })
}

/// Returns the URL of the ensemble's backup, without trailing slashes.
pub(super) fn backup_url(object: &ZkEnsemble) -> Option<String> {
    let url = object.spec.backup.as_ref()?.url.as_ref()?;
    Some(url.trim_end_matches('/').to_owned())
}
