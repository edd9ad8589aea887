//! `kubectl quorate site`: the decisions that a site never takes by itself: starting a new ensemble, taking the votes of a
//! lost site by force, and starting without an answer of the other sites.

mod confirm;
mod found;
mod promote;

use crate::arguments::SiteCommand;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::view::{Site, View};

/// Runs a subcommand of `kubectl quorate site`, and returns the exit code.
///
/// # Errors
/// Fails if the ensemble is not a site, its state does not allow the command, the user declines, or the operator
/// refuses.
pub async fn run(cluster: &Cluster, command: &SiteCommand) -> Result<u8, Failure> {
    match command {
        SiteCommand::Found(args) => found::run(cluster, args).await,
        SiteCommand::ConfirmNoPromotion(args) => confirm::run(cluster, args).await,
        SiteCommand::Promote(args) => promote::run(cluster, args).await,
    }
}

/// Returns the ensemble's site, or fails if it has no `spec.site`.
fn site_of(view: &View) -> Result<&Site, Failure> {
    view.site.as_ref().ok_or_else(|| {
        Failure::Site(format!(
            "{} is not a site, because it has no spec.site: it starts by itself, and kubectl quorate recover \
             restores its quorum",
            view.name
        ))
    })
}
