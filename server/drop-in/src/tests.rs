//! Table-driven tests of the translation of the documented environment variables of the official, Bitnami and Confluent
//! images into settings.

use std::collections::BTreeMap;

use quorate_settings::{BindAddress, Mode};
use zk_core::Secret;

use super::Flavor::{Bitnami, Confluent, Official};
use super::*;

/// Translates `NAME=VALUE` pairs that are separated by `|`.
fn translate(flavor: Flavor, pairs: &str) -> Result<(Setup, Vec<String>), String> {
    let pairs = pairs.split('|').filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.trim().to_owned(), value.to_owned()));
    let translated = flavor.translate(Variables::new(pairs));
    translated.map_err(|error| error.to_string())
}

/// Checks a table whose rows have environment variables, `=>`, and the config lines that they add to those of `base`.
#[track_caller]
fn check_table(flavor: Flavor, base: &str, table: &str) {
    let before = translate(flavor, base).unwrap().0.lines;
    for row in table.trim().lines() {
        let (variables, expected) = row.split_once("=>").unwrap();
        let (setup, unused) = translate(flavor, &format!("{base}|{variables}")).unwrap();
        let mut added = setup.lines;
        added.retain(|line| !before.contains(line));
        assert_eq!(added.join("|"), expected.trim(), "{row}");
        assert_eq!(unused, Vec::<String>::new(), "{row}");
    }
}

/// Writes the translated config files below `root`, and loads them as a server would.
fn load(flavor: Flavor, pairs: &str, root: &Path) -> Settings {
    let (mut setup, _) = translate(flavor, pairs).unwrap();
    let moved = format!("={}/", root.display());
    let texts = setup.extra_files.iter_mut().map(|(_, text)| text);
    for text in setup.lines.iter_mut().chain(texts) {
        *text = text.replace("=/", &moved);
    }
    setup.write(root).unwrap();
    let config = root.join(setup.config.strip_prefix("/").unwrap());
    Settings::load(&config, None, &JvmFlags::load(&config).unwrap()).unwrap()
}

#[test]
fn official_image_variables_translate_to_config() {
    check_table(Official, "", include_str!("tests/official.txt"));
    let (setup, _) = translate(Official, "ZOO_MY_ID=3|ZOO_CONF_DIR=/c|ZOO_DATA_DIR=/d").unwrap();
    assert_eq!(setup.server_id.as_deref(), Some("3"));
    assert_eq!(
        (setup.config, setup.data_dir),
        ("/c/zoo.cfg".into(), "/d".into())
    );
}

#[test]
fn bitnami_image_variables_translate_to_config() {
    check_table(Bitnami, "", include_str!("tests/bitnami.txt"));
}

#[test]
fn confluent_image_variables_translate_to_config() {
    let base = "ZOOKEEPER_CLIENT_PORT=2181|ZOOKEEPER_SERVER_ID=1";
    check_table(Confluent, base, include_str!("tests/confluent.txt"));
}

#[test]
fn default_variables_of_each_image_produce_standalone_config_on_port_2181() {
    for (flavor, pairs, log_dir) in [
        (Official, "", "datalog"),
        (Bitnami, "", "bitnami/zookeeper/data"),
        (
            Confluent,
            "ZOOKEEPER_CLIENT_PORT=2181",
            "var/lib/zookeeper/log",
        ),
    ] {
        let root = tempfile::tempdir().unwrap();
        let settings = load(flavor, pairs, root.path());
        assert!(matches!(settings.mode, Mode::Standalone), "{flavor:?}");
        assert_eq!(settings.client, Some(BindAddress::All(2181)), "{flavor:?}");
        assert_eq!(settings.data_log_dir, root.path().join(log_dir));
        let mut warnings = settings.warnings;
        warnings.retain(|warning| !warning.contains("only one server line"));
        assert_eq!(warnings, Vec::<String>::new(), "{flavor:?}");
    }
}

