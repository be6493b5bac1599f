//! Serves the stylesheet, htmx and the icon. Their URLs depend on their content, so browsers can cache them. Like
//! everything under `/ui/static/`, they require no browser session.

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use http::header;

use crate::routes::Routes;

const CSS: &str = concat!(
    include_str!("../../static/style.css"),
    include_str!("../../static/workspace.css"),
    include_str!("../../static/answer.css"),
    include_str!("../../static/editor.css")
);

const HTMX: &str = include_str!("../../static/htmx.min.js");

const DROP_JS: &str = concat!(
    include_str!("../../static/drop.js"),
    include_str!("../../static/polling.js"),
    include_str!("../../static/tabs.js"),
    include_str!("../../static/editor.js")
);

const ICON_SVG: &str = include_str!("../../static/icon.svg");

const CACHE_FOREVER: &str = "public, max-age=31536000, immutable";

pub(crate) static STYLE: LazyLock<String> = LazyLock::new(|| hashed_url("/ui/static/style.css", CSS));

pub(crate) static SCRIPT: LazyLock<String> = LazyLock::new(|| hashed_url("/ui/static/htmx.js", HTMX));

/// URL of the script that handles file uploads and polls.
pub(crate) static DROP_SCRIPT: LazyLock<String> = LazyLock::new(|| hashed_url("/ui/static/drop.js", DROP_JS));

pub(crate) static ICON: LazyLock<String> = LazyLock::new(|| hashed_url("/ui/static/icon.svg", ICON_SVG));

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/static/style.css", async || static_file("text/css; charset=utf-8", CSS))
        .page("/ui/static/htmx.js", async || static_file("text/javascript; charset=utf-8", HTMX))
        .page("/ui/static/drop.js", async || static_file("text/javascript; charset=utf-8", DROP_JS))
        .page("/ui/static/icon.svg", async || static_file("image/svg+xml", ICON_SVG))
}

fn hashed_url(path: &str, content: &str) -> String {
    let digest = crypto::sha256_hex(content);
    format!("{path}?{}", digest.get(..16).unwrap_or_default())
}

fn static_file(kind: &'static str, content: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, CACHE_FOREVER)], content).into_response()
}
