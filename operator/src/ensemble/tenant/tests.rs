//! Tests the admission of tenants and the content of their Secrets.

use k8s_openapi::ByteString;
use quorate_admin::tenant::{Login, Refusal, TenantAction};
use quorate_crd::fixtures::{ensemble, tenant};
use quorate_crd::{DataRetention, LoginType, ManagingOperator};
use serde_json::Value;

use super::admission::admit;
use super::binding::Binding;
use super::binding::BindingInputs;
use super::passwords::PasswordInputs;
use super::run::password_login;
use super::secrets::patch;
use super::*;
use crate::key::OperatorKey;
use crate::members::RootKey;
use k8s_openapi::api::core::v1::Secret;
use quorate_crd::ZkEnsemble;
use serde_json::json;

fn ensemble_with(rules: Value) -> ZkEnsemble {
    let mut object = ensemble(3);
    object.spec.tenants = serde_json::from_value(rules).unwrap();
    let endpoints = json!([
        {"service": "demo-client", "plain": "zk:2181", "tls": "zk:2281"},
        {"service": "demo-listener-edge", "tls": "[::1]:2281,lb:2281"},
    ]);
    object.status.as_mut().unwrap().endpoints = serde_json::from_value(endpoints).unwrap();
    object
}

fn guest() -> ZkTenant {
    let mut guest = tenant("solr");
    guest.metadata.namespace = Some("search".to_owned());
    guest.spec.ensemble.namespace = Some("default".to_owned());
    guest
}

fn decide(tenant: &ZkTenant, key: u8, found: Option<&Secret>) -> Result<Binding, Refusal> {
    decide_in(&ensemble_with(Value::Null), tenant, key, found)
}

fn decide_in(
    ensemble: &ZkEnsemble,
    tenant: &ZkTenant,
    key: u8,
    found: Option<&Secret>,
) -> Result<Binding, Refusal> {
    let pem = "-----BEGIN CERTIFICATE-----\nQ0E=\n-----END CERTIFICATE-----\n\
               -----BEGIN PRIVATE KEY-----\nS0VZ\n-----END PRIVATE KEY-----\n";
    let certificates = Secret {
        data: Some([("ca.crt".to_owned(), ByteString(pem.into()))].into()),
        ..Secret::default()
    };
    let key = OperatorKey::from(RootKey::from_bytes(&[key; 32]).unwrap());
    let passwords = password_login(tenant).map(|login| {
        PasswordInputs {
            tenant,
            login,
            key: &key,
            stored: None,
            published: found,
            provided: None,
        }
        .decide()
    });
    BindingInputs {
        tenant,
        ensemble,
        user: "zktenant.default.solr",
        passwords: passwords.transpose()?.as_ref(),
        found,
        certificates: Some(&certificates),
    }
    .decide()
}

fn entry<'a>(binding: &'a Binding, key: &str) -> Option<&'a str> {
    Some(std::str::from_utf8(&binding.secret.data.as_ref()?.get(key)?.0).unwrap())
}

#[test]
fn tenant_of_another_namespace_is_admitted_only_if_listed_and_cannot_tell_whether_the_ensemble_exists()
 {
    for namespaces in [json!(["search"]), json!(["*"])] {
        assert!(
            admit(
                &guest(),
                Some(&ensemble_with(json!({"namespaces": namespaces}))),
                ""
            )
            .is_ok()
        );
    }
    let closed = ensemble_with(json!({"namespaces": ["shop"]}));
    assert!(admit(&tenant("solr"), Some(&closed), "").is_ok());
    assert_eq!(
        admit(&guest(), Some(&closed), "").unwrap_err(),
        admit(&guest(), None, "").unwrap_err()
    );
}

#[test]
fn tenant_of_another_operators_ensemble_is_left_alone() {
    let mut object = ensemble_with(Value::Null);
    object.status.as_mut().unwrap().operator = Some(ManagingOperator {
        lease: "theirs".to_owned(),
        asked_by: None,
    });
    assert_eq!(
        admit(&tenant("solr"), Some(&object), "ours").unwrap_err(),
        Outcome::Foreign
    );
}

