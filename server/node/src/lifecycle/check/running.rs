//! Compares the running ZooKeeper with what Quorate would be: options, directories, ports and logins.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

use quorate_admin::four_letter::{self, Srvr};
use quorate_admin::remote;
use quorate_settings::{
    BindAddress, ConfigError, JvmFlags, LoginFiles, MetricsProvider, Mode, RunningZooKeeper,
    Settings,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;
use zk_client::{Client, ConnectString, Login, Options, State};
use zk_wire::Zxid;
use zk_wire::client::ErrorCode;

use super::Report;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of SASL users whose passwords are tried.
const LOGINS_MAX: usize = 50;

/// The error with which a server closes a session that lacks a required login.
const LOGIN_REQUIRED: i32 = -124;

/// The first version in which `fips-mode` turns off logins with DIGEST-MD5.
const FIPS_REFUSES_PASSWORDS: [u32; 3] = [3, 9, 4];

/// The client port without TLS, at which a server may be running.
pub(super) struct ClientPort(String);

impl ClientPort {
    pub(super) fn of(settings: &Settings) -> Option<Self> {
        let bind = settings
            .client
            .as_ref()
            .filter(|_| settings.plain_client_port);
        bind.map(|bind| Self(bind.local_address()))
    }

    /// Returns the answer to a four-letter word.
    pub(super) fn ask(&self, word: &str) -> Option<String> {
        let ask = async {
            four_letter::ask(TcpStream::connect(&self.0).await?, &format!("{word}\n")).await
        };
        remote::block_on(async { timeout(RESPONSE_TIMEOUT, ask).await? }).ok()
    }

    /// Returns the last transaction that the server has applied, or zero if that is unknown.
    pub(super) fn last_zxid(&self) -> Option<Zxid> {
        let zxid = Srvr::parse(&self.ask("srvr")?).zxid?;
        // A new leader reports the start of its epoch, which is no transaction.
        Some(if zxid.counter() == 0 {
            Zxid::ZERO
        } else {
            zxid
        })
    }

    fn version(&self) -> Option<[u32; 3]> {
        let answer = self.ask("srvr")?;
        let mut parts = Srvr::parse(&answer).build?.split(['.', '-', ',']);
        let mut next = || parts.next()?.parse().ok();
        Some([next()?, next()?, next()?])
    }

    /// Returns whether the server serves a session with this login; `None` without a clear answer.
    fn accepts(&self, login: Option<Login>) -> Option<bool> {
        let connect = ConnectString::parse(&self.0).ok()?;
        let attempt = async {
            let options = Options {
                connect,
                timeout: RESPONSE_TIMEOUT,
                read_only: false,
                tls: None,
            };
            let (client, _events) = Client::start_with_login(options, login);
            let accepts = match client.exists("/", false).await {
                Err(error)
                    if error.code() == Some(LOGIN_REQUIRED) || error.is(ErrorCode::AuthFailed) =>
                {
                    Some(false)
                }
                Err(_) if client.state() == State::AuthFailed => Some(false),
                Err(error) if !error.is(ErrorCode::NoAuth) => None,
                _ => Some(true),
            };
            if let Err(error) = client.close().await {
                debug!("the session of the check will expire: {error}");
            }
            accepts
        };
        remote::block_on(async { io::Result::Ok(timeout(2 * RESPONSE_TIMEOUT, attempt).await?) })
            .ok()?
    }
}

/// Returns the addresses of a listener; `None` for all.
fn hosts(bind: &BindAddress) -> (Option<Vec<IpAddr>>, u16) {
    match bind {
        BindAddress::All(port) => (None, *port),
        BindAddress::Host(host) => {
            let resolved = (host.host.as_str(), host.port)
                .to_socket_addrs()
                .into_iter()
                .flatten();
            (
                Some(resolved.map(|address| address.ip()).collect()),
                host.port,
            )
        }
    }
}

fn is_same(bind: &BindAddress, listener: &SocketAddr) -> bool {
    let (hosts, port) = hosts(bind);
    port == listener.port()
        && hosts.map_or(listener.ip().is_unspecified(), |hosts| {
            hosts.contains(&listener.ip())
        })
}

pub(super) fn collides(bind: &BindAddress, listener: &SocketAddr) -> bool {
    let (hosts, port) = hosts(bind);
    port == listener.port()
        && (listener.ip().is_unspecified()
            || hosts.is_none_or(|hosts| hosts.contains(&listener.ip())))
}

impl Report {
    /// Finds the settings that only one of the two would apply, such as those of ZooKeeper's unit or of an unused script.
    pub(super) fn compare_options(
        &mut self,
        zookeeper: &RunningZooKeeper,
        config: &Path,
        flags: &JvmFlags,
    ) -> Result<(), ConfigError> {
        let script = config.with_file_name("java.env");
        let differences = zookeeper.differences(config, flags)?;
        for property in differences.lost {
            self.block(format_args!(
                "ZooKeeper runs with {property}, which Quorate would not get; copy it from process {} to SERVER_JVMFLAGS in {}",
                zookeeper.pid,
                script.display()
            ));
        }
        for property in differences.gained {
            self.block(format_args!(
                "Quorate would get {property}, which ZooKeeper does not run with; remove it, or restart ZooKeeper with it"
            ));
        }
        for line in differences.ignored_lines {
            self.block(format_args!(
                "Quorate would apply the line {line}, which ZooKeeper ignores; remove it until the replacement is done"
            ));
        }
        Ok(())
    }

    pub(super) fn compare_files(
        &mut self,
        zookeeper: &RunningZooKeeper,
        settings: &Settings,
    ) -> Result<(), ConfigError> {
        let mut directories = vec![
            ("dataDir", &settings.data_dir),
            ("dataLogDir", &settings.data_log_dir),
        ];
        directories.dedup_by_key(|(_, path)| *path);
        let blockers = self.blockers.len();
        for (key, path) in directories {
            let own = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            match zookeeper.other_directory(path) {
                Some(theirs) => self.block(format_args!(
                    "ZooKeeper uses {0}, but Quorate would use {1}; set {key}={0}",
                    theirs.display(),
                    own.display()
                )),
                None if path.is_relative() => self.unchecked.push(format!(
                    "the working directory of Quorate's service; in another one it would start without data, unless you set {key}={}",
                    own.display()
                )),
                None => {}
            }
        }
        if self.blockers.len() == blockers
            && let Some(theirs) = zookeeper.other_log_directory(&settings.data_log_dir)
        {
            self.block(format_args!(
                "ZooKeeper writes its log to {}, but Quorate would read it from {}; correct dataDir or dataLogDir",
                theirs.display(),
                settings.data_log_dir.display()
            ));
        }
        let logins = LoginFiles::read(&settings.path, &settings.flags, &settings.text)?;
        let files = [
            Some(settings.path.as_path()),
            logins.jaas_file().map(|(path, _)| path),
        ];
        for file in files
            .into_iter()
            .flatten()
            .filter(|file| zookeeper.predates(file))
        {
            self.unchecked.push(format!(
                "the other effects of the changes to {} since ZooKeeper's start; restart ZooKeeper to try them first",
                file.display()
            ));
        }
        Ok(())
    }

    pub(super) fn compare_ports(&mut self, zookeeper: &RunningZooKeeper, settings: &Settings) {
        let (mut theirs, others) = zookeeper.listeners();
        let plain = settings
            .client
            .as_ref()
            .filter(|_| settings.plain_client_port);
        let secure = settings
            .tls
            .as_ref()
            .and_then(|tls| tls.secure_client.as_ref());
        let listed = theirs
            .iter()
            .map(SocketAddr::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        for bind in [plain, secure].into_iter().flatten() {
            if !theirs.iter().any(|listener| is_same(bind, listener)) {
                self.block(format_args!(
                    "Quorate would serve clients at {bind}, but ZooKeeper listens at {listed}; correct the port and its address, \
                     or restart ZooKeeper with them"
                ));
            }
        }
        let admin = settings.admin.as_ref().map(|admin| &admin.bind);
        let metrics = match &settings.metrics {
            MetricsProvider::Prometheus { bind } => Some(bind),
            MetricsProvider::Default | MetricsProvider::Null => None,
        };
        for (key, bind) in [
            ("admin.serverPort", admin),
            ("metricsProvider.httpPort", metrics),
        ] {
            if let Some(bind) =
                bind.filter(|bind| others.iter().any(|listener| collides(bind, listener)))
            {
                let why = format!("another program listens at {bind}; set {key} to a free port");
                match (&settings.mode, key) {
                    (Mode::Ensemble { .. }, "admin.serverPort") => self
                        .notes
                        .push(format!("{why}, or the server runs without its admin port")),
                    _ => self.block(why),
                }
            }
        }
        let mut kept: Vec<u16> = [plain, secure, admin, metrics]
            .into_iter()
            .flatten()
            .map(|bind| hosts(bind).1)
            .collect();
        kept.extend(settings.observer_master_port);
        if let Mode::Ensemble { sid, membership } = &settings.mode {
            kept.extend(
                membership
                    .servers
                    .get(sid)
                    .into_iter()
                    .flat_map(|own| [own.quorum_port, own.election_port]),
            );
        }
        theirs.retain(|listener| !kept.contains(&listener.port()));
        for listener in theirs {
            self.unchecked.push(format!("who uses {listener}, at which only ZooKeeper listens; it may be JMX or a Java agent"));
        }
    }

    /// Opens a session without a login, and one for each SASL user that Quorate would have.
    pub(super) fn compare_logins(
        &mut self,
        settings: &Settings,
        port: Option<&ClientPort>,
        has_fips_mode: bool,
    ) {
        let enforced = &settings.auth.enforced_schemes;
        let admits_all = enforced.is_empty() || enforced.contains("ip");
        let Some((port, accepts)) = port.and_then(|port| Some((port, port.accepts(None)?))) else {
            return self.unchecked.push(
                "the logins, because ZooKeeper gives no session at a client port without TLS"
                    .to_owned(),
            );
        };
        match (accepts, admits_all) {
            (true, false) => self.block("ZooKeeper serves clients without a login, and Quorate would refuse them; remove that requirement, or restart ZooKeeper with it"),
            (false, true) => self.block("ZooKeeper requires a login, and Quorate would not; set sessionRequireClientSASLAuth or enforce.auth.* in zoo.cfg"),
            _ => {}
        }
        let users = settings.auth.credentials.sasl_users.iter().flatten();
        for (count, (user, password)) in users.enumerate() {
            let login = Login {
                user: user.clone(),
                password: password.clone(),
            };
            match (count < LOGINS_MAX).then(|| port.accepts(Some(login))).flatten() {
                Some(true) => self.carried.push(format!("the login of {user}")),
                Some(false) if has_fips_mode && port.version() >= Some(FIPS_REFUSES_PASSWORDS) => {
                    return self.unchecked.push(
                        "the passwords of the JAAS file, because ZooKeeper refuses all with fips-mode; Quorate will accept them".to_owned(),
                    );
                }
                Some(false) => self.block(format_args!(
                    "ZooKeeper refuses the password that Quorate would expect of {user}; correct the JAAS file, or restart ZooKeeper with it"
                )),
                None => return self.unchecked.push(format!("the logins of {user} and the users after it")),
            }
        }
        if settings.tls.is_some()
            || settings.auth.schemes.contains("sasl")
                && settings.auth.credentials.sasl_users.is_none()
        {
            self.unchecked
                .push("logins with a certificate or with Kerberos".to_owned());
        }
    }
}
