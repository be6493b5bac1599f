//! Generates names for new contracts and documents from a title in any language. Names appear in URL paths, so they use
//! a restricted character set.

use client::{ClientError, Service};
use tasks::TextKind;

use crate::document_view::language;

/// Maximum length of a name generated from a title.
const MAX_CHARS: usize = 48;

/// Maximum number of candidate names to try when looking for an unused name.
const MAX_TRIES: usize = 20;

/// Two-letter transliterations of umlauts, used for German and for unrecognised languages.
const UMLAUT_TRANSLITERATIONS: [(char, &str); 6] =
    [('ä', "ae"), ('ö', "oe"), ('ü', "ue"), ('Ä', "Ae"), ('Ö', "Oe"), ('Ü', "Ue")];

/// Returns whether `name` is a valid name on the service.
pub(super) fn is_valid_name(kind: TextKind, name: &str, service: &Service) -> bool {
    service.draft_versions(kind.draft(None, name)).is_ok()
}

/// Suggests an unused name, based on the title if it can be transliterated to Latin letters and on today's date
/// otherwise. The name starts with `prefix`.
pub(crate) async fn suggest_name(
    kind: TextKind,
    prefix: &str,
    title: &str,
    text: &str,
    service: &Service,
) -> client::Result<String> {
    let neutral = || {
        let day = jiff::Timestamp::from_second(client::now()).map(|now| now.strftime("%Y-%m-%d").to_string());
        format!("{}-{}", kind.noun(), day.unwrap_or_default())
    };
    let mut name = name_from_title(title, text).unwrap_or_else(neutral);
    for _ in 0..MAX_TRIES {
        match kind.read(service, &format!("{prefix}{name}")).await {
            Err(ClientError::Refused { status: 404, .. }) => break,
            Err(ClientError::Refused { .. }) | Ok(_) => name = next_name(&name),
            Err(other) => return Err(other),
        }
    }
    Ok(format!("{prefix}{name}"))
}

/// Converts a title to a name such as `vertrag-mueller`. Returns `None` for titles without letters, and for scripts
/// with no standard Latin transliteration.
fn name_from_title(title: &str, text: &str) -> Option<String> {
    // These ranges cover Latin, Greek and Cyrillic letters, including accented forms.
    let has_latin_form = |c: char| c < '\u{530}' || ('\u{1e00}'..'\u{2000}').contains(&c);
    let letters = title.chars().filter(|c| c.is_alphabetic());
    if !letters.clone().all(has_latin_form) || letters.count() < 2 {
        return None;
    }
    let is_german = ["de", ""].contains(&language(text));
    let spelled: String = title
        .chars()
        .map(|c| match UMLAUT_TRANSLITERATIONS.iter().find(|(letter, _)| *letter == c && is_german) {
            Some((_, letters)) => (*letters).to_owned(),
            None => any_ascii::any_ascii_char(c).to_owned(),
        })
        .collect();
    let words = spelled.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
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

/// Increments a name's numeric suffix: `trial` becomes `trial-2`, which becomes `trial-3`.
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
    fn title_is_transliterated_to_name() {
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
            assert_eq!(name_from_title(title, "").as_deref(), expected, "{title}");
        }
        let turkish = "Taraflar, çalışma verilerinin yalnızca korunan odada değerlendirileceğini kabul eder.";
        assert_eq!(name_from_title("Gün sözleşmesi", turkish).as_deref(), Some("gun-sozlesmesi"));
    }

    #[test]
    fn next_name_increments_suffix() {
        assert_eq!(["trial", "trial-2", "lease-2026"].map(next_name), ["trial-2", "trial-3", "lease-2026-2"]);
    }
}
