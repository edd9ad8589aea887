//! The running ensemble that a `ZkEnsemble` is migrated from.

use std::collections::BTreeSet;

use quorate_crd::{FromEnsemble, Migration, MigrationStage, MigrationStatus, Risk};

use super::{InvalidSpec, ValidatedEnsemble, is_dns_label};
use crate::ensemble::membership::Membership;

/// Longest name of a StatefulSet whose pods have DNS names.
const SET_NAME_LEN_MAX: usize = 61;

/// Stackable's port for clients, which accepts them with and without TLS.
const UNIFIED_PORT: u16 = 2282;

/// The migration that is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationSpec {
    /// Name of the old StatefulSet.
    pub set: String,
    /// Where its servers answer `srvr`.
    pub client_port: u16,
    /// How far it is to go.
    pub stage: MigrationStage,
    /// The risks that do not block the switch.
    pub accepted: Vec<Risk>,
    /// How far it was in the last look.
    pub record: Option<MigrationStatus>,
}

impl MigrationSpec {
    pub(super) fn read(
        from: &FromEnsemble,
        wanted: Migration,
        record: Option<&MigrationStatus>,
    ) -> Result<Self, InvalidSpec> {
        if !is_dns_label(&from.stateful_set, SET_NAME_LEN_MAX) {
            return Err(InvalidSpec::FromEnsemble("statefulSet"));
        }
        // It goes into zoo.cfg.
        let service = record.map(|record| record.peer_service.as_str());
        if service.is_some_and(|name| !name.is_empty() && !is_dns_label(name, 63)) {
            return Err(InvalidSpec::Record("migration"));
        }
        let client_port = u16::try_from(from.client_port);
        Ok(Self {
            set: from.stateful_set.clone(),
            client_port: client_port.map_err(|_| InvalidSpec::FromEnsemble("clientPort"))?,
            stage: wanted.stage,
            accepted: wanted.accept_risks,
            record: record.cloned(),
        })
    }

    /// The ids whose votes have moved, according to the status.
    pub fn moved(&self) -> &[u8] {
        self.record.as_ref().map_or(&[], |record| &record.moved)
    }

    /// Whether the old client port also accepts TLS.
    pub fn has_unified_port(&self) -> bool {
        self.client_port == UNIFIED_PORT
    }

    /// Name of the pod of an old server.
    pub fn pod_of(&self, server_id: u8) -> String {
        format!("{}-{}", self.set, server_id.saturating_sub(1))
    }
}

impl ValidatedEnsemble {
    /// The migration, as long as it is not finished.
    pub fn migrating(&self) -> Option<&MigrationSpec> {
        self.migration.as_ref().filter(|_| !self.formation.complete)
    }

    /// The members of the old ensemble, for the settings of the new servers.
    pub fn old_members(&self, spec: &MigrationSpec, peer_service: &str) -> Membership {
        let voters: BTreeSet<u8> = self.founders().voters;
        let (domain, port) = (self.service_host(peer_service), spec.client_port);
        let line = |id: &u8| {
            let pod = spec.pod_of(*id);
            format!("server.{id}={pod}.{domain}:2888:3888:participant;0.0.0.0:{port}")
        };
        Membership {
            lines: voters.iter().map(line).collect(),
            voters,
            ..Membership::default()
        }
    }
}
