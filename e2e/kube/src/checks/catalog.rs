//! The catalog of all Kubernetes checks and their tiers. The name of a check is the path of its function.

use anyhow::Result;

use super::{
    CheckContext, alerts, api_errors, autoscaler, backups, broken_pods, chart, chart_upgrades,
    clients, copies, credentials, data_recovery, default_clients, default_images, deletion,
    disaster_recovery, docs, examples, failed_rollouts, failpoints, faults, hardened, idle,
    issuers, lag, listeners, migration, mistakes, network, node_loss, observers, operators,
    placement, platforms, plugin, pod_shutdown, random_scaling, rebalancing, refused_objects,
    released, repeated_restarts, restarts, rule_costs, scaling, sessions, settings, sites,
    steady_state, stopping, storage_classes, subtree, tenants, tls, traces, validation,
    volume_loss, volumes, voter_replacement,
};

/// Determines which test runs include a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    /// Runs in `./run test`, and also with the short checks.
    Quick,
    /// Runs by default.
    Short,
    /// Runs only with `--long`.
    Long,
}

/// An end-to-end check. Its function returns a summary of its measurements.
#[derive(Clone, Copy)]
pub(super) struct Check {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) tier: Tier,
    pub(super) run: fn(&CheckContext<'_>) -> Result<String>,
}

macro_rules! checks {
    ($($tier:ident $first:ident $(:: $rest:ident)+ $description:literal;)+) => {
        &[$(Check {
            name: concat!(stringify!($first) $(, "::", stringify!($rest))+),
            description: $description,
            tier: Tier::$tier,
            run: $first $(:: $rest)+,
        }),+]
    };
}

/// Checks that affect only one ensemble, and so can run concurrently.
pub(super) const CHECKS: &[Check] = checks! {
    Quick clients::work_through_the_service "clients work through the Service";
    Quick clients::same_data_on_every_pod "the same data on every pod";
    Quick validation::refused_with_a_remedy "what must be refused is refused";
    Quick examples::are_accepted "the API server accepts every example manifest";
    Short rule_costs::oldest_kubernetes_takes_the_rules "the oldest Kubernetes takes the rules of the API";
    Short refused_objects::refused_objects_are_reported "objects that the API server refuses are reported";
    Short refused_objects::two_quotas "a full quota does not hide a second one";
    Short mistakes::with_retained_volumes "each kind of object is deleted, with the retention policy Retain";
    Short mistakes::with_deleted_volumes "each kind of object is deleted, with the retention policy Delete";
    Short copies::namespace_is_restored "restored objects are adopted";
    Short copies::copy_becomes_a_clone "a copy in another namespace stays stopped, and becomes a clone on request";
    Short faults::all_pods_die "all pods die";
    Quick restarts::annotation_restarts_all "an annotation restarts all pods";
    Quick scaling::number_of_voters_changes "the number of voters changes";
    Short observers::observers_come_and_go "observers over three zones";
    Short storage_classes::volumes_move_to_another_class "volumes are replaced by those of another StorageClass under writes";
    Short stopping::stopped_ensemble_keeps_its_data "a stopped ensemble keeps its volumes, and starts with its data";
    Quick plugin::plugin_does_what_it_says "the plugin of kubectl shows the status, transfers the leadership, reads and writes";
    Quick chart::ensemble_by_helm "the chart of an ensemble installs, is tested, and goes";
    Quick tenants::life_cycle "a tenant of another namespace is admitted, rotates its password, and is deleted";
    Short network::policy_comes_and_goes "a NetworkPolicy comes and goes";
    Short listeners::listeners_come_and_go "listeners come and go";
    Short backups::ensembles_come_back "ensembles come back from their backups";
    Short hardened::passwords_and_log_volumes "passwords come from Secrets, and a log volume is lost";
    Short subtree::comes_back "a subtree is restored under writes";
    Short backups::wrong_credentials_are_named "wrong credentials of backups are named";
    Short settings::settings_come_without_a_restart "a setting that needs no restart";
    Short failed_rollouts::broken_specs_stop_at_one_pod "a spec that does not run stops at one pod";
    Short failed_rollouts::deleted_pod_returns_unchanged "a pod that is deleted during a broken rollout returns unchanged";
    Short broken_pods::named_with_a_remedy "broken pods are named with a remedy";
    Short broken_pods::never_ready_is_healed "a voter that is never ready is healed by a revert";
    Short broken_pods::container_before_the_server "a container before the server's is not taken for it";
    Short broken_pods::lost_data_is_named "the lost data of a quorum is named";
    Short data_recovery::recreated_ensemble_has_its_data "an ensemble that is deleted and applied again has its data";
    Short data_recovery::continues_from_one_voter "one voter is left, and the ensemble continues with its data";
    Quick default_images::are_never_pulled "images under the chart's default names are never pulled";
};

