//! `quorate backup history`: prints the changes to a subtree that a backup's logs contain.

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;
use quorate_backup::{Change, Continuity, Operation};
use quorate_zkcli::columns;

use super::{BackupCommandError, arguments, print, read_catalog, reader};

/// The arguments of `quorate backup history`.
#[derive(Debug, Args)]
pub struct HistoryArguments {
    /// Address of the backup, such as s3://BUCKET/FOLDER
    url: String,
    /// Root znode of the subtree, such as /orders
    #[arg(value_parser = arguments::znode)]
    path: String,
    /// Leave out changes before this time, such as "2 hours ago"
    #[arg(long, value_name = "TIME", value_parser = quorate_zkcli::time::parse)]
    since: Option<Timestamp>,
    /// Maximum number of changes to print; the newest are kept
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,
    /// File with the age key of an encrypted backup
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

pub(super) async fn run(arguments: HistoryArguments) -> Result<(), BackupCommandError> {
    let reader = reader(&arguments.url, arguments.key_file.as_ref())?;
    let catalog = read_catalog(&reader.store).await?;
    let (path, limit) = (&arguments.path, arguments.limit as usize);
    let changes = quorate_backup::changes(&reader, &catalog, path, arguments.since, limit).await?;
    drop(reader);
    let rows: Vec<[String; 6]> = changes.iter().map(row).collect();
    for line in table(&rows) {
        print(&line);
    }
    let oldest = changes.first().filter(|_| changes.len() == limit);
    if oldest.is_some() {
        print(&format!(
            "these are the newest {limit} changes; raise --limit to see earlier ones"
        ));
    } else if changes.is_empty() {
        print(&format!("the backup has no such change of {path}"));
    }
    for snapshot in catalog.chains().skip(1).map(|chain| chain.snapshot) {
        let (zxid, time) = (snapshot.piece.first_zxid, snapshot.uploaded);
        let is_in_range = oldest.is_none_or(|change| change.zxid < zxid)
            && arguments.since.is_none_or(|since| since <= time);
        match snapshot.start {
            Continuity::Gap if is_in_range => print(&format!(
                "the changes just before {zxid}, at {time}, are missing"
            )),
            Continuity::Fork if is_in_range => print(&format!(
                "the ensemble was restored before {zxid}, at {time}"
            )),
            Continuity::Gap | Continuity::Fork | Continuity::Continued => {}
        }
    }
    Ok(())
}

fn row(change: &Change) -> [String; 6] {
    let operation = match change.operation {
        Operation::Create => "create",
        Operation::SetData => "setData",
        Operation::SetAcl => "setACL",
        Operation::Delete => "delete",
        Operation::SessionEnd => "closeSession",
    };
    [
        format!("{:.3}", change.time),
        change.zxid.to_string(),
        change.before.to_string(),
        change.session.to_string(),
        operation.to_owned(),
        change.path.clone(),
    ]
}

/// Formats the rows as aligned columns under a header. Returns no lines, not even the header, if there are no rows.
fn table(rows: &[[String; 6]]) -> Vec<String> {
    let header = ["TIME", "ZXID", "PREVIOUS", "SESSION", "CHANGE", "PATH"].map(str::to_owned);
    let header = rows.first().map(|_| &header);
    columns::align(header.into_iter().chain(rows), &[])
}
