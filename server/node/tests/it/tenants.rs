//! Tests tenants on a running server: their logins through a rotation, their quota, and the protection of the registry.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_admin::tenant::{
    Login, Provision, Registry, TENANTS_PATH, TenantAction, TenantReply, TenantRequest, user_name,
};
use quorate_testkit::peers::client::{NO_AUTH, QUOTA_EXCEEDED, flags};
use quorate_testkit::peers::{Client, Failure};
use quorate_testkit::plain_http;
use sha1::{Digest, Sha1};
use zk_wire::digest_md5::client_verifier;

use crate::process::{Server, quorate, standalone, wait_for};

const LIMIT: Duration = Duration::from_secs(20);

/// The operator's digest also enables the scheme `sasl`.
pub(crate) const SETTINGS: &str = "quorate.operatorDigest=op:AAAAAAAAAAAAAAAAAAAAAAAAAAA=\nquorate.admin.trustLoopback=true\n\
    DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

pub(crate) fn password_login(
    name: &str,
    scheme: &str,
    password: &str,
    accepts_previous: bool,
) -> Provision {
    let user = user_name(&format!("shop/{name}"));
    let verifier = match scheme {
        "sasl" => client_verifier(&user, password),
        _ => format!(
            "{user}:{}",
            STANDARD.encode(Sha1::digest(format!("{user}:{password}")))
        ),
    };
    let login = Login::Password {
        scheme: scheme.to_owned(),
        verifier,
        accepts_previous,
    };
    Provision {
        login: Some(login),
        ..Provision::default()
    }
}

/// Sends one request of the tenant `shop/NAME` with the root `/NAME`.
fn apply_once(server: &Server, name: &str, action: &TenantAction) -> TenantReply {
    let admin = server.admin.parse().unwrap();
    let page = plain_http::send(admin, &format!("GET {TENANTS_PATH}"), LIMIT)
        .unwrap()
        .ok()
        .unwrap();
    let request = TenantRequest {
        from_version: serde_json::from_str::<Registry>(&page).unwrap().version,
        tenant: format!("shop/{name}"),
        root: format!("/{name}"),
        site: String::new(),
        removed_sites: Vec::new(),
        action: action.clone(),
    };
    let body = (
        "application/json",
        &*serde_json::to_string(&request).unwrap(),
    );
    let reply =
        plain_http::send_content(admin, &format!("POST {TENANTS_PATH}"), body, LIMIT).unwrap();
    serde_json::from_str(&reply.ok().unwrap()).unwrap()
}

/// Sends a tenant request until the server no longer replies `Repeat`, as the operator does.
fn apply(server: &Server, name: &str, action: &TenantAction) -> TenantReply {
    wait_for("the tenant", || {
        Some(apply_once(server, name, action)).filter(|reply| *reply != TenantReply::Repeat)
    })
}

pub(crate) fn provision(server: &Server, name: &str, wanted: Provision) {
    let reply = apply(server, name, &TenantAction::Provision(wanted));
    assert!(matches!(reply, TenantReply::Provisioned(_)), "{reply:?}");
}

pub(crate) fn anonymous(server: &Server) -> Client {
    Client::connect(server.client.parse().unwrap(), LIMIT).unwrap()
}

pub(crate) fn super_user(server: &Server) -> Client {
    let mut client = anonymous(server);
    client.log_in("digest", "super", "pw").unwrap();
    client
}

pub(crate) fn log_in(
    server: &Server,
    name: &str,
    scheme: &str,
    password: &str,
) -> Result<Client, Failure> {
    let mut client = anonymous(server);
    client.log_in(scheme, &user_name(&format!("shop/{name}")), password)?;
    Ok(client)
}

pub(crate) fn code<T>(result: Result<T, Failure>) -> Option<i32> {
    result.err().and_then(|failure| failure.code())
}

