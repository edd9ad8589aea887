//! A service registry, as Dubbo uses ZooKeeper: reads that set watches, and a long child list with many watchers.

mod lookups;
mod providers;

use anyhow::Result;

use crate::figure::Outcome;
use crate::fleet::ScenarioContext;

/// Measures both cases. `--clients` applies to each.
///
/// # Errors
/// Fails if a server does not start, a request fails, or a notification is missing or unexpected.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let mut outcomes = lookups::run(turn)?;
    outcomes.extend(providers::run(turn)?);
    Ok(outcomes)
}
