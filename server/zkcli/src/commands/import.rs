//! The command `import`, which creates the znodes of a file in the format of [`super::export_file`].
//!
//! It reads the file three times: to check it, to compare it with the tree and test the permissions, and to write. The last
//! pass compares each znode again and writes only the difference, so an interrupted import can be repeated.

mod parents;
mod permissions;
mod step;

use std::fs::File;
use std::io::{self, BufReader, Seek};

use futures::future::{join_all, try_join_all};
use zk_client::Client;
use zk_wire::Acl;

use self::permissions::Probes;
use self::step::{Change, Difference, Step, Steps};
use super::Context;
use super::export_file::{Nodes, parent_of, parse_acl};
use super::subtree::{NOT_CARRIED, Progress, resume};
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;

/// Maximum number of differing znodes that a refusal lists. A preview lists all.
const LISTED_MAX: u64 = 10;

/// A longer value may not fit into a request, which by default has less than 1 MiB.
const VALUE_LEN_USUAL_MAX: usize = 1023 << 10;

#[derive(Default)]
struct Counts {
    created: u64,
    overwritten: u64,
    unchanged: u64,
    unreadable: u64,
    /// The znodes whose counter stays too low.
    low_counters: u64,
}

impl Counts {
    fn add(&mut self, change: Change) {
        *match change {
            Change::None => &mut self.unchanged,
            Change::Create => &mut self.created,
            Change::Unreadable => &mut self.unreadable,
            Change::Overwrite { .. } => &mut self.overwritten,
        } += 1;
    }
}

struct Import<'a> {
    root: &'a str,
    name: &'a str,
    file: File,
    /// `-acl`: the ACL of all new znodes. Existing znodes then keep theirs.
    acl: Option<Vec<Acl>>,
    overwrites: bool,
}

pub(super) async fn import(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let (root, name) = (cx.required_arg(parsed, 0)?, cx.required_arg(parsed, 1)?);
    let acl = parsed.value("acl").map(|text| parse_acl(text.split(',')));
    if name == "-" {
        cx.check_streams_are_free()?;
    }
    let import = Import {
        root,
        name,
        file: open(name).map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?,
        acl: acl.transpose().map_err(Failure::new)?,
        overwrites: parsed.has("f"),
    };
    import.check(cx)?;
    cx.client.sync(root).await.at(root)?;
    if let Some(parent) = parent_of(root) {
        resume(cx.client, async |_| cx.client.exists(parent, false).await)
            .await
            .at(parent)?;
    }
    let is_preview = parsed.has("n");
    let mut counts = import.compare(cx, is_preview).await?;
    if !is_preview {
        counts = import.write(cx).await.inspect_err(|_| {
            cx.out
                .warn("The import is incomplete, and read-only znodes may still be open. Remove the cause, and run the same command again");
        })?;
    }
    let Counts {
        created,
        overwritten,
        unchanged,
        unreadable,
        low_counters,
    } = counts;
    if unreadable > 0 {
        cx.out.warn(format_args!(
            "{unreadable} znodes exist that this login may not read, so they were not compared"
        ));
    }
    if low_counters > 0 {
        cx.out.warn(format_args!(
            "Below {low_counters} znodes, a new sequential name can repeat an earlier one, sort before it or collide with it. \
             Restoring a backup keeps all counters"
        ));
    }
    cx.out.warn(NOT_CARRIED);
    let end = if is_preview {
        "; this preview wrote nothing"
    } else {
        ""
    };
    cx.out.line(format_args!(
        "{created} created, {overwritten} overwritten, {unchanged} unchanged{end}"
    ));
    cx.out.field("created", created);
    cx.out.field("overwritten", overwritten);
    cx.out.field("unchanged", unchanged);
    cx.out.field("unreadable", unreadable);
    cx.out.field("lowCounters", low_counters);
    Ok(())
}

/// Opens a file that can be read several times. Standard input and pipes are copied to a temporary file.
fn open(name: &str) -> io::Result<File> {
    let mut source: Box<dyn io::Read> = match name {
        "-" => Box::new(io::stdin()),
        _ => match File::open(name)? {
            file if file.metadata()?.is_file() => return Ok(file),
            pipe => Box::new(pipe),
        },
    };
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut source, &mut copy)?;
    Ok(copy)
}

