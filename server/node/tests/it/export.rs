//! Tests `export` and `import` of `quorate cli`.

use std::fs;

use crate::cli::cli;
use crate::ensemble::{configs, start_all};
use crate::process::{Server, metric, quorate, standalone, wait_for};

const HEADER: &str = "{\"format\":\"quorate-export\",\"version\":1}\n";

/// The znodes of an export file. They include a read-only parent, and a name that sorts between a sibling and its child.
const NODES: &str = r#"{"path":"/"}
{"path":"/a","data":"two\nlines Ċ","acl":["world:anyone:r"]}
{"path":"/a/binary","base64":"AP8="}
{"path":"/a-b","data":""}
{"end":true}
"#;

fn import(server: &Server, options: &[&str], file: &str) -> (bool, String) {
    let (code, out, errors) = cli(server, &[&["import"], options, &["/r", "-"]].concat(), file);
    let errors = errors
        .lines()
        .filter(|line| !line.starts_with("A copy has no"));
    (
        code == Some(0),
        errors.fold(out, |all, line| all + line + "\n"),
    )
}

fn export(server: &Server) -> String {
    cli(server, &["export", "/r"], "").1
}

#[test]
fn import_writes_nothing_for_a_preview_a_bad_file_or_a_conflict() {
    let ((server, _dir), file) = (standalone(""), format!("{HEADER}{NODES}"));
    let (passes, said) = import(&server, &["-n"], &file);
    assert!(
        passes && said.contains("new: /r/a/binary\n") && said.contains("4 created"),
        "{said}"
    );
    let (passes, said) = import(&server, &[], &file.replace("{\"end\":true}", ""));
    assert!(!passes && said.contains("incomplete"), "{said}");
    assert_eq!(export(&server), "");

    cli(&server, &[], "create /r\ncreate /r/a-b theirs\n");
    let before = export(&server);
    let (passes, said) = import(&server, &[], &file);
    assert!(
        !passes && said.contains("other data: /r/a-b") && said.contains("add -f"),
        "{said}"
    );
    assert_eq!(export(&server), before);
    let (_, said) = import(&server, &["-f"], &file);
    assert_eq!(said, "2 created, 1 overwritten, 1 unchanged\n");
    assert_eq!(export(&server), file);
    assert_eq!(
        import(&server, &[], &file).1,
        "0 created, 0 overwritten, 4 unchanged\n"
    );
}

#[test]
fn interrupted_import_is_completed_by_the_same_command() {
    let ((server, _dir), file) = (
        standalone("enforceQuota=true\n"),
        format!("{HEADER}{NODES}"),
    );
    cli(&server, &[], "create /r\nsetquota -N 3 /r\n");
    let (passes, said) = import(&server, &[], &file);
    assert!(
        !passes && said.contains("run the same command again"),
        "{said}"
    );
    cli(&server, &["delquota", "/r"], "");
    assert_eq!(
        import(&server, &[], &file).1,
        "1 created, 0 overwritten, 3 unchanged\n"
    );
    assert_eq!(export(&server), file);
}

#[test]
fn file_reads_the_same_with_a_byte_order_mark_crlf_or_utf16() {
    let ((server, dir), file) = (standalone(""), format!("{HEADER}{NODES}"));
    assert!(import(&server, &[], &file).0);
    let saved = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let wide = |bytes: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(bytes).collect();
    let path = dir.path().join("saved");
    for bytes in [
        saved.clone().into_bytes(),
        wide(u16::to_le_bytes),
        wide(u16::to_be_bytes),
    ] {
        fs::write(&path, bytes).unwrap();
        let (_, out, errors) = cli(&server, &["import", "/r", path.to_str().unwrap()], "");
        assert_eq!(out, "0 created, 0 overwritten, 4 unchanged\n", "{errors}");
    }
}

#[test]
fn export_leaves_out_ephemerals_and_keeps_the_earlier_file_if_an_acl_is_masked() {
    let (server, dir) = standalone("");
    let path = dir.path().join("tree");
    let command = format!("export /r {}\n", path.display());
    let (_, _, errors) = cli(
        &server,
        &[],
        &format!("create /r\ncreate -e /r/lock\n{command}"),
    );
    assert!(
        errors.contains("Exported 1 znodes, and left out 1 "),
        "{errors}"
    );
    let earlier = fs::read(&path).unwrap();
    let login = "addauth digest ann:pw\n";
    cli(
        &server,
        &[],
        &format!("{login}create /r/own x world:anyone:r,auth::cdrwa\n"),
    );
    let (code, _, errors) = cli(&server, &[], &command);
    assert!(
        code == Some(1) && errors.contains("hides the password hashes"),
        "{errors}"
    );
    assert_eq!(fs::read(&path).unwrap(), earlier);

    assert_eq!(cli(&server, &[], &format!("{login}{command}")).0, Some(0));
    let open = [
        "import",
        "-acl",
        "world:anyone:cdrwa",
        "/copy",
        path.to_str().unwrap(),
    ];
    assert_eq!(cli(&server, &open, "").0, Some(0));
    assert!(
        cli(&server, &["export", "/copy"], "")
            .1
            .contains("{\"path\":\"/own\",\"data\":\"x\"}")
    );
}

