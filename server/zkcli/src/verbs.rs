//! The table of shell commands, with their names, usage lines and options. Mirrors Apache's `ZooKeeperMain` and the
//! classes in `org.apache.zookeeper.cli`.

use super::options::{self, Group, Opt};

/// The definition of a shell command: its name, usage and accepted arguments.
#[derive(Debug, Clone, Copy)]
pub struct Verb {
    /// The command's name, which is case-sensitive.
    pub name: &'static str,
    /// The usage line without the command name, such as `[-v version] path`.
    pub usage: &'static str,
    /// The options that the command accepts.
    pub options: &'static [Opt],
    /// Whether the command's options are mutually exclusive.
    pub group: Group,
    /// Minimum number of positional arguments.
    pub args_min: usize,
    /// Whether the usage message also lists each option with its help text.
    pub lists_options: bool,
    /// Whether the first positional argument is a znode path.
    pub takes_path: bool,
}

impl Verb {
    /// Returns the usage line, followed by the help for each option if `lists_options` is set.
    #[must_use]
    pub fn usage(&self) -> String {
        let line = format!("{} {}", self.name, self.usage);
        if self.lists_options {
            format!("{line}\n{}", options::help(self.options))
        } else {
            line
        }
    }
}

const fn flag(name: &'static str, help: &'static str) -> Opt {
    Opt {
        name,
        takes_value: false,
        help,
    }
}

const fn valued(name: &'static str, help: &'static str) -> Opt {
    Opt {
        name,
        takes_value: true,
        help,
    }
}

const fn verb(name: &'static str, usage: &'static str, options: &'static [Opt]) -> Verb {
    Verb {
        name,
        usage,
        options,
        group: Group::Any,
        args_min: 0,
        lists_options: false,
        takes_path: false,
    }
}

const fn on_path(name: &'static str, usage: &'static str, options: &'static [Opt]) -> Verb {
    Verb {
        args_min: 1,
        takes_path: true,
        ..verb(name, usage, options)
    }
}

const STAT: Opt = flag("s", "Print znode stats additionally");
const WATCH: Opt = flag("w", "Watch for changes on the znode");

