//! Checks that a rendered guide states its prerequisites and who runs each command. The tests get this information from
//! code fence annotations, which readers cannot see.

use std::collections::BTreeMap;

use pulldown_cmark::{CodeBlockKind, Event, Tag, TagEnd};

use super::{DECISIONS_PAGE, events};

const CONTENTS_PAGE: &str = "docs/SUMMARY.md";
const PREREQUISITES: &str = "## Before you start";
/// The section whose commands are reference examples, which no test runs.
const REFERENCE_SECTION: &str = "docs/reference/";

/// Returns whether a file is part of the built manual. The design decisions are only for contributors.
fn is_in_book(file: &str) -> bool {
    file.starts_with("docs/") && file != DECISIONS_PAGE
}

/// Returns whether a page is a guide, which is read from start to end and whose commands a test runs.
pub(super) fn is_guide(page: &str) -> bool {
    is_in_book(page) && !page.starts_with(REFERENCE_SECTION)
}

/// Checks that a page is listed in the table of contents. Unlisted pages are left out of the built manual.
pub(super) fn check_listed(page: &str, files: &BTreeMap<String, String>, found: &mut Vec<String>) {
    let needs_entry = is_in_book(page) && page != CONTENTS_PAGE;
    let Some(path) = page.strip_prefix("docs/").filter(|_| needs_entry) else {
        return;
    };
    let link = format!("]({path})");
    if !files.get(CONTENTS_PAGE).is_some_and(|contents| contents.contains(&link)) {
        found.push(format!("{page}: the page is missing from {CONTENTS_PAGE}"));
    }
}

/// Checks that a guide with commands lists its prerequisites, and that whenever the actor changes, the text before the
/// code block mentions the new actor.
pub(super) fn prerequisites_and_actors(page: &str, text: &str, found: &mut Vec<String>) {
    let mut previous_actor = None;
    let mut prose = String::new();
    let mut is_in_block = false;
    for (line, event) in events(text) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) => {
                is_in_block = true;
                let Some(actor) = actor(&info) else { continue };
                let name = visible_name(actor);
                if previous_actor.replace(actor.to_owned()).is_some_and(|previous| previous != actor)
                    && !prose.contains(name)
                {
                    found.push(format!("{page}:{line}: the text before this block must say that it is for {name}"));
                }
                prose.clear();
            }
            Event::End(TagEnd::CodeBlock) => is_in_block = false,
            _ if is_in_block => {}
            // A fence whose info string contains a backtick does not start a code block (CommonMark 0.31, section 4.5).
            Event::Text(words) if words.starts_with("```") => {
                found.push(format!("{page}:{line}: a code fence must not contain more backticks"));
            }
            Event::Text(words) | Event::Code(words) => prose += &words.to_lowercase(),
            _ => prose.push(' '),
        }
    }
    if previous_actor.is_some() && !text.lines().any(|line| line == PREREQUISITES) {
        found.push(format!("{page}: the section \"{PREREQUISITES}\" is missing"));
    }
}

/// Returns the actor from a code fence's info string, such as `helio` in `sh helio@second stays`.
fn actor(info: &str) -> Option<&str> {
    let word = info.split_whitespace().nth(1).filter(|word| *word != "untyped")?;
    word.split('@').next()
}

fn visible_name(actor: &str) -> &str {
    match actor {
        "room" => "clean room",
        "reader" => "you",
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(text: &str) -> Vec<String> {
        let mut found = Vec::new();
        prerequisites_and_actors("a.md", text, &mut found);
        found
    }

    #[test]
    fn change_of_actor_must_be_visible() {
        let page = |words: &str| {
            format!(
                "## Before you start\n```sh ada\ncgs log birch\n```\n{words}\n```sh birch@home stays\ncgs log\n```\n"
            )
        };
        assert_eq!(faults(&page("As Birch, run:")), [""; 0]);
        assert_eq!(faults(&page("Then run:")), ["a.md:6: the text before this block must say that it is for birch"]);
    }

    #[test]
    fn guide_with_commands_needs_prerequisites() {
        assert_eq!(faults("```sh untyped needs systemd\nsystemctl start cgs\n```\n"), [""; 0]);
        assert_eq!(faults("```sh ada\ncgs log\n```\n"), ["a.md: the section \"## Before you start\" is missing"]);
    }

    #[test]
    fn backtick_in_fence_is_reported() {
        assert_eq!(
            faults("```sh untyped see `keys`\ncgs log\n```\n"),
            ["a.md:1: a code fence must not contain more backticks"]
        );
    }

    #[test]
    fn pages_must_be_in_table_of_contents() {
        let files = [(CONTENTS_PAGE.to_owned(), "- [A](start/a.md)".to_owned())].into();
        let mut found = Vec::new();
        for page in ["README.md", CONTENTS_PAGE, DECISIONS_PAGE, "docs/start/a.md", "docs/a.md"] {
            check_listed(page, &files, &mut found);
        }
        assert_eq!(found, ["docs/a.md: the page is missing from docs/SUMMARY.md"]);
    }
}
