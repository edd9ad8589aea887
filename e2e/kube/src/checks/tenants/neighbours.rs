//! Two tenants of one ensemble, for checks in which logins, ACLs and quotas must survive a change.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::{NO_AUTH, QUOTA_EXCEEDED};
use serde_json::{Value, json};

use super::tenant::{Binding, Tenant, ensure_refused};
use crate::checks::CheckContext;
use crate::connect;

/// The initial Secrets of the tenants `digest` and `sasl`. Each tenant has the private znode `/NAME/data`.
pub(in crate::checks) struct Neighbours {
    digest: Binding,
    sasl: Binding,
}

impl Neighbours {
    /// Creates the tenants in the ensemble of `owner`, which serves at `address`.
    pub(in crate::checks) fn create(owner: &CheckContext<'_>, address: SocketAddr) -> Result<Self> {
        let create = |name, kind: &str| {
            let (tenant, root) = (tenant(owner, name), format!("/{name}"));
            tenant
                .apply(json!({"root": root, "login": {"type": kind}, "quota": {"bytes": "1Ki"}}))?;
            let secret = tenant.secret()?;
            let mut client = connect::client(address)?;
            secret.log_in(&mut client)?;
            client.create_private(&format!("{root}/data"))?;
            client.close()?;
            anyhow::Ok(secret)
        };
        Ok(Self {
            digest: create("digest", "Digest")?,
            sasl: create("sasl", "SASL")?,
        })
    }

    /// Logs in as one of the tenants, and writes its private znode.
    pub(in crate::checks) fn log_in(&self, client: &mut Client) -> Result<()> {
        self.sasl.log_in(client)?;
        client.set("/sasl/data", b"connected")?;
        Ok(())
    }

    /// Changes each tenant's quota, waits until the operator has applied it, and checks that the tenant's credentials are
    /// unchanged.
    pub(in crate::checks) fn wait_reconciled(&self, owner: &CheckContext<'_>) -> Result<()> {
        for (name, first) in [("digest", &self.digest), ("sasl", &self.sasl)] {
            let tenant = tenant(owner, name);
            let object = tenant.wait("Ready", "Provisioned")?;
            let generation = object
                .pointer("/metadata/generation")
                .and_then(Value::as_u64);
            let nodes = 100 + generation.context("no generation")?;
            tenant.patch(&json!({"quota": {"nodes": nodes}}))?;
            tenant.check_same_login(first)?;
        }
        Ok(())
    }

    /// Checks that each tenant can write its own data, only with its login and within its quota, and cannot use the other's.
    pub(in crate::checks) fn check_confined(
        &self,
        open: impl Fn() -> Result<Client>,
    ) -> Result<()> {
        for (secret, other) in [(&self.digest, "/sasl"), (&self.sasl, "/digest")] {
            let own = format!("{}/data", secret.entry("root")?);
            let mut client = open()?;
            ensure_refused(client.get(&own, false), NO_AUTH).context("a read without a login")?;
            secret.log_in(&mut client)?;
            client.set(&own, b"checked").context("a tenant's write")?;
            ensure_refused(client.set(&own, &[0; 2048]), QUOTA_EXCEEDED)?;
            ensure_refused(client.get(&format!("{other}/data"), false), NO_AUTH)
                .and_then(|()| {
                    ensure_refused(client.create_private(&format!("{other}/new")), NO_AUTH)
                })
                .with_context(|| format!("the neighbour of {other}"))?;
            client.close()?;
        }
        Ok(())
    }
}

fn tenant<'a>(owner: &'a CheckContext<'a>, name: &'a str) -> Tenant<'a> {
    Tenant {
        owner,
        namespace: owner.zke.namespace,
        name,
    }
}
