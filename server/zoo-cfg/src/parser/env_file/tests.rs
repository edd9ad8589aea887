//! Compares the settings that are applied with those that bash would pass to Java, on generated scripts.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::keys::{is_security, unprefixed};
use crate::parser::JvmFlags;

/// Each line is a statement. `VAR`, `WORD` and `BODY` stand for a variable, a value and statements.
const PLAIN: &[&str] = &[
    "VAR=WORD",
    "VAR=WORD VAR=WORD",
    "VAR+=' 'WORD",
    "export VAR=WORD",
    "export VAR=WORD VAR VAR=WORD",
    "export \"VAR=$VAR OPTION\"",
    "VAR=WORD # VAR=OPTION",
    ". \"$ZOOCFGDIR/more.sh\"",
];

const OTHER: &[&str] = &[
    "echo debug setup done",
    "echo \"if $VAR\" >/dev/null",
    "if TEST; then\necho done\nBODY\nfi",
    "if TEST; then BODY\nelif TEST; then BODY\nelse BODY\nfi",
    "TEST && VAR=WORD",
    "TEST || export VAR=WORD",
    "VAR=WORD | true",
    "VAR=WORD &",
    "VAR=WORD true",
    "(\nBODY\n)",
    "{\nBODY\n}",
    "case $HOME in /*) BODY\n;; *) BODY\n;; esac",
    "for VAR in WORD WORD; do\nBODY\ndone",
    "for file in \"$ZOOCFGDIR\"/m*.sh; do . \"$file\"; done",
    "while false; do\nBODY\ndone",
    ": <<'END'\nVAR=WORD\nEND",
    "cat <<-END >/dev/null\n\tunset VAR\n\tEND",
    "unset VAR",
    "name=VAR; unset \"$name\"",
    "read -r VAR <<<WORD",
    "read -r VAR <\"$ZOOCFGDIR/options\"",
    "printf -v VAR %s WORD",
    ": \"${VAR:=OPTION}\"",
    "declare -x VAR=WORD",
    "readonly VAR",
    "change() {\nVAR=WORD\nreturn\n}",
    "change",
    "TEST && return",
    "TEST && exit",
    "set -e",
    "TEST",
    "TEST && . \"$ZOOCFGDIR/more.sh\"",
];

const WORDS: &[&str] = &[
    "OPTION",
    "''",
    "'OPTION OPTION'",
    "\"$VAR OPTION\"",
    "\"OPTION ${VAR}\"",
    "\"OPTION \\\n OPTION\"",
    "OPTION\\ OPTION",
    "$VAR",
    "\"${VAR:-OPTION}\"",
    "${VAR-'OPTION'}",
];

const UNKNOWN_WORDS: &[&str] = &[
    "\"${VAR:+OPTION}\"",
    "\"$(echo OPTION) OPTION\"",
    "`echo \"$VAR\"`",
    "\"$VAR $(cat \"$ZOOCFGDIR/options\")\"",
    "\"$(cat \"$ZOOCFGDIR\"/opt*)\"",
    "$'OPTION\\tOPTION'",
];

const OPTIONS: &[&str] = &[
    "-Xmx1g",
    "-Dzookeeper.skipACL=yes",
    "-Dzookeeper.skipACL=no",
    "-Dzookeeper.enforce.auth.enabled=true",
    "-Dzookeeper.enforceQuota=true",
    "-Djute.maxbuffer=1",
    "-Djute.maxbuffer=2",
    "-Dzookeeper.snapCount=7",
];

struct Generator {
    random: ChaCha8Rng,
    /// The share of statements and words that need a shell, in percent.
    other_percent: u32,
}

