//! Decides whether it is an ensemble's turn to get the default image, from the states of all others. Does no I/O.

use std::collections::BTreeMap;

use quorate_crd::UpgradeState::{self, Done, Failed, Rolling, Skipped, Waiting};
use quorate_crd::ZkEnsemble;

use crate::ensemble::validate::upgrade_rules::UpgradeRules;

/// The part of an ensemble's state on which the turns of the others depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ensemble) struct Standing {
    /// `None` if the ensemble takes no part in the upgrade.
    pub(in crate::ensemble) state: Option<UpgradeState>,
    /// Whether `spec.image` names another image than the default one.
    pub(in crate::ensemble) is_pinned: bool,
}

/// Whether `spec.image` of `object` names another image than the default `image`.
pub(in crate::ensemble) fn is_pinned(object: &ZkEnsemble, image: &str) -> bool {
    (object.spec.image.as_ref()).is_some_and(|own| own != image)
}

/// The upgrade state of each ensemble, by `NAMESPACE/NAME`.
pub(in crate::ensemble) type Standings = BTreeMap<String, Standing>;

/// The view of one ensemble on the upgrade of all. Each error says why that ensemble must wait.
pub(in crate::ensemble) struct Turns<'a> {
    pub(in crate::ensemble) rules: &'a UpgradeRules,
    pub(in crate::ensemble) standings: &'a Standings,
    /// `NAMESPACE/NAME` of the ensemble that asks.
    pub(in crate::ensemble) home: &'a str,
}

