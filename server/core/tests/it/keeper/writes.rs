//! Tests the result of each write and check operation of ClickHouse Keeper, and its effect on the tree.

use zk_wire::Stat;
use zk_wire::client::Request;
use zk_wire::client::keeper::{Batch, KeeperWrite};

use super::client::steps;
use super::notation::ANY_STAT;
use super::{Fixture, defaults};

/// Runs each case, `REQUEST => REPLY; EFFECT`, on a fresh tree: alone, and between two other parts of a multi. A case
/// without an effect must leave every `Stat` as it was.
fn check(cases: &str) {
    for (request, expected) in steps(cases) {
        let (reply, effect) = expected.split_once("; ").unwrap_or((expected, ""));
        let is_error = reply.starts_with(char::is_uppercase);
        let in_multi = match is_error {
            true => (format!("(undone, {reply}, skipped)"), String::new()),
            false => (
                format!("(v1 n0, {reply}, v2 n0)"),
                format!("{effect} /z(version+2)").trim().to_owned(),
            ),
        };
        let multi = format!("multi: setData /z; {request}; setData /z");
        let alone = (reply.to_owned(), effect.to_owned());
        for (request, expected) in [(request, alone), (multi.as_str(), in_multi)] {
            Fixture::each(defaults, |f| {
                assert_eq!(f.effect_of(request), expected, "{request}");
            });
        }
    }
}

#[test]
fn check_op_succeeds_only_for_an_existing_readable_node_with_a_matching_version() {
    check(
        "check /a               => ok
         check /a version=1     => ok
         check /a version=0     => BadVersion
         check /missing         => NoNode
         check /no-read         => NoAuth
         check /a/              => BadArguments",
    );
}

#[test]
fn check_not_exists_fails_only_for_a_node_with_that_version() {
    check(
        "checkNotExists /a                  => NodeExists
         checkNotExists /                   => NodeExists
         checkNotExists /a version=1        => NodeExists
         checkNotExists /a version=0        => ok
         checkNotExists /missing            => ok
         checkNotExists /missing version=0  => ok
         checkNotExists /missing/x          => ok
         checkNotExists /a/                 => ok
         checkNotExists /no-read            => NodeExists
         checkNotExists /no-read version=7  => NoAuth
         checkNotExists /no-read/missing    => ok",
    );
}

#[test]
fn create_if_not_exists_creates_a_missing_node() {
    check(
        "createIfNotExists /a/new             => /a/new; /a(cversion+1) +/a/new
         createIfNotExists /a/new flags=1     => /a/new; /a(cversion+1) +/a/new
         createIfNotExists /a/new acl=empty   => InvalidAcl
         createIfNotExists /a/                => BadArguments
         createIfNotExists /a/new flags=2     => BadArguments
         createIfNotExists /a/new flags=3     => BadArguments
         createIfNotExists /a/new flags=5     => BadArguments",
    );
}

#[test]
fn create_if_not_exists_leaves_an_existing_node_and_its_parent_unchanged() {
    check(
        "createIfNotExists /a data=other   => /a
         createIfNotExists /a flags=1      => /a
         createIfNotExists /a/e            => /a/e
         createIfNotExists /no-read        => /no-read
         createIfNotExists /a acl=empty    => /a
         createIfNotExists /               => /
         createIfNotExists /a flags=2      => BadArguments",
    );
}

#[test]
fn create_if_not_exists_of_an_existing_node_needs_no_permission() {
    check("createIfNotExists /read-only/x => /read-only/x");
    Fixture::each(defaults, |f| {
        f.expect_admin("create /read-only/closed acl=a => /read-only/closed");
        f.expect("createIfNotExists /read-only/closed => /read-only/closed");
    });
}

#[test]
fn create_if_not_exists_fails_under_a_missing_read_only_or_ephemeral_parent() {
    check(
        "createIfNotExists /missing/x             => NoNode
         createIfNotExists /missing/x flags=2     => NoNode
         createIfNotExists /missing/x acl=empty   => NoNode
         createIfNotExists /read-only/new         => NoAuth
         createIfNotExists /a/e/x                 => NoChildrenForEphemerals
         createIfNotExists /a/e/x flags=2         => NoChildrenForEphemerals",
    );
}

#[test]
fn create_if_not_exists_stores_the_data_the_acl_and_the_owner() {
    Fixture::each(defaults, |f| {
        f.expect(
            "createIfNotExists /new data=N acl=r flags=1 => /new
             createIfNotExists /new data=other           => /new
             getData /new                                => 'N' v0 n0
             setData /new                                => NoAuth",
        );
        assert_eq!(f.tree()["/new"].ephemeral_owner, f.client.session.session.0);
    });
}

#[test]
fn remove_recursive_removes_the_subtree_up_to_its_limit() {
    check(
        "removeRecursive /a                   => ok; /(cversion+1) -/a -/a/b -/a/b/c -/a/d -/a/e
         removeRecursive /a limit=5           => ok; /(cversion+1) -/a -/a/b -/a/b/c -/a/d -/a/e
         removeRecursive /a limit=4           => NotEmpty
         removeRecursive /a/b limit=4294967295 => ok; /a(cversion+1) -/a/b -/a/b/c
         removeRecursive /a/b limit=1         => NotEmpty
         removeRecursive /a/b limit=0         => NotEmpty
         removeRecursive /leaf limit=1        => ok; /(cversion+1) -/leaf
         removeRecursive /leaf limit=0        => ok; /(cversion+1) -/leaf
         removeRecursive /missing             => ok
         removeRecursive /missing/x           => ok
         removeRecursive /                    => BadArguments
         removeRecursive /zookeeper           => BadArguments
         removeRecursive /zookeeper/quota     => BadArguments
         removeRecursive /a/                  => BadArguments",
    );
}

