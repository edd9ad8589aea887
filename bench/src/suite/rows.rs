//! The rows of the suite, and the scenarios that measure them.

use crate::figure::Figure;
use crate::kind::Kind;
use crate::options::Options;

/// Steps that run on the same servers. A step must leave the tree usable for the later ones.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) servers: usize,
    /// Command-line arguments that all steps share.
    pub(super) shared: &'static str,
    /// The arguments of a heavy load that precedes Apache's first step, because a light one would take hours to make the
    /// code hot. `None` if the only step needs fresh servers.
    pub(super) jit_load: Option<&'static str>,
    pub(super) steps: &'static [Step],
    /// Whether the group runs only with Quorate, because its tree or its number of servers is too large for Apache on
    /// one small machine.
    is_large: bool,
}

/// One scenario, and the rows that its cases yield.
#[derive(Debug)]
pub(super) struct Step {
    /// The command-line arguments, starting with the scenario.
    pub(super) arguments: &'static str,
    pub(super) rows: &'static [Row],
}

/// One line of the table.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) label: &'static str,
    /// A part of the label of the scenario's case.
    pub(super) case: &'static str,
    /// The main measure.
    pub(super) figure: Figure,
    pub(super) unit: &'static str,
}

impl Group {
    /// Whether this implementation runs the group.
    pub(super) fn runs(&self, kind: Kind) -> bool {
        match kind {
            Kind::Quorate => true,
            Kind::Apache => !self.is_large,
            Kind::Baseline => !self.is_large && self.servers <= 3,
        }
    }

    /// The steps with a row that `--only` selects.
    pub(super) fn selected_steps(&self, options: &Options) -> impl Iterator<Item = &'static Step> {
        let is_selected = |step: &&Step| step.rows.iter().any(|row| options.selects(row.label));
        self.steps.iter().filter(is_selected)
    }
}

const SET: &str = "set --clients 30 --in-flight 8";
const SET_1KB: &str = "set --clients 30 --in-flight 8 --data 1000";
const SET_SLOWLY: &str = "set --clients 30 --rate 1000";
const SET_STEADILY: &str = "set --clients 30 --rate 2000";
const GET: &str = "get --clients 30 --in-flight 8";
const CREATE: &str = "create --clients 30 --in-flight 8";
const GET_COALESCED: &str = "get --clients 30 --in-flight 8 --coalesce";
const LATENCY: &str = "latency --writes-only";
const AT_LEADER: &str = "setData at the leader";
const AT_FOLLOWER: &str = "setData through a follower";

