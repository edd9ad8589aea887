//! Generates the tables of `docs/reference/configuration.md` from the catalog, and tests that the manual is current.

use std::path::Path;
use std::{env, fs};

use crate::keys::{self, Key, Kind, SECTIONS, Scope, Support};
use crate::kubernetes::is_owned;

fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

/// Replaces the first table after `heading`.
fn replace_table(
    page: &mut String,
    heading: &str,
    columns: &[&str],
    rows: impl Iterator<Item = String>,
) {
    let section = page.find(&format!("# {heading}\n")).expect(heading);
    let start = section + page[section..].find("\n|").expect(heading) + 1;
    let end = page[start..]
        .find("\n\n")
        .map_or(page.len(), |len| start + len + 1);
    let mut table = row(columns) + &"|---".repeat(columns.len()) + "|\n";
    table.extend(rows);
    page.replace_range(start..end, &table);
}

fn name(key: &Key) -> String {
    format!("`{}`", key.name)
}

fn property(key: &Key) -> &'static str {
    match key.scope {
        Scope::Field => "`zoo.cfg`",
        Scope::Prefixed => "`-Dzookeeper.`",
        Scope::Bare => "`-D`",
        Scope::Both => "`-Dzookeeper.`, `-D`",
    }
}

fn value(text: &str) -> String {
    match text {
        "" => "none".to_owned(),
        _ if text.parse::<f64>().is_ok() => text.to_owned(),
        _ => format!("`{text}`"),
    }
}

fn supported_row(key: &Key) -> String {
    let (kind, default) = match key.kind {
        Kind::Boolean(default) => ("boolean", format!("`{default}`")),
        Kind::Integer(integer) => ("integer", integer.default.to_string()),
        Kind::Fraction(default) => ("fraction", default.to_string()),
        Kind::Text { format, default } => (format, value(default)),
    };
    let mut default = key.effective_default.map_or(default, str::to_owned);
    if let Some(own) = key
        .operator_default
        .map(value)
        .filter(|own| *own != default)
    {
        default = format!("{default}; on Kubernetes {own}");
    }
    let allowed = if is_owned(key.name) { "no" } else { "yes" };
    row(&[&name(key), property(key), kind, &default, allowed, key.doc])
}

fn ignored_row(key: &Key) -> Option<String> {
    let support = match key.support {
        Support::Supported => return None,
        Support::NotApplicable => "not applicable",
        Support::NotConfigurable(..) => "not configurable",
        Support::Rejected(_) => "refused",
    };
    Some(row(&[&name(key), property(key), support, key.doc]))
}

#[test]
fn tables_in_configuration_docs_match_key_definitions() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    let current = fs::read_to_string(&path).unwrap();
    let mut page = current.clone();
    let rows = keys::all().filter_map(|key| Some(row(&[&name(key), key.reload?])));
    replace_table(
        &mut page,
        "Settings that need no restart",
        &["key", "applies to"],
        rows,
    );
    for (heading, keys) in SECTIONS {
        let columns = [
            "key",
            "property",
            "type",
            "default",
            "`spec.config`",
            "meaning",
        ];
        replace_table(&mut page, heading, &columns, keys.iter().map(supported_row));
    }
    let columns = ["key", "property", "support", "reason"];
    let rows = keys::all().filter_map(ignored_row);
    replace_table(&mut page, "Keys without effect", &columns, rows);
    if env::var_os("QUORATE_BLESS").is_some() {
        fs::write(&path, page).unwrap();
    } else {
        let remedy =
            "edit server/zoo-cfg/src/keys, then run QUORATE_BLESS=1 cargo test -p quorate-zoo-cfg";
        assert!(
            page == current,
            "docs/reference/configuration.md differs: {remedy}"
        );
    }
}

#[test]
fn the_api_reference_lists_the_keys_that_users_can_change_without_a_restart() {
    let page = include_str!("../../../docs/reference/api.md");
    let (_, rest) = page.split_once("applied without a restart:").unwrap();
    let sentence = rest.split(". ").next().unwrap().lines().next().unwrap();
    let words = sentence.split_whitespace().filter(|word| *word != "and");
    let mut listed: Vec<&str> = words.map(|word| word.trim_matches([',', '.'])).collect();
    let reloaded = keys::all().filter(|key| key.reload.is_some() && !is_owned(key.name));
    let mut declared: Vec<&str> = reloaded.map(|key| key.name).collect();
    listed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(listed, declared);
}
