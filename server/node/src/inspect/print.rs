//! Lines to standard output, through one buffer.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

use serde_json::Value;

use quorate_cli::terminal::{Shape, escaped};

/// Bytes gathered before they are written.
const BUFFER_LEN: usize = 64 << 10;

/// Standard output; whoever closed the other end wants no more of this process.
pub(super) struct Lines {
    out: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
}

impl Lines {
    pub(super) fn new() -> Self {
        let stdout = io::stdout().lock();
        Self {
            is_terminal: stdout.is_terminal(),
            out: BufWriter::with_capacity(BUFFER_LEN, stdout),
        }
    }

    /// For people.
    pub(super) fn put(&mut self, line: impl Display) {
        self.write(line, Shape::Lines);
    }

    /// For programs.
    pub(super) fn put_json(&mut self, value: &Value) {
        self.write(value, Shape::Json);
    }

    fn write(&mut self, line: impl Display, shape: Shape) {
        let written = if self.is_terminal {
            writeln!(self.out, "{}", escaped(&line.to_string(), shape))
        } else {
            writeln!(self.out, "{line}")
        };
        if written.is_err() {
            std::process::exit(1);
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        // Nobody is left to tell.
        self.out.flush().ok();
    }
}
