//! Parses the command blocks in the documentation, and the annotations that say how each is tested.
//!
//! Every `sh` block must be run, be parsed, or state why it is not tested. An HTML comment directly before the block
//! selects the treatment. A comment at the top of a page applies to all blocks of that page:
//!
//! - `<!-- commands: here -->`: run in a checkout.
//! - `<!-- commands: cluster -->`: run on a cluster with the operator, in a namespace with the ensemble `orders`. Use
//!   `cluster long` if the block takes more than a few seconds or changes the ensemble.
//! - `until "TEXT"` after either form: the last command does not exit, and is stopped once it has printed TEXT.
//! - `<!-- commands: production -->`: run by the check that follows the pages in `docs/production` from an empty cluster.
//! - `<!-- commands: docker -->`: run in a checkout on a real Docker engine, by `./run docker-test`.
//! - `<!-- commands: parsed -->`: the commands belong to this repository and have their own CI jobs. They are only
//!   validated against the existing recipes, subcommands and options.
//! - `<!-- commands: not run: WHY -->`: not tested, for the given reason.
//!
//! A `yaml` block needs no comment. It is tested if it has one of these:
//!
//! - `<!-- commands: cluster -->` or `cluster long`: applied to the ensemble `orders` as a merge patch.
//! - `<!-- commands: merged into FILE -->`: merged into that values file by the check of `docs/production`.
//!
//! `console` blocks include their output. The server's tests run them, with one server for each page in `docs/`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

use super::{DOCS, root};

/// Directory of the runbooks, whose commands all run on a cluster.
const RUNBOOKS: &str = "docs/runbooks";

/// Shell language tags that are rejected, because a block with one of them would escape testing.
const OTHER_SHELLS: [&str; 4] = ["bash", "shell", "zsh", "shell-session"];

/// A block of shell commands in a documentation page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// Path of the page, relative to the repository root.
    pub page: PathBuf,
    /// Line number of the first command, starting at 1.
    pub line: usize,
    /// The commands.
    pub text: String,
    /// The way in which the block is tested.
    pub treatment: Treatment,
}

/// The way in which a command block is tested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Treatment {
    /// The block is executed.
    Run {
        /// The environment in which the block runs.
        place: RunEnvironment,
        /// The block is stopped once it prints this text.
        until: Option<String>,
    },
    /// The block is YAML, which is merged into the Helm values file of this name.
    MergedInto(String),
    /// The block is executed on a Docker engine.
    Docker,
    /// The commands are only validated against the existing recipes, subcommands and options.
    Parsed,
    /// The block is not tested, for the given reason.
    NotRun(String),
}

/// The environment in which a command block runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunEnvironment {
    /// A checkout with no server or cluster running.
    Here,
    /// A cluster with the ensemble `orders`.
    Cluster,
    /// A cluster with the ensemble `orders`, for blocks that are slow or change the ensemble.
    ClusterLong,
    /// A cluster on which the preceding steps of the pages in `docs/production` have been followed.
    Production,
}

impl Block {
    /// Returns the block's location as `PAGE:LINE`, for error messages.
    pub fn at(&self) -> String {
        format!("{}:{}", self.page.display(), self.line)
    }
}

/// Returns the command blocks of the README and of all documentation pages, ordered by page and line.
///
/// # Errors
/// Fails if a page cannot be read, or a block lacks a valid `<!-- commands: .. -->` annotation.
pub fn all() -> Result<Vec<Block>> {
    let mut pages = vec![PathBuf::from("README.md")];
    pages.extend(
        super::pages(&root().join(DOCS))?
            .iter()
            .map(|page| Path::new(DOCS).join(page)),
    );
    let mut blocks = Vec::new();
    for page in pages {
        let text = std::fs::read_to_string(root().join(&page))
            .with_context(|| format!("cannot read {}", page.display()))?;
        blocks.extend(of_page(&page, &text)?);
    }
    Ok(blocks)
}

/// Parses the command blocks of one Markdown page.
///
/// # Errors
/// As [`all`].
pub fn of_page(page: &Path, text: &str) -> Result<Vec<Block>> {
    let whole_page = page.starts_with(RUNBOOKS).then(|| "cluster".to_owned());
    let mut reader = Reader {
        page,
        text,
        whole_page,
        next: None,
        open: None,
        is_patch: false,
        blocks: Vec::new(),
    };
    for (event, range) in Parser::new(text).into_offset_iter() {
        reader.read(&event, range.start)?;
    }
    Ok(reader.blocks)
}

