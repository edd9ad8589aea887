//! Tests the web UI's znode browser: ACLs are enforced, names and data are rendered only as text, and it is usable with
//! a keyboard alone.

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_lab::browser::Browser;
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::flags::PERSISTENT;
use serde_json::json;
use zk_wire::client::Request;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::data::perms;
use zk_wire::{Acl, Id};

use super::{
    ANY_LOGIN, REMOTE, alone_with, check_asked_for_login, check_quiet, check_width, log_in, open,
};

const HOSTILE_NAME: &str = "<img src=x onerror=document.title='hacked'>";
const HOSTILE_DATA: &str = "<script>document.title='hacked'</script>";

/// The digest ACL id of `super:pw`.
const ONE: &str = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

fn create_for(client: &mut Client, path: &str, data: &[u8], id: Id) -> Result<()> {
    let create = CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::copy_from_slice(data)),
        acl: Some(vec![Acl {
            perms: perms::ALL,
            id,
        }]),
        flags: PERSISTENT,
        ttl_ms: NO_TTL,
    };
    let op = CreateOp::Create;
    client.call(&Request::Create { create, op })?;
    Ok(())
}

fn show(browser: &Browser, path: &str) -> Result<()> {
    browser.fill("#path", path)?;
    browser.click("#go button")
}

/// Creates znodes that are hard to display: with HTML, binary data, many children, or restrictive ACLs.
fn fill(client: &mut Client) -> Result<()> {
    let hostile = format!("/{HOSTILE_NAME}");
    client.create(&hostile, HOSTILE_DATA.as_bytes(), PERSISTENT)?;
    client.create("/bytes", &[0, 1, 0xfe], PERSISTENT)?;
    client.create("/many", b"", PERSISTENT)?;
    for n in 0..230 {
        client.create(&format!("/many/n-{n:03}"), b"", PERSISTENT)?;
    }
    create_for(client, "/mine", b"only for one", Id::new("digest", ONE))?;
    let elsewhere = Id::new("ip", "10.1.2.3");
    create_for(client, "/elsewhere", b"for an address", elsewhere)
}

#[test]
fn znode_browser_enforces_acls() -> Result<()> {
    let (_ensemble, mut client, admin) = alone_with(&[REMOTE, ANY_LOGIN])?;
    fill(&mut client)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    check_asked_for_login(&browser)?;
    ensure!(
        browser.text("#browser")?.is_empty(),
        "nothing without a login"
    );
    log_in(&browser, "somebody", "x")?;
    browser.shows("#children", "mine")?;
    check_quiet(&browser)?;
    for path in ["/mine", "/elsewhere"] {
        show(&browser, path)?;
        let why = format!("{path}: the ACL of this znode does not allow you to read it");
        browser.shows("#znode-error", &why)?;
        let text = browser.text("body")?;
        ensure!(!text.contains("only for one") && !text.contains("for an address"));
    }
    show(&browser, "/none")?;
    browser.shows("#znode-error", "/none: this znode does not exist")?;
    ensure!(
        !browser.problems()?.is_empty(),
        "refusals are in the console"
    );
    browser.click("#log-out")?;
    browser.shows("#login", "Log in as a super user")?;
    log_in(&browser, "super", "pw")?;
    browser.shows("#children", "mine")?;
    show(&browser, "/mine")?;
    browser.shows("#znode-data", "only for one")?;
    check_quiet(&browser)
}

#[test]
fn znode_browser_renders_hostile_names_and_data_as_plain_text() -> Result<()> {
    let (_ensemble, mut client, admin) = alone_with(&[])?;
    fill(&mut client)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    browser.shows("#live", "Live")?;
    browser.shows("#children", HOSTILE_NAME)?;
    show(&browser, &format!("/{HOSTILE_NAME}"))?;
    browser.shows("#znode-data", HOSTILE_DATA)?;
    ensure!(browser.text("#crumbs")?.contains(HOSTILE_NAME));
    let script = "return [document.title, document.images.length, document.scripts.length]";
    let made = browser.run(script, Vec::new())?;
    ensure!(made == json!(["Quorate · standalone", 1, 1]), "{made}");
    browser.resize(360, 740, true)?;
    check_width(&browser)?;
    browser.resize(1280, 900, false)?;

    show(&browser, "/bytes")?;
    browser.shows("#znode-data", "00 01 fe")?;
    show(&browser, "/many")?;
    browser.shows("#children-title", "230")?;
    let count = "return document.querySelectorAll('#children li').length";
    ensure!(browser.run(count, Vec::new())? == 200);
    browser.click("#children > button")?;
    browser.shows("#children", "n-229")?;
    ensure!(browser.run(count, Vec::new())? == 230);
    check_quiet(&browser)
}

#[test]
fn only_an_administrator_sees_the_largest_subtrees() -> Result<()> {
    let (_ensemble, mut client, admin) = alone_with(&[REMOTE, ANY_LOGIN])?;
    let path = "/<img src=x onerror=alert(1)>";
    client.create(path, &[0; 10_240], PERSISTENT)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    browser.shows("#capacity-facts", "KiB of ")?;
    check_asked_for_login(&browser)?;
    log_in(&browser, "super", "pw")?;
    browser.shows("#children", "zookeeper")?;
    browser.click("#measure")?;
    browser.shows("#subtrees tbody tr:nth-child(2)", path)?;
    browser.shows("#subtrees tbody tr:nth-child(2)", "10.0 KiB")?;
    check_width(&browser)?;
    check_quiet(&browser)?;

    browser.click("#log-out")?;
    log_in(&browser, "somebody", "x")?;
    browser.shows("#children", "zookeeper")?;
    ensure!(browser.text("#subtrees")?.is_empty());
    browser.click("#measure")?;
    browser.shows("#znode-error", "Not authorized")?;
    Ok(())
}

#[test]
fn login_and_znode_browser_work_with_keyboard_only() -> Result<()> {
    let (_ensemble, mut client, admin) = alone_with(&[REMOTE])?;
    client.create("/a", b"found without a mouse", PERSISTENT)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    browser.shows("#live", "Live")?;
    let enter = "\u{e007}";
    browser.tab_to("a.skip", 1)?;
    browser.tab_to("nav a[href='#znodes']", 8)?;
    browser.keys(enter)?;
    browser.tab_to("#user", 3)?;
    browser.keys("super")?;
    browser.tab_to("#password", 1)?;
    browser.keys("pw")?;
    browser.keys(enter)?;
    browser.shows("#children", "zookeeper")?;
    browser.tab_to("#children li:first-child button", 6)?;
    browser.keys(enter)?;
    browser.shows("#znode-data", "found without a mouse")?;
    browser.tab_to("#znode-data pre", 2)?;
    check_quiet(&browser)
}
