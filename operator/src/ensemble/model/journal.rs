//! The event log of a simulation, and the first invariant violation that it has found.

use super::AGE_S;

#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    /// The events, each prefixed with its time in seconds.
    pub(crate) lines: Vec<String>,
    pub(crate) violation: Option<String>,
}

impl Journal {
    pub(crate) fn record(&mut self, event: impl std::fmt::Display) {
        self.lines.push(format!("{}: {event}", AGE_S.get()));
    }

    pub(crate) fn fail(&mut self, violation: String) {
        if self.violation.is_none() {
            self.record(format!("VIOLATION: {violation}"));
            self.violation = Some(violation);
        }
    }

    /// Counts the events that contain all of `words`.
    pub(crate) fn count(&self, words: &[&str]) -> usize {
        let lines = self.lines.iter();
        lines
            .filter(|line| words.iter().all(|word| line.contains(word)))
            .count()
    }

    pub(crate) fn text(&self) -> String {
        self.lines.join("\n")
    }
}
