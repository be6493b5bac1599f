//! Preserves form input, so that an error page can show users what they wrote.

use axum::{
    body::{Body, Bytes, HttpBody as _, to_bytes},
    extract::{DefaultBodyLimit, FromRequest as _, Multipart, Request},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use http::{HeaderMap, Method, StatusCode, header};

/// Maximum size, in bytes, of a form whose input is preserved for error pages. Forms with typed text stay below this
/// limit. The only larger forms upload result files for decryption.
const MAX_SAVED_FORM_BYTES: usize = 32 << 20;

tokio::task_local! {
    /// The long text fields of the current request's form.
    static SAVED_INPUT: Vec<String>;
}

/// Middleware that saves a form's long text fields for the duration of the request. An error page can then show them,
/// even if the service is unreachable and no handler reads the form.
pub(crate) async fn save_input(request: Request, next: Next) -> Response {
    // The server wraps the body to measure its progress, which hides its size hint.
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let length = length.or_else(|| request.body().size_hint().exact()?.try_into().ok());
    let is_short = length.is_some_and(|length: usize| length <= MAX_SAVED_FORM_BYTES);
    if *request.method() != Method::POST || !is_short {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_SAVED_FORM_BYTES).await else {
        // Reading the request body failed because the client disconnected, so nobody will see this response.
        return StatusCode::BAD_REQUEST.into_response();
    };
    let copy = Request::from_parts(head.clone(), Body::from(body.clone()));
    let typed = long_texts(copy, MAX_SAVED_FORM_BYTES).await;
    with_saved_input(typed, next.run(Request::from_parts(head, Body::from(body)))).await
}

/// Runs a request handler with the form's long text fields available to error pages.
pub(crate) async fn with_saved_input<T>(typed: Vec<String>, answering: impl Future<Output = T>) -> T {
    SAVED_INPUT.scope(typed, answering).await
}

/// Returns the long text fields that the user submitted with the current request.
pub(crate) fn saved_input() -> Vec<String> {
    SAVED_INPUT.try_with(Clone::clone).unwrap_or_default()
}

/// Returns whether the current request submits a form, which the browser sends again if the user reloads the response.
pub(crate) fn is_form() -> bool {
    SAVED_INPUT.try_with(|_| ()).is_ok()
}

/// Extracts a form's long text fields for display on an error page, reading at most `most` bytes. Other fields are
/// never shown again, because some contain passphrases.
pub async fn long_texts(request: Request, most: usize) -> Vec<String> {
    long_texts_of(&text_fields(request, most).await)
}

/// Like [`long_texts`], but for fields that are already parsed.
pub fn long_texts_of(fields: &[(String, String)]) -> Vec<String> {
    let written = fields.iter().filter(|(name, text)| is_long_text(name) && !text.trim().is_empty());
    written.map(|(_, text)| text.clone()).collect()
}

/// Parses a form into name-value pairs, skipping files and reading at most `most` bytes.
pub async fn text_fields(mut request: Request, most: usize) -> Vec<(String, String)> {
    DefaultBodyLimit::max(most).apply(&mut request);
    let mut fields: Vec<(String, String)> = if is_multipart(request.headers()) {
        multipart_text_fields(request).await
    } else {
        let body = Bytes::from_request(request, &()).await.unwrap_or_default();
        serde_urlencoded::from_bytes(&body).unwrap_or_default()
    };
    for (_, text) in &mut fields {
        *text = text.replace("\r\n", "\n");
    }
    fields
}

/// Returns the non-file fields of a multipart form as name-value pairs.
async fn multipart_text_fields(request: Request) -> Vec<(String, String)> {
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

/// Returns `true` if the named field holds free text that would be tedious to retype.
pub fn is_long_text(field: &str) -> bool {
    let is_resolution = field.strip_prefix("other-").is_some_and(|number| number.parse::<usize>().is_ok());
    ["text", "comment", "reason", "message", "data", "columns"].contains(&field)
        || ["source.", "choices-"].iter().any(|prefix| field.starts_with(prefix))
        || field.ends_with("-choices")
        || is_resolution
}

pub(crate) fn is_multipart(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/form-data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_fields_are_found_in_urlencoded_and_multipart_forms() {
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
            ("application/x-www-form-urlencoded", "passphrase=secret&comment=+&text=Three%0D%0Adays".to_owned()),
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
