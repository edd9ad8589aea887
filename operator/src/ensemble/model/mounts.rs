//! The files that a kubelet mounts into a pod's server container, from ConfigMaps and Secrets.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::store::{Store, items, text};

/// The contents of files by their relative paths, for each mounted directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mounts(BTreeMap<String, BTreeMap<String, String>>);

impl Mounts {
    /// Refreshes the mounted files of `pod`. Returns false if a volume's source is missing; that volume keeps its old files.
    pub(super) fn refresh(&mut self, store: &Store, pod: &Value) -> bool {
        let mut is_complete = true;
        for volume in items(&pod["spec"]["volumes"]) {
            let files = if let Some(source) = volume.get("configMap") {
                project(
                    store.get("configmaps", text(source, "/name")),
                    source,
                    str::to_owned,
                )
            } else if let Some(source) = volume.get("secret") {
                let decode =
                    |value: &str| String::from_utf8(STANDARD.decode(value).unwrap()).unwrap();
                project(
                    store.get("secrets", text(source, "/secretName")),
                    source,
                    decode,
                )
            } else {
                continue;
            };
            is_complete &= files.is_some();
            let mut mounts = items(&pod["spec"]["containers"][0]["volumeMounts"]).iter();
            let mount = mounts.find(|mount| mount["name"] == volume["name"]);
            self.0.extend(
                mount
                    .map(|mount| text(mount, "/mountPath").to_owned())
                    .zip(files),
            );
        }
        is_complete
    }

    pub(super) fn directory(&self, path: &str) -> Option<&BTreeMap<String, String>> {
        self.0.get(path)
    }

    pub(super) fn file(&self, path: &str) -> Option<&String> {
        let mut directories = self.0.iter();
        directories.find_map(|(directory, files)| {
            files.get(path.strip_prefix(directory)?.strip_prefix('/')?)
        })
    }
}

/// Returns the files of a ConfigMap or Secret volume; `None` if a required object or key is missing.
fn project(
    object: Option<&Value>,
    source: &Value,
    decode: fn(&str) -> String,
) -> Option<BTreeMap<String, String>> {
    let is_optional = source["optional"] == true;
    let data = &object.or(is_optional.then_some(&Value::Null))?["data"];
    let file = |path: &str, value: &Value| Some((path.to_owned(), decode(value.as_str()?)));
    match items(&source["items"]) {
        [] => data
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| file(key, value))
            .collect(),
        selected => {
            let files = selected
                .iter()
                .map(|item| file(text(item, "/path"), &data[text(item, "/key")]));
            files
                .filter(|file| file.is_some() || !is_optional)
                .collect()
        }
    }
}
