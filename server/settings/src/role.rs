//! Validates `electionAlg`, and checks `peerType` against the role in this server's `server.N` line.

use quorate_zoo_cfg::parser::{ConfigError, Reader};
use zk_wire::membership::{Role, ServerSpec};

use super::mode::Mode;

const PEER_TYPE: &str = "peerType";
const ELECTION: &str = "electionAlg";

/// Validates `electionAlg` and `peerType`. As in Apache, the server lines decide the role, because all members must
/// agree on it. A conflicting `peerType` only causes a warning.
pub(super) fn check(
    r: &Reader,
    mode: &Mode,
    joining: Option<&ServerSpec>,
) -> Result<(), ConfigError> {
    if r.int(ELECTION)? != 3 {
        return Err(r.invalid(
            ELECTION,
            "only election algorithm 3 is supported; remove the line",
        ));
    }
    let Some(peer_type) = r.text(PEER_TYPE) else {
        return Ok(());
    };
    let wanted = match peer_type.to_ascii_lowercase().as_str() {
        "observer" => Role::Observer,
        "participant" => Role::Participant,
        _ => return Err(r.invalid(PEER_TYPE, "write participant or observer")),
    };
    match mode {
        Mode::Standalone if wanted == Role::Observer => r.warn(format!(
            "{PEER_TYPE}={peer_type}: ignored, because this server is standalone"
        )),
        Mode::Standalone => {}
        Mode::Ensemble { sid, membership } => {
            let own = membership.servers.get(sid).or(joining);
            if let Some(own) = own.filter(|own| own.role != wanted) {
                let right = ServerSpec {
                    role: wanted,
                    ..own.clone()
                };
                r.warn(format!(
                    "{PEER_TYPE}={peer_type}: ignored, because the server line of this server has another role; to \
                     change the role, write server.{sid}={right} in the files of all members"
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use zk_wire::Sid;
    use zk_wire::membership::Membership;

    use super::*;
    use crate::JvmFlags;

    fn warnings(text: &str, mode: &Mode) -> Result<String, String> {
        let r = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        check(&r, mode, None).map_err(|e| e.to_string())?;
        Ok(r.check_unread_keys().unwrap().join("\n"))
    }

    fn member(id: i64) -> Mode {
        let text = "server.1=a:1:2;3\nserver.2=b:1:2:observer;3\n";
        Mode::Ensemble {
            sid: Sid(id),
            membership: Membership::parse(text).unwrap(),
        }
    }

    #[test]
    fn peer_type_mismatch_warning_shows_corrected_server_line() {
        let warning = warnings("peerType=observer", &member(1)).unwrap();
        let line = "server.1=a:1:2:observer;0.0.0.0:3 ";
        assert!(warning.contains(line), "{warning}");
        let warning = warnings("peerType=Participant", &member(2)).unwrap();
        assert!(warning.contains("server.2=b:1:2:participant"), "{warning}");
        assert_eq!(warnings("peerType=observer", &member(2)), Ok(String::new()));
        let alone = warnings("peerType=observer", &Mode::Standalone).unwrap();
        assert!(alone.contains("peerType=observer"), "{alone}");
    }

    #[test]
    fn invalid_peer_type_or_election_alg_is_rejected_in_every_mode() {
        for line in ["peerType=voter", "electionAlg=0", "electionAlg=4"] {
            for mode in [Mode::Standalone, member(1)] {
                let error = warnings(line, &mode).unwrap_err();
                assert!(error.contains(line), "{error}");
            }
        }
    }
}
