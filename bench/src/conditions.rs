//! Production conditions that combine with any scenario: TLS, a distance between the servers, a slow disk and observers. Both
//! server implementations get them by the same mechanism and the same configuration lines.

pub mod disk;
pub mod floor;
pub mod network;
pub mod probe;
pub mod tls;
pub mod volume;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use rustls::ClientConfig;

use self::volume::VolumeLimits;

/// A directory in memory, for files that must neither cause nor suffer stalls of the real disk.
pub const MEMORY_DIRECTORY: &str = "/dev/shm";

/// Upper limit of `--delay` and `--flush`. Longer waits would run into the servers' timeouts.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The conditions under which the servers run. The default is plain TCP on loopback and the machine's own disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub struct Conditions {
    /// Use mutual TLS 1.3 with TLS_AES_128_GCM_SHA256, for clients and between servers.
    #[arg(long)]
    pub tls: bool,
    /// Round-trip time between servers in ms, added by a relay that also counts their bytes. With 0 it only counts.
    #[arg(long, value_name = "MS", value_parser = parse_millis)]
    pub delay: Option<Duration>,
    /// Put the transaction logs on a simulated disk whose flush takes this many ms. Needs FUSE.
    #[arg(long, value_name = "MS", value_parser = parse_millis)]
    pub flush: Option<Duration>,
    /// Put the transaction logs on one ext4 volume with these limits, such as 25/3000. Needs root and FUSE.
    #[arg(long, value_name = "MBPS/IOPS", conflicts_with = "flush")]
    pub volume: Option<VolumeLimits>,
    /// With --volume, give each server its own volume for snapshots and log, and the backup of scale another. Their
    /// images are under --directory.
    #[arg(long, requires = "volume", conflicts_with = "log_directory")]
    pub separate_volumes: bool,
    /// Add this many observers, which get no clients.
    #[arg(long, default_value_t = 0)]
    pub observers: usize,
}

impl Conditions {
    /// The limits of each volume with `--separate-volumes`.
    #[must_use]
    pub fn separate_volume(&self) -> Option<VolumeLimits> {
        self.volume.filter(|_| self.separate_volumes)
    }

    /// Describes the conditions for a report. Empty for the default.
    #[must_use]
    pub fn describe(&self) -> String {
        let tls = self.tls.then(|| "TLS".to_owned());
        let delay = self.delay.map(|time| format!("{} ms apart", millis(time)));
        let flush = self.flush.map(|time| format!("{} ms flush", millis(time)));
        let volume = self
            .volume
            .map(|limits| format!("{} MB/s and {} IOPS", limits.megabytes, limits.operations));
        let separate = self.separate_volumes.then(|| "separate volumes".to_owned());
        let observers = (self.observers > 0).then(|| format!("{} observers", self.observers));
        let parts = [tls, delay, flush, volume, separate, observers];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        parts.join(", ")
    }
}

/// The address and transport on which a server accepts the load generator's sessions.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The server's client port, or its secure client port.
    pub address: SocketAddr,
    /// The client's TLS configuration. `None` for plain TCP.
    pub tls: Option<Arc<ClientConfig>>,
}

/// Converts a duration to milliseconds.
#[must_use]
pub fn millis(time: Duration) -> f64 {
    time.as_nanos() as f64 / 1e6
}

fn parse_millis(text: &str) -> Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse::<f64>()? / 1e3)?;
    ensure!(time <= WAIT_MAX, "the maximum is {}", millis(WAIT_MAX));
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_may_be_fractional_but_not_negative_or_huge() {
        assert_eq!(parse_millis("0").unwrap(), Duration::ZERO);
        assert_eq!(parse_millis("0.25").unwrap(), Duration::from_micros(250));
        for invalid in ["-1", "NaN", "1001", "2ms"] {
            assert!(parse_millis(invalid).is_err(), "{invalid}");
        }
    }
}
