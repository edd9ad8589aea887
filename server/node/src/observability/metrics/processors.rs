//! What Apache measures of its request processors, as far as the same happens here.
//!
//! Source: `ServerMetrics` of Apache ZooKeeper 3.9 and who calls it: `PrepRequestProcessor`, `SyncRequestProcessor`,
//! `CommitProcessor`. Here the core does what Apache's first and last of them do, and the storage thread
//! writes the log.

use super::samples::{Detail, Sample};
use super::{Counter, Summary};

/// Counts and times on the way of a request. Times are in ms.
#[derive(Debug, Default)]
pub struct Processors {
    /// Requests on their way to the core, those that learners forward included.
    pub asked: Counter,
    /// How long a client's request waited for the core.
    pub asked_wait: Summary,
    /// As learner: requests of clients that waited when the core came for more.
    pub learner_queue: Summary,
    /// As leader: making proposals of what came in.
    pub prepare: Summary,
    /// As leader: handing them on, to the log and to followers.
    pub propose: Summary,
    /// As leader: making the proposal that ends a session.
    pub close_session: Summary,
    /// As leader: nodes that proposals change.
    pub changes_proposed: Counter,
    /// The same, once they are in the tree.
    pub changes_applied: Counter,
    /// Transactions on their way to the log.
    pub logged: Counter,
    /// How long they waited for the storage thread.
    pub log_wait: Summary,
    /// Writing one, before it is flushed.
    pub log_write: Summary,
    /// From the core to the disk, waiting and flushing included.
    pub log_durable: Summary,
    /// As leader and follower: from the proposal, by the leader's clock, to this server's acknowledgement.
    pub ack: Summary,
    /// In an ensemble: transactions that are committed, to be applied.
    pub commits: Counter,
    /// A turn of the core in which something was answered or applied.
    pub turn: Summary,
    /// Reads that such a turn finds.
    pub turn_reads: Summary,
    /// Writes of clients that it finds.
    pub turn_writes: Summary,
    /// Commits that it finds.
    pub turn_commits: Summary,
    /// Reads that it answers.
    pub reads_answered: Summary,
    /// Transactions that it applies, where there are any.
    pub commits_applied: Summary,
    /// How long that takes.
    pub applying: Summary,
    /// Connections with a request under way when a write of one is answered.
    pub waiting_lines: Summary,
    /// Requests of a connection under way: when one begins to wait, and when a write is answered.
    pub line_len: Summary,
    /// Reads that waited for a write of their connection and are answered right behind it.
    pub reads_behind: Summary,
    /// All such reads of a turn that applies something.
    pub turn_reads_behind: Summary,
    /// Connections whose writes such a turn answers.
    pub lines_drained: Summary,
    /// From the core's taking a read to its answer.
    pub read_wait: Summary,
    /// The same of a write, its commit included.
    pub write_wait: Summary,
    /// Answering reads that wait for nothing.
    pub read_answer: Summary,
    /// Applying and answering writes.
    pub write_answer: Summary,
    /// As follower: handing a commit to the observers that follow it.
    pub pass_on: Summary,
    /// Answers that were due to clients that had gone, or that had given up by their time-out.
    pub stale_replies: Counter,
}

impl Processors {
    /// All of it, by Apache's names.
    pub(super) fn samples(&self) -> Vec<Sample<'_>> {
        use Detail::{Advanced, Basic};
        let counter = Sample::Counter;
        let basic = |name, summary| Sample::Summary(name, Basic, Some(summary));
        let advanced = |name, summary| Sample::Summary(name, Advanced, Some(summary));
        vec![
            counter("prep_processor_request_queued", &self.asked),
            advanced("prep_processor_queue_time_ms", &self.asked_wait),
            basic("learner_request_processor_queue_size", &self.learner_queue),
            basic("prep_process_time", &self.prepare),
            basic("proposal_process_time", &self.propose),
            advanced("close_session_prep_time", &self.close_session),
            counter("outstanding_changes_queued", &self.changes_proposed),
            counter("outstanding_changes_removed", &self.changes_applied),
            counter("sync_processor_request_queued", &self.logged),
            advanced("sync_processor_queue_time_ms", &self.log_wait),
            basic("sync_process_time", &self.log_write),
            advanced("sync_processor_queue_and_flush_time_ms", &self.log_durable),
            advanced("proposal_ack_creation_latency", &self.ack),
            counter("request_commit_queued", &self.commits),
            basic("commit_process_time", &self.turn),
            basic("read_commit_proc_req_queued", &self.turn_reads),
            basic("write_commit_proc_req_queued", &self.turn_writes),
            basic("commit_commit_proc_req_queued", &self.turn_commits),
            basic("read_commit_proc_issued", &self.reads_answered),
            basic("write_commit_proc_issued", &self.commits_applied),
            basic("write_batch_time_in_commit_processor", &self.applying),
            basic("pending_session_queue_size", &self.waiting_lines),
            basic("requests_in_session_queue", &self.line_len),
            basic("reads_after_write_in_session_queue", &self.reads_behind),
            basic("reads_issued_from_session_queue", &self.turn_reads_behind),
            basic("session_queues_drained", &self.lines_drained),
            advanced("read_commitproc_time_ms", &self.read_wait),
            advanced("write_commitproc_time_ms", &self.write_wait),
            advanced("read_final_proc_time_ms", &self.read_answer),
            advanced("write_final_proc_time_ms", &self.write_answer),
            advanced("om_commit_process_time_ms", &self.pass_on),
            counter("stale_replies", &self.stale_replies),
        ]
    }
}
