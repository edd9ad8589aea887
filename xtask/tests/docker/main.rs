//! Builds the `Dockerfile` on a private Docker engine, and runs the manual's Docker commands there. It needs root.
//!
//! `prepare.sh` downloads the engine and assembles the base image, `engine.sh` starts the engine, and `checks.sh` has
//! the checks. The engine has no route out, and pulls nothing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::docs::blocks::{self, Treatment};
use quorate_testkit::docs::root;
use quorate_testkit::shell;
use xtask::drop_in::{Base, FLAVORS, PACKAGES};
use xtask::image;

fn script(name: &str) -> PathBuf {
    root().join("xtask/tests/docker").join(name)
}

/// Writes the image archives that `./run images` would build, but with the test build's binaries.
fn write_images(apt_sources: &Path, directory: &Path) -> Result<()> {
    let built = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .context("run this with ./run docker-test")
    };
    let (server, operator) = (built("QUORATE_BIN")?, built("QUORATE_OPERATOR_BIN")?);
    let reference = |name| format!("{name}:archive");
    let archive = |name| directory.join(format!("{name}.tar"));
    image::write_server(&server, &reference("quorate"), &archive("quorate"))?;
    let name = "quorate-operator";
    image::write_operator(&operator, &reference(name), &archive(name))?;
    let base = Base::new(&server, Some(apt_sources))?;
    (FLAVORS.iter())
        .try_for_each(|flavor| base.write(flavor, &reference(flavor.name), &archive(flavor.name)))
}

/// Writes each Docker block of the pages to `PAGE-N.sh`, where N counts the page's Docker blocks from 1.
fn write_blocks(directory: &Path) -> Result<()> {
    let mut blocks = blocks::all()?;
    blocks.retain(|block| block.treatment == Treatment::Docker);
    for page in blocks.chunk_by(|a, b| a.page == b.page) {
        for (number, block) in (1..).zip(page) {
            let name = block.page.file_stem().context("a page without a name")?;
            fs::write(
                directory.join(format!("{}-{number}.sh", name.display())),
                &block.text,
            )?;
        }
    }
    Ok(())
}

#[test]
fn dockerfile_builds_the_released_images_and_the_docker_commands_of_the_manual_work() -> Result<()>
{
    let prepared = shell::run(Command::new(script("prepare.sh")).arg(PACKAGES))?;
    let prepared = Path::new(prepared.trim());
    let inputs = tempfile::tempdir()?;
    write_images(&prepared.join("mirror.sources"), inputs.path())?;
    write_blocks(inputs.path())?;
    let mut engine = Command::new(script("engine.sh"));
    let status = engine
        .arg(prepared)
        .arg(script("checks.sh"))
        .arg(inputs.path())
        .status()?;
    ensure!(status.success(), "the checks ended with {status}");
    Ok(())
}
