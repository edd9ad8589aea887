//! `inspect log`: prints and checks the transactions of one log file, or of all log files in a directory.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::tz::TimeZone;
use serde_json::json;
use zk_storage::inspect::{
    LogEnd, RawLog, follows, snapshots, stored_timeline, validate_log, version_dir, zxid_in_name,
};
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::InspectError;
use super::coverage::Coverage;
use super::print::LinePrinter;
use super::progress::Progress;
use super::{rewrite, txn_text};

/// The arguments of `quorate inspect log`.
#[derive(Debug, Args)]
pub struct LogArguments {
    /// A log.* file, or a directory with such files
    path: PathBuf,
    /// Print one JSON object for each transaction, and one at the end of each file
    #[arg(long)]
    json: bool,
    /// Check only: print no transactions
    #[arg(long)]
    quiet: bool,
    /// Print only the transactions after this zxid, and fail if the logs do not reach back to it
    #[arg(long, value_name = "ZXID", conflicts_with = "copies", value_parser = parse_zxid)]
    after: Option<Zxid>,
    /// Write a copy with corrected checksums; damaged data stays damaged
    #[arg(long, group = "copies")]
    recover: bool,
    /// Write the log up to this zxid (hex, with or without 0x) to the file given by --out
    #[arg(long, value_name = "ZXID", group = "copies", requires = "out", value_parser = parse_zxid)]
    chop: Option<Zxid>,
    /// Output file for the copy; it must not exist yet. The default for --recover is FILE.fixed, which for a log in
    /// version-2 is placed in the parent directory, because Apache servers would read it as a log
    #[arg(long, value_name = "FILE", requires = "copies")]
    out: Option<PathBuf>,
}

fn parse_zxid(text: &str) -> Result<Zxid, String> {
    let hex = text.strip_prefix("0x").unwrap_or(text);
    let number = u64::from_str_radix(hex, 16);
    number
        .map(Zxid::from_u64)
        .map_err(|_| format!("{text} is not a zxid"))
}

/// The counts, zxid range and problems found by scanning one log file.
#[derive(Default)]
struct LogScan {
    count: u64,
    has_wrong_checksum: bool,
    first: Option<Zxid>,
    last: Option<Zxid>,
    /// The pairs of adjacent zxids between which transactions are missing.
    gaps: Vec<(Zxid, Zxid)>,
    /// The offset and decoding error of each record that has a valid checksum but is not a valid transaction.
    unreadable: Vec<(u64, String)>,
    end_offset: u64,
}

pub(super) fn run(arguments: &LogArguments) -> Result<(), InspectError> {
    if arguments.recover {
        return rewrite::recover(&arguments.path, arguments.out.as_deref());
    }
    if let (Some(zxid), Some(out)) = (arguments.chop, &arguments.out) {
        return rewrite::chop(&arguments.path, zxid, out);
    }
    let mut files = files(&arguments.path)?;
    let mut coverage = None;
    if let Some(after) = arguments.after {
        coverage = Some(Coverage::new(after, snapshot_zxids(&arguments.path)?));
        let begins = |file: &PathBuf| zxid_in_name(file.file_name()?.to_str()?);
        let first_needed = files
            .iter()
            .rposition(|file| begins(file).is_some_and(|zxid| zxid <= after));
        files.drain(..first_needed.unwrap_or(0));
    }
    let mut lines = LinePrinter::new();
    let mut damage = Vec::new();
    let mut before: Option<Zxid> = None;
    for file in &files {
        match inspect_file(file, arguments, &mut lines, &mut before, &mut coverage) {
            Ok(None) => {}
            Ok(Some(why)) => damage.push(why),
            Err(why) => damage.push(why.to_string()),
        }
    }
    drop(lines);
    damage.extend(coverage.as_ref().and_then(Coverage::problem));
    if damage.is_empty() {
        return Ok(());
    }
    Err(InspectError::Damage(damage.join("\n")))
}

