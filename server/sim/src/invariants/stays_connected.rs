//! A client on a healthy path stays connected: its server does not close the connection, and its library does not time
//! out.
//!
//! `degradation/conditions.rs` decides from the injected conditions alone which paths are healthy.

use std::collections::BTreeSet;

use super::{CheckResult, ensure};

const NAME: &str = "stays connected";

/// The clients that must stay connected, because the injected conditions are mild enough for them.
#[derive(Debug, Default)]
pub(crate) struct StaysConnected {
    pub clients: BTreeSet<u8>,
}

impl StaysConnected {
    /// Reports a violation if `client`, which has lost its connection involuntarily, is required to stay connected.
    pub(crate) fn on_disconnect(
        &self,
        client: u8,
        describe: impl FnOnce() -> String,
    ) -> CheckResult {
        ensure(!self.clients.contains(&client), NAME, describe)
    }
}
