//! Delivers the core's events to the parts of the process that wait for them or keep a record of them.

use std::sync::Arc;

use quorate_observability::history::Election;
use quorate_observability::peer_failures::{Direction, PeerFailures};
use quorate_process::shutdown::RestartSignal;
use zk_core::PeerEvent;
use zk_core::trust::Distrust;

use crate::context::ServerContext;
use crate::core_handle::{CoreHandle, NewerConfig, TransferError};

/// The receivers of the core's events outside the driver.
#[derive(Debug)]
pub struct Subscribers {
    /// Receives the status and the results of leadership transfers, bootstrap requests and large reads.
    pub core: Arc<CoreHandle>,
    /// Receives the refusals between this server and others.
    pub peer_failures: Arc<PeerFailures>,
    /// Signalled if a new membership needs a restart.
    pub restart: RestartSignal,
}

impl Subscribers {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others have no subscriber"
    )]
    pub(super) fn notify(&self, context: &ServerContext, event: &PeerEvent) {
        let end_transfer = |result| _ = self.core.transfers.send_replace(Some(result));
        let end_bootstrap = |result| drop(self.core.bootstrap_result.send_replace(Some(result)));
        match event {
            PeerEvent::Transferred { to } => end_transfer(Ok(*to)),
            PeerEvent::TransferFailed { reason } => {
                end_transfer(Err(TransferError::Failed(reason)))
            }
            PeerEvent::TransferRefused { reason } => {
                end_transfer(Err(TransferError::Refused(*reason)))
            }
            PeerEvent::Bootstrapped => end_bootstrap(Ok(())),
            PeerEvent::BootstrapRefused { reason } => end_bootstrap(Err(reason.clone())),
            PeerEvent::LossAccepted(result) => {
                self.core.loss_result.send_replace(Some(*result));
            }
            PeerEvent::NewerConfig {
                from,
                config,
                is_forced,
            } => {
                self.core.newer_config.send_replace(Some(NewerConfig {
                    from: *from,
                    config: (**config).clone(),
                    is_forced: *is_forced,
                }));
            }
            PeerEvent::MayLeave => {
                self.core.may_leave.send_replace(true);
            }
            PeerEvent::DuplicateRefused { sid } => self.peer_failures.record_duplicate(*sid),
            PeerEvent::PeerRefused {
                sid,
                address,
                reason,
            } => self.peer_failures.record_refusal(*sid, *address, reason),
            PeerEvent::Unlisted { host } => {
                let why = format!("this server {}", Distrust::Unlisted);
                self.peer_failures.record(Direction::To(host), &why);
            }
            PeerEvent::Audited(audited) => context.telemetry.audit.record(audited),
            PeerEvent::Elected {
                leader,
                took_ms,
                cause,
                election,
            } => {
                let (at_ms, votes) = (context.clock.wall_ms(), election.as_deref());
                let election = Election::new(at_ms, *leader, *cause, *took_ms, votes);
                context.history.record_election(election);
            }
            PeerEvent::Serving { epoch } => context.history.record_epoch(*epoch),
            _ => {}
        }
    }
}
