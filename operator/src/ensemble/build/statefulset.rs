//! Builds the StatefulSet and the pod template of a server group.
//!
//! Pod management is `Parallel`, because voters need each other to become ready. The update strategy is `OnDelete`,
//! because the operator restarts pods itself: the StatefulSet controller does not know the leader and cannot undo a bad
//! rollout.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetOrdinals, StatefulSetPersistentVolumeClaimRetentionPolicy,
    StatefulSetSpec, StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    ConfigMapVolumeSource, Container, ContainerPort, KeyToPath, PodSpec, PodTemplateSpec, Volume,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use quorate_admin::ADMIN_PORT;
use quorate_crd::{RESTARTED_AT_ANNOTATION, Retention};

use super::config_map::{CONF_VOLUME, FILE_NAME};
use super::containers::{field_env, non_empty, pod_name_env, probe, restricted_security_context};
use super::known_settings::{KNOWN_SETTINGS_ANNOTATION, KnownSettings};
use super::servers::ServerGroup;
use super::volumes::{data_mounts, mount};
use super::{
    ClaimSettings, IMAGE_ANNOTATION, TEMPLATE_ANNOTATION, auth, backup, config_map, containers,
    files, fingerprint, labels, peer_tls, tls,
};
use crate::ensemble::validate::{SERVER_CONTAINER, ValidatedEnsemble};

/// Mount path of the ConfigMap with `zoo.cfg`.
const CONF_DIR: &str = "/conf";

/// Variable with the pod's namespace, which is part of the path of `zoo.cfg`. A pod that is restored into another
/// namespace finds no such file, so it cannot join the original ensemble before an operator has seen it.
const NAMESPACE_VARIABLE: &str = "QUORATE_POD_NAMESPACE";

/// Default termination grace period. A server usually exits 5 to 7 s after SIGTERM; the rest allows for a slow leadership
/// transfer or a slow disk.
const GRACE_PERIOD_S: i32 = 30;

/// Pod annotation with the fingerprint of the settings that require a restart. Changing one of them changes the
/// template, which triggers a rollout.
pub(in crate::ensemble) const CONFIG_ANNOTATION: &str = "quorate.dev/config-fingerprint";

/// Pod annotation with the config hash: the hash of the runtime-reloadable settings when the template was first
/// created. If the servers cannot reload settings, it is updated to the latest hash, which restarts them.
pub(in crate::ensemble) const SETTINGS_ANNOTATION: &str = "quorate.dev/settings-revision";

/// The `zoo.cfg` that a pod mounts.
pub(in crate::ensemble) struct ConfigFile {
    /// The key in the ConfigMap.
    pub(in crate::ensemble) key: String,
    /// Fingerprint of the restart-only settings that the pod was created with.
    pub(in crate::ensemble) fingerprint: String,
}

impl ConfigFile {
    pub(in crate::ensemble) fn of(template: &PodTemplateSpec) -> Option<Self> {
        Some(Self {
            key: Self::mounted_key(template.spec.as_ref()?)?,
            fingerprint: annotation(template, CONFIG_ANNOTATION)?,
        })
    }

    pub(in crate::ensemble) fn mounted_key(pod: &PodSpec) -> Option<String> {
        let volume = pod
            .volumes
            .iter()
            .flatten()
            .find(|v| v.name == CONF_VOLUME)?;
        let item = volume.config_map.as_ref()?.items.as_ref()?.first()?;
        Some(item.key.clone())
    }

    /// Returns the keys of the files with the desired settings: the one that people read, and the one that pods mount.
    pub(in crate::ensemble) fn desired_keys(ensemble: &ValidatedEnsemble) -> [String; 2] {
        [FILE_NAME.to_owned(), own_key(ensemble)]
    }
}

/// Returns the key of the file with the desired settings. It includes the namespace, so that a clone never starts with
/// the original's file from a kubelet's cache.
fn own_key(ensemble: &ValidatedEnsemble) -> String {
    let settings = config_map::restart_settings(ensemble);
    format!(
        "{}.{}.cfg",
        fingerprint::of_text(&settings),
        ensemble.namespace
    )
}

/// Returns the value of a template's `SETTINGS_ANNOTATION`.
pub(in crate::ensemble) fn config_hash_of(template: &PodTemplateSpec) -> Option<String> {
    annotation(template, SETTINGS_ANNOTATION)
}

