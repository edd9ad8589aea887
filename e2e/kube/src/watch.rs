//! Streams every version of an object with `kubectl get --watch`, because polling misses states on a busy machine.

use std::io::BufReader;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Deserializer, Value};

use super::Kubectl;

/// A running watch, which ends when it is dropped.
pub(super) struct Watch {
    kubectl: Child,
    versions: Receiver<serde_json::Result<Value>>,
}

impl Watch {
    /// Starts watching an object. The first version delivered is its current state.
    pub(super) fn start(
        kubectl: &Kubectl,
        namespace: &str,
        kind: &str,
        name: &str,
    ) -> Result<Self> {
        let options = ["--namespace", namespace, "--output=json", "--watch"];
        let mut command = kubectl.command(&[&["get", kind, name], &options[..]].concat());
        let command = command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut kubectl = command.spawn().context("cannot start kubectl")?;
        let output = kubectl.stdout.take().context("kubectl has no output")?;
        let (sender, versions) = mpsc::channel();
        thread::spawn(move || {
            let mut versions = Deserializer::from_reader(BufReader::new(output)).into_iter();
            versions.try_for_each(|version| sender.send(version))
        });
        Ok(Self { kubectl, versions })
    }

    /// Returns the object's next version, or `None` if none arrives within `limit`.
    pub(super) fn next_within(&self, limit: Duration) -> Result<Option<Value>> {
        match self.versions.recv_timeout(limit) {
            Ok(version) => Ok(Some(version.context("kubectl printed no JSON")?)),
            Err(RecvTimeoutError::Timeout) => Ok(None),
            Err(RecvTimeoutError::Disconnected) => bail!("kubectl ended its watch"),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Err(error) = self.kubectl.kill().and_then(|()| self.kubectl.wait()) {
            eprintln!("cannot stop the watch of kubectl: {error}");
        }
    }
}
