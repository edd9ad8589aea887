//! `kubectl quorate drill`: runs `quorate drill` in a temporary pod, prints its log, and deletes the pod.

mod pod;

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, LogParams, PostParams};
use quorate_crd::SiteRole;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::pod::{CLIENT_PORT, CONTAINER, Source};
use crate::arguments::{Drill, DrillSource};
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::text::sanitize;
use crate::{blocked, pods};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of bytes read from the pod's log.
const LOG_LEN_MAX: i64 = 1 << 20;

/// The last line of the report of a successful `quorate drill`.
const PASSED: &str = "the drill passed";

/// Runs a drill. Returns the exit code.
///
/// # Errors
/// Fails if the ensemble lacks the source, if the drill does not pass, or if its pod cannot be created or deleted.
pub async fn run(cluster: &Cluster, args: &Drill) -> Result<u8, Failure> {
    let object = cluster.ensemble(&args.name).await?;
    let site = object.spec.site.as_ref();
    let is_standby = site.is_some_and(|site| site.role == SiteRole::Standby);
    let manifest = match (args.from, is_standby) {
        (Some(DrillSource::Standby), _) | (None, true) => {
            let observed = blocked::observe(cluster, &args.name).await?;
            Source::standby(&observed)?.manifest(&object, args)
        }
        (Some(DrillSource::Backup), _) | (None, false) => {
            let pods = cluster.pods(&cluster.namespace, &args.name).await?;
            Source::backup(&object, &pods)?.manifest(&object, args)
        }
    }?;
    let stop = stop_signal().map_err(|error| Failure::System("cannot handle signals", error))?;
    run_pod(cluster, &manifest, args, stop).await.map(|()| 0)
}

/// Installs the signal handlers at once, so that no signal leaves the pod behind.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Creates the pod, follows it until it ends, `stop` completes or the time is up, and deletes it.
async fn run_pod(
    cluster: &Cluster,
    manifest: &Pod,
    args: &Drill,
    stop: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let api: Api<Pod> = Api::namespaced(cluster.client.clone(), &cluster.namespace);
    let created = api.create(&PostParams::default(), manifest).await;
    let created = created.map_err(|error| cluster.api_request("create", "pods").failed(&error))?;
    let name = created.name_any();
    let mut has_passed = false;
    let ending = tokio::select! {
        ended = follow(cluster, &api, &name, args.keep, &mut has_passed) => Ok(ended),
        () = stop => Err("was interrupted".to_owned()),
        () = sleep(Duration::from_secs(args.timeout_s)) => Err(format!("did not finish within {} s", args.timeout_s)),
    };
    let outcome = match ending {
        Ok(Err(failure)) => Err(failure),
        Ok(Ok(())) | Err(_) if has_passed => Ok(()),
        Ok(Ok(())) => Err(Failure::Drill("the drill was stopped".to_owned())),
        Err(why) => Err(Failure::Drill(format!("the drill {why}"))),
    };
    match api.delete(&name, &DeleteParams::default()).await {
        Ok(_) => outcome,
        Err(kube::Error::Api(status)) if status.code == 404 => outcome,
        Err(error) => {
            if let Err(failure) = outcome {
                anstream::eprintln!("{failure}");
            }
            Err(Failure::Drill(format!(
                "{}\nremove the copy: kubectl delete pod {name} -n {}",
                cluster.api_request("delete", "pods").failed(&error),
                cluster.namespace
            )))
        }
    }
}

/// Prints the pod's state and then its log, until its container has ended. Fails unless the exit code is 0.
async fn follow(
    cluster: &Cluster,
    api: &Api<Pod>,
    name: &str,
    is_kept: bool,
    has_passed: &mut bool,
) -> Result<(), Failure> {
    let params = LogParams {
        container: Some(CONTAINER.to_owned()),
        limit_bytes: Some(LOG_LEN_MAX),
        ..LogParams::default()
    };
    let (mut problem, mut printed) = (None, 0);
    anstream::println!("the drill runs in pod {name}");
    loop {
        let pod = api.get(name).await;
        let pod = pod.map_err(|error| cluster.api_request("get", "pods").failed(&error))?;
        let exit_code = pod::exit_code(&pod);
        if exit_code.is_some() || pods::is_running(&pod) {
            let log = api.logs(name, &params).await;
            let log = log.map_err(|error| cluster.api_request("get", "pods/log").failed(&error))?;
            let complete = log.rsplit_once('\n').map_or("", |(lines, _)| lines);
            for line in complete.lines().skip(printed) {
                anstream::println!("{}", sanitize(line));
                printed += 1;
                *has_passed |= line == PASSED;
                if line == PASSED && is_kept {
                    let namespace = &cluster.namespace;
                    anstream::println!(
                        "to connect: kubectl port-forward pod/{name} -n {namespace} {CLIENT_PORT}"
                    );
                }
            }
        } else if problem != pods::problem(&pod) {
            problem = pods::problem(&pod);
            if let Some(problem) = &problem {
                anstream::println!("waiting for the pod: {problem}");
            }
        }
        if exit_code == Some(0) {
            return Ok(());
        }
        if let Some(why) = pod::failure(&pod) {
            return Err(Failure::Drill(format!("{name} failed: {why}")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests;
