//! Finds the membership for a server that has none, in `zoo.cfg` or at the seeds.

use futures::future::join_all;
use quorate_settings::{PodIdentity, Seed, Settings};
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_core::site::{Identity, Joiner, SeedView};
use zk_wire::membership::ServerSpec;

use super::exchange::Contact;
use super::known::{KnownServers, RegisteredServer};
use super::targets::Target;
use super::{MembershipChange, Site, lock};

impl Site {
    pub(super) fn joiner<'a>(&'a self, current: &'a ServerSpec) -> Joiner<'a> {
        Joiner {
            sid: self.sid,
            hosts: [&self.settings.own.host, &current.host],
            multi_address: self.port.context.settings.multi_address.enabled,
        }
    }

    /// Looks for members in `zoo.cfg` and at the seeds, and requests a restart if it finds some. Returns the problems.
    pub(super) async fn try_to_join(&self, pod: Option<PodIdentity>) -> Vec<String> {
        let context = self.port.context.clone();
        let load = move || {
            let Settings { path, flags, .. } = &context.settings;
            Settings::load(path, pod.as_ref(), flags).map_err(|e| e.to_string())
        };
        let settings = match spawn_blocking(load)
            .await
            .unwrap_or_else(|e| Err(e.to_string()))
        {
            Ok(settings) => settings,
            Err(why) => return vec![why],
        };
        if !settings.loaded_membership.servers.is_empty() {
            self.request(MembershipChange::Reload);
            return Vec::new();
        }
        let seeds = &settings.runtime.site_seeds;
        if seeds.is_empty() {
            return vec!["there are no seeds; list other members in quorate.site.seeds".into()];
        }
        let (mut answers, mut problems) = (Vec::new(), Vec::new());
        for (seed, answer) in seeds
            .iter()
            .zip(join_all(seeds.iter().map(|seed| self.ask(seed))).await)
        {
            match answer {
                Ok(answer) => answers.push(answer),
                Err(why) => problems.push(format!("seed {}: {why}", seed.client.host)),
            }
        }
        if !answers.is_empty() {
            problems.extend(self.join(answers).await.err());
        }
        problems
    }

    /// Returns the view of a seed, and the servers in its registry.
    async fn ask(&self, seed: &Seed) -> Result<(SeedView, Vec<RegisteredServer>), String> {
        let target = Target::from_seed(seed);
        let unusable = |why| Err(format!("admin port {}: {why}", target.admin));
        let (config, serves, identity, registered) = match self.contact(&target).await? {
            Contact::Site(reply) => {
                let other = reply.from.standing;
                if other.config.servers.is_empty() {
                    return unusable("the server has no members either");
                }
                if other.has_yielded {
                    return unusable("the server has yielded to another side of the ensemble");
                }
                (other.config, other.serves, other.identity, reply.registered)
            }
            Contact::External(server, client) => {
                let config = server.membership(&client).await?;
                (config, true, Identity::default(), Vec::new())
            }
        };
        let owner = (registered.iter()).find(|server| i64::from(server.id) == self.sid.0);
        let view = SeedView {
            host: target.admin.host,
            config,
            serves,
            identity,
            owner: owner.map(|server| server.host.clone()),
        };
        Ok((view, registered))
    }

    async fn join(&self, answers: Vec<(SeedView, Vec<RegisteredServer>)>) -> Result<(), String> {
        let (views, registered): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
        let (config, source) = self.joiner(&self.settings.own).choose(&views)?;
        let own = self.standing().identity;
        if views.iter().any(|view| own.is_foreign(&view.identity)) {
            let why = "the data directory belongs to another ensemble than the seeds; correct the seeds, or empty it";
            return Err(why.into());
        }
        let mut seeds = views.into_iter().zip(registered);
        if let Some((view, servers)) = source.and_then(|index| seeds.nth(index)) {
            let known = KnownServers {
                lineage: view.identity.registry.id,
                servers,
                ..KnownServers::default()
            };
            self.save(known).await?;
        }
        info!("the seeds have the members {}", config.lines().join(", "));
        self.request(MembershipChange::Adopt(config));
        Ok(())
    }

    /// Publishes the problems for the status page, and logs them if they have changed.
    pub(super) fn report_join_problems(&self, problems: Vec<String>) {
        let mut reported = lock(&self.join_problems);
        if *reported != problems && !problems.is_empty() {
            warn!("joining the ensemble: {}", problems.join("; "));
        }
        *reported = problems;
    }
}
