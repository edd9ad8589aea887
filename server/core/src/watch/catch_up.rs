//! Restores a client's watches after a reconnect (setWatches and setWatches2), and finds the events that it has missed.
//! Mirrors Apache's `DataTree.setWatches`.

use zk_wire::client::{EventKind, SetWatchesRequest, WatcherEvent};

use super::modes::{Mode, Registry};
use super::table::WatchTable;
use crate::db::{Database, Node};
use crate::io::ConnId;

/// Registers the watches of a setWatches request. A one-shot watch whose node has changed in the meantime is returned
/// as an event instead, in the order data, exist, child. If the client may not read that node, the watch is consumed
/// without an event. A watch on a path that `is_hidden` is registered whatever the state of its node.
pub(crate) fn catch_up(
    table: &mut WatchTable,
    db: &Database,
    conn: ConnId,
    carried: &SetWatchesRequest,
    may_read: impl Fn(&Node<'_>) -> bool,
    is_hidden: impl Fn(&str) -> bool,
) -> Vec<WatcherEvent> {
    let since = carried.relative_zxid.to_wire();
    let mut events = Vec::new();
    let mut restore =
        |paths: &[String], registry, missed: &dyn Fn(Option<&Node<'_>>) -> Option<EventKind>| {
            for path in paths {
                let node = db.node(path);
                match missed(node.as_ref()).filter(|_| !is_hidden(path)) {
                    None => table.add(conn, registry, Mode::Standard, path),
                    Some(kind) if node.is_none_or(|node| may_read(&node)) => {
                        let path = path.clone();
                        events.push(WatcherEvent { kind, path });
                    }
                    Some(_) => {}
                }
            }
        };
    restore(&carried.data, Registry::Data, &|node| {
        node.map_or(Some(EventKind::NodeDeleted), |node| {
            (node.header.stat.mzxid > since).then_some(EventKind::NodeDataChanged)
        })
    });
    restore(&carried.exist, Registry::Data, &|node| {
        node.map(|_| EventKind::NodeCreated)
    });
    restore(&carried.child, Registry::Child, &|node| {
        node.map_or(Some(EventKind::NodeDeleted), |node| {
            (node.header.stat.pzxid > since).then_some(EventKind::NodeChildrenChanged)
        })
    });
    if let Some(persistent) = &carried.persistent {
        for path in &persistent.exact {
            table.add_persistent(conn, Mode::Persistent, path);
        }
        for path in &persistent.recursive {
            table.add_persistent(conn, Mode::Recursive, path);
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use zk_wire::client::request::PersistentWatches;

    use super::*;
    use crate::watch::WatcherType;

    #[test]
    fn set_watches_fires_missed_events_and_registers_the_other_watches() {
        let db = Database::new();
        let mut table = WatchTable::default();
        let (here, gone) = (["/zookeeper".to_owned()], ["/gone".to_owned()]);
        let mut run = |data: &[String], exist: &[String], child: &[String]| {
            let carried = SetWatchesRequest {
                data: data.to_vec(),
                exist: exist.to_vec(),
                child: child.to_vec(),
                ..SetWatchesRequest::default()
            };
            let events = catch_up(&mut table, &db, ConnId(1), &carried, |_| true, |_| false);
            events.into_iter().map(|e| e.kind).collect::<Vec<_>>()
        };
        assert_eq!(run(&here, &gone, &here), []);
        assert_eq!(
            run(&gone, &here, &gone),
            [
                EventKind::NodeDeleted,
                EventKind::NodeCreated,
                EventKind::NodeDeleted
            ]
        );
        assert_eq!(table.len(), 3);
    }

    #[test]
    fn set_watches_registers_persistent_watches_without_firing_events() {
        let db = Database::new();
        let mut table = WatchTable::default();
        let carried = SetWatchesRequest {
            persistent: Some(PersistentWatches {
                exact: vec!["/a".into()],
                recursive: vec!["/b".into()],
            }),
            ..SetWatchesRequest::default()
        };
        assert_eq!(
            catch_up(&mut table, &db, ConnId(1), &carried, |_| true, |_| false),
            []
        );
        assert!(table.has(ConnId(1), WatcherType::Persistent, "/a"));
        assert!(table.has(ConnId(1), WatcherType::Recursive, "/b"));
        assert_eq!(table.len(), 3);
    }
}
