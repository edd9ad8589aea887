//! Tests certificate issuance, renewal and CA rotation, and the `CertificatesValid` condition.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate_crd::Listener;
use serde_json::json;

use super::decide;
use super::decide::renewal_time;
use super::secrets::{Secrets, build_secret};
use super::*;
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};
use crate::fixtures::sites::valid_new_site;
use crate::fixtures::{issuer, listener, now, seconds_ago, valid_with_tls};

const DAY_S: i64 = 86_400;

fn in_days(days: i64) -> Timestamp {
    seconds_ago(-days * DAY_S)
}

/// Applies the operator's certificate actions to `secrets` until none is due. Returns the final Secrets and the actions.
fn settled(
    of: &ValidatedEnsemble,
    mut secrets: Secrets,
    at: Timestamp,
) -> (Secrets, Vec<CertificateAction>) {
    let mut steps = Vec::new();
    while let Some(due) = next_action(of, Some(&secrets.certificates()), at) {
        let made = build_secret(of, &secrets, due, at).unwrap();
        match due {
            CertificateAction::IssueCa(_) => secrets.authority = Some(made),
            CertificateAction::TrustCa | CertificateAction::IssueLeaf(_) => {
                secrets.leaf = Some(made)
            }
            CertificateAction::Request => panic!("nobody is to be asked"),
        }
        steps.push(due);
        assert!(steps.len() < 8, "{steps:?}");
    }
    (secrets, steps)
}

fn fresh(of: &ValidatedEnsemble) -> Secrets {
    settled(of, Secrets::default(), now()).0
}

fn leaf_of(secrets: &Secrets) -> Leaf {
    let seen = secrets.certificates().leaf;
    let SecretState::Usable(leaf) = seen else {
        panic!("{seen:?}");
    };
    leaf
}

fn bytes<'a>(secret: Option<&'a Secret>, name: &str) -> &'a [u8] {
    &secret.unwrap().data.as_ref().unwrap()[name].0
}

fn condition_of(of: &ValidatedEnsemble, seen: &Certificates, at: Timestamp) -> Condition {
    condition(of, Some(seen), at).unwrap()
}

/// Reads `leaf` as a server certificate Secret that the user manages, not the operator.
fn given(leaf: Option<&Secret>) -> Certificates {
    Certificates::from_external(leaf)
}

#[test]
fn first_issuance_creates_a_valid_ca_and_leaf_and_needs_no_further_action() {
    let ensemble = valid_with_tls(None);
    let (secrets, steps) = settled(&ensemble, Secrets::default(), now());
    assert_eq!(
        steps,
        [
            CertificateAction::IssueCa(IssueCause::Missing),
            CertificateAction::IssueLeaf(IssueCause::Missing)
        ]
    );
    let leaf = leaf_of(&secrets);
    assert!(leaf.signed_by_current_ca && leaf.trusts_current_ca);
    assert_eq!(leaf.ca_count, 1);
    assert_eq!(leaf.certificate.names, names::required(&ensemble));
    assert_eq!(leaf.certificate.not_after, in_days(90));
    let SecretState::Usable(authority) = secrets.certificates().authority else {
        panic!("no authority");
    };
    assert_eq!(authority.certificate.not_after, in_days(3650));
    // The CA's private key must not be in the Secret that the servers mount.
    let key = bytes(secrets.authority.as_ref(), KEY);
    for (name, value) in secrets.leaf.as_ref().unwrap().data.as_ref().unwrap() {
        assert_ne!(value.0, key, "{name}");
    }
    assert_eq!(
        bytes(secrets.leaf.as_ref(), CA_BUNDLE),
        bytes(secrets.authority.as_ref(), CERTIFICATE)
    );
    let owner = &secrets.leaf.as_ref().unwrap().metadata.owner_references;
    assert_eq!(owner.as_ref().unwrap()[0].uid, "uid-of-demo");
}

