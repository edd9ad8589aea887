//! Tests the pod that a backup restore drill runs, and its cleanup, against a mock API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_admin::Zxid;
use serde_json::{Value, json};

use super::*;
use crate::mock_api;
use crate::view::ObservedEnsemble;
use crate::view::fixtures::{healthy, standby};

fn arguments() -> Drill {
    Drill {
        name: "orders".into(),
        from: None,
        keep: false,
        memory: None,
        timeout_s: 600,
    }
}

/// Returns a pod with a server and a backup agent, as the operator builds them.
fn server_pod(name: &str) -> Pod {
    let mount = |name: &str, path: &str| json!({ "name": name, "mountPath": path });
    let claim =
        |name: &str| json!({ "name": name, "persistentVolumeClaim": { "claimName": name } });
    let agent_args = "backup run s3://b/o --data-dir /data --key-file /backup-key/key.txt";
    let pod = json!({
        "metadata": { "name": name, "uid": "u1", "labels": { "quorate.dev/ensemble": "orders", "team": "shop" } },
        "spec": {
            "nodeName": "node-1", "priorityClassName": "high", "securityContext": { "runAsNonRoot": true },
            "volumes": [claim("data"), { "name": "conf", "configMap": {"name": "c"} }, { "name": "key", "secret": {} }],
            "containers": [{
                "name": "quorate", "image": "q:1", "args": ["serve"], "env": [{ "name": "SERVER_JVMFLAGS" }],
                "resources": { "requests": { "memory": "1Gi" }, "limits": { "memory": "4Gi" } },
                "securityContext": { "readOnlyRootFilesystem": true },
                "volumeMounts": [mount("data", "/data"), mount("conf", "/conf")],
            }, {
                "name": "backup", "image": "q:1", "args": agent_args.split(' ').collect::<Vec<_>>(),
                "envFrom": [{ "secretRef": { "name": "store" } }],
                "volumeMounts": [mount("data", "/data"), mount("key", "/backup-key")],
            }],
        },
    });
    serde_json::from_value(pod).unwrap()
}

fn with_specs(mut observed: ObservedEnsemble) -> ObservedEnsemble {
    let names: Vec<String> = observed.pods.iter().map(Pod::name_any).collect();
    observed.pods = names.iter().map(|name| server_pod(name)).collect();
    observed
}

#[test]
fn failover_drill_pod_mounts_the_newest_standby_volume_read_only_and_has_only_its_own_label() {
    let site = standby().with_report(10, |report| {
        report.zxid_logged = Zxid::from_u64(0x5_0000_0013)
    });
    let observed = with_specs(site.observed());
    let source = Source::standby(&observed).unwrap();
    let pod = json!(source.manifest(&observed.object, &arguments()).unwrap());
    assert_eq!(
        pod["metadata"]["labels"],
        json!({ "quorate.dev/drill": "orders" })
    );
    assert_eq!(
        pod["metadata"]["ownerReferences"][0]["name"],
        "orders-voter-9"
    );
    let spec = &pod["spec"];
    let memory = json!({ "memory": "4Gi" });
    let container = json!({
        "name": "quorate", "image": "q:1",
        "command": ["/quorate", "drill", "/data", "--data-log-dir", "/data", "--scratch=/quorate-drill", "--port=2181"],
        "resources": { "requests": memory, "limits": memory },
        "securityContext": { "readOnlyRootFilesystem": true },
        "volumeMounts": [
            { "name": "data", "mountPath": "/data", "readOnly": true },
            { "name": "quorate-drill", "mountPath": "/quorate-drill" },
        ],
    });
    assert_eq!(spec["containers"], json!([container]));
    let volumes = json!([
        { "name": "data", "persistentVolumeClaim": { "claimName": "data", "readOnly": true } },
        { "name": "quorate-drill", "emptyDir": { "sizeLimit": "1Gi" } },
    ]);
    assert_eq!(spec["volumes"], volumes);
    assert!(spec["affinity"].to_string().contains("node-1"));
    assert_eq!(spec["securityContext"]["runAsNonRoot"], true);
    assert_eq!(spec["priorityClassName"], Value::Null);
}

