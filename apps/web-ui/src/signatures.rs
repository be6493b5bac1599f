//! Renders votes as a signature block below a contract, with one line per party. The line is blank if the party has not
//! voted.

use askama::{Template, filters::Safe};

/// One party's vote, displayed as a signature line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Signature {
    pub(crate) name: String,
    /// Whether this line belongs to the current user's member.
    pub(crate) is_me: bool,
    /// The party's vote, or `None` if it has not voted.
    pub(crate) vote: Option<bool>,
    pub(crate) time: Option<i64>,
    pub(crate) reason: Option<String>,
    /// Whether the document or proposal requires this signature.
    pub(crate) is_needed: bool,
}

impl Default for Signature {
    fn default() -> Self {
        Self { name: String::new(), is_me: false, vote: None, time: None, reason: None, is_needed: true }
    }
}

#[derive(Template)]
#[template(path = "signatures.html")]
struct Signatures<'a> {
    signatures: &'a [Signature],
}

/// Renders signatures as an HTML list.
pub(crate) fn html(signatures: &[Signature]) -> Safe<String> {
    // Rendering this template cannot fail.
    Safe(Signatures { signatures }.render().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_reasons_are_escaped() {
        let html = html(&[
            Signature { name: "<b>".into(), vote: Some(false), reason: Some("<i>".into()), ..Signature::default() },
            Signature { name: "ada".into(), is_me: true, ..Signature::default() },
        ])
        .0;
        assert!(html.contains("<bdi>&#60;b&#62;</bdi>") && html.contains("<q dir=\"auto\">&#60;i&#62;</q>"), "{html}");
        assert!(
            html.contains(r#"<li class="you"><p class="hand"></p><div><b><bdi>ada</bdi></b> has not signed yet"#),
            "{html}"
        );
    }
}
