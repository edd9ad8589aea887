//! Carries out `spec.rebalance`: one run of the balancer for each Service, after the servers behind it have changed.
//!
//! This is a controller of its own, because a round takes seconds and must not delay a repair. Its state is in memory
//! only. A new operator process runs the balancer once more, which closes nothing if the connections are even.

pub(super) mod controller;
mod schedule;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use kube::runtime::events::{Event, EventType};
use quorate_admin::balance::{Balancer, Outcome, RECONNECT_TIME, Round};
use quorate_crd::{Pool, Rebalance, ZkEnsemble};

use super::build::ensemble_selector;
use super::context::Context;
use super::events;
use super::observe::{self, read_pod};
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::{MemberCommandError, Members};

/// Time for which all servers behind a Service must have been ready, so that every node routes to them.
const READY_S: i64 = 15;

/// Interval at which an ensemble is checked for changed servers.
const IDLE: Duration = Duration::from_secs(10);

/// The runs of one ensemble, by the name of the Service.
pub(super) type Runs = BTreeMap<String, Run>;

/// One run of the balancer.
#[derive(Debug)]
pub(super) struct Run {
    /// A change of these starts a new run.
    servers: Vec<Server>,
    settings: Rebalance,
    /// `None` once the run has ended.
    balancer: Option<Balancer>,
    closed: u64,
}

#[derive(Debug, PartialEq, Eq)]
struct Server {
    uid: String,
    ready_since: Timestamp,
    ip: IpAddr,
}

/// Takes one round for each Service of the ensemble that needs it, and returns the delay until the next call.
pub(super) async fn step<M: Members>(
    context: &Context<M>,
    (namespace, name): (&str, &str),
    runs: &mut Runs,
) -> Result<Duration, ReconcileError> {
    let object = observe::object(&context.client, namespace, name).await?;
    let lease = context.leadership.lease_name();
    let Some(object) = object.filter(|object| may_balance(object, &lease)) else {
        return Ok(IDLE);
    };
    let Some(settings) = &object.spec.rebalance else {
        return Ok(IDLE);
    };
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    let selector = ListParams::default().labels(&ensemble_selector(name));
    let pods = pods.list(&selector).await.api_context("list the pods")?;
    let pools = settings.pools(name, &object.spec.listeners, object.spec.observers.as_ref());
    let pools = pools.unwrap_or_default();
    // The pods are newer than the status.
    if !object
        .status
        .as_ref()
        .is_some_and(|status| status.has_all_servers(&pods.items))
    {
        return Ok(IDLE);
    }
    runs.retain(|service, _| pools.iter().any(|pool| pool.service == *service));
    for pool in pools {
        let Some(servers) = servers_of(&pool, &pods.items, (context.clock)()) else {
            return Ok(IDLE);
        };
        if runs
            .get(&pool.service)
            .is_none_or(|run| run.servers != servers || run.settings != *settings)
        {
            let balancer = (servers.len() > 1).then(|| Balancer::new(settings.include_sensitive));
            runs.insert(
                pool.service,
                Run {
                    servers,
                    settings: settings.clone(),
                    balancer,
                    closed: 0,
                },
            );
        }
    }
    let rounds = runs
        .iter_mut()
        .map(|(service, run)| run.round(context, &object, service));
    let has_shed = try_join_all(rounds).await?.contains(&true);
    Ok(if has_shed { RECONNECT_TIME } else { IDLE })
}

fn may_balance(object: &ZkEnsemble, lease: &str) -> bool {
    object.status.as_ref().is_some_and(|status| {
        let is_ours = status
            .operator
            .as_ref()
            .is_some_and(|operator| operator.lease == lease);
        is_ours
            && !object.spec.suspend
            && status
                .unsettled_reason(object.metadata.generation)
                .is_none()
    })
}

/// Returns the servers of a pool, or `None` unless all have been ready for `READY_S`.
fn servers_of(pool: &Pool, pods: &[Pod], now: Timestamp) -> Option<Vec<Server>> {
    let server = |pod: &Pod| {
        let pod = read_pod(pod).filter(|pod| !pod.terminating)?;
        let ready_since = pod
            .ready_since
            .filter(|since| now.as_second() - since.as_second() >= READY_S)?;
        Some(Server {
            uid: pod.uid,
            ready_since,
            ip: pod.ip?,
        })
    };
    pods.iter()
        .filter(|pod| pool.contains(pod))
        .map(server)
        .collect()
}

impl Run {
    /// Takes the next round, unless the run has ended. Returns whether it may have closed connections.
    async fn round<M: Members>(
        &mut self,
        context: &Context<M>,
        object: &ZkEnsemble,
        service: &str,
    ) -> Result<bool, ReconcileError> {
        let Some(balancer) = &mut self.balancer else {
            return Ok(false);
        };
        let (members, credential) = (
            &context.members,
            context
                .defaults
                .key
                .credential(&object.uid().unwrap_or_default()),
        );
        let loads = self
            .servers
            .iter()
            .map(|server| members.fetch_load(server.ip, &credential));
        let requests = match try_join_all(loads).await.map(|loads| balancer.next(&loads)) {
            Ok(Round::Shed(requests)) => requests,
            Ok(Round::End(outcome)) => {
                self.balancer = None;
                let note = format!(
                    "closed {} connections behind {service}; {}",
                    self.closed,
                    outcome.text()
                );
                match outcome {
                    Outcome::Even if self.closed == 0 => {}
                    Outcome::Even | Outcome::OnlySensitive => {
                        publish(context, object, EventType::Normal, note).await
                    }
                    Outcome::ClientsDoNotMove | Outcome::TooManyRounds => {
                        publish(context, object, EventType::Warning, note).await;
                    }
                }
                return Ok(false);
            }
            Err(error) => {
                if matches!(error, MemberCommandError::Unsupported(_)) {
                    self.balancer = None;
                }
                let note = format!("cannot count the connections behind {service}: {error}");
                publish(context, object, EventType::Warning, note).await;
                return Ok(false);
            }
        };
        context.leadership.confirm().await?;
        let sheds = self
            .servers
            .iter()
            .zip(requests)
            .filter(|(_, request)| request.count > 0);
        let sheds = sheds.map(|(server, request)| members.shed(server.ip, &credential, request));
        for reply in join_all(sheds).await {
            match reply {
                Ok(reply) => self.closed += reply.closed,
                Err(error) => {
                    let note = format!("cannot close connections behind {service}: {error}");
                    publish(context, object, EventType::Warning, note).await;
                }
            }
        }
        Ok(true)
    }
}

async fn publish<M>(context: &Context<M>, object: &ZkEnsemble, type_: EventType, note: String) {
    let reason = match type_ {
        EventType::Normal => "Rebalanced",
        EventType::Warning => "NotRebalanced",
    };
    tracing::info!(
        ensemble = object.name_any(),
        namespace = object.namespace(),
        reason,
        note
    );
    let event = Event {
        type_,
        reason: reason.to_owned(),
        note: Some(note),
        action: "Rebalance".to_owned(),
        secondary: None,
    };
    events::publish(&context.recorder, object, event).await;
}
