//! Compares the four-letter words and HTTP admin commands of Apache and Quorate, with the same clients connected. Only
//! numbers, ids and dates may differ.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags::{EPHEMERAL, PERSISTENT};
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, four_letter};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(20);

/// Maximum response size in bytes.
const ANSWER_LEN_MAX: u64 = 1 << 20;

/// Four-letter words whose responses must have the same structure, line by line.
const WORDS: [&str; 15] = [
    "ruok", "isro", "srvr", "stat", "cons", "conf", "dirs", "dump", "wchs", "wchc", "wchp", "hash",
    "gtmk", "crst", "srst",
];

/// HTTP commands whose JSON responses must have the same fields.
const COMMANDS: [&str; 24] = [
    "configuration",
    "connections",
    "stats",
    "server_stats",
    "dirs",
    "dump",
    "get_trace_mask",
    "set_trace_mask",
    "hash",
    "initial_configuration",
    "is_read_only",
    "last_snapshot",
    "leader",
    "observers",
    "ruok",
    "voting_view",
    "watch_summary",
    "watches",
    "watches_by_path",
    "zabstate",
    "connection_stat_reset",
    "observer_connection_stat_reset",
    "nosuch",
    "snapshot",
];

/// The entry of the command index that Apache 3.9 lacks. The command is from Apache's master branch.
const ADDED_LINK: &str = "<a href=\"/commands/shed_connections\">shed_connections</a>\n<br/>\n";

/// A server's responses, keyed by command.
type Responses = BTreeMap<String, String>;

