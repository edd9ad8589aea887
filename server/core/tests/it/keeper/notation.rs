//! A text notation for requests and replies.
//!
//! A request is `OPERATION PATH OPTION..`, or `multi:` or `multiRead:` followed by parts that are separated by `;`. A
//! version is -1, a limit is 1000 and an ACL is open unless an option says otherwise.
//!
//! A reply is `ok`, the name of an error, or its body. `v1 n3` is a `Stat` with version 1 and three children, `'A'` is
//! data, `[a b]` is a list, and `(x, y)` are the parts of a batch.

use bytes::Bytes;
use zk_wire::client::keeper::{Batch, KeeperRead, KeeperWrite, ListFilter, ReadKind};
use zk_wire::client::{CreateOp, CreateRequest, ErrorCode, MultiOp, Request, Response};
use zk_wire::data::perms;
use zk_wire::{Acl, Stat};

/// A `Stat` that matches any node in a checkStat.
pub(super) const ANY_STAT: Stat = Stat {
    czxid: -1,
    mzxid: -1,
    ctime: -1,
    mtime: -1,
    version: -1,
    cversion: -1,
    aversion: -1,
    ephemeral_owner: -1,
    data_length: -1,
    num_children: -1,
    pzxid: -1,
};

/// Parses a request in the text notation. Most standard operations also become `KeeperRead` or `KeeperWrite`, which is harmless
/// because the result is only encoded.
pub(super) fn request(text: &str) -> Request {
    if let Some(parts) = text.strip_prefix("multi:") {
        let parts = parts.split_terminator(';').map(Operation::parse);
        return Request::KeeperWrite(Batch::Multi(parts.map(|op| op.write()).collect()));
    }
    if let Some(parts) = text.strip_prefix("multiRead:") {
        let parts = parts.split_terminator(';').map(Operation::parse);
        return Request::KeeperRead(Batch::Multi(parts.map(|op| op.read().unwrap()).collect()));
    }
    let op = Operation::parse(text);
    match (op.name, op.read()) {
        (_, Some(read)) => Request::KeeperRead(Batch::One(read)),
        ("ping", _) => Request::Ping,
        ("closeSession", _) => Request::CloseSession,
        ("auth", _) => Request::Auth {
            scheme: Some("digest".to_owned()),
            auth: Some(op.path.into()),
        },
        ("watchRecursively", _) => Request::AddWatch {
            path: op.path,
            mode: 1,
        },
        ("setAcl", _) => Request::SetAcl {
            acl: Some(op.acl()),
            path: op.path,
            version: -1,
        },
        _ => Request::KeeperWrite(Batch::One(op.write())),
    }
}

struct Operation<'a> {
    name: &'a str,
    path: String,
    options: Vec<(&'a str, &'a str)>,
}

impl<'a> Operation<'a> {
    fn parse(text: &'a str) -> Self {
        let mut words = text.split_whitespace();
        let option = |word: &'a str| word.split_once('=').unwrap_or((word, ""));
        Self {
            name: words.next().unwrap(),
            path: words.next().unwrap_or_default().to_owned(),
            options: words.map(option).collect(),
        }
    }

