//! Tests the CRD's CEL validation rules for `spec.site`.

use serde_json::{Value, from_value, json};

use super::*;
use crate::fixtures::{from_backup, site_spec, tls};
use crate::{ClientTlsMode, PeerTlsMode, PeerTlsPhase};

/// Returns a new `ZkEnsemble` with `spec.site.firstId` set to 9. `fields` overrides fields of `spec.site`.
fn new_site(fields: &Value) -> ZkEnsemble {
    let mut site = json!(site_spec(9));
    for (key, value) in fields.as_object().unwrap() {
        site[key] = value.clone();
    }
    let mut object = ensemble(3);
    (object.spec.site, object.status) = (from_value(site).unwrap(), None);
    object
}

#[track_caller]
fn create(object: &ZkEnsemble, expected: Option<&str>) {
    check(validate_cel(object).map_err(|e| e.to_string()), expected);
}

#[track_caller]
fn update(old: &ZkEnsemble, change: impl FnOnce(&mut ZkEnsembleSpec), expected: Option<&str>) {
    let mut new = old.clone();
    change(&mut new.spec);
    let found = validate_cel_update(&new, old);
    check(found.map_err(|errors| errors.to_string()), expected);
}

#[test]
fn malformed_or_conflicting_site_fields_are_rejected() {
    let seeds = ["zk-1.example.com", "10.0.0.1:65535", "[fd00::1]:2181"];
    let external = |id: i32| json!({"externalServers": {"ids": [id], "role": "Observer"}});
    let balancer =
        |kind: &str, range: &str| json!({"podServices": {"type": kind, "sourceRanges": [range]}});
    for (fields, expected) in [
        (json!({"seeds": seeds}), None),
        (json!({"seeds": ["a,b"]}), Some("site.seeds must be")),
        (json!({"seeds": ["a\nb=c"]}), Some("site.seeds must be")),
        (json!({"seeds": ["a:65536"]}), Some("site.seeds must be")),
        (json!({"seeds": ["a:1:2"]}), Some("site.seeds must be")),
        (json!({"host": "{pod}.{namespace}.example.com"}), None),
        (json!({"host": "zk-{id}"}), None),
        (json!({"host": "zk.example.com"}), Some("its own name")),
        (json!({"host": "{pod}.$(A)"}), Some("must be a DNS name")),
        (json!({"host": "{pod}.{zone}"}), Some("must be a DNS name")),
        (json!({"host": "{pod}..a"}), Some("must be a DNS name")),
        (json!({"name": "(external)"}), Some("site.name must")),
        (json!({"secretName": "demo-ca"}), Some("-quorate-files")),
        (json!({"firstObserverId": 40}), Some("multiple of 32")),
        (json!({"removedSites": ["west"]}), None),
        (json!({"removedSites": ["east"]}), Some("own name")),
        (json!({"caSecretName": "sites-ca"}), Some("needs tls")),
        (balancer("LoadBalancer", "10.0.0.0/8"), None),
        (balancer("LoadBalancer", "10.0.0.1"), Some("IP ranges")),
        (balancer("ClusterIP", "10.0.0.0/8"), Some("only work with")),
        (external(8), None),
        (external(16), Some("own eight ids")),
    ] {
        create(&new_site(&fields), expected);
    }
}

#[test]
fn site_accepts_any_voter_count_from_1_to_7() {
    let mut object = new_site(&json!({}));
    for replicas in 0..=8 {
        object.spec.voters.replicas = replicas;
        let expected = (!(1..=7).contains(&replicas)).then_some("from 1 to 7 with site");
        create(&object, expected);
    }
}

#[test]
fn site_cannot_be_removed_and_its_name_and_first_id_are_immutable() {
    let old = new_site(&json!({}));
    let fixed = Some("cannot be changed, because the other members");
    for (fields, expected) in [
        (json!({"role": "Standby", "seeds": ["a"]}), None),
        (json!({"firstObserverId": 64}), None),
        (json!({"firstId": 17}), fixed),
        (json!({"name": "west"}), fixed),
    ] {
        update(&old, |s| s.site = new_site(&fields).spec.site, expected);
    }
    update(&old, |s| s.site = None, Some("site cannot be removed"));
}

