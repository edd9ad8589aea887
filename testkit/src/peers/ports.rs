//! Allocates free loopback ports for test servers.
//!
//! The ports are below the kernel's ephemeral range, so an outgoing connection never occupies the port of a server that
//! is about to restart.

use std::net::{Ipv4Addr, TcpListener};
use std::process;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

/// First port of the allocation range. The range ends below 32768, where Linux's ephemeral ports begin.
const FIRST: u16 = 12_000;

/// The range is divided into blocks. A process reserves a block by listening on its first port, so that no other test
/// takes a port whose server is not running yet.
const BLOCKS: u16 = 200;
const BLOCK_LEN: u16 = 100;

/// A process that has used this many blocks releases its oldest one.
const RESERVED_MAX: usize = 100;

struct Block {
    _reservation: TcpListener,
    first: u16,
    unused: std::ops::Range<u16>,
}

static RESERVED: Mutex<Vec<Block>> = Mutex::new(Vec::new());

/// Returns a free port, which no other test will get.
///
/// # Errors
/// When the whole range is taken.
pub fn free() -> Result<u16> {
    let listen = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        let newest = reserved.last_mut();
        if let Some(port) = newest.and_then(|b| b.unused.find(|port| listen(*port).is_some())) {
            return Ok(port);
        }
        let start = match reserved.last() {
            Some(block) => (block.first - FIRST) / BLOCK_LEN,
            None => u16::try_from(process::id() % u32::from(BLOCKS))?,
        };
        let block = (1..=BLOCKS).find_map(|step| {
            let first = FIRST + (start + step) % BLOCKS * BLOCK_LEN;
            Some(Block {
                _reservation: listen(first)?,
                first,
                unused: first + 1..first + BLOCK_LEN,
            })
        });
        reserved.push(block.with_context(|| format!("no free port from {FIRST} on"))?);
        if reserved.len() > RESERVED_MAX {
            reserved.remove(0);
        }
    }
}
