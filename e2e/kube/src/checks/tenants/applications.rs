//! Runs Solr and ClickHouse with digest logins and Kafka with SASL on one ensemble with default settings. Each gets only its
//! connect string and its login, from its tenant's Secret.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::clickhouse::{ROOT, Replica};
use quorate_testkit::applications::kafka::Broker;
use quorate_testkit::applications::{jars, solr};
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::{NO_AUTH, NO_NODE, QUOTA_EXCEEDED};
use serde_json::{Value, json};

use super::tenant::{Binding, Tenant, ensure_refused};
use crate::checks::{CheckContext, manifest, published};

pub(in crate::checks) fn applications_share_an_ensemble(
    context: &CheckContext<'_>,
) -> Result<String> {
    context.in_namespace("shared", |owner| {
        owner.apply_ready(&manifest())?;
        let [solr, kafka, clickhouse] = ["solr", "kafka", "clickhouse"].map(|name| Tenant { owner, namespace: owner.zke.namespace, name });
        solr.apply(json!({"root": "/solr", "login": {"type": "Digest"}, "quota": {"nodes": 10_000}}))?;
        kafka.apply(json!({"root": "/kafka", "login": {"type": "SASL"}, "quota": {"bytes": "10Mi"}}))?;
        let directory = tempfile::tempdir()?;
        let mut node = start_solr(owner, &solr.secret()?, directory.path())?;
        let broker = start_kafka(owner, &kafka.secret()?, directory.path())?;
        node.wait_ready()?;
        create_collection(&node, "first")?;
        broker.messages("first")?;

        let of_clickhouse = run_clickhouse(&clickhouse, &mut solr.client()?, directory.path())?;
        kafka.wait("Isolated", "AclsSet")?;
        solr.wait("Isolated", "AclsSet")?;
        let of_kafka = try_to_use(&mut solr.client()?, &mut kafka.client()?, "/kafka")?;
        let of_solr = try_to_use(&mut kafka.client()?, &mut solr.client()?, "/solr")?;

        fill_quota(&kafka)?;
        ensure!(broker.messages("refused").is_err(), "Kafka has created a topic beyond its quota");
        create_collection(&node, "second")?;
        kafka.patch(&json!({"quota": null}))?;
        fill_quota(&solr)?;
        ensure!(create_collection(&node, "refused").is_err(), "Solr has created a collection beyond its quota");
        broker.messages("second")?;

        solr.patch(&json!({"quota": null, "login": {"passwordGeneration": 1, "acceptPreviousPasswords": false}}))?;
        node.stop()?;
        node.java_options = solr_options(owner, &solr.secret()?, directory.path())?;
        node.start(&jars(owner.progress, "solr")?, &directory.path().join("solr"), solr.secret()?.entry("connect-string")?)?;
        node.wait_ready()?;
        create_collection(&node, "third").context("with a new password")?;
        Ok(format!("{of_solr} znodes of Solr, {of_kafka} of Kafka and {of_clickhouse} of ClickHouse refuse a neighbour; Solr and Kafka each work while the other is full"))
    })
}

/// Returns the JVM option that resolves the connect string in `secret`, because this process lacks the cluster's DNS.
fn hosts_option(owner: &CheckContext<'_>, secret: &Binding, directory: &Path) -> Result<String> {
    let system = rustix::system::uname();
    let own_name = system.nodename().to_string_lossy();
    let mut lines = vec![format!("127.0.0.1 localhost {own_name}\n")];
    for (host, port) in published::parse(secret.entry("connect-string")?)? {
        let ip = published::resolve(&owner.zke, host, port)?.ip();
        lines.push(format!("{ip} {host}\n"));
    }
    let file = directory.join("hosts");
    fs::write(&file, lines.concat())?;
    Ok(format!("-Djdk.net.hosts.file={}", file.display()))
}

fn solr_options(
    owner: &CheckContext<'_>,
    secret: &Binding,
    directory: &Path,
) -> Result<Vec<String>> {
    let package = "org.apache.solr.common.cloud";
    Ok(vec![
        hosts_option(owner, secret, directory)?,
        format!("-DzkCredentialsProvider={package}.DigestZkCredentialsProvider"),
        format!("-DzkCredentialsInjector={package}.VMParamsZkCredentialsInjector"),
        format!("-DzkDigestUsername={}", secret.entry("username")?),
        format!("-DzkDigestPassword={}", secret.entry("password")?),
    ])
}

