//! Resolves and connects to the addresses of Services and pods.

use std::env;
use std::net::{IpAddr, SocketAddr};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::cluster::{self, Layout, network};
use quorate_testkit::peers::{Client, wait_for};
use serde_json::Value;

use super::Kubectl;

/// Environment variable that marks the process re-executed inside a node's network namespace.
const INSIDE: &str = "QUORATE_E2E_INSIDE";

/// Timeout for kube-proxy on each node to route a Service to its pods.
const SERVICE_LIMIT: Duration = Duration::from_secs(30);

/// Session timeout, also used as the reply timeout.
const SESSION: Duration = Duration::from_secs(10);

/// Returns true if this process can reach Service and pod addresses.
fn is_inside(layout: &Layout) -> bool {
    // The pods of a cluster from `KUBECONFIG` are assumed to be routable, as they are with kind on Linux.
    env::var_os(INSIDE).is_some() || cluster::foreign_kubeconfig(layout).is_some()
}

/// Re-executes this program with `arguments` in a node's network namespace, and returns its exit code. Returns `None` if the
/// cluster's addresses are already reachable.
pub(super) fn enter(layout: &Layout, arguments: &[&str]) -> Result<Option<ExitCode>> {
    if is_inside(layout) {
        return Ok(None);
    }
    let program = env::current_exe().context("where is this program?")?;
    let mut command: Command = network::command_inside(&layout.node(1)?, program);
    let here = format!("/proc/{}/ns/net", std::process::id());
    command.env(network::HOST_NAMESPACE, here);
    let status = command.args(arguments).env(INSIDE, "1").status()?;
    let code = status
        .code()
        .and_then(|code| u8::try_from(code).ok())
        .unwrap_or(1);
    Ok(Some(ExitCode::from(code)))
}

/// The address of a Service.
pub(super) fn service(
    kubectl: &Kubectl,
    namespace: &str,
    name: &str,
    port: u16,
) -> Result<SocketAddr> {
    let service = kubectl.get(namespace, &["service", name])?;
    address(service.pointer("/spec/clusterIP"), port)
}

/// The address of a pod.
pub(super) fn pod(pod: &Value, port: u16) -> Result<SocketAddr> {
    address(pod.pointer("/status/podIP"), port)
}

/// Opens a session through a Service, with retries. Connections are refused until kube-proxy has learned of the ready pods.
pub(super) fn client(service: SocketAddr) -> Result<Client> {
    wait_for("the Service", SERVICE_LIMIT, || {
        Ok(Client::connect(service, SESSION)?)
    })
}

fn address(ip: Option<&Value>, port: u16) -> Result<SocketAddr> {
    let Some(ip) = ip.and_then(Value::as_str) else {
        bail!("no address yet")
    };
    let ip: IpAddr = ip
        .parse()
        .with_context(|| format!("{ip:?} is no address"))?;
    Ok(SocketAddr::new(ip, port))
}