/// Checks that affect every ensemble or have tight deadlines. They run after the others, one at a time.
pub(super) const CLUSTER_CHECKS: &[Check] = checks! {
    Short steady_state::nothing_is_written_at_rest "nothing is written at rest";
    Quick faults::leader_pod_dies "the leader's pod dies";
    Quick volumes::volumes_grow "volumes grow";
    Short credentials::operators_key_is_rotated "the operator's key is rotated";
    Quick docs::commands_in_the_pages "commands in the pages";
    Short operators::operator_pod_dies "the operator's pod dies";
    Short idle::planned_work "planned work without clients";
    Short platforms::additions_need_permission "additions to pods, claims and Services, once the chart allows them";
    Short platforms::ids_are_assigned "an ensemble and its backup run with the ids that the cluster assigns";
    Short deletion::deleted_ensembles_go "deleted ensembles go within half a minute";
    Short mistakes::in_the_operators_namespace "the operator's Lease and key are deleted";
    Short tenants::crd_is_installed_late "the operator works without the CRD of tenants, and notices its arrival";
    Short sessions::zone_falls_back_without_the_operator "the connect string serves a zone without servers while no operator runs";
    Short pod_shutdown::connections_do_not_hang "a voter's pod refuses new connections until no Service routes to it";
    Short placement::voters_spread_without_zones "voters spread over nodes that have no zone labels";
    Short placement::single_node_is_reported "an ensemble on a single node serves, and reports the risk";
    Short storage_classes::missing_default_is_corrected "a missing default StorageClass is reported, and corrected in the spec";
    Short autoscaler::observers_follow_cpu_usage "the example's autoscaler scales observers up and down with their CPU usage";
    Short docs::production::helm_path "the production pages lead to a backed-up ensemble with Helm, and a runbook's remedy survives the next upgrade";
    Short released::operator_is_upgraded "the released operator and its servers are upgraded, and clients keep their locks";
    Short tenants::released_tenants_keep_working "the applications of the last release's tenants keep their logins and locks through the upgrade";
};

