//! Advice after common mistakes. It is printed only on a terminal, so that scripts get exactly zkCli's output.

use zk_client::code::CONNECTION_LOSS;
use zk_wire::client::ErrorCode;

use crate::failure::Failure;
use crate::options::ParsedCommand;

/// Returns the advice after the command `name`, if there is any. `is_only_command` says that the session ends with it.
pub(crate) fn after(
    name: &str,
    parsed: &ParsedCommand,
    outcome: &Result<(), Failure>,
    is_only_command: bool,
) -> Option<&'static str> {
    let Err(failure) = outcome else {
        return match name {
            "addWatch" if is_only_command => Some(
                "The watch has ended with this command. `watch PATH` follows changes until Ctrl-C.",
            ),
            "addauth" if is_only_command => Some(
                "The login has ended with this command. Run `quorate cli` without a command, and log in there.",
            ),
            "create" if is_only_command && parsed.has("e") => {
                Some("The ephemeral znode disappears with this command's session.")
            }
            _ => None,
        };
    };
    let is = |code: ErrorCode| failure.code() == Some(code.to_wire());
    let is_split = parsed.args.len() > 2 && (is(ErrorCode::InvalidAcl) || failure.code().is_none());
    Some(match name {
        _ if failure.message().starts_with("Path must start with") => {
            "Paths are absolute, such as /app/config."
        }
        "create" | "set" if is_split => {
            r#"Quote data that has spaces, such as '{"a": 1}'. The word after the data is an ACL for create, and a version for set."#
        }
        "create" if is(ErrorCode::NoNode) => {
            "Its parent is missing. `create -p` creates missing parents."
        }
        "create" if is(ErrorCode::NodeExists) => "`set PATH DATA` changes an existing znode.",
        "set" if is(ErrorCode::NoNode) => "`create PATH DATA` creates it.",
        "delete" if is(ErrorCode::NotEmpty) => "`deleteall PATH` also deletes its children.",
        _ if is(ErrorCode::NoAuth) => {
            "`whoami` shows your identities, and `addauth digest USER:PASSWORD` logs in."
        }
        _ if failure.code() == Some(CONNECTION_LOSS) => {
            "No server has answered. Check -server, and whether the servers need TLS."
        }
        _ => return None,
    })
}