impl Turns<'_> {
    /// Checks that the ensemble may begin to restart healthy servers with the default image.
    pub(in crate::ensemble) fn check(&self) -> Result<(), String> {
        match self.rules.paused {
            true => Err("waiting until the operator's upgrade.paused is false".to_owned()),
            false => self.check_continuation(),
        }
    }

    /// Like `check`, for an ensemble that has begun. A pause would leave it unready, and hold back its team's changes.
    pub(in crate::ensemble) fn check_continuation(&self) -> Result<(), String> {
        self.check_failures()?;
        self.check_order()?;
        let rolling = Vec::from_iter(self.others_in(Rolling));
        match rolling.first() {
            Some(other) if rolling.len() >= self.rules.concurrency.get() => {
                Err(format!("waiting until {other} is upgraded"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Like `check`, but also lets each healthy ensemble go first that the order does not put later.
    pub(in crate::ensemble) fn check_last(&self) -> Result<(), String> {
        self.check()?;
        let mut healthy = self.others_in(Waiting).chain(self.others_in(Rolling));
        match healthy.find(|other| self.rank(other) <= self.rank(self.home)) {
            Some(other) => Err(format!("waiting until {other} is upgraded")),
            None => Ok(()),
        }
    }

    /// Checks that no other ensemble has failed. A failure that its team has worked around with `spec.image` counts until
    /// an ensemble runs the image.
    fn check_failures(&self) -> Result<(), String> {
        let works = self.others_in(Done).next().is_some();
        let mut failed = self.others().filter(|(_, s)| s.state == Some(Failed));
        match failed.find(|(_, standing)| !(standing.is_pinned && works)) {
            Some((other, standing)) => {
                let remedy = match standing.is_pinned {
                    true => "try it as the spec.image of one ensemble",
                    false => "repair that ensemble",
                };
                Err(format!(
                    "the upgrade has stopped, because the image has failed in {other}; change the operator's \
                     serverImage, or {remedy}"
                ))
            }
            None => Ok(()),
        }
    }

    /// Checks that each earlier entry of the order selects an ensemble, and that all which it selects are done.
    fn check_order(&self) -> Result<(), String> {
        for selector in self.rules.first.iter().take(self.rank(self.home)) {
            let selected = self.others().filter(|(other, standing)| {
                selector.matches(other) && !standing.is_pinned && standing.state.is_some()
            });
            let selected = Vec::from_iter(selected);
            if selected.is_empty() {
                return Err(format!(
                    "the operator's upgrade.first has {selector}, which selects no running ensemble with the default \
                     image; correct that value"
                ));
            }
            if let Some((other, standing)) = selected.iter().find(|(_, s)| s.state != Some(Done)) {
                let note = match standing.state == Some(Skipped) {
                    true => ", but cannot restart its servers now",
                    false => "",
                };
                return Err(format!("waiting for {other}, which goes first{note}"));
            }
        }
        Ok(())
    }

    /// Returns the position of an ensemble in the order.
    fn rank(&self, home: &str) -> usize {
        let first = &self.rules.first;
        (first.iter().position(|selector| selector.matches(home))).unwrap_or(first.len())
    }

    fn others(&self) -> impl Iterator<Item = (&String, &Standing)> {
        (self.standings.iter()).filter(|(other, _)| *other != self.home)
    }

    fn others_in(&self, state: UpgradeState) -> impl Iterator<Item = &String> {
        (self.others()).filter_map(move |(other, s)| (s.state == Some(state)).then_some(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the answer for `c/z`. `others` has words like `a/x=Done`, with a `!` at the end if the ensemble is pinned.
    fn answer(first: &str, concurrency: usize, others: &str, is_last: bool) -> String {
        let standing = |word: &str| {
            let (home, state) = word.split_once('=').unwrap();
            let standing = Standing {
                state: serde_json::from_value(state.trim_end_matches('!').into()).ok(),
                is_pinned: state.ends_with('!'),
            };
            (home.to_owned(), standing)
        };
        let rules = UpgradeRules {
            first: Vec::from_iter(first.split_whitespace().map(|text| text.parse().unwrap())),
            concurrency: concurrency.try_into().unwrap(),
            paused: false,
        };
        let turns = Turns {
            rules: &rules,
            standings: &others.split_whitespace().map(standing).collect(),
            home: "c/z",
        };
        let checked = if is_last {
            turns.check_last()
        } else {
            turns.check()
        };
        checked.err().unwrap_or_else(|| "go".to_owned())
    }

    #[test]
    fn turn_depends_on_the_order_the_concurrency_and_failures() {
        for (first, concurrency, others, expected) in [
            ("", 1, "a/x=Waiting a/y=Skipped b/x=Done b/y=!", "go"),
            ("", 1, "c/z=Failed", "go"),
            ("", 1, "a/x=Rolling", "until a/x is upgraded"),
            ("", 2, "a/x=Rolling", "go"),
            ("", 2, "a/x=Rolling a/y=Rolling", "until a/x is upgraded"),
            ("", 9, "a/x=Failed a/y=Done", "has failed in a/x"),
            ("", 9, "a/x=Failed! a/y=Waiting", "has failed in a/x"),
            ("", 9, "a/x=Failed! a/y=Done", "go"),
            ("a", 9, "a/x=Done a/y=Waiting", "a/y, which goes first"),
            ("a", 9, "a/x=Skipped", "but cannot restart"),
            ("a", 9, "a/x=Done a/y=! b/x=Skipped", "go"),
            ("a/x b", 9, "a/x=Done b/x=Rolling", "b/x, which goes first"),
            ("c a", 9, "a/x=Waiting c/y=Skipped", "go"),
            ("typo", 9, "a/x=Done", "has typo, which selects no"),
            ("a", 9, "a/x=!", "has a, which selects no"),
        ] {
            let found = answer(first, concurrency, others, false);
            let is_expected = found.contains(expected) && (found == "go") == (expected == "go");
            assert!(is_expected, "{first}; {others}: {found}");
        }
    }

    #[test]
    fn last_turn_comes_after_the_healthy_ensembles_that_the_order_does_not_put_later() {
        assert_ne!(answer("", 9, "a/x=Waiting", true), "go");
        assert_eq!(answer("c", 9, "a/x=Waiting", true), "go");
        assert_eq!(answer("", 9, "a/x=Skipped a/y=Done", true), "go");
    }
}