/// Checks that take minutes each, and need the cluster to themselves.
pub(super) const LONG_CHECKS: &[Check] = checks! {
    Long alerts::dashboards::queries_are_answered "Prometheus answers dashboards, ours and those for Apache's";
    Long alerts::churn::leaders_die "alerts about leaders that die";
    Long alerts::operator::operators_are_gone "alerts about an absent operator";
    Long alerts::zone::zone_is_cut "alerts about a cut zone";
    Long alerts::certificate::certificate_expires "alerts about a certificate";
    Long alerts::lag::networks_are_slow "alerts about slow networks";
    Long alerts::disk::disk_fills "alerts about a full disk";
    Long alerts::capacity::ensemble_fills "alerts about a full ensemble";
    Long alerts::maintenance::planned_work_is_quiet "no alerts during planned work";
    Long alerts::store::stores_fail "alerts about the store of a backup";
    Long disaster_recovery::large_tree_in_s3 "a large backup in S3 is restored";
    Long disaster_recovery::large_tree_on_a_volume "a large backup on a volume is restored";
    Long disaster_recovery::restore_is_exact_or_refused "a backup is restored exactly, or refused";
    Long subtree::comes_back_beside_locks "a subtree of a backup is restored beside locks";
    Long rebalancing::clients_are_spread "300 clients are spread after a rolling restart and after scaling";
    Long tenants::applications_share_an_ensemble "Solr, Kafka and ClickHouse run from their Secrets, isolated by ACLs and quotas";
    Long tenants::teams_are_isolated "twenty ensembles with 200 tenants: an unreachable one delays no other, and a broken image stops at the first";
    Long node_loss::node_is_lost "a node fails and returns";
    Long node_loss::advice::replaces_a_zonal_volume "the status's advice replaces a voter whose node and volume are lost";
    Long sessions::published_address_keeps_locks "90 clients of the connect string keep their locks through a dead node, drains, restarts and scaling";
    Long default_clients::curator_with_tls_and_a_listener "Curator with default settings keeps its locks with TLS and through a listener";
    Long default_clients::zone_of_two_nodes_keeps_its_clients "the clients of a zone with two nodes stay in it, and survive a dead node";
    Long lag::behind_a_slow_link "changes wait for a voter behind a slow link, or take it first";
    Long lag::with_a_slow_disk "changes wait for a voter with a slow disk, or take it first";
    Long lag::full_load_is_no_lag "changes finish under full write load";
    Long idle::node_is_lost "a node fails without clients";
    Long node_loss::zone_with_observers_is_lost "a zone with observers fails and returns";
    Long voter_replacement::lost_voter_is_replaced "an unavailable voter is replaced until it returns";
    Long volume_loss::each_voter_loses_its_volume "each voter loses its volume";
    Long operators::all_pods_and_operators_die "all pods and all operators die";
    Long tls::certificates_are_renewed "certificates are renewed while clients are connected";
    Long hardened::peer_tls_is_turned_on_and_off "TLS between servers is turned on and off under load";
    Long issuers::issuer_signs "an issuer signs the certificate";
    Long traces::traces_come "traces come from every server and the operator";
    Long chart_upgrades::chart_is_upgraded "the operator's chart is upgraded and uninstalled";
    Long released::rollback::documented_steps_work "an upgrade from the last release and the changelog's rollback, under load, with TLS, tenants and a backup";
    Long released::default_peer_tls::comes_and_goes "a default ensemble of the last release gets TLS between its servers, and survives both kinds of rollback";
    Long failpoints::operators_end_at_failpoints "operators end at failpoints";
    Long api_errors::api_server_is_restarted "the API server is restarted";
    Long api_errors::api_server_returns_errors "the API server returns errors";
    Long migration::there_and_back "migration there and back, with static members";
    Long migration::dynamic_members "migration there and back, with dynamic members";
    Long migration::slow_old_leader "migration while the old leader's pod cannot be scheduled";
    Long migration::with_tls "migration there and back, with TLS as Stackable has it";
    Long migration::old_release "migration from an old release";
    Long migration::under_faults "migration while operators and leaders are killed";
    Long sites::move_in::dynamic_members "sites: Apache's servers on machines move in and back, with dynamic members";
    Long sites::move_in::static_members "sites: Apache's servers on machines move in and back, with static members";
    Long sites::move_in::static_members_without_ports "sites: static members whose lines lack client ports move in and back";
    Long sites::relocation::to_another_namespace "sites: an ensemble moves to another namespace and StorageClass";
    Long sites::stretch::over_namespaces "sites: three sites in one cluster restart at once and are cut off in turn";
    Long sites::stretch::over_clusters "sites: three sites in three clusters restart at once and are cut off in turn";
    Long sites::standby::switchover "sites: a switchover to the standby and back";
    Long sites::standby::primary_is_lost "sites: a forced promotion while the primary is down";
    Long sites::standby::drill_failover_failback "sites: a drill, a forced promotion while the primary is cut off, and a failback";
    Long sites::upgrade::from_last_release_and_back "sites: an upgrade from the last release and a rollback, with TLS, tenants and backups";
    Long sites::upgrade::with_default_peer_tls "sites: default sites of the last release get TLS, change their password, and are rolled back";
    Long repeated_restarts::three_voters "repeated rolling restarts of three voters";
    Long repeated_restarts::five_voters "repeated rolling restarts of five voters";
    Long random_scaling::number_of_voters_changes "random changes of the number of voters";
    Long docs::long_commands_in_the_pages "commands in the pages that take long";
    Long steady_state::nothing_is_written_for_minutes "nothing is written for minutes";
};
