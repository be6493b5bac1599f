//! Live page fragments. Each fragment polls every few seconds and is replaced only if it has changed, which preserves
//! the reader's scroll position, focus and selection.

use askama::{Template, filters::Safe};
use axum::response::{Html, IntoResponse, Response};
use http::StatusCode;
use serde::Deserialize;

use crate::{
    error_page::Result,
    page::render,
    text::{escape, segment},
    user::{is_approval, with_permission_notes},
};

/// The polling interval, in htmx syntax.
const POLL_INTERVAL: &str = "3s";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct PollQuery {
    /// Digest of the fragment that the page currently shows.
    known: String,
    /// Key of the last message announced to screen readers.
    heard: String,
}

/// Maximum number of messages announced in one update.
const MAX_ANNOUNCEMENTS: usize = 5;

/// Renders a live fragment that polls the URL `address` for updates.
///
/// # Errors
/// Returns a 500 refusal if the template fails to render.
pub(crate) fn part(address: &str, template: &impl Template) -> Result<Safe<String>> {
    Ok(LiveFragment::new(address, template)?.html())
}

/// Responds to a poll with the fragment's current content, or with 204 if the page already has it.
///
/// # Errors
/// See [`part`].
pub(crate) fn respond_to_poll(address: &str, known: &PollQuery, template: &impl Template) -> Result {
    Ok(LiveFragment::new(address, template)?.respond(known))
}

/// Returns a response that stops a fragment's polling (htmx status 286) and tells the reader that the page no longer
/// updates. `why` is HTML.
pub fn stop_polling(why: &str) -> Response {
    let status = StatusCode::from_u16(286).unwrap_or(StatusCode::OK);
    let headers = [("hx-reswap", "none"), ("content-type", "text/html; charset=utf-8")];
    let notice = format!(r#"<p id="notice" hx-swap-oob="innerHTML">{why}</p>"#);
    (status, headers, notice).into_response()
}

/// A message that screen readers announce once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// Identifies the message within its fragment.
    pub(crate) key: String,
    pub(crate) html: String,
}

/// A fragment's screen reader messages and their live region. The region is outside the replaced fragment, because
/// screen readers only announce changes within an element that stays in the page.
struct Announcer {
    /// ID of the live region element.
    id: &'static str,
    /// The messages, oldest first.
    news: Vec<Announcement>,
}

/// A page fragment that polls for updates.
pub(crate) struct LiveFragment {
    address: String,
    content: String,
    digest: String,
    announcer: Option<Announcer>,
    /// HTML for out-of-band updates to other elements of the page.
    beside: String,
}

impl LiveFragment {
    /// Renders the fragment's content.
    ///
    /// # Errors
    /// Returns a 500 refusal if the template fails to render.
    pub(crate) fn new(address: &str, template: &impl Template) -> Result<Self> {
        let content = render(template)?;
        let digest = crypto::sha256_hex(&content);
        let digest = digest.get(..16).unwrap_or_default().to_owned();
        Ok(Self { address: address.to_owned(), content, digest, announcer: None, beside: String::new() })
    }

    /// Makes screen readers announce the messages that the page has not received yet. `news` is oldest first, and `id`
    /// is the live region's ID, which must be unique within the page.
    pub(crate) fn with_announcements(self, id: &'static str, news: Vec<Announcement>) -> Self {
        Self { announcer: Some(Announcer { id, news }), ..self }
    }

    /// Sends `html` with each update of the fragment, to replace the page title or other elements marked with
    /// `hx-swap-oob`.
    pub(crate) fn with_out_of_band(self, html: String) -> Self {
        Self { beside: html, ..self }
    }

    /// Returns the fragment's HTML for the initial page load.
    pub(crate) fn html(&self) -> Safe<String> {
        let announced = self.announcer.as_ref().map(|announcer| announcer.element("", "")).unwrap_or_default();
        Safe(announced + &self.polling_element())
    }

