//! The settings of a server that belongs to a site (`quorate.site.*`).

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use quorate_admin::ADMIN_PORT;
use quorate_zoo_cfg::parser::passwords::{FILE_LEN_MAX, parse_site_secret};
use quorate_zoo_cfg::parser::{ConfigError, Reader, comma_list};
use zk_wire::Sid;
use zk_wire::membership::{HostPort, Membership, Role, ServerSpec};

use super::files::replace;
use super::identity::PodIdentity;
use super::joining::{self, CLIENT_PORT, check_host};
use super::members_file;
use super::read_at_most;

const SECRET_KEY: &str = "quorate.site.secretFile";
const CONTACT_KEY: &str = "quorate.site.requireContact";
const SEEDS_KEY: &str = "quorate.site.seeds";
const PEER_PORTS_KEY: &str = "quorate.site.peerPorts";
const ADMIN_PORT_PREFIX: &str = "quorate.site.adminPort.";

/// Maximum number of seeds, all of which are queried concurrently.
const SEEDS_MAX: usize = 64;

/// The marker file in the data directory that keeps a fenced server from starting. It contains the reason.
const HALTED_FILE: &str = "quorate.halted";

/// Maximum number of bytes that are read of the reason in [`HALTED_FILE`].
const REASON_LEN_MAX: u64 = 4096;

/// The settings of a site that are fixed at startup.
#[derive(Debug, Clone)]
pub struct SiteSettings {
    /// This server's line while the membership does not list it. Its host is `--pod-host`.
    pub own: ServerSpec,
    /// The admin ports that differ from the default, by server id (`quorate.site.adminPort.N`).
    pub admin_ports: BTreeMap<Sid, u16>,
    /// Whether silence of another site keeps this server from starting (`quorate.site.requireContact`). `None` if the
    /// key is not set.
    pub requires_contact: Option<bool>,
    secret_file: PathBuf,
    members_file: PathBuf,
    halted_file: PathBuf,
}

/// An entry of `quorate.site.seeds`: a server from which the membership can be learned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// The server's host and client port.
    pub client: HostPort,
    /// The server's admin port.
    pub admin_port: u16,
}

impl SiteSettings {
    /// Reads the keys. Returns `None` if `quorate.site.secretFile` is not set.
    pub(super) fn read(
        r: &Reader,
        data_dir: &Path,
        pod: Option<&PodIdentity>,
    ) -> Result<Option<Self>, ConfigError> {
        let requires_contact = r
            .text(CONTACT_KEY)
            .map(|_| r.boolean(CONTACT_KEY))
            .transpose()?;
        let Some(secret_file) = r.absolute_path(SECRET_KEY, "/etc/quorate/site/password")? else {
            return match r.text(SEEDS_KEY) {
                Some(_) => Err(r.invalid(SEEDS_KEY, format!("{SECRET_KEY} is missing; add it"))),
                None => Ok(None),
            };
        };
        let Some(members_file) = members_file::path(r)? else {
            let why = "a site needs quorate.members.file; add for example quorate.members.file=/data/members";
            return Err(r.invalid(SECRET_KEY, why));
        };
        let Some((pod, host)) = pod.and_then(|pod| Some((pod, pod.host.as_deref()?))) else {
            let why = "a site needs the name at which other servers reach this one; add --pod-name, --id-base and \
                       --pod-host";
            return Err(r.invalid(SECRET_KEY, why));
        };
        let halted_file = data_dir.join(HALTED_FILE);
        check_not_halted(&halted_file)?;
        Ok(Some(Self {
            own: own_line(r, host, pod.observes)?,
            admin_ports: admin_ports(r)?,
            requires_contact,
            secret_file,
            members_file,
            halted_file,
        }))
    }

    /// Reads the shared secret from its file, without trailing whitespace. Blocks.
    ///
    /// # Errors
    /// Fails with a message if the file is unreadable, empty or too long.
    pub fn read_secret(&self) -> Result<Vec<u8>, String> {
        let problem = match read_at_most(&self.secret_file, FILE_LEN_MAX + 1) {
            Err(e) => e.to_string(),
            Ok(raw) => match parse_site_secret(&raw) {
                Ok(secret) => return Ok(secret.to_vec()),
                Err(e) => e.to_string(),
            },
        };
        Err(format!(
            "this server's site secret is missing: {}: {problem}; give all sites the same secret",
            self.secret_file.display()
        ))
    }

