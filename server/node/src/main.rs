//! The `quorate` binary: parses the command line and calls into the library.

mod allocator;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use quorate_admin::token;
use quorate_drop_in::Container;
use quorate_observability::version;
use quorate_process::shutdown::exit_code;
use quorate_server::lifecycle::{check, dev, health, serve};
use quorate_settings::PodIdentity;
use quorate_subcommands::backup::{self, Backup, RestoreArguments};
use quorate_subcommands::confirm::{self, ConfirmArguments};
use quorate_subcommands::debian::{self, Debian};
use quorate_subcommands::drill::{self, DrillArguments};
use quorate_subcommands::ensemble_status;
use quorate_subcommands::inspect;
use quorate_subcommands::inspect::Inspect;
use quorate_subcommands::members::{self, Members};
use quorate_subcommands::page_link::{self, PageLinkArguments};
use quorate_subcommands::protect_sessions::{self, ProtectSessionsArguments};
use quorate_subcommands::status;
use quorate_subcommands::subtrees::{self, SubtreesArguments};
use quorate_subcommands::tenants::{self, TenantsArguments};
use quorate_subcommands::transfer::{self, TransferArguments};
use quorate_tracing_setup::{Levels, Log, LogFormat, Targets};
use rustix::fs::Mode;
use rustix::process::umask;

/// A coordination server that is compatible with Apache ZooKeeper.
#[derive(Debug, Parser)]
#[command(name = "quorate", version)]
struct Arguments {
    /// Format of the log on standard error; set `RUST_LOG` for its levels
    #[arg(
        long,
        env = "QUORATE_LOG_FORMAT",
        value_enum,
        default_value = "text",
        global = true
    )]
    log_format: Format,
    #[command(subcommand)]
    command: Command,
}

/// Format of the log.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Format {
    /// Initializes logging in this format, with `default` as the default levels.
    fn start(self, default: &Levels) -> Log {
        let format = match self {
            Self::Text => LogFormat::Text,
            Self::Json => LogFormat::Json,
        };
        Log::start(format, Targets::Hidden, default)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Try Quorate: run a server or an ensemble on this machine, without any configuration
    Dev {
        /// Number of servers, from 1 to 7
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=7))]
        servers: u16,
        /// Directory for configuration and data
        #[arg(long, default_value = "quorate-dev")]
        dir: PathBuf,
        /// Client port of the first server; the others use the next ports
        #[arg(long, default_value_t = 2181)]
        port: u16,
        /// Accept clients and admin requests from other hosts. The image sets this
        #[arg(long, env = "QUORATE_DEV_ALL_INTERFACES")]
        all_interfaces: bool,
    },
    /// Run a server in the foreground
    Serve(ServeArguments),
    /// Print the status of a running server as JSON
    Status {
        /// URL of the server's admin port
        #[arg(long, env = "QUORATE_ADMIN", default_value = "http://127.0.0.1:8080")]
        admin: String,
    },
    /// Show the leader, members, lag and problems of a running ensemble
    Ensemble {
        /// URL of the admin port of any member
        #[arg(long, env = "QUORATE_ADMIN", default_value = "http://127.0.0.1:8080")]
        admin: String,
    },
    /// Add or remove servers of a running ensemble; run it beside a member that stays
    #[command(subcommand)]
    Members(Members),
    /// Move the leadership to another voter; run it beside the leader
    Transfer(TransferArguments),
    /// Print the largest subtrees of a running server
    Subtrees(SubtreesArguments),
    /// Print the tenants' roots and logins as JSON, or revoke a login
    Tenants(TenantsArguments),
    /// Give new sessions passwords that no other client can compute, or stop that before Apache servers join
    ProtectSessions(ProtectSessionsArguments),
    /// Print a link that opens the admin page as an administrator
    PageLink(PageLinkArguments),
    /// Print the token that makes a caller of the admin port an administrator
    AdminToken {
        /// Data directory of the running server
        data_dir: PathBuf,
    },
    /// Let a server continue although acknowledged writes may be lost; its log says when this is needed
    AcceptLoss {
        /// Data directory of the server
        data_dir: PathBuf,
    },
    /// Let a server of a site continue although another site does not answer; its log says when this is needed
    ConfirmNoPromotion(ConfirmArguments),
    /// Read and change znodes with the commands of zkCli; see `quorate cli --help`
    #[command(disable_help_flag = true)]
    Cli {
        /// Options and command for the command line client
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, num_args = 0..)]
        words: Vec<String>,
    },
    /// Print and check logs, snapshots and data directories
    #[command(subcommand)]
    Inspect(Inspect),
    /// Keep a backup of a server's data in an object store or a directory
    #[command(subcommand)]
    Backup(Backup),
    /// Create a data directory from a backup
    Restore(RestoreArguments),
    /// Rehearse a recovery: start an isolated copy, check it, and print the recovery time and point
    Drill(DrillArguments),
    /// Complete the replacement of Debian's zookeeperd
    #[command(subcommand)]
    Debian(Debian),
    /// Commands for the health checks and scripts of the images
    #[command(subcommand)]
    Container(ContainerCommand),
    /// Print a script that completes these commands in a shell
    Completion {
        /// The shell that will run the script
        shell: clap_complete::Shell,
    },
}

