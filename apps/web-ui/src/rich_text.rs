//! Sentences that are needed both as HTML and as plain text.

use askama::filters::Safe;
use tasks::Phrase;

use crate::text::{self, MAX_LISTED_NAMES, escape};

/// A sentence that is built as HTML and as plain text at the same time, so that neither is derived from the other.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RichText {
    html: String,
    plain: String,
}

impl RichText {
    pub(crate) fn from_text(text: &str) -> Self {
        Self::default().add_text(text)
    }

    pub(crate) fn from_name(name: &str) -> Self {
        Self::default().add_name(name)
    }

    /// Wraps trusted markup that has no plain-text form, such as a form field.
    pub(crate) fn from_markup(html: String) -> Self {
        Self { html, plain: String::new() }
    }

    /// Lists the first few names. If there are more, the HTML links to `list_url`.
    pub(crate) fn from_names(names: &[String], list_url: &str) -> Self {
        let mut parts: Vec<String> = names.iter().take(MAX_LISTED_NAMES).cloned().collect();
        let more = names.len() - parts.len();
        parts.extend((more > 0).then(|| format!("{} more", text::count(more))));
        Self { html: text::first_names(names, list_url).0, plain: text::list(&parts) }
    }

    pub(crate) fn add_text(mut self, text: &str) -> Self {
        self.html += &escape(text);
        self.plain += text;
        self
    }

    /// Appends a name that a party has chosen, isolated from the text direction of the sentence.
    pub(crate) fn add_name(mut self, name: &str) -> Self {
        self.html += &text::name(name);
        self.plain += name;
        self
    }

    pub(crate) fn add_phrase(mut self, phrase: &Phrase) -> Self {
        self.html += &text::phrase(phrase).0;
        self.plain += &phrase.plain();
        self
    }

    pub(crate) fn append(mut self, other: &Self) -> Self {
        self.html += &other.html;
        self.plain += &other.plain;
        self
    }

    /// Appends the title that a participant gave to the subject, if there is one.
    pub(crate) fn add_title(self, title: Option<&str>) -> Self {
        let Some(title) = title else {
            return self;
        };
        self.add_text(" ").append(&Self::from_text(title).enclose(r#"<span class="titled" dir="auto">"#, "</span>"))
    }

    /// Encloses the HTML in an element. The plain text is unchanged.
    pub(crate) fn enclose(self, start_tag: &'static str, end_tag: &'static str) -> Self {
        Self { html: format!("{start_tag}{}{end_tag}", self.html), ..self }
    }

    pub(crate) fn html(&self) -> Safe<String> {
        Safe(self.html.clone())
    }

    /// Returns the text unescaped. It can contain invisible characters.
    pub(crate) fn plain(&self) -> &str {
        &self.plain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_is_escaped_and_plain_text_is_not() {
        let text = "R&D <b> \"x\" 'y' &amp; é";
        let sentence = RichText::from_text(text).add_name("<C>").enclose("<b>", "</b>");
        assert_eq!(sentence.plain(), format!("{text}<C>"));
        assert_eq!(sentence.html().0, format!("<b>{}<bdi>&#60;C&#62;</bdi></b>", escape(text)));
    }

    #[test]
    fn long_name_list_is_shortened_in_both_forms() {
        let names: Vec<String> = (0..10).map(|number| number.to_string()).collect();
        let list = RichText::from_names(&names, "/all");
        assert_eq!(list.plain(), "0, 1, 2, 3, 4, 5, 6, 7 and 2 more");
        assert!(list.html().0.ends_with(r#"<bdi>7</bdi> and <a href="/all">2 more</a>"#));
    }
}
