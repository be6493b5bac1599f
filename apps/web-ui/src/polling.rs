//! Parts of a page that follow the service. A part asks for itself every few seconds, and is replaced only if it has changed,
//! so that a reader keeps the place, the focus and the selection.

use askama::{Template, filters::Safe};
use axum::response::{Html, IntoResponse, Response};
use http::StatusCode;
use serde::Deserialize;

use crate::{
    error_page::Result,
    page::render,
    text::{escape, segment},
    user::{is_approval, with_notes},
};

/// Time between two requests.
const INTERVAL: &str = "3s";

/// Query of a request for a part.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Known {
    /// Digest of the part that the page has.
    known: String,
    /// Key of the text that was announced last.
    heard: String,
}

/// Most texts that are announced at once.
const MAX_NEWS: usize = 5;

/// Renders a part with the address at which it is asked for again.
///
/// # Errors
/// 500 for a template that fails.
pub(crate) fn part(address: &str, template: &impl Template) -> Result<Safe<String>> {
    Ok(Part::new(address, template)?.html())
}

/// Answers a request for a part: with its present state, or with 204 if the page has that.
///
/// # Errors
/// As [`part`].
pub(crate) fn answer(address: &str, known: &Known, template: &impl Template) -> Result {
    Ok(Part::new(address, template)?.answer(known))
}

/// Returns what tells the reader of an open page that nothing more arrives there: the answer to a part that asks for itself, which
/// then stops (status 286 of htmx). `why` is HTML.
#[must_use]
pub fn ended(why: &str) -> Response {
    let status = StatusCode::from_u16(286).unwrap_or(StatusCode::OK);
    let headers = [("hx-reswap", "none"), ("content-type", "text/html; charset=utf-8")];
    let notice = format!(r#"<p id="notice" hx-swap-oob="innerHTML">{why}</p>"#);
    (status, headers, notice).into_response()
}

/// A text that screen readers announce once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct News {
    /// Distinguishes it from the others of its part.
    pub(crate) key: String,
    pub(crate) html: String,
}

/// Texts to announce, and the element for them. Screen readers announce changes within an element that stays in the page, so it is
/// none of those that are replaced.
struct Announcer {
    /// ID of the element.
    id: &'static str,
    /// The oldest first.
    news: Vec<News>,
}

/// A part that follows the service.
pub(crate) struct Part {
    address: String,
    content: String,
    digest: String,
    announcer: Option<Announcer>,
    /// What changes elsewhere on the page, as HTML.
    beside: String,
}

impl Part {
    /// Renders the content.
    ///
    /// # Errors
    /// 500 for a template that fails.
    pub(crate) fn new(address: &str, template: &impl Template) -> Result<Self> {
        let content = render(template)?;
        let digest = hex::encode(crypto::sha256(content.as_bytes()));
        let digest = digest.get(..16).unwrap_or_default().to_owned();
        Ok(Self {
            address: address.to_owned(),
            content,
            digest,
            announcer: None,
            beside: String::new(),
        })
    }

    /// Has screen readers announce texts that a page does not have yet. `news` begins with the oldest, and `id` is that of the
    /// element for them, of which a page has one.
    pub(crate) fn announcing(self, id: &'static str, news: Vec<News>) -> Self {
        Self {
            announcer: Some(Announcer { id, news }),
            ..self
        }
    }

    /// Has each change of the part replace other elements of the page, which `html` marks with `hx-swap-oob`, or its title.
    pub(crate) fn with_beside(self, html: String) -> Self {
        Self { beside: html, ..self }
    }

    /// Returns the part for a page that is loaded.
    pub(crate) fn html(&self) -> Safe<String> {
        let announced = self
            .announcer
            .as_ref()
            .map(|announcer| announcer.element("", ""))
            .unwrap_or_default();
        Safe(announced + &self.replaceable())
    }

