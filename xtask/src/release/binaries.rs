//! Writes the prebuilt static binaries for download, named by architecture, and their checksums.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use quorate_testkit::image::{architecture, has_interpreter, hex};

/// Reads a binary for a release, and fails if it is dynamically linked.
pub(super) fn read_static(path: &Path) -> Result<Vec<u8>> {
    let content = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        !has_interpreter(&content),
        "{} is dynamically linked and would not start everywhere; unset RUSTFLAGS, which overrides .cargo/static.toml",
        path.display()
    );
    Ok(content)
}

/// Name of the checksum file, which is in the format of `sha256sum --check`.
const CHECKSUMS: &str = "SHA256SUMS";

/// Writes each binary to `directory` as `NAME-linux-ARCHITECTURE`, and returns the names.
pub(super) fn write(binaries: &[PathBuf], directory: &Path) -> Result<Vec<String>> {
    fs::create_dir_all(directory)
        .with_context(|| format!("cannot make {}", directory.display()))?;
    let mut names = Vec::new();
    for path in binaries {
        let content = read_static(path)?;
        let machine = architecture(&content)
            .with_context(|| format!("{} is no program for x86_64 or ARM64", path.display()))?;
        let name = format!(
            "{}-linux-{machine}",
            path.file_name().unwrap_or_default().display()
        );
        let file = directory.join(&name);
        fs::write(&file, &content).with_context(|| format!("cannot write {}", file.display()))?;
        fs::set_permissions(&file, Permissions::from_mode(0o755))?;
        names.push(name);
    }
    Ok(names)
}

/// Writes the checksums of all non-hidden files in `directory` to `SHA256SUMS`, and returns that file's path.
pub(super) fn write_checksums(directory: &Path) -> Result<PathBuf> {
    let mut sums = std::collections::BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().display().to_string();
        if name != CHECKSUMS && !name.starts_with('.') {
            sums.insert(name, hex(&fs::read(entry.path())?));
        }
    }
    let lines: String = sums
        .iter()
        .map(|(name, sum)| format!("{sum}  {name}\n"))
        .collect();
    let file = directory.join(CHECKSUMS);
    fs::write(&file, lines).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(file)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;

    /// A minimal 64-bit ELF header with the given `e_machine` and no program headers.
    fn program(machine: u8) -> Vec<u8> {
        let mut file = b"\x7fELF\x02".to_vec();
        file.resize(18, 0);
        file.push(machine);
        file.resize(64, 0);
        file
    }

    #[test]
    fn binaries_are_named_by_architecture_and_their_checksums_verify() {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("out");
        let paths = [("one", 62), ("two", 183)].map(|(name, machine)| {
            let path = directory.path().join(name);
            fs::write(&path, program(machine)).unwrap();
            path
        });
        let names = write(&paths, &out).unwrap();
        write_checksums(&out).unwrap();
        assert_eq!(names, ["one-linux-amd64", "two-linux-arm64"]);
        let mode = fs::metadata(out.join("one-linux-amd64")).unwrap();
        assert_eq!(mode.permissions().mode() & 0o777, 0o755);
        let mut check = Command::new("sha256sum");
        check
            .args(["--check", "--strict", CHECKSUMS])
            .current_dir(&out);
        assert!(check.output().unwrap().status.success());
        fs::write(out.join("two-linux-arm64"), "another").unwrap();
        assert!(!check.output().unwrap().status.success());
    }

    #[test]
    fn dynamically_linked_or_non_elf_file_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("script");
        fs::write(&script, "#!/bin/sh\n").unwrap();
        for (path, says) in [
            (PathBuf::from("/bin/sh"), "dynamically linked"),
            (script, "is no program"),
        ] {
            let error = write(&[path], directory.path()).unwrap_err();
            assert!(error.to_string().contains(says), "{error}");
        }
    }
}