/// Returns the contents of all `yaml` blocks of a Markdown page.
pub fn yaml_blocks(text: &str) -> Vec<String> {
    let (mut blocks, mut open) = (Vec::new(), None);
    for event in Parser::new(text) {
        if let Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) = &event {
            open = (info.as_ref() == "yaml").then(String::new);
        } else if let (Event::Text(words), Some(block)) = (&event, &mut open) {
            block.push_str(words);
        } else if let Event::End(TagEnd::CodeBlock) = event {
            blocks.extend(open.take());
        }
    }
    blocks
}

/// Returns a shell command that applies `yaml` to the ensemble `orders` as a merge patch.
fn patch_command(yaml: &str) -> String {
    format!("kubectl patch zke orders --type merge --patch-file /dev/stdin <<'END'\n{yaml}END\n")
}

/// The parser's state for one Markdown page.
struct Reader<'a> {
    page: &'a Path,
    text: &'a str,
    /// The `commands:` annotation at the top of the page, which is the default for all its blocks.
    whole_page: Option<String>,
    /// The `commands:` annotation for the next block.
    next: Option<String>,
    /// The block that is being read.
    open: Option<Block>,
    /// True if `open` is a `yaml` block that is applied to the ensemble.
    is_patch: bool,
    blocks: Vec<Block>,
}

impl Reader<'_> {
    fn read(&mut self, event: &Event<'_>, start: usize) -> Result<()> {
        if let Event::Html(html) = event {
            let words = comment(html);
            let place = if start == 0 {
                &mut self.whole_page
            } else {
                &mut self.next
            };
            *place = words.or(place.take());
        } else if let Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) = event {
            self.begin(info, start)?;
        } else if let (Event::Text(words), Some(block)) = (event, &mut self.open) {
            block.text.push_str(words);
        } else if let Event::End(TagEnd::CodeBlock) = event {
            if let Some(block) = self.open.as_mut().filter(|_| self.is_patch) {
                block.text = patch_command(&block.text);
            }
            self.blocks.extend(self.open.take());
        } else if let Event::Start(Tag::Paragraph | Tag::Heading { .. }) = event {
            let (page, next) = (self.page.display(), &self.next);
            ensure!(next.is_none(), "{page}: {next:?} is before no block");
        }
        Ok(())
    }

    /// Handles the start of a fenced code block. Only `sh` blocks and annotated `yaml` blocks are collected.
    fn begin(&mut self, info: &str, start: usize) -> Result<()> {
        let line = self.text.get(..start).unwrap_or_default().lines().count() + 2;
        let at = format!("{}:{line}", self.page.display());
        let is_yaml = info == "yaml" && self.next.is_some();
        if !is_yaml && !is_commands(self.page, info).with_context(|| at.clone())? {
            return Ok(());
        }
        let words = self.next.take().or_else(|| self.whole_page.clone());
        let words = words.with_context(|| {
            format!(
                "{at}: nothing says how this block is tried; testkit/src/docs/blocks.rs has the words"
            )
        })?;
        let treatment = treatment(&words).with_context(|| at.clone())?;
        let is_merged = matches!(treatment, Treatment::MergedInto(_));
        ensure!(is_yaml || !is_merged, "{at}: only yaml can be merged");
        self.is_patch = is_yaml && !is_merged;
        self.open = Some(Block {
            page: self.page.to_owned(),
            line,
            text: String::new(),
            treatment,
        });
        Ok(())
    }
}

/// Returns the text of a `<!-- commands: TEXT -->` annotation; `None` for any other HTML.
fn comment(html: &str) -> Option<String> {
    let words = html.trim().strip_prefix("<!-- commands: ")?;
    Some(words.strip_suffix("-->")?.trim().to_owned())
}

/// Whether a fenced block with the info string `info` is an `sh` block. Fails for a shell language that would escape testing.
fn is_commands(page: &Path, info: &str) -> Result<bool> {
    let language = info.split_whitespace().next().unwrap_or_default();
    if OTHER_SHELLS.contains(&language) {
        bail!("write sh instead of {language}");
    }
    let in_docs = page.starts_with(DOCS);
    ensure!(
        language != "console" || in_docs,
        "blocks in console are run on pages in {DOCS} only; write sh"
    );
    Ok(language == "sh")
}

