//! A fake Apache ZooKeeper ensemble that is being migrated, and the votes of the new servers meanwhile. Its pods track
//! their StatefulSet without delay, and server 1 is the leader.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::store::ApiResponse;
use crate::calls::ApiCall;
use crate::fixtures::{valid, voter};
use crate::members::{
    ConfigVersion, MemberReport, OldReport, ReportedMigration, VoteAction, VoteRequest,
};

/// Name of the old StatefulSet and of its headless Service.
pub(super) const OLD: &str = "zookeeper";

const IDS: [u8; 3] = [1, 2, 3];

#[derive(Clone, Debug, Default)]
pub(super) struct Migration {
    /// Ids of the old servers that are running.
    pub(super) old: BTreeSet<u8>,
    version: u32,
    /// Ids of the new servers that vote.
    votes: BTreeSet<u8>,
    released: BTreeMap<u8, i64>,
    pub(super) is_finished: bool,
}

impl Migration {
    pub(super) fn new() -> Self {
        Self {
            old: IDS.into(),
            ..Self::default()
        }
    }

    /// Answers an API request for the old StatefulSet or its pods; `None` for any other request.
    pub(super) fn asked(&mut self, target: &ApiCall, body: &Value) -> Option<ApiResponse> {
        let name = target.name.as_deref()?;
        let suffix = name.strip_prefix(OLD)?;
        Some(match (target.verb, target.resource.as_str()) {
            ("get", "statefulsets") => Ok(self.set()),
            ("patch", "statefulsets") => self.scale(body),
            ("get", "pods") => self.pod(name, suffix.strip_prefix('-')?.parse::<u8>().ok()? + 1),
            _ => return None,
        })
    }

    fn set(&self) -> Value {
        json!({
            "metadata": {
                "name": OLD,
                "resourceVersion": self.version.to_string(),
                "annotations": {"quorate.dev/migrate-to": super::NAME},
            },
            "spec": {
                "replicas": self.old.len(),
                "ordinals": {"start": self.old.first().map_or(0, |id| id - 1)},
                "serviceName": OLD,
                "selector": {},
                "template": {"metadata": {"labels": {"app": OLD}}},
            },
        })
    }

    fn scale(&mut self, body: &Value) -> ApiResponse {
        if body["metadata"]["resourceVersion"] != self.set()["metadata"]["resourceVersion"] {
            return Err(409);
        }
        let number = |value: &Value| u8::try_from(value.as_u64().unwrap_or(0)).unwrap();
        let first = number(&body["spec"]["ordinals"]["start"]) + 1;
        self.old = (first..first + number(&body["spec"]["replicas"])).collect();
        self.version += 1;
        self.check();
        Ok(self.set())
    }

    fn pod(&self, name: &str, id: u8) -> ApiResponse {
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"});
        let pod = json!({
            "metadata": {"name": name, "uid": name},
            "status": {"podIP": format!("10.0.1.{id}"), "conditions": [ready]},
        });
        self.old.contains(&id).then_some(pod).ok_or(404)
    }

    pub(super) fn old_report(id: u8) -> OldReport {
        OldReport {
            mode: Some(if id == 1 { "leader" } else { "follower" }.to_owned()),
            version: Some("3.9.7".to_owned()),
            conf: None,
        }
    }

    pub(super) fn report(&self, id: u8) -> Option<MemberReport> {
        let mut report = voter(&valid(3), id, &IDS.into(), 1).report?;
        report.config.version = ConfigVersion(self.is_finished.into());
        report.migration = (!self.is_finished).then(|| ReportedMigration {
            server_id: id,
            votes: self.votes.contains(&id),
            released: self.released.get(&id).copied(),
            problem: None,
        });
        Some(report)
    }

    pub(super) fn move_vote(&mut self, id: u8, request: VoteRequest<'_>) {
        match request.action {
            VoteAction::Vote => drop(self.votes.insert(id)),
            VoteAction::Withdraw => drop(self.votes.remove(&id)),
            VoteAction::Release => drop(self.released.insert(id, request.generation)),
        }
        self.check();
    }

    fn check(&self) {
        assert!(
            self.old.is_disjoint(&self.votes),
            "two voters of an id: {self:?}"
        );
        assert!(
            self.old.len() + self.votes.len() >= 2,
            "no quorum: {self:?}"
        );
    }
}
