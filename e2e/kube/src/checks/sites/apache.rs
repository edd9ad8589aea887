//! Runs Apache ZooKeeper on machines outside the cluster: network namespaces on its bridge, with routes to the pods.
//!
//! The machines use the cluster's name server, and get their own names from a headless Service without a selector.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::dns::CLUSTER_DOMAIN;
use quorate_testkit::cluster::{Node, network};
use quorate_testkit::peers::{Process, apache, four_letter};
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::site::Site;
use crate::CLIENT_PORT;
use crate::checks::stages::eventually;

pub(super) const ELECTION_PORT: u16 = 3888;

/// The Service that holds the machines' DNS records.
const SERVICE: &str = "machines";

/// The `zoo.cfg` settings of an Apache server that determine whether its ensemble can be migrated to Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    /// Whether `conf` is in `4lw.commands.whitelist`.
    pub(super) allows_conf: bool,
    pub(super) reconfig_enabled: bool,
    /// Whether the `server.N` lines end with the client port.
    pub(super) lists_client_ports: bool,
}

/// A simulated host outside the cluster (a network namespace) and its Apache server. Dropping it kills the server and removes the
/// network namespace.
pub(super) struct Machine {
    pub(super) id: u8,
    pub(super) host: String,
    pub(super) node: Node,
    pub(super) address: SocketAddr,
    pub(super) settings: Settings,
    process: Option<Process>,
    directory: TempDir,
}

impl Machine {
    /// Returns a command that runs on the machine, with the machine's own `/etc/resolv.conf`.
    fn command(&self) -> Command {
        let mut command = network::command_inside(&self.node, "unshare");
        let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
        command.args(["--mount", "sh", "-c", script]);
        command.arg(self.directory.path().join("resolv.conf"));
        command
    }

    /// Writes `zoo.cfg` with the servers at `hosts`, and starts the server.
    fn start(&mut self, hosts: &[String]) -> Result<()> {
        let directory = self.directory.path();
        let mut text = format!(
            "dataDir={}\nclientPort={CLIENT_PORT}\ntickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\n\
             preAllocSize=1024\nadmin.enableServer=false\nreconfigEnabled={}\n",
            directory.display(),
            self.settings.reconfig_enabled
        );
        if self.settings.allows_conf {
            text.push_str("4lw.commands.whitelist=srvr,conf\n");
        }
        let port = match self.settings.lists_client_ports {
            true => format!(";{CLIENT_PORT}"),
            false => String::new(),
        };
        let line = |(host, id)| format!("server.{id}={host}:2888:{ELECTION_PORT}{port}\n");
        text.extend(hosts.iter().zip(1_u8..).map(line));
        let config = directory.join("zoo.cfg");
        fs::write(&config, text)?;
        fs::write(directory.join("myid"), self.id.to_string())?;
        let java = apache::command(&config, &["sun.net.inetaddr.negative.ttl=0".to_owned()])?;
        let mut command = self.command();
        command.arg(java.get_program()).args(java.get_args());
        self.process = Some(Process::start(&mut command, &directory.join("server.log"))?);
        Ok(())
    }

    /// Returns `leader`, `follower` or `observer`. Fails if the server does not serve.
    pub(super) fn mode(&self) -> Result<String> {
        four_letter::mode(self.address).with_context(|| format!("Apache's server {}", self.id))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        drop(self.process.take());
        if let Err(error) = network::detach(&self.node) {
            eprintln!("{} stays: {error:#}", self.node.name);
        }
    }
}

/// An ensemble of Apache's servers with the ids 1, 2 and 3.
pub(super) struct ApacheEnsemble<'a> {
    progress: &'a Progress,
    pub(super) machines: Vec<Machine>,
}

