//! `kubectl quorate rebalance`: shows the client connections of the servers behind each Service, and evens them out.

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_admin::balance::{Balancer, LoadPage, Outcome, RECONNECT_TIME, Round};
use quorate_crd::ZkEnsemble;
use quorate_zkcli::columns;

use crate::arguments::Rebalance;
use crate::cluster::Cluster;
use crate::confirm::ask_confirmation;
use crate::failure::Failure;
use crate::text::sanitize;
use crate::{admin, pods};

/// A Service and the names of the pods behind it.
type Group = (String, Vec<String>);

/// Prints the preview, asks for confirmation, balances one Service after another, and returns the exit code.
///
/// # Errors
/// Fails if the ensemble is or becomes unhealthy, a server does not answer, or closed connections come straight back.
pub async fn run(cluster: &Cluster, args: &Rebalance) -> Result<u8, Failure> {
    let mut uneven = Vec::new();
    for group in healthy_groups(cluster, args).await? {
        let loads = loads(cluster, &group).await?;
        let mut balancer = Balancer::new(args.include_sensitive);
        let surplus = balancer.surplus(&loads);
        if let Round::End(outcome) = balancer.next(&loads) {
            anstream::println!("{}{}\n", table(&group, &loads, None), outcome.text());
        } else {
            anstream::println!("{}", table(&group, &loads, Some(&surplus)));
            uneven.push(group);
        }
    }
    if uneven.is_empty() || args.dry_run {
        return Ok(0);
    }
    anstream::println!(
        "{}",
        match args.include_sensitive {
            true =>
                "Clients with ephemeral znodes may give up their leadership, and ClickHouse loses its session.",
            false => "Moved clients reconnect and keep their sessions.",
        }
    );
    if !args.yes && !ask_confirmation(&args.name)? {
        return Err(Failure::Declined);
    }
    for group in &uneven {
        balance(cluster, args, group).await?;
    }
    Ok(0)
}

async fn balance(cluster: &Cluster, args: &Rebalance, group: &Group) -> Result<(), Failure> {
    let (mut balancer, mut closed) = (Balancer::new(args.include_sensitive), 0);
    let service = sanitize(&group.0);
    loop {
        if !healthy_groups(cluster, args).await?.contains(group) {
            return Err(Failure::Rebalance(format!(
                "the servers behind {service} have changed; run the command again"
            )));
        }
        let loads = loads(cluster, group).await?;
        let counts: Vec<String> = loads
            .iter()
            .map(|load| load.connections.to_string())
            .collect();
        anstream::println!("{service}: {} after closing {closed}", counts.join(" "));
        let requests = match balancer.next(&loads) {
            Round::Shed(requests) => requests,
            Round::End(outcome @ (Outcome::Even | Outcome::OnlySensitive)) => {
                anstream::println!("{service}: {}", outcome.text());
                return Ok(());
            }
            Round::End(outcome @ (Outcome::ClientsDoNotMove | Outcome::TooManyRounds)) => {
                return Err(Failure::Rebalance(format!("{service}: {}", outcome.text())));
            }
        };
        let sheds = group
            .1
            .iter()
            .zip(requests)
            .filter(|(_, request)| request.count > 0);
        let replies =
            try_join_all(sheds.map(|(pod, request)| admin::shed(cluster, pod, request))).await?;
        closed += replies.iter().map(|reply| reply.closed).sum::<u64>();
        tokio::time::sleep(RECONNECT_TIME).await;
    }
}

async fn loads(cluster: &Cluster, (_, pods): &Group) -> Result<Vec<LoadPage>, Failure> {
    try_join_all(pods.iter().map(|pod| admin::load(cluster, pod))).await
}

async fn healthy_groups(cluster: &Cluster, args: &Rebalance) -> Result<Vec<Group>, Failure> {
    let object = cluster.ensemble(&args.name).await?;
    let pods = cluster.pods(&cluster.namespace, &args.name).await?;
    groups(&object, &pods, args)
}

