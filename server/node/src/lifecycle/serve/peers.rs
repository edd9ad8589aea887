//! Sets up the server-to-server ports: election, quorum and observer master.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_observability::metrics::Limit;
use quorate_observability::peer_failures::{Direction, PeerFailures};
use quorate_process::memory::MemoryBudgets;
use quorate_process::shutdown::{self, exit_code};
use quorate_settings::{BindAddress, Settings, bind};
use quorate_tls::{HandshakeFailures, PeerSecurity};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tracing::info;
use zk_core::Configs;
use zk_wire::Sid;
use zk_wire::membership::{HostPort, ServerSpec};

use super::ServeError;
use super::tls_keys::{self, Listener};
use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::driver::PeerPorts;
use crate::lifecycle::peer_config::ensemble_id;
use crate::net::connect;
use crate::net::connection_limiter::ConnectionLimiter;
use crate::net::election_port::{self, ElectionPort, ElectionSettings};
use crate::net::members;
use crate::net::messages::PeerMessage;
use crate::net::peer_auth::PeerAuth;
use crate::net::quorum_port::{self, LeaderPort, LeaderSide, LearnerSide};

/// Loads the TLS keys for server-to-server connections, if quorum TLS is configured.
fn open_tls(
    context: &ServerContext,
    own_line: Option<&ServerSpec>,
    failures: &Arc<PeerFailures>,
) -> Result<PeerSecurity, ServeError> {
    let Some(tls) = &context.settings.peer_tls else {
        return Ok(PeerSecurity::default());
    };
    let contexts = tls_keys::open_tls(context, &tls.tls, Listener::Quorum)?;
    let (subject, ends) = contexts.own_certificate();
    info!("TLS between servers: this server uses the certificate {subject}, valid until {ends}");
    let addresses = own_line
        .into_iter()
        .flat_map(ServerSpec::election_addresses);
    // Skip wildcard addresses in this server's own line: no peer dials them, so the certificate need not cover them.
    let hosts = addresses.filter(|address| !matches!(bind(&address.host, 0), BindAddress::All(_)));
    let hosts = hosts
        .map(|address| zk_dns::certificate_name(&address.host).to_owned())
        .collect();
    let timeout = connect::handshake_timeout(&context.settings);
    let failures = Box::new(TlsFailures(failures.clone()));
    let security = PeerSecurity::new(contexts, tls.clone(), hosts, failures, timeout);
    tokio::spawn(security.clone().check_own_certificate());
    Ok(security)
}

/// Builds the server-to-server ports of an ensemble member, and opens its election port. Returns `None` for a
/// standalone server.
pub(super) fn open(
    context: &Arc<ServerContext>,
    core: &Arc<CoreHandle>,
    failures: &Arc<PeerFailures>,
    runtime: Handle,
    to_core: &mpsc::Sender<PeerMessage>,
) -> Result<Option<PeerPorts>, ServeError> {
    let settings = &context.settings;
    let Some((sid, configs)) = members::at_start(settings) else {
        return Ok(None);
    };
    // A joining member is not in any config yet, so its own `server.N` line comes from the settings.
    let line = configs
        .committed
        .servers
        .get(&sid)
        .or(settings.joining.as_ref());
    let factory = PortFactory {
        context,
        runtime,
        security: open_tls(context, line, failures)?,
        auth: PeerAuth::new(context.clone(), core.clone(), failures.clone()),
        failures,
        to_core,
    };
    let Some(line) = line else { return Ok(None) };
    let quorum = factory.leader_port(
        "quorum port",
        quorum_port::QUORUM_BIND_PAUSE,
        &line.quorum_addresses(),
    );
    let leader = LeaderSide::new(factory.runtime.clone(), quorum);
    let master = settings.observer_master_port.map(|number| {
        let (pause, addresses) = (
            quorum_port::OBSERVER_BIND_PAUSE,
            line.addresses_with_port(number),
        );
        let port = factory.leader_port("observerMasterPort", pause, &addresses);
        (number, leader.sibling(port))
    });
    // A server that lists itself with a wildcard host keeps its listeners when a config gives it its real one.
    let listen_all = settings.quorum_listen_all || line.has_wildcard_host();
    let election_bind = members::bind_addresses(&line.election_addresses(), listen_all);
    let ports = PeerPorts {
        sid,
        listen_all,
        election_bind: watch::Sender::new(Some(election_bind)),
        client_bind: watch::Sender::new(settings.client.clone()),
        client_port_address: settings.client_port_address.clone(),
        election: factory.election_port(sid, &configs),
        leader,
        master,
        learner: factory.learner_side(),
        configs,
    };
    open_election_port(settings, &ports);
    Ok(Some(ports))
}