    /// Durably makes `config` the membership for the next start, unless the members file is at least as new. The
    /// storage thread, which writes the same file, must have stopped.
    ///
    /// # Errors
    /// Fails if the members file cannot be read or written.
    pub fn adopt(&self, config: &Membership) -> Result<(), ConfigError> {
        members_file::commit_if_newer(&self.members_file, config)
    }

    /// Durably keeps this server from starting again with its data directory.
    ///
    /// # Errors
    /// Fails if the marker file cannot be written.
    pub fn halt(&self, reason: &str) -> Result<(), ConfigError> {
        replace(&self.halted_file, reason).map_err(ConfigError::io(&self.halted_file, "write"))
    }
}

fn check_not_halted(file: &Path) -> Result<(), ConfigError> {
    let reason = match read_at_most(file, REASON_LEN_MAX) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(ConfigError::io(file, "read"))?,
    };
    Err(ConfigError::Contradiction {
        path: file.to_owned(),
        reason: format!(
            "a forced recovery in another site has replaced this server's history, and this server cannot follow it: \
             {}. Its data is unchanged. After correcting that, remove this file",
            String::from_utf8_lossy(&reason).trim_end()
        ),
    })
}

/// Builds this server's line. It never takes its ports from the members, because other sites may use different ones.
fn own_line(r: &Reader, host: &str, observes: bool) -> Result<ServerSpec, ConfigError> {
    let role = match observes {
        true => Role::Observer,
        false => Role::Participant,
    };
    let mut line = joining::own_line(r, host, role, &Membership::default())?;
    if let Some(text) = r.text(PEER_PORTS_KEY) {
        let ports = text.split_once(':');
        let ports = ports.and_then(|(quorum, election)| port(quorum).zip(port(election)));
        let ports = ports.filter(|(quorum, election)| quorum != election);
        let why = "write the quorum port and the election port, for example 2888:3888";
        (line.quorum_port, line.election_port) =
            ports.ok_or_else(|| r.invalid(PEER_PORTS_KEY, why))?;
    }
    Ok(line)
}

/// Reads `quorate.site.adminPort.N`.
pub(super) fn admin_ports(r: &Reader) -> Result<BTreeMap<Sid, u16>, ConfigError> {
    let mut ports = BTreeMap::new();
    for (id, property) in r.with_prefix(ADMIN_PORT_PREFIX) {
        let key = format!("{ADMIN_PORT_PREFIX}{id}");
        let why = format!("write a server id and a port, for example {ADMIN_PORT_PREFIX}3=8081");
        let entry = id.parse().ok().map(Sid).zip(port(&property.value));
        ports.extend([entry.ok_or_else(|| r.invalid(&key, why))?]);
    }
    Ok(ports)
}

fn port(text: &str) -> Option<u16> {
    text.trim().parse().ok().filter(|port| *port != 0)
}

/// Reads `quorate.site.seeds`.
pub(super) fn seeds(r: &Reader) -> Result<Vec<Seed>, ConfigError> {
    let entries: Vec<&str> = comma_list(r.text(SEEDS_KEY).unwrap_or_default()).collect();
    if entries.len() > SEEDS_MAX {
        return Err(r.invalid(SEEDS_KEY, format!("write at most {SEEDS_MAX} seeds")));
    }
    let parse = |entry: &str| {
        let why = format!("{entry:?} is not a seed; write host or host:clientPort");
        Seed::parse(entry).ok_or_else(|| r.invalid(SEEDS_KEY, why))
    };
    entries.into_iter().map(parse).collect()
}

