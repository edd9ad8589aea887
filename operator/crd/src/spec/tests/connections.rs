//! Tests the CRD's CEL validation rules for TLS, certificate issuers, password Secrets and listeners.

use super::*;
use crate::cel_rules::validate_cel_update;
use crate::fixtures::{ensemble, issuer, listener, site_spec, tls};
use crate::{ClientTlsMode, IssuerRef, Listener, ListenerTls, ListenerType, PeerTlsMode};

#[test]
fn invalid_reserved_or_unused_tls_secret_name_is_rejected() {
    let create = |client, peer, secret: Option<&str>, expected| {
        check_create(|o| o.spec.tls = Some(tls(client, peer, secret)), expected);
    };
    use {ClientTlsMode as Client, PeerTlsMode as Peer};
    create(Client::Disabled, Peer::Disabled, None, None);
    create(Client::Allow, Peer::Require, None, None);
    create(
        Client::Require,
        Peer::Disabled,
        Some("from.cert-manager"),
        None,
    );
    create(Client::Disabled, Peer::Require, Some("given"), None);
    let without_effect = Some("have no effect unless client.mode");
    create(
        Client::Disabled,
        Peer::Disabled,
        Some("given"),
        without_effect,
    );
    for own in ["demo-tls", "demo-ca"] {
        create(
            Client::Allow,
            Peer::Disabled,
            Some(own),
            Some("another name"),
        );
    }
    for bad in ["Given", "-given", "a/b"] {
        let expected = Some("only a-z, 0-9, '-' and '.'");
        create(Client::Allow, Peer::Disabled, Some(bad), expected);
    }
}

#[test]
fn peer_tls_settings_can_change_in_any_phase_except_the_certificate_source_of_a_site() {
    use crate::PeerTlsPhase::{Accept, Disabled, Prefer, Require};
    let with = |peer, secret| Some(tls(ClientTlsMode::Allow, peer, secret));
    let given = |secret| with(PeerTlsMode::Require, Some(secret));
    let signed = |name| {
        with(PeerTlsMode::Require, None).map(|tls| Tls {
            issuer_ref: Some(named_issuer(name)),
            ..tls
        })
    };
    for (old, new, changes_source) in [
        (None, given("a"), false),
        (given("a"), None, false),
        (given("a"), with(PeerTlsMode::Disabled, Some("b")), false),
        (given("a"), given("a"), false),
        (signed("a"), signed("a"), false),
        (given("a"), given("b"), true),
        (given("a"), signed("a"), true),
        (signed("a"), signed("b"), true),
    ] {
        for (phase, is_site) in [Disabled, Accept, Prefer, Require]
            .map(|p| [(p, false), (p, true)])
            .concat()
        {
            let mut before = ensemble(3);
            before.status.as_mut().unwrap().peer_tls = Some(phase);
            before.spec.site = is_site.then(|| site_spec(1));
            let mut after = before.clone();
            (before.spec.tls, after.spec.tls) = (old.clone(), new.clone());
            let found = validate_cel_update(&after, &before);
            let is_refused = changes_source && is_site && phase != Disabled;
            let expected = is_refused.then_some("both CAs in ca.crt");
            check(found.map_err(|errors| errors.to_string()), expected);
        }
    }
}

#[test]
fn schema_stores_no_mode_between_servers_by_default() {
    let crd = serde_json::json!(<ZkEnsemble as kube::CustomResourceExt>::crd());
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let peer = spec["properties"]["tls"]["properties"]["peer"].to_string();
    assert!(
        peer.contains("Require") && !peer.contains("\"default\""),
        "{peer}"
    );
}

#[test]
fn auth_secret_names_must_differ_and_end_in_quorate_files() {
    for (users, super_user, expected) in [
        ("a-quorate-files", "b-quorate-files", None),
        ("a", "b-quorate-files", Some("ends in -quorate-files")),
        ("a-quorate-files", "b", Some("ends in -quorate-files")),
        (
            "a-quorate-files",
            "a-quorate-files",
            Some("a second Secret"),
        ),
    ] {
        let auth = Auth {
            users_secret_name: Some(users.to_owned()),
            super_user_secret_name: Some(super_user.to_owned()),
        };
        check_create(|o| o.spec.auth = Some(auth), expected);
    }
}

