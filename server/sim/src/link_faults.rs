//! Faults of individual connections, as caused by TCP, proxies and NAT without a full partition.
//!
//! Any packet can trigger such a fault, so connections fail just when the protocol is using them.
//!
//! - A stall delays one direction of one connection, as retransmissions do. Other connections between the same two
//!   machines can overtake it.
//! - A one-sided reset closes a connection at the sender. The receiver still gets the bytes in flight and sees the
//!   close much later, so an old connection can overlap with its replacement.
//! - Election messages are delayed and thereby reordered, as if they had been sent over a connection that was since
//!   replaced.

use crate::dice::Dice;
use crate::queue::Us;

/// The probability of each connection fault, per thousand packets.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rates {
    pub stall: u64,
    pub reset: u64,
}

/// The connection fault rates of one run. The default has no faults.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkFaults {
    pub between_servers: Rates,
    pub with_clients: Rates,
    /// Percentage of stalls during which the sender also resets the connection.
    pub reset_in_stall: u64,
    /// Number of election messages per thousand that get an extra delay.
    pub election_delay: u64,
}

/// The connection fault, if any, that sending one packet triggers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PacketFault {
    /// Stall duration for this packet. Later packets in the same direction queue behind it.
    pub stall_us: Us,
    /// If the connection is reset, the delays until the sender and the receiver notice, both measured from now.
    pub reset_us: Option<(Us, Us)>,
}

impl LinkFaults {
    /// Enables a random subset of the connection faults, each at a random rate.
    pub(crate) fn draw(dice: &mut Dice) -> Self {
        let mut pick = |rates: &[u64]| dice.pick(rates).unwrap_or(0);
        Self {
            between_servers: Rates {
                stall: pick(&[0, 0, 2, 8, 25]),
                reset: pick(&[0, 0, 0, 1, 4]),
            },
            with_clients: Rates {
                stall: pick(&[0, 0, 5, 30]),
                reset: pick(&[0, 0, 0, 5]),
            },
            reset_in_stall: pick(&[0, 20, 60]),
            election_delay: pick(&[0, 0, 100]),
        }
    }

    /// Draws the fault, if any, that one packet triggers. `has_client` selects the rates for client connections.
    pub(crate) fn draw_packet_fault(&self, dice: &mut Dice, has_client: bool) -> PacketFault {
        let rates = match has_client {
            true => self.with_clients,
            false => self.between_servers,
        };
        let stall_us = match rates.stall > 0 && dice.per_mille(rates.stall) {
            true => dice.log_uniform(8_000, 2_000_000),
            false => 0,
        };
        let resets = match stall_us {
            0 => rates.reset > 0 && dice.per_mille(rates.reset),
            _ => dice.percent(self.reset_in_stall),
        };
        let reset_us = resets.then(|| {
            let sender = dice.between(0, stall_us / 2);
            (sender, stall_us + dice.log_uniform(1_000, 1_000_000))
        });
        PacketFault { stall_us, reset_us }
    }

    /// Draws the extra delay of an election message, which is usually zero.
    pub(crate) fn election_delay_us(&self, dice: &mut Dice) -> Us {
        match self.election_delay > 0 && dice.per_mille(self.election_delay) {
            true => dice.log_uniform(8_000, 1_000_000),
            false => 0,
        }
    }
}
