//! Keeps a stopped pod's address alive while Services still route to it. Its closed ports refuse a connection at once,
//! whereas a removed address does not answer, and a client could wait for it until its session expires.
//!
//! A `preStop` hook does not help: kube-proxy keeps routing to a terminating pod that is a Service's last endpoint until
//! its readiness probe fails.

use std::time::{Duration, Instant};

use quorate_settings::PodIdentity;
use tracing::info;
use zk_core::Status;

/// Minimum time from the stop signal to the exit of a pod. It covers the readiness probe's period and kube-proxy's next
/// synchronization, after which no Service routes to the pod.
const EXIT_DELAY: Duration = Duration::from_secs(5);

/// Returns the earliest exit time of a server that has just received the stop signal. If no quorum exists without this
/// server, its clients have no other server to try, and a delay would only prolong the outage.
pub(super) fn exit_time(pod: Option<&PodIdentity>, status: &Status) -> Instant {
    let others_are_quorum = status.configs.as_ref().is_some_and(|configs| {
        let members = &configs.committed;
        members.is_quorum(members.voters().filter(|sid| *sid != status.sid))
    });
    // The kubelet sets this variable in every container. Compose files use `--pod-name` too, to set the server id.
    let is_pod = pod.is_some() && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    match is_pod && others_are_quorum {
        true => Instant::now() + EXIT_DELAY,
        false => Instant::now(),
    }
}

/// Blocks until `exit_at`. The server must have released its ports and its data directory.
pub(super) fn wait(exit_at: Instant) {
    let remaining = exit_at.saturating_duration_since(Instant::now());
    if !remaining.is_zero() {
        info!(
            "exiting in {:.1} s, so that Kubernetes can stop routing clients to this pod first",
            remaining.as_secs_f32()
        );
        std::thread::sleep(remaining);
    }
}
