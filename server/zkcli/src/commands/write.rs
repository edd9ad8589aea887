//! The write commands: `create`, `set`, `delete` and `deleteall`.

use bytes::Bytes;
use zk_wire::Acl;
use zk_wire::client::ErrorCode;
use zk_wire::data::perms;

use super::{Context, acl, format};
use crate::failure::{AtPath, Failure};
use crate::options::ParsedCommand;
use crate::stat as stat_lines;
use zk_client::{CreateMode, validate};

/// Maximum TTL in milliseconds: the 40 bits that `ephemeralOwner` has for it (Apache's `EphemeralType.TTL.maxValue`).
const TTL_MAX_MS: i64 = 0xff_ffff_ffff;

/// Default number of znodes that `deleteall` deletes per multi request.
const BATCH_DEFAULT: usize = 1000;

fn create_mode(parsed: &ParsedCommand) -> Result<CreateMode, Failure> {
    let (sequential, ephemeral) = (parsed.has("s"), parsed.has("e"));
    let (container, ttl) = (parsed.has("c"), parsed.value("t"));
    if container && (sequential || ephemeral) {
        return Err(Failure::new(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        ));
    }
    if let Some(text) = ttl {
        let ms: i64 = text
            .parse()
            .map_err(|_| Failure::new("-t argument must be a long value"))?;
        if ephemeral {
            return Err(Failure::new("TTLs cannot be used with Ephemeral znodes"));
        }
        if container {
            return Err(Failure::new("TTLs cannot be used with Container znodes"));
        }
        if !(1..=TTL_MAX_MS).contains(&ms) {
            return Err(Failure::new(format!(
                "ttl must be positive and cannot be larger than: {TTL_MAX_MS}"
            )));
        }
        return Ok(if sequential {
            CreateMode::TtlSequential(ms)
        } else {
            CreateMode::Ttl(ms)
        });
    }
    Ok(match (container, sequential, ephemeral) {
        (true, ..) => CreateMode::Container,
        (false, true, true) => CreateMode::EphemeralSequential,
        (false, true, false) => CreateMode::PersistentSequential,
        (false, false, true) => CreateMode::Ephemeral,
        (false, false, false) => CreateMode::Persistent,
    })
}

pub(super) async fn create(cx: &mut Context<'_>, parsed: &ParsedCommand) -> Result<(), Failure> {
    let path = cx.required_arg(parsed, 0)?;
    let mode = create_mode(parsed)?;
    let data = parsed.arg(1).map(|text| Bytes::from(text.to_owned()));
    let acl = match parsed.arg(2) {
        None => vec![Acl::world(perms::ALL)],
        Some(text) => acl::parse(cx.out, text)?,
    };
    if parsed.has("p") {
        validate(path, mode.is_sequential()).map_err(Failure::new)?;
        create_parents(cx, path).await?;
    }
    let created = cx.client.create(path, data, acl, mode).await.at(path)?;
    cx.out.line(format_args!("Created {created}"));
    cx.out.field("path", created);
    Ok(())
}

/// Creates the missing ancestors of `path`, without data and open to all. An existing one needs no permission.
async fn create_parents(cx: &Context<'_>, path: &str) -> Result<(), Failure> {
    let ancestors = path
        .rmatch_indices('/')
        .filter(|(at, _)| *at > 0)
        .map(|(at, _)| path.split_at(at).0);
    let mut missing = Vec::new();
    for ancestor in ancestors {
        match cx.client.exists(ancestor, false).await {
            Err(error) if error.is(ErrorCode::NoNode) => missing.push(ancestor),
            Err(error) if !error.is(ErrorCode::NoAuth) => return Err(error).at(ancestor),
            _ => break,
        }
    }
    for ancestor in missing.into_iter().rev() {
        match cx
            .client
            .create(
                ancestor,
                None,
                vec![Acl::world(perms::ALL)],
                CreateMode::Persistent,
            )
            .await
        {
            Err(error) if !error.is(ErrorCode::NodeExists) => return Err(error).at(ancestor),
            _ => {}
        }
    }
    Ok(())
}

