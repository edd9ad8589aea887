//! Runs the examples in `docs/` against a real server and checks their output.
//!
//! A page that has a fenced `console` block is run from top to bottom:
//!
//! - A line that starts with `$ ` is a command for `sh`, and lines that start with `> ` continue it (for example, a
//!   here-document). The command must exit with 0, so an example of a failure ends in `; echo $?` or similar.
//! - The lines up to the next command are the expected stdout and stderr, combined. A line of `...` matches any lines,
//!   and `...` within a line matches any text.
//! - A block of any language with `file=NAME` in its info string is written to that file.
//! - `<!-- server: KEY=VALUE -->` adds a line to the configuration of the page's server.
//!
//! Each page gets its own empty directory and its own server. The usual ports in the text, such as 2181 and 8080, are
//! mapped to free ports in commands, files and output. `quorate cli` and `quorate status` find the server without
//! arguments.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::process::{Server, free_ports, wait_for, write_config};

/// The port numbers in the docs that are mapped to free ports while a page runs.
const PORTS: [&str; 4] = ["2181", "8080", "2281", "8443"];

/// An executable part of a documentation page.
#[derive(Debug, PartialEq)]
enum Step {
    /// Writes a file.
    File { name: String, text: String },
    /// Runs a command and compares its output.
    Run {
        line: usize,
        command: String,
        output: String,
    },
}

/// Parses a Markdown page into its steps and the extra `zoo.cfg` lines for its server.
fn parse(page: &str) -> (Vec<Step>, String) {
    let (mut steps, mut config) = (Vec::new(), String::new());
    let mut lines = (1..).zip(page.lines());
    while let Some((_, line)) = lines.next() {
        if let Some(key) = line.strip_prefix("<!-- server: ") {
            let key = key.strip_suffix(" -->").expect("a comment of one line");
            writeln!(config, "{key}").unwrap();
        }
        let Some(language) = line.strip_prefix("```") else {
            continue;
        };
        let block: Vec<(usize, &str)> = lines.by_ref().take_while(|l| l.1 != "```").collect();
        if let Some(name) = language.split_once("file=").map(|(_, name)| name.trim()) {
            let text: String = block.iter().map(|l| format!("{}\n", l.1)).collect();
            steps.push(Step::File {
                name: name.to_owned(),
                text,
            });
        } else if language.trim() == "console" {
            commands(&block, &mut steps);
        }
    }
    (steps, config)
}

/// Parses a `console` block into commands and their expected output.
fn commands(block: &[(usize, &str)], steps: &mut Vec<Step>) {
    let mut in_output = false;
    for (number, line) in block {
        if let Some(command) = line.strip_prefix("$ ") {
            in_output = false;
            steps.push(Step::Run {
                line: *number,
                command: command.to_owned(),
                output: String::new(),
            });
            continue;
        }
        let Some(Step::Run {
            command, output, ..
        }) = steps.last_mut()
        else {
            panic!("line {number}: output without a command before it");
        };
        match line.strip_prefix("> ").or((*line == ">").then_some("")) {
            Some(more) if !in_output => write!(command, "\n{more}").unwrap(),
            _ => {
                in_output = true;
                writeln!(output, "{line}").unwrap();
            }
        }
    }
}

/// Whether the actual output matches the documented output, in which `...` is a wildcard.
fn matches(shown: &[&str], actual: &[&str]) -> bool {
    match shown.split_first() {
        None => actual.is_empty(),
        Some((&"...", rest)) => (0..=actual.len()).any(|n| matches(rest, &actual[n..])),
        Some((line, rest)) => actual
            .split_first()
            .is_some_and(|(first, behind)| line_matches(line, first) && matches(rest, behind)),
    }
}

fn line_matches(shown: &str, actual: &str) -> bool {
    let Some((head, rest)) = shown.split_once("...") else {
        return shown == actual;
    };
    actual.strip_prefix(head).is_some_and(|behind| {
        let starts = (0..=behind.len()).filter(|n| behind.is_char_boundary(*n));
        starts.into_iter().any(|n| line_matches(rest, &behind[n..]))
    })
}

/// Replaces each whole number of `from` by the one at its index in `to`. A free port may contain the digits of a
/// documented one, so a replacement is never scanned again.
fn replace_numbers(text: &str, from: &[&str], to: &[&str]) -> String {
    let is_separator = |c: char| !c.is_ascii_digit();
    let pieces = text.split_inclusive(is_separator).flat_map(|piece| {
        let (number, separator) = piece.split_at(piece.find(is_separator).unwrap_or(piece.len()));
        let index = from.iter().position(|port| *port == number);
        [index.map_or(number, |index| to[index]), separator]
    });
    pieces.collect()
}

/// The process groups that a page's commands started. They are killed on drop.
#[derive(Default)]
struct ProcessGroups(Vec<rustix::process::Pid>);

impl Drop for ProcessGroups {
    fn drop(&mut self) {
        for group in &self.0 {
            // Killing fails for the groups that have no process left, which most are.
            rustix::process::kill_process_group(*group, rustix::process::Signal::KILL).ok();
        }
    }
}

