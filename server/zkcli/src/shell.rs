//! Runs shell commands in sequence, and owns the session, the command history and the event output. Mirrors Apache's
//! `ZooKeeperMain`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::runtime::{Handle, Runtime};

use super::arguments::Arguments;
use super::commands::{self, Context};
use super::failure::Failure;
use super::output::{Events, Output};
use super::security::Security;
use super::verbs::{self, Verb};
use super::{help, hints, line, options};
use zk_client::{Client, ClientError, ConnectString, Login, Options, State, Tls};

/// Number of earlier commands that `history` prints, in addition to the `history` command itself.
const HISTORY_SHOWN: usize = 10;

/// Whether the shell continues or exits after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Read the next command.
    Continue,
    /// Exit the shell.
    Quit,
}

/// Runs `help`, which needs no session.
pub(crate) fn print_help(out: &mut Output, name: Option<&str>) -> Result<(), Failure> {
    let text = help::text(name)?;
    out.lines(&text);
    out.field("text", text);
    if name.is_none() {
        out.hint("`help COMMAND` describes a command, with an example.");
    }
    Ok(())
}

/// The state of the shell: connection settings, current session, command history and last exit code.
pub struct Shell {
    runtime: Arc<Runtime>,
    events: Events,
    server: String,
    timeout: Duration,
    read_only: bool,
    tls: Option<Tls>,
    login: Option<Login>,
    json: bool,
    client: Option<Arc<Client>>,
    history: Vec<String>,
    exit_code: u8,
}

impl Shell {
    /// Creates the shell and starts connecting in the background.
    ///
    /// # Errors
    /// Fails if the connect string is invalid.
    pub fn start(
        runtime: Arc<Runtime>,
        events: Events,
        arguments: &Arguments,
        Security { tls, login }: Security,
    ) -> Result<Self, ClientError> {
        let mut shell = Self {
            runtime,
            events,
            server: arguments.server.clone(),
            timeout: arguments.timeout,
            read_only: arguments.read_only,
            tls,
            login,
            json: arguments.json,
            client: None,
            history: Vec::new(),
            exit_code: 0,
        };
        shell.connect(&arguments.server)?;
        Ok(shell)
    }

    fn connect(&mut self, server: &str) -> Result<(), ClientError> {
        let options = Options {
            connect: ConnectString::parse(server)?,
            timeout: self.timeout,
            read_only: self.read_only,
            tls: self.tls.clone(),
        };
        self.close();
        server.clone_into(&mut self.server);
        let runtime = Arc::clone(&self.runtime);
        let _inside = runtime.enter();
        let (client, notices) = Client::start_with_login(options, self.login.clone());
        self.events.attach(notices);
        self.client = Some(Arc::new(client));
        Ok(())
    }

    /// Closes the current session, if there is one.
    pub fn close(&mut self) {
        let Some(client) = self.client.take() else {
            return;
        };
        // Limit the wait for the close: if the server does not respond, the session expires anyway.
        let limit = self.timeout.min(Duration::from_secs(5));
        let closed = async { tokio::time::timeout(limit, client.close()).await };
        if let Ok(Err(why)) = self.runtime.block_on(closed) {
            tracing::debug!("the session was not closed: {why}");
        }
        self.events.drain();
    }

    /// Blocks until the client is connected. Returns `false` if the session timeout elapses first.
    #[must_use]
    pub fn wait_connected(&self) -> bool {
        let client = self.client.as_ref();
        client.is_some_and(|client| self.runtime.block_on(client.wait_connected(self.timeout)))
    }

    /// Returns the current client, which tab completion uses to list znodes.
    #[must_use]
    pub fn client(&self) -> Option<Arc<Client>> {
        self.client.clone()
    }

    /// Returns the runtime on which tab completion runs its requests.
    #[must_use]
    pub fn runtime(&self) -> Handle {
        self.runtime.handle().clone()
    }

    /// Returns the current connect string.
    #[must_use]
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Returns the zkCli-style prompt, such as `[zk: localhost:2181(CONNECTED) 0] `.
    #[must_use]
    pub fn prompt(&self) -> String {
        let state = self.client.as_ref().map_or(State::Closed, |c| c.state());
        let number = self.history.len();
        format!("[zk: {}({}) {number}] ", self.server, state.name())
    }

