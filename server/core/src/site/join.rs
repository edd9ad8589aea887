//! Decides which membership a server takes from its seeds, and whether it can run with a config at all.
//!
//! A config with a version is the same on all servers, and is taken unchanged. Static members have version 0, and each
//! server has its own list, often with a wildcard address in its own line. Those lists are merged.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::membership::{Membership, ServerSpec, is_wildcard};

use super::standing::Identity;
use crate::hosts::{is_local_to, same_host};

/// The server that is to run with a config.
#[derive(Debug, Clone, Copy)]
pub struct Joiner<'a> {
    /// The server's id.
    pub sid: Sid,
    /// The hosts that denote this server: the advertised one, and the one in its current config.
    pub hosts: [&'a str; 2],
    /// `multiAddress.enabled`.
    pub multi_address: bool,
}

/// The membership according to one seed.
#[derive(Debug, Clone)]
pub struct SeedView {
    /// The host at which the seed was asked.
    pub host: String,
    /// The seed's committed config.
    pub config: Membership,
    /// Whether the seed serves clients.
    pub serves: bool,
    /// Empty unless the seed belongs to a site.
    pub identity: Identity,
    /// The host that the seed's registry lists for the id of the joining server.
    pub owner: Option<String>,
}

impl Joiner<'_> {
    /// Checks that the server can start with `config`, and would not take over the id of another server.
    ///
    /// # Errors
    /// Fails with the cause and the remedy.
    pub fn check(&self, config: &Membership) -> Result<(), String> {
        if config.voters().next().is_none() {
            return Err("the config has no voter".into());
        }
        config.check_ids().map_err(|e| e.to_string())?;
        if let Some(sid) = config
            .first_multi_address_server()
            .filter(|_| !self.multi_address)
        {
            return Err(format!(
                "server {sid} has several addresses; set multiAddress.enabled=true"
            ));
        }
        let own = config.servers.get(&self.sid);
        own.map_or(Ok(()), |line| self.check_owner(&line.host))
    }

    /// Checks that `host`, to which the ensemble assigns this server's id, is this server.
    fn check_owner(&self, host: &str) -> Result<(), String> {
        if self.hosts.iter().any(|own| same_host(own, host)) {
            return Ok(());
        }
        let sid = self.sid;
        Err(format!(
            "the id {sid} belongs to the server on {host}; give this site ids that no other server has"
        ))
    }

    /// Chooses the membership from the seeds that answered. Returns it with the index of the seed whose registry applies.
    ///
    /// # Errors
    /// Fails with the cause and the remedy if the seeds disagree, or if this server cannot follow them.
    pub fn choose(&self, views: &[SeedView]) -> Result<(Membership, Option<usize>), String> {
        // A seed that does not serve may have the config of an abandoned forced recovery.
        let newest = views
            .iter()
            .max_by_key(|view| (view.serves, view.config.version));
        let newest = newest.ok_or("no seed has reported the members")?;
        let is_foreign =
            |view: &SeedView| views.iter().any(|v| v.identity.is_foreign(&view.identity));
        if views.iter().any(is_foreign) {
            return Err(
                "the seeds belong to different ensembles; list only the servers of one".into(),
            );
        }
        let version = newest.config.version;
        let agrees = |view: &SeedView| match version {
            0 => view.config.voters().eq(newest.config.voters()),
            _ => view.config.version < version || view.config.same_members(&newest.config),
        };
        if let Some(other) = views
            .iter()
            .find(|view| view.serves == newest.serves && !agrees(view))
        {
            return Err(format!(
                "the seeds {} and {} have different members; list only the servers of one ensemble, and give them the \
                 same server lines",
                other.host, newest.host
            ));
        }
        let config = match version {
            0 => merge(&newest.config, views),
            _ => newest.config.clone(),
        };
        check_addressable(&config)?;
        self.check(&config)?;
        let registries = (0..)
            .zip(views)
            .filter(|(_, view)| view.identity.registry.id.is_some());
        let source = registries.max_by_key(|(_, view)| (view.serves, view.config.version));
        let owner = source.and_then(|(_, view)| view.owner.as_deref());
        owner.map_or(Ok(()), |host| self.check_owner(host))?;
        Ok((config, source.map(|(index, _)| index)))
    }
}

/// Checks that a site can name and reach each member.
fn check_addressable(config: &Membership) -> Result<(), String> {
    for (sid, line) in &config.servers {
        if u8::try_from(sid.0).is_err() {
            return Err(format!(
                "server {sid} has an id above 255; give it a lower one"
            ));
        }
        if is_wildcard(&line.host) {
            return Err(format!(
                "the committed config has the address {} for server {sid}; replace it with the server's name in a \
                 reconfiguration",
                line.host
            ));
        }
    }
    Ok(())
}

