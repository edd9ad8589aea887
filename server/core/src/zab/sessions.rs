//! Session packets that both a leader and an observer master send.

use zk_wire::quorum::{Packet, SessionPacket};

use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;

/// The server whose leases a renewal extends.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Renewer {
    /// This server.
    Local,
    /// The learner on this link.
    Learner(LinkId),
}

impl Renewer {
    /// Reports that the leader has touched the sessions and confirmed its leadership.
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

/// Sends this server's move table.
pub(super) fn send_moves(link: LinkId, local: &Local, out: &mut Outputs) {
    for packet in local.moves.packets() {
        send_sessions(link, packet, out);
    }
}
