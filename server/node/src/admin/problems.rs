//! Faults of the configuration that do not keep a server from joining its ensemble.

use std::sync::atomic::Ordering::Relaxed;

use quorate_observability::published::PublishedStatus;
use quorate_settings::Mode;
use zk_core::Status;
use zk_wire::election::ServerState;

use super::state::AdminContext;

/// Returns the `problems` of the status; `None` if there are none.
pub(super) fn all(admin: &AdminContext, published: &PublishedStatus) -> Option<Vec<String>> {
    let found = [
        no_client_port(admin),
        unlisted_voters(admin, published),
        protected_beside_apache(&published.status),
    ];
    let found: Vec<String> = found.into_iter().flatten().collect();
    Some(found).filter(|found| !found.is_empty())
}

/// On a leader, reports an Apache member that would expire the protected sessions.
fn protected_beside_apache(status: &Status) -> Option<String> {
    let applies = status.protects_sessions && status.state == ServerState::Leading;
    let sid = status.apache_members.first().filter(|_| applies)?;
    Some(format!(
        "server {sid} runs Apache ZooKeeper, which expires the protected sessions that move to it. Run `quorate \
         protect-sessions off`, and restart the clients"
    ))
}

/// Reports that no port accepts clients.
pub(super) fn no_client_port(admin: &AdminContext) -> Option<String> {
    let problem = "clients cannot connect, because no client port is open; set clientPort or secureClientPort in \
                   zoo.cfg, and restart the server";
    (admin.core.lacks_client_port.load(Relaxed)).then(|| problem.to_owned())
}

/// On a leader, reports the absent voters that its list without a version omits. Editing that list removes no voter, but
/// its author may believe so.
fn unlisted_voters(admin: &AdminContext, published: &PublishedStatus) -> Option<String> {
    let Mode::Ensemble {
        membership: listed, ..
    } = &admin.context.settings.mode
    else {
        return None;
    };
    let ((own, config), status) = (published.ensemble()?, &published.status);
    if listed.version != 0 || status.state != ServerState::Leading || !status.serving {
        return None;
    }
    let is_present = |sid| sid == own || status.learners.iter().any(|learner| learner.sid == sid);
    let absent =
        (config.voters()).filter(|sid| !listed.servers.contains_key(sid) && !is_present(*sid));
    let absent: Vec<String> = absent.map(|sid| sid.to_string()).collect();
    (!absent.is_empty()).then(|| {
        format!(
            "{} voters count for the quorum, including absent ones that zoo.cfg did not list at startup: {}. Start them, or \
             if they are gone for good, run `quorate members remove {}`",
            config.voters().count(),
            absent.join(", "),
            absent.join(" ")
        )
    })
}
