//! The periodic work of a server in a site: it exchanges statements, and restarts if the core asks for another config.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::join_all;
use quorate_observability::repeated::RateLimitedLog;
use quorate_settings::PodIdentity;
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tracing::{debug, info, warn};
use zk_core::site::SiteInput;
use zk_core::{Blocker, Input, Peer};

use super::exchange::CallFailure;
use super::known::KnownServers;
use super::message::Question;
use super::statement::ServerState;
use super::targets::{Target, to_retry};
use super::{MembershipChange, ROUND_MS, Site, lock};
use crate::core_handle::NewerConfig;
use crate::net::election_port::ElectionPort;

/// Time for which the first round is repeated quickly. After it, the core waits only for the sites that must answer.
const FIRST_ROUND_MAX: Duration = Duration::from_millis(ROUND_MS * 3 / 2);

/// Delay before a site that gave no answer is asked again in the first round. A new pod's network may be incomplete.
const FIRST_ROUND_PAUSE: Duration = Duration::from_millis(250);

/// Time that a busy core has to return the registry and accept a caller's statement, which the next round repeats.
const SUBMIT_TIMEOUT: Duration = Duration::from_millis(800);

static FAILURES: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("comparisons with other sites failed"));

impl Site {
    /// Tells the core `peer`, which has not started, which sites must answer, and spawns the tasks of the site.
    pub fn start(
        self: &Arc<Self>,
        peer: &mut Peer,
        election: Arc<ElectionPort>,
        pod: Option<PodIdentity>,
    ) {
        if let Err(why) = self.remember_registry(peer.database().site_registry()) {
            warn!("{why}");
        }
        let known = lock(&self.known).clone();
        peer.await_sites(
            known.sites(),
            &known.rejoined,
            self.settings.requires_contact,
        );
        self.election.get_or_init(|| election);
        tokio::spawn(self.clone().adopt_newer_configs());
        tokio::spawn(self.clone().ask_all_sites());
        tokio::spawn(self.clone().run(pod));
    }

    /// Runs the first round, which asks until a server of each other site has answered.
    async fn ask_all_sites(self: Arc<Self>) {
        if self.configs().committed.servers.is_empty() {
            return;
        }
        let own_site = (lock(&self.known).servers.iter())
            .find_map(|server| (i64::from(server.id) == self.sid.0).then(|| server.site.clone()));
        let mut due = self.targets();
        let ask = async {
            loop {
                due = to_retry(self.ask_each(due).await, own_site.as_deref());
                if due.is_empty() {
                    return self.submit(SiteInput::AllAnswered).await;
                }
                sleep(FIRST_ROUND_PAUSE).await;
            }
        };
        if timeout(FIRST_ROUND_MAX, ask).await.is_err() {
            warn!("not all sites have answered; a forced recovery in one of them would be unknown");
        }
    }

