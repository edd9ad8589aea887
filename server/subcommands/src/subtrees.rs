//! `quorate subtrees`: prints the largest subtrees of a running server.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_admin::capacity::{SubtreePage, SubtreesPage, format_bytes};
use quorate_admin::client::Call;
use quorate_admin::remote;
use quorate_admin::token;
use quorate_zkcli::terminal::{self, Shape};
use serde_json::Value;
use url::form_urlencoded;

/// Timeout of the request, during which the server visits every znode of the subtree.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The arguments of `quorate subtrees`.
#[derive(Debug, Args)]
pub struct SubtreesArguments {
    /// Search below this znode
    #[arg(default_value = "/")]
    path: String,
    /// URL of the admin port of a server on this machine
    #[arg(long, env = "QUORATE_ADMIN", default_value = "http://127.0.0.1:8080")]
    admin: String,
    /// Data directory of the server, for its admin token; needed if the server does not trust loopback
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

/// Queries the server and prints its answer.
///
/// # Errors
/// Fails if the server is unreachable or refuses the request.
pub fn print(arguments: &SubtreesArguments) -> io::Result<()> {
    let answer = fetch(arguments)?;
    if let Some(why) = answer.get("error").and_then(Value::as_str) {
        let hint = match why.to_lowercase().contains("auth") {
            true => "; run this command beside the server, with its --data-dir",
            false => "",
        };
        let why = terminal::escaped(why, Shape::Line);
        return Err(io::Error::other(format!("{}: {why}{hint}", arguments.path)));
    }
    // Paths are escaped in a pipe too: `kubectl exec` copies its pipe to a terminal.
    let print = |text: &str, shape| {
        terminal::write_line(&mut io::stdout(), &terminal::escaped(text, shape), shape)
    };
    if arguments.json {
        print(&format!("{answer:#}"), Shape::Json);
        return Ok(());
    }
    let SubtreesPage { total, largest } = serde_json::from_value(answer)?;
    print(
        "      SIZE  SHARE      NODES  EPHEMERAL        DATA       PATHS        ACLS  SUBTREE",
        Shape::Line,
    );
    for subtree in std::iter::once(&total).chain(&largest) {
        print(&row(subtree, total.bytes), Shape::Line);
    }
    Ok(())
}

fn fetch(arguments: &SubtreesArguments) -> io::Result<Value> {
    let token = arguments
        .data_dir
        .as_deref()
        .map_or(Ok(None), token::read_if_present)?;
    let path: String = form_urlencoded::byte_serialize(arguments.path.as_bytes()).collect();
    let call = Call::get(format!("/v1/subtrees?path={path}"));
    let request = remote::request(&arguments.admin, call, token.as_deref(), TIMEOUT);
    remote::block_on(request).map_err(io::Error::other)
}

fn row(subtree: &SubtreePage, total_bytes: u64) -> String {
    let sizes = [
        subtree.bytes,
        subtree.data_bytes,
        subtree.path_bytes,
        subtree.acl_bytes,
    ];
    let [size, data, paths, acls] = sizes.map(format_bytes);
    let share = subtree.bytes.saturating_mul(100) / total_bytes.max(1);
    let (nodes, ephemerals, path) = (subtree.nodes, subtree.ephemerals, &subtree.path);
    format!(
        "{size:>10}  {share:>4}%  {nodes:>9}  {ephemerals:>9}  {data:>10}  {paths:>10}  {acls:>10}  {path}"
    )
}
