//! Takes renewed keys and certificates into use while the server runs.
//!
//! The files are small, so they are simply read again and compared. That sees what no time stamp
//! shows, and follows the symbolic links by which Kubernetes swaps a mounted secret. Key, certificate
//! and authorities may be written one after the other: what does not fit together is tried again
//! until it does, and until then what was good stays in use.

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

/// How often the files are read. A renewal is taken within two of these.
const PERIOD: Duration = Duration::from_millis(500);

/// What one look at the files found.
enum Look {
    /// They are those in use.
    Same,
    /// They changed since the last look and may still be written.
    Changing(Box<Files>),
    /// They make a good configuration.
    Good(Box<Context>),
    /// They do not.
    Bad(Box<Files>, String),
    /// They cannot be read.
    Unreadable(String),
}

/// What the look before found, where it has a part in what comes next.
#[derive(Default)]
enum Before {
    /// Nothing new.
    #[default]
    Nothing,
    /// These files, which were new.
    Changed(Box<Files>),
    /// These, which cannot be used; why. They are not opened again: passwords of stores cost much work.
    Refused(Box<Files>, String),
}

/// Who uses the certificates.
#[derive(Debug, Clone, Copy)]
pub enum Listener {
    /// The port for clients.
    Client,
    /// The ports between servers.
    Quorum,
}

impl Listener {
    /// Where its certificate is shown.
    #[must_use]
    pub fn validity(self, metrics: &Metrics) -> &Validity {
        match self {
            Self::Client => &metrics.client_certificate,
            Self::Quorum => &metrics.quorum_certificate,
        }
    }
}

/// Looks at the files until the task is ended.
pub async fn watch(contexts: Arc<Contexts>, context: Arc<ServerContext>, listener: Listener) {
    let mut last = Before::Nothing;
    let mut complained: Option<String> = None;
    loop {
        tokio::time::sleep(PERIOD).await;
        let (look_at, before) = (contexts.clone(), std::mem::take(&mut last));
        // Files may sit on a slow disk; a socket's thread must not wait for them.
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
