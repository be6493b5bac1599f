//! The foot of each printed page: the name of the text with its digest, and the number of the page. Styles in a page are forbidden, so
//! this is a stylesheet.

use axum::{
    extract::Query,
    response::{IntoResponse, Response},
};
use http::{StatusCode, header};
use serde::Deserialize;
use workflows::CurrentText;

use crate::text::segment;

/// What the foot names.
#[derive(Debug, Deserialize)]
pub(super) struct Printed {
    name: String,
    /// SHA-256 of the text, hex.
    digest: String,
}

/// Returns the address of the stylesheet for a text.
pub(crate) fn address(now: &CurrentText) -> String {
    format!("/ui/static/print.css?name={}&digest={}", segment(&now.id), now.digest())
}

/// Returns the stylesheet. Names of contracts and documents have no character that ends a string in one.
pub(super) async fn style(Query(printed): Query<Printed>) -> Response {
    let Printed { name, digest } = printed;
    let is_name = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-~:@+,".contains(c));
    if !is_name || digest.len() != 64 || !digest.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return StatusCode::BAD_REQUEST.into_response();
    }
    let style = format!(
        "@page {{ @bottom-left {{ content: \"{name}\\a SHA-256 {digest}\"; }} \
         @bottom-right {{ content: counter(page) \" / \" counter(pages); }} }}\n"
    );
    ([(header::CONTENT_TYPE, "text/css; charset=utf-8")], style).into_response()
}
