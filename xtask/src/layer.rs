//! Builds the layers of container images as reproducible tar archives.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use quorate_testkit::image;
use tar::{Builder, EntryType, Header};

/// A layer that is being built. Paths are relative to the image's root directory.
pub(crate) struct Layer(Builder<Vec<u8>>);

impl Layer {
    pub(crate) fn new() -> Self {
        Self(Builder::new(Vec::new()))
    }

    /// Returns the layer with the released binary `name` and its bill of materials, and the binary's architecture.
    pub(crate) fn of_binary(name: &str, path: &Path) -> Result<(Vec<u8>, &'static str)> {
        let binary = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let architecture = image::architecture(&binary)
            .with_context(|| format!("{} is no Linux binary", path.display()))?;
        let mut layer = Self::new();
        layer.file(name, 0o755, &binary)?;
        let sbom = crate::sbom::generate(name)?;
        layer.file(&format!("{name}.cdx.json"), 0o644, sbom.as_bytes())?;
        Ok((layer.finish()?, architecture))
    }

    pub(crate) fn file(&mut self, path: &str, mode: u32, content: &[u8]) -> Result<()> {
        let mut header = header(EntryType::Regular, mode);
        header.set_size(u64::try_from(content.len())?);
        Ok(self.0.append_data(&mut header, path, content)?)
    }

    pub(crate) fn directory(&mut self, path: &str, mode: u32, uid: u64, gid: u64) -> Result<()> {
        let mut header = header(EntryType::Directory, mode);
        header.set_uid(uid);
        header.set_gid(gid);
        Ok(self.0.append_data(&mut header, path, std::io::empty())?)
    }

    pub(crate) fn link(&mut self, path: &str, target: &str) -> Result<()> {
        let mut header = header(EntryType::Symlink, 0o777);
        Ok(self.0.append_link(&mut header, path, target)?)
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        Ok(self.0.into_inner()?)
    }
}

fn header(kind: EntryType, mode: u32) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(0);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}
