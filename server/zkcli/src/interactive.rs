//! The interactive shell: a rustyline editor with a prompt, tab completion and a persistent history.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustyline::Helper;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, ExternalPrinter as _};
use tokio::runtime::Handle;

use super::complete::{Candidates, candidates};
use super::output::{self, Events};
use super::shell::{Next, Shell};
use zk_client::Client;

/// Maximum number of lines in the history file.
const HISTORY_LEN: usize = 1000;

/// Timeout for listing a znode's children during tab completion.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(2);

/// The rustyline helper for tab completion. It completes znode paths through the current session.
struct ShellCompleter {
    runtime: Handle,
    client: Mutex<Option<Arc<Client>>>,
}

impl ShellCompleter {
    fn children(&self, parent: &str, prefix: &str) -> Vec<String> {
        let client = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(client) = client.as_ref().filter(|c| c.state().is_connected()) else {
            return Vec::new();
        };
        let ask = async {
            tokio::time::timeout(COMPLETION_TIMEOUT, client.children(parent, false)).await
        };
        let Ok(Ok((mut names, _))) = self.runtime.block_on(ask) else {
            return Vec::new();
        };
        names.retain(|name| name.starts_with(prefix));
        names.sort();
        let above = if parent == "/" { "" } else { parent };
        names.iter().map(|name| format!("{above}/{name}")).collect()
    }
}

impl Helper for ShellCompleter {}

impl Highlighter for ShellCompleter {}

impl Validator for ShellCompleter {}

impl Hinter for ShellCompleter {
    type Hint = String;
}

impl Completer for ShellCompleter {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, found) = candidates(line.get(..pos).unwrap_or(line));
        let words = match found {
            Candidates::Words(words) => words,
            Candidates::Children { parent, prefix } => self.children(&parent, &prefix),
        };
        let pair = |word: String| Pair {
            display: word.trim_end().to_owned(),
            replacement: word,
        };
        Ok((start, words.into_iter().map(pair).collect()))
    }
}

/// Returns `$XDG_STATE_HOME/quorate/cli_history` (by default under `~/.local/state`), and creates its directory.
fn history_file() -> Option<PathBuf> {
    let absolute = |name| {
        let path = PathBuf::from(std::env::var_os(name)?);
        path.is_absolute().then_some(path)
    };
    let state = absolute("XDG_STATE_HOME")
        .or_else(|| absolute("HOME").map(|home| home.join(".local/state")))?;
    let directory = state.join("quorate");
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("cli_history"))
}

/// Whether `line` may have a password, even if its command is mistyped in another letter case.
fn has_password(line: &str) -> bool {
    line.to_ascii_lowercase().contains("addauth")
}

/// Adds `line` to the history, unless it has a password.
fn remember(editor: &mut Editor<ShellCompleter, FileHistory>, line: &str) {
    if !has_password(line)
        && let Err(e) = editor.add_history_entry(line)
    {
        eprintln!("cannot add the line to the history: {e}");
    }
}

/// Reads lines from the terminal and runs them until `quit` or the end of the input.
pub fn run(shell: &mut Shell, events: &Events) {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .history_ignore_space(true);
    let config = config.max_history_size(HISTORY_LEN).map(|c| c.build());
    let editor = config.and_then(Editor::<ShellCompleter, FileHistory>::with_config);
    let mut editor = match editor {
        Ok(editor) => editor,
        Err(e) => {
            eprintln!("cannot use this terminal: {e}");
            return;
        }
    };
    editor.set_helper(Some(ShellCompleter {
        runtime: shell.runtime(),
        client: Mutex::new(shell.client()),
    }));
    let history = history_file();
    if let Some(file) = &history {
        // Ignore errors: the history file does not exist on the first run.
        editor.load_history(file).ok();
    }
    // An earlier release may have saved logins.
    let saved: Vec<String> = editor.history().iter().cloned().collect();
    if saved.iter().any(|line| has_password(line)) && editor.clear_history().is_ok() {
        for line in &saved {
            remember(&mut editor, line);
        }
    }
    if let Ok(mut printer) = editor.create_external_printer() {
        events.set_printer(Box::new(move |text| {
            printer.print(format!("{text}\n")).ok();
        }));
    }
    println!("Connecting to {}", shell.server());
    println!("Welcome to Quorate! `help` lists the commands, Tab completes, Ctrl-D leaves.");
    loop {
        if let Some(nodes) = editor.helper_mut() {
            *nodes.client.lock().unwrap_or_else(PoisonError::into_inner) = shell.client();
        }
        let read = editor.readline(&shell.prompt());
        match read.inspect(|line| remember(&mut editor, line)) {
            Ok(line) if shell.run_line(&line) == Next::Continue => {}
            Ok(_) | Err(ReadlineError::Eof) => break,
            // Ctrl-C discards the current line but keeps the shell running.
            Err(ReadlineError::Interrupted) => {}
            Err(e) => {
                eprintln!("{e}");
                break;
            }
        }
    }
    events.set_printer(output::stdout_printer());
    if let Some(file) = &history
        && let Err(e) = editor.save_history(file)
    {
        eprintln!("{}: {e}", file.display());
    }
}
