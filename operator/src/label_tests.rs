//! Tests that `docs/reference/labels.md` lists exactly the labels and annotations that the product uses.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const SOURCES: [&str; 7] = [
    "charts/quorate-ensemble/templates",
    "charts/quorate-operator/templates",
    "operator/crd/src",
    "operator/preflight/src",
    "operator/src",
    "plugin/src",
    "xtask/src/release",
];

/// Other names below the domain: the API version, the images and the type of a Secret.
const OTHER_NAMES: [&str; 5] = [
    "",
    "v1alpha1",
    "quorate",
    "quorate-operator",
    "tenant-passwords",
];

fn keys_in(text: &str) -> impl Iterator<Item = String> {
    let is_in_name = |c: &char| c.is_ascii_alphanumeric() || *c == '-';
    text.split("quorate.dev/")
        .skip(1)
        .map(move |rest| rest.chars().take_while(is_in_name).collect::<String>())
        .filter(|name| !OTHER_NAMES.contains(&name.as_str()))
}

fn keys_below(path: &Path) -> BTreeSet<String> {
    if path.is_file() {
        return keys_in(&fs::read_to_string(path).unwrap()).collect();
    }
    let entries = fs::read_dir(path).unwrap();
    entries
        .flat_map(|entry| keys_below(&entry.unwrap().path()))
        .collect()
}

#[test]
fn labels_doc_lists_exactly_the_keys_used_in_the_source() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let used: BTreeSet<String> = SOURCES
        .iter()
        .flat_map(|folder| keys_below(&root.join(folder)))
        .collect();
    let page = fs::read_to_string(root.join("docs/reference/labels.md")).unwrap();
    let first_cells = page.lines().filter_map(|row| row.split('|').nth(1));
    let listed: BTreeSet<String> = first_cells.flat_map(keys_in).collect();
    assert!(used.contains("ensemble"));
    assert_eq!(
        &used - &listed,
        [].into(),
        "not in docs/reference/labels.md"
    );
    assert_eq!(&listed - &used, [].into(), "not used");
}
