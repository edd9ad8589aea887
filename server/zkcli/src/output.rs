//! Prints command results and watch events, either as zkCli's text or as one JSON object each.
//!
//! Events are printed as they arrive. An event received before a reply is printed before the command's output for that
//! reply.

use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;

use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use crate::terminal::{Shape, escaped, write_line};
use zk_client::WatchedEvent;

/// A callback that prints an event. The line editor installs its own, so that events do not garble the prompt.
pub type Printer = Box<dyn FnMut(String) + Send>;

/// Returns a [`Printer`] that writes to standard output.
#[must_use]
pub fn stdout_printer() -> Printer {
    Box::new(|text| write_line(&mut io::stdout().lock(), &text, Shape::Lines))
}

/// Maximum number of warnings in a JSON result.
const WARNINGS_MAX: usize = 1000;

struct Inner {
    notices: Option<mpsc::Receiver<WatchedEvent>>,
    printer: Printer,
    json: bool,
    enabled: bool,
    /// Whether an event is one line, as for `watch`, instead of zkCli's four.
    is_compact: bool,
}

impl Inner {
    fn show(&mut self, notice: &WatchedEvent) {
        if !self.enabled {
            return;
        }
        let text = if self.json {
            let WatchedEvent {
                state,
                kind,
                path,
                zxid,
            } = notice;
            json!({"event": {"state": state, "type": kind, "path": path, "zxid": zxid}}).to_string()
        } else if self.is_compact {
            event_line(notice)
        } else {
            event_text(notice)
        };
        (self.printer)(text);
    }
}

/// Formats an event as zkCli does, without a trailing newline.
fn event_text(notice: &WatchedEvent) -> String {
    // Always escape the path, because the line editor's printer writes to the terminal without escaping.
    let path = escaped(notice.path.as_deref().unwrap_or("null"), Shape::Line);
    format!(
        "\nWATCHER::\n\nWatchedEvent state:{} type:{} path:{path} zxid: {}",
        notice.state, notice.kind, notice.zxid
    )
}

/// Formats an event as one line.
fn event_line(notice: &WatchedEvent) -> String {
    match (&notice.path, notice.state) {
        (Some(path), _) => format!("{} {}", notice.kind, escaped(path, Shape::Line)),
        (None, "Disconnected") => {
            "Disconnected: changes are missed until the next SyncConnected".to_owned()
        }
        (None, state) => state.to_owned(),
    }
}

/// A shared handle that prints the current client's watch and connection events. It is reused across `connect`
/// commands.
#[derive(Clone)]
pub struct Events(Arc<Mutex<Inner>>);

impl Events {
    /// Creates an event printer with no client attached. `enabled` sets whether events are printed or discarded.
    #[must_use]
    pub fn new(printer: Printer, json: bool, enabled: bool) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            notices: None,
            printer,
            json,
            enabled,
            is_compact: false,
        })))
    }

    fn with<T>(&self, f: impl FnOnce(&mut Inner) -> T) -> T {
        f(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Prints the previous client's pending events, then spawns a task that prints those from `notices`. Must be called
    /// within a tokio runtime.
    pub fn attach(&self, notices: mpsc::Receiver<WatchedEvent>) {
        self.drain();
        self.with(|inner| inner.notices = Some(notices));
        let events = self.clone();
        tokio::spawn(std::future::poll_fn(move |cx| {
            events.with(|inner| {
                loop {
                    let Some(notices) = &mut inner.notices else {
                        return Poll::Ready(());
                    };
                    match notices.poll_recv(cx) {
                        Poll::Pending => return Poll::Pending,
                        Poll::Ready(None) => return Poll::Ready(()),
                        Poll::Ready(Some(notice)) => inner.show(&notice),
                    }
                }
            })
        }));
    }

    /// Prints all events that have already been received, without waiting for more.
    pub fn drain(&self) {
        self.with(|inner| {
            while let Some(Ok(notice)) = inner.notices.as_mut().map(mpsc::Receiver::try_recv) {
                inner.show(&notice);
            }
        });
    }

    /// Whether events are printed, as set by `printwatches`.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.with(|inner| inner.enabled)
    }

    /// Turns the printing of events on or off. Events already received are handled under the old setting.
    pub fn set_enabled(&self, enabled: bool) {
        self.drain();
        self.with(|inner| inner.enabled = enabled);
    }

    /// Replaces the callback that prints events.
    pub fn set_printer(&self, printer: Printer) {
        self.with(|inner| inner.printer = printer);
    }
}

