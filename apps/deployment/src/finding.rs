use serde_json::Value;

/// Place of findings about a template as a whole.
pub(crate) const TEMPLATE_PLACE: &str = "template";

/// Most characters of a foreign text in a finding.
const MAX_SHOWN_CHARS: usize = 80;

/// A judgement about one part of a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// Judgement.
    pub level: Level,
    /// Part of the deployment, such as `template, container "skr"`.
    pub place: String,
    /// Sentence for people, without a full stop at its end. Texts of members in it are quoted and escaped.
    pub text: String,
}

/// Judgements, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// Contradicts the contract, or protects nothing.
    Wrong,
    /// Cannot be judged, which is never the same as fitting.
    Unknown,
    /// Is left to the operator of the clean room.
    Open,
    /// Fits the contract.
    Fits,
}

impl Level {
    /// Returns the words for people.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Wrong => "wrong",
            Self::Unknown => "cannot be judged",
            Self::Open => "open",
            Self::Fits => "fits",
        }
    }
}

/// Findings in the order in which they were made.
#[derive(Debug, Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    pub(crate) fn add(&mut self, level: Level, place: impl Into<String>, text: impl Into<String>) {
        self.0.push(Finding {
            level,
            place: place.into(),
            text: text.into(),
        });
    }

    pub(crate) fn wrong(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.add(Level::Wrong, place, text);
    }

    pub(crate) fn unknown(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.add(Level::Unknown, place, text);
    }

    pub(crate) fn open(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.add(Level::Open, place, text);
    }

    pub(crate) fn fits(&mut self, place: impl Into<String>, text: impl Into<String>) {
        self.add(Level::Fits, place, text);
    }

    /// Number of findings that are [`Level::Wrong`] or [`Level::Unknown`].
    pub(crate) fn doubts(&self) -> usize {
        self.0.iter().filter(|finding| finding.level <= Level::Unknown).count()
    }

    /// Sorts by urgency, and removes repetitions.
    pub(crate) fn finish(mut self) -> Vec<Finding> {
        let mut sorted = Vec::with_capacity(self.0.len());
        self.0.sort_by_key(|finding| finding.level);
        for finding in self.0 {
            if sorted.last() != Some(&finding) {
                sorted.push(finding);
            }
        }
        sorted
    }
}

/// Quotes a foreign text for a sentence: on one line, escaped, and truncated.
pub(crate) fn quote(text: &str) -> String {
    let mut short: String = text.chars().take(MAX_SHOWN_CHARS).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    format!("{short:?}")
}

/// Quotes the names of things, such as containers.
pub(crate) fn quote_all<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const MAX_NAMES: usize = 8;
    let names: Vec<_> = names.into_iter().collect();
    let mut text = names
        .iter()
        .take(MAX_NAMES)
        .map(|name| quote(name))
        .collect::<Vec<_>>()
        .join(", ");
    if names.len() > MAX_NAMES {
        text += &format!(" and {} more", names.len() - MAX_NAMES);
    }
    text
}

/// Writes a value for a sentence: a text in quotation marks, anything else as JSON.
pub(crate) fn show(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => "nothing".into(),
        Some(Value::String(text)) => quote(text),
        Some(other) => {
            let text = other.to_string();
            let short: String = text.chars().take(MAX_SHOWN_CHARS).collect();
            let more = if short.len() < text.len() { "…" } else { "" };
            // The text of JSON has no control characters outside of its strings, where they are escaped.
            format!("{short}{more}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_sorted_by_urgency_without_repetitions() {
        let mut findings = Findings::default();
        for (level, text) in [
            (Level::Fits, "a"),
            (Level::Wrong, "b"),
            (Level::Unknown, "c"),
            (Level::Wrong, "b"),
        ] {
            findings.add(level, TEMPLATE_PLACE, text);
        }
        assert_eq!(findings.doubts(), 3);
        let texts: Vec<_> = findings.finish().into_iter().map(|finding| finding.text).collect();
        assert_eq!(texts, ["b", "c", "a"]);
    }

    #[test]
    fn foreign_texts_are_quoted_on_one_line() {
        assert_eq!(quote("a\n\u{202e}b"), r#""a\n\u{202e}b""#);
        assert!(quote(&"ä".repeat(200)).chars().count() < 90);
        assert_eq!(quote_all(["a"; 10]).matches("\"a\"").count(), 8);
    }
}
