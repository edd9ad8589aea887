//! Tests the CRD's CEL validation rules on create and update, evaluated as the API server would evaluate them.

mod connections;
mod sites;
mod tenants;

use k8s_openapi::api::core::v1::Toleration;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::*;
use crate::cel_rules::{validate_cel, validate_cel_update};
use crate::fixtures::ensemble;
use crate::{ALLOWED_PREFIXES, OWNED_PREFIXES};

#[track_caller]
fn check_create(change: impl FnOnce(&mut ZkEnsemble), expected: Option<&str>) {
    let mut object = ensemble(3);
    change(&mut object);
    check(
        validate_cel(&object).map_err(|errors| errors.to_string()),
        expected,
    );
}

#[track_caller]
fn check_update(change: impl FnOnce(&mut ZkEnsemble), expected: Option<&str>) {
    let mut old = ensemble(3);
    old.spec.voters.storage.storage_class_name = Some("fast".to_owned());
    let mut new = old.clone();
    change(&mut new);
    check(
        validate_cel_update(&new, &old).map_err(|errors| errors.to_string()),
        expected,
    );
}

#[track_caller]
fn check(found: Result<(), String>, expected: Option<&str>) {
    match (found, expected) {
        (Ok(()), None) => {}
        (Err(text), Some(part)) => assert!(text.contains(part), "{part:?} is not in {text:?}"),
        (found, expected) => panic!("expected {expected:?}, found {found:?}"),
    }
}

#[test]
fn log_storage_is_accepted_at_creation_but_cannot_be_added_later() {
    let add = |o: &mut ZkEnsemble| o.spec.voters.log_storage = Some(o.spec.voters.storage.clone());
    check_create(add, None);
    check_update(add, Some("logStorage cannot be added or removed"));
}

#[test]
fn create_with_invalid_replicas_name_or_size_is_rejected_with_a_remedy() {
    check_create(|_| {}, None);
    for replicas in [1, 5, 7] {
        check_create(|o| o.spec.voters.replicas = replicas, None);
    }
    for replicas in [-1, 0, 2, 4, 6, 8, 9] {
        check_create(
            |o| o.spec.voters.replicas = replicas,
            Some("must be 1, 3, 5 or 7"),
        );
    }
    check_create(|o| o.metadata.name = Some("a".repeat(30)), None);
    check_create(
        |o| o.metadata.name = Some("a".repeat(31)),
        Some("under a shorter name"),
    );
    check_create(
        |o| o.metadata.name = Some("1st".to_owned()),
        Some("must start with a letter"),
    );
    check_create(
        |o| o.metadata.name = Some("a.b".to_owned()),
        Some("must start with a letter"),
    );
    check_create(
        |o| o.spec.voters.storage.size = "big".to_owned(),
        Some("such as 10Gi"),
    );
    check_create(
        |o| o.spec.voters.storage.size = "0".to_owned(),
        Some("more than zero"),
    );
    check_create(|o| o.spec.voters.storage.size = "1.5Ti".to_owned(), None);
}

#[test]
fn requests_above_limits_and_unknown_toleration_operators_are_rejected() {
    let quantities = |text: &str| BTreeMap::from([("cpu".to_owned(), Quantity(text.to_owned()))]);
    let resources = |requests: &str, limits: Option<&str>| {
        let resources = Resources {
            requests: quantities(requests),
            limits: limits.map(quantities).unwrap_or_default(),
        };
        move |o: &mut ZkEnsemble| o.spec.voters.resources = Some(resources)
    };
    check_create(resources("1", None), None);
    check_create(resources("1", Some("1000m")), None);
    let above = "resources.requests cannot be above resources.limits";
    check_create(resources("1001m", Some("1")), Some(above));
    let tolerates = |operator: Option<&str>| {
        let toleration = Toleration {
            key: Some("dedicated".to_owned()),
            operator: operator.map(str::to_owned),
            ..Toleration::default()
        };
        move |o: &mut ZkEnsemble| {
            o.spec.voters.template = Some(Template {
                tolerations: vec![toleration],
                ..Template::default()
            });
        }
    };
    for operator in [None, Some(""), Some("Equal"), Some("Exists")] {
        check_create(tolerates(operator), None);
    }
    let wrong = "the operator of a toleration must be Equal or Exists";
    check_create(tolerates(Some("Equals")), Some(wrong));
}

