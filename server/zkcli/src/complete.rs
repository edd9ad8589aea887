//! Tab completion of command names, options and znode paths. Corresponds to `org.apache.zookeeper.JLineZNodeCompleter`.

use super::verbs::{self, VERBS};

/// The possible completions of the word before the cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Candidates {
    /// A fixed list of completions, such as command names or options.
    Words(Vec<String>),
    /// Complete a znode path: the caller must list the children of `parent` that start with `prefix`.
    Children {
        /// Path of the znode whose children are the candidates.
        parent: String,
        /// The part of the child's name that has been typed so far.
        prefix: String,
    },
}

/// Given the line up to the cursor, returns the byte offset of its last word and that word's completions.
#[must_use]
pub fn candidates(line: &str) -> (usize, Candidates) {
    let start = line
        .rfind(char::is_whitespace)
        .and_then(|at| line.get(at..).map(|rest| (at, rest)))
        .map_or(0, |(at, rest)| {
            at + rest.chars().next().map_or(0, char::len_utf8)
        });
    let word = line.get(start..).unwrap_or_default();
    let before = line.get(..start).unwrap_or_default();
    let name = before.split_whitespace().next();
    let found = match name {
        None => {
            let names = VERBS.iter().map(|verb| verb.name);
            let fits = names.filter(|name| name.starts_with(word));
            Candidates::Words(fits.map(|name| format!("{name} ")).collect())
        }
        Some(name) => match word.strip_prefix('-') {
            Some(begun) => Candidates::Words(complete_option(name, begun)),
            None => match word.rsplit_once('/') {
                Some((parent, prefix)) if word.starts_with('/') => Candidates::Children {
                    parent: if parent.is_empty() { "/" } else { parent }.to_owned(),
                    prefix: prefix.to_owned(),
                },
                _ => Candidates::Words(complete_keyword(name, word)),
            },
        },
    };
    (start, found)
}

fn complete_option(name: &str, prefix: &str) -> Vec<String> {
    let options = verbs::find(name).map_or(&[][..], |verb| verb.options);
    let fits = options.iter().filter(|opt| opt.name.starts_with(prefix));
    fits.map(|opt| format!("-{} ", opt.name)).collect()
}

/// Returns the keyword arguments of command `name` that start with `prefix`, and `/` if the command takes a path.
fn complete_keyword(name: &str, prefix: &str) -> Vec<String> {
    let known: &[&str] = match name {
        "printwatches" => &["on", "off"],
        "addauth" => &["digest", "x509", "ip"],
        "addWatch" => &["PERSISTENT", "PERSISTENT_RECURSIVE", "/"],
        _ if verbs::find(name).is_some_and(|verb| verb.takes_path) => &["/"],
        _ => &[],
    };
    let fits = known.iter().filter(|word| word.starts_with(prefix));
    fits.map(|word| (*word).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        match candidates(line).1 {
            Candidates::Words(words) => words,
            Candidates::Children { .. } => panic!("{line}: children"),
        }
    }

    #[test]
    fn completion_offers_commands_options_and_child_paths() {
        assert_eq!(words("getA"), ["getAcl ", "getAllChildrenNumber "]);
        assert_eq!(words("ls -"), ["-s ", "-w ", "-R ", "-? "]);
        assert_eq!(words("ls "), ["/"]);
        assert_eq!(words("version "), Vec::<String>::new());
        let (start, found) = candidates("get -s /a/b");
        assert_eq!(start, 7);
        let want = Candidates::Children {
            parent: "/a".into(),
            prefix: "b".into(),
        };
        assert_eq!(found, want);
    }
}
