//! Writes a copy of a log with corrected checksums (`--recover`) or truncated after a zxid (`--chop`). The original is
//! never modified.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use jiff::tz::TimeZone;
use zk_storage::inspect::{RawLog, encode_record, file_header};
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::InspectError;
use super::print::LinePrinter;
use super::progress::Progress;
use super::txn_text;

/// A new log file that is being written.
struct LogWriter<'a> {
    path: &'a Path,
    out: BufWriter<File>,
}

impl LogWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), InspectError> {
        let written = self.out.write_all(bytes);
        written.map_err(InspectError::io(self.path))
    }

    /// Appends a serialized transaction as a record with a correct checksum.
    fn append(&mut self, raw: &[u8]) -> Result<(), InspectError> {
        let mut record = Vec::new();
        encode_record(raw, &mut record);
        self.write(&record)
    }

    fn sync(&mut self) -> Result<(), InspectError> {
        let synced = self
            .out
            .flush()
            .and_then(|()| self.out.get_ref().sync_all());
        synced.map_err(InspectError::io(self.path))
    }
}

/// Creates a log file at `path`, which must not exist, and lets `fill` append the records. Removes the file after any
/// error, because a partial copy looks like a valid log and would block a retry.
fn write_log(
    path: &Path,
    fill: impl FnOnce(&mut LogWriter<'_>) -> Result<(), InspectError>,
) -> Result<(), InspectError> {
    let out = BufWriter::new(File::create_new(path).map_err(InspectError::io(path))?);
    let mut writer = LogWriter { path, out };
    let written = writer
        .write(&file_header())
        .and_then(|()| fill(&mut writer))
        .and_then(|()| writer.sync());
    drop(writer);
    written.map_err(|error| match std::fs::remove_file(path) {
        Ok(()) => error,
        Err(e) => InspectError::Damage(format!(
            "{error}\n{}: cannot remove this incomplete copy: {e}",
            path.display()
        )),
    })
}

/// The name of the directory that holds a server's logs and snapshots.
const VERSION_DIR: &str = "version-2";

/// Returns the default path of a repaired log: `FILE.fixed`, as in Apache's `TxnLogToolkit`. For a log in `version-2`,
/// the copy goes to the parent directory, because Apache servers would read `log.N.fixed` as a second `log.N`
/// (`Util.getZxidFromName`).
fn default_output_path(path: &Path) -> PathBuf {
    let fixed = |path: &Path| {
        let mut name = path.as_os_str().to_owned();
        name.push(".fixed");
        PathBuf::from(name)
    };
    let whole = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let dir = whole.parent().filter(|dir| dir.ends_with(VERSION_DIR));
    match (dir.and_then(Path::parent), whole.file_name()) {
        (Some(above), Some(name)) => fixed(&above.join(name)),
        _ => fixed(path),
    }
}

/// Writes a copy of a log in which the checksum of every record is recomputed.
pub(super) fn recover(path: &Path, out: Option<&Path>) -> Result<(), InspectError> {
    let target = out.map_or_else(|| default_output_path(path), Path::to_owned);
    let mut log = RawLog::open(path)?;
    let progress = Progress::new(path, log.len());
    let zone = TimeZone::system();
    let mut lines = LinePrinter::new();
    let (mut count, mut fixed) = (0_u64, 0_u64);
    write_log(&target, |out| {
        while let Some(record) = log.next_record()? {
            progress.set_position(log.offset());
            out.append(&record.raw)?;
            count += 1;
            if record.intact {
                continue;
            }
            fixed += 1;
            match Txn::decode(record.raw) {
                Ok(txn) => lines.put(format_args!("CRC FIXED - {}", txn_text::line(&txn, &zone))),
                Err(why) => {
                    lines.put(format_args!(
                        "CRC FIXED - at offset {}: {why}",
                        record.offset
                    ));
                }
            }
        }
        Ok(())
    })?;
    lines.put(format_args!("EOF reached after {count} txns."));
    lines.put(format_args!(
        "Recovery file {} has been written with {fixed} fixed CRC error(s)",
        target.display()
    ));
    Ok(())
}

/// Copies a log to a new file, up to and including the transaction `through`.
pub(super) fn chop(path: &Path, through: Zxid, target: &Path) -> Result<(), InspectError> {
    let mut log = RawLog::open(path)?;
    let progress = Progress::new(path, log.len());
    let (mut count, mut found) = (0_u64, false);
    write_log(target, |out| {
        while !found && let Some(record) = log.next_record()? {
            progress.set_position(log.offset());
            let damaged = |why: String| {
                InspectError::Damage(format!(
                    "{} is damaged at offset {} before {through}: {why}; `quorate inspect log \
                 --recover` first",
                    path.display(),
                    record.offset
                ))
            };
            if !record.intact {
                return Err(damaged("the checksum of a record is wrong".into()));
            }
            let zxid = Txn::zxid_of(&record.raw).map_err(|e| damaged(e.to_string()))?;
            if zxid > through {
                break;
            }
            out.append(&record.raw)?;
            count += 1;
            found = zxid == through;
        }
        if !found {
            let why = format!("{}: the file has no transaction {through}", path.display());
            return Err(InspectError::Damage(why));
        }
        Ok(())
    })?;
    println!(
        "{count} txns up to {through} written to {}",
        target.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_path_of_repaired_log_is_outside_version_2_directory() {
        for (log, copy) in [
            ("/data/version-2/log.5", "/data/log.5.fixed"),
            ("/data/version-2/../log.5", "/data/version-2/../log.5.fixed"),
            ("/copies/log.5", "/copies/log.5.fixed"),
            ("log.5", "log.5.fixed"),
        ] {
            assert_eq!(
                default_output_path(Path::new(log)),
                Path::new(copy),
                "{log}"
            );
        }
    }

    #[test]
    fn failed_log_truncation_leaves_no_output_file_and_retry_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        let (log, copy) = (dir.path().join("log.1"), dir.path().join("copy"));
        // `chop` reads only the zxid, which follows the session id and the cxid.
        let txn = |zxid: u64| [&[0; 12][..], &zxid.to_be_bytes(), b"body"].concat();
        write_log(&log, |out| (1..=3).try_for_each(|n| out.append(&txn(n)))).unwrap();
        let mut raw = std::fs::read(&log).unwrap();
        let last_body = raw.windows(4).rposition(|w| w == b"body").unwrap();
        raw[last_body] = b'B';
        std::fs::write(&log, raw).unwrap();

        let error = chop(&log, Zxid::from_u64(3), &copy).unwrap_err();
        assert!(error.to_string().contains("checksum"), "{error}");
        assert!(!copy.exists());
        chop(&log, Zxid::from_u64(1), &copy).unwrap();
        let written = std::fs::read(&copy).unwrap();
        chop(&log, Zxid::from_u64(3), &copy).unwrap_err();
        assert_eq!(
            std::fs::read(&copy).unwrap(),
            written,
            "an existing file stays"
        );
    }
}