#[test]
fn operator_owned_config_keys_and_values_with_line_breaks_are_rejected() {
    let with = |key: &str, value: &str| {
        let (key, value) = (key.to_owned(), value.to_owned());
        move |object: &mut ZkEnsemble| drop(object.spec.config.insert(key, value))
    };
    check_create(with("maxClientCnxns", "200"), None);
    check_create(with("4lw.commands.whitelist", "*"), None);
    check_create(with("zookeeper.4lw.commands.whitelist", "*"), None);
    for before in ["", "zookeeper."] {
        for key in quorate_zoo_cfg::kubernetes::owned_keys() {
            check_create(with(&format!("{before}{key}"), "x"), Some("remove"));
        }
        for prefix in ALLOWED_PREFIXES {
            check_create(with(&format!("{before}{prefix}x"), "x"), None);
        }
        for prefix in OWNED_PREFIXES {
            check_create(with(&format!("{before}{prefix}1"), "x"), Some("remove"));
        }
    }
    check_create(
        with("a", "1\nserver.9=evil:1:1"),
        Some("cannot have line breaks"),
    );
    check_create(with("a", "1\rb"), Some("cannot have line breaks"));
}

#[test]
fn template_labels_reserved_by_the_operator_are_rejected() {
    let with = |key: &str| {
        let key = key.to_owned();
        move |object: &mut ZkEnsemble| {
            let template = object.spec.voters.template.get_or_insert_default();
            template.labels.insert(key.clone(), "x".to_owned());
            template.annotations.insert(key, "x".to_owned());
        }
    };
    check_create(with("example.com/team"), None);
    check_create(with("app.kubernetes.io/part-of"), None);
    for key in ["quorate.dev/role", "app.kubernetes.io/name"] {
        check_create(with(key), Some("use another prefix"));
    }
}

#[test]
fn update_to_even_replicas_is_rejected_and_one_of_size_or_class_is_accepted() {
    check_update(|_| {}, None);
    check_update(
        |o| drop(o.spec.config.insert("tickTime".into(), "1000".into())),
        None,
    );
    check_update(|o| o.spec.image = Some("other".to_owned()), None);
    check_update(|o| o.spec.voters.replicas = 5, None);
    check_update(|o| o.spec.voters.replicas = 1, None);
    check_update(|o| o.spec.suspend = true, None);
    check_update(|o| o.spec.voters.replicas = 2, Some("must be 1, 3, 5 or 7"));
    let size =
        |size: &'static str| move |o: &mut ZkEnsemble| o.spec.voters.storage.size = size.to_owned();
    check_update(size("1024Mi"), None);
    check_update(size("512Mi"), None);
    check_update(size("2Gi"), None);
    check_update(size("1Ti"), None);
    let class = |class: Option<&'static str>| {
        move |o: &mut ZkEnsemble| {
            o.spec.voters.storage.storage_class_name = class.map(str::to_owned);
        }
    };
    check_update(class(Some("slow")), None);
    check_update(class(None), None);
}

