//! The second half of a drill: runs a standalone server on the restored data, and checks it.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use quorate_admin::remote;
use quorate_admin::status::StatusPage;
use sha1::{Digest as _, Sha1};
use tokio::time::{sleep, timeout};
use zk_client::{Client, ClientError, ConnectString, CreateMode, Options};
use zk_storage::inspect::{read_snapshot, snapshots, version_dir};
use zk_wire::Acl;
use zk_wire::data::perms;
use zk_wire::snapshot::SnapshotItem;

use super::scratch::{ScratchDir, Subprocess, random_text};
use super::{DrillError, cannot};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum time for the server to load the data.
const START_TIMEOUT: Duration = Duration::from_secs(1800);

/// Maximum time for the test write and read, and the timeout of their session.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Number of lines of the server's log that an error includes.
const LOG_LINES_SHOWN: usize = 5;

/// The server that runs the copy. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct CopyServer {
    process: Subprocess,
    /// The address for clients.
    pub(super) address: SocketAddr,
    admin: SocketAddr,
    /// A random `quorate.ensembleId`, which distinguishes the copy from any other server at its address.
    id: String,
    /// The password of the copy's super user. The test write must not depend on the ACLs in the data.
    password: String,
    log: PathBuf,
}

impl CopyServer {
    pub(super) fn start(scratch: &ScratchDir, port: Option<u16>) -> Result<Self, DrillError> {
        let (address, admin) = free_addresses(port.unwrap_or(0))?;
        let (id, password) = (random_text()?, random_text()?);
        let hash = quorate_zkcli::commands::base64(&Sha1::digest(format!("super:{password}")));
        // The path is relative, because a properties file would need escapes for some characters of the directory.
        let config = format!(
            "dataDir=./data\nclientPortAddress=127.0.0.1\nclientPort={}\nadmin.serverAddress=127.0.0.1\n\
             admin.serverPort={}\nquorate.ensembleId={id}\nDigestAuthenticationProvider.superDigest=super:{hash}\n\
             quorate.admin.trustLoopback=false\nextendedTypesEnabled=true\n",
            address.port(),
            admin.port()
        );
        let log = scratch.path.join("server.log");
        let log_file = fs::write(scratch.path.join("zoo.cfg"), config)
            .and_then(|()| File::create(&log))
            .map_err(cannot(format!("write to {}", scratch.path.display())))?;
        // Variables such as SERVER_JVMFLAGS could name production's files and servers.
        let process = Subprocess::start(|command| {
            command.args(["serve", "zoo.cfg"]).env_clear();
            command.current_dir(&scratch.path).stderr(log_file)
        })?;
        Ok(Self {
            process,
            address,
            admin,
            id,
            password,
            log,
        })
    }

    /// Waits until the server process has ended, and returns the error that describes it.
    pub(super) async fn exited(&mut self) -> DrillError {
        loop {
            match self.process.0.try_wait() {
                Ok(None) => sleep(POLL_INTERVAL).await,
                Ok(Some(status)) => return self.failure(&format!("ended with {status}")),
                Err(error) => return cannot("follow the server")(error),
            }
        }
    }

    /// Waits until the server serves clients, and returns its status before any write.
    pub(super) async fn wait_serving(&mut self) -> Result<StatusPage, DrillError> {
        let (admin, id) = (self.admin.to_string(), self.id.clone());
        let serving = async {
            loop {
                // The port is closed at first, and the status is incomplete while the data is loaded.
                if let Ok(page) = remote::status(&admin).await
                    && let Ok(page) = serde_json::from_value::<StatusPage>(page)
                    && page.serving
                    && page.ensemble_id.as_ref() == Some(&id)
                {
                    return page;
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let page = tokio::select! {
            page = timeout(START_TIMEOUT, serving) => page,
            error = self.exited() => return Err(error),
        };
        page.map_err(|_| self.failure(&format!("did not serve within {START_TIMEOUT:?}")))
    }

    /// Creates a znode as a client, reads it back and deletes it.
    pub(super) async fn check_write(&self) -> Result<(), DrillError> {
        let why = match timeout(CHECK_TIMEOUT, self.write_and_read()).await {
            Ok(Ok(true)) => return Ok(()),
            Ok(Ok(false)) => "returned other data than was written".to_owned(),
            Ok(Err(error)) => format!("failed a write or a read: {error}"),
            Err(_) => format!("did not answer a client within {CHECK_TIMEOUT:?}"),
        };
        Err(self.failure(&why))
    }

    async fn write_and_read(&self) -> Result<bool, ClientError> {
        let (client, _events) = Client::start(Options {
            connect: ConnectString::parse(&self.address.to_string())?,
            timeout: CHECK_TIMEOUT,
            read_only: false,
            tls: None,
        });
        if !client.wait_connected(CHECK_TIMEOUT).await {
            return Err(ClientError::Closed);
        }
        let login = format!("super:{}", self.password);
        client.add_auth("digest", login.into()).await?;
        let path = format!("/quorate-drill-{}", self.id);
        let data = Some(Bytes::from(self.id.clone()));
        let acl = vec![Acl::world(perms::ALL)];
        client
            .create(&path, data.clone(), acl, CreateMode::Persistent)
            .await?;
        let found = client.get_data(&path, false).await?;
        client.delete(&path, -1).await?;
        client.close().await?;
        Ok(found.data == data)
    }

    /// Describes a failure of the server, with the end of its log.
    fn failure(&self, what: &str) -> DrillError {
        let log = fs::read_to_string(&self.log).unwrap_or_else(|error| error.to_string());
        let earlier = log.lines().count().saturating_sub(LOG_LINES_SHOWN);
        let end: Vec<&str> = log.lines().skip(earlier).collect();
        DrillError::Failed(format!(
            "the copy {what}. Its log ends with:\n{}",
            end.join("\n")
        ))
    }
}

/// Returns unused loopback addresses for clients and for the admin port. `port` 0 selects any client port.
fn free_addresses(port: u16) -> Result<(SocketAddr, SocketAddr), DrillError> {
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let addresses = listen(port).and_then(|client| {
        let admin = listen(0)?;
        Ok((client.local_addr()?, admin.local_addr()?))
    });
    addresses.map_err(cannot(format!("listen on 127.0.0.1:{port}")))
}

/// Checks that the tree in `status` has the digest and the number of znodes that the restore wrote to `data_dir`.
pub(super) fn check_tree(status: &StatusPage, data_dir: &Path) -> Result<(), DrillError> {
    let mut nodes = 0_u64;
    let mut read = || {
        let restored = snapshots(&version_dir(data_dir)?)?.pop();
        let end = restored.map(|snapshot| {
            read_snapshot(&snapshot.path, &mut |_, item| {
                nodes += u64::from(matches!(item, SnapshotItem::Node { .. }));
                Ok(())
            })
        });
        end.transpose()
    };
    let end = read().map_err(|error| DrillError::Failed(error.to_string()))?;
    let digest = end.and_then(|end| end.digest);
    let digest = digest.map_or("none".to_owned(), |(_, digest)| format!("{digest:016x}"));
    // Like Apache's, the status counts the root twice.
    let served = status.nodes.saturating_sub(1);
    if (served, &status.digest) == (nodes, &digest) {
        return Ok(());
    }
    Err(DrillError::Failed(format!(
        "the copy serves {served} znodes with the digest {}, but {nodes} with the digest {digest} were restored",
        status.digest
    )))
}