    /// Answers a page that asks for changes.
    pub(crate) fn answer(&self, known: &Known) -> Response {
        if self.digest == known.known {
            return StatusCode::NO_CONTENT.into_response();
        }
        let announced = self
            .announcer
            .as_ref()
            .and_then(|announcer| announcer.update(&known.heard));
        let html = self.replaceable() + &announced.unwrap_or_default() + &self.beside;
        Html(with_notes(&html)).into_response()
    }

    /// Returns the element that is replaced when the content changes.
    fn replaceable(&self) -> String {
        if is_approval() {
            // The content must not change while the second approver reviews it.
            return format!(r#"<div class="live">{}</div>"#, self.content);
        }
        let joint = if self.address.contains('?') { '&' } else { '?' };
        let mut address = format!("{}{joint}known={}", escape(&self.address), self.digest);
        if let Some(last) = self.announcer.as_ref().and_then(|announcer| announcer.news.last()) {
            address += &format!("&heard={}", segment(&last.key));
        }
        format!(
            r#"<div class="live" hx-get="{address}" hx-trigger="every {INTERVAL}" hx-swap="outerHTML">{}</div>"#,
            self.content
        )
    }
}

impl Announcer {
    /// Returns the texts after the one that was announced last, as the new content of the element.
    fn update(&self, heard: &str) -> Option<String> {
        let is_new = |news: &&News| news.key != heard;
        let mut texts: Vec<&str> = self
            .news
            .iter()
            .rev()
            .take_while(is_new)
            .take(MAX_NEWS)
            .map(|news| news.html.as_str())
            .collect();
        texts.reverse();
        (!texts.is_empty()).then(|| self.element(r#" hx-swap-oob="innerHTML""#, &texts.join("<br>")))
    }

    fn element(&self, attributes: &str, html: &str) -> String {
        format!(
            r#"<p class="unseen" role="status" id="{}"{attributes}>{html}</p>"#,
            self.id
        )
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

    fn part(text: &'static str, news: &[&str]) -> Part {
        let news = news
            .iter()
            .map(|text| News {
                key: format!("2.{text}"),
                html: (*text).into(),
            })
            .collect();
        Part::new("/ui/log?from=1", &Text { text })
            .unwrap()
            .announcing("news", news)
    }

    async fn answered(part: &Part, known: &str, heard: &str) -> (StatusCode, String) {
        let answer = part.answer(&Known {
            known: known.into(),
            heard: heard.into(),
        });
        let status = answer.status();
        let body = axum::body::to_bytes(answer.into_body(), 10_000).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[test]
    fn the_element_for_news_is_beside_the_part_and_empty_at_first() {
        let html = part("a", &["a"]).html().0;
        assert!(
            html.starts_with(r#"<p class="unseen" role="status" id="news"></p><div class="live" "#),
            "{html}"
        );
        assert!(html.contains(r#"&heard=2%2Ea""#), "{html}");
    }

    #[tokio::test]
    async fn only_what_is_new_is_announced() {
        let first = part("a", &["a"]);
        let next = part("ab", &["a", "b", "c"]);
        assert_eq!(
            answered(&first, &first.digest, "2.a").await,
            (StatusCode::NO_CONTENT, String::new())
        );
        let (_, html) = answered(&next, &first.digest, "2.a").await;
        assert!(
            html.ends_with(r#"</div><p class="unseen" role="status" id="news" hx-swap-oob="innerHTML">b<br>c</p>"#),
            "{html}"
        );
        // The content has changed, and the text was announced already.
        let (_, html) = answered(&next, &first.digest, "2.c").await;
        assert!(
            html.starts_with(r#"<div class="live" "#) && !html.contains("status"),
            "{html}"
        );
        let (_, html) = answered(&part("a", &["1", "2", "3", "4", "5", "6"]), "", "").await;
        assert!(html.contains(">2<br>3<br>4<br>5<br>6</p>"), "{html}");
    }
}
