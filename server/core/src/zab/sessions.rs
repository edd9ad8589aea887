//! Sends the packets for session leases and session moves. Shared by the leader and the learners.

use zk_wire::quorum::{Packet, SessionPacket};

use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;

/// The server that requested a renewal of session leases.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Renewer {
    /// This server, for its own clients.
    Local,
    /// The learner connected on this link.
    Learner(LinkId),
}

impl Renewer {
    /// Notifies the requester that the leader has touched its sessions and confirmed the leadership.
    pub(super) fn complete(self, all_alive: bool, local: &mut Local, out: &mut Outputs) {
        match self {
            Self::Local => local.leases_renewed(all_alive, out),
            Self::Learner(link) => send_sessions(link, SessionPacket::Renewed { all_alive }, out),
        }
    }
}

pub(super) fn send_sessions(link: LinkId, packet: SessionPacket, out: &mut Outputs) {
    let packet = Packet::Sessions(packet);
    out.push(Output::ToLink { link, packet });
}

/// Sends this server's table of session moves on `link`.
pub(super) fn send_moves(link: LinkId, local: &Local, out: &mut Outputs) {
    for packet in local.moves.packets() {
        send_sessions(link, packet, out);
    }
}