/// Sends every four-letter word and HTTP command to a standalone server, while a client with an
/// ephemeral znode and two watches is connected.
fn ask_all(kind: Kind) -> Result<(Responses, Responses)> {
    let settings = Settings {
        extra: vec!["admin.enableServer=true".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(kind, 1, &settings)?;
    let server = ensemble.server(1)?;
    let (address, admin) = (server.client_address(), server.admin_address());
    let mut client = Client::connect(address, LIMIT)?;
    client.create("/here", b"x", PERSISTENT)?;
    client.create("/mine", b"", EPHEMERAL)?;
    client.get("/here", true)?;
    client.get("/mine", true)?;
    let mut http = Responses::new();
    for name in COMMANDS.iter().chain(&["monitor", "environment"]) {
        // Compare the refusal of a snapshot, which Quorate gives only to a remote caller.
        let header = if *name == "snapshot" {
            "Via: proxy\r\n"
        } else {
            ""
        };
        http.insert(
            (*name).to_owned(),
            get_with(admin, &format!("/commands/{name}"), header)?,
        );
    }
    http.insert("index".to_owned(), get(admin, "/commands")?);
    let mut words = Responses::new();
    for word in WORDS.iter().chain(&["mntr", "envi"]) {
        words.insert((*word).to_owned(), four_letter::ask(address, word)?);
    }
    client.close()?;
    Ok((words, http))
}

/// Sends an HTTP GET request, and returns the response body.
pub(super) fn get(address: SocketAddr, path: &str) -> Result<String> {
    get_with(address, path, "")
}

fn get_with(address: SocketAddr, path: &str, header: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, LIMIT)?;
    stream.set_read_timeout(Some(LIMIT))?;
    write!(
        stream,
        "GET {path} HTTP/1.0\r\nHost: localhost\r\n{header}\r\n"
    )?;
    let mut answer = Vec::new();
    stream.take(ANSWER_LEN_MAX).read_to_end(&mut answer)?;
    let text = String::from_utf8_lossy(&answer).into_owned();
    let (_, body) = text.split_once("\r\n\r\n").context("no HTTP answer")?;
    Ok(body.to_owned())
}

/// Normalizes the response to a four-letter word: removes the numbers, paths and versions that differ between servers.
fn shape(answer: &str) -> Vec<String> {
    let mut out = Vec::new();
    for line in answer.split('\n') {
        // Lines with one of these prefixes end in a directory path or build information, so compare only the prefix.
        let head = ["dataDir=", "dataLogDir=", "Zookeeper version:"];
        if let Some(head) = head.into_iter().find(|head| line.starts_with(head)) {
            out.push(head.to_owned());
            continue;
        }
        // The expiry buckets of sessions and connections depend on timing, and so does their number.
        if line.contains(" expire at ") {
            out.push("# expire at".to_owned());
            continue;
        }
        let mut shaped = String::new();
        let mut in_number = false;
        for c in line.chars() {
            let digit =
                c.is_ascii_digit() || (in_number && (c.is_ascii_hexdigit() || "x.-".contains(c)));
            if !digit {
                shaped.push(c);
            } else if !in_number {
                shaped.push('#');
            }
            in_number = digit;
        }
        out.push(
            shaped
                .replace("=-#", "=#")
                .replace("/-#", "/#")
                .replace(" -#", " #"),
        );
    }
    out
}

/// The structure of a JSON response: its field names, without their values.
#[derive(PartialEq)]
struct Members {
    /// The top-level field names, in the order of the response.
    top: Vec<String>,
    /// The paths of all fields, at any depth. They are unordered, because Apache writes the fields of a Java object in
    /// reflection order, which differs between starts of the JVM.
    paths: BTreeSet<String>,
}

impl Members {
    fn parse(text: &str) -> Result<Self> {
        let value: Value = serde_json::from_str(text)?;
        ensure!(value.is_object(), "no object");
        let top = text.lines().filter_map(|line| {
            let (name, _) = line.strip_prefix("  \"")?.split_once("\" : ")?;
            Some(name.to_owned())
        });
        let mut paths = BTreeSet::new();
        collect_paths(&value, "", &mut paths);
        Ok(Self {
            top: top.collect(),
            paths,
        })
    }
}

/// Adds the path of each field in `value` to `paths`. Numeric field names become `#`, because they are
/// session ids or expiry times.
fn collect_paths(value: &Value, path: &str, paths: &mut BTreeSet<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                let number = name.parse::<i64>().is_ok();
                let path = format!("{path}/{}", if number { "#" } else { name });
                collect_paths(member, &path, paths);
                paths.insert(path);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_paths(item, &format!("{path}[{index}]"), paths);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the keys of a response whose lines are a key, `separator` and a value.
fn names(answer: &str, separator: char) -> BTreeSet<&str> {
    let lines = answer.lines();
    lines
        .filter_map(|line| Some(line.split_once(separator)?.0))
        .collect()
}

#[test]
fn four_letter_words_and_admin_commands_match_apache_output() -> Result<()> {
    let (apache_words, apache_http) = ask_all(Kind::Apache)?;
    let (our_words, our_http) = ask_all(Kind::Quorate)?;
    let mut different = Vec::new();
    for word in WORDS {
        let (theirs, ours) = (&apache_words[word], &our_words[word]);
        // Sort the lines, because Apache lists connections in no defined order.
        let [mut their_shape, mut our_shape] = [shape(theirs), shape(ours)];
        their_shape.sort_unstable();
        our_shape.sort_unstable();
        their_shape.dedup_by(|a, b| a == b && a == "# expire at");
        our_shape.dedup_by(|a, b| a == b && a == "# expire at");
        if their_shape != our_shape {
            different.push(format!("{word}:\nApache:\n{theirs}\nQuorate:\n{ours}"));
        }
    }
    for (word, separator) in [("mntr", '\t'), ("envi", '=')] {
        let (theirs, ours) = (&apache_words[word], &our_words[word]);
        let missing: Vec<&str> = names(theirs, separator)
            .difference(&names(ours, separator))
            .copied()
            .collect();
        if !missing.is_empty() {
            different.push(format!("{word} lacks {missing:?}"));
        }
    }
    for command in COMMANDS {
        let (theirs, ours) = (&apache_http[command], &our_http[command]);
        let parsed =
            |text: &str| Members::parse(text).with_context(|| format!("{command}: {text:?}"));
        if parsed(theirs)? != parsed(ours)? {
            different.push(format!("{command}:\nApache:\n{theirs}\nQuorate:\n{ours}"));
        }
    }
    ensure!(different.is_empty(), "{}", different.join("\n\n"));
    let (theirs, ours) = (&apache_http["index"], &our_http["index"]);
    let in_common = ours
        .split_once(ADDED_LINK)
        .map(|(before, after)| [before, after].concat());
    ensure!(
        in_common.as_ref() == Some(theirs),
        "index:\nApache:\n{theirs}\nQuorate:\n{ours}"
    );
    for command in [
        "ruok",
        "nosuch",
        "watch_summary",
        "is_read_only",
        "get_trace_mask",
    ] {
        ensure!(apache_http[command] == our_http[command], "{command}");
    }
    Ok(())
}
