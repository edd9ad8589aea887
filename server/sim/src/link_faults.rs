//! Faults of single connections: what TCP, proxies and NAT do below the level of a partition.
//!
//! Each packet can start one, so they hit connections at the moments at which the protocol uses them.
//!
//! - A stall delays one direction of one connection, as retransmissions do. Other connections between the same two
//!   machines overtake it.
//! - A one-sided reset closes a connection at the sender. The receiver still gets the bytes in flight, and learns of
//!   the end much later. So an old connection outlives its replacement.
//! - Election messages are delayed, and so reordered, like those of a replaced connection.

use crate::queue::Us;
use crate::seed::Dice;

/// How often each fault starts, per thousand packets.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rates {
    pub stall: u64,
    pub reset: u64,
}

/// The rates of one run. The default has no faults.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkFaults {
    pub between_servers: Rates,
    pub with_clients: Rates,
    /// The share of stalls during which the sender resets its connection, percent.
    pub reset_in_stall: u64,
    /// Delayed election messages, per thousand.
    pub mail_delay: u64,
}

/// What happens to a connection after a packet.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Mishap {
    /// The delay of this packet and all later ones in its direction.
    pub stall_us: Us,
    /// When the sender sees a reset, and how much later the receiver does.
    pub reset_us: Option<(Us, Us)>,
}

impl LinkFaults {
    /// Enables a random subset of the faults, each at a random rate.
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
            mail_delay: pick(&[0, 0, 100]),
        }
    }

    /// Decides the fate of one packet.
    pub(crate) fn mishap(&self, dice: &mut Dice, has_client: bool) -> Mishap {
        let rates = match has_client {
            true => self.with_clients,
            false => self.between_servers,
        };
        let stall_us = match rates.stall > 0 && dice.per_mille(rates.stall) {
            true => dice.any_scale(8_000, 2_000_000),
            false => 0,
        };
        let resets = match stall_us {
            0 => rates.reset > 0 && dice.per_mille(rates.reset),
            _ => dice.percent(self.reset_in_stall),
        };
        let reset_us = resets.then(|| {
            let sender = dice.between(0, stall_us / 2);
            (sender, stall_us + dice.any_scale(1_000, 1_000_000))
        });
        Mishap { stall_us, reset_us }
    }

    /// The extra delay of an election message.
    pub(crate) fn mail_delay_us(&self, dice: &mut Dice) -> Us {
        match self.mail_delay > 0 && dice.per_mille(self.mail_delay) {
            true => dice.any_scale(8_000, 1_000_000),
            false => 0,
        }
    }
}
