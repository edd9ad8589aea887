//! Tests the enforcement of hard quota limits on writes.

use super::*;

pub(super) fn with_data(path: &str, data: &'static str) -> Write {
    let create = CreateRequest {
        data: Some(Bytes::from_static(data.as_bytes())),
        ..create_request(path, 0)
    };
    Write::Client(Request::Create {
        create,
        op: CreateOp::Create,
    })
}

fn set_to(path: &str, data: &'static str, version: i32) -> Write {
    Write::Client(Request::SetData {
        path: path.into(),
        data: Some(Bytes::from_static(data.as_bytes())),
        version,
    })
}

/// Returns a fixture in which `/q` has one byte of data and an enforced quota with `limits`.
fn limited(limits: &'static str) -> Fixture {
    let mut b = Fixture::new();
    for write in [
        with_data("/q", "1"),
        with_data("/zookeeper/quota/q", ""),
        with_data("/zookeeper/quota/q/zookeeper_limits", limits),
        with_data("/zookeeper/quota/q/zookeeper_stats", ""),
    ] {
        check(&mut b, write, 0);
    }
    b.apply();
    b.cfg.node_settings.enforce_quota = true;
    b
}

#[test]
fn hard_quota_limits_reject_writes_and_soft_limits_do_not() {
    let mut b = limited("count=1,bytes=1=;byteHardLimit=3;countHardLimit=2");
    check(&mut b, set_to("/q", "1234", 7), -125);
    check(&mut b, set_to("/q", "123", 7), -103);
    check(&mut b, set_to("/q", "123", 0), 0);
    b.apply();
    check(&mut b, set_to("/q", "456", -1), 0);
    check(&mut b, with_data("/q/a", "1"), -125);
    check(&mut b, with_data("/q", "1234"), -110);
    check(&mut b, with_data("/q/..", "1234"), -8);
    // Usage counts only committed writes, so both creates pass although the quota has room for just one.
    check(&mut b, with_data("/q/a", ""), 0);
    check(&mut b, with_data("/q/b", ""), 0);
    b.apply();
    check(&mut b, with_data("/q/c", ""), -125);
    check(&mut b, delete("/q/b", -1), 0);
    b.apply();
    check(&mut b, with_data("/q/c", ""), -125);
    check(&mut b, with_data("/elsewhere", "123456"), 0);
    b.cfg.node_settings.enforce_quota = false;
    check(&mut b, with_data("/q/c", "123456"), 0);
    b.apply();
}

#[test]
fn hard_limit_rejects_only_writes_that_increase_the_limited_resource() {
    let shorter = || set_to("/q", "", 0);
    let longer = || set_to("/q", "12", 0);
    let other = || set_to("/q", "2", 0);
    let empty = || with_data("/q/a", "");
    let full = || with_data("/q/a", "1");
    for (limits, write, code) in [
        // The usage already exceeds each of these limits before the write.
        ("count=0,bytes=0", full(), 0),
        ("count=0,bytes=0", longer(), 0),
        ("countHardLimit=0", empty(), -125),
        ("countHardLimit=0", longer(), 0),
        ("byteHardLimit=0", full(), -125),
        ("byteHardLimit=0", longer(), -125),
        ("byteHardLimit=0", shorter(), 0),
        ("byteHardLimit=0", other(), 0),
        ("byteHardLimit=0", empty(), 0),
    ] {
        let mut b = limited(limits);
        check(&mut b, write.clone(), code);
        let reported: &[&str] = if code == 0 { &[] } else { &["q"] };
        let over = b.out.take_over_quota();
        assert!(
            over.iter().map(|n| &**n).eq(reported.iter().copied()),
            "{limits} {over:?}"
        );
        assert!(b.out.take_over_quota().is_empty(), "it is reported once");
    }
}

/// A client can overwrite the `zookeeper_stats` node with arbitrary text.
#[test]
fn unparsable_quota_stats_fail_only_writes_checked_against_a_limit() {
    for (limits, creates, sets) in [
        ("countHardLimit=9", -5, 0),
        ("byteHardLimit=9", 0, -5),
        ("count=-1,bytes=-1", 0, 0),
    ] {
        let mut b = limited(limits);
        let usage = "/zookeeper/quota/q/zookeeper_stats";
        check(&mut b, set_to(usage, "much", -1), 0);
        b.apply();
        check(&mut b, with_data("/q/a", ""), creates);
        check(&mut b, set_to("/q", "12", -1), sets);
    }
}