impl Seed {
    /// Parses `host[:clientPort[:adminPort]]`. An IPv6 address needs brackets if a port follows.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, rest) = match text.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None if text.parse::<Ipv6Addr>().is_ok() => (text, ""),
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        check_host(host).ok()?;
        let (client_port, admin_port) = match rest.split(':').collect::<Vec<_>>().as_slice() {
            [""] => (CLIENT_PORT, ADMIN_PORT),
            ["", client] => (port(client)?, ADMIN_PORT),
            ["", client, admin] => (port(client)?, port(admin)?),
            _ => return None,
        };
        let client = HostPort {
            host: host.to_owned(),
            port: client_port,
        };
        Some(Self { client, admin_port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{JvmFlags, Settings};

    fn load(dir: &Path, lines: &str) -> Result<Settings, String> {
        let (path, home) = (dir.join("zoo.cfg"), dir.display());
        let text = format!(
            "dataDir={home}\ninitLimit=5\nsyncLimit=2\nquorate.members.file={home}/members\n\
             {SECRET_KEY}={home}/secret\n{lines}"
        );
        std::fs::write(&path, text).unwrap();
        let pod = PodIdentity {
            name: "zoo-8".into(),
            id_base: 1,
            host: Some("own".into()),
            observes: false,
        };
        Settings::load(&path, Some(&pod), &JvmFlags::default()).map_err(|e| e.to_string())
    }

    #[test]
    fn seed_address_parses_as_host_with_optional_client_and_admin_ports() {
        for (text, expected) in [
            ("a", Some("a:2181 8080")),
            ("a:1", Some("a:1 8080")),
            ("a:1:2", Some("a:1 2")),
            ("fd00::1", Some("[fd00::1]:2181 8080")),
            ("[fd00::1]:1", Some("[fd00::1]:1 8080")),
            ("[fd00::1]1", None),
            ("a:", None),
            ("a:0", None),
            ("a:1:2:3", None),
            ("a/b", None),
            (":1", None),
        ] {
            let seed = Seed::parse(text).map(|seed| format!("{} {}", seed.client, seed.admin_port));
            assert_eq!(seed.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn server_absent_from_member_list_loads_with_default_or_configured_peer_ports() {
        let dir = tempfile::tempdir().unwrap();
        for (lines, expected) in [
            ("", "own:2888:3888:participant;0.0.0.0:2181"),
            ("server.1=a:1:2;3", "own:2888:3888:participant;0.0.0.0:2181"),
            (
                "quorate.site.peerPorts=4:5",
                "own:4:5:participant;0.0.0.0:2181",
            ),
        ] {
            let settings = load(dir.path(), lines).unwrap();
            assert_eq!(settings.own_id(), Some(Sid(9)));
            assert_eq!(settings.joining.unwrap().to_string(), expected);
        }
        for bad in [
            "quorate.site.peerPorts=4:4",
            "quorate.site.adminPort.x=1",
            "quorate.site.seeds=a b",
        ] {
            assert!(load(dir.path(), bad).unwrap_err().contains(bad), "{bad}");
        }
    }

    #[test]
    fn shared_secret_file_is_read_without_trailing_newline() {
        let dir = tempfile::tempdir().unwrap();
        let site = load(dir.path(), "").unwrap().site.unwrap();
        assert!(site.read_secret().unwrap_err().contains("is missing"));
        for (content, expected) in [("pw", Some("pw")), ("pw\r\n", Some("pw")), ("\n", None)] {
            std::fs::write(dir.path().join("secret"), content).unwrap();
            assert_eq!(
                site.read_secret().ok().as_deref(),
                expected.map(str::as_bytes)
            );
        }
    }

    #[test]
    fn received_membership_config_does_not_overwrite_stored_one_with_higher_version() {
        let dir = tempfile::tempdir().unwrap();
        let site = load(dir.path(), "").unwrap().site.unwrap();
        for (offered, kept) in [(0, 0), (5, 5), (4, 5)] {
            let config = Membership::parse(&format!("server.1=a:1:2\nversion={offered}")).unwrap();
            site.adopt(&config).unwrap();
            let loaded = load(dir.path(), "").unwrap().loaded_membership;
            assert_eq!((loaded.version, loaded.servers.len()), (kept, 1));
        }
    }
}
