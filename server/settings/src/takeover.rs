//! Inspects the ZooKeeper process that Quorate is to replace: its options, files and ports.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_zoo_cfg::parser::{ConfigError, JvmFlags, Reader, read_properties};

use super::sockets;

const MAIN_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];

/// Describes each supported setting in the file `config` and in `flags`, with secrets redacted.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn supported_settings(config: &Path, flags: &JvmFlags) -> Result<Vec<String>, ConfigError> {
    Ok(Reader::new(config, &read_properties(config)?, flags).supported())
}

/// An Apache ZooKeeper server on this machine.
#[derive(Debug)]
pub struct RunningZooKeeper {
    /// The id of its process.
    pub pid: u32,
    flags: JvmFlags,
}

impl RunningZooKeeper {
    /// Finds the server that was started with the file `config`, among the processes that this user may inspect.
    #[must_use]
    pub fn find(config: &Path) -> Option<Self> {
        let wanted = file_id(config)?;
        let mut entries = fs::read_dir("/proc").ok()?.flatten();
        entries
            .find_map(|entry| Self::with_config(entry.file_name().to_str()?.parse().ok()?, wanted))
    }

    fn with_config(pid: u32, wanted: (u64, u64)) -> Option<Self> {
        let process = Path::new("/proc").join(pid.to_string());
        let read =
            |name| Some(String::from_utf8_lossy(&fs::read(process.join(name)).ok()?).into_owned());
        let command = read("cmdline")?;
        let words: Vec<&str> = command.split_terminator('\0').collect();
        let [program, options @ .., class, config] = words.as_slice() else {
            return None;
        };
        if !program.ends_with("java") || !MAIN_CLASSES.contains(class) {
            return None;
        }
        file_id(&in_process(pid, Path::new(config))).filter(|found| *found == wanted)?;
        let environment = read("environ")?;
        let look_up = |name: &str| {
            let mut variables = environment
                .split('\0')
                .filter_map(|variable| variable.split_once('='));
            variables
                .find(|(found, _)| *found == name)
                .map(|(_, value)| value.to_owned())
        };
        let flags = JvmFlags::of_process(options, look_up);
        Some(Self { pid, flags })
    }

    /// Compares the options of the process with those that Quorate would get from the file `config` and from `flags`.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn differences(
        &self,
        config: &Path,
        flags: &JvmFlags,
    ) -> Result<OptionDifferences, ConfigError> {
        let text = read_properties(config)?;
        let [ours, theirs] = [flags, &self.flags].map(|flags| Reader::new(config, &text, flags));
        Ok(OptionDifferences {
            lost: theirs.properties_missing_in(&ours),
            gained: ours.properties_missing_in(&theirs),
            ignored_lines: ours.lines_ignored_by(&theirs),
        })
    }

    /// Whether the process has `fips-mode`, with the configuration file `config`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or the value is invalid.
    pub fn has_fips_mode(&self, config: &Path) -> Result<bool, ConfigError> {
        Reader::new(config, &read_properties(config)?, &self.flags).boolean("fips-mode")
    }

    fn entry(&self, name: &str) -> PathBuf {
        Path::new("/proc").join(self.pid.to_string()).join(name)
    }

    /// Returns the path under which the process knows its open files and sockets.
    fn open_files(&self) -> impl Iterator<Item = PathBuf> {
        let descriptors = fs::read_dir(self.entry("fd"))
            .into_iter()
            .flatten()
            .flatten();
        descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok())
    }

    /// Returns the directory that the process means by `path`, if that is not the one that this process means by it.
    #[must_use]
    pub fn other_directory(&self, path: &Path) -> Option<PathBuf> {
        let theirs = file_id(&in_process(self.pid, path))?;
        (file_id(path) != Some(theirs)).then(|| {
            fs::read_link(self.entry("cwd"))
                .unwrap_or_default()
                .join(path)
        })
    }

    /// Returns the directory of the log that the process has open, unless that is `log_dir`. It opens one at its first write.
    #[must_use]
    pub fn other_log_directory(&self, log_dir: &Path) -> Option<PathBuf> {
        self.open_files().find_map(|file| {
            let is_log = file.file_name()?.to_str()?.starts_with("log.")
                && file.parent()?.ends_with("version-2");
            let directory = file.parent()?.parent().filter(|_| is_log)?;
            (file_id(&in_process(self.pid, directory)) != file_id(log_dir))
                .then(|| directory.to_owned())
        })
    }

    /// Whether `file` has changed since the process started.
    #[must_use]
    pub fn predates(&self, file: &Path) -> bool {
        let modified = fs::metadata(file).and_then(|file| file.modified()).ok();
        modified
            .zip(self.started_at())
            .is_some_and(|(modified, started)| modified > started)
    }

    fn started_at(&self) -> Option<SystemTime> {
        let stat = fs::read_to_string(self.entry("stat")).ok()?;
        // Field 22 is the start in hundredths of a second since the boot. Field 2, the name, may have spaces.
        let started: f64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
        let uptime: f64 = fs::read_to_string("/proc/uptime")
            .ok()?
            .split(' ')
            .next()?
            .parse()
            .ok()?;
        // Both figures are rounded down.
        SystemTime::now()
            .checked_sub(Duration::try_from_secs_f64(uptime - started / 100.0 - 0.02).ok()?)
    }

    /// Returns the listening TCP addresses of the process, and those of other processes on its network.
    #[must_use]
    pub fn listeners(&self) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let own: Vec<PathBuf> = self.open_files().collect();
        let (mut theirs, mut others) = (Vec::new(), Vec::new());
        for socket in sockets::listening(&self.entry("")) {
            match own.contains(&format!("socket:[{}]", socket.inode).into()) {
                true => theirs.push(socket.local),
                false => others.push(socket.local),
            }
        }
        (theirs, others)
    }
}

/// The options in which Quorate would differ from the running ZooKeeper, described with secrets redacted.
#[derive(Debug)]
pub struct OptionDifferences {
    /// The system properties that Quorate would not get.
    pub lost: Vec<String>,
    /// The system properties that only Quorate would get.
    pub gained: Vec<String>,
    /// The lines of `zoo.cfg` that only Quorate would apply.
    pub ignored_lines: Vec<String>,
}

/// Returns the file that a process means by `path`. It may have another working directory, or be in a container.
fn in_process(pid: u32, path: &Path) -> PathBuf {
    let process = Path::new("/proc").join(pid.to_string());
    match path.strip_prefix("/") {
        Ok(below_root) => process.join("root").join(below_root),
        Err(_) => process.join("cwd").join(path),
    }
}

/// Returns the device and the inode of a file.
fn file_id(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}
