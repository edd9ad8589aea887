//! Simulates the old ensemble's chart or operator reverting its objects during or after a migration.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{Origin, SERVERS};
use crate::Kubectl;

/// Simulates the chart or operator that deployed the old Apache ensemble. Holds the original StatefulSet spec in order to restore
/// it.
pub(crate) struct Owner<'a> {
    kubectl: &'a Kubectl,
    namespace: &'a str,
    origin: Origin,
    spec: Value,
}

impl<'a> Owner<'a> {
    /// Records the old StatefulSet's spec before the migration changes it.
    pub(crate) fn of(kubectl: &'a Kubectl, namespace: &'a str, origin: Origin) -> Result<Self> {
        let set = kubectl.get(namespace, &["statefulset", origin.set()])?;
        Ok(Self {
            kubectl,
            namespace,
            origin,
            spec: set.get("spec").context("no spec")?.clone(),
        })
    }

    fn patch(&self, kind: &str, name: &str, patch: &Value) -> Result<()> {
        let patch = patch.to_string();
        let words = [
            "patch",
            kind,
            name,
            "--type=merge",
            "--patch",
            &patch,
            "--namespace",
            self.namespace,
        ];
        self.kubectl.run(&words).map(drop)
    }

    /// Restores the old StatefulSet's replica count. For the Pravega layout, also clears the client Service's annotations but not
    /// its selector, as Pravega's operator does.
    pub(crate) fn reverts(&self) -> Result<()> {
        self.patch(
            "statefulset",
            self.origin.set(),
            &json!({"spec": {"replicas": SERVERS}}),
        )?;
        match self.origin {
            Origin::Pravega => self.patch(
                "service",
                self.origin.service(),
                &json!({"metadata": {"annotations": null}}),
            ),
            Origin::Bitnami | Origin::Stackable => Ok(()),
        }
    }

    /// Recreates the old StatefulSet from its original spec, without the `quorate.dev/migrate-to` annotation that a migration adds.
    pub(crate) fn recreates(&self) -> Result<()> {
        let set = json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": {"name": self.origin.set()},
            "spec": self.spec,
        });
        self.kubectl.apply(self.namespace, &set).map(drop)
    }
}
