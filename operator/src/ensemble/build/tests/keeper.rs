//! Tests the effect of `spec.keeperExtensions` on `zoo.cfg` and on the pod templates.

use super::*;
use crate::ensemble::validate::{InvalidSpec, validate};
use crate::fixtures::{defaults, ensemble, valid_from_ensemble, valid_with_backup};

const SWITCH: &str = "quorate.keeperExtensions";
const WORDS: &str = "4lw.commands.whitelist";

fn enabled(mut ensemble: ValidatedEnsemble) -> ValidatedEnsemble {
    ensemble.keeper_extensions = true;
    ensemble
}

/// Returns the lines of `zoo.cfg` that contain `text`.
fn lines_with(ensemble: &ValidatedEnsemble, text: &str) -> Vec<String> {
    let data = build_of(ensemble).config.data.unwrap();
    let lines = data["zoo.cfg"].lines().filter(|line| line.contains(text));
    lines.map(str::to_owned).collect()
}

#[test]
fn keeper_extensions_setting_is_rendered_only_when_enabled() {
    for ensemble in [valid(3), valid_from_ensemble(3)] {
        assert!(lines_with(&ensemble, SWITCH).is_empty());
        assert!(lines_with(&ensemble, "ftfl").is_empty());
        let lines = lines_with(&enabled(ensemble), SWITCH);
        assert_eq!(lines, ["quorate.keeperExtensions=true"]);
    }
}

#[test]
fn enabling_keeper_extensions_changes_the_template_of_every_server_group() {
    // Pin the config hash, as a running ensemble does, so that only a setting that needs a restart changes the template.
    let fingerprint = |ensemble: &ValidatedEnsemble, servers: ServerGroup<'_>| {
        let pinned = BTreeMap::from([(servers.set_name(ensemble), "0".repeat(32))]);
        template_fingerprint(ensemble, servers, &pinned.into())
    };
    let (observed, backed_up) = (valid_with_observers(3), valid_with_backup());
    let zone = observed.observers.groups.first().unwrap();
    for (off, servers) in [
        (&observed, ServerGroup::Voters),
        (&observed, ServerGroup::Observers(zone)),
        (&backed_up, ServerGroup::Backup),
    ] {
        let on = enabled(off.clone());
        let name = servers.set_name(off);
        assert_ne!(
            fingerprint(off, servers),
            fingerprint(&on, servers),
            "{name}"
        );
    }
}

#[test]
fn keeper_four_letter_words_are_appended_to_the_default_or_user_whitelist() {
    assert_eq!(
        lines_with(&enabled(valid(3)), WORDS),
        [format!(
            "{WORDS}=ruok,srvr,stat,mntr,conf,isro,ftfl,apiv,lgif,dirs"
        )]
    );
    for (prefix, given, expected) in [
        ("", "ruok", "ruok,ftfl,apiv,lgif,dirs"),
        ("zookeeper.", "ruok, mntr", "ruok, mntr,ftfl,apiv,lgif,dirs"),
        ("", "*", "*"),
    ] {
        let (mut ensemble, key) = (enabled(valid(3)), format!("{prefix}{WORDS}"));
        ensemble.config.insert(key.clone(), given.to_owned());
        assert_eq!(lines_with(&ensemble, WORDS), [format!("{key}={expected}")]);
    }
}

#[test]
fn keeper_extensions_key_in_spec_config_is_rejected() {
    for key in [SWITCH.to_owned(), format!("zookeeper.{SWITCH}")] {
        let mut object = ensemble(3);
        object.spec.keeper_extensions = true;
        object.spec.config.insert(key.clone(), "false".to_owned());
        let refusal = validate(&object, &defaults()).unwrap().err();
        assert_eq!(refusal, Some(InvalidSpec::ConfigKeyOwned(key)));
    }
}
