//! `kubectl quorate export-diff` and `accept-loss`: the decision about writes that only blocked servers have.

use std::time::Duration;

use kube::ResourceExt as _;
use quorate_admin::Zxid;
use quorate_admin::status::BlockerPage;
use quorate_crd::ZkEnsemble;

use crate::arguments::{AcceptLoss, ExportDiff};
use crate::cluster::Cluster;
use crate::confirm::ask_confirmation;
use crate::exec::CONTAINER;
use crate::failure::Failure;
use crate::report::Report;
use crate::text::sanitize;
use crate::view::{ObservedEnsemble, StatusResponse};
use crate::wait::Wait;
use crate::{exec, status};

/// The `dataDir` of every server.
pub(crate) const DATA_DIR: &str = "/data";

/// A server that keeps transactions which the serving ensemble lacks.
#[derive(Debug, PartialEq, Eq)]
struct Blocked {
    pod: String,
    /// Whether the server has yielded. Otherwise it refuses its leader.
    has_yielded: bool,
    /// Whether the server yielded before it joined the forced recovery of its config. `forked` is then an earlier fork.
    has_only_config: bool,
    /// The last zxid that both histories share; `None` if they did not separate in a forced recovery.
    forked: Option<Zxid>,
    /// The server's last zxid.
    last: Zxid,
}

impl Blocked {
    fn of(pod: &str, report: &Report) -> Option<Self> {
        let blocker = report.blocker.as_ref()?;
        let forked = match blocker.reason.as_str() {
            BlockerPage::CONFLICT => blocker.zxid_forked,
            BlockerPage::YIELDED => report.forks.last().map(|fork| fork.zxid),
            _ => return None,
        };
        Some(Self {
            pod: pod.to_owned(),
            has_yielded: !blocker.is_conflict(),
            has_only_config: !blocker.is_conflict() && has_unjoined_fork(report),
            forked,
            last: report.zxid_logged,
        })
    }

    /// Names the transactions that only this server's side has.
    fn range(&self) -> String {
        let last = self.last;
        match self.forked {
            Some(forked) => format!("the transactions after {forked}, up to {last}"),
            None => format!("all transactions up to {last} that the leader lacks"),
        }
    }
}

/// Whether the server's config is from a fork that its history lacks. A server records a fork only once it leads or
/// follows in the fork's epoch.
fn has_unjoined_fork(report: &Report) -> bool {
    let joined = Zxid::from_u64(u64::from(report.epoch) << 32).epoch();
    u64::from_str_radix(&report.config.version, 16)
        .is_ok_and(|version| Zxid::from_u64(version).epoch().abandons(joined))
}

/// Returns the `dataLogDir` of the ensemble's servers.
pub(crate) fn log_dir(object: &ZkEnsemble) -> &'static str {
    match object.spec.voters.log_storage {
        Some(_) => "/data/txlog",
        None => DATA_DIR,
    }
}

/// Reads the ensemble `name` and queries its servers.
pub(crate) async fn observe(cluster: &Cluster, name: &str) -> Result<ObservedEnsemble, Failure> {
    status::observe_live(cluster, cluster.ensemble(name).await?).await
}

/// Returns the name and the status of each pod that answered.
pub(crate) fn reports(observed: &ObservedEnsemble) -> impl Iterator<Item = (&str, &Report)> {
    let responses = observed.responses.iter();
    responses.filter_map(|(pod, response)| match response {
        StatusResponse::Received(report) => Some((pod.as_str(), report.as_ref())),
        StatusResponse::Failed(_) | StatusResponse::Forbidden => None,
    })
}

fn blocked(observed: &ObservedEnsemble) -> impl Iterator<Item = Blocked> {
    reports(observed).filter_map(|(pod, report)| Blocked::of(pod, report))
}

/// Warns of each server that did not answer, or has not met the leader yet.
fn warn_of_undecided(observed: &ObservedEnsemble) {
    for pod in observed.pods.iter().map(|pod| pod.name_any()) {
        let is_decided = reports(observed).any(|(name, report)| {
            name == pod && (report.serving || Blocked::of(name, report).is_some())
        });
        if !is_decided {
            anstream::eprintln!(
                "warning: {pod} neither serves nor reports a conflict, and may have other transactions"
            );
        }
    }
}