#[test]
fn deleted_tenant_of_a_namespace_that_is_no_longer_allowed_is_released_without_deleting_data() {
    let mut guest = guest();
    guest.spec.when_deleted = DataRetention::Delete;
    guest.metadata.deletion_timestamp =
        serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    let ending = |rules| {
        admit(&guest, Some(&ensemble_with(rules)), "")
            .unwrap()
            .ending(&guest)
    };
    assert_eq!(ending(Value::Null), TenantAction::Release);
    assert_eq!(
        ending(json!({"namespaces": ["search"]})),
        TenantAction::Delete
    );
}

#[test]
fn adoption_needs_a_consent_that_names_the_root_and_the_tenant_with_its_namespace() {
    for (root, name, expected) in [
        ("/solr", "search/solr", true),
        ("/solr", "solr", false),
        ("/", "search/solr", false),
    ] {
        let object =
            ensemble_with(json!({"namespaces": ["*"], "adopt": [{"root": root, "tenant": name}]}));
        let action = admit(&guest(), Some(&object), "")
            .unwrap()
            .provision(&guest(), None, Vec::new(), None)
            .unwrap();
        assert!(
            matches!(action, TenantAction::Provision(wanted) if wanted.may_adopt == expected),
            "{root} {name}"
        );
    }
}

#[test]
fn secret_has_the_service_binding_entries_and_no_private_key() {
    let mut solr = tenant("solr");
    solr.spec.login.as_mut().unwrap().kind = LoginType::Sasl;
    let binding = decide(&solr, 1, None).unwrap();
    for (key, value) in [
        ("type", "zookeeper"),
        ("host", "zk"),
        ("port", "2181"),
        ("tls", "false"),
        ("connect-string", "zk:2181/solr"),
        ("tls-connect-string", "zk:2281/solr"),
        ("username", "zktenant.default.solr"),
        (
            "ca.crt",
            "-----BEGIN CERTIFICATE-----\nQ0E=\n-----END CERTIFICATE-----\n",
        ),
    ] {
        assert_eq!(entry(&binding, key), Some(value), "{key}");
    }
    let quoted = format!("password=\"{}\";", entry(&binding, "password").unwrap());
    assert!(entry(&binding, "jaas.conf").unwrap().contains(&quoted));
}

#[test]
fn secret_has_the_connect_strings_of_the_ensemble_unless_it_names_a_service() {
    let mut object = ensemble_with(Value::Null);
    let status = object.status.as_mut().unwrap();
    status.connect_string = Some("a:2181,b:2181".to_owned());
    status.tls_connect_string = Some("a:2281,b:2281".to_owned());
    let mut solr = tenant("solr");
    let binding = decide_in(&object, &solr, 1, None).unwrap();
    assert_eq!(
        ["host", "connect-string", "tls-connect-string"].map(|key| entry(&binding, key)),
        ["zk", "a:2181,b:2181/solr", "a:2281,b:2281/solr"].map(Some)
    );
    solr.spec.service = Some("demo-listener-edge".to_owned());
    let binding = decide_in(&object, &solr, 1, None).unwrap();
    assert_eq!(
        entry(&binding, "connect-string"),
        Some("[::1]:2281,lb:2281/solr")
    );
    solr.spec.service = Some("demo-client".to_owned());
    let binding = decide_in(&object, &solr, 1, None).unwrap();
    assert_eq!(entry(&binding, "connect-string"), Some("zk:2181/solr"));
}

#[test]
fn certificate_login_uses_the_tls_port_and_its_patch_removes_the_password() {
    let mut solr = tenant("solr");
    let before = decide(&solr, 1, None).unwrap().secret;
    solr.spec.login =
        serde_json::from_value(json!({"type": "Certificate", "subject": "CN=solr"})).unwrap();
    let binding = decide(&solr, 1, Some(&before)).unwrap();
    assert_eq!(
        binding.login,
        Some(Login::Certificate("CN=solr".to_owned()))
    );
    assert_eq!(entry(&binding, "connect-string"), Some("zk:2281/solr"));
    assert_eq!(
        patch(&before, &binding.secret).unwrap()["data"].get("password"),
        Some(&Value::Null)
    );
    assert_eq!(patch(&binding.secret, &binding.secret), None);
}