#[test]
fn certificate_is_renewed_when_two_thirds_of_its_lifetime_are_over() {
    let ensemble = valid_with_tls(None);
    let secrets = fresh(&ensemble);
    let seen = secrets.certificates();
    let at = renewal_time(&leaf_of(&secrets).certificate);
    let just_before = Timestamp::from_second(at.as_second() - 1).unwrap();
    assert_eq!(next_action(&ensemble, Some(&seen), just_before), None);
    assert_eq!(
        next_action(&ensemble, Some(&seen), at),
        Some(CertificateAction::IssueLeaf(IssueCause::RenewalDue))
    );
    assert!((in_days(59)..in_days(61)).contains(&at), "{at}");
    let (renewed, steps) = settled(&ensemble, secrets, at);
    assert_eq!(
        steps,
        [CertificateAction::IssueLeaf(IssueCause::RenewalDue)]
    );
    assert!(leaf_of(&renewed).certificate.not_after > in_days(149));
    let mut suspended = ensemble.clone();
    suspended.suspend = true;
    assert_eq!(next_action(&suspended, Some(&seen), at), None);
}

#[test]
fn damaged_secret_or_missing_dns_name_reissues_the_leaf() {
    let ensemble = valid_with_tls(None);
    let broken = |name: &str, with: Option<&[u8]>| {
        let mut secrets = fresh(&ensemble);
        let data = secrets.leaf.as_mut().unwrap().data.as_mut().unwrap();
        match with {
            Some(with) => drop(data.insert(name.to_owned(), ByteString(with.to_vec()))),
            None => drop(data.remove(name)),
        }
        settled(&ensemble, secrets, now()).1
    };
    let unusable = [CertificateAction::IssueLeaf(IssueCause::Unusable)];
    assert_eq!(broken(CERTIFICATE, None), unusable);
    assert_eq!(broken(CERTIFICATE, Some(b"no PEM")), unusable);
    assert_eq!(broken(KEY, Some(b"")), unusable);
    let other = fresh(&ensemble);
    assert_eq!(broken(KEY, Some(bytes(other.leaf.as_ref(), KEY))), unusable);
    assert_eq!(broken(CA_BUNDLE, None), [CertificateAction::TrustCa]);
    let seen = fresh(&ensemble).certificates();
    let more = BTreeSet::from(["another.name".to_owned()]);
    assert_eq!(
        decide::next_action(&seen, &more, now()),
        Some(CertificateAction::IssueLeaf(IssueCause::NamesMissing))
    );
    let fewer = BTreeSet::from(["localhost".to_owned()]);
    assert_eq!(decide::next_action(&seen, &fewer, now()), None);
}

/// During a CA rotation, servers with the new CA and servers with the old CA must keep trusting each other (see Strimzi 1372
/// and 3913).
#[test]
fn new_ca_is_added_to_the_trust_bundle_before_it_signs_the_leaf() {
    let ensemble = valid_with_tls(None);
    let mut secrets = fresh(&ensemble);
    let old = bytes(secrets.authority.as_ref(), CERTIFICATE).to_vec();
    let shown = bytes(secrets.leaf.as_ref(), CERTIFICATE).to_vec();
    secrets.authority = None;
    let (secrets, steps) = settled(&ensemble, secrets, now());
    assert_eq!(
        steps,
        [
            CertificateAction::IssueCa(IssueCause::Missing),
            CertificateAction::TrustCa
        ]
    );
    assert_eq!(bytes(secrets.leaf.as_ref(), CERTIFICATE), shown);
    let leaf = leaf_of(&secrets);
    assert!(leaf.trusts_current_ca && !leaf.signed_by_current_ca);
    assert_eq!(leaf.ca_count, 2);
    let soon = seconds_ago(-299);
    assert_eq!(
        next_action(&ensemble, Some(&secrets.certificates()), soon),
        None
    );
    let (secrets, steps) = settled(&ensemble, secrets, seconds_ago(-300));
    assert_eq!(steps, [CertificateAction::IssueLeaf(IssueCause::CaChanged)]);
    let bundle = bytes(secrets.leaf.as_ref(), CA_BUNDLE);
    assert!(bundle.ends_with(&old), "servers may still show the old one");
    // The next renewal of the leaf certificate drops the old CA from the trust bundle.
    let (secrets, _) = settled(&ensemble, secrets, in_days(61));
    assert_eq!(leaf_of(&secrets).ca_count, 1);
}

