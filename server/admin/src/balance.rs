//! Evens out the client connections of the servers behind one Service: the routes, and the [`Balancer`] that the
//! operator and the kubectl plugin share.
//!
//! A server can only close a connection; the client or its load balancer picks the next server, at random. If all
//! connections above the emptiest server's count are closed, the expected result is even. The balancer closes them in
//! rounds, and stops if the emptiest server does not get its share, as when clients have a single address.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// `GET` returns the [`LoadPage`].
pub const LOAD_PATH: &str = "/v1/connections";

/// `POST` with the body [`ShedRequest`] returns a [`ShedReply`].
pub const SHED_PATH: &str = "/v1/connections/shed";

/// Maximum time over which a server spreads the closing of connections.
pub const SHED_DURATION_MAX: Duration = Duration::from_secs(5);

/// Timeout of a request to shed connections.
pub const SHED_TIMEOUT: Duration = SHED_DURATION_MAX.saturating_mul(3);

/// Time for clients to reconnect after a round. The Java client waits up to two seconds.
pub const RECONNECT_TIME: Duration = Duration::from_secs(4);

/// Maximum number of rounds. A dozen suffice unless clients keep arriving unevenly.
const ROUNDS_MAX: u32 = 30;

/// Closed connections per server after which progress is judged. By chance, fewer than a quarter of them arrive at
/// the emptiest server in 0.3 % of the cases.
const SAMPLE_PER_SERVER: u64 = 8;

/// The client connections of one server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadPage {
    /// Number of connections with a session.
    pub connections: u64,
    /// Number of those without ephemeral nodes, a local session or Keeper's dialect.
    pub movable: u64,
}

/// Closes client connections gradually.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ShedRequest {
    /// Number of connections to close.
    pub count: u64,
    /// Whether to close other connections too if the movable ones do not suffice.
    #[serde(default)]
    pub include_sensitive: bool,
}

/// The outcome of a [`ShedRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShedReply {
    /// Number of connections that were closed.
    pub closed: u64,
}

/// The reason why balancing ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Each server is within 10 % or two connections of the mean.
    Even,
    /// The remaining difference consists of sensitive connections.
    OnlySensitive,
    /// Closed connections do not arrive at the emptiest server.
    ClientsDoNotMove,
    /// The servers are still uneven after the maximum number of rounds.
    TooManyRounds,
}

impl Outcome {
    /// Describes the outcome to a user.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Even => "the connections are even",
            Self::OnlySensitive => {
                "the remaining surplus consists of sessions with ephemeral znodes, local sessions and clients of \
                 Keeper's dialect, which are not moved"
            }
            Self::ClientsDoNotMove => {
                "closed connections do not arrive at the emptiest server; check for clients with the address of a \
                 single pod, and for session affinity or topology-aware routing"
            }
            Self::TooManyRounds => {
                "the connections are still uneven, because clients keep arriving unevenly"
            }
        }
    }
}

/// The balancer's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Round {
    /// Send each server its request, unless the count is 0. Then wait for [`RECONNECT_TIME`].
    Shed(Vec<ShedRequest>),
    /// Stop.
    End(Outcome),
}

/// A measurement of whether closed connections arrive at one server.
#[derive(Debug, Clone, Copy)]
struct Sample {
    server: usize,
    /// The server's [`deficit`] before the sample.
    deficit: i128,
    /// The number of closed connections so far, and the number that completes the sample.
    closed: u64,
    size: u64,
}

/// The state of one run over a fixed list of servers.
#[derive(Debug, Clone)]
pub struct Balancer {
    include_sensitive: bool,
    rounds: u32,
    sample: Option<Sample>,
    /// Whether a sample has shown that clients move. Until then, a round closes no more than one sample needs.
    do_clients_move: bool,
}

impl Balancer {
    /// Starts a run.
    #[must_use]
    pub fn new(include_sensitive: bool) -> Self {
        Self {
            include_sensitive,
            rounds: 0,
            sample: None,
            do_clients_move: false,
        }
    }

    /// Returns for each server about how many of its connections a complete run closes.
    #[must_use]
    pub fn surplus(&self, loads: &[LoadPage]) -> Vec<u64> {
        let fewest = loads.iter().map(|load| load.connections).min();
        let of = |load: &LoadPage| {
            self.closable(load)
                .min(load.connections - fewest.unwrap_or(0))
        };
        loads.iter().map(of).collect()
    }

    /// Decides the next round. `loads` must list the same servers in the same order in each call.
    pub fn next(&mut self, loads: &[LoadPage]) -> Round {
        let servers = loads.len() as u64;
        let mean = total(loads) / servers.max(1);
        let tolerance = (mean / 10).max(2);
        if (loads.iter()).all(|load| load.connections.abs_diff(mean) <= tolerance) {
            return Round::End(Outcome::Even);
        }
        let surplus = self.surplus(loads);
        if surplus.iter().all(|count| *count <= tolerance) {
            return Round::End(Outcome::OnlySensitive);
        }
        if let Some(sample) = self.sample.take_if(|sample| sample.closed >= sample.size) {
            if (sample.deficit - deficit(loads, sample.server)) * 4 < sample.closed.into() {
                return Round::End(Outcome::ClientsDoNotMove);
            }
            self.do_clients_move = true;
        }
        if self.rounds == ROUNDS_MAX {
            return Round::End(Outcome::TooManyRounds);
        }
        self.rounds += 1;
        // Once another server is the emptiest, the sampled one may have to shed, which would spoil its sample.
        let is_emptiest = |sample: &Sample| surplus.get(sample.server) == Some(&0);
        let sample = self.sample.filter(is_emptiest);
        let mut sample = sample.unwrap_or_else(|| self.begin_sample(loads));
        let step = |(surplus, load): (&u64, &LoadPage)| {
            surplus.div_ceil(2).min(load.connections.div_ceil(4))
        };
        let mut counts: Vec<u64> = surplus.iter().zip(loads).map(step).collect();
        let (sum, needed) = (counts.iter().sum::<u64>(), sample.size - sample.closed);
        if !self.do_clients_move && sum > needed {
            for count in &mut counts {
                *count = count.saturating_mul(needed).div_ceil(sum);
            }
        }
        sample.closed += counts.iter().sum::<u64>();
        self.sample = Some(sample);
        let request = |count| ShedRequest {
            count,
            include_sensitive: self.include_sensitive,
        };
        Round::Shed(counts.into_iter().map(request).collect())
    }

    fn closable(&self, load: &LoadPage) -> u64 {
        match self.include_sensitive {
            true => load.connections,
            false => load.movable,
        }
    }

    fn begin_sample(&self, loads: &[LoadPage]) -> Sample {
        let emptiest = (loads.iter().enumerate()).min_by_key(|(_, load)| load.connections);
        let server = emptiest.map_or(0, |(index, _)| index);
        let closable: u64 = loads.iter().map(|load| self.closable(load)).sum();
        Sample {
            server,
            deficit: deficit(loads, server),
            closed: 0,
            size: closable.min(SAMPLE_PER_SERVER * loads.len() as u64),
        }
    }
}

fn total(loads: &[LoadPage]) -> u64 {
    loads.iter().map(|load| load.connections).sum()
}

/// Returns a server's distance below the mean, times the number of servers. Each closed connection lowers it by one on
/// average if clients pick their servers at random.
fn deficit(loads: &[LoadPage], server: usize) -> i128 {
    let own = loads.get(server).map_or(0, |load| load.connections);
    i128::from(total(loads)) - i128::from(own) * i128::from(loads.len() as u64)
}

#[cfg(test)]
mod tests;
