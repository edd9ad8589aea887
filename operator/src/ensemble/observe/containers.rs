//! Derives from a pod's container statuses why the pod is not running.
//!
//! The server container is found by name and not by position, because sidecars may be injected before it. Native
//! sidecars appear among the init containers.

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodStatus};
use quorate_admin::exit::ExitReason;

use crate::ensemble::validate::{BACKUP_CONTAINER, RESTORE_CONTAINER, SERVER_CONTAINER};

/// Maximum number of characters of a container's error message that the status shows.
const MESSAGE_LEN_MAX: usize = 240;

/// Exit code after SIGKILL (128 + 9). A killed container had no chance to log a reason.
const KILLED: i32 = 137;

/// Marks the omitted middle of a shortened message.
const GAP: &str = " [...] ";

/// A cause that keeps a pod from running and usually needs user action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A container image cannot be pulled.
    ImagePull,
    /// The kubelet cannot create or start a container as specified.
    ContainerCreation,
    /// A container exited on its own.
    Exited,
    /// The server exited because a volume is full.
    DiskFull,
    /// The init container that restores a backup failed.
    Restore,
    /// A container exceeded its memory limit.
    OutOfMemory,
    /// A container was killed, for example by the kubelet or by a node failure.
    Killed,
    /// The scheduler finds no node for the pod.
    Unschedulable,
}

/// The reason why a container is not running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ContainerProblem {
    /// `None` if the state may be transient, such as `ContainerCreating`.
    pub(super) fault: Option<Fault>,
    /// The message from Kubernetes or from the container.
    pub(super) message: String,
}

/// Returns the status of the server container.
pub(super) fn server(status: &PodStatus) -> Option<&ContainerStatus> {
    let mut containers = status.container_statuses.iter().flatten();
    containers.find(|container| container.name == SERVER_CONTAINER)
}

/// Whether the pod has the init container that restores a backup.
pub(super) fn has_restore_container(pod: &Pod) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.init_containers);
    containers.flatten().any(|c| c.name == RESTORE_CONTAINER)
}

/// Describes the last exit of the backup agent's container, if that exit was a failure.
pub(super) fn agent_exit(pod: &Pod) -> Option<String> {
    let containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let agent = { containers }.find(|container| container.name == BACKUP_CONTAINER)?;
    let end = agent
        .state
        .as_ref()
        .and_then(|state| state.terminated.as_ref());
    let end = end
        .or_else(|| last_termination(agent))
        .filter(|end| end.exit_code != 0)?;
    Some(shorten(&describe_termination(end)))
}

/// Whether the init container that restores a backup is running.
pub(super) fn is_restoring(status: &PodStatus) -> bool {
    let mut before = status.init_container_statuses.iter().flatten();
    let restorer = before.find(|container| container.name == RESTORE_CONTAINER);
    let state = restorer.and_then(|container| container.state.as_ref());
    state.is_some_and(|state| state.running.is_some())
}

/// Returns why the pod is not running. A fault of the server container takes precedence over a fault of an init
/// container or sidecar.
pub(super) fn pod_problem(status: &PodStatus) -> Option<ContainerProblem> {
    let own = server(status).and_then(container_problem);
    if own.as_ref().is_some_and(|own| own.fault.is_some()) {
        return own;
    }
    let before = status.init_container_statuses.iter().flatten();
    let all = before.chain(status.container_statuses.iter().flatten());
    let mut others = all.filter(|c| c.name != SERVER_CONTAINER && !has_completed(c));
    let failed = others.find_map(|container| {
        let trouble = container_problem(container)?;
        let restores = container.name == RESTORE_CONTAINER;
        trouble.fault.map(|fault| ContainerProblem {
            fault: Some(if restores && fault == Fault::Exited {
                Fault::Restore
            } else {
                fault
            }),
            message: shorten(&format!(
                "container {}: {}",
                container.name, trouble.message
            )),
        })
    });
    // A server container that only waits for another container has no useful message, so prefer the other container's
    // fault.
    failed.or(own)
}

