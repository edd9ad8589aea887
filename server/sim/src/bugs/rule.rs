//! Parses the rule files `server/sim/bugs/NAME.bug`, each of which describes one deliberate bug as source changes.
//!
//! ```text
//! # Commits on the leader's own acknowledgement.
//! invariant: durability --reconfigs false --drills false
//!
//! @@ core/src/zab/leader/broadcast.rs
//! - local.ensemble.is_quorum_of(|sid| self.acked_by(sid) >= head)
//! + self.acked_by(local.cfg.sid) >= head
//! ```
//!
//! - The name starts with `keeper_` if the bug shows only with ClickHouse Keeper's extensions.
//! - `#` lines describe the bug.
//! - `options: OPTIONS` limits the seeds to the kind of run in which a rare bug can show. Optional.
//! - `invariant: NAME OPTIONS` names the invariant that must fail first in a short run with these options. Optional.
//! - `test: PACKAGE NAME` names an integration test that must pass while the bug is on. Optional.
//! - `@@ FILE` starts a hunk with one change. As in a diff, `-` marks the code to replace, `+` the new code, and a
//!   space the context. A line may hold only a part of a source line.
//!
//! The context and the `-` lines must match the file exactly once, ignoring whitespace and comment lines. The `-` lines
//! must be one expression, or statements whose bindings are not used afterwards, because they become a branch of an
//! `if`. A hunk without `-` lines inserts statements.
//!
//! `@@ FILE always` inserts its `+` lines without a switch, for the fields and tests that a bug needs. Such code must
//! not change the server's behaviour.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

/// One deliberate bug.
#[derive(Debug, Default)]
pub(super) struct Rule {
    pub(super) name: String,
    /// Extra command-line options for the simulator runs that must detect the bug.
    pub(super) options: String,
    /// The invariant that must fail first in a short run with the bug, and the command-line options for that run.
    pub(super) invariant: Option<(String, String)>,
    /// The package and name of an integration test that must pass while the bug is on.
    pub(super) test: Option<(String, String)>,
    pub(super) hunks: Vec<Hunk>,
}

/// One change to one source file.
#[derive(Debug, Default)]
pub(super) struct Hunk {
    /// The file's path, relative to `server/`.
    pub(super) file: String,
    /// Whether the lines in `added` are always active, instead of only while the bug is switched on.
    pub(super) always: bool,
    pub(super) before: String,
    pub(super) removed: String,
    pub(super) added: String,
    pub(super) after: String,
}

impl Rule {
    /// Reads all rules below the directory `server`, ordered by name.
    pub(super) fn load_all(server: &Path) -> Result<Vec<Self>> {
        let dir = server.join("sim/bugs");
        let mut rules = Vec::new();
        for entry in fs::read_dir(&dir).with_context(|| format!("cannot list {}", dir.display()))? {
            let path = entry?.path();
            let load = || {
                let name = path
                    .file_name()
                    .and_then(|name| name.to_str()?.strip_suffix(".bug"));
                Self::parse(
                    name.context("name it NAME.bug")?,
                    &fs::read_to_string(&path)?,
                )
            };
            rules.push(load().with_context(|| format!("cannot read {}", path.display()))?);
        }
        rules.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(rules)
    }

    pub(super) fn parse(name: &str, text: &str) -> Result<Self> {
        let mut rule = Self {
            name: name.to_owned(),
            ..Self::default()
        };
        for line in text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            if let Some(header) = line.strip_prefix("@@ ") {
                let file = header.strip_suffix(" always");
                rule.hunks.push(Hunk {
                    file: file.unwrap_or(header).to_owned(),
                    always: file.is_some(),
                    ..Hunk::default()
                });
            } else if let Some(hunk) = rule.hunks.last_mut() {
                hunk.push_line(line)?;
            } else if let Some(options) = line.strip_prefix("options: ") {
                rule.options = options.to_owned();
            } else if let Some(value) = line.strip_prefix("invariant: ") {
                let (invariant, options) = value.split_at(value.find(" --").unwrap_or(value.len()));
                rule.invariant = Some((invariant.to_owned(), options.to_owned()));
            } else if let Some((package, test)) =
                line.strip_prefix("test: ").and_then(|v| v.split_once(' '))
            {
                rule.test = Some((package.to_owned(), test.to_owned()));
            } else {
                bail!("unexpected line: {line}");
            }
        }
        ensure!(
            rule.hunks.iter().any(|hunk| !hunk.always),
            "no hunk has a switch"
        );
        Ok(rule)
    }
}

impl Hunk {
    fn push_line(&mut self, line: &str) -> Result<()> {
        let (marker, code) = line.split_at_checked(1).unwrap_or_default();
        let part = match marker {
            " " if self.removed.is_empty() && self.added.is_empty() => &mut self.before,
            " " => &mut self.after,
            "-" if self.after.is_empty() && !self.always => &mut self.removed,
            "+" if self.after.is_empty() => &mut self.added,
            _ => bail!("unexpected line in a hunk: {line}"),
        };
        part.push_str(code);
        part.push('\n');
        Ok(())
    }
}