pub(super) async fn set(cx: &mut Context<'_>, mut parsed: ParsedCommand) -> Result<(), Failure> {
    if let Some(version) = parsed.arg(2).map(str::to_owned) {
        cx.out.warn(
            "'set path data [version]' has been deprecated. Please use 'set path data [-v \
             version]' instead.",
        );
        parsed.set("v", Some(version));
    }
    let (path, text) = (cx.required_arg(&parsed, 0)?, cx.required_arg(&parsed, 1)?);
    let version = cx.number(&parsed, "v", -1)?;
    let data = if parsed.has("b") {
        let bytes = format::from_base64(text);
        Bytes::from(
            bytes.map_err(|why| Failure::new(format!("{text} is not valid base64: {why}")))?,
        )
    } else {
        Bytes::from(text.to_owned())
    };
    let stat = cx.client.set_data(path, data, version).await.at(path)?;
    cx.out.field("path", path);
    cx.out.field("version", stat.version);
    if parsed.has("s") {
        stat_lines::print(cx.out, &stat);
    }
    Ok(())
}

pub(super) async fn delete(cx: &mut Context<'_>, mut parsed: ParsedCommand) -> Result<(), Failure> {
    if let Some(version) = parsed.arg(1).map(str::to_owned) {
        cx.out.warn(
            "'delete path [version]' has been deprecated. Please use 'delete [-v version] path' \
             instead.",
        );
        parsed.set("v", Some(version));
    }
    let path = cx.required_arg(&parsed, 0)?;
    let version = cx.number(&parsed, "v", -1)?;
    cx.client.delete(path, version).await.at(path)?;
    cx.out.field("path", path);
    Ok(())
}

pub(super) async fn delete_all(
    cx: &mut Context<'_>,
    parsed: &ParsedCommand,
) -> Result<(), Failure> {
    let root = cx.required_arg(parsed, 0)?;
    let batch = match parsed.value("b") {
        None => BATCH_DEFAULT,
        Some(text) => {
            let number = text.parse().ok().filter(|n| *n > 0);
            number.ok_or_else(|| Failure::new("-b argument must be an int value"))?
        }
    };
    validate(root, false).map_err(Failure::new)?;
    // Collect the paths breadth-first, so that in reverse order every znode precedes its parent.
    let mut all = vec![root.to_owned()];
    let mut next = 0;
    while let Some(path) = all.get(next).cloned() {
        let (names, _) = cx.client.children(&path, false).await.at(&path)?;
        let parent = if path == "/" { "" } else { &path };
        all.extend(names.iter().map(|name| format!("{parent}/{name}")));
        next += 1;
    }
    all.reverse();
    for part in all.chunks(batch) {
        if cx.client.delete_all(part).await.is_err() {
            cx.out.warn("Failed to delete some node(s) in the subtree!");
            return Err(Failure::already_reported());
        }
    }
    cx.out.field("path", root);
    cx.out.field("deleted", all.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options;
    use crate::verbs;

    #[test]
    fn create_flags_select_mode_and_conflicting_flags_are_rejected() {
        let mode = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let verb = verbs::find("create").unwrap();
            create_mode(&options::parse(&words, verb.options, verb.group).unwrap())
        };
        assert_eq!(mode("/a"), Ok(CreateMode::Persistent));
        assert_eq!(mode("-s -e /a"), Ok(CreateMode::EphemeralSequential));
        assert_eq!(mode("-s -t 5 /a"), Ok(CreateMode::TtlSequential(5)));
        for bad in ["-c -e /a", "-t x /a", "-t 0 /a", "-e -t 5 /a", "-c -t 5 /a"] {
            assert!(mode(bad).is_err(), "{bad}");
        }
    }
}
