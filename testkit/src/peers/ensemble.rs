//! Runs a local ensemble of Quorate servers, Apache servers or both, in a temporary directory.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use super::apache_crashes::ApacheCrash;
use super::{Kind, Server, Settings, admin, four_letter, wait_for};
use crate::plain_http;

/// Startup timeout, long enough for five Java servers to elect a leader on a machine that is busy compiling.
pub const START_LIMIT: Duration = Duration::from_secs(240);

/// A set of local servers configured as one ensemble. A single server runs standalone.
#[derive(Debug)]
pub struct Ensemble {
    /// The servers, ordered by id starting at 1.
    pub servers: Vec<Server>,
    settings: Settings,
    directory: TempDir,
}

impl Ensemble {
    /// Writes the configuration of one server of each kind in `kinds`, and starts none.
    ///
    /// # Errors
    /// Fails if a directory cannot be created or no port is free.
    pub fn configured(kinds: &[Kind], settings: &Settings) -> Result<Self> {
        Self::placed(kinds, settings, |_| {})
    }

    /// Like [`Ensemble::configured`], but first calls `place` for each server, which may change its address, directory or
    /// role.
    ///
    /// # Errors
    /// As [`Ensemble::configured`].
    pub fn placed(
        kinds: &[Kind],
        settings: &Settings,
        mut place: impl FnMut(&mut Server),
    ) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("quorate-");
        let memory = Path::new("/dev/shm");
        let directory = if let Some(place) = &settings.place {
            let made = fs::create_dir_all(place).and_then(|()| builder.tempdir_in(place));
            made.with_context(|| format!("cannot write to {}", place.display()))?
        } else if settings.in_memory && memory.is_dir() {
            builder.tempdir_in(memory)?
        } else {
            builder.tempdir()?
        };
        let mut servers = Vec::new();
        for (id, kind) in (1..).zip(kinds) {
            let own = directory.path().join(format!("server-{id}"));
            let mut server = Server::new(id, *kind, own)?;
            server.give_properties(&settings.properties);
            place(&mut server);
            servers.push(server);
        }
        let ensemble = Self {
            servers,
            settings: settings.clone(),
            directory,
        };
        ensemble.configure()?;
        Ok(ensemble)
    }

    /// Rewrites the configuration files, after a server's kind, role or address has changed.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn configure(&self) -> Result<()> {
        let members: Vec<String> = match self.servers.as_slice() {
            [_] => Vec::new(),
            servers => servers.iter().map(Server::member_line).collect(),
        };
        self.servers
            .iter()
            .try_for_each(|server| server.configure(&self.settings, &members))
    }

    /// Rewrites the configuration files with other settings, which apply from the next start.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn set_settings(&mut self, settings: &Settings) -> Result<()> {
        self.settings = settings.clone();
        self.configure()
    }

    /// Configures and starts `count` servers of one kind and waits until all serve.
    ///
    /// # Errors
    /// Fails if a server cannot be started or does not serve in time.
    pub fn start(kind: Kind, count: usize, settings: &Settings) -> Result<Self> {
        let mut ensemble = Self::configured(&vec![kind; count], settings)?;
        ensemble.start_all()?;
        ensemble.wait_serving()?;
        Ok(ensemble)
    }

    /// Starts all servers that do not run.
    ///
    /// # Errors
    /// Fails if a server's program is missing or cannot be started.
    pub fn start_all(&mut self) -> Result<()> {
        self.servers
            .iter_mut()
            .filter(|server| !server.is_started())
            .try_for_each(Server::start)
    }

    /// Waits until all servers serve. If one is Apache's, also calls [`Ensemble::unprotect_sessions`], as the manual asks.
    ///
    /// # Errors
    /// Fails if a server exits or does not serve within [`START_LIMIT`].
    pub fn wait_serving(&mut self) -> Result<()> {
        for server in &mut self.servers {
            server.wait_serving(START_LIMIT)?;
        }
        if self
            .servers
            .iter()
            .any(|server| server.kind == Kind::Apache)
        {
            self.unprotect_sessions()?;
        }
        Ok(())
    }

    /// Turns the protection of new sessions off, so that they can move to an Apache server.
    ///
    /// # Errors
    /// Fails if a running Quorate server does not answer or does not apply the change.
    pub fn unprotect_sessions(&self) -> Result<()> {
        let own = (self.servers.iter())
            .filter(|server| server.kind == Kind::Quorate && server.is_started());
        for server in own {
            wait_for("unprotected sessions", START_LIMIT, || {
                if admin::status(server.admin_address())?.protects_sessions != Some(true) {
                    return Ok(());
                }
                let token = fs::read_to_string(server.data_directory().join("admin.token"))?;
                let (route, login) = (
                    "POST /v1/sessions/protection?enabled=false",
                    format!("Bearer {}", token.trim()),
                );
                plain_http::send_authorized(server.admin_address(), route, &login, START_LIMIT)?
                    .ok()?;
                bail!("server {} has protected sessions", server.id)
            })?;
        }
        Ok(())
    }

    /// Restarts the Apache servers that crashed from a known bug ([`ApacheCrash`]), and returns their number. If a server's
    /// data must be erased first, this waits until the others have a leader, so that no acknowledged write is lost.
    ///
    /// # Errors
    /// As [`Ensemble::start_all`], and if the snapshot that left a server unable to start came from a Quorate leader.
    pub fn start_ended(&mut self) -> Result<u32> {
        let mut started = 0;
        for index in 0..self.servers.len() {
            let server = self.servers.get_mut(index).context("a server")?;
            let Some(end) = server.ended_itself()? else {
                continue;
            };
            if let ApacheCrash::LoggedBeforeSnapshot(leader) = end {
                let mut all = self.servers.iter();
                let sender = all.find(|server| server.quorum_address() == leader);
                if sender.is_none_or(|sender| sender.kind != Kind::Apache) {
                    bail!(
                        "a server ended for what was sent by {leader}, not one of Apache: {end:?}"
                    );
                }
                self.leader()?;
                let server = self.servers.get_mut(index).context("a server")?;
                server.empty()?;
                self.configure()?;
            }
            self.servers.get_mut(index).context("a server")?.start()?;
            started += 1;
        }
        Ok(started)
    }

    /// Like [`Ensemble::wait_serving`], but restarts crashed Apache servers once. Returns the number of restarts.
    ///
    /// # Errors
    /// As [`Ensemble::wait_serving`] and [`Ensemble::start_ended`].
    pub fn wait_serving_again(&mut self) -> Result<u32> {
        let Err(error) = self.wait_serving() else {
            return Ok(0);
        };
        let started = self.start_ended()?;
        if started == 0 {
            return Err(error);
        }
        self.wait_serving()?;
        Ok(started)
    }

    /// The server with this id.
    ///
    /// # Errors
    /// Fails if no server has this id.
    pub fn server(&mut self, id: u8) -> Result<&mut Server> {
        let found = self.servers.iter_mut().find(|server| server.id == id);
        found.with_context(|| format!("there is no server {id}"))
    }

    /// Waits until a server is the leader or standalone, and returns its id.
    ///
    /// # Errors
    /// Fails if there is no leader within [`START_LIMIT`].
    pub fn leader(&self) -> Result<u8> {
        wait_for("a leader", START_LIMIT, || {
            self.current_leader().context("none leads")
        })
    }

    /// The id of the server that is currently the leader or standalone.
    #[must_use]
    pub fn current_leader(&self) -> Option<u8> {
        let leads = |server: &&Server| {
            let mode = four_letter::mode(server.client_address());
            mode.is_ok_and(|mode| mode == "leader" || mode == "standalone")
        };
        let mut started = self.servers.iter().filter(|server| server.is_started());
        started.find(leads).map(|server| server.id)
    }

    /// The order of a rolling restart: the leader last.
    ///
    /// # Errors
    /// When there is no leader in time.
    pub fn restart_order(&self) -> Result<Vec<u8>> {
        let leader = self.leader()?;
        let mut ids = self.ids();
        ids.sort_by_key(|id| *id == leader);
        Ok(ids)
    }

    /// The ids of all servers.
    #[must_use]
    pub fn ids(&self) -> Vec<u8> {
        self.servers.iter().map(|server| server.id).collect()
    }

    /// The client addresses of all servers.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(Server::client_address).collect()
    }

    /// The client addresses of all servers as a connect string.
    #[must_use]
    pub fn connect_string(&self) -> String {
        let addresses: Vec<String> = self.addresses().iter().map(ToString::to_string).collect();
        addresses.join(",")
    }

    /// The temporary directory that contains the servers' directories.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Stops the servers but keeps their directory and logs, for debugging a failure. Returns the directory.
    #[must_use]
    pub fn keep(mut self) -> std::path::PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }
}
