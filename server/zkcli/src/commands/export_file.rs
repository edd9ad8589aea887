//! The file format of `export` and `import`: JSON Lines, with a header, one line per znode, and a trailer.
//!
//! Paths are relative to the exported root. A znode follows its parent, and siblings are sorted by name. So equal trees
//! give equal files, and a reader finds duplicates and orphans without remembering more than one path.

use std::fmt::Write as _;
use std::io::{self, BufRead};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zk_wire::data::perms::{ALL, LETTERS, letters};
use zk_wire::path::is_within;
use zk_wire::{Acl, Id};

use super::format::{base64, from_base64};
use crate::script;

pub(crate) const HEADER: &str = r#"{"format":"quorate-export","version":1}"#;

/// The last line, whose absence reveals a truncated file.
pub(crate) const TRAILER: &str = r#"{"end":true}"#;

/// One znode of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    /// The path below the exported root, which is `/`.
    pub(crate) path: String,
    pub(crate) data: Option<Bytes>,
    pub(crate) acl: Vec<Acl>,
    /// The number of the next sequential child, unless creating the children gives the same and none is sequential.
    pub(crate) counter: Option<u32>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeLine {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    counter: Option<u32>,
}

/// Joins the path of a root and a path that is relative to it.
pub(crate) fn below(root: &str, path: &str) -> String {
    match (root, path) {
        ("/", path) | (path, "/") => path.to_owned(),
        _ => format!("{root}{path}"),
    }
}

/// Returns the path of a znode's parent; `None` for `/`.
pub(crate) fn parent_of(path: &str) -> Option<&str> {
    match path.rsplit_once('/')? {
        (_, "") => None,
        ("", _) => Some("/"),
        (parent, _) => Some(parent),
    }
}

/// Whether editors or terminals may drop or interpret the character.
fn is_fragile(c: char) -> bool {
    c.is_control() || matches!(c, '\u{feff}' | '\u{2028}' | '\u{2029}')
}

impl Node {
    /// Returns the znode's line, or the reason why an import could not read it.
    pub(crate) fn to_line(&self) -> Result<String, String> {
        let text = self
            .data
            .as_deref()
            .and_then(|data| str::from_utf8(data).ok());
        let text =
            text.filter(|text| !text.contains(|c: char| c.is_control() && !"\t\n\r".contains(c)));
        let entry = |Acl { perms, id }: &Acl| {
            let [scheme, id] = [&id.scheme, &id.id].map(|part| part.as_deref().unwrap_or_default());
            let text = format!("{scheme}:{id}:{}", letters(*perms));
            match parse_acl([text.as_str()].into_iter()) {
                Ok(_) if !scheme.contains(':') => Ok(text),
                _ => Err(format!(
                    "ZooKeeper does not allow the entry {text:?} of its ACL"
                )),
            }
        };
        let acl = self.acl.iter().map(entry).collect::<Result<_, _>>()?;
        let line = NodeLine {
            path: self.path.clone(),
            data: text.map(str::to_owned),
            base64: self.data.as_deref().filter(|_| text.is_none()).map(base64),
            acl: (self.acl != [Acl::world(ALL)]).then_some(acl),
            counter: self.counter,
        };
        let json = serde_json::to_string(&line).expect("strings have a JSON form");
        let line = json
            .chars()
            .fold(String::with_capacity(json.len()), |mut line, c| {
                match is_fragile(c) {
                    true => write!(line, "\\u{:04x}", u32::from(c)).expect("a string can grow"),
                    false => line.push(c),
                }
                line
            });
        match (line.len() as u64) < script::LINE_LEN_MAX / 2 {
            true => Ok(line),
            false => Err("its value is too large for a line of the file".to_owned()),
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        if text.trim_end().ends_with(',') {
            return Err("remove the comma at the end: each line is one JSON object".to_owned());
        }
        let line: NodeLine = serde_json::from_str(text).map_err(|error| {
            let why = error
                .to_string()
                .replace(" at line 1 column ", " at column ");
            format!("{why}; write for example {{\"path\":\"/a\",\"data\":\"text\"}} on one line")
        })?;
        zk_client::validate(&line.path, false)?;
        let data = match (line.data, line.base64) {
            (Some(_), Some(_)) => return Err("write either data or base64".to_owned()),
            (None, Some(text)) => Some(from_base64(&text).map_err(|why| format!("base64: {why}"))?),
            (text, None) => text.map(String::into_bytes),
        };
        let acl = match line.acl {
            None => vec![Acl::world(ALL)],
            Some(entries) => parse_acl(entries.iter().map(String::as_str))?,
        };
        Ok(Self {
            path: line.path,
            data: data.map(Bytes::from),
            acl,
            counter: line.counter,
        })
    }
}

/// Parses entries of the form `scheme:id:permissions`.
pub(crate) fn parse_acl<'a>(entries: impl Iterator<Item = &'a str>) -> Result<Vec<Acl>, String> {
    let parse = |entry: &str| {
        let (scheme, rest) = entry.split_once(':')?;
        let (id, given) = rest.rsplit_once(':')?;
        (scheme != "world" || id == "anyone").then_some(())?;
        let bit = |letter| {
            LETTERS
                .iter()
                .find(|(known, _)| *known == letter)
                .map(|(_, bit)| bit)
        };
        let perms = given
            .chars()
            .try_fold(0, |perms, letter| Some(perms | bit(letter)?))?;
        Some(Acl {
            perms,
            id: Id::new(scheme, id),
        })
    };
    let acl: Option<Vec<Acl>> = entries.map(parse).collect();
    let why = "the ACL is not valid; write one or more entries such as world:anyone:cdrwa";
    acl.filter(|acl| !acl.is_empty())
        .ok_or_else(|| why.to_owned())
}

