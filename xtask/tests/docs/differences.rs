//! Checks that each row of `docs/reference/differences.md` cites tests that exist. The tests are listed in an HTML
//! comment at the end of the row, separated by `; `.
//!
//! A citation has the form `PATH::NAME`, with the path relative to the repository root. The name is a Rust test
//! function, a scenario in a text file, an injected bug in `server/sim/bugs` that the simulator must find, or a
//! command on an executed documentation page.

use std::fs;

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use quorate_testkit::docs::{DOCS, root};

const PAGE: &str = "docs/reference/differences.md";
const TWIN_SCENARIOS: &str = "e2e/twin";
const PROTOCOL_SCENARIOS: &str = "server/core/tests/scenarios";
const KNOWN_BUGS: &str = "server/sim/bugs";

/// A row of a Markdown table.
#[derive(Debug, Default)]
struct Row {
    /// The text of the row's first cell.
    what: String,
    /// The number of cells in the row.
    cells: usize,
    /// The tests that the row's last HTML comment cites.
    tests: Vec<String>,
}

/// Returns the rows of all Markdown tables on a page, without the header rows.
fn rows(page: &str) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    let mut is_row = false;
    for event in Parser::new_ext(page, Options::ENABLE_TABLES) {
        if let Event::Start(Tag::TableRow) = event {
            is_row = true;
            rows.push(Row::default());
        } else if let Event::End(TagEnd::TableRow) = event {
            is_row = false;
        }
        let Some(row) = rows.last_mut().filter(|_| is_row) else {
            continue;
        };
        if let Event::Start(Tag::TableCell) = event {
            row.cells += 1;
        } else if let Event::Code(words) | Event::Text(words) = &event
            && row.cells == 1
        {
            row.what.push_str(words);
        } else if let Event::InlineHtml(comment) = &event {
            let tests = comment.strip_prefix("<!-- ");
            let tests = tests.and_then(|tests| tests.strip_suffix(" -->"));
            let tests = tests.unwrap_or_default().split("; ");
            row.tests = tests.map(str::to_owned).collect();
        }
    }
    rows
}

/// Whether the Rust `source` has a test function `name` that is not ignored.
fn has_test(source: &str, name: &str) -> bool {
    let (mut is_test, mut is_ignored) = (false, false);
    for line in source.lines().map(str::trim_start) {
        is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
        is_ignored |= line.starts_with("#[ignore");
        let line = line.strip_prefix("async ").unwrap_or(line);
        if let Some(function) = line.strip_prefix("fn ") {
            if is_test && !is_ignored && function.split('(').next() == Some(name) {
                return true;
            }
            (is_test, is_ignored) = (false, false);
        }
    }
    false
}

/// Whether a `console` block on the page runs `command`.
fn shows(page: &str, command: &str) -> bool {
    let mut is_run = false;
    for line in page.lines() {
        if let Some(language) = line.strip_prefix("```") {
            is_run = language == "console";
        } else if is_run && line.strip_prefix("$ ") == Some(command) {
            return true;
        }
    }
    false
}

/// Checks that the test cited as `FILE::NAME` exists.
fn find(test: &str) -> Result<()> {
    let (file, name) = test.split_once("::").context("write FILE::NAME")?;
    if file == KNOWN_BUGS {
        let rule = root().join(file).join(format!("{name}.bug"));
        ensure!(rule.is_file(), "{file} has no test of this name");
        return Ok(());
    }
    let source = fs::read_to_string(root().join(file)).context("there is no such file")?;
    let is_there = if [TWIN_SCENARIOS, PROTOCOL_SCENARIOS]
        .iter()
        .any(|folder| file.starts_with(folder))
    {
        let mut names = source
            .lines()
            .filter_map(|line| line.strip_prefix("scenario "));
        file.ends_with(".txt") && names.any(|found| found == name)
    } else if file
        .strip_prefix(DOCS)
        .is_some_and(|page| page.ends_with(".md"))
    {
        shows(&source, name)
    } else {
        file.ends_with(".rs") && has_test(&source, name)
    };
    ensure!(is_there, "it has no test of this name");
    Ok(())
}

