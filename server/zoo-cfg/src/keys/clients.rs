//! The keys for ports, directories, sessions and znodes.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Bare, Field, Prefixed};
use super::declaration::{
    INT_MAX, Key, PATH, PORT_MAX, TEXT, at_least, integer, key, positive, raised, within,
};

pub(super) const PORTS: &[Key] = &[
    key("dataDir", Field, PATH)
        .effective_default("required")
        .reserved()
        .doc("snapshots, epochs and `myid`"),
    key("dataLogDir", Field, PATH)
        .effective_default("`dataDir`")
        .reserved()
        .doc("transaction log. A separate disk makes writes faster. If it is later empty or unset, the server treats \
             its data as damaged"),
    key("clientPort", Field, within(0, 0, PORT_MAX, "2181"))
        .effective_default("none")
        .reserved()
        .doc("port for clients. The server's own `server.N` line can set it too"),
    key("clientPortAddress", Field, TEXT)
        .effective_default("all")
        .reserved()
        .doc("address of `clientPort`"),
    key("clientPortListenBacklog", Field, integer(-1, "128"))
        .effective_default("1024")
        .doc("connections that wait to be accepted"),
    key("datadir.autocreate", Prefixed, Boolean(true))
        .doc("create missing directories"),
];

pub(super) const SESSIONS: &[Key] = &[
    key("tickTime", Field, at_least(3000, 1, "2000"))
        .operator_default("2000")
        .doc("ms. Unit of many other settings"),
    key("minSessionTimeout", Field, integer(-1, "4000"))
        .effective_default("2 ticks")
        .doc("ms. Shorter session timeouts are raised to this"),
    key("maxSessionTimeout", Field, integer(-1, "4000"))
        .effective_default("20 ticks")
        .doc("ms. Longer session timeouts are lowered to this"),
    key("maxClientCnxns", Field, integer(60, "60"))
        .reloads("new connections")
        .doc("connections from one client address. 0: no limit"),
    key("maxCnxns", Prefixed, integer(0, "60"))
        .reloads("new connections")
        .doc("total connections. 0: no limit"),
    key("localSessionsEnabled", Field, Boolean(false))
        .doc("new sessions are known only to their server. They cannot create ephemeral znodes"),
    key("localSessionsUpgradingEnabled", Field, Boolean(false))
        .doc("a local session becomes global when it creates an ephemeral znode"),
    key("readonlymode.enabled", Bare, Boolean(false))
        .doc("serve reads to clients that accept it while there is no quorum"),
    key("nio.sessionlessCnxnTimeout", Prefixed, at_least(10_000, 1, "10000"))
        .reloads("new connections")
        .doc("ms in which a new connection must create a session"),
    key("clientTcpKeepAlive", Prefixed, Boolean(false))
        .reloads("new connections")
        .doc("TCP keep-alive on client connections"),
    key("quorate.keeperExtensions", Prefixed, Boolean(false))
        .doc("speak the protocol extensions of ClickHouse Keeper, including 64-bit xids and compression. Set it on \
             all servers"),
    key("quorate.hold.timeMaxMs", Prefixed, at_least(10_000, 0, "10000"))
        .doc("ms for which client connections stay open without a leader, at most half of the session timeout. \
             Unless this key is set, they close after a second if no quorum is electing a leader. 0: they close at \
             once, as in Apache"),
    key("quorate.hold.requestsMax", Prefixed, at_least(10_000, 1, "10000"))
        .doc("maximum number of suspended requests, over all clients"),
    key("quorate.hold.bytesMax", Prefixed, at_least(64 << 20, 1, "67108864"))
        .doc("maximum bytes of suspended requests"),
];

pub(super) const NODES: &[Key] = &[
    key("jute.maxbuffer", Bare, positive(0xf_ffff))
        .doc("bytes. Maximum size of a request. Change it on servers and clients together"),
    key("multiRead.maxOps", Prefixed, integer(0, "1000"))
        .effective_default("none")
        .doc("maximum number of operations in a multiRead. Beyond it, the request gets `BADARGUMENTS`"),
    key("multiRead.maxResponseBytes", Prefixed, integer(0, "67108864"))
        .effective_default("none")
        .doc("maximum bytes of the results of a multiRead. Replaces [the built-in limit](limits.md#what-clients-see)"),
    key("jute.maxbuffer.extrasize", Prefixed, raised(1024, 1024, INT_MAX))
        .effective_default("`jute.maxbuffer`")
        .doc("bytes by which a transaction may exceed `jute.maxbuffer`"),
    key("extendedTypesEnabled", Prefixed, Boolean(false))
        .doc("TTL znodes"),
    key("enforceQuota", Prefixed, Boolean(false))
        .doc("`true`: writes above a hard quota are refused"),
    key("znode.container.checkIntervalMs", Bare, at_least(60_000, 1, "60000"))
        .doc("ms between checks for empty containers and expired TTL znodes"),
    // With a value below 1, Apache would never delete any container znode.
    key("znode.container.maxPerMinute", Bare, positive(10_000))
        .doc("znodes that these checks delete per minute"),
    key("znode.container.maxNeverUsedIntervalMs", Bare, integer(0, "0"))
        .doc("ms after which a container that never had a child is deleted. 0: never"),
];