/// The output of one command: prints text immediately, or collects fields for a final JSON object.
pub struct Output {
    json: bool,
    events: Events,
    fields: Map<String, Value>,
    hint: Option<String>,
}

impl Output {
    /// Creates the output for one command, in JSON mode if `json` is set.
    #[must_use]
    pub fn new(json: bool, events: Events) -> Self {
        Self {
            json,
            events,
            fields: Map::new(),
            hint: None,
        }
    }

    /// Prints one line of the result to stdout, escaping embedded newlines on a terminal. Prints no text in JSON mode.
    pub fn line(&mut self, text: impl Display) {
        self.print(text, Shape::Line);
    }

    /// Prints a multi-line result to stdout. Prints no text in JSON mode.
    pub fn lines(&mut self, text: impl Display) {
        self.print(text, Shape::Lines);
    }

    fn print(&mut self, text: impl Display, shape: Shape) {
        self.events.drain();
        if !self.json {
            write_line(&mut io::stdout().lock(), &text.to_string(), shape);
        }
    }

    /// Prints a warning or other diagnostic to stderr. Prints no text in JSON mode.
    pub fn warn(&mut self, text: impl Display) {
        self.events.drain();
        if !self.json {
            write_line(&mut io::stderr().lock(), &text.to_string(), Shape::Lines);
        }
    }

    /// Prints a warning, which in JSON mode goes to the result's list `warnings`.
    pub fn warn_in_result(&mut self, text: impl Display) {
        self.warn(&text);
        if self.json
            && let Value::Array(warnings) = self.fields.entry("warnings").or_insert(json!([]))
            && warnings.len() < WARNINGS_MAX
        {
            warnings.push(text.to_string().into());
        }
    }

    /// Says that the watch of `path` is set. In JSON mode, that is a line before the events.
    pub fn announce_watch(&mut self, path: &str, remark: &str) {
        self.warn(format_args!(
            "Watching {path}{remark}. Press Ctrl-C to stop"
        ));
        if self.json {
            write_line(
                &mut io::stdout().lock(),
                &json!({"watching": path}).to_string(),
                Shape::Line,
            );
        }
    }

    /// Whether a person reads the messages.
    #[must_use]
    pub fn shows_hints(&self) -> bool {
        !self.json && io::stderr().is_terminal()
    }

    /// Sets the advice that follows the command's output on a terminal.
    pub fn hint(&mut self, text: impl Into<String>) {
        self.hint = self.shows_hints().then(|| text.into());
    }

    /// Prints each later event as one line.
    pub fn follow_events(&mut self) {
        self.events.set_enabled(true);
        self.events.with(|inner| inner.is_compact = true);
    }

    /// Adds a field to the command's JSON result. Does nothing in text mode.
    pub fn field(&mut self, name: &str, value: impl Into<Value>) {
        if self.json {
            self.fields.insert(name.to_owned(), value.into());
        }
    }

    /// Finishes the command's output: prints the result object in JSON mode, or else the error message, if any.
    pub fn finish(mut self, command: &str, outcome: &Result<(), super::failure::Failure>) {
        self.events.drain();
        if self.json {
            let mut object = Map::new();
            object.insert("command".into(), command.into());
            object.insert("ok".into(), outcome.is_ok().into());
            object.append(&mut self.fields);
            if let Err(failure) = outcome {
                object.insert("error".into(), failure.to_json());
            }
            let text = Value::Object(object).to_string();
            write_line(&mut io::stdout().lock(), &text, Shape::Json);
        } else if let Err(failure) = outcome
            && !failure.message().is_empty()
        {
            write_line(&mut io::stderr().lock(), failure.message(), Shape::Lines);
        }
        if let Some(hint) = self.hint {
            write_line(&mut io::stderr().lock(), &hint, Shape::Line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_event_is_formatted_as_in_zkcli() {
        let notice = WatchedEvent {
            state: "SyncConnected",
            kind: "NodeCreated",
            path: Some("/a".into()),
            zxid: 7,
        };
        let want =
            "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:NodeCreated path:/a zxid: 7";
        assert_eq!(event_text(&notice), want);
    }
}
