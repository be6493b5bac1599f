//! What a page shows, for somebody who confirms the signature of a colleague: its text without forms, and what each form would sign.

/// Marks a form that opens something to be read. It stays in what a second person reads.
const OPENS: &str = " data-opens";
/// Comments around the part of a form that shows what is signed. That part stays in what a second person reads.
const SIGNED: (&str, &str) = ("<!--signed-->", "<!--/signed-->");
/// Says what a button signs, after "wants to", if its own words do not.
const WANTS: &str = "data-wants";

/// What a page shows, for somebody who confirms the signature of a colleague.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reading {
    /// Its content without the forms that sign, as HTML.
    pub main: String,
    /// Digests of what its forms would sign.
    pub seen: Vec<String>,
    /// Its headline, as HTML without elements.
    pub headline: String,
    /// Address of the form that opens what is to be read, such as a result.
    pub opens: Option<String>,
    buttons: Vec<Button>,
}

/// What a button would sign, in the words of its page.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Intent {
    /// After "wants to": `approve trial`.
    pub wants: String,
    /// What follows from it.
    pub follows: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Button {
    /// Address of its form.
    form: String,
    /// Its name and value; `None` for the only button of a form.
    field: Option<(String, String)>,
    intent: Intent,
}

impl Reading {
    /// Reads a page of this crate.
    #[must_use]
    pub fn of(html: &str) -> Self {
        let main = html.split_once(r#"<main id="main">"#).map_or("", |(_, main)| main);
        let main = main.split_once("</main>").map_or(main, |(main, _)| main);
        let digests = main.split(r#"name="seen" value=""#).skip(1);
        let seen = digests
            .filter_map(|rest| rest.split('"').next())
            .map(str::to_owned)
            .collect();
        let buttons = buttons(main);
        let mut opens = None;
        let main = without_forms(main, |head| {
            let is_kept = head.contains(OPENS);
            if is_kept {
                opens = attribute(head, "action");
            }
            is_kept
        });
        let main = without_empty_headings(&without_ways(&main));
        let headline = main
            .split_once("<h1")
            .and_then(|(_, rest)| rest.split_once("</h1>"))
            .map_or("", |(headline, _)| headline);
        Self {
            headline: words(&format!("<h1{headline}")),
            // Nothing on it changes while it is read, and it stands below the headline of another page.
            main: main
                .replace(r#"<div class="live" hx-get="#, r#"<div class="live" data-part="#)
                .replace("<h1", r#"<h2 class="title""#)
                .replace("</h1>", "</h2>"),
            seen,
            opens,
            buttons,
        }
    }

    /// Returns what a form signs that is sent to `form` with these fields; `None` if the page has no such form.
    #[must_use]
    pub fn intent(&self, form: &str, fields: &[(String, String)]) -> Option<&Intent> {
        let is_pressed = |button: &&Button| {
            button.form == form && button.field.as_ref().is_none_or(|pressed| fields.contains(pressed))
        };
        self.buttons.iter().find(is_pressed).map(|button| &button.intent)
    }
}

/// Removes forms with the buttons that open them, but for those that `is_kept` by their heads. A switch stays, and shows its state.
fn without_forms(html: &str, mut is_kept: impl FnMut(&str) -> bool) -> String {
    let mut shown = String::with_capacity(html.len());
    let mut rest = html;
    while let Some((before, form)) = rest.split_once("<form ") {
        let Some((form, after)) = form.split_once("</form>") else {
            break;
        };
        rest = after;
        let (head, _) = form.split_once('>').unwrap_or_default();
        // The first press opens a form, and the second one sends it.
        let opened = before
            .rfind("<details")
            .filter(|at| !before.get(*at..).unwrap_or_default().contains("</details>"));
        let closed = after.trim_start().strip_prefix("</details>");
        if is_kept(&format!(" {head}")) {
            shown += &format!("{before}<form {form}</form>");
        } else if form.contains(r#"role="switch""#) {
            let form = form.replace("<button ", "<button disabled ");
            shown += &format!("{before}<form {form}</form>");
        } else if let Some((signed, _)) = form
            .split_once(SIGNED.0)
            .and_then(|(_, rest)| rest.split_once(SIGNED.1))
        {
            shown += before;
            shown += signed;
        } else if let Some((at, after)) = opened.zip(closed) {
            shown += before.get(..at).unwrap_or_default();
            rest = after;
        } else {
            shown += before;
        }
    }
    shown + rest
}

/// Returns the buttons of all forms, with the words beside them.
fn buttons(main: &str) -> Vec<Button> {
    let mut found = Vec::new();
    let mut end = 0;
    for (start, _) in main.match_indices("<form ") {
        if start < end {
            continue;
        }
        let (before, form) = main.split_at(start);
        let form = form.split_once("</form>").map_or(form, |(form, _)| form);
        end = start + form.len();
        let (head, body) = form.split_once('>').unwrap_or_default();
        let Some(action) = attribute(head, "action") else {
            continue;
        };
        // The first press opens a form, and says what follows from the second one.
        let summary = before
            .rsplit_once("<details")
            .map(|(_, opened)| opened)
            .filter(|opened| !opened.contains("</details>"))
            .and_then(|opened| opened.split_once("<summary>")?.1.split_once("</summary>"))
            .map(|(summary, _)| summary);
        for piece in body.split("<button").skip(1) {
            let (head, rest) = piece.split_once('>').unwrap_or_default();
            let (label, after) = rest.split_once("</button>").unwrap_or((rest, ""));
            let follows = beside(after).or_else(|| beside(summary?.split_once("</b>")?.1));
            let wants = attribute(head, WANTS).unwrap_or_else(|| {
                let button = words(label);
                let wants = button.strip_prefix("Sign: ");
                wants.map_or_else(|| lowercased(&button), str::to_owned)
            });
            found.push(Button {
                form: attribute(head, "formaction").unwrap_or_else(|| action.clone()),
                field: attribute(head, "name").zip(attribute(head, "value").or_else(|| Some(String::new()))),
                intent: Intent {
                    wants: crate::text::unescape(&wants),
                    follows: crate::text::unescape(&follows.unwrap_or_default()),
                },
            });
        }
    }
    found
}

/// Returns the words in the element that follows directly.
fn beside(html: &str) -> Option<String> {
    let (_, rest) = html.trim_start().strip_prefix("<span")?.split_once('>')?;
    rest.split_once("</span>").map(|(text, _)| words(text))
}

/// Returns the text of a piece of HTML, in one line and still escaped.
fn words(html: &str) -> String {
    let mut texts = html.split('<');
    let first = texts.next().unwrap_or_default();
    // Each further piece begins with the rest of a tag.
    let texts = texts.filter_map(|piece| piece.split_once('>')).map(|(_, text)| text);
    let text: String = std::iter::once(first).chain(texts).collect();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns an attribute in the head of an element, still escaped.
fn attribute(head: &str, name: &str) -> Option<String> {
    let (_, value) = head.split_once(&format!(r#" {name}=""#))?;
    value.split('"').next().map(str::to_owned)
}

fn lowercased(text: &str) -> String {
    let mut letters = text.chars();
    letters
        .next()
        .map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}

/// Removes the links that stay in view: they lead to forms.
fn without_ways(html: &str) -> String {
    let mut pieces = html.split(r#"<p class="acts">"#);
    let first = pieces.next().unwrap_or_default();
    let rest = pieces.map(|piece| piece.split_once("</p>").map_or(piece, |(_, rest)| rest));
    std::iter::once(first).chain(rest).collect()
}

/// Removes the headings after which nothing is left of a section, but not the one that names it.
fn without_empty_headings(html: &str) -> String {
    const HEADING: &str = r#"<div class="at"><h2 "#;
    let mut parts = html.split(HEADING);
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.split_once("</h2></div>").map_or(part, |(_, rest)| rest);
        let text = rest.trim_start();
        let names_section = shown.rsplit('<').next().is_some_and(|tag| tag.starts_with("section"));
        if !names_section && (text.is_empty() || text.starts_with("</section>")) {
            shown += rest;
        } else {
            shown += HEADING;
            shown += part;
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_has_the_words_and_their_digests() {
        let html = r#"<main id="main"><h1 id="a">Ada <bdi>&lt;b&gt;</bdi>
            asks</h1><details><summary>Sign</summary><form method="post" action="/ui/x">
            <input type="hidden" name="seen" value="ab12"></form></details></main><footer>foot</footer>"#;
        let reading = Reading::of(html);
        assert!(
            reading.main.starts_with(r#"<h2 class="title""#) && reading.main.ends_with("</h2>"),
            "{reading:?}"
        );
        assert_eq!(reading.seen, ["ab12"]);
        assert_eq!(reading.headline, "Ada &lt;b&gt; asks");
    }

    #[test]
    fn a_reading_has_no_headings_of_forms() {
        let heading = |id: &str| format!(r#"<div class="at"><h2 id="{id}">{id}</h2></div>"#);
        let form = r##"<p class="acts"><a href="#x">Sign</a></p><form method="post" action="/ui/x"></form>"##;
        let votes = format!("<section>{}\n<ul></ul>\n", heading("votes"));
        let html = format!(
            r#"<main id="main">{votes}{}{form}{}
            {form}</section></main>"#,
            heading("sign"),
            heading("back")
        );
        let main = Reading::of(&html).main;
        assert_eq!(
            main.split_whitespace().collect::<String>(),
            format!("{votes}</section>").split_whitespace().collect::<String>()
        );
    }

    #[test]
    fn a_reading_says_what_each_button_signs() {
        let html = r#"<main id="main"><form method="post" action="/ui/a/vote">
            <p><button class="pen" name="vote" value="yes">Sign: approve <bdi>R&#38;D</bdi></button> <span>It takes effect.</span></p>
            <p><button class="pen" name="vote" value="no">Sign: reject <bdi>R&#38;D</bdi></button> <span>It ends.</span></p></form>
            <details><summary><b class="verb">Approve</b> <span><bdi>Birch</bdi> gets it.</span></summary>
            <form method="post" action="/ui/r/approve"><button class="pen" data-wants="let it leave">Sign: it may leave</button></form>
            </details></main>"#;
        let reading = Reading::of(html);
        let said = |form: &str, vote: &str| {
            let intent = reading.intent(form, &[("vote".into(), vote.into())])?;
            Some((&*intent.wants, &*intent.follows))
        };
        assert_eq!(said("/ui/a/vote", "no"), Some(("reject R&D", "It ends.")));
        assert_eq!(said("/ui/r/approve", ""), Some(("let it leave", "Birch gets it.")));
        assert_eq!((said("/ui/a/vote", ""), said("/ui/b", "yes")), (None, None));
    }

    #[test]
    fn the_signed_part_of_a_form_is_shown_without_its_fields() {
        let form = r#"<form action="/ui/t/describe"><input name="name"><!--signed--><p>wards</p><!--/signed-->
            <button formaction="/ui/t/look">Show</button><button>Sign: bring it</button></form>"#;
        let reading = Reading::of(&format!(r#"<main id="main">{form}</main>"#));
        assert_eq!(reading.main, "<p>wards</p>");
        assert_eq!(reading.intent("/ui/t/describe", &[]).unwrap().wants, "bring it");
    }

    #[test]
    fn what_is_to_be_read_can_be_opened() {
        let form = r#"<form class="fields" method="post" data-opens action="/ui/r/file"><input type="file"></form>"#;
        let reading = Reading::of(&format!(r#"<main id="main">{form}<form action="/ui/x"></form></main>"#));
        assert_eq!((&*reading.main, reading.opens.as_deref()), (form, Some("/ui/r/file")));
    }
}
