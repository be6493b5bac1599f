//! What the reader has written, which a page about an error repeats.

use axum::{
    body::{Body, Bytes, HttpBody as _, to_bytes},
    extract::{DefaultBodyLimit, FromRequest as _, Multipart, Request},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, Method, StatusCode, header};

/// Longest form whose texts are noted, in bytes. Those with texts are shorter; longer ones open results.
const MAX_NOTED_BYTES: usize = 32 << 20;

tokio::task_local! {
    /// The long texts in the form of the present request.
    static TYPED: Vec<String>;
}

/// Notes the long texts of a form for the time of its request: a page about an error repeats them, also if the service does not answer
/// and nobody else reads the form.
pub(crate) async fn keep(request: Request, next: Next) -> Response {
    let length = request.body().size_hint().upper();
    let is_short = length.is_some_and(|length| length <= MAX_NOTED_BYTES as u64);
    if *request.method() != Method::POST || !is_short {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_NOTED_BYTES).await else {
        // Nobody waits for the answer any more.
        return StatusCode::BAD_REQUEST.into_response();
    };
    let copy = Request::from_parts(head.clone(), Body::from(body.clone()));
    let typed = long_texts(copy, MAX_NOTED_BYTES).await;
    noted(typed, next.run(Request::from_parts(head, Body::from(body)))).await
}

/// Runs what answers a request, with the long texts of its form.
pub(crate) async fn noted<T>(typed: Vec<String>, answering: impl Future<Output = T>) -> T {
    TYPED.scope(typed, answering).await
}

/// Returns the long texts that the reader has sent with the present request.
pub(crate) fn of_request() -> Vec<String> {
    TYPED.try_with(Clone::clone).unwrap_or_default()
}

/// Returns the texts of a form that take time to write, for a page about an error. No other field is repeated: some have passphrases. Of
/// a form, `most` bytes are read.
pub async fn long_texts(request: Request, most: usize) -> Vec<String> {
    long_texts_of(&text_fields(request, most).await)
}

/// As [`long_texts`], of fields that were read.
#[must_use]
pub fn long_texts_of(fields: &[(String, String)]) -> Vec<String> {
    let written = fields
        .iter()
        .filter(|(name, text)| is_long_text(name) && !text.trim().is_empty());
    written.map(|(_, text)| text.clone()).collect()
}

/// Returns the fields of a form by their names, without files. Of a form, `most` bytes are read.
pub async fn text_fields(mut request: Request, most: usize) -> Vec<(String, String)> {
    DefaultBodyLimit::max(most).apply(&mut request);
    let mut fields: Vec<(String, String)> = if has_files(request.headers()) {
        texts_beside_files(request).await
    } else {
        let body = Bytes::from_request(request, &()).await.unwrap_or_default();
        serde_urlencoded::from_bytes(&body).unwrap_or_default()
    };
    for (_, text) in &mut fields {
        *text = text.replace("\r\n", "\n");
    }
    fields
}

/// Returns the texts of a form with files, by the names of their fields.
async fn texts_beside_files(request: Request) -> Vec<(String, String)> {
    let mut texts = Vec::new();
    let Ok(mut form) = Multipart::from_request(request, &()).await else {
        return texts;
    };
    while let Ok(Some(field)) = form.next_field().await {
        let name = field.name().unwrap_or_default().to_owned();
        if field.file_name().is_none()
            && let Ok(text) = field.text().await
        {
            texts.push((name, text));
        }
    }
    texts
}

/// Returns whether a field has a text that takes time to write.
#[must_use]
pub fn is_long_text(field: &str) -> bool {
    ["text", "comment", "reason"].contains(&field) || field.starts_with("other-")
}

/// Returns whether a form has files, by the headers of its request.
pub(crate) fn has_files(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/form-data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_texts_are_found_in_forms_with_and_without_files() {
        let field = |name: &str, more: &str, value: &str| {
            format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"{more}\r\n\r\n{value}\r\n")
        };
        let with_file = [
            field("passphrase", "", "secret"),
            field("text", "; filename=\"a.txt\"", "of the file"),
            field("text", "", "Three\r\ndays"),
            "--b--\r\n".to_owned(),
        ];
        for (kind, form) in [
            (
                "application/x-www-form-urlencoded",
                "passphrase=secret&comment=+&text=Three%0D%0Adays".to_owned(),
            ),
            ("multipart/form-data; boundary=b", with_file.concat()),
        ] {
            let request = |most| {
                let request = http::Request::post("/").header(header::CONTENT_TYPE, kind);
                long_texts(request.body(Body::from(form.clone())).unwrap(), most)
            };
            assert_eq!(request(1000).await, ["Three\ndays"], "{kind}");
            assert_eq!(request(10).await, [""; 0], "{kind}");
        }
    }
}