#[test]
fn ca_is_renewed_when_due_and_no_leaf_outlives_it() {
    let ensemble = valid_with_tls(None);
    let (secrets, steps) = settled(&ensemble, fresh(&ensemble), in_days(2434));
    assert_eq!(
        steps,
        [
            CertificateAction::IssueCa(IssueCause::RenewalDue),
            CertificateAction::IssueLeaf(IssueCause::Expired)
        ]
    );
    assert!(leaf_of(&secrets).signed_by_current_ca);
    let pair = |lifetime_s: i64| {
        let authority = fresh(&ensemble).authority.unwrap();
        let key = std::str::from_utf8(bytes(Some(&authority), KEY)).unwrap();
        let names = names::required(&ensemble);
        let ends = seconds_ago(-lifetime_s);
        let ca = issue::own_ca_name(&ensemble);
        let pair = issue::leaf(&ensemble, names, (&ca, key), ends, now()).unwrap();
        read::expiry_of(&pair.certificate)
    };
    assert_eq!(pair(DAY_S), Some(in_days(1)));
    assert_eq!(pair(1000 * DAY_S), Some(in_days(90)));
}

#[test]
fn condition_reports_the_expiry_time_and_is_stable_until_expiry() {
    let ensemble = valid_with_tls(None);
    let secrets = fresh(&ensemble);
    let seen = secrets.certificates();
    let at_first = condition_of(&ensemble, &seen, now());
    assert_eq!(
        (at_first.status, at_first.reason.as_str()),
        (ConditionStatus::True, "Renewed")
    );
    let ends = in_days(90).to_string();
    assert!(at_first.message.contains(&ends), "{}", at_first.message);
    assert_eq!(condition_of(&ensemble, &seen, in_days(30)), at_first);
    let late = condition_of(&ensemble, &seen, in_days(90));
    assert_eq!(
        (late.status, late.reason.as_str()),
        (ConditionStatus::False, "Ended")
    );
    let absent = condition(&ensemble, None, now()).unwrap();
    assert_eq!(
        (absent.status, absent.reason.as_str()),
        (ConditionStatus::False, "Issuing")
    );
    assert!(!usable(&ensemble, None) && usable(&ensemble, Some(&seen)));
    let plain = crate::fixtures::valid(3);
    assert_eq!(condition(&plain, None, now()), None);
    assert!(usable(&plain, None));
}

#[test]
fn certificate_condition_reports_the_name_and_defect_of_a_user_provided_secret() {
    let ensemble = valid_with_tls(Some("from-elsewhere"));
    let own = fresh(&valid_with_tls(None)).leaf.unwrap();
    let check = |seen: &Certificates, at, status, reason, part: &str| {
        let found = condition_of(&ensemble, seen, at);
        assert_eq!((found.status, found.reason.as_str()), (status, reason));
        assert!(found.message.contains(part), "{}", found.message);
        assert!(
            found.message.contains("from-elsewhere"),
            "{}",
            found.message
        );
        assert_eq!(
            next_action(&ensemble, Some(seen), at),
            None,
            "it is not ours"
        );
    };
    let no = ConditionStatus::False;
    check(&given(None), now(), no, "SecretMissing", "create it");
    let without = |name: &str| {
        let mut secret = own.clone();
        secret.data.as_mut().unwrap().remove(name);
        given(Some(&secret))
    };
    check(
        &without(KEY),
        now(),
        no,
        "SecretUnusable",
        "tls.key is missing",
    );
    check(&without(CA_BUNDLE), now(), no, "AuthorityMissing", "ca.crt");
    check(
        &given(Some(&own)),
        now(),
        ConditionStatus::True,
        "Given",
        "is valid until",
    );
    check(
        &given(Some(&own)),
        in_days(88),
        ConditionStatus::True,
        "EndsSoon",
        "why",
    );
    check(&given(Some(&own)), in_days(91), no, "Ended", "renew it");
    let before = seconds_ago(3600);
    check(
        &given(Some(&own)),
        before,
        no,
        "NotYetValid",
        "not valid before",
    );
    let elsewhere = ValidatedEnsemble {
        namespace: "elsewhere".to_owned(),
        ..ensemble.clone()
    };
    let found = condition_of(&elsewhere, &given(Some(&own)), now());
    assert_eq!(found.reason, "NamesMissing");
    assert!(
        found
            .message
            .contains("*.demo-peers.elsewhere.svc.cluster.local"),
        "{}",
        found.message
    );
}

