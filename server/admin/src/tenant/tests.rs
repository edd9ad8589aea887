//! Tests the planning of tenant operations against an in-memory tree.

use zk_wire::Id;
use zk_wire::data::perms;
use zk_wire::tenant::{PasswordEntry, login_path};

use super::isolation::grants_everyone;
use super::testing::MemoryTree;
use super::*;

fn password(verifier: &str, accepts_previous: bool) -> Provision {
    Provision {
        login: Some(Login::Password {
            scheme: "sasl".to_owned(),
            verifier: verifier.to_owned(),
            accepts_previous,
        }),
        ..Provision::default()
    }
}

fn provision(wanted: Provision) -> TenantAction {
    TenantAction::Provision(wanted)
}

fn plain() -> TenantAction {
    provision(password("one", true))
}

fn adopting() -> TenantAction {
    provision(Provision {
        may_adopt: true,
        ..password("one", true)
    })
}

fn request(tree: &MemoryTree, tenant: &str, root: &str, action: TenantAction) -> TenantRequest {
    let (tenant, site) = tenant.split_once('@').unwrap_or((tenant, ""));
    TenantRequest {
        from_version: registry_version(tree),
        tenant: tenant.to_owned(),
        root: root.to_owned(),
        site: site.to_owned(),
        removed_sites: Vec::new(),
        action,
    }
}

/// Sends a request again for as long as the reply is `Repeat`, and returns the final reply. `tenant` may end with `@SITE`.
fn send(tree: &mut MemoryTree, tenant: &str, root: &str, action: TenantAction) -> TenantReply {
    let mut replies =
        (0..10).map(|_| tree.serve(&request(tree, tenant, root, action.clone()), usize::MAX));
    replies.find(|reply| *reply != TenantReply::Repeat).unwrap()
}

/// Returns the reason of a refusal, which must leave the tree unchanged, or else "ok".
#[track_caller]
fn reason(tree: &mut MemoryTree, tenant: &str, root: &str, action: TenantAction) -> String {
    let before = tree.clone();
    let TenantReply::Refused(refusal) = send(tree, tenant, root, action) else {
        return "ok".to_owned();
    };
    assert_eq!(*tree, before);
    refusal.reason
}

fn open() -> Vec<Acl> {
    vec![Acl::world(perms::ALL)]
}

fn verifiers(tree: &MemoryTree, tenant: &str) -> Vec<String> {
    let data = tree
        .znode(&login_path(&user_name(tenant)))
        .map(|(data, ..)| data);
    let data = data.unwrap_or_default();
    PasswordEntry::parse_all(&data)
        .map(|entry| entry.verifier.to_owned())
        .collect()
}

#[test]
fn provisioning_creates_root_acl_and_quota_and_a_repetition_writes_nothing() {
    let mut tree = MemoryTree::default();
    let wanted = provision(Provision {
        readers: vec![("tenant".to_owned(), "b/c".to_owned())],
        nodes_max: Some(5),
        ..password("one", true)
    });
    assert_eq!(
        reason(&mut tree, "a/solr", "/apps/solr", wanted.clone()),
        "ok"
    );
    let acl = [
        (perms::ALL, "sasl", "zktenant.a.solr"),
        (perms::READ, "digest", "zktenant.b.c:*"),
        (perms::READ, "sasl", "zktenant.b.c"),
    ];
    let acl = acl.map(|(perms, scheme, id)| Acl {
        perms,
        id: Id::new(scheme, id),
    });
    assert_eq!(tree.znode("/apps/solr").unwrap().1, acl);
    let (limits, ..) = tree
        .znode("/zookeeper/quota/apps/solr/zookeeper_limits")
        .unwrap();
    assert_eq!(
        limits,
        "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=5"
    );
    let before = tree.clone();
    send(&mut tree, "a/solr", "/apps/solr", wanted);
    assert_eq!(tree, before);
    assert_eq!(reason(&mut tree, "a/kafka", "/apps/kafka", plain()), "ok");
}

