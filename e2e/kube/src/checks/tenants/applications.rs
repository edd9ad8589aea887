//! Runs Solr with a digest login and Kafka with SASL on one ensemble. Both get their settings only from their tenants'
//! Secrets.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::kafka::Broker;
use quorate_testkit::applications::{jars, solr};
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::{NO_AUTH, NO_NODE, QUOTA_EXCEEDED};
use serde_json::{Value, json};

use super::tenant::{Binding, Tenant, ensure_refused};
use crate::checks::validation::set;
use crate::checks::{CheckContext, manifest, published};

pub(in crate::checks) fn solr_and_kafka_share_an_ensemble(
    context: &CheckContext<'_>,
) -> Result<String> {
    context.in_namespace("shared", |owner| {
        let mut wanted = manifest();
        set(&mut wanted, "/spec/tls", json!({"peer": {"mode": "Require"}}))?;
        set(&mut wanted, "/spec/tenants", json!({"protectRoot": true, "protectSessions": true}))?;
        owner.apply_ready(&wanted)?;
        let [solr, kafka] = ["solr", "kafka"].map(|name| Tenant { owner, namespace: owner.zke.namespace, name });
        solr.apply(json!({"root": "/solr", "login": {"type": "Digest"}, "quota": {"nodes": 10_000}}))?;
        kafka.apply(json!({"root": "/kafka", "login": {"type": "SASL"}, "quota": {"bytes": "10Mi"}}))?;
        let directory = tempfile::tempdir()?;
        let mut node = start_solr(owner, &solr.secret()?, directory.path())?;
        let broker = start_kafka(owner, &kafka.secret()?, directory.path())?;
        node.wait_ready()?;
        create_collection(&node, "first")?;
        broker.messages("first")?;

        // Kafka leaves one znode with an open ACL even with `zookeeper.set.acl`, and the tenant's status must name that znode.
        let reported = kafka.wait("Isolated", "OpenNodes")?.to_string();
        ensure!(reported.contains("1 of the znodes, such as /kafka/consumers"), "{reported}");
        kafka.client()?.make_private("/kafka/consumers")?;
        kafka.wait("Isolated", "AclsSet")?;
        solr.wait("Isolated", "AclsSet")?;
        let of_kafka = try_to_change(&mut solr.client()?, &mut kafka.client()?, "/kafka")?;
        let of_solr = try_to_change(&mut kafka.client()?, &mut solr.client()?, "/solr")?;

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
        Ok(format!("{of_solr} znodes of Solr and {of_kafka} of Kafka refuse the other; each works while the other is full"))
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
        format!("-DzkACLProvider={package}.DigestZkACLProvider"),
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
    broker.overrides = vec!["zookeeper.set.acl=true".to_owned()];
    broker.start()?;
    Ok(broker)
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

/// Checks that `other` cannot change any znode at or below `path`. Returns the number of znodes tried.
fn try_to_change(other: &mut Client, owner: &mut Client, path: &str) -> Result<usize> {
    let attempts = [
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
        Ok(count + try_to_change(other, owner, &format!("{path}/{child}"))?)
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
