//! The commands `watch`, `addWatch` and `removewatches`.

use tokio::signal::unix::{SignalKind, signal};
use zk_wire::client::ErrorCode;

use super::Context;
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;
use zk_client::{WatchSelector, keeper_message};

/// Prints the changes of a subtree until Ctrl-C.
pub(super) async fn follow(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    if !cx.is_only_command {
        return Err(Failure::new(
            "watch runs until Ctrl-C, so it must be the only command; here, addWatch prints the same events",
        ));
    }
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|e| Failure::new(format!("cannot handle Ctrl-C: {e}")))?;
    let exists = match cx.client.exists(path, false).await {
        Err(error) if error.is(ErrorCode::NoNode) => false,
        found => found.map(|_| true).at(path)?,
    };
    cx.out.follow_events();
    cx.client
        .add_watch(path, true)
        .await
        .at(path)
        .inspect_err(|_| cx.out.warn("watch needs ZooKeeper 3.6 or newer"))?;
    let remark = if exists {
        ""
    } else {
        ", which does not exist yet"
    };
    cx.out.announce_watch(path, remark);
    cx.out.field("path", path);
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        () = cx.client.wait_ended() => Err(Failure::new("the session has ended, and with it the watch")),
    }
}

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
