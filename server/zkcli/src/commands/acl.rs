//! The commands `getAcl`, `setAcl`, `addauth` and `whoami`, and the ACL syntax of `org.apache.zookeeper.cli.AclParser`.

use bytes::Bytes;
use serde_json::{Value, json};
use zk_wire::{Acl, Id};

use super::Context;
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;
use crate::output::Output;
use crate::stat as stat_lines;
use zk_client::{ClientError, keeper_message};
use zk_wire::data::perms::{LETTERS, letters};

/// Parses `scheme:id:perms[,scheme:id:perms..]`. The id is everything between an entry's first and last colon.
/// Malformed entries are skipped with a warning.
///
/// # Errors
/// Fails with `InvalidACL` if no entry is well-formed.
pub(super) fn parse(out: &mut Output, text: &str) -> Result<Vec<Acl>, Failure> {
    let mut acl = Vec::new();
    for entry in text.split(',') {
        let parts = entry
            .split_once(':')
            .and_then(|(scheme, rest)| rest.rsplit_once(':').map(|(id, bits)| (scheme, id, bits)));
        let Some((scheme, id, bits)) = parts else {
            out.warn(format_args!(
                "{entry} does not have the form scheme:id:perm"
            ));
            continue;
        };
        let mut perms = 0;
        for letter in bits.chars() {
            match LETTERS.iter().find(|(known, _)| *known == letter) {
                Some((_, bit)) => perms |= bit,
                None => out.warn(format_args!("Unknown perm type: {letter}")),
            }
        }
        acl.push(Acl {
            perms,
            id: Id::new(scheme, id),
        });
    }
    if acl.is_empty() {
        return Err(Failure::from_client_error(&ClientError::Code(-114), None));
    }
    Ok(acl)
}

pub(super) async fn get_acl(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    let (acl, stat) = cx.client.acl(path).await.at(path)?;
    let word = |text: &Option<String>| text.clone().unwrap_or_default();
    let mut entries = Vec::new();
    for entry in &acl {
        let (scheme, id) = (word(&entry.id.scheme), word(&entry.id.id));
        cx.out.line(format_args!("'{scheme},'{id}"));
        cx.out.line(format_args!(": {}", letters(entry.perms)));
        entries.push(json!({"scheme": scheme, "id": id, "perms": letters(entry.perms)}));
    }
    cx.out.field("path", path);
    cx.out.field("acl", entries);
    if parsed.has("s") {
        stat_lines::print(cx.out, &stat);
    }
    Ok(())
}

pub(super) async fn set_acl(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let (path, text) = (cx.required_arg(parsed, 0)?, cx.required_arg(parsed, 1)?);
    let acl = parse(cx.out, text)?;
    let version = cx.number(parsed, "v", -1)?;
    cx.out.field("path", path);
    if parsed.has("R") {
        return set_acl_recursive(cx, path, &acl, version).await;
    }
    let stat = cx.client.set_acl(path, acl, version).await.at(path)?;
    cx.out.field("aversion", stat.aversion);
    if parsed.has("s") {
        stat_lines::print(cx.out, &stat);
    }
    Ok(())
}

/// Sets the ACL of `root` and all its descendants. Continues past znodes that fail, and returns an error at the end.
async fn set_acl_recursive(
    cx: &mut Context<'_>,
    root: &str,
    acl: &[Acl],
    version: i32,
) -> Result<(), Failure> {
    cx.client.get_data(root, false).await.at(root)?;
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    let mut todo = vec![root.to_owned()];
    while let Some(path) = todo.pop() {
        let changed = cx.client.set_acl(&path, acl.to_vec(), version).await;
        let listed = cx.client.children(&path, false).await;
        if changed.is_ok() {
            done.push(Value::from(path.as_str()));
        }
        // If the children cannot be listed, for example without READ permission, their ACLs stay unchanged. Report that
        // as a failure, unless the znode is known to have no children.
        let has_children = !changed.as_ref().is_ok_and(|stat| stat.num_children == 0);
        if let Some(error) = changed
            .as_ref()
            .err()
            .or(listed.as_ref().err().filter(|_| has_children))
        {
            cx.out
                .line(keeper_message(error.code().unwrap_or(-1), Some(&path)));
            failed.push(Value::from(path.as_str()));
        }
        if let Ok((mut names, _)) = listed {
            names.sort();
            let parent = if path == "/" { "" } else { &path };
            todo.extend(names.iter().rev().map(|name| format!("{parent}/{name}")));
        }
    }
    let all_done = failed.is_empty();
    cx.out.field("changed", done);
    cx.out.field("failed", failed);
    if all_done {
        Ok(())
    } else {
        Err(Failure::already_reported())
    }
}

pub(super) async fn add_auth(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let scheme = cx.required_arg(parsed, 0)?;
    let auth = Bytes::from(parsed.arg(1).unwrap_or_default().to_owned());
    cx.out.field("scheme", scheme);
    let added = cx.client.add_auth(scheme, auth).await;
    // Rejected credentials also end the session, which the `AuthFailed` event reports separately.
    added.map_err(|e| match e.code() {
        Some(_) => Failure::new(format!("Authentication failed for scheme {scheme}")),
        None => Failure::from_client_error(&e, None),
    })
}

pub(super) async fn who_am_i(cx: &mut Context<'_>) -> Result<(), Failure> {
    let identities = cx.client.who_am_i().await;
    let identities = identities.map_err(|e| Failure::from_client_error(&e, None))?;
    cx.out.line("Auth scheme: User");
    let mut list = Vec::new();
    for identity in identities {
        cx.out
            .line(format_args!("{}: {}", identity.scheme, identity.user));
        list.push(json!({"scheme": identity.scheme, "user": identity.user}));
    }
    cx.out.field("identities", list);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::{Events, stdout_printer};

    #[test]
    fn acl_argument_parses_into_ids_and_permissions() {
        let mut out = Output::new(true, Events::new(stdout_printer(), true, false));
        let acl = parse(&mut out, "world:anyone:r,digest:a:b=:cdrwa,ip:::1:w").unwrap();
        let shown: Vec<(String, String)> = acl
            .iter()
            .map(|a| (a.id.id.clone().unwrap(), letters(a.perms)))
            .collect();
        let want = [("anyone", "r"), ("a:b=", "cdrwa"), ("::1", "w")];
        assert!(shown.iter().map(|(a, b)| (a.as_str(), b.as_str())).eq(want));
        assert_eq!(parse(&mut out, "x").unwrap_err().to_json()["code"], -114);
    }
}
