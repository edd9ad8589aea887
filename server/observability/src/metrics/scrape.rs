//! The inputs from which the metrics are rendered.

use std::sync::Arc;

use quorate_process::clock::Clock;
use quorate_settings::Settings;

use super::{Load, Metrics};
use crate::published::PublishedStatus;

/// The state of the server at one scrape of its metrics.
#[derive(Debug)]
pub struct Scrape<'a> {
    /// The process clock.
    pub clock: Clock,
    /// The settings as loaded at startup.
    pub settings: &'a Settings,
    /// The counters, gauges and summaries.
    pub metrics: &'a Metrics,
    /// Whether the data directory is loaded. Until then, `published` is the status of an empty server.
    pub is_loaded: bool,
    /// The core's most recent status.
    pub published: Arc<PublishedStatus>,
    /// Number of open client connections.
    pub connections: u64,
    /// The recent load.
    pub load: Arc<Load>,
}
