//! Logging with runtime-adjustable levels, and OpenTelemetry tracing, shared by the server and the operator.

mod levels;
mod log;
#[cfg(feature = "testing")]
pub mod testing;
pub mod traces;

pub use levels::{Levels, ParseLevelsError};
pub use log::{ActiveLevels, LevelSource, Log, LogFormat, Targets};