/// Returns the Services that have servers, if the ensemble is healthy.
fn groups(object: &ZkEnsemble, all: &[Pod], args: &Rebalance) -> Result<Vec<Group>, Failure> {
    let (name, spec) = (&args.name, &object.spec);
    let settings = quorate_crd::Rebalance {
        listener: args.listener.clone(),
        include_sensitive: args.include_sensitive,
    };
    let Some(pools) = settings.pools(name, &spec.listeners, spec.observers.as_ref()) else {
        return Err(Failure::InvalidArgument(format!(
            "--listener must name an entry of spec.listeners of {name}"
        )));
    };
    let unhealthy = |why: &str| {
        Failure::Rebalance(format!(
            "cannot rebalance {name} now, because {why}; see kubectl quorate status {name}"
        ))
    };
    let status = object.status.clone().unwrap_or_default();
    if let Some(why) = status.unsettled_reason(object.metadata.generation) {
        return Err(unhealthy(why));
    }
    let mut served = all
        .iter()
        .filter(|pod| pools.iter().any(|pool| pool.contains(pod)));
    if !status.has_all_servers(all) || !served.all(pods::is_ready) {
        return Err(unhealthy("a server is not ready"));
    }
    let groups = pools.into_iter().map(|pool| {
        let names = all
            .iter()
            .filter(|pod| pool.contains(pod))
            .map(Pod::name_any)
            .collect();
        (pool.service, names)
    });
    Ok(groups
        .filter(|(_, names): &Group| !names.is_empty())
        .collect())
}

/// Formats the connections of one Service. `surplus` is the expected number of closed connections of each server.
fn table((service, pods): &Group, loads: &[LoadPage], surplus: Option<&[u64]>) -> String {
    let heading = format!("Service {}", sanitize(service));
    let header = [&heading, "CONNECTIONS", "MOVABLE", "ABOUT TO CLOSE"].map(str::to_owned);
    let rows = pods
        .iter()
        .zip(loads)
        .enumerate()
        .map(|(index, (pod, load))| {
            let closed = surplus.and_then(|surplus| surplus.get(index)).unwrap_or(&0);
            let pod = format!("  {}", sanitize(pod));
            [
                pod,
                load.connections.to_string(),
                load.movable.to_string(),
                closed.to_string(),
            ]
        });
    columns::align(std::iter::once(header).chain(rows), &[1, 2, 3]).join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn groups_of(readiness: &[&str], listener: Option<&str>) -> Result<Vec<Group>, String> {
        let condition = |kind| json!({"type": kind, "status": "True", "reason": "R", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let object = json!({
            "metadata": {"name": "orders"},
            "spec": {"voters": {"storage": {"size": "1Gi"}}, "observers": {"replicas": 0, "zones": [{"name": "a"}]}},
            "status": {
                "conditions": [condition("Ready"), condition("QuorumAvailable")],
                "voters": {"desired": 2, "current": 2, "ready": 2, "summary": ""},
            },
        });
        let pod = |(index, ready)| {
            json!({
                "metadata": {"name": format!("orders-voter-{index}"), "labels": {"quorate.dev/role": "voter"}},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            })
        };
        let pods: Vec<Pod> =
            serde_json::from_value(readiness.iter().enumerate().map(pod).collect()).unwrap();
        let args = Rebalance {
            name: "orders".to_owned(),
            listener: listener.map(str::to_owned),
            include_sensitive: false,
            dry_run: false,
            yes: false,
        };
        groups(&serde_json::from_value(object).unwrap(), &pods, &args)
            .map_err(|failure| failure.to_string())
    }

    #[test]
    fn rebalance_is_refused_with_an_unready_or_missing_pod_or_an_unknown_listener() {
        assert!(
            groups_of(&["True", "False"], None)
                .unwrap_err()
                .contains("a server is not ready")
        );
        assert!(
            groups_of(&["True"], None)
                .unwrap_err()
                .contains("a server is not ready")
        );
        assert!(
            groups_of(&["True", "True"], Some("edge"))
                .unwrap_err()
                .contains("--listener must name")
        );
    }

    #[test]
    fn preview_lists_the_servers_of_each_service_that_has_any() {
        let [group] = groups_of(&["True", "True"], None)
            .unwrap()
            .try_into()
            .unwrap();
        let loads = [(191, 180), (0, 0)].map(|(connections, movable)| LoadPage {
            connections,
            movable,
        });
        let expected = "\
Service orders-client  CONNECTIONS  MOVABLE  ABOUT TO CLOSE
  orders-voter-0               191      180             180
  orders-voter-1                 0        0               0
";
        assert_eq!(table(&group, &loads, Some(&[180, 0])), expected);
    }
}