/// Merges static member lists that have the same voters, and takes the groups from `base`.
///
/// If the lists differ in a member's host, the most frequent one wins, and then one that is also the host of a seed. A
/// wildcard or loopback address stands for the seed that reported it, and is used only if no list has another.
fn merge(base: &Membership, views: &[SeedView]) -> Membership {
    let sids: BTreeSet<Sid> = views
        .iter()
        .flat_map(|v| v.config.servers.keys().copied())
        .collect();
    let best_line = |sid: Sid| {
        let lines = || {
            views
                .iter()
                .filter_map(|v| Some((v, v.config.servers.get(&sid)?)))
        };
        let (view, line) = lines().min_by_key(|(view, line)| {
            let count = lines()
                .filter(|(_, other)| same_host(&other.host, &line.host))
                .count();
            let is_seed = views.iter().any(|seed| same_host(&seed.host, &line.host));
            (
                is_local_to(&line.host, &view.host),
                Reverse((count, is_seed)),
            )
        })?;
        let host = match is_local_to(&line.host, &view.host) {
            true => view.host.clone(),
            false => line.host.clone(),
        };
        Some((
            sid,
            ServerSpec {
                host,
                ..line.clone()
            },
        ))
    };
    Membership {
        servers: sids.into_iter().filter_map(best_line).collect(),
        ..base.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::standing::tests::standing;

    const JOINER: Joiner<'static> = Joiner {
        sid: Sid(9),
        hosts: ["own", "own"],
        multi_address: false,
    };

    /// Builds a view from `seed version id=host id=host ..`.
    fn view(text: &str) -> SeedView {
        let mut words = text.split(' ');
        let (host, version) = (words.next().unwrap(), words.next().unwrap());
        let lines: String = words.map(|word| format!("server.{word}:1:2\n")).collect();
        SeedView {
            host: host.into(),
            config: Membership::parse(&format!("{lines}version={version}")).unwrap(),
            serves: true,
            identity: Identity::default(),
            owner: None,
        }
    }

    fn choose(views: &[&str]) -> Result<String, String> {
        let views: Vec<SeedView> = views.iter().copied().map(view).collect();
        let (config, _) = JOINER.choose(&views)?;
        let hosts: Vec<&str> = config
            .servers
            .values()
            .map(|line| line.host.as_str())
            .collect();
        Ok(hosts.join(" "))
    }

    #[test]
    fn joining_server_takes_the_newest_seed_config_and_merges_unversioned_member_lists() {
        let cases: [(&[&str], &str); 8] = [
            (&["a 5 1=a", "b 7 1=a 2=b", "c 0 3=c"], "a b"),
            (&["a 0 1=0.0.0.0 2=b"], "a b"),
            (&["a 0 1=localhost 2=b"], "a b"),
            (&["127.0.0.1 0 1=127.0.0.2"], "127.0.0.2"),
            (&["lb 0 1=0.0.0.0 2=b", "b 0 1=a 2=0.0.0.0"], "a b"),
            (&["a 0 1=x 2=b", "b 0 1=y 2=b", "c 0 1=y 2=b"], "y b"),
            (&["a 0 1=10.0.0.1 2=b", "b 0 1=a 2=b"], "a b"),
            (&["a 5 1=a 9=OWN."], "a OWN."),
        ];
        for (views, expected) in cases {
            assert_eq!(choose(views).as_deref(), Ok(expected), "{views:?}");
        }
    }

    #[test]
    fn join_fails_on_id_conflicts_unusable_addresses_or_disagreeing_seeds() {
        let cases: [(&[&str], &str); 8] = [
            (&[], "no seed"),
            (
                &["a 5 1=a 9=other"],
                "the id 9 belongs to the server on other",
            ),
            (
                &["a 0 1=b 9=0.0.0.0"],
                "the id 9 belongs to the server on a",
            ),
            (&["a 0 1=a 256=b"], "server 256 has an id above 255"),
            (&["a 5 1=0.0.0.0 2=b"], "0.0.0.0 for server 1"),
            (&["a 0 1=a 2=b", "c 0 1=a 3=c"], "different members"),
            (&["a 5 1=a", "b 5 1=b"], "different members"),
            (&["a 5 1=a:3:4|b"], "multiAddress.enabled"),
        ];
        for (views, expected) in cases {
            let why = choose(views).unwrap_err();
            assert!(why.contains(expected), "{views:?}: {why}");
        }
    }

    #[test]
    fn joining_server_prefers_a_serving_seeds_config_to_a_newer_one_of_a_non_serving_seed() {
        let abandoned = SeedView {
            serves: false,
            ..view("b 1000100000000 2=b")
        };
        let (config, _) = JOINER.choose(&[view("a 5 1=a"), abandoned]).unwrap();
        assert_eq!(config.version, 5);
    }

    #[test]
    fn join_fails_if_seed_servers_report_different_confirmed_ensemble_ids() {
        let seed = |text| SeedView {
            identity: standing(text).identity,
            ..view("a 5 1=a")
        };
        JOINER.choose(&["final=a", "open=b"].map(seed)).unwrap();
        let why = JOINER
            .choose(&["final=a", "final=b"].map(seed))
            .unwrap_err();
        assert!(why.contains("different ensembles"), "{why}");
    }

    #[test]
    fn join_fails_if_seeds_have_different_cluster_registries_or_assign_the_id_to_another_host() {
        let registered = |id: &str, host: &str| SeedView {
            identity: standing(&format!("registry={id}")).identity,
            owner: Some(host.into()),
            ..view("a 5 1=a")
        };
        let views = [registered("l", "own"), view("b 5 1=a")];
        assert_eq!(JOINER.choose(&views).unwrap().1, Some(0));
        let why = JOINER.choose(&[registered("l", "other")]).unwrap_err();
        assert!(why.contains("belongs to the server on other"), "{why}");
        let why = JOINER
            .choose(&[registered("l", "own"), registered("m", "own")])
            .unwrap_err();
        assert!(why.contains("different ensembles"), "{why}");
    }
}
