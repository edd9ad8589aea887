//! The description of itself that a server includes in each message between sites, and its JSON form.

use quorate_admin::site::Tombstone;
use quorate_admin::status::{ForkPage, LineagePage};
use quorate_observability::custody::{fork_page, lineage_page};
use serde::{Deserialize, Serialize};
use zk_core::site::{Identity, Standing};
use zk_wire::membership::{Membership, ServerSpec};
use zk_wire::timeline::{Fork, ForkKind, LineageClaim};
use zk_wire::{Epoch, Sid};

use super::known::registry_view;

/// The sender's standing, and the way to test its ports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "ServerStateText", try_from = "ServerStateText")]
pub(super) struct ServerState {
    pub(super) standing: Standing,
    /// The addresses at which other servers reach the sender.
    pub(super) line: ServerSpec,
    /// Whether the sender is the leader, and so listens on its quorum port.
    pub(super) leads: bool,
    /// The answer of the sender's election port to a probe; `None` while the sender is starting.
    pub(super) probe_token: Option<String>,
}

/// The wire format of [`ServerState`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServerStateText {
    server_id: i64,
    line: String,
    /// The id of the registry.
    lineage: Option<String>,
    removed: Vec<Tombstone>,
    history: HistoryText,
    config: String,
    leads: bool,
    serves: bool,
    yielded: bool,
    probe_token: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct HistoryText {
    lineage: Option<LineagePage>,
    forks: Vec<ForkPage>,
    epoch: u32,
}

impl From<ServerState> for ServerStateText {
    fn from(state: ServerState) -> Self {
        let (standing, identity) = (&state.standing, &state.standing.identity);
        let removed = identity.registry.removals.iter().map(|removal| Tombstone {
            site: String::new(),
            servers: (removal.servers.iter())
                .filter_map(|sid| u8::try_from(sid.0).ok())
                .collect(),
            version: removal.version,
        });
        Self {
            server_id: standing.sid.0,
            line: state.line.to_string(),
            lineage: identity.registry.id.clone(),
            removed: removed.collect(),
            history: HistoryText {
                lineage: identity.lineage.map(lineage_page),
                forks: identity.forks.iter().map(fork_page).collect(),
                epoch: identity.epoch.0,
            },
            config: standing.config.to_text(),
            leads: state.leads,
            serves: standing.serves,
            yielded: standing.has_yielded,
            probe_token: state.probe_token,
        }
    }
}

impl TryFrom<ServerStateText> for ServerState {
    type Error = String;

    fn try_from(text: ServerStateText) -> Result<Self, String> {
        let history = &text.history;
        let identity = Identity {
            registry: registry_view(text.lineage, &text.removed),
            lineage: history.lineage.as_ref().map(parse_lineage).transpose()?,
            forks: (history.forks.iter().map(parse_fork)).collect::<Result<_, _>>()?,
            epoch: Epoch(history.epoch),
        };
        Ok(Self {
            standing: Standing {
                sid: Sid(text.server_id),
                identity,
                config: Membership::parse(&text.config).map_err(|e| e.to_string())?,
                serves: text.serves,
                has_yielded: text.yielded,
            },
            line: ServerSpec::parse(&text.line).map_err(|e| e.to_string())?,
            leads: text.leads,
            probe_token: text.probe_token,
        })
    }
}

fn parse_hex(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(|e| e.to_string())
}

fn parse_lineage(page: &LineagePage) -> Result<LineageClaim, String> {
    let (id, is_final) = (parse_hex(&page.id)?, page.is_final);
    Ok(LineageClaim { id, is_final })
}

fn parse_fork(page: &ForkPage) -> Result<Fork, String> {
    let kind = match page.kind.as_str() {
        ForkPage::RESTORE => ForkKind::Restore,
        ForkPage::FORCED_RECOVERY => ForkKind::ForcedRecovery,
        _ => return Err("unknown kind of fork".into()),
    };
    Ok(Fork {
        id: parse_hex(&page.id)?,
        kind,
        at: page.zxid,
        epoch: Epoch(page.epoch),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// A state with a value in every field.
    pub(in crate::site) fn state(config: &str) -> ServerState {
        let fork =
            json!({"id": "ff", "kind": "forced-recovery", "zxid": "0x500000002", "epoch": 7});
        let text = json!({
            "serverId": 9, "line": "[fd00::1]:1:2", "lineage": "l", "config": config,
            "removed": [{"site": "west", "servers": [1, 2], "version": 4}],
            "history": {"lineage": {"id": "a", "final": true}, "forks": [fork], "epoch": 8},
            "leads": false, "serves": true, "yielded": true, "probeToken": "t",
        });
        serde_json::from_value(text).unwrap()
    }
}
