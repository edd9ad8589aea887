//! The `quorate-e2e` command: runs the end-to-end tests, starts and stops clusters, builds and loads images, and
//! partitions the network between nodes.

mod provisioner;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use quorate_kube::checks::{self, CheckSelection};
use quorate_kube::{demo, monitoring};
use quorate_lab::faults::garbage;
use quorate_lab::{
    certificates, differential, disk_faults, gray, histories, kill_loop, limits, lost_data,
    migrate, mixed, overload, reconfig, runbooks, screenshots, slow_links, soak, suites, transfers,
    twin,
};
use quorate_testkit::cluster::{self, Layout, network};
use quorate_testkit::image::{self, Image};
use quorate_testkit::peers::programs;
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::Tools;

/// The default cluster name.
const CLUSTER: &str = "quorate";

/// End-to-end tests of Quorate, with a Kubernetes cluster on this machine.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    job: Job,
}

#[derive(Subcommand)]
enum Job {
    /// Install the tools that a cluster needs.
    Deps,
    /// Start and stop clusters.
    Cluster {
        /// Name of the cluster.
        #[arg(long, global = true, default_value = CLUSTER)]
        name: String,
        #[command(subcommand)]
        job: ClusterJob,
    },
    /// Build and load container images.
    #[command(subcommand)]
    Image(ImageJob),
    /// Run kazoo, Apache's Java client and the crate zookeeper-client against running servers.
    Clients {
        /// Connect string: comma-separated host:port pairs.
        #[arg(long)]
        connect: String,
    },
    /// Repeatedly kill servers under a write load, and check for lost writes.
    Killloop(kill_loop::Plan),
    /// Send malformed frames to the client, quorum and election ports of three servers.
    Garbage(garbage::Plan),
    /// Render the alerts and dashboards of the chart.
    #[command(subcommand)]
    Monitoring(monitoring::Job),
    /// Run the test suites of ZooKeeper clients and Kafka with Apache's servers and with Quorate.
    Suites(suites::Plan),
    /// Send the same requests to Apache's server and to Quorate, and compare every byte of the answers.
    Twin(twin::job::Arguments),
    /// Migrate an ensemble from Apache to Quorate and back, one server at a time, under load.
    Migrate(migrate::Arguments),
    /// Inject faults into mixed ensembles of Apache and Quorate, and check for lost writes.
    Mixed(mixed::Arguments),
    /// Damage each file of a server, and simulate disk faults.
    DiskFaults(disk_faults::Arguments),
    /// Damage one data directory while another server lags, and compare the lost writes of Apache and Quorate.
    LostData(lost_data::Plan),
    /// Follow the procedures of ZooKeeper's administrators on Apache and Quorate, and compare the results.
    Runbooks(runbooks::Plan),
    /// Check the answers of ensembles under faults for linearizability.
    Histories(histories::Arguments),
    /// Test all kinds of reconfigurations, with and without the loss of the leader.
    ReconfigMatrix(reconfig::Arguments),
    /// Test leadership transfers and killed leaders while clients write and watch.
    Transfers(transfers::Plan),
    /// Test all memory limits of servers with little memory at once.
    Limits(limits::Plan),
    /// Run every request type at its worst size and count on small servers, while other clients write.
    Overload(overload::Plan),
    /// Run Apache and Quorate through the same generated faults, and fail if Quorate is repeatably less available.
    Differential(differential::Plan),
    /// Give the leader a hung disk, a slow disk, or one-way loss on a port, while clients write.
    Gray(gray::Plan),
    /// Run Curator and kazoo over slow links with outages, and compare the sessions that Apache and Quorate keep.
    SlowLinks(slow_links::Plan),
    /// Run three servers for hours with clients, backups and restarts, and fail if their resource use or latency grows.
    Soak(soak::Plan),
    /// Compare which keys and certificates Apache and Quorate accept, from clients and from other servers.
    Certificates(certificates::Plan),
    /// Take the screenshots for docs/images.
    Pictures(screenshots::Arguments),
    /// Run the demo: a cluster, the operator, an ensemble, a write and a read.
    Demo {
        /// Name of the cluster.
        #[arg(long, global = true, default_value = CLUSTER)]
        name: String,
        #[command(subcommand)]
        job: DemoJob,
    },
    /// Run the end-to-end checks on a cluster.
    KubeTest {
        /// Name of the cluster.
        #[arg(long, default_value = CLUSTER)]
        name: String,
        #[command(flatten)]
        choice: CheckSelection,
        /// List the selected checks, and run none.
        #[arg(long)]
        list: bool,
        /// Run the long checks on this many new clusters at once.
        #[arg(long, requires = "long", value_parser = clap::value_parser!(u8).range(1..=9))]
        clusters: Option<u8>,
        /// Internal: this process already runs in the network of the cluster.
        #[arg(long, hide = true)]
        checks_only: bool,
    },
}

