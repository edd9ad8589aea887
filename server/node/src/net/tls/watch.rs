//! Reloads keys and certificates while the server runs.
//!
//! The files are small, so they are polled and compared byte for byte. This catches changes that timestamps miss, and
//! follows the symlinks with which Kubernetes swaps a mounted Secret. The key, certificate and CAs may be written one
//! after another: an inconsistent set is rejected, and the previous configuration stays in use until the files are
//! valid.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::certificate::time_text;
use super::context::{Context, Contexts};
use super::files::Files;
use super::name::for_log;
use crate::context::ServerContext;
use crate::observability::metrics::{Metrics, Validity};

/// Interval for polling the TLS files. A change takes effect within two intervals.
const PERIOD: Duration = Duration::from_millis(500);

/// The result of one poll of the TLS files.
enum Look {
    /// The files match the configuration in use.
    Same,
    /// The files changed since the previous poll, and may still be being written.
    Changing(Box<Files>),
    /// The changed files are stable and form a valid TLS context.
    Good(Box<Context>),
    /// The changed files are stable but invalid, for the given reason.
    Bad(Box<Files>, String),
    /// The files cannot be read, for the given reason.
    Unreadable(String),
}

/// The state carried from one poll of the TLS files to the next.
#[derive(Default)]
enum Before {
    /// No change is pending.
    #[default]
    Nothing,
    /// The previous poll found these new contents, which are loaded if the next poll finds them unchanged.
    Changed(Box<Files>),
    /// These contents were rejected for the given reason. They are not decoded again, because key derivation from store
    /// passwords is expensive.
    Refused(Box<Files>, String),
}

/// Identifies the ports that a TLS configuration belongs to.
#[derive(Debug, Clone, Copy)]
pub enum Listener {
    /// The client port.
    Client,
    /// The election and quorum ports.
    Quorum,
}

impl Listener {
    /// Returns the metrics that report the validity period of this listener's certificate.
    #[must_use]
    pub fn validity(self, metrics: &Metrics) -> &Validity {
        match self {
            Self::Client => &metrics.client_certificate,
            Self::Quorum => &metrics.quorum_certificate,
        }
    }
}

/// Polls the TLS files and reloads the configuration when they change, until the task is cancelled.
pub async fn watch(contexts: Arc<Contexts>, context: Arc<ServerContext>, listener: Listener) {
    let mut last = Before::Nothing;
    let mut complained: Option<String> = None;
    loop {
        tokio::time::sleep(PERIOD).await;
        let (look_at, before) = (contexts.clone(), std::mem::take(&mut last));
        // Read the files on a blocking thread, so that a slow disk cannot stall network I/O.
        let Ok(look) = spawn_blocking(move || look(&look_at, before)).await else {
            continue;
        };
        let why = match look {
            Look::Same => {
                complained = None;
                continue;
            }
            Look::Changing(files) => {
                last = Before::Changed(files);
                continue;
            }
            Look::Good(keys) => {
                let (subject, ends) = (for_log(&keys.subject), time_text(keys.not_after));
                info!("TLS: certificates renewed; this server uses {subject}, valid until {ends}");
                contexts.replace(*keys);
                contexts.show_validity(listener.validity(&context.metrics));
                context.metrics.tls_reloads.inc();
                complained = None;
                continue;
            }
            Look::Bad(files, why) => {
                last = Before::Refused(files, why.clone());
                why
            }
            Look::Unreadable(why) => why,
        };
        if complained.as_ref() != Some(&why) {
            warn!(
                "TLS: the new certificate files are refused, and the old ones stay in use: {why}"
            );
            context.metrics.tls_reload_failures.inc();
            complained = Some(why);
        }
    }
}

fn look(contexts: &Contexts, before: Before) -> Look {
    let files = match Files::read(&contexts.settings) {
        Ok(files) => files,
        Err(e) => return Look::Unreadable(e.to_string()),
    };
    if files == contexts.present().files {
        return Look::Same;
    }
    match before {
        Before::Refused(refused, why) if *refused == files => return Look::Bad(refused, why),
        Before::Changed(changed) if *changed == files => {}
        Before::Nothing | Before::Changed(_) | Before::Refused(..) => {
            return Look::Changing(Box::new(files));
        }
    }
    match Context::build(&contexts.settings, files.clone()) {
        Ok(context) => match context.expired() {
            Some(why) => Look::Bad(Box::new(files), why),
            None => Look::Good(Box::new(context)),
        },
        Err(e) => Look::Bad(Box::new(files), e.to_string()),
    }
}
