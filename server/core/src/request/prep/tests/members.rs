//! Tests the preparation of `reconfig`: the precedence of its error checks, its log events and the config znode.

use zk_wire::client::request::ReconfigRequest;
use zk_wire::membership::Membership;

use super::*;
use crate::status::PeerEvent;

fn line(n: u8) -> String {
    format!("server.{n}=10.0.0.{n}:2888:3888:participant;10.0.0.{n}:2181")
}

fn reconfig(joining: Option<&str>, leaving: Option<&str>, from_config: i64) -> Write {
    Write::Client(Request::Reconfig(ReconfigRequest {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
        new_members: None,
        from_config,
    }))
}

fn replace(members: &str) -> Write {
    Write::Client(Request::Reconfig(ReconfigRequest {
        new_members: Some(members.to_owned()),
        from_config: -1,
        ..ReconfigRequest::default()
    }))
}

#[test]
fn reconfig_returns_the_error_of_the_first_failing_check() {
    let mut b = Fixture::new();
    b.cfg.reconfig.enabled = false;
    check(&mut b, reconfig(Some("rubbish"), None, 5), -123);
    b.cfg.reconfig.enabled = true;
    check(&mut b, reconfig(Some("rubbish"), None, 5), -6);
    let text = [line(1), line(2), line(3)].join("\n");
    let text = format!("{text}\nversion=100000000");
    b.cfg.membership = Some(Membership::parse(&text).unwrap());
    check(&mut b, reconfig(Some("rubbish"), None, 5), -103);
    check(&mut b, reconfig(Some("rubbish"), None, 0x1_0000_0000), -8);
    check(&mut b, reconfig(None, Some("x"), -1), -5);
    check(&mut b, reconfig(None, Some("1,2"), -1), -8);
    check(&mut b, replace(&line(1)), -8);
    // Of the new voters 1, 4 and 5, only server 1 is connected, which is no quorum.
    let joining = [line(4), line(5)].join(",");
    check(&mut b, reconfig(Some(&joining), Some("2,3"), -1), -13);
    check(&mut b, replace(&[line(1), line(4)].join(",")), -13);
    check(&mut b, reconfig(Some(&line(4)), Some("3"), -1), -102);
    let several = line(4).replace('=', "=10.0.1.4:2888:3888|");
    check(&mut b, reconfig(Some(&several), Some("3"), -1), -8);
    b.cfg.reconfig.multi_address = true;
    check(&mut b, reconfig(Some(&several), Some("3"), -1), -102);
    check(&mut b, reconfig(None, None, -1), -102);
    check(&mut b, replace(&[line(1), line(2)].join(",")), -102);
    b.auth = vec![Id::new("super", "")];
    b.cfg.reconfig.standalone_enabled = false;
    b.apply();
    let text = [line(1), line(2), line(4)].join("\n");
    let TxnBody::SetData { data, version, .. } =
        b.prep(9, reconfig(Some(&line(4)), Some("3"), 0x1_0000_0000))
    else {
        panic!("1 and 2 are a quorum of three");
    };
    let expected = format!(
        "{text}\nversion={:x}",
        0x1_0000_0000_i64 + i64::from(b.counter)
    );
    assert_eq!((data, version), (Some(expected.into()), -1));
    b.apply();
}

/// The client gets only an error code, so the server must log the reason for its administrators.
#[test]
fn refused_reconfig_is_reported_once_with_client_address_and_reason() {
    let mut b = Fixture::new();
    b.auth.insert(0, Id::new("digest", "u:h"));
    b.cfg.membership = Some(Membership::parse(&[line(1), line(2)].join("\n")).unwrap());
    for (standalone_enabled, leaving, expected) in [
        (
            true,
            "2",
            "the number of voters would be 1, and at least 2 are needed; standaloneEnabled=false allows a single voter",
        ),
        (
            false,
            "1,2",
            "the number of voters would be 0, and at least 1 are needed",
        ),
    ] {
        b.cfg.reconfig.standalone_enabled = standalone_enabled;
        check(&mut b, reconfig(None, Some(leaving), -1), -8);
        let refused = PeerEvent::ReconfigRefused {
            client: "127.0.0.1".to_owned(),
            reason: expected.to_owned(),
        };
        assert_eq!(b.out.take_refused(), Some(refused));
        assert_eq!(b.out.take_refused(), None, "it is reported once");
    }
}

#[test]
fn versioned_set_data_on_the_config_node_after_a_reconfig_fails_with_bad_version() {
    let mut b = Fixture::new();
    b.cfg.membership = Some(Membership::parse(&[line(1), line(2)].join("\n")).unwrap());
    b.auth = vec![Id::new("super", "")];
    check(&mut b, reconfig(None, None, -1), 0);
    for version in [0, 1] {
        check(&mut b, set("/zookeeper/config", version), -103);
    }
}