#[test]
fn adding_spec_site_to_an_existing_ensemble_requires_first_id_1_and_voter_ids_in_range() {
    let mut old = ensemble(3);
    let refused = Some("only with firstId 1");
    update(&old, |s| s.site = Some(site_spec(1)), None);
    update(&old, |s| s.site = Some(site_spec(9)), refused);
    let replacing = json!({"version": "5", "voters": [1, 2, 8]});
    old.status.as_mut().unwrap().membership = from_value(replacing).unwrap();
    update(&old, |s| s.site = Some(site_spec(1)), refused);
}

#[test]
fn spec_site_is_accepted_at_creation_with_a_bootstrap_but_cannot_be_added_during_one() {
    let mut object = new_site(&json!({"firstId": 1}));
    object.spec.bootstrap = Some(from_backup().into());
    create(&object, None);
    update(&object, |_| {}, None);
    update(&object, |s| s.bootstrap = None, None);
    let forming = json!({"formation": {"voters": 1, "complete": false}});
    object.status = from_value(forming).unwrap();
    update(&object, |s| s.bootstrap = None, Some("cannot be removed"));
    object.spec.site = None;
    let add_site = |s: &mut ZkEnsembleSpec| s.site = Some(site_spec(1));
    update(&object, add_site, Some("during a bootstrap"));
    object.status = ensemble(3).status;
    update(&object, add_site, None);
}

#[test]
fn observer_ids_that_overlap_the_site_ids_or_overflow_are_rejected() {
    let refused = Some("takes 32 server ids");
    for (first_id, first_observer_id, expected) in [
        (24, 32, None),
        (25, 32, refused),
        (95, 32, refused),
        (96, 32, None),
        (1, 192, None),
        (1, 224, refused),
    ] {
        let ids = json!({"firstId": first_id, "firstObserverId": first_observer_id});
        let mut object = new_site(&ids);
        let observers = json!({"zones": [{"name": "a"}, {"name": "b"}]});
        object.spec.observers = from_value(observers).unwrap();
        create(&object, expected);
    }
}

#[test]
fn update_that_would_give_a_site_a_new_unshared_ca_is_rejected() {
    let peer_tls = |secret| Some(tls(ClientTlsMode::Disabled, PeerTlsMode::Require, secret));
    let with = |ca: Option<&str>, tls, phase: PeerTlsPhase| {
        let mut object = new_site(&json!({"firstId": 1, "caSecretName": ca}));
        object.spec.tls = tls;
        object.status = from_value(json!({"peerTls": phase})).unwrap();
        object
    };
    let plain = with(None, None, PeerTlsPhase::Disabled);
    let own = with(None, peer_tls(None), PeerTlsPhase::Require);
    let given = with(None, peer_tls(Some("signed")), PeerTlsPhase::Require);
    let shared = with(Some("ca"), peer_tls(None), PeerTlsPhase::Require);
    let both = with(Some("ca"), peer_tls(Some("signed")), PeerTlsPhase::Require);
    let mut no_site = own.clone();
    no_site.spec.site = None;
    create(&own, None);
    let refused = Some("a CA that they share");
    for (old, new, expected) in [
        (&plain, &own, refused),
        (&shared, &own, refused),
        (&given, &own, Some("cannot be changed")),
        (&given, &both, Some("keep one of")),
        (&no_site, &own, None),
        (&own, &own, None),
        (&own, &shared, None),
        (&plain, &shared, None),
        (&plain, &given, None),
        (&given, &shared, None),
        (&shared, &given, None),
    ] {
        update(old, |spec| *spec = new.spec.clone(), expected);
    }
}

#[test]
fn network_policy_field_sites_from_is_required_with_spec_site_and_rejected_without() {
    let named = json!({"sitesFrom": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]});
    let refused = Some("sitesFrom is required with site");
    for (has_site, policy, expected) in [
        (true, named.clone(), None),
        (true, json!({}), refused),
        (true, json!({"enabled": false}), None),
        (false, named, refused),
    ] {
        let mut object = ensemble(3);
        object.spec.site = has_site.then(|| site_spec(9));
        object.spec.network_policy = from_value(policy).unwrap();
        create(&object, expected);
    }
}

#[test]
fn site_secret_must_differ_from_the_users_secret() {
    let mut object = new_site(&json!({}));
    object.spec.auth = from_value(json!({"usersSecretName": "sites-quorate-files"})).unwrap();
    create(&object, Some("create a second Secret"));
}

#[test]
fn site_cannot_be_stopped() {
    let mut object = new_site(&json!({}));
    create(&object, None);
    object.spec.stopped = true;
    create(&object, Some("stopped cannot be combined with site"));
}
