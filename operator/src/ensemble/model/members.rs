//! An implementation of `Members`, the operator's client interface to servers, that talks to the simulated servers.

use std::net::{IpAddr, SocketAddr};

use quorate_admin::BackupPage;
use quorate_admin::balance::{LoadPage, ShedReply, ShedRequest};
use quorate_admin::session_protection::ProtectionReply;
use quorate_admin::site::{RegistryWrite, Survey, SurveyRequest};
use quorate_admin::tenant::{Registry, RootClaim, TenantReply, TenantRequest, registry};
use quorate_crd::SiteServerState;

use super::cluster::Cluster;
use super::zab::Zab;
use super::{World, tap};
use crate::ensemble::plan::Plan;
use crate::members::{
    BootstrapRequest, Credential, MemberCallError, MemberCommandError, MemberReport, Members,
    MembershipChange, OldReport, VoteRequest,
};

/// The event log entry for a server that rejects the operator's credential.
pub(crate) const NOT_AUTHORIZED: &str = "the operator is not authorized";

/// One operator's client for the simulated servers.
pub(crate) struct FakeMembers {
    /// The world of each ensemble, in the order of their subnets.
    pub(crate) worlds: Vec<World>,
    pub(crate) caller: String,
}

/// Returns the id of the simulated server at a fake pod IP. The id is the address's last octet.
fn id_of(ip: IpAddr) -> u8 {
    match ip {
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(_) => 0,
    }
}

fn down() -> MemberCallError {
    quorate_admin::http::ExchangeError::Connect(std::io::ErrorKind::ConnectionRefused.into()).into()
}

impl Cluster {
    /// Fails if the operator's packets to the servers are dropped, and counts the call.
    fn reach(&mut self) -> Result<(), MemberCallError> {
        let Some(calls) = &mut self.dropped_calls else {
            return Ok(());
        };
        *calls += 1;
        Err(down())
    }

    /// Whether a server accepts one of the passwords in the operator's `credential`.
    pub(crate) fn knows(&self, id: u8, credential: &Credential) -> bool {
        let digest = self
            .pod(id)
            .and_then(|pod| pod.setting("quorate.operatorDigest"));
        credential
            .passwords_and_digests()
            .iter()
            .any(|[_, known]| digest == Some(known))
    }
}

/// Returns the server that becomes or ceases to be a voter in the plan's step, for a multi-cluster ensemble. Returns `None` if the
/// step removes a voter that is not in sync, because such a step need not wait for other voters.
fn moved_vote(plan: &Plan) -> Option<u8> {
    let (joining, leaving) = plan.step.as_ref()?.moved_votes();
    let mut servers = plan
        .site
        .as_ref()?
        .status
        .sites
        .iter()
        .flat_map(|site| &site.servers);
    let was_present = |id| {
        servers.any(|server| server.server_id == id && server.state == SiteServerState::InSync)
    };
    let moved = joining.or(leaving.filter(|id| plan.members.voters.contains(id)));
    moved.filter(|_| leaving.is_none_or(was_present))
}

impl FakeMembers {
    /// Returns the world of a fake pod IP, whose third octet is the subnet.
    fn world(&self, ip: IpAddr) -> &World {
        match ip {
            IpAddr::V4(ip) if self.worlds.len() > 1 => &self.worlds[usize::from(ip.octets()[2])],
            IpAddr::V4(_) | IpAddr::V6(_) => &self.worlds[0],
        }
    }

    /// Authenticates to the server at `ip`, and lets it execute `request`.
    async fn command<T>(
        &self,
        (call, ip, credential): (&str, IpAddr, &Credential),
        request: impl FnOnce(&mut Cluster, &mut Zab, u8) -> Result<T, String>,
    ) -> Result<T, MemberCommandError> {
        tap::before_call(call).await;
        self.world(ip).with(|cluster, zab| {
            let id = id_of(ip);
            cluster.reach()?;
            cluster.report(zab, id).ok_or_else(down)?;
            if !cluster.knows(id, credential) {
                zab.journal.record(format!("{NOT_AUTHORIZED} at {id}"));
                return Err(MemberCommandError::Refused("Not authorized".to_owned()));
            }
            cluster.checks.changes_by_operators +=
                u64::from(!["survey-sites", "count-connections", "ask-tenants"].contains(&call));
            request(cluster, zab, id).map_err(MemberCommandError::Refused)
        })
    }
}

impl Members for FakeMembers {
    async fn fetch_status(&self, ip: IpAddr) -> Result<MemberReport, MemberCallError> {
        tap::before_call("ask-server").await;
        self.world(ip).with(|cluster, zab| {
            cluster.reach()?;
            let is_silent = cluster.silent_percent > 0 && zab.dice.percent(cluster.silent_percent);
            let report = cluster.report(zab, id_of(ip)).filter(|_| !is_silent);
            let report = report.ok_or_else(down)?;
            let pod = cluster.pod(id_of(ip));
            match pod.and_then(|pod| cluster.outdated_images.get(&pod.image)) {
                Some(version) => Err(MemberCallError::Outdated(version.clone())),
                None => Ok(report),
            }
        })
    }

