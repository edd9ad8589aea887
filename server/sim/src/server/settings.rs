//! Derives the settings of a starting server from the run's parameters and from the member configs on its disk.

use std::io::read_to_string;
use std::path::Path;

use zk_core::config::{ClientLimits, SessionSecret};
use zk_core::{
    AuthSettings, Configs, HoldSettings, KeeperSettings, NodeSettings, PeerConfig,
    ReconfigSettings, SessionModes,
};
use zk_storage::mem_fs::MemFs;
use zk_storage::{Fs, StorageConfig};
use zk_wire::Sid;
use zk_wire::membership::{Membership, Role, ServerSpec};

use crate::context::Context;
use crate::limits::TXN_BYTES;
use crate::parameters::{Operation, Parameters};
use crate::routing::Trust;

const COMMITTED_FILE: &str = "/conf/members";
const PROPOSED_FILE: &str = "/conf/members.next";

/// The interval at which the servers of all sites exchange their status.
pub(crate) const SITE_ROUND_MS: u64 = 200;

/// Atomically replaces the config files with a committed config, or with an empty one for a server that is
/// standalone or must join a site.
pub(crate) fn write_committed(fs: &MemFs, committed: &Membership) {
    let configs = Configs {
        committed: committed.clone(),
        proposed: None,
    };
    write_configs(fs, &configs);
}

pub(crate) fn server_spec(sid: u8, observes: bool) -> ServerSpec {
    ServerSpec {
        host: format!("s{sid}"),
        quorum_port: 2888,
        election_port: 3888,
        extra_addresses: Vec::new(),
        role: if observes {
            Role::Observer
        } else {
            Role::Participant
        },
        client: None,
    }
}

/// Atomically replaces the config files.
pub(crate) fn write_configs(fs: &MemFs, configs: &Configs) {
    fs.put(COMMITTED_FILE, configs.committed.to_text().as_bytes());
    let proposed = configs.proposed.as_ref().map(Membership::to_text);
    fs.put(PROPOSED_FILE, proposed.unwrap_or_default().as_bytes());
}

fn read_config(fs: &MemFs, path: &str) -> Option<Membership> {
    let text = read_to_string(fs.open_read(Path::new(path), 0).ok()?).ok();
    Membership::parse(&text.filter(|text| !text.is_empty())?).ok()
}

pub(super) fn storage_config(cx: &Context, peer: &PeerConfig) -> StorageConfig {
    let membership = peer.membership.as_ref();
    StorageConfig {
        sole_voter: !membership
            .is_some_and(|members| zk_disk_executor::has_other_voters(members, peer.sid)),
        server_id: Some(peer.sid),
        ..cx.params.storage.config.clone()
    }
}

/// Returns the membership in the initial config file of server `sid`: the initial voters and observers. The file of a spare
/// server, which a reconfiguration may add later, also lists all spares.
fn membership(cx: &Context, sid: u8) -> Membership {
    let voters = cx.params.servers;
    let first = voters + cx.params.observers;
    let servers = if sid <= first || cx.params.operation != Operation::None {
        first
    } else {
        cx.params.all_servers()
    };
    let observes = |sid: u8| sid > voters && sid <= first;
    let own = Some(cx.server_id(sid)).filter(|_| cx.is_stranger(sid));
    let line = |id| ServerSpec {
        host: cx.host_name(sid, id),
        ..server_spec(id, observes(id))
    };
    Membership {
        // The stranger's list would replace the real one, if anybody believed it.
        version: own.map_or(0, |_| 1 << 40),
        servers: ((1..=servers).chain(own))
            .map(|id| (Sid(i64::from(id)), line(id)))
            .collect(),
        ..Membership::default()
    }
}

fn reconfigures(params: &Parameters) -> bool {
    params.reconfigs || matches!(params.operation, Operation::Sites | Operation::StaleLists)
}

fn client_limits(cx: &Context) -> ClientLimits {
    ClientLimits {
        disk_backlog_bytes: cx.params.disk_backlog_bytes,
        ..cx.params.client_limits
    }
}

/// Returns the committed config with which the machine `sid` starts.
fn committed_config(cx: &Context, sid: u8, fs: &MemFs) -> Membership {
    let mut committed = read_config(fs, COMMITTED_FILE).unwrap_or_else(|| {
        match cx.params.operation == Operation::Sites && sid > cx.params.servers {
            true => Membership::default(),
            false => membership(cx, sid),
        }
    });
    if let Some(forced) = cx.forced {
        committed
            .servers
            .retain(|sid, _| sid.0 == i64::from(forced.survivor));
        committed.version = forced.version;
    }
    committed
}

pub(super) fn peer_config(cx: &Context, sid: u8, incarnation: u64, fs: &MemFs) -> PeerConfig {
    let has_sites = cx.params.operation == Operation::Sites;
    let committed = committed_config(cx, sid, fs);
    let proposed = read_config(fs, PROPOSED_FILE);
    let migrates = cx.params.operation == Operation::Migration && sid > cx.params.servers;
    let tick_ms = cx.params.tick_ms;
    let times = |n: u64| i32::try_from(tick_ms * n).unwrap_or(i32::MAX);
    PeerConfig {
        sid: Sid(i64::from(cx.server_id(sid))),
        membership: Some(committed).filter(|list| has_sites || !list.servers.is_empty()),
        joining: (migrates || has_sites).then_some(Role::Participant),
        ensemble_id: cx.ensemble_id(sid),
        admits_unlisted: cx.routing.trust == Trust::AdmitsUnlisted
            || cx.params.like_apache.contains(&sid),
        site_round_ms: has_sites.then_some(SITE_ROUND_MS),
        proposed,
        tick_ms,
        init_limit: cx.params.limits.0,
        sync_limit: cx.params.limits.1,
        heartbeat_timeout_ms: match cx.params.like_apache.contains(&sid) {
            true => 0,
            false => cx.params.heartbeat_timeout_ms,
        },
        session_timeout_min_ms: times(2),
        session_timeout_max_ms: times(20),
        snap_count: cx.params.snap_count,
        snap_bytes: 1 << 22,
        history: cx.params.storage.policy.history,
        // Differs at every start, like a seed taken from the clock.
        seed: cx.now_ms() + incarnation * 1_000_003 + (u64::from(sid) << 40),
        session_secret: (cx.params.like_apache.is_empty()).then_some(SessionSecret([sid; _])),
        auth: AuthSettings {
            skip_acl: reconfigures(&cx.params),
            ..AuthSettings::default()
        },
        session_modes: SessionModes {
            local: cx.params.local_sessions,
            local_upgrading: cx.params.local_sessions,
            read_only_mode: cx.params.read_only,
        },
        node_settings: NodeSettings {
            container_check_interval_ms: 700,
            ..NodeSettings::default()
        },
        audit: false,
        keeper: cx.keeper_switches.is_on(sid).then_some(KeeperSettings {
            request_bytes_max: TXN_BYTES,
            zone: None,
        }),
        roll_over_at: cx.params.roll_over_at,
        observer_masters: cx.params.observer_masters,
        transfer: !cx.params.like_apache.contains(&sid),
        early_commit: !cx.params.like_apache.contains(&sid),
        like_apache: cx.params.like_apache.contains(&sid),
        hold: HoldSettings {
            time_max_ms: cx.params.suspend_max_ms,
            waits_if_isolated: cx.params.waits_if_isolated,
            ..HoldSettings::default()
        },
        limits: client_limits(cx),
        reconfig: ReconfigSettings {
            versions_initial_config: cx.params.first_version,
            ..ReconfigSettings::default()
        },
    }
}
