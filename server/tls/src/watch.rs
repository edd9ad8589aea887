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
use super::context::{ReloadableTls, TlsContext};
use super::files::StoreContents;
use super::name::for_log;

/// Interval for polling the TLS files. A change takes effect within two intervals.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of one poll of the TLS files.
enum FilePollResult {
    /// The files match the configuration in use.
    Unchanged,
    /// The files changed since the previous poll, and may still be being written.
    Changing(Box<StoreContents>),
    /// The changed files are stable and form a valid TLS context.
    Valid(Box<TlsContext>),
    /// The changed files are stable but invalid, for the given reason.
    Invalid(Box<StoreContents>, String),
    /// The files cannot be read, for the given reason.
    Unreadable(String),
}

/// The state carried from one poll of the TLS files to the next.
#[derive(Default)]
enum PreviousPoll {
    /// No change is pending.
    #[default]
    Nothing,
    /// The previous poll found these new contents, which are loaded if the next poll finds them unchanged.
    Changed(Box<StoreContents>),
    /// These contents were rejected for the given reason. They are not decoded again, because key derivation from store
    /// passwords is expensive.
    Refused(Box<StoreContents>, String),
}

/// The outcome of a change of the TLS files.
#[derive(Debug, Clone, Copy)]
pub enum Reload {
    /// New connections use the new files.
    Applied,
    /// The new files are unreadable or invalid, and the previous configuration stays in use.
    Refused,
}

/// Polls the TLS files and reloads the configuration when they change, until the task is cancelled.
pub async fn watch(contexts: Arc<ReloadableTls>, report: impl Fn(Reload)) {
    let mut last = PreviousPoll::Nothing;
    let mut complained: Option<String> = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (tls, before) = (contexts.clone(), std::mem::take(&mut last));
        // Read the files on a blocking thread, so that a slow disk cannot stall network I/O.
        let Ok(look) = spawn_blocking(move || poll_files(&tls, before)).await else {
            continue;
        };
        let why = match look {
            FilePollResult::Unchanged => {
                complained = None;
                continue;
            }
            FilePollResult::Changing(files) => {
                last = PreviousPoll::Changed(files);
                continue;
            }
            FilePollResult::Valid(keys) => {
                let (subject, ends) = (for_log(&keys.subject), time_text(keys.not_after));
                info!("TLS: certificates renewed; this server uses {subject}, valid until {ends}");
                contexts.replace(*keys);
                report(Reload::Applied);
                complained = None;
                continue;
            }
            FilePollResult::Invalid(files, why) => {
                last = PreviousPoll::Refused(files, why.clone());
                why
            }
            FilePollResult::Unreadable(why) => why,
        };
        if complained.as_ref() != Some(&why) {
            warn!(
                "TLS: the new certificate files are refused, and the old ones stay in use: {why}"
            );
            report(Reload::Refused);
            complained = Some(why);
        }
    }
}

fn poll_files(contexts: &ReloadableTls, before: PreviousPoll) -> FilePollResult {
    let files = match StoreContents::read(&contexts.settings) {
        Ok(files) => files,
        Err(e) => return FilePollResult::Unreadable(e.to_string()),
    };
    if files == contexts.current().files {
        return FilePollResult::Unchanged;
    }
    match before {
        PreviousPoll::Refused(refused, why) if *refused == files => {
            return FilePollResult::Invalid(refused, why);
        }
        PreviousPoll::Changed(changed) if *changed == files => {}
        PreviousPoll::Nothing | PreviousPoll::Changed(_) | PreviousPoll::Refused(..) => {
            return FilePollResult::Changing(Box::new(files));
        }
    }
    match TlsContext::build(&contexts.settings, files.clone()) {
        Ok(context) => match context.expired() {
            Some(why) => FilePollResult::Invalid(Box::new(files), why),
            None => FilePollResult::Valid(Box::new(context)),
        },
        Err(e) => FilePollResult::Invalid(Box::new(files), e.to_string()),
    }
}