/// All shell commands, sorted by name.
pub const VERBS: &[Verb] = &[
    on_path(
        "addWatch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is \
         PERSISTENT_RECURSIVE",
        &[valued("m", "mode")],
    ),
    Verb {
        args_min: 1,
        ..verb("addauth", "scheme auth", &[])
    },
    verb("close", "", &[]),
    verb(
        "config",
        "[-c] [-w] [-s]",
        &[
            flag("s", "stats"),
            flag("w", "watch"),
            flag("c", "client connection string"),
        ],
    ),
    verb("connect", "host:port", &[]),
    on_path(
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        &[
            flag("e", "ephemeral"),
            flag("s", "sequential"),
            flag("c", "container"),
            valued("t", "ttl"),
            flag("p", "parents"),
        ],
    ),
    on_path("delete", "[-v version] path", &[valued("v", "version")]),
    on_path(
        "deleteall",
        "path [-b batch size]",
        &[valued("b", "batch size")],
    ),
    Verb {
        group: Group::AtMostOne,
        ..on_path("delquota", "[-n|-b|-N|-B] path", QUOTA_KINDS)
    },
    Verb {
        lists_options: true,
        ..on_path(
            "export",
            "[-s] path [file]",
            &[flag(
                "s",
                "Skip the znodes that cannot be read, and name them",
            )],
        )
    },
    Verb {
        lists_options: true,
        ..on_path(
            "get",
            "[-s] [-w] [-b] [-x] path",
            &[
                STAT,
                WATCH,
                flag("b", "Output data in base64 format"),
                flag("x", "Output data in hexdump format"),
            ],
        )
    },
    on_path("getAcl", "[-s] path", &[flag("s", "stats")]),
    on_path("getAllChildrenNumber", "path", &[]),
    Verb {
        args_min: 0,
        ..on_path("getEphemerals", "path", &[])
    },
    verb("help", "", &[]),
    verb("history", "", &[]),
    Verb {
        lists_options: true,
        args_min: 2,
        ..on_path(
            "import",
            "[-n] [-f] [-acl acl] path file",
            &[
                flag("n", "Print the changes, and write nothing"),
                flag("f", "Overwrite znodes that differ from the file"),
                valued(
                    "acl",
                    "Give new znodes this ACL, and keep the ACLs of existing ones",
                ),
            ],
        )
    },
    on_path("listquota", "path", &[]),
    on_path(
        "ls",
        "[-s] [-w] [-R] path",
        &[
            flag("s", "stat"),
            flag("w", "watch"),
            flag("R", "recurse"),
            flag("?", "help"),
        ],
    ),
    verb("printwatches", "on|off", &[]),
    verb("quit", "", &[]),
    verb(
        "reconfig",
        "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | \
         [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
        &[
            flag("s", "stats"),
            valued("v", "required current config version"),
            valued("file", "path of config file to parse for membership"),
            valued(
                "members",
                "comma-separated list of config strings for non-incremental reconfig",
            ),
            valued(
                "add",
                "comma-separated list of config strings for new servers",
            ),
            valued("remove", "comma-separated list of server IDs to remove"),
        ],
    ),
    Verb {
        args_min: 1,
        ..verb("redo", "cmdno", &[])
    },
    on_path(
        "removewatches",
        "path [-c|-d|-a] [-l]",
        &[
            flag("c", "child watcher type"),
            flag("d", "data watcher type"),
            flag("p", "persistent watcher type"),
            flag("r", "persistent recursive watcher type"),
            flag("a", "any watcher type"),
            flag("l", "remove locally when there is no server connection"),
        ],
    ),
    Verb {
        lists_options: true,
        args_min: 2,
        ..on_path(
            "set",
            "path data [-s] [-v version] [-b]",
            &[
                STAT,
                valued("v", "Set with an expected version"),
                flag("b", "Supply data in base64 format"),
            ],
        )
    },
    Verb {
        args_min: 2,
        ..on_path(
            "setAcl",
            "[-s] [-v version] [-R] path acl",
            &[
                flag("s", "stats"),
                valued("v", "version"),
                flag("R", "recursive"),
            ],
        )
    },
    Verb {
        group: Group::ExactlyOne,
        ..on_path("setquota", "-n|-b|-N|-B val path", QUOTA_VALUES)
    },
    on_path("stat", "[-w] path", &[flag("w", "watch")]),
    on_path("sync", "path", &[]),
    verb("version", "", &[]),
    on_path("watch", "path", &[]),
    verb("whoami", "", &[]),
];

const QUOTA_KINDS: &[Opt] = &[
    flag("n", "num soft quota"),
    flag("b", "bytes soft quota"),
    flag("N", "num hard quota"),
    flag("B", "bytes hard quota"),
];

const QUOTA_VALUES: &[Opt] = &[
    valued("n", "num soft quota"),
    valued("b", "bytes soft quota"),
    valued("N", "num hard quota"),
    valued("B", "bytes hard quota"),
];

/// Looks up a command by its case-sensitive name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Verb> {
    VERBS.iter().find(|verb| verb.name == name)
}

/// Returns the output of `help`: the usage lines of all commands, in zkCli's format.
#[must_use]
pub fn listing() -> String {
    let mut text = String::from("quorate cli -server host:port[,host:port..][/chroot] cmd args");
    for verb in VERBS.iter().filter(|verb| verb.name != "help") {
        text.push_str(&format!("\n\t{} {}", verb.name, verb.usage));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_table_is_sorted_and_lookup_is_case_sensitive() {
        assert!(VERBS.is_sorted_by_key(|verb| verb.name));
        assert_eq!(find("ls").map(|verb| verb.name), Some("ls"));
        assert!(find("LS").is_none());
    }

    #[test]
    fn usage_of_set_command_lists_each_option_with_description() {
        let want = "set path data [-s] [-v version] [-b]\n \
                    -b         Supply data in base64 format\n \
                    -s         Print znode stats additionally\n \
                    -v <arg>   Set with an expected version\n";
        assert_eq!(find("set").unwrap().usage(), want);
    }
}
