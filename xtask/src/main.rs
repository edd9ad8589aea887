//! Entry point of the maintainer tooling, which the `./run` recipes call.

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use quorate_testkit::progress::Progress;
use xtask::docs::{self, DOCS};
use xtask::drop_in::{Base, FLAVORS};
use xtask::{full_tier, release, sbom};

/// Builds releases, SBOMs and the documentation book, and runs the full tier of tests.
#[derive(Parser)]
enum Job {
    /// Build, push and sign all release artifacts.
    Release(release::Release),
    /// Write the images for this machine's architecture as archives, and optionally push them.
    Images(release::Images),
    /// Write the root file system of each drop-in image, for the Dockerfile.
    DropInFiles {
        /// The static binary of the server.
        #[arg(long)]
        server: PathBuf,
        /// A file of apt that names the mirrors of Debian.
        #[arg(long)]
        apt_sources: PathBuf,
        /// The directory that gets one subdirectory for each image.
        #[arg(long)]
        out: PathBuf,
    },
    /// Build the static kubectl plugin for this machine's architecture, with its checksum.
    Plugin {
        /// The directory to write to.
        #[arg(long)]
        out: PathBuf,
    },
    /// Write the software bills of materials of the released binaries.
    Sbom {
        /// The directory to write to.
        #[arg(long)]
        out: PathBuf,
    },
    /// Run the stages of the full tier that have not passed on this commit.
    FullTier(full_tier::FullTier),
    /// Build the HTML book from docs/, and check its links.
    Book {
        /// Output directory; must be new, empty or a previous build of the book.
        #[arg(long)]
        out: PathBuf,
    },
}

fn main() -> Result<()> {
    let progress = Progress::default();
    match Job::parse() {
        Job::Release(release) => release.run(&progress),
        Job::Images(images) => images.run(&progress),
        Job::DropInFiles {
            server,
            apt_sources,
            out,
        } => {
            let base = Base::new(&server, Some(&apt_sources))?;
            FLAVORS
                .iter()
                .try_for_each(|flavor| base.unpack(flavor, &out.join(flavor.name)))
        }
        Job::Plugin { out } => release::plugin(&progress, &out),
        Job::Sbom { out } => sbom::RELEASED
            .iter()
            .try_for_each(|(_, binary)| sbom::write(binary, &out).map(drop)),
        Job::FullTier(tier) => tier.run(&progress),
        Job::Book { out } => {
            let built = docs::book::build(&docs::root().join(DOCS), &out)?;
            let (pages, links) = (built.pages, built.links);
            println!("{pages} pages in {}, {links} links checked", out.display());
            Ok(())
        }
    }
}
