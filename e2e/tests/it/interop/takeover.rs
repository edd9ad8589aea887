//! Tests the tools for taking over from a running Apache server: `serve --check`, `export` and `import`.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use quorate_testkit::peers::{Ensemble, Kind, Settings, quorate};
use quorate_testkit::shell;

use super::write_some;

mod copy_speed;
mod verdicts;

#[test]
fn check_blocks_on_a_property_that_only_one_of_the_servers_has() -> Result<()> {
    let property = "zookeeper.DigestAuthenticationProvider.superDigest=super:hush";
    let settings = Settings {
        properties: vec![property.to_owned(), "zookeeper.log.dir=.".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(Kind::Apache, 1, &settings)?;
    let config = ensemble.server(1)?.config_path();
    let serve = |options: &[&str]| -> Result<(bool, String)> {
        let output = Command::new(quorate::binary()?)
            .arg("serve")
            .args(options)
            .arg(&config)
            .output()?;
        Ok((
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat())?,
        ))
    };
    let (passes, said) = serve(&["--check"])?;
    ensure!(
        !passes && said.contains("ZooKeeper runs with -Dzookeeper.Digest"),
        "{said}"
    );
    ensure!(
        !said.contains("hush") && !said.contains("log.dir"),
        "{said}"
    );
    fs::write(
        config.with_file_name("java.env"),
        format!("SERVER_JVMFLAGS=-D{property}"),
    )?;
    let (passes, said) = serve(&["--check"])?;
    ensure!(passes && said.contains("(from java.env)"), "{said}");
    fs::write(
        config.with_file_name("environment"),
        "JAVA_OPTS=-Dzookeeper.skipACL=yes",
    )?;
    let (passes, said) = serve(&["--check"])?;
    ensure!(
        !passes && said.contains("would get -Dzookeeper.skipACL=yes"),
        "{said}"
    );
    let (starts, said) = serve(&[])?;
    ensure!(
        !starts && said.contains("ZooKeeper is still running"),
        "{said}"
    );
    Ok(())
}

#[test]
fn export_from_apache_imported_into_either_server_gives_an_equal_export() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let cli = |ensemble: &Ensemble, words: &[&str]| {
        let mut command = Command::new(quorate::binary()?);
        command.args(["cli", "-server", &ensemble.connect_string()]);
        shell::run(command.args(words).current_dir(&directory))
    };
    let mut source = Ensemble::start(Kind::Apache, 1, &Settings::default())?;
    write_some(source.server(1)?.client_address(), "/app")?;
    cli(&source, &["setAcl", "/app", "world:anyone:r,ip:10.0.0.1:w"])?;
    cli(&source, &["create", "-p", "-s", "/queue/item-"])?;
    cli(&source, &["create", "-s", "-e", "/queue/item-"])?;
    cli(&source, &["export", "/", "tree.jsonl"])?;
    let exported = cli(&source, &["export", "/"])?;
    ensure!(exported.lines().count() > 150, "{exported}");
    for kind in [Kind::Quorate, Kind::Apache] {
        let target = Ensemble::start(kind, 1, &Settings::default())?;
        cli(&target, &["import", "/", "tree.jsonl"])?;
        ensure!(
            cli(&target, &["export", "/"])? == exported,
            "{} has another tree",
            kind.name()
        );
        let next = cli(&target, &["create", "-s", "/queue/item-"])?;
        ensure!(next == "Created /queue/item-0000000002\n", "{next}");
    }
    Ok(())
}
