//! Runs each drop-in replacement for a ZooKeeper image as a container runtime would: in its root file system, with its user,
//! environment and command.
//!
//! `container.sh` has those checks. `names.sh` checks that the static binaries resolve host names in the root file systems of
//! other machines. Both need root, and run in their own Linux namespaces.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::shell;
use serde_json::Value;
use xtask::drop_in::{Base, FLAVORS};

fn words(settings: &Value, field: &str) -> Vec<String> {
    let words = settings.get(field).and_then(Value::as_array).into_iter();
    let words = words.flatten().filter_map(Value::as_str);
    words.map(str::to_owned).collect()
}

#[test]
fn each_drop_in_image_serves_and_passes_the_health_checks_of_the_image_it_replaces() -> Result<()> {
    let server = std::env::var("QUORATE_BIN").context("run this with ./run drop-in-test")?;
    let base = Base::new(Path::new(&server), None)?;
    for flavor in &FLAVORS {
        let scratch = tempfile::tempdir()?;
        let root = scratch.path().join("root");
        base.unpack(flavor, &root)?;
        let settings = (flavor.settings)();
        let user = settings.get("User").and_then(Value::as_str).unwrap_or("0");
        let mut command = Command::new("unshare");
        command.args([
            "--mount",
            "--net",
            "--pid",
            "--fork",
            "--mount-proc",
            "bash",
        ]);
        command.arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/drop_in/container.sh"
        ));
        command.arg(flavor.name).arg(&root).arg(user);
        command
            .args(words(&settings, "Entrypoint"))
            .args(words(&settings, "Cmd"));
        let directory = settings.get("WorkingDir").and_then(Value::as_str);
        let status = command
            .env("IMAGE_DIRECTORY", directory.unwrap_or("/"))
            .env("IMAGE_ENV", words(&settings, "Env").join(" "))
            .status()?;
        ensure!(status.success(), "{} failed", flavor.name);
    }
    Ok(())
}

#[test]
fn static_binaries_resolve_names_with_another_glibc_and_without_a_libc() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--fork", "bash"]);
    command.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/drop_in/names.sh"
    ));
    // Debian 12 has glibc 2.36 and Debian 13 has 2.41, so at least one differs from the glibc that is linked into the binaries.
    for suite in ["bookworm", "trixie"] {
        let root = scratch.path().join(suite);
        let mut extract = Command::new("mmdebstrap");
        extract.args([
            "--quiet",
            "--variant=extract",
            "--mode=chrootless",
            "--skip=check/chrootless",
        ]);
        extract.arg("--include=libnss-mdns,libnss-myhostname");
        shell::run(extract.arg(suite).arg(&root))?;
        command.arg(root);
    }
    let status = command.arg(scratch.path().join("empty")).status()?;
    ensure!(status.success(), "names.sh failed");
    Ok(())
}