#[rustfmt::skip]
pub(super) const GROUPS: &[Group] = &[
    group(1, "", Some(SET), &[
        step(GET, &[requests("getData, one server")]),
        step(SET, &[requests("setData, one server"), device_bytes("written per setData, one server")]),
        step(SET_1KB, &[requests("setData of 1 kB, one server"), device_bytes("written per setData of 1 kB, one server")]),
        step(CREATE, &[requests("create, one server")]),
    ]),
    group(3, "", Some(SET), &[
        step(GET, &[requests("getData, three servers")]),
        step(GET_COALESCED, &[requests("getData, three servers, requests coalesced")]),
        step(LATENCY, &[
            latency("one write at a time, leader", AT_LEADER),
            latency("one write at a time, follower", AT_FOLLOWER),
        ]),
        step(SET, &[requests("setData, three servers")]),
        step(SET_SLOWLY, &[
            latency("setData at 1,000/s", ""),
            row("CPU time per setData at 1,000/s", "", Figure::ServerTime, "µs"),
            row("context switches per setData at 1,000/s", "", Figure::ContextSwitches, "switches"),
        ]),
        step("set --clients 30", &[requests("growth: setData of 30 clients")]),
        step("set --clients 300", &[requests("growth: setData of 300 clients")]),
        step("set --clients 3000", &[requests("growth: setData of 3,000 clients")]),
        step("watch", &[row("one change to 1,000 watchers", "", Figure::AllNotified, "ms until the last")]),
        step("registry", &[
            rate("registry: reads that set watches", "getData with a watch", "requests/s"),
            rate("registry: 1,000 children, 1,000 watchers", "children", "changes/s"),
        ]),
        step(SET_1KB, &[requests("setData of 1 kB, three servers")]),
        step(CREATE, &[requests("create, three servers")]),
    ]),
    group(5, "", Some(SET), &[
        step(SET, &[requests("growth: setData, five voters"), leader_time("growth: the leader's CPU time, five voters")]),
    ]),
    large_group(3, "--delay 0", &[
        step(SET_STEADILY, &[leader_time("growth: the leader's CPU time, no observer"), peer_bytes("growth: the leader's traffic, no observer", "")]),
    ]),
    large_group(3, "--delay 0 --observers 3", &[
        step(SET_STEADILY, &[leader_time("growth: the leader's CPU time, 3 observers"), peer_bytes("growth: the leader's traffic, 3 observers", "")]),
    ]),
    large_group(3, "--delay 0 --observers 12", &[
        step(SET_STEADILY, &[leader_time("growth: the leader's CPU time, 12 observers"), peer_bytes("growth: the leader's traffic, 12 observers", "")]),
    ]),
    // The tree has no leaves, as the locks need it. The heap suffices for the largest nodes.
    group(3, "--heap 2500 --space 60", Some("locks"), &[
        step("locks", &[rate("contended locks", "", "acquisitions/s")]),
        step("inserts", &[rate("imitation of ClickHouse's inserts", "", "inserts/s")]),
        step("large", &[
            rate("large watched znodes, 100 kB", "100000 bytes", "changes/s"),
            rate("large watched znodes, 1 MB", "1000000 bytes", "changes/s"),
        ]),
    ]),
    group(3, "--keeper-extensions", Some("inserts"), &[
        step("clickhouse", &[
            rate("ClickHouse: replicated inserts", "inserts", "inserts/s"),
            row("ClickHouse: 300 tables in a rolling restart", "restart", Figure::ReadOnly, "s read-only"),
        ]),
    ]),
    group(3, "", None, &[
        step("reconnect", &[row("reconnect of 10,000 sessions", "", Figure::Recovered, "s")]),
    ]),
    group(1, "", None, &[
        step("idle", &[row("memory of an idle session", "", Figure::SessionMemory, "KiB")]),
    ]),
    group(1, "", None, &[
        step("start", &[
            row("start with 1M znodes", "", Figure::Started, "s"),
            row("memory with 1M znodes", "", Figure::Memory, "MiB"),
        ]),
    ]),
    group(3, "", None, &[
        step("pause", &[
            row("pause: the leader is stopped", "SIGTERM", Figure::Pause, "ms"),
            row("pause: the leader is killed", "SIGKILL", Figure::Pause, "ms"),
            row("pause: the leader hangs", "SIGSTOP", Figure::Pause, "ms"),
        ]),
    ]),
    group(1, "--volume 25/3000", Some(SET), &[
        step(LATENCY, &[latency("throttled volume: one write at a time", "setData")]),
        step(SET, &[requests("throttled volume: setData")]),
        step(SET_1KB, &[requests("throttled volume: setData of 1 kB")]),
    ]),
    group(3, "--tls", Some(SET), &[
        step(GET, &[requests("TLS: getData")]),
        step(SET, &[requests("TLS: setData")]),
    ]),
    group(3, "--volume 125/3000 --separate-volumes --delay 1", Some(SET), &[
        step(SET, &[requests("cloud volumes, 1 ms apart: setData"), device_bytes("cloud volumes, 1 ms apart: written per setData")]),
    ]),
    group(3, "--tls --volume 125/3000 --separate-volumes --delay 1", Some(SET), &[
        step(SET, &[requests("production: setData")]),
        step(LATENCY, &[latency("production: one write at a time, follower", AT_FOLLOWER)]),
    ]),
    group(3, "--delay 1 --flush 2", Some(SET), &[
        step(LATENCY, &[
            latency("1 ms apart, 2 ms flush: one write, leader", AT_LEADER),
            latency("1 ms apart, 2 ms flush: one write, follower", AT_FOLLOWER),
            peer_bytes("traffic between servers, one write at a time", AT_LEADER),
        ]),
        step(SET, &[peer_bytes("traffic between servers, full load", "")]),
    ]),
    group(3, "--delay 30 --flush 2", Some(SET), &[
        step(LATENCY, &[
            latency("30 ms apart, 2 ms flush: one write, leader", AT_LEADER),
            latency("30 ms apart, 2 ms flush: one write, follower", AT_FOLLOWER),
        ]),
        step(SET, &[requests("30 ms apart, 2 ms flush: setData")]),
    ]),
    large_group(1, "--nodes 10000000", &[
        step("start", &[
            row("10M znodes: start", "", Figure::Started, "s"),
            row("10M znodes: memory", "", Figure::Memory, "MiB"),
        ]),
    ]),
    large_group(3, "--space 60", &[
        step("scale", &[
            duration("10M znodes: no operation", "no operation"),
            duration("10M znodes: snapshot on the leader", "snapshot"),
            duration("10M znodes: an empty follower synchronizes", "synchronizes"),
            duration("10M znodes: backup", "backup"),
            duration("10M znodes: restore", "restore"),
            duration("10M znodes: restart of a follower", "restart of a follower"),
            duration("10M znodes: restart of the leader", "restart of the leader"),
        ]),
    ]),
    large_group(3, "--space 60 --volume 125/3000 --separate-volumes", &[
        step("scale", &[
            duration("separate volumes: no operation", "no operation"),
            duration("separate volumes: snapshot on the leader", "snapshot"),
            duration("separate volumes: an empty follower synchronizes", "synchronizes"),
            duration("separate volumes: backup", "backup"),
            duration("separate volumes: restore", "restore"),
            duration("separate volumes: restart of a follower", "restart of a follower"),
            duration("separate volumes: restart of the leader", "restart of the leader"),
        ]),
    ]),
];

