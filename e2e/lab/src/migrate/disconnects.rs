//! Defines the client disconnects that a migration step may cause, and fails on all others.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::{Ensemble, Kind};

use crate::lab::downtime::{Cause, Downtimes};

/// Returns the client ports whose connections may drop during one migration step, each with the cause. `stopped` is the id of the
/// server that the step stops, if any.
pub(super) fn expected(ensemble: &Ensemble, stopped: Option<u8>) -> Vec<(Cause, u16)> {
    let (leader, mut expected) = (ensemble.current_leader(), Vec::new());
    for server in &ensemble.servers {
        let is_stopped = Some(server.id) == stopped;
        if is_stopped {
            expected.push((Cause::Stopped, server.ports.client));
        }
        if server.kind == Kind::Apache {
            expected.push((Cause::ApacheServer, server.ports.client));
            if is_stopped && leader == stopped {
                let all = ensemble.servers.iter();
                expected.extend(all.map(|server| (Cause::UnsealedEpoch, server.ports.client)));
            }
        }
    }
    expected
}

/// Stops a client program, and returns a summary of its report.
///
/// # Errors
/// When a client reports an error, a lost session, or an unexpected disconnect.
pub(super) fn explain(program: Program, downtimes: &Downtimes) -> Result<String> {
    let name = program.name;
    let report = program.finish(|_| Ok(()))?;
    let (mut causes, mut unexpected) = (BTreeMap::<Cause, u32>::new(), Vec::new());
    for (at_ms, port) in report.losses() {
        match downtimes.cause(at_ms, port) {
            Some(cause) => *causes.entry(cause).or_default() += 1,
            None => unexpected.push(format!("port {port} at {at_ms}")),
        }
    }
    ensure!(
        unexpected.is_empty(),
        "{name}: unexpected disconnects {unexpected:?}, outside {downtimes:?}"
    );
    Ok(format!(
        "{name}: {} operations, {} events, no error, no session lost; connections lost: {causes:?}",
        report.operations, report.events
    ))
}
