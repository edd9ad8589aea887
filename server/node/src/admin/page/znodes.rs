//! `GET /v1/znodes?path=PATH&after=NAME`: a read-only view of one znode, with a paginated list of its children.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use zk_wire::Acl;
use zk_wire::client::ErrorCode;
use zk_wire::data::Stat;
use zk_wire::data::perms::letters;

use super::UiState;
use crate::admin::access::Caller;
use crate::admin::failure::failure;
use crate::admin::socket_owner::Connection;
use crate::net::client_port::{OmitReason, Znode, ZnodeError, read_znode, superuser_identities};

/// Maximum number of child names per response.
const NAMES_MAX: usize = 200;

/// Maximum number of data bytes per response. Longer znode data is truncated.
const DATA_LEN_MAX: usize = 64 * 1024;

/// Maximum number of concurrent znode reads. Each read opens a session.
const READS_MAX: usize = 4;

/// The semaphore that limits concurrent znode reads.
pub(super) type ZnodePermits = Semaphore;

/// Creates the semaphore with `READS_MAX` permits.
pub(super) fn permits() -> ZnodePermits {
    Semaphore::new(READS_MAX)
}

/// Query parameters of `GET /v1/znodes`.
#[derive(Debug, Deserialize)]
pub(in crate::admin) struct ZnodeParams {
    path: String,
    /// Pagination cursor: list only the children whose names sort after this name.
    after: Option<String>,
}

/// The response body of `GET /v1/znodes`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ZnodePage {
    path: String,
    stat: StatPage,
    data: Part<DataPage>,
    acl: Part<Vec<AclPage>>,
    children: Part<ChildrenPage>,
}

/// One section of the znode response (data, ACL or children), or the reason why that section is hidden.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
enum Part<T> {
    Shown(T),
    Hidden { hidden: String },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct StatPage {
    czxid: String,
    mzxid: String,
    pzxid: String,
    ctime_ms: i64,
    mtime_ms: i64,
    version: i32,
    cversion: i32,
    aversion: i32,
    /// The owning session id in hexadecimal; `None` if the znode is not ephemeral.
    ephemeral_owner: Option<String>,
    data_length: i32,
    num_children: i32,
}

/// A znode's data as text or as hexadecimal. Both fields are `None` if the data is null.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct DataPage {
    /// The data as a string, if it is printable UTF-8.
    text: Option<String>,
    /// The data in hexadecimal, if it is not printable UTF-8.
    hex: Option<String>,
    /// Whether the data was truncated to `DATA_LEN_MAX` bytes.
    cut: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct AclPage {
    scheme: String,
    id: String,
    /// The permissions as a subset of the letters `cdrwa`.
    perms: String,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct ChildrenPage {
    names: Vec<String>,
    /// Total number of children across all pages.
    total: usize,
    /// Whether more children follow this page.
    more: bool,
}

/// Handles `GET /v1/znodes`: reads the znode through an in-process session that has the caller's identities.
pub(in crate::admin) async fn get(
    State(shared): State<Arc<UiState>>,
    Extension(connection): Extension<Arc<Connection>>,
    Extension(caller): Extension<Caller>,
    Query(asked): Query<ZnodeParams>,
) -> Response {
    if !shared.admin.core.published().status.serving {
        let why = "this server has no leader; znodes are shown again when it has one";
        return failure(StatusCode::SERVICE_UNAVAILABLE, why);
    }
    let Ok(_place) = shared.znode_permits.try_acquire() else {
        let why = format!("{READS_MAX} znodes are being read, which is the maximum; try again");
        return failure(StatusCode::TOO_MANY_REQUESTS, why);
    };
    // Use the caller's IP address, not this server's, so that `ip` ACLs are checked against the caller.
    let address = SocketAddr::new(connection.remote.ip().to_canonical(), 0);
    let identities =
        (caller.identities).unwrap_or_else(|| superuser_identities(&shared.admin.port));
    match read_znode(&shared.admin.port, address, identities, &asked.path).await {
        Ok(znode) => Json(page(asked, znode)).into_response(),
        Err(ZnodeError::Code(code)) => error_response(code),
        Err(ZnodeError::Failed(why)) => failure(StatusCode::BAD_GATEWAY, why),
    }
}

fn error_response(code: i32) -> Response {
    match ErrorCode::from_wire(code) {
        Some(ErrorCode::NoNode) => failure(StatusCode::NOT_FOUND, "this znode does not exist"),
        Some(ErrorCode::NoAuth) => {
            let why = "the ACL of this znode does not allow you to read it";
            failure(StatusCode::FORBIDDEN, why)
        }
        Some(other) => failure(StatusCode::BAD_GATEWAY, format!("{other:?}")),
        None => failure(StatusCode::BAD_GATEWAY, format!("error {code}")),
    }
}

fn page(asked: ZnodeParams, znode: Znode) -> ZnodePage {
    let after = asked.after.as_deref();
    ZnodePage {
        path: asked.path,
        stat: stat_page(&znode.stat),
        data: part(znode.data, |data| data_page(data.as_deref())),
        acl: part(znode.acl, |acl| acl.into_iter().map(acl_page).collect()),
        children: part(znode.children, |names| children_page(names, after)),
    }
}

fn part<T, P>(found: Result<T, OmitReason>, show: impl FnOnce(T) -> P) -> Part<P> {
    let hidden = match found {
        Ok(found) => return Part::Shown(show(found)),
        Err(OmitReason::Denied) => {
            "the ACL of this znode does not allow you to read this".to_owned()
        }
        Err(OmitReason::TooLong) => "too long to show here".to_owned(),
        Err(OmitReason::Failed(why)) => why,
    };
    Part::Hidden { hidden }
}

fn stat_page(stat: &Stat) -> StatPage {
    let hex = |n: i64| format!("{n:#x}");
    StatPage {
        czxid: hex(stat.czxid),
        mzxid: hex(stat.mzxid),
        pzxid: hex(stat.pzxid),
        ctime_ms: stat.ctime,
        mtime_ms: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeral_owner: Some(stat.ephemeral_owner).filter(|n| *n != 0).map(hex),
        data_length: stat.data_length,
        num_children: stat.num_children,
    }
}

fn data_page(data: Option<&[u8]>) -> DataPage {
    let Some(data) = data else {
        return DataPage {
            text: None,
            hex: None,
            cut: false,
        };
    };
    let cut = data.len() > DATA_LEN_MAX;
    let shown = data.get(..DATA_LEN_MAX).unwrap_or(data);
    let text = as_text(shown, cut).map(str::to_owned);
    DataPage {
        hex: text.is_none().then(|| hex::encode(shown)),
        text,
        cut,
    }
}

/// Decodes printable UTF-8, or returns `None` for binary data. If the data was truncated (`cut`), an incomplete last
/// character is dropped.
fn as_text(bytes: &[u8], cut: bool) -> Option<&str> {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(e) if cut && e.error_len().is_none() => {
            std::str::from_utf8(bytes.get(..e.valid_up_to())?).ok()?
        }
        Err(_) => return None,
    };
    let odd = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t');
    (!text.contains(odd)).then_some(text)
}

fn acl_page(entry: Acl) -> AclPage {
    AclPage {
        perms: letters(entry.perms),
        scheme: entry.id.scheme.unwrap_or_default(),
        id: entry.id.id.unwrap_or_default(),
    }
}

/// Returns the page of the sorted `names` that follows the cursor `after`.
fn children_page(names: Vec<String>, after: Option<&str>) -> ChildrenPage {
    let total = names.len();
    let first = after.map_or(0, |after| {
        names.partition_point(|name| name.as_str() <= after)
    });
    let mut names: Vec<String> = names.into_iter().skip(first).collect();
    let more = names.len() > NAMES_MAX;
    names.truncate(NAMES_MAX);
    ChildrenPage { names, total, more }
}

#[cfg(test)]
mod tests {
    use zk_wire::Id;
    use zk_wire::data::perms;