fn annotation(template: &PodTemplateSpec, key: &str) -> Option<String> {
    template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?
        .get(key)
        .cloned()
}

/// Builds the StatefulSet of a server group. `known` holds a hash of each setting of its existing pods, so that a
/// restart can name the changed settings. `claims` is ignored for groups without persistent volumes.
pub(super) fn stateful_set(
    ensemble: &ValidatedEnsemble,
    servers: ServerGroup<'_>,
    (voter_replicas, claims): (u8, &ClaimSettings),
    (config_hash, known): (&str, KnownSettings),
) -> StatefulSet {
    let template = pod_template(ensemble, servers, config_hash);
    let templates = servers.claim_templates(ensemble, claims);
    let mut metadata = labels::metadata(ensemble, servers.set_name(ensemble));
    let settings = config_map::restart_settings(ensemble);
    let known = known.with(&fingerprint::of_text(&settings), &settings);
    let annotations = [
        (TEMPLATE_ANNOTATION, fingerprint::of_json(&template)),
        (IMAGE_ANNOTATION, ensemble.image.clone()),
        (KNOWN_SETTINGS_ANNOTATION, known.to_annotation()),
    ];
    let annotations = annotations.map(|(key, value)| (key.to_owned(), value));
    metadata.annotations = Some(annotations.into());
    let start = i32::from(servers.first_ordinal(ensemble));
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            service_name: Some(ensemble.peers_name()),
            replicas: Some(i32::from(voter_replicas)),
            ordinals: (start > 0).then_some(StatefulSetOrdinals { start: Some(start) }),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            persistent_volume_claim_retention_policy: (!templates.is_empty())
                .then(|| retention_policy(servers)),
            revision_history_limit: Some(5),
            selector: LabelSelector {
                match_labels: Some(servers.selector_labels(ensemble)),
                ..LabelSelector::default()
            },
            template,
            volume_claim_templates: non_empty(&templates, Vec::is_empty),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}

/// Retains the voters' claims, about which `plan/retention.rs` decides. The backup pod's claims are deleted with
/// its StatefulSet, but kept when `spec.stopped` scales it to zero: the backup agent resumes from the log on them.
fn retention_policy(servers: ServerGroup<'_>) -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    let when_deleted = match servers {
        ServerGroup::Backup => Retention::Delete,
        ServerGroup::Voters | ServerGroup::Observers(_) => Retention::Retain,
    };
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: Some(when_deleted.as_str().to_owned()),
        when_scaled: Some(Retention::Retain.as_str().to_owned()),
    }
}

/// Builds the pod template of a server group. Any change to the result restarts the group's pods.
pub(super) fn pod_template(
    ensemble: &ValidatedEnsemble,
    servers: ServerGroup<'_>,
    config_hash: &str,
) -> PodTemplateSpec {
    let config = fingerprint::of_text(&config_map::restart_settings(ensemble));
    let additions = servers.user_template(ensemble);
    let mut annotations = additions.annotations.clone();
    annotations.insert(CONFIG_ANNOTATION.to_owned(), config);
    annotations.insert(SETTINGS_ANNOTATION.to_owned(), config_hash.to_owned());
    if let Some(restarted_at) = &ensemble.restarted_at {
        annotations.insert(RESTARTED_AT_ANNOTATION.to_owned(), restarted_at.clone());
    }
    let parts = backup::parts(ensemble, servers);
    let server = server_container(ensemble, servers);
    let mut volumes = volumes(ensemble, servers);
    volumes.extend(parts.volumes);
    let of_pod = labels::merge(&parts.labels, servers.labels(ensemble));
    let before = [
        containers::extra(additions, &additions.init_containers),
        parts.init_containers,
    ]
    .concat();
    let sidecars = containers::extra(additions, &additions.sidecars);
    let grace_period_s = (additions.termination_grace_period_seconds).unwrap_or(GRACE_PERIOD_S);
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels::merge(&additions.labels, of_pod)),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            // The server never calls the Kubernetes API. Cloud workload identity injects its own token.
            automount_service_account_token: Some(false),
            service_account_name: (parts.service_account)
                .or(additions.service_account_name.clone()),
            enable_service_links: Some(false),
            security_context: Some(containers::security_context(ensemble, additions)),
            termination_grace_period_seconds: Some(grace_period_s.into()),
            node_selector: non_empty(&servers.node_selector(ensemble), BTreeMap::is_empty),
            tolerations: non_empty(&additions.tolerations, Vec::is_empty),
            affinity: servers.affinity(ensemble),
            priority_class_name: additions.priority_class_name.clone(),
            image_pull_secrets: non_empty(&additions.image_pull_secrets, Vec::is_empty),
            topology_spread_constraints: Some(servers.spread_constraints(ensemble)),
            init_containers: non_empty(&before, Vec::is_empty),
            containers: [vec![server], parts.sidecars, sidecars].concat(),
            volumes: Some(volumes),
            ..PodSpec::default()
        }),
    }
}

