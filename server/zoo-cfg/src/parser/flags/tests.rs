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

/// Evaluates `text` as `java.env` with `config` as `zoo.cfg`. `/conf` stands for their directory, which has some more files.
/// Returns the properties and warnings, or the error message.
fn evaluate_java_env(
    text: impl AsRef<[u8]>,
    config: &str,
) -> Result<(Vec<String>, Vec<String>), String> {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let login = "-Dzookeeper.enforce.auth.enabled=true";
    for (name, text) in [
        ("java.env", text.as_ref()),
        ("login.options", login.as_bytes()),
        ("login.sh", format!("JVMFLAGS={login}").as_bytes()),
        ("profile", b". $(x)"),
        ("loop.sh", b". $ZOOCFGDIR/loop.sh"),
        (
            "java.options",
            b"# -Dno.no=\xe4\n-D\"a.b\"=/conf/x # why\n\"-Dc.d=\\\n  e\"\n",
        ),
        ("latin.options", b"\n-Da.b=\xe4"),
    ] {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let shown = |text: String| text.replace(directory.to_str().unwrap(), "/conf");
    let flags = JvmFlags::of_server(directory, |_| None).map_err(|e| shown(e.to_string()))?;
    let r = Reader::new(Path::new("zoo.cfg"), config, &JvmFlags::default());
    let warnings = flags.check_ignored(|key| r.raw(key).is_some());
    let warnings = warnings.map_err(|e| shown(e.to_string()))?;
    let definitions = flags.definitions.iter();
    let definitions = definitions.map(|f| shown(format!("{}={}", f.name, f.value)));
    Ok((
        definitions.collect(),
        warnings.into_iter().map(shown).collect(),
    ))
}

#[test]
fn shell_assignments_in_java_env_file_yield_system_properties() {
    for text in [
        "export SERVER_JVMFLAGS=\"-Xmx1g -Da.b=/conf/x -Dc.d=e\"",
        "#!/bin/sh\n# -Dno.no=1\nJVMFLAGS='-Da.b=/conf/x \n -Dc.d=e' # why\nexport JVMFLAGS\n",
        "X=$ZOOCFGDIR/x; JVMFLAGS=\"$JVMFLAGS -Da.b=${X}\"\nJVMFLAGS+=\" \\\n-Dc.d=${NONE:-e}\"",
        "JVMFLAGS=@$ZOOCFGDIR/java.options",
        "EXTRA_ARGS=\"-name zookeeper -XX:VMOptionsFile=$ZOOCFGDIR/java.options\"",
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
        format!("if [ -n \"$DEBUG\" ]; then\n  echo debug setup done\n  JVMFLAGS={flag}=true\nfi"),
        format!(": <<'DISABLED'\nJVMFLAGS={flag}=true\nDISABLED\n"),
        format!("JVMFLAGS={flag}=true\nunset JVMFLAGS"),
        format!("JVMFLAGS={flag}=true\nx && JVMFLAGS=\"$JVMFLAGS -Xmx1g\""),
        format!("JVMFLAGS={flag}=true\neval \"$(x)\""),
        format!("clear() {{ JVMFLAGS=; }}\nJVMFLAGS={flag}=true\nclear"),
        format!("x || return 0\nJVMFLAGS={flag}=true"),
        format!("x || exit 1\nJVMFLAGS={flag}=true"),
        format!("set -e\nx\nJVMFLAGS={flag}=true"),
        format!(": ${{X:?}}\nJVMFLAGS={flag}=true"),
        format!("JAVA_TOOL_OPTIONS={flag}=true"),
        format!("JVMFLAGS=\"{flag}=$(cat x)\""),
        format!("JVMFLAGS=\"{flag}=$SET_BY_ANOTHER_SCRIPT\""),
    ] {
        let error = evaluate_java_env(&text, "").unwrap_err();
        assert!(
            error.starts_with("/conf/java.env:")
                && error.contains("set sessionRequireClientSASLAuth in zoo.cfg"),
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
        "java.env:3: ignored: only a shell can tell the value of jute.maxbuffer",
    ] {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
    assert!(!warnings.contains("secret"));
}

#[test]
fn sourced_script_applies_unless_a_condition_guards_it() {
    for text in [
        ". $ZOOCFGDIR/login.sh >/dev/null",
        "F=$ZOOCFGDIR/login; source \"$F.sh\"",
    ] {
        let expected = vec!["zookeeper.enforce.auth.enabled=true".to_owned()];
        assert_eq!(evaluate_java_env(text, ""), Ok((expected, Vec::new())));
    }
    for text in [
        "[ -r x ] && . $ZOOCFGDIR/login.sh",
        "[ -r x ] && JVMFLAGS=@$ZOOCFGDIR/login.options",
        "if true; then . $ZOOCFGDIR/login.sh; fi",
    ] {
        let error = evaluate_java_env(text, "").unwrap_err();
        assert!(
            error.contains("set enforce.auth.enabled in zoo.cfg"),
            "{error}"
        );
    }
}

#[test]
fn script_that_cannot_be_followed_is_refused_with_its_file_and_line() {
    let nested = format!("\n{}:{}", "{ ".repeat(5000), "; }".repeat(5000));
    let doubling =
        String::from_iter((1..40).map(|n| format!("f{n}() {{ f{0}; f{0}; }}; ", n - 1))) + "\nf39";
    for (script, expected) in [
        (
            &b"\n. \"$(dirname \"$0\")/login.sh\""[..],
            "java.env:2: only a shell can tell which file",
        ),
        (
            b"\nfor f in $(ls /etc/*.sh); do . $f; done",
            "java.env:2: only a shell can tell which file",
        ),
        (
            b"\nfor f in /etc/{a,b}.sh; do . $f; done",
            "java.env:2: only a shell can tell which file",
        ),
        (
            b"\n. $ZOOCFGDIR/profile",
            "java.env:2: only a shell can tell which file line 1 of /conf/profile sources",
        ),
        (
            b"\nJVMFLAGS=@$(x)/options\nA=1",
            "java.env:2: only a shell can tell which file of options",
        ),
        (
            b"\n. $ZOOCFGDIR/loop.sh",
            "loop.sh:1: the scripts source one another",
        ),
        (b"A=1\nfi", "java.env:2: syntax error"),
        (
            b"# \xe4\nJVMFLAGS=-Da=\xe4",
            "java.env:2: this is not UTF-8",
        ),
        (b"#\0\n\0A\0=\0", "java.env:2: this is not UTF-8"),
        (
            b"JVMFLAGS=@$ZOOCFGDIR/latin.options",
            "latin.options:2: this is not UTF-8",
        ),
        (nested.as_bytes(), "java.env:2: commands are nested"),
        (
            doubling.as_bytes(),
            "java.env:2: the scripts have more than",
        ),
    ] {
        let error = evaluate_java_env(script, "").unwrap_err();
        assert!(
            error.starts_with(&format!("/conf/{expected}")),
            "{expected}: {error}"
        );
    }
}

#[test]
fn skipped_statements_leave_the_settings_that_they_cannot_affect() {
    let (login, buffer) = ("zookeeper.enforce.auth.enabled=true", "jute.maxbuffer=7");
    for (script, expected) in [
        (
            "# \u{fffd}\necho settings for production\nJVMFLAGS=-DIT",
            login,
        ),
        (
            "JVMFLAGS=-DIT\necho \"JVMFLAGS=$JVMFLAGS\"\nx || exit 1",
            login,
        ),
        (
            "if [ -z \"$JVMFLAGS\" ]; then JVMFLAGS=-Xmx1g; fi\nJVMFLAGS=\"$JVMFLAGS -DIT\"",
            login,
        ),
        (
            "log() { echo \"$1\"; return; }\nlog a\nJVMFLAGS=-DIT\nlog b",
            login,
        ),
        ("set -euo pipefail\nexport JAVA_TOOL_OPTIONS=-DIT", login),
        ("JVMFLAGS=-DIT\nx && export CLIENT_JVMFLAGS=\"-DIT\"", login),
        ("JVMFLAGS=\"${JVMFLAGS:--Da.b=$X -DIT}\"", login),
        ("JVMFLAGS=-DIT\nx && JVMFLAGS=\"$JVMFLAGS -Xmx1g\"", buffer),
        ("x || exit 1\nJVMFLAGS=-DIT", buffer),
        (
            "unset ZOO_DATADIR_AUTOCREATE_DISABLE JVMFLAGS\nJVMFLAGS=-DIT",
            login,
        ),
        (
            &("echo nothing to do in this case\n".repeat(40) + "JVMFLAGS=-DIT"),
            login,
        ),
    ] {
        let applied =
            evaluate_java_env(script.replace("IT", expected), "").map(|(applied, _)| applied);
        assert_eq!(applied, Ok(vec![expected.to_owned()]), "{script}");
    }
}

#[test]
fn options_from_a_command_are_named_in_a_warning() {
    let warnings = evaluate_java_env("JVMFLAGS=\"-Xmx1g $(cat options)\"", "")
        .unwrap()
        .1;
    assert!(
        warnings[0].starts_with("java.env: the options that depend on a command"),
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
        JvmFlags::load(&config).unwrap().check_ignored(|_| false)
    };
    for script in [
        r#"A=$(x); JVMFLAGS="${A:--Da.b=$X LOGIN}""#,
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
        r#"for f in $ZOOCFGDIR/conf.d/*; do [ -r "$f" ] && source "$f"; done"#,
        r#"L="b a"; for f in $L; do . "HERE/conf.d/$f.sh"; done"#,
        r#"for f in HERE/opt*; do JVMFLAGS="$JVMFLAGS $(cat $f)"; done"#,
        ". HERE/conf.d/*.sh",
        "JVMFLAGS=$(cat HERE/opt*)",
        "N=ion; JVMFLAGS=$(cat HERE/opt${N}s)",
        "JVMFLAGS=$(cat HERE/$UNKNOWN/a.sh)",
        "a() { cat HERE/options; }; b() { a; }; JVMFLAGS=$(b)",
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
        "JVMFLAGS=-Xmx$(( $(nproc) * 2 ))g",
        r#"for f in HERE/none.d/*.sh; do . "$f"; done; JVMFLAGS=LOGIN"#,
    ] {
        check(script).expect(script);
    }
}
