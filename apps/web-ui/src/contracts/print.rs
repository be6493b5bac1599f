//! The footer for printed pages: the document's name and digest, and the page number. It is served as a stylesheet
//! because inline styles are forbidden.

use axum::{
    extract::Query,
    response::{IntoResponse, Response},
};
use http::{StatusCode, header};
use serde::Deserialize;
use tasks::CurrentText;

use crate::text::segment;

#[derive(Debug, Deserialize)]
pub(super) struct PrintFooter {
    name: String,
    /// Hex-encoded SHA-256 hash of the text.
    digest: String,
}

pub(crate) fn stylesheet_url(now: &CurrentText) -> String {
    format!("/ui/static/print.css?name={}&digest={}", segment(&now.id), now.digest())
}

/// Serves the print stylesheet. Valid contract and document names contain no character that could terminate a CSS
/// string.
pub(super) async fn style(Query(printed): Query<PrintFooter>) -> Response {
    let PrintFooter { name, digest } = printed;
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-~:@+,".contains(c));
    if !is_name || digest.len() != 64 || !digest.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return StatusCode::BAD_REQUEST.into_response();
    }
    let style = format!(
        "@page {{ @bottom-left {{ content: \"{name}\\a SHA-256 {digest}\"; }} \
         @bottom-right {{ content: counter(page) \" / \" counter(pages); }} }}\n"
    );
    ([(header::CONTENT_TYPE, "text/css; charset=utf-8")], style).into_response()
}