    /// Returns the exit code of the last command, which becomes the exit code of the process.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        self.exit_code
    }

    /// Splits an input line into words, adds it to the history and runs it. Blank lines are ignored.
    pub fn run_line(&mut self, text: &str) -> Next {
        let words = line::split(text);
        if words.is_empty() {
            return Next::Continue;
        }
        self.history.push(text.to_owned());
        self.run(&words)
    }

    /// Runs one command, given as its name followed by its arguments, and records its exit code.
    pub fn run(&mut self, words: &[String]) -> Next {
        let name = words.first().map_or("", String::as_str);
        // zkCli has no `exit`, so the list of commands, which is zkCli's, omits it.
        if matches!(name, "quit" | "exit") {
            return Next::Quit;
        }
        let mut out = Output::new(self.json, self.events.clone());
        let outcome = match verbs::find(name) {
            Some(verb) => self.dispatch(verb, words, &mut out),
            None => {
                if !out.shows_hints() {
                    out.warn(verbs::listing());
                }
                out.hint(help::suggestion(name));
                Err(Failure::not_found(name))
            }
        };
        self.exit_code = outcome.as_ref().map_or_else(Failure::exit_code, |()| 0);
        out.finish(name, &outcome);
        Next::Continue
    }

    fn dispatch(
        &mut self,
        verb: &'static Verb,
        words: &[String],
        out: &mut Output,
    ) -> Result<(), Failure> {
        let behind = words.get(1..).unwrap_or_default();
        let parsed = options::parse(behind, verb.options, verb.group).map_err(Failure::new)?;
        if parsed.args.len() < verb.args_min || parsed.has("?") {
            out.hint(format!("`help {}` has an example.", verb.name));
            return Err(Failure::new(verb.usage()));
        }
        let first = parsed.arg(0);
        match verb.name {
            "help" => print_help(out, first),
            "version" => {
                let version = env!("CARGO_PKG_VERSION");
                out.line(format_args!("Quorate CLI version: {version}"));
                out.field("version", version);
                Ok(())
            }
            "history" => {
                self.show_history(out);
                Ok(())
            }
            "redo" => self.redo(first.unwrap_or_default()),
            "printwatches" => {
                if let Some(word) = first {
                    self.events.set_enabled(word == "on");
                } else {
                    let state = if self.events.is_enabled() {
                        "on"
                    } else {
                        "off"
                    };
                    out.line(format_args!("printwatches is {state}"));
                }
                out.field("printwatches", self.events.is_enabled());
                Ok(())
            }
            "connect" => {
                let server = first.map_or_else(|| self.server.clone(), str::to_owned);
                self.connect(&server)
                    .map_err(|e| Failure::from_client_error(&e, None))
            }
            "close" => {
                self.live_client()?;
                self.close();
                Ok(())
            }
            _ => {
                let client = self.live_client()?;
                let is_only_command = self.history.is_empty();
                let mut cx = Context {
                    client: &client,
                    out,
                    verb,
                    is_only_command,
                };
                let outcome = self
                    .runtime
                    .block_on(commands::run(&mut cx, parsed.clone()));
                if let Some(hint) = hints::after(verb.name, &parsed, &outcome, is_only_command) {
                    out.hint(hint);
                }
                outcome
            }
        }
    }

    fn live_client(&self) -> Result<Arc<Client>, Failure> {
        let client = self.client.clone().filter(|c| c.state().is_alive());
        client.ok_or_else(|| Failure::new("Not connected"))
    }

    fn show_history(&self, out: &mut Output) {
        let from = self.history.len().saturating_sub(HISTORY_SHOWN + 1);
        let mut lines = Vec::new();
        for (number, typed) in self.history.iter().enumerate().skip(from) {
            out.line(format_args!("{number} - {typed}"));
            lines.push(Value::from(typed.as_str()));
        }
        out.field("first", from);
        out.field("lines", lines);
    }

    fn redo(&mut self, number: &str) -> Result<(), Failure> {
        let last = self.history.len().saturating_sub(1);
        let number = number.parse().ok().filter(|n: &usize| *n < last);
        let typed = number.and_then(|n| self.history.get(n)).cloned();
        let typed = typed.ok_or_else(|| Failure::new("Command index out of range"))?;
        let words = line::split(&typed);
        if words.first().is_some_and(|name| name == "redo") {
            return Err(Failure::new("No redoing redos"));
        }
        if let Some(entry) = self.history.last_mut() {
            entry.clone_from(&typed);
        }
        self.run(&words);
        if self.exit_code == 0 {
            Ok(())
        } else {
            Err(Failure::already_reported())
        }
    }
}
