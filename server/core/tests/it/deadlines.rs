//! Tests that a leader's `syncLimit` timeouts fire at the exact millisecond.

use zk_core::Input;
use zk_wire::quorum::{ComparisonPacket, Packet};

use crate::helpers::create;
use crate::leader::three;
use crate::scripted::{SYNC_LIMIT, TICK_MS};

const SYNC_MS: u64 = SYNC_LIMIT * TICK_MS;

#[test]
fn a_follower_that_is_silent_or_does_not_acknowledge_is_dropped_at_sync_limit() {
    for is_silent in [true, false] {
        let (mut s, [one, two]) = three();
        let client = s.client();
        s.ack(&[one, two]);
        s.run(TICK_MS);
        if is_silent {
            s.mute.push(one);
        } else {
            s.asks(client, 1, create("/a", 0));
            s.ack(&[two]);
        }
        s.run(SYNC_MS - 1);
        assert!(!s.has_closed(one), "silent: {is_silent}");
        s.run(1);
        assert!(s.has_closed(one), "silent: {is_silent}");
    }
}

#[test]
fn digest_comparison_without_a_quorum_times_out_at_sync_limit() {
    let (mut s, [one, _]) = three();
    s.receive(one, Packet::Comparison(ComparisonPacket::Differs));
    s.run(SYNC_MS - 1);
    assert_eq!(s.reported("NoDigestQuorum"), 0);
    s.now_ms += 1;
    s.give(Input::Tick);
    assert_eq!(s.reported("NoDigestQuorum"), 1);
}
