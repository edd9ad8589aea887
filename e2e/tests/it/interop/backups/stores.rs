//! Tests backups against MinIO and Azurite, on loopback and with dummy credentials.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_testkit::cache;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Process, Settings, ports, tree, wait_for};
use quorate_testkit::pki::Authority;
use quorate_testkit::shell;
use quorate_testkit::tools::{self, conda};

use super::Backup;
use super::link::Link;
use crate::interop::{LIMIT, write_some};

const START_LIMIT: Duration = Duration::from_secs(90);
const USER: &str = "dummy";
/// A dummy password that is also valid Base64, as Azure account keys must be.
const PASSWORD: &str = "dummypassword000";
const AZURITE: &str = "azurite@3.33.0";

/// Starts a server with `megabytes` of data, so that its next snapshot needs a multipart upload.
fn large_server(megabytes: usize) -> Result<Ensemble> {
    let mut ensemble = Ensemble::start(Kind::Quorate, 1, &Settings::default())?;
    let address = ensemble.server(1)?.client_address();
    let mut client = Client::connect(address, LIMIT)?;
    for node in 0..megabytes {
        client.create(&format!("/large-{node}"), &vec![7; 1_000_000], PERSISTENT)?;
    }
    client.close()?;
    Ok(ensemble)
}

/// Takes backups until the first snapshot expires. Then checks that a restore to the first backup is refused, and that the latest
/// state is restored exactly.
fn round_trip(
    backup: &Backup,
    ensemble: &mut Ensemble,
    before_restore: impl FnOnce(),
) -> Result<()> {
    let server = ensemble.server(1)?;
    let first = backup.once(server, &[])?;
    write_some(server.client_address(), "/a")?;
    wait_for("the expiry of the first snapshot", START_LIMIT, || {
        backup.once(server, &["--snapshot-every=1s", "--keep=1s"])?;
        let listed = shell::run(&mut backup.command(&["backup", "list"])?)?;
        ensure!(!listed.contains("snapshot.0 "), "{listed}");
        Ok(())
    })?;
    ensure!(
        backup.restored(&["--zxid", &first])?.is_err(),
        "{first} has not expired"
    );
    write_some(server.client_address(), "/b")?;
    backup.once(server, &[])?;
    shell::run(&mut backup.command(&["backup", "verify"])?)?;
    before_restore();
    tree::check_equal(
        &tree::read(server.client_address())?,
        &backup.restored(&[])??,
    )
}

struct Minio<'a> {
    _process: Process,
    home: &'a Path,
    address: SocketAddr,
}

impl<'a> Minio<'a> {
    /// Starts MinIO with a certificate from a private CA, and creates a bucket whose objects are locked for a day.
    fn start(home: &'a Path) -> Result<Self> {
        let authority = Authority::new("private");
        let signed = authority.key_store("minio", 2090);
        let (key, certificate) =
            signed.split_at(signed.find("-----BEGIN CERT").context("no certificate")?);
        for (name, text) in [
            ("ca.pem", &*authority.pem),
            ("private.key", key),
            ("public.crt", certificate),
        ] {
            fs::write(home.join(name), text)?;
        }
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
        let mut command = Command::new(conda::MINIO.install()?);
        command.args(["server", "--quiet", "--address", &address.to_string()]);
        command.arg("--certs-dir").arg(home).arg(home.join("data"));
        command.env_clear().env("HOME", home);
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let minio = Self {
            _process: Process::start(&mut command, &home.join("minio.log"))?,
            home,
            address,
        };
        conda::MINIO_CLIENT.install()?;
        wait_for("a bucket", START_LIMIT, || {
            minio.client("mb --with-lock own/locked")
        })?;
        minio.client("retention set --default compliance 1d own/locked")?;
        Ok(minio)
    }

    fn client(&self, words: &str) -> Result<String> {
        let mut command = Command::new(conda::MINIO_CLIENT.install()?);
        command.env_clear().env("HOME", self.home);
        command.env(
            "MC_HOST_own",
            format!("https://{USER}:{PASSWORD}@{}", self.address),
        );
        shell::run(
            command
                .args(["--insecure", "--json"])
                .args(words.split(' ')),
        )
    }

    fn backup(&self, link: &Link) -> Backup {
        Backup {
            url: "s3://locked/orders".into(),
            variables: vec![
                ("AWS_ENDPOINT", format!("https://{}", self.address)),
                ("AWS_REGION", "us-east-1".into()),
                ("AWS_ACCESS_KEY_ID", USER.into()),
                ("AWS_SECRET_ACCESS_KEY", PASSWORD.into()),
                (
                    "AWS_CA_BUNDLE",
                    self.home.join("ca.pem").display().to_string(),
                ),
                ("HTTPS_PROXY", format!("http://{}", link.address)),
            ],
        }
    }
}

