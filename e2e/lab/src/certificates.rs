//! Certificate compatibility matrix: tests which keys, signatures, encodings, host names and trust anchors Quorate and
//! Apache ZooKeeper accept.
//!
//! Each case is used as the client certificate against a standalone server, and as the identity of both servers of an
//! ensemble. Quorate must log the real cause of a rejection, and docs/reference/certificates.md must list each
//! difference from Apache.

mod cases;
mod files;
pub(crate) mod pki;

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use quorate_testkit::docs::root;
use quorate_testkit::peers::{Ensemble, Kind, Server, Settings, four_letter, ports, wait_for};
use quorate_testkit::progress::Progress;

use cases::{CASES, Case, HOST};
use files::{Files, PASSWORD};

const LIMIT: Duration = Duration::from_secs(40);

/// Log fragments that show that Quorate or Apache could not load its keys, or failed a TLS handshake with a peer.
const FAILURES: [&str; 5] = [
    "TLS: ",
    "SSLHandshakeException",
    "SSLContextException",
    "CertificateException",
    "SSLException",
];

/// Apache logs this message if a peer presents no certificate. A peer that is still starting can also cause it once, so only
/// repeated occurrences count as a rejection.
const SILENT_FAILURE: &str = "Exception reading or writing challenge";
const SILENT_FAILURES_MIN: usize = 4;

/// Command-line options of the certificate matrix.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Run only the cases whose names contain one of these strings. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<String>,
    /// Check only Quorate's expected results, without Apache's servers.
    #[arg(long)]
    pub alone: bool,
}

/// Whether the certificate was accepted, and the server logs.
type Outcome = (bool, String);

/// Runs the selected cases of the certificate matrix.
///
/// # Errors
/// When a result is unexpected, or a difference is undocumented.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let manual = fs::read_to_string(root().join("docs/reference/certificates.md"))?;
    let is_chosen = |case: &&Case| {
        plan.only.is_empty() || plan.only.iter().any(|part| case.name.contains(part))
    };
    let (mut count, mut wrong) = (0, Vec::new());
    for case in CASES.iter().filter(is_chosen) {
        count += 1;
        if let Err(why) = check_case(progress, case, &manual, plan.alone) {
            wrong.push(format!("{}: {why:#}", case.name));
        }
    }
    ensure!(count > 0, "no case has such a name");
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    println!("{count} cases, no undocumented difference");
    Ok(())
}

fn check_case(progress: &Progress, case: &Case, manual: &str, alone: bool) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let files = Files::make(directory.path(), case)?;
    let both = |kind| anyhow::Ok([as_client(kind, case, &files)?, as_peer(kind, case, &files)?]);
    let ours = both(Kind::Quorate)?;
    let theirs = if alone {
        None
    } else {
        Some(both(Kind::Apache)?.map(|(accepted, _)| accepted))
    };
    let accepted = ours.each_ref().map(|(accepted, _)| *accepted);
    progress.say(format!(
        "{:<32} as [client, peer]: Quorate {accepted:?}, Apache {theirs:?}",
        case.name
    ));
    for ((accepted, log), cause) in ours.iter().zip(case.refused) {
        ensure!(
            *accepted == cause.is_none(),
            "accepted is {accepted}: {log}"
        );
        ensure!(
            cause.is_none_or(|cause| log.contains(cause)),
            "the log lacks {cause:?}: {log}"
        );
    }
    ensure!(
        case.documented.is_none_or(|words| manual.contains(words)),
        "docs/reference/certificates.md lacks {:?}",
        case.documented
    );
    let is_as_documented =
        theirs.is_none_or(|theirs| (theirs != accepted) == case.documented.is_some());
    ensure!(
        is_as_documented,
        "Apache's results are {theirs:?}, and the documented difference is {:?}",
        case.documented
    );
    Ok(())
}

