//! Votes as the signatures below a contract: a line for each party, empty if the vote is missing.

use askama::{Template, filters::Safe};

/// The vote of a party.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Signature {
    /// Displayed name.
    pub(crate) name: String,
    /// Whether it is that of the reader.
    pub(crate) is_me: bool,
    /// `None` if the vote is missing.
    pub(crate) vote: Option<bool>,
    pub(crate) time: Option<i64>,
    pub(crate) reason: Option<String>,
    /// Whether the text or proposal needs this signature.
    pub(crate) is_needed: bool,
}

impl Default for Signature {
    fn default() -> Self {
        Self {
            name: String::new(),
            is_me: false,
            vote: None,
            time: None,
            reason: None,
            is_needed: true,
        }
    }
}

#[derive(Template)]
#[template(path = "signatures.html")]
struct Signatures<'a> {
    signatures: &'a [Signature],
}

/// Renders signatures as a list.
pub(crate) fn html(signatures: &[Signature]) -> Safe<String> {
    // The template has no part that can fail.
    Safe(Signatures { signatures }.render().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_reasons_are_text() {
        let html = html(&[
            Signature {
                name: "<b>".into(),
                vote: Some(false),
                reason: Some("<i>".into()),
                ..Signature::default()
            },
            Signature {
                name: "ada".into(),
                is_me: true,
                ..Signature::default()
            },
        ])
        .0;
        assert!(
            html.contains("<bdi>&#60;b&#62;</bdi>") && html.contains("<q dir=\"auto\">&#60;i&#62;</q>"),
            "{html}"
        );
        assert!(
            html.contains(r#"<li class="you"><p class="hand"></p><div><b><bdi>ada</bdi></b> has not signed yet"#),
            "{html}"
        );
    }
}
