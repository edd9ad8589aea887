//! Test fixtures: a builder for an ensemble's Kubernetes objects and its servers' status reports.

mod site;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use quorate_admin::Zxid;
use quorate_admin::capacity::{CapacityPage, Usage};
use quorate_admin::status::{ConfigPage, LearnerPage};
use serde_json::{Value, json};

pub(crate) use self::site::standby;
use super::{ObservedEnsemble, StatusResponse, View, assemble};
use crate::report::Report;

/// Builder for a test ensemble `orders` in namespace `shop`, with three voters in three zones.
#[derive(Clone)]
pub(crate) struct EnsembleFixture {
    status: Value,
    /// `spec.site`, or null.
    site: Value,
    suspended: bool,
    pods: BTreeMap<String, Value>,
    responses: BTreeMap<String, StatusResponse>,
    remarks: Vec<String>,
    no_operator: Option<String>,
    observers: bool,
}

/// Returns a healthy ensemble: server 2 is the leader, all voters serve, and no operation is in progress.
pub(crate) fn healthy() -> EnsembleFixture {
    let mut made = EnsembleFixture {
        status: json!({
            "observedGeneration": 1,
            "conditions": [],
            "leader": { "serverId": 2, "pod": "orders-voter-1" },
            "membership": { "version": "100000002", "voters": [1, 2, 3] },
            "members": [],
        }),
        site: Value::Null,
        suspended: false,
        pods: BTreeMap::new(),
        responses: BTreeMap::new(),
        remarks: Vec::new(),
        no_operator: None,
        observers: false,
    };
    for id in 1..=3_u8 {
        let pod = format!("orders-voter-{}", id - 1);
        made.status["members"].as_array_mut().unwrap().push(json!({
            "serverId": id, "pod": pod, "votes": true, "node": format!("node-{id}"),
            "zone": zone(id), "role": if id == 2 { "Leader" } else { "Follower" },
            "state": "Serving",
        }));
        made.pods
            .insert(pod.clone(), running(&pod, &format!("node-{id}")));
        made.responses
            .insert(pod, StatusResponse::Received(Box::new(report(id))));
    }
    made.condition("Ready", "True", "Serving", "all 3 voters serve")
        .condition(
            "QuorumAvailable",
            "True",
            "QuorumHealthy",
            "orders-voter-1 leads, 3 of 3 take part",
        )
        .condition("Progressing", "False", "Converged", "nothing to do")
        .condition("Degraded", "False", "AsExpected", "nothing is wrong")
}

fn zone(id: u8) -> &'static str {
    match id {
        1 => "a",
        2 => "b",
        _ => "c",
    }
}

fn running(pod: &str, node: &str) -> Value {
    json!({
        "metadata": { "name": pod, "namespace": "shop" },
        "spec": { "nodeName": node, "containers": [] },
        "status": {
            "conditions": [{ "type": "Ready", "status": "True" }],
            "containerStatuses": [{
                "name": "server", "image": "x", "imageID": "", "ready": true, "restartCount": 0,
                "state": { "running": {} },
            }],
        },
    })
}

fn report(id: u8) -> Report {
    let leads = id == 2;
    let learner = |server_id| LearnerPage {
        server_id,
        synced: true,
        ..LearnerPage::default()
    };
    let usage = |limit_bytes| Usage {
        used_bytes: 12 << 20,
        limit_bytes: Some(limit_bytes),
    };
    Report {
        server_id: id,
        version: "0.5.0".into(),
        role: if leads { "leader" } else { "follower" }.into(),
        serving: true,
        history: "whole".into(),
        epoch: 5,
        zxid_applied: Zxid::from_u64(0x5_0000_0012),
        config: ConfigPage {
            version: "100000002".into(),
            voters: vec![1, 2, 3],
            ..ConfigPage::default()
        },
        capacity: CapacityPage {
            memory: usage(2 << 30),
            disk: usage(4 << 30),
            ..CapacityPage::default()
        },
        learners: if leads {
            vec![learner(1), learner(3)]
        } else {
            Vec::new()
        },
        ..Report::default()
    }
}

impl EnsembleFixture {
    /// Adds the status of an up-to-date, verified backup.
    pub(crate) fn backup(mut self) -> Self {
        self.status["backup"] = json!({
            "url": "s3://backups/orders",
            "archivedUntil": "2026-03-01T12:00:00Z",
            "provenAt": "2026-03-01T06:00:00Z",
        });
        self
    }

    /// Adds two observers in zone `a`. The second one is still synchronizing.
    pub(crate) fn observers(mut self) -> Self {
        self.observers = true;
        self.status["observers"] = json!({
            "replicas": 2, "readyReplicas": 1, "summary": "1/2", "selector": "x",
            "zones": [{ "name": "a", "idBase": 64, "desired": 2, "current": 2, "ready": 1 }],
        });
        for ordinal in 0..2_u8 {
            let pod = format!("orders-observer-a-{ordinal}");
            let reported = Report {
                server_id: 64 + ordinal,
                role: "observer".into(),
                serving: ordinal == 0,
                // Observers always report `joining`, because the configuration lists only voters.
                joining: true,
                zxid_applied: if ordinal == 0 {
                    Zxid::from_u64(0x5_0000_000b)
                } else {
                    Zxid::from_u64(0x4_0000_00ff)
                },
                ..report(1)
            };
            self.pods.insert(pod.clone(), running(&pod, "node-1"));
            self.responses
                .insert(pod, StatusResponse::Received(Box::new(reported)));
        }
        self
    }