    /// Responds to a poll with the updated fragment, or with 204 if it is unchanged.
    pub(crate) fn respond(&self, known: &PollQuery) -> Response {
        if self.digest == known.known {
            return StatusCode::NO_CONTENT.into_response();
        }
        let announced = self.announcer.as_ref().and_then(|announcer| announcer.update(&known.heard));
        let html = self.polling_element() + &announced.unwrap_or_default() + &self.beside;
        Html(with_permission_notes(&html)).into_response()
    }

    /// Returns the polling element, which is replaced when the content changes.
    fn polling_element(&self) -> String {
        if is_approval() {
            // Do not poll when the page is shown to a second approver, because the content must not change during their
            // review.
            return format!(r#"<div class="live">{}</div>"#, self.content);
        }
        let joint = if self.address.contains('?') { '&' } else { '?' };
        let mut address = format!("{}{joint}known={}", escape(&self.address), self.digest);
        if let Some(last) = self.announcer.as_ref().and_then(|announcer| announcer.news.last()) {
            address += &format!("&heard={}", segment(&last.key));
        }
        format!(
            r#"<div class="live" hx-get="{address}" hx-trigger="every {POLL_INTERVAL}" hx-swap="outerHTML">{}</div>"#,
            self.content
        )
    }
}

impl Announcer {
    /// Returns an update for the live region with the messages after `heard`, the last one announced.
    fn update(&self, heard: &str) -> Option<String> {
        let is_new = |news: &&Announcement| news.key != heard;
        let mut texts: Vec<&str> =
            self.news.iter().rev().take_while(is_new).take(MAX_ANNOUNCEMENTS).map(|news| news.html.as_str()).collect();
        texts.reverse();
        (!texts.is_empty()).then(|| self.element(r#" hx-swap-oob="innerHTML""#, &texts.join("<br>")))
    }

    fn element(&self, attributes: &str, html: &str) -> String {
        format!(r#"<p class="unseen" role="status" id="{}"{attributes}>{html}</p>"#, self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Template)]
    #[template(source = "{{ text }}", ext = "html")]
    struct Text {
        text: &'static str,
    }

    fn part(text: &'static str, news: &[&str]) -> LiveFragment {
        let news = news.iter().map(|text| Announcement { key: format!("2.{text}"), html: (*text).into() }).collect();
        LiveFragment::new("/ui/log?from=1", &Text { text }).unwrap().with_announcements("news", news)
    }

    async fn poll(part: &LiveFragment, known: &str, heard: &str) -> (StatusCode, String) {
        let answer = part.respond(&PollQuery { known: known.into(), heard: heard.into() });
        let status = answer.status();
        let body = axum::body::to_bytes(answer.into_body(), 10_000).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[test]
    fn live_region_is_outside_fragment_and_initially_empty() {
        let html = part("a", &["a"]).html().0;
        assert!(html.starts_with(r#"<p class="unseen" role="status" id="news"></p><div class="live" "#), "{html}");
        assert!(html.contains(r#"&heard=2%2Ea""#), "{html}");
    }

    #[tokio::test]
    async fn only_new_messages_are_announced() {
        let first = part("a", &["a"]);
        let next = part("ab", &["a", "b", "c"]);
        assert_eq!(poll(&first, &first.digest, "2.a").await, (StatusCode::NO_CONTENT, String::new()));
        let (_, html) = poll(&next, &first.digest, "2.a").await;
        assert!(
            html.ends_with(r#"</div><p class="unseen" role="status" id="news" hx-swap-oob="innerHTML">b<br>c</p>"#),
            "{html}"
        );
        // The fragment's content has changed, but screen readers have already announced its last message, so the
        // response does not update the live region.
        let (_, html) = poll(&next, &first.digest, "2.c").await;
        assert!(html.starts_with(r#"<div class="live" "#) && !html.contains("status"), "{html}");
        let (_, html) = poll(&part("a", &["1", "2", "3", "4", "5", "6"]), "", "").await;
        assert!(html.contains(">2<br>3<br>4<br>5<br>6</p>"), "{html}");
    }
}
