//! Golden tests that run the scripts in `tests/scenarios/` and compare the servers' output with the recorded output.
//! `docs/internals/scenarios.md` describes the syntax.

mod player;

use std::path::Path;
use std::{env, fs};

use player::Player;

/// Runs the scenario script `text`, and returns it with the recorded output replaced by the actual output.
fn play(text: &str) -> String {
    let mut player = None;
    let mut played = Vec::new();
    for line in text.lines() {
        if line.starts_with("scenario ") {
            player = None;
        }
        if !line.starts_with("< ") {
            played.push(line.to_owned());
        }
        let Some(command) = line.strip_prefix("> ") else {
            let is_known = ["scenario ", "< ", "#"]
                .iter()
                .any(|start| line.starts_with(start));
            assert!(is_known || line.is_empty(), "`{line}` is no command");
            continue;
        };
        let words: Vec<&str> = command.split_whitespace().collect();
        match &mut player {
            None => player = Some(Player::new(&words)),
            Some(player) => played.extend(player.answer(&words).iter().map(|a| format!("< {a}"))),
        }
    }
    played.join("\n") + "\n"
}

#[test]
fn replies_match_the_golden_scenario_files() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let mut scenarios = 0;
    for file in fs::read_dir(directory).unwrap() {
        let file = file.unwrap().path();
        let text = fs::read_to_string(&file).unwrap();
        let text = text.trim_start_matches('\u{feff}');
        scenarios += text.matches("\nscenario ").count();
        let played = play(text);
        if env::var_os("QUORATE_BLESS").is_some() {
            fs::write(&file, played).unwrap();
            continue;
        }
        let (mut expected, mut got) = (text.lines(), played.lines());
        for number in 1..=text.lines().count() + 1 {
            let (expected, got) = (expected.next(), got.next());
            assert_eq!(expected, got, "{}:{number}", file.display());
        }
    }
    assert!(scenarios > 10, "only {scenarios} scenarios");
}