fn volumes(ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>) -> Vec<Volume> {
    let item = |path| KeyToPath {
        key: own_key(ensemble),
        path,
        mode: None,
    };
    // Commands that a user runs in the pod read the second path.
    let paths = [
        format!("{}/{FILE_NAME}", ensemble.namespace),
        FILE_NAME.to_owned(),
    ];
    let conf = Volume {
        name: CONF_VOLUME.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: ensemble.config_name(),
            default_mode: Some(0o444),
            items: Some(paths.map(item).into()),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    };
    std::iter::once(conf)
        .chain(servers.ephemeral_volume(ensemble))
        .chain(tls::volume(ensemble))
        .chain(peer_tls::volumes(ensemble))
        .chain(auth::volumes(ensemble))
        .chain(files::volumes(servers.user_template(ensemble)))
        .collect()
}

fn server_container(ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>) -> Container {
    let mut env = vec![
        pod_name_env("POD_NAME"),
        field_env(NAMESPACE_VARIABLE, "metadata.namespace"),
    ];
    let conf_file = format!("{CONF_DIR}/$({NAMESPACE_VARIABLE})/{FILE_NAME}");
    // The image's entry point is the server binary; the kubelet, not a shell, expands $(POD_NAME).
    let host = ensemble.host_of("$(POD_NAME)");
    let id_base = servers.id_base(ensemble).to_string();
    let args = [
        "serve",
        &conf_file,
        "--pod-name",
        "$(POD_NAME)",
        "--id-base",
        &id_base,
        "--pod-host",
        &host,
    ];
    let observes = servers.is_observer().then_some("--observer");
    let args = args.into_iter().chain(observes).map(str::to_owned);
    let variables = servers.user_template(ensemble).env.iter();
    env.extend(variables.map(containers::variable));
    Container {
        name: SERVER_CONTAINER.to_owned(),
        image: Some(ensemble.image.clone()),
        image_pull_policy: Some(super::pull_policy(&ensemble.image).to_owned()),
        args: Some(args.collect()),
        env: Some(env),
        ports: Some(container_ports(ensemble, servers)),
        resources: servers.resources(ensemble),
        // Replaying a long transaction log can be slow, so allow 10 minutes for startup.
        startup_probe: Some(probe("admin", "/livez", 2, 300)),
        liveness_probe: Some(probe("admin", "/livez", 10, 3)),
        // The server stays ready for 10 s during an election, so a single failed probe is a real failure.
        readiness_probe: Some(probe("admin", "/readyz", 2, 1)),
        security_context: Some(restricted_security_context()),
        // Use the log tail as the termination message, so that a startup error appears in the ensemble's status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts(ensemble, servers)),
        ..Container::default()
    }
}

/// Returns the named container ports. Services target ports by name, so the backup observer, which declares no client
/// ports, receives no clients.
fn container_ports(ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>) -> Vec<ContainerPort> {
    let others = [
        ("quorum", 2888),
        ("election", 3888),
        ("admin", i32::from(ADMIN_PORT)),
    ];
    let for_clients = tls::client_ports(ensemble).into_iter();
    for_clients
        .filter(|_| servers.serves_clients())
        .chain(others)
        .map(port)
        .collect()
}

fn mounts(ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>) -> Vec<VolumeMount> {
    let mut mounts = data_mounts(ensemble, servers);
    mounts.push(mount(CONF_VOLUME, CONF_DIR, Some(true)));
    mounts.extend(tls::volume(ensemble).map(|v| mount(&v.name, tls::TLS_DIR, Some(true))));
    mounts.extend(peer_tls::mounts(ensemble));
    mounts.extend(auth::mounts(ensemble));
    mounts.extend(files::mounts(servers.user_template(ensemble)));
    mounts
}

fn port((name, number): (&str, i32)) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: number,
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}
