//! Messages from the election and quorum ports to the driver that runs the core.

use std::sync::Arc;

use tokio::sync::oneshot;
use zk_core::trust::PeerConnection;
use zk_core::{Input, LinkId};

use crate::net::outbox::Outbox;

/// A message from a peer connection's task to the driver that runs the core.
#[derive(Debug)]
pub enum PeerMessage {
    /// A learner's connection was accepted; its packets follow.
    LinkAccepted {
        /// The id of the new link. Accepted links have even ids.
        link: LinkId,
        /// The queue for packets to the learner.
        outbox: Arc<Outbox>,
        /// The learner's address and credential.
        connection: Box<PeerConnection>,
    },
    /// A barrier: the driver replies once the core has handled all earlier messages.
    Checkpoint(oneshot::Sender<()>),
    /// An input that the driver passes to the core unchanged.
    Input(Input),
}
