//! Tests the collection of system properties from variables and scripts.

use super::*;
use crate::parser::reader::Reader;

#[track_caller]
fn check(server: &str, all: &str, expected: &[(&str, &str)]) {
    let flags = JvmFlags::collect(|name| match name {
        "SERVER_JVMFLAGS" => Some(server.to_owned()),
        "JVMFLAGS" => Some(all.to_owned()),
        _ => None,
    });
    let found: Vec<(&str, &str)> = flags
        .definitions
        .iter()
        .map(|f| (f.name.as_str(), f.value.as_str()))
        .collect();
    assert_eq!(found, expected, "{server:?} {all:?}");
}

#[test]
fn system_properties_are_collected_in_override_order() {
    check("", "", &[]);
    check(
        "-Xmx1g -Da=1\t-Db",
        " -XX:+UseG1GC  -Da=2 ",
        &[("a", "1"), ("b", ""), ("a", "2")],
    );
}

#[test]
fn variables_override_each_other_as_on_the_java_command_line() {
    let order = [
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "KAFKA_OPTS",
        "JVMFLAGS",
        "_JAVA_OPTIONS",
    ];
    for count in 1..=order.len() {
        let set = &order[..count];
        let flags = JvmFlags::collect(|name| set.contains(&name).then(|| format!("-Da={name}")));
        assert_eq!(flags.property("a"), set.last().copied());
    }
}

#[test]
fn missing_file_of_jvm_options_is_named_in_a_warning() {
    let warnings = evaluate_java_env("JVMFLAGS=@/etc/options", "").unwrap().1;
    assert!(warnings[0].contains("@/etc/options: cannot read this file"));
}

#[test]
fn quotes_around_jvm_flag_or_its_value_keep_spaces_and_other_quotes_are_literal() {
    check("-Da='x y' -Db=\"p q\"", "", &[("a", "x y"), ("b", "p q")]);
    check("'-Da=x y' \"-Db=2\"", "", &[("a", "x y"), ("b", "2")]);
    check("-Da=it's -Db=2", "", &[("a", "it's"), ("b", "2")]);
    check("-Da='open -Db=2", "", &[("a", "'open"), ("b", "2")]);
    check("-Da=x\\ny -Db=c=d", "", &[("a", "x\\ny"), ("b", "c=d")]);
    check("-Da='' '", "", &[("a", "")]);
}

/// Evaluates `text` as `java.env` with `config` as `zoo.cfg`. Returns the properties and warnings, or the error
/// message.
fn evaluate_java_env(text: &str, config: &str) -> Result<(Vec<String>, Vec<String>), String> {
    let environment = |name: &str| (name == "ZOOCFGDIR").then(|| "/conf".to_owned());
    let flags = JvmFlags::with_files(
        &[("java.env", text.to_owned())],
        &SERVER_VARIABLES,
        environment,
        &|path| match path.to_str()? {
            "/etc/login.options" => Some("-Dzookeeper.enforce.auth.enabled=true".to_owned()),
            "/etc/login.sh" | "/conf/login.sh" => {
                Some("JVMFLAGS=-Dzookeeper.enforce.auth.enabled=true".to_owned())
            }
            "/etc/loop.sh" => Some(". /etc/loop.sh".to_owned()),
            "/etc/java.options" => {
                Some("# -Dno.no=1\n-D\"a.b\"=/conf/x # why\n\"-Dc.d=\\\n  e\"\n".to_owned())
            }
            _ => None,
        },
    );
    let r = Reader::new(Path::new("zoo.cfg"), config, &flags);
    let warnings = flags.check_ignored(r.path(), |key| r.raw(key).is_some());
    let definitions = flags
        .definitions
        .iter()
        .map(|f| format!("{}={}", f.name, f.value));
    Ok((definitions.collect(), warnings.map_err(|e| e.to_string())?))
}

