//! Decides which servers have ClickHouse Keeper's extensions enabled, each time a server starts.

use std::collections::BTreeMap;

use crate::dice::Dice;

/// Percentage of servers that start with the extensions in a mixed ensemble. With three voters, all have them about
/// half of the time.
const ENABLED_PERCENT: u64 = 80;

/// The way in which `quorate.keeperExtensions` is set across the ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rollout {
    /// No server has Keeper's extensions, and the run has no Keeper clients.
    Off,
    /// All servers have Keeper's extensions.
    Complete,
    /// A fixed subset of the servers has Keeper's extensions.
    Partial,
    /// Each restart of a server randomly turns Keeper's extensions on or off, as in a rolling upgrade and its rollback.
    Changing,
}

/// Records for each server whether Keeper's extensions are currently enabled.
#[derive(Debug)]
pub(crate) struct KeeperSwitches {
    rollout: Rollout,
    enabled: BTreeMap<u8, bool>,
}

impl KeeperSwitches {
    pub(crate) fn new(rollout: Rollout) -> Self {
        let enabled = BTreeMap::new();
        Self { rollout, enabled }
    }

    /// Decides whether server `sid` starts with Keeper's extensions. A server that mimics Apache never has them.
    pub(crate) fn draw(&mut self, dice: &mut Dice, sid: u8, is_like_apache: bool) {
        let enabled = match (self.rollout, self.enabled.get(&sid)) {
            (Rollout::Off, _) => false,
            (Rollout::Complete, _) => true,
            (Rollout::Partial, Some(enabled)) => *enabled,
            (Rollout::Partial | Rollout::Changing, _) => dice.percent(ENABLED_PERCENT),
        };
        self.enabled.insert(sid, enabled && !is_like_apache);
    }

    /// Gives the machine `clone` the setting of the server that it was copied from.
    pub(crate) fn copy(&mut self, original: u8, clone: u8) {
        self.enabled.insert(clone, self.is_on(original));
    }

    /// Whether server `sid` had the extensions when it last started.
    pub(crate) fn is_on(&self, sid: u8) -> bool {
        self.enabled.get(&sid) == Some(&true)
    }
}
