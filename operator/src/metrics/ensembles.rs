//! Prometheus collector for the per-ensemble `zke_*` metrics. Gauges are rebuilt on every scrape from each ensemble's
//! latest status, so no stale series remain.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use k8s_openapi::jiff::Timestamp;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, HistogramOpts, HistogramVec, Opts};
use quorate_crd::Reason;
use quorate_crd::{SiteServerState, SiteStatus, ZkEnsembleStatus, condition_type, operation_type};

/// Histogram buckets for operation durations, in seconds: from one server's restart to a rollout that has to refill
/// volumes.
const OPERATION_BUCKETS_S: [f64; 12] = [
    5.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1200.0, 1800.0, 3600.0, 7200.0, 21600.0,
];

/// The leading labels of every per-ensemble series.
const ENSEMBLE_LABELS: [&str; 2] = ["namespace", "ensemble"];

/// Maximum number of sites with series: 31 ranges of server ids, and the external servers. Other sites write the records
/// from which the status is derived, so neither their number nor their names are trusted.
const SITES_MAX: usize = 32;

/// Maximum length of a `site` label, in characters.
const SITE_NAME_LEN_MAX: usize = 63;

/// Values of the `state` label of `zke_site_servers`.
const SITE_SERVER_STATES: [(SiteServerState, &str); 4] = [
    (SiteServerState::InSync, "InSync"),
    (SiteServerState::Lagging, "Lagging"),
    (SiteServerState::NotServing, "NotServing"),
    (SiteServerState::Unreachable, "Unreachable"),
];

/// The per-ensemble gauge families, one for each `zke_*` metric name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    Condition,
    MemberInfo,
    ReplicasWanted,
    ReplicasReady,
    OperationInProgress,
    Waiting,
    Suspended,
    CertificateNotBefore,
    CertificateNotAfter,
    BackupArchived,
    BackupProven,
    BackupGap,
    LastReconcile,
    SiteInfo,
    SiteServers,
    SiteVoters,
    SiteLeader,
    SiteFenced,
    SiteLeaseHeld,
}

impl Family {
    const ALL: [Self; 19] = [
        Self::Condition,
        Self::MemberInfo,
        Self::ReplicasWanted,
        Self::ReplicasReady,
        Self::OperationInProgress,
        Self::Waiting,
        Self::Suspended,
        Self::CertificateNotBefore,
        Self::CertificateNotAfter,
        Self::BackupArchived,
        Self::BackupProven,
        Self::BackupGap,
        Self::LastReconcile,
        Self::SiteInfo,
        Self::SiteServers,
        Self::SiteVoters,
        Self::SiteLeader,
        Self::SiteFenced,
        Self::SiteLeaseHeld,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Condition => "zke_condition",
            Self::MemberInfo => "zke_member_info",
            Self::ReplicasWanted => "zke_replicas_wanted",
            Self::ReplicasReady => "zke_replicas_ready",
            Self::OperationInProgress => "zke_operation_in_progress",
            Self::Waiting => "zke_waiting",
            Self::Suspended => "zke_suspended",
            Self::CertificateNotBefore => "zke_certificate_not_before_seconds",
            Self::CertificateNotAfter => "zke_certificate_not_after_seconds",
            Self::BackupArchived => "zke_backup_archived_at_seconds",
            Self::BackupProven => "zke_backup_proven_at_seconds",
            Self::BackupGap => "zke_backup_gap_found_at_seconds",
            Self::LastReconcile => "zke_looked_at_seconds",
            Self::SiteInfo => "zke_site_info",
            Self::SiteServers => "zke_site_servers",
            Self::SiteVoters => "zke_site_voters",
            Self::SiteLeader => "zke_site_leader",
            Self::SiteFenced => "zke_site_fenced",
            Self::SiteLeaseHeld => "zke_site_lease_held",
        }
    }

    fn help(self) -> &'static str {
        match self {
            Self::Condition => "1 for the current status of each condition",
            Self::MemberInfo => "Always 1; the labels identify a server, its pod and its zone",
            Self::ReplicasWanted => "Servers that the spec wants",
            Self::ReplicasReady => "Servers that serve clients, of those that the spec wants",
            Self::OperationInProgress => "1 while this operation is in progress",
            Self::Waiting => "1 while the operator is waiting for this reason before its next step",
            Self::Suspended => "1 while spec.suspend is set",
            Self::CertificateNotBefore => {
                "Begin of the validity of the servers' certificate and its CAs, unix time"
            }
            Self::CertificateNotAfter => {
                "End of the validity of the servers' certificate and its CAs, unix time"
            }
            Self::BackupArchived => "Time of the newest state in the backup, unix time",
            Self::BackupGap => "When the newest gap in the backup was found, unix time",
            Self::BackupProven => {
                "When the backup was last read back and replayed without a difference, unix time"
            }
            Self::LastReconcile => {
                "Time of the last successful reconcile of the ensemble, unix time"
            }
            Self::SiteInfo => "Always 1; the label names the site that this ZkEnsemble is",
            Self::SiteServers => "Servers of a site in this state, as seen from this site",
            Self::SiteVoters => "Servers of a site that have a vote",
            Self::SiteLeader => "1 if the leader is in this site",
            Self::SiteFenced => "1 while a forced promotion has taken this site's votes",
            Self::SiteLeaseHeld => "1 while a disruptive step of this site is in progress",
        }
    }

    /// Returns the family's label names that follow `namespace` and `ensemble`.
    fn labels(self) -> &'static [&'static str] {
        match self {
            Self::Condition => &["type", "status", "reason"],
            Self::MemberInfo => &["member", "pod", "role", "zone"],
            Self::ReplicasWanted | Self::ReplicasReady => &["role", "zone"],
            Self::OperationInProgress => &["operation"],
            Self::Waiting => &["reason"],
            Self::BackupGap => &["from", "until"],
            Self::SiteServers => &["site", "state"],
            Self::SiteInfo
            | Self::SiteVoters
            | Self::SiteLeader
            | Self::SiteFenced
            | Self::SiteLeaseHeld => &["site"],
            Self::Suspended
            | Self::CertificateNotBefore
            | Self::CertificateNotAfter
            | Self::BackupArchived
            | Self::BackupProven
            | Self::LastReconcile => &[],
        }
    }
}