#[test]
fn shell_assignments_in_java_env_file_yield_system_properties() {
    for text in [
        "export SERVER_JVMFLAGS=\"-Xmx1g -Da.b=/conf/x -Dc.d=e\"",
        "#!/bin/sh\n# -Dno.no=1\nJVMFLAGS='-Da.b=/conf/x \n -Dc.d=e' # why\nexport JVMFLAGS\n",
        "X=$ZOOCFGDIR/x; JVMFLAGS=\"$JVMFLAGS -Da.b=${X}\"\nJVMFLAGS+=\" \\\n-Dc.d=${NONE:-e}\"",
        "JVMFLAGS=@/etc/java.options",
        "EXTRA_ARGS='-name zookeeper -XX:VMOptionsFile=/etc/java.options'",
        "JVMFLAGS=-Dold.one=1\nexport A=1 JVMFLAGS=\"-Xmx$(size \"a b\")m -Da.b=/conf/x\"' -Dc.d=e'",
    ] {
        let expected = ["a.b=/conf/x", "c.d=e"].map(str::to_owned).to_vec();
        assert_eq!(
            evaluate_java_env(text, ""),
            Ok((expected, Vec::new())),
            "{text}"
        );
    }
}

#[test]
fn security_flag_needing_shell_evaluation_fails_startup_unless_set_elsewhere() {
    let flag = "-Dzookeeper.sessionRequireClientSASLAuth";
    for text in [
        format!("if [ -f x ]; then\n  JVMFLAGS=\"{flag}=true\"\nfi"),
        format!("[ -f x ] && export JVMFLAGS=\"{flag}=true\""),
        format!("test -f x &&\n  SASL={flag}=true\nJVMFLAGS=$SASL"),
        format!("secure() {{\n JVMFLAGS={flag}=true\n}}"),
        format!("JVMFLAGS=\"{flag}=$(cat x)\""),
        format!("JVMFLAGS=\"{flag}=$SET_BY_ANOTHER_SCRIPT\""),
    ] {
        let error = evaluate_java_env(&text, "").unwrap_err();
        assert!(
            error.starts_with(&format!("java.env: {flag} depends")),
            "{text}: {error}"
        );
        let (definitions, _) =
            evaluate_java_env(&text, "sessionRequireClientSASLAuth=true").unwrap();
        assert!(definitions.is_empty(), "{text}");
    }
}

#[test]
fn ineffective_java_env_entries_warn_without_leaking_values() {
    let text =
        "JMXPORT=1\n. /etc/more\nJVMFLAGS=\"-javaagent:/a.jar=secret -Djute.maxbuffer=`size`\"";
    let warnings = evaluate_java_env(text, "").unwrap().1.join("\n");
    for part in [
        "JMXPORT",
        "line 2",
        "java.env: -javaagent: no effect",
        "-Djute.maxbuffer depends",
    ] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
    assert!(!warnings.contains("secret"));
}

#[test]
fn sourced_script_applies_unless_a_condition_guards_it() {
    for text in [
        ". /etc/login.sh >/dev/null",
        "F=/etc/login; source \"$F.sh\"",
    ] {
        let expected = vec!["zookeeper.enforce.auth.enabled=true".to_owned()];
        assert_eq!(evaluate_java_env(text, ""), Ok((expected, Vec::new())));
    }
    for text in [
        "[ -r x ] && . /etc/login.sh",
        ". \"$(dirname \"$0\")/login.sh\"",
        "[ -r x ] && JVMFLAGS=@/etc/login.options",
        "if true; then . /etc/login.sh; fi",
    ] {
        let error = evaluate_java_env(text, "").unwrap_err();
        assert!(
            error.contains("set enforce.auth.enabled in zoo.cfg"),
            "{error}"
        );
    }
    let warnings = evaluate_java_env("\n. /etc/loop.sh", "").unwrap().1;
    assert!(warnings[0].contains("line 2"), "{warnings:?}");
}