/// Returns the blocked server with the most data, and the zxid after which its transactions are exported.
fn export_source(observed: &ObservedEnsemble) -> Result<(Blocked, Zxid), Failure> {
    let name = observed.object.name_any();
    let newest = blocked(observed).max_by_key(|server| {
        (
            server.forked.is_some(),
            server.last,
            !server.has_only_config,
        )
    });
    let server = newest.ok_or_else(|| {
        Failure::Blocked(format!(
            "no server of {name} reports a conflict or has yielded; see kubectl quorate status {name}"
        ))
    })?;
    if server.has_only_config {
        return Err(nothing_to_export(&observed.object, &server));
    }
    let forked = server.forked.ok_or_else(|| {
        Failure::Blocked(format!(
            "{} knows of no zxid that it shares with the leader, so there is no difference to export; see the runbook \
             ZkMemberBlocked",
            server.pod
        ))
    })?;
    Ok((server, forked))
}

/// Builds the error for a server that yielded before its latest forced recovery took effect. Writes after an earlier
/// recovery may still exist only on this server, so the error includes the command that exports them.
fn nothing_to_export(object: &ZkEnsemble, server: &Blocked) -> Failure {
    let pod = &server.pod;
    let mut why = format!(
        "{pod} yielded before its latest forced recovery took effect, so it has no writes since then"
    );
    if let Some(earlier) = server.forked {
        why += &format!(
            ". If the other side also lacks the earlier fork at {earlier}, save the writes after that one: \
             kubectl exec {pod} -n {} -c {CONTAINER} -- {}",
            object.namespace().unwrap_or_default(),
            export_command(object, earlier).join(" ")
        );
    }
    Failure::Blocked(why)
}

fn export_command(object: &ZkEnsemble, forked: Zxid) -> [String; 6] {
    let (after, logs) = (format!("--after={forked}"), log_dir(object));
    ["/quorate", "inspect", "log", "--json", &after, logs].map(str::to_owned)
}

/// Prints the transactions that only the blocked servers have, as JSON lines. Returns the exit code.
///
/// # Errors
/// Fails if no server is blocked by a fork, or if the output is incomplete.
pub async fn export_diff(cluster: &Cluster, args: &ExportDiff) -> Result<u8, Failure> {
    let observed = observe(cluster, &args.name).await?;
    let (server, forked) = export_source(&observed)?;
    warn_of_undecided(&observed);
    anstream::eprintln!("exporting from {} {}", server.pod, server.range());
    let command = export_command(&observed.object, forked);
    exec::print_json_lines(cluster, &server.pod, CONTAINER, &command).await?;
    Ok(0)
}

/// Returns the servers that refuse their leader. Fails if there is none.
fn in_conflict(observed: &ObservedEnsemble) -> Result<Vec<Blocked>, Failure> {
    let name = observed.object.name_any();
    let (yielded, conflicts): (Vec<_>, Vec<_>) = blocked(observed).partition(|s| s.has_yielded);
    let why = match (conflicts.first(), yielded.first()) {
        (Some(_), _) => return Ok(conflicts),
        (None, Some(server)) => format!(
            "{} has yielded to another side of the ensemble, and cannot rejoin it. To give up its data, delete {name} \
             with its volume claims, and create it again as a standby",
            server.pod
        ),
        (None, None) => {
            format!("no server of {name} reports a conflict; see kubectl quorate status {name}")
        }
    };
    Err(Failure::Blocked(why))
}

/// Shows what the servers in conflict give up, asks for confirmation, and lets them rejoin. Returns the exit code.
///
/// # Errors
/// Fails if no server is in conflict, the user declines, or a server refuses or does not serve in time.
pub async fn accept_loss(cluster: &Cluster, args: &AcceptLoss) -> Result<u8, Failure> {
    let name = &args.name;
    let observed = observe(cluster, name).await?;
    let servers = in_conflict(&observed)?;
    warn_of_undecided(&observed);
    for server in &servers {
        anstream::println!("{} gives up {}.", server.pod, server.range());
    }
    anstream::println!(
        "These writes may have been acknowledged. The old files stay in version-2/quorate-set-aside.* on each volume.\n\
         To save the writes first: kubectl quorate export-diff {name} -n {} > lost.jsonl",
        cluster.namespace
    );
    if !args.yes {
        if !ask_confirmation(name)? {
            return Err(Failure::Declined);
        }
        // The confirmation covers only the transactions that were shown, however long the user took.
        if in_conflict(&observe(cluster, name).await?)? != servers {
            return Err(Failure::Blocked(
                "the servers have changed in the meantime, so no loss was accepted; run the command again".to_owned(),
            ));
        }
    }
    let command = ["/quorate", "accept-loss", DATA_DIR].map(str::to_owned);
    for Blocked { pod, .. } in &servers {
        let effect = exec::run(cluster, pod, CONTAINER, &command).await?;
        anstream::println!("{pod}: {}", sanitize(effect.trim()));
    }
    let mut wait = Wait::new(name, Duration::from_secs(args.timeout_s));
    loop {
        let observed = observe(cluster, name).await?;
        let serves = |pod: &&str| reports(&observed).any(|(name, r)| name == *pod && r.serving);
        let pods = servers.iter().map(|server| server.pod.as_str());
        let (serving, waiting): (Vec<_>, Vec<_>) = pods.partition(serves);
        if waiting.is_empty() {
            anstream::println!("serving clients again: {}", serving.join(", "));
            return Ok(0);
        }
        wait.pending(format!("waiting for {}", waiting.join(", ")))
            .await?;
    }
}

