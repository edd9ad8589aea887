//! Table-driven tests that load valid and invalid `zoo.cfg` files.

use std::collections::BTreeSet;

use super::*;

const BASE: &str = "dataDir=/d\nclientPort=2181\ninitLimit=10\nsyncLimit=5\n";
const THREE: &str =
    "server.1=a:2888:3888\nserver.2=b:2888:3888;2182\nserver.3=c:2888:3888:observer\n";

fn load(text: &str, my_id: Option<&str>) -> Result<Settings, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    std::fs::create_dir(&data).unwrap();
    if let Some(id) = my_id {
        std::fs::write(data.join("myid"), id).unwrap();
    }
    let path = dir.path().join("zoo.cfg");
    let text = text.replace("dataDir=/d\n", &format!("dataDir={}\n", data.display()));
    std::fs::write(&path, text).unwrap();
    Settings::load(&path, None, &JvmFlags::default())
}

#[test]
fn defaults_match_apache() {
    let s = load("dataDir=/d\nclientPort=2181\n", None).unwrap();
    assert!(matches!(s.mode, Mode::Standalone));
    assert_eq!(s.client, Some(BindAddress::All(2181)));
    assert_eq!(
        (
            s.tick_ms,
            s.sessions.timeout_min_ms,
            s.sessions.timeout_max_ms
        ),
        (3000, 6000, 60_000)
    );
    assert_eq!(
        (s.runtime.connections_per_ip_max, s.runtime.connections_max),
        (Some(60), None)
    );
    assert_eq!(
        (
            s.limits.outstanding_max,
            s.limits.jute_maxbuffer,
            s.snap_count
        ),
        (1000, 0xf_ffff, 100_000)
    );
    assert_eq!(
        s.runtime.four_letter_words,
        BTreeSet::from(["srvr".to_owned()])
    );
    assert_eq!(s.data_dir, s.data_log_dir);
    // The simulator starts from these defaults.
    assert_eq!(s.suspension_limits, HoldSettings::default());
    assert_eq!(s.node_settings, NodeSettings::default());
    assert_eq!(
        s.heartbeat_timeout_ms,
        zk_core::config::HEARTBEAT_TIMEOUT_MS
    );
    let history = zk_core::HistoryLimits::default();
    assert_eq!(s.concurrent_snapshots, history.concurrent_snapshots);
    let policy = zk_disk_executor::RecoveryPolicy::default();
    assert_eq!(s.create_database, policy.db_autocreate);
    assert_eq!(s.vote_after_data_loss, policy.vote_after_data_loss);
    let storage = zk_storage::StorageConfig::new(&s.data_dir);
    assert_eq!(s.create_data_dir, storage.autocreate);
    assert_eq!(s.trust_log_alone, storage.trust_log_alone);
    assert_eq!(s.diff_factor, storage.diff_factor);
    assert!(
        s.admin.is_some() && s.retain.is_none() && s.warnings.is_empty(),
        "{:?}",
        s.warnings
    );
}

#[test]
fn server_lines_define_membership_and_local_server_line_sets_client_port() {
    let text = format!("{BASE}{THREE}server.4=d:2888:3888\nstandaloneEnabled=false\n");
    let s = load(&text.replace("clientPort=2181\n", ""), Some("2\n")).unwrap();
    let Mode::Ensemble { sid, membership } = &s.mode else {
        panic!("standalone")
    };
    assert_eq!(
        (*sid, membership.servers.len(), membership.voters().count()),
        (Sid(2), 4, 3)
    );
    assert_eq!(s.client, Some(BindAddress::All(2182)));
    assert_eq!(s.limits.outstanding_max, 500);
    assert_eq!(s.election_handshake_timeout, Duration::from_secs(15));
}

#[test]
fn one_server_line_runs_standalone_by_default() {
    let text = format!("{BASE}server.1=a:2888:3888\n");
    assert!(matches!(load(&text, None).unwrap().mode, Mode::Standalone));
    let text = format!("{text}standaloneEnabled=false\n");
    assert!(matches!(
        load(&text, Some("1")).unwrap().mode,
        Mode::Ensemble { .. }
    ));
}

#[test]
#[expect(clippy::too_many_lines, reason = "one line per bad file")]
fn invalid_config_file_is_rejected_with_offending_key_and_expected_exit_code() {
    let three = format!("{BASE}{THREE}");
    for (text, my_id, code, part) in [
        ("clientPort=2181\n".to_owned(), None, 2, "dataDir"),
        ("datadir=/d\n".to_owned(), None, 2, "write dataDir"),
        (
            three.replace("syncLimit", "synclimit"),
            Some("1"),
            2,
            "write syncLimit",
        ),
        (
            format!("{BASE}tickTime=abc\n"),
            None,
            2,
            "zoo.cfg:5: tickTime=abc",
        ),
        (format!("{BASE}tickTime=0\n"), None, 2, "tickTime=0"),
        (
            format!("{BASE}clientPort=99999\n"),
            None,
            2,
            "clientPort=99999",
        ),
        (
            format!("{BASE}quorumListenOnAllIPs=yes\n"),
            None,
            2,
            "true or false",
        ),
        (
            format!("{BASE}minSessionTimeout=9\nmaxSessionTimeout=8\n"),
            None,
            2,
            "maxSessionTimeout",
        ),
        (three.clone(), None, 2, "myid"),
        (three.clone(), Some("x"), 2, "\"x\" is not a server id"),
        (three.clone(), Some("9"), 1, "server.9"),
        (
            three.replace("syncLimit=5\n", ""),
            Some("1"),
            2,
            "syncLimit",
        ),
        (
            format!("{three}group.1=1:x:3\n"),
            Some("1"),
            2,
            "group.1=1:x:3",
        ),
        (
            format!("{three}group.1=1\n"),
            Some("1"),
            2,
            "server 2 is in no group",
        ),
        (
            format!("{three}weight.1=2\n"),
            Some("1"),
            2,
            "there are weights, but no groups",
        ),
        (format!("{BASE}server.1=a:1\n"), None, 2, "server.1=a:1"),
        (
            format!("{BASE}server.1=a:1:2\nserver.2=b:1:2:observer\n"),
            None,
            2,
            "observers",
        ),
        (three.clone(), Some("2"), 2, "clientPort"),
        (format!("{BASE}sslQuorum=true\n"), None, 2, "sslQuorum"),
        (
            format!("{BASE}secureClientPort=2281\n"),
            None,
            2,
            "ssl.keyStore.location",
        ),
        (
            format!("{BASE}quorate.plainClientPort=false\n"),
            None,
            2,
            "secureClientPort",
        ),
        (
            "dataDir=/d\nclientPortAddress=h\n".to_owned(),
            None,
            2,
            "clientPortAddress",
        ),
    ] {
        let error = load(&text, my_id).map(|_| ()).unwrap_err();
        assert_eq!(error.exit_code(), code, "{text} {error}");
        assert!(error.to_string().contains(part), "{text}: {error}");
    }
}