#[test]
fn bitnami_sasl_passwords_with_special_characters_reach_server_settings_unchanged() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("passwords");
    std::fs::write(&file, "a\"b\\c,$(two)${x}\r\n").unwrap();
    let pairs = format!(
        "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=ann,bob|ZOO_SERVER_PASSWORDS_FILE={}|ZOO_CLIENT_USER=ann|\
         ZOO_CLIENT_PASSWORD=x|ZOO_SERVERS=a:2888:3888,b:2888:3888|ZOO_ENABLE_QUORUM_AUTH=yes|\
         ZOO_QUORUM_LEARNER_USER=q|ZOO_QUORUM_LEARNER_PASSWORD=p|ZOO_QUORUM_SERVER_USERS=q|ZOO_QUORUM_SERVER_PASSWORDS=p",
        file.display()
    );
    let settings = load(Bitnami, &pairs, root.path());
    let users = [("ann", "a\"b\\c"), ("bob", "$(two)${x}")];
    let users = users.map(|(user, password)| (user.to_owned(), Secret(password.to_owned())));
    let found = settings.runtime.credentials.sasl_users;
    assert_eq!(found, Some(BTreeMap::from(users)));
    let peers = settings.runtime.peer_auth.unwrap();
    assert!(peers.required && peers.outbound.is_some());
    let acl = std::fs::read_to_string(settings.data_dir.join("quorate.root-acl"));
    assert_eq!(acl.unwrap(), "sasl:ann:crdwa,sasl:bob:crdwa");
}

#[test]
fn existing_myid_and_zoo_cfg_are_not_overwritten_but_confluent_properties_are_regenerated() {
    let root = tempfile::tempdir().unwrap();
    let write = |flavor, pairs: &str| translate(flavor, pairs).unwrap().0.write(root.path());
    let read = |file: &str| std::fs::read_to_string(root.path().join(file)).unwrap();
    write(Official, "ZOO_MY_ID=2").unwrap();
    write(Official, "ZOO_MY_ID=3|ZOO_TICK_TIME=7").unwrap();
    assert_eq!(read("data/myid"), "2\n");
    assert!(read("conf/zoo.cfg").contains("tickTime=2000\n"));
    let member = "ZOOKEEPER_CLIENT_PORT=1|ZOOKEEPER_SERVERS=a:1:2;b:1:2|ZOOKEEPER_SERVER_ID";
    write(Confluent, &format!("{member}=1")).unwrap();
    write(Confluent, &format!("{member}=1|ZOOKEEPER_TICK_TIME=7")).unwrap();
    assert!(read("etc/kafka/zookeeper.properties").contains("tickTime=7\n"));
    let refused = write(Confluent, &format!("{member}=2")).unwrap_err();
    assert!(refused.to_string().contains("belongs to another server"));
}

#[test]
fn unsupported_variables_get_a_warning() {
    let links = "ZOOKEEPER_PORT=tcp://10.0.0.1:2181|ZOOKEEPER_SERVICE_PORT_TCP_CLIENT_TLS=3181";
    let confluent = format!("ZOOKEEPER_CLIENT_PORT=1|ZOOKEEPER_SASL_ENABLED=false|{links}");
    for (flavor, pairs, expected) in [
        (Official, "ZOO_LOG4J_PROP=INFO|PATH=/", "ZOO_LOG4J_PROP"),
        (Bitnami, "ZOO_HEAP_SIZE=1024|ZOO_TLS_X=", "ZOO_HEAP_SIZE"),
        (Official, "ZOO_ENABLE_AUTH=yes", "ZOO_ENABLE_AUTH"),
        (
            Confluent,
            "ZOOKEEPER_CLIENT_PORT=1|ZOOKEEPER_JAAS_LOGIN_RENEW=1",
            "ZOOKEEPER_JAAS_LOGIN_RENEW",
        ),
        (Confluent, &confluent, "ZOOKEEPER_SASL_ENABLED"),
    ] {
        assert_eq!(translate(flavor, pairs).unwrap().1, [expected]);
    }
}

