//! `kubectl quorate recover`: after the loss of a quorum, makes the ensemble continue from one server, by default the
//! one with the newest data. `kubectl quorate site promote` is the same operation in [`Mode::Promote`].

mod preview;
mod survivors;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use quorate_admin::site::Survey;
use quorate_crd::recovery_request::{RECOVER_ANNOTATION, Request, parse_zxid};
use quorate_crd::{Recovery, SiteRole, ZkEnsemble, condition_type};
use serde_json::{Value, json};

use self::survivors::Copies;
use crate::arguments::Recover;
use crate::cluster::{Cluster, ENSEMBLES, note_changed_spec};
use crate::confirm::ask_confirmation;
use crate::failure::Failure;
use crate::text::sanitize;
use crate::view::{ObservedEnsemble, View, assemble};
use crate::wait::Wait;
use crate::{admin, status};

/// The command that requests the recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Recover,
    /// Also abandons the unreachable voters of other sites, and gives this site the role `Voter`.
    Promote,
}

/// Runs `kubectl quorate recover`, and returns the exit code.
///
/// # Errors
/// Fails if the ensemble has a leader, no server has data, another one has more, the user declines, the operator
/// refuses, or the wait times out.
pub async fn run(cluster: &Cluster, args: &Recover) -> Result<u8, Failure> {
    let observed = observe_servers(cluster, &args.name).await?;
    force(cluster, &observed, args, Mode::Recover).await
}

/// Prints the surviving data, asks for confirmation, requests the recovery from the operator and waits for it.
pub(crate) async fn force(
    cluster: &Cluster,
    observed: &ObservedEnsemble,
    args: &Recover,
    mode: Mode,
) -> Result<u8, Failure> {
    let view = assemble(observed);
    let survey = survey(cluster, &view).await;
    let copies = Copies::of(observed, &view, survey.as_ref());
    check_no_quorum(&view, &copies, mode)?;
    anstream::println!("{}", copies.table());
    let (request, preview) = prepare(&view, &copies, args, mode, Timestamp::now())?;
    anstream::println!("{preview}");
    if !args.yes && !ask_confirmation(&args.name)? {
        return Err(Failure::Declined);
    }
    let is_standby = view.site.is_some_and(|site| site.role == SiteRole::Standby);
    submit(cluster, args, &request, is_standby && mode == Mode::Promote).await
}

/// Collects the live status of the ensemble's servers. Fails if the ensemble is suspended or the user may not query them.
pub(crate) async fn observe_servers(
    cluster: &Cluster,
    name: &str,
) -> Result<ObservedEnsemble, Failure> {
    let object = cluster.ensemble(name).await?;
    if object.spec.suspend {
        return Err(cluster.suspended_error(name));
    }
    status::observe_live(cluster, object).await
}

/// Queries the other sites through the first own server that can. A failure is only a warning, because the operator
/// compares all copies again.
async fn survey(cluster: &Cluster, view: &View) -> Option<Survey> {
    view.site.as_ref().filter(|_| view.leader.is_none())?;
    let members = view.members.iter();
    for member in members.filter(|member| !member.observer && member.zxid.is_some()) {
        match admin::survey(cluster, &member.pod).await {
            Ok(survey) => return Some(survey),
            Err(failure) => anstream::eprintln!("warning: cannot query the other sites: {failure}"),
        }
    }
    None
}

/// Fails if there is a leader, or a server elsewhere serves clients.
fn check_no_quorum(view: &View, copies: &Copies, mode: Mode) -> Result<(), Failure> {
    let sign = match (view.leader, copies.serving()) {
        (Some(id), _) => format!("{} is the leader of {}", view.server_name(id), view.name),
        (None, Some(id)) => format!("{} serves clients", view.server_name(id)),
        (None, None) => return Ok(()),
    };
    Err(Failure::CannotRecover(match mode {
        Mode::Recover => format!("{sign}: there is nothing to recover"),
        Mode::Promote => format!(
            "{sign}, so the ensemble has a quorum and nothing needs to be forced. A planned switchover loses no \
             write: first set spec.site.role to Voter here, then to Standby in the other site"
        ),
    }))
}

/// Returns the request, and its consequences for the user to confirm.
fn prepare(
    view: &View,
    copies: &Copies,
    args: &Recover,
    mode: Mode,
    now: Timestamp,
) -> Result<(Request, String), Failure> {
    let from = copies.choose(args.from.as_deref())?;
    let zxid = match &args.zxid {
        Some(zxid) => {
            parse_zxid(zxid).ok_or_else(|| Failure::InvalidArgument(invalid_zxid_message(zxid)))?
        }
        None => from.zxid,
    };
    let mut abandoned = copies.abandoned(from, &args.abandon)?;
    if mode == Mode::Promote {
        abandoned.extend(copies.unreachable_foreign_voters());
    }
    let preview = preview::consequences(view, copies, from, &abandoned);
    let request = Request {
        from: from.name.to_owned(),
        zxid,
        abandoned,
        at: now.to_string(),
    };
    Ok((request, preview))
}

