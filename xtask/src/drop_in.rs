//! Builds the drop-in replacements for the official, Bitnami and Confluent ZooKeeper images.
//!
//! The images share two layers: a few Debian packages, and the server. A third layer has the scripts and directories of
//! the original. Each original needs its own image because of its `VOLUME` declarations: a missing volume would lose
//! data when a container is recreated, and an extra one would hide a directory of a mounted volume.
//!
//! The `Dockerfile` copies these files and repeats the settings. `./run docker-test` compares the results.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use quorate_testkit::docs::root;
use quorate_testkit::image;
use quorate_testkit::shell;
use serde_json::{Value, json};

use crate::layer::Layer;

const SUITE: &str = "bookworm";

/// Debian packages with the tools that the original images' Helm charts and health checks call.
pub const PACKAGES: &str = "bash,ca-certificates,coreutils,curl,debianutils,diffutils,findutils,gosu,grep,gzip,hostname,libc-bin,mawk,netcat-openbsd,openssl,procps,sed,tar,util-linux,wget";

/// mmdebstrap hook that records the packages for vulnerability scanners, creates command symlinks and the CA bundle, and removes
/// documentation and files copied from the build host.
const EXTRACT_HOOK: &str = r#"set -e; cd "$1"; mkdir -p var/lib/dpkg/status.d
for p in var/cache/apt/archives/*.deb; do dpkg-deb -f "$p" > "var/lib/dpkg/status.d/$(dpkg-deb -f "$p" Package)"; done
ln -s bash bin/sh; ln -s nc.openbsd bin/nc; ln -s mawk usr/bin/awk; ln -s which.debianutils usr/bin/which
cat usr/share/ca-certificates/mozilla/*.crt > etc/ssl/certs/ca-certificates.crt
rm -rf etc/apt/sources.list* etc/hostname etc/resolv.conf usr/share/info usr/share/locale usr/share/man"#;

/// The definition of one image that is a drop-in replacement for a third-party ZooKeeper image.
#[derive(Debug)]
pub struct Flavor {
    /// Name of the image's repository.
    pub name: &'static str,
    /// The id of the `zookeeper` user, who owns `directories`. The same as in the image that is replaced.
    uid: u64,
    directories: &'static [&'static str],
    /// Scripts to install, as pairs of path in the image and source file in `deploy/drop-in`.
    scripts: &'static [(&'static str, &'static str)],
    /// Returns the symbolic links, as pairs of path and target.
    links: fn() -> Vec<(String, &'static str)>,
    /// Returns the container settings (entrypoint, environment, volumes, ports) as an OCI image `config` object.
    pub settings: fn() -> Value,
}

/// The drop-in replacements for the official, Bitnami and Confluent ZooKeeper images.
pub const FLAVORS: [Flavor; 3] = [
    Flavor {
        name: "quorate-for-official",
        uid: 1000,
        directories: &["conf", "data", "datalog", "logs", "apache-zookeeper-bin"],
        scripts: &[
            ("docker-entrypoint.sh", "official-entrypoint.sh"),
            ("apache-zookeeper-bin/bin/zkCleanup.sh", "zkCleanup.sh"),
            ("apache-zookeeper-bin/bin/zkCli.sh", "zkCli.sh"),
            ("apache-zookeeper-bin/bin/zkServer.sh", "zkServer.sh"),
        ],
        links: release_directories,
        settings: || {
            json!({
                "Entrypoint": ["/docker-entrypoint.sh"],
                "Cmd": ["zkServer.sh", "start-foreground"],
                "Env": [PATH, "ZOO_CONF_DIR=/conf", "ZOOCFGDIR=/conf", "ZOO_DATA_DIR=/data", "ZOO_DATA_LOG_DIR=/datalog", "ZOO_LOG_DIR=/logs",
                    "ZOO_TICK_TIME=2000", "ZOO_INIT_LIMIT=5", "ZOO_SYNC_LIMIT=2", "ZOO_AUTOPURGE_PURGEINTERVAL=0",
                    "ZOO_AUTOPURGE_SNAPRETAINCOUNT=3", "ZOO_MAX_CLIENT_CNXNS=60", "ZOO_STANDALONE_ENABLED=true",
                    "ZOO_ADMINSERVER_ENABLED=true", "QUORATE_APACHE_LOG_LINES=true"],
                "WorkingDir": "/apache-zookeeper-bin",
                "Volumes": {"/data": {}, "/datalog": {}, "/logs": {}},
                "ExposedPorts": {"2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}, "8080/tcp": {}},
            })
        },
    },
    Flavor {
        name: "quorate-for-bitnami",
        uid: 1001,
        directories: &[
            "bitnami/zookeeper",
            "bitnami/zookeeper/data",
            "opt/bitnami/zookeeper/conf",
            "opt/bitnami/zookeeper/logs",
        ],
        scripts: &[
            ("entrypoint.sh", "bitnami-entrypoint.sh"),
            ("run.sh", "bitnami-run.sh"),
            (
                "opt/bitnami/scripts/zookeeper/entrypoint.sh",
                "bitnami-entrypoint.sh",
            ),
            ("opt/bitnami/scripts/zookeeper/run.sh", "bitnami-run.sh"),
            (
                "opt/bitnami/scripts/zookeeper/healthcheck.sh",
                "bitnami-healthcheck.sh",
            ),
            ("opt/bitnami/scripts/zookeeper/setup.sh", "bitnami-setup.sh"),
            ("usr/local/bin/wait-for-port", "bitnami-wait-for-port.sh"),
            ("opt/bitnami/zookeeper/bin/zkCleanup.sh", "zkCleanup.sh"),
            ("opt/bitnami/zookeeper/bin/zkCli.sh", "zkCli.sh"),
            ("opt/bitnami/zookeeper/bin/zkServer.sh", "zkServer.sh"),
            ("usr/local/bin/keytool", "bitnami-keytool.sh"),
        ],
        links: Vec::new,
        settings: || {
            json!({
                "User": "1001",
                "Entrypoint": ["/opt/bitnami/scripts/zookeeper/entrypoint.sh"],
                "Cmd": ["/opt/bitnami/scripts/zookeeper/run.sh"],
                "Env": [PATH, "HOME=/", "ZOOCFGDIR=/opt/bitnami/zookeeper/conf", "BITNAMI_APP_NAME=zookeeper", "QUORATE_APACHE_LOG_LINES=true"],
                "ExposedPorts": {"2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}, "8080/tcp": {}},
            })
        },
    },
    Flavor {
        name: "quorate-for-confluent",
        uid: 1000,
        directories: &[
            "etc/kafka",
            "etc/zookeeper/secrets",
            "home/appuser",
            "var/log/kafka",
            "var/lib/zookeeper",
            "var/lib/zookeeper/data",
            "var/lib/zookeeper/log",
        ],
        scripts: &[
            ("etc/confluent/docker/run", "confluent-steps.sh"),
            ("etc/confluent/docker/configure", "confluent-steps.sh"),
            ("etc/confluent/docker/ensure", "confluent-steps.sh"),
            ("etc/confluent/docker/launch", "confluent-steps.sh"),
            ("usr/local/bin/cub", "confluent-cub.sh"),
            (
                "usr/local/bin/zookeeper-server-start",
                "confluent-server-start.sh",
            ),
            ("usr/local/bin/zookeeper-shell", "confluent-shell.sh"),
        ],
        // The original has these programs in /usr/bin, of which its /bin is an alias.
        links: || {
            let links = [
                (
                    "zookeeper-server-start",
                    "/usr/local/bin/zookeeper-server-start",
                ),
                ("zookeeper-shell", "/usr/local/bin/zookeeper-shell"),
            ];
            let in_directory =
                |directory| links.map(|(name, target)| (format!("{directory}/{name}"), target));
            ["bin", "usr/bin"].map(in_directory).concat()
        },
        settings: || {
            json!({
                "User": "1000:1000",
                "Cmd": ["/etc/confluent/docker/run"],
                "Env": [PATH, "ZOOCFGDIR=/etc/kafka", "ZOOCFG=zookeeper.properties", "COMPONENT=zookeeper", "QUORATE_APACHE_LOG_LINES=true"],
                "WorkingDir": "/home/appuser",
                "Volumes": {"/etc/zookeeper/secrets": {}, "/var/lib/zookeeper/data": {}, "/var/lib/zookeeper/log": {}},
                "ExposedPorts": {"2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}},
            })
        },
    },
];

const PATH: &str = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

const COMMON_SCRIPTS: [(&str, &str); 3] = [
    ("usr/local/bin/zkCleanup.sh", "zkCleanup.sh"),
    ("usr/local/bin/zkCli.sh", "zkCli.sh"),
    ("usr/local/bin/zkServer.sh", "zkServer.sh"),
];

/// The releases of the official image, as the minor version of ZooKeeper 3 and its last patch version.
const OFFICIAL_RELEASES: [(u8, u8); 5] = [(5, 10), (6, 4), (7, 2), (8, 7), (9, 7)];

/// The official image names its working directory after its release, and set-ups spell out that path.
fn release_directories() -> Vec<(String, &'static str)> {
    let releases = OFFICIAL_RELEASES.into_iter();
    let releases = releases.flat_map(|(minor, last)| (0..=last).map(move |patch| (minor, patch)));
    let link = |(minor, patch)| {
        (
            format!("apache-zookeeper-3.{minor}.{patch}-bin"),
            "apache-zookeeper-bin",
        )
    };
    releases.map(link).collect()
}

/// The layers that all replacements for third-party ZooKeeper images share, for one architecture.
#[derive(Debug)]
pub struct Base {
    architecture: &'static str,
    debian: Vec<u8>,
    server: Vec<u8>,
}

impl Base {
    /// Builds the shared layers for the architecture of the static binary `server`. The Debian packages are only
    /// extracted, never executed. They come from the mirrors in the file `apt_sources`, or else from Debian's.
    ///
    /// # Errors
    /// Fails if the binary cannot be read, or if mmdebstrap is missing or fails.
    pub fn new(server: &Path, apt_sources: Option<&Path>) -> Result<Self> {
        let (server, architecture) = Layer::of_binary("quorate", server)?;
        let out = tempfile::Builder::new().suffix(".tar").tempfile()?;
        let mut command = Command::new("mmdebstrap");
        command.args(["--quiet", "--variant=extract", "--mode=chrootless"]);
        // The check refuses root because maintainer scripts would run outside a chroot. Extraction runs none.
        command.arg("--skip=check/chrootless");
        command.arg(format!("--architectures={architecture}"));
        command.args([
            format!("--include={PACKAGES}"),
            format!("--extract-hook={EXTRACT_HOOK}"),
        ]);
        command.arg(SUITE).arg(out.path()).args(apt_sources);
        shell::run(command.env("SOURCE_DATE_EPOCH", "0"))?;
        Ok(Self {
            architecture,
            debian: fs::read(out.path())?,
            server,
        })
    }

    /// Writes the image for `flavor` as an archive to `out`.
    ///
    /// # Errors
    /// Fails if a script cannot be read or `out` cannot be written.
    pub fn write(&self, flavor: &Flavor, reference: &str, out: &Path) -> Result<()> {
        let layers = [self.debian.as_slice(), &self.server, &flavor.layer()?];
        let settings = (flavor.settings)();
        image::write_layers(reference, self.architecture, &settings, &layers, out).map(drop)
    }

    /// Unpacks the root file system of `flavor` into `directory`. The owners of the files need root.
    ///
    /// # Errors
    /// Fails if a script cannot be read, or if tar fails.
    pub fn unpack(&self, flavor: &Flavor, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory)?;
        for layer in [&self.debian, &self.server, &flavor.layer()?] {
            let archive = tempfile::NamedTempFile::new()?;
            fs::write(&archive, layer)?;
            let mut tar = Command::new("tar");
            // The runtime provides the devices, which a rootless build could not create.
            tar.args(["--numeric-owner", "--exclude=./dev/*", "-xf"]);
            shell::run(tar.arg(archive.path()).arg("-C").arg(directory))?;
        }
        Ok(())
    }
}

impl Flavor {
    fn layer(&self) -> Result<Vec<u8>> {
        let mut layer = Layer::new();
        let uid = self.uid;
        for directory in self.directories {
            // Writable by group 0, the group of the arbitrary user ids that platforms such as OpenShift assign.
            layer.directory(directory, 0o775, uid, 0)?;
        }
        for (path, script) in self.scripts.iter().chain(&COMMON_SCRIPTS) {
            let script = fs::read(root().join("deploy/drop-in").join(script))?;
            layer.file(path, 0o755, &script)?;
        }
        for (path, target) in (self.links)() {
            layer.link(&path, target)?;
        }
        let users = format!(
            "root:x:0:0::/root:/bin/bash\nzookeeper:x:{uid}:0::/:/bin/bash\nappuser:x:1000:1000::/home/appuser:/bin/bash\nnobody:x:65534:65534::/:/bin/false\n"
        );
        layer.file("etc/passwd", 0o644, users.as_bytes())?;
        let groups = b"root:x:0:\nzookeeper:x:1000:\nappuser:x:1000:\nnogroup:x:65534:\n";
        layer.file("etc/group", 0o644, groups)?;
        layer.finish()
    }
}
