//! Builds the images of the server and the operator. The `Dockerfile` builds the same images, and `./run docker-test`
//! compares them.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use quorate_testkit::docs::root;
use quorate_testkit::image::{USER, write_layers};
use serde_json::json;

use crate::layer::Layer;

/// The user and the group of [`USER`].
const OWNER: u64 = 65532;

/// Writes the image of the server as an archive.
///
/// # Errors
/// Fails if `binary` cannot be read or `out` cannot be written.
pub fn write_server(binary: &Path, reference: &str, out: &Path) -> Result<()> {
    let (program, architecture) = Layer::of_binary("quorate", binary)?;
    let mut files = Layer::new();
    files.directory("data", 0o755, OWNER, OWNER)?;
    files.directory("quorate-dev", 0o755, OWNER, OWNER)?;
    files.directory("tmp", 0o1777, 0, 0)?;
    files.directory("conf", 0o755, 0, 0)?;
    let config = std::fs::read(root().join("deploy/image/zoo.cfg"))?;
    files.file("conf/zoo.cfg", 0o644, &config)?;
    let nanoseconds = |seconds| Duration::from_secs(seconds).as_nanos();
    let settings = json!({
        "User": USER,
        "WorkingDir": "/",
        "Entrypoint": ["/quorate"],
        "Cmd": ["serve", "/conf/zoo.cfg"],
        "Env": ["QUORATE_DEV_ALL_INTERFACES=true"],
        "Volumes": {"/data": {}},
        "ExposedPorts": {"2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}, "8080/tcp": {}},
        "Healthcheck": {
            "Test": ["CMD", "/quorate", "container", "health"],
            "Interval": nanoseconds(5),
            "Timeout": nanoseconds(10),
            "StartPeriod": nanoseconds(600),
        },
    });
    write_layers(
        reference,
        architecture,
        &settings,
        &[&program, &files.finish()?],
        out,
    )
    .map(drop)
}

/// Writes the image of the operator as an archive.
///
/// # Errors
/// As [`write_server`].
pub fn write_operator(binary: &Path, reference: &str, out: &Path) -> Result<()> {
    let (program, architecture) = Layer::of_binary("quorate-operator", binary)?;
    let settings = json!({ "User": USER, "WorkingDir": "/", "Entrypoint": ["/quorate-operator"] });
    write_layers(reference, architecture, &settings, &[&program], out).map(drop)
}