impl Import<'_> {
    fn steps(&self) -> Result<Steps<'_>, Failure> {
        let bad_file = |why| Failure::new(format!("{}: {why}", self.name));
        (&self.file)
            .rewind()
            .map_err(|error| bad_file(error.to_string()))?;
        let nodes = Nodes::new(BufReader::new(&self.file)).map_err(bad_file)?;
        Steps::new(nodes, self.name, self.root, self.acl.as_deref())
    }

    /// Reads the whole file, so that a mistake in it stops the import before its first request.
    fn check(&self, cx: &mut Context<'_>) -> Result<(), Failure> {
        let (mut steps, mut progress) = (self.steps()?, Progress::new("checked"));
        while let Some(Step { node, .. }) = steps.next()? {
            let len = node.data.map_or(0, |data| data.len());
            if len > VALUE_LEN_USUAL_MAX {
                cx.out.warn(format_args!(
                    "{} has {len} bytes; a server closes the connection unless its jute.maxbuffer is higher",
                    node.path
                ));
            }
            progress.advance(cx.out);
        }
        Ok(())
    }

    /// Returns the next steps, each with its difference from the tree.
    async fn next_batch(
        &self,
        steps: &mut Steps<'_>,
        client: &Client,
    ) -> Result<Vec<(Step, Difference)>, Failure> {
        try_join_all(steps.next_batch()?.into_iter().map(async |step| {
            let path = &step.node.path;
            let difference = step.compare(client).await.at(path)?;
            if difference.is_ephemeral {
                return Err(Failure::new(format!(
                    "{path} is ephemeral; stop the client that owns it"
                )));
            }
            if difference.change == Change::Unreadable && self.overwrites {
                return Err(step::no_auth()).at(path);
            }
            Ok((step, difference))
        }))
        .await
    }

    /// Counts the changes, and fails if one is not allowed. Prints all of them in a preview, and otherwise the first conflicts.
    async fn compare(&self, cx: &mut Context<'_>, is_preview: bool) -> Result<Counts, Failure> {
        let (mut steps, mut counts, mut progress) =
            (self.steps()?, Counts::default(), Progress::new("compared"));
        let (mut probes, mut permitted) = (Probes::default(), Ok(()));
        while steps.has_more() {
            let batch = self.next_batch(&mut steps, cx.client).await?;
            for (
                Step { node, .. },
                Difference {
                    change,
                    has_low_counter,
                    ..
                },
            ) in &batch
            {
                counts.add(*change);
                progress.advance(cx.out);
                if is_preview && *has_low_counter {
                    cx.out.line(format_args!("higher counter: {}", node.path));
                }
                let what = match change {
                    Change::Create if is_preview => "new",
                    Change::Unreadable if is_preview => "not readable",
                    Change::None | Change::Create | Change::Unreadable => continue,
                    Change::Overwrite { acl: None, .. } => "other data",
                    Change::Overwrite { data: None, .. } => "other ACL",
                    Change::Overwrite { .. } => "other data and ACL",
                };
                if is_preview || !self.overwrites && counts.overwritten <= LISTED_MAX {
                    cx.out.line(format_args!("{what}: {}", node.path));
                }
            }
            if permitted.is_ok() && (self.overwrites || counts.overwritten == 0) {
                permitted = probes.check(cx.client, &batch).await;
            }
        }
        if counts.overwritten > 0 && !self.overwrites {
            return Err(Failure::new(format!(
                "{} znodes exist and differ from {}, so nothing was written; add -f to overwrite them",
                counts.overwritten, self.name
            )));
        }
        permitted.inspect_err(|_| {
            cx.out.warn("Nothing was written. Log in with addauth, or give the new znodes another ACL with -acl");
        })?;
        Ok(counts)
    }

    async fn write(&self, cx: &mut Context<'_>) -> Result<Counts, Failure> {
        let (mut steps, mut counts, mut progress) =
            (self.steps()?, Counts::default(), Progress::new("imported"));
        let mut parents = parents::Parents::default();
        while steps.has_more() {
            let batch = self.next_batch(&mut steps, cx.client).await?;
            // A create depends on its parent's creation or new ACL, so the znodes of one depth are written together.
            let depth = |(step, _): &&(Step, Difference)| {
                step.node.path.trim_end_matches('/').matches('/').count()
            };
            let mut by_depth: Vec<_> = batch.iter().collect();
            by_depth.sort_by_key(depth);
            for level in by_depth.chunk_by(|a, b| depth(a) == depth(b)) {
                let writes = level
                    .iter()
                    .map(|(step, found)| step.apply(cx.client, found.change, self.overwrites));
                join_all(writes)
                    .await
                    .into_iter()
                    .collect::<Result<(), _>>()?;
            }
            for (step, difference) in batch {
                counts.add(difference.change);
                progress.advance(cx.out);
                parents.add(step, difference);
            }
            let complete = parents.take_complete(|path| !steps.is_inside(path));
            for why in parents::finish(cx.client, &complete).await? {
                counts.low_counters += 1;
                if counts.low_counters <= LISTED_MAX {
                    cx.out.warn_in_result(why);
                }
            }
        }
        Ok(counts)
    }
}
