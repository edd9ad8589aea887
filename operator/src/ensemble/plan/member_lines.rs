//! Decides whether the member lines list a client address.
//!
//! By default, Curator replaces its connect string with the client addresses in `/zookeeper/config`: pod names and the
//! plaintext port. It keeps its string only if no line has one, and a single line with an address would draw all clients
//! to that server. So the lines of all operators' servers have the same form, and one reconfiguration changes them all.
//!
//! The lines list an address only while an external server is a member. Its tracking clients must learn our addresses
//! before it leaves.

use super::directory::Directory;
use super::scale::reconfig_target;
use super::{Quorum, Step};
use crate::ensemble::membership::{ServerLine, with_client_address};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Whether the lines must list a client address.
fn need_addresses(ensemble: &ValidatedEnsemble, observed: &Observed, quorum: &Quorum) -> bool {
    let directory = Directory::read(ensemble, observed);
    let is_external = |line: ServerLine<'_>| directory.is_external(line.id);
    ensemble.site.is_some() && quorum.members().server_lines().any(is_external)
}

/// Whether the line of a joining voter lists a client address.
pub(super) fn joins_with_address(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> bool {
    let mut lines = quorum.members().server_lines();
    need_addresses(ensemble, observed, quorum) || lines.any(|line| line.has_client_port())
}

/// Proposes the reconfiguration that gives all lines the right form. The lines of external servers stay as they are.
pub(super) fn correction(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Option<Step> {
    let are_listed = need_addresses(ensemble, observed, quorum);
    // Only the registry tells external servers from those of other sites.
    let lacks_evidence = ensemble.site.is_some() && observed.site.registry.is_none();
    let directory = Directory::read(ensemble, observed);
    let is_wrong = |line: ServerLine<'_>| {
        line.has_client_port() != are_listed
            && (ensemble.manages(line.id) || !directory.is_external(line.id))
    };
    let lines: Vec<String> = (quorum.members().lines.iter())
        .filter(|line| ServerLine::parse(line).is_some_and(is_wrong))
        .map(|line| with_client_address(line, are_listed))
        .collect();
    if lines.is_empty() || lacks_evidence {
        return None;
    }
    Some(Step::ChangeClientAddresses {
        via: reconfig_target(ensemble, observed, quorum).ok()?,
        from: quorum.members().version,
        lines,
        are_listed,
    })
}
