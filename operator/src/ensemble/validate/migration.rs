//! Validates the settings for migrating an existing ZooKeeper ensemble into a `ZkEnsemble`.

use std::collections::BTreeSet;

use quorate_crd::{FromEnsemble, Migration, MigrationStage, MigrationStatus, Risk};

use super::{InvalidSpec, ValidatedEnsemble, is_dns_label};
use crate::ensemble::membership::Membership;

/// Maximum length of a StatefulSet name for which pod names still fit in a DNS label.
const SET_NAME_LEN_MAX: usize = 61;

/// Stackable's client port, which accepts both plaintext and TLS.
const UNIFIED_PORT: u16 = 2282;

/// The validated `bootstrap.fromEnsemble` and `spec.migration`, with the progress recorded in the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationSpec {
    /// Name of the old StatefulSet.
    pub set: String,
    /// The client port of the old servers, where the operator sends the four-letter word `srvr`.
    pub client_port: u16,
    /// The stage up to which the user wants the migration to proceed.
    pub stage: MigrationStage,
    /// The risks that the user has accepted, which therefore do not block the switchover.
    pub accepted: Vec<Risk>,
    /// The migration's progress, as recorded in the status by an earlier reconcile.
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
        // The recorded name of the old peer Service is written into zoo.cfg, so validate it.
        let service = record.map(|record| record.peer_service.as_str());
        if service.is_some_and(|name| !name.is_empty() && !is_dns_label(name, 63)) {
            return Err(InvalidSpec::CorruptStatus("migration"));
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

    /// Returns the server ids whose vote has moved from the old server to the new one, according to the status.
    pub fn moved(&self) -> &[u8] {
        self.record.as_ref().map_or(&[], |record| &record.moved)
    }

    /// Whether the status lists `service` among the old Services, and votes have moved.
    pub fn has_taken_over(&self, service: &str) -> bool {
        let mut services = self.record.iter().flat_map(|record| &record.services);
        !self.moved().is_empty() && services.any(|name| name == service)
    }

    /// Whether the old client port accepts both plaintext and TLS.
    pub fn has_unified_port(&self) -> bool {
        self.client_port == UNIFIED_PORT
    }

    /// Name of the pod of an old server.
    pub fn pod_of(&self, server_id: u8) -> String {
        format!("{}-{}", self.set, server_id.saturating_sub(1))
    }
}

impl ValidatedEnsemble {
    /// Returns the migration if one is configured and has not finished.
    pub fn migrating(&self) -> Option<&MigrationSpec> {
        self.migration.as_ref().filter(|_| !self.formation.complete)
    }

    /// Builds the old ensemble's membership, with `server.N` lines for the new servers' `zoo.cfg`.
    pub fn old_members(&self, spec: &MigrationSpec, peer_service: &str) -> Membership {
        let voters: BTreeSet<u8> = self.initial_membership().voters;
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
