//! The command line of the maintainers' tooling. The jobs of `./run` call it.

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use quorate_e2e::progress::Progress;
use xtask::docs::{self, DOCS};
use xtask::{release, sbom};

/// Builds releases, bills of materials and the book.
#[derive(Parser)]
enum Job {
    /// Build, push and sign everything that a release has.
    Release(release::Release),
    /// Write the images for this machine's architecture as archives, and optionally push them.
    Images(release::Images),
    /// Write the static plugin for this machine's architecture, with its checksum.
    Plugin {
        /// The directory to write to.
        #[arg(long)]
        out: PathBuf,
    },
    /// Write the bills of materials to deploy/sbom.
    Sbom,
    /// Build the book of docs/, and check its links.
    Book {
        /// Directory for the book: a new one, or that of an older book.
        #[arg(long)]
        out: PathBuf,
    },
}

fn main() -> Result<()> {
    let progress = Progress::default();
    match Job::parse() {
        Job::Release(release) => release.run(&progress),
        Job::Images(images) => images.run(&progress),
        Job::Plugin { out } => release::plugin(&progress, &out),
        Job::Sbom => sbom::write_all(),
        Job::Book { out } => {
            let built = docs::book::build(&docs::root().join(DOCS), &out)?;
            let (pages, links) = (built.pages, built.links);
            println!("{pages} pages in {}, {links} links checked", out.display());
            Ok(())
        }
    }
}
