//! The tree digest (`DigestCalculator`, `AdHash`): a 64-bit wrapping sum of CRC-32 values, one per
//! node, over path, data and stat.

use zk_wire::StatPersisted;

/// Maximum total length of a node's path, data and stat for which they are copied into one buffer and hashed in a
/// single call.
const JOINED_MAX: usize = 384;

/// Returns the CRC-32 of one znode, or 0 for nodes under `/zookeeper/`, which servers change without transactions.
pub(crate) fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u32 {
    if is_excluded(path) {
        return 0;
    }
    let path = if path == "/" { b"" } else { path.as_bytes() };
    crc_of([path, data.unwrap_or_default(), &encode_stat(stat)])
}

/// Updates a znode's digest for a stat change from `before` to `after`, without rehashing the data. CRC is affine and
/// the stat is hashed last, so the two digests differ by the XOR of the CRCs of the two stats.
pub(crate) fn digest_with_new_stat(
    path: &str,
    digest: u32,
    before: &StatPersisted,
    after: &StatPersisted,
) -> u32 {
    if is_excluded(path) {
        return 0;
    }
    digest ^ crc32fast::hash(&encode_stat(before)) ^ crc32fast::hash(&encode_stat(after))
}

fn is_excluded(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

fn encode_stat(stat: &StatPersisted) -> [u8; StatPersisted::LEN] {
    let mut fields = [0_u8; StatPersisted::LEN];
    let (longs, rest) = fields.split_at_mut(5 * size_of::<i64>());
    let (ints, owner) = rest.split_at_mut(3 * size_of::<i32>());
    let values = [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime];
    for (to, from) in longs.chunks_exact_mut(size_of::<i64>()).zip(values) {
        to.copy_from_slice(&from.to_be_bytes());
    }
    let values = [stat.version, stat.cversion, stat.aversion];
    for (to, from) in ints.chunks_exact_mut(size_of::<i32>()).zip(values) {
        to.copy_from_slice(&from.to_be_bytes());
    }
    owner.copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    fields
}

/// Returns the CRC-32 of the concatenated parts. `crc32fast` uses hardware acceleration only for 128 bytes or more, so
/// short parts are joined first.
fn crc_of(parts: [&[u8]; 3]) -> u32 {
    let mut buffer = [0; JOINED_MAX];
    let len = parts.iter().map(|part| part.len()).sum();
    let Some(joined) = buffer.get_mut(..len) else {
        let mut crc = crc32fast::Hasher::new();
        for part in parts {
            crc.update(part);
        }
        return crc.finalize();
    };
    let mut rest = &mut *joined;
    for part in parts {
        let (to, behind) = rest.split_at_mut(part.len());
        to.copy_from_slice(part);
        rest = behind;
    }
    crc32fast::hash(joined)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::Database;

    #[test]
    fn crc_of_several_slices_equals_the_crc_of_their_concatenation_for_any_length() {
        for len in 0..2 * JOINED_MAX {
            let parts: [&[u8]; 3] = [b"/path", &vec![7; len], b"stat"];
            assert_eq!(crc_of(parts), crc32fast::hash(&parts.concat()), "{len}");
        }
    }

    #[test]
    fn digest_updated_for_a_new_stat_equals_full_recomputation() {
        let stat = |n: i32| StatPersisted {
            pzxid: i64::from(n) << 20,
            cversion: n,
            aversion: -n,
            ..StatPersisted::default()
        };
        for (path, len) in [("", 0), ("/a", 7), ("/a", 9_000), ("/zookeeper/a", 7)] {
            let digest = |n| node_digest(path, Some(&vec![7; len]), &stat(n));
            let restated = digest_with_new_stat(path, digest(3), &stat(3), &stat(77));
            assert_eq!(restated, digest(77), "{path}, {len} bytes");
        }
    }

    #[test]
    fn node_and_empty_tree_digests_match_apache_values() {
        let zero = StatPersisted::default();
        let empty: &[u8] = b"";
        assert_eq!(node_digest("/", Some(empty), &zero), 68_323_592);
        assert_eq!(node_digest("/zookeeper", Some(empty), &zero), 1_303_661_912);
        assert_eq!(Database::new().digest(), 1_371_985_504);
        let stat = StatPersisted {
            czxid: 2,
            mzxid: 2,
            pzxid: 2,
            ctime: 1_795_341_070_209,
            mtime: 1_795_341_070_209,
            ..zero
        };
        assert_eq!(node_digest("/a", Some(b"hello"), &stat), 2_141_363_417);
        let root = StatPersisted {
            cversion: 1,
            pzxid: 2,
            ..zero
        };
        assert_eq!(node_digest("", Some(empty), &root), 51_738_866);
    }
}
