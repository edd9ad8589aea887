//! Finds the servers that get data from the running server's ensemble although it does not list them.
//!
//! Every server keeps an election connection to each voter, and the one with the larger id dials it. So a voter has accepted at
//! most one connection for each member with a larger id.

use quorate_settings::{Mode, Settings, established_connections};

use super::Report;
use super::running::collides;
use crate::net::members::bind_addresses;

impl Report {
    pub(super) fn check_unlisted_servers(&mut self, settings: &Settings) {
        let Mode::Ensemble { sid, membership } = &settings.mode else {
            return;
        };
        let Some(own) = (membership.servers.get(sid)).filter(|_| !settings.admits_unlisted) else {
            return;
        };
        let binds = bind_addresses(&own.election_addresses(), settings.quorum_listen_all);
        let sources: Vec<String> = (established_connections().iter())
            .filter(|socket| binds.iter().any(|bind| collides(bind, &socket.local)))
            .map(|socket| socket.remote.ip().to_string())
            .collect();
        if sources.len()
            <= membership
                .servers
                .keys()
                .filter(|other| *other > sid)
                .count()
        {
            return;
        }
        let found = format!(
            "the election port has connections from {}, which include a server that the ensemble does not list. Unless it \
             has a login or a certificate that only servers have, Quorate gives it no data. List it, or set \
             quorate.admitUnlistedServers=true",
            sources.join(", ")
        );
        let may_be_proven = settings.peer_tls.is_some()
            || settings.runtime.peer_auth.is_some()
            || settings.site.is_some();
        match may_be_proven {
            true => self.unchecked.push(found),
            false => self.block(found),
        }
    }
}
