//! `quorate container health`: the health check of the image.
//!
//! It checks liveness, not a quorum. Docker Swarm restarts an unhealthy container, and resolves only the names of healthy
//! ones, so members that needed a quorum to be healthy could never form one.

use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::time::Duration;

use quorate_settings::{BindAddress, ConfigError, JvmFlags, PodIdentity, Settings};
use thiserror::Error;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a container is not healthy.
#[derive(Debug, Error)]
pub enum HealthError {
    /// The command line of process 1 cannot be read.
    #[error("cannot read the command of the container's first process: {0}")]
    Command(io::Error),
    /// `zoo.cfg` is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The configuration has no client port.
    #[error("the server has no client port; set clientPort or secureClientPort")]
    NoClientPort,
    /// The client port is closed, or the server does not react to a connection.
    #[error("the server does not respond at {0}: {1}")]
    NoResponse(String, io::Error),
}

/// Returns the `quorate` command line of process 1, which is empty if that process runs another program.
///
/// # Errors
/// Fails without `/proc`.
pub fn container_command() -> Result<Vec<String>, HealthError> {
    let line = std::fs::read("/proc/1/cmdline").map_err(HealthError::Command)?;
    Ok(own_command(&String::from_utf8_lossy(&line)))
}

/// Skips the init program that `docker run --init` puts before the command.
fn own_command(line: &str) -> Vec<String> {
    let words = line.split_terminator('\0');
    let own = words.skip_while(|word| !Path::new(word).ends_with("quorate"));
    own.map(str::to_owned).collect()
}

/// Checks the server of `quorate serve`.
///
/// # Errors
/// Fails if the configuration is invalid, or the server does not respond.
pub fn check_server(config: &Path, pod: Option<&PodIdentity>) -> Result<(), HealthError> {
    let settings = Settings::load(config, pod, &JvmFlags::load(config)?)?;
    let plain = settings.client.filter(|_| settings.plain_client_port);
    let bind = plain.or(settings.tls.and_then(|tls| tls.secure_client));
    check(&bind.ok_or(HealthError::NoClientPort)?)
}

/// Checks the servers of `quorate dev`.
///
/// # Errors
/// Fails if a server does not respond.
pub fn check_dev(servers: u16, first_port: u16) -> Result<(), HealthError> {
    let mut ports = (first_port..=u16::MAX).take(servers.into());
    ports.try_for_each(|port| check(&BindAddress::All(port)))
}

fn check(bind: &BindAddress) -> Result<(), HealthError> {
    let address = bind.local_address();
    probe(&address, RESPONSE_TIMEOUT).map_err(|e| HealthError::NoResponse(address.clone(), e))?;
    println!("The server responds at {address}");
    Ok(())
}

/// Opens and half-closes a connection, and waits until the server closes it. Unlike a four-letter word, this works
/// with TLS and at the connection limit. The kernel accepts connections for a frozen process, but does not close them.
fn probe(address: &str, timeout: Duration) -> io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(timeout))?;
    let reaction = stream
        .shutdown(Shutdown::Write)
        .and_then(|()| stream.read(&mut [0]));
    match reaction {
        Err(e) if e.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
        Err(e)
            if !matches!(
                e.kind(),
                ErrorKind::ConnectionReset | ErrorKind::NotConnected
            ) =>
        {
            Err(e)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn command_is_found_behind_an_init_program_and_not_in_another_program() {
        let expected = ["/quorate", "serve", "my zoo.cfg"];
        for before in ["", "/sbin/docker-init\0--\0"] {
            let line = format!("{before}/quorate\0serve\0my zoo.cfg\0");
            assert_eq!(own_command(&line), expected);
        }
        assert!(own_command("/lib/systemd/systemd\0--system\0").is_empty());
    }

    #[test]
    fn probe_passes_only_if_the_process_reacts_to_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::scope(|scope| {
            scope.spawn(|| drop(listener.accept().unwrap()));
            probe(&address, Duration::from_secs(60)).unwrap();
        });
        let frozen = probe(&address, Duration::from_millis(50)).unwrap_err();
        assert_eq!(frozen.kind(), ErrorKind::TimedOut);
    }
}
