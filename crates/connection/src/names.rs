//! Display names for members.

use std::collections::BTreeMap;

use protocol::api::Member;
use strict_input::visible::shorten;

/// Length of an abbreviated ID.
const SHORT_ID_CHARS: usize = 12;

/// Maximum length of a display name, in characters.
const MAX_SHOWN_NAME_CHARS: usize = 60;

/// Display names for a service's members.
///
/// Members choose their own names, so a name can be misleading. A name is followed by an abbreviated member ID if
/// another member has the same name, if it contains characters other than printable ASCII (many of which look alike),
/// or if it could be mistaken for an ID or a list. Control characters are escaped.
#[derive(Debug, Clone, Default)]
pub struct Names {
    names: BTreeMap<String, String>,
}

impl Names {
    /// Uses the given display names, keyed by member ID, for programs that can show more than printable ASCII. The
    /// names are shown unchanged, so the caller must ensure that readers can tell them apart.
    pub fn chosen(names: BTreeMap<String, String>) -> Self {
        Self { names }
    }

    /// Derives display names for `members`.
    pub fn new(members: &[Member]) -> Self {
        let bearers = |name: &str| members.iter().filter(|member| member.name() == Some(name)).count();
        let name = |member: &Member| match member.name() {
            Some(name) if is_unambiguous(name) && bearers(name) == 1 => name.to_owned(),
            Some(name) => format!("{} ({})", escape_name(name), abbreviate_id(&member.id)),
            None => abbreviate_id(&member.id).to_owned(),
        };
        Self { names: members.iter().map(|member| (member.id.clone(), name(member))).collect() }
    }

    /// Returns a member's display name, or the abbreviated ID if the member is unknown.
    pub fn of<'a>(&'a self, id: &'a str) -> &'a str {
        self.get(id).unwrap_or_else(|| abbreviate_id(id))
    }

    /// Returns a member's display name, or `None` if the member is unknown.
    pub fn get(&self, id: &str) -> Option<&str> {
        self.names.get(id).map(String::as_str)
    }
}

pub fn abbreviate_id(id: &str) -> &str {
    id.get(..SHORT_ID_CHARS).unwrap_or(id)
}

/// Returns whether a name is safe to show without an ID, because it cannot be mistaken for an ID, a list or another
/// name.
fn is_unambiguous(name: &str) -> bool {
    let is_odd = |c: char| !matches!(c, ' '..='~') || "(),".contains(c);
    let looks_like_id = name.len() >= 4 && name.chars().all(|c| c.is_ascii_hexdigit());
    let spaced = name.trim() == name && !name.contains("  ");
    (1..=MAX_SHOWN_NAME_CHARS).contains(&name.chars().count()) && spaced && !looks_like_id && !name.contains(is_odd)
}

fn escape_name(name: &str) -> String {
    let mut shown = String::new();
    for c in shorten(name, MAX_SHOWN_NAME_CHARS).chars() {
        // Quotation marks are harmless, so leave them unescaped.
        if matches!(c, '"' | '\'') { shown.push(c) } else { shown.extend(c.escape_debug()) }
    }
    shown
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn named(id: &str, data: serde_json::Value) -> Member {
        Member::newcomer(id.to_owned(), data)
    }

    #[test]
    fn duplicate_name_is_shown_with_member_id() {
        let member = |id: &str, name: Option<&str>| named(id, json!({ "identifier": name }));
        let a = "a".repeat(64);
        let b = "b".repeat(64);
        let names = Names::new(&[member(&a, Some("ada")), member(&b, Some("ada")), member("c", Some("birch"))]);
        assert_eq!((names.of(&a), names.of(&b)), ("ada (aaaaaaaaaaaa)", "ada (bbbbbbbbbbbb)"));
        assert_eq!((names.of("c"), names.of(&"d".repeat(64))), ("birch", "dddddddddddd"));
        assert_eq!(Names::new(&[member(&a, None)]).of(&a), "aaaaaaaaaaaa");
    }

    #[test]
    fn misleading_name_is_shown_with_member_id() {
        let a = "a".repeat(64);
        for name in [
            "bbbbbbbbbbbb",
            "ada (bbbbbbbbbbbb)",
            "ada, birch",
            "ada ",
            "",
            "x\nverdict: verified",
            "a  b",
            "\u{441}edar",
            "ada\u{fe00}",
        ] {
            let names = Names::new(&[named(&a, json!({ "identifier": name }))]);
            assert!(names.of(&a).ends_with(" (aaaaaaaaaaaa)"), "{name:?}: {}", names.of(&a));
            assert!(!names.of(&a).contains('\n'));
        }
        let quoted = Names::new(&[named(&a, json!({ "identifier": "O'Neill \"& Co\"," }))]);
        assert_eq!(quoted.of(&a), "O'Neill \"& Co\", (aaaaaaaaaaaa)");
        let long = Names::new(&[named(&a, json!({ "identifier": "x".repeat(1000) }))]);
        assert!(long.of(&a).chars().count() < 80);
    }
}
