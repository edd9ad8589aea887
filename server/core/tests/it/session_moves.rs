//! Tests that a connection survives a leader change only if its session provably has not moved to another server.

use crate::helpers::{create, exists, three};
use crate::suspended_connections::{MOVED, isolate_server_1};
use crate::syncs::sync;

#[test]
fn a_delayed_write_is_not_executed_after_its_client_has_moved_and_synced() {
    for is_killed in [false, true] {
        let mut c = three();
        let (stays, _) = c.connect(1, None);
        let (old, session) = c.connect(1, None);
        isolate_server_1(&mut c);
        c.send(1, old, 1, create("/late", 0));
        let (new, _) = c.connect(2, Some(&session));
        c.send_all(2, new, [(1, sync()), (2, exists("/late", false))]);
        assert_eq!(c.headers(new), [(1, 0), (2, -101)]);

        match is_killed {
            true => c.kill(3),
            false => c.transfer(3, Some(2)),
        }
        c.resume(1, |_| {});
        c.run(1000);
        assert_eq!(c.take(old), [MOVED], "{is_killed}");
        c.send_all(1, stays, [(1, sync()), (2, exists("/late", false))]);
        assert_eq!(c.headers(stays), [(1, 0), (2, -101)], "{is_killed}");
    }
}