#[test]
fn backup_round_trips_through_s3_with_object_lock_over_slow_interrupted_link() -> Result<()> {
    let home = tempfile::tempdir()?;
    let minio = Minio::start(home.path())?;
    let link = Link::to(minio.address)?;
    let (up, down) = (&link.state.up, &link.state.down);
    up.rate.store(8 << 20, Relaxed);
    up.breaks_every.store(21 << 20, Relaxed);
    down.breaks_every.store(5 << 20, Relaxed);
    // Slow down the restore too, so that it cannot rely on the object store client's built-in retries. These end after three broken
    // connections, or at the first break after 30 s.
    let slow_down = || down.rate.store(700_000, Relaxed);
    round_trip(&minio.backup(&link), &mut large_server(27)?, slow_down)?;
    let breaks = [up, down].map(|direction| direction.breaks.load(Relaxed));
    ensure!(
        breaks[0] >= 2 && breaks[1] >= 5,
        "the link broke {breaks:?} times"
    );
    let versions = minio.client("ls --recursive --versions own/locked")?;
    let is_rewrite = |line: &&str| {
        !line.contains("\"versionOrdinal\":1,") && !line.contains("\"isDeleteMarker\":true")
    };
    let rewritten = versions.lines().find(is_rewrite);
    ensure!(
        versions.contains("log.1") && rewritten.is_none(),
        "{rewritten:?} in {versions}"
    );
    let erased = minio.client("rm --recursive --force --versions own/locked/orders");
    ensure!(erased.is_err(), "the objects were not locked");
    Ok(())
}

#[test]
fn backup_agent_terminated_during_upload_leaves_no_incomplete_multipart_upload() -> Result<()> {
    let home = tempfile::tempdir()?;
    let minio = Minio::start(home.path())?;
    let (link, mut ensemble) = (Link::to(minio.address)?, large_server(20)?);
    let (backup, server) = (minio.backup(&link), ensemble.server(1)?);
    let zxid = backup.once(server, &[])?;
    link.state.up.rate.store(200_000, Relaxed);
    let mut command = backup.agent(server, &["--snapshot-every=1s"])?;
    let mut agent = Process::start(&mut command, &home.path().join("agent.log"))?;
    let name = format!("snapshot.{}", zxid.trim_start_matches("0x"));
    let unfinished = || {
        minio.client(&format!(
            "ls --incomplete own/locked/orders/version-2/{name}"
        ))
    };
    wait_for("an upload", START_LIMIT, || match unfinished() {
        Ok(listed) if listed.contains(&name) => Ok(()),
        other => bail!("{other:?}"),
    })?;
    ensure!(agent.terminate()?.success(), "{}", agent.said()?);
    let listed = unfinished().unwrap_or_else(|error| error.to_string());
    ensure!(!listed.contains("\"status\":\"success\""), "{listed}");
    Ok(())
}

/// A Node.js script that creates an Azure blob container, with a request that is signed by the account key.
const CREATE_CONTAINER: &str = r#"
const [url, account, key] = process.argv.slice(1);
const headers = {"x-ms-date": new Date().toUTCString(), "x-ms-version": "2021-10-04"};
const signed = "PUT" + "\n".repeat(12) + Object.entries(headers).map(h => h.join(":") + "\n").join("") +
  `/${account}${new URL(url).pathname}\nrestype:container`;
const signature = require("crypto").createHmac("sha256", Buffer.from(key, "base64")).update(signed).digest("base64");
headers.authorization = `SharedKey ${account}:${signature}`;
fetch(url + "?restype=container", {method: "PUT", headers}).then(answer => process.exit(answer.ok ? 0 : 1));
"#;

#[test]
fn backup_round_trips_through_azurite_blob_store() -> Result<()> {
    let (home, node) = (tempfile::tempdir()?, tools::of_run("node")?);
    let installed = cache::directory()?.join(AZURITE);
    let program = installed.join("node_modules/.bin/azurite-blob");
    if !program.exists() {
        let mut npm = Command::new(&node);
        npm.arg(node.with_file_name("npm")).args([
            "install",
            "--no-audit",
            "--ignore-scripts",
            AZURITE,
        ]);
        shell::run(npm.arg("--prefix").arg(&installed))?;
    }
    let port = ports::free()?.to_string();
    let mut command = Command::new(&node);
    command
        .arg(program)
        .args(["--blobHost", "127.0.0.1", "--blobPort", &port]);
    command
        .args(["--skipApiVersionCheck", "--location"])
        .arg(home.path());
    command.env("AZURITE_ACCOUNTS", format!("{USER}:{PASSWORD}"));
    let azurite = Process::start(&mut command, &home.path().join("azurite.log"))?;
    let endpoint = format!("http://127.0.0.1:{port}/{USER}");
    wait_for("a container", START_LIMIT, || {
        let words = [
            "-e",
            CREATE_CONTAINER,
            &format!("{endpoint}/backups"),
            USER,
            PASSWORD,
        ];
        shell::call(&node, &words).map_err(|error| anyhow!("{error:#}: {}", azurite.log_tail()))
    })?;
    let backup = Backup {
        url: "az://backups/orders".into(),
        variables: vec![
            ("AZURE_STORAGE_ENDPOINT", endpoint),
            ("AZURE_ALLOW_HTTP", "true".into()),
            ("AZURE_STORAGE_ACCOUNT_NAME", USER.into()),
            ("AZURE_STORAGE_ACCOUNT_KEY", PASSWORD.into()),
        ],
    };
    round_trip(&backup, &mut large_server(10)?, || {})
}
