//! The keys for the transaction log and snapshots.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Both, Field, Prefixed};
use super::declaration::{INT_MAX, Key, custom, integer, key, raised};

pub(super) const DISK: &[Key] = &[
    key("autopurge.purgeInterval", Field, custom("interval", "0"))
        .operator_default("1")
        .doc("above 0: old snapshots and logs are deleted after each new snapshot. A number, also with a unit as in `30m`"),
    key("autopurge.snapRetainCount", Field, raised(3, 3, i64::MAX))
        .operator_default("3")
        .doc("snapshots to keep, at least 3"),
    key("snapCount", Prefixed, raised(100_000, 2, INT_MAX))
        .doc("approximate number of transactions between snapshots; up to three times as many if the tree is large"),
    key("snapSizeLimitInKb", Prefixed, integer(4_194_304, "4194304"))
        .doc("KB of log between two snapshots. Below 1: no limit"),
    key("snapshot.trust.empty", Prefixed, Boolean(false))
        .doc("`true`: start from a log without a snapshot, as after an upgrade from 3.4"),
    key("snapshotSizeFactor", Prefixed, custom("fraction", "0.33"))
        .doc("a lagging server is synchronized from the log if the missing records are at most this fraction of the \
             snapshot's size, and otherwise with a snapshot. A server with a backup agent \
             [has no such limit](backups.md#gaps). Below 0: always a snapshot"),
    key("preAllocSize", Prefixed, raised(65_536, 0, i64::MAX))
        .doc("KB by which log files grow"),
    key("leader.maxConcurrentSnapSyncs", Prefixed, raised(10, 1, INT_MAX))
        .doc("while this many servers receive a snapshot from a leader or observer master, observers wait for \
             theirs. Voters never wait"),
    key("commitLogCount", Prefixed, raised(500, 500, INT_MAX))
        .effective_default("no limit")
        .doc("maximum number of recent transactions kept in memory to synchronize reconnecting servers, at least \
             500. [A memory budget](limits.md#how-the-memory-is-shared) also limits them"),
    key("fsync.warningthresholdms", Both, raised(1000, 0, i64::MAX))
        .reloads("the next disk flush")
        .doc("ms. Slower disk flushes are logged and counted"),
    key("db.autocreate", Prefixed, Boolean(true))
        .reserved()
        .doc("`true`: empty servers can bootstrap a new ensemble, and count in an election in which all voters take \
             part. `false`: an empty server does not vote until a leader has synchronized it, unless there is a \
             file `initialize`"),
    key("quorate.enforceCapacity", Prefixed, Boolean(true))
        .doc("`false`: this server's memory and volumes do not [limit the data](../operate/capacity.md)"),
    key("quorate.voteAfterDataLoss", Prefixed, Boolean(false))
        .doc("`true`: an empty or shortened history votes like a complete one, as in Apache. This [can lose \
             acknowledged writes](../recover/lost-disks.md#no-leader-is-elected)"),
];
