//! The file `quorate.identity`, beside `version-2`, which records the ensemble and server that own a data directory.
//!
//! A directory mounted on the wrong server would let two members vote with the same persistent state, or bring one
//! ensemble's history into another. Both are rejected before anything is modified.

use std::path::{Path, PathBuf};

use zk_wire::Sid;

use crate::durable;
use crate::error::StorageError;
use crate::fs::Fs;

const FILE: &str = "quorate.identity";
const LEN_MAX: u64 = 4096;
/// Apache's file with the server id, in the data directory. Used here only in error messages.
const MY_ID: &str = "myid";
/// Advice that is appended to the error for a corrupt identity file.
const REMEDY: &str = "restore the lines ensemble=<id> and server=<id>, or remove the file if you are sure \
                      that this directory belongs to this server";

/// The ensemble and server ids of a data directory, from the identity file or the configuration.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    ensemble: Option<String>,
    server: Option<Sid>,
}

impl Identity {
    /// Builds the expected identity from the configuration, and validates the ensemble id.
    pub(crate) fn configured(
        ensemble: Option<&str>,
        server: Option<Sid>,
    ) -> Result<Self, StorageError> {
        if let Some(id) = ensemble
            && (id.trim().is_empty() || id.trim() != id || id.contains(char::is_control))
        {
            return Err(StorageError::Config(format!(
                "the ensemble id {id:?} is empty, or has spaces around it or control characters in it"
            )));
        }
        Ok(Self {
            ensemble: ensemble.map(str::to_owned),
            server,
        })
    }

    /// Fails if the identity file names another ensemble or server. Returns true if the file does not exist yet.
    /// Read-only.
    pub(crate) fn check<F: Fs>(&self, fs: &F, data_dir: &Path) -> Result<bool, StorageError> {
        let file = path(data_dir);
        let found = durable::read_text(fs, &file, LEN_MAX)
            .and_then(|text| text.map(|text| Self::parse(&file, &text)).transpose())
            .map_err(with_remedy)?;
        let Some(found) = found else {
            return Ok(true);
        };
        if let (Some(found), Some(configured)) = (&found.ensemble, &self.ensemble)
            && found != configured
        {
            return Err(StorageError::Identity {
                file,
                what: "ensemble",
                found: found.clone(),
                configured: configured.clone(),
            });
        }
        if let (Some(found), Some(configured)) = (found.server, self.server)
            && found != configured
        {
            return Err(StorageError::Identity {
                file,
                what: "server",
                found: found.to_string(),
                configured: format!("{configured} ({})", data_dir.join(MY_ID).display()),
            });
        }
        Ok(false)
    }

    /// Durably writes the identity file. Does nothing if no ensemble id is configured.
    pub(crate) fn write<F: Fs>(&self, fs: &F, data_dir: &Path) -> Result<(), StorageError> {
        let Some(ensemble) = &self.ensemble else {
            return Ok(());
        };
        let mut text = format!("ensemble={ensemble}\n");
        if let Some(server) = self.server {
            text.push_str(&format!("server={server}\n"));
        }
        durable::replace(fs, &path(data_dir), text.as_bytes())
    }

    fn parse(file: &Path, text: &str) -> Result<Self, StorageError> {
        let mut out = Self::default();
        let mut offset = 0;
        for line in text.split_inclusive('\n') {
            let bad = |why: &str| StorageError::corrupt(file, offset, why);
            match line.trim().split_once('=') {
                Some(("ensemble", id)) => out.ensemble = Some(id.to_owned()),
                Some(("server", id)) => {
                    let id = id
                        .parse()
                        .map_err(|_| bad("the server id is not a number"))?;
                    out.server = Some(Sid(id));
                }
                // Ignore unknown keys, which later versions may add.
                Some(_) => {}
                None if line.trim().is_empty() => {}
                None => return Err(bad("a line does not have the form key=value")),
            }
            offset += line.len() as u64;
        }
        if out.ensemble.is_none() {
            return Err(StorageError::corrupt(
                file,
                0,
                "the line ensemble=<id> is missing",
            ));
        }
        Ok(out)
    }
}

fn with_remedy(mut error: StorageError) -> StorageError {
    if let StorageError::Corrupt { reason: why, .. } = &mut error {
        why.push_str("; ");
        why.push_str(REMEDY);
    }
    error
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}
