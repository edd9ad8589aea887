//! Tests the TLS settings, ports, certificate mounts and listener Services in the objects built for an ensemble.

use quorate_crd::{
    ClientTlsMode, Listener, ListenerServers, ListenerTls, ListenerType, PeerTlsMode, PeerTlsPhase,
};
use serde_json::{Value, json};

use super::*;
use crate::ensemble::validate::peer_trust::Signer;
use crate::ensemble::validate::tls::CertificateSource;
use crate::fixtures::{listener, valid, valid_with_observers, valid_with_tls};

/// Returns the TLS-related lines of `zoo.cfg`.
fn tls_settings(ensemble: &ValidatedEnsemble) -> Vec<String> {
    let data = build_of(ensemble).config.data.unwrap();
    let of_tls = |line: &&str| {
        [
            "ssl",
            "secure",
            "fips",
            "portUni",
            "client.",
            "quorate.plain",
        ]
        .iter()
        .any(|start| line.starts_with(start))
    };
    let lines = data["zoo.cfg"].lines().filter(of_tls);
    lines.map(str::to_owned).collect()
}

fn without_tls() -> ValidatedEnsemble {
    let mut ensemble = valid(3);
    ensemble.tls.peer = Some(PeerTlsMode::Disabled);
    ensemble.tls.peer_phase = PeerTlsPhase::Disabled;
    ensemble
}

#[test]
fn unlisted_servers_are_admitted_unless_peer_tls_is_required() {
    use PeerTlsPhase::{Accept, Disabled, Prefer, Require};
    for phase in [Disabled, Accept, Prefer, Require] {
        let mut ensemble = valid(3);
        ensemble.tls.peer_phase = phase;
        let file = FileSettings::of(&ensemble);
        let admits = file.text().contains("quorate.admitUnlistedServers=true");
        assert_eq!((file.peer_tls_phase(), admits), (phase, phase != Require));
    }
}

#[test]
fn certificate_and_cas_of_peers_can_be_read_from_the_pod() {
    let provided = |name: &str| Signer::Provided(name.to_owned());
    for signer in [
        Signer::local(),
        Signer::of_site(b"a"),
        provided("demo-tls"),
        provided("b.c"),
    ] {
        for also in [None, Some(Signer::of_site(b"d")), Some(provided("e"))] {
            let mut ensemble = valid_with_tls(None);
            ensemble.tls.peer_trust = signer.clone().into();
            (ensemble.tls.peer_trust.trusted).extend(also.as_ref().map(Signer::ca));
            let pod = serving_templates(&ensemble).remove(0).spec.unwrap();
            assert_eq!(mounted_trust(&pod), Some(ensemble.tls.peer_trust));
        }
    }
}

#[test]
fn zoo_cfg_has_tls_settings_only_for_the_enabled_modes() {
    assert!(tls_settings(&without_tls()).is_empty());
    let mut ensemble = valid_with_tls(None);
    assert_eq!(
        tls_settings(&ensemble),
        [
            "client.certReload=true",
            "fips-mode=false",
            "portUnification=false",
            "secureClientPort=2281",
            "ssl.clientAuth=none",
            "ssl.keyStore.location=/tls",
            "ssl.quorum.clientAuth=need",
            "ssl.quorum.clientHostnameVerification=false",
            "ssl.quorum.hostnameVerification=true",
            "ssl.quorum.keyStore.location=/tls",
            "ssl.quorum.trustStore.location=/tls",
            "sslQuorum=true",
            "sslQuorumReloadCertFiles=true",
        ]
    );
    ensemble.tls = without_tls().tls;
    ensemble.tls.client = ClientTlsMode::Require;
    let asked = ("ssl.clientAuth".to_owned(), "want".to_owned());
    ensemble.config.extend([asked]);
    assert_eq!(
        tls_settings(&ensemble),
        [
            "client.certReload=true",
            "quorate.plainClientPort=false",
            "secureClientPort=2281",
            "ssl.clientAuth=want",
            "ssl.keyStore.location=/tls",
            "ssl.trustStore.location=/tls",
        ]
    );
}