#[derive(Debug, Args)]
struct ServeArguments {
    /// Path of zoo.cfg
    config: PathBuf,
    /// Name of the pod; the server id is its ordinal plus --id-base
    #[arg(long, env = "QUORATE_POD_NAME", requires = "id_base")]
    pod_name: Option<String>,
    /// Server id of the pod with ordinal 0
    #[arg(long, env = "QUORATE_ID_BASE")]
    id_base: Option<i64>,
    /// DNS name or address by which other servers reach this pod. A server that is not a member yet
    /// joins with it, and has no vote until a reconfiguration adds it. {id} stands for the server id
    #[arg(long, env = "QUORATE_POD_HOST", requires = "pod_name")]
    pod_host: Option<String>,
    /// Run this server as an observer, which has no vote unless a reconfiguration gives it one
    #[arg(long, env = "QUORATE_OBSERVER", requires = "pod_host")]
    observer: bool,
    /// Start no server and change no file: print what carries over from ZooKeeper, what is ignored and what blocks
    #[arg(long)]
    check: bool,
    /// Exit when standard input closes, which ends a server of `quorate dev` with its parent
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

impl ServeArguments {
    fn pod(&self) -> Option<PodIdentity> {
        let pod = PodIdentity {
            name: self.pod_name.clone()?,
            id_base: self.id_base?,
            host: self.pod_host.clone(),
            observes: self.observer,
        };
        Some(pod.with_id_in_host())
    }
}

#[derive(Debug, Subcommand)]
enum ContainerCommand {
    /// Check that the servers of this container's command respond on their client ports, with or without a quorum
    Health,
    #[command(flatten)]
    DropIn(Container),
}

fn main() -> ExitCode {
    quorate_nss::use_builtin_modules();
    version::set_built_at(quorate_built::built_at!());
    let arguments = Arguments::parse();
    let format = arguments.log_format;
    // The files of `debian` belong to the system. Those of all other commands may contain znodes.
    if !matches!(arguments.command, Command::Debian(_)) {
        umask(umask(Mode::RWXO) | Mode::RWXO);
    }
    let code = match arguments.command {
        Command::Serve(what) if what.check => return check::run(&what.config, what.pod().as_ref()),
        Command::Serve(what) => run_server(format, &what),
        Command::Cli { words } => {
            // Log only warnings, so that log lines do not clutter the command's output.
            let _log = format.start(&Levels::warn());
            quorate_zkcli::run(words).into()
        }
        Command::Inspect(what) => {
            let _log = format.start(&Levels::warn());
            return inspect::run(&what);
        }
        Command::Backup(what) => {
            let _log = format.start(&Levels::info());
            backup::run(what)
        }
        Command::Restore(what) => {
            let _log = format.start(&Levels::warn());
            backup::restore(what)
        }
        Command::Container(ContainerCommand::Health) => report(check_health()),
        Command::Container(ContainerCommand::DropIn(what)) => {
            let _log = format.start(&Levels::info());
            report(quorate_drop_in::run(&what))
        }
        Command::AcceptLoss { data_dir } => {
            report(quorate_server::accept_loss::run(&data_dir).map(|effect| println!("{effect}")))
        }
        Command::ConfirmNoPromotion(what) => report(confirm::run(&what)),
        Command::Debian(what) => debian::run(&what),
        Command::Members(what) => report(members::run(&what)),
        Command::Transfer(what) => report(transfer::run(&what)),
        Command::Drill(what) => report(drill::run(&what)),
        Command::Status { admin } => report(status::print(&admin)),
        Command::Ensemble { admin } => report(ensemble_status::print(&admin)),
        Command::Completion { shell } => report(print_completion(shell)),
        Command::Subtrees(what) => report(subtrees::print(&what)),
        Command::Tenants(what) => report(tenants::run(&what)),
        Command::ProtectSessions(what) => report(protect_sessions::run(&what)),
        Command::PageLink(what) => report(page_link::print(&what)),
        Command::AdminToken { data_dir } => {
            report(token::read(&data_dir).map(|token| println!("{token}")))
        }
        Command::Dev {
            servers,
            dir,
            port,
            all_interfaces,
        } => report(dev::run(servers, &dir, port, all_interfaces)),
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Runs a server, and returns the exit code.
fn run_server(format: Format, arguments: &ServeArguments) -> i32 {
    let log = format.start(&Levels::info());
    allocator::adapt_to_limit();
    allocator::spawn_purge_thread();
    if arguments.exit_with_stdin
        && let Err(e) = dev::exit_with_stdin()
    {
        return report(Err(e));
    }
    match serve::run(&arguments.config, arguments.pod().as_ref(), &log) {
        Ok(()) => 0,
        Err(e) => {
            // The message stays last, because the operator quotes the last line.
            if let Some(reason) = e.exit_reason().filter(|_| arguments.pod_name.is_some()) {
                eprintln!("{}", reason.to_line());
            }
            eprintln!("{e}");
            if e.exit_code() == exit_code::INVALID_INVOCATION {
                eprintln!("Invalid config, exiting abnormally");
            }
            e.exit_code()
        }
    }
}

/// Follows the container's own command, because it may name any configuration, or run a tool instead of a server.
fn check_health() -> Result<(), health::HealthError> {
    let running = Arguments::try_parse_from(health::container_command()?);
    match running.map(|arguments| arguments.command) {
        Ok(Command::Serve(what)) => health::check_server(&what.config, what.pod().as_ref()),
        Ok(Command::Dev { servers, port, .. }) => health::check_dev(servers, port),
        _ => {
            println!("Nothing to check: the first process is not `quorate serve` or `quorate dev`");
            Ok(())
        }
    }
}

fn print_completion(shell: clap_complete::Shell) -> std::io::Result<()> {
    // The generator panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "quorate", &mut script);
    std::io::stdout().write_all(&script)
}

fn report<E: std::fmt::Display>(outcome: Result<(), E>) -> i32 {
    match outcome {
        Ok(()) => 0,
        Err(e) => {
            eprintln!("{e}");
            exit_code::UNEXPECTED
        }
    }
}
