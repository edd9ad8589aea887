//! The events in the simulation's queue.

use bytes::Bytes;
use zk_core::{Database, LinkId};
use zk_storage::mem_fs::MemFs;
use zk_wire::Sid;

use crate::endpoint::{End, Host, Segment, StreamId};
use crate::queue::Us;

/// An event in the simulation's queue.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// Data or a close reaches one end of a stream.
    Arrive {
        stream: StreamId,
        to: End,
        segment: Segment,
    },
    /// The oldest segment that a partition buffered reaches one end of a stream.
    Release { stream: StreamId, to: End },
    /// A directed link with limited bandwidth is free to send again.
    LinkFree { link: (Host, Host) },
    /// Server `sid` has exhausted its CPU quota, and stops for `us`.
    Throttle { sid: u8, us: Us },
    /// Server `from` tries to send its queued election message to server `to`.
    ElectionSend { from: u8, to: u8 },
    /// An election message reaches server `to`.
    ElectionArrive { from: u8, to: u8, message: Bytes },
    /// A learner tries to connect to its leader.
    Dial(Dial),
    /// Server `other` has answered a reachability probe from server `sid`.
    Reached {
        sid: u8,
        incarnation: u64,
        other: u8,
    },
    /// A learner's connection to its leader is established.
    Dialed {
        sid: u8,
        incarnation: u64,
        link: LinkId,
        stream: StreamId,
    },
    /// A server accepts an incoming connection.
    Accepted {
        sid: u8,
        stream: StreamId,
        from: Host,
    },
    /// Server `sid` runs the task that reads and writes the socket of the client connection `stream`.
    SocketReady {
        sid: u8,
        incarnation: u64,
        stream: StreamId,
    },
    /// Does nothing but advance the clock to the next time at which the slow client links transmit.
    LinkStep,
    /// A server's timer fires.
    Tick { sid: u8, incarnation: u64 },
    /// A server's disk completes the next step of its batch of operations.
    DiskStep { sid: u8, incarnation: u64 },
    /// A server syncs `quorate.mark`, the file that records its durable and committed zxids.
    SyncMark { sid: u8, incarnation: u64 },
    /// A large read that a server runs outside of the core completes.
    LargeReadDone { sid: u8, incarnation: u64 },
    /// A server writes a background snapshot to disk.
    SnapshotJob { sid: u8, incarnation: u64 },
    /// A server sends the next chunk of a snapshot to a learner.
    SnapshotChunk {
        sid: u8,
        incarnation: u64,
        link: LinkId,
    },
    /// A client wakes up to connect, ping or send a request.
    ClientWake { client: u8, wake: u64 },
    /// A server process starts or restarts.
    Start { sid: u8 },
    /// A paused server process resumes.
    Resume { sid: u8 },
    /// The next random fault is injected.
    Fault,
    /// The next random disk fault is injected.
    DiskFault,
    /// The disk of the newly elected server `sid` is damaged. It restarts while its followers still try to connect.
    DiskFaultOf { sid: u8 },
    /// The simulated administrator inspects the servers' status.
    Attend,
    /// Another program changes its use of a server's volume, or a server's memory limit changes.
    Squeeze,
    /// All machines lose power.
    Blackout,
    /// The next scripted multi-fault scenario starts.
    Scenario,
    /// The next step of the migration is due.
    Migrate,
    /// A backup of the ensemble is taken.
    BackUp,
    /// The whole ensemble is lost and restored from the backup.
    Restore,
    /// The next step of a drill is due.
    Drill(DrillStep),
    /// The next step of an administrator mistake is due.
    Mistake(MistakeStep),
    /// A partition of `links` starts and lasts for `us`. If `resets` is true, the connections across it are reset
    /// first.
    Cut {
        links: Vec<(Host, Host)>,
        us: Us,
        resets: bool,
    },
    /// A partition of `links` starts and lasts for `us`.
    Partition { links: Vec<(Host, Host)>, us: Us },
    /// The clients connected to server `at` switch to sending only syncs and reads.
    StartReadPhase { at: u8 },
    /// The clients of server `at` see their connections reset. The server notices `late_us` later.
    ResetClients { at: u8, late_us: Us },
    /// Clients that were idle or only reading return to the random workload.
    ResumeWorkload,
    /// The current leader is killed if `dies` is true, and otherwise asked to transfer its leadership.
    ReplaceLeader { dies: bool },
    /// The partition of `links` heals.
    Heal { links: Vec<(Host, Host)> },
    /// A slow disk returns to its normal speed.
    SlowDiskEnd { sid: u8 },
    /// Server `sid` is asked to transfer its leadership.
    Transfer {
        sid: u8,
        to: Option<u8>,
        timeout_ms: u64,
    },
    /// The process of server `sid` is killed with `kill -9`.
    Kill { sid: u8 },
    /// The process of server `sid` stops cleanly.
    Stop { sid: u8 },
}

/// A scheduled step in simulating an administrator mistake.
#[derive(Debug, Clone)]
pub(crate) enum MistakeStep {
    /// Chooses the next mistake and takes the backup or disk copy that it needs.
    Choose,
    /// Restores the given backup on a single member.
    RestoreOne(Box<Database>),
    /// Suspends the other faults, then runs the inner step once the ensemble is healthy.
    SuspendFaults(Box<MistakeStep>),
    /// Runs the inner step as soon as all members are serving. Missing the given deadline is a liveness violation.
    WhenHealthy(Box<MistakeStep>, Us),
    /// Replaces the given member's disk with a stale copy.
    OldCopy(u8, MemFs),
    /// Starts a second machine with a follower's server id and a copy of its disk.
    StartClone,
    /// Stops the clone, if any, and re-enables the other faults.
    End,
}

/// A scheduled step of a drill.
#[derive(Debug, Clone)]
pub(crate) enum DrillStep {
    /// Starts the next drill as soon as all servers are serving.
    Next,
    /// Restarts the listed servers one after another.
    Restart(Vec<u8>),
    /// Continues a rolling restart: stops the first listed server (the former leader) once the quorum no longer needs it,
    /// then restarts the others.
    Leave(Vec<u8>),
    /// Pauses random servers briefly, again and again, until the given time.
    Starve { until: Us },
}

/// A learner's attempt to connect to its leader, which is retried until `until`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dial {
    pub sid: u8,
    pub incarnation: u64,
    pub link: LinkId,
    pub leader: Sid,
    pub via_master: bool,
    pub until: Us,
}
