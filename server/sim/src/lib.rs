//! Whole ensembles of the shipped core and the shipped storage, in virtual time, from one seed.
//!
//! A [`run_seed`] is single-threaded and deterministic: servers, disks, network and clients are
//! values, time is a number, chance is one stream from the seed. Servers crash, lose power with
//! unsynced writes lost or torn, pause, get slow disks; the network partitions and flaps, and stalls or
//! resets single connections (`link_faults.rs`). After each event the invariants are checked, a file each under
//! `invariants/` with its source. One seed gives one trace, on every machine.
//!
//! ```text
//!   seed --> Parameters, Dice
//!              |
//!   World:   Queue of events --> Server (Peer + Storage + SimFs)  <-- Net -->  Client (Workload)
//!              ^                     |  what it logs, applies, says     |  what it sees
//!            faults                  +------------> Checks <------------+
//! ```
//!
//! Known mistakes can be switched on (`zk_core::bugs`); that each of them is found proves that the
//! simulator sees something.
//!
//! In some runs the members change: servers come and go, observe and vote, and the leader is among
//! them.
//!
//! In some runs there are drills in place of faults: one thing at a time happens to an ensemble that is well, mostly
//! while nobody writes, and what it costs has a bound.
//!
//! In some runs the votes migrate to new machines and back, or the ensemble is lost and restored from a backup,
//! or people make mistakes (`mistakes.rs`). [`search`] continues runs from the situations that few of them reach.
//!
//! Turns take time (`cost.rs`), and in some runs clients send large requests. Servers also fail partly (`gray.rs`).
//!
//! Left out: disk errors other than crashes and hangs, and Apache servers in the ensemble (some servers run without
//! our extensions, as Apache's do).

mod checks;
mod client;
mod context;
mod cost;
mod disk;
mod drills;
mod faults;
mod fs;
mod gray;
mod inflict;
mod intake;
mod invariants;
mod link_faults;
mod migration;
mod mistakes;
mod net;
mod oracle;
mod ports;
mod queue;
mod restore;
mod run;
mod scenario;
mod search;
mod seed;
mod server;
mod shell;
mod snapshots;
mod trace;
mod workload;
mod world;

pub use checks::Counts;
pub use invariants::Violation;
pub use run::{Report, run_many, run_seed};
pub use search::{Branch, Path, Searched, search};
pub use seed::{Operation, RunConfig, STEPS_DEFAULT};