/// Sends the request, and waits for its outcome. A standby that `becomes_voter` gets its role in the same patch, so that
/// the promotion completes even if this process ends.
async fn submit(
    cluster: &Cluster,
    args: &Recover,
    request: &Request,
    becomes_voter: bool,
) -> Result<u8, Failure> {
    let (name, request) = (&args.name, request.to_string());
    let patch = async |change: Value| cluster.merge::<ZkEnsemble>(ENSEMBLES, name, &change).await;
    let with_role = |role: SiteRole| json!({ "site": { "role": role } });
    let metadata = json!({ "annotations": { RECOVER_ANNOTATION: request } });
    patch(match becomes_voter {
        true => json!({ "metadata": metadata, "spec": with_role(SiteRole::Voter) }),
        false => json!({ "metadata": metadata }),
    })
    .await?;
    let timeout = Duration::from_secs(args.timeout_s);
    let outcome = wait_for_recovery(cluster, name, &request, timeout).await;
    // Restore the role after a refusal. Otherwise the standby would gain votes as soon as the ensemble has a quorum.
    if let Err(refusal @ Failure::Refused { .. }) = &outcome
        && becomes_voter
        && let Err(failure) = patch(json!({ "spec": with_role(SiteRole::Standby) })).await
    {
        return Err(Failure::Site(format!(
            "{refusal}\nsite.role is still Voter ({failure}); set it back to Standby"
        )));
    }
    if becomes_voter && !matches!(outcome, Err(Failure::Refused { .. })) {
        note_changed_spec("site.role: Voter");
    }
    outcome
}

fn invalid_zxid_message(zxid: &str) -> String {
    format!("{zxid:?} is not a zxid; write it as the table shows it, such as 0x500000012")
}

/// Waits until the operator has accepted the recovery request and the ensemble has a leader.
async fn wait_for_recovery(
    cluster: &Cluster,
    name: &str,
    request: &str,
    timeout: Duration,
) -> Result<u8, Failure> {
    let mut wait = Wait::new(name, timeout);
    loop {
        let object = cluster.ensemble(name).await?;
        let state = match progress(&object, request) {
            Progress::Refused(why) => {
                return Err(Failure::Refused {
                    pod: "the operator".to_owned(),
                    why,
                });
            }
            Progress::Done(state) => {
                anstream::println!("{state}");
                return Ok(0);
            }
            Progress::Pending(state) => state,
        };
        wait.pending(state).await?;
    }
}

/// State of a recovery request, derived from the ensemble's status.
#[derive(Debug, PartialEq, Eq)]
enum Progress {
    /// The operator refused the request, for the given reason.
    Refused(String),
    /// The ensemble has a leader again. Holds the final message.
    Done(String),
    /// The recovery is still pending. Holds a progress message.
    Pending(String),
}

fn progress(object: &ZkEnsemble, request: &str) -> Progress {
    let status = object.status.as_ref();
    let decided = status.and_then(|status| status.recovery.as_ref());
    let Some(decided) = decided.filter(|decided| decided.request == request) else {
        return Progress::Pending("waiting for the operator to decide".to_owned());
    };
    if let Some(why) = &decided.refused {
        return Progress::Refused(sanitize(why));
    }
    let Recovery { from, .. } = decided;
    let from = sanitize(from.as_deref().unwrap_or_default());
    let conditions = status.map_or(&[][..], |status| &status.conditions);
    let mut conditions = conditions.iter();
    let quorum = conditions.find(|c| c.type_ == condition_type::QUORUM_AVAILABLE);
    if quorum.is_some_and(|quorum| quorum.status == "True") {
        let (name, namespace) = (object.name_any(), object.namespace().unwrap_or_default());
        return Progress::Done(format!(
            "{from} is the leader, and clients can write. The other voters join it: kubectl quorate status {name} -n \
             {namespace}"
        ));
    }
    // A site that had yielded before the request keeps that reason until its voter has restarted.
    let caveat = match quorum.is_some_and(|quorum| quorum.reason == "Yielded") {
        true => ", which it cannot become while another side serves clients",
        false => "",
    };
    Progress::Pending(format!(
        "the ensemble continues from {from}; waiting until it is the leader{caveat}"
    ))
}

#[cfg(test)]
mod tests;