#[test]
fn reserved_malformed_and_overlapping_roots_are_refused() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/apps/a", plain());
    for root in [
        "",
        "/",
        "a",
        "/zookeeper",
        "/zookeeper/x",
        "/a/",
        "/a//b",
        "/a/..",
        "/a:b",
        "/a/zookeeper_limits",
    ] {
        assert_eq!(
            reason(&mut tree, "b/b", root, adopting()),
            "InvalidSpec",
            "{root}"
        );
    }
    for root in ["/apps", "/apps/a/b"] {
        assert_eq!(
            reason(&mut tree, "b/b", root, adopting()),
            "RootOverlaps",
            "{root}"
        );
    }
    for (tenant, root) in [("b/b", "/apps/ab"), ("c/c", "/zookeeper2")] {
        assert_eq!(reason(&mut tree, tenant, root, plain()), "ok");
    }
}

#[test]
fn existing_path_or_foreign_parent_needs_consent_and_keeps_its_data() {
    let mut tree = MemoryTree::default();
    tree.create("/hbase", b"data", open(), 0).unwrap();
    for root in ["/hbase", "/hbase/rs/x"] {
        assert_eq!(reason(&mut tree, "a/a", root, plain()), "PathExists");
    }
    assert_eq!(reason(&mut tree, "a/a", "/hbase", adopting()), "ok");
    assert_eq!(reason(&mut tree, "a/a", "/hbase", plain()), "ok");
    let (data, acl, _) = tree.znode("/hbase").unwrap();
    assert_eq!(
        (&data[..], grants_everyone(acl, perms::ALL)),
        (&b"data"[..], false)
    );
}

#[test]
fn released_root_returns_to_its_tenant_but_not_to_another_or_after_it_was_recreated() {
    let mut tree = MemoryTree::default();
    for _ in 0..2 {
        assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "ok");
        assert_eq!(
            send(&mut tree, "a/a", "/a", TenantAction::Release),
            TenantReply::Released
        );
        assert!(tree.znode("/a").is_some() && tree.znode("/zookeeper/quota/a").is_none());
        assert!(verifiers(&tree, "a/a").is_empty());
        assert_eq!(reason(&mut tree, "b/a", "/a", plain()), "PathExists");
    }
    tree.delete("/a").unwrap();
    tree.create("/a", b"", open(), 0).unwrap();
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "PathExists");
}

#[test]
fn quota_above_or_below_the_root_is_refused_and_one_at_the_root_is_replaced() {
    for (limited, expected) in [
        ("/a", "QuotaOverlaps"),
        ("/a/b/c", "QuotaOverlaps"),
        ("/a/b", "ok"),
    ] {
        let (mut tree, limits) = (
            MemoryTree::default(),
            format!("/zookeeper/quota{limited}/zookeeper_limits"),
        );
        for path in changes::ancestors(&limits).skip(2).chain([limits.as_str()]) {
            tree.create(path, b"", open(), 0).unwrap();
        }
        assert_eq!(reason(&mut tree, "a/a", "/a/b", plain()), expected);
        assert_eq!(tree.znode(&limits).unwrap().1 == open(), expected != "ok");
    }
}

#[test]
fn certificate_subject_of_another_tenant_is_refused_until_that_tenant_is_released() {
    let mut tree = MemoryTree::default();
    let certificate = || {
        provision(Provision {
            login: Some(Login::Certificate("CN=a".to_owned())),
            ..Provision::default()
        })
    };
    assert_eq!(reason(&mut tree, "a/a", "/a", certificate()), "ok");
    assert_eq!(
        reason(&mut tree, "b/b", "/b", certificate()),
        "IdentityTaken"
    );
    send(&mut tree, "a/a", "/a", TenantAction::Release);
    assert_eq!(reason(&mut tree, "b/b", "/b", certificate()), "ok");
}

#[test]
fn rotation_keeps_the_previous_password_until_it_is_revoked() {
    let mut tree = MemoryTree::default();
    for verifier in ["1", "2", "3", "4", "5"] {
        send(&mut tree, "a/a", "/a", provision(password(verifier, true)));
    }
    assert_eq!(verifiers(&tree, "a/a"), ["5", "4"]);
    send(&mut tree, "a/a", "/a", provision(password("5", false)));
    assert_eq!(verifiers(&tree, "a/a"), ["5"]);
}

