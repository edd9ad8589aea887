//! Applies ZooKeeper's rules to the ACLs and nodes of a Keeper snapshot, and builds the database.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;

use bytes::Bytes;
use zk_core::db::{
    CONFIG_PATH, Database, RecoveryBuilder, container_owner, is_valid, ttl_of, ttl_owner,
};
use zk_storage::RecoverySink;
use zk_wire::data::{Id, perms};
use zk_wire::snapshot::{ACL_OPEN_UNSAFE, SnapshotItem};
use zk_wire::{Acl, StatPersisted, Zxid};

use super::error::KeeperError;
use super::format::{self, ACL_OPEN, AclEntry, FIELD_LEN_MAX, Node};

/// The default of `jute.maxbuffer`, the maximum size of a request in bytes.
const JUTE_MAXBUFFER_DEFAULT: usize = 0xf_ffff;

/// The maximum length of a path in bytes. With the default settings, no request could name a longer one.
const PATH_LEN_MAX: usize = JUTE_MAXBUFFER_DEFAULT;

/// The maximum number of unsupported nodes that an error lists.
const EXAMPLES_MAX: usize = 10;

/// The number of characters after which a path in a message is truncated.
const SHOWN_LEN_MAX: usize = 200;

/// The id of the ACL of `/zookeeper/config`, in the converted ACL table.
const CONFIG_ACL_ID: i64 = 1;

/// The result of converting a Keeper snapshot.
#[derive(Debug)]
pub struct Converted {
    /// The tree without sessions, at Keeper's last zxid.
    pub database: Database,
    /// The highest zxid in the snapshot.
    pub highest: Zxid,
    /// The latest modification time of any node, in ms since the Unix epoch.
    pub end_ms: i64,
    /// The format version, and the counts of the omitted items.
    pub summary: KeeperSummary,
    /// Conditions that do not prevent the import, but need the user's attention.
    pub warnings: Vec<String>,
}

/// Describes an imported Keeper snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeeperSummary {
    /// The format version of the snapshot.
    pub version: u8,
    /// The number of sessions that were left out.
    pub sessions: u64,
    /// The number of ephemeral nodes that were left out.
    pub ephemerals: u64,
    /// The number of system nodes that were left out: `/keeper` with its subtree, and `/zookeeper/config`.
    pub system_nodes: u64,
}

impl fmt::Display for KeeperSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "imported a ClickHouse Keeper snapshot of format version {}; left out {} sessions, {} ephemeral nodes \
             and {} system nodes",
            self.version, self.sessions, self.ephemerals, self.system_nodes
        )
    }
}

/// Reads a compressed Keeper snapshot to its end, and converts it.
///
/// # Errors
/// Fails if the snapshot is unreadable, damaged or of an unknown format, or has nodes that ZooKeeper cannot represent.
pub fn convert(file: impl Read) -> Result<Converted, KeeperError> {
    let mut decoder = format::open(file)?;
    let mut converter = Converter::new(decoder.version, decoder.zxid)?;
    converter.add_acls(decoder.acls()?)?;
    for _ in 0..decoder.node_count()? {
        converter.add_node(decoder.node()?)?;
    }
    converter.summary.sessions = decoder.sessions()?;
    // Verify the checksum first, so that damage is not reported as an unsupported node.
    let has_checksum = decoder.finish()?;
    converter.finish(has_checksum)
}

#[derive(Default)]
struct Converter {
    builder: RecoveryBuilder,
    /// The converted id for each of Keeper's ACL ids. An ACL that is not UTF-8 has no entry.
    acl_ids: BTreeMap<u64, i64>,
    /// The built-in nodes that the snapshot has not supplied so far. It has them if it was converted from ZooKeeper.
    missing_built_ins: Vec<&'static str>,
    highest: i64,
    end_ms: i64,
    summary: KeeperSummary,
    ttl_nodes: u64,
    /// The length and the escaped path of the largest node, if it exceeds the default request size.
    oversized: Option<(usize, String)>,
    unsupported: u64,
    examples: Vec<String>,
}

