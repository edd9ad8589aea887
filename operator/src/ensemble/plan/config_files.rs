//! Decides the settings of each `zoo.cfg` in the ConfigMap.
//!
//! A pod mounts the file of its own template. That file keeps its restart-only settings while a pod or a template
//! uses it, so a server that crashes starts again as it ran before. Reloadable settings reach all files, once the
//! server's parser has accepted them.

use std::collections::BTreeMap;

use crate::ensemble::build::{ConfigFile, FileSettings, Pins};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the settings of each file by its key. A lost file is left out unless the `desired` settings are valid.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    pins: &Pins,
    (desired, is_valid): (&FileSettings, bool),
) -> BTreeMap<String, FileSettings> {
    let templates = observed.sets().filter_map(|set| set.template.as_ref());
    let templates = templates.chain(pins.proven.iter().map(|proven| &proven.template));
    let of_pods = observed.all_pods().filter_map(|(_, pod)| pod.config_file());
    let used: Vec<ConfigFile> = templates
        .filter_map(ConfigFile::of)
        .chain(of_pods)
        .collect();
    let settings_of = |key: &String| {
        // The fingerprint exposes manual edits, which are undone.
        let is_intact = |stored: &&FileSettings| {
            let mut users = used.iter().filter(|file| file.key == *key);
            users.any(|file| stored.has_fingerprint(&file.fingerprint))
        };
        let found = observed.config_files.get(key);
        let mut copies = observed.remembered_files.get(key).into_iter().chain(found);
        let stored = copies.find(is_intact);
        if !is_valid {
            return Some(stored.or(found)?.with_credential_of(desired));
        }
        let Some(stored) = stored.filter(|stored| *stored != desired) else {
            return Some(desired.clone());
        };
        let reloaded = stored.with_reloadable_of(desired);
        let fits = reloaded == *stored || reloaded.check().is_ok();
        Some(if fits { reloaded } else { stored.clone() })
    };
    let keys = used.iter().map(|file| file.key.clone());
    keys.chain(ConfigFile::desired_keys(ensemble))
        .filter_map(|key| settings_of(&key).map(|settings| (key, settings)))
        .collect()
}
