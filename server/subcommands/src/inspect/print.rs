//! Buffered line output to stdout, with control characters escaped on a terminal.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, StdoutLock, Write};

use quorate_zkcli::terminal::{Shape, escaped};
use serde_json::Value;

/// The size of the stdout buffer in bytes.
const BUFFER_LEN: usize = 64 << 10;

/// A buffered line writer for stdout. Exits the process if a write fails, for example because the pipe was closed.
pub(super) struct LinePrinter {
    out: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
}

impl LinePrinter {
    pub(super) fn new() -> Self {
        let stdout = io::stdout().lock();
        Self {
            is_terminal: stdout.is_terminal(),
            out: BufWriter::with_capacity(BUFFER_LEN, stdout),
        }
    }

    /// Writes a line of human-readable text.
    pub(super) fn put(&mut self, line: impl Display) {
        self.write(line, Shape::Lines);
    }

    /// Writes a JSON value on one line.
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

impl Drop for LinePrinter {
    fn drop(&mut self) {
        // Ignore the error: `drop` cannot return it, and stdout is probably closed.
        self.out.flush().ok();
    }
}