#[test]
fn service_and_container_ports_follow_the_client_tls_mode() {
    let numbers = |mode: ClientTlsMode| {
        let mut ensemble = valid_with_observers(3);
        ensemble.tls.client = mode;
        let built = build_of(&ensemble);
        let of = |ports: Value, field: &str| -> Vec<i64> {
            let ports = ports.as_array().cloned().unwrap_or_default();
            ports
                .iter()
                .filter_map(|port| port[field].as_i64())
                .collect()
        };
        let clients = of(at(&built.client, "/spec/ports"), "port");
        assert_eq!(of(at(&built.zones[0], "/spec/ports"), "port"), clients);
        let container = "/spec/template/spec/containers/0/ports";
        let all = of(at(&built.voters, container), "containerPort");
        assert_eq!(all, [clients.as_slice(), &[2888, 3888, 8080]].concat());
        let peers = of(at(&built.peers, "/spec/ports"), "port");
        assert_eq!(peers, [clients.as_slice(), &[2888, 3888]].concat());
        clients
    };
    assert_eq!(numbers(ClientTlsMode::Disabled), [2181]);
    assert_eq!(numbers(ClientTlsMode::Allow), [2181, 2281]);
    assert_eq!(numbers(ClientTlsMode::Require), [2281]);
}

/// The kubelet never updates a `subPath` mount, so servers would keep an old certificate (as in apache/pulsar-helm-chart 359).
/// Restarting them for each renewal would cause leader elections.
#[test]
fn tls_secret_is_mounted_as_a_directory_and_its_name_changes_the_template() {
    let mut ensemble = valid_with_tls(None);
    let pod = "/spec/template/spec";
    let built = build_of(&ensemble);
    assert_eq!(
        at(&built.voters, &format!("{pod}/volumes/1")),
        json!({"name": "tls", "secret": {
            "secretName": "demo-tls", "defaultMode": 0o440, "items": [
                {"key": "tls.crt", "path": "tls.crt"},
                {"key": "tls.key", "path": "tls.key"},
                {"key": "ca.crt", "path": "ca.crt"},
            ],
        }})
    );
    assert_eq!(
        at(&built.voters, &format!("{pod}/containers/0/volumeMounts/2")),
        json!({"name": "tls", "mountPath": "/tls", "readOnly": true})
    );
    let template = at(&built.voters, "/spec/template").to_string();
    assert!(!template.contains("demo-ca"), "servers have no use for it");
    // Switching to another Secret needs a restart. A change of the Secret's content does not.
    let before = template_fingerprint(&ensemble, ServerGroup::Voters, &ConfigHashes::default());
    ensemble.tls.source = CertificateSource::Secret("from-elsewhere".to_owned());
    assert_ne!(
        template_fingerprint(&ensemble, ServerGroup::Voters, &ConfigHashes::default()),
        before
    );
    let plain = at(&build_of(&without_tls()).voters, pod).to_string();
    assert!(!plain.contains("tls"), "{plain}");
}

#[test]
fn listener_is_built_as_a_separate_service() {
    let mut ensemble = valid_with_observers(3);
    ensemble.tls.client = ClientTlsMode::Allow;
    ensemble.listeners = vec![Listener {
        kind: ListenerType::LoadBalancer,
        servers: ListenerServers::Observers,
        tls: ListenerTls::Require,
        annotations: [("example.com/scheme".to_owned(), "internal".to_owned())].into(),
        source_ranges: vec!["10.0.0.0/8".to_owned()],
        ..listener()
    }];
    let built = json!(build_of(&ensemble).listeners);
    let service = &built[0];
    assert_eq!(service["metadata"]["name"], "demo-listener-edge");
    assert_eq!(
        service["metadata"]["annotations"],
        json!({"example.com/scheme": "internal"})
    );
    assert_eq!(
        service["spec"],
        json!({
            "type": "LoadBalancer",
            "selector": {"quorate.dev/ensemble": "demo", "quorate.dev/role": "observer"},
            "ports": [{
                "name": "secure-client", "port": 2281, "protocol": "TCP",
                "targetPort": "secure-client",
            }],
            "loadBalancerSourceRanges": ["10.0.0.0/8"],
        })
    );
}
