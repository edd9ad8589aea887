//! The keys for membership and leader election.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Field, Prefixed};
use super::declaration::{
    INT_MAX, Key, LIST, PATH, PORT_MAX, TEXT, at_least, custom, integer, key, non_negative,
    positive, raised, text, within,
};

pub(super) const MEMBERS: &[Key] = &[
    key("server.N", Field, TEXT)
        .doc("`host:quorumPort:electionPort[:role][;[host:]clientPort]`. Role is `participant` or `observer`"),
    key("group.N", Field, TEXT)
        .doc("voters `a:b:c` of a group. A quorum is a majority in a majority of the groups"),
    key("weight.N", Field, custom("integer", ""))
        .effective_default("1")
        .doc("weight of a voter, with groups only"),
    key("initLimit", Field, at_least(0, 0, "10"))
        .effective_default("required")
        .operator_default("10")
        .doc("ticks for a server to connect to the leader and synchronize"),
    key("syncLimit", Field, at_least(0, 0, "10"))
        .effective_default("required")
        .operator_default("5")
        .doc("ticks without an answer after which a server counts as lost. A silent Quorate leader is normally \
             replaced earlier, after `quorate.heartbeat.timeoutMs`. After half of `syncLimit`, [a disk counts as \
             stalled](../operate/slow-disks.md#when-a-disk-hangs)"),
    key("quorate.heartbeat.timeoutMs", Prefixed, at_least(2000, 0, "2000"))
        .doc("ms without an answer after which Quorate servers replace their leader, and a leader reports a server \
             as out of sync. It doubles if leaders keep failing. At least 500. 0: only `syncLimit` applies"),
    key("quorate.leadershipTransfer", Prefixed, Boolean(true))
        .doc("allow [leadership transfers](admin.md#transfer-the-leadership), on request and before the leader stops"),
    key("quorate.earlyCommit", Prefixed, Boolean(true))
        .doc("with three voters, a follower [commits a write](../start/concepts.md#early-commit) as soon as it and \
             the leader have it on disk, which saves a round trip. `false`: this server neither offers that nor uses it"),
    key("dynamicConfigFile", Field, PATH)
        .reserved()
        .doc("file with the `server.`, `group.` and `weight.` lines"),
    key("quorate.members.file", Prefixed, PATH)
        .doc("file on the volume for [the list of \
             members](../machines/statefulset.md#keep-the-list-of-members-on-the-volume)"),
    key("quorate.members.version", Prefixed, text("0"))
        .doc("version of the `server.` lines in `zoo.cfg`, hexadecimal"),
    key("quorate.migration.from.N", Prefixed, TEXT)
        .doc("line of voter N of the ensemble that is \
             [migrated](../internals/site-protocol.md#move-a-vote-in-a-migration), instead of `server.N`"),
    key("quorate.migration.to.N", Prefixed, TEXT)
        .doc("line of the new server that replaces voter N"),
    key("quorate.site.secretFile", Prefixed, PATH)
        .doc("file with the secret that all [sites](../internals/site-protocol.md#sites) share. Needs \
             `quorate.members.file` and `--pod-host`"),
    key("quorate.site.seeds", Prefixed, LIST)
        .reloads("the next query of [other sites](../internals/site-protocol.md#sites)")
        .doc("other members, as comma-separated `host[:clientPort[:adminPort]]`. The ports default to 2181 and 8080"),
    key("quorate.site.peerPorts", Prefixed, TEXT)
        .effective_default("`2888:3888`")
        .doc("quorum port and election port of a site's server while it is not a member"),
    key("quorate.site.adminPort.N", Prefixed, custom("integer", ""))
        .effective_default("8080")
        .doc("admin port of server N. The page and `quorate ensemble` use it too, also without a site, and otherwise assume that all servers have the same port"),
    key("quorate.site.requireContact", Prefixed, Boolean(false))
        .effective_default("`true` if the site has a quorum by itself")
        .doc("`true`: a starting server waits until every other site answers, its own side serves, or a person confirms that no site was promoted"),
    key("quorate.ensembleId", Prefixed, TEXT)
        .doc("id of the ensemble. The server refuses a data directory with another id and, outside a site, a server with another id"),
    key("quorate.admitUnlistedServers", Prefixed, Boolean(false))
        .doc("`true`: as in Apache, any server that passes the checks of TLS and SASL gets all data and can write, although it is no member and has no credentials that only servers have"),
    key("standaloneEnabled", Field, Boolean(true))
        .effective_default("`true`, `false` with `quorate.members.file`")
        .reserved()
        .doc("`false`: a single server is an ensemble of one, so that others can join"),
    key("reconfigEnabled", Field, Boolean(false))
        .effective_default("`true` in an ensemble")
        .reserved()
        .doc("clients with write access to `/zookeeper/config` may change the members"),
    key("peerType", Field, TEXT)
        .reserved()
        .doc("must match the role in the `server.N` line"),
    key("electionAlg", Field, within(3, 0, 3, "3"))
        .reserved()
        .doc("only 3"),
    key("quorumListenOnAllIPs", Field, Boolean(false))
        .reserved()
        .doc("the ports between servers listen on all addresses"),
    key("multiAddress.enabled", Prefixed, Boolean(false))
        .doc("a `server.N` line may have several addresses: `server.1=a:2888:3888|b:2888:3888`. Set it on all \
             servers first"),
    key("multiAddress.reachabilityCheckEnabled", Prefixed, Boolean(true))
        .doc("move a connection to another address when its network fails"),
    key("multiAddress.reachabilityCheckTimeoutMs", Prefixed, custom("integer", "1000"))
        .doc("ms for this check"),
    key("observerMasterPort", Field, within(0, i64::MIN, PORT_MAX, "2191"))
        .effective_default("none")
        .doc("followers serve observers on this port, and observers connect to them instead of the leader"),
    key("cnxTimeout", Prefixed, positive(5000))
        .doc("ms for a TCP connect to another server's election or quorum port"),
    key("quorumCnxnTimeoutMs", Prefixed, integer(-1, "10000"))
        .doc("ms to wait for the first message on an election connection. -1: `syncLimit` ticks"),
    key("electionPortBindRetry", Prefixed, non_negative(3))
        .reserved()
        .doc("attempts to listen on the election port. 0: unlimited"),
    key("leaderConnectDelayDuringRetryMs", Prefixed, raised(100, 1, INT_MAX))
        .doc("ms. Longest pause between attempts to connect to the leader"),
];
