//! Test fixtures: validated ensembles, a healthy observed state, and builder methods that introduce faults.

pub(crate) mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::Timestamp;
use quorate_admin::BackupPage;
use quorate_admin::status::SettingsPage;
use quorate_admin::{History, Role, Zxid};
pub(crate) use quorate_crd::fixtures::{backup, ensemble, from_backup, issuer, listener, tls};
use quorate_crd::{Bootstrap, ClientTlsMode, FromEnsemble, ObserverZone, Observers, PeerTlsMode};

use crate::ensemble::build;
use crate::ensemble::build::ServerGroup;
use crate::ensemble::certificates::{CertificateInfo, Certificates, Leaf, SecretState};
use crate::ensemble::observe::{
    BackupPod, Fault, Observed, ObserverPods, ServerPod, ServerSet, ServerVolume, SetIdentity,
    VolumeOrigin,
};
use crate::ensemble::validate::issuing::IssuingRules;
use crate::ensemble::validate::observers::ObserverGroup;
use crate::ensemble::validate::{OperatorSettings, ValidatedEnsemble, validate};
use crate::members::{ConfigVersion, Learner, MemberReport, ReportedConfig, RootKey};

/// The fixed current time of all tests. Fixture objects were created an hour earlier.
pub(crate) fn now() -> Timestamp {
    seconds_ago(0)
}

pub(crate) fn seconds_ago(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 - seconds).unwrap()
}

pub(crate) fn defaults() -> OperatorSettings {
    OperatorSettings {
        pods: Default::default(),
        upgrade: Default::default(),
        key: RootKey::from_bytes(&[7; 32]).unwrap().into(),
        server_image: "registry.example/quorate:1".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        operator_namespace: "quorate-system".to_owned(),
        issuing: IssuingRules::default(),
    }
}

pub(crate) fn valid(replicas: i32) -> ValidatedEnsemble {
    validate(&ensemble(replicas), &defaults()).unwrap().unwrap()
}

/// Three voters with client and peer TLS, using the given Secret or else an operator-issued certificate.
pub(crate) fn valid_with_tls(secret_name: Option<&str>) -> ValidatedEnsemble {
    let mut object = ensemble(3);
    object.spec.tls = Some(tls(ClientTlsMode::Allow, PeerTlsMode::Require, secret_name));
    validate(&object, &defaults()).unwrap().unwrap()
}

/// Three voters and `replicas` observers spread over the zones a, b and c.
pub(crate) fn valid_with_observers(replicas: i32) -> ValidatedEnsemble {
    let mut object = ensemble(3);
    let zone = |name: &str| ObserverZone {
        name: name.to_owned(),
        min_replicas: 0,
    };
    object.spec.observers = Some(Observers {
        replicas,
        zones: ["a", "b", "c"].map(zone).into(),
        resources: None,
        template: None,
        storage: None,
    });
    validate(&object, &defaults()).unwrap().unwrap()
}

/// Three voters with a backup configured.
pub(crate) fn valid_with_backup() -> ValidatedEnsemble {
    let mut object = ensemble(3);
    object.spec.backup = Some(backup());
    validate(&object, &defaults()).unwrap().unwrap()
}

/// A new ensemble, without a status, that bootstraps from a backup.
pub(crate) fn valid_from_backup(replicas: i32) -> ValidatedEnsemble {
    let mut object = ensemble(replicas);
    object.status = None;
    let from_backup = from_backup();
    object.spec.bootstrap = Some(Bootstrap::from(from_backup));
    validate(&object, &defaults()).unwrap().unwrap()
}

/// A new ensemble, without a status, that migrates from the StatefulSet `zookeeper`.
pub(crate) fn valid_from_ensemble(replicas: i32) -> ValidatedEnsemble {
    let mut object = ensemble(replicas);
    object.status = None;
    object.spec.bootstrap = Some(Bootstrap {
        from_backup: None,
        from_ensemble: Some(FromEnsemble {
            stateful_set: "zookeeper".to_owned(),
            client_port: 2181,
        }),
    });
    validate(&object, &defaults()).unwrap().unwrap()
}