/// The parts that all server-to-server ports share.
struct PortFactory<'a> {
    context: &'a ServerContext,
    runtime: Handle,
    security: PeerSecurity,
    auth: PeerAuth,
    failures: &'a Arc<PeerFailures>,
    to_core: &'a mpsc::Sender<PeerMessage>,
}

impl PortFactory<'_> {
    fn limiter(&self, port: &'static str) -> Arc<ConnectionLimiter> {
        let reached = self.context.metrics.limits.clone();
        ConnectionLimiter::new(port, Limit::PeerConnections, reached)
    }

    fn queue_bytes_max(&self) -> usize {
        let budgets = MemoryBudgets::for_process(&self.context.settings.limits.memory);
        usize::try_from(budgets.link_bytes).unwrap_or(usize::MAX)
    }

    fn election_port(&self, sid: Sid, configs: &Configs) -> Arc<ElectionPort> {
        let settings = &self.context.settings;
        let election = ElectionSettings {
            sid,
            ensemble_id: ensemble_id(settings),
            failures: self.failures.clone(),
            process: zk_core::io::probe_answer(self.context.clock.seed()),
            addresses: members::election_addresses(sid, configs, settings.joining.as_ref()),
            connect_timeout: settings.election_connect_timeout,
            handshake_timeout: settings.election_handshake_timeout,
            reachability_timeout: settings.multi_address.reachability_timeout,
            security: self.security.clone(),
            auth: self.auth.clone(),
            limiter: self.limiter("election port"),
        };
        ElectionPort::new(self.runtime.clone(), election, self.to_core.clone())
    }

    fn leader_port(
        &self,
        name: &'static str,
        bind_pause: Duration,
        addresses: &[HostPort],
    ) -> LeaderPort {
        let settings = &self.context.settings;
        LeaderPort {
            name,
            bind_pause,
            first_packet_timeout: connect::handshake_timeout(settings),
            bind: members::bind_addresses(addresses, settings.quorum_listen_all),
            field_len_max: quorum_port::field_len_max(settings.limits.jute_maxbuffer),
            queue_bytes_max: self.queue_bytes_max(),
            security: self.security.clone(),
            auth: self.auth.clone(),
            limiter: self.limiter(name),
            closing: self.context.metrics.link_closing.clone(),
            to_core: self.to_core.clone(),
        }
    }

    fn learner_side(self) -> LearnerSide {
        let settings = &self.context.settings;
        let reachability_timeout = settings.multi_address.reachability_timeout;
        LearnerSide {
            retry_delay: settings.leader_connect_delay,
            attempt_timeout: reachability_timeout.unwrap_or(settings.election_connect_timeout),
            field_len_max: quorum_port::leader_field_len_max(settings.limits.jute_maxbuffer),
            queue_bytes_max: self.queue_bytes_max(),
            runtime: self.runtime,
            security: self.security,
            auth: self.auth,
            closing: self.context.metrics.link_closing.clone(),
            to_core: self.to_core.clone(),
        }
    }
}

/// Spawns the election listener, which rebinds whenever the membership changes its address. A bind failure terminates
/// the process.
fn open_election_port(settings: &Settings, ports: &PeerPorts) {
    // During a migration, keep the election port closed until this server has taken over the old server's vote. Peers
    // treat any listener at this address as that voter.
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
                            format!("{e}; check that the current members list an address of this machine, or else \
                             quorumListenOnAllIPs and electionPortBindRetry");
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

/// Passes failed TLS handshakes to the log and the status page.
#[derive(Debug)]
struct TlsFailures(Arc<PeerFailures>);

impl HandshakeFailures for TlsFailures {
    fn outgoing(&self, host: &str, why: &str) {
        self.0.record(Direction::To(host), why);
    }

    fn incoming(&self, address: IpAddr, why: &str) {
        self.0.record(Direction::From(address), why);
    }
}
