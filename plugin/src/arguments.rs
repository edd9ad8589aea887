//! Command-line arguments of `kubectl quorate`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use k8s_openapi::jiff::Timestamp;
use quorate_crd::MigrationStage;

/// Maximum value of `--timeout-s`: one day.
const WAIT_MAX_S: u64 = 24 * 60 * 60;

/// Inspect and manage ensembles of the Quorate operator.
#[derive(Debug, Parser)]
#[command(name = "kubectl quorate", bin_name = "kubectl quorate", version)]
pub struct Arguments {
    /// Options that select the cluster and namespace.
    #[command(flatten)]
    pub connection: ConnectionOptions,
    /// The subcommand to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The standard kubectl options that select the cluster and namespace.
#[derive(Debug, Default, Args)]
pub struct ConnectionOptions {
    /// Namespace of the ensemble [default: the namespace of the context]
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// Name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Path of the kubeconfig file
    #[arg(long, global = true)]
    pub kubeconfig: Option<PathBuf>,
}

/// The subcommands of `kubectl quorate`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the leader, members, zones, lag and problems of ensembles, with suggested next steps
    Status(Status),
    /// Show the largest subtrees
    Subtrees(Subtrees),
    /// List the tenants' roots and logins, or revoke a login that has no `ZkTenant`
    Tenants(Tenants),
    /// Give new sessions passwords that no other client can compute, or stop that before Apache servers join
    ProtectSessions(ProtectSessions),
    /// Transfer the leadership to another voter
    Transfer(Transfer),
    /// Restart all servers, one at a time, the leader last
    Restart(Restart),
    /// Even out the client connections of the servers behind each Service
    Rebalance(Rebalance),
    /// After the loss of a quorum, continue with the data of one voter
    Recover(Recover),
    /// Rehearse a recovery with an isolated copy of a standby site or of the backup
    Drill(Drill),
    /// Print the writes that only blocked servers have after a recovery or promotion, as JSON lines
    ExportDiff(ExportDiff),
    /// Give up the writes of the servers that refuse their leader, and let them rejoin
    AcceptLoss(AcceptLoss),
    /// Move the votes of a running ZooKeeper ensemble to this one, or back
    Migrate(Migrate),
    /// Start an ensemble that has several sites, or promote a site after the loss of another
    #[command(subcommand)]
    Site(SiteCommand),
    /// Upload the latest writes to the backup and show its status, or show the history of a subtree
    Backup(Backup),
    /// Restore a subtree from the backup while the ensemble is running
    Restore(Restore),
    /// Show the events of an ensemble and its StatefulSets, pods and volumes, oldest first
    Events(Events),
    /// Print the data for a bug report as JSON, without Secrets, logs or znode data
    Report(BugReport),
    /// Read and change znodes with the commands of zkCli
    Zk(Zk),
    /// Print a script that completes the commands of kubectl-quorate in a shell
    Completion {
        /// The shell that will run the script
        shell: clap_complete::Shell,
    },
}

/// Arguments of `kubectl quorate status`.
#[derive(Debug, Args)]
pub struct Status {
    /// Name of the ensemble [default: all in the namespace]
    pub name: Option<String>,
    /// Show one line for each ensemble of all namespaces, with problems first
    #[arg(short = 'A', long, conflicts_with_all = ["name", "namespace"])]
    pub all_namespaces: bool,
    /// Machine-readable output format
    #[arg(short, long, value_enum)]
    pub output: Option<OutputFormat>,
}

/// Arguments of `kubectl quorate subtrees`.
#[derive(Debug, Args)]
pub struct Subtrees {
    /// Name of the ensemble
    pub name: String,
    /// Search below this znode
    #[arg(default_value = "/")]
    pub path: String,
    /// Machine-readable output format
    #[arg(short, long, value_enum)]
    pub output: Option<OutputFormat>,
}

/// Arguments of `kubectl quorate tenants`.
#[derive(Debug, Args)]
pub struct Tenants {
    /// Name of the ensemble
    pub name: String,
    /// Revoke the login of this root in all sites and remove its quota. The data stays
    #[arg(long, value_name = "ROOT")]
    pub revoke: Option<String>,
}

/// Arguments of `kubectl quorate protect-sessions`.
#[derive(Debug, Args)]
pub struct ProtectSessions {
    /// Name of the ensemble
    pub name: String,
    /// The state for all its sites
    pub state: Protection,
}

/// The protection of new sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Protection {
    /// Their passwords are secret. An Apache server expires such a session
    On,
    /// Their passwords follow from their ids
    Off,
}

/// A machine-readable output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Print a single JSON document
    Json,
}

