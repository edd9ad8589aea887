//! Moves the service off the files and the user of ZooKeeper's packages.
//!
//! The configuration is copied, and the data directory is renamed, so nothing is deleted. A failed step undoes the others,
//! and so does the next run after an interruption.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_settings::{JvmFlags, Settings};

use super::{DROP_IN, IN_PROGRESS, SERVICE, call, is_finished, is_in_use};

const OLD_CONF: &str = "/etc/zookeeper/conf";
const NEW_CONF: &str = "/etc/quorate/conf";
const OLD_HOME: &str = "/var/lib/zookeeper";
const NEW_HOME: &str = "/var/lib/quorate";
const OLD_DEFAULTS: &str = "/etc/default/zookeeper";

/// The directories that a purge of the packages deletes, apart from [`OLD_HOME`].
const PURGED: [&str; 2] = ["/var/log/zookeeper", "/run/zookeeper"];

fn at<T>(path: impl AsRef<Path>, outcome: io::Result<T>) -> io::Result<T> {
    outcome.map_err(|error| io::Error::other(format!("{}: {error}", path.as_ref().display())))
}

fn refuse<T>(why: String) -> io::Result<T> {
    Err(io::Error::other(why))
}

pub(super) fn run() -> io::Result<()> {
    if is_finished() {
        println!("{SERVICE} already has its own user, configuration and data.");
        return Ok(());
    }
    if !rustix::process::geteuid().is_root() || !is_in_use() {
        return refuse(format!(
            "run this as root, after `systemctl enable --now {SERVICE}`"
        ));
    }
    if Path::new(IN_PROGRESS).exists() {
        println!("Undoing an interrupted run first.");
        undo()?;
    }
    let old = load(OLD_CONF)?;
    let real_conf = at(OLD_CONF, fs::canonicalize(OLD_CONF))?
        .display()
        .to_string();
    let moves = [
        (OLD_HOME, NEW_HOME),
        (&real_conf, NEW_CONF),
        (OLD_CONF, NEW_CONF),
    ];
    check_preconditions(&old, &moves)?;
    at(IN_PROGRESS, fs::write(IN_PROGRESS, ""))?;
    call("sync", &[IN_PROGRESS, "/etc/quorate"])?;
    call("systemctl", &["stop", SERVICE])?;
    if let Err(error) = switch(&old, &moves) {
        return refuse(match undo() {
            Ok(()) => format!(
                "{error}\n{SERVICE} was started as before. Remove the cause, and run this again"
            ),
            Err(second) => format!(
                "{error}\n{SERVICE} stays stopped, because the changes could not be undone: {second}"
            ),
        });
    }
    start()?;
    println!(
        "{SERVICE} was started as the user quorate, with {NEW_CONF}/zoo.cfg and the data in {}.\n\
         Once `quorate status` shows that it serves, you can remove ZooKeeper's packages and Java.\n\
         When no server is ZooKeeper any more, run `sudo quorate protect-sessions on`, so that no client can close another's session.",
        load(NEW_CONF)?.data_dir.display()
    );
    Ok(())
}

/// Starts the service with its present unit, which ends the run.
fn start() -> io::Result<()> {
    call("sync", &[])?;
    call("systemctl", &["daemon-reload"])?;
    call("systemctl", &["start", SERVICE])?;
    at(IN_PROGRESS, fs::remove_file(IN_PROGRESS))
}

fn load(directory: &str) -> io::Result<Settings> {
    let config = Path::new(directory).join("zoo.cfg");
    let flags = JvmFlags::load(&config).map_err(io::Error::other)?;
    Settings::load(&config, None, &flags).map_err(io::Error::other)
}

fn directories(settings: &Settings) -> [&PathBuf; 2] {
    [&settings.data_dir, &settings.data_log_dir]
}

/// Returns the device and the inode of the directories with the snapshots and the log.
fn data_ids(settings: &Settings) -> io::Result<Vec<(u64, u64)>> {
    let id = |path: PathBuf| at(&path, fs::metadata(&path)).map(|found| (found.dev(), found.ino()));
    directories(settings)
        .into_iter()
        .map(|directory| id(directory.join("version-2")))
        .collect()
}