    async fn run(self: Arc<Self>, pod: Option<PodIdentity>) {
        let mut ticks = interval(Duration::from_millis(ROUND_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut saved = KnownServers::default();
        for round in 0.. {
            ticks.tick().await;
            if self.configs().committed.servers.is_empty() {
                let problems = self.try_to_join(pod.clone()).await;
                self.report_join_problems(problems);
                continue;
            }
            self.report_join_problems(Vec::new());
            // A survey reports a registry that cannot be used.
            tokio::join!(self.port.core.refresh(), self.read_registry());
            let known = lock(&self.known).clone();
            let mut due = self.targets();
            due.retain(|target| target.is_due(round, known.lineage.is_some()));
            self.ask_each(due).await;
            if known != saved {
                match self.save(known.clone()).await {
                    Ok(()) => saved = known,
                    Err(why) => FAILURES.warn(None, why),
                }
            }
        }
    }

    pub(super) async fn save(&self, known: KnownServers) -> Result<(), String> {
        let data_dir = self.port.context.settings.data_dir.clone();
        let saved = spawn_blocking(move || known.save(&data_dir)).await;
        let saved = saved.map_err(std::io::Error::other).and_then(|saved| saved);
        saved.map_err(|e| format!("cannot save the servers of the sites: {e}"))
    }

    /// Exchanges statements with `targets`. Returns each of them with whether it answered with a config.
    async fn ask_each(&self, targets: Vec<Target>) -> Vec<(Target, bool)> {
        join_all(targets.into_iter().map(|target| self.exchange(target))).await
    }

    async fn exchange(&self, target: Target) -> (Target, bool) {
        let statement = match self.call(&target.admin, Question::Config).await {
            Ok(reply) => Some((reply.from, true)),
            Err(CallFailure::NoSite(why)) => {
                debug!("{why}");
                None
            }
            Err(CallFailure::Refused(why, unsigned)) => {
                FAILURES.warn(None, why);
                // Only the server that the registry names at this address may speak without a signature.
                let sid = target.site().and(target.sid);
                let unsigned = unsigned.filter(|from| Some(from.standing.sid) == sid);
                if let (Some(sid), None) = (sid, &unsigned) {
                    self.submit(SiteInput::Unanswered(sid)).await;
                }
                unsigned.map(|from| (*from, false))
            }
        };
        let Some((from, is_signed)) = statement else {
            return (target, false);
        };
        self.submit_statement(&from, is_signed).await;
        (target, !from.standing.config.servers.is_empty())
    }

    /// Like [`Self::submit_statement`], but gives up in time to answer the caller.
    pub(super) async fn submit_statement_of_caller(&self, caller: &ServerState) {
        let submitted = timeout(SUBMIT_TIMEOUT, self.submit_statement(caller, true));
        if submitted.await.is_err() {
            FAILURES.warn(
                None,
                "this server is too busy to compare its history with the other sites",
            );
        }
    }

    /// Passes the statement of `other` to the core, unless the core has not started.
    async fn submit_statement(&self, other: &ServerState, is_signed: bool) {
        if self.election.get().is_none() {
            return;
        }
        if other.standing.config.version != self.configs().committed.version {
            self.read_registry().await;
        }
        if is_signed {
            let own = self.standing();
            lock(&self.known).rejoined.record(&own, &other.standing);
        }
        self.submit(SiteInput::Statement {
            host: other.line.host.clone(),
            other: Box::new(other.standing.clone()),
            is_signed,
            registry: self.registry_view(),
        })
        .await;
    }

    /// Waits for a busy core without a timeout: the core must not conclude a round from a part of its results.
    async fn submit(&self, input: SiteInput) {
        (self.port.core.queries)
            .send_input(Input::Site(input))
            .await;
    }

    /// Passes on a person's confirmation that no other site was promoted. Returns false, without an effect, unless this server
    /// waits for a silent site.
    pub async fn confirm_no_promotion(&self) -> bool {
        self.port.core.refresh().await;
        let blocker = self.port.core.published().status.blocker.clone();
        let waits = matches!(blocker, Some(Blocker::SilentSite { .. }));
        if waits {
            warn!(
                "continuing without an answer of all sites, because a person has confirmed that none was promoted"
            );
            self.submit(SiteInput::NoPromotion).await;
        }
        waits
    }

    async fn adopt_newer_configs(self: Arc<Self>) {
        let mut configs = self.port.core.newer_config.subscribe();
        while configs.changed().await.is_ok() {
            if let Some(newer) = configs.borrow_and_update().clone() {
                self.adopt(newer);
            }
        }
    }

    /// Requests a restart with the config that the core has chosen, if this server can run with it.
    fn adopt(
        &self,
        NewerConfig {
            from,
            config,
            is_forced,
        }: NewerConfig,
    ) {
        let (version, line) = (config.version, self.own_line(&self.configs().committed));
        let source = format!("config {version:x} of server {from}");
        let change = match self.joiner(&line).check(&config) {
            Ok(()) => MembershipChange::Adopt(config),
            // The abandoned history must not be served, even if this server cannot join the new one.
            Err(why) if is_forced => MembershipChange::Halt(why),
            Err(why) => {
                let problem = format!("server {} cannot adopt {source}: {why}", self.sid);
                FAILURES.warn(None, &problem);
                *lock(&self.refused_config) = Some((version, problem));
                return;
            }
        };
        match (self.request(change), is_forced) {
            (true, true) => warn!(
                "{source} comes from a forced recovery: restarting with it, and without a vote"
            ),
            (true, false) => info!("{source} is newer than this server's: restarting with it"),
            (false, _) => {}
        }
    }
}

#[cfg(test)]
mod tests;
