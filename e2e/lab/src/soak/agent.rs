//! The soak test's backup agent, which has the default intervals and writes to a directory.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::tree::Tree;
use quorate_testkit::peers::{Process, Server, admin, ports};
use quorate_testkit::{plain_http, shell};

use crate::lab::backup::Backup;

/// Maximum age of the recovery point: three upload intervals, because an upload may fail during an election.
const LAG_MAX: Duration = Duration::from_secs(90);

pub(super) struct Agent {
    pub(super) process: Process,
    backup: Backup,
    address: SocketAddr,
}

impl Agent {
    pub(super) fn start(server: &Server, directory: &Path) -> Result<Self> {
        let backup = Backup {
            url: format!("file://{}", directory.join("backup").display()),
            variables: Vec::new(),
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
        let mut command = backup.default_agent(server)?;
        command.arg(format!("--listen={address}"));
        let process = Process::start(&mut command, &directory.join("agent.log"))?;
        Ok(Self {
            process,
            backup,
            address,
        })
    }

    /// Checks that the backup is recent and complete.
    pub(super) fn check_healthy(&self) -> Result<()> {
        let log = || format!("the agent's log: {}", self.process.log_tail());
        let metrics = admin::metrics(self.address).with_context(log)?;
        for (name, max) in [
            ("zk_backup_behind_seconds", LAG_MAX.as_secs()),
            ("zk_backup_gaps", 0),
            ("zk_backup_lost_objects", 0),
        ] {
            let value = metrics
                .get(name)
                .with_context(|| format!("no {name}; {}", log()))?;
            ensure!(value.parse::<u64>()? <= max, "{name} is {value}; {}", log());
        }
        Ok(())
    }

    /// Uploads all committed transactions, verifies the whole backup, and returns the tree of a server restored from it.
    pub(super) fn restore(&self) -> Result<Tree> {
        plain_http::send(self.address, "POST /v1/backup", LAG_MAX)?.ok()?;
        self.check_healthy()?;
        shell::run(&mut self.backup.command(&["backup", "verify"])?)?;
        self.backup.restored(&[])?
    }
}
