//! Logging to standard error, as text or JSON lines, with levels that can change at runtime.
//!
//! The levels have three sources. In order of precedence: a temporary override, the settings, and the levels at
//! startup.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tracing::{info, warn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use crate::levels::Levels;

/// The environment variable that sets the log levels at startup.
const VARIABLE: &str = "RUST_LOG";

/// The output format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Whether text log lines include their target (the module path).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Targets {
    /// Text log lines include the module path.
    Shown,
    /// Text log lines omit the module path.
    Hidden,
}

/// The source of the active log levels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LevelSource {
    /// The levels at startup: `RUST_LOG` if it is set, or else the default.
    Start,
    /// The levels configured in the runtime settings.
    Settings,
    /// A temporary override that a user requested.
    Request,
}

impl LevelSource {
    /// Returns the lowercase name of this source, such as `settings`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Settings => "settings",
            Self::Request => "request",
        }
    }
}

/// The active log levels, their source and their remaining lifetime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveLevels {
    /// The level directives, such as `info,zk_core=debug`.
    pub levels: String,
    /// The source that set these log levels.
    pub source: LevelSource,
    /// The remaining time of a temporary override, or `None` if the levels do not expire.
    pub remaining: Option<Duration>,
}

/// Handle to the process-wide log. Clones refer to the same log.
#[derive(Debug, Clone)]
pub struct Log(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    format: LogFormat,
    /// The level directives at startup.
    start: String,
    filter: reload::Handle<EnvFilter, Registry>,
    overrides: Mutex<LevelOverrides>,
}

#[derive(Debug, Default)]
struct LevelOverrides {
    settings: Option<Levels>,
    temporary: Option<TemporaryOverride>,
    last_id: u64,
}

#[derive(Debug)]
struct TemporaryOverride {
    id: u64,
    levels: Levels,
    expires: Instant,
}

impl Log {
    /// Installs the global log subscriber, so it must be called only once. `RUST_LOG` takes precedence over `default`.
    #[must_use]
    pub fn start(format: LogFormat, targets: Targets, default: &Levels) -> Self {
        let wanted = std::env::var(VARIABLE).unwrap_or_default();
        let parsed = EnvFilter::builder().parse(&wanted);
        let (start, refused) = match parsed {
            _ if wanted.trim().is_empty() => (default.to_string(), None),
            Ok(_) => (wanted, None),
            Err(e) => (default.to_string(), Some(e)),
        };
        let (log, filter) = Self::new(format, start);
        let lines = fmt::layer().with_writer(std::io::stderr);
        let lines = match format {
            LogFormat::Text => lines
                .with_target(targets == Targets::Shown)
                .with_ansi(false)
                .boxed(),
            LogFormat::Json => lines.json().boxed(),
        };
        tracing_subscriber::registry()
            .with(filter)
            .with(lines)
            .init();
        if let Some(e) = refused {
            warn!("{VARIABLE} is ignored, and the log levels are {default}: {e}");
        }
        log
    }

    fn new(format: LogFormat, start: String) -> (Self, reload::Layer<EnvFilter, Registry>) {
        let (layer, filter) = reload::Layer::new(EnvFilter::builder().parse_lossy(&start));
        let wishes = Mutex::default();
        let inner = Inner {
            format,
            start,
            filter,
            overrides: wishes,
        };
        (Self(Arc::new(inner)), layer)
    }

    /// Creates a log handle without installing a subscriber, for tests that need a `Log`.
    #[must_use]
    pub fn detached() -> Self {
        let levels = Levels::info().to_string();
        Self::new(LogFormat::Text, levels).0
    }

    /// Returns the log's output format.
    #[must_use]
    pub fn format(&self) -> LogFormat {
        self.0.format
    }

    fn overrides(&self) -> MutexGuard<'_, LevelOverrides> {
        // Poisoning is safe to ignore: no code that holds this lock can panic in the middle of an update.
        self.0
            .overrides
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the log levels that come from the settings. `None` removes them.
    pub fn set_configured(&self, levels: Option<Levels>) {
        let mut wishes = self.overrides();
        if wishes.settings != levels {
            wishes.settings = levels;
            self.apply(&wishes);
        }
    }