#[test]
fn named_service_gives_its_first_address_and_an_unknown_one_is_refused() {
    let mut solr = tenant("solr");
    solr.spec.service = Some("demo-listener-edge".to_owned());
    let binding = decide(&solr, 1, None).unwrap();
    assert_eq!(
        ["host", "port", "tls"].map(|key| entry(&binding, key).unwrap()),
        ["::1", "2281", "true"]
    );
    solr.spec.service = Some("other".to_owned());
    assert_eq!(decide(&solr, 1, None).err().unwrap().reason, "NoEndpoint");
}

#[test]
fn tenant_of_an_earlier_release_keeps_its_published_password_and_those_that_only_the_servers_know()
{
    let published = decide(&tenant("solr"), 1, None).unwrap();
    let upgraded = decide(&tenant("solr"), 2, Some(&published.secret)).unwrap();
    assert_eq!(entry(&upgraded, "password"), entry(&published, "password"));
    let keeps_unknown = |binding: Binding| {
        matches!(
            binding.login,
            Some(Login::Password {
                accepts_previous: true,
                ..
            })
        )
    };
    assert!(keeps_unknown(upgraded));
    let mut revoking = tenant("solr");
    revoking
        .spec
        .login
        .as_mut()
        .unwrap()
        .accept_previous_passwords = false;
    let revoked = decide(&revoking, 2, Some(&published.secret)).unwrap();
    assert!(!keeps_unknown(
        decide(&revoking, 2, Some(&revoked.secret)).unwrap()
    ));
    assert!(!keeps_unknown(revoked));
}

#[test]
fn tenant_is_isolated_only_once_every_way_in_is_closed() {
    use quorate_admin::tenant::TenantUsage;
    let closed =
        json!({"authenticatesPeers": true, "protectsSessions": true, "guardsSubtrees": true});
    for (change, expected) in [
        (json!({}), "True AclsSet"),
        (json!({"hasEarlierAcl": true}), "False RootOpen"),
        (json!({"authenticatesPeers": false}), "False EnsembleOpen"),
        (json!({"skipsAcls": true}), "False EnsembleOpen"),
        (json!({"guardsSubtrees": false}), "False EnsembleOpen"),
        (json!({"protectsSessions": false}), "False SessionsOpen"),
        (
            json!({"unprotectedEphemeral": "/solr/lock"}),
            "False SessionsOpen",
        ),
    ] {
        let mut usage = closed.clone();
        crate::ensemble::model::store::merge(&mut usage, &change);
        let usage: TenantUsage = serde_json::from_value(usage).unwrap();
        let now = k8s_openapi::jiff::Timestamp::UNIX_EPOCH;
        let status = status::compose(
            &tenant("solr"),
            &Outcome::Provisioned(usage.into()),
            None,
            0,
            now,
        );
        let isolated = &status.conditions[1];
        assert_eq!(format!("{} {}", isolated.status, isolated.reason), expected);
    }
}

#[test]
fn existing_secret_of_somebody_else_is_refused() {
    let refusal = decide(&tenant("solr"), 1, Some(&Secret::default()))
        .err()
        .unwrap();
    assert_eq!(refusal.reason, "SecretNameTaken");
}

#[test]
fn provided_password_that_java_would_expand_is_refused_only_for_sasl() {
    let key = OperatorKey::from(RootKey::from_bytes(&[1; 32]).unwrap());
    let tenant = tenant("solr");
    let entries = [("password", "a${x}b".to_owned())].into();
    let provided = super::secrets::build(&tenant, ("own".to_owned(), "Opaque"), entries);
    for (kind, is_refused) in [("SASL", true), ("Digest", false)] {
        let login = json!({"type": kind, "passwordSecretName": "own"});
        let inputs = PasswordInputs {
            tenant: &tenant,
            login: &serde_json::from_value(login).unwrap(),
            key: &key,
            stored: None,
            published: None,
            provided: Some(&provided),
        };
        let reason = inputs.decide().err().map(|refusal| refusal.reason);
        assert_eq!(reason.as_deref(), is_refused.then_some("PasswordUnusable"));
    }
}
