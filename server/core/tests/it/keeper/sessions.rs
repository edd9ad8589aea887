//! Tests that a ClickHouse server's old session ends before its timeout once that server has opened a new session, with Keeper's
//! extensions on and off.

use zk_core::Input;
use zk_wire::Sid;

use super::client::Client;
use super::{FOLLOWER, LEADER, ensemble};
use crate::cluster::Cluster;
use crate::helpers::{THREE, has};

const NODE: &str = "/clickhouse/sessions/zookeeper/1";

/// Runs `test` with a client that `open` has connected to a follower, and that owns the ephemeral node `/lock`.
fn with_holder(open: fn(&mut Cluster, i64) -> Client, test: fn(&mut Cluster, Client)) {
    for has_extensions in [false, true] {
        let mut c = ensemble(THREE, |c| c.keeper.retain(|_| has_extensions));
        let mut holder = open(&mut c, FOLLOWER);
        for (end, _) in NODE.match_indices('/').skip(1) {
            holder.ask(&mut c, &format!("create {}", &NODE[..end]));
        }
        holder.ask(&mut c, &format!("create {NODE}"));
        holder.expect(&mut c, "create /lock flags=1 => /lock");
        test(&mut c, holder);
    }
}

fn stop_follower(c: &mut Cluster) {
    c.deliver((Sid(FOLLOWER), Input::Stopping));
    c.run(0);
    c.kill(FOLLOWER);
}

/// Opens a second session that identifies as the lock holder's ClickHouse server. Returns whether `/lock` exists 500 ms later.
fn is_locked_after_new_session(c: &mut Cluster) -> bool {
    Client::clickhouse(c, 2).ask(c, &format!("setData {NODE} data="));
    c.run(500);
    has(c, LEADER, "/lock")
}

#[test]
fn session_of_a_stopped_server_ends_when_clickhouse_opens_the_next_one_and_not_before() {
    with_holder(Client::clickhouse, |c, _| {
        stop_follower(c);
        let other = "create /clickhouse/sessions/zookeeper/2";
        Client::clickhouse(c, 2).ask(c, other);
        c.run(5000);
        assert!(has(c, LEADER, "/lock"));
        assert!(!is_locked_after_new_session(c));
    });
}

#[test]
fn connected_clickhouse_keeps_its_session_beside_a_clone_with_the_same_uuid() {
    with_holder(Client::clickhouse, |c, _| {
        assert!(is_locked_after_new_session(c));
    });
}

#[test]
fn another_client_keeps_its_session() {
    with_holder(Client::connect, |c, _| {
        stop_follower(c);
        assert!(is_locked_after_new_session(c));
    });
}

#[test]
fn resumed_session_is_kept() {
    with_holder(Client::clickhouse, |c, holder| {
        stop_follower(c);
        Client::open(c, 2, Some(&holder.session));
        assert!(is_locked_after_new_session(c));
    });
}
