//! Decides which servers to ask, and at which ports. Only members, registered servers and seeds are ever asked.

use std::collections::{BTreeMap, BTreeSet};

use quorate_admin::ADMIN_PORT;
use quorate_settings::{CLIENT_PORT, Seed};
use zk_core::Configs;
use zk_core::hosts::{is_local_to, same_host};
use zk_wire::Sid;
use zk_wire::membership::{HostPort, ServerSpec};

use super::address::host_port;
use super::known::RegisteredServer;

/// Once a registry exists, servers that are not in it are asked only in one of this many rounds. Most are Apache's.
const UNREGISTERED_ROUNDS: u64 = 15;

/// A server to ask.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    /// The server's id; `None` for a seed that matches no member or registered server.
    pub(super) sid: Option<Sid>,
    /// The server's host and admin port.
    pub(super) admin: HostPort,
    pub(super) registration: Registration,
    /// The server's line, if it is a member.
    pub(super) line: Option<ServerSpec>,
}

/// Whether the registry lists a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Registration {
    /// The server belongs to the site with this name, and only its signed answers count.
    Site(String),
    /// The server may be any ZooKeeper server, with its client port at this address.
    Unregistered(HostPort),
}

impl Target {
    pub(super) fn from_seed(seed: &Seed) -> Self {
        Self {
            sid: None,
            admin: host_port(&seed.client.host, seed.admin_port),
            registration: Registration::Unregistered(seed.client.clone()),
            line: None,
        }
    }

    pub(super) fn site(&self) -> Option<&str> {
        match &self.registration {
            Registration::Site(site) => Some(site),
            Registration::Unregistered(_) => None,
        }
    }

    /// Whether configs are compared with this server in the given round.
    pub(super) fn is_due(&self, round: u64, has_registry: bool) -> bool {
        self.site().is_some() || !has_registry || round.is_multiple_of(UNREGISTERED_ROUNDS)
    }
}

/// Lists the members, then the other registered servers, then the other seeds. Leaves out the server `own`.
pub(super) fn select(
    own: Sid,
    configs: &Configs,
    registered: &[RegisteredServer],
    seeds: &[Seed],
    admin_ports: &BTreeMap<Sid, u16>,
) -> Vec<Target> {
    let admin = |sid, host| host_port(host, admin_ports.get(&sid).copied().unwrap_or(ADMIN_PORT));
    let proposed = configs.proposed.iter().flat_map(|config| &config.servers);
    let members: BTreeMap<_, _> = proposed.chain(&configs.committed.servers).collect();
    let mut targets = Vec::new();
    for (sid, line) in members {
        targets.push(Target {
            sid: Some(*sid),
            admin: admin(*sid, &line.host),
            registration: Registration::Unregistered(client_address(line, seeds)),
            line: Some(line.clone()),
        });
    }
    for server in registered {
        let sid = Sid(server.id.into());
        let registration = Registration::Site(server.site.clone());
        let is_it = |t: &&mut Target| t.sid == Some(sid) && same_host(&t.admin.host, &server.host);
        match targets.iter_mut().find(is_it) {
            Some(member) => member.registration = registration,
            None => targets.push(Target {
                sid: Some(sid),
                admin: admin(sid, &server.host),
                registration,
                line: None,
            }),
        }
    }
    for seed in seeds.iter().map(Target::from_seed) {
        let is_it = |known: &Target| {
            same_host(&known.admin.host, &seed.admin.host)
                && known.admin.port == seed.admin.port
                && (known.site().is_some() || known.registration == seed.registration)
        };
        if !targets.iter().any(is_it) {
            targets.push(seed);
        }
    }
    targets.retain(|target| target.sid != Some(own));
    targets
}

/// Returns a member's client address. If its line has none, the port is that of its seed, or else of the first seed.
fn client_address(line: &ServerSpec, seeds: &[Seed]) -> HostPort {
    match &line.client {
        Some(client) if is_local_to(&client.host, &line.host) => host_port(&line.host, client.port),
        Some(client) => client.clone(),
        None => {
            let own = seeds
                .iter()
                .find(|seed| same_host(&seed.client.host, &line.host));
            let port = own
                .or(seeds.first())
                .map_or(CLIENT_PORT, |seed| seed.client.port);
            host_port(&line.host, port)
        }
    }
}

