//! The command `export`, which writes a subtree in the format of [`super::export_file`].

mod walk;

use std::io::{self, BufWriter, Write};
use std::path::Path;

use tempfile::NamedTempFile;
use zk_client::{Client, ClientError};
use zk_wire::client::ErrorCode;

use self::walk::{Found, Walk};
use super::Context;
use super::export_file::{HEADER, TRAILER, below};
use super::subtree::{NOT_CARRIED, Progress, resume};
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;
use crate::output::Output;

#[derive(Default)]
struct Counts {
    exported: u64,
    ephemerals: u64,
    skipped: u64,
}

pub(super) async fn export(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let (root, skips) = (cx.required_arg(parsed, 0)?, parsed.has("s"));
    cx.client.sync(root).await.at(root)?;
    resume(cx.client, async |_| cx.client.exists(root, false).await)
        .await
        .at(root)?;
    let has_quotas = has_quotas(cx.client, root).await.at(root)?;
    let walk = Walk::new(cx.client, root);
    let Counts {
        exported,
        ephemerals,
        skipped,
    } = match parsed.arg(1).filter(|name| *name != "-") {
        None => {
            cx.check_streams_are_free()?;
            write_file(walk, skips, cx.out, io::stdout()).await?
        }
        Some(name) => {
            let failed = |error| Failure::new(format!("cannot write {name}: {error}"));
            // Write to a temporary file and rename it at the end, so that a failure leaves an existing file intact.
            let mut file = temporary_beside(Path::new(name)).map_err(failed)?;
            let counts = write_file(walk, skips, cx.out, &mut file).await?;
            file.as_file().sync_all().map_err(failed)?;
            file.persist(name).map_err(|error| failed(error.error))?;
            counts
        }
    };
    cx.out.warn(format_args!(
        "Exported {exported} znodes, and left out {ephemerals} ephemeral ones"
    ));
    if skipped > 0 {
        cx.out
            .warn(format_args!("Skipped {skipped} znodes with their subtrees"));
    }
    cx.out.warn(NOT_CARRIED);
    if has_quotas {
        let quotas = below(QUOTAS, root);
        cx.out.warn(format_args!(
            "This subtree has quotas: `ls -R {quotas}` lists them"
        ));
    }
    cx.out.field("exported", exported);
    cx.out.field("ephemerals", ephemerals);
    cx.out.field("skipped", skipped);
    cx.out.field("hasQuotas", has_quotas);
    Ok(())
}

/// The znode below which the servers keep quotas.
const QUOTAS: &str = "/zookeeper/quota";

/// Whether a quota is set at or below `root`. A chroot hides the quotas.
async fn has_quotas(client: &Client, root: &str) -> Result<bool, ClientError> {
    match resume(client, async |_| {
        client.exists(&below(QUOTAS, root), false).await
    })
    .await
    {
        Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::NoAuth) => Ok(false),
        found => found.map(|stat| stat.num_children > 0),
    }
}

fn temporary_beside(path: &Path) -> io::Result<NamedTempFile> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other(
            "it is not a regular file; omit its name, and redirect standard output",
        ));
    }
    NamedTempFile::new_in(std::path::absolute(path)?.parent().unwrap_or(path))
}

/// Writes the file. A znode that cannot be exported is an error, unless `skips` is set.
async fn write_file(
    mut walk: Walk<'_, impl walk::Tree>,
    skips: bool,
    out: &mut Output,
    output: impl Write,
) -> Result<Counts, Failure> {
    let mut output = BufWriter::new(output);
    let failed = |error| Failure::new(format!("cannot write the export: {error}"));
    writeln!(output, "{HEADER}").map_err(failed)?;
    let (mut progress, mut counts) = (Progress::new("exported"), Counts::default());
    while let Some(found) = walk.next().await? {
        match found {
            Found::Line(line) => {
                writeln!(output, "{line}").map_err(failed)?;
                progress.advance(out);
            }
            Found::Ephemeral => counts.ephemerals += 1,
            Found::Refused(failure) if progress.count == 0 => return Err(failure),
            Found::Refused(failure) if skips => {
                out.warn_in_result(format_args!("Skipped: {}", failure.message()));
                counts.skipped += 1;
            }
            Found::Refused(failure) => {
                out.warn("To leave out the znodes that cannot be exported, add -s");
                return Err(failure);
            }
        }
    }
    if progress.count == 0 {
        return Err(Failure::new(format!(
            "{} is ephemeral or was deleted, so there is nothing to export",
            walk.root
        )));
    }
    writeln!(output, "{TRAILER}")
        .and_then(|()| output.flush())
        .map_err(failed)?;
    Ok(Counts {
        exported: progress.count,
        ..counts
    })
}

#[cfg(test)]
mod tests;