#[test]
fn two_sites_share_a_tenant_without_rewriting_it_and_only_the_last_one_deletes_its_data() {
    let mut tree = MemoryTree::default();
    let both = |tree: &mut MemoryTree| {
        for site in ["west", "east"] {
            send(
                tree,
                &format!("a/a@{site}"),
                "/a",
                provision(password(site, false)),
            );
        }
    };
    both(&mut tree);
    let before = tree.clone();
    both(&mut tree);
    assert_eq!(tree, before);
    send(&mut tree, "a/a@east", "/a", TenantAction::Delete);
    assert_eq!(verifiers(&tree, "a/a"), ["west"]);
    assert!(tree.znode("/a").is_some());
    send(&mut tree, "a/a@west", "/a", TenantAction::Delete);
    assert!(tree.znode("/a").is_none());
}

#[test]
fn deletion_waits_for_ephemeral_nodes_and_spares_the_data_of_others() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/a", plain());
    for number in 0..300 {
        tree.create(&format!("/a/{number}{}", "x".repeat(9000)), b"", open(), 0)
            .unwrap();
    }
    tree.create("/a/lock", b"", open(), 7).unwrap();
    assert_eq!(
        reason(&mut tree, "a/a", "/a", TenantAction::Delete),
        "ClientsConnected"
    );
    tree.delete("/a/lock").unwrap();
    send(&mut tree, "b/a", "/a", TenantAction::Delete);
    assert_eq!(tree.subtree("/a").count(), 301);
    assert_eq!(
        send(&mut tree, "a/a", "/a", TenantAction::Delete),
        TenantReply::Released
    );
    assert!(tree.znode("/a").is_none());
    assert_eq!(tree.subtree("/zookeeper").count(), 5);
}

#[test]
fn delayed_request_changes_nothing_after_a_release_or_a_rotation() {
    for later in [TenantAction::Release, provision(password("two", false))] {
        let mut tree = MemoryTree::default();
        let delayed = request(&tree, "a/a", "/a", plain());
        send(&mut tree, "a/a", "/a", later);
        let before = tree.clone();
        assert_eq!(tree.serve(&delayed, usize::MAX), TenantReply::Repeat);
        assert_eq!(tree, before);
    }
}

#[test]
fn usage_counts_open_nodes_only_while_the_root_admits_others() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/a", provision(Provision::default()));
    tree.create("/a/open", b"123", open(), 0).unwrap();
    tree.create("/a/readable", b"45", vec![Acl::world(perms::READ)], 0)
        .unwrap();
    for (keeps_earlier_acl, open_nodes) in [(true, 2), (false, 0)] {
        let expected = TenantUsage {
            nodes: 3,
            bytes: 5,
            open_nodes,
            has_earlier_acl: keeps_earlier_acl,
            guards_subtrees: true,
            authenticates_peers: true,
            ..TenantUsage::default()
        };
        let wanted = provision(Provision {
            keeps_earlier_acl,
            ..password("one", true)
        });
        assert_eq!(
            send(&mut tree, "a/a", "/a", wanted),
            TenantReply::Provisioned(expected.into())
        );
    }
}

#[test]
fn protected_tree_lets_nobody_change_the_acl_of_its_top() {
    let mut tree = MemoryTree::default();
    let wanted = provision(Provision {
        protects_tree: true,
        ..password("one", true)
    });
    send(&mut tree, "a/a", "/a", wanted);
    let grants = |wanted| grants_everyone(tree.znode("/").unwrap().1, wanted);
    assert_eq!([perms::ADMIN, perms::CREATE].map(grants), [false, true]);
}

#[test]
fn session_key_keeps_its_secret_when_protection_is_turned_off_and_on() {
    let mut tree = MemoryTree::default();
    for (is_on, random, expected) in [
        (false, "a", None),
        (true, "b", Some("1b")),
        (false, "c", Some("0b")),
        (true, "d", Some("1b")),
    ] {
        for write in plan_session_protection(&tree, is_on, random.as_bytes()) {
            tree.execute(&write).unwrap();
        }
        let key = tree
            .znode(zk_wire::tenant::SESSION_KEY_PATH)
            .map(|(data, ..)| data);
        assert_eq!(key.as_deref(), expected.map(str::as_bytes));
    }
}