#[test]
fn bad_variables_stop_the_start_without_showing_their_values() {
    for (flavor, pairs, expected) in [
        (
            Official,
            "ZOO_TICK_TIME=1\nskipACL=hush",
            "has a line break",
        ),
        (
            Bitnami,
            "ZOO_TLS_CLIENT_CIPHERS=hush",
            "suggests a protection",
        ),
        (Bitnami, "ZOO_ENABLE_AUTH=hush", "write yes or no"),
        (
            Bitnami,
            "ZOO_SERVER_USERS=a,b|ZOO_SERVER_PASSWORDS=hush",
            "one password",
        ),
        (
            Bitnami,
            "ZOO_SERVER_USERS=a}|ZOO_SERVER_PASSWORDS=hush",
            "write names with",
        ),
        (
            Bitnami,
            "ZOO_SERVER_PASSWORDS_FILE=/missing",
            "cannot read /missing",
        ),
        (Bitnami, "ZOO_ENABLE_QUORUM_AUTH=yes", "their passwords too"),
        (
            Bitnami,
            "JVMFLAGS_FILE=/flags",
            "put the flags into JVMFLAGS",
        ),
        (Confluent, "", "set it, or ZOOKEEPER_SECURE_CLIENT_PORT"),
        (
            Confluent,
            "ZOOKEEPER_SERVERS=a:1:2",
            "ZOOKEEPER_SERVER_ID: set it",
        ),
    ] {
        let error = translate(flavor, pairs).err().unwrap();
        assert!(
            error.contains(expected) && !error.contains("hush"),
            "{error}"
        );
    }
}

/// The server's own tests start from these files.
#[test]
fn default_configs_match_their_recorded_text() {
    let port = "ZOOKEEPER_CLIENT_PORT=2181";
    for (flavor, pairs, expected) in [
        (Official, "", include_str!("tests/official.cfg")),
        (Bitnami, "", include_str!("tests/bitnami.cfg")),
        (Confluent, port, include_str!("tests/confluent.cfg")),
    ] {
        let lines = translate(flavor, pairs).unwrap().0.lines;
        assert_eq!(lines.join("\n") + "\n", expected);
    }
}

#[test]
fn variable_that_restricts_access_or_names_members_prevents_startup_unless_the_settings_have_its_key()
 {
    let dir = tempfile::tempdir().unwrap();
    let plain = load(Official, "", dir.path());
    let members = "ZOO_SERVERS=server.1=a:2888:3888;2181 server.2=b:2888:3888;2181";
    for (pair, is_refused) in [
        (members, true),
        ("ZOOKEEPER_SERVERS=a:2888:3888;b:2888:3888", true),
        ("ZOO_SERVERS=a:2181,b:2181", false),
        ("ZOOKEEPER_SERVERS=[::1]:2181;[::1]:2182", false),
        ("ZOO_ADMIN_SERVER_ADDRESS=0.0.0.0", false),
        ("ZOO_ADMIN_SERVER_ADDRESS=127.0.0.1", true),
        ("ZOOKEEPER_SSL_CLIENT_AUTH=none", false),
        ("ZOO_ENABLE_AUTH=yes", true),
        ("ZOO_ENABLE_AUTH=no", false),
        ("ZOO_TLS_CLIENT_ENABLE=true", true),
        ("ZOO_CFG_EXTRA=sessionRequireClientSASLAuth=true", true),
        ("ZOO_CFG_EXTRA=snapCount=5", false),
        ("ZOOKEEPER_SSL_CLIENT_AUTH=need", true),
        ("ZOOKEEPER_TICK_TIME=2000", false),
        ("ZOO_ADMINSERVER_ENABLED=true", false),
    ] {
        let (name, value) = pair.split_once('=').unwrap();
        let variables = Variables::new([(name.to_owned(), value.to_owned())]);
        let refusal = unapplied::check(variables, &plain).err();
        assert_eq!(refusal.is_some(), is_refused, "{pair}: {refusal:?}");
        assert!(refusal.is_none_or(|error| error.to_string().starts_with(name)));
    }
    let dir = tempfile::tempdir().unwrap();
    let pairs = format!("{members}|ZOO_MY_ID=1|ZOO_ADMINSERVER_ENABLED=false");
    let applied = load(Official, &pairs, dir.path());
    let pairs = pairs.split('|').filter_map(|pair| pair.split_once('='));
    let variables = Variables::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    unapplied::check(variables, &applied).unwrap();
}