/// Returns the servers to ask again before the first election: those of the other sites from which no server answered.
/// `asked` has each target with whether it answered.
pub(super) fn to_retry(asked: Vec<(Target, bool)>, own_site: Option<&str>) -> Vec<Target> {
    let answered = asked.iter().filter(|(_, answered)| *answered);
    let heard = answered.filter_map(|(target, _)| target.site());
    let heard: BTreeSet<String> = heard.chain(own_site).map(str::to_owned).collect();
    let targets = asked.into_iter().map(|(target, _)| target);
    targets
        .filter(|target| target.site().is_some_and(|site| !heard.contains(site)))
        .collect()
}

#[cfg(test)]
mod tests {
    use zk_wire::membership::Membership;

    use super::*;

    /// Selects the targets of server 9, given the registered servers as `(site, id, host)`.
    fn targets(members: &str, registered: &[(&str, u8, &str)], seeds: &[&str]) -> Vec<Target> {
        let configs = Configs {
            committed: Membership::parse(members).unwrap(),
            proposed: None,
        };
        let server = |(site, id, host): &(&str, u8, &str)| RegisteredServer {
            site: (*site).into(),
            id: *id,
            host: (*host).into(),
        };
        let registered: Vec<_> = registered.iter().map(server).collect();
        let seeds: Vec<_> = seeds
            .iter()
            .map(|seed| Seed::parse(seed).unwrap())
            .collect();
        select(
            Sid(9),
            &configs,
            &registered,
            &seeds,
            &[(Sid(3), 81)].into(),
        )
    }

    fn describe(targets: &[Target]) -> String {
        let describe = |target: &Target| {
            let sid = target.sid.map_or("?".into(), |sid| sid.to_string());
            match &target.registration {
                Registration::Site(site) => format!("{sid} {} {site}", target.admin),
                Registration::Unregistered(client) => format!("{sid} {} {client}", target.admin),
            }
        };
        targets.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn member_query_address_uses_client_port_from_server_line_or_else_from_seed_list() {
        let cases: [(&str, &[&str], &str); 7] = [
            ("server.1=a:1:2;7", &[], "1 a:8080 a:7"),
            ("server.1=a:1:2;front:7", &[], "1 a:8080 front:7"),
            ("server.1=a:1:2;127.0.0.1:7", &[], "1 a:8080 a:7"),
            ("server.3=a:1:2", &[], "3 a:81 a:2181"),
            (
                "server.1=a:1:2",
                &["b:5", "a:7"],
                "1 a:8080 a:7, ? b:8080 b:5",
            ),
            ("server.1=a:1:2", &["b:5"], "1 a:8080 a:5, ? b:8080 b:5"),
            ("server.9=own:1:2", &["own"], ""),
        ];
        for (members, seeds, expected) in cases {
            assert_eq!(
                describe(&targets(members, &[], seeds)),
                expected,
                "{members} {seeds:?}"
            );
        }
    }

    #[test]
    fn registry_entry_is_merged_with_ensemble_member_only_if_id_and_host_match() {
        let registered = [("s", 1, "a"), ("s", 2, "x"), ("s", 4, "d"), ("t", 9, "own")];
        let selected = targets("server.1=a:1:2\nserver.2=b:1:2", &registered, &["d", "own"]);
        assert_eq!(
            describe(&selected),
            "1 a:8080 s, 2 b:8080 b:2181, 2 x:8080 s, 4 d:8080 s"
        );
        let due = |round, has_registry| {
            selected
                .iter()
                .filter(|target| target.is_due(round, has_registry))
                .count()
        };
        assert_eq!([due(0, true), due(1, true), due(1, false)], [4, 3, 4]);
    }

    #[test]
    fn query_is_retried_only_for_servers_of_remote_sites_where_no_server_answered() {
        let registered = [
            ("own", 1, "a"),
            ("up", 2, "b"),
            ("up", 4, "c"),
            ("down", 5, "d"),
        ];
        let selected = targets("server.7=apache:1:2", &registered, &[]);
        let answered = |target: Target| {
            let answered = target.sid == Some(Sid(2));
            (target, answered)
        };
        let again = to_retry(selected.into_iter().map(answered).collect(), Some("own"));
        assert_eq!(describe(&again), "5 d:8080 down");
    }
}