impl<'a> ApacheEnsemble<'a> {
    /// Creates the simulated hosts, publishes their DNS names in the namespace of `site`, and starts an Apache server on each.
    pub(super) fn start(site: &'a Site<'a>, settings: Settings) -> Result<Self> {
        let (progress, layout) = (site.context().progress, site.context().layout);
        let mut machines = Vec::new();
        for (node, id) in layout.machines().into_iter().zip(1..) {
            let machine = Machine {
                id,
                host: format!(
                    "{}.{SERVICE}.{}.svc.{CLUSTER_DOMAIN}",
                    node.name, site.namespace
                ),
                address: SocketAddr::new(node.address().parse()?, CLIENT_PORT),
                node,
                settings,
                process: None,
                directory: tempfile::tempdir()?,
            };
            // An interrupted run may have left this machine's network namespace behind.
            network::detach(&machine.node)?;
            network::attach(layout, &machine.node)?;
            let resolver = format!("nameserver {}\n", layout.addresses().host);
            fs::write(machine.directory.path().join("resolv.conf"), resolver)?;
            machines.push(machine);
        }
        publish_names(site, &machines)?;
        let mut ensemble = Self { progress, machines };
        let hosts = ensemble.hosts();
        for machine in &mut ensemble.machines {
            eventually(progress, "the names of the machines", || {
                shell::run(machine.command().args(["getent", "hosts"]).args(&hosts))
            })?;
            machine.start(&hosts)?;
        }
        Ok(ensemble)
    }

    pub(super) fn ids(&self) -> Vec<u8> {
        self.machines.iter().map(|machine| machine.id).collect()
    }

    pub(super) fn hosts(&self) -> Vec<String> {
        self.machines
            .iter()
            .map(|machine| machine.host.clone())
            .collect()
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.machines
            .iter()
            .map(|machine| machine.address)
            .collect()
    }

    /// Waits until every server serves in one of these `modes`.
    pub(super) fn wait_modes(&self, modes: &[&str]) -> Result<()> {
        eventually(
            self.progress,
            &format!("Apache's servers as {modes:?}"),
            || {
                for machine in &self.machines {
                    let mode = machine.mode()?;
                    ensure!(
                        modes.contains(&mode.as_str()),
                        "server {} is {mode}",
                        machine.id
                    );
                }
                Ok(())
            },
        )
    }

    /// Returns a machine whose server is in `mode`.
    pub(super) fn find(&self, mode: &str) -> Result<&Machine> {
        let mut machines = self.machines.iter();
        match machines.find(|machine| machine.mode().is_ok_and(|found| found == mode)) {
            Some(machine) => Ok(machine),
            None => bail!("none of Apache's servers is {mode}"),
        }
    }

    /// Stops the server `id`, waits until another server leads, and restarts the stopped server with `settings`.
    pub(super) fn restart(&mut self, id: u8, settings: Settings) -> Result<()> {
        self.progress
            .say(format!("restarting Apache's server {id} with {settings:?}"));
        let process = self.machine_mut(id)?.process.take();
        process.context("the server does not run")?.terminate()?;
        eventually(self.progress, "a leader", || self.find("leader").map(drop))?;
        let hosts = self.hosts();
        let machine = self.machine_mut(id)?;
        machine.settings = settings;
        machine.start(&hosts)
    }

    fn machine_mut(&mut self, id: u8) -> Result<&mut Machine> {
        let found = self.machines.iter_mut().find(|machine| machine.id == id);
        found.with_context(|| format!("no server {id}"))
    }

    /// Prints each server's answer to `conf`, and the end of its log.
    pub(super) fn print_state(&self) {
        for machine in &self.machines {
            let conf = four_letter::ask(machine.address, "conf");
            eprintln!(
                "==== Apache's server {}, {}\n{}\n{}",
                machine.id,
                machine.mode().unwrap_or_else(|error| format!("{error:#}")),
                conf.unwrap_or_else(|error| format!("{error:#}")),
                shell::log_tail(&machine.directory.path().join("server.log"))
            );
        }
    }
}

/// Creates Endpoints, which Kubernetes mirrors into an EndpointSlice, so that any version of CoreDNS finds the names.
fn publish_names(site: &Site<'_>, machines: &[Machine]) -> Result<()> {
    let (metadata, ports) = (json!({ "name": SERVICE }), json!([{ "port": CLIENT_PORT }]));
    site.apply(&json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": { "clusterIP": "None", "ports": ports },
    }))?;
    let record =
        |machine: &Machine| json!({ "ip": machine.address.ip(), "hostname": machine.node.name });
    let addresses: Vec<Value> = machines.iter().map(record).collect();
    site.apply(&json!({
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": metadata,
        "subsets": [{ "addresses": addresses, "ports": ports }],
    }))
}
