//! Tests the watch table: registration, triggering, removal and memory accounting.

use super::*;

const A: ConnId = ConnId(1);
const B: ConnId = ConnId(2);

fn is_clean(table: &WatchTable) -> bool {
    let empty = table.derived.by_conn.is_empty() && table.by_path.is_empty();
    empty && table.derived.len == 0 && table.derived.bytes == 0 && table.derived.recursive == 0
}

/// Recomputes the table's memory usage from its entries.
fn recomputed_bytes(table: &WatchTable) -> u64 {
    let paths: u64 = table.by_path.keys().map(|path| path_bytes(path)).sum();
    let watchers: usize = table.derived.by_conn.values().map(BTreeSet::len).sum();
    paths + watchers as u64 * WATCHER_BYTES
}

#[test]
fn watch_memory_total_matches_a_recount_and_the_limit_check_predicts_whether_a_watch_fits() {
    let paths = ["/", "/a", "/a/bb", "/a/bb/a longer name", "/b"];
    let mut table = WatchTable::default();
    let mut seed = 20_u64;
    let mut one_of = |n: u64| {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((seed >> 33) % n).unwrap()
    };
    for _ in 0..20_000 {
        let conn = ConnId(one_of(4) as u64);
        let path = paths[one_of(5)];
        let bytes_max = table.bytes() + one_of(400) as u64;
        let has_room = table.has_room(conn, path, bytes_max);
        match one_of(8) {
            0 | 1 => table.add(conn, Registry::Data, Mode::Standard, path),
            2 => table.add(conn, Registry::Child, Mode::Standard, path),
            3 => table.add_persistent(conn, Mode::Persistent, path),
            4 => table.add_persistent(conn, Mode::Recursive, path),
            5 => {
                table.trigger(Registry::Data, path);
            }
            6 => {
                table.remove(conn, WatcherType::Any, path);
            }
            _ => table.remove_conn(conn),
        }
        assert_eq!(table.bytes(), recomputed_bytes(&table));
        if !table.get(conn, path).is_empty() {
            assert_eq!(has_room, table.bytes() <= bytes_max, "{conn:?} {path}");
        }
    }
    (0..4).for_each(|n| table.remove_conn(ConnId(n)));
    assert!(is_clean(&table));
}

#[test]
fn path_bytes_are_counted_once_for_all_watchers() {
    let mut table = WatchTable::default();
    let long = "x".repeat(100_000);
    for n in 0..100 {
        assert!(table.has_room(ConnId(n), &long, 110_000));
        table.add(ConnId(n), Registry::Data, Mode::Standard, &long);
    }
    assert!(table.bytes() < 110_000, "{}", table.bytes());
    assert!(!table.has_room(A, "another one, for which there is no room", table.bytes()));
}

#[test]
fn standard_watch_fires_once_and_is_removed_with_its_connection() {
    let mut table = WatchTable::default();
    for (conn, registry) in [
        (A, Registry::Data),
        (A, Registry::Data),
        (A, Registry::Child),
        (B, Registry::Data),
    ] {
        table.add(conn, registry, Mode::Standard, "/x");
    }
    assert_eq!(table.len(), 3);
    assert_eq!(table.data_watches().count(), 2);
    table.add(A, Registry::Child, Mode::Standard, "/y");
    assert_eq!(table.data_counts(), [2, 1, 2]);
    assert!(table.remove(A, WatcherType::Any, "/y"));
    assert_eq!(table.trigger(Registry::Data, "/x"), [A, B]);
    assert_eq!(table.trigger(Registry::Data, "/x"), []);
    assert_eq!(table.len(), 1);
    table.remove_conn(A);
    assert_eq!(table.trigger(Registry::Child, "/x"), []);
    assert!(is_clean(&table));
}

#[test]
fn standard_and_persistent_watches_on_one_path_are_independent() {
    let mut table = WatchTable::default();
    table.add(A, Registry::Data, Mode::Standard, "/x");
    table.add_persistent(A, Mode::Persistent, "/x");
    assert_eq!(table.len(), 2);
    assert_eq!(table.trigger(Registry::Data, "/x"), [A]);
    assert!(!table.has(A, WatcherType::Data, "/x"));
    assert_eq!(table.trigger(Registry::Data, "/x"), [A]);
    assert_eq!(table.trigger(Registry::Child, "/x"), [A]);
    assert!(!table.remove(A, WatcherType::Children, "/x"));
    assert!(table.remove(A, WatcherType::Persistent, "/x"));
    assert!(is_clean(&table));
}

#[test]
fn recursive_watch_fires_for_descendants_but_not_siblings_or_ancestors() {
    let mut table = WatchTable::default();
    table.add_persistent(A, Mode::Recursive, "/w/a");
    table.add_persistent(A, Mode::Recursive, "/");
    table.add_persistent(B, Mode::Recursive, "/w/a");
    assert_eq!(table.trigger(Registry::Data, "/w/a"), [A, B]);
    assert_eq!(table.trigger(Registry::Data, "/w/a/b/c"), [A, B]);
    assert_eq!(table.trigger(Registry::Data, "/w/ab"), [A]);
    assert_eq!(table.trigger(Registry::Child, "/w/a"), []);
    assert!(table.remove(A, WatcherType::Recursive, "/"));
    assert_eq!(table.trigger(Registry::Data, "/w/ab"), []);
    assert_eq!(table.trigger(Registry::Data, "/w"), []);
    table.remove_conn(A);
    table.remove_conn(B);
    assert!(is_clean(&table));
}

#[test]
fn has_and_remove_match_only_the_given_watcher_type() {
    let mut table = WatchTable::default();
    let all = [
        WatcherType::Children,
        WatcherType::Data,
        WatcherType::Any,
        WatcherType::Persistent,
        WatcherType::Recursive,
    ];
    let has = |table: &WatchTable| all.map(|kind| table.has(A, kind, "/x"));
    assert_eq!(has(&table), [false; 5]);
    table.add(A, Registry::Child, Mode::Standard, "/x");
    assert_eq!(has(&table), [true, false, true, false, false]);
    table.add(A, Registry::Data, Mode::Standard, "/x");
    table.add_persistent(A, Mode::Recursive, "/x");
    assert_eq!(has(&table), [true, true, true, false, true]);
    table.add_persistent(A, Mode::Persistent, "/x");
    assert_eq!(has(&table), [true; 5]);
    assert!(table.remove(A, WatcherType::Data, "/x"));
    assert!(!table.remove(A, WatcherType::Data, "/x"));
    assert_eq!(has(&table), [true, false, true, true, true]);
    assert!(!table.has(B, WatcherType::Any, "/x"));
    assert!(table.remove(A, WatcherType::Any, "/x"));
    assert!(is_clean(&table));
}

#[test]
fn ancestors_are_listed_from_parent_to_root() {
    let up = |path| ancestors(path).collect::<Vec<_>>();
    assert_eq!(up("/a/b/c"), ["/a/b", "/a", "/"]);
    assert_eq!(up("/a"), ["/"]);
    assert!(up("/").is_empty() && up("").is_empty());
}
