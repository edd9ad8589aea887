//! Renders all sites of an ensemble as a tree of sites and servers.

use quorate_crd::{EXTERNAL_SITE, SiteServer, SiteServerState, SiteSummary};

use super::{BAD, GOOD, Lines, WARNING, branches, paint};
use crate::text::{display_width, pad, truncate, wrap};
use crate::view::Site;

/// Columns before a server's host: the tree, the id, the role and the state.
const HOST_COLUMN: usize = 33;

/// Renders each site followed by its servers, and then an empty line. Renders nothing if no site is known yet.
pub(super) fn draw(out: &mut Lines, own: &Site, width: usize) {
    if own.sites.is_empty() {
        return;
    }
    out.line("Sites, as the operator last saw them");
    for (at, site) in own.sites.iter().enumerate() {
        let (branch, below) = branches(at, own.sites.len());
        out.line(truncate(&format!("{branch}{}", title(own, site)), width));
        for (at, server) in site.servers.iter().enumerate() {
            let (branch, under) = branches(at, site.servers.len());
            out.line(format!("{below}{branch}{}", row(server, width)));
            let under = format!("{below}{under}  ");
            let room = width.saturating_sub(display_width(&under));
            for line in server.message.iter().flat_map(|text| wrap(text, room)) {
                out.line(format!("{under}{}", paint(WARNING, line)));
            }
        }
    }
    out.line("");
}

fn title(own: &Site, site: &SiteSummary) -> String {
    let name = match site.name.as_str() {
        EXTERNAL_SITE => "external servers".to_owned(),
        name => format!("site {name}"),
    };
    let is_own = site.name == own.name;
    let notes = [
        (is_own, ", this site"),
        (is_own && own.fenced, ", fenced"),
        (site.prefer_leader, ", preferred for the leader"),
        (
            own.lease_holder.as_ref() == Some(&site.name),
            ", holds the site lease",
        ),
    ];
    let notes = notes.into_iter().filter(|(applies, _)| *applies);
    notes.fold(name, |title, (_, note)| title + note)
}

fn row(server: &SiteServer, width: usize) -> String {
    let role = match (server.leader, server.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "no vote",
    };
    let (state, style) = match server.state {
        SiteServerState::InSync => ("in sync", GOOD),
        SiteServerState::Lagging => ("lagging", WARNING),
        SiteServerState::NotServing => ("not serving", WARNING),
        SiteServerState::Unreachable => ("unreachable", BAD),
    };
    let state = paint(style, pad(state, 11));
    let host = truncate(&server.host, width.saturating_sub(HOST_COLUMN));
    format!("{:<3}  {role:<7}  {state}  {host}", server.server_id)
}
