//! The description of each command, and the suggestion for a mistyped one.

use crate::failure::Failure;
use crate::verbs::{self, VERBS};

/// The name, the description and an example of each command.
const TOPICS: &[(&str, &str, &str)] = &[
    (
        "addWatch",
        "Watches a znode and its subtree until the session ends. -m PERSISTENT: only the znode and its list of children.",
        "addWatch /app",
    ),
    (
        "addauth",
        "Logs this session in.",
        "addauth digest ann:secret",
    ),
    ("close", "Closes the session.", "close"),
    (
        "config",
        "Prints the members of the ensemble. -c: as a connect string. -w: watch once. -s: with statistics.",
        "config -c",
    ),
    (
        "connect",
        "Closes the session, and opens a new one.",
        "connect zk1:2181,zk2:2181",
    ),
    (
        "create",
        "Creates a znode. -p: also its missing parents, open to all. -s: sequential. -e: ephemeral. -c: container. -t: with a time to live in ms.",
        "create -p /app/config '{\"retries\": 3}'",
    ),
    (
        "delete",
        "Deletes a znode without children. -v: only if it has this version.",
        "delete /app/config",
    ),
    (
        "deleteall",
        "Deletes a znode and everything below it. -b: znodes per transaction.",
        "deleteall /app",
    ),
    (
        "delquota",
        "Removes the quotas of a znode, or one of them: -n and -b are soft, -N and -B are hard.",
        "delquota -n /app",
    ),
    (
        "export",
        "Writes a subtree to a file, or to standard output.",
        "export /app app.jsonl",
    ),
    ("get", "Prints the data of a znode.", "get -s /app/config"),
    (
        "getAcl",
        "Prints the ACL of a znode. -s: with statistics.",
        "getAcl /app",
    ),
    (
        "getAllChildrenNumber",
        "Counts all znodes below a znode.",
        "getAllChildrenNumber /app",
    ),
    (
        "getEphemerals",
        "Lists the ephemeral znodes of this session.",
        "getEphemerals /app",
    ),
    (
        "help",
        "Lists the commands, or describes one.",
        "help create",
    ),
    (
        "history",
        "Lists the last commands, with their numbers for redo.",
        "history",
    ),
    (
        "import",
        "Creates the znodes of an export below a path. The file - is standard input.",
        "import -n /staging app.jsonl",
    ),
    (
        "listquota",
        "Prints the quotas of a znode, and their use.",
        "listquota /app",
    ),
    (
        "ls",
        "Lists the children of a znode. -R: all levels. -s: with statistics. -w: watch once.",
        "ls -R /app",
    ),
    (
        "printwatches",
        "Turns the printing of events on or off.",
        "printwatches off",
    ),
    ("quit", "Ends the shell.", "quit"),
    (
        "reconfig",
        "Changes the members of the ensemble.",
        "reconfig -add server.4=zk4:2888:3888;2181",
    ),
    ("redo", "Repeats a command of the history.", "redo 3"),
    (
        "removewatches",
        "Removes this session's watches on children (-c) or data (-d), persistent (-p) or recursive (-r) ones, or all (-a).",
        "removewatches /app -a",
    ),
    (
        "set",
        "Replaces the data of a znode.",
        "set /app/config '{\"retries\": 5}'",
    ),
    (
        "setAcl",
        "Replaces the ACL of a znode. Permissions: create, delete, read, write, admin. -R: also below it. -v: only at this ACL version.",
        "setAcl /app auth::cdrwa,world:anyone:r",
    ),
    (
        "setquota",
        "Limits the znodes (-n) or bytes (-b) below a znode. Hard limits (-N, -B) refuse writes if the servers enforce quotas.",
        "setquota -N 1000 /app",
    ),
    (
        "stat",
        "Prints the versions, times and sizes of a znode. -w: watch once.",
        "stat /app",
    ),
    (
        "sync",
        "Waits until this server has the newest data.",
        "sync /",
    ),
    ("version", "Prints the version of this client.", "version"),
    (
        "watch",
        "Prints each change of a subtree until Ctrl-C. It must be the only command: quorate cli [--json] watch PATH.",
        "watch /app",
    ),
    ("whoami", "Prints the identities of this session.", "whoami"),
];

/// The names that other shells have for these commands.
const SYNONYMS: [(&str, &str); 10] = [
    ("cat", "get"),
    ("del", "delete"),
    ("dir", "ls"),
    ("ls2", "ls -s"),
    ("mkdir", "create"),
    ("put", "set"),
    ("rm", "delete"),
    ("rmr", "deleteall"),
    ("touch", "create"),
    ("tree", "ls -R"),
];

/// Returns the output of `help`: the description of the command `name`, or the list of all commands.
///
/// # Errors
/// Fails if no command has this name.
pub fn text(name: Option<&str>) -> Result<String, Failure> {
    let Some(name) = name else {
        return Ok(verbs::listing());
    };
    let topic = TOPICS.iter().find(|(known, ..)| *known == name);
    let Some((verb, (_, description, example))) = verbs::find(name).zip(topic) else {
        return Err(Failure::new(format!(
            "Command not found: {name}. {}",
            suggestion(name)
        )));
    };
    Ok(format!(
        "{}\n\n{description}\n\nExample: {example}",
        verb.usage().trim_end()
    ))
}

/// Returns advice for a word that is no command.
#[must_use]
pub fn suggestion(word: &str) -> String {
    let word: String = word.chars().take(40).flat_map(char::to_lowercase).collect();
    let synonym = SYNONYMS
        .iter()
        .find(|(other, _)| *other == word)
        .map(|(_, own)| *own);
    let distances = VERBS.iter().map(|verb| {
        (
            strsim::osa_distance(&word, &verb.name.to_lowercase()),
            verb.name,
        )
    });
    let nearest = distances
        .min()
        .filter(|(distance, _)| *distance <= word.len().div_ceil(3));
    match synonym.or(nearest.map(|(_, name)| name)) {
        Some(name) => format!("Did you mean `{name}`?"),
        None => "`help` lists the commands.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{line, options};

    #[test]
    fn each_command_has_a_description_and_an_example_that_parses() {
        assert_eq!(TOPICS.len(), VERBS.len());
        for (verb, (name, _, example)) in VERBS.iter().zip(TOPICS) {
            let words = line::split(example);
            assert_eq!((verb.name, words[0].as_str()), (*name, *name));
            let parsed = options::parse(&words[1..], verb.options, verb.group).unwrap();
            assert!(parsed.args.len() >= verb.args_min, "{example}");
        }
    }

    #[test]
    fn typo_or_name_of_another_shell_gets_a_suggestion_and_nonsense_gets_none() {
        for (typed, meant) in [
            ("craete", "`create`"),
            ("getacl", "`getAcl`"),
            ("rmr", "`deleteall`"),
            ("xyzzy", "`help` lists"),
        ] {
            assert!(suggestion(typed).contains(meant), "{typed}");
        }
    }
}
