//! The files that a container needs before its server starts.

use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use tracing::info;

use super::ContainerError;
use super::variables::{Variables, bad};

/// In the data directory: an ACL that the start script has yet to set on the root.
const ROOT_ACL: &str = "quorate.root-acl";

/// A variable, its key in `zoo.cfg`, and its default. An empty default writes no line.
pub(super) type Mapping = (&'static str, &'static str, &'static str);

/// The result of a translation. It has passwords, so it is not `Debug`.
#[derive(Default)]
pub(super) struct Setup {
    /// Path of the configuration file.
    pub(super) config: PathBuf,
    /// Its lines.
    pub(super) lines: Vec<String>,
    /// Whether an existing file is replaced. Otherwise it wins over the variables.
    pub(super) replaces_config: bool,
    /// Further files that are written with it, by name.
    pub(super) beside: Vec<(&'static str, String)>,
    pub(super) data_dir: PathBuf,
    /// The content of a missing `myid`.
    pub(super) server_id: Option<String>,
    /// The variable that an existing `myid` must agree with.
    pub(super) binding_id: Option<&'static str>,
    /// The ACL for the root of a new ensemble.
    pub(super) root_acl: Option<String>,
}

impl Setup {
    /// Sets a key, in place of an earlier value.
    pub(super) fn set(&mut self, key: &str, value: impl std::fmt::Display) {
        let start = format!("{key}=");
        self.lines.retain(|line| !line.starts_with(&start));
        self.lines.push(format!("{start}{value}"));
    }

    pub(super) fn map(
        &mut self,
        variables: &mut Variables,
        table: &[Mapping],
    ) -> Result<(), ContainerError> {
        for (name, key, default) in table {
            let value = variables.take_or(name, default)?;
            if !value.is_empty() {
                self.set(key, value);
            }
        }
        Ok(())
    }

    /// Writes the files below `root`.
    pub(super) fn write(&self, root: &Path) -> Result<(), ContainerError> {
        let below = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
        let (config, data_dir) = (below(&self.config), below(&self.data_dir));
        self.write_id(&data_dir)?;
        if config.exists() && !self.replaces_config {
            let path = self.config.display();
            info!("{path} exists, so variables do not change the settings");
            return Ok(());
        }
        for (name, text) in &self.beside {
            replace(&config.with_file_name(name), text)?;
        }
        // Last, because a restart keeps an existing file.
        replace(&config, &(self.lines.join("\n") + "\n"))
    }

    fn write_id(&self, data_dir: &Path) -> Result<(), ContainerError> {
        let (Some(id), file) = (&self.server_id, data_dir.join("myid")) else {
            return Ok(());
        };
        match (std::fs::read_to_string(&file), self.binding_id) {
            (Ok(found), Some(name)) if found.trim() != id => {
                let why = format!(
                    "{} has another id, so the volume belongs to another server; correct the variable or the volume",
                    file.display()
                );
                Err(bad(name, why))
            }
            (Ok(_), _) => Ok(()),
            (Err(error), _) if error.kind() == ErrorKind::NotFound => {
                let is_new = !data_dir.join("version-2").exists();
                if let Some(acl) = self.root_acl.as_ref().filter(|_| is_new) {
                    replace(&data_dir.join(ROOT_ACL), acl)?;
                }
                replace(&file, &format!("{id}\n"))
            }
            (Err(source), _) => Err(ContainerError::Io { path: file, source }),
        }
    }
}

/// Replaces a file atomically, and creates its directory. Only the user and the group can read it.
fn replace(path: &Path, text: &str) -> Result<(), ContainerError> {
    let write = || {
        let directory = path.parent().unwrap_or(path);
        std::fs::create_dir_all(directory)?;
        let temporary = path.with_extension("tmp");
        let mut options = std::fs::File::options();
        options.write(true).create(true).truncate(true).mode(0o660);
        let mut file = options.open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(temporary, path)?;
        std::fs::File::open(directory)?.sync_all()
    };
    write().map_err(|source| ContainerError::Io {
        path: path.to_owned(),
        source,
    })
}
