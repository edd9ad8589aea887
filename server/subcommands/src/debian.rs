//! `quorate debian`: the end of the replacement of Debian's `zookeeperd`.
//!
//! The service `quorate-zookeeper` starts with the user, the configuration and the data of Debian's packages, and a purge
//! of those deletes all three. `finish` gives the service its own. Until then, `guard` stops a removal of the packages.

mod finish;

use std::io::{self, BufRead};
use std::path::Path;
use std::process::Command;

use clap::Subcommand;

const SERVICE: &str = "quorate-zookeeper";

/// The drop-in of the unit that `finish` writes.
const DROP_IN: &str = "/etc/systemd/system/quorate-zookeeper.service.d/finished.conf";

/// The file that exists from the first change of `finish` to its last, and so after an interruption.
const IN_PROGRESS: &str = "/etc/quorate/finish-in-progress";

/// The alias that exists while the service is enabled.
const ALIAS: &str = "/etc/systemd/system/zookeeper.service";

const PACKAGES: [&str; 2] = ["zookeeper", "zookeeperd"];

/// The only exit code that the hooks take for a refusal, so that no other failure can block apt and dpkg.
const REFUSED: i32 = 3;

/// The subcommands of `quorate debian`.
#[derive(Debug, Subcommand)]
pub enum Debian {
    /// Give the service quorate-zookeeper its own user, configuration and data, so that ZooKeeper's packages can be removed
    Finish,
    /// Refuse a removal of ZooKeeper's packages while the service needs them; for the hooks of apt and dpkg
    #[command(hide = true)]
    Guard {
        /// Read the command line of this dpkg process, instead of apt's actions from standard input
        #[arg(long)]
        dpkg: Option<u32>,
    },
}

/// Runs a subcommand, and returns the exit code.
#[must_use]
pub fn run(command: &Debian) -> i32 {
    let outcome = match command {
        Debian::Finish => finish::run().map(|()| 0),
        Debian::Guard { dpkg } => guard(*dpkg),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{error}");
        1
    })
}

fn guard(dpkg: Option<u32>) -> io::Result<i32> {
    let removes = match dpkg {
        Some(pid) => dpkg_removes(&String::from_utf8_lossy(&std::fs::read(format!(
            "/proc/{pid}/cmdline"
        ))?)),
        None => apt_removes(io::stdin().lock())?,
    };
    if !removes || is_finished() || !is_in_use() {
        return Ok(0);
    }
    eprintln!(
        "The service {SERVICE} still uses the user, the configuration and the data of ZooKeeper's packages, and would lose \
         them. Run `sudo quorate debian finish` first. To give up that service instead, run \
         `sudo systemctl disable --now {SERVICE}`."
    );
    Ok(REFUSED)
}

fn is_finished() -> bool {
    Path::new(DROP_IN).exists() && !Path::new(IN_PROGRESS).exists()
}

fn is_in_use() -> bool {
    let is_enabled =
        std::fs::read_link(ALIAS).is_ok_and(|unit| unit.file_stem() == Some(SERVICE.as_ref()));
    is_enabled
        || Path::new(IN_PROGRESS).exists()
        || call("systemctl", &["is-active", "--quiet", SERVICE]).is_ok()
}

fn is_package(word: &str) -> bool {
    PACKAGES.contains(&word.split(':').next().unwrap_or(word))
}

/// Reads version 2 of apt's hook protocol, in which an action is a line that starts with the package.
fn apt_removes(actions: impl BufRead) -> io::Result<bool> {
    let mut removes = false;
    for line in actions.split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        removes |= line.ends_with(" **REMOVE**") && line.split(' ').next().is_some_and(is_package);
    }
    Ok(removes)
}

fn dpkg_removes(command_line: &str) -> bool {
    let mut words = command_line.split('\0');
    words
        .clone()
        .any(|word| ["-r", "--remove", "-P", "--purge"].contains(&word))
        && words.any(is_package)
}

/// Runs a program, and returns its output.
fn call(program: &str, arguments: &[&str]) -> io::Result<String> {
    let failed = |why: String| {
        io::Error::other(format!("{program} {}: {}", arguments.join(" "), why.trim()))
    };
    let output = Command::new(program)
        .args(arguments)
        .current_dir("/")
        .output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    let [out, errors] =
        [output.stdout, output.stderr].map(|raw| String::from_utf8_lossy(&raw).into_owned());
    match output.status.success() {
        true => Ok(out),
        false => Err(failed(format!("{}\n{out}{errors}", output.status))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removal_of_the_two_packages_is_recognized() {
        for (action, expected) in [
            ("zookeeper 3.8.0-11 > - **REMOVE**", true),
            ("zookeeperd - > - **REMOVE**", true),
            ("zookeeper 3.8.0-11 < 3.8.0-12 **CONFIGURE**", false),
            ("zookeeper-bin 3.8.0-11 > - **REMOVE**", false),
        ] {
            let input =
                format!("VERSION 2\nAPT::Architecture=amd64\n\n{action}\ncurl - < 8 /curl.deb\n");
            assert_eq!(apt_removes(input.as_bytes()).unwrap(), expected, "{action}");
        }
        assert!(dpkg_removes("dpkg\0-P\0zookeeperd:all\0"));
        assert!(
            !dpkg_removes("dpkg\0--configure\0zookeeper\0") && !dpkg_removes("dpkg\0-r\0quorate\0")
        );
    }
}