#[cfg(test)]
mod tests {
    use quorate_admin::status::ForkPage;

    use super::*;
    use crate::view::fixtures::healthy;

    /// Returns an ensemble whose servers are blocked with these reasons, `zxidForked` and last zxids.
    fn ensemble(servers: &[(&str, Option<u64>, u64)]) -> ObservedEnsemble {
        let mut made = healthy();
        for (id, (reason, forked, last)) in (1..).zip(servers) {
            made = made.with_report(id, |report| {
                report.zxid_logged = Zxid::from_u64(*last);
                let fork = |zxid| ForkPage {
                    zxid: Zxid::from_u64(zxid),
                    ..ForkPage::default()
                };
                report.forks = vec![fork(0x1), fork(0x3)];
                report.blocker = Some(BlockerPage {
                    reason: (*reason).to_owned(),
                    zxid_forked: forked.map(Zxid::from_u64),
                    ..BlockerPage::default()
                });
            });
        }
        made.observed()
    }

    #[test]
    fn export_diff_reads_from_the_diverged_server_with_the_highest_zxid_and_lists_zxid_ranges() {
        let observed = ensemble(&[
            (BlockerPage::CONFLICT, Some(0x5), 0x9),
            (BlockerPage::CONFLICT, Some(0x5), 0x10),
            (BlockerPage::MISSING_WITNESS, None, 0x20),
        ]);
        let (server, forked) = export_source(&observed).unwrap();
        assert_eq!(
            (server.pod.as_str(), forked.as_u64()),
            ("orders-voter-1", 5)
        );
        let servers = in_conflict(&observed).unwrap();
        let ranges: Vec<String> = servers.iter().map(Blocked::range).collect();
        let expected =
            ["0x9", "0x10"].map(|last| format!("the transactions after 0x5, up to {last}"));
        assert_eq!(ranges, expected);
    }

    #[test]
    fn promoted_server_that_stepped_down_allows_export_diff_but_refuses_accept_loss() {
        let observed = ensemble(&[(BlockerPage::YIELDED, None, 0x9)]);
        assert_eq!(export_source(&observed).unwrap().1.as_u64(), 3);
        let error = in_conflict(&observed).unwrap_err().to_string();
        assert!(error.contains("create it again as a standby"), "{error}");
    }

    #[test]
    fn export_diff_does_not_start_at_an_earlier_fork_if_a_server_has_only_the_config_of_the_latest()
    {
        let source = |version: &str, epochs: [u32; 2]| {
            let mut observed = ensemble(&[(BlockerPage::YIELDED, None, 0x9); 2]);
            for (response, epoch) in observed.responses.values_mut().zip(epochs) {
                if let StatusResponse::Received(report) = response {
                    (report.config.version, report.epoch) = (version.to_owned(), epoch);
                }
            }
            export_source(&observed).map(|(server, _)| server.pod)
        };
        let (forced, ordinary) = ("1000500000000", "600000002");
        let error = source(forced, [5, 5]).unwrap_err().to_string();
        assert!(error.contains("no writes since then"), "{error}");
        assert!(error.contains("--after=0x3 /data"), "{error}");
        assert_eq!(source(forced, [0x1_0006, 5]).unwrap(), "orders-voter-0");
        assert!(source(ordinary, [5, 5]).is_ok());
    }

    #[test]
    fn export_diff_fails_without_a_diverged_server_or_a_common_zxid() {
        assert!(export_source(&ensemble(&[])).is_err() && in_conflict(&ensemble(&[])).is_err());
        let unrelated = ensemble(&[(BlockerPage::CONFLICT, None, 0x9)]);
        let error = export_source(&unrelated).unwrap_err().to_string();
        assert!(error.contains("no zxid that it shares"), "{error}");
        assert_eq!(in_conflict(&unrelated).unwrap().len(), 1);
    }
}
