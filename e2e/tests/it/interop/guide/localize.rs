//! Rewrites the hosts, ports and directories in the guides' examples so that they work on this machine.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use quorate_testkit::peers::ports;

/// Maps the guides' hosts, ports and directories to loopback addresses, free ports and a temporary directory.
pub(super) struct Localizer<'a> {
    home: &'a Path,
    hosts: Vec<String>,
    ports: BTreeMap<u16, u16>,
}

impl<'a> Localizer<'a> {
    pub(super) fn new(home: &'a Path) -> Self {
        Self {
            home,
            hosts: Vec::new(),
            ports: BTreeMap::new(),
        }
    }

    /// Moves the absolute paths in `text` below the test's temporary directory.
    pub(super) fn paths(&self, text: &str) -> String {
        text.replace("=/", &format!("={}/", self.home.display()))
    }

    /// Rewrites a configuration to use the test's temporary directory, loopback addresses and free ports.
    pub(super) fn text(&mut self, text: &str) -> Result<String> {
        let mut out = String::new();
        for line in text.lines() {
            let (key, value) = line.split_at(line.find(['=', ':']).unwrap_or(line.len()));
            out.push_str(key);
            if key.starts_with("server.") || key.ends_with("Port") {
                self.value(value, &mut out)?;
            } else if key.ends_with("URL") {
                out.push_str(value);
            } else {
                out.push_str(&self.paths(value));
            }
            out.push('\n');
        }
        Ok(out)
    }

    fn value(&mut self, value: &str, out: &mut String) -> Result<()> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
        let mut rest = value;
        while let Some(begin) = rest.find(is_part) {
            let (between, tail) = rest.split_at(begin);
            let (word, tail) = tail.split_at(tail.find(|c| !is_part(c)).unwrap_or(tail.len()));
            out.push_str(between);
            match word.parse::<u16>() {
                Ok(port) => out.push_str(&self.port(port)?.to_string()),
                Err(_) if matches!(word, "participant" | "observer" | "0.0.0.0") => {
                    out.push_str(word);
                }
                Err(_) => out.push_str(&self.host(word)?.to_string()),
            }
            rest = tail;
        }
        out.push_str(rest);
        Ok(())
    }

    fn port(&mut self, port: u16) -> Result<u16> {
        if port < 1024 {
            return Ok(port);
        }
        let free = match self.ports.get(&port) {
            Some(free) => *free,
            None => ports::free()?,
        };
        self.ports.insert(port, free);
        Ok(free)
    }

    fn host(&mut self, name: &str) -> Result<Ipv4Addr> {
        let known = self.hosts.iter().position(|host| host == name);
        let at = known.unwrap_or_else(|| {
            self.hosts.push(name.to_owned());
            self.hosts.len() - 1
        });
        Ok(Ipv4Addr::new(127, 0, 0, u8::try_from(at + 1)?))
    }
}
