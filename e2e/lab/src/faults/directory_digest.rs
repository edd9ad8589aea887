//! Hashes the files in a directory tree, to verify that a server that refused to start changed nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;
use sha2::{Digest, Sha256};

/// Maps each relative path to the SHA-256 of its content, or to `None` for a directory.
pub type Content = BTreeMap<String, Option<Vec<u8>>>;

/// Hashes every file below `root`.
///
/// # Errors
/// Fails on an I/O error.
pub fn directory(root: &Path) -> Result<Content> {
    let mut content = Content::new();
    let mut todo = vec![root.to_owned()];
    while let Some(path) = todo.pop() {
        for entry in fs::read_dir(&path)? {
            let path = entry?.path();
            let name = path.strip_prefix(root)?.display().to_string();
            if path.is_dir() {
                content.insert(name, None);
                todo.push(path);
            } else {
                content.insert(name, Some(Sha256::digest(fs::read(&path)?).to_vec()));
            }
        }
    }
    Ok(content)
}