fn start_solr(owner: &CheckContext<'_>, secret: &Binding, directory: &Path) -> Result<solr::Node> {
    let mut node = solr::Node::new()?;
    node.java_options = solr_options(owner, secret, directory)?;
    node.start(
        &jars(owner.progress, "solr")?,
        &directory.join("solr"),
        secret.entry("connect-string")?,
    )?;
    Ok(node)
}

fn start_kafka(owner: &CheckContext<'_>, secret: &Binding, directory: &Path) -> Result<Broker> {
    let jaas = directory.join("jaas.conf");
    fs::write(&jaas, secret.entry("jaas.conf")?)?;
    let mut broker =
        Broker::configured(owner.progress, secret.entry("connect-string")?, directory)?;
    broker.java_options = vec![
        hosts_option(owner, secret, directory)?,
        format!("-Djava.security.auth.login.config={}", jaas.display()),
    ];
    broker.start()?;
    Ok(broker)
}

/// Writes to a replicated table as `tenant`. Returns the number of its znodes, which `other` cannot use.
fn run_clickhouse(tenant: &Tenant<'_>, other: &mut Client, directory: &Path) -> Result<usize> {
    tenant.apply(json!({"root": ROOT, "login": {"type": "Digest"}}))?;
    let secret = tenant.secret()?;
    let servers = published::parse(secret.entry("connect-string")?)?.into_iter();
    let servers = servers.map(|(host, port)| published::resolve(&tenant.owner.zke, host, port));
    let login = format!(
        "{}:{}",
        secret.entry("username")?,
        secret.entry("password")?
    );
    let mut replica = Replica::new("one")?;
    replica.start_as(
        &directory.join(tenant.name),
        &servers.collect::<Result<Vec<_>>>()?,
        &login,
    )?;
    replica.wait_ready()?;
    replica.create_table("numbers")?;
    replica.insert("numbers", 1)?;
    let rows = replica.query("SELECT number FROM numbers")?;
    ensure!(rows.trim() == "1", "ClickHouse has the rows {rows:?}");
    tenant.wait("Isolated", "AclsSet")?;
    try_to_use(other, &mut tenant.client()?, ROOT)
}

fn create_collection(node: &solr::Node, name: &str) -> Result<()> {
    node.get(&format!(
        "admin/collections?action=CREATE&name={name}&numShards=1&waitForFinalState=true"
    ))?;
    node.add(name, 1)?;
    ensure!(
        node.numbers(name)?.contains(&1),
        "{name} lacks its document"
    );
    Ok(())
}

/// Checks that `other` cannot read or change any znode at or below `path`. Returns the number of znodes tried.
fn try_to_use(other: &mut Client, owner: &mut Client, path: &str) -> Result<usize> {
    let attempts = [
        other.get(path, false).map(drop),
        other.set(path, b"changed").map(drop),
        other.create_private(&format!("{path}/added")),
        other.make_private(path),
    ];
    ensure!(other.delete(path).is_err(), "{path} was deleted");
    let children = match owner.children(path) {
        Err(failure) if failure.code() == Some(NO_NODE) && attempts.iter().all(Result::is_err) => {
            return Ok(0);
        }
        children => children?,
    };
    for attempt in attempts {
        ensure_refused(attempt, NO_AUTH).with_context(|| path.to_owned())?;
    }
    children.iter().try_fold(1, |count, child| {
        Ok(count + try_to_use(other, owner, &format!("{path}/{child}"))?)
    })
}

/// Lowers the tenant's quota to its current number of znodes, and checks that creating another znode is refused.
fn fill_quota(tenant: &Tenant<'_>) -> Result<()> {
    let object = tenant.patch(&json!({"quota": {"nodes": 9_999}}))?;
    let nodes = object
        .pointer("/status/usage/nodes")
        .and_then(Value::as_u64)
        .context("no usage")?;
    tenant.patch(&json!({"quota": {"nodes": nodes}}))?;
    ensure_refused(
        tenant
            .client()?
            .create_private(&format!("/{}/more", tenant.name)),
        QUOTA_EXCEEDED,
    )
}
