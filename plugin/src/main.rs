//! Entry point of `kubectl-quorate`: parses the arguments and dispatches to the subcommand.

use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use clap::Parser;
use quorate_plugin::arguments::{Arguments, Command};
use quorate_plugin::cluster::Cluster;
use quorate_plugin::failure::Failure;
use quorate_plugin::{
    backup, blocked, bug_report, completion, drill, events, migrate, protect_sessions, proxy,
    rebalance, recover, restart, restore, site, status, subtrees, tenants, transfer, zk,
};

/// Exit code of a failed command.
const FAILED: u8 = 1;

fn main() -> ExitCode {
    quorate_nss::use_builtin_modules();
    let result = repair_environment().and_then(|()| {
        let answered = completion::answer_kubectl(std::env::args_os());
        answered.unwrap_or_else(|| run(&Arguments::parse()))
    });
    match result {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            anstream::eprintln!("{failure}");
            ExitCode::from(FAILED)
        }
    }
}

/// Executes this program again if `NO_PROXY` needs a repair. Safe Rust cannot change the environment in another way.
fn repair_environment() -> Result<(), Failure> {
    let repaired = proxy::repaired_variables(|name| std::env::var(name).ok());
    if repaired.is_empty() {
        return Ok(());
    }
    let failed = |error| Failure::System("cannot ignore the invalid entries of NO_PROXY", error);
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(std::env::current_exe().map_err(failed)?);
    command.arg0(arguments.next().unwrap_or_default());
    Err(failed(command.args(arguments).envs(repaired).exec()))
}

fn run(arguments: &Arguments) -> Result<u8, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::System("cannot start the runtime", error))?;
    // Not every command needs a kubeconfig.
    let cluster = || runtime.block_on(Cluster::connect(&arguments.connection));
    match &arguments.command {
        Command::Status(asked) => runtime.block_on(status::run(&cluster()?, asked)),
        Command::Tenants(asked) => runtime.block_on(tenants::run(&cluster()?, asked)),
        Command::ProtectSessions(asked) => {
            runtime.block_on(protect_sessions::run(&cluster()?, asked))
        }
        Command::Subtrees(asked) => runtime.block_on(subtrees::run(&cluster()?, asked)),
        Command::Transfer(asked) => runtime.block_on(transfer::run(&cluster()?, asked)),
        Command::Backup(asked) => runtime.block_on(backup::run(&cluster()?, asked)),
        Command::Restore(asked) => runtime.block_on(restore::run(&cluster()?, asked)),
        Command::Restart(asked) => runtime.block_on(restart::run(&cluster()?, asked)),
        Command::Rebalance(asked) => runtime.block_on(rebalance::run(&cluster()?, asked)),
        Command::Recover(asked) => runtime.block_on(recover::run(&cluster()?, asked)),
        Command::Drill(asked) => runtime.block_on(drill::run(&cluster()?, asked)),
        Command::ExportDiff(asked) => runtime.block_on(blocked::export_diff(&cluster()?, asked)),
        Command::AcceptLoss(asked) => runtime.block_on(blocked::accept_loss(&cluster()?, asked)),
        Command::Migrate(asked) => runtime.block_on(migrate::run(&cluster()?, asked)),
        Command::Site(asked) => runtime.block_on(site::run(&cluster()?, asked)),
        Command::Events(asked) => runtime.block_on(events::run(&cluster()?, asked)),
        Command::Report(asked) => runtime.block_on(bug_report::run(&cluster()?, asked)),
        Command::Completion { shell } => completion::print_script(*shell),
        // The interactive ZooKeeper shell blocks this thread to read input, while the runtime's workers port-forward
        // the shell's connections.
        Command::Zk(asked) => {
            let words = runtime.block_on(zk::prepare(&cluster()?, asked))?;
            Ok(quorate_zkcli::run(words))
        }
    }
}