fn settings(case: &Case, files: &Files, family: &str, own: &std::path::Path) -> Settings {
    let mut extra = vec![
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
        format!("{family}.keyStore.location={}", own.display()),
        format!(
            "{family}.trustStore.location={}",
            files.trust_store.display()
        ),
    ];
    extra.extend(
        (files.has_password && own == files.key_store)
            .then(|| format!("{family}.keyStore.password={PASSWORD}")),
    );
    extra.extend(
        files
            .revocations
            .iter()
            .map(|path| format!("{family}.crl.location={}", path.display())),
    );
    extra.extend(case.settings.iter().map(|line| (*line).to_owned()));
    let properties = vec![format!("jdk.net.hosts.file={}", files.hosts.display())];
    Settings {
        extra,
        properties,
        in_memory: true,
        ..Settings::default()
    }
}

fn log_of(server: &Server) -> Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(server.log_path())?).into_owned())
}

fn as_client(kind: Kind, case: &Case, files: &Files) -> Result<Outcome> {
    let port = ports::free()?;
    let mut settings = settings(case, files, "ssl", &files.usual_key_store);
    settings.extra.extend([
        format!("secureClientPort={port}"),
        "secureClientPortAddress=127.0.0.1".to_owned(),
    ]);
    let mut ensemble = Ensemble::start(kind, 1, &settings)?;
    let address = format!("127.0.0.1:{port}");
    wait_for("the TLS port", LIMIT, || {
        Ok(std::net::TcpStream::connect(&address)?)
    })?;
    let mut client = Command::new("timeout")
        .args([
            "20",
            "openssl",
            "s_client",
            "-quiet",
            "-cipher",
            "DEFAULT@SECLEVEL=0",
            "-connect",
            &address,
        ])
        .args(files.client_arguments.iter())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    client.stdin.take().context("no pipe")?.write_all(b"ruok")?;
    let accepted = client.wait_with_output()?.stdout.starts_with(b"imok");
    let server = ensemble.server(1)?;
    if let (Kind::Quorate, false, [Some(cause), _]) = (kind, accepted, case.refused) {
        wait_for("the cause in the log", Duration::from_secs(5), || {
            let log = log_of(server)?;
            ensure!(log.contains(cause), "{log}");
            Ok(())
        })?;
    }
    Ok((accepted, log_of(server)?))
}

fn as_peer(kind: Kind, case: &Case, files: &Files) -> Result<Outcome> {
    let mut settings = settings(case, files, "ssl.quorum", &files.key_store);
    settings.extra.push("sslQuorum=true".to_owned());
    let mut ensemble = Ensemble::configured(&[kind; 2], &settings)?;
    let host = if case.dials_by_name {
        HOST
    } else {
        "127.0.0.1"
    };
    let lines = ensemble
        .servers
        .iter()
        .map(|server| server.member_line().replace("127.0.0.1", host));
    let lines: Vec<String> = lines.collect();
    ensemble
        .servers
        .iter()
        .try_for_each(|server| server.configure(&settings, &lines))?;
    ensemble.start_all()?;
    let cause = case.refused[1].filter(|_| kind == Kind::Quorate);
    wait_for("a quorum or a refusal", LIMIT, || {
        let logs = ensemble
            .servers
            .iter()
            .map(log_of)
            .collect::<Result<String>>()?;
        let has_ended = ensemble.servers.iter_mut().any(|server| {
            server
                .process()
                .and_then(|p| p.ended())
                .is_ok_and(|end| end.is_some())
        });
        if ensemble
            .servers
            .iter()
            .all(|server| four_letter::mode(server.client_address()).is_ok())
        {
            Ok((true, logs))
        } else if cause.map_or(
            has_ended
                || logs.matches(SILENT_FAILURE).count() >= SILENT_FAILURES_MIN
                || FAILURES.iter().any(|failure| logs.contains(failure)),
            |cause| logs.contains(cause),
        ) {
            Ok((false, logs))
        } else {
            bail!(
                "{}",
                logs.lines().rev().take(4).collect::<Vec<_>>().join(" | ")
            )
        }
    })
}