/// Whether the server container has exited and is not running now. Even a first exit with code 0 counts, because a
/// server never exits on purpose.
pub(super) fn is_crashing(container: &ContainerStatus) -> bool {
    let state = container.state.as_ref();
    let running = state.is_some_and(|state| state.running.is_some());
    !running && (container.restart_count > 0 || state.is_some_and(|s| s.terminated.is_some()))
}

/// Whether the container exited with code 0, as an init container should.
fn has_completed(container: &ContainerStatus) -> bool {
    let state = container.state.as_ref();
    let end = state.and_then(|state| state.terminated.as_ref());
    end.is_some_and(|end| end.exit_code == 0)
}

fn container_problem(container: &ContainerStatus) -> Option<ContainerProblem> {
    let state = container.state.as_ref()?;
    if state.running.is_some() {
        return None;
    }
    let reason = waiting_reason(container);
    if let Some(end) = current_exit(container) {
        let reason = reason.map_or_else(String::new, |reason| format!("{reason}: "));
        return Some(ContainerProblem {
            fault: Some(cause_of(&container.name, end)),
            message: shorten(&format!("{reason}{}", describe_termination(end))),
        });
    }
    let fault = reason.and_then(fault_of_waiting_reason);
    let reason = reason.unwrap_or("Waiting");
    let waiting = state.waiting.as_ref();
    let message = waiting.and_then(|waiting| waiting.message.as_deref());
    Some(ContainerProblem {
        fault,
        message: match message.and_then(last_line) {
            Some(message) => shorten(&format!("{reason}: {message}")),
            None => reason.to_owned(),
        },
    })
}

/// Returns the exit that explains why the container is not running: the last one, unless the kubelet could not even
/// create the container this time.
fn current_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    let state = container.state.as_ref()?;
    let fault = waiting_reason(container).and_then(fault_of_waiting_reason);
    if state.running.is_some() || fault.is_some() {
        return None;
    }
    (state.terminated.as_ref()).or_else(|| last_termination(container))
}

fn waiting_reason(container: &ContainerStatus) -> Option<&str> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    waiting.reason.as_deref()
}

/// Maps a kubelet's waiting reason to a fault; `None` for reasons that do not indicate an image or creation error.
fn fault_of_waiting_reason(reason: &str) -> Option<Fault> {
    match reason {
        "ErrImagePull"
        | "ImagePullBackOff"
        | "InvalidImageName"
        | "ErrImageNeverPull"
        | "ImageInspectError"
        | "RegistryUnavailable"
        | "SignatureValidationFailed" => Some(Fault::ImagePull),
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            Some(Fault::ContainerCreation)
        }
        _ => None,
    }
}

/// Returns the termination state of the container's previous run.
pub(super) fn last_termination(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.last_state.as_ref()?.terminated.as_ref()
}

/// Classifies the termination of the container `name`.
fn cause_of(name: &str, end: &ContainerStateTerminated) -> Fault {
    let last = end.message.as_deref().and_then(last_line);
    let is_full = last.is_some_and(|line| line.contains("No space left on device"));
    match end.reason.as_deref() {
        Some("OOMKilled") => Fault::OutOfMemory,
        _ if end.exit_code == KILLED => Fault::Killed,
        _ if is_full && name == SERVER_CONTAINER => Fault::DiskFull,
        _ => Fault::Exited,
    }
}

/// Formats a container's exit code and termination message. The message of a killed container is ignored: it is only
/// the tail of the log, not the cause.
pub(super) fn describe_termination(end: &ContainerStateTerminated) -> String {
    let killed = end.exit_code == KILLED;
    let said = end.message.as_deref().and_then(last_line);
    // Kubernetes gives some terminations a specific reason, such as `OOMKilled`. The generic reasons add nothing.
    let reason = end.reason.as_deref();
    let reason = reason.filter(|reason| !["Error", "Completed"].contains(reason));
    let words = match said.filter(|_| !killed).or(reason) {
        Some(words) => words,
        None if killed => "it was killed",
        None => "it left no message",
    };
    format!("ended with code {}: {words}", end.exit_code)
}

