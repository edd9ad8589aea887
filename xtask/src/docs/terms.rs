//! Checks that user-facing texts use the project's terminology.
//!
//! The table of terms is in `xtask/terms.md`. Phrases formatted as code in its "not" column are banned. Only
//! unambiguous phrases, which can only mean the term in their row, are formatted that way.

use std::fmt::{self, Display, Formatter};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use regex::Regex;

use super::{sources, tables};

/// The page that contains the table of terms.
pub const PAGE: &str = "xtask/terms.md";

/// The heading of the section that contains the table of terms.
const HEADING: &str = "\n## Terms\n";

/// Files and directories with user-facing text, which are checked in addition to the strings in Rust sources.
const TEXTS: [&str; 13] = [
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "README.md",
    "SECURITY.md",
    "charts",
    "crds",
    "deploy/monitoring",
    "docs",
    "e2e/README.md",
    "operator/README.md",
    "server/README.md",
    "examples",
    "server/node/src/admin/page",
];

/// Extensions of the files that are checked for banned phrases.
const EXTENSIONS: [&str; 7] = ["html", "js", "json", "md", "tpl", "txt", "yaml"];

/// Regex for the gap between two words of a phrase. Also matches a line break with a comment marker or a string
/// continuation.
const GAP: &str = r"[\s\\#/*>]+";

/// A banned phrase, with the term to use instead.
#[derive(Debug)]
pub struct Phrase {
    text: String,
    term: String,
    pattern: Regex,
}

/// An occurrence of a banned phrase.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    /// The 1-based line number of the occurrence.
    pub line: usize,
    /// The banned phrase, as spelled in the table of terms.
    pub phrase: String,
    /// The term to use instead.
    pub term: String,
}

impl Display for Finding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { line, phrase, term } = self;
        write!(f, "{line}: {phrase:?}: the term is {term:?}")
    }
}

/// Returns the body of the page's Terms section.
fn terms_section(page: &str) -> Result<&str> {
    let (_, rest) = page
        .split_once(HEADING)
        .with_context(|| format!("{PAGE} has no section Terms"))?;
    Ok(rest.split_once("\n## ").map_or(rest, |(terms, _)| terms))
}

/// Parses the banned phrases from the table of terms in `page`.
///
/// # Errors
/// Fails if the page has no Terms section, or if the table bans nothing.
pub fn phrases(page: &str) -> Result<Vec<Phrase>> {
    let terms = terms_section(page)?;
    let mut phrases = Vec::new();
    for row in tables::rows(terms) {
        let [term, not] = row.as_slice() else {
            continue;
        };
        for text in &not.code {
            // Also match inflected forms of each word (-s, -ed, -ing).
            let words = text.split(' ').map(regex::escape);
            let words: Vec<String> = words.map(|w| w + "(?:s|es|d|ed|ing)?").collect();
            phrases.push(Phrase {
                pattern: Regex::new(&format!(r"(?i)\b{}\b", words.join(GAP)))?,
                text: text.clone(),
                term: term.text.clone(),
            });
        }
    }
    ensure!(!phrases.is_empty(), "the table of terms refuses nothing");
    Ok(phrases)
}

/// Finds all occurrences of the banned `phrases` in `text`, sorted by line.
pub fn find(phrases: &[Phrase], text: &str) -> Vec<Finding> {
    let mut found = Vec::new();
    for phrase in phrases {
        found.extend(phrase.pattern.find_iter(text).map(|place| {
            Finding {
                line: 1 + text
                    .bytes()
                    .take(place.start())
                    .filter(|b| *b == b'\n')
                    .count(),
                phrase: phrase.text.clone(),
                term: phrase.term.clone(),
            }
        }));
    }
    found.sort_by_key(|finding| finding.line);
    found
}

/// Finds banned phrases in the user-visible strings of Rust source code.
///
/// # Errors
/// Fails if `source` cannot be parsed.
pub fn find_in_source(phrases: &[Phrase], source: &str) -> Result<Vec<Finding>> {
    Ok(find_in_strings(phrases, &sources::texts(source)?))
}

fn find_in_strings(phrases: &[Phrase], texts: &[sources::Text]) -> Vec<Finding> {
    let mut found = Vec::new();
    for sources::Text { line, text } in texts {
        found.extend(find(phrases, text).into_iter().map(|finding| Finding {
            line: finding.line + line - 1,
            ..finding
        }));
    }
    found
}

/// Finds all banned phrases in the user-facing texts of the repository at `root`, formatted as `FILE:LINE: message`.
///
/// # Errors
/// Fails if a file cannot be read or parsed.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let page =
        fs::read_to_string(root.join(PAGE)).with_context(|| format!("cannot read {PAGE}"))?;
    let phrases = phrases(&page)?;
    let mut found = Vec::new();
    let mut report = |file: &Path, findings: Vec<Finding>| {
        let file = file.strip_prefix(root).unwrap_or(file).display();
        found.extend(findings.iter().map(|finding| format!("{file}:{finding}")));
    };
    for place in TEXTS {
        for file in files(&root.join(place))? {
            let text = fs::read_to_string(&file)
                .with_context(|| format!("cannot read {}", file.display()))?;
            report(&file, find(&phrases, &text));
        }
    }
    for directory in crates(root)? {
        for (file, texts) in sources::crate_texts(&directory)? {
            report(&file, find_in_strings(&phrases, &texts));
        }
    }
    Ok(found)
}

/// Lists the text files under a directory recursively, in sorted order. If `path` is a file, returns only that file.
fn files(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in entries(path)? {
        let ending = entry.extension().and_then(|ending| ending.to_str());
        if entry.is_dir() || ending.is_some_and(|ending| EXTENSIONS.contains(&ending)) {
            found.extend(files(&entry)?);
        }
    }
    Ok(found)
}

/// Returns the crate directories one or two levels below `root`.
fn crates(root: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in entries(root)?.into_iter().filter(|entry| entry.is_dir()) {
        found.extend(entries(&entry)?);
        found.push(entry);
    }
    found.retain(|directory| directory.join("Cargo.toml").is_file());
    Ok(found)
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries =
        fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))?;
    let mut entries = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    entries.sort();
    Ok(entries)
}