const fn group(
    servers: usize,
    shared: &'static str,
    jit_load: Option<&'static str>,
    steps: &'static [Step],
) -> Group {
    Group {
        servers,
        shared,
        jit_load,
        steps,
        is_large: false,
    }
}

const fn large_group(servers: usize, shared: &'static str, steps: &'static [Step]) -> Group {
    Group {
        is_large: true,
        ..group(servers, shared, None, steps)
    }
}

const fn step(arguments: &'static str, rows: &'static [Row]) -> Step {
    Step { arguments, rows }
}

const fn row(label: &'static str, case: &'static str, figure: Figure, unit: &'static str) -> Row {
    Row {
        label,
        case,
        figure,
        unit,
    }
}

const fn rate(label: &'static str, case: &'static str, unit: &'static str) -> Row {
    row(label, case, Figure::Rate, unit)
}

const fn requests(label: &'static str) -> Row {
    rate(label, "", "requests/s")
}

const fn latency(label: &'static str, case: &'static str) -> Row {
    row(label, case, Figure::P50, "ms, median")
}

const fn peer_bytes(label: &'static str, case: &'static str) -> Row {
    row(label, case, Figure::PeerBytes, "bytes/setData")
}

const fn leader_time(label: &'static str) -> Row {
    row(label, "", Figure::LeaderTime, "µs/setData")
}

const fn device_bytes(label: &'static str) -> Row {
    row(label, "", Figure::DeviceBytes, "bytes")
}

const fn duration(label: &'static str, case: &'static str) -> Row {
    row(label, case, Figure::Duration, "s")
}