impl Converter {
    fn new(version: u8, zxid: i64) -> Result<Self, KeeperError> {
        if zxid < 0 {
            return Err(KeeperError::Damaged(format!("its zxid is {zxid}")));
        }
        let mut converter = Self {
            missing_built_ins: vec!["/zookeeper", "/zookeeper/quota"],
            highest: zxid,
            ..Self::default()
        };
        converter.summary.version = version;
        converter.builder.begin(Zxid::from_wire(zxid));
        Ok(converter)
    }

    /// Renumbers the ACLs, so that equal ones share an id, as in ZooKeeper's table.
    fn add_acls(&mut self, table: Vec<(u64, Vec<AclEntry>)>) -> Result<(), KeeperError> {
        let mut ids = BTreeMap::from([
            (Vec::new(), ACL_OPEN_UNSAFE),
            (vec![Acl::world(perms::READ)], CONFIG_ACL_ID),
        ]);
        for (unused_id, (keeper_id, entries)) in (CONFIG_ACL_ID + 1..).zip(table) {
            let Some(acl) = entries.into_iter().map(convert_acl_entry).collect() else {
                continue;
            };
            let id = *ids.entry(acl).or_insert(unused_id);
            if self.acl_ids.insert(keeper_id, id).is_some() {
                return Err(KeeperError::Damaged(format!(
                    "ACL {keeper_id} occurs twice"
                )));
            }
        }
        self.acl_ids.insert(ACL_OPEN, ACL_OPEN_UNSAFE);
        for (acl, id) in ids.into_iter().filter(|(acl, _)| !acl.is_empty()) {
            self.load(SnapshotItem::AclEntry { id, acl })?;
        }
        Ok(())
    }

    fn add_node(&mut self, node: Node) -> Result<(), KeeperError> {
        let (stat, path) = (node.stat, node.path.as_slice());
        self.highest = self.highest.max(stat.czxid.max(stat.mzxid).max(stat.pzxid));
        self.end_ms = self.end_ms.max(stat.mtime);
        if path == b"/keeper" || path.starts_with(b"/keeper/") || path == CONFIG_PATH.as_bytes() {
            self.summary.system_nodes += 1;
            return Ok(());
        }
        if stat.ephemeral_owner != 0 && stat.ephemeral_owner != container_owner() {
            self.summary.ephemerals += 1;
            return Ok(());
        }
        let (path, acl_id, mut stat) = match self.check(&node) {
            Ok(checked) => checked,
            Err(why) => {
                self.unsupported += 1;
                if self.examples.len() < EXAMPLES_MAX {
                    self.examples.push(format!("{} {why}", shown(path)));
                }
                return Ok(());
            }
        };
        let built_in = self.missing_built_ins.iter().position(|b| *b == path);
        if let Some(at) = built_in {
            self.missing_built_ins.remove(at);
            // A built-in node must not be deleted as an empty container or an expired TTL node.
            stat.ephemeral_owner = 0;
        }
        self.ttl_nodes += u64::from(ttl_of(stat.ephemeral_owner).is_some());
        let len = path.len() + node.data.as_ref().map_or(0, Vec::len);
        if len > (self.oversized.as_ref()).map_or(JUTE_MAXBUFFER_DEFAULT, |(len, _)| *len) {
            self.oversized = Some((len, shown(path.as_bytes())));
        }
        self.load(SnapshotItem::Node {
            path: if path == "/" { "" } else { path }.to_owned(),
            data: node.data.map(Bytes::from),
            acl_id,
            stat,
        })
    }

