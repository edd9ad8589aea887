//! Validates `spec.listeners`, including rules that the CRD cannot express.

use std::collections::BTreeSet;

use quorate_crd::{ClientTlsMode, Listener, ListenerTls};

use super::network::is_label_key;
use super::tls::TlsSpec;
use super::{InvalidSpec, is_rfc1035_label};

/// Maximum number of listeners per ensemble.
const LISTENERS_MAX: usize = 8;

/// Maximum length of a listener's name, which is combined with the ensemble's name into a Service name.
const NAME_LEN_MAX: usize = 20;

/// Validates `spec.listeners` and returns a copy.
pub(super) fn read(listeners: &[Listener], tls: &TlsSpec) -> Result<Vec<Listener>, InvalidSpec> {
    let mut names = BTreeSet::new();
    for (index, listener) in listeners.iter().enumerate() {
        let wrong = |why| Err(InvalidSpec::Listener(listener.name.clone(), why));
        if index >= LISTENERS_MAX {
            return wrong("at most 8 are allowed; remove it");
        }
        if !is_rfc1035_label(&listener.name, NAME_LEN_MAX) {
            return wrong(
                "its name must start with a letter and have at most 20 characters of a-z, 0-9 and \
                          '-'",
            );
        }
        if !names.insert(&listener.name) {
            return wrong("another listener has the same name; rename one of them");
        }
        if listener.tls == ListenerTls::Require && tls.client == ClientTlsMode::Disabled {
            return wrong(
                "it has no port while tls.client.mode is Disabled; set tls.client.mode to Allow",
            );
        }
        if !listener.annotations.keys().all(|key| is_label_key(key)) {
            return wrong(
                "the key of an annotation must be at most 63 letters, digits, '.', '_' and '-', optionally \
                 after a domain and '/'; correct it",
            );
        }
    }
    Ok(listeners.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::listener;

    #[test]
    fn invalid_listener_is_rejected_with_the_reason() {
        let off = crate::fixtures::valid(3).tls;
        let named = |name: &str| Listener {
            name: name.to_owned(),
            ..listener()
        };
        assert_eq!(
            read(&[named("edge"), named("a-1")], &off).map(|found| found.len()),
            Ok(2)
        );
        let annotated = Listener {
            annotations: [("a b".to_owned(), String::new())].into(),
            ..listener()
        };
        let with_tls = Listener {
            tls: ListenerTls::Require,
            ..listener()
        };
        let many: Vec<Listener> = (0..9).map(|number| named(&format!("l{number}"))).collect();
        for (listeners, part) in [
            (vec![named("")], "start with a letter"),
            (vec![named("1st")], "start with a letter"),
            (vec![named("a-")], "start with a letter"),
            (vec![named(&"a".repeat(21))], "at most 20"),
            (vec![named("edge"), named("edge")], "same name"),
            (vec![annotated], "an annotation"),
            (vec![with_tls.clone()], "no port"),
            (many, "at most 8"),
        ] {
            let refused = read(&listeners, &off).unwrap_err().to_string();
            assert!(refused.contains(part), "{part:?} is not in {refused:?}");
        }
        let on = TlsSpec {
            client: ClientTlsMode::Allow,
            ..off
        };
        assert_eq!(
            read(std::slice::from_ref(&with_tls), &on),
            Ok(vec![with_tls])
        );
    }
}
