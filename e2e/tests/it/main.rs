//! Interop and fault tests with real servers and real clients on loopback.
//!
//! They need the server binary (`QUORATE_BIN`, or a release build), Java, Maven, Python and Chromium, and fail if one
//! is missing. `.config/nextest.toml` lists the tests that must run alone.

mod chart_versions;
mod ensemble_chart;
mod faults;
mod helm;
mod interop;
mod operator_chart;
mod operator_scope;
mod operator_traces;
mod page;
mod suites;
mod twin;

use std::path::Path;

/// The directory with this crate's binaries.
fn binaries() -> &'static Path {
    let program = Path::new(env!("CARGO_BIN_EXE_quorate-e2e-client"));
    program.parent().unwrap_or(program)
}
