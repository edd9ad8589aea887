//! The project's terms in the texts that users see.
//!
//! The table of terms is in `docs/development.md`. What its column "not" has as code is refused: phrases that can mean
//! nothing but the term of their row.

use std::fmt::{self, Display, Formatter};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use regex::Regex;

use super::{sources, tables};

/// The page with the table.
pub const PAGE: &str = "docs/development.md";

/// The heading above it.
const HEADING: &str = "\n## Terms\n";

/// Texts for users beside the strings of the programs.
const TEXTS: [&str; 10] = [
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "README.md",
    "SECURITY.md",
    "charts",
    "crds",
    "deploy/monitoring",
    "docs",
    "examples",
    "server/node/src/admin/page",
];

/// Endings of the files that have them.
const ENDINGS: [&str; 7] = ["html", "js", "json", "md", "tpl", "txt", "yaml"];

/// Between two words of a phrase: a line may end there, in a comment or in a string.
const GAP: &str = r"[\s\\#/*>]+";

/// A phrase that is refused.
#[derive(Debug)]
pub struct Phrase {
    text: String,
    term: String,
    pattern: Regex,
}

/// A refused phrase in a text.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    /// Counted from 1.
    pub line: usize,
    /// As the table has it.
    pub phrase: String,
    /// What to say.
    pub term: String,
}

impl Display for Finding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { line, phrase, term } = self;
        write!(f, "{line}: {phrase:?}: the term is {term:?}")
    }
}

/// The page before its table of terms, the table, and the page after it.
fn parts(page: &str) -> Result<(&str, &str, &str)> {
    let at = page.find(HEADING);
    let at = at.with_context(|| format!("{PAGE} has no section Terms"))?;
    let (before, rest) = page.split_at(at + HEADING.len());
    let (terms, after) = rest.split_at(rest.find("\n## ").unwrap_or(rest.len()));
    Ok((before, terms, after))
}

/// The phrases that a page refuses.
///
/// # Errors
/// When it has no table of terms.
pub fn phrases(page: &str) -> Result<Vec<Phrase>> {
    let (_, terms, _) = parts(page)?;
    let mut phrases = Vec::new();
    for row in tables::rows(terms) {
        let [term, not] = row.as_slice() else {
            continue;
        };
        for text in &not.code {
            // Words may have other endings: vouch, vouches, vouched.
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

/// What a text has of these phrases, in the order of its lines.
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

/// The same in the strings of a source in Rust.
///
/// # Errors
/// When it cannot be parsed.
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

/// Every refused phrase in the texts for users of a checkout, as `FILE:LINE: ..`.
///
/// # Errors
/// When a file cannot be read.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let page =
        fs::read_to_string(root.join(PAGE)).with_context(|| format!("cannot read {PAGE}"))?;
    let phrases = phrases(&page)?;
    let mut found = Vec::new();
    let mut tell = |file: &Path, findings: Vec<Finding>| {
        let file = file.strip_prefix(root).unwrap_or(file).display();
        found.extend(findings.iter().map(|finding| format!("{file}:{finding}")));
    };
    for place in TEXTS {
        for file in files(&root.join(place))? {
            let mut text = fs::read_to_string(&file)
                .with_context(|| format!("cannot read {}", file.display()))?;
            if file == root.join(PAGE) {
                let (before, terms, after) = parts(&page)?;
                text = format!(
                    "{before}{}{after}",
                    "\n".repeat(terms.matches('\n').count())
                );
            }
            tell(&file, find(&phrases, &text));
        }
    }
    for directory in crates(root)? {
        for (file, texts) in sources::of_crate(&directory)? {
            tell(&file, find_in_strings(&phrases, &texts));
        }
    }
    Ok(found)
}

/// The texts in a directory and those below it, or the one file of this name, in order.
fn files(place: &Path) -> Result<Vec<PathBuf>> {
    if !place.is_dir() {
        return Ok(vec![place.to_owned()]);
    }
    let mut found = Vec::new();
    for entry in entries(place)? {
        let ending = entry.extension().and_then(|ending| ending.to_str());
        if entry.is_dir() || ending.is_some_and(|ending| ENDINGS.contains(&ending)) {
            found.extend(files(&entry)?);
        }
    }
    Ok(found)
}

/// The directories of the crates: one or two levels below the root.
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
