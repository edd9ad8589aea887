//! The four-letter words (`ruok`, `stat`, `mntr`, ...): ZooKeeper's plain-text monitoring commands on the client port.
//!
//! Scripts parse the responses, so their format matches the observed output of Apache ZooKeeper 3.9.

mod keeper;
mod lists;
mod server;
mod summary;
mod words;

use std::net::SocketAddr;

use quorate_observability::metrics;
use zk_wire::client::keeper::API_VERSION;

use super::state::ClientPort;
use crate::context::ServerContext;

pub(crate) use lists::by_path;
pub(crate) use quorate_observability::version::version;
pub(crate) use server::{conf_port, directory_sizes, environment};
pub use words::{FOUR_LETTER_WORDS, FourLetterWordInfo};

/// The telnet interrupt sequence, and Apache's command name for it. If it is whitelisted, the connection closes without
/// a response.
pub(super) const TELNET_CLOSE: ([u8; 4], &str) = ([0xff, 0xf4, 0xff, 0xfd], "telnet close");

/// The only four-letter word that takes an argument: an 8-byte trace mask.
pub(super) const SET_TRACE_MASK: &str = "stmk";

pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Returns the four-letter word that matches a connection's first four bytes, if any.
pub(super) fn parse_word(head: [u8; 4], keeper_extensions: bool) -> Option<&'static str> {
    let words = FOUR_LETTER_WORDS.iter();
    let known = words.filter(|word| keeper_extensions || !word.keeper);
    known
        .map(|word| word.name)
        .find(|name| name.as_bytes() == head)
}

/// The sender and the argument of a four-letter word.
#[derive(Debug, Clone, Copy)]
pub(super) struct WordRequest {
    /// The client's remote address.
    pub(super) address: SocketAddr,
    /// The trace mask argument of `stmk`. `None` for other words.
    pub(super) mask: Option<i64>,
}

/// Executes a four-letter word and returns the complete response text.
pub(super) async fn answer(port: &ClientPort, word: &'static str, request: WordRequest) -> String {
    let (context, core) = (&port.context, &port.core);
    if !allows(context, word) {
        return format!("{word} is not executed because it is not in the whitelist.\n");
    }
    if !matches!(word, "ruok" | "gtmk" | "stmk" | "envi" | "apiv") {
        core.refresh().await;
    }
    let published = core.published();
    let read_only = published.status.read_only;
    let serving = published.status.serving || read_only;
    let head = first_lines(read_only);
    match word {
        word if word == TELNET_CLOSE.1 => String::new(),
        "ruok" => "imok".into(),
        "isro" if read_only => "ro".into(),
        "isro" => if serving { "rw" } else { "null" }.into(),
        "gtmk" => port.trace_mask().to_string(),
        "stmk" => {
            if let Some(mask) = request.mask {
                port.set_trace_mask(mask);
            }
            port.trace_mask().to_string()
        }
        "envi" => environment_text(),
        "apiv" => API_VERSION.to_string(),
        "ftfl" => keeper::feature_lines(published.status.keeper_features),
        "hash" if !serving => NOT_SERVING.into(),
        _ if !serving => format!("{NOT_SERVING}\n"),
        "srvr" => format!("{head}{}", summary::summary(port)),
        "stat" => format!(
            "{head}Clients:\n{}\n{}",
            summary::clients(&port.clients, request.address, false),
            summary::summary(port)
        ),
        "cons" => format!(
            "{}\n",
            summary::clients(&port.clients, request.address, true)
        ),
        "crst" => {
            port.clients.reset_stats();
            "Connection stats reset.\n".into()
        }
        "srst" => {
            context.reset_server();
            "Server stats reset.\n".into()
        }
        "mntr" => mntr(port),
        "conf" => server::conf(context, &published).await,
        "dirs" => dirs(context).await,
        "lgif" => keeper::log_info(context, &published.status).await,
        "dump" => lists::dump(port, request.address).await,
        "wchs" => lists::watch_summary(&core.queries).await,
        "wchc" => lists::watches_by_session(&core.queries).await,
        "wchp" => lists::watches_by_path(&core.queries).await,
        _ => lists::digests(&core.queries).await,
    }
}

fn allows(context: &ServerContext, word: &str) -> bool {
    let active = context.active_settings();
    let whitelist = &active.settings.four_letter_words;
    let always = FOUR_LETTER_WORDS
        .iter()
        .any(|known| known.always && known.name == word);
    always || whitelist.contains(word) || whitelist.contains("*")
}

async fn dirs(context: &ServerContext) -> String {
    let [data, log] = directory_sizes(context).await;
    let apache = format!("datadir_size: {data}\nlogdir_size: {log}\n");
    if !context.settings.keeper_extensions {
        return apache;
    }
    format!("{apache}snapshot_dir_size: {data}\nlog_dir_size: {log}\n")
}

fn first_lines(read_only: bool) -> String {
    let note = if read_only {
        "READ-ONLY mode; serving only read-only clients\n"
    } else {
        ""
    };
    format!("Zookeeper version: {}\n{note}", version())
}

fn environment_text() -> String {
    let lines = environment()
        .into_iter()
        .map(|(key, value)| format!("{key}={value}\n"));
    format!("Environment:\n{}", lines.collect::<String>())
}

fn mntr(port: &ClientPort) -> String {
    let scrape = port.scrape();
    let mode = scrape.published.mode_name();
    let mut out = format!("zk_version\t{}\nzk_server_state\t{mode}\n", version());
    if let Some(state) = scrape.published.peer_state() {
        out.push_str(&format!("zk_peer_state\t{state}\n"));
    }
    out.push_str(&metrics::mntr_lines(&scrape));
    if scrape.settings.keeper_extensions {
        out.push_str(&keeper::followers_line(&scrape.published.status));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_match_case_sensitively_and_keeper_words_need_extensions() {
        assert_eq!(parse_word(*b"ruok", false), Some("ruok"));
        assert_eq!(parse_word(*b"wchp", false), Some("wchp"));
        assert_eq!(parse_word(*b"ftfl", true), Some("ftfl"));
        for other in [
            *b"RUOK",
            *b"ftfl",
            *b"apiv",
            *b"lgif",
            *b"ruo\n",
            [0, 0, 0, 45],
        ] {
            assert_eq!(parse_word(other, false), None);
        }
    }
}
