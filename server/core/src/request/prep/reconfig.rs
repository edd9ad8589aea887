//! Validates a reconfig request and builds its transaction. Makes the same checks in the same order as Apache's
//! `PrepRequestProcessor.pRequest2Txn` and `QuorumPeerConfig.parseDynamicConfig`.
//!
//! The client receives only an error code. The leader logs the reason.

use bytes::Bytes;
use zk_wire::client::ErrorCode;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::data::perms;
use zk_wire::election::MESSAGE_LEN_MAX;
use zk_wire::membership::{HostPort, Membership, Role, ServerSpec};
use zk_wire::txn::TxnBody;
use zk_wire::{DecodeError, Sid};

use super::Prep;
use crate::db::{CONFIG_PATH, member_without_address};
use crate::request::acl::is_super;
use crate::status::PeerEvent;

/// Maximum number of characters logged for a refusal. The reason quotes client input, which can be a megabyte long.
const REASON_CHARS_MAX: usize = 300;

/// Maximum size of the membership config in bytes. It must fit into an election vote, which carries it.
const CONFIG_LEN_MAX: u64 = MESSAGE_LEN_MAX as u64 / 2;

/// The syntax hint in error messages about a malformed joining server.
const JOINING: &str =
    "expected server.N=host:quorumPort:electionPort[:role];[clientAddress:]clientPort";

/// A refused reconfig: the error code for the client, and the reason for the log.
#[derive(Debug)]
struct Refusal {
    code: ErrorCode,
    reason: String,
}

fn bad_arguments(why: impl Into<String>) -> Refusal {
    let (code, why) = (ErrorCode::BadArguments, why.into());
    Refusal { code, reason: why }
}

/// Builds a `MarshallingError` refusal, for input on which Apache's parser throws an uncaught exception.
fn marshalling_error(why: impl Into<String>) -> Refusal {
    let (code, why) = (ErrorCode::MarshallingError, why.into());
    Refusal { code, reason: why }
}

impl Prep<'_> {
    /// Prepares the transaction for a reconfig. If the request is refused, records the reason for the log.
    pub(super) fn reconfig(&mut self, request: &ReconfigRequest) -> Result<TxnBody, ErrorCode> {
        self.next_config(request)
            .map_err(|Refusal { code, reason: why }| {
                let mut ids = self.context.auth.iter();
                let address = ids.find(|id| id.scheme.as_deref() == Some("ip"));
                let client = address.and_then(|id| id.id.clone()).unwrap_or_default();
                let why = why.chars().take(REASON_CHARS_MAX).collect();
                let refused = PeerEvent::ReconfigRefused {
                    client,
                    reason: why,
                };
                self.outstanding.note_refused(refused);
                code
            })
    }

    fn next_config(&mut self, request: &ReconfigRequest) -> Result<TxnBody, Refusal> {
        let refused = |code, why: &str| Refusal {
            code,
            reason: why.to_owned(),
        };
        let settings = self.context.cfg.reconfig;
        if !settings.enabled {
            let why = "reconfiguration is off; set reconfigEnabled=true on all servers to allow it";
            return Err(refused(ErrorCode::ReconfigDisabled, why));
        }
        if settings.needs_super && !is_super(self.context.auth) {
            let why = "with skipACL, this needs an administrator; use quorate members";
            return Err(refused(ErrorCode::ReconfigDisabled, why));
        }
        let writes = self.context.session_check.write;
        writes.map_err(|code| refused(code, "the client's session may not write"))?;
        if self.context.cfg.membership.is_none() {
            let why =
                "this server is standalone; set standaloneEnabled=false to make it an ensemble";
            return Err(refused(ErrorCode::Unimplemented, why));
        }
        let ensemble = self.context.ensemble;
        if ensemble.proposed().is_some() {
            let why = "another reconfiguration is in progress";
            return Err(refused(ErrorCode::ReconfigInProgress, why));
        }
        let current = ensemble.committed();
        if request.from_config != -1 && request.from_config != current.version {
            let (wanted, version) = (request.from_config, current.version);
            let why = format!("it expects config {wanted:x}, but config {version:x} is in force");
            return Err(refused(ErrorCode::BadVersion, &why));
        }
        let mut next = match &request.new_members {
            Some(text) => parse_full_membership(text, settings.standalone_enabled)?,
            None => apply_incremental(current, request)?,
        };
        check_addresses(&next, settings.multi_address)?;
        let fewest = if settings.standalone_enabled { 2 } else { 1 };
        let voters = next.voters().count();
        if voters < fewest {
            let why =
                format!("the number of voters would be {voters}, and at least {fewest} are needed");
            let hint = "; standaloneEnabled=false allows a single voter";
            return Err(bad_arguments(why + if fewest == 2 { hint } else { "" }));
        }
        if !next.is_quorum(self.context.synced.iter().copied()) {
            let why = "too few of the new voters are in sync with the leader; start them first, as observers";
            return Err(refused(ErrorCode::NewConfigNoQuorum, why));
        }
        let fails = |code| {
            refused(
                code,
                "the client has no permission to write /zookeeper/config",
            )
        };
        let mut node = self.node(CONFIG_PATH).map_err(fails)?;
        self.require(&node, perms::WRITE).map_err(fails)?;
        let zxid = self.context.zxid;
        next.version = zxid.to_wire();
        let data = Some(bounded_text(&next, self.context.cfg.limits.txn_bytes)?);
        node.stat.version = -1;
        node.stat.mzxid = zxid.to_wire();
        node.stat.mtime = self.context.time_ms;
        self.outstanding
            .set(CONFIG_PATH, zxid, node, data.as_deref());
        Ok(TxnBody::SetData {
            path: CONFIG_PATH.to_owned(),
            data,
            version: -1,
            reconfig: true,
        })
    }
}

