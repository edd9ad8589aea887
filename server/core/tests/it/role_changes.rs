//! Tests a learner whose role or leader is changed by a reconfiguration.

use zk_core::{Input, LinkId};
use zk_wire::membership::Membership;
use zk_wire::quorum::{Packet, SessionPacket, TransferPacket};
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Sid, Zxid};

use crate::helpers::{THREE, exists};
use crate::learner::{new_leader, says, with_client};
use crate::scripted::{ScriptedServer, Setup, TICK_MS, entry, z};

const OBSERVER: &str = "server.4=d:2888:3888:observer";
const VOTER: &str = "server.4=d:2888:3888";

fn fourth() -> Setup {
    Setup::new(4, &format!("{THREE}\n{OBSERVER}"))
}

/// Returns an INFORMANDACTIVATE packet for a config with the three voters and the additional `lines`.
fn activate(zxid: Zxid, lines: &str, leader: i64) -> Packet {
    let mut next = Membership::parse(&format!("{THREE}\n{lines}")).unwrap();
    next.version = zxid.to_wire();
    let body = TxnBody::SetData {
        path: "/zookeeper/config".into(),
        data: Some(next.to_text().into()),
        version: 1,
        reconfig: true,
    };
    let (leader, txn) = (Sid(leader), entry(zxid, body).raw);
    Packet::InformAndActivate { zxid, leader, txn }
}

/// Completes the server's latest connection attempt, and synchronizes the server in `epoch`.
fn synchronized(s: &mut ScriptedServer, epoch: u32) -> LinkId {
    let (link, _) = *s.dialed.last().unwrap();
    s.give(Input::LeaderConnected { link });
    let diff = Packet::Diff(s.peer.status().zxid_logged);
    says(
        s,
        link,
        [
            Packet::LeaderInfo(Epoch(epoch)),
            diff,
            new_leader(epoch),
            Packet::UpToDate,
        ],
    );
    assert!(s.peer.status().serving);
    link
}

#[test]
fn only_the_first_role_change_waits_for_in_flight_writes_and_only_if_clients_may_stay_connected() {
    for (time_max_ms, changes, waits) in [(10_000, 1, true), (0, 1, false), (10_000, 2, false)] {
        let mut setup = fourth();
        setup.config.hold.time_max_ms = time_max_ms;
        let (mut s, link, client) = with_client(setup);
        s.asks(client, 1, crate::helpers::create("/a", 0));
        let both = [activate(z(1, 2), VOTER, 3), activate(z(1, 3), OBSERVER, 3)];
        says(&mut s, link, both.into_iter().take(changes));
        assert_eq!(!s.has_closed(link), waits, "{time_max_ms} {changes}");
    }
}

/// With `EpochSealed`, a leader confirms that it has stopped serving and has reported every session reconnect. Without that
/// packet, the session may have moved to another server unnoticed.
#[test]
fn client_resumes_under_a_leader_without_session_move_tracking_only_if_the_old_epoch_ended_cleanly()
{
    for sealed in [true, false] {
        let (mut s, link, client) = with_client(fourth());
        for _ in 0..21 {
            s.run(TICK_MS / 2);
            says(&mut s, link, [Packet::Ping { zxid: z(1, 1) }]);
        }
        says(
            &mut s,
            link,
            sealed.then_some(Packet::Sessions(SessionPacket::EpochSealed)),
        );
        let more = format!("{OBSERVER}\nserver.5=e:2888:3888:observer");
        says(&mut s, link, [activate(z(1, 2), &more, 2)]);
        synchronized(&mut s, 2);
        s.asks(client, 1, exists("/", false));
        assert_eq!(!s.answers(client).is_empty(), sealed);
    }
}

#[test]
fn observer_with_a_pending_promotion_refuses_a_leadership_offer() {
    let (mut s, link, client) = with_client(fourth());
    s.asks(client, 1, crate::helpers::create("/a", 0));
    let offer = Packet::Transfer(TransferPacket::Offer(z(1, 2)));
    says(&mut s, link, [activate(z(1, 2), VOTER, 3), offer]);
    assert_eq!(
        s.take_sent(link).pop(),
        Some(Packet::Transfer(TransferPacket::Refused))
    );
}

#[test]
fn reconfig_with_a_new_leader_closes_the_old_link_despite_in_flight_writes() {
    let (mut s, link, client) = with_client(fourth());
    s.asks(client, 1, crate::helpers::create("/a", 0));
    says(&mut s, link, [activate(z(1, 2), VOTER, 2)]);
    assert!(s.has_closed(link));
}