/// The working directory, ports and processes of a documentation page that is being run.
struct Page {
    dir: tempfile::TempDir,
    ports: [String; PORTS.len()],
    groups: ProcessGroups,
}

impl Page {
    fn with_real_ports(&self, text: &str) -> String {
        replace_numbers(text, &PORTS, &self.ports.each_ref().map(String::as_str))
    }

    fn with_shown_ports(&self, text: &str) -> String {
        replace_numbers(text, &self.ports.each_ref().map(String::as_str), &PORTS)
    }

    /// Runs a command until it exits. The output goes to a file, because a background process would keep a pipe open.
    fn run(&mut self, command: &str) -> (Option<i32>, String) {
        let log = self.dir.path().join(".output");
        let file = File::create(&log).unwrap();
        let bin = Path::new(env!("CARGO_BIN_EXE_quorate")).parent().unwrap();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut child = Command::new("sh")
            .arg("-c")
            .arg(self.with_real_ports(command))
            .current_dir(self.dir.path())
            .env("PATH", format!("{}:{path}", bin.display()))
            .env("QUORATE_SERVER", format!("127.0.0.1:{}", self.ports[0]))
            .env(
                "QUORATE_ADMIN",
                format!("http://127.0.0.1:{}", self.ports[1]),
            )
            .env("XDG_STATE_HOME", self.dir.path().join(".state"))
            .env("TZ", "UTC")
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .process_group(0)
            .spawn()
            .unwrap();
        self.groups.0.push(rustix::process::Pid::from_child(&child));
        let status = wait_for(command, || child.try_wait().unwrap());
        let output = String::from_utf8_lossy(&fs::read(&log).unwrap()).into_owned();
        (status.code(), self.with_shown_ports(&output))
    }
}

/// Runs the examples of a page, and returns a description of the first mismatch.
fn run(path: &Path) -> Option<String> {
    let (steps, config) = parse(&fs::read_to_string(path).unwrap());
    if !steps.iter().any(|step| matches!(step, Step::Run { .. })) {
        return None;
    }
    let ports = free_ports::<{ PORTS.len() }>();
    let mut page = Page {
        dir: tempfile::tempdir().unwrap(),
        ports: ports.map(|port| port.to_string()),
        groups: ProcessGroups::default(),
    };
    let config = page.with_real_ports(&config);
    let config = write_config(page.dir.path(), ports[0], ports[1], &config);
    let mut server = Server::start(&config);
    server.wait_serving();
    for step in steps {
        match step {
            Step::File { name, text } => {
                let file = page.dir.path().join(name);
                fs::write(file, page.with_real_ports(&text)).unwrap();
            }
            Step::Run {
                line,
                command,
                output,
            } => {
                let (code, actual) = page.run(&command);
                let shown_lines: Vec<&str> = output.lines().collect();
                let actual_lines: Vec<&str> = actual.lines().collect();
                if code != Some(0) || !matches(&shown_lines, &actual_lines) {
                    let at = path.display();
                    return Some(format!(
                        "{at}:{line}: $ {command}\nshown:\n{output}\ncame, exit code {code:?}:\n{actual}"
                    ));
                }
            }
        }
    }
    None
}

#[test]
fn console_examples_produce_documented_output() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let pages = quorate_testkit::docs::pages(&docs).unwrap();
    let pages: Vec<PathBuf> = pages.iter().map(|page| docs.join(page)).collect();
    let wrong: Vec<String> = pages.iter().filter_map(|page| run(page)).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n\n"));
}

#[test]
fn markdown_page_parses_into_config_file_and_command_steps() {
    let page = "<!-- server: a=b -->\n```properties file=x.cfg\nk=v\n```\n```sh\n$ not me\n```\n\
                ```console\n$ cat <<E\n> one\n> E\none\n> two\n$ true\n```\n";
    let (steps, config) = parse(page);
    assert_eq!(config, "a=b\n");
    let run = |line, command: &str, output: &str| Step::Run {
        line,
        command: command.into(),
        output: output.into(),
    };
    let file = Step::File {
        name: "x.cfg".into(),
        text: "k=v\n".into(),
    };
    assert_eq!(
        steps,
        [
            file,
            run(9, "cat <<E\none\nE", "one\n> two\n"),
            run(14, "true", "")
        ]
    );
}

#[test]
fn port_substitution_in_doc_examples_replaces_whole_numbers_only_once() {
    let free = ["18441", "18442", "18443", "18444"];
    assert_eq!(
        replace_numbers("port=2281 and :8443, not 22810", &PORTS, &free),
        "port=18443 and :18444, not 22810"
    );
}

#[test]
fn ellipsis_in_expected_output_matches_any_text() {
    let check = |shown: &str, actual: &str| {
        let (shown, actual): (Vec<_>, Vec<_>) = (shown.lines().collect(), actual.lines().collect());
        matches(&shown, &actual)
    };
    assert!(check("a\n...\nd", "a\nb\nc\nd"));
    assert!(check("...", ""));
    assert!(check("x = ...ms, y", "x = 12ms, y"));
    assert!(!check("a\n...", "b"));
    assert!(!check("a", "a\nb"));
    assert!(!check("x = ...ms", "x = 12s"));
}