/// Returns `path` itself if it is a file, or else the log files in that directory (or its `version-2`) in zxid order.
fn files(path: &Path) -> Result<Vec<PathBuf>, InspectError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let dir = version_dir(path)?;
    let mut found = Vec::new();
    for entry in std::fs::read_dir(&dir).map_err(InspectError::io(&dir))? {
        let entry = entry.map_err(InspectError::io(&dir))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some(hex) = name.strip_prefix("log.")
            && let Ok(zxid) = u64::from_str_radix(hex, 16)
        {
            found.push((zxid, entry.path()));
        }
    }
    if found.is_empty() {
        let why = format!("{}: the directory has no file log.*", dir.display());
        return Err(InspectError::Damage(why));
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Returns the zxid of the last transaction in each snapshot of the directory `path`, or none if `path` is a file.
fn snapshot_zxids(path: &Path) -> Result<Vec<Zxid>, InspectError> {
    if !path.is_dir() {
        return Ok(Vec::new());
    }
    let dir = version_dir(path)?;
    let (found, timeline) = (snapshots(&dir)?, stored_timeline(&dir)?);
    Ok(found.iter().map(|s| timeline.last_txn(s.zxid)).collect())
}

/// Prints and checks one log file, and returns a description of its damage, if any. `before` carries the last zxid from
/// one file to the next. With `coverage`, only transactions are printed.
fn inspect_file(
    file: &Path,
    arguments: &LogArguments,
    lines: &mut LinePrinter,
    before: &mut Option<Zxid>,
    coverage: &mut Option<Coverage>,
) -> Result<Option<String>, InspectError> {
    let mut log = match RawLog::open(file) {
        Ok(log) => log,
        // A crash right after the file was created leaves an incomplete header, which is a torn write and not damage.
        Err(why) => {
            let Ok(LogEnd {
                torn: Some(torn), ..
            }) = validate_log(file, &mut |_| {})
            else {
                return Err(why.into());
            };
            if coverage.is_some() {
                return Ok(None);
            }
            let name = file.display().to_string();
            if arguments.json {
                lines.put_json(
                    &json!({"file": name, "transactions": 0, "torn": torn, "damage": []}),
                );
            } else {
                lines.put(format_args!("{name}: {torn}; the next start removes it"));
            }
            return Ok(None);
        }
    };
    if !arguments.json && coverage.is_none() {
        lines.put(format_args!(
            "ZooKeeper Transactional Log File with dbid {} txnlog format version {}",
            log.dbid(),
            log.version()
        ));
    }
    let found = scan_records(file, &mut log, arguments, lines, coverage)?;
    let name = file.display();
    let mut wrong = Vec::new();
    let torn = match validate_log(file, &mut |_| {}) {
        Ok(LogEnd { torn, .. }) => torn,
        Err(why) => {
            wrong.push(format!("{why}; {}", remedy(found.has_wrong_checksum)));
            None
        }
    };
    wrong.extend(found.problems(&name.to_string(), *before));
    *before = found.last.or(*before);
    if coverage.is_none() {
        found.print_summary(&name.to_string(), torn, &wrong, arguments.json, lines);
    }
    Ok((!wrong.is_empty()).then(|| wrong.join("\n")))
}

/// Returns advice for the user about damage that makes the rest of a log unreadable.
fn remedy(wrong_checksum: bool) -> String {
    let repair = match wrong_checksum {
        true => "--recover` writes a copy with correct checksums",
        false => "--chop` writes a copy that ends before this offset",
    };
    format!(
        "`quorate inspect log {repair}. If there are other voters, leave the file as it is: at its next start the \
         server reports the damage and gets its data from the leader"
    )
}

impl LogScan {
    fn print_summary(
        &self,
        name: &str,
        torn: Option<&str>,
        damage: &[String],
        json: bool,
        lines: &mut LinePrinter,
    ) {
        if json {
            return lines.put_json(&json!({
                "file": name,
                "transactions": self.count,
                "first": self.first.map(|z| z.to_string()),
                "last": self.last.map(|z| z.to_string()),
                "end": self.end_offset,
                "torn": torn,
                "damage": damage,
            }));
        }
        if let Some(why) = torn {
            lines.put(format_args!(
                "{name}: an incomplete transaction at offset {}: {why}; the next start removes it",
                self.end_offset
            ));
        }
        lines.put(format_args!("EOF reached after {} txns.", self.count));
    }

    /// Describes the undecodable records and zxid gaps in the file. `before` is the last zxid of the previous file.
    fn problems(&self, name: &str, before: Option<Zxid>) -> Vec<String> {
        let unreadable = self.unreadable.iter().map(|(offset, why)| {
            format!(
                "{name} is damaged at offset {offset}: {why}; `quorate inspect log --chop` writes a copy that \
                 ends before this offset"
            )
        });
        let gap = before.zip(self.first).filter(|(a, b)| !follows(*a, *b));
        let gaps = gap.into_iter().chain(self.gaps.iter().copied());
        let gaps = gaps.map(|(last, next)| {
            format!(
                "{name}: {next} follows {last}, so transactions between them are missing; restore the file \
                 that has them from a backup. If there are other voters, leave the directory as it is: at its \
                 next start the server reports the damage and gets its data from the leader"
            )
        });
        unreadable.chain(gaps).collect()
    }
}

fn scan_records(
    file: &Path,
    log: &mut RawLog,
    arguments: &LogArguments,
    lines: &mut LinePrinter,
    coverage: &mut Option<Coverage>,
) -> Result<LogScan, InspectError> {
    let zone = TimeZone::system();
    let progress = Progress::new(file, log.len());
    let mut found = LogScan::default();
    // The zxid of the previous record, if that record was intact. Used to detect gaps.
    let mut trusted: Option<Zxid> = None;
    while let Some(record) = log.next_record()? {
        progress.set_position(log.offset());
        found.count += 1;
        found.has_wrong_checksum |= !record.intact;
        let (offset, intact) = (record.offset, record.intact);
        let txn = match Txn::decode(record.raw) {
            Ok(txn) => txn,
            Err(why) => {
                let what = if intact { "UNREADABLE" } else { "CRC ERROR" };
                if !arguments.json {
                    lines.put(format_args!("{what} - at offset {offset}: {why}"));
                }
                if intact {
                    found.unreadable.push((offset, why.to_string()));
                }
                trusted = None;
                continue;
            }
        };
        let zxid = txn.header.zxid;
        if let Some(last) = trusted.filter(|last| intact && !follows(*last, zxid)) {
            found.gaps.push((last, zxid));
        }
        // Ignore the zxid of a record with a wrong checksum.
        trusted = intact.then_some(zxid);
        found.first = found.first.or(trusted);
        found.last = trusted.or(found.last);
        if intact && coverage.as_mut().is_some_and(|later| !later.record(zxid)) {
            continue;
        }
        if arguments.json {
            if !arguments.quiet || !intact {
                lines.put_json(&txn_text::to_json(&txn, offset, intact));
            }
        } else if !intact {
            lines.put(format_args!("CRC ERROR - {}", txn_text::line(&txn, &zone)));
        } else if !arguments.quiet {
            lines.put(txn_text::line(&txn, &zone));
        }
    }
    found.end_offset = log.offset();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_whose_new_epoch_does_not_start_at_zxid_counter_one_is_reported_as_gap() {
        let problems = |first| {
            let scan = LogScan {
                first: Some(Zxid::from_u64(first)),
                ..LogScan::default()
            };
            scan.problems("log", Some(Zxid::from_u64(0x1_0000_0007)))
                .concat()
        };
        assert_eq!(problems(0x1_0000_0008), "");
        assert_eq!(problems(0x3_0000_0001), "");
        let gap = problems(0x3_0000_0002);
        assert!(gap.contains("0x300000002 follows 0x100000007"), "{gap}");
    }
}
