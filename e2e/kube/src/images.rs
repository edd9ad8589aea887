//! Builds the server and operator images from this checkout. Tags are content hashes, so a node never confuses a new
//! build with a cached one.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use quorate_testkit::cache;
use quorate_testkit::cluster::{self, Layout};
use quorate_testkit::image::{self, Image};
use quorate_testkit::progress::Progress;
use sha2::{Digest, Sha256};

use super::binary;

/// Image references of the server and the operator.
#[derive(Debug)]
pub(super) struct Images {
    pub(super) server: String,
    pub(super) operator: String,
}

/// Builds the server and operator images, and loads them onto the nodes unless they are already present.
pub(super) fn load(progress: &Progress, layout: &Layout) -> Result<Images> {
    // Also load the server image under its default name, which the `helm test` pod of the ensemble chart uses.
    let default = concat!("quorate.dev/quorate:", env!("CARGO_PKG_VERSION"));
    load_as(progress, layout, &binary("QUORATE_BIN")?, default)?;
    let one = |variable, name| load_one(progress, layout, &binary(variable)?, name);
    Ok(Images {
        server: one("QUORATE_BIN", "quorate.local/quorate")?,
        operator: one("QUORATE_OPERATOR_BIN", "quorate.local/quorate-operator")?,
    })
}

/// Loads the images of the binaries in `directory`, which another commit has built.
pub(super) fn load_from(progress: &Progress, layout: &Layout, directory: &Path) -> Result<Images> {
    let one = |name| {
        let repository = format!("quorate.local/{name}");
        load_one(progress, layout, &directory.join(name), &repository)
    };
    Ok(Images {
        server: one("quorate")?,
        operator: one("quorate-operator")?,
    })
}

fn load_one(progress: &Progress, layout: &Layout, binary: &Path, name: &str) -> Result<String> {
    let content = fs::read(binary).with_context(|| format!("cannot read {}", binary.display()))?;
    let tag = cache::key(&Sha256::digest(&content));
    let reference = format!("{name}:{tag}");
    load_as(progress, layout, binary, &reference)?;
    Ok(reference)
}

fn load_as(progress: &Progress, layout: &Layout, binary: &Path, reference: &str) -> Result<()> {
    // Use a private directory, because several clusters may load the same image at once.
    let directory = tempfile::tempdir()?;
    let file = reference.rsplit('/').next().unwrap_or(reference);
    let archive = directory.path().join(file.replace(':', "-") + ".tar");
    let image = Image {
        binary: binary.to_owned(),
        reference: reference.to_owned(),
        entrypoint: Vec::new(),
    };
    image::write(&image, &archive)?;
    cluster::load_image(progress, layout, &archive)
}
