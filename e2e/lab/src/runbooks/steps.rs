//! Interprets the steps of a procedure. The header of `procedures.txt` lists them.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use quorate_testkit::peers::client::flags::{PERSISTENT, PERSISTENT_SEQUENTIAL};

use super::machines::{Expectation, Machines};

/// The default number of znodes that a `write` step creates.
const NODES: usize = 50;

/// Pause between the writes of a busy client.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

impl Machines {
    pub(super) fn perform(&mut self, step: &str) -> Result<()> {
        let (head, text) = step.split_once(": ").unwrap_or((step, ""));
        let (verb, machines) = head.split_once(' ').unwrap_or((head, ""));
        let machines = self.machines(machines)?;
        let first = machines.first().copied().unwrap_or(1);
        match verb {
            "set" => self.lines.push(text.to_owned()),
            "unset" => self.lines.retain(|line| !line.starts_with(text)),
            "configure" if text.is_empty() => self.configure(&machines, &machines)?,
            "configure" => self.configure(&machines, &self.machines(text)?)?,
            "id" => self.server(first)?.id = text.parse()?,
            "create" => {
                self.configure(&machines, &machines)?;
                self.start_and_settle(&machines)?;
                self.write(first, "a")?;
            }
            "start" => self.start(&machines)?,
            "settle" => self.settle(&machines)?,
            "up" => self.start_and_settle(&machines)?,
            "stop" => self.stop(&machines)?,
            "write" => self.write(first, text)?,
            "name" => {
                let found = self.in_mode(text).first().copied();
                let machine = found.with_context(|| format!("there is no {text}"))?;
                self.names.insert(text.to_uppercase(), machine);
            }
            "busy" => self.while_writing(&machines, text)?,
            "pause" => sleep(Duration::from_secs(text.parse()?)),
            "allow-accept-loss" => self.allowed_losses += 1,
            "expect" => {
                let children = text.split(' ').map(name_and_count).collect::<Result<_>>()?;
                self.expect(Expectation { machines, children })?;
            }
            _ => (machines.iter()).try_for_each(|machine| self.perform_on(*machine, verb, text))?,
        }
        Ok(())
    }

    fn perform_on(&mut self, machine: u8, verb: &str, text: &str) -> Result<()> {
        match verb {
            "role" => self.server(machine)?.observer = text == "observer",
            "kill" => self.server(machine)?.kill()?,
            "freeze" => _ = self.server(machine)?.process()?.pause()?,
            "thaw" => self.server(machine)?.process()?.go_on()?,
            "sh" => self.run_script(machine, text)?,
            "roll" => {
                self.stop(&[machine])?;
                self.start_and_settle(&[machine])?;
            }
            "try" => {
                self.configure(&[machine], &[])?;
                self.start_and_settle(&[machine])?;
                self.connect(machine)?.close()?;
                self.stop(&[machine])?;
            }
            _ => bail!("there is no such step"),
        }
        Ok(())
    }

    fn machines(&self, words: &str) -> Result<Vec<u8>> {
        let machine = |word: &str| match self.names.get(word) {
            Some(machine) => Ok(*machine),
            None => word
                .parse()
                .with_context(|| format!("{word} is no machine")),
        };
        words.split_whitespace().map(machine).collect()
    }

    fn start_and_settle(&mut self, machines: &[u8]) -> Result<()> {
        self.start(machines)?;
        self.settle(machines)
    }

    fn write(&mut self, machine: u8, what: &str) -> Result<()> {
        let (name, count) = name_and_count(what)?;
        let mut client = self.connect(machine)?;
        client.create(&format!("/{name}"), b"", PERSISTENT)?;
        for _ in 0..count {
            client.create(&format!("/{name}/n"), &[b'x'; 100], PERSISTENT_SEQUENTIAL)?;
        }
        Ok(client.close()?)
    }

    /// Runs `script` on `machines` while a client of the first one writes.
    fn while_writing(&mut self, machines: &[u8], script: &str) -> Result<()> {
        let mut client = self.connect(machines.first().copied().unwrap_or(1))?;
        let path = client.create("/busy", b"", PERSISTENT_SEQUENTIAL)?;
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    client.set(&path, &[b'x'; 200])?;
                    sleep(WRITE_INTERVAL);
                }
                anyhow::Ok(())
            });
            let ran = (machines.iter()).try_for_each(|machine| self.run_script(*machine, script));
            is_done.store(true, Relaxed);
            ran.and(writer.join().map_err(|_| anyhow!("the writer panicked"))?)
        })
    }
}

/// Parses `NAME` or `NAME=COUNT`.
fn name_and_count(word: &str) -> Result<(String, usize)> {
    Ok(match word.split_once('=') {
        Some((name, count)) => (name.to_owned(), count.parse()?),
        None => (word.to_owned(), NODES),
    })
}
