//! Runs a node of Apache Solr in cloud mode.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::support::{jvm, sources, wait_ready};
use crate::peers::{Process, ports};
use crate::plain_http;

/// Timeout for a request to Solr.
const REQUEST_LIMIT: Duration = Duration::from_secs(60);

/// A Solr node on loopback, which may or may not be running.
#[derive(Debug)]
pub struct Node {
    /// The HTTP port.
    pub port: u16,
    /// Further options of the node's JVM.
    pub java_options: Vec<String>,
    process: Option<Process>,
}

impl Node {
    /// Creates a Solr node that is not running yet, and reserves its port.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn new() -> Result<Self> {
        Ok(Self {
            port: ports::free()?,
            java_options: Vec::new(),
            process: None,
        })
    }

    /// Starts the node with the connect string `servers`.
    ///
    /// # Errors
    /// Fails if Java does not start.
    pub fn start(&mut self, jars: &Path, home: &Path, servers: &str) -> Result<()> {
        let sources = sources("solr");
        fs::create_dir_all(home)?;
        fs::copy(sources.join("solr.xml"), home.join("solr.xml"))?;
        let mut command = jvm();
        command
            .arg(format!("-Dservers={servers}"))
            .arg(format!("-Dport={}", self.port))
            .arg(format!("-Dsolr.log.dir={}", home.display()))
            // The default configset, for collections that are created without one.
            .arg(format!(
                "-Dsolr.default.confdir={}",
                sources.join("conf").display()
            ))
            .args(&self.java_options)
            .arg("-cp")
            .arg(jars.join("*"))
            .arg(sources.join("Node.java"))
            .arg(home)
            .arg(self.port.to_string())
            .current_dir(home);
        self.process = Some(Process::start(&mut command, &home.join("log"))?);
        Ok(())
    }

    /// Waits until the node answers.
    ///
    /// # Errors
    /// Fails if the node exits or does not answer in time.
    pub fn wait_ready(&mut self) -> Result<()> {
        let port = self.port;
        let process = self.process.as_mut().context("the node does not run")?;
        wait_ready("Solr", process, || {
            get(port, "admin/collections?action=LIST").map(drop)
        })
    }

    /// Stops the node gracefully.
    ///
    /// # Errors
    /// Fails if the node is not running or does not stop.
    pub fn stop(&mut self) -> Result<()> {
        self.process
            .take()
            .context("no node runs")?
            .terminate()
            .map(drop)
    }

    /// Sends a GET request to a path below `/solr/`.
    ///
    /// # Errors
    /// Fails unless the node answers with success.
    pub fn get(&self, path: &str) -> Result<Value> {
        get(self.port, path).with_context(|| format!("the node at port {}: {path}", self.port))
    }

    fn post(&self, path: &str, content: &Value) -> Result<Value> {
        let path = format!("/solr/{path}");
        ask(self.port, &format!("POST {path}"), &content.to_string())
            .with_context(|| format!("the node at port {}: {path}", self.port))
    }

    /// Adds a document with the id `number`.
    ///
    /// # Errors
    /// Fails unless the node acknowledges the update.
    pub fn add(&self, collection: &str, number: u32) -> Result<()> {
        let documents = json!([{ "id": number.to_string() }]);
        self.post(&format!("{collection}/update"), &documents)
            .map(drop)
    }

    /// Commits `collection`, and returns the numeric ids of all documents in this node's replica.
    ///
    /// # Errors
    /// Fails if the commit or the query fails.
    pub fn numbers(&self, collection: &str) -> Result<BTreeSet<u32>> {
        self.post(&format!("{collection}/update"), &json!({ "commit": {} }))?;
        let path = format!("{collection}/select?q=*:*&fl=id&rows=1000000&distrib=false");
        let answer = self.get(&path)?;
        let documents = answer.pointer("/response/docs").and_then(Value::as_array);
        let documents = documents.with_context(|| format!("no documents: {answer}"))?;
        let number = |document: &Value| document.get("id")?.as_str()?.parse().ok();
        let numbers: Option<BTreeSet<u32>> = documents.iter().map(number).collect();
        numbers.with_context(|| format!("no numbers: {answer}"))
    }
}

fn get(port: u16, path: &str) -> Result<Value> {
    ask(port, &format!("GET /solr/{path}"), "")
}

fn ask(port: u16, route: &str, content: &str) -> Result<Value> {
    let address = (Ipv4Addr::LOCALHOST, port).into();
    let answer =
        plain_http::send_content(address, route, ("application/json", content), REQUEST_LIMIT)?
            .ok()?;
    serde_json::from_str(&answer).with_context(|| format!("not JSON: {answer}"))
}
