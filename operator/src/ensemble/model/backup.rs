//! Simulates the backup agent, tracks which writes the backup really contains, and checks `BackupHealthy` against that.
//!
//! The agent uploads whenever its server follows a leader and the store works. A server that returns gets the missed
//! writes from the leader's log. If that log was purged meanwhile, or the server has a new volume, they are lost.

use k8s_openapi::jiff::Timestamp;
use quorate_admin::{BackupGap, BackupPage};

use super::clock;
use super::cluster::Cluster;
use super::zab::Zab;

/// The maximum age, in seconds, of a write that a healthy backup may still lack. The manual promises this bound.
const LATE_S: i64 = 300;

/// The contents of an ensemble's backup.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backup {
    pub(crate) is_store_down: bool,
    /// Injects a bug: the agent reports no gaps.
    pub(crate) hides_gaps: bool,
    /// Whether the backup pod's server has missed purged transactions, and can catch up only by a snapshot.
    needs_snapshot: bool,
    /// The number of acknowledged writes at the last simulation step.
    acknowledged: usize,
    /// The times of the writes that are not uploaded yet, oldest first.
    pending: Vec<Timestamp>,
    /// For each gap in the backup, the time of the first lost write, and the gap as the agent reports it.
    gaps: Vec<(Timestamp, BackupGap)>,
    recovery_point: Option<Timestamp>,
    /// The time and the number of backup gaps when the last reconcile began. The status that it wrote must account for every
    /// problem that existed by then.
    reconcile_start: Option<(Timestamp, usize)>,
}

impl Backup {
    pub(crate) fn note_reconcile_start(&mut self) {
        self.reconcile_start = Some((clock(), self.gaps.len()));
    }

    fn upload(&mut self, zab: &mut Zab) {
        let now = clock();
        if std::mem::take(&mut self.needs_snapshot)
            && let Some((from, first)) = self.recovery_point.zip(self.pending.first())
        {
            let gap = BackupGap::new(from..now, now);
            zab.journal.record(format!("the backup has a gap: {gap}"));
            self.gaps.push((*first, gap));
        }
        self.pending.clear();
        self.recovery_point = Some(now);
    }

    /// Returns a late or lost write that `BackupHealthy=True` with `message` fails to report. Considers only problems that
    /// existed throughout the last reconcile.
    fn concealed(&self, message: &str) -> Option<String> {
        let (began, known_gaps) = self.reconcile_start?;
        let is_late = |write: &&Timestamp| began.as_second() - write.as_second() > LATE_S;
        if let Some(write) = self.pending.first().filter(is_late) {
            return Some(format!("the write of {write} is not uploaded"));
        }
        let (lost, _) = self.gaps.get(known_gaps.checked_sub(1)?)?;
        let times: Vec<Timestamp> = message.split(' ').flat_map(str::parse).collect();
        let mut newest = self.gaps.iter().skip(known_gaps - 1);
        let is_named = newest
            .any(|(write, _)| matches!(times[..], [from, until] if (from..=until).contains(write)));
        (!is_named || message.contains("all writes"))
            .then(|| format!("the write of {lost} is lost"))
    }
}

impl Cluster {
    /// Returns the name of the backup pod, and its server id if the pod exists.
    pub(crate) fn backup_pod(&self) -> (String, Option<u8>) {
        let name = format!("{}-backup-0", self.name);
        let id = self.pods.get(&name).map(|pod| pod.server_id);
        (name, id)
    }

    /// Returns the id of the backup pod's server, if that server follows a leader.
    fn backup_server(&self, zab: &Zab) -> Option<u8> {
        let (_, id) = self.backup_pod();
        id.filter(|id| zab.leader_of(*id).is_some())
    }

    /// Lets the voters purge their logs, including the writes that the backup's server has missed.
    pub(crate) fn purge_logs(&mut self, zab: &mut Zab) {
        self.run_backup(zab);
        self.backup.needs_snapshot |= self.backup_server(zab).is_none();
    }

    /// Queues the newly acknowledged writes for the backup, and uploads them if the agent can.
    pub(super) fn run_backup(&mut self, zab: &mut Zab) {
        let count = zab.acknowledged.len();
        let before = std::mem::replace(&mut self.backup.acknowledged, count);
        if self.ensemble()["spec"]["backup"].is_null() {
            self.backup.pending.clear();
            return;
        }
        let server = self.backup_pod().1.and_then(|id| zab.servers.get(&id));
        let has_new_volume = server.is_some_and(|server| server.disk.epoch == 0);
        let can_upload = self.backup_server(zab).is_some() && !self.backup.is_store_down;
        self.backup.pending.extend((count > before).then(clock));
        self.backup.needs_snapshot |= has_new_volume;
        if can_upload {
            self.backup.upload(zab);
        }
    }

    /// Returns the status report of the backup agent in the pod of server `id`; `None` if the server is not running.
    pub(super) fn backup_report(&mut self, zab: &mut Zab, id: u8) -> Option<BackupPage> {
        self.run_backup(zab);
        // The agent of the previous release copies the neighbour, and reports no problem while its server answers.
        if zab.serves_neighbour(id) && self.report(zab, id).is_some() {
            return Some(BackupPage {
                archived_at: Some(clock()),
                ..BackupPage::default()
            });
        }
        let backup = &self.backup;
        let gaps = backup.gaps.iter().filter(|_| !backup.hides_gaps);
        let error = match zab.leader_of(id) {
            Some(_) => backup.is_store_down.then_some("the store does not answer"),
            None => Some("the server does not serve clients"),
        };
        zab.runs(id).then(|| BackupPage {
            archived_at: backup.recovery_point,
            error: error.map(str::to_owned),
            gaps: Some(gaps.clone().count() as u64),
            last_gap: gaps.map(|(_, gap)| *gap).next_back(),
            ..BackupPage::default()
        })
    }

    /// Checks, after a reconcile, that `BackupHealthy=True` does not hide a late or lost write.
    pub(crate) fn check_backup(&self, zab: &mut Zab) {
        let condition = self.condition("BackupHealthy");
        let message = condition["message"].as_str().unwrap_or_default();
        if condition["status"] == "True"
            && let Some(truth) = self.backup.concealed(message)
        {
            zab.journal
                .fail(format!("BackupHealthy=True says {message:?}, but {truth}"));
        }
    }
}