/// Inputs to an ensemble's metrics that are not part of its status. Empty if the reconcile was blocked, e.g. by an
/// invalid spec.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetricInputs<'a> {
    /// Whether this reconcile attempted a change to the ensemble. If so, the operator is not waiting, and the
    /// `zke_waiting` gauge is not exported.
    pub(crate) step_attempted: bool,
    pub(crate) observers: Vec<ObserverInfo<'a>>,
    /// Start and end of the validity of the servers' certificate; `None` without a usable certificate.
    pub(crate) certificate_validity: Option<(Timestamp, Timestamp)>,
    /// The time up to which the backup has all writes, as the backup agent reports it. More recent than the time in the
    /// ensemble's status.
    pub(crate) backup_archived_at: Option<Timestamp>,
    /// Creation time of the backup StatefulSet.
    pub(crate) backup_created_at: Option<Timestamp>,
}

/// The labels of an observer's `zke_member_info` series.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObserverInfo<'a> {
    pub(crate) id: u8,
    pub(crate) pod: &'a str,
    pub(crate) zone: &'a str,
}

/// The gauge samples of one ensemble, as (family, label values, value).
type GaugeSamples = Vec<(Family, Vec<String>, f64)>;

/// Collects the metrics of all ensembles, keyed by namespace and name.
#[derive(Clone, Debug)]
pub(super) struct EnsembleCollector {
    samples: Arc<Mutex<BTreeMap<[String; 2], GaugeSamples>>>,
    last_reconciles: Arc<Mutex<BTreeMap<[String; 2], Timestamp>>>,
    gauges: BTreeMap<Family, GaugeVec>,
    durations: HistogramVec,
}

