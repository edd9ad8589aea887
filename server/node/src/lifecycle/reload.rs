//! Takes those settings that need no restart from the file while the server runs.
//!
//! The file is small, so it is simply read again and compared: that follows the symbolic links by which
//! Kubernetes swaps a mounted ConfigMap. What it says is judged as a whole, as at a start; when anything
//! is wrong with it, nothing of it is taken, and what is in force stays. The files with logins are
//! read with it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_core::{Credentials, Input};

use crate::config::{
    ConfigError, JAAS_KEY, LoginFiles, PodIdentity, RuntimeSettings, SUPER_PASSWORD_KEY, Settings,
    USERS_DIR_KEY, changed_keys, is_about_users, is_runtime, read_text, revision_of,
};
use crate::context::ServerContext;

/// How often the file is read.
const PERIOD: Duration = Duration::from_secs(1);

/// What is in force of the settings that may change, and what is not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InForce {
    /// The settings.
    pub settings: RuntimeSettings,
    /// Why those that the file has now are not taken.
    pub refused: Option<Refusal>,
    /// Keys whose new values wait for the next start.
    pub pending: Vec<String>,
}

/// Settings that are not taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Their revision, where it could be read.
    pub revision: Option<String>,
    /// What is wrong, where, and what to write instead.
    pub error: String,
}

impl InForce {
    /// What a server starts with.
    #[must_use]
    pub fn at_start(settings: RuntimeSettings) -> Self {
        Self {
            settings,
            refused: None,
            pending: Vec::new(),
        }
    }
}

/// What the files said when they were looked at.
#[derive(Clone, PartialEq, Eq)]
struct Seen {
    /// `zoo.cfg`.
    text: String,
    /// The files with logins; empty before the first reading.
    logins: LoginFiles,
}

/// Looks at the file until the task is ended.
pub async fn watch(context: Arc<ServerContext>, pod: Option<PodIdentity>) {
    let mut last = Seen {
        text: context.settings.text.clone(),
        logins: LoginFiles::default(),
    };
    loop {
        tokio::time::sleep(PERIOD).await;
        let was_refused = context.in_force().refused.is_some();
        let (shared, pod, known) = (
            context.clone(),
            pod.clone(),
            (!was_refused).then(|| last.clone()),
        );
        // The file may sit on a slow disk; a socket's thread must not wait for it.
        let look = spawn_blocking(move || look(&shared.settings, pod.as_ref(), known.as_ref()));
        let Ok(look) = look.await else {
            continue;
        };
        match look {
            Ok(None) => {}
            Ok(Some((seen, new))) => {
                take(&context, (&last, &seen.logins), &new).await;
                last = seen;
            }
            Err(refusal) => refuse(&context, refusal),
        }
    }
}

/// Reads and judges the files, if they are not as they are known.
fn look(
    Settings { path, flags, .. }: &Settings,
    pod: Option<&PodIdentity>,
    known: Option<&Seen>,
) -> Result<Option<(Seen, Settings)>, Refusal> {
    let text = read_text(path).map_err(|e| Refusal {
        revision: None,
        error: e.to_string(),
    })?;
    let refusal = |e: ConfigError| Refusal {
        revision: revision_of(path, flags, &text),
        error: e.to_string(),
    };
    let logins = LoginFiles::read(path, flags, &text).map_err(refusal)?;
    if known.is_some_and(|known| known.text == text && known.logins == logins) {
        return Ok(None);
    }
    let settings = Settings::load(path, pod, flags).map_err(refusal)?;
    let text = settings.text.clone();
    Ok(Some((Seen { text, logins }, settings)))
}

/// Takes what may be taken, and tells what has to wait.
async fn take(context: &ServerContext, (last, logins): (&Seen, &LoginFiles), new: &Settings) {
    let (path, flags) = (context.settings.path.as_path(), &context.settings.flags);
    let may_change = |key: &String| is_runtime(key);
    let since_last = changed_keys(path, flags, &last.text, &new.text);
    let since_start = changed_keys(path, flags, &context.settings.text, &new.text);
    let pending: Vec<String> = since_start.into_iter().filter(|k| !may_change(k)).collect();
    let before = Arc::clone(&context.in_force());
    let settings = with_users(new, &before.settings, &pending);
    let new_users = !settings.has_users_of(&before.settings);
    let new_super = settings.credentials.super_digests != before.settings.credentials.super_digests;
    let old = &last.logins;
    let files = [
        (JAAS_KEY, new_users && logins.jaas != old.jaas),
        (USERS_DIR_KEY, new_users && logins.users != old.users),
        (
            SUPER_PASSWORD_KEY,
            new_super && logins.super_password != old.super_password,
        ),
    ];
    let users = files
        .into_iter()
        .filter_map(|(key, changed)| changed.then_some(key));
    let taken = since_last.iter().filter(|k| may_change(k));
    let taken: Vec<&str> = taken.map(String::as_str).chain(users).collect();
    // First of all: who reads that the settings are in force may log in by them at once.
    if settings.credentials != before.settings.credentials
        && !judge_by(context, settings.credentials.clone()).await
    {
        return;
    }
    if !taken.is_empty() {
        context.metrics.settings_applied.inc();
        let revision = settings.revision.as_deref().unwrap_or("none");
        info!("settings {revision}: applied {}", listed(path, &taken));
    }
    if !pending.is_empty() && before.pending != pending {
        let pending: Vec<&str> = pending.iter().map(String::as_str).collect();
        info!("these settings need a restart: {}", listed(path, &pending));
    }
    context.put_in_force(InForce {
        settings,
        refused: None,
        pending,
    });
}

/// The new settings, with the users of SASL that were there `before` where the new ones are to wait.
fn with_users(new: &Settings, before: &RuntimeSettings, pending: &[String]) -> RuntimeSettings {
    let mut settings = new.runtime.clone();
    if pending.iter().any(|key| is_about_users(key)) {
        settings.keep_users(before);
    } else if !settings.has_sasl() && before.has_sasl() {
        // Half a file has none either.
        warn!(
            "the file of {JAAS_KEY} has no users for clients; the previous users stay valid until the next \
             start"
        );
        settings.keep_users(before);
    }
    settings
}

/// Has the core judge logins by these; false when the server is going down. It has heard when it answers.
async fn judge_by(context: &ServerContext, credentials: Credentials) -> bool {
    let input = Input::Credentials(Box::new(credentials));
    context.queries.tell(input).await && context.queries.ask(|_| ()).await.is_some()
}

fn listed(path: &Path, keys: &[&str]) -> String {
    format!("{} of {}", keys.join(", "), path.display())
}

/// Says once why the file is of no use.
fn refuse(context: &ServerContext, refusal: Refusal) {
    let before = context.in_force();
    if before.refused.as_ref() == Some(&refusal) {
        return;
    }
    let error = &refusal.error;
    warn!("the changed settings are refused, and the previous ones stay in force: {error}");
    context.metrics.settings_refused.inc();
    context.put_in_force(InForce {
        refused: Some(refusal),
        ..before.as_ref().clone()
    });
}
