//! Detects a document's language, so that browsers can read it aloud, hyphenate it and spell-check it correctly. Also
//! prevents browsers from translating text that users sign.

use isolang::Language;
use whatlang::Lang;

/// Maximum length of the prefix used for language detection, in bytes.
const MAX_BYTES: usize = 4 << 10;

/// Minimum number of letters needed to classify text as Chinese. Shorter text could equally be Japanese.
const MIN_CHINESE_LETTERS: usize = 60;

/// Returns the BCP 47 language tag of `text`, such as `de`, or an empty string if detection is unreliable.
pub(crate) fn language(text: &str) -> &'static str {
    let beginning = text.get(..text.floor_char_boundary(MAX_BYTES)).unwrap_or_default();
    let Some(found) = whatlang::detect(beginning).filter(whatlang::Info::is_reliable) else {
        return "";
    };
    match found.lang() {
        Lang::Cmn if beginning.chars().filter(|c| c.is_alphabetic()).count() < MIN_CHINESE_LETTERS => "",
        Lang::Cmn => "zh",
        lang => Language::from_639_3(lang.code()).and_then(|language| language.to_639_1()).unwrap_or(lang.code()),
    }
}

/// Returns the `lang` and `translate` attributes for an HTML element that contains text to be signed.
pub(crate) fn attributes(text: &str) -> String {
    format!(r#" lang="{}" translate="no""#, language(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn language_is_reported_only_when_reliable() {
        let chinese = "双方同意数据保留在苏黎世。".repeat(8);
        for (text, expected) in [
            ("Die Parteien vereinbaren, dass die Daten der Studie nur im geschützten Raum ausgewertet werden.", "de"),
            ("The parties agree that the data of the study are evaluated in the clean room only.", "en"),
            ("Les parties conviennent que les données restent à Zurich, et que chacune peut tout arrêter.", "fr"),
            (chinese.as_str(), "zh"),
            ("契約", ""),
            ("Data.", ""),
            ("10,000", ""),
        ] {
            assert_eq!(language(text), expected, "{text}");
        }
    }
}