impl EnsembleCollector {
    /// Creates a collector with no ensembles.
    ///
    /// # Errors
    ///
    /// Fails if a metric name or label is invalid, which would be a bug in this file.
    pub(super) fn new() -> Result<Self, prometheus::Error> {
        let gauge = |family: Family| {
            let labels = [&ENSEMBLE_LABELS[..], family.labels()].concat();
            let gauge = GaugeVec::new(Opts::new(family.name(), family.help()), &labels)?;
            Ok((family, gauge))
        };
        let durations = HistogramOpts::new(
            "zke_operation_duration_seconds",
            "Duration of operations that ended",
        );
        Ok(Self {
            samples: Arc::default(),
            last_reconciles: Arc::default(),
            gauges: Family::ALL
                .into_iter()
                .map(gauge)
                .collect::<Result<_, prometheus::Error>>()?,
            durations: HistogramVec::new(
                durations.buckets(OPERATION_BUCKETS_S.into()),
                &[&ENSEMBLE_LABELS[..], &["operation"]].concat(),
            )?,
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<[String; 2], GaugeSamples>> {
        // Ignore poisoning: a panic cannot leave the map of samples inconsistent.
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_reconciles(&self) -> MutexGuard<'_, BTreeMap<[String; 2], Timestamp>> {
        // Ignore poisoning: a panic cannot leave the map of timestamps inconsistent.
        self.last_reconciles
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Initializes the ensemble's last-reconcile time when its first reconcile starts, so that the metric ages even if
    /// no reconcile ever succeeds.
    pub(super) fn reconcile_started(&self, namespace: &str, name: &str, now: Timestamp) {
        let key = [namespace.to_owned(), name.to_owned()];
        self.last_reconciles().entry(key).or_insert(now);
    }

    /// Updates the ensemble's last-reconcile time, unless its metrics were removed in the meantime.
    pub(super) fn reconcile_succeeded(&self, namespace: &str, name: &str, now: Timestamp) {
        let key = [namespace.to_owned(), name.to_owned()];
        if let Some(last) = self.last_reconciles().get_mut(&key) {
            *last = now;
        }
    }

    /// Replaces the ensemble's gauge samples with those derived from `status` and `inputs`.
    pub(super) fn update(
        &self,
        namespace: &str,
        name: &str,
        suspended: bool,
        status: &ZkEnsembleStatus,
        inputs: &MetricInputs<'_>,
    ) {
        let mut samples = status_samples(suspended, status, inputs);
        samples.extend(backup_samples(status, inputs));
        samples.extend(status.site.iter().flat_map(site_samples));
        self.lock()
            .insert([namespace.to_owned(), name.to_owned()], samples);
    }

    /// Replaces the ensemble's gauge samples with the operation `Stopped`.
    pub(super) fn mark_stopped(&self, namespace: &str, name: &str) {
        let labels = vec![operation_type::STOPPED.to_owned()];
        let samples = vec![(Family::OperationInProgress, labels, 1.0)];
        self.lock()
            .insert([namespace.to_owned(), name.to_owned()], samples);
    }

    /// Records the duration of a finished operation.
    pub(super) fn record_operation(
        &self,
        namespace: &str,
        name: &str,
        operation: &'static str,
        seconds: f64,
    ) {
        self.durations
            .with_label_values(&[namespace, name, operation])
            .observe(seconds);
    }

    /// Removes all series of one ensemble.
    pub(super) fn forget(&self, namespace: &str, name: &str) {
        let key = [namespace.to_owned(), name.to_owned()];
        self.lock().remove(&key);
        self.last_reconciles().remove(&key);
        for operation in operation_type::ALL {
            // Removal fails for operation kinds that the ensemble never ran; ignore that error.
            drop(
                self.durations
                    .remove_label_values(&[namespace, name, operation]),
            );
        }
    }

    /// Removes the series of all ensembles.
    pub(super) fn forget_all(&self) {
        self.lock().clear();
        self.last_reconciles().clear();
        self.durations.reset();
    }
}

impl Collector for EnsembleCollector {
    fn desc(&self) -> Vec<&Desc> {
        let gauges = self.gauges.values().flat_map(Collector::desc);
        gauges.chain(self.durations.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // Hold the lock until the end: concurrent scrapes reset and fill the same gauges.
        let all_samples = self.lock();
        for gauge in self.gauges.values() {
            gauge.reset();
        }
        for ([namespace, name], samples) in all_samples.iter() {
            for (family, labels, value) in samples {
                let ensemble_labels = [namespace.as_str(), name.as_str()];
                let labels: Vec<&str> = ensemble_labels
                    .into_iter()
                    .chain(labels.iter().map(String::as_str))
                    .collect();
                if let Some(gauge) = self.gauges.get(family) {
                    gauge.with_label_values(&labels).set(*value);
                }
            }
        }
        if let Some(gauge) = self.gauges.get(&Family::LastReconcile) {
            for ([namespace, name], last) in self.last_reconciles().iter() {
                let ensemble_labels = [namespace.as_str(), name.as_str()];
                gauge.with_label_values(&ensemble_labels).set(unix_s(*last));
            }
        }
        let gauges = self.gauges.values().flat_map(Collector::collect);
        // Omit families without any series, which the text encoder rejects.
        gauges
            .chain(self.durations.collect())
            .filter(|family| !family.get_metric().is_empty())
            .collect()
    }
}

/// Converts an ensemble's status and observed state into gauge samples.
fn status_samples(
    suspended: bool,
    status: &ZkEnsembleStatus,
    inputs: &MetricInputs<'_>,
) -> GaugeSamples {
    let mut samples: GaugeSamples = Vec::new();
    let mut add = |family, labels: &[&str], value: f64| {
        let labels = labels.iter().map(|&label| label.to_owned()).collect();
        samples.push((family, labels, value));
    };
    for c in &status.conditions {
        add(Family::Condition, &[&c.type_, &c.status, &c.reason], 1.0);
    }
    if let Some(reason) = waiting_reason(status).filter(|_| !inputs.step_attempted) {
        add(Family::Waiting, &[reason], 1.0);
    }
    add(Family::Suspended, &[], f64::from(u8::from(suspended)));
    if let Some(operation) = &status.operation {
        add(Family::OperationInProgress, &[&operation.kind], 1.0);
    }
    if let Some(voters) = &status.voters {
        let of_voters = ["voter", ""];
        add(
            Family::ReplicasWanted,
            &of_voters,
            f64::from(voters.desired),
        );
        add(Family::ReplicasReady, &of_voters, f64::from(voters.ready));
    }
    for zone in status.observers.iter().flat_map(|counts| &counts.zones) {
        let of_zone = ["observer", &zone.name];
        add(Family::ReplicasWanted, &of_zone, f64::from(zone.desired));
        add(Family::ReplicasReady, &of_zone, f64::from(zone.ready));
    }
    for member in &status.members {
        let role = if member.votes { "voter" } else { "observer" };
        let (id, zone) = (member.server_id.to_string(), member.zone.as_deref());
        let labels = [&id, &member.pod, role, zone.unwrap_or_default()];
        add(Family::MemberInfo, &labels, 1.0);
    }
    for observer in &inputs.observers {
        let labels = [
            &observer.id.to_string(),
            observer.pod,
            "observer",
            observer.zone,
        ];
        add(Family::MemberInfo, &labels, 1.0);
    }
    if let Some((from, until)) = inputs.certificate_validity {
        add(Family::CertificateNotBefore, &[], unix_s(from));
        add(Family::CertificateNotAfter, &[], unix_s(until));
    }
    samples
}

/// Builds the gauge samples for the backup's recovery point and last verification. If either time is not known yet, the
/// backup StatefulSet's creation time is used, so that alerts also fire for a backup that never works.
fn backup_samples(status: &ZkEnsembleStatus, inputs: &MetricInputs<'_>) -> GaugeSamples {
    let Some(on_record) = &status.backup else {
        return Vec::new();
    };
    let recorded = on_record.archived_until.as_ref().map(|time| time.0);
    let archived = inputs
        .backup_archived_at
        .or(recorded)
        .or(inputs.backup_created_at);
    let proven = on_record.proven_at.as_ref().map(|time| time.0);
    let proven = proven.or(inputs.backup_created_at);
    let gap = on_record.last_gap.as_ref().map(|gap| {
        let period = vec![gap.from.0.to_string(), gap.until.0.to_string()];
        (Family::BackupGap, period, unix_s(gap.found_at.0))
    });
    [
        (Family::BackupArchived, archived),
        (Family::BackupProven, proven),
    ]
    .into_iter()
    .filter_map(|(family, time)| Some((family, Vec::new(), unix_s(time?))))
    .chain(gap)
    .collect()
}

/// Builds the gauge samples for `status.site`.
fn site_samples(own: &SiteStatus) -> GaugeSamples {
    let mut samples: GaugeSamples = Vec::new();
    let mut add = |family, site: &str, state: Option<&str>, count: usize| {
        let site: String = site.chars().take(SITE_NAME_LEN_MAX).collect();
        let labels = std::iter::once(site).chain(state.map(str::to_owned));
        let value = f64::from(u32::try_from(count).unwrap_or(u32::MAX));
        samples.push((family, labels.collect(), value));
    };
    add(Family::SiteInfo, &own.name, None, 1);
    add(Family::SiteFenced, &own.name, None, own.fenced.into());
    if let Some(holder) = &own.lease_holder {
        add(Family::SiteLeaseHeld, holder, None, 1);
    }
    for site in own.sites.iter().take(SITES_MAX) {
        for (state, label) in SITE_SERVER_STATES {
            let count = site.servers.iter().filter(|s| s.state == state).count();
            add(Family::SiteServers, &site.name, Some(label), count);
        }
        let voters = site.servers.iter().filter(|server| server.voter).count();
        add(Family::SiteVoters, &site.name, None, voters);
        let leads = site.servers.iter().any(|server| server.leader);
        add(Family::SiteLeader, &site.name, None, leads.into());
    }
    samples
}

/// Returns the reason of the `Progressing` condition if work is pending or has exceeded its deadline.
fn waiting_reason(status: &ZkEnsembleStatus) -> Option<&str> {
    let mut conditions = status.conditions.iter();
    let progressing = conditions.find(|c| c.type_ == condition_type::PROGRESSING)?;
    let too_long = [Reason::DeadlineExceeded, Reason::SettingsNotTaken].map(Reason::as_str);
    let waits = progressing.status == "True" || too_long.contains(&progressing.reason.as_str());
    waits.then_some(progressing.reason.as_str())
}

/// Converts to Unix seconds, which an `f64` represents exactly for any realistic date.
#[expect(
    clippy::cast_precision_loss,
    reason = "seconds of our time fit exactly"
)]
fn unix_s(time: Timestamp) -> f64 {
    time.as_second() as f64
}