#[test]
fn certificate_names_cover_only_the_services_pods_and_listeners_of_the_ensemble() {
    let mut ensemble = valid_with_tls(None);
    ensemble.listeners = vec![Listener {
        host_names: vec!["zk.example.com".to_owned()],
        ..listener()
    }];
    let names = names::required(&ensemble);
    for host in [
        "zk.example.com",
        "demo-listener-edge.default.svc",
        "demo-client.default.svc.cluster.local",
        "demo-client.default.svc",
        "demo-client",
        "demo-voter-0.demo-peers.default.svc.cluster.local",
        "demo-voter-6.demo-peers.default.svc",
        "localhost",
    ] {
        assert!(names::covers(&names, host), "{host}");
    }
    for host in [
        "other-client.default.svc.cluster.local",
        "a.demo-voter-0.demo-peers.default.svc",
        "default.svc",
        "",
    ] {
        assert!(!names::covers(&names, host), "{host}");
    }
}

#[test]
fn cert_manager_certificate_is_requested_only_if_absent_or_outdated() {
    let mut ensemble = valid_with_tls(None);
    let own = fresh(&ensemble).leaf.unwrap();
    ensemble.tls.source = CertificateSource::Issuer(issuer());
    let seen = |leaf: Option<&Secret>, request: CertManagerState| Certificates {
        request: Some(request),
        ..given(leaf)
    };
    for request in [CertManagerState::Absent, CertManagerState::Outdated] {
        let due = next_action(&ensemble, Some(&seen(Some(&own), request)), now());
        assert_eq!(due, Some(CertificateAction::Request));
    }
    let says = CertManagerState::UpToDate(Some("no such issuer".to_owned()));
    for (leaf, request, status, reason, part) in [
        (
            None,
            CertManagerState::NotInstalled,
            ConditionStatus::False,
            "IssuerMissing",
            "install cert-manager",
        ),
        (
            None,
            says,
            ConditionStatus::False,
            "Issuing",
            "no such issuer",
        ),
        (
            None,
            CertManagerState::UpToDate(None),
            ConditionStatus::False,
            "Issuing",
            "describe certificate",
        ),
        (
            Some(&own),
            CertManagerState::UpToDate(None),
            ConditionStatus::True,
            "Issued",
            "cert-manager renews",
        ),
    ] {
        let seen = seen(leaf, request);
        assert_eq!(next_action(&ensemble, Some(&seen), now()), None, "{reason}");
        let found = condition_of(&ensemble, &seen, now());
        assert_eq!((found.status, found.reason.as_str()), (status, reason));
        assert!(found.message.contains(part), "{}", found.message);
        assert_eq!(
            usable(&ensemble, Some(&seen)),
            status == ConditionStatus::True
        );
    }
    let suspended = ValidatedEnsemble {
        suspend: true,
        ..ensemble
    };
    assert_eq!(
        next_action(
            &suspended,
            Some(&seen(None, CertManagerState::Absent)),
            now()
        ),
        None
    );
}