/// Reads the znodes of a file, and checks its structure. An error is a message that names the line.
pub(crate) struct Nodes<'a> {
    lines: Box<dyn Iterator<Item = io::Result<String>> + 'a>,
    number: usize,
    previous: Option<String>,
}

impl<'a> Nodes<'a> {
    pub(crate) fn new(input: impl BufRead + 'a) -> Result<Self, String> {
        let lines = Box::new(script::lines(input));
        let mut nodes = Self {
            lines,
            number: 0,
            previous: None,
        };
        match nodes.line()? {
            Some(line) if is_same_json(&line, HEADER) => Ok(nodes),
            _ => Err(format!(
                "this is not an export that this version can read; its first line must be {HEADER}"
            )),
        }
    }

    /// Returns the next line that is not blank.
    fn line(&mut self) -> Result<Option<String>, String> {
        for line in &mut self.lines {
            self.number += 1;
            let line = line.map_err(|error| format!("line {}: {error}", self.number))?;
            if !line.trim().is_empty() {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Returns the next znode, or `None` at the trailer.
    pub(crate) fn next(&mut self) -> Result<Option<Node>, String> {
        let Some(line) = self.line()? else {
            return Err(format!(
                "the file is incomplete: its last line must be {TRAILER}; export it again"
            ));
        };
        let node = match Node::parse(&line) {
            Ok(node) => self.check_order(&node.path).map(|()| Some(node)),
            Err(_) if is_same_json(&line, TRAILER) => match self.line()? {
                None => Ok(None),
                Some(_) => Err(format!("nothing may follow {TRAILER}")),
            },
            Err(why) => Err(why),
        };
        node.map_err(|why| format!("line {}: {why}", self.number))
    }

    fn check_order(&mut self, path: &str) -> Result<(), String> {
        let Some(previous) = self.previous.replace(path.to_owned()) else {
            return (path == "/")
                .then_some(())
                .ok_or_else(|| "the first znode must have the path /".to_owned());
        };
        if path == previous {
            Err(format!("{path} is listed twice"))
        } else if path.split('/').lt(previous.split('/')) {
            Err(format!(
                "{path} must come before {previous}: siblings are sorted by the bytes of their names"
            ))
        } else if let Some(parent) = parent_of(path).filter(|parent| !is_within(&previous, parent))
        {
            Err(format!("{path} needs a line for {parent} before it"))
        } else {
            Ok(())
        }
    }
}

fn is_same_json(line: &str, expected: &str) -> bool {
    let parse = |text| serde_json::from_str::<serde_json::Value>(text).ok();
    parse(line) == parse(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Node>, String> {
        let mut nodes = Nodes::new(text.as_bytes())?;
        std::iter::from_fn(|| nodes.next().transpose()).collect()
    }

    #[test]
    fn every_kind_of_value_and_acl_is_read_back() {
        let named = vec![
            Acl {
                perms: 1,
                id: Id::new("x509", "CN=a,O=b:c"),
            },
            Acl::world(0),
        ];
        let values: [Option<&[u8]>; 6] = [
            None,
            Some(b""),
            Some(b"a\r\n\"b\""),
            Some(b"\xff\0"),
            Some(b"\x1b[2J"),
            Some("\u{feff}ä\u{2028}".as_bytes()),
        ];
        for data in values {
            for acl in [vec![Acl::world(ALL)], named.clone()] {
                let node = Node {
                    path: "/".to_owned(),
                    data: data.map(Bytes::copy_from_slice),
                    acl,
                    counter: data.map(|_| 7),
                };
                let line = node.to_line().unwrap();
                assert!(!line.contains(is_fragile), "{line}");
                assert_eq!(
                    read(&format!("{HEADER}\n{line}\n{TRAILER}")),
                    Ok(vec![node])
                );
            }
        }
    }

    #[test]
    fn mistake_in_a_file_is_reported_with_its_line_and_cause() {
        let file = |paths: &[&str]| {
            let lines: Vec<String> = paths
                .iter()
                .map(|path| format!(r#"{{"path":"{path}"}}"#))
                .collect();
            format!("{HEADER}\n{}\n\n{TRAILER}\n", lines.join("\n"))
        };
        assert_eq!(
            read(&file(&["/", "/a", "/a/b", "/a-b", "/b"]))
                .unwrap()
                .len(),
            5
        );
        let root = |fields: &str| file(&["/"]).replace(r#""/"}"#, &format!(r#""/",{fields}}}"#));
        for (text, expected) in [
            (String::new(), "first line must be"),
            (file(&["/"]).replace(":1}", ":2}"), "first line must be"),
            (file(&["/"]).replace(TRAILER, ""), "incomplete"),
            (file(&["/"]).repeat(2), "line 5: nothing may follow"),
            (file(&["/a"]), "line 2: the first znode"),
            (file(&["/", "/"]), "line 3: / is listed twice"),
            (file(&["/", "/b", "/a"]), "line 4: /a must come before /b"),
            (
                file(&["/", "/a", "/ab/c"]),
                "line 4: /ab/c needs a line for /ab",
            ),
            (file(&["/", "/.."]), "line 3: Invalid path"),
            (
                file(&["/"]).replace(TRAILER, r#"{"end":true},"#),
                "line 4: remove the comma",
            ),
            (root(r#""date":"""#), "line 2: unknown field `date`"),
            (root(r#""data":"","base64":"""#), "either data or base64"),
            (root(r#""base64":"!""#), "base64: "),
            (root(r#""acl":["world:anyone:x"]"#), "the ACL is not valid"),
            (root(r#""acl":["world:all:r"]"#), "the ACL is not valid"),
            (root(r#""acl":[]"#), "the ACL is not valid"),
        ] {
            let error = read(&text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