/// The observed state of a healthy, idle ensemble: all pods have the desired revision and follow `leader`.
pub(crate) fn healthy(ensemble: &ValidatedEnsemble, leader: u8) -> Observed {
    let members = ensemble.initial_membership().voters;
    let voters = members
        .iter()
        .map(|id| (*id, voter(ensemble, *id, &members, leader)));
    Observed {
        voter_set: Some(ServerSet {
            template_fingerprint: Some(build::template_fingerprint(
                ensemble,
                ServerGroup::Voters,
                &build::ConfigHashes::default(),
            )),
            update_revision: Some("new".to_owned()),
            created: Some(seconds_ago(3600)),
            replicas: ensemble.formation.voters,
            identity: SetIdentity {
                uid: "uid-of-set".to_owned(),
                version: "7".to_owned(),
            },
            claim_size: Some(ensemble.storage.size.clone()),
            log_claim_size: ensemble.log_storage.as_ref().map(|log| log.size.clone()),
            settings_hash: Some(
                build::ConfigHashes::default().for_group(ensemble, ServerGroup::Voters),
            ),
            ..ServerSet::default()
        }),
        voters: voters.collect(),
        volumes: members
            .iter()
            .map(|id| (*id, volume(ensemble, *id)))
            .collect(),
        log_volumes: members
            .iter()
            .filter_map(|id| Some((*id, log_volume(ensemble, *id)?)))
            .collect(),
        observers: ensemble
            .observers
            .groups
            .iter()
            .map(|group| {
                (
                    group.zone.clone(),
                    observers(ensemble, group, &members, leader),
                )
            })
            .collect(),
        backup: ensemble
            .backup
            .as_ref()
            .map_or_else(BackupPod::default, |_| backed_up(ensemble, leader)),
        certificates: None,
        services: BTreeMap::new(),
        to_prune: Vec::new(),
        versions: BTreeMap::new(),
        ..Observed::default()
    }
}

/// A healthy backup pod whose agent has uploaded all writes.
fn backed_up(ensemble: &ValidatedEnsemble, leader: u8) -> BackupPod {
    let config_hashes = build::ConfigHashes::default();
    let template = build::template_fingerprint(ensemble, ServerGroup::Backup, &config_hashes);
    let mut pod = voter(
        ensemble,
        ensemble.backup_id(),
        &ensemble.initial_membership().voters,
        leader,
    );
    pod.pod = ensemble.backup_pod();
    if let Some(report) = &mut pod.report {
        report.role = Role::Observer;
    }
    BackupPod {
        id: ensemble.backup_id(),
        set: Some(ServerSet {
            template_fingerprint: Some(template),
            update_revision: Some("new".to_owned()),
            created: Some(seconds_ago(3600)),
            replicas: 1,
            claim_size: Some(ensemble.storage.size.clone()),
            log_claim_size: ensemble.log_storage.as_ref().map(|log| log.size.clone()),
            settings_hash: Some(
                build::ConfigHashes::default().for_group(ensemble, ServerGroup::Backup),
            ),
            ..ServerSet::default()
        }),
        pod: Some(pod),
        volumes: BTreeMap::new(),
        agent_exit: None,
        report: Some(BackupPage {
            archived_at: Some(seconds_ago(20)),
            archived_zxid: Some(Zxid::from_u64(0x1_0000_0005)),
            behind_seconds: 0,
            snapshot_at: Some(seconds_ago(3000)),
            proven_at: Some(seconds_ago(2900)),
            gaps: Some(0),
            error: None,
            ..BackupPage::default()
        }),
    }
}

