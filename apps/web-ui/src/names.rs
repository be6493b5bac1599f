//! Display names for members. Names keep their original script, and get an ID prefix only if they could be mistaken for
//! something else.

use std::collections::BTreeMap;

use askama::filters::Safe;
use client::{Member, Names};
use crypto::Certificate;
use itertools::Itertools as _;
use unicode_security::{GeneralSecurityProfile as _, MixedScript as _, skeleton};

use crate::text::file_name;

/// Maximum length of a name that is shown without an ID prefix.
const MAX_CHARS: usize = 64;

/// Minimum number of hexadecimal digits that could be mistaken for an ID.
const MIN_ID_DIGITS: usize = 4;

/// Renders names as HTML, separated by commas.
pub(crate) fn with_commas(names: &[impl AsRef<str>]) -> Safe<String> {
    Safe(names.iter().map(|name| crate::text::name(name.as_ref())).join(", "))
}

/// Returns the members' display names. Ambiguous names are followed by the start of the member's ID.
pub(crate) fn display_names(members: &[Member]) -> Names {
    let with_ids = Names::new(members);
    // A member can be imitated under its registered name too, which the command line shows.
    let spellings: BTreeMap<&str, [String; 2]> = members
        .iter()
        .filter_map(|member| Some((member.id.as_str(), [written_name(member)?, member.name()?.to_owned()])))
        .collect();
    let looks: Vec<(&str, [String; 2])> =
        spellings.iter().flat_map(|(id, names)| names.iter().map(|name| (*id, skeletons(name)))).collect();
    let name = |member: &Member| {
        let others: Vec<&str> = looks
            .iter()
            .filter(|(id, _)| *id != member.id)
            .flat_map(|(_, looks)| looks.iter().map(String::as_str))
            .collect();
        // Voters did not read the certificate's spelling, so its punctuation and capitals must not set it apart.
        let is_respelt = |written: &str| {
            let others = spellings.iter().filter(|(id, _)| **id != member.id);
            let mut taken = others.flat_map(|(_, names)| names).map(String::as_str).chain(RESERVED_WORDS);
            taken.any(|name| bare_look(name) == bare_look(written) || file_name(name) == file_name(written))
        };
        match spellings.get(member.id.as_str()) {
            Some(names @ [written, registered])
                if names.iter().all(|name| is_unambiguous(name, &others))
                    && (written == registered || !is_respelt(written)) =>
            {
                written.clone()
            }
            _ => {
                let name = with_ids.of(&member.id);
                let id = crate::text::short(&member.id);
                if name.ends_with(&format!("({id})")) || name == id {
                    name.to_owned()
                } else {
                    format!("{name} ({id})")
                }
            }
        }
    };
    let names: BTreeMap<String, String> = members.iter().map(|member| (member.id.clone(), name(member))).collect();
    Names::chosen(names)
}

/// Returns a member's name as its organisation writes it. A member that was admitted from a request file is registered
/// under the file's name, such as `cedar-media`, which was derived from the name in its certificate.
fn written_name(member: &Member) -> Option<String> {
    let registered = member.name()?;
    let is_file_name = file_name(registered) == registered;
    let certificate = is_file_name.then(|| Certificate::from_pem(&member.certificate).ok()).flatten();
    let subject = certificate.as_ref().and_then(|certificate| certificate.subject().strip_prefix("CN="));
    // Any other name in the certificate is not the name that the members voted for.
    let is_same = |name: &&str| file_name(name) == registered && is_unambiguous(name, &[]);
    Some(subject.filter(is_same).unwrap_or(registered).to_owned())
}

/// Returns the Unicode confusable skeletons of a name as written and in lower case. Look-alike letters have the same
/// skeleton.
fn skeletons(name: &str) -> [String; 2] {
    let name = name.trim();
    [name.to_owned(), name.to_lowercase()].map(|name| skeleton(&name).collect())
}

/// Returns the skeleton of a name's letters and digits, in lower case.
fn bare_look(name: &str) -> String {
    let letters: String = name.chars().filter(|c| c.is_alphanumeric()).collect();
    skeleton(&skeleton(&letters).collect::<String>().to_lowercase()).collect()
}

/// Lower-case phrases with which pages refer to people, and which a member's name must not imitate.
const RESERVED_WORDS: [&str; 13] = [
    "you",
    "all",
    "all members",
    "members",
    "everybody",
    "nobody",
    "somebody",
    "everyone",
    "someone",
    "the host",
    "each party",
    "the service",
    "operator of the machine",
];

