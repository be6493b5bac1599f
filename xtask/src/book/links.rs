//! Checks the links in the built manual.
//!
//! [`crate::pages`] checks the Markdown as a Git host renders it. The built manual differs: it contains only the pages
//! listed in `SUMMARY.md`, nothing outside `docs/`, and mdBook derives its own heading IDs.

use std::collections::BTreeMap;
use std::path::Path;

use crate::Result;
use crate::pages::resolve;

/// Generated pages that the link check skips. `print.html` repeats every other page, and the links in `404.html` are
/// relative to the site root.
const GENERATED: [&str; 2] = ["404.html", "print.html"];

/// The built manual's files, keyed by relative path. The value is the content of an HTML page, or empty for any other
/// file.
type Site = BTreeMap<String, String>;

/// Returns one line for each broken link in the book at `root`.
pub(super) fn find_broken(root: &Path) -> Result<Vec<String>> {
    let mut site = Site::new();
    for entry in walkdir::WalkDir::new(root) {
        let path = entry?.into_path();
        let name = path.strip_prefix(root)?.display().to_string();
        if path.is_file() {
            let html = if name.ends_with(".html") { std::fs::read_to_string(path)? } else { String::new() };
            site.insert(name, html);
        }
    }
    Ok(broken_in(&site))
}

fn broken_in(site: &Site) -> Vec<String> {
    let mut faults = Vec::new();
    for (page, html) in site.iter().filter(|(page, _)| !GENERATED.contains(&page.as_str())) {
        let links = attribute_values(html, " href=\"").chain(attribute_values(html, " src=\""));
        for link in links.filter(|link| !link.contains(':')) {
            faults.extend(fault(site, page, link).map(|fault| format!("{page}: {link}: {fault}")));
        }
    }
    faults
}

fn fault(site: &Site, page: &str, link: &str) -> Option<&'static str> {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    if path.matches("../").count() > page.matches('/').count() {
        return Some("the link leaves the book");
    }
    let target = if path.is_empty() { page.to_owned() } else { resolve(page, path) };
    let Some(html) = site.get(&target) else {
        return Some("the book has no such file");
    };
    let exists = fragment.is_empty() || attribute_values(html, " id=\"").any(|id| id == fragment);
    (!exists).then_some("the page has no such heading")
}

/// Returns the attribute values that follow `start` inside HTML tags. Code samples are skipped, because their `<`
/// characters are escaped.
fn attribute_values<'a>(html: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    let tags = html.split('<').filter_map(|rest| rest.split('>').next());
    tags.filter_map(move |tag| tag.split_once(start)?.1.split('"').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(body: &str) -> Vec<String> {
        let files = [("index.html", "<h2 id=\"limits\">"), ("a.webp", ""), ("start/a.html", body)];
        broken_in(&files.map(|(name, html)| (name.to_owned(), html.to_owned())).into())
    }

    #[test]
    fn valid_links_to_pages_headings_and_images_pass() {
        let body = "<a href=\"../index.html#limits\"><img src=\"../a.webp\"><a id=\"b\" href=\"#b\">\
                    <a href=\"https://cgs.example/\"><code>&lt;a href=\"sample\"&gt;</code>";
        assert_eq!(faults(body), [""; 0]);
    }

    #[test]
    fn missing_targets_and_links_outside_book_are_reported() {
        let body = "<a href=\"b.html\"><a href=\"../index.html#other\"><a href=\"../../index.html\">";
        assert_eq!(
            faults(body),
            [
                "start/a.html: b.html: the book has no such file",
                "start/a.html: ../index.html#other: the page has no such heading",
                "start/a.html: ../../index.html: the link leaves the book",
            ]
        );
    }
}
