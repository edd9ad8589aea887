//! Reads the membership and decides whether the server runs standalone or in an ensemble.
//!
//! Mirrors `QuorumPeerConfig` of Apache ZooKeeper 3.9.

use std::path::Path;

use quorate_zoo_cfg::keys::{self, Support};
use quorate_zoo_cfg::parser::{ConfigError, Reader};
use zk_wire::Sid;
use zk_wire::membership::{Membership, Role, ServerSpec};

use super::identity::{PodIdentity, my_id};
use super::mode::{MembershipSource, Mode};
use super::site::SiteSettings;
use super::{joining, members_file, migration};

/// Returns the effective membership and its source. In a site, the membership is empty until the server has joined.
pub(super) fn read_membership(
    r: &Reader,
    dynamic: Option<&Reader>,
    in_site: bool,
) -> Result<(Membership, MembershipSource), ConfigError> {
    let file = members_file::path(r)?;
    let listed = match migration::old_members(r)? {
        Some(old) => old,
        None => members(r, dynamic)?,
    };
    match (file, dynamic) {
        (Some(file), _) => members_file::choose(r, file, listed, in_site),
        (None, Some(dynamic)) => Ok((listed, MembershipSource::Dynamic(dynamic.path().to_owned()))),
        (None, None) => Ok((listed, MembershipSource::Static)),
    }
}

/// Reads the `server.N` lines from the dynamic configuration file if there is one, otherwise from `zoo.cfg`.
fn members(r: &Reader, dynamic: Option<&Reader>) -> Result<Membership, ConfigError> {
    let found = parse_members(r, dynamic);
    match dynamic {
        Some(dynamic) => found.map_err(|e| dynamic_config_error(dynamic.path(), e)),
        None => found,
    }
}

/// Wraps an error in the dynamic configuration file with the advice to copy the file from another member.
pub(super) fn dynamic_config_error(path: &Path, error: ConfigError) -> ConfigError {
    ConfigError::DynamicConfig {
        path: path.to_owned(),
        source: Box::new(error),
    }
}

fn parse_members(r: &Reader, dynamic: Option<&Reader>) -> Result<Membership, ConfigError> {
    let own = r.with_prefix("server.");
    let source = match dynamic {
        Some(_) if !own.is_empty() => {
            let why = "there are server lines and dynamicConfigFile; move the server lines into that file";
            return Err(r.contradiction(why));
        }
        Some(dynamic) => dynamic,
        None => r,
    };
    let mut membership = Membership::default();
    if let Some(dynamic) = dynamic {
        check_dynamic_keys(dynamic)?;
        let name = dynamic
            .path()
            .file_name()
            .and_then(|n| n.to_str())
            .unwrap_or_default();
        let suffix = name.rsplit_once('.').map_or("", |(_, suffix)| suffix);
        membership.version = i64::from_str_radix(suffix, 16).unwrap_or(0);
    }
    for (id, property) in source.with_prefix("server.") {
        let key = format!("server.{id}");
        let sid = id.trim().parse::<i64>().map(Sid);
        let sid = sid.map_err(|_| source.invalid(&key, "the id is not a number"))?;
        if let Some(line) = source.overridden_line(&key) {
            let why = format!(
                "line {line} has another value for {key}; write one line for each server, and the server's id \
                 into its myid"
            );
            return Err(source.invalid(&key, why));
        }
        let spec =
            ServerSpec::parse(&property.value).map_err(|e| source.invalid(&key, e.to_string()))?;
        if membership.servers.insert(sid, spec).is_some() {
            return Err(source.invalid(&key, format!("there is another line for server {sid}")));
        }
    }
    for prefix in ["group.", "weight."] {
        for (id, property) in source.with_prefix(prefix) {
            let key = format!("{prefix}{id}");
            let line = membership.parse_hierarchy_line(&key, &property.value);
            line.map_err(|e| source.invalid(&key, e.to_string()))?;
        }
    }
    // A member that lost the lines would acknowledge writes that its ensemble lacks. A version comes from a
    // reconfiguration, so such a file never means standalone mode.
    if dynamic.is_some()
        && membership.servers.is_empty()
        && (membership.version > 0 || !r.boolean_or("standaloneEnabled", false)?)
    {
        let hint = match membership.version {
            0 => ", and zoo.cfg does not have standaloneEnabled=true",
            _ => "",
        };
        return Err(source.contradiction(format!("there is no server line{hint}")));
    }
    let groups = membership.check_groups();
    groups
        .map_err(|e| source.contradiction(format!("{e}; each voter must belong to one group")))?;
    let ids = membership.check_ids();
    ids.map_err(|e| source.contradiction(e.to_string()))?;
    Ok(membership)
}

/// Rejects all keys in a dynamic configuration file except `server.N`, `group.N` and `weight.N`. The config version
/// belongs in the file name.
fn check_dynamic_keys(dynamic: &Reader) -> Result<(), ConfigError> {
    dynamic.check_letter_case()?;
    let mut names = dynamic.names();
    let known = ["server.", "group.", "weight."];
    if let Some(name) = names.find(|name| !known.iter().any(|k| name.starts_with(k))) {
        let why = match keys::find(name).map(|key| key.support) {
            Some(Support::Rejected(why)) => why.to_owned(),
            _ => {
                "this file may only have server, group and weight lines; move this line to zoo.cfg"
                    .into()
            }
        };
        return Err(dynamic.invalid(name, why));
    }
    Ok(())
}