/// The StatefulSet and healthy pods of one zone's observers.
fn observers(
    ensemble: &ValidatedEnsemble,
    group: &ObserverGroup,
    members: &BTreeSet<u8>,
    leader: u8,
) -> ObserverPods {
    let servers = ServerGroup::Observers(group);
    let pod = |id: u8| {
        let mut pod = voter(ensemble, id, members, leader);
        pod.pod = ensemble.observer_pod(group, id);
        pod.uid = format!("uid-of-{}", pod.pod);
        pod.zone = Some(group.zone.clone());
        if let Some(report) = &mut pod.report {
            report.role = Role::Observer;
        }
        pod
    };
    ObserverPods {
        set: Some(ServerSet {
            template_fingerprint: Some(build::template_fingerprint(
                ensemble,
                servers,
                &build::ConfigHashes::default(),
            )),
            update_revision: Some("new".to_owned()),
            created: Some(seconds_ago(3600)),
            replicas: group.replicas,
            identity: SetIdentity::default(),
            claim_size: None,
            settings_hash: Some(build::ConfigHashes::default().for_group(ensemble, servers)),
            ..ServerSet::default()
        }),
        pods: group.desired_ids().map(|id| (id, pod(id))).collect(),
    }
}

/// A ready voter pod that is in sync and serving clients.
pub(crate) fn voter(
    ensemble: &ValidatedEnsemble,
    id: u8,
    members: &BTreeSet<u8>,
    leader: u8,
) -> ServerPod {
    let pod = ensemble.pod_of(id);
    let learners = members
        .iter()
        .copied()
        .filter(|other| id == leader && *other != id);
    ServerPod {
        uid: format!("uid-of-{pod}"),
        pod,
        node: Some(format!("node{id}")),
        zone: Some(format!("zone-{id}")),
        revision: Some("new".to_owned()),
        created: Some(seconds_ago(3600)),
        ready_since: Some(seconds_ago(3590)),
        unready_since: None,
        terminating: false,
        ip: Some(IpAddr::V4(Ipv4Addr::new(10, 244, id, 2))),
        report: Some(MemberReport {
            server_id: id,
            peer_failure: None,
            duplicate_id: None,
            capacity: None,
            leader_changes: Vec::new(),
            protects_sessions: Some(true),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            blocker: None,
            instance_id: "first".to_owned(),
            instance_hash: None,
            ensemble_id: Some(ensemble.ensemble_id.clone()),
            lineage: None,
            role: if id == leader {
                Role::Leader
            } else {
                Role::Follower
            },
            serving: true,
            leader: Some(leader),
            epoch: 1,
            history: History::Whole,
            zxid_logged: Zxid::from_u64(0x1_0000_0005),
            zxid_committed: Zxid::from_u64(0x1_0000_0005),
            disk_lag_txns: 0,
            disk_lag_ms: 0,
            restored: None,
            migration: None,
            config: ReportedConfig {
                version: ConfigVersion::default(),
                voters: members.clone(),
                ..ReportedConfig::default()
            },
            settings: Some(SettingsPage {
                revision: build::settings_revision(ensemble),
                ..SettingsPage::default()
            }),
            learners: learners
                .map(|server_id| Learner {
                    server_id,
                    voter: true,
                    synced: true,
                    lag: 0,
                    ..Learner::default()
                })
                .collect(),
        }),
        ..ServerPod::default()
    }
}

fn log_volume(ensemble: &ValidatedEnsemble, id: u8) -> Option<ServerVolume> {
    let spec = ensemble.log_storage.as_ref()?;
    Some(ServerVolume {
        claim: spec.claim_of(&ensemble.pod_of(id)),
        requested: spec.size.clone(),
        capacity: Some(spec.size.clone()),
        ..volume(ensemble, id)
    })
}

