//! The commands `addWatch` and `removewatches`.

use super::Context;
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;
use zk_client::{WatchSelector, keeper_message};

pub(super) async fn add_watch(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    let mode = parsed.value("m").unwrap_or("PERSISTENT_RECURSIVE");
    let recursive = match mode.to_ascii_uppercase().as_str() {
        "PERSISTENT" => false,
        "PERSISTENT_RECURSIVE" => true,
        _ => return Err(cx.usage()),
    };
    cx.client.add_watch(path, recursive).await.at(path)?;
    cx.out.field("path", path);
    cx.out.field("mode", mode.to_ascii_uppercase());
    Ok(())
}

pub(super) async fn remove_watches(
    cx: &mut Context<'_>,
    parsed: &ParsedCommand,
) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    let kinds = [
        ("c", WatchSelector::Children),
        ("d", WatchSelector::Data),
        ("p", WatchSelector::Persistent),
        ("r", WatchSelector::Recursive),
    ];
    let asked = kinds.iter().find(|(option, _)| parsed.has(option));
    let what = asked.map_or(WatchSelector::Any, |(_, what)| *what);
    cx.out.field("path", path);
    let removed = cx.client.remove_watches(path, what).await;
    removed.map_err(|e| match e.code() {
        Some(code) => Failure::new(keeper_message(code, Some(path))),
        None => Failure::from_client_error(&e, Some(path)),
    })
}