#[test]
fn remove_recursive_needs_delete_on_the_parent_of_every_node() {
    check(
        "removeRecursive /read-only/x         => NoAuth
         removeRecursive /read-only/missing   => NoAuth
         removeRecursive /read-only           => NoAuth
         removeRecursive /guarded             => NoAuth
         removeRecursive /guarded/no-delete   => NoAuth
         removeRecursive /guarded/other       => ok; /guarded(cversion+1) -/guarded/other
         removeRecursive /no-read             => ok; /(cversion+1) -/no-read -/no-read/x",
    );
}

#[test]
fn check_stat_fails_for_a_missing_or_unreadable_node_or_a_version_or_stat_mismatch() {
    check(
        "checkStat /a                                                  => ok
         checkStat /a version=1 numChildren=3 cversion=3 dataLength=1  => ok
         checkStat /a version=0                                        => BadVersion
         checkStat /a version=1 numChildren=2                          => BadVersion
         checkStat /a/d dataLength=0 owner=0                           => ok
         checkStat /a/e owner=0                                        => BadVersion
         checkStat /missing                                            => NoNode
         checkStat /no-read version=7                                  => NoAuth",
    );
}

#[test]
fn check_stat_compares_each_of_the_eleven_fields() {
    // Each closure copies one field of a `Stat` and adds an offset to it.
    let fields: [fn(&mut Stat, &Stat, i32); 11] = [
        |to, from, by| to.czxid = from.czxid + i64::from(by),
        |to, from, by| to.mzxid = from.mzxid + i64::from(by),
        |to, from, by| to.ctime = from.ctime + i64::from(by),
        |to, from, by| to.mtime = from.mtime + i64::from(by),
        |to, from, by| to.version = from.version + by,
        |to, from, by| to.cversion = from.cversion + by,
        |to, from, by| to.aversion = from.aversion + by,
        |to, from, by| to.ephemeral_owner = from.ephemeral_owner + i64::from(by),
        |to, from, by| to.data_length = from.data_length + by,
        |to, from, by| to.num_children = from.num_children + by,
        |to, from, by| to.pzxid = from.pzxid + i64::from(by),
    ];
    Fixture::each(defaults, |f| {
        // Make the zxids, the times and the counters of `/a` differ from each other.
        f.c.run(5);
        f.expect(
            "setData /a data=1234567   => v2 n3
             setAcl /a                 => v2 n3
             create /a/f               => /a/f
             delete /a/d               => ok",
        );
        for path in ["/a", "/a/e"] {
            let actual = f.tree()[path];
            let mut cases = vec![(actual, "ok")];
            for copy in fields {
                for (offset, reply) in [(0, "ok"), (1, "BadVersion")] {
                    let mut expected = ANY_STAT;
                    copy(&mut expected, &actual, offset);
                    cases.push((expected, reply));
                }
            }
            for (expected, reply) in cases {
                let check = KeeperWrite::CheckStat {
                    path: path.to_owned(),
                    version: -1,
                    expected,
                };
                let request = Request::KeeperWrite(Batch::One(check));
                f.client.send_request(&mut f.c, request);
                assert_eq!(f.client.receive(&mut f.c), reply, "{path} {expected:?}");
            }
        }
    });
}

#[test]
fn try_remove_deletes_a_leaf_and_returns_ok_for_a_missing_non_empty_or_wrong_version_node() {
    check(
        "tryRemove /leaf                => ok; /(cversion+1) -/leaf
         tryRemove /leaf version=1      => ok; /(cversion+1) -/leaf
         tryRemove /a/e                 => ok; /a(cversion+1) -/a/e
         tryRemove /guarded/other       => ok; /guarded(cversion+1) -/guarded/other
         tryRemove /leaf version=0      => ok
         tryRemove /a                   => ok
         tryRemove /missing             => ok
         tryRemove /missing/x           => ok
         tryRemove /read-only/x         => NoAuth
         tryRemove /read-only/missing   => NoAuth
         tryRemove /                    => BadArguments",
    );
}

#[test]
fn built_in_keeper_nodes_reject_writes_and_check_ops() {
    check(
        "create /keeper/feature_flags               => BadArguments
         setData /keeper/api_version                => BadArguments
         delete /keeper/max_request_size            => BadArguments
         check /keeper/availability_zone            => BadArguments
         checkNotExists /keeper/feature_flags       => BadArguments
         createIfNotExists /keeper/feature_flags    => BadArguments
         removeRecursive /keeper/feature_flags      => BadArguments
         checkStat /keeper/feature_flags            => BadArguments
         tryRemove /keeper/feature_flags            => BadArguments
         createIfNotExists /keeper                  => /keeper; /(cversion+1) +/keeper",
    );
    Fixture::each(defaults, |f| {
        f.expect("setAcl /keeper/feature_flags => BadArguments");
    });
}

#[test]
fn multi_with_remove_recursive_returns_the_usual_result_for_each_other_op() {
    Fixture::each(
        |c| c.kinds.extended_types = true,
        |f| {
            f.expect(
                "multi: delete /leaf; removeRecursive /a; delete /a0/x; tryRemove /a0; check /z
                     => (ok, ok, ok, ok, ok)
                 multi: removeRecursive /a-1; removeRecursive /mixed; create /z/ flags=2; setData /z
                     => (ok, ok, /z/0000000000, v1 n1)
                 multi: removeRecursive /z; create2 /b; createContainer /c flags=4; checkStat /c owner=0
                     => (ok, /b v0 n0, /c v0 n0, ok)
                 multi: createTtl /t flags=6 ttl=9000; removeRecursive /c
                     => (/t0000000011 v0 n0, ok)
                 multi:
                     => ()",
            );
        },
    );
}