#[test]
fn drill_pod_has_the_labels_and_annotations_of_the_users_pod_template() {
    let mut observed = with_specs(standby().observed());
    let template = json!({ "labels": { "team": "a" }, "annotations": { "mesh": "off" } });
    observed.object.spec.voters.template = serde_json::from_value(template).unwrap();
    let source = Source::standby(&observed).unwrap();
    let pod = json!(source.manifest(&observed.object, &arguments()).unwrap());
    let labels = json!({ "quorate.dev/drill": "orders", "team": "a" });
    assert_eq!(pod["metadata"]["labels"], labels);
    assert_eq!(pod["metadata"]["annotations"], json!({ "mesh": "off" }));
}

#[test]
fn failover_drill_fails_without_a_standby_server_or_a_backup() {
    let observed = with_specs(healthy().observed());
    let error = Source::standby(&observed).unwrap_err().to_string();
    assert!(error.contains("no running standby server"), "{error}");
    let error = Source::backup(&observed.object, &observed.pods).unwrap_err();
    assert!(matches!(error, Failure::NoBackup { .. }), "{error}");
}

#[test]
fn backup_restore_drill_pod_gets_the_backup_credentials_but_no_data_volume() {
    let mut object = healthy().observed().object;
    object.spec.backup = serde_json::from_value(json!({ "url": "s3://b/o" })).unwrap();
    assert!(Source::backup(&object, &[]).is_err());
    let pods = [server_pod("orders-backup-0")];
    let source = Source::backup(&object, &pods).unwrap();
    let pod = json!(source.manifest(&object, &arguments()).unwrap());
    let (spec, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
    let start = json!([
        "/quorate",
        "drill",
        "s3://b/o",
        "--key-file",
        "/backup-key/key.txt"
    ]);
    assert_eq!(json!(container["command"].as_array().unwrap()[..5]), start);
    assert_eq!(container["envFrom"][0]["secretRef"]["name"], "store");
    assert_eq!(container["resources"]["limits"]["memory"], "1Gi");
    assert!(!spec.to_string().contains("/data") && !spec.to_string().contains("node-1"));
}

/// Runs a drill whose pod has `status`, checks that the pod is deleted, and returns the error. The pod's log is readable only
/// if `has_log`.
async fn error_of(status: Value, has_log: bool, stop: impl Future<Output = ()>) -> String {
    let is_deleted = Arc::new(AtomicBool::new(false));
    let deleted = is_deleted.clone();
    let cluster = mock_api::cluster(move |method, path| {
        deleted.fetch_or(method == "DELETE", Ordering::Relaxed);
        match path.ends_with("/log") && !has_log {
            true => Err(403),
            false => Ok(json!({ "metadata": { "name": "orders-drill-x" }, "status": status })),
        }
    });
    let outcome = run_pod(&cluster, &Pod::default(), &arguments(), stop).await;
    assert!(is_deleted.load(Ordering::Relaxed));
    outcome.unwrap_err().to_string()
}

#[tokio::test]
async fn drill_pod_is_deleted_and_an_exit_without_a_report_is_a_failure() {
    let ended = |end: Value| {
        json!({ "containerStatuses": [{
            "name": "quorate", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "terminated": end },
        }] })
    };
    let evicted = json!({ "phase": "Failed", "message": "it was evicted" });
    let killed = ended(json!({ "exitCode": 137, "reason": "OOMKilled" }));
    for (status, has_log, part) in [
        (ended(json!({ "exitCode": 1 })), true, "exit code 1"),
        (ended(json!({ "exitCode": 0 })), true, "was stopped"),
        (ended(json!({ "exitCode": 0 })), false, "get on pods/log"),
        (killed, true, "raise --memory"),
        (evicted, true, "it was evicted"),
    ] {
        let error = error_of(status, has_log, std::future::pending()).await;
        assert!(error.contains(part), "{error}");
    }
    let error = error_of(json!({}), true, async {}).await;
    assert!(error.contains("was interrupted"), "{error}");
}