impl Generator {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.random.next_u32() as usize % choices.len()]
    }

    fn pick_either(&mut self, plain: &[&'static str], other: &[&'static str]) -> &'static str {
        let is_other = self.random.next_u32() % 100 < self.other_percent;
        self.pick(if is_other { other } else { plain })
    }

    fn script(&mut self, statements: usize) -> String {
        let mut text = "BODY\n".repeat(statements);
        for placeholder in ["BODY", "WORD", "TEST", "VAR", "OPTION"] {
            while text.contains(placeholder) {
                let part = match placeholder {
                    "BODY" => self.pick_either(PLAIN, OTHER),
                    "WORD" => self.pick_either(WORDS, UNKNOWN_WORDS),
                    "TEST" => self.pick(&["true", "false", "[ -n \"$VAR\" ]"]),
                    "VAR" => self.pick(&[
                        "SERVER_JVMFLAGS",
                        "JVMFLAGS",
                        "MY_JVMFLAGS",
                        "CLIENT_JVMFLAGS",
                    ]),
                    _ => self.pick(OPTIONS),
                };
                text = text.replacen(placeholder, part, 1);
            }
        }
        text
    }
}

/// Returns the properties in the variables for Java's command line after bash has sourced `java.env`, and whether that script
/// has made bash exit.
fn exported_by_bash(directory: &Path) -> (BTreeMap<String, String>, bool) {
    let script = "exec 3>&1 >/dev/null; trap 'echo ${ended:-exited} $SERVER_JVMFLAGS $JVMFLAGS >&3' EXIT\n\
                  . \"$ZOOCFGDIR/java.env\"; ended=returned";
    let mut bash = Command::new("bash");
    bash.env_clear().env("PATH", std::env::var("PATH").unwrap());
    let output = bash
        .env("ZOOCFGDIR", directory)
        .args(["-c", script])
        .output()
        .unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    let options = output.split_whitespace();
    let properties = options.filter_map(|option| option.strip_prefix("-D")?.split_once('='));
    let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
    (properties.collect(), output.starts_with("exited"))
}

/// Returns whether the server would start.
fn check_against_bash(directory: &Path, case: &str) -> bool {
    let environment = |name: &str| (name == "ZOOCFGDIR").then(|| directory.display().to_string());
    let flags =
        JvmFlags::of_server(directory, environment).unwrap_or_else(|error| panic!("{case}{error}"));
    let Ok(warnings) = flags.check_ignored(|_| false) else {
        return false;
    };
    let definitions = flags.definitions.iter();
    let applied =
        BTreeMap::from_iter(definitions.map(|flag| (flag.name.clone(), flag.value.clone())));
    let (exported, has_exited) = exported_by_bash(directory);
    for name in applied.keys().chain(exported.keys()) {
        let key = unprefixed(name);
        // After an exit, Apache would not start at all, so only security settings have to be held back.
        if has_exited && !is_security(key) {
            continue;
        }
        let is_reported = !is_security(key)
            && warnings
                .iter()
                .any(|warning| warning.contains(&format!("set {key} in zoo.cfg")));
        assert!(
            applied.get(name) == exported.get(name) || is_reported && !applied.contains_key(name),
            "{case}{name}: applied {applied:?}, but bash has {exported:?}; {warnings:?}"
        );
    }
    true
}

#[test]
fn applied_settings_equal_those_that_bash_exports_or_the_server_refuses_to_start() {
    let seeds = if std::env::var_os("QUORATE_EXHAUSTIVE").is_some() {
        3000
    } else {
        600
    };
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let mut started_with_skipped_statements = 0;
    for seed in 0..seeds {
        let other_percent = [0, 15, 30][usize::try_from(seed % 3).unwrap()];
        let mut generator = Generator {
            random: ChaCha8Rng::seed_from_u64(seed),
            other_percent,
        };
        let (script, more) = (
            generator.script(4),
            (generator.script(2).replace(". \"$ZOOCFGDIR/more.sh\"", ":"))
                .replace(". \"$file\"", ":"),
        );
        let options = generator.pick(OPTIONS);
        for (name, text) in [
            ("java.env", script.as_str()),
            ("more.sh", &more),
            ("options", options),
        ] {
            fs::write(directory.join(name), text).unwrap();
        }
        let case = format!(
            "seed {seed}\n--- java.env\n{script}--- more.sh\n{more}--- options\n{options}\n"
        );
        let starts = check_against_bash(directory, &case);
        assert!(
            starts || other_percent > 0,
            "{case}a plain script was refused"
        );
        started_with_skipped_statements += u64::from(starts && other_percent > 0);
    }
    assert!(
        started_with_skipped_statements > seeds / 6,
        "{started_with_skipped_statements} of {seeds}"
    );
}