#[test]
fn rotated_tenant_password_keeps_access_to_old_nodes_and_the_old_one_works_until_revoked() {
    let (server, _dir) = standalone(SETTINGS);
    for scheme in ["digest", "sasl"] {
        let (name, path) = (scheme, format!("/{scheme}/data"));
        let writes = |password| {
            log_in(&server, name, scheme, password)
                .is_ok_and(|mut client| client.set(&path, b"").is_ok())
        };
        provision(&server, name, password_login(name, scheme, "first", true));
        log_in(&server, name, scheme, "first")
            .unwrap()
            .create_private(&path)
            .unwrap();
        assert_eq!(code(anonymous(&server).get(&path, false)), Some(NO_AUTH));
        assert_eq!(
            ["first", "second", "*"].map(writes),
            [true, false, false],
            "{scheme}"
        );
        provision(&server, name, password_login(name, scheme, "second", true));
        assert_eq!(["first", "second"].map(writes), [true, true], "{scheme}");
        let mut connected = log_in(&server, name, scheme, "first").unwrap();
        provision(&server, name, password_login(name, scheme, "second", false));
        assert_eq!(["first", "second"].map(writes), [false, true], "{scheme}");
        // A connection that logged in before the revocation keeps its access. The manual and the `Isolated` condition state
        // this.
        connected.set(&path, b"").unwrap();
        assert_eq!(
            apply(&server, name, &TenantAction::Release),
            TenantReply::Released
        );
        assert!(!writes("second"), "{scheme}");
        provision(&server, name, password_login(name, scheme, "third", true));
        assert!(writes("third"), "{scheme}");
    }
}

#[test]
fn tenant_quota_is_enforced_by_default_and_neither_the_tenant_nor_others_can_lift_it() {
    let (server, _dir) = standalone(SETTINGS);
    let limited = Provision {
        nodes_max: Some(2),
        bytes_max: Some(10),
        ..password_login("a", "digest", "secret", true)
    };
    provision(&server, "a", limited);
    let mut client = log_in(&server, "a", "digest", "secret").unwrap();
    client.create_private("/a/first").unwrap();
    assert_eq!(
        code(client.create_private("/a/second")),
        Some(QUOTA_EXCEEDED)
    );
    assert_eq!(code(client.set("/a/first", &[0; 11])), Some(QUOTA_EXCEEDED));
    for path in [
        "/zookeeper/quota/a/zookeeper_limits",
        "/zookeeper/quota/a/zookeeper_stats",
        "/zookeeper/tenants/roots/:a",
    ] {
        assert_eq!(code(client.set(path, b"")), Some(NO_AUTH), "{path}");
        assert_eq!(code(client.delete(path)), Some(NO_AUTH), "{path}");
    }
    assert_eq!(
        code(client.get("/zookeeper/tenants/logins/zktenant.shop.a", false)),
        Some(NO_AUTH)
    );
    client
        .create("/elsewhere", &[0; 100], flags::PERSISTENT)
        .unwrap();
}

#[test]
fn reader_tenant_can_read_but_not_change_the_root_of_another() {
    let (server, _dir) = standalone(SETTINGS);
    let readers = vec![("tenant".to_owned(), "shop/b".to_owned())];
    provision(
        &server,
        "a",
        Provision {
            readers,
            ..password_login("a", "sasl", "secret", true)
        },
    );
    provision(&server, "b", password_login("b", "digest", "other", true));
    let mut reader = log_in(&server, "b", "digest", "other").unwrap();
    reader.get("/a", false).unwrap();
    assert_eq!(code(reader.set("/a", b"")), Some(NO_AUTH));
    assert_eq!(
        code(
            log_in(&server, "a", "sasl", "secret")
                .unwrap()
                .get("/b", false)
        ),
        Some(NO_AUTH)
    );
}

#[test]
fn ordinary_client_cannot_create_the_registry_of_tenants() {
    let (server, _dir) = standalone(SETTINGS);
    assert_eq!(
        code(anonymous(&server).create("/zookeeper/tenants", b"", flags::PERSISTENT)),
        Some(NO_AUTH)
    );
}

#[test]
fn tenant_data_is_deleted_only_after_its_last_ephemeral_node_is_gone() {
    let (server, _dir) = standalone(SETTINGS);
    provision(&server, "a", Provision::default());
    let mut holder = anonymous(&server);
    holder.create("/a/lock", b"", flags::EPHEMERAL).unwrap();
    let reply = apply(&server, "a", &TenantAction::Delete);
    assert!(
        matches!(&reply, TenantReply::Refused(refusal) if refusal.reason == "ClientsConnected"),
        "{reply:?}"
    );
    holder.close().unwrap();
    assert_eq!(
        apply(&server, "a", &TenantAction::Delete),
        TenantReply::Released
    );
    assert_eq!(anonymous(&server).children("/").unwrap(), ["zookeeper"]);
}