#[test]
fn invalid_observer_counts_zone_names_and_size_limits_are_rejected() {
    let observers = |replicas: i32, zones: Vec<(&str, i32)>| {
        let zone = |(name, min_replicas): (&str, i32)| crate::ObserverZone {
            name: name.to_owned(),
            min_replicas,
        };
        Some(Observers {
            replicas,
            zones: zones.into_iter().map(zone).collect(),
            resources: None,
            template: None,
            storage: None,
        })
    };
    let create = |observers: Option<Observers>, expected| {
        check_create(|object| object.spec.observers = observers, expected);
    };
    create(observers(6, vec![("eu-1a", 1), ("eu-1b", 1)]), None);
    create(observers(0, vec![("eu-1a", 0)]), None);
    create(observers(32, vec![("eu-1a", 0)]), Some("add a zone"));
    create(observers(3, vec![("eu-1a", 2), ("eu-1b", 2)]), None);
    for zone in ["UK-LONDON-1-AD-1", "rack_1.a", &"z".repeat(63)] {
        create(observers(3, vec![(zone, 0)]), None);
    }
    create(observers(3, vec![("eu 1a", 0)]), Some("a label value"));
    create(observers(3, Vec::new()), Some("set voters.replicas"));
    check_update(
        |object| object.spec.observers = observers(40, vec![("eu-1a", 0)]),
        Some("add a zone"),
    );
    let limited = |limit: &str| {
        let mut limited = observers(1, vec![("eu-1a", 0)]);
        let ephemeral = crate::Ephemeral {
            size_limit: Some(Quantity(limit.to_owned())),
        };
        let storage = crate::ObserverStorage { ephemeral };
        limited
            .iter_mut()
            .for_each(|o| o.storage = Some(storage.clone()));
        limited
    };
    create(limited("8Gi"), None);
    create(limited("much"), Some("write a number with a unit"));
}

#[test]
fn replace_unavailable_after_must_be_between_1m_and_720h() {
    let after = |text: &str| {
        let text = text.to_owned();
        move |object: &mut ZkEnsemble| object.spec.voters.replace_unavailable_after = Some(text)
    };
    for good in ["1m", "90s", "15m", "1h30m", "720h"] {
        check_create(after(good), None);
    }
    for bad in ["59s", "1s", "721h"] {
        check_create(after(bad), Some("from 1m to 720h"));
    }
}