/// Refuses a config with addresses that other servers cannot use.
fn check_addresses(next: &Membership, multi_address: bool) -> Result<(), Refusal> {
    if next.first_multi_address_server().is_some() && !multi_address {
        let why =
            "a server has several addresses; set multiAddress.enabled=true on all servers first";
        return Err(bad_arguments(why));
    }
    if let Some(sid) = member_without_address(next) {
        return Err(bad_arguments(format!(
            "the address of server {sid} is unknown, because zoo.cfg does not list it; add its line or remove it in \
             this request"
        )));
    }
    Ok(())
}

/// Serializes a config. Fails if it is too large for an election vote or for a transaction of `txn_bytes`.
fn bounded_text(config: &Membership, txn_bytes: u64) -> Result<Bytes, Refusal> {
    let (text, len_max) = (config.to_text(), CONFIG_LEN_MAX.min(txn_bytes / 2));
    if text.len() as u64 > len_max {
        return Err(bad_arguments(format!(
            "the list of members would exceed {len_max} bytes"
        )));
    }
    Ok(text.into())
}

fn parse_sid(text: &str) -> Result<Sid, Refusal> {
    let number = text.parse::<i64>();
    let refusal = |_| marshalling_error(format!("{text:?} is not a server id"));
    number.map(Sid).map_err(refusal)
}

fn parse_spec(text: &str) -> Result<ServerSpec, Refusal> {
    ServerSpec::parse(text.trim()).map_err(|e| bad_arguments(e.to_string()))
}

/// Splits a list at `separator`, trims the parts, and drops the empty ones.
fn split(text: Option<&str>, separator: char) -> impl Iterator<Item = &str> {
    let parts = text.into_iter().flat_map(move |t| t.split(separator));
    parts.map(str::trim).filter(|part| !part.is_empty())
}

