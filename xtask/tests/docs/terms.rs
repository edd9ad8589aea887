//! Checks that user-facing text uses the project's terminology, and tests the checker itself.

use xtask::docs::{root, terms};

const PAGE: &str = "# Work\n\n## Terms\n\n\
                    | say | not |\n|---|---|\n\
                    | leadership transfer | steered, `hand-over`, `pass on the lead` |\n\
                    | bootstrap | `vouch` |\n\n\
                    ## More\n\n| a | `steered` |\n|---|---|\n| b | `follow` |\n";

/// Formats each finding of the terminology check as its report line.
fn reported(findings: &[terms::Finding]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}

#[test]
fn user_facing_texts_contain_no_banned_phrase() {
    let found = terms::check(&root()).unwrap();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn banned_phrase_is_reported_with_its_line_and_the_preferred_term() {
    let phrases = terms::phrases(PAGE).unwrap();
    let transfer = "\"pass on the lead\": the term is \"leadership transfer\"";
    for (text, expected) in [
        ("It passes on the lead.", format!("1: {transfer}")),
        ("a\nPassed on the lead", format!("2: {transfer}")),
        ("# passing on\n# the lead", format!("1: {transfer}")),
        (
            "\n\nnobody vouched",
            "3: \"vouch\": the term is \"bootstrap\"".to_owned(),
        ),
    ] {
        assert_eq!(
            reported(&terms::find(&phrases, text)),
            [expected],
            "{text:?}"
        );
    }
    for good in [
        "the others follow, steered by nobody",
        "zk_hand_overs_total, quorate.handOver, ZkHandOverFailed",
        "it passes on the leader's answer",
    ] {
        assert!(terms::find(&phrases, good).is_empty(), "{good:?}");
    }
}

#[test]
fn phrase_check_covers_strings_and_help_texts_but_not_comments_or_tests() {
    let phrases = terms::phrases(PAGE).unwrap();
    let lines = |source: &str| -> Vec<usize> {
        let found = terms::find_in_source(&phrases, source).unwrap();
        found.iter().map(|finding| finding.line).collect()
    };
    for shown in [
        "const A: &str = \"a hand-over\";",
        "fn f() { info!(\"{}: a hand-over\", 1); }",
        "#[error(\"a hand-over of {0}\")]\nstruct A(u8);",
        "#[derive(Debug, clap::Args)]\nstruct A {\n    /// How to pass on\n    /// the lead.\n    a: u8,\n}",
        "mod a {\n    #[derive(JsonSchema)]\n    enum A {\n        /// A hand-over.\n        A,\n    }\n}",
        "fn f() {\n    g(\n        \"pass \\\n         on the lead\",\n    );\n}",
    ] {
        assert_eq!(lines(shown).len(), 1, "{shown}");
    }
    assert_eq!(lines("\n\nconst A: &str = \"\n a hand-over\";"), [4]);
    for hidden in [
        "/// A hand-over.\nfn f() {}",
        "list! {\n    /// A hand-over.\n    a;\n}",
        "#[derive(Debug)]\nstruct A {\n    /// A hand-over.\n    a: u8,\n}",
        "#[expect(lint, reason = \"a hand-over\")]\nfn f() {}",
        "#[cfg(test)]\nmod tests {\n    const A: &str = \"a hand-over\";\n}",
    ] {
        assert_eq!(lines(hidden), [0; 0], "{hidden}");
    }
}
