//! Reads the scenarios and their setups from `e2e/twin/`. `docs/internals/scenarios.md` has the syntax.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, UndefinedBehavior, context};
use quorate_testkit::docs::root;
use quorate_testkit::peers::Settings;
use quorate_testkit::tls_files;

use super::script::Line;
use super::text;

/// Directory of the scenario files, relative to the repository root.
pub const DIRECTORY: &str = "e2e/twin";

/// A server configuration, and the scenarios that run against it.
#[derive(Debug)]
pub struct Setup {
    /// The name by which scenarios refer to this setup.
    pub name: String,
    /// Number of servers.
    pub servers: usize,
    /// The configuration of the servers.
    pub settings: Settings,
    /// The sequence counter of the znode `/o`, with which the servers start.
    pub counter: i32,
    /// The scenarios of this setup, ordered by file and by position in the file.
    pub scenarios: Vec<Scenario>,
}

/// A named script.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The name, which describes the behavior under test.
    pub name: String,
    /// The steps of the script.
    pub lines: Vec<Line>,
}

/// The setups and scenarios parsed so far.
#[derive(Debug, Default)]
struct ParsedFiles {
    setups: Vec<Setup>,
    /// Each scenario, with the names of the setups that it runs on.
    scenarios: Vec<(String, Scenario)>,
}

/// Reads all server setups and their scenarios from the scenario files.
///
/// # Errors
/// Fails with the file and the line of a syntax error.
pub fn all() -> Result<Vec<Setup>> {
    let files = fs::read_dir(root().join(DIRECTORY))?.map(|entry| Ok(entry?.path()));
    let mut files = files.collect::<Result<Vec<PathBuf>>>()?;
    files.retain(|file| file.extension().is_some_and(|end| end == "txt"));
    files.sort();
    let mut found = ParsedFiles::default();
    for file in files {
        let read = fs::read_to_string(&file).map_err(Into::into);
        read.and_then(|source| found.add(&source))
            .with_context(|| file.display().to_string())?;
    }
    found.finish()
}

/// Expands the Jinja loops and variables in a scenario file.
fn expand(source: &str) -> Result<String> {
    let mut jinja = Environment::new();
    jinja.set_syntax(SyntaxConfig::builder().line_statement_prefix("%").build()?);
    jinja.set_undefined_behavior(UndefinedBehavior::Strict);
    let directory = root().join(DIRECTORY).display().to_string();
    let tls = root().join(tls_files::DIRECTORY).display().to_string();
    Ok(jinja.render_str(source, context!(directory => directory, tls => tls))?)
}

impl ParsedFiles {
    fn add(&mut self, source: &str) -> Result<()> {
        let text = expand(source.trim_start_matches('\u{feff}'))?;
        let is_content = |line: &&str| !line.is_empty() && !line.trim_start().starts_with('#');
        let lines: Vec<&str> = text.lines().map(str::trim_end).filter(is_content).collect();
        let is_head = |line: &str| line.starts_with("setup ") || line.starts_with("scenario ");
        let blocks = lines.chunk_by(|_, next| !is_head(next));
        for (head, body) in blocks.filter_map(<[_]>::split_first) {
            self.add_block(head, body)
                .with_context(|| (*head).to_owned())?;
        }
        Ok(())
    }

    fn add_block(&mut self, head: &str, body: &[&str]) -> Result<()> {
        if let Some(name) = head.strip_prefix("setup ") {
            let is_new = self.setups.iter().all(|setup| setup.name != name);
            ensure!(is_new, "there is another setup of this name");
            self.setups.push(setup(name, body)?);
            return Ok(());
        }
        let name = head.strip_prefix("scenario ");
        let name = name
            .context("it is in no setup and no scenario")?
            .to_owned();
        let on = body.split_first();
        let on = on.and_then(|(on, steps)| Some((on.strip_prefix("on ")?, steps)));
        let (on, steps) = on.context("its second line must be `on SETUP..`")?;
        let lines = text::parse(steps)?;
        ensure!(!lines.is_empty(), "it has no steps");
        self.scenarios
            .push((on.to_owned(), Scenario { name, lines }));
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<Setup>> {
        for (on, scenario) in &self.scenarios {
            for name in on.split_whitespace() {
                let setup = self.setups.iter_mut().find(|setup| setup.name == name);
                let setup = setup
                    .with_context(|| format!("{}: there is no setup {name}", scenario.name))?;
                setup.scenarios.push(scenario.clone());
            }
        }
        if let Some(unused) = self.setups.iter().find(|setup| setup.scenarios.is_empty()) {
            bail!("no scenario is on the setup {}", unused.name);
        }
        Ok(self.setups)
    }
}

fn setup(name: &str, body: &[&str]) -> Result<Setup> {
    let mut setup = Setup {
        name: name.to_owned(),
        servers: 1,
        settings: Settings {
            tick: Duration::from_secs(1),
            extra: Vec::new(),
            properties: Vec::new(),
            in_memory: true,
            place: None,
        },
        counter: 0,
        scenarios: Vec::new(),
    };
    for line in body {
        match line.split_once(' ') {
            Some(("servers", count)) => setup.servers = count.parse()?,
            Some(("config", line)) => setup.settings.extra.push(line.to_owned()),
            Some(("property", line)) => setup.settings.properties.push(line.to_owned()),
            Some(("counter", count)) => setup.counter = count.parse()?,
            _ => bail!("`{line}` is none of servers, config, property and counter"),
        }
    }
    let no_flush = "zookeeper.forceSync=no".to_owned();
    setup.settings.properties.push(no_flush);
    Ok(setup)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(source: &str) -> Result<Vec<Setup>> {
        let mut found = ParsedFiles::default();
        found.add(source)?;
        found.finish()
    }

    #[test]
    fn scenario_files_parse_into_more_than_100_scenarios() {
        let setups = all().unwrap();
        let scenarios: usize = setups.iter().map(|setup| setup.scenarios.len()).sum();
        assert!(scenarios > 100, "{scenarios}");
    }

    #[test]
    fn scenario_parser_expands_loops_and_skips_comments_with_lf_or_crlf() {
        let source = "\u{feff}setup a\nservers 3\n\nscenario s\non a\n% for n in range(2)\n# why\n\
                      {{n}}> connect\n% endfor\n";
        for source in [source.to_owned(), source.replace('\n', "\r\n")] {
            let setups = read(&source).unwrap();
            let lines = &setups[0].scenarios[0].lines;
            let steps: Vec<String> = lines.iter().map(|line| line.step.to_string()).collect();
            assert_eq!(steps, ["0> connect", "1> connect"]);
            assert_eq!(setups[0].servers, 3);
        }
    }

    #[test]
    fn incomplete_or_unused_setups_and_scenarios_are_rejected() {
        for (source, why) in [
            ("0> connect", "in no setup"),
            ("setup a", "no scenario is on"),
            ("setup a\nsetup a", "another setup"),
            ("setup a\nserver 3", "none of servers"),
            ("scenario s\n0> connect", "`on SETUP..`"),
            ("scenario s\non b\n0> connect", "no setup b"),
            ("setup a\nscenario s\non a", "no steps"),
            ("setup {{nothing}}", "undefined"),
        ] {
            let error = format!("{:#}", read(source).unwrap_err());
            assert!(error.contains(why), "{source}: {error}");
        }
    }
}
