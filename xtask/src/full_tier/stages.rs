//! The stages of the full tier, in the order in which they run.

use anyhow::{Result, ensure};

/// A part of the full tier whose result is recorded.
#[derive(Debug, Clone, Copy)]
pub struct Stage {
    /// `GROUP/NAME`.
    pub name: &'static str,
    /// The arguments with which `./run` executes this stage.
    pub job: &'static [&'static str],
}

macro_rules! stages {
    ($($name:literal: $($word:literal)+;)+) => {
        &[$(Stage { name: $name, job: &[$($word),+] }),+]
    };
}

/// All stages. The long checks use one cluster at a time, because an overloaded machine fails them.
pub const STAGES: &[Stage] = stages! {
    "code/check": "check";
    "code/unit": "unit";
    "code/monitoring": "monitoring";
    "code/docs": "docs";
    "code/instructions": "instructions";
    "code/cross": "cross";
    // The nightly workflow searches for all known bugs, in up to 4,000 seeds each, and runs five times as many walks.
    "models/sim": "sim" "1000" "skip_trunc" "empty_server_votes" "epoch_overtakes_appends";
    "models/zab": "model";
    "models/planner": "planner" "100";
    "models/backup": "backup-model" "500" "7";
    "servers/interop": "interop";
    // One schedule of each kind, with changing scopes.
    "servers/differential": "differential" "--seeds" "0,6,10,11,13,19,26,32,39,41,52,57";
    "suites/applications": "suites" "--kinds" "quorate" "--suite" "kafka,clickhouse,clickhouse-extensions,solr,hbase,helix";
    "suites/clients": "suites" "--kinds" "quorate" "--suite" "kazoo,go";
    "suites/curator": "suites" "--kinds" "quorate" "--suite" "curator,curator-framework";
    "cluster/short": "e2e";
    "cluster/ipv6": "e2e-ipv6";
    "cluster/demo": "demo-test";
    "release/drop-in": "drop-in-test";
    "release/docker": "docker-test";
    "release/machines": "machines-test";
    "release/install": "release-test";
    "long/upgrades": "e2e-long" "1" "" "released" "chart_upgrades" "sites::upgrade";
    "long/faults": "e2e-long" "1" "" "node_loss" "idle" "sessions" "voter_replacement" "volume_loss" "operators";
    "long/operator": "e2e-long" "1" "" "failpoints" "api_errors" "random_scaling" "steady_state";
    "long/restarts": "e2e-long" "1" "" "repeated_restarts" "rebalancing" "lag" "default_clients";
    "long/features": "e2e-long" "1" "" "tls" "hardened" "issuers" "traces" "tenants" "docs";
    "long/backups": "e2e-long" "1" "" "disaster_recovery" "subtree";
    "long/migration": "e2e-long" "1" "" "migration";
    "long/sites": "e2e-long" "1" "" "sites::move_in" "sites::relocation" "sites::stretch" "sites::standby";
    "long/alerts": "e2e-long" "1" "" "alerts";
};

/// Returns the stages that `names` name, by themselves or by their group. No name selects all.
pub(super) fn select(names: &[String]) -> Result<Vec<Stage>> {
    let matches = |stage: &Stage, name: &String| {
        stage.name == name || stage.name.split('/').next() == Some(name)
    };
    for name in names {
        let is_known = STAGES.iter().any(|stage| matches(stage, name));
        ensure!(is_known, "no stage is named {name}; --summary lists them");
    }
    let is_selected =
        |stage: &&Stage| names.is_empty() || names.iter().any(|name| matches(stage, name));
    Ok(STAGES.iter().filter(is_selected).copied().collect())
}