/// Returns whether a name cannot be mistaken for another name, an ID or a list of names.
fn is_unambiguous(name: &str, others: &[&str]) -> bool {
    let is_usual = |c: char| match c {
        ' '..='~' | '’' | '–' => true,
        c => !c.is_ascii() && c.identifier_allowed(),
    };
    let is_tidy = name.trim() == name && !name.contains("  ") && (1..=MAX_CHARS).contains(&name.chars().count());
    let is_digits = |part: &str| part.len() >= MIN_ID_DIGITS && part.bytes().all(|digit| digit.is_ascii_hexdigit());
    let is_other = |part: &str| {
        let is_like = |look: &String| others.contains(&look.as_str());
        RESERVED_WORDS.contains(&part.to_lowercase().as_str()) || skeletons(part).iter().any(is_like)
    };
    // Check each part separately. "Helio Insights, Inc." is fine because neither part resembles another member.
    let mut parts = name.split([',', '(', ')']).map(str::trim);
    is_tidy
        && name.chars().all(is_usual)
        && name.is_single_script()
        && !is_other(name)
        && !parts.any(|part| is_digits(part) || is_other(part))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn displayed(names: &[&str]) -> Vec<String> {
        let member = |(at, name): (usize, &&str)| {
            let member = json!({
                "memberId": format!("{at}").repeat(64), "certificate": "", "memberData": {"identifier": name},
                "recoveryRole": "Participant", "status": "Active",
            });
            serde_json::from_value(member).unwrap()
        };
        let members: Vec<Member> = names.iter().enumerate().map(member).collect();
        let names = display_names(&members);
        members.iter().map(|member| names.of(&member.id).to_owned()).collect()
    }

    #[test]
    fn unambiguous_names_are_unchanged() {
        let names = [
            "Helio Insights, Inc.",
            "Universität Zürich (EBPI)",
            "مستشفى القاهرة",
            "東京大学",
            "Ελλάδα",
            "L’Hôpital Saint-Éloi",
            "ada",
        ];
        assert_eq!(displayed(&names), names);
    }

    /// Returns the display names of members that have a registered name and a certificate's common name.
    fn displayed_with_certificates(names: &[(&str, &str)]) -> Vec<String> {
        let member = |(at, (registered, common_name)): (usize, &(&str, &str))| {
            let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
            let validity = crypto::issue::Validity { from: 0, days: 1 };
            let certificate = crypto::issue::self_signed(&key, common_name, &[], validity).unwrap();
            let member = json!({
                "memberId": format!("{at}").repeat(64), "certificate": certificate.to_pem(),
                "memberData": {"identifier": registered}, "recoveryRole": "Participant", "status": "Active",
            });
            serde_json::from_value(member).unwrap()
        };
        let members: Vec<Member> = names.iter().enumerate().map(member).collect();
        let names = display_names(&members);
        members.iter().map(|member| names.of(&member.id).to_owned()).collect()
    }

    #[test]
    fn member_named_after_its_request_file_is_shown_as_its_certificate_spells_it() {
        let shown = |common_name: &str| displayed_with_certificates(&[("cedar-media", common_name)]);
        assert_eq!(shown("Cedar Media"), ["Cedar Media"]);
        assert_eq!(shown("Ada Hospital"), ["cedar-media"]);
        assert_eq!(shown("Cеdar Media"), ["cedar-media"]);
    }

    #[test]
    fn certificate_cannot_disguise_a_confusable_name() {
        for names in [
            [("cedar-media", "Cedar Media"), ("cedar-rnedia", "x")],
            [("ada", "ada"), ("you", "You.")],
            [("ada", "ada"), ("the-host", "The host.")],
            [("ada", "ada"), ("the-service", "THE SERVICE.")],
            [("Ada Hospital", "x"), ("ada-hospital", "ADA HOSPITAL.")],
            [("Ada Hospital", "x"), ("ada-hospital", "Ada Hospítal")],
            [("ada", "ada"), ("aii-members", "AII members")],
            [("Ada Hospital", "x"), ("ada-hospitai", "Ada HospitaI.")],
            [("ada-hospital", "Ada Hospital"), ("ada-hospital", "Ada Hospital.")],
            [("Ada Hospital", "x"), ("ada-hospital", "Ada Hospital.")],
        ] {
            let [_, other] = displayed_with_certificates(&names).try_into().unwrap();
            assert!(other.ends_with("(111111111111)"), "{names:?}: {other}");
        }
    }

    #[test]
    fn confusable_names_get_id_suffix() {
        for names in [
            ["ada", "аda"],
            ["Ada", "Ada"],
            ["Ada", "Birch, Ada"],
            ["Ada", "Cedar (Ada)"],
            ["Ada", "cafe"],
            ["Ada", "Birch (0123456789ab)"],
            ["Ada", "a\u{202e}b"],
            ["Ada", "✓ checked"],
            ["Ada", "you"],
            ["Ada", "Nobody"],
            ["Ada Hospital", "ADA hospital"],
        ] {
            let [_, other] = displayed(&names).try_into().unwrap();
            assert!(other.ends_with("(111111111111)"), "{names:?}: {other}");
        }
    }
}
