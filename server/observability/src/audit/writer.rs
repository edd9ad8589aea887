//! The thread that formats and writes audit lines.

use std::fmt::Write as _;
use std::sync::Arc;
use std::thread::JoinHandle;

use jiff::Timestamp;
use quorate_process::clock::Clock;
use quorate_tracing_setup::LogFormat;
use serde_json::{Map, Value, json};
use tracing::warn;

use super::Outcome;
use super::line::{self, Line};
use super::queue::{Batch, Queue};
use super::sink::Sink;
use super::user;

/// Maximum number of audit lines in one write call.
const LINES_PER_WRITE: usize = 256;

/// Starts the audit writer thread, which exits when the queue is closed and empty.
pub(super) fn spawn(
    queue: Arc<Queue>,
    mut sink: Sink,
    format: LogFormat,
    clock: Clock,
) -> std::io::Result<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("quorate-audit".into());
    thread.spawn(move || {
        let user = user::current_user_name();
        let mut works = true;
        while let Some(batch) = queue.take() {
            let lines = format_batch(&batch, &user, format, clock.wall_ms());
            write_lines(&queue, &lines, batch.lost, |text| {
                let outcome = sink.write(text);
                if let (true, Err(e)) = (works, &outcome) {
                    warn!("cannot write the audit log: {e}; its lines are lost until this is corrected");
                }
                works = outcome.is_ok();
                works
            });
        }
    })
}

/// Writes `lines` in chunks with `write`, which returns false on failure, and counts them as written or lost. If `lost`
/// is not 0, the first line is the report of that many earlier losses.
fn write_lines(
    queue: &Queue,
    lines: &[String],
    mut lost: u64,
    mut write: impl FnMut(&[u8]) -> bool,
) {
    for chunk in lines.chunks(LINES_PER_WRITE) {
        let (len, reported) = (chunk.len() as u64, std::mem::take(&mut lost));
        if write(chunk.concat().as_bytes()) {
            queue.counters().written.add(len);
        } else {
            // Do not count the line that reports earlier losses as lost, because it is repeated with the next entries.
            queue.record_write_failure(len - u64::from(reported > 0), reported);
        }
    }
}

/// Formats a batch as newline-terminated lines, preceded by a loss report if entries were lost. The report has the
/// time of the first entry, or `now_ms` if there is none.
fn format_batch(batch: &Batch, user: &str, format: LogFormat, now_ms: i64) -> Vec<String> {
    let mut out = Vec::with_capacity(batch.entries.len() + 1);
    let reported = batch.entries.front().map_or(now_ms, |(at_ms, _)| *at_ms);
    if batch.lost > 0 {
        out.push(format_line(
            reported,
            &line::loss_report(user, batch.lost),
            format,
        ));
    }
    for (at_ms, entry) in &batch.entries {
        let lines = line::lines(entry, user);
        out.extend(lines.iter().map(|line| format_line(*at_ms, line, format)));
    }
    out
}

fn format_line(at_ms: i64, line: &Line, format: LogFormat) -> String {
    let at = Timestamp::from_millisecond(at_ms).unwrap_or_default();
    let level = match line.outcome {
        Outcome::Failure => "ERROR",
        Outcome::Success | Outcome::Invoked => "INFO",
    };
    let result = line.outcome.name();
    match format {
        LogFormat::Text => {
            let mut text = format!("{at:.3} {level} audit: ");
            for (name, value) in &line.fields {
                // Writing to a String cannot fail.
                let written = write!(text, "{name}={value}\t");
                debug_assert!(written.is_ok());
            }
            text + "result=" + result + "\n"
        }
        LogFormat::Json => {
            let text = |text: &str| Value::String(text.to_owned());
            let fields = line.fields.iter();
            let mut fields: Map<String, Value> = fields
                .map(|(name, value)| ((*name).to_owned(), text(value)))
                .collect();
            fields.insert("result".to_owned(), text(result));
            let at = format!("{at:.3}");
            let line =
                json!({"timestamp": at, "level": level, "target": "audit", "fields": fields});
            line.to_string() + "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_reporting_lost_audit_entries_uses_current_time_if_batch_is_empty() {
        let batch = Batch {
            entries: std::collections::VecDeque::new(),
            lost: 7,
        };
        let lines = format_batch(&batch, "zoo", LogFormat::Text, 1_795_341_206_123);
        assert_eq!(lines.len(), 1);
        assert!(
            lines[0].starts_with("2026-11-22T09:53:26.123Z"),
            "{lines:?}"
        );
    }

    #[test]
    fn count_of_lost_audit_entries_is_requeued_if_writing_it_fails() {
        let queue = Queue::default();
        // The first line stands for a report of 7 earlier losses. The others make the total exceed one write call.
        let lines = vec![String::new(); 1 + LINES_PER_WRITE];
        write_lines(&queue, &lines, 7, |_| false);
        queue.close();
        let newly_lost = LINES_PER_WRITE as u64;
        assert_eq!(queue.take().unwrap().lost, 7 + newly_lost);
        assert_eq!(queue.counters().lost.value(), newly_lost);
        // A write failure after the queue has closed must not keep the writer thread alive.
        write_lines(&queue, &lines, 7, |_| false);
        assert!(queue.take().is_none());
    }

    #[test]
    fn lines_are_formatted_as_text_or_json() {
        let line = line::loss_report("zoo", 7);
        assert_eq!(
            format_line(1_795_341_206_123, &line, LogFormat::Text),
            "2026-11-22T09:53:26.123Z ERROR audit: user=zoo\toperation=auditLinesLost\tcount=7\tresult=failure\n"
        );
        let json: Value = serde_json::from_str(&format_line(0, &line, LogFormat::Json)).unwrap();
        assert_eq!(
            json,
            json!({"timestamp": "1970-01-01T00:00:00.000Z", "level": "ERROR", "target": "audit", "fields":
                {"user": "zoo", "operation": "auditLinesLost", "count": "7", "result": "failure"}})
        );
    }
}