#[test]
fn multi_reports_quota_exceeded_on_the_offending_op() {
    let mut b = limited("count=-1,bytes=-1=;countHardLimit=1");
    let op = |path: &str| MultiOp::Create {
        create: create_request(path, 0),
        op: CreateOp::Create,
    };
    let ops = vec![op("/free"), op("/q/a")];
    let TxnBody::Multi(bodies) = b.prep(1, Write::Client(Request::Multi(ops))) else {
        panic!()
    };
    assert_eq!(bodies[1], TxnBody::Error { code: -125 });
    b.apply();
}

#[test]
fn unparsable_quota_limits_fail_create_and_set_data_in_the_subtree() {
    let mut b = limited("ten nodes");
    check(&mut b, with_data("/q/a", ""), -5);
    check(&mut b, set_to("/q", "1", 9), -5);
    check(&mut b, delete("/q", 9), -103);
    let multi = Write::Client(Request::Multi(vec![
        MultiOp::Create {
            create: create_request("/free", 0),
            op: CreateOp::Create,
        },
        MultiOp::SetData {
            path: "/q".into(),
            data: None,
            version: -1,
        },
    ]));
    check(&mut b, multi, -5);
    check(&mut b, create("/free", 0), 0);
    b.apply();
}

/// Like [`limited`], but `/q` is a tenant's root, and `enforceQuota` is off.
fn tenant(limits: &'static str) -> Fixture {
    let mut b = limited(limits);
    (b.cfg.node_settings.enforce_quota, b.auth) = (false, vec![Id::new("super", "")]);
    for path in ["", "/roots", "/roots/:q"] {
        check(
            &mut b,
            with_data(&format!("/zookeeper/tenants{path}"), ""),
            0,
        );
    }
    b.apply();
    b
}

#[test]
fn tenant_quota_counts_the_writes_in_flight_once() {
    let mut b = tenant("count=-1,bytes=-1=;byteHardLimit=5;countHardLimit=3");
    check(&mut b, with_data("/q/a", "12"), 0);
    check(&mut b, with_data("/q/b", "123"), -125);
    b.apply_some(1);
    check(&mut b, with_data("/q/b", "12"), 0);
    check(&mut b, with_data("/q/c", ""), -125);
    check(&mut b, delete("/q/a", -1), 0);
    check(&mut b, with_data("/q/c", "12"), 0);
    check(&mut b, set_to("/q", "12", -1), -125);
    b.apply();
    assert_eq!(b.out.tenant_usage.of("/q"), UsageChange::default());
}

#[test]
fn multi_beyond_a_tenant_quota_fails_and_reserves_nothing() {
    let mut b = tenant("count=-1,bytes=-1=;countHardLimit=3");
    let ops = ["/q/a", "/q/b", "/q/c"].map(|path| MultiOp::Create {
        create: create_request(path, 0),
        op: CreateOp::Create,
    });
    let TxnBody::Multi(bodies) = b.prep(1, Write::Client(Request::Multi(ops.into()))) else {
        panic!()
    };
    assert_eq!(bodies[2], TxnBody::Error { code: -125 });
    check(&mut b, create("/q/a", 0), 0);
    check(&mut b, create("/q/b", 0), 0);
}

#[test]
fn tenant_above_its_quota_may_shrink_a_node() {
    let mut b = tenant("count=-1,bytes=-1=;byteHardLimit=9");
    check(&mut b, set_to("/q", "123456789", -1), 0);
    check(
        &mut b,
        set_to(
            "/zookeeper/quota/q/zookeeper_limits",
            "count=-1,bytes=-1=;byteHardLimit=1",
            -1,
        ),
        0,
    );
    b.apply();
    check(&mut b, set_to("/q", "12345", -1), 0);
    check(&mut b, set_to("/q", "123456", -1), -125);
}
