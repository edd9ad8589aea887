//! What everything in a world shares: time, chance, the network, the invariants, the trace.

use std::collections::{BTreeMap, BTreeSet};

use crate::checks::Checks;
use crate::gray::{Port, PortLoss};
use crate::mistakes::Cloned;
use crate::net::{Host, Net, StreamId};
use crate::queue::{Queue, Us};
use crate::search::Coverage;
use crate::seed::{Dice, Parameters};
use crate::trace::Trace;
use crate::world::Event;

/// The parts of a world that are not a server or a client.
#[derive(Debug)]
pub(crate) struct Context {
    pub q: Queue<Event>,
    pub dice: Dice,
    /// For what happens to disks.
    pub disk_dice: Dice,
    pub params: Parameters,
    pub net: Net,
    pub checks: Checks,
    pub trace: Trace,
    /// Servers whose process is there, paused or not.
    pub up: BTreeSet<u8>,
    /// Servers whose quorum port is open.
    pub ports: BTreeSet<u8>,
    /// Followers that accept observers.
    pub masters: BTreeSet<u8>,
    /// Servers that were informed that nothing depends on them.
    pub may_leave: BTreeSet<u8>,
    /// How much slower a disk is than usual.
    pub slow_disks: BTreeMap<u8, u64>,
    /// Until when a disk hangs.
    pub hung_disks: BTreeMap<u8, Us>,
    pub port_loss: Option<PortLoss>,
    /// Whether faults happen.
    pub faults: bool,
    /// The next acknowledgement of a write is followed by a loss of power everywhere.
    pub blackout_armed: bool,
    /// A machine that runs with the id of another.
    pub clone: Option<Cloned>,
    /// What this run has reached, if it is part of a search.
    pub coverage: Option<Coverage>,
}

impl Context {
    /// The id in the `myid` of a machine.
    pub(crate) fn server_id(&self, machine: u8) -> u8 {
        let clone = self.clone.filter(|clone| clone.machine == machine);
        clone.map_or(machine, |clone| clone.id)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.q.now() / 1_000
    }

    /// ms since the start by the clock of a server, which may be too quick or too slow.
    pub(crate) fn clock_ms(&self, sid: u8) -> u64 {
        self.q.now() * self.clock_rate(sid) / 1_000_000
    }

    /// When the clock of a server shows `ms`.
    pub(crate) fn when_clock_shows(&self, sid: u8, ms: u64) -> Us {
        (ms * 1_000_000).div_ceil(self.clock_rate(sid))
    }

    /// ms of a server's clock that pass in a second.
    fn clock_rate(&self, sid: u8) -> u64 {
        self.params.clock_rates.get(&sid).copied().unwrap_or(1_000)
    }

    /// The kernel of `server` takes a connection; its process hears of it.
    pub(crate) fn accept(&mut self, server: u8, stream: StreamId, from: Host) {
        let event = Event::Accepted {
            sid: server,
            stream,
            from,
        };
        self.q.after(0, event);
    }

    /// How long a disk operation takes.
    pub(crate) fn disk_us(&mut self, sid: u8) -> Us {
        let (low, high) = self.params.disk_us;
        let factor = self.slow_disks.get(&sid).copied().unwrap_or(1);
        let hangs = self
            .hung_disks
            .get(&sid)
            .map_or(0, |until| until.saturating_sub(self.q.now()));
        hangs + self.dice.between(low, high) * factor
    }

    /// Whether what server `from` sends to server `to` on this port is lost.
    pub(crate) fn loses(&self, port: Port, from: u8, to: u8) -> bool {
        self.port_loss
            .is_some_and(|loss| loss.drops(port, (from, to), self.q.now()))
    }
}
