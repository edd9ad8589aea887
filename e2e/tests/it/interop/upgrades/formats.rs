//! Tests that this version and the previous release read each other's records of tenants.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::NO_AUTH;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, quorate, wait_for};
use quorate_testkit::{plain_http, released};
use serde_json::{Value, json};
use zk_wire::digest_md5::client_verifier;

use crate::interop::LIMIT;

const TENANT: &str = "shop/app";
const PASSWORD: &str = "secret";

/// Configures a standalone server that can have tenants with SASL logins.
fn standalone() -> Result<Ensemble> {
    let extra = [
        "quorate.operatorDigest=op:AAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        "quorate.admin.trustLoopback=true",
    ];
    let settings = Settings {
        extra: extra.map(str::to_owned).into(),
        ..Settings::default()
    };
    Ensemble::configured(&[Kind::Quorate], &settings)
}

/// Starts or restarts the server with `binary`, and returns its client address and its admin address.
fn start_with(ensemble: &mut Ensemble, binary: PathBuf) -> Result<(SocketAddr, SocketAddr)> {
    let server = ensemble.server(1)?;
    if server.is_started() {
        server.terminate()?;
    }
    server.binary = Some(binary);
    let addresses = (server.client_address(), server.admin_address());
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    Ok(addresses)
}

/// Returns the version of the tenant registry, and the tenant's user name for `root`, as JSON.
fn registry(admin: SocketAddr, root: &str) -> Result<Value> {
    let route = format!("GET /v1/tenants?tenant={TENANT}&root={root}");
    Ok(plain_http::send(admin, &route, LIMIT)?.ok()?.parse()?)
}

/// Repeats a tenant request until the server has completed it, as the operator does.
fn apply(admin: SocketAddr, root: &str, action: &Value) -> Result<()> {
    let attempt = || {
        let request = json!({
            "fromVersion": registry(admin, root)?.get("version"),
            "tenant": TENANT, "root": root, "site": "", "removedSites": [], "action": action,
        });
        let text = request.to_string();
        let body = ("application/json", text.as_str());
        let reply = plain_http::send_content(admin, "POST /v1/tenants", body, LIMIT)?;
        let reply: Value = reply.ok()?.parse()?;
        ensure!(
            reply == "released" || reply.get("provisioned").is_some(),
            "{reply}"
        );
        anyhow::Ok(())
    };
    wait_for("the tenant", LIMIT, attempt)
}

/// Provisions the tenant at `root` with a SASL login, and returns the user name that the server has chosen.
fn provision(admin: SocketAddr, root: &str) -> Result<String> {
    let registry = registry(admin, root)?;
    let user = registry.get("user").and_then(Value::as_str);
    let user = user.context("the registry names no user")?;
    let verifier = client_verifier(user, PASSWORD);
    let password = json!({ "scheme": "sasl", "verifier": verifier, "acceptsPrevious": true });
    let wanted = json!({
        "login": { "password": password },
        "user": user, "readers": [], "mayAdopt": false, "protectsTree": false,
    });
    apply(admin, root, &json!({ "provision": wanted }))?;
    Ok(user.to_owned())
}

/// A tenant's second root gets a numbered user name. Only the root's record has that name, so each version must read it there.
#[test]
fn tenant_keeps_its_recorded_user_name_through_upgrade_and_downgrade() -> Result<()> {
    let old = released::directory()?.join("quorate");
    let mut ensemble = standalone()?;
    let (address, admin) = start_with(&mut ensemble, old.clone())?;
    let default_user = provision(admin, "/first")?;
    apply(admin, "/first", &json!("release"))?;
    let user = provision(admin, "/second")?;
    assert_ne!(user, default_user);
    let mut client = Client::connect(address, LIMIT)?;
    client.log_in("sasl", &user, PASSWORD)?;
    client.create_private("/second/data")?;
    client.close()?;

    for binary in [quorate::binary()?, old] {
        let (address, admin) = start_with(&mut ensemble, binary)?;
        let mut client = Client::connect(address, LIMIT)?;
        let refusal = client.get("/second/data", false).err();
        assert_eq!(refusal.and_then(|failure| failure.code()), Some(NO_AUTH));
        client.log_in("sasl", &user, PASSWORD)?;
        client.set("/second/data", b"kept")?;
        client.close()?;
        assert_eq!(provision(admin, "/second")?, user);
    }
    Ok(())
}
