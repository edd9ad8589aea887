//! Explains in the conditions that data is lost, or that servers stay out of service to protect it.

use std::cmp::Reverse;

use quorate_admin::Zxid;
use quorate_admin::status::BlockerPage;
use quorate_crd::Reason;

use super::{ConditionInputs, join_truncated};
use crate::ensemble::build::DATA_DIR;
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::custody::refusing;
use crate::ensemble::plan::data_loss::{detect, server_names};
use crate::ensemble::plan::reports::report_of;
use crate::ensemble::validate::{SERVER_CONTAINER, ValidatedEnsemble};

/// Returns the command that accepts a loss of data in `pod`. The image has no shell, and its binary is not in `PATH`.
fn accept_loss_command(ensemble: &ValidatedEnsemble, pod: &str) -> String {
    let namespace = &ensemble.namespace;
    format!(
        "kubectl exec {pod} -n {namespace} -c {SERVER_CONTAINER} -- /quorate accept-loss {DATA_DIR}"
    )
}

/// Reports the servers that refuse their leader.
pub(in crate::ensemble::plan) fn history_conflict(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<Finding> {
    let pods: Vec<String> = refusing(observed)
        .map(|server| server.pod.clone())
        .collect();
    if pods.is_empty() {
        return None;
    }
    let target = format!("{} -n {}", ensemble.name, ensemble.namespace);
    let message = format!(
        "the leader lacks writes, and is refused by the servers that have them: {}. Do not delete these pods or their \
         volumes. To save the writes, run kubectl quorate export-diff {target}; to give them up, run kubectl quorate \
         accept-loss {target}; see the runbook ZkMemberBlocked",
        join_truncated(pods)
    );
    Some(Finding::new(Reason::HistoryConflict, message))
}

impl ConditionInputs<'_> {
    /// If the voters have the histories of different ensembles, returns a server's message with the command for its pod.
    pub(super) fn split_history(&self) -> Option<Finding> {
        self.observed.voters.values().find_map(|voter| {
            let blocker = voter.report.as_ref()?.blocker.as_ref()?;
            let command = accept_loss_command(self.ensemble, &voter.pod);
            let message = blocker.message.replace(&blocker.command, &command);
            (blocker.reason == BlockerPage::SPLIT_HISTORY)
                .then(|| Finding::new(Reason::QuorumLost, format!("{}: {message}", voter.pod)))
        })
    }

    /// If the election waits for absent voters, returns the message that names them and the alternative.
    pub(super) fn witness_missing(&self) -> Option<Finding> {
        let voters = self.observed.voters.values();
        let blocker = voters
            .filter_map(|voter| voter.report.as_ref()?.blocker.as_ref())
            .find(|blocker| !blocker.absent.is_empty())?;
        let [incomplete, absent] = [&blocker.incomplete, &blocker.absent].map(|ids| {
            let ids = ids.iter().filter_map(|id| u8::try_from(*id).ok());
            ids.collect::<Vec<u8>>()
        });
        let absent = server_names(self.ensemble, self.observed, &absent);
        let message = format!(
            "no leader can be elected safely: the data of {} is lost or damaged, and acknowledged writes may exist \
             only on {absent}. Start {absent}; to continue without those writes, run {}",
            server_names(self.ensemble, self.observed, &incomplete),
            self.accept_loss_commands(&incomplete)
        );
        Some(Finding::new(Reason::WitnessMissing, message))
    }

    /// Returns the commands that give the votes to the servers `ids`. The longest history is first, so that it is part
    /// of the first quorum.
    fn accept_loss_commands(&self, ids: &[u8]) -> String {
        let mut ids = ids.to_vec();
        ids.sort_by_key(|id| Reverse(self.last_zxid(*id)));
        let command = |id| match self.ensemble.manages(id) {
            true => accept_loss_command(self.ensemble, &self.name_of(id)),
            false => format!("quorate accept-loss on {}", self.name_of(id)),
        };
        let commands: Vec<String> = ids.into_iter().map(command).collect();
        commands.join(" and then ")
    }

    fn last_zxid(&self, id: u8) -> Option<Zxid> {
        Some(report_of(self.observed, id)?.zxid_logged)
    }

    /// If a quorum of voters has lost its data, returns the message that explains the loss and the user's options.
    pub(super) fn data_lost(&self) -> Option<Finding> {
        let lost = detect(self.ensemble, self.observed, self.quorum, self.now)?;
        let pods = |ids: &[u8]| server_names(self.ensemble, self.observed, ids);
        let is_readable = lost
            .without_data
            .iter()
            .any(|id| self.last_zxid(*id) > Some(Zxid::ZERO));
        let with = match lost.with_data.as_slice() {
            [] if is_readable => "no server has all its data".to_owned(),
            [] => "no server has data".to_owned(),
            [one] => format!("only {} has data", pods(&[*one])),
            several => format!("only {} have data", pods(several)),
        };
        let silent = match lost.unreachable.as_slice() {
            [] => String::new(),
            silent => format!(", and {} does not answer", pods(silent)),
        };
        let (needed, all) = (
            self.quorum.members().quorum(),
            self.quorum.members().voters.len(),
        );
        let (name, namespace) = (&self.ensemble.name, &self.ensemble.namespace);
        let remedy = match lost.with_data.as_slice() {
            [] if is_readable => format!(
                "to continue with the readable part, run {} until there is a leader, or restore a backup",
                self.accept_loss_commands(&lost.without_data)
            ),
            [] => "restore a backup, or delete the ensemble with its volumes to start without data"
                .to_owned(),
            _ => format!(
                "to continue with the data that is left, run kubectl quorate recover {name} -n {namespace}, or \
                 restore a backup"
            ),
        };
        let message = format!(
            "the data of a quorum is lost: the volumes of {} are empty or damaged, and {with}{silent}. \
             {needed} of {all} voters need data to elect a leader, so the ensemble cannot recover by itself. \
             Do not delete any volume; {remedy}: see the runbook ZkQuorumLost",
            pods(&lost.without_data)
        );
        Some(Finding::new(Reason::QuorumDataLost, message))
    }
}
