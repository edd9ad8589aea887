//! Tests which watches ClickHouse Keeper's read operations set, and which watches its write operations fire.

use zk_core::Input;

use super::client::{Client, steps};
use super::{Fixture, defaults};

/// Runs each case, `READ => EVENTS`, alone and in a multiRead. After the read, another client changes the tree twice.
fn check(cases: &str) {
    for (read, events) in steps(cases) {
        for request in [read.to_owned(), format!("multiRead: exists /z; {read}")] {
            Fixture::each(defaults, |f| {
                f.ask(&request);
                let changes =
                    "multi: setData /a; setData /a/b; create /a/b/ flags=2; create /a/ flags=2;
                    createIfNotExists /missing; create /missing/ flags=2; setData /missing;
                    setData /no-read; create /no-read/ flags=2; setData /z";
                let mut writer = Client::clickhouse(&mut f.c, 2);
                f.expect_admin("setAcl /no-read => v0 n1");
                for expected in [events, ""] {
                    assert!(!writer.ask(&mut f.c, changes).contains("undone"));
                    assert_eq!(f.client.receive(&mut f.c), expected, "{request}");
                }
            });
        }
    }
}

#[test]
fn a_successful_read_sets_a_one_shot_watch_of_its_kind() {
    check(
        "exists /a watch                            => NodeDataChanged /a
         getData /a watch                           => NodeDataChanged /a
         getChildren /a watch                       => NodeChildrenChanged /a
         getChildren2 /a watch                      => NodeChildrenChanged /a
         filteredList /a watch                      => NodeChildrenChanged /a
         filteredList /a watch filter=ephemeral     => NodeChildrenChanged /a
         detailedList /a watch withStat withData    => NodeChildrenChanged /a
         getData /a                                 =>
         filteredList /a                            =>
         detailedList /a withStat withData          =>
         listRecursive /a                           =>",
    );
}

#[test]
fn only_exists_watches_a_missing_node_and_no_read_watches_an_unreadable_one() {
    check(
        "exists /missing watch         => NodeCreated /missing
         getData /missing watch        =>
         getChildren2 /missing watch   =>
         filteredList /missing watch   =>
         detailedList /missing watch   =>
         exists /no-read watch         =>
         getData /no-read watch        =>
         filteredList /no-read watch   =>
         detailedList /no-read watch   =>",
    );
}

#[test]
fn remove_recursive_fires_the_watches_of_each_node_children_first() {
    Fixture::each(defaults, |f| {
        f.ask("multiRead: getData /a watch; exists /a/b/c watch; getChildren /a/b watch; getChildren / watch");
        let events = [
            "NodeDeleted /a/b/c",
            "NodeChildrenChanged /a/b",
            "NodeDeleted /a",
            "NodeChildrenChanged /",
            "ok",
        ];
        f.expect_admin("watchRecursively /a => ok");
        assert_eq!(f.ask("removeRecursive /a"), events.join(" | "));
        let deleted = ["/a/e", "/a/d", "/a/b/c", "/a/b", "/a"];
        let deleted = deleted.map(|path| format!("NodeDeleted {path}"));
        assert_eq!(f.admin.receive(&mut f.c), deleted.join(" | "));
    });
}

#[test]
fn a_write_fires_watches_only_if_it_changes_the_tree() {
    Fixture::each(defaults, |f| {
        f.expect(
            "watchRecursively /                          => ok
             createIfNotExists /a                        => /a
             tryRemove /a                                => ok
             removeRecursive /missing                    => ok
             removeRecursive /a limit=2                  => NotEmpty
             multi: removeRecursive /a; check /missing   => (undone, NoNode)
             multi: checkStat /a; checkNotExists /new    => (ok, ok)
             createIfNotExists /new                      => NodeCreated /new | /new
             tryRemove /new                              => NodeDeleted /new | ok",
        );
    });
}

#[test]
fn large_read_returns_the_state_before_a_concurrent_write_and_then_its_watches_fire() {
    let cases =
        "filteredList /z watch filter=persistent => 600 names v0 n600 | NodeChildrenChanged /z
         detailedList /z watch filter=ephemeral => [] v0 n600 [] [] | NodeChildrenChanged /z
         listRecursive /z                       => 600 names
         multiRead: listRecursive /z; exists /z/new watch; getData /a watch
             => (600 names, NoNode, 'A' v1 n3) | NodeCreated /z/new | NodeDataChanged /a";
    for (read, expected) in steps(cases) {
        Fixture::each(defaults, |f| {
            f.ask(&format!("multi:{}", " create /z/ flags=2;".repeat(600)));
            f.client.send(&mut f.c, read);
            f.c.run_until(|c| matches!(c.next(), Some((_, Input::ReadDone(_)))));
            let result = f.c.withhold_next();
            f.expect_admin("multi: create /z/new; setData /a => (/z/new, v2 n3)");
            assert_eq!(f.ask("exists /z/new"), "", "{read}");
            f.c.deliver(result);
            let received = f.client.receive(&mut f.c);
            assert_eq!(received, format!("{expected} | v0 n0"), "{read}");
        });
    }
}