    use super::*;

    #[test]
    fn children_are_paginated_by_cursor() {
        let all: Vec<String> = (0..450).map(|n| format!("n-{n:03}")).collect();
        let first = children_page(all.clone(), None);
        assert_eq!(
            (first.names.len(), first.total, first.more),
            (200, 450, true)
        );
        let second = children_page(all.clone(), first.names.last().map(String::as_str));
        assert_eq!(second.names.first().map(String::as_str), Some("n-200"));
        let third = children_page(all.clone(), second.names.last().map(String::as_str));
        assert_eq!(
            (third.names.len(), third.total, third.more),
            (50, 450, false)
        );
        // The cursor may name a child that has since been deleted.
        let between = children_page(all, Some("n-4485"));
        assert_eq!(between.names, ["n-449"]);
    }

    #[test]
    fn printable_utf8_data_is_shown_as_text_and_other_data_as_hex() {
        let text = |data: &[u8]| data_page(Some(data)).text;
        assert_eq!(text("grüße\n\t".as_bytes()).as_deref(), Some("grüße\n\t"));
        assert_eq!(text(b"").as_deref(), Some(""));
        for odd in [&b"\x00"[..], b"\xff\xfe", "a\u{1b}[31m".as_bytes()] {
            assert_eq!(text(odd), None, "{odd:?}");
        }
        assert_eq!(data_page(Some(&[0, 0xab])).hex.as_deref(), Some("00ab"));
        let null = data_page(None);
        assert_eq!((null.text, null.hex, null.cut), (None, None, false));
    }

    #[test]
    fn long_data_is_truncated_at_character_boundary() {
        let mut long = vec![b'x'; DATA_LEN_MAX - 1];
        long.extend_from_slice("ü".repeat(9).as_bytes());
        let page = data_page(Some(&long));
        assert!(page.cut && page.hex.is_none());
        assert_eq!(page.text.map(|t| t.len()), Some(DATA_LEN_MAX - 1));
        // Data that ends in an incomplete character without having been truncated is not text.
        assert_eq!(data_page(long.get(..DATA_LEN_MAX)).text, None);
    }

    #[test]
    fn znode_field_denied_by_acl_is_replaced_by_reason_in_json() {
        let denied: Part<()> = part(Err::<(), _>(OmitReason::Denied), |()| ());
        let json = serde_json::to_value(denied).unwrap();
        assert!(json["hidden"].as_str().unwrap().contains("ACL"), "{json}");
        let shown = part(Ok(Vec::<String>::new()), |names| children_page(names, None));
        assert_eq!(serde_json::to_value(shown).unwrap()["total"], 0);
    }

    #[test]
    fn acl_permissions_are_formatted_as_cdrwa_letters() {
        let entry = |perms| Acl {
            perms,
            id: Id::new("digest", "a:b"),
        };
        assert_eq!(acl_page(entry(perms::ALL)).perms, "cdrwa");
        assert_eq!(acl_page(entry(perms::READ)).perms, "r");
        assert_eq!(acl_page(entry(0)).perms, "");
    }
}
