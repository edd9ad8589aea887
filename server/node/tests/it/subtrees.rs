//! Tests that a running server reports the size of its data and its largest subtrees.

use quorate_testkit::peers::Connection;
use serde_json::Value;

use crate::process::{metric, page, quorate, standalone};

#[test]
fn subtrees_command_requires_admin_token_and_lists_largest_subtree_first() {
    let (server, dir) = standalone("quorate.admin.trustLoopback=false\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    let queue = "/app/a+b &\u{202e}c";
    for path in ["/app", queue] {
        assert_eq!(client.create(path, b"", 0).unwrap().error, 0);
    }
    for n in 0..30 {
        assert_eq!(
            client
                .create(&format!("{queue}/{n}"), &[0; 10_240], n % 2)
                .unwrap()
                .error,
            0
        );
    }
    let run = |words: &[&str], succeeds: bool| {
        let output = quorate()
            .args(["subtrees", "--admin", &server.admin])
            .args(words)
            .output()
            .unwrap();
        assert_eq!(output.status.success(), succeeds, "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert!(run(&[], false).contains("--data-dir"));
    let data_dir = format!("--data-dir={}", dir.path().join("data").display());
    let table = run(&[&data_dir], true);
    let first = table.lines().nth(2).unwrap();
    assert!(
        first.contains(" 300.0 KiB ") && first.ends_with(r" /app/a+b &\u{202e}c"),
        "{table}"
    );
    let json: Value = serde_json::from_str(&run(&[&data_dir, "--json", queue], true)).unwrap();
    assert_eq!(json["total"]["path"], queue);
    assert_eq!(
        [&json["total"]["nodes"], &json["total"]["ephemerals"]],
        [31, 15]
    );
    assert!(run(&[&data_dir, "/none"], false).contains("no such znode"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn capacity_usage_is_always_reported_and_limits_only_when_enforced() {
    for is_enforced in [true, false] {
        let (server, _dir) = standalone(&format!("quorate.enforceCapacity={is_enforced}\n"));
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(client.create("/a", &vec![0; 500_000], 0).unwrap().error, 0);
        let capacity = &server.status().unwrap()["capacity"];
        let metrics = page(&server.admin, "/metrics");
        for resource in ["memory", "disk"] {
            let name = |kind: &str| format!("zk_capacity_{kind}{{resource=\"{resource}\"}}");
            assert!(
                capacity[resource]["usedBytes"].as_u64() > Some(500_000),
                "{capacity}"
            );
            assert_eq!(
                capacity[resource]["limitBytes"].is_u64(),
                is_enforced,
                "{capacity}"
            );
            assert!(metric(&server, &name("used_bytes")) > 500_000);
            assert_eq!(metrics.contains(&name("limit_bytes")), is_enforced);
            assert_eq!(metric(&server, &name("exhausted")), 0);
        }
        let limit = metric(&server, "zk_memory_limit_bytes");
        assert!((500_000..limit).contains(&metric(&server, "zk_memory_resident_bytes")));
    }
}
