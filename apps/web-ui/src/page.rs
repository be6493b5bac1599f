//! HTTP responses for pages, and their security headers.

mod assets;

use std::sync::Arc;

use askama::{Template, filters::Safe};
use axum::response::{Html, IntoResponse, Redirect, Response};
use http::{HeaderValue, StatusCode, header};

use crate::{
    simulation::Guidance,
    user::{PortalUser, with_current_user, with_permission_notes},
};
pub(crate) use assets::{DROP_SCRIPT, ICON, SCRIPT, STYLE, routes};

/// The Content Security Policy. It blocks external resources, inline scripts and styles, and framing by other sites.
const CSP: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

pub(crate) fn page(template: &impl Template) -> Response {
    render(template).map_or_else(|err| render_failure(&err), |html| Html(with_permission_notes(&html)).into_response())
}

/// Logs a template error and responds with status 500.
pub(crate) fn render_failure(why: &askama::Error) -> Response {
    tracing::error!(%why, "failed to render a page");
    (StatusCode::INTERNAL_SERVER_ERROR, "internal error: the page could not be rendered (see log)").into_response()
}

/// Like [`page`], but with the given status instead of 200.
pub(crate) fn page_with(status: StatusCode, template: &impl Template) -> Response {
    let mut response = page(template);
    if response.status() == StatusCode::OK {
        *response.status_mut() = status;
    }
    response
}

/// Redirects to a page, as is done after every successful form submission.
pub(crate) fn redirect_to(address: &str) -> Response {
    Redirect::to(address).into_response()
}

/// Returns a file download. `disposition` is the `Content-Disposition` value, which includes the file name.
pub(crate) fn download(kind: &str, disposition: String, content: impl IntoResponse) -> Response {
    let headers = [(header::CONTENT_TYPE, kind.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    (headers, content).into_response()
}

pub(crate) fn render(template: &impl Template) -> askama::Result<String> {
    template.render()
}

/// Renders a template for inclusion in another template.
pub(crate) fn render_part(template: &impl Template) -> crate::error_page::Result<Safe<String>> {
    Ok(Safe(template.render()?))
}

pub(crate) async fn security_headers_middleware(response: Response) -> Response {
    with_security_headers(response)
}

/// Adds the security headers to a response. [`security_headers_middleware`] is the middleware form.
pub(crate) fn with_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CSP));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    response
}

/// The navigation section to which a page belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Inbox,
    Contracts,
    Members,
    Service,
}

/// The data for the header and footer that all pages share.
#[derive(Debug)]
pub(crate) struct PageLayout {
    /// Name of the viewing member or user.
    pub(crate) me: String,
    pub(crate) section: Option<Section>,
    /// Number of inbox items, or `None` if there is no service.
    pub(crate) inbox: Option<usize>,
    pub(crate) foot: Option<PageFooter>,
    /// Who acts next, in a local simulation.
    pub(crate) guidance: Option<Guidance>,
    /// The notes of the task that the viewer has just run.
    pub(crate) notices: Vec<String>,
    /// The CSRF token included in every form.
    pub(crate) form_token: String,
}

/// The page footer, which shows the last ledger check, the kind of constitution and the member's ID.
#[derive(Debug)]
pub(crate) struct PageFooter {
    /// The time of the last ledger check and the transaction that it covered.
    pub(crate) checked: Option<(i64, String)>,
    pub(crate) has_shipped_rules: bool,
    /// The member's ID, or `None` for a user.
    pub(crate) member: Option<String>,
}

impl PageLayout {
    /// Returns the layout for a page shown without a service, which has no navigation.
    pub(crate) fn bare(form_token: &str) -> Self {
        Self {
            me: "cgs".into(),
            section: None,
            inbox: None,
            foot: None,
            guidance: None,
            notices: Vec::new(),
            form_token: form_token.to_owned(),
        }
    }

    /// Returns the layout for an error page, with navigation to the other pages.
    pub(crate) fn with_navigation() -> Self {
        Self { inbox: Some(0), ..Self::bare("") }
    }
}

/// Wraps externally rendered content in the shared page layout.
#[derive(Template)]
#[template(path = "framed.html")]
struct LayoutWrapper<'a> {
    frame: PageLayout,
    title: &'a str,
    main: Safe<String>,
}

/// Renders the HTML `main` in the shared page layout. Without a user, the page has no navigation.
pub fn render_in_layout(person: Option<&Arc<PortalUser>>, status: StatusCode, title: &str, main: String) -> Response {
    let make = |frame| {
        let main = Safe(main);
        with_security_headers(page_with(status, &LayoutWrapper { frame, title, main }))
    };
    match person {
        // A user without a role cannot open any other page, so omit the navigation.
        Some(person) if person.acts.is_empty() => with_current_user(person, || make(PageLayout::bare(""))),
        Some(person) => with_current_user(person, || {
            let pages = PageLayout::with_navigation();
            make(PageLayout { me: person.member.clone().unwrap_or(pages.me), ..pages })
        }),
        None => make(PageLayout::bare("")),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{fs, path::Path};

    /// Returns the name and source of every template.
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

    /// A page that shows an error must say so in its title. Screen readers start with the title, and some do not
    /// announce an alert that is already present when the page loads.
    #[test]
    fn error_pages_signal_error_in_title() {
        let mut pages = 0;
        for (path, text) in templates() {
            let title = text.split_once("{% block title %}").and_then(|(_, rest)| rest.split_once("{% endblock %}"));
            let Some((title, _)) = title.filter(|_| text.contains(r#"role="alert""#)) else {
                continue;
            };
            pages += 1;
            let says_so = [
                "{% if problem",
                "{% if refused",
                "{% if error",
                "{% if !self.is_ready()",
                "{{ refusal.headline",
                "Not proposed",
                "Not provided",
            ];
            assert!(says_so.iter().any(|start| title.starts_with(start)), "{path}: {title}");
        }
        assert!(pages > 8, "{pages}");
    }
}
