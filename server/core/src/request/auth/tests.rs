//! Tests the authentication schemes: the identities that a connection gains, and superuser status.

use super::*;
use crate::config::{Credentials, Secret};

/// The digest identity of the credentials `super:pw`. `U_P` is the identity of `u:p`.
const SUPER_PW: &str = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=";
const U_P: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";

fn of_super(digests: &[&str]) -> Credentials {
    let digests = digests.iter().map(|digest| Secret((*digest).to_owned()));
    Credentials {
        super_digests: digests.collect(),
        sasl_users: None,
    }
}

fn settings() -> AuthSettings {
    AuthSettings {
        schemes: ["digest", "ip", "x509", "sasl", "ensemble"]
            .map(str::to_owned)
            .into(),
        credentials: of_super(&[SUPER_PW]),
        super_users: ["admin".to_owned()].into(),
        x509_super_user: Some("CN=root".into()),
        ensemble_name: Some("one,two".into()),
        ..AuthSettings::default()
    }
}

fn packet(scheme: &str, data: &str) -> Result<Vec<Id>, AuthRejection> {
    let me = [Id::new("ip", "10.0.0.1")];
    authenticate(&settings(), Some(scheme), Some(data.as_bytes()), &me)
}

#[test]
fn digest_auth_accepts_any_non_null_credentials() {
    let u = Id::new("digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=");
    assert_eq!(packet("digest", "u:p"), Ok(vec![u]));
    let ids = packet("digest", "super:pw").unwrap();
    assert_eq!(ids.len(), 2);
    assert_eq!(ids[0], Id::new("super", ""));
    assert!(packet("digest", "").is_ok() && packet("digest", "nocolon").is_ok());
    let null = authenticate(&settings(), Some("digest"), None, &[]);
    assert_eq!(null, Err(AuthRejection::Failed));
}

#[test]
fn auth_packet_with_an_unsupported_or_disabled_scheme_fails() {
    for scheme in ["world", "auth", "super", "sasl", "x509", "", "nonsense"] {
        assert_eq!(packet(scheme, "x"), Err(AuthRejection::Failed), "{scheme}");
    }
    assert_eq!(
        authenticate(&settings(), None, Some(b"x"), &[]),
        Err(AuthRejection::Failed)
    );
    let without = AuthSettings {
        schemes: Default::default(),
        ..AuthSettings::default()
    };
    let digest = authenticate(&without, Some("digest"), Some(b"u:p"), &[]);
    assert_eq!(digest, Err(AuthRejection::Failed));
}

#[test]
fn ip_and_x509_auth_packets_succeed_without_adding_to_the_transport_ids() {
    assert_eq!(packet("ip", "ignored"), Ok(vec![]));
    let ids = initial_identities(&settings(), "10.0.0.1", vec![Id::new("x509", "CN=root")]);
    let schemes: Vec<_> = ids.iter().filter_map(|id| id.scheme.as_deref()).collect();
    assert_eq!(schemes, ["ip", "super", "x509"]);
    assert_eq!(
        authenticate(&settings(), Some("x509"), None, &ids),
        Ok(vec![])
    );
    let other = initial_identities(&settings(), "10.0.0.1", vec![Id::new("x509", "CN=bob")]);
    assert_eq!(other.len(), 2);
    let namesake = initial_identities(&settings(), "10.0.0.1", vec![Id::new("sasl", "CN=root")]);
    assert_eq!(
        namesake.len(),
        2,
        "only a certificate makes super of a subject"
    );
}

#[test]
fn ensemble_auth_with_another_ensemble_name_is_rejected() {
    assert_eq!(packet("ensemble", "two"), Ok(vec![]));
    assert_eq!(packet("ensemble", ""), Ok(vec![]));
    assert_eq!(
        packet("ensemble", "three"),
        Err(AuthRejection::WrongEnsemble)
    );
}

#[test]
fn configured_sasl_super_user_also_gets_the_super_id() {
    assert_eq!(
        sasl_identities(&settings(), "bob"),
        [Id::new("sasl", "bob")]
    );
    assert_eq!(
        sasl_identities(&settings(), "admin"),
        [Id::new("sasl", "admin"), Id::new("super", "")]
    );
}

#[test]
fn any_one_of_the_enforced_schemes_satisfies_enforcement() {
    let mut settings = settings();
    let me = [Id::new("ip", "10.0.0.1")];
    assert!(satisfies_enforced_schemes(&settings, &me));
    settings.enforced_schemes = ["sasl".to_owned(), "digest".to_owned()].into();
    assert!(!satisfies_enforced_schemes(&settings, &me));
    assert!(satisfies_enforced_schemes(
        &settings,
        &[Id::new("digest", "u:h")]
    ));
}

#[test]
fn who_am_i_lists_each_login_once_without_digest_hashes() {
    let ids = [
        Id::new("ip", "10.0.0.1"),
        Id::new("digest", "u:h"),
        Id::new("digest", "u:*"),
        Id::new("super", "x"),
    ];
    let shown = client_info(&settings(), &ids);
    let users: Vec<_> = shown.iter().map(|info| info.user.as_str()).collect();
    assert_eq!(users, ["10.0.0.1", "u", ""]);
}

#[test]
fn removing_a_super_digest_revokes_super_unless_granted_another_way() {
    let with = |digests: &[&str]| AuthSettings {
        credentials: of_super(digests),
        ..settings()
    };
    let (before, now) = (with(&[SUPER_PW, U_P]), with(&[U_P]));
    let by_digest = packet("digest", "super:pw").unwrap();
    let ends = |more: Id| {
        let ids = [by_digest.clone(), vec![more]].concat();
        loses_super(&before, &now, &ids)
    };
    assert!(ends(Id::new("sasl", "bob")));
    assert!(!ends(Id::new("sasl", "admin")), "it is by its name");
    assert!(!ends(Id::new("digest", U_P)), "by another digest");
    assert!(!loses_super(&before, &before, &by_digest));
    let from_within = [Id::new("super", ""), Id::new("digest", "admin")];
    assert!(!loses_super(&before, &now, &from_within));
    let by_certificate = Id::new("super", "CN=root");
    let ids = [by_digest, vec![by_certificate.clone()]].concat();
    let kept = [Id::new("digest", SUPER_PW), by_certificate];
    assert_eq!(*without_super(&ids), kept);
}

#[test]
fn debug_output_of_auth_settings_redacts_secrets() {
    let mut settings = settings();
    let bob = ("bob".to_owned(), Secret("bobsecret".to_owned()));
    settings.credentials.sasl_users = Some([bob].into());
    let shown = format!("{settings:?}");
    assert!(
        shown.contains("bob") && shown.contains("CN=root"),
        "{shown}"
    );
    assert!(
        !shown.contains("bobsecret") && !shown.contains("0bX78"),
        "{shown}"
    );
}
