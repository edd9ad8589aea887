//! `quorate members`: adds and removes servers by reconfigurations.
//!
//! Each step is derived from the servers' status (`steps.rs`), and applies only to the config version that was read. So an
//! interrupted command can be run again, and it succeeds only once the status shows the result.

mod steps;

use std::io;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_admin::client::Call;
use quorate_admin::commands::MembershipChange;
use quorate_zkcli::terminal::{self, Shape};
use serde_json::Value;

use self::steps::{Addition, Newcomer, Step, View};
use crate::ensemble_status;
use crate::local_admin::LocalAdmin;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The subcommands of `quorate members`.
#[derive(Debug, Subcommand)]
pub enum Members {
    /// List a server as an observer, wait until it has caught up, and give it a vote unless its line says observer
    Add {
        /// The server's line, such as 'server.4=zk4.example.com:2888:3888;2181'
        #[arg(value_parser = Newcomer::parse)]
        line: Newcomer,
        /// The member to ask.
        #[command(flatten)]
        options: Options,
    },
    /// Remove servers from the ensemble
    Remove {
        /// Ids of the servers
        #[arg(required = true, value_name = "ID")]
        ids: Vec<i64>,
        /// The member to ask.
        #[command(flatten)]
        options: Options,
    },
}

/// The options that both subcommands have.
#[derive(Debug, Args)]
pub struct Options {
    /// Time after which the command gives up; running it again continues the change
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u64,
    #[command(flatten)]
    server: LocalAdmin,
}

/// Changes the members, and prints the progress.
///
/// # Errors
/// Fails if the server is unreachable or refuses the change, or if the change is not complete in time.
pub fn run(command: &Members) -> io::Result<()> {
    let outcome = match command {
        Members::Add { line, options } => {
            let mut addition = Addition::new(line);
            converge(options, |view| addition.next(view))
        }
        Members::Remove { ids, options } => converge(options, |view| steps::removal(ids, view)),
    };
    outcome.map_err(|why| io::Error::other(terminal::escaped(&why, Shape::Line).into_owned()))
}

/// Takes the steps that `next` returns, until the change is complete.
fn converge(options: &Options, mut next: impl FnMut(&View) -> Step) -> Result<(), String> {
    let (began, mut shown) = (Instant::now(), String::new());
    let mut show = |text: &str| {
        if shown != text {
            println!("{}", terminal::escaped(text, Shape::Line));
            text.clone_into(&mut shown);
        }
    };
    let mut last: Option<(MembershipChange, Result<(), String>)> = None;
    loop {
        let statuses = ensemble_status::statuses(&options.server.admin);
        let (local, members) = statuses.map_err(|e| e.to_string())?;
        let pending = match next(&View::new(local, members)?) {
            Step::Done(result) => {
                show(&result);
                return Ok(());
            }
            Step::Refuse(why) => return Err(why),
            Step::Wait(what) => {
                show(&format!("Waiting until {what}"));
                what
            }
            Step::Change {
                change,
                description,
                is_retried,
            } => match &last {
                Some((sent, Ok(()))) if *sent == change => "the status shows the change".to_owned(),
                // A request that has failed may still have taken effect, so only a change that is due again ends the command.
                Some((sent, outcome))
                    if !is_retried
                        && (&sent.joining, &sent.leaving) == (&change.joining, &change.leaving) =>
                {
                    let why = "the leader has accepted the change, but lists other members; see `quorate status`";
                    return outcome.clone().and(Err(why.to_owned()));
                }
                Some(_) | None => {
                    show(&description);
                    let outcome = send(&options.server, &change);
                    let refusal = outcome.as_ref().err().map(|why| format!(" ({why})"));
                    last = Some((change, outcome));
                    format!("the change is made{}", refusal.unwrap_or_default())
                }
            },
        };
        if began.elapsed().as_secs() >= options.timeout {
            return Err(format!(
                "timed out after {} s waiting until {pending}; see `quorate ensemble` and the servers' logs, and run \
                 this command again to continue",
                options.timeout
            ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn send(server: &LocalAdmin, change: &MembershipChange) -> Result<(), String> {
    let reply = server.send(Call::reconfig(change));
    let reply = reply.map_err(|e| e.to_string())?;
    match reply.get("error").and_then(Value::as_str) {
        Some(why) => Err(why.to_owned()),
        None => Ok(()),
    }
}
