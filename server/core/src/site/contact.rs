//! Decides which other sites must answer before a starting server takes a role.
//!
//! A site that has a quorum by itself may have been replaced by a promotion while it was down, and only the other sites know
//! that. A promoted site does not wait for the sites that it has replaced, until they have taken its history.

use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::timeline::ForkKind;

use super::standing::Standing;

/// The servers that have been seen with the history of this server's latest forced recovery. The shell persists it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rejoined {
    /// The id of that recovery's fork; `None` if there was none.
    pub fork: Option<u64>,
    /// The ids of the servers. Those above 255 belong to no site, and are left out.
    pub servers: BTreeSet<u8>,
}

fn latest_fork(standing: &Standing) -> Option<u64> {
    let mut forks = standing.identity.forks.iter();
    let latest = forks.rfind(|fork| fork.kind == ForkKind::ForcedRecovery);
    latest.map(|fork| fork.id)
}

impl Rejoined {
    /// Records the signed statement `other`, which the server `own` has received.
    pub fn record(&mut self, own: &Standing, other: &Standing) {
        let fork = latest_fork(own);
        if fork.is_none() || fork != latest_fork(other) {
            return;
        }
        if std::mem::replace(&mut self.fork, fork) != fork {
            self.servers.clear();
        }
        self.servers.extend(u8::try_from(other.sid.0).ok());
    }

    fn is_replaced(&self, own: &Standing, site: &[Sid]) -> bool {
        let fork = latest_fork(own);
        let has_rejoined = |id: &u8| site.contains(&Sid((*id).into()));
        fork.is_some() && !(self.fork == fork && self.servers.iter().any(has_rejoined))
    }
}

/// Returns those of the registered `sites` that must answer the starting server `own`. Each site is the list of its servers.
/// `requires_contact` is the setting, if there is one.
pub(crate) fn awaited_sites(
    own: &Standing,
    sites: Vec<Vec<Sid>>,
    rejoined: &Rejoined,
    requires_contact: Option<bool>,
) -> Vec<Vec<Sid>> {
    let (own_site, mut others): (Vec<_>, Vec<_>) =
        sites.into_iter().partition(|site| site.contains(&own.sid));
    let is_quorum = own.config.is_quorum(own_site.into_iter().flatten());
    // With a pending fork, a person has just declared the other sites lost.
    let waits = requires_contact.unwrap_or(is_quorum) && !own.has_pending_fork();
    others.retain(|site| waits && !site.is_empty() && !rejoined.is_replaced(own, site));
    others
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::standing::tests::standing;

    /// Returns the first id of each site that `own` waits for.
    fn awaited(own: &str, rejoined: &Rejoined, setting: Option<bool>) -> Vec<i64> {
        let sites = [1, 9, 17].map(|first| (first..first + 3).map(Sid).collect());
        let sites = awaited_sites(&standing(own), sites.into(), rejoined, setting);
        sites.iter().map(|site| site[0].0).collect()
    }

    #[test]
    fn site_waits_by_default_only_if_it_has_a_quorum_by_itself() {
        let cases: [(_, _, &[i64]); 7] = [
            ("voters=1,2,3", None, &[9, 17]),
            ("voters=1,2,9", None, &[9, 17]),
            ("voters=1,9,17", None, &[]),
            ("voters=9,10,11", None, &[]),
            ("voters=1,9,17", Some(true), &[9, 17]),
            ("voters=1,2,3", Some(false), &[]),
            ("voters=1 epoch=5 config=1000500000000", Some(true), &[]),
        ];
        for (own, setting, expected) in cases {
            let found = awaited(own, &Rejoined::default(), setting);
            assert_eq!(found, expected, "{own} {setting:?}");
        }
    }

    #[test]
    fn promoted_site_waits_only_for_sites_that_have_taken_its_history() {
        let (own, mut rejoined) = ("id=9 voters=9 forced=7", Rejoined::default());
        rejoined.record(&standing(own), &standing("id=1"));
        assert_eq!(awaited(own, &rejoined, Some(true)), [0; 0]);
        rejoined.record(&standing(own), &standing("id=9 forced=7 id=2"));
        assert_eq!(awaited(own, &rejoined, None), [1]);
        let promoted_again = "id=9 forced=7 id=17 forced=8 id=9 voters=9";
        assert_eq!(awaited(promoted_again, &rejoined, None), [0; 0]);
    }
}
