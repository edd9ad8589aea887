//! The web UI at `/ui`: HTML, CSS and JavaScript embedded in the binary, and the API endpoints that they call.
//!
//! The static files reveal nothing about the server. All data comes from `/v1/overview`, its event stream and
//! `/v1/znodes`, which are access-controlled. The UI uses no cookies, so another site cannot send requests with a
//! visitor's credentials.

mod members;
mod names;
mod overview;
mod stream;
mod top_clients;
mod znodes;

use std::sync::Arc;

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};

use self::overview::OverviewCache;
use super::state::AdminContext;

pub(super) use overview::get as overview;
pub(super) use stream::get as stream;
pub(super) use znodes::get as znodes;

const PAGE: &str = include_str!("page/page.html");

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// File name, content type and content of each static asset of the web UI.
const FILES: [(&str, &str, &str); 9] = [
    (
        "page.css",
        "text/css; charset=utf-8",
        include_str!("page/page.css"),
    ),
    ("icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
    ("page.js", SCRIPT, include_str!("page/page.js")),
    ("dom.js", SCRIPT, include_str!("page/dom.js")),
    ("live.js", SCRIPT, include_str!("page/live.js")),
    ("charts.js", SCRIPT, include_str!("page/charts.js")),
    ("load.js", SCRIPT, include_str!("page/load.js")),
    ("overview.js", SCRIPT, include_str!("page/overview.js")),
    ("znodes.js", SCRIPT, include_str!("page/znodes.js")),
];

/// State shared by the handlers of the web UI.
#[derive(Debug)]
pub(super) struct UiState {
    admin: Arc<AdminContext>,
    overviews: OverviewCache,
    stream_permits: stream::StreamPermits,
    znode_permits: znodes::ZnodePermits,
}

impl UiState {
    pub(super) fn new(admin: Arc<AdminContext>) -> Self {
        Self {
            admin,
            overviews: OverviewCache::default(),
            stream_permits: stream::permits(),
            znode_permits: znodes::permits(),
        }
    }
}

/// Handles `GET /`: redirects to the web UI. The target is relative, so that it also works behind a proxy that adds a
/// path prefix.
pub(super) async fn root() -> Redirect {
    Redirect::to("ui")
}

/// Serves the HTML document of the web UI.
pub(super) async fn page() -> Response {
    ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], PAGE).into_response()
}

/// Serves a static asset of the web UI by file name.
pub(super) async fn file(Path(name): Path<String>) -> Response {
    match FILES.iter().find(|(known, ..)| *known == name) {
        Some((_, kind, text)) => ([(header::CONTENT_TYPE, *kind)], *text).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_assets_have_no_external_urls_or_inline_code() {
        for (name, _, text) in FILES.iter().chain(&[("page.html", "", PAGE)]) {
            let links = text.replace("http://www.w3.org/2000/svg", "");
            for hostile in [
                "http:",
                "https:",
                "innerHTML",
                "eval(",
                "<style",
                " style=",
                " onclick=",
            ] {
                assert!(!links.contains(hostile), "{name}: {hostile}");
            }
        }
        assert_eq!(PAGE.matches("<script").count(), 1);
        assert!(PAGE.contains("src=\"ui/page.js\"></script>"));
    }

    #[test]
    fn every_linked_or_imported_asset_is_served() {
        let names: Vec<&str> = FILES.iter().map(|(name, ..)| *name).collect();
        let scripts = FILES.iter().filter(|(_, kind, _)| *kind == SCRIPT);
        let imports = scripts.flat_map(|(.., text)| text.split("from './").skip(1));
        let imported = imports.filter_map(|rest| rest.split('\'').next());
        let linked = PAGE.split("\"ui/").skip(1);
        let linked = linked.filter_map(|rest| rest.split('"').next());
        for name in imported.chain(linked) {
            assert!(names.contains(&name), "{name}");
        }
    }
}
