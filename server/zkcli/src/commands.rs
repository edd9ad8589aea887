//! Implements the shell commands that need a session, with one submodule per group of commands.

mod acl;
mod config;
mod export;
mod export_file;
mod format;
mod import;
mod quota;
mod read;
mod subtree;
mod watch;
mod write;

pub use format::base64;

use super::failure::{AtPath, Failure};
use super::options::ParsedCommand;
use super::output::Output;
use super::verbs::Verb;
use zk_client::Client;

/// The client, output and command definition that a running command uses.
pub struct Context<'a> {
    /// The client of the current session.
    pub client: &'a Client,
    /// Destination of the command's output.
    pub out: &'a mut Output,
    /// Definition of the running command, used for dispatch and for its usage message.
    pub verb: &'static Verb,
    /// Whether the command came from the command line, so that nothing else uses standard input and output.
    pub is_only_command: bool,
}

impl Context<'_> {
    fn usage(&self) -> Failure {
        Failure::new(self.verb.usage())
    }

    fn check_streams_are_free(&self) -> Result<(), Failure> {
        let why =
            "standard input and output carry the commands and their results here; name a file";
        self.is_only_command
            .then_some(())
            .ok_or_else(|| Failure::new(why))
    }

    /// Returns the positional argument at index `at`, or the usage message as an error if it is missing.
    fn required_arg<'p>(&self, parsed: &'p ParsedCommand, at: usize) -> Result<&'p str, Failure> {
        parsed.arg(at).ok_or_else(|| self.usage())
    }

    /// Parses the value of `option` as a number. Returns `default` if the option was not given.
    fn number<T: std::str::FromStr>(
        &self,
        parsed: &ParsedCommand,
        option: &str,
        default: T,
    ) -> Result<T, Failure> {
        match parsed.value(option) {
            None => Ok(default),
            Some(text) => text
                .parse()
                .map_err(|_| Failure::new(format!("-{option} argument must be a number: {text}"))),
        }
    }
}

/// Runs a command that needs a session.
///
/// # Errors
/// Fails if the arguments are invalid or a request to the server fails.
pub async fn run(cx: &mut Context<'_>, parsed: ParsedCommand) -> Result<(), Failure> {
    match cx.verb.name {
        "addWatch" => watch::add_watch(cx, &parsed).await,
        "addauth" => acl::add_auth(cx, &parsed).await,
        "config" => config::config(cx, &parsed).await,
        "create" => write::create(cx, &parsed).await,
        "delete" => write::delete(cx, parsed).await,
        "deleteall" => write::delete_all(cx, &parsed).await,
        "delquota" => quota::delete(cx, &parsed).await,
        "export" => export::export(cx, &parsed).await,
        "get" => read::get(cx, parsed).await,
        "getAcl" => acl::get_acl(cx, &parsed).await,
        "getAllChildrenNumber" => read::all_children_number(cx, &parsed).await,
        "getEphemerals" => read::ephemerals(cx, &parsed).await,
        "import" => import::import(cx, &parsed).await,
        "listquota" => quota::list(cx, &parsed).await,
        "ls" => read::ls(cx, parsed).await,
        "reconfig" => config::reconfig(cx, &parsed).await,
        "removewatches" => watch::remove_watches(cx, &parsed).await,
        "set" => write::set(cx, parsed).await,
        "setAcl" => acl::set_acl(cx, &parsed).await,
        "setquota" => quota::set(cx, &parsed).await,
        "stat" => read::stat(cx, parsed).await,
        "sync" => sync(cx, &parsed).await,
        "watch" => watch::follow(cx, &parsed).await,
        "whoami" => acl::who_am_i(cx).await,
        _ => Err(cx.usage()),
    }
}

async fn sync(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    cx.client.sync(path).await.at(path)?;
    cx.out.line("Sync is OK");
    cx.out.field("path", path);
    Ok(())
}