#[test]
fn repeated_import_passes_over_unreadable_znodes_and_changes_no_foreign_acl() {
    let (server, _dir) = standalone("");
    let file = |nodes: &str| format!("{HEADER}{nodes}\n{{\"end\":true}}\n");
    cli(&server, &["create", "/r"], "");
    let child = r#"{"path":"/a","acl":["digest:ann:hash:r"]}"#;
    let (passes, said) = import(
        &server,
        &[],
        &file(&format!(
            "{{\"path\":\"/\",\"acl\":[\"world:anyone:drw\"]}}\n{child}"
        )),
    );
    assert!(!passes && said.contains("other ACL: /r\n"), "{said}");
    let open = file(&format!("{{\"path\":\"/\"}}\n{child}"));
    assert!(import(&server, &[], &open).0);
    let (passes, said) = import(&server, &[], &open);
    assert!(
        passes && said.contains("1 znodes exist that this login may not read"),
        "{said}"
    );
}

#[test]
fn repeated_import_accepts_a_masked_acl_and_reports_a_counter_that_it_may_not_raise() {
    let (server, _dir) = standalone("");
    let root = r#"{"path":"/","acl":["world:anyone:cr","digest:ann:aGFzaA==:cdrwa"],"counter":2}"#;
    let file = format!("{HEADER}{root}\n{{\"end\":true}}\n");
    for (options, expected) in [
        (&[][..], "The counter of /r stays below 2"),
        (&[], "1 unchanged"),
        (&["-n"], "higher counter: /r"),
    ] {
        let (passes, said) = import(&server, options, &file);
        assert!(passes && said.contains(expected), "{said}");
    }
    let (_, result, _) = cli(&server, &["--json", "import", "/r", "-"], &file);
    assert!(
        result.contains(r#""warnings":["The counter of /r"#),
        "{result}"
    );
}

#[test]
fn script_cannot_use_the_standard_streams_for_a_file() {
    let (server, _dir) = standalone("");
    let (_, _, errors) = cli(&server, &[], "import /r -\nexport /\n");
    assert_eq!(errors.matches("name a file").count(), 2, "{errors}");
}

#[test]
fn queue_continues_after_an_import_also_below_a_read_only_parent_and_from_a_file_without_counters()
{
    let (server, _dir) = standalone("");
    let fill = "create -s /q/full/item- x\n".repeat(5) + &"create -s -e /q/empty/lock-\n".repeat(3);
    let drain = "delete /q/full/item-0000000000\ndelete /q/full/item-0000000004\nsetAcl /q/empty world:anyone:cr\n";
    cli(
        &server,
        &[],
        &format!("create -p /q/full\ncreate /q/empty\n{fill}{drain}"),
    );
    let (_, file, said) = cli(&server, &["export", "/q"], "");
    assert!(
        said.contains("Containers and TTL znodes become persistent"),
        "{said}"
    );
    assert_eq!(
        import(&server, &[], &file).1,
        "6 created, 0 overwritten, 0 unchanged\n"
    );
    assert_eq!(export(&server), file);
    let next = |prefix: &str| cli(&server, &["create", "-s", prefix], "").1;
    assert_eq!(next("/r/full/item-"), "Created /r/full/item-0000000005\n");
    assert_eq!(next("/r/empty/lock-"), "Created /r/empty/lock-0000000003\n");

    cli(
        &server,
        &["import", "/old", "-"],
        &file.replace(",\"counter\":5", ""),
    );
    assert_eq!(
        next("/old/full/item-"),
        "Created /old/full/item-0000000004\n"
    );
    let (_, _, said) = cli(
        &server,
        &["import", "/far", "-"],
        &file.replace(":5", ":5000000"),
    );
    assert!(
        said.contains("The counter of /far/full stays below 5000000"),
        "{said}"
    );
}

#[test]
fn import_writes_nothing_if_a_later_znode_lacks_a_permission_or_a_valid_acl() {
    let (server, _dir) = standalone("");
    cli(&server, &[], "create /r\ncreate /r/z old world:anyone:r\n");
    let before = export(&server);
    for (lines, options, cause) in [
        (
            r#"{"path":"/b","acl":["digest:ann:hash:cdrwa"]} {"path":"/b/c"}"#,
            &[][..],
            "permission : /r/b",
        ),
        (
            r#"{"path":"/b","acl":["none:a:r"]}"#,
            &[],
            "Acl is not valid : /r/b",
        ),
        (
            r#"{"path":"/z","data":"old","acl":["world:anyone:r"]} {"path":"/z/c"}"#,
            &[],
            "permission : /r/z/c",
        ),
        (
            r#"{"path":"/z","data":"new","acl":["world:anyone:r"]}"#,
            &["-f"],
            "permission : /r/z",
        ),
        (
            r#"{"path":"/z","data":"old"}"#,
            &["-f"],
            "permission : /r/z",
        ),
    ] {
        let lines =
            format!(r#"{{"path":"/"}} {{"path":"/a"}} {lines} {{"end":true}}"#).replace(' ', "\n");
        let (passes, said) = import(&server, options, &format!("{HEADER}{lines}"));
        assert!(
            !passes && said.contains(cause) && said.contains("Nothing was written"),
            "{lines}: {said}"
        );
        assert_eq!(export(&server), before);
    }
}

#[test]
fn export_skips_unreadable_znodes_only_on_request_and_reports_quotas() {
    let (server, _dir) = standalone("");
    cli(
        &server,
        &[],
        "create -p /r/open\ncreate /r/closed x digest:ann:hash:r\nsetquota -n 5 /r/open\n",
    );
    let (code, _, said) = cli(&server, &["export", "/r"], "");
    assert!(code == Some(1) && said.contains("add -s"), "{said}");
    let (code, file, said) = cli(&server, &["export", "-s", "/r"], "");
    assert!(
        code == Some(0)
            && said.contains("Skipped: Insufficient permission : /r/closed")
            && said.contains("has quotas"),
        "{said}"
    );
    assert!(
        file.contains("/open") && !file.contains("/closed"),
        "{file}"
    );
}

#[test]
fn file_or_script_in_a_code_page_is_refused_at_its_line() {
    let (server, dir) = standalone("");
    let path = dir.path().join("saved");
    fs::write(
        &path,
        [
            HEADER.as_bytes(),
            b"{\"path\":\"/\",\"data\":\"5 \x80\"}\n{\"end\":true}",
        ]
        .concat(),
    )
    .unwrap();
    let (_, _, said) = cli(&server, &["import", "/r", path.to_str().unwrap()], "");
    assert!(said.contains("line 2: this is not UTF-8"), "{said}");
    fs::write(&path, b"ls /\ncreate /r \x80\n").unwrap();
    let piped = quorate()
        .args(["cli", "-server", &server.client])
        .stdin(fs::File::open(path).unwrap())
        .output()
        .unwrap();
    let said = String::from_utf8(piped.stderr).unwrap();
    assert!(
        !piped.status.success() && said.contains("line 2: this is not UTF-8"),
        "{said}"
    );
    assert_eq!(export(&server), "");
}

#[test]
fn import_and_export_resume_when_their_server_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let mut servers = start_all(&configs);
    let topic = |n| {
        format!(
            "{{\"path\":\"/{n:04}\",\"acl\":[\"world:anyone:r\"],\"counter\":2}}\n{{\"path\":\"/{n:04}/state\",\"data\":\"x\"}}\n"
        )
    };
    let file = format!(
        "{HEADER}{{\"path\":\"/\"}}\n{}{{\"end\":true}}\n",
        (0..2000).map(topic).collect::<String>()
    );
    fs::write(dir.path().join("in"), &file).unwrap();
    // The import compares the tree twice before its first write.
    for (words, packets) in [
        (["import", "/r", "in"], 6000),
        (["export", "/r", "out"], 500),
    ] {
        let server = servers.remove(0);
        let before = metric(&server, "packets_received");
        let mut command = quorate();
        command
            .args(["cli", "-server", &server.client])
            .args(words)
            .current_dir(&dir);
        let mut copy = command.spawn().unwrap();
        wait_for("a part of the copy", || {
            (metric(&server, "packets_received") > before + packets).then_some(())
        });
        server.kill();
        servers.insert(0, Server::start(&configs[0]));
        assert!(copy.wait().unwrap().success(), "{words:?}");
    }
    assert!(fs::read_to_string(dir.path().join("out")).unwrap() == file);
}
