//! Routes the connections between leader and followers through relays. Election connections stay direct.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use quorate_testkit::peers::Server;
use quorate_testkit::peers::config::MemberLine;
use quorate_testkit::relay::Relay;

use super::millis;

/// Number of pings whose minimum is the measured round-trip time. Noise must not raise the floor.
const PINGS: usize = 21;

/// A relay in front of each server's quorum port.
#[derive(Debug)]
pub struct Network {
    relays: Vec<Relay>,
    /// The measured round-trip time through a relay before the servers start, in ms.
    pub round_trip_ms: f64,
}

impl Network {
    /// Starts the relays, and configures each server to reach the others through them.
    ///
    /// # Errors
    /// Fails if a relay cannot be started or does not forward.
    pub fn between(servers: &mut [Server], round_trip: Duration) -> Result<Self> {
        let mut relays = Vec::new();
        let mut members = Vec::new();
        for server in &*servers {
            let relay = Relay::start(server.quorum_address(), round_trip)?;
            let line = MemberLine::new(server.id, relay.address().port(), server.ports.election);
            members.push(line.with_role(server.member().role));
            relays.push(relay);
        }
        for server in servers {
            let others = members.iter().filter(|line| line.id != server.id);
            let lines: Vec<String> = others.map(ToString::to_string).collect();
            server.overrides.extend(lines);
        }
        Ok(Self {
            relays,
            round_trip_ms: measure_round_trip(round_trip)?,
        })
    }

    /// Bytes of TCP payload that the servers have sent to each other.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.relays.iter().map(Relay::bytes).sum()
    }
}

/// Pings an echo server through a relay, and returns the shortest round-trip time in ms.
fn measure_round_trip(round_trip: Duration) -> Result<f64> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let relay = Relay::start(listener.local_addr()?, round_trip)?;
    let mut client = TcpStream::connect(relay.address())?;
    let (server, _) = listener.accept()?;
    let echo = thread::spawn(move || io::copy(&mut &server, &mut &server));
    let mut shortest = Duration::MAX;
    for _ in 0..PINGS {
        let began = Instant::now();
        client.write_all(&[0])?;
        client.read_exact(&mut [0])?;
        shortest = shortest.min(began.elapsed());
    }
    drop(client);
    echo.join()
        .map_err(|_| anyhow!("the echo server panicked"))??;
    Ok(millis(shortest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_includes_the_delay_of_both_directions() {
        let measured = measure_round_trip(Duration::from_millis(4)).unwrap();
        assert!(measured >= 4.0, "{measured} ms");
    }
}