#[test]
fn options_from_a_command_are_named_in_a_warning() {
    let warnings = evaluate_java_env("JVMFLAGS=\"-Xmx1g $(cat options)\"", "")
        .unwrap()
        .1;
    assert!(
        warnings[0].starts_with("java.env: the options that a command"),
        "{warnings:?}"
    );
}

#[test]
fn variable_of_apaches_script_turns_off_the_creation_of_the_data_directory() {
    let (definitions, _) = evaluate_java_env("ZOO_DATADIR_AUTOCREATE_DISABLE=1", "").unwrap();
    assert_eq!(definitions, ["zookeeper.datadir.autocreate=false"]);
}

#[test]
fn security_setting_in_any_unevaluated_text_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let login = "-Dzookeeper.sessionRequireClientSASLAuth=true";
    std::fs::create_dir(dir.path().join("conf.d")).unwrap();
    std::fs::write(dir.path().join("conf.d/a.sh"), format!("JVMFLAGS={login}")).unwrap();
    std::fs::write(dir.path().join("options"), login).unwrap();
    let check = |script: &str| {
        let script = script
            .replace("LOGIN", login)
            .replace("HERE", dir.path().to_str().unwrap());
        std::fs::write(dir.path().join("java.env"), script).unwrap();
        let config = dir.path().join("zoo.cfg");
        JvmFlags::load(&config)
            .unwrap()
            .check_ignored(&config, |_| false)
    };
    for script in [
        r#"JVMFLAGS="${JVMFLAGS:--Da.b=$X LOGIN}""#,
        r#"JVMFLAGS="${JVMFLAGS-LOGIN}""#,
        r#"JVMFLAGS="${X:+LOGIN $JVMFLAGS}""#,
        r#": "${JVMFLAGS:=LOGIN}""#,
        r#"A=LOGIN; JVMFLAGS="${X:+$A}""#,
        r#"A=(LOGIN); JVMFLAGS="${A[@]}""#,
        r#"A=LOGIN; if x; then A=; fi; JVMFLAGS=$A"#,
        "JVMFLAGS=$(echo LOGIN)",
        "JVMFLAGS=`echo LOGIN`",
        "JVMFLAGS=$(cat HERE/options)",
        r#"JVMFLAGS="$(< "$ZOOCFGDIR/options")""#,
        r#"JVMFLAGS="$(cat "$(dirname "$0")/options" | xargs)""#,
        "JVMFLAGS=-D$X.sessionRequireClientSASLAuth=true",
        "JVMFLAGS=$(grep -v '^#' HERE/options)",
        r"JVMFLAGS=$(tr '\n' ' ' <HERE/options)",
        "read JVMFLAGS < HERE/options",
        "export $(cat HERE/conf.d/a.sh | xargs)",
        "if . HERE/conf.d/a.sh; then :; fi",
        r#"case "$HOSTNAME" in *) . HERE/conf.d/a.sh ;; esac"#,
        "x && CLIENT_JVMFLAGS=LOGIN; JVMFLAGS=$CLIENT_JVMFLAGS",
        r#"for f in HERE/conf.d/*.sh; do . "$f"; done"#,
        r#"for f in "$(dirname "$0")"/conf.d/*; do [ -r "$f" ] && source "$f"; done"#,
        r#"for f in a b; do . "HERE/conf.d/$f.sh"; done"#,
    ] {
        let error = check(script).expect_err(script).to_string();
        assert!(
            error.contains("set sessionRequireClientSASLAuth in zoo.cfg"),
            "{script}: {error}"
        );
    }
    for script in [
        "# JVMFLAGS=LOGIN",
        r#"CLIENT_JVMFLAGS="${X:+LOGIN}""#,
        "JVMFLAGS=-Xmx$(nproc)g",
        "[ -f HERE/options ] && CLIENT_JVMFLAGS=LOGIN",
        "JVMFLAGS=-Xmx$(cat $HEAP_FILE)",
    ] {
        check(script).expect(script);
    }
}