fn named_issuer(name: &str) -> IssuerRef {
    IssuerRef {
        name: name.to_owned(),
        ..issuer()
    }
}

#[test]
fn invalid_unused_or_conflicting_issuer_ref_is_rejected() {
    let with = |client, secret, issuer: Option<IssuerRef>| {
        let tls = tls(client, PeerTlsMode::Disabled, secret);
        move |object: &mut ZkEnsemble| {
            object.spec.tls = Some(Tls {
                issuer_ref: issuer,
                ..tls
            })
        }
    };
    let (on, off) = (ClientTlsMode::Allow, ClientTlsMode::Disabled);
    check_create(with(on, None, Some(issuer())), None);
    check_create(with(off, None, Some(issuer())), Some("have no effect"));
    check_create(
        with(on, Some("a"), Some(issuer())),
        Some("remove one of them"),
    );
    for name in ["-a", "A", "a/b"] {
        check_create(
            with(on, None, Some(named_issuer(name))),
            Some("name of an issuer"),
        );
    }
    check_create(
        with(on, Some("demo-tls-issued"), None),
        Some("the operator uses itself"),
    );
}

#[test]
fn listener_with_invalid_or_ineffective_fields_is_rejected() {
    let with = |change: fn(&mut Listener), client: Option<ClientTlsMode>| {
        move |object: &mut ZkEnsemble| {
            let mut one = listener();
            change(&mut one);
            object.spec.listeners = vec![one];
            object.spec.tls = client.map(|mode| tls(mode, PeerTlsMode::Disabled, None));
        }
    };
    check_create(with(|_| {}, None), None);
    for name in ["1st", "Edge", "a-"] {
        let change = move |object: &mut ZkEnsemble| {
            object.spec.listeners = vec![Listener {
                name: name.to_owned(),
                ..listener()
            }];
        };
        check_create(change, Some("like 'edge'"));
    }
    let closed: fn(&mut Listener) = |one| one.tls = ListenerTls::Require;
    check_create(with(closed, Some(ClientTlsMode::Require)), None);
    check_create(
        with(closed, Some(ClientTlsMode::Disabled)),
        Some("have no port"),
    );
    check_create(with(closed, None), Some("have no port"));
    let ranges: fn(&mut Listener) = |one| one.source_ranges.push("10.0.0.0/8".to_owned());
    check_create(
        with(ranges, None),
        Some("only works with type LoadBalancer"),
    );
    let balanced: fn(&mut Listener) = |one| {
        one.kind = ListenerType::LoadBalancer;
        one.source_ranges.push("10.0.0.0/8".to_owned());
        one.host_names = vec!["zk.example.com".to_owned(), "*.zk.example.com".to_owned()];
    };
    check_create(with(balanced, None), None);
    let unreadable: fn(&mut Listener) = |one| {
        one.kind = ListenerType::LoadBalancer;
        one.source_ranges.push("ten".to_owned());
    };
    check_create(with(unreadable, None), Some("must be IP ranges"));
    let no_host: fn(&mut Listener) = |one| one.host_names.push("zk_1.example.com".to_owned());
    check_create(with(no_host, None), Some("hostNames must be DNS names"));
}

#[test]
fn new_load_balancer_needs_source_ranges_and_an_existing_one_stays_valid() {
    let listener = serde_json::json!({"listeners": [{"name": "edge", "type": "LoadBalancer"}]});
    let site = serde_json::json!({"site": {
        "name": "east", "firstId": 1, "role": "Voter", "secretName": "site-quorate-files", "podServices": {"type": "LoadBalancer"},
    }});
    for fields in [listener, site] {
        let mut object = serde_json::to_value(ensemble(3)).unwrap();
        let spec = object["spec"].as_object_mut().unwrap();
        spec.extend(fields.as_object().unwrap().clone());
        let mut open: ZkEnsemble = serde_json::from_value(object).unwrap();
        open.status = None;
        check_create(|new| *new = open.clone(), Some("needs sourceRanges"));
        open.status = Some(crate::ZkEnsembleStatus::default());
        check_update(
            |new| new.spec = open.spec.clone(),
            Some("needs sourceRanges"),
        );
        assert!(validate_cel_update(&open, &open).is_ok(), "{fields}");
    }
}
