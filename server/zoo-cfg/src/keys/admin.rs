//! The keys for the admin port, metrics, logs and traces.

use super::declaration::Kind::Boolean;
use super::declaration::Scope::{Field, Prefixed};
use super::declaration::{
    INT_MAX, Key, LIST, PATH, PORT_MAX, TEXT, at_least, custom, key, positive, raised, text, within,
};

pub(super) const ADMIN: &[Key] = &[
    key("admin.enableServer", Prefixed, custom("boolean", "true"))
        .doc("`false`: no admin port"),
    key("admin.serverAddress", Prefixed, text("0.0.0.0"))
        .doc("address of the admin port"),
    key("admin.serverPort", Prefixed, within(8080, 0, PORT_MAX, "8080"))
        .doc("admin port"),
    key("admin.commandURL", Prefixed, text("/commands"))
        .doc("path of the commands"),
    key("admin.idleTimeout", Prefixed, positive(30_000))
        .doc("ms after which an idle connection closes"),
    key("admin.portUnification", Prefixed, Boolean(false))
        .doc("HTTPS in addition to HTTP, with the `ssl.quorum.` files"),
    key("admin.forceHttps", Prefixed, Boolean(false))
        .doc("HTTPS only"),
    key("admin.needClientAuth", Prefixed, Boolean(false))
        .doc("HTTPS clients must present a certificate"),
    key("admin.snapshot.enabled", Prefixed, Boolean(true))
        .doc("enables the command `snapshot`"),
    key("admin.restore.enabled", Prefixed, Boolean(true))
        .doc("enables the command `restore`"),
    key("admin.rateLimiterIntervalInMS", Prefixed, raised(300_000, 0, INT_MAX))
        .doc("**µs** between two snapshots and ms between two restores, as in Apache"),
    key("quorate.page.login", Prefixed, TEXT)
        .doc("`optional` or `required`: [exceptions](access.md#exceptions) to who may read what on the admin port"),
    key("quorate.page.url.N", Prefixed, TEXT)
        .effective_default("`/ui` at the member's host")
        .doc("URL at which a browser opens the page of server N, for links behind published ports or a proxy"),
    key("quorate.admin.trustLoopback", Prefixed, Boolean(true))
        .effective_default("`true`, `false` with `quorate.operatorDigest`")
        .doc("whether a local process of root or of the server's user is [an administrator](access.md#administrators)"),
    key("quorate.admin.hosts", Prefixed, LIST)
        .doc("additional host names for the admin port, separated by commas: [browsers](access.md#browsers)"),
    key("quorate.zone", Prefixed, TEXT)
        .reloads("the admin page, and the next read of `/keeper/availability_zone`. The operator sets it")
        .doc("zone of this server, for the admin page and for ClickHouse"),
    key("quorate.zone.N", Prefixed, TEXT)
        .reloads("the admin page, and the next read of `/keeper/availability_zone`. The operator sets it")
        .doc("zone of server N"),
    key("4lw.commands.whitelist", Prefixed, LIST)
        .effective_default("`srvr`")
        .reloads("the next command")
        .operator_default("ruok,srvr,stat,mntr,conf,isro")
        .doc("four-letter words that are answered, separated by commas. `*`: all. With `quorate.keeperExtensions`, \
             the default includes `apiv`, `ftfl` and `lgif`"),
    key("metricsProvider.className", Field, TEXT)
        .effective_default("default")
        .doc("Apache's default, Null or Prometheus provider"),
    key("metricsProvider.httpHost", Field, text("0.0.0.0"))
        .doc("address of the Prometheus provider"),
    key("metricsProvider.httpPort", Field, within(7000, 0, PORT_MAX, "7000"))
        .doc("port of the Prometheus provider"),
    key("quorate.settings.revision", Prefixed, TEXT)
        .doc("turns on [changes without a restart](#settings-that-need-no-restart)"),
    key("quorate.log.level", Prefixed, TEXT)
        .reloads("the next log line")
        .doc("[log levels](../operate/logs.md), such as `info,quorate_server=debug`"),
    key("audit.enable", Prefixed, Boolean(false))
        .doc("write an [audit log](../operate/logs.md#audit-log)"),
    key("quorate.audit.file", Prefixed, PATH)
        .doc("absolute path of the audit log. Without it, standard error"),
    key("quorate.audit.fileBytesMax", Prefixed, at_least(64 << 20, 65_536, "67108864"))
        .doc("size in bytes at which the file is rotated"),
    key("quorate.audit.filesMax", Prefixed, at_least(10, 1, "10"))
        .doc("files to keep"),
    key("quorate.traces.endpoint", Prefixed, TEXT)
        .doc("OpenTelemetry collector, such as `http://collector:4318`: [traces](../operate/traces.md)"),
    key("quorate.traces.caFile", Prefixed, PATH)
        .doc("CA of a collector with `https`"),
    key("quorate.traces.ratio", Prefixed, custom("fraction", "0.01"))
        .doc("fraction of requests to trace, 0 to 1"),
];
