//! Locates the host directory of a volume in the harness's cluster, and mounts a small file system that tests can fill.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::Layout;
use quorate_testkit::linux;
use quorate_testkit::shell;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use serde_json::Value;

use super::zke::Zke;

/// Size of the tmpfs.
const SIZE: &str = "1g";

/// Name of the file that fills the disk.
const BALLAST: &str = "ballast";

/// Number of bytes appended to the ballast file in each step.
const STEP_BYTES: usize = 16 << 20;

/// Pause between two steps of filling the disk.
const STEP_PAUSE: Duration = Duration::from_millis(500);

/// Returns the host directory of the volume that is bound to `claim`.
pub(super) fn volume_of(layout: &Layout, zke: &Zke<'_>, claim: &str) -> Result<PathBuf> {
    let (kubectl, namespace) = (zke.kubectl, zke.namespace);
    let claim = kubectl.get(namespace, &["pvc", claim])?;
    let name = claim.pointer("/spec/volumeName").and_then(Value::as_str);
    let volume = kubectl.get(
        namespace,
        &["pv", name.context("a claim without a volume")?],
    )?;
    let path = volume.pointer("/spec/local/path").and_then(Value::as_str);
    let path = PathBuf::from(path.context("a volume without a path")?);
    ensure!(
        path.starts_with(layout.volumes()),
        "{} is no volume of the harness",
        path.display()
    );
    Ok(path)
}

/// A small file system mounted over a directory until dropped.
pub(super) struct SmallDisk(PathBuf);

impl SmallDisk {
    pub(super) fn new(place: &Path) -> Result<Self> {
        let of = fs::metadata(place)?;
        let options = format!(
            "size={SIZE},mode={:o},uid={},gid={}",
            of.mode() & 0o7777,
            of.uid(),
            of.gid()
        );
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &options, "quorate-small"]);
        shell::run(mount.arg(place))?;
        Ok(Self(place.to_owned()))
    }

    /// Mounts an ext4 file system of `size` bytes, with a ballast file that leaves `free` bytes. Unlike on a tmpfs, files do not
    /// count towards a pod's memory limit.
    pub(super) fn on_loop_device(place: &Path, size: u64, free: u64) -> Result<Self> {
        let of = fs::metadata(place)?;
        // The loop device keeps the unlinked image until it is unmounted.
        let image = tempfile::NamedTempFile::new()?;
        image.as_file().set_len(size)?;
        shell::run(
            Command::new("mkfs.ext4")
                .args(["-q", "-F", "-m", "0"])
                .arg(image.path()),
        )?;
        shell::run(
            Command::new("mount")
                .args(["-t", "ext4", "-o", "loop"])
                .args([image.path(), place]),
        )?;
        let disk = Self(place.to_owned());
        std::os::unix::fs::chown(place, Some(of.uid()), Some(of.gid()))?;
        fs::set_permissions(place, of.permissions())?;
        let space = statvfs(place)?;
        let ballast = (space.f_bavail * space.f_frsize).saturating_sub(free);
        fallocate(
            File::create(place.join(BALLAST))?,
            FallocateFlags::empty(),
            0,
            ballast,
        )?;
        Ok(disk)
    }

    /// Frees disk space by deleting the ballast file.
    pub(super) fn free(&self) -> Result<()> {
        Ok(fs::remove_file(self.0.join(BALLAST))?)
    }

    /// Grows the ballast file in steps until only `left_per_mille` thousandths of the disk are free.
    pub(super) fn fill(&self, left_per_mille: u64) -> Result<()> {
        let mut file = File::create(self.0.join(BALLAST))?;
        let step = vec![1; STEP_BYTES];
        loop {
            let now = statvfs(&self.0)?;
            let left = now.f_blocks * left_per_mille / 1000;
            let room = now.f_bavail.saturating_sub(left) * now.f_frsize;
            if room == 0 {
                return Ok(());
            }
            let next = step.len().min(usize::try_from(room)?);
            match file.write_all(step.get(..next).unwrap_or(&step)) {
                // Another writer has used up the remaining space.
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                other => other?,
            }
            std::thread::sleep(STEP_PAUSE);
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a pod may still use the file system.
        if let Err(error) = linux::detach(&self.0) {
            eprintln!("{} stays mounted: {error}", self.0.display());
        }
    }
}