/// Applies an incremental reconfig to `current`: removes the leaving servers and adds the joining ones.
fn apply_incremental(
    current: &Membership,
    request: &ReconfigRequest,
) -> Result<Membership, Refusal> {
    if !current.groups.is_empty() {
        let why =
            "with groups, the members can only be replaced as a whole (reconfig -members, -file)";
        return Err(bad_arguments(why));
    }
    let mut next = current.clone();
    for leaving in split(request.leaving.as_deref(), ',') {
        next.servers.remove(&parse_sid(leaving)?);
    }
    for joining in split(request.joining.as_deref(), ',') {
        let mut parts = split(Some(joining), '=');
        let (Some(key), Some(value), None) = (parts.next(), parts.next(), parts.next()) else {
            return Err(bad_arguments(format!("{joining:?}: {JOINING}")));
        };
        let sid = parse_sid(key.rsplit('.').next().unwrap_or_default())?;
        let server = parse_spec(value)?;
        if server.client.is_none() {
            return Err(bad_arguments(format!(
                "{joining:?} has no client port: {JOINING}"
            )));
        }
        let mut others = next.servers.iter().filter(|(other, _)| **other != sid);
        if let Some((other, _)) = others.find(|(_, other)| share_an_address(&server, other)) {
            let why = format!("{joining:?} has the same address and port as server {other}");
            return Err(bad_arguments(why));
        }
        next.servers.insert(sid, server);
    }
    next.check_ids().map_err(|e| bad_arguments(e.to_string()))?;
    Ok(next)
}

/// Whether two servers have a host and port in common. Wildcard addresses are ignored.
fn share_an_address(a: &ServerSpec, b: &ServerSpec) -> bool {
    let addresses = |spec: &ServerSpec| -> Vec<HostPort> {
        let of_peers = [spec.quorum_addresses(), spec.election_addresses()].concat();
        let all = of_peers.into_iter().chain(spec.client.clone());
        all.filter(|place| place.host != "0.0.0.0" && place.host != "::")
            .collect()
    };
    let theirs = addresses(b);
    addresses(a).iter().any(|mine| theirs.contains(mine))
}

/// Parses the complete member list of a non-incremental reconfig: Java properties syntax, with commas as line breaks.
fn parse_full_membership(text: &str, standalone_enabled: bool) -> Result<Membership, Refusal> {
    let mut next = Membership::default();
    for line in split(Some(&text.replace(',', "\n")), '\n') {
        if line.starts_with(['#', '!']) {
            continue;
        }
        let end = line.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
        let (key, rest) = line.split_at(end.unwrap_or(line.len()));
        let value = rest.trim_start();
        let value = value.strip_prefix(['=', ':']).unwrap_or(value).trim_start();
        if key == "version" {
            let version = i64::from_str_radix(value, 16);
            let refusal =
                |_| marshalling_error(format!("the version {value:?} is not hexadecimal"));
            next.version = version.map_err(refusal)?;
            continue;
        }
        let in_line = |e: DecodeError| marshalling_error(format!("{line:?}: {e}"));
        if next.parse_hierarchy_line(key, value).map_err(in_line)? {
            continue;
        }
        let sid = key.strip_prefix("server.");
        let sid = sid.ok_or_else(|| {
            bad_arguments(format!(
                "{line:?} is neither server.N, group.N nor weight.N"
            ))
        })?;
        next.servers.insert(parse_sid(sid)?, parse_spec(value)?);
    }
    next.check_groups()
        .map_err(|e| bad_arguments(e.to_string()))?;
    next.check_ids().map_err(|e| bad_arguments(e.to_string()))?;
    let voters = next.voters().count();
    let observers = next.servers.values().any(|s| s.role == Role::Observer);
    // Apache rejects these voter counts with an uncaught exception, so the client gets `MarshallingError`.
    let untranslated = match voters {
        0 => observers || !standalone_enabled,
        1 => observers && standalone_enabled,
        _ => false,
    };
    if untranslated {
        let why = format!("{voters} voters are too few");
        return Err(marshalling_error(why));
    }
    Ok(next)
}

#[cfg(test)]
mod tests;