#[test]
fn invalid_network_policy_peers_are_rejected() {
    use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
    let with = |peer: serde_json::Value| {
        let peer: NetworkPolicyPeer = serde_json::from_value(peer).unwrap();
        move |object: &mut ZkEnsemble| {
            object.spec.network_policy = Some(NetworkAccess {
                enabled: true,
                client_from: vec![peer.clone()],
                metrics_from: vec![peer],
                sites_from: Vec::new(),
            });
        }
    };
    let json = |text: &str| serde_json::from_str(text).unwrap();
    for good in [
        r#"{"namespaceSelector": {}}"#,
        r#"{"podSelector": {"matchLabels": {"app": "shop"}}}"#,
        r#"{"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "shop"}}}"#,
        r#"{"podSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["a"]}]}}"#,
        r#"{"podSelector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}}"#,
        r#"{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}}"#,
        r#"{"ipBlock": {"cidr": "fd00::/8"}}"#,
    ] {
        check_create(with(json(good)), None);
    }
    for (bad, expected) in [
        (r#"{}"#, "a peer must name who is allowed"),
        (
            r#"{"ipBlock": {"cidr": "10.0.0.0/8"}, "podSelector": {}}"#,
            "write two peers",
        ),
        (
            r#"{"ipBlock": {"cidr": "10.0.0.0"}}"#,
            "write for example 10.0.0.0/8",
        ),
        (
            r#"{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["11.0.0.0/16"]}}"#,
            "ranges inside ipBlock.cidr",
        ),
        (
            r#"{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.0.0.0/8"]}}"#,
            "ranges inside ipBlock.cidr",
        ),
        (
            r#"{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["all"]}}"#,
            "ranges inside ipBlock.cidr",
        ),
        (
            r#"{"podSelector": {"matchExpressions": [{"key": "app", "operator": "In"}]}}"#,
            "need values with In",
        ),
        (
            r#"{"podSelector": {"matchExpressions": [{"key": "a", "operator": "Exists", "values": ["x"]}]}}"#,
            "need values with In",
        ),
    ] {
        check_create(with(json(bad)), Some(expected));
    }
}

#[test]
fn update_window_with_invalid_start_or_duration_is_rejected() {
    use crate::{Day, Updates, Window};
    let with = |start: &str, duration: &str| {
        let window = Window {
            days: vec![Day::Monday],
            start: start.to_owned(),
            duration: duration.to_owned(),
        };
        move |object: &mut ZkEnsemble| {
            object.spec.updates = Some(Updates {
                paused: false,
                windows: vec![window],
            });
        }
    };
    for (start, duration) in [("00:00", "10m"), ("23:59", "24h"), ("02:30", "1h30m")] {
        check_create(with(start, duration), None);
    }
    for start in ["24:00", "2:30", "02:60", "night"] {
        check_create(with(start, "1h"), Some("from 00:00 to 23:59 UTC"));
    }
    for duration in ["9m", "25h", "30s"] {
        check_create(with("02:30", duration), Some("from 10m to 24h"));
    }
}

#[test]
fn cel_rules_validate_integer_quantities_like_string_ones() {
    use kube::core::cel::validate_cel_schema;
    use serde_json::json;
    let storage = |size: serde_json::Value, old: Option<serde_json::Value>| {
        let old = old.map(|old| json!({ "size": old }));
        let found = validate_cel_schema::<Storage>(&json!({ "size": size }), old.as_ref());
        found.map_err(|errors| errors.to_string())
    };
    check(storage(json!(10_737_418_240_i64), None), None);
    check(storage(json!(0), None), Some("more than zero"));
    check(storage(json!(1_073_741_824), Some(json!("1Gi"))), None);
    let resources = |requests: serde_json::Value, limits: serde_json::Value| {
        let both = json!({ "requests": { "cpu": requests }, "limits": { "cpu": limits } });
        let found = validate_cel_schema::<Resources>(&both, None);
        found.map_err(|errors| errors.to_string())
    };
    check(resources(json!(2), json!(2)), None);
    check(resources(json!("1500m"), json!(2)), None);
    check(
        resources(json!(2), json!("1500m")),
        Some("above resources.limits"),
    );
    check(
        resources(json!(2), json!("two")),
        Some("write for example cpu: 500m"),
    );
}

#[test]
fn template_mounts_require_a_valid_volume_and_an_unreserved_path() {
    use serde_json::json;
    let with = |volume: serde_json::Value, mount: serde_json::Value| {
        let template = json!({ "volumes": [volume], "volumeMounts": [mount] });
        let template: Template = serde_json::from_value(template).unwrap();
        move |object: &mut ZkEnsemble| object.spec.voters.template = Some(template)
    };
    let ca = json!({ "name": "ca", "configMap": { "name": "collector-ca" } });
    let mount = |name: &str, path: &str| json!({ "name": name, "mountPath": path });
    let good = mount("ca", "/etc/collector");
    check_create(with(ca.clone(), good.clone()), None);
    let secret = |name: &str| json!({ "name": "ca", "secret": { "secretName": name } });
    check_create(with(secret("orders-quorate-files"), good.clone()), None);
    for name in ["orders-ca", "collector-ca", "quorate-files-ca"] {
        check_create(
            with(secret(name), good.clone()),
            Some("ends in -quorate-files"),
        );
    }
    for volume in [
        json!({ "name": "ca" }),
        json!({ "name": "ca", "secret": {} }),
        json!({ "name": "ca", "configMap": { "name": "" } }),
        json!({ "name": "ca", "secret": { "secretName": "a" }, "configMap": { "name": "b" } }),
    ] {
        check_create(
            with(volume, good.clone()),
            Some("either a Secret or a ConfigMap"),
        );
    }
    let data = json!({ "name": "data", "configMap": { "name": "x" } });
    check_create(with(data, mount("data", "/x")), Some("choose another name"));
    check_create(with(ca.clone(), mount("cb", "/x")), Some("add the volume"));
    for path in [
        "/",
        "/data",
        "/conf/x",
        "/tls",
        "x",
        "/x/../data",
        "/x/",
        "//data",
    ] {
        check_create(
            with(ca.clone(), mount("ca", path)),
            Some("an absolute path outside of /data"),
        );
    }
    check_create(with(ca, mount("ca", "/database")), None);
}

#[test]
fn observer_replicas_default_to_one() {
    let observers = serde_json::json!({ "zones": [{ "name": "eu-1a" }] });
    let observers: Observers = serde_json::from_value(observers).unwrap();
    assert_eq!(observers.replicas, 1);
}
