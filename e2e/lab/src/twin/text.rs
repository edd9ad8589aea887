//! Parses and prints the text format of scripts. A printed script can be pasted into a scenario.
//! `docs/internals/scenarios.md` describes the syntax.

mod arguments;
mod requests;
mod steps;

pub use requests::name;
pub use steps::parse;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::twin::random::ScriptGenerator;
    use crate::twin::request::Frame;
    use crate::twin::script::{Line, Step, print};

    fn lines(text: &str) -> anyhow::Result<Vec<Line>> {
        parse(&text.lines().collect::<Vec<_>>())
    }

    #[test]
    fn generated_script_round_trips_through_print_and_parse() {
        for seed in 0..100 {
            let steps = ScriptGenerator::new(seed, seed % 2 == 0).script();
            let read = lines(&print(&steps)).unwrap();
            let read: Vec<Step> = read.into_iter().map(|line| line.step).collect();
            assert!(read == steps, "seed {seed}");
        }
    }

    #[test]
    fn parsed_request_encodes_to_expected_wire_bytes() {
        let read = lines("7> multi cut=24\n     setData \"@\\xff\" data=y*2\n   ping").unwrap();
        let Step::Send(7, requests) = &read[0].step else {
            panic!("{read:?}");
        };
        let frame = Frame {
            prefix: "/p",
            base: 0,
        };
        assert_eq!(
            requests[0].encode(1, frame),
            b"\0\0\0\x20\0\0\0\x01\0\0\0\x0e\0\0\0\x05\0\xff\xff\xff\xff\0\0\0\x03/p\xff\0\0\0\x02yy\xff\xff"
        );
        assert_eq!(requests.len(), 2);
    }

    #[test]
    fn script_syntax_errors_are_rejected_with_cause() {
        for (text, why) in [
            ("0> get @", "no operation \"get\""),
            ("0> getData", "path is missing"),
            ("0> getData @ wach", "unexpected"),
            ("0> setData @ version=1 version=2", "unexpected"),
            ("0> setData @ version=one", "not a number"),
            ("0> create @ acl=world:anyone", "PERMISSIONS SCHEME:ID"),
            ("0> create \"@", "no closing quote"),
            ("0> create \"\\q\"", "unknown escape"),
            ("0> setWatches data=[@", "no closing bracket"),
            ("0> raw 0x123", "pairs of hex digits"),
            ("0> connect at=observer", "leader, follower"),
            ("0> connect\n   ping", "only requests continue"),
            ("0> ping\n     ping", "only a multi"),
            ("0> ping\n  ping", "not aligned"),
            ("differs apache=a quorate=b", "no step before it"),
            ("connect", "no such step"),
        ] {
            let error = format!("{:#}", lines(text).unwrap_err());
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