/// Returns an error message for each table row that cites no test, and for each cited test that does not exist.
fn wrong(page: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for Row { what, tests, .. } in rows(page) {
        if tests.is_empty() {
            wrong.push(format!("{what}: no comment names its tests"));
        }
        let errors = tests
            .iter()
            .filter_map(|test| Some((test, find(test).err()?)));
        wrong.extend(errors.map(|(test, why)| format!("{what}: {test}: {why:#}")));
    }
    wrong
}

#[test]
fn each_documented_difference_from_zookeeper_cites_an_existing_test() {
    let page = fs::read_to_string(root().join(PAGE)).unwrap();
    assert!(rows(&page).len() > 70, "{} rows", rows(&page).len());
    let wrong = wrong(&page);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn each_documented_cve_cites_an_existing_test() {
    let page = fs::read_to_string(root().join("docs/security/cves.md")).unwrap();
    assert!(rows(&page).len() > 15, "{} rows", rows(&page).len());
    let wrong = wrong(&page);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn reference_to_a_nonexistent_test_is_reported() {
    const HERE: &str = "xtask/tests/docs/differences.rs";
    const CREATES: &str = "e2e/twin/creates.txt";
    let row = |tests: &str| format!("| what | here |\n|---|---|\n| `a` thing | so{tests} |\n");
    let named = |tests: &str| row(&format!(" <!-- {tests} -->"));
    for good in [
        format!("{HERE}::reference_to_a_nonexistent_test_is_reported"),
        format!(
            "{HERE}::each_documented_difference_from_zookeeper_cites_an_existing_test; {KNOWN_BUGS}::skip_trunc"
        ),
        format!("{CREATES}::a write that does not decode is refused"),
        "docs/reference/cli.md::quorate cli get /app".to_owned(),
    ] {
        assert_eq!(wrong(&named(&good)), Vec::<String>::new());
    }
    assert_eq!(wrong(&row("")), ["a thing: no comment names its tests"]);
    for (bad, why) in [
        ("the simulator".to_owned(), "write FILE::NAME"),
        (HERE.to_owned(), "write FILE::NAME"),
        ("xtask/tests/docs/no_such.rs::a".to_owned(), "no such file"),
        (
            format!("{HERE}::each_difference_has_its"),
            "no test of this name",
        ),
        // A function that is not a test does not count.
        (format!("{HERE}::has_test"), "no test of this name"),
        (format!("{KNOWN_BUGS}::skip"), "no test of this name"),
        (format!("{KNOWN_BUGS}::Bugs"), "no test of this name"),
        (format!("{CREATES}::a write"), "no test of this name"),
        (format!("{CREATES}::delete"), "no test of this name"),
        (
            "docs/reference/cli.md::quorate cli get".to_owned(),
            "no test of this name",
        ),
        (
            "docs/development.md::./run docs".to_owned(),
            "no test of this name",
        ),
    ] {
        let found = wrong(&named(&bad));
        assert!(
            found.len() == 1 && found[0].contains(why),
            "{bad}: {found:?}"
        );
        assert!(found[0].starts_with("a thing: "), "{found:?}");
    }
}

#[test]
fn test_lookup_skips_non_test_functions_and_ignored_or_commented_out_tests() {
    let source = "#[test]\n#[expect(\n    lint,\n    reason = \"x\"\n)]\nfn one() {}\n\
                  #[tokio::test]\nasync fn two() {}\nfn three() {}\n\
                  #[test]\n#[ignore]\nfn four() {}\n// #[test]\nfn five() {}\n";
    let found = ["one", "two", "three", "four", "five"].map(|name| has_test(source, name));
    assert_eq!(found, [true, true, false, false, false]);
}