/// Returns the server line with which this server joins `membership`. Returns `None` if the server is already a member,
/// the membership is empty, or `--pod-host` is not set.
fn joining(
    r: &Reader,
    membership: &Membership,
    data_dir: &Path,
    pod: Option<&PodIdentity>,
) -> Result<Option<ServerSpec>, ConfigError> {
    let Some((pod, host)) = pod.and_then(|pod| Some((pod, pod.host.as_deref()?))) else {
        return Ok(None);
    };
    let sid = my_id(data_dir, Some(pod))?;
    if membership.servers.is_empty() || membership.servers.contains_key(&sid) {
        return Ok(None);
    }
    let role = if pod.observes {
        Role::Observer
    } else {
        Role::Participant
    };
    joining::own_line(r, host, role, membership).map(Some)
}

/// Returns the line of the server `sid` in `zoo.cfg`, if the `stored` members lack it. That is so for a new server that has
/// learned the ensemble's list before it was added, and for a removed one.
fn unlisted_line(
    r: &Reader,
    stored: &Membership,
    sid: Sid,
) -> Result<Option<ServerSpec>, ConfigError> {
    if stored.servers.contains_key(&sid) {
        return Ok(None);
    }
    Ok(parse_members(r, None)?.servers.remove(&sid))
}

/// Decides between standalone and ensemble mode and determines the server id. Also returns this server's own line if it
/// joins without being in the membership.
pub(super) fn mode(
    r: &Reader,
    (membership, from): (Membership, &MembershipSource),
    data_dir: &Path,
    (pod, site): (Option<&PodIdentity>, Option<&SiteSettings>),
    warnings: &mut Vec<String>,
) -> Result<(Mode, Option<ServerSpec>), ConfigError> {
    if let Some(site) = site.filter(|_| membership.servers.is_empty()) {
        let sid = my_id(data_dir, pod)?;
        return Ok((Mode::Ensemble { sid, membership }, Some(site.own.clone())));
    }
    let source = match from {
        MembershipSource::Dynamic(file) | MembershipSource::MembersFile(file) => file,
        MembershipSource::Static | MembershipSource::StaticOverMembersFile(_) => r.path(),
    };
    let joining = match joining(r, &membership, data_dir, pod)? {
        None if matches!(from, MembershipSource::MembersFile(_)) => {
            unlisted_line(r, &membership, my_id(data_dir, pod)?)?
        }
        found => found,
    };
    let joining = joining.map(|line| site.map_or(line, |site| site.own.clone()));
    let standalone_enabled = r.boolean_or("standaloneEnabled", from.file().is_none())?;
    let voters = membership.voters().count();
    let others = membership.servers.len() - voters;
    let contradiction = |why: &str| {
        Err(ConfigError::Contradiction {
            path: source.to_owned(),
            reason: why.into(),
        })
    };
    if voters == 0 && others == 0 {
        return Ok((Mode::Standalone, None));
    }
    if voters == 0 {
        return contradiction("all servers are observers; at least one must be a participant");
    }
    if voters == 1 && standalone_enabled && joining.is_none() {
        if others > 0 {
            return contradiction(
                "observers need an ensemble: set standaloneEnabled=false or add participants",
            );
        }
        warnings.push("there is only one server line, which is ignored: running standalone".into());
        return Ok((Mode::Standalone, None));
    }
    let sid = my_id(data_dir, pod)?;
    if let Some(line) = &joining {
        let how = if line.role == Role::Observer {
            "observes"
        } else {
            "joins, without a vote until a reconfig adds it,"
        };
        warnings.push(format!(
            "server {sid} is not in the list of members: it {how} as {line}"
        ));
    }
    if membership.servers.get(&sid).or(joining.as_ref()).is_none() {
        return Err(ConfigError::NotAMember {
            path: source.to_owned(),
            sid: sid.0,
            myid: data_dir.join("myid"),
            remedy: "add the line, or correct the id",
        });
    }
    Ok((Mode::Ensemble { sid, membership }, joining))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JvmFlags;

    fn ids(text: &str) -> Result<Vec<i64>, String> {
        let r = Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default());
        let members = parse_members(&r, None).map_err(|e| e.to_string())?;
        Ok(members.servers.keys().map(|sid| sid.0).collect())
    }

    #[test]
    fn server_lines_with_conflicting_ids_are_rejected() {
        let same = "server.1=a:1:2\nserver.2=b:1:2\n";
        assert_eq!(ids(&format!("{same}server.1=a:1:2\n")), Ok(vec![1, 2]));
        for (other, named) in [
            ("server.1=c:1:2", "line 1 has another value for server.1"),
            ("server.01=c:1:2", "another line for server 1"),
            ("server.257=c:1:2", "those of server 1"),
        ] {
            let said = ids(&format!("{same}{other}\n")).unwrap_err();
            assert!(said.contains(named) && said.contains("zoo.cfg"), "{said}");
        }
        assert_eq!(
            ids("server.1001=a:1:2:\nserver.1002=b:1:2;3;\n"),
            Ok(vec![1001, 1002])
        );
    }
}
