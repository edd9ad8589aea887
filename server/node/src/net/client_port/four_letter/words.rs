//! The table of all four-letter words. A test of the admin routes checks that docs/reference/access.md matches it.

/// A four-letter word. These commands arrive on the client port without authentication.
#[derive(Debug, Clone, Copy)]
pub struct FourLetterWordInfo {
    /// The command as a client sends it, such as `ruok`.
    pub name: &'static str,
    /// Whether the command is enabled even if `4lw.commands.whitelist` does not list it.
    pub always: bool,
    /// Whether the command is one of ClickHouse Keeper, and exists only with `quorate.keeperExtensions`.
    pub keeper: bool,
    /// The description of the command in docs/reference/access.md.
    pub description: &'static str,
}

impl FourLetterWordInfo {
    const fn if_whitelisted(name: &'static str, description: &'static str) -> Self {
        Self {
            name,
            always: false,
            keeper: false,
            description,
        }
    }

    const fn of_keeper(name: &'static str, description: &'static str) -> Self {
        Self {
            keeper: true,
            ..Self::if_whitelisted(name, description)
        }
    }
}

/// All four-letter words of Apache ZooKeeper, and three of ClickHouse Keeper.
pub static FOUR_LETTER_WORDS: &[FourLetterWordInfo] = &[
    FourLetterWordInfo::if_whitelisted("conf", "ports, directories, limits, members"),
    FourLetterWordInfo::if_whitelisted("cons", "every client connection"),
    FourLetterWordInfo::if_whitelisted("crst", "resets the statistics of the connections"),
    FourLetterWordInfo::if_whitelisted("dirs", "size of the two data directories"),
    FourLetterWordInfo::if_whitelisted("dump", "sessions, ephemerals, connections"),
    FourLetterWordInfo::if_whitelisted("envi", "environment of the server process"),
    FourLetterWordInfo::if_whitelisted("gtmk", "the trace mask, which has no effect"),
    FourLetterWordInfo::if_whitelisted("hash", "digests of the tree"),
    FourLetterWordInfo::if_whitelisted("isro", "whether the server is in read-only mode"),
    FourLetterWordInfo::if_whitelisted("mntr", "all metrics"),
    FourLetterWordInfo::if_whitelisted("ruok", "answers that the server runs"),
    FourLetterWordInfo::if_whitelisted("srst", "resets the statistics of the server"),
    FourLetterWordInfo {
        always: true,
        ..FourLetterWordInfo::if_whitelisted("srvr", "counts, latencies, role")
    },
    FourLetterWordInfo::if_whitelisted("stat", "the same, and every connection"),
    FourLetterWordInfo::if_whitelisted("stmk", "sets the trace mask, which has no effect"),
    FourLetterWordInfo::if_whitelisted("wchc", "watched paths by session"),
    FourLetterWordInfo::if_whitelisted("wchp", "sessions by watched path"),
    FourLetterWordInfo::if_whitelisted("wchs", "number of watches, connections and paths"),
    FourLetterWordInfo::of_keeper("apiv", "version of Keeper's API"),
    FourLetterWordInfo::of_keeper("ftfl", "the feature flags that the server announces now"),
    FourLetterWordInfo::of_keeper("lgif", "positions in the transaction log"),
];
