//! Tests that hand-edited configuration files work in any common encoding and line-ending style. Each variant must
//! parse like the clean file, or be rejected with an error that gives the cause.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use zk_core::Secret;
use zk_wire::membership::Membership;

use super::{JvmFlags, Mode, Settings};

const ZOO_CFG: &str = "# f\u{fc}r alle Server\ndataDir=HERE\nclientPort=2181\ntickTime=2500\ninitLimit=10\n\
                       syncLimit=5\ndynamicConfigFile=members.100000005\nquorate.zone=a\n\
                       java.security.auth.login.config=jaas.conf\n";
const DYNAMIC: &str = "# \u{fc}ber drei Zonen\nserver.1=a:2888:3888:participant;2181\n\
                       server.2=b:2888:3888:participant;2181\nserver.3=c:2888:3888:observer;2181\n";
const JAAS: &str = "// f\u{fc}r Bob\nServer {\n    \
                    org.apache.zookeeper.server.auth.DigestLoginModule required\n    \
                    user_bob=\"b\u{fc}b s\";\n};\n";
const MY_ID: &str = "1\n";

/// The names of the test files, in the same order as in [`Files`].
const NAMES: [&str; 4] = ["zoo.cfg", "members.100000005", "jaas.conf", "myid"];

type Files = [Vec<u8>; 4];

/// The parsed settings that the tests compare across encodings.
#[derive(Debug, PartialEq)]
struct ParsedConfig {
    members: Membership,
    tick_ms: u64,
    users: Option<BTreeMap<String, Secret>>,
    warnings: Vec<String>,
}

/// Returns the contents of the reference files, with `dir` as the data directory.
fn clean(dir: &Path) -> [String; 4] {
    let here = dir.display().to_string();
    [ZOO_CFG, DYNAMIC, JAAS, MY_ID].map(|text| text.replace("HERE", &here))
}

fn read(dir: &Path, files: &Files) -> Result<ParsedConfig, String> {
    for (name, raw) in NAMES.iter().zip(files) {
        fs::write(dir.join(name), raw).unwrap();
    }
    let settings = Settings::load(&dir.join("zoo.cfg"), None, &JvmFlags::default());
    let settings = settings.map_err(|e| e.to_string())?;
    let Mode::Ensemble { membership, .. } = settings.mode else {
        return Err("it stands alone".into());
    };
    Ok(ParsedConfig {
        members: membership,
        tick_ms: settings.tick_ms,
        users: settings.auth.credentials.sasl_users,
        warnings: settings.warnings,
    })
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Encodes `text` as Latin-1.
fn latin(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

/// Encodes the first line of `text`, which is a comment or ASCII, as Latin-1.
fn comment_in_latin(text: &str) -> Vec<u8> {
    let (first, rest) = text.split_at(text.find('\n').unwrap());
    [latin(first), rest.into()].concat()
}

/// Returns labeled variants of `text` with different encodings, line endings and padding.
fn variants(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let marked = format!("\u{feff}{text}");
    let windows = text.replace('\n', "\r\n");
    vec![
        ("UTF-8 with a mark", marked.clone().into()),
        ("UTF-16, little end first", utf16(&marked, u16::to_le_bytes)),
        ("UTF-16, big end first", utf16(&marked, u16::to_be_bytes)),
        ("line ends of Windows", windows.clone().into()),
        (
            "as Notepad saves it",
            utf16(&format!("\u{feff}{windows}"), u16::to_le_bytes),
        ),
        ("carriage returns", text.replace('\n', "\r").into()),
        ("blanks behind lines", text.replace('\n', " \t \n").into()),
        ("blanks before lines", text.replace('\n', "\n \t").into()),
        ("empty lines", text.replace('\n', "\n\n").into()),
        ("no end of the last line", text.trim_end().into()),
        ("a comment in Latin-1", comment_in_latin(text)),
    ]
}

#[test]
fn config_files_parse_identically_with_any_byte_order_mark_and_line_ending() {
    let dir = tempfile::tempdir().unwrap();
    let texts = clean(dir.path());
    let files = texts.clone().map(String::into_bytes);
    let expected = read(dir.path(), &files).unwrap();
    assert_eq!(expected.members.servers.len(), 3);
    assert_eq!(expected.members.version, 0x1_0000_0005);
    assert_eq!(expected.tick_ms, 2500);
    let bob = [("bob".to_owned(), Secret("b\u{fc}b s".into()))];
    assert_eq!(expected.users, Some(BTreeMap::from(bob)));
    assert_eq!(expected.warnings, [""; 0]);
    for (at, text) in texts.iter().enumerate() {
        for (way, raw) in variants(text) {
            let mut saved = files.clone();
            saved[at] = raw;
            let found = read(dir.path(), &saved);
            assert_eq!(found.as_ref(), Ok(&expected), "{}: {way}", NAMES[at]);
        }
    }
}

#[test]
fn value_in_another_encoding_is_refused_with_its_file_and_line() {
    let dir = tempfile::tempdir().unwrap();
    let texts = clean(dir.path());
    for (at, raw, line) in [
        (0, latin(&texts[0].replace("zone=a", "zone=\u{e4}")), 8),
        (0, utf16(&texts[0], u16::to_le_bytes), 2),
        (1, latin(&texts[1].replace("=b:", "=\u{e4}:")), 3),
        (2, latin(&texts[2]), 4),
    ] {
        let mut saved = texts.clone().map(String::into_bytes);
        saved[at] = raw;
        let error = read(dir.path(), &saved).unwrap_err();
        let expected = format!("{}:{line}: this is not UTF-8", NAMES[at]);
        assert!(error.contains(&expected), "{expected}: {error}");
    }
}

#[test]
fn wrong_case_is_error_for_critical_keys_and_warning_for_others() {
    let dir = tempfile::tempdir().unwrap();
    let clean = clean(dir.path());
    let with = |old: &str, new: &str| {
        let changed = clean.clone().map(|text| text.replace(old, new));
        assert_ne!(changed, clean, "{old} is nowhere");
        read(dir.path(), &changed.map(String::into_bytes))
    };
    for (old, new) in [
        ("dataDir", "DataDir"),
        ("initLimit", "initlimit"),
        ("syncLimit", "SYNCLIMIT"),
        ("dynamicConfigFile", "dynamicConfigfile"),
        ("server.2", "Server.2"),
        ("Server {", "server {"),
        ("user_bob", "USER_bob"),
    ] {
        let said = with(old, new).unwrap_err();
        let cause = format!("are case-sensitive; write {}", &old[..4]);
        assert!(said.contains(&cause), "{new}: {said}");
    }
    // Non-critical keys in the wrong letter case only cause a warning, because Apache also ignores them and starts.
    let found = with("tickTime", "ticktime").unwrap();
    assert_eq!(found.tick_ms, 3000);
    assert_eq!(
        found.warnings,
        ["ticktime: unknown key, ignored; write tickTime"]
    );
    // The role in a server line is case-insensitive.
    assert_eq!(
        with("participant", "Participant")
            .unwrap()
            .members
            .servers
            .len(),
        3
    );
}
