//! A simulated cloud volume: ext4 with a journal on a loop device, whose bandwidth and operations per second are limited.
//!
//! The device's image is a file behind FUSE that is never synced. A flush of the device returns once the limits allow all
//! writes since the previous flush. Unused allowance does not accumulate.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Command;
use std::str::FromStr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::disk::{Behavior, Mount};
use quorate_testkit::linux::use_precise_timers;
use quorate_testkit::{linux, shell};
use tempfile::TempDir;

use crate::usage::{Device, DeviceWrites};

/// Size of the sparse image, in bytes.
const IMAGE_LEN: u64 = 64 << 30;

/// The limits of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeLimits {
    /// Megabytes written per second.
    pub megabytes: u32,
    /// Write operations per second.
    pub operations: u32,
}

impl FromStr for VolumeLimits {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (megabytes, operations) = text
            .split_once('/')
            .context("write MBPS/IOPS, as in 25/3000")?;
        let (megabytes, operations) = (megabytes.parse()?, operations.parse()?);
        ensure!(
            megabytes > 0 && operations > 0,
            "both limits have to be at least 1"
        );
        Ok(Self {
            megabytes,
            operations,
        })
    }
}

impl VolumeLimits {
    /// The time that the volume needs for these writes.
    fn time_for(self, writes: DeviceWrites) -> Duration {
        let by_bytes = writes.bytes as f64 / 1e6 / f64::from(self.megabytes);
        let by_operations = writes.operations as f64 / f64::from(self.operations);
        Duration::from_secs_f64(by_bytes.max(by_operations))
    }
}

/// A mounted volume. Dropping it unmounts it and deletes its files.
#[derive(Debug)]
pub struct Volume {
    mount_point: TempDir,
    _image_mount: Mount,
    _image_directory: TempDir,
}

impl Volume {
    /// Creates and mounts a volume whose image is under `backing`.
    ///
    /// # Errors
    /// Fails without root, FUSE, loop devices or `mkfs.ext4`.
    pub fn mount(backing: &Path, limits: VolumeLimits) -> Result<Self> {
        let (image_directory, mount_point) = (TempDir::new_in(backing)?, TempDir::new_in(backing)?);
        let device = Arc::new(OnceLock::new());
        let throttle = Throttle {
            limits,
            device: device.clone(),
        };
        let image_mount = Mount::new(image_directory.path(), backing, throttle, 2)
            .context("--volume cannot mount its FUSE file system; try as root")?;
        let image = image_directory.path().join("image");
        File::create(&image)?.set_len(IMAGE_LEN)?;
        // The image reads as zeros, so no background thread has to clear the inode tables.
        let options = ["-q", "-F", "-E", "nodiscard,assume_storage_prezeroed=1"];
        shell::run(Command::new("mkfs.ext4").args(options).arg(&image))?;
        let mut mount = Command::new("mount");
        shell::run(
            mount
                .args(["-o", "loop"])
                .arg(&image)
                .arg(mount_point.path()),
        )?;
        let volume = Self {
            mount_point,
            _image_mount: image_mount,
            _image_directory: image_directory,
        };
        let mounted = Device::of(volume.path())?.context("the loop device has no statistics")?;
        // A loop device keeps the counters of its earlier mounts.
        let charged = Mutex::new(mounted.writes()?);
        device.get_or_init(|| (mounted, charged));
        Ok(volume)
    }

    /// The volume's root directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.mount_point.path()
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if let Err(error) = linux::detach(self.path()) {
            eprintln!("{} stays mounted: {error}", self.path().display());
        }
    }
}

struct Throttle {
    limits: VolumeLimits,
    /// The loop device, once it is mounted, and its counters at the previous flush.
    device: Arc<OnceLock<(Device, Mutex<DeviceWrites>)>>,
}

impl Throttle {
    fn wait_for_allowance(&self) -> Result<()> {
        let (began, Some((device, charged))) = (Instant::now(), self.device.get()) else {
            return Ok(());
        };
        let mut charged = charged.lock().unwrap_or_else(PoisonError::into_inner);
        let now = device.writes()?;
        let time = self
            .limits
            .time_for(now.since(std::mem::replace(&mut charged, now)));
        use_precise_timers()?;
        thread::sleep(time.saturating_sub(began.elapsed()));
        Ok(())
    }
}

impl Behavior for Throttle {
    const TTL: Duration = Duration::from_secs(3600);
    const REPORTS_SPACE: bool = true;

    fn sync(&self, _: Option<Arc<File>>, reply: impl FnOnce(io::Result<()>) + Send + 'static) {
        reply(self.wait_for_allowance().map_err(io::Error::other));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_take_as_long_as_the_stricter_limit_requires() {
        let limits: VolumeLimits = "25/1000".parse().unwrap();
        let time = |bytes, operations| limits.time_for(DeviceWrites { bytes, operations });
        assert_eq!(time(50_000_000, 1_000), Duration::from_secs(2));
        assert_eq!(time(50_000_000, 3_000), Duration::from_secs(3));
    }

    #[test]
    fn limits_without_two_positive_numbers_are_rejected() {
        for invalid in ["25", "0/3000", "25/0", "25/-1", "25MB/3000"] {
            assert!(invalid.parse::<VolumeLimits>().is_err(), "{invalid}");
        }
    }
}