#[test]
fn unknown_and_ineffective_keys_get_warnings() {
    let text = format!("{BASE}fooBar=1\ncommitProcessor.numWorkerThreads=3\n");
    let text = load(&text, None).unwrap().warnings.join("\n");
    assert!(text.contains("fooBar: unknown key"), "{text}");
    assert!(
        text.contains("commitProcessor.numWorkerThreads: no effect"),
        "{text}"
    );
}

#[test]
fn membership_and_its_version_are_loaded_from_dynamic_config_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("myid"), "1").unwrap();
    let path = dir.path().join("zoo.cfg");
    let dynamic = "zoo.cfg.dynamic.100000000";
    std::fs::write(
        dir.path().join(dynamic),
        "server.1=a:1:2;3\nserver.2=b:1:2;3",
    )
    .unwrap();
    let text = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=2\ndynamicConfigFile={dynamic}\n",
        dir.path().display()
    );
    std::fs::write(&path, text).unwrap();
    let s = Settings::load(
        &path,
        None,
        &JvmFlags::collect(|_| Some("-Djute.maxbuffer=5000 -Dzookeeper.snapCount=9".into())),
    )
    .unwrap();
    let Mode::Ensemble { membership, .. } = &s.mode else {
        panic!("standalone")
    };
    assert_eq!(
        (membership.version, membership.servers.len()),
        (0x1_0000_0000, 2)
    );
    assert_eq!((s.limits.jute_maxbuffer, s.snap_count), (5000, 9));
}

#[test]
fn empty_dynamic_config_file_is_refused_unless_standalone_mode_is_requested() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("zoo.cfg");
    std::fs::write(dir.path().join("members"), "").unwrap();
    let mode = |line: &str| {
        let data = dir.path().display();
        let text = format!("dataDir={data}\nclientPort=2181\ndynamicConfigFile=members\n{line}");
        std::fs::write(&path, text).unwrap();
        Settings::load(&path, None, &JvmFlags::collect(|_| None)).map(|settings| settings.mode)
    };
    for line in ["", "standaloneEnabled=false"] {
        let refusal = mode(line).unwrap_err().to_string();
        assert!(refusal.contains("there is no server line"), "{refusal}");
    }
    assert!(matches!(
        mode("standaloneEnabled=true"),
        Ok(Mode::Standalone)
    ));
}

#[test]
fn debug_output_of_settings_contains_no_password() {
    let keys = "DigestAuthenticationProvider.superDigest=super:hush\nssl.keyStore.password=hush\n";
    let s = load(&format!("{BASE}{keys}"), None).unwrap();
    let definition = "-Dzookeeper.ssl.keyStore.password=hush";
    let flags = JvmFlags::collect(|_| Some(definition.to_owned()));
    let printed = format!("{s:?} {:?} {:?} {flags:?}", s.runtime, s.auth);
    for expected in ["zoo.cfg", "super_digests", "ssl.keyStore.password"] {
        assert!(printed.contains(expected), "{printed}");
    }
    assert!(!printed.contains("hush"), "{printed}");
}

#[test]
fn only_the_quorum_ports_have_a_tls_detection_timeout() {
    let keys = "client.portUnification=true\nssl.keyStore.location=k.pem\nssl.clientAuth=none\n\
                sslQuorum=true\nssl.quorum.keyStore.location=k.pem\nssl.quorum.trustStore.location=t.pem\n\
                ssl.handshakeDetectionTimeoutMillis=7\nssl.quorum.handshakeDetectionTimeoutMillis=8\n";
    let s = load(&format!("{BASE}{keys}"), None).unwrap();
    let warning = "ssl.handshakeDetectionTimeoutMillis: no effect in Quorate, ignored";
    assert_eq!(s.warnings, [warning]);
    assert_eq!(s.peer_tls.unwrap().tls.detection_timeout, ms(8));
}

#[test]
fn max_time_to_wait_for_epoch_is_ignored_with_warning_that_states_effective_timeouts() {
    let s = load(&format!("{BASE}leader.maxTimeToWaitForEpoch=2000\n"), None).unwrap();
    let warnings = s.warnings.join("\n");
    for part in ["=2000: ignored", "5 s, doubled", "initLimit"] {
        assert!(warnings.contains(part), "{warnings}");
    }
}