#[derive(Subcommand)]
enum ClusterJob {
    /// Start the cluster if it does not run, with the version of Kubernetes in `QUORATE_KUBERNETES` (1.34 by
    /// default), and print the path of its kubeconfig.
    Up,
    /// Stop and remove the cluster.
    Down,
    /// Check that nothing is left of a stopped cluster.
    CheckClean,
    /// Run a command in the network namespace of a node.
    ExecNode {
        /// Number of the node, from 1.
        number: u8,
        /// The command.
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Internal: the cluster's volume provisioner.
    #[command(hide = true)]
    ProvisionVolumes {
        #[arg(long)]
        kubeconfig: PathBuf,
        #[arg(long)]
        directory: PathBuf,
    },
    /// Disconnect a node from the network.
    Isolate {
        /// Number of the node, from 1.
        number: u8,
    },
    /// Connect a node to the network again.
    Rejoin {
        /// Number of the node, from 1.
        number: u8,
    },
}

#[derive(Subcommand)]
enum DemoJob {
    /// Start the demo.
    Up,
    /// Remove the demo.
    Down,
}

#[derive(Subcommand)]
enum ImageJob {
    /// Write an image archive with one static binary on an empty base.
    Build {
        /// The binary, which is copied to the root directory of the image.
        #[arg(long)]
        binary: PathBuf,
        /// The image's name and tag.
        #[arg(long = "name", value_name = "NAME:TAG")]
        reference: String,
        /// One word of the image's command; repeat the option for more. Defaults to the binary.
        #[arg(long, allow_hyphen_values = true)]
        entrypoint: Vec<String>,
        /// The archive to write.
        #[arg(long)]
        out: PathBuf,
    },
    /// Import an image archive on every node.
    Load {
        /// The image archive to import.
        archive: PathBuf,
        /// Name of the cluster.
        #[arg(long, default_value = CLUSTER)]
        cluster: String,
    },
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<ExitCode> {
    let progress = Progress::default();
    match arguments.job {
        Job::Deps => {
            Tools::ensure(&progress)?;
            progress.say("all tools are there");
        }
        Job::Cluster { name, job } => return run_cluster(&progress, &Layout::new(&name)?, job),
        Job::Demo { name, job } => run_demo(&progress, Layout::new(&name)?, &job)?,
        Job::KubeTest {
            name,
            choice,
            list,
            clusters,
            checks_only,
        } => {
            let layout = Layout::new(&name)?;
            choice.validate()?;
            return if list {
                choice.list();
                Ok(ExitCode::SUCCESS)
            } else if checks_only {
                checks::run_checks(&progress, &layout, &choice)
            } else if let Some(clusters) = clusters {
                checks::run_on_clusters(&progress, &layout, &choice, clusters)
            } else {
                checks::run(&progress, layout, &choice)
            };
        }
        Job::Image(job) => run_image(&progress, job)?,
        Job::Clients { connect } => run_clients(&connect)?,
        Job::Killloop(plan) => kill_loop::run(&progress, plan)?,
        Job::Garbage(plan) => garbage::run(&progress, plan)?,
        Job::Monitoring(job) => monitoring::run(&progress, &job)?,
        Job::Suites(plan) => suites::run(&progress, &plan)?,
        Job::Migrate(job) => migrate::run(&progress, &job)?,
        Job::Mixed(job) => mixed::run(&progress, &job)?,
        Job::DiskFaults(job) => disk_faults::run(&progress, &job)?,
        Job::LostData(plan) => lost_data::run(&progress, &plan)?,
        Job::Runbooks(plan) => runbooks::run(&plan)?,
        Job::Histories(job) => {
            histories::run(&progress, &job)?;
        }
        Job::ReconfigMatrix(job) => reconfig::run(&progress, &job)?,
        Job::Pictures(job) => screenshots::run(&progress, &job)?,
        Job::Limits(plan) => limits::run(&progress, &plan)?,
        Job::Overload(plan) => overload::run(&progress, &plan)?,
        Job::Differential(plan) => differential::run(&progress, &plan)?,
        Job::Gray(plan) => gray::run(&progress, &plan)?,
        Job::SlowLinks(plan) => slow_links::run(&progress, &plan)?,
        Job::Soak(plan) => soak::run(&progress, &plan)?,
        Job::Certificates(plan) => certificates::run(&progress, &plan)?,
        Job::Transfers(plan) => transfers::run(&progress, &plan)?,
        Job::Twin(job) => twin::job::run(&progress, &job)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn run_clients(connect: &str) -> Result<()> {
    let own = std::env::current_exe()?;
    let directory = own.parent().context("a program without a directory")?;
    for outcome in programs::run_all(directory, connect)? {
        println!("{}", outcome.report);
    }
    Ok(())
}

fn run_image(progress: &Progress, job: ImageJob) -> Result<()> {
    match job {
        ImageJob::Build {
            binary,
            reference,
            entrypoint,
            out,
        } => {
            let image = Image {
                binary,
                reference,
                entrypoint,
            };
            println!("sha256:{}", image::write(&image, &out)?);
        }
        ImageJob::Load { archive, cluster } => {
            cluster::load_image(progress, &Layout::new(&cluster)?, &archive)?;
        }
    }
    Ok(())
}

fn run_demo(progress: &Progress, layout: Layout, job: &DemoJob) -> Result<()> {
    match job {
        DemoJob::Up => demo::up(progress, layout),
        DemoJob::Down => demo::down(progress, &layout),
    }
}

fn run_cluster(progress: &Progress, layout: &Layout, job: ClusterJob) -> Result<ExitCode> {
    match job {
        ClusterJob::Up => println!("{}", cluster::ensure(progress, layout)?.display()),
        ClusterJob::Down => cluster::down(progress, layout)?,
        ClusterJob::CheckClean => cluster::check_clean(layout)?,
        ClusterJob::ExecNode { number, command } => {
            let (program, words) = command.split_first().context("no command")?;
            let status = network::command_inside(&layout.node(number)?, program)
                .args(words)
                .status()
                .with_context(|| format!("cannot run {program}"))?;
            let code = status
                .code()
                .and_then(|code| u8::try_from(code).ok())
                .unwrap_or(1);
            return Ok(ExitCode::from(code));
        }
        ClusterJob::ProvisionVolumes {
            kubeconfig,
            directory,
        } => provisioner::run(&kubeconfig, &directory)?,
        ClusterJob::Isolate { number } => network::isolate(&layout.node(number)?)?,
        ClusterJob::Rejoin { number } => network::rejoin(&layout.node(number)?)?,
    }
    Ok(ExitCode::SUCCESS)
}