#[test]
fn root_that_somebody_else_has_replaced_is_neither_taken_nor_deleted_without_consent() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/a", plain());
    tree.delete("/a").unwrap();
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "ok");
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "ok");
    tree.delete("/a").unwrap();
    tree.create("/a", b"theirs", open(), 0).unwrap();
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "PathExists");
    for ending in [TenantAction::Delete, TenantAction::Release] {
        let mut tree = tree.clone();
        assert_eq!(send(&mut tree, "a/a", "/a", ending), TenantReply::Released);
        assert!(tree.znode("/a").is_some());
        assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "PathExists");
    }
    assert_eq!(reason(&mut tree, "a/a", "/a", adopting()), "ok");
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "ok");
}

#[test]
fn lock_that_was_admitted_before_the_fence_stops_a_deletion_before_any_data_is_lost() {
    for requests in 1..=quota::FENCES.len() {
        let mut tree = MemoryTree::default();
        send(&mut tree, "a/a", "/a", plain());
        tree.create("/a/data", b"", open(), 0).unwrap();
        for _ in 0..requests {
            tree.serve(
                &request(&tree, "a/a", "/a", TenantAction::Delete),
                usize::MAX,
            );
        }
        tree.create("/a/lock", b"", open(), 7).unwrap();
        assert_eq!(
            reason(&mut tree, "a/a", "/a", TenantAction::Delete),
            "ClientsConnected"
        );
        assert!(tree.znode("/a/data").is_some());
    }
}

#[test]
fn acl_for_all_ip_addresses_counts_as_open() {
    let is_open = |range| {
        grants_everyone(
            &[Acl {
                perms: perms::ALL,
                id: Id::new("ip", range),
            }],
            perms::WRITE,
        )
    };
    assert_eq!(
        ["0.0.0.0/0", "::/0", "10.0.0.0/8"].map(is_open),
        [true, true, false]
    );
}

fn only(scheme: &str, id: &str) -> Vec<Acl> {
    let (perms, id) = (perms::ALL, Id::new(scheme, id));
    vec![Acl { perms, id }]
}

#[test]
fn usage_names_a_node_that_excludes_the_tenant() {
    let own = || only("sasl", "zktenant.a.a");
    for (acl, is_denied) in [
        (own(), false),
        ([own(), only("ip", "10.0.0.0/8")].concat(), false),
        (only("digest", "legacy:hash"), true),
    ] {
        let mut tree = MemoryTree::default();
        send(&mut tree, "a/a", "/a", plain());
        tree.create("/a/data", b"", acl, 0).unwrap();
        let TenantReply::Provisioned(usage) = send(&mut tree, "a/a", "/a", plain()) else {
            panic!("refused");
        };
        assert_eq!(usage.denied_example.is_some(), is_denied);
    }
}

#[test]
fn takeover_is_refused_if_the_data_is_for_a_login_of_another_type() {
    for (acl, expected) in [
        (only("digest", "zktenant.a.a:hash"), "LoginTypeDiffers"),
        (only("sasl", "zktenant.a.a"), "ok"),
        (open(), "ok"),
    ] {
        let mut tree = MemoryTree::default();
        send(&mut tree, "a/a", "/a", plain());
        tree.create("/a/data", b"", acl, 0).unwrap();
        assert_eq!(reason(&mut tree, "b/b", "/a", adopting()), expected);
    }
}

fn user(tree: &MemoryTree, tenant: &str, root: &str) -> String {
    let (tenant, root) = (tenant.to_owned(), root.to_owned());
    registry(tree, Some(&RootClaim { tenant, root }))
        .user
        .unwrap()
}

#[test]
fn user_name_stays_with_its_root_and_the_former_tenant_can_neither_revoke_nor_reuse_it() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/a", plain());
    let successor = |may_adopt| {
        provision(Provision {
            may_adopt,
            user: Some("zktenant.a.a".to_owned()),
            ..password("two", true)
        })
    };
    assert_eq!(user(&tree, "b/b", "/a"), "zktenant.a.a");
    assert_eq!(
        reason(&mut tree, "b/b", "/a", successor(false)),
        "RootOverlaps"
    );
    assert_eq!(reason(&mut tree, "b/b", "/a", successor(true)), "ok");
    assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "RootOverlaps");
    send(&mut tree, "a/a", "/a", TenantAction::Delete);
    assert_eq!(verifiers(&tree, "a/a"), ["two"]);
    assert!(tree.znode("/a").is_some());
    assert_eq!(user(&tree, "a/a", "/new"), "zktenant.a.a_2");
    assert_eq!(reason(&mut tree, "a/a", "/new", plain()), "IdentityTaken");
}