    async fn bootstrap(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: BootstrapRequest,
    ) -> Result<(), MemberCommandError> {
        self.command(("form-server", ip, credential), |cluster, zab, id| {
            cluster.check_bootstrap(
                zab,
                &self.caller,
                id,
                request.instance_id.as_deref().unwrap_or_default(),
            );
            zab.bootstrap(id, request)
        })
        .await
    }

    async fn fetch_backup_status(&self, ip: IpAddr) -> Result<BackupPage, MemberCallError> {
        self.world(ip)
            .with(|cluster, zab| cluster.backup_report(zab, id_of(ip)))
            .ok_or_else(down)
    }

    async fn fetch_old_status(&self, address: SocketAddr) -> Result<OldReport, MemberCallError> {
        tap::before_call("ask-old-server").await;
        let page = self
            .world(address.ip())
            .zab()
            .status(id_of(address.ip()))
            .ok_or_else(down)?;
        Ok(OldReport {
            mode: page.serving.then_some(page.role),
            version: Some("3.9.7".to_owned()),
            zxid: page.serving.then_some(page.zxid_committed),
            conf: None,
        })
    }

    async fn move_vote(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: VoteRequest,
    ) -> Result<(), MemberCommandError> {
        self.command(("move-vote", ip, credential), |_, zab, id| {
            zab.journal.record(format!(
                "{} sends {:?} to {id}",
                self.caller, request.action
            ));
            zab.move_vote(id, request)
        })
        .await
    }

    async fn reconfigure(
        &self,
        ip: IpAddr,
        credential: &Credential,
        change: &MembershipChange,
    ) -> Result<(), MemberCommandError> {
        let is_committed = self.command(("reconfigure-server", ip, credential), |_, zab, id| {
            zab.journal
                .record(format!("{} asks for {change:?}", self.caller));
            let is_committed = zab.reconfigure(id, change)?;
            let moved = tap::planned().and_then(|planned| moved_vote(&planned.plan));
            if let Some(id) = moved.filter(|id| zab.leader_of(*id).is_some()) {
                zab.check_none_away(id, &format!("the vote of server {id} moves"));
            }
            Ok(is_committed)
        });
        is_committed
            .await?
            .then_some(())
            .ok_or_else(|| down().into())
    }

    /// Returns one server's view of all servers of a multi-cluster ensemble. It takes two simulated calls, because the state can
    /// change between reading the shared registry and asking the other servers.
    async fn survey(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: SurveyRequest,
    ) -> Result<Survey, MemberCommandError> {
        let call = ("survey-sites", ip, credential);
        let registry = self
            .command(call, |_, zab, id| Ok(zab.registry(id)))
            .await?;
        let survey = self.command(call, |_, zab, id| {
            zab.survey(id, request.check_reachability)
        });
        Ok(Survey {
            registry,
            ..survey.await?
        })
    }

    async fn write_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        write: &RegistryWrite,
    ) -> Result<(), MemberCommandError> {
        self.command(("write-registry", ip, credential), |_, zab, id| {
            zab.write_registry(id, write)?;
            zab.journal
                .record(format!("{id} writes the lease {:?}", write.registry.lease));
            Ok(())
        })
        .await
    }

    async fn transfer_leadership(
        &self,
        ip: IpAddr,
        credential: &Credential,
        target: u8,
    ) -> Result<(), MemberCommandError> {
        self.command(("transfer-leadership", ip, credential), |_, zab, id| {
            zab.transfer(id, target)
        })
        .await
    }

    async fn fetch_load(
        &self,
        ip: IpAddr,
        credential: &Credential,
    ) -> Result<LoadPage, MemberCommandError> {
        self.command(("count-connections", ip, credential), |_, zab, id| {
            Ok(zab.load(id))
        })
        .await
    }

    async fn shed(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: ShedRequest,
    ) -> Result<ShedReply, MemberCommandError> {
        self.command(("shed-connections", ip, credential), |_, zab, id| {
            Ok(zab.shed(id, request))
        })
        .await
    }

    async fn protect_sessions(
        &self,
        ip: IpAddr,
        credential: &Credential,
        enabled: bool,
    ) -> Result<ProtectionReply, MemberCommandError> {
        self.command(("protect-sessions", ip, credential), |_, zab, id| {
            zab.leader_of(id).ok_or("not serving")?;
            zab.tenants.protect_sessions(enabled);
            Ok(ProtectionReply {
                omits_local_sessions: false,
                earlier_sessions: 0,
            })
        })
        .await
    }

    async fn tenant_registry(
        &self,
        ip: IpAddr,
        credential: &Credential,
        claim: &RootClaim,
    ) -> Result<Registry, MemberCommandError> {
        self.command(("ask-tenants", ip, credential), |_, zab, id| {
            zab.leader_of(id).ok_or("not serving")?;
            Ok(registry(&zab.tenants.tree, Some(claim)))
        })
        .await
    }

    async fn apply_tenant(
        &self,
        ip: IpAddr,
        credential: &Credential,
        request: &TenantRequest,
    ) -> Result<TenantReply, MemberCommandError> {
        self.command(("apply-tenant", ip, credential), |_, zab, id| {
            zab.leader_of(id).ok_or("not serving")?;
            let mut request = request.clone();
            if let Some(mutant) = tap::mutant() {
                mutant.change_tenant_request(&zab.tenants.tree, &mut request);
            }
            Ok(zab.apply_tenant(&request))
        })
        .await
    }
}
