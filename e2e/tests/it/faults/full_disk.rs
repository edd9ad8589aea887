//! Tests full disks: the servers must refuse writes that add data, keep running, and recover by themselves once space is free.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_lab::fill::{Fill, Shape, check_running, check_usable};
use quorate_testkit::load::Load;
use quorate_testkit::peers::files::numbered;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, wait_for};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};

/// Timeout for a disk to fill and for a server to react.
const LIMIT: Duration = Duration::from_secs(60);

/// A small tmpfs. Mounting it requires root.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mounted_at(path: &Path, mib: u32) -> Result<Self> {
        let size = CString::new(format!("size={mib}m"))?;
        mount(
            "tmpfs",
            path,
            "tmpfs",
            MountFlags::empty(),
            Some(size.as_c_str()),
        )
        .context("cannot mount a small disk (only root can)")?;
        Ok(Self(path.to_owned()))
    }

    /// Fills all free space with a file that does not belong to the server.
    fn fill(&self) -> Result<()> {
        let mut filler = File::create(self.0.join("filler"))?;
        while filler.write(&[0; 4096]).is_ok_and(|len| len > 0) {}
        Ok(())
    }

    /// Waits for the oldest log. Its name varies, because a server that joins late starts from a snapshot.
    fn first_log(&self) -> Result<PathBuf> {
        wait_for("a log", LIMIT, || {
            let logs = numbered(&self.0.join("version-2"), "log.")?;
            logs.into_iter().next().context("none exists")
        })
    }

    fn enlarge(&self) -> Result<()> {
        mount_remount(&self.0, MountFlags::empty(), c"size=64m")?;
        Ok(())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A lazy unmount completes once the file system is unused. Errors are ignored, because `drop` cannot report them.
        unmount(&self.0, UnmountFlags::DETACH).ok();
    }
}

/// Running servers, each on its own small disk.
struct SmallEnsemble {
    // Declared first, so that the disks are unmounted before the ensemble's directory is removed.
    disks: Vec<SmallDisk>,
    ensemble: Ensemble,
}

impl SmallEnsemble {
    fn start(count: usize, mib: u32, purges: bool) -> Result<Self> {
        let purging = format!("autopurge.purgeInterval={}", u8::from(purges));
        let extra = [
            &purging,
            "maxSessionTimeout=120000",
            "initLimit=60",
            "syncLimit=30",
        ];
        let settings = Settings {
            extra: extra.map(str::to_owned).into(),
            ..Settings::default()
        };
        let ensemble = Ensemble::configured(&vec![Kind::Quorate; count], &settings)?;
        let disks = ensemble
            .servers
            .iter()
            .map(|server| SmallDisk::mounted_at(&server.data_directory(), mib));
        let mut this = Self {
            disks: disks.collect::<Result<_>>()?,
            ensemble,
        };
        this.ensemble.configure()?;
        this.check("start")?;
        Ok(this)
    }

    fn address(&mut self) -> Result<SocketAddr> {
        Ok(self.ensemble.server(1)?.client_address())
    }

    /// Checks that no server has exited by itself, restarts those that the test has stopped, and checks that all are usable. `step`
    /// names the test phase in errors.
    fn check(&mut self, step: &'static str) -> Result<()> {
        check_running(&mut self.ensemble).context(step)?;
        self.ensemble.start_all()?;
        self.ensemble.wait_serving().context(step)?;
        self.ensemble
            .addresses()
            .into_iter()
            .try_for_each(check_usable)
            .context(step)
    }

    fn change_leader(&mut self) -> Result<()> {
        let leader = self.ensemble.leader()?;
        self.ensemble.server(leader)?.kill()?;
        self.ensemble.leader()?;
        self.check("leader change")
    }

    /// Restarts a follower with its data and then with an empty disk, and then restarts the leader.
    fn replace_servers(&mut self) -> Result<()> {
        let follower = self.ensemble.leader()? % 3 + 1;
        self.ensemble.server(follower)?.kill()?;
        self.check("restart")?;
        let server = self.ensemble.server(follower)?;
        server.kill()?;
        fs::remove_dir_all(server.data_directory().join("version-2"))?;
        self.check("empty follower")?;
        self.change_leader()
    }
}

#[test]
fn disk_limit_rejects_creates_of_every_data_shape_until_nodes_are_deleted() -> Result<()> {
    let mut servers = SmallEnsemble::start(3, 16, true)?;
    for shape in Shape::ALL {
        let fill = Fill::until_refused(servers.address()?, shape)?;
        ensure!(
            fill.nodes() > 140,
            "only {} nodes of {shape:?} fit",
            fill.nodes()
        );
        servers.check("refusal")?;
        fill.delete(servers.address()?)?;
    }
    servers.check("deletes")
}

#[test]
fn ensemble_at_disk_limit_still_overwrites_znodes_restarts_and_elects_leader() -> Result<()> {
    let mut servers = SmallEnsemble::start(3, 16, true)?;
    let fill = Fill::until_refused(servers.address()?, Shape::Data)?;
    fill.rewrite(servers.address()?, 5)?;
    servers.replace_servers()?;
    servers.ensemble.server(2)?.kill()?;
    servers.ensemble.leader()?;
    servers.ensemble.server(1)?.wait_serving(LIMIT)?;
    fill.rewrite(servers.address()?, 2)?;
    servers.check("a follower that lacks more log than it has room for")?;
    fill.delete(servers.address()?)
}