fn treatment(words: &str) -> Result<Treatment> {
    if let Some(why) = words.strip_prefix("not run:") {
        ensure!(why.trim().len() > 10, "say why it is not run");
        return Ok(Treatment::NotRun(why.trim().to_owned()));
    }
    if let Some(file) = words.strip_prefix("merged into ") {
        return Ok(Treatment::MergedInto(file.to_owned()));
    }
    let (place, until) = match words.split_once(" until ") {
        Some((place, until)) => (place, Some(until.trim_matches('"').to_owned())),
        None => (words, None),
    };
    let place = match place {
        "here" => RunEnvironment::Here,
        "cluster" => RunEnvironment::Cluster,
        "cluster long" => RunEnvironment::ClusterLong,
        "production" => RunEnvironment::Production,
        "docker" if until.is_none() => return Ok(Treatment::Docker),
        "parsed" if until.is_none() => return Ok(Treatment::Parsed),
        _ => bail!(
            "{words:?}: use here, cluster, cluster long, production, merged into FILE, docker, parsed, or not run: WHY"
        ),
    };
    Ok(Treatment::Run { place, until })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(text: &str) -> Result<Vec<Block>> {
        of_page(Path::new("docs/a.md"), text)
    }

    #[test]
    fn html_comment_annotation_determines_whether_and_where_next_shell_block_runs() {
        let blocks = page(
            "# A\n\n<!-- commands: cluster long until \"it is\" -->\n```sh\na\nb\n```\n\n\
             <!-- commands: not run: it takes an hour -->\n```sh\nc\n```\n\n```yaml\nd: e\n```\n",
        );
        let run = Treatment::Run {
            place: RunEnvironment::ClusterLong,
            until: Some("it is".to_owned()),
        };
        let not = Treatment::NotRun("it takes an hour".to_owned());
        let found = blocks.unwrap().into_iter();
        let found: Vec<_> = found.map(|b| (b.line, b.text, b.treatment)).collect();
        let wanted = [(5, "a\nb\n".to_owned(), run), (11, "c\n".to_owned(), not)];
        assert_eq!(found, wanted);
    }

    #[test]
    fn top_comment_applies_to_whole_page_and_runbook_blocks_run_by_default() {
        let blocks = page("<!-- commands: parsed -->\n# A\n\n```sh\na\n```\n\n```sh\nb\n```\n");
        let parsed = blocks.unwrap().into_iter().map(|b| b.treatment);
        assert_eq!(
            parsed.collect::<Vec<_>>(),
            [Treatment::Parsed, Treatment::Parsed]
        );
        let runbook = of_page(Path::new("docs/runbooks/A.md"), "# A\n\n```sh\na\n```\n").unwrap();
        let run = Treatment::Run {
            place: RunEnvironment::Cluster,
            until: None,
        };
        assert_eq!(runbook[0].treatment, run);
    }

    #[test]
    fn annotated_yaml_block_is_a_patch_or_is_merged_into_a_file() {
        let text = "# A\n\n<!-- commands: cluster -->\n```yaml\na: b\n```\n\n\
                    <!-- commands: merged into v.yaml -->\n```yaml\nc: d\n```\n\n\
                    - e\n\n  ```yaml\n  f:\n    g: h\n  ```\n";
        let blocks = page(text).unwrap();
        let texts: Vec<_> = blocks.iter().map(|block| block.text.as_str()).collect();
        assert_eq!(texts, [&patch_command("a: b\n"), "c: d\n"]);
        assert_eq!(blocks[1].treatment, Treatment::MergedInto("v.yaml".into()));
        assert_eq!(yaml_blocks(text), ["a: b\n", "c: d\n", "f:\n  g: h\n"]);
    }

    #[test]
    fn unannotated_shell_block_or_invalid_commands_comment_is_rejected() {
        for (text, why) in [
            ("```sh\na\n```\n", "nothing says how"),
            ("```bash\na\n```\n", "write sh"),
            ("a\n\n<!-- commands: here -->\n\nb\n", "is before no block"),
            ("a\n\n<!-- commands: there -->\n```sh\na\n```\n", "use here"),
            (
                "a\n\n<!-- commands: not run: -->\n```sh\na\n```\n",
                "say why",
            ),
        ] {
            let error = format!("{:#}", page(text).expect_err(text));
            assert!(error.contains(why), "{text}: {error}");
        }
        let console = of_page(Path::new("README.md"), "```console\n$ a\n```\n");
        assert!(console.is_err());
    }
}
