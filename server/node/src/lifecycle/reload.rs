//! Reloads the settings that need no restart from `zoo.cfg` while the server runs.
//!
//! The file is small, so it is polled and compared. Unlike a file watch, polling also follows the symbolic links with
//! which Kubernetes updates a mounted ConfigMap. The file is validated as a whole, as at startup: if anything is
//! invalid, nothing is applied and the current settings stay in effect. The credential files are reloaded together with
//! it. Without `quorate.settings.revision`, only the credential files are reloaded.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_settings::{
    ConfigError, JAAS_KEY, LoginFiles, PodIdentity, RuntimeSettings, SUPER_PASSWORD_KEY, Settings,
    USERS_DIR_KEY, affects_sasl_users, changed_keys, is_runtime, read_properties, revision_of,
};
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_core::Input;

use super::peer_config::own_zone;
use crate::context::{ActiveSettings, RejectedSettings, ServerContext};
use crate::core_handle::QuerySender;

/// Interval at which the configuration file is polled.
const PERIOD: Duration = Duration::from_secs(1);

/// The content of the configuration files at the last poll, for detecting changes.
#[derive(Clone, PartialEq, Eq)]
struct FileContents {
    /// The text of `zoo.cfg`.
    text: String,
    /// The content of the credential files; empty before the first poll.
    logins: LoginFiles,
}

/// Polls the configuration files and applies their changes, until the task is cancelled.
pub async fn watch(context: Arc<ServerContext>, core: QuerySender, pod: Option<PodIdentity>) {
    let settings = &context.settings;
    if settings.runtime.revision.is_none() && !settings.has_login_files {
        return;
    }
    let mut last = FileContents {
        text: context.settings.text.clone(),
        logins: LoginFiles::default(),
    };
    loop {
        tokio::time::sleep(PERIOD).await;
        let was_refused = context.active_settings().refused.is_some();
        let (shared, pod, known) = (
            context.clone(),
            pod.clone(),
            (!was_refused).then(|| last.clone()),
        );
        // Read on a blocking thread: the file may be on a slow disk, and must not stall a thread that serves sockets.
        let look =
            spawn_blocking(move || load_if_changed(&shared.settings, pod.as_ref(), known.as_ref()));
        let Ok(look) = look.await else {
            continue;
        };
        match look {
            Ok(None) => {}
            Ok(Some((seen, new))) => {
                apply(&context, &core, (&last, &seen), new).await;
                last = seen;
            }
            Err(refusal) => record_rejection(&context, refusal),
        }
    }
}

/// Reads the configuration files, and parses and validates them if they differ from `known`. Returns `None` if they are
/// unchanged.
fn load_if_changed(
    initial: &Settings,
    pod: Option<&PodIdentity>,
    known: Option<&FileContents>,
) -> Result<Option<(FileContents, RuntimeSettings)>, RejectedSettings> {
    let Settings { path, flags, .. } = initial;
    let reloads_config = initial.runtime.revision.is_some();
    let text = if reloads_config {
        read_properties(path).map_err(|e| RejectedSettings {
            revision: None,
            error: e.to_string(),
        })?
    } else {
        initial.text.clone()
    };
    let refusal = |e: ConfigError| RejectedSettings {
        revision: revision_of(path, flags, &text),
        error: e.to_string(),
    };
    let logins = LoginFiles::read(path, flags, &text).map_err(refusal)?;
    if known.is_some_and(|known| known.text == text && known.logins == logins) {
        return Ok(None);
    }
    let (text, settings) = if reloads_config {
        let settings = Settings::load(path, pod, flags).map_err(refusal)?;
        (settings.text, settings.runtime)
    } else {
        let settings = initial.runtime.with_logins(path, flags, &text, &logins);
        (initial.text.clone(), settings.map_err(refusal)?)
    };
    Ok(Some((FileContents { text, logins }, settings)))
}

/// Applies the reloadable changes, and logs the changed keys that need a restart.
async fn apply(
    context: &ServerContext,
    core: &QuerySender,
    (last, FileContents { text, logins }): (&FileContents, &FileContents),
    new: RuntimeSettings,
) {
    let (path, flags) = (context.settings.path.as_path(), &context.settings.flags);
    let may_change = |key: &String| is_runtime(key);
    let since_last = changed_keys(path, flags, &last.text, text);
    let since_start = changed_keys(path, flags, &context.settings.text, text);
    let pending: Vec<String> = since_start.into_iter().filter(|k| !may_change(k)).collect();
    let before = Arc::clone(&context.active_settings());
    let settings = with_users(new, &before.settings, &pending);
    let new_users = !settings.has_same_users(&before.settings);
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
    // Update the core's credentials first: a client may log in as soon as the status shows the new settings as applied.
    if settings.credentials != before.settings.credentials
        && !install(
            core,
            Input::Credentials(Box::new(settings.credentials.clone())),
        )
        .await
    {
        return;
    }
    let zone = own_zone(&context.settings, &settings.zones);
    if zone != own_zone(&context.settings, &before.settings.zones)
        && !install(core, Input::Zone(zone)).await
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
    context.set_active_settings(ActiveSettings {
        settings,
        refused: None,
        pending,
    });
}

/// Returns the new reloadable settings. Keeps the previous SASL users if a user-related key needs a restart, or if the
/// new files define no users.
fn with_users(
    mut settings: RuntimeSettings,
    before: &RuntimeSettings,
    pending: &[String],
) -> RuntimeSettings {
    if pending.iter().any(|key| affects_sasl_users(key)) {
        settings.keep_users(before);
    } else if !settings.has_sasl() && before.has_sasl() {
        // Keep the previous SASL users, because a JAAS file that seems to have no users may be only partially written.
        warn!(
            "the file of {JAAS_KEY} has no users for clients; the previous users stay valid until the next \
             start"
        );
        settings.keep_users(before);
    }
    settings
}

/// Sends a new setting to the core and waits until it has applied it. Returns false if the server is shutting down.
async fn install(core: &QuerySender, input: Input) -> bool {
    core.send_input(input).await && core.inspect(|_| ()).await.is_some()
}

fn listed(path: &Path, keys: &[&str]) -> String {
    format!("{} of {}", keys.join(", "), path.display())
}

/// Records that the changed settings were rejected, and logs each distinct rejection once.
fn record_rejection(context: &ServerContext, refusal: RejectedSettings) {
    let before = context.active_settings();
    if before.refused.as_ref() == Some(&refusal) {
        return;
    }
    let error = &refusal.error;
    warn!("the changed settings are refused, and the previous ones stay in force: {error}");
    context.metrics.settings_refused.inc();
    context.set_active_settings(ActiveSettings {
        refused: Some(refusal),
        ..before.as_ref().clone()
    });
}
