//! Names of new texts. Paths contain them, so they have few kinds of characters, and the page makes one from a title in any language.

use client::{ClientError, Service};
use workflows::TextKind;

use crate::document_view::language;

/// Longest name that is made from a title, in characters.
const MAX_CHARS: usize = 48;

/// Most names that are tried until one is free.
const MAX_TRIES: usize = 20;

/// Letters that German, and languages that nobody has recognized, write with two.
const GERMAN: [(char, &str); 6] = [
    ('ä', "ae"),
    ('ö', "oe"),
    ('ü', "ue"),
    ('Ä', "Ae"),
    ('Ö', "Oe"),
    ('Ü', "Ue"),
];

/// Returns whether the service accepts a name.
pub(super) fn is_name(kind: TextKind, name: &str, service: &Service) -> bool {
    service.draft_versions(kind.draft(None, name)).is_ok()
}

/// Returns a free name, made from a title if that has letters with a usual Latin form; else one with the present day.
///
/// # Errors
/// Those of the service.
pub(crate) async fn offered(kind: TextKind, title: &str, text: &str, service: &Service) -> client::Result<String> {
    let neutral = || {
        let day = jiff::Timestamp::from_second(client::now()).map(|now| now.strftime("%Y-%m-%d").to_string());
        format!("{}-{}", kind.noun(), day.unwrap_or_default())
    };
    let mut name = of_title(title, text).unwrap_or_else(neutral);
    for _ in 0..MAX_TRIES {
        match kind.read(service, &name).await {
            Err(ClientError::Refused { status: 404, .. }) => break,
            Err(ClientError::Refused { .. }) | Ok(_) => name = next_name(&name),
            Err(other) => return Err(other),
        }
    }
    Ok(name)
}

/// Makes a name from a title: `vertrag-mueller`. Scripts without a usual Latin form, and titles without letters, have none.
fn of_title(title: &str, text: &str) -> Option<String> {
    // Latin, Greek and Cyrillic letters, with their accents.
    let has_latin_form = |c: char| c < '\u{530}' || ('\u{1e00}'..'\u{2000}').contains(&c);
    let letters = title.chars().filter(|c| c.is_alphabetic());
    if !letters.clone().all(has_latin_form) || letters.count() < 2 {
        return None;
    }
    let is_german = ["de", ""].contains(&language(text));
    let spelled: String = title
        .chars()
        .map(|c| match GERMAN.iter().find(|(letter, _)| *letter == c && is_german) {
            Some((_, letters)) => (*letters).to_owned(),
            None => any_ascii::any_ascii_char(c).to_owned(),
        })
        .collect();
    let words = spelled
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    let mut name = String::new();
    for word in words {
        if name.len() + word.len() >= MAX_CHARS {
            break;
        }
        if !name.is_empty() {
            name.push('-');
        }
        name += &word.to_lowercase();
    }
    (!name.is_empty()).then_some(name)
}

/// Returns the name of the next version: `trial-2` after `trial`, and `trial-3` after that.
pub(super) fn next_name(name: &str) -> String {
    let numbered = name
        .rsplit_once('-')
        .and_then(|(name, number)| Some((name, number.parse::<u16>().ok().filter(|number| *number < 1000)?)));
    match numbered {
        Some((name, number)) => format!("{name}-{}", number + 1),
        None => format!("{name}-2"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_becomes_a_name() {
        let long = "word ".repeat(40);
        for (title, expected) in [
            ("Vertrag Müller", Some("vertrag-mueller")),
            ("Contrat d’été – Paris & Lyon", Some("contrat-d-ete-paris-lyon")),
            ("Договор аренды", Some("dogovor-arendy")),
            ("契約", None),
            ("عقد", None),
            ("2027", None),
            (long.as_str(), Some("word-word-word-word-word-word-word-word-word")),
        ] {
            assert_eq!(of_title(title, "").as_deref(), expected, "{title}");
        }
        let turkish = "Taraflar, çalışma verilerinin yalnızca korunan odada değerlendirileceğini kabul eder.";
        assert_eq!(of_title("Gün sözleşmesi", turkish).as_deref(), Some("gun-sozlesmesi"));
    }

    #[test]
    fn the_next_version_has_the_next_number() {
        assert_eq!(
            ["trial", "trial-2", "lease-2026"].map(next_name),
            ["trial-2", "trial-3", "lease-2026-2"]
        );
    }
}