    /// Overrides the log levels temporarily, replacing any earlier override, and returns the override's id.
    ///
    /// The override does not expire by itself: the caller must pass the id to [`Log::end_override`] after `time`.
    #[must_use]
    pub fn start_override(&self, levels: Levels, time: Duration) -> u64 {
        let mut wishes = self.overrides();
        wishes.last_id += 1;
        let number = wishes.last_id;
        wishes.temporary = Some(TemporaryOverride {
            id: number,
            levels,
            expires: Instant::now() + time,
        });
        self.apply(&wishes);
        number
    }

    /// Ends the temporary override with this id. Does nothing if a newer override has replaced it.
    pub fn end_override(&self, number: u64) {
        let mut wishes = self.overrides();
        if wishes
            .temporary
            .take_if(|asked| asked.id == number)
            .is_some()
        {
            self.apply(&wishes);
        }
    }

    /// Ends the current temporary override of the log levels, if any.
    pub fn clear_override(&self) {
        let mut wishes = self.overrides();
        if wishes.temporary.take().is_some() {
            self.apply(&wishes);
        }
    }

    /// Returns the active log levels and their source.
    #[must_use]
    pub fn active_levels(&self) -> ActiveLevels {
        self.resolve(&self.overrides())
    }

    fn resolve(&self, wishes: &LevelOverrides) -> ActiveLevels {
        let (levels, source) = match wishes {
            LevelOverrides {
                temporary: Some(asked),
                ..
            } => (asked.levels.to_string(), LevelSource::Request),
            LevelOverrides {
                settings: Some(levels),
                ..
            } => (levels.to_string(), LevelSource::Settings),
            _ => (self.0.start.clone(), LevelSource::Start),
        };
        let left =
            |asked: &TemporaryOverride| asked.expires.saturating_duration_since(Instant::now());
        ActiveLevels {
            levels,
            source,
            remaining: wishes.temporary.as_ref().map(left),
        }
    }

    fn apply(&self, wishes: &LevelOverrides) {
        let ActiveLevels { levels, source, .. } = self.resolve(wishes);
        let filter = EnvFilter::builder().parse_lossy(&levels);
        info!("log levels ({}): {levels}", source.name());
        if let Err(e) = self.0.filter.reload(filter) {
            warn!("cannot change the log levels: {e}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    impl Lines {
        fn has(&self, word: &str) -> bool {
            let bytes = self.0.lock().unwrap();
            String::from_utf8_lossy(&bytes).contains(word)
        }
    }

    fn levels(text: &str) -> Levels {
        text.parse().unwrap()
    }

    /// Runs `act` against a log with the initial levels `start`, and returns the captured output.
    fn lines_of(start: &str, act: impl FnOnce(&Log)) -> Lines {
        let (log, filter) = Log::new(LogFormat::Text, start.to_owned());
        let lines = Lines::default();
        let sink = lines.clone();
        let writer = fmt::layer().with_writer(move || sink.clone());
        let subscriber = tracing_subscriber::registry().with(filter).with(writer);
        tracing::subscriber::with_default(subscriber, || act(&log));
        lines
    }

    #[test]
    fn level_changes_at_runtime_apply_to_subsequent_lines() {
        let lines = lines_of("info", |log| {
            tracing::debug!("first");
            log.set_configured(Some(levels("debug")));
            tracing::debug!("second");
            let number = log.start_override(levels("error"), Duration::from_mins(1));
            tracing::warn!("third");
            log.end_override(number + 1);
            tracing::warn!("fourth");
            log.end_override(number);
            tracing::debug!("fifth");
            log.set_configured(None);
            tracing::debug!("sixth");
        });
        let seen = ["first", "second", "third", "fourth", "fifth", "sixth"].map(|w| lines.has(w));
        assert_eq!(seen, [false, true, false, false, true, false]);
    }

    #[test]
    fn latest_temporary_override_takes_precedence_over_configured_levels() {
        let log = Log::detached();
        let reported = |log: &Log| (log.active_levels().levels, log.active_levels().source);
        assert_eq!(reported(&log), ("info".to_owned(), LevelSource::Start));
        log.set_configured(Some(levels("warn")));
        let first = log.start_override(levels("debug"), Duration::from_mins(1));
        let second = log.start_override(levels("trace"), Duration::from_mins(2));
        log.end_override(first);
        assert_eq!(reported(&log), ("trace".to_owned(), LevelSource::Request));
        assert!(log.active_levels().remaining > Some(Duration::from_mins(1)));
        assert_ne!(first, second);
        log.clear_override();
        assert_eq!(reported(&log), ("warn".to_owned(), LevelSource::Settings));
        assert_eq!(log.active_levels().remaining, None);
    }
}
