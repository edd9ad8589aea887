//! Tests login and access control in the web UI.

use std::process::Command;

use anyhow::{Result, ensure};
use quorate_lab::browser::Browser;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::quorate;

use super::{REMOTE, alone_with, check_asked_for_login, check_quiet, get, log_in, open};

#[test]
fn required_login_hides_all_data_from_unauthenticated_users() -> Result<()> {
    let lines = [
        REMOTE,
        "quorate.page.login=required",
        "quorate.ensembleId=secret-name",
    ];
    let (_ensemble, mut client, admin) = alone_with(&lines)?;
    client.create("/private", b"", PERSISTENT)?;
    for path in [
        "/v1/overview",
        "/v1/overview/stream",
        "/v1/znodes?path=/",
        "/commands/connections",
        "/commands/icfg",
        "/commands/watches",
    ] {
        // Missing or invalid credentials must be rejected, although the root znode's open ACL grants access to everyone.
        for (who, expected) in [
            (None, 401),
            (Some("digest me:invented"), 403),
            (Some("digest super:wrong"), 403),
            (Some("ip 127.0.0.1"), 401),
            (Some("nosuch super:pw"), 401),
        ] {
            let (status, answer) = get(admin, path, who)?;
            ensure!(status == expected, "{path} {who:?}: {answer}");
            let reported = ["secret-name", "private", "zxid", "standalone"];
            ensure!(
                !reported.iter().any(|word| answer.contains(word)),
                "{answer}"
            );
        }
    }
    ensure!(get(admin, "/v1/overview", Some("digest super:pw"))?.0 == 200);
    for path in ["/metrics", "/livez", "/v1/status", "/commands/ruok"] {
        ensure!(get(admin, path, None)?.0 == 200, "{path}");
    }

    let browser = Browser::start()?;
    open(&browser, admin)?;
    check_asked_for_login(&browser)?;
    let text = browser.run("return document.documentElement.outerHTML", Vec::new())?;
    ensure!(!text.to_string().contains("secret-name"), "{text}");
    ensure!(browser.text("#overview")?.is_empty() && browser.text("#sections")?.is_empty());
    check_quiet(&browser)?;

    log_in(&browser, "super", "wrong")?;
    browser.shows("#login-error", "Not authorized")?;
    ensure!(browser.text("#overview")?.is_empty());
    ensure!(
        !browser.problems()?.is_empty(),
        "a refusal is in the console"
    );

    log_in(&browser, "super", "pw")?;
    browser.shows("#title", "secret-name")?;
    browser.shows("#live", "Live")?;
    browser.shows("#children", "private")?;
    browser.click("#log-out")?;
    check_asked_for_login(&browser)?;
    let text = browser
        .run("return document.documentElement.outerHTML", Vec::new())?
        .to_string();
    ensure!(
        !text.contains("secret-name") && !text.contains("private"),
        "{text}"
    );
    check_quiet(&browser)?;

    log_in(&browser, "super", "pw")?;
    browser.shows("#title", "secret-name")?;
    browser.run("location.reload()", Vec::new())?;
    check_asked_for_login(&browser)?;
    Ok(())
}

#[test]
fn page_routes_send_security_headers_and_znode_reads_need_login() -> Result<()> {
    let (_ensemble, _client, admin) = alone_with(&[REMOTE])?;
    for path in [
        "/ui",
        "/ui/page.js",
        "/ui/page.css",
        "/v1/overview",
        "/v1/znodes?path=/",
    ] {
        let (_, answer) = get(admin, path, None)?;
        for header in [
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'",
            "frame-ancestors 'none'",
            "x-content-type-options: nosniff",
            "cache-control: no-store",
        ] {
            ensure!(answer.contains(header), "{path} without {header}: {answer}");
        }
        ensure!(!answer.to_lowercase().contains("set-cookie"), "{answer}");
    }
    // As on Apache, a client that is not a browser is redirected.
    ensure!(get(admin, "/", None)?.0 == 303);
    ensure!(get(admin, "/ui/../../etc/passwd", None)?.0 == 404);
    // Without a login, the overview is public like the admin commands, but the znodes are not.
    ensure!(get(admin, "/v1/overview", None)?.0 == 200);
    ensure!(get(admin, "/v1/znodes?path=/", None)?.0 == 401);
    ensure!(get(admin, "/v1/znodes?path=/", Some("ip x"))?.0 == 401);
    ensure!(get(admin, "/v1/znodes?path=/", Some("digest me:x"))?.0 == 403);
    let login = Some("digest super:pw");
    ensure!(get(admin, "/v1/znodes?path=/", login)?.0 == 200);
    ensure!(get(admin, "/v1/znodes?path=/none", login)?.0 == 404);
    ensure!(get(admin, "/v1/znodes?path=none", login)?.0 == 404);
    ensure!(get(admin, "/v1/znodes", login)?.0 == 400);
    Ok(())
}

#[test]
fn stranger_sees_the_status_and_the_link_with_the_token_opens_the_znodes() -> Result<()> {
    let (mut ensemble, mut client, admin) = alone_with(&[REMOTE])?;
    client.create("/private", b"", PERSISTENT)?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    browser.shows("#live", "Live")?;
    browser.shows("#login", "quorate page-link")?;
    ensure!(browser.text("#browser")?.is_empty());

    let mut command = Command::new(quorate::binary()?);
    command
        .arg("page-link")
        .arg(ensemble.server(1)?.data_directory());
    let link = command
        .args(["--admin", &format!("http://{admin}")])
        .output()?
        .stdout;
    browser.open(String::from_utf8(link)?.trim())?;
    browser.shows("#children", "private")?;
    ensure!(browser.run("return location.hash", Vec::new())? == "");
    check_quiet(&browser)
}

#[test]
fn browser_of_the_servers_user_needs_no_login() -> Result<()> {
    let (_ensemble, _client, admin) = alone_with(&[])?;
    let browser = Browser::start()?;
    open(&browser, admin)?;
    browser.shows("#children", "zookeeper")?;
    check_quiet(&browser)
}
