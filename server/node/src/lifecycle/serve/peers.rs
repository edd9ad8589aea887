//! Sets up the server-to-server ports: election, quorum and observer master.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tracing::info;
use zk_wire::membership::{HostPort, ServerSpec};

use super::ServeError;
use crate::config::{BindAddress, Mode, Settings, bind};
use crate::context::ServerContext;
use crate::driver::router::PeerPorts;
use crate::lifecycle::memory::MemoryBudgets;
use crate::lifecycle::shutdown::{self, exit_code};
use crate::net::connect;
use crate::net::connection_limiter::ConnectionLimiter;
use crate::net::election_port::{self, ElectionPort, ElectionSettings};
use crate::net::members;
use crate::net::messages::PeerMessage;
use crate::net::peer_auth::PeerAuth;
use crate::net::quorum_port::{self, LeaderPort, LeaderSide, LearnerSide};
use crate::net::tls::{Listener, PeerSecurity};
use crate::observability::metrics::Limit;

/// Loads the TLS keys for server-to-server connections, if quorum TLS is configured.
pub(super) fn open_tls(context: &Arc<ServerContext>) -> Result<PeerSecurity, ServeError> {
    let settings = &context.settings;
    let (Some(tls), Mode::Ensemble { .. }) = (&settings.peer_tls, &settings.mode) else {
        return Ok(PeerSecurity::default());
    };
    let contexts = super::tls_keys::open_tls(context, &tls.tls, Listener::Quorum)?;
    let (subject, ends) = contexts.own_certificate();
    info!("TLS between servers: this server uses the certificate {subject}, valid until {ends}");
    let own_line = members::at_start(settings).and_then(|(sid, configs)| {
        configs
            .committed
            .servers
            .get(&sid)
            .or(settings.joining.as_ref())
            .cloned()
    });
    let places = own_line.iter().flat_map(ServerSpec::election_addresses);
    // Skip wildcard addresses in this server's own line: no peer dials them, so the certificate need not cover them.
    let hosts = places.filter(|place| !matches!(bind(&place.host, 0), BindAddress::All(_)));
    let hosts = hosts
        .map(|place| quorate_dns::certificate_name(&place.host).to_owned())
        .collect();
    let security = PeerSecurity::new(contexts, tls.clone(), hosts, context.peer_failures.clone());
    tokio::spawn(security.clone().check_own_certificate());
    Ok(security)
}

/// Builds the server-to-server ports of an ensemble member. Returns `None` for a standalone server.
pub(super) fn ports(
    context: &Arc<ServerContext>,
    runtime: &Handle,
    security: PeerSecurity,
    to_core: &mpsc::Sender<PeerMessage>,
) -> Option<PeerPorts> {
    let settings = &context.settings;
    let (sid, configs) = members::at_start(settings)?;
    let door =
        |name| ConnectionLimiter::new(name, Limit::PeerConnections, context.metrics.limits.clone());
    // A joining member is not in any config yet, so its own `server.N` line comes from the settings.
    let joining = settings.joining.as_ref();
    let auth = PeerAuth::new(context.clone());
    let election = ElectionSettings {
        sid,
        addresses: members::election_addresses(sid, &configs, joining),
        connect_timeout: settings.election_connect_timeout,
        handshake_timeout: settings.election_handshake_timeout,
        reachability_timeout: settings.multi_address.reachability_timeout,
        security: security.clone(),
        auth: auth.clone(),
        limiter: door("election port"),
    };
    let field_len_max = quorum_port::field_len_max(settings.limits.jute_maxbuffer);
    let link_bytes = MemoryBudgets::for_process(&settings.limits.memory).link_bytes;
    let queue_bytes_max = usize::try_from(link_bytes).unwrap_or(usize::MAX);
    let listen_all = settings.quorum_listen_all;
    let line = configs.committed.servers.get(&sid).or(joining)?.clone();
    let own = |places: &[HostPort]| members::bind_addresses(places, listen_all);
    let silence_max = settings.multi_address.reachability_timeout;
    let port = |name, bind_pause, places: &[HostPort]| LeaderPort {
        name,
        bind_pause,
        bind: own(places),
        field_len_max,
        queue_bytes_max,
        security: security.clone(),
        auth: auth.clone(),
        limiter: door(name),
        closing: context.metrics.link_closing.clone(),
        to_core: to_core.clone(),
    };
    let leader = port(
        "quorum port",
        quorum_port::QUORUM_BIND_PAUSE,
        &line.quorum_addresses(),
    );
    let leader = LeaderSide::new(runtime.clone(), leader);
    let master = settings.observer_master_port.map(|number| {
        let master = port(
            "observerMasterPort",
            quorum_port::OBSERVER_BIND_PAUSE,
            &line.addresses_with_port(number),
        );
        (number, leader.sibling(master))
    });
    Some(PeerPorts {
        sid,
        listen_all,
        election_bind: watch::Sender::new(Some(own(&line.election_addresses()))),
        client_bind: watch::Sender::new(settings.client.clone()),
        client_port_address: settings.client_port_address.clone(),
        election: ElectionPort::new(runtime.clone(), election, to_core.clone()),
        leader,
        master,
        learner: LearnerSide {
            runtime: runtime.clone(),
            retry_delay: settings.leader_connect_delay,
            attempt_timeout: silence_max.unwrap_or(connect::ATTEMPT_TIMEOUT),
            field_len_max: quorum_port::leader_field_len_max(settings.limits.jute_maxbuffer),
            queue_bytes_max,
            security,
            auth,
            closing: context.metrics.link_closing.clone(),
            to_core: to_core.clone(),
        },
        configs,
    })
}

/// Spawns the election listener, which rebinds whenever the membership changes its address. A bind failure terminates
/// the process.
pub(super) fn open_election_port(settings: &Settings, ports: &PeerPorts) {
    // During a migration, keep the port closed until this server has the vote: peers treat any listener at this address
    // as the voter.
    if settings.migration.as_ref().is_some_and(|m| !m.votes) {
        return;
    }
    let (election, mut at) = (ports.election.clone(), ports.election_bind.subscribe());
    let attempts = settings.election_bind_attempts;
    tokio::spawn(async move {
        loop {
            let Some(bind) = at.borrow_and_update().clone() else {
                return;
            };
            tokio::select! {
                ended = election_port::run(election.clone(), bind, attempts) => {
                    if let Err(e) = ended {
                        let why =
                            format!("{e}; check quorumListenOnAllIPs and electionPortBindRetry");
                        shutdown::fatal(exit_code::ELECTION_PORT, &why);
                    }
                    return;
                }
                changed = at.changed() => if changed.is_err() {
                    return;
                }
            }
        }
    });
}