    /// Returns the path, ACL id and stat that the node has in ZooKeeper, or the reason why it cannot exist there.
    fn check<'a>(&self, node: &'a Node) -> Result<(&'a str, i64, StatPersisted), String> {
        let path = str::from_utf8(&node.path).ok();
        let path = path.filter(|path| path.len() <= PATH_LEN_MAX && is_valid(path));
        let path = path.ok_or("is not a valid path in ZooKeeper")?;
        if node.data.is_none() {
            return Err(format!("has more than {FIELD_LEN_MAX} bytes of data"));
        }
        let acl_id = self.acl_ids.get(&node.acl_id);
        let acl_id = *acl_id.ok_or("has an ACL that is missing in the snapshot or is not UTF-8")?;
        // A TTL node of Keeper cannot have children, and Keeper ignores its counter.
        let (mut stat, counter) = (node.stat, node.ttl_ms.map_or(node.counter, |_| 0));
        let cversion = i32::try_from(counter).ok().filter(|counter| *counter >= 0);
        stat.cversion = cversion.ok_or_else(|| {
            format!(
                "has the sequence counter {counter}, and ZooKeeper's range is 0 to {}",
                i32::MAX
            )
        })?;
        if let Some(ttl_ms) = node.ttl_ms {
            stat.ephemeral_owner = ttl_owner(ttl_ms);
            if ttl_ms == 0 || ttl_of(stat.ephemeral_owner) != Some(ttl_ms) {
                return Err(format!(
                    "has a TTL of {ttl_ms} ms, which is outside of ZooKeeper's range"
                ));
            }
        }
        Ok((path, acl_id, stat))
    }

    fn load(&mut self, item: SnapshotItem) -> Result<(), KeeperError> {
        self.builder.item(item).map_err(KeeperError::Damaged)
    }

    /// Adds the built-in nodes as a new ZooKeeper database has them.
    fn add_built_ins(&mut self) -> Result<(), KeeperError> {
        let missing = std::mem::take(&mut self.missing_built_ins);
        let open = missing.into_iter().map(|path| (path, ACL_OPEN_UNSAFE, 0));
        for (path, acl_id, aversion) in open.chain([(CONFIG_PATH, CONFIG_ACL_ID, -1)]) {
            self.load(SnapshotItem::Node {
                path: path.to_owned(),
                data: Some(Bytes::new()),
                acl_id,
                stat: StatPersisted {
                    aversion,
                    ..StatPersisted::default()
                },
            })?;
        }
        Ok(())
    }

    fn finish(mut self, has_checksum: bool) -> Result<Converted, KeeperError> {
        if self.unsupported > 0 {
            let (count, examples) = (self.unsupported, self.examples);
            return Err(KeeperError::Unsupported { count, examples });
        }
        self.add_built_ins()?;
        let mut warnings = Vec::new();
        if !has_checksum {
            warnings.push(
                "the snapshot has no checksum; compare the file with Keeper's own copy".to_owned(),
            );
        }
        if let Some((len, path)) = self.oversized {
            warnings.push(format!(
                "{path} has {len} bytes, more than the default of jute.maxbuffer; raise it on all servers and clients"
            ));
        }
        if self.ttl_nodes > 0 {
            warnings.push(format!(
                "{} TTL znodes expire only with extendedTypesEnabled=true; set it on all servers",
                self.ttl_nodes
            ));
        }
        Ok(Converted {
            database: *self.builder.into_database().map_err(KeeperError::Damaged)?,
            highest: Zxid::from_wire(self.highest),
            end_ms: self.end_ms,
            summary: self.summary,
            warnings,
        })
    }
}

/// Returns `None` if the entry is not UTF-8.
fn convert_acl_entry(entry: AclEntry) -> Option<Acl> {
    Some(Acl {
        perms: entry.perms,
        id: Id {
            scheme: Some(String::from_utf8(entry.scheme).ok()?),
            id: Some(String::from_utf8(entry.name).ok()?),
        },
    })
}

/// Quotes, escapes and truncates a path for a message.
fn shown(path: &[u8]) -> String {
    let text = String::from_utf8_lossy(path);
    format!("{:?}", text.chars().take(SHOWN_LEN_MAX).collect::<String>())
}