#[test]
fn tls_secret_of_another_ensemble_is_reported_as_refused_and_treated_as_absent() {
    let ensemble = valid_with_tls(Some("other-ca"));
    let seen = Certificates::refused("belongs to ensemble other".to_owned());
    let found = condition_of(&ensemble, &seen, now());
    assert_eq!(
        (found.status, found.reason.as_str()),
        (ConditionStatus::False, "SecretRefused")
    );
    let why = "Secret other-ca belongs to ensemble other, so servers may not use it; ";
    assert!(found.message.starts_with(why), "{}", found.message);
    assert!(!usable(&ensemble, Some(&seen)));
    assert_eq!(seen.leaf, SecretState::Absent);
}

#[test]
fn user_provided_certificate_without_the_backup_pod_host_name_reports_names_missing() {
    let mut ensemble = valid_with_tls(Some("own"));
    let mut hosts: Vec<String> = (1..=3)
        .map(|id| ensemble.host_of(&ensemble.pod_of(id)))
        .collect();
    let reason = |ensemble: &ValidatedEnsemble, hosts: &[String]| {
        let names: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let seen = crate::fixtures::certificates(&names, 30 * DAY_S);
        condition_of(ensemble, &seen, now()).reason
    };
    assert_eq!(reason(&ensemble, &hosts), "Given");
    ensemble.backup = crate::fixtures::valid_with_backup().backup;
    assert_eq!(reason(&ensemble, &hosts), "NamesMissing");
    hosts.push(ensemble.host_of(&ensemble.backup_pod()));
    assert_eq!(reason(&ensemble, &hosts), "Given");
}

#[test]
fn multi_cluster_certificate_must_cover_the_advertised_host_names() {
    let site = crate::fixtures::sites::valid_new_site(serde_json::json!({
        "site": {"host": "zk-{id}.example.com"},
        "tls": {"peer": {"mode": "Require"}, "secretName": "shared"},
    }));
    let required = names::required(&site);
    assert!(required.contains("zk-15.example.com") && !required.contains("*.example.com"));
    let found = |name: &str| {
        let seen = crate::fixtures::certificates(&[name], 30 * DAY_S);
        condition_of(&site, &seen, now())
    };
    assert_eq!(found("*.example.com").reason, "Given");
    let local = found("*.demo-peers.default.svc.cluster.local");
    assert_eq!(local.reason, "NamesMissing");
    assert!(
        local.message.contains("zk-9.example.com"),
        "{}",
        local.message
    );
}

#[test]
fn ca_secret_copied_to_another_namespace_is_replaced_and_kept_in_the_original_one() {
    let original = valid_with_tls(None);
    let (copied, steps) = settled(&original, fresh(&original).screened(&original), now());
    assert_eq!(steps, []);
    let key = bytes(copied.authority.as_ref(), KEY).to_vec();
    let clone = ValidatedEnsemble {
        namespace: "staging".to_owned(),
        ..original
    };
    let (own, _) = settled(&clone, copied.screened(&clone), now());
    assert_ne!(bytes(own.authority.as_ref(), KEY), key);
    let leaf = leaf_of(&own);
    assert!(leaf.signed_by_current_ca && leaf.ca_count == 1);
}

/// Returns one site of a multi-cluster ensemble, and its Secrets. The shared CA Secret (`site.caSecretName`) is a copy of `ca`, or
/// is missing if `ca` is `None`.
fn sharing(ca: Option<&Secret>) -> (ValidatedEnsemble, Secrets) {
    let tls = json!({"peer": {"mode": "Require"}});
    let mut site = valid_new_site(json!({"site": {"caSecretName": "sites-ca"}, "tls": tls}));
    (site.name, site.namespace) = ("moved".to_owned(), "store".to_owned());
    let mut secrets = Secrets::default();
    secrets.authority = ca.map(|ca| Secret {
        data: ca.data.clone(),
        ..Secret::default()
    });
    let secrets = secrets.screened(&site);
    (site, secrets)
}

