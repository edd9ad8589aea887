//! Tests the syntax and the semantics of JAAS files.

use super::*;
use crate::parser::JvmFlags;

fn reader(flags: &str) -> Reader {
    let flags = JvmFlags::collect(|name| (name == "JVMFLAGS").then(|| flags.to_owned()));
    Reader::new(Path::new("/conf/zoo.cfg"), "in.file=f", &flags)
}

fn section(text: &str, name: &str) -> Result<Option<Section>, JaasError> {
    super::section(&reader("-Dpw=hush"), text, name)
}

#[test]
fn values_have_javas_escapes_properties_and_comments() {
    for (value, expected) in [
        (r#""a${pw}${/}${zookeeper.in.file}""#, "ahush/f"),
        (r#""${{pw}} $pw ${pw""#, "${{pw}} $pw ${pw"),
        (
            r#""\101\60x\4001\a\b\f\v\\\q""#,
            "A0x 01\u{7}\u{8}\u{c}\u{b}\\q",
        ),
        ("b// why\n", "b"),
        ("b/* why */", "b"),
    ] {
        let text = format!("Server {{ {DIGEST_MODULE} required user_a={value}; }};");
        let found = section(&text, "Server").unwrap().unwrap();
        assert_eq!(found.users["a"].0, expected, "{value}");
    }
    let text = format!("Server {{ {DIGEST_MODULE} required\nuser_a=\"${{none}}\"; }};");
    let error = section(&text, "Server").unwrap_err();
    assert_eq!((error.line, error.reason.as_str()), (2, UNKNOWN_PROPERTY));
}

#[test]
fn path_is_read_in_each_form_that_java_takes() {
    for form in [
        "/conf/j",
        "=/conf/j",
        "file:/conf/j",
        "=file:///conf/j",
        "${dir}/j",
    ] {
        let r = reader(&format!("-Ddir=/conf -D{JAAS_KEY}={form}"));
        assert_eq!(path(&r).unwrap().unwrap(), Path::new("/conf/j"), "{form}");
    }
}

#[test]
fn relative_path_without_a_file_names_both_places_and_the_mistake() {
    let text = format!("{JAAS_KEY}=\"j\"");
    let r = Reader::new(Path::new("/conf/zoo.cfg"), &text, &JvmFlags::default());
    let said = path(&r).unwrap_err().to_string();
    let first = std::path::absolute("\"j\"").unwrap();
    for part in [
        "/conf/zoo.cfg:1",
        first.to_str().unwrap(),
        "/conf/\"j\"",
        "quotes",
    ] {
        assert!(said.contains(part), "{said}");
    }
}

const FILE: &str = "// users\nQuorumServer { a.B required x=y; };\nServer {\n  \
        org.apache.zookeeper.server.auth.DigestLoginModule required\n  /* two */ \
        user_super=\"ad\\\"min\"\n  user_bob='b o b';\n};\n";

fn users(name: &str) -> Option<BTreeMap<String, Secret>> {
    let found = section(FILE, name).unwrap();
    found.map(|section| section.users)
}

#[test]
fn the_users_of_a_section_are_read() {
    let found = users("Server").unwrap();
    let expected = [("bob", "b o b"), ("super", "ad\"min")];
    let expected = expected.map(|(u, p)| (u.to_owned(), Secret(p.to_owned())));
    assert_eq!(found, BTreeMap::from(expected));
    assert_eq!(users("Other"), None);
}

#[test]
fn users_of_kafkas_login_module_are_read() {
    let text =
        "Server { org.apache.kafka.common.security.plain.PlainLoginModule required user_a=pw; };";
    let found = section(text, "Server").unwrap().unwrap().users;
    assert_eq!(found, [("a".to_owned(), Secret("pw".to_owned()))].into());
    let without_users = section(&text.replace("user_a=pw", ""), "Server");
    assert_eq!(without_users, Ok(Some(Section::default())));
}

#[test]
fn krb5_login_module_keytab_and_principal_are_parsed() {
    const TEXT: &str = "Server {\n  com.sun.security.auth.module.Krb5LoginModule required\n  \
            useKeyTab=true storeKey=true debug=false\n  keyTab=\"/etc/zk.keytab\" \
            principal=\"zookeeper/h@R\";\n};";
    let found = section(TEXT, "Server").unwrap().unwrap();
    let expected = Krb5Options {
        line: 2,
        uses_keytab: true,
        keytab: Some("/etc/zk.keytab".to_owned()),
        principal: Some("zookeeper/h@R".to_owned()),
    };
    assert_eq!(found.kerberos, Some(expected));
}

#[test]
fn malformed_or_unsupported_jaas_is_rejected_with_line_number() {
    for (text, line, part) in [
        (
            "Server {\n  com.sun.Krb5LoginModule required;\n};",
            2,
            "Krb5LoginModule",
        ),
        (
            "Server {\n x required\n user_a=\"b;\n};",
            3,
            "is not closed",
        ),
        ("Server {\n x required user_a \"b\";\n};", 2, "expected ="),
        ("Server {", 1, "the file ends too early"),
        ("Server { }", 1, "the file ends too early"),
        ("\n/* x", 2, "comment"),
        ("\nserver { };", 2, "write Server"),
    ] {
        let error = section(text, "Server").unwrap_err();
        assert_eq!(error.line, line, "{text}");
        assert!(error.reason.contains(part), "{text}: {}", error.reason);
    }
}

#[test]
fn wrong_case_option_is_rejected_only_in_requested_section() {
    let text = |options| format!("Server {{\n {DIGEST_MODULE} required\n {options};\n}};");
    for (options, right) in [
        ("User_bob=\"hush\"", "write user_<name>"),
        ("UserName=a Password=b", "write username"),
        ("keytab=\"/etc/k\"", "write keyTab"),
    ] {
        let error = section(&text(options), "Server").unwrap_err();
        assert_eq!(error.line, 3, "{options}");
        assert!(error.reason.contains(right), "{}", error.reason);
        assert_eq!(section(&text(options), "Other"), Ok(None));
    }
}

#[test]
fn syntax_errors_do_not_leak_passwords() {
    for options in [
        "user_a \"hush\";",
        "user_a=\"b\" \"hush\";",
        "user_a=b;hush required x=y;",
        "user_a=b{hush;",
        "user_a=\"hush;",
        "user_a='hush\" \"hush",
    ] {
        let text = format!("Server {{\n {DIGEST_MODULE} required\n {options}\n}};");
        let error = section(&text, "Server").unwrap_err();
        assert!(
            !error.reason.contains("hush"),
            "{options}: {}",
            error.reason
        );
    }
}