#[test]
fn adopted_root_keeps_its_acl_until_the_login_is_exclusive_and_gets_it_back_on_request() {
    let with = |keeps_earlier_acl| {
        provision(Provision {
            may_adopt: true,
            keeps_earlier_acl,
            ..password("one", true)
        })
    };
    let (mut adopted, mut without_login) = (MemoryTree::default(), MemoryTree::default());
    adopted.create("/a", b"", open(), 0).unwrap();
    send(
        &mut without_login,
        "a/a",
        "/a",
        provision(Provision::default()),
    );
    let is_open = |tree: &MemoryTree| grants_everyone(tree.znode("/a").unwrap().1, perms::ALL);
    for mut tree in [adopted, without_login] {
        for keeps in [true, false, true] {
            let reply = send(&mut tree, "a/a", "/a", with(keeps));
            assert!(
                matches!(reply, TenantReply::Provisioned(usage) if usage.has_earlier_acl == keeps)
            );
            assert_eq!(is_open(&tree), keeps);
            send(&mut tree, "a/a", "/a", TenantAction::Release);
            assert_eq!(is_open(&tree), keeps);
        }
        send(&mut tree, "a/a", "/a", with(false));
        send(&mut tree, "b/b", "/a", with(true));
        assert!(!is_open(&tree), "a successor has reopened the root");
    }
}

#[test]
fn moving_tenant_is_refused_where_its_data_is_missing() {
    let moving = provision(Provision {
        needs_root: true,
        ..password("one", true)
    });
    assert_eq!(
        reason(&mut MemoryTree::default(), "a/a", "/a", moving),
        "DataNotFound"
    );
}

#[test]
fn usage_names_a_lock_of_an_unprotected_session() {
    let mut tree = MemoryTree::default();
    send(&mut tree, "a/a", "/a", plain());
    tree.create("/a/lock", b"", open(), 7).unwrap();
    let TenantReply::Provisioned(usage) = send(&mut tree, "a/a", "/a", plain()) else {
        panic!("refused");
    };
    assert!(!usage.protects_sessions);
    assert_eq!(usage.unprotected_ephemeral.unwrap(), "/a/lock");
}

#[test]
fn root_that_is_deleted_during_its_adoption_is_created_with_its_earlier_acl() {
    let wanted = provision(Provision {
        may_adopt: true,
        keeps_earlier_acl: true,
        ..password("one", true)
    });
    for is_released in [false, true] {
        let mut tree = MemoryTree::default();
        tree.create("/a", b"", open(), 0).unwrap();
        send(&mut tree, "a/a", "/a", wanted.clone());
        if is_released {
            send(&mut tree, "a/a", "/a", TenantAction::Release);
        }
        tree.delete("/a").unwrap();
        send(&mut tree, "a/a", "/a", wanted.clone());
        let is_open = grants_everyone(tree.znode("/a").unwrap().1, perms::ALL);
        assert_eq!(is_open, !is_released);
    }
}

#[test]
fn usage_counts_the_previous_passwords_of_all_sites() {
    let mut tree = MemoryTree::default();
    for (site, verifier, accepts_previous, expected) in [
        ("west", "one", true, 0),
        ("west", "two", true, 1),
        ("east", "three", false, 1),
        ("west", "two", false, 0),
    ] {
        let wanted = provision(password(verifier, accepts_previous));
        let TenantReply::Provisioned(usage) = send(&mut tree, &format!("a/a@{site}"), "/a", wanted)
        else {
            panic!("refused");
        };
        assert_eq!(usage.previous_passwords, expected, "{site} {verifier}");
    }
}

#[test]
fn replacing_the_root_does_not_keep_a_revoked_password_valid() {
    for owner in [0, 7] {
        let mut tree = MemoryTree::default();
        assert_eq!(reason(&mut tree, "a/a", "/a", plain()), "ok");
        tree.delete("/a").unwrap();
        tree.create("/a", b"theirs", open(), owner).unwrap();
        let reply = send(&mut tree, "a/a", "/a", provision(password("two", false)));
        assert!(matches!(reply, TenantReply::Refused(why) if why.reason == "PathExists"));
        assert_eq!(verifiers(&tree, "a/a"), ["two"]);
    }
}