/// Arguments of `kubectl quorate transfer`.
#[derive(Debug, Args)]
pub struct Transfer {
    /// Name of the ensemble
    pub name: String,
    /// The new leader: the id of a voter, or the name of its pod [default: the voter with the newest data]
    #[arg(long, value_name = "MEMBER|POD")]
    pub to: Option<String>,
    /// Maximum time that client connections may be suspended, in ms
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(100..=10_000))]
    pub deadline_ms: u64,
}

/// Arguments of `kubectl quorate restart`.
#[derive(Debug, Args)]
pub struct Restart {
    /// Name of the ensemble
    pub name: String,
    /// Show the progress until all servers have been restarted
    #[arg(short, long)]
    pub watch: bool,
    /// With --watch: stop watching after this many seconds; the restarts continue
    #[arg(long, default_value_t = 3_600, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

/// Arguments of `kubectl quorate rebalance`.
#[derive(Debug, Args)]
pub struct Rebalance {
    /// Name of the ensemble
    pub name: String,
    /// The entry of spec.listeners that the clients use [default: NAME-client and the Services of the zones]
    #[arg(long, value_name = "NAME")]
    pub listener: Option<String>,
    /// Also move sessions with ephemeral znodes, local sessions and clients of Keeper's dialect
    #[arg(long)]
    pub include_sensitive: bool,
    /// Only show the connections, and how many would be closed
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// Arguments of `kubectl quorate recover`.
#[derive(Debug, Args)]
pub struct Recover {
    /// Name of the ensemble
    pub name: String,
    /// The pod whose data to recover from [default: the voter with the newest data]
    #[arg(long, value_name = "POD")]
    pub from: Option<String>,
    /// The last zxid that you expect in the --from pod; if it differs, the recovery is refused
    #[arg(long, value_name = "ZXID", requires = "from")]
    pub zxid: Option<String>,
    /// A server whose volume is lost, or whose newer data you give up; server.ID in another site; can be repeated
    #[arg(long, value_name = "POD")]
    pub abandon: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, requires = "from", requires = "zxid")]
    pub yes: bool,
    /// Stop waiting for the new leader after this many seconds; the recovery continues
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

/// Arguments of `kubectl quorate drill`.
#[derive(Debug, Args)]
pub struct Drill {
    /// Name of the ensemble
    pub name: String,
    /// The data to start from [default: standby in a standby site, otherwise backup]
    #[arg(long, value_enum)]
    pub from: Option<DrillSource>,
    /// After the checks, serve clients until Ctrl-C or the timeout
    #[arg(long)]
    pub keep: bool,
    /// Memory of the drill's pod, such as 4Gi [default: the servers' memory limit, or else 1Gi]
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<String>,
    /// End the drill and remove its pod after this many seconds
    #[arg(long, default_value_t = 3_600, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

/// The data that a drill starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DrillSource {
    /// The volume of the standby server with the newest data
    Standby,
    /// The backup, as it is now
    Backup,
}

/// Arguments of `kubectl quorate export-diff`.
#[derive(Debug, Args)]
pub struct ExportDiff {
    /// Name of the ensemble
    pub name: String,
}

/// Arguments of `kubectl quorate accept-loss`.
#[derive(Debug, Args)]
pub struct AcceptLoss {
    /// Name of the ensemble
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Stop waiting for the servers after this many seconds; they continue to rejoin
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

/// The subcommands of `kubectl quorate site`.
#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Allow this site to start a new ensemble; run it once, in the first site only
    #[command(name = "bootstrap")]
    Found(Found),
    /// After the loss of the sites that had the quorum, give all votes to this site; writes may be lost
    Promote(Promote),
    /// Let this site start although another site does not answer, because you know that none was promoted
    ConfirmNoPromotion(ConfirmNoPromotion),
}

/// Arguments of `kubectl quorate site confirm-no-promotion`.
#[derive(Debug, Args)]
pub struct ConfirmNoPromotion {
    /// Name of the ensemble
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// Arguments of `kubectl quorate site bootstrap`.
#[derive(Debug, Args)]
pub struct Found {
    /// Name of the ensemble
    pub name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// Arguments of `kubectl quorate site promote`.
#[derive(Debug, Args)]
pub struct Promote {
    /// Name of the ensemble
    pub name: String,
    /// Also abandon this server, which is unreachable or has more data; can be repeated
    #[arg(long, value_name = "POD")]
    pub abandon: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Stop waiting for the new leader after this many seconds; the promotion continues
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

/// Arguments of `kubectl quorate migrate`.
#[derive(Debug, Args)]
pub struct Migrate {
    /// Name of an ensemble that has spec.bootstrap.fromEnsemble, or "plan"
    pub name: String,
    /// With plan: inspect the servers of this StatefulSet, and print the ZkEnsemble to apply
    #[arg(value_name = "STATEFULSET", conflicts_with_all = ["back", "finish", "dry_run", "yes"])]
    pub stateful_set: Option<String>,
    /// With plan: name of the new ensemble [default: STATEFULSET-quorate]
    #[arg(long = "name", value_name = "NAME", requires = "stateful_set")]
    pub new_name: Option<String>,
    /// Roll back: return the votes to the old ZooKeeper servers
    #[arg(long, conflicts_with = "finish")]
    pub back: bool,
    /// End the migration; the old servers cannot return afterwards
    #[arg(long)]
    pub finish: bool,
    /// Only show what would happen, and any blockers
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Stop waiting after this many seconds; the migration continues
    #[arg(long, default_value_t = 1_800, value_parser = clap::value_parser!(u64).range(1..=WAIT_MAX_S))]
    pub timeout_s: u64,
}

impl Migrate {
    /// Returns the target migration stage that `--back` and `--finish` select.
    #[must_use]
    pub fn stage(&self) -> MigrationStage {
        match (self.back, self.finish) {
            (true, _) => MigrationStage::Follow,
            (false, false) => MigrationStage::Switch,
            (false, true) => MigrationStage::Finish,
        }
    }
}

/// Arguments of `kubectl quorate backup`.
#[derive(Debug, Args)]
pub struct Backup {
    /// Name of the ensemble, or "history"
    pub name: String,
    /// With history: name of the ensemble
    #[arg(value_name = "ENSEMBLE", requires = "path")]
    pub history_of: Option<String>,
    /// With history: print when this znode or its subtree was changed, and by which session
    pub path: Option<String>,
    /// With history: omit changes before this time, such as "2 hours ago"
    #[arg(long, value_name = "TIME", requires = "path", value_parser = quorate_zkcli::time::parse)]
    pub since: Option<Timestamp>,
    /// With history: print at most this many of the newest changes [default: 100]
    #[arg(long, requires = "path", value_parser = clap::value_parser!(u32).range(1..=5_000))]
    pub limit: Option<u32>,
}

/// Arguments of `kubectl quorate restore`.
#[derive(Debug, Args)]
pub struct Restore {
    /// Name of the ensemble
    pub name: String,
    /// Root znode of the subtree to restore, such as /orders
    pub path: String,
    /// Restore the subtree as of this time, such as "2026-07-01 12:00 UTC" or "2 hours ago"
    #[arg(
        long,
        value_name = "TIME",
        value_parser = quorate_zkcli::time::parse,
        required_unless_present_any = ["zxid", "before_delete"],
        conflicts_with = "zxid"
    )]
    pub at: Option<Timestamp>,
    /// Restore the subtree as of this transaction
    #[arg(long)]
    pub zxid: Option<String>,
    /// Restore the subtree as it was just before it was last deleted
    #[arg(long, conflicts_with_all = ["at", "zxid"])]
    pub before_delete: bool,
    /// Only show what would be added, changed and removed
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// Arguments of `kubectl quorate events`.
#[derive(Debug, Args)]
pub struct Events {
    /// Name of the ensemble
    pub name: String,
    /// Keep showing new events
    #[arg(short, long)]
    pub watch: bool,
}

/// Arguments of `kubectl quorate report`.
#[derive(Debug, Args)]
pub struct BugReport {
    /// Name of the ensemble
    pub name: String,
}

/// Arguments of `kubectl quorate zk`.
#[derive(Debug, Args)]
pub struct Zk {
    /// Name of the ensemble
    pub name: String,
    /// Use TLS, and verify the servers against the CA certificates in this file (PEM)
    #[arg(long, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// Certificate of the client (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_key", requires = "tls_ca")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the client (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Options and a command for `quorate cli`; without a command, an interactive shell starts
    #[arg(last = true, allow_hyphen_values = true)]
    pub words: Vec<String>,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn clap_definition_passes_debug_assert() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn arguments_after_double_dash_are_passed_to_the_zk_shell() {
        let words = "x zk orders -n shop -- --json ls -R /";
        let parsed = Arguments::try_parse_from(words.split(' ')).unwrap();
        assert_eq!(parsed.connection.namespace.as_deref(), Some("shop"));
        let Command::Zk(zk) = parsed.command else {
            panic!("{parsed:?}");
        };
        assert_eq!(zk.words, ["--json", "ls", "-R", "/"]);
    }

    #[test]
    fn missing_out_of_range_or_conflicting_arguments_are_rejected() {
        for line in [
            "x status orders -A",
            "x status -A -n shop",
            "x transfer",
            "x transfer orders --deadline-ms 60000",
            "x restart orders --timeout-s 0",
            "x recover orders --yes",
            "x migrate orders --back --finish",
            "x migrate plan zookeeper --yes",
            "x recover orders --yes --from orders-voter-0",
            "x site bootstrap",
            "x drill orders --from voter",
            "x site promote orders --timeout-s 0",
            "x zk orders --tls-key key.pem",
        ] {
            assert!(
                Arguments::try_parse_from(line.split(' ')).is_err(),
                "{line}"
            );
        }
    }
}
