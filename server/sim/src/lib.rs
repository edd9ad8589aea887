//! A deterministic simulator that runs whole ensembles of the production core and storage code in virtual time.
//!
//! A run ([`run_seed`]) is a single-threaded discrete-event simulation. Servers, disks, the network and clients are
//! in-memory models, and all randomness derives from one seed, so a seed produces the same trace on every machine. The
//! invariants under `invariants/` are checked as events happen, and the first violation ends the run.
//!
//! ```text
//!   seed --> Parameters, Dice (random number generator)
//!              |
//!   World:   Queue of events --> Server (Peer + Executor + MemFs) <-- Net -->  Client (Workload)
//!              ^                     |  log writes, commits, packets    |  replies, watch events
//!            faults                  +------------> Checks <------------+
//! ```
//!
//! The seed selects a subset of these faults:
//!
//! - Servers stop, crash, pause, or lose power, which loses or tears unsynced writes (`faults.rs`).
//! - Disks are wiped, and synced files are lost, truncated, zeroed, corrupted or rolled back (`disk_faults.rs`).
//! - The network partitions and flaps, and single connections stall or reset (`link_faults.rs`).
//! - Links between servers lose bandwidth and gain delay (`net.rs`).
//! - Disks slow down or hang, and ports drop traffic in one direction (`gray_failures.rs`).
//! - Large requests keep a server's CPU busy (`cpu_cost.rs`).
//!
//! Some runs also include:
//!
//! - Reconfigurations that add, remove, promote and demote servers, including the leader.
//! - Scripted combinations of faults (`scenario.rs`).
//! - Drills instead of random faults: one fault at a time in a healthy ensemble, with a limit on downtime
//!   (`drills.rs`).
//! - Lasting degradations of any number of servers instead of random faults, under which clients must stay connected
//!   and make progress (`degradation.rs`).
//! - Clients on slow links with finite socket buffers, beside stalled ones (`slow_clients.rs`).
//! - A migration of votes to new machines and back (`migration.rs`), a restore from backup (`restore.rs`), or
//!   administrator mistakes (`admin_mistakes.rs`).
//! - Disasters: disk faults on a majority, unrelated ensembles and forced recoveries (`disasters.rs`), with a person who
//!   accepts the losses that they justify (`person.rs`).
//! - An administrator who wipes, copies, renames, joins and resizes servers, and follows their advice (`runbooks.rs`).
//! - Joins and recoveries that are interrupted at each step, and restarts with outdated member lists (`runbooks/`).
//! - A second ensemble at reused addresses, and a stranger with a copied configuration (`neighbours.rs`).
//! - Sites that are lost, promoted, restored, removed and created again (`sites.rs`).
//! - ClickHouse Keeper's extensions on all or some servers (`keeper_rollout.rs`), and clients that behave like
//!   ClickHouse (`client/keeper.rs`, `workload/keeper.rs`).
//!
//! [`search`] is a coverage-guided search that branches runs off from rarely reached states. Known bugs can be switched
//! on to verify that the simulator detects each of them: the rules in `server/sim/bugs/` patch them into a copy of the
//! server's sources, and each [`SimBug`] is a switch in the simulator's own models.
//!
//! Not simulated: I/O errors other than crashes and hangs, and real Apache servers in the ensemble. To approximate the
//! latter, some servers run without Quorate's protocol extensions.

mod admin_mistakes;
mod branch;
mod checks;
mod client;
mod context;
mod coverage;
mod cpu_cost;
mod degradation;
mod dice;
mod disasters;
mod disk_damage;
mod disk_faults;
mod drills;
mod endpoint;
mod event;
mod fault_injection;
mod faults;
mod full_disks;
mod gray_failures;
mod invariants;
mod keeper_counts;
mod keeper_rollout;
mod leader_stream;
mod limits;
mod link_faults;
mod migration;
mod neighbours;
mod net;
mod oracle;
mod outputs;
mod parameters;
mod person;
mod queue;
mod restore;
mod routing;
mod run;
mod runbooks;
mod scenario;
mod search;
mod server;
mod sim_bug;
mod sites;
mod slow_clients;
mod slow_link;
mod snapshots;
mod storage_options;
mod trace;
mod vote_move;
mod workload;
mod world;
mod writer;

pub use branch::Branch;
pub use checks::Counts;
pub use invariants::Violation;
pub use keeper_counts::KeeperCounts;
pub use parameters::{Operation, RunConfig, STEPS_DEFAULT};
pub use run::{Report, run_many, run_seed};
pub use search::{RunPath, SearchOutcome, search};
pub use sim_bug::SimBug;
