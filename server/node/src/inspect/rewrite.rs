//! Writes a copy of a log with corrected checksums (`--recover`) or truncated after a zxid (`--chop`). The original is
//! never modified.

use std::fs::{File, OpenOptions};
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

fn create(path: &Path) -> Result<BufWriter<File>, InspectError> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    let mut out = BufWriter::new(file.map_err(InspectError::io(path))?);
    out.write_all(&file_header())
        .map_err(InspectError::io(path))?;
    Ok(out)
}

fn finish(out: BufWriter<File>, path: &Path) -> Result<(), InspectError> {
    let file = out
        .into_inner()
        .map_err(|e| InspectError::io(path)(e.into_error()))?;
    file.sync_all().map_err(InspectError::io(path))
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
    let mut out = create(&target)?;
    let zone = TimeZone::system();
    let mut lines = LinePrinter::new();
    let (mut count, mut fixed) = (0_u64, 0_u64);
    let mut record_out = Vec::new();
    while let Some(record) = log.next_record()? {
        progress.set_position(log.offset());
        record_out.clear();
        encode_record(&record.raw, &mut record_out);
        out.write_all(&record_out)
            .map_err(InspectError::io(&target))?;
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
    finish(out, &target)?;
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
    let mut out = create(target)?;
    let (mut count, mut found) = (0_u64, false);
    let mut record_out = Vec::new();
    while let Some(record) = log.next_record()? {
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
        record_out.clear();
        encode_record(&record.raw, &mut record_out);
        out.write_all(&record_out)
            .map_err(InspectError::io(target))?;
        count += 1;
        found = zxid == through;
    }
    finish(out, target)?;
    if !found {
        std::fs::remove_file(target).map_err(InspectError::io(target))?;
        let why = format!("{}: the file has no transaction {through}", path.display());
        return Err(InspectError::Damage(why));
    }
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
    fn no_mended_copy_is_left_where_a_server_reads_logs() {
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
}
