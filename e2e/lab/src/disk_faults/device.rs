//! An ext4 file system on a block device that can fail writes, to test the kernel's real error handling instead of a
//! model. Requires root.
//!
//! The device is a loop device backed by a file on a [`BadDisk`]. Only data blocks fail: the journal and all other ext4
//! metadata are placed before them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::disk::faulty::{BadDisk, Call, Failure, Fault};
use quorate_testkit::linux;

use tempfile::TempDir;

/// Name of the loop device's backing file.
const IMAGE: &str = "image";

/// Size of the device in bytes.
const DEVICE_LEN: u64 = 32 << 20;

const BLOCK_LEN: u64 = 4096;

/// A loop device with a mounted ext4 file system. Dropping it removes both.
pub(super) struct Device {
    mounted_at: PathBuf,
    image: PathBuf,
    /// Byte offset of the first data block.
    files_from: u64,
    disk: BadDisk,
    _place: TempDir,
}

impl Device {
    /// Creates a healthy device, and mounts it at `path`.
    ///
    /// # Errors
    /// Fails without the permission to mount, or if a required program is missing.
    pub(super) fn mounted_at(path: &Path) -> Result<Self> {
        let place = TempDir::new()?;
        let disk = BadDisk::mounted_at(place.path())?;
        let image = place.path().join(IMAGE);
        File::create(&image)?.set_len(DEVICE_LEN)?;
        let features = "packed_meta_blocks=1,lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        run_command(
            Command::new("mkfs.ext4")
                .args(["-q", "-F", "-b", "4096", "-J", "size=4", "-E", features])
                .arg(&image),
        )?;
        let found = run_command(Command::new("dumpe2fs").arg(&image))?;
        // The first "Free blocks" line of dumpe2fs has a count. The lines of the block groups have
        // ranges, so take the first range.
        let free = found
            .lines()
            .filter_map(|line| line.trim().strip_prefix("Free blocks: "))
            .find_map(|free| free.split_once('-'))
            .context("no free blocks")?;
        let first: u64 = free.0.parse()?;
        let device = Self {
            mounted_at: path.to_owned(),
            image,
            files_from: first * BLOCK_LEN,
            disk,
            _place: place,
        };
        device.mount()?;
        Ok(device)
    }

    /// Turns the failure of writes to data blocks on or off.
    pub(super) fn fail(&self, fails: bool) {
        self.disk.set(fails.then_some(Fault {
            call: Call::Write,
            name: IMAGE,
            failure: Failure::Eio,
            spared: self.files_from,
        }));
    }

    /// Simulates a reboot by remounting the file system, which drops the page cache.
    ///
    /// # Errors
    /// Fails if a file is still open.
    pub(super) fn restart(&self) -> Result<()> {
        linux::unmount(&self.mounted_at)?;
        self.mount()
    }

    fn mount(&self) -> Result<()> {
        let mut mount = Command::new("mount");
        let mount = mount.args(["-t", "ext4", "-o", "loop"]);
        run_command(mount.arg(&self.image).arg(&self.mounted_at)).map(drop)
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.fail(false);
        if let Err(error) = linux::detach(&self.mounted_at) {
            eprintln!("{} stays mounted: {error}", self.mounted_at.display());
        }
    }
}

/// Runs a program and returns its output.
fn run_command(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("{command:?}: is it installed?"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