    fn option(&self, name: &str) -> Option<&'a str> {
        let found = self.options.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| *value)
    }

    fn number<T: TryFrom<i64>>(&self, name: &str, default: i64) -> T {
        let value = self.option(name).map_or(default, |n| n.parse().unwrap());
        T::try_from(value).ok().unwrap()
    }

    /// Returns the operation's data: the text of its `data=` option, or N filler bytes for `bytes=N`.
    fn data(&self) -> Option<Bytes> {
        let filler = self.option("bytes").map(|n| "x".repeat(n.parse().unwrap()));
        let text = self.option("data").map(str::to_owned);
        text.or(filler).map(Bytes::from)
    }

    /// Returns a `world:anyone` ACL with the permissions of the `acl=` option. `acl=empty` gives an empty list, which is invalid.
    fn acl(&self) -> Vec<Acl> {
        let letters = self.option("acl").unwrap_or("cdrwa");
        if letters == "empty" {
            return Vec::new();
        }
        let granted = perms::LETTERS.iter().filter(|(c, _)| letters.contains(*c));
        vec![Acl::world(granted.map(|(_, bit)| bit).sum())]
    }

    fn read(&self) -> Option<KeeperRead> {
        let filter = match self.option("filter") {
            None => ListFilter::All,
            Some("persistent") => ListFilter::Persistent,
            Some("ephemeral") => ListFilter::Ephemeral,
            Some(other) => panic!("unknown filter {other}"),
        };
        let kind = match self.name {
            "exists" => ReadKind::Exists,
            "getData" => ReadKind::GetData,
            "getChildren" => ReadKind::GetChildren,
            "getChildren2" => ReadKind::GetChildren2,
            "filteredList" => ReadKind::FilteredList(filter),
            "detailedList" => ReadKind::DetailedList {
                filter,
                with_stat: self.option("withStat").is_some(),
                with_data: self.option("withData").is_some(),
            },
            "listRecursive" => ReadKind::ListRecursive {
                limit: self.number("limit", 1000),
            },
            _ => return None,
        };
        let (path, watch) = (self.path.clone(), self.option("watch").is_some());
        Some(KeeperRead { path, watch, kind })
    }

    fn write(&self) -> KeeperWrite {
        let (path, version) = (self.path.clone(), self.number("version", -1));
        let create = CreateRequest {
            path: path.clone(),
            data: self.data(),
            acl: Some(self.acl()),
            flags: self.number("flags", 0),
            ttl_ms: self.number("ttl", -1),
        };
        let create_with = |op| {
            let create = create.clone();
            KeeperWrite::Standard(MultiOp::Create { create, op })
        };
        match self.name {
            "create" => create_with(CreateOp::Create),
            "create2" => create_with(CreateOp::Create2),
            "createContainer" => create_with(CreateOp::Container),
            "createTtl" => create_with(CreateOp::Ttl),
            "delete" => KeeperWrite::Standard(MultiOp::Delete { path, version }),
            "check" => KeeperWrite::Standard(MultiOp::Check { path, version }),
            "setData" => KeeperWrite::Standard(MultiOp::SetData {
                path,
                data: self.data(),
                version,
            }),
            "checkNotExists" => KeeperWrite::CheckNotExists { path, version },
            "createIfNotExists" => KeeperWrite::CreateIfNotExists(create),
            "tryRemove" => KeeperWrite::TryRemove { path, version },
            "removeRecursive" => KeeperWrite::RemoveRecursive {
                path,
                limit: self.number("limit", 1000),
            },
            "checkStat" => KeeperWrite::CheckStat {
                path,
                version,
                expected: Stat {
                    cversion: self.number("cversion", -1),
                    num_children: self.number("numChildren", -1),
                    data_length: self.number("dataLength", -1),
                    ephemeral_owner: self.number("owner", -1),
                    ..ANY_STAT
                },
            },
            other => panic!("unknown operation {other}"),
        }
    }
}

/// Formats the result of an operation. In a failed multi, the parts before the failed one are `undone`, and those after
/// it are `skipped`.
pub(super) fn result(result: &Result<Response, i32>) -> String {
    match result {
        Ok(body) => response(body),
        Err(0) => "undone".to_owned(),
        Err(-2) => "skipped".to_owned(),
        Err(code) => ErrorCode::from_wire(*code).unwrap().name().to_owned(),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the tests use no others")]
fn response(body: &Response) -> String {
    let stat = |stat: &Stat| format!("v{} n{}", stat.version, stat.num_children);
    let data = |data: &Bytes| match data.len() {
        0..=16 => format!("'{}'", data.escape_ascii()),
        len => format!("{len} bytes"),
    };
    let names = |names: &[String]| match names.len() {
        0..=16 => format!("[{}]", names.join(" ")),
        len => format!("{len} names"),
    };
    match body {
        Response::Empty | Response::WatchAdded => "ok".to_owned(),
        Response::Path(path) => path.clone(),
        Response::PathStat(path, s) => format!("{path} {}", stat(s)),
        Response::Stat(s) => stat(s),
        Response::Data(Some(bytes), s) => format!("{} {}", data(bytes), stat(s)),
        Response::Data(None, s) => format!("null {}", stat(s)),
        Response::Children(list) => names(list),
        Response::ChildrenStat(list, s) => format!("{} {}", names(list), stat(s)),
        Response::DetailedList(list) => {
            let stats: Vec<_> = list.stats.iter().map(stat).collect();
            let all_data: Vec<_> = list.data.iter().map(data).collect();
            let (stats, all_data) = (stats.join(", "), all_data.join(" "));
            let (children, parent) = (names(&list.names), stat(&list.stat));
            format!("{children} {parent} [{stats}] [{all_data}]")
        }
        Response::KeeperParts(parts) => {
            let parts: Vec<_> = parts.iter().map(|part| result(&part.result)).collect();
            format!("({})", parts.join(", "))
        }
        other => panic!("no notation for {other:?}"),
    }
}