#[test]
fn no_lock_can_be_taken_once_a_deletion_has_begun_and_a_new_tenant_lifts_that_fence() {
    let (server, _dir) = standalone(SETTINGS);
    provision(&server, "a", Provision::default());
    let mut client = anonymous(&server);
    for _ in 0..3 {
        assert_eq!(
            apply_once(&server, "a", &TenantAction::Delete),
            TenantReply::Repeat
        );
        let path = if client.get("/a", false).is_ok() {
            "/a/lock"
        } else {
            "/a"
        };
        assert_eq!(
            code(client.create(path, b"", flags::EPHEMERAL)),
            Some(QUOTA_EXCEEDED)
        );
    }
    assert!(client.get("/a", false).is_err());
    provision(&server, "a", Provision::default());
    client.create("/a/lock", b"", flags::EPHEMERAL).unwrap();
}

#[test]
fn root_that_is_restored_from_the_backup_is_its_tenants_again() {
    let (server, dir) = standalone(SETTINGS);
    let url = format!("file://{}/backup", dir.path().display());
    let run = |arguments: &[&str]| {
        let mut command = quorate();
        command.args(arguments).args(["--admin", &server.admin]);
        let output = command
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    };
    for (name, recreated_by) in [("a", "nobody"), ("b", "operator"), ("c", "client")] {
        let (root, data) = (format!("/{name}"), format!("/{name}/data"));
        let wanted = password_login(name, "digest", "secret", true);
        provision(&server, name, wanted.clone());
        let mut client = log_in(&server, name, "digest", "secret").unwrap();
        client.create_private(&data).unwrap();
        let zxid = format!("--zxid={:#x}", client.last_zxid());
        client.delete(&data).unwrap();
        assert_eq!(code(client.delete(&root)), Some(NO_AUTH));
        super_user(&server).delete(&root).unwrap();
        if recreated_by == "operator" {
            provision(&server, name, wanted.clone());
        } else if recreated_by == "client" {
            client.create_private(&root).unwrap();
            let reply = apply(&server, name, &TenantAction::Provision(wanted.clone()));
            assert!(
                matches!(reply, TenantReply::Refused(refusal) if refusal.reason == "PathExists")
            );
        }
        run(&["backup", "run", &url, "--once"]);
        run(&["restore", &url, "--path", &root, &zxid, "--yes"]);
        provision(&server, name, wanted);
        let mut client = log_in(&server, name, "digest", "secret").unwrap();
        client.set(&data, b"").unwrap();
    }
}

#[test]
fn tenants_data_is_restored_into_another_ensemble_only_once_that_has_the_tenant() {
    let [(source, source_dir), (target, target_dir)] = [(); 2].map(|()| standalone(SETTINGS));
    let wanted = password_login("app", "digest", "secret", true);
    provision(&source, "app", wanted.clone());
    let mut client = log_in(&source, "app", "digest", "secret").unwrap();
    client.create("/app/data", b"", 0).unwrap();
    let url = format!("file://{}/backup", source_dir.path().display());
    let run = |server: &Server, dir: &tempfile::TempDir, arguments: &[&str]| {
        let mut command = quorate();
        command
            .args(arguments)
            .args(["--admin", &server.admin, "--data-dir"]);
        let output = command.arg(dir.path().join("data")).output().unwrap();
        (
            output.status.success(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    assert!(run(&source, &source_dir, &["backup", "run", &url, "--once"]).0);
    let restore = |path| {
        run(
            &target,
            &target_dir,
            &["restore", &url, "--path", path, "--yes"],
        )
    };
    for path in ["/", "/app"] {
        let (is_done, errors) = restore(path);
        assert!(
            !is_done && errors.contains("create its ZkTenant first"),
            "{errors}"
        );
    }
    provision(&target, "app", wanted.clone());
    let (is_done, errors) = restore("/app");
    assert!(is_done, "{errors}");
    provision(&target, "app", wanted);
    assert_eq!(
        code(anonymous(&target).get("/app/data", false)),
        Some(NO_AUTH)
    );
    let mut client = log_in(&target, "app", "digest", "secret").unwrap();
    client.set("/app/data", b"").unwrap();
}