/// The last line that a server logs when it rejects its config, as Apache ZooKeeper does. The actual reason is on the
/// line before.
const INVALID_CONFIG: &str = "Invalid config, exiting abnormally";

fn last_line(text: &str) -> Option<&str> {
    text.lines()
        .map(str::trim)
        .rfind(|line| !line.is_empty() && *line != INVALID_CONFIG)
}

/// Shortens `text` to `MESSAGE_LEN_MAX` characters by cutting out the middle, because Kubernetes puts the cause of an
/// error last.
pub(super) fn shorten(text: &str) -> String {
    let length = text.chars().count();
    if length <= MESSAGE_LEN_MAX {
        return text.to_owned();
    }
    let begin = MESSAGE_LEN_MAX / 3;
    let left_out = length - MESSAGE_LEN_MAX + GAP.len();
    let mut kept: String = text.chars().take(begin).collect();
    kept.push_str(GAP);
    kept.extend(text.chars().skip(begin + left_out));
    kept
}

/// Returns the id of the other ensemble, if the server is down because its volume belongs to that ensemble.
pub(super) fn foreign_ensemble(server: &ContainerStatus) -> Option<String> {
    foreign_ensemble_id(current_exit(server)?.message.as_deref()?)
}

/// Extracts the other ensemble's id from a termination message. The advice puts the id into a shell command, so an id
/// with unusual characters counts as missing.
fn foreign_ensemble_id(message: &str) -> Option<String> {
    let ExitReason::ForeignEnsemble { ensemble_id: id } = ExitReason::find(message)?;
    let is_plain = id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    (is_plain && !id.is_empty()).then_some(id)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn last_log_line_skips_blank_lines_and_the_generic_exit_message() {
        let words = "2026 INFO starts\nzoo.cfg: tickTime=soon: not a number\nInvalid config, exiting abnormally\n\n";
        assert_eq!(
            last_line(words),
            Some("zoo.cfg: tickTime=soon: not a number")
        );
        assert_eq!(last_line("\n"), None);
    }

    #[test]
    fn foreign_ensemble_is_read_from_the_exit_reason() {
        let reason = |id: &str| {
            let ensemble_id = id.to_owned();
            ExitReason::ForeignEnsemble { ensemble_id }.to_line()
        };
        for (message, expected) in [
            (format!("{}\nany wording\n", reason("0f-1e")), Some("0f-1e")),
            ("another error\n".to_owned(), None),
            (format!("{}\nany wording\n", reason("$(reboot)")), None),
        ] {
            assert_eq!(
                foreign_ensemble_id(&message).as_deref(),
                expected,
                "{message}"
            );
        }
    }

    #[test]
    fn long_message_is_shortened_in_the_middle() {
        let short = "x".repeat(MESSAGE_LEN_MAX);
        assert_eq!(shorten(&short), short);
        let long = format!("ErrImagePull: {}: no such höst", "x".repeat(500));
        let kept = shorten(&long);
        assert_eq!(kept.chars().count(), MESSAGE_LEN_MAX);
        assert!(kept.starts_with("ErrImagePull: xxx"), "{kept}");
        assert!(kept.contains("xx [...] xx"), "{kept}");
        assert!(kept.ends_with("xx: no such höst"), "{kept}");
    }

    /// Builds a `ContainerStatus` as JSON.
    fn container(name: &str, state: Value) -> Value {
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state,
        })
    }

    /// Returns the fault and the message for a pod with the init containers `before` and the regular containers
    /// `beside`.
    fn diagnose(before: &[Value], beside: &[Value]) -> (Option<Fault>, String) {
        let status = json!({ "initContainerStatuses": before, "containerStatuses": beside });
        let found = pod_problem(&from_value(status).unwrap());
        found.map_or((None, String::new()), |found| (found.fault, found.message))
    }

    fn waits(reason: &str) -> Value {
        json!({ "waiting": { "reason": reason, "message": "so it is" } })
    }

    #[test]
    fn container_status_maps_to_a_fault_and_a_message() {
        for (reason, fault) in [
            ("ImagePullBackOff", Some(Fault::ImagePull)),
            ("ErrImagePull", Some(Fault::ImagePull)),
            ("CreateContainerConfigError", Some(Fault::ContainerCreation)),
            ("ContainerCreating", None),
        ] {
            let found = diagnose(&[], &[container(SERVER_CONTAINER, waits(reason))]);
            assert_eq!(found, (fault, format!("{reason}: so it is")));
        }
        let mut crashes = container(SERVER_CONTAINER, waits("CrashLoopBackOff"));
        crashes["lastState"] = json!({ "terminated": {
            "exitCode": 2, "message": "starts\nzoo.cfg:7: tickTime=soon: not a number\n",
        } });
        let words = "CrashLoopBackOff: ended with code 2: zoo.cfg:7: tickTime=soon: not a number"
            .to_owned();
        assert_eq!(
            diagnose(&[], std::slice::from_ref(&crashes)),
            (Some(Fault::Exited), words)
        );
        for (reason, words, fault) in [
            ("OOMKilled", "OOMKilled", Fault::OutOfMemory),
            ("Error", "it was killed", Fault::Killed),
        ] {
            // The kubelet uses the tail of the log as the termination message.
            let message = "2026-01-01T00:00:00Z INFO Following, leader 3";
            crashes["lastState"] = json!({ "terminated": {
                "exitCode": 137, "reason": reason, "message": message,
            } });
            let words = format!("CrashLoopBackOff: ended with code 137: {words}");
            let found = diagnose(&[], std::slice::from_ref(&crashes));
            assert_eq!(found, (Some(fault), words));
        }
        crashes["lastState"] = json!({ "terminated": {
            "exitCode": 1, "message": "/data/version-2/log.1: No space left on device (os error 28)",
        } });
        assert_eq!(
            diagnose(&[], std::slice::from_ref(&crashes)).0,
            Some(Fault::DiskFull)
        );
        // An image pull error takes precedence over the container's earlier crash.
        crashes["state"] = waits("ImagePullBackOff");
        assert_eq!(diagnose(&[], &[crashes]).0, Some(Fault::ImagePull));
    }

    #[test]
    fn failing_sidecar_or_init_container_is_reported_by_name_and_a_completed_one_is_ignored() {
        let runs = || container(SERVER_CONTAINER, json!({ "running": {} }));
        let done = container("setup", json!({ "terminated": { "exitCode": 0 } }));
        assert_eq!(diagnose(&[done], &[runs()]), (None, String::new()));
        let mesh = || container("mesh", waits("ImagePullBackOff"));
        let words = "container mesh: ImagePullBackOff: so it is".to_owned();
        let expected = (Some(Fault::ImagePull), words);
        assert_eq!(diagnose(&[], &[mesh(), runs()]), expected);
        let failed = container(
            "restore",
            json!({ "terminated": { "exitCode": 1, "message": "no such bucket" } }),
        );
        let words = "container restore: ended with code 1: no such bucket".to_owned();
        assert_eq!(diagnose(&[failed], &[]), (Some(Fault::Restore), words));
        let waiting = container(SERVER_CONTAINER, waits("PodInitializing"));
        assert_eq!(
            diagnose(&[mesh()], std::slice::from_ref(&waiting)),
            expected
        );
        assert_eq!(diagnose(&[], &[waiting]).1, "PodInitializing: so it is");
    }
}
