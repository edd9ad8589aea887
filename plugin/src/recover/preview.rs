//! Describes the consequences of a recovery, for the user to confirm. Does no I/O.

use std::collections::BTreeSet;

use k8s_openapi::jiff::SignedDuration;
use quorate_crd::EXTERNAL_SITE;

use super::survivors::{Copies, Survivor};
use crate::text::sanitize;
use crate::view::{Site, View};

/// Returns the consequences of continuing with the data of `from`, one per line.
pub(super) fn consequences(
    view: &View,
    copies: &Copies,
    from: Survivor<'_>,
    abandoned: &BTreeSet<String>,
) -> String {
    let (pod, zxid) = (sanitize(from.name), from.zxid);
    let subject = match &view.site {
        Some(site) => format!("Site {} takes all votes, and", site.name),
        None => view.name.clone(),
    };
    let mut lines = vec![
        format!("{subject} continues with the data of {pod}."),
        format!("All writes after {zxid:#x} are lost to clients, even if they were acknowledged."),
    ];
    // A lower bound: the server took some seconds to notice the loss, and a restart resets the duration.
    let seconds = from.looking_ms.and_then(|ms| i64::try_from(ms / 1000).ok());
    lines.extend(seconds.map(|seconds| {
        let ago = SignedDuration::from_secs(seconds);
        format!("{pod} last had contact with a leader at least {ago:#} ago.")
    }));
    let list = |names: Vec<&str>| (!names.is_empty()).then(|| sanitize(&names.join(", ")));
    lines.extend(list(copies.unknown().collect()).map(|names| {
        format!(
            "{names} may have later writes. If you can bring back their volumes, do that instead."
        )
    }));
    let abandoned = list(abandoned.iter().map(String::as_str).collect());
    lines.extend(abandoned.map(|names| format!("Abandoned servers: {names}.")));
    lines.push(
        "A server that has later writes keeps them, and serves no clients until you decide: kubectl quorate export-diff \
         saves them, and kubectl quorate accept-loss gives them up."
        .to_owned());
    lines.extend(view.site.iter().flat_map(old_side));
    lines.join("\n")
}

/// Describes what happens to the members outside `site`.
fn old_side(site: &Site) -> Vec<String> {
    let (external, sites): (Vec<_>, Vec<_>) =
        site.other_sites().partition(|s| s.name == EXTERNAL_SITE);
    let mut lines = Vec::new();
    if !sites.is_empty() {
        lines.push(
            "Keep the old side stopped until this site serves. It is fenced, and loses its votes, only when it reaches \
             this site while this site serves. While it runs cut off, two clients can hold the same lock. If it is \
             serving when this site's voter starts, this site yields and serves nobody."
                .to_owned(),
        );
    }
    let servers = external.iter().flat_map(|site| &site.servers);
    let names: Vec<String> = servers.map(|s| format!("server.{}", s.server_id)).collect();
    if !names.is_empty() {
        lines.push(format!(
            "Apache ZooKeeper servers cannot be fenced. Stop {} for good: if they run again, they serve their own \
             clients even while they reach this site, and two clients can hold the same lock.",
            names.join(", ")
        ));
    }
    lines
}
