//! Logs the votes of elections and the packets of synchronization at the level `debug`.
//!
//! The core does no IO, so the shell logs these inputs and outputs under the core's targets: `zk_core=debug` shows them.

use std::fmt::{self, Display};

use tracing::debug;
use zk_core::{Input, LinkId, Output};
use zk_wire::election::Notification;
use zk_wire::quorum::Packet;

const ELECTION: &str = "zk_core::election";
const ZAB: &str = "zk_core::zab";

/// Logs an input of the core if it belongs to an election or a synchronization.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others belong to neither"
)]
pub fn on_input(input: &Input) {
    match input {
        Input::Notification {
            from, notification, ..
        } => {
            debug!(target: ELECTION, "vote from server {from}: {}", vote(notification))
        }
        Input::LearnerPacket { link, packet } | Input::LeaderPacket { link, packet } => {
            on_packet(*link, "received", packet)
        }
        Input::LeaderSnapshot { link, zxid, .. } => {
            step(*link, "received", format_args!("the snapshot at {zxid}"))
        }
        _ => {}
    }
}

/// Logs an output of the core if it belongs to an election or a synchronization.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others belong to neither"
)]
pub fn on_output(output: &Output) {
    match output {
        Output::Notify { to, notification } => {
            debug!(target: ELECTION, "vote to server {to}: {}", vote(notification))
        }
        Output::DialLeader { link, leader, .. } => {
            step(*link, "dials", format_args!("server {leader}"))
        }
        Output::ToLink { link, packet } => on_packet(*link, "sent", packet),
        Output::SnapshotToLink { link, state } => step(
            *link,
            "sent",
            format_args!("SNAP at {}", state.last_applied()),
        ),
        _ => {}
    }
}

fn vote(notification: &Notification) -> String {
    let Notification {
        state, vote, round, ..
    } = notification;
    let (leader, epoch, zxid) = (
        or_none(vote.leader),
        or_none(vote.epoch),
        or_none(vote.zxid),
    );
    format!("{state:?}, round {round}, candidate {leader}, epoch {epoch}, zxid {zxid}")
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

/// Logs a packet of discovery or synchronization, by Apache's name for it. Transactions and sessions are never logged.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others belong to the broadcast phase"
)]
fn on_packet(link: LinkId, verb: &str, packet: &Packet) {
    let log = |what: fmt::Arguments<'_>| step(link, verb, what);
    match packet {
        Packet::FollowerInfo(info) => log(format_args!(
            "FOLLOWERINFO of server {}, accepted epoch {}",
            info.sid, info.accepted_epoch
        )),
        Packet::ObserverInfo(info) => log(format_args!(
            "OBSERVERINFO of server {}, accepted epoch {}",
            info.sid, info.accepted_epoch
        )),
        Packet::LeaderInfo(epoch) => log(format_args!("LEADERINFO with epoch {epoch}")),
        Packet::AckEpoch { last_zxid, .. } => {
            log(format_args!("ACKEPOCH with last zxid {last_zxid}"))
        }
        Packet::Diff(zxid) => log(format_args!("DIFF to {zxid}")),
        Packet::Trunc(zxid) => log(format_args!("TRUNC to {zxid}")),
        Packet::Snap(zxid) => log(format_args!("SNAP at {zxid}")),
        Packet::NewLeader { zxid, .. } => log(format_args!("NEWLEADER {zxid}")),
        Packet::UpToDate => log(format_args!("UPTODATE")),
        _ => {}
    }
}

fn step(link: LinkId, verb: &str, what: fmt::Arguments<'_>) {
    debug!(target: ZAB, "link {} {verb} {what}", link.0);
}