fn check_preconditions(old: &Settings, moves: &[(&str, &str)]) -> io::Result<()> {
    if at(NEW_HOME, fs::read_dir(NEW_HOME))?.next().is_some() {
        return refuse(format!(
            "{NEW_HOME} is not empty, and is to become the data directory; move its files away"
        ));
    }
    if Path::new(NEW_CONF).exists() {
        return refuse(format!(
            "{NEW_CONF} exists, and is to become the copy of {OLD_CONF}; move it away"
        ));
    }
    let files = directories(old)
        .into_iter()
        .map(|directory| fs::canonicalize(directory.join("version-2")).unwrap_or_default());
    let audit = old.audit.as_ref().and_then(|audit| audit.file.clone());
    if let Some(file) = files
        .chain(audit)
        .find(|file| PURGED.iter().any(|purged| file.starts_with(purged)))
    {
        return refuse(format!(
            "a purge of ZooKeeper's packages would delete {}; move it, and change zoo.cfg",
            file.display()
        ));
    }
    let unit = call(
        "systemctl",
        &[
            "show",
            "--property=Environment,EnvironmentFiles,WorkingDirectory",
            SERVICE,
        ],
    )?;
    if with_new_paths(unit.as_bytes(), moves) != unit.as_bytes() || unit.contains(OLD_DEFAULTS) {
        return refuse(format!(
            "a drop-in of {SERVICE} names ZooKeeper's files; move its options to {OLD_CONF}/java.env"
        ));
    }
    Ok(())
}

/// Copies the configuration, moves the data, and changes the unit.
fn switch(old: &Settings, moves: &[(&str, &str)]) -> io::Result<()> {
    let before = data_ids(old)?;
    call(
        "cp",
        &[
            "--archive",
            "--dereference",
            &format!("{OLD_CONF}/."),
            NEW_CONF,
        ],
    )?;
    // The server reads Debian's defaults only for the old directory. They follow the script `environment`.
    if Path::new(OLD_DEFAULTS).exists() {
        let defaults = at(OLD_DEFAULTS, fs::read(OLD_DEFAULTS))?;
        let script = Path::new(NEW_CONF).join("environment");
        let mut file = at(
            &script,
            fs::File::options().append(true).create(true).open(&script),
        )?;
        at(
            &script,
            file.write_all(&[b"\n", defaults.as_slice()].concat()),
        )?;
    }
    rewrite_paths(Path::new(NEW_CONF), moves)?;
    // Debian's `myid` is a link into the old configuration.
    let my_id = old.data_dir.join("myid");
    if my_id.is_symlink() && my_id.exists() {
        let text = at(&my_id, fs::read_to_string(&my_id))?;
        at(
            &my_id,
            fs::remove_file(&my_id).and_then(|()| fs::write(&my_id, text)),
        )?;
    }
    at(NEW_HOME, fs::remove_dir(NEW_HOME))?;
    fs::rename(OLD_HOME, NEW_HOME).or_else(|error| {
        refuse(format!(
            "cannot rename {OLD_HOME} to {NEW_HOME}: {error}. If it is a volume, mount that at another path, and change dataDir and dataLogDir"
        ))
    })?;
    let new = load(NEW_CONF)?;
    if data_ids(&new)? != before {
        return refuse(format!(
            "{NEW_CONF}/zoo.cfg does not lead to the same data; write plain absolute paths for dataDir and dataLogDir"
        ));
    }
    change_owner(&new, NEW_HOME, "zookeeper", "quorate")?;
    change_unit()
}

/// Gives the unit the new user and configuration, and checks that the server could start with them.
fn change_unit() -> io::Result<()> {
    let unit = format!(
        "# Written by `quorate debian finish`.\n[Service]\nUser=quorate\nExecStart=\nExecStart=/usr/bin/quorate serve {NEW_CONF}/zoo.cfg\n"
    );
    let directory = Path::new(DROP_IN).parent().unwrap_or(Path::new("/"));
    at(
        DROP_IN,
        fs::create_dir_all(directory).and_then(|()| fs::write(DROP_IN, unit)),
    )?;
    call("systemctl", &["daemon-reload"])?;
    let unit = call(
        "systemctl",
        &[
            "show",
            "--property=User,Group,SupplementaryGroups,ExecStart",
            SERVICE,
        ],
    )?;
    if !is_switched(&unit) {
        return refuse(format!(
            "another drop-in of {SERVICE} sets its user, group or command; remove those lines, which `systemctl cat {SERVICE}` shows"
        ));
    }
    call(
        "runuser",
        &[
            "--user",
            "quorate",
            "--",
            "/usr/bin/quorate",
            "serve",
            "--check",
            &format!("{NEW_CONF}/zoo.cfg"),
        ],
    )
    .map(drop)
}

