//! Serves the manual's reference pages for queries, because an installed binary comes without the manual.

use askama::{Template, filters::Safe};
use axum::extract::Path;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    page::{PageLayout, Section, page},
};

pub(super) const SQL_URL: &str = "/ui/reference/sql";
pub(super) const LANGUAGE_URL: &str = "/ui/reference/query-language";

const PAGES: [(&str, &str); 2] = [
    ("sql", include_str!("../../../../docs/reference/sql.md")),
    ("query-language", include_str!("../../../../docs/reference/query-language.md")),
];

#[derive(Template)]
#[template(path = "queries/reference.html")]
struct ReferencePage {
    frame: PageLayout,
    title: &'static str,
    /// The anchor and the heading of each section.
    sections: Vec<(String, String)>,
    body: Safe<String>,
}

pub(super) async fn show(visit: PageContext, Path(name): Path<String>) -> Result {
    let markdown = find(&name).ok_or_else(|| {
        let why = "The web UI contains only the reference pages for SQL and the query language.";
        Refusal::not_found("Page not found.", why)
    })?;
    let headings = markdown.lines().filter_map(|line| line.strip_prefix("## "));
    Ok(page(&ReferencePage {
        frame: visit.frame(Section::Contracts),
        title: markdown.lines().next().unwrap_or_default().trim_start_matches("# "),
        sections: headings.map(|heading| (anchor(heading), heading.replace('`', ""))).collect(),
        body: Safe(to_html(markdown)),
    }))
}

fn find(name: &str) -> Option<&'static str> {
    PAGES.iter().find(|(known, _)| *known == name).map(|(_, markdown)| *markdown)
}

/// Renders a page. Links to the rest of the manual become plain text.
fn to_html(markdown: &str) -> String {
    let mut is_linked = false;
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter();
    let events = events.filter_map(|(mut event, range)| {
        match &mut event {
            Event::Start(Tag::Heading { id, .. }) => *id = markdown.get(range).map(|heading| anchor(heading).into()),
            Event::Start(Tag::Link { dest_url, .. }) => {
                let target = dest_url.replacen(".md", "", 1);
                let name = target.split('#').next().unwrap_or_default();
                is_linked = name.is_empty() || find(name).is_some();
                *dest_url = is_linked.then_some(target)?.into();
            }
            Event::End(TagEnd::Link) if !is_linked => return None,
            _ => {}
        }
        Some(event)
    });
    let mut body = String::new();
    html::push_html(&mut body, events);
    body
}

/// Returns a heading's anchor, as in the manual.
fn anchor(heading: &str) -> String {
    let words = heading.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    words.trim().to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_link_leads_to_an_embedded_page_and_heading() {
        for (name, markdown) in PAGES {
            for rest in to_html(markdown).split("href=\"").skip(1) {
                let link = rest.split('"').next().unwrap();
                let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
                let html = to_html(find(if target.is_empty() { name } else { target }).unwrap());
                assert!(anchor.is_empty() || html.contains(&format!("id=\"{anchor}\"")), "{name}: {link}");
            }
        }
        assert_eq!(to_html("[a](sql.md#b) and [c](../members/jobs.md)"), "<p><a href=\"sql#b\">a</a> and c</p>\n");
    }
}