/// A volume of the desired size, with a StorageClass that allows expansion.
pub(crate) fn volume(ensemble: &ValidatedEnsemble, id: u8) -> ServerVolume {
    ServerVolume {
        claim: ensemble.claim_of(id),
        version: "5".to_owned(),
        requested: ensemble.storage.size.clone(),
        capacity: Some(ensemble.storage.size.clone()),
        class: Some("fast".to_owned()),
        expandable: Some(true),
        is_desired_class_missing: false,
        is_blank: false,
        created: Some(seconds_ago(3600)),
        resize_pending_since: None,
        resize_error: None,
        uid: format!("uid-of-claim-{id}"),
        owners: Vec::new(),
        is_retired: false,
        origin: VolumeOrigin::default(),
        lacks_metadata: false,
    }
}

/// The owner that the retention policy of a StatefulSet gives a claim.
pub(crate) fn set_owner() -> OwnerReference {
    OwnerReference {
        kind: "StatefulSet".to_owned(),
        ..OwnerReference::default()
    }
}

impl Observed {
    /// Puts the given voters on an outdated revision.
    pub(crate) fn outdated(mut self, ids: &[u8]) -> Self {
        for id in ids {
            self.voter_mut(*id).revision = Some("old".to_owned());
        }
        self
    }

    /// Makes the voter a pod created `seconds` ago that is not yet ready or responding.
    pub(crate) fn starting(mut self, id: u8, seconds: i64) -> Self {
        let voter = self.voter_mut(id);
        voter.created = Some(seconds_ago(seconds));
        voter.ready_since = None;
        voter.unready_since = voter.created;
        voter.report = None;
        self.leader_forgets(id)
    }

    /// Puts the voter's container into a crash loop.
    pub(crate) fn crashing(self, id: u8) -> Self {
        let mut observed = self.starting(id, 300);
        let voter = observed.voter_mut(id);
        voter.crashing = true;
        voter.problem = Some("ended with code 1: zoo.cfg: tickTime: not a number".to_owned());
        voter.fault = Some(Fault::Exited);
        observed
    }

    /// Removes the voter's pod.
    pub(crate) fn missing(mut self, id: u8) -> Self {
        self.voters.remove(&id);
        self.leader_forgets(id)
    }

    /// Makes the voter unreachable for the operator, but otherwise healthy.
    pub(crate) fn silent(mut self, id: u8) -> Self {
        self.voter_mut(id).report = None;
        self
    }

    /// Marks the voter's pod unready for the last `seconds`, while its server keeps running.
    pub(crate) fn unready(mut self, id: u8, seconds: i64) -> Self {
        let voter = self.voter_mut(id);
        voter.ready_since = None;
        voter.unready_since = Some(seconds_ago(seconds));
        self
    }

    /// Puts every responding voter into the looking state, so that there is no leader.
    pub(crate) fn leaderless(mut self) -> Self {
        for report in self
            .voters
            .values_mut()
            .filter_map(|voter| voter.report.as_mut())
        {
            report.role = Role::Looking;
            report.serving = false;
            report.leader = None;
            report.learners.clear();
        }
        self
    }

    pub(crate) fn voter_mut(&mut self, id: u8) -> &mut ServerPod {
        self.voters.get_mut(&id).unwrap()
    }

    fn leader_forgets(mut self, id: u8) -> Self {
        for report in self
            .voters
            .values_mut()
            .filter_map(|voter| voter.report.as_mut())
        {
            report.learners.retain(|learner| learner.server_id != id);
        }
        self
    }
}

/// A usable server certificate for `names`, valid from 100 s ago for another `remaining_s` seconds.
pub(crate) fn certificates(names: &[&str], remaining_s: i64) -> Certificates {
    let leaf = Leaf {
        certificate: CertificateInfo {
            not_before: seconds_ago(100),
            not_after: seconds_ago(-remaining_s),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
        },
        path: quorate_x509::PathValidity {
            not_before: seconds_ago(100).as_second(),
            not_after: seconds_ago(-remaining_s).as_second(),
            ending_ca: None,
        },
        ca_count: 1,
        trusts_current_ca: true,
        trusted_since: None,
        signed_by_current_ca: true,
    };
    Certificates {
        authority: SecretState::Absent,
        leaf: SecretState::Usable(leaf),
        request: None,
        refused: None,
    }
}
