//! `quorate cli`: a command-line client with the commands and output of zkCli (`org.apache.zookeeper.ZooKeeperMain`).
//! With `--json`, the output is machine-readable.
//!
//! ```text
//! arguments --> shell --> options --> commands --> client --> servers
//!                 ^                      |            |
//!   interactive --+ (lines)              +--> output <+ (events)
//! ```
//! Not supported: Kerberos, and the Java system properties of Apache's client other than those for TLS and a login.

pub mod arguments;
pub mod columns;
pub mod commands;
pub mod complete;
pub mod failure;
pub mod help;
mod hints;
pub mod interactive;
pub mod line;
pub mod options;
pub mod output;
pub mod script;
pub mod security;
pub mod shell;
pub mod stat;
pub mod terminal;
pub mod time;
pub mod verbs;

use std::io::{self, IsTerminal};
use std::sync::Arc;

use arguments::{Arguments, HELP, SERVER_VARIABLE};
use output::{Events, Output};
use security::Security;
use shell::{Next, Shell};

/// Exit code for invalid arguments, or for a failure to start or connect.
const FAILED: u8 = 1;

/// Runs the client with the arguments that follow `quorate cli`, and returns the exit code.
#[must_use]
pub fn run(words: Vec<String>) -> u8 {
    let arguments = match Arguments::parse(words, std::env::var(SERVER_VARIABLE).ok()) {
        Ok(arguments) if arguments.help => {
            println!("{HELP}");
            return 0;
        }
        Ok(arguments)
            if arguments.command.first().is_some_and(|name| name == "help") && !arguments.json =>
        {
            let mut out = Output::new(false, Events::new(output::stdout_printer(), false, false));
            let outcome = shell::print_help(&mut out, arguments.command.get(1).map(String::as_str));
            out.finish("help", &outcome);
            return outcome.map_or(FAILED, |()| 0);
        }
        Ok(arguments) => arguments,
        Err(e) => {
            eprintln!("{e}");
            return FAILED;
        }
    };
    // A worker thread keeps the session alive while the main thread blocks on input.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => Arc::new(runtime),
        Err(e) => {
            eprintln!("cannot start: {e}");
            return FAILED;
        }
    };
    let one_shot = !arguments.command.is_empty();
    // Hide watch and connection events when running a single command, so that scripts see only its result.
    let events = Events::new(output::stdout_printer(), arguments.json, !one_shot);
    let started = Security::choose(&arguments).and_then(|security| {
        Shell::start(runtime, events.clone(), &arguments, security).map_err(|e| e.to_string())
    });
    let mut shell = match started {
        Ok(shell) => shell,
        Err(e) => {
            eprintln!("{e}");
            return FAILED;
        }
    };
    if arguments.wait && !shell.wait_connected() {
        eprintln!(
            "{}: no connection within {} ms",
            arguments.server,
            arguments.timeout.as_millis()
        );
        return FAILED;
    }
    let mut input_failed = false;
    if one_shot {
        shell.run(&arguments.command);
    } else if io::stdin().is_terminal() && io::stdout().is_terminal() && !arguments.json {
        interactive::run(&mut shell, &events);
    } else if let Err(e) = run_lines(&mut shell) {
        eprintln!("standard input: {e}");
        input_failed = true;
    }
    let code = shell.exit_code().max(input_failed.into());
    events.set_enabled(false);
    shell.close();
    code
}

/// Runs each line of standard input as a command, without prompts.
fn run_lines(shell: &mut Shell) -> io::Result<()> {
    for (number, line) in (1..).zip(script::lines(io::stdin().lock())) {
        let line = line.map_err(|error| io::Error::other(format!("line {number}: {error}")))?;
        if shell.run_line(&line) != Next::Continue {
            break;
        }
    }
    Ok(())
}