    /// Sets a status condition, replacing any existing one of the same type.
    pub(crate) fn condition(
        mut self,
        kind: &str,
        status: &str,
        reason: &str,
        message: &str,
    ) -> Self {
        let conditions = self.status["conditions"].as_array_mut().unwrap();
        conditions.retain(|condition| condition["type"] != kind);
        conditions.push(json!({
            "type": kind, "status": status, "reason": reason, "message": message,
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        }));
        self
    }

    /// Sets the operator's operation in progress.
    pub(crate) fn operation(mut self, kind: &str, step: &str) -> Self {
        self.status["operation"] = json!({ "type": kind, "step": step });
        self
    }

    /// Sets `spec.suspend`.
    pub(crate) fn suspended(mut self) -> Self {
        self.suspended = true;
        self
    }

    /// Removes the status and the pods, as for an ensemble that the operator has not reconciled yet.
    pub(crate) fn unreconciled(mut self) -> Self {
        self.status = Value::Null;
        self.pods.clear();
        self.responses.clear();
        self
    }

    /// Marks the operator as inactive for the given reason.
    pub(crate) fn without_operator(mut self, why: &str) -> Self {
        self.no_operator = Some(why.to_owned());
        self
    }

    /// Adds a warning about information that could not be fetched.
    pub(crate) fn remark(mut self, text: &str) -> Self {
        self.remarks.push(text.to_owned());
        self
    }

    /// Replaces the status report of voter `id` with a healthy report modified by `change`.
    pub(crate) fn with_report(mut self, id: u8, change: impl Fn(&mut Report)) -> Self {
        let pod = format!("orders-voter-{}", id - 1);
        let mut said = report(id);
        change(&mut said);
        self.responses
            .insert(pod, StatusResponse::Received(Box::new(said)));
        self
    }

    /// Puts the voters with these `ids` into leader election.
    pub(crate) fn looking(self, ids: &[u8]) -> Self {
        ids.iter().fold(self, |made, id| {
            made.with_report(*id, |said| {
                said.role = "looking".into();
                said.serving = false;
                said.learners.clear();
            })
        })
    }

    /// Makes the status requests to the voters with these `ids` time out, and marks their pods as not ready.
    pub(crate) fn unresponsive(mut self, ids: &[u8]) -> Self {
        for id in ids {
            let pod = format!("orders-voter-{}", id - 1);
            let unready = json!([{ "type": "Ready", "status": "False" }]);
            self.pods.get_mut(&pod).unwrap()["status"]["conditions"] = unready;
            self.responses
                .insert(pod, StatusResponse::Failed("no answer within 4 s".into()));
        }
        self
    }

    /// Makes all status requests fail as forbidden, as for a user who may not port-forward.
    pub(crate) fn forbidden(mut self) -> Self {
        for answer in self.responses.values_mut() {
            *answer = StatusResponse::Forbidden;
        }
        self
    }

    /// Puts the container of voter `id` into `CrashLoopBackOff`, with the given termination message.
    pub(crate) fn crashing(mut self, id: u8, message: &str) -> Self {
        self = self.unresponsive(&[id]);
        let pod = format!("orders-voter-{}", id - 1);
        self.responses.remove(&pod);
        let container = &mut self.pods.get_mut(&pod).unwrap()["status"]["containerStatuses"][0];
        container["restartCount"] = json!(7);
        container["state"] = json!({ "waiting": { "reason": "CrashLoopBackOff" } });
        container["lastState"] = json!({ "terminated": { "exitCode": 2, "message": message } });
        self
    }

    /// Removes the pod of voter `id`.
    pub(crate) fn without_pod(mut self, id: u8) -> Self {
        let pod = format!("orders-voter-{}", id - 1);
        self.pods.remove(&pod);
        self.responses.remove(&pod);
        self
    }

    /// Builds the data that `status::observe` would collect for this ensemble.
    pub(crate) fn observed(&self) -> ObservedEnsemble {
        let mut object = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": "orders", "namespace": "shop", "uid": "u", "generation": 1 },
            "spec": { "suspend": self.suspended, "site": self.site,
                "voters": { "replicas": 3, "storage": { "size": "1Gi" } } },
        });
        if !self.status.is_null() {
            object["status"] = self.status.clone();
        }
        if self.observers {
            object["spec"]["observers"] = json!({ "replicas": 2, "zones": [{ "name": "a" }] });
        }
        let pod = |pod: &Value| -> Pod { serde_json::from_value(pod.clone()).unwrap() };
        ObservedEnsemble {
            object: serde_json::from_value(object).unwrap(),
            pods: self.pods.values().map(pod).collect(),
            zones: (1..=3)
                .map(|id| (format!("node-{id}"), zone(id).to_owned()))
                .collect(),
            responses: self.responses.clone(),
            no_operator: self.no_operator.clone(),
            remarks: self.remarks.clone(),
        }
    }

    /// Builds the `View` of this ensemble.
    pub(crate) fn view(&self) -> View {
        assemble(&self.observed())
    }
}