#[test]
fn sessions_elections_and_deletes_succeed_after_unrelated_file_fills_disk() -> Result<()> {
    let mut servers = SmallEnsemble::start(3, 16, true)?;
    let fill = Fill::until_refused(servers.address()?, Shape::Data)?;
    servers.check("refusal")?;
    servers.disks.iter().try_for_each(SmallDisk::fill)?;
    servers.check("foreign file")?;
    servers.change_leader()?;
    fill.delete(servers.address()?)?;
    servers.check("deletes")
}

#[test]
fn set_data_at_disk_limit_with_purging_off_is_rejected_until_volume_grows() -> Result<()> {
    let mut servers = SmallEnsemble::start(3, 16, false)?;
    let first_logs = servers.disks.iter().map(SmallDisk::first_log);
    let first_logs = first_logs.collect::<Result<Vec<_>>>()?;
    let mut client = Client::connect(servers.address()?, LIMIT)?;
    client.create("/a", b"", 0)?;
    let fill = Fill::until_refused(servers.address()?, Shape::Data)?;
    fill.delete(servers.address()?)?;
    let value = vec![0; 100_000];
    let refusal = (0..200).find_map(|_| client.set("/a", &value).err());
    ensure!(
        refusal.as_ref().and_then(|error| error.code()) == Some(-8),
        "{refusal:?}"
    );
    for log in first_logs {
        ensure!(log.exists(), "{} is purged", log.display());
    }
    servers.replace_servers()?;
    servers.disks.iter().try_for_each(SmallDisk::enlarge)?;
    let mut client = Client::connect(servers.address()?, LIMIT)?;
    wait_for("a rewrite", LIMIT, || Ok(client.set("/a", &value)?))?;
    servers.check("larger volumes")
}

#[test]
fn server_with_full_disk_logs_needed_bytes_and_resumes_when_volume_grows() -> Result<()> {
    let mut servers = SmallEnsemble::start(1, 1, false)?;
    let mut client = Client::connect(servers.address()?, LIMIT)?;
    client.create("/a", &[0; 4_000], 0)?;
    let writer =
        std::thread::spawn(move || (0..400).all(|_| client.set("/a", &[1; 4_000]).is_ok()));
    let log = servers.ensemble.server(1)?.log_path();
    wait_for("the message", LIMIT, || {
        let said = fs::read_to_string(&log).unwrap_or_default();
        ensure!(said.contains("more bytes, and this server waits"), "{said}");
        Ok(())
    })?;
    servers.disks.iter().try_for_each(SmallDisk::enlarge)?;
    ensure!(matches!(writer.join(), Ok(true)), "a write failed");
    servers.check("a larger volume")
}

#[test]
fn full_disk_with_enforce_capacity_off_exits_server_and_loses_no_acknowledged_write() -> Result<()>
{
    // Preallocate the log in small steps, so that the disk fills with transactions and not with padding.
    let settings = Settings {
        extra: vec![
            "preAllocSize=64".to_owned(),
            "quorate.enforceCapacity=false".to_owned(),
        ],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::configured(&[Kind::Quorate], &settings)?;
    let directory = ensemble.server(1)?.data_directory();
    let disk = SmallDisk::mounted_at(&directory, 1)?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;

    let load = Load::start(&ensemble.addresses(), 2)?;
    let server = ensemble.server(1)?;
    let status = server.process()?.wait(LIMIT)?;
    let said = fs::read_to_string(server.log_path())?;
    let acknowledged = load.stop()?;
    ensure!(!status.success(), "it ended with {status}");
    ensure!(
        said.contains(&directory.display().to_string()),
        "it names no file: {said}"
    );
    ensure!(
        acknowledged.nodes() > 100,
        "only {} writes fitted",
        acknowledged.nodes()
    );
    server.kill()?;

    disk.enlarge()?;
    server.start()?;
    ensemble.wait_serving()?;
    acknowledged.check(ensemble.server(1)?.client_address())
}

#[test]
fn server_started_on_full_disk_opens_no_session_and_exits_with_error() -> Result<()> {
    let mut ensemble = Ensemble::configured(&[Kind::Quorate], &Settings::default())?;
    let server = ensemble.server(1)?;
    let directory = server.data_directory();
    let disk = SmallDisk::mounted_at(&directory, 1)?;
    disk.fill()?;
    server.start()?;
    // Opening a session is a write, so it must fail. The server may also notice the full disk before it starts serving.
    let session = server.wait_serving(LIMIT).is_ok()
        && Client::connect(server.client_address(), LIMIT).is_ok();
    ensure!(!session, "a session on a full disk");
    let status = server.process()?.wait(LIMIT)?;
    let said = fs::read_to_string(server.log_path())?;
    ensure!(!status.success(), "it ended with {status}");
    ensure!(
        said.contains(&directory.display().to_string()),
        "it names no file: {said}"
    );
    Ok(())
}