#[test]
fn multi_cluster_leaf_certificate_is_renewed_with_the_shared_ca_which_is_never_replaced() {
    let original = fresh(&valid_with_tls(None));
    let ca = bytes(original.authority.as_ref(), CERTIFICATE);
    let (site, mut secrets) = sharing(original.authority.as_ref());
    let [(owned, _)] = &secrets.metadata(&site)[..] else {
        panic!("the ensemble must not own the shared CA");
    };
    assert_eq!(owned, "Secret moved-tls");
    for (day, cause, reason) in [
        (0, IssueCause::Missing, "Renewed"),
        (61, IssueCause::RenewalDue, "Renewed"),
        (3000, IssueCause::Expired, "Renewed"),
        (3600, IssueCause::Expired, "AuthorityEnding"),
    ] {
        let (next, steps) = settled(&site, secrets.screened(&site), in_days(day));
        assert_eq!(steps, [CertificateAction::IssueLeaf(cause)], "day {day}");
        assert!(leaf_of(&next).signed_by_current_ca);
        assert_eq!(bytes(next.leaf.as_ref(), CA_BUNDLE), ca);
        let found = condition_of(&site, &next.certificates(), in_days(day));
        assert_eq!(found.reason, reason);
        secrets = next;
    }
    let last_minute = seconds_ago(60 - 3650 * DAY_S);
    assert_eq!(settled(&site, secrets, last_minute).1, []);
}

#[test]
fn missing_or_unusable_shared_ca_secret_is_reported_and_issues_no_certificate() {
    let original = fresh(&valid_with_tls(None));
    let generated = rcgen::generate_simple_self_signed([]).unwrap();
    let mut foreign = original.authority.clone().unwrap();
    let pem = ByteString(generated.cert.pem().into_bytes());
    let data = foreign.data.as_mut().unwrap();
    data.insert(CERTIFICATE.to_owned(), pem);
    let (site, missing) = sharing(None);
    let (not_ours, of_operator) = (sharing(Some(&foreign)).1, original.screened(&site));
    for (secrets, words) in [
        (missing, "does not exist"),
        (not_ours, "not a CA that the operator"),
        (of_operator, "belongs to the operator"),
    ] {
        let seen = secrets.certificates();
        assert_eq!(next_action(&site, Some(&seen), in_days(80)), None);
        let found = condition_of(&site, &seen, now());
        assert_eq!(found.status, ConditionStatus::False);
        assert!(found.message.contains(words), "{}", found.message);
    }
}

#[test]
fn ca_that_expires_before_the_certificate_is_reported() {
    let params = |name: &str, from: i64, until: i64| {
        let names = ["*.demo-peers.default.svc.cluster.local".to_owned()];
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        (params.distinguished_name).push(rcgen::DnType::CommonName, name);
        let seconds = |time: Timestamp| Duration::from_secs(time.as_second().unsigned_abs());
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        params.not_before = epoch + seconds(in_days(from));
        params.not_after = epoch + seconds(in_days(until));
        (params, rcgen::KeyPair::generate().unwrap())
    };
    let ((ca, ca_key), (leaf, key)) = (params("corp", -45, 45), params("demo", 0, 90));
    let issuer = rcgen::Issuer::from_params(&ca, &ca_key);
    let fields = [
        (CERTIFICATE, leaf.signed_by(&key, &issuer).unwrap().pem()),
        (KEY, key.serialize_pem()),
        (CA_BUNDLE, ca.self_signed(&ca_key).unwrap().pem()),
    ];
    let data = fields.map(|(name, pem)| (name.to_owned(), ByteString(pem.into_bytes())));
    let secret = Secret {
        data: Some(data.into()),
        ..Secret::default()
    };
    let (ensemble, seen) = (valid_with_tls(Some("given")), given(Some(&secret)));
    for (day, reason) in [(14, "Given"), (16, "AuthorityEnding"), (45, "Ended")] {
        let condition = condition_of(&ensemble, &seen, in_days(day));
        assert_eq!(condition.reason.as_str(), reason);
        assert_eq!(condition.message.contains("CN=corp"), day > 15);
        assert!(condition.message.contains(&in_days(45).to_string()));
    }
}
