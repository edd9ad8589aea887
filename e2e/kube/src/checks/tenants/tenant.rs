//! A handle to a `ZkTenant`, and clients that log in with its Secret.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_testkit::peers::{Client, Failure};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT};
use crate::connect;
use crate::zke::condition;

/// The entries of a tenant's Secret.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Binding(BTreeMap<String, String>);

impl Binding {
    pub(super) fn entry(&self, key: &str) -> Result<&str> {
        self.0
            .get(key)
            .map(String::as_str)
            .with_context(|| format!("the Secret has no {key}"))
    }

    pub(super) fn log_in(&self, client: &mut Client) -> Result<()> {
        Ok(client.log_in(
            self.entry("scheme")?,
            self.entry("username")?,
            self.entry("password")?,
        )?)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Tenant<'a> {
    /// The context of the tenant's ensemble.
    pub(super) owner: &'a CheckContext<'a>,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
}

impl Tenant<'_> {
    pub(super) fn apply(&self, mut spec: Value) -> Result<()> {
        let zke = &self.owner.zke;
        set(
            &mut spec,
            "/ensemble",
            json!({"name": zke.name, "namespace": zke.namespace}),
        )?;
        let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "ZkTenant", "metadata": {"name": self.name}, "spec": spec});
        zke.kubectl.apply(self.namespace, &object).map(drop)
    }

    /// Applies a merge patch to the spec, waits until it is in effect, and returns the object.
    pub(super) fn patch(&self, spec: &Value) -> Result<Value> {
        let patch = format!(r#"--patch={{"spec":{spec}}}"#);
        self.owner.zke.kubectl.run(&[
            "patch",
            "zktenant",
            self.name,
            "--namespace",
            self.namespace,
            "--type=merge",
            &patch,
        ])?;
        self.wait("Ready", "Provisioned")
    }

    /// Waits until the condition `kind` of the current generation has this reason, and returns the object.
    pub(super) fn wait(&self, kind: &str, reason: &str) -> Result<Value> {
        self.owner.progress.wait(
            &format!("{kind}={reason} of the tenant {}", self.name),
            READY_LIMIT,
            || {
                let object = self
                    .owner
                    .zke
                    .kubectl
                    .get(self.namespace, &["zktenant", self.name])?;
                let found = condition(&object, kind).cloned().unwrap_or_default();
                let is_current =
                    found.get("observedGeneration") == object.pointer("/metadata/generation");
                Ok(
                    match is_current && found.get("reason") == Some(&json!(reason)) {
                        true => PollResult::Done(object),
                        false => PollResult::Waiting(
                            condition(&object, "Ready").unwrap_or(&found).to_string(),
                        ),
                    },
                )
            },
        )
    }

    /// Reads the Secret that the status names.
    pub(super) fn secret(&self) -> Result<Binding> {
        let object = self.wait("Ready", "Provisioned")?;
        let name = object
            .pointer("/status/binding/name")
            .and_then(Value::as_str)
            .context("no binding")?;
        let secret = self
            .owner
            .zke
            .kubectl
            .get(self.namespace, &["secret", name])?;
        let data: BTreeMap<String, String> =
            serde_json::from_value(secret.get("data").cloned().unwrap_or_default())?;
        let decode = |(key, text)| Ok((key, String::from_utf8(STANDARD.decode::<String>(text)?)?));
        data.into_iter()
            .map(decode)
            .collect::<Result<_>>()
            .map(Binding)
    }

    /// Waits until the tenant is ready, and checks that its Secret has the user name and the password of `before`.
    pub(super) fn check_same_login(&self, before: &Binding) -> Result<()> {
        let now = self.secret()?;
        for key in ["username", "password"] {
            ensure!(
                now.entry(key)? == before.entry(key)?,
                "the {key} of the tenant {} has changed",
                self.name
            );
        }
        Ok(())
    }

    pub(super) fn client(&self) -> Result<Client> {
        self.client_with(&self.secret()?)
    }

    /// Returns a client without a chroot that has logged in with `secret`.
    pub(super) fn client_with(&self, secret: &Binding) -> Result<Client> {
        let mut client = connect::client(self.owner.zke.client_address()?)?;
        secret.log_in(&mut client)?;
        Ok(client)
    }
}

/// Fails unless the server has refused a request with the error `code`.
pub(super) fn ensure_refused<T>(result: Result<T, Failure>, code: i32) -> Result<()> {
    match result {
        Err(failure) if failure.code() == Some(code) => Ok(()),
        Err(failure) => bail!("expected the error {code}: {failure}"),
        Ok(_) => bail!("expected the error {code}, but the request succeeded"),
    }
}
