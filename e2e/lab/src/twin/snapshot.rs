//! Builds the snapshot from which the servers start. With data from Apache, Quorate creates no session key, so the two have the
//! same passwords and the same `/zookeeper`. It can also have a child counter near overflow, because a test cannot create 2^31
//! znodes. The format is that of Apache's `FileSnap` and `DataTree`.

/// Builds a snapshot with the built-in znodes, and a znode `/o` whose count of created children is `counter`.
///
/// `config` is the data of `/zookeeper/config`, written at `time_ms`; empty for a standalone server. Apache writes that znode
/// only into a new tree.
pub(super) fn build(counter: i32, config: &str, time_ms: i64) -> Vec<u8> {
    let mut out = b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff".to_vec();
    // No session, and one ACL: its reference, one entry, and the permission READ.
    out.extend([0, 1, 0, 1, 1, 1].map(i32::to_be_bytes).concat());
    put(&mut out, b"world");
    put(&mut out, b"anyone");
    let nodes = [
        ("", 2),
        ("/o", counter),
        ("/zookeeper", 2),
        ("/zookeeper/config", 0),
        ("/zookeeper/quota", 0),
    ];
    for (path, creations) in nodes {
        put(&mut out, path.as_bytes());
        let data = if path == "/zookeeper/config" {
            config
        } else {
            ""
        };
        put(&mut out, data.as_bytes());
        // The ACL reference -1 means the open ACL.
        let acl: i64 = if path == "/zookeeper/config" { 1 } else { -1 };
        out.extend_from_slice(&acl.to_be_bytes());
        // czxid, mzxid, ctime.
        out.extend_from_slice(&[0; 24]);
        let (mtime, version): (i64, i32) = if data.is_empty() {
            (0, 0)
        } else {
            (time_ms, -1)
        };
        out.extend_from_slice(&mtime.to_be_bytes());
        out.extend_from_slice(&version.to_be_bytes());
        out.extend_from_slice(&i32::to_be_bytes(creations));
        // aversion, ephemeralOwner, pzxid.
        out.extend_from_slice(&[0; 20]);
    }
    put(&mut out, b"/");
    let sum = simd_adler32::adler32(&out.as_slice());
    out.extend_from_slice(&u64::from(sum).to_be_bytes());
    put(&mut out, b"/");
    out
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(bytes);
}