/// Whether the output of `systemctl show` has the new user and configuration, and not the group that a purge removes.
fn is_switched(properties: &str) -> bool {
    let values = |name: &'static str| {
        let all = properties.lines().filter_map(|line| line.split_once('='));
        all.filter_map(move |(key, value)| (key == name).then_some(value))
    };
    let groups = values("Group").chain(values("SupplementaryGroups"));
    let mut groups = groups.flat_map(str::split_whitespace);
    let config = format!("{NEW_CONF}/zoo.cfg");
    values("User").eq(["quorate"])
        && !groups.any(|group| group == "zookeeper")
        && values("ExecStart").any(|command| command.contains(&config))
}

/// Reverts any number of the steps of [`switch`], and starts the service as before.
fn undo() -> io::Result<()> {
    call("systemctl", &["stop", SERVICE])?;
    let has_files = fs::read_dir(NEW_HOME).is_ok_and(|mut files| files.next().is_some());
    if has_files || !Path::new(OLD_HOME).exists() {
        at(NEW_HOME, fs::rename(NEW_HOME, OLD_HOME))?;
    }
    call(
        "install",
        &[
            "-d", "-m", "750", "-o", "quorate", "-g", "quorate", NEW_HOME,
        ],
    )?;
    change_owner(&load(OLD_CONF)?, OLD_HOME, "quorate", "zookeeper")?;
    call("rm", &["-rf", DROP_IN, NEW_CONF])?;
    start()
}

/// Gives the files of the user and the group `from` to `to`.
fn change_owner(settings: &Settings, home: &str, from: &str, to: &str) -> io::Result<()> {
    let mut paths = directories(settings)
        .map(|path| path.display().to_string())
        .to_vec();
    paths.push(home.to_owned());
    paths.extend(Path::new(NEW_CONF).exists().then(|| NEW_CONF.to_owned()));
    for separator in ["", ":"] {
        let (from, to) = (
            format!("--from={separator}{from}"),
            format!("{separator}{to}"),
        );
        let words = ["--recursive", "-H", &from, &to, "--"]
            .into_iter()
            .chain(paths.iter().map(String::as_str));
        call("chown", &words.collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Replaces the old paths in the text files below `directory`.
fn rewrite_paths(directory: &Path, moves: &[(&str, &str)]) -> io::Result<()> {
    for entry in at(directory, fs::read_dir(directory))? {
        let path = entry?.path();
        if path.is_dir() {
            rewrite_paths(&path, moves)?;
        } else if path.is_file() {
            let text = at(&path, fs::read(&path))?;
            if !text.contains(&0) {
                at(&path, fs::write(&path, with_new_paths(&text, moves)))?;
            }
        }
    }
    Ok(())
}

/// Replaces each old path that is a whole path, or the start of one.
fn with_new_paths(text: &[u8], moves: &[(&str, &str)]) -> Vec<u8> {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._".contains(byte);
    let (mut out, mut rest) = (Vec::new(), text);
    while let Some((first, behind)) = rest.split_first() {
        let found = moves.iter().find_map(|(old, new)| {
            let after = rest.strip_prefix(old.as_bytes())?;
            let is_whole = !out.last().is_some_and(is_name)
                && !after
                    .first()
                    .is_some_and(|byte| is_name(byte) || *byte == b'-');
            is_whole.then_some((new.as_bytes(), after))
        });
        let (part, after) = found.unwrap_or((std::slice::from_ref(first), behind));
        out.extend_from_slice(part);
        rest = after;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_switched_only_with_the_new_user_and_configuration_and_without_the_old_group() {
        let switched = format!(
            "ExecStart={{ path=/usr/bin/quorate ; argv[]=/usr/bin/quorate serve {NEW_CONF}/zoo.cfg ; }}\n\
             User=quorate\nGroup=\nSupplementaryGroups=zookeeper-keys\n"
        );
        assert!(is_switched(&switched));
        for (old, new) in [
            ("User=quorate", "User=other"),
            ("Group=\n", "Group=zookeeper\n"),
            ("zookeeper-keys", "ssl-cert zookeeper"),
            (NEW_CONF, OLD_CONF),
        ] {
            assert!(!is_switched(&switched.replace(old, new)), "{new}");
        }
    }

    #[test]
    fn only_whole_paths_are_replaced() {
        let text = "a=/var/lib/zookeeper\nb=\"${X:-/var/lib/zookeeper/log}\"\nc=/var/lib/zookeeper-log\nd=/mnt/var/lib/zookeeper\n";
        let new = with_new_paths(text.as_bytes(), &[(OLD_HOME, NEW_HOME)]);
        assert_eq!(new, text.replacen("zookeeper", "quorate", 2).as_bytes());
    }
}
