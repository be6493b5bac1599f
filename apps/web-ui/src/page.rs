//! Responses with pages, and their headers.

mod assets;

use std::sync::Arc;

use askama::{Template, filters::Safe};
use axum::response::{Html, IntoResponse, Redirect, Response};
use http::{HeaderValue, StatusCode, header};

use crate::user::{Person, present_to, with_notes};
pub(crate) use assets::{DROP_SCRIPT, ICON, SCRIPT, STYLE, routes};

/// Nothing is loaded from elsewhere, nothing runs that is written in a page, and no other site can frame one.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Renders a page.
pub(crate) fn page(template: &impl Template) -> Response {
    render(template).map_or_else(
        |err| render_failure(&err),
        |html| Html(with_notes(&html)).into_response(),
    )
}

/// Logs a template error and responds with status 500.
pub(crate) fn render_failure(why: &askama::Error) -> Response {
    tracing::error!(%why, "failed to render a page");
    (
        StatusCode::INTERNAL_SERVER_ERROR,
        "internal error: the page could not be rendered (see log)",
    )
        .into_response()
}

/// As [`page`], with another status than 200.
pub(crate) fn page_with(status: StatusCode, template: &impl Template) -> Response {
    let mut response = page(template);
    if response.status() == StatusCode::OK {
        *response.status_mut() = status;
    }
    response
}

/// Leads the reader to a page, as after each form that was accepted.
pub(crate) fn lead_to(address: &str) -> Response {
    Redirect::to(address).into_response()
}

/// Answers with a file to save. `disposition` has its name.
pub(crate) fn download(kind: &str, disposition: String, content: impl IntoResponse) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind.to_owned()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    (headers, content).into_response()
}

/// Renders a part of a page.
pub(crate) fn render(template: &impl Template) -> askama::Result<String> {
    template.render()
}

/// Adds the headers that protect all pages.
pub(crate) async fn protect(response: Response) -> Response {
    protected(response)
}

/// As [`protect`].
pub(crate) fn protected(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    response
}

/// The area that a page belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Inbox,
    Contracts,
    Members,
    Service,
}

/// Letterhead and foot of a page.
#[derive(Debug)]
pub(crate) struct Frame {
    /// Name of the member or user.
    pub(crate) me: String,
    pub(crate) section: Option<Section>,
    /// Number of items in the inbox; `None` without a service.
    pub(crate) inbox: Option<usize>,
    pub(crate) foot: Option<Foot>,
    /// The secret in each form.
    pub(crate) form_token: String,
}

/// What was checked, the rules, and the key.
#[derive(Debug)]
pub(crate) struct Foot {
    /// Time of the last check, and the transaction that it includes.
    pub(crate) checked: Option<(i64, String)>,
    pub(crate) has_shipped_rules: bool,
    /// Id of the member; `None` for a user.
    pub(crate) member: Option<String>,
}

impl Frame {
    /// Returns the frame of a page without a service.
    pub(crate) fn bare(form_token: &str) -> Self {
        Self {
            me: "cgs".into(),
            section: None,
            inbox: None,
            foot: None,
            form_token: form_token.to_owned(),
        }
    }

    /// Returns the frame of a page about an error, from which the others can be reached.
    pub(crate) fn with_pages() -> Self {
        Self {
            inbox: Some(0),
            ..Self::bare("")
        }
    }
}

/// A page of others in the frame of these.
#[derive(Template)]
#[template(path = "framed.html")]
struct Framed<'a> {
    frame: Frame,
    title: &'a str,
    main: Safe<String>,
}

/// Returns a page with this content, which is HTML, in the frame of all pages. Without a person it has no navigation.
#[must_use]
pub fn framed(person: Option<&Arc<Person>>, status: StatusCode, title: &str, main: String) -> Response {
    let make = |frame| {
        let main = Safe(main);
        protected(page_with(status, &Framed { frame, title, main }))
    };
    match person {
        // Somebody without a role sees no other page.
        Some(person) if person.acts.is_empty() => present_to(person, || make(Frame::bare(""))),
        Some(person) => present_to(person, || {
            let pages = Frame::with_pages();
            make(Frame {
                me: person.member.clone().unwrap_or(pages.me),
                ..pages
            })
        }),
        None => make(Frame::bare("")),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{fs, path::Path};

    /// Returns the texts of all templates by their names.
    pub(crate) fn templates() -> Vec<(String, String)> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("templates");
        let mut directories = vec![root.clone()];
        let mut found = Vec::new();
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    directories.push(path);
                } else {
                    let name = path.strip_prefix(&root).unwrap().display().to_string();
                    found.push((name, fs::read_to_string(&path).unwrap()));
                }
            }
        }
        found
    }

    /// Screen readers begin with the title, and some say nothing of an alert that a page is loaded with.
    #[test]
    fn pages_of_a_refusal_say_so_in_their_title() {
        let mut pages = 0;
        for (path, text) in templates() {
            let title = text
                .split_once("{% block title %}")
                .and_then(|(_, rest)| rest.split_once("{% endblock %}"));
            let Some((title, _)) = title.filter(|_| text.contains(r#"role="alert""#)) else {
                continue;
            };
            pages += 1;
            let says_so = [
                "{% if problem",
                "{% if refused",
                "{% if error",
                "{{ refusal.headline",
                "Not proposed",
            ];
            assert!(says_so.iter().any(|start| title.starts_with(start)), "{path}: {title}");
        }
        assert!(pages > 8, "{pages}");
    }
}
