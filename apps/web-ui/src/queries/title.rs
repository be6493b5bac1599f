//! The title of a new analysis, which follows the query until the author changes it.

use super::{parameters::Choices, query::QueryDefinition};
use crate::form::seen;

pub(super) struct Title<'a> {
    /// The title that the author has entered in place of a suggestion.
    pub(super) own: Option<&'a str>,
    /// A template's title and the digest of its query, as long as the query is unchanged.
    preset: Option<(&'a str, &'a str)>,
    suggested: String,
}

impl<'a> Title<'a> {
    pub(super) fn new(choices: &'a Choices) -> Self {
        let title = choices.value("title");
        let digest = choices.value("preset_for");
        let preset = (digest == seen(&choices.value("text"))).then(|| (choices.value("preset"), digest));
        Self {
            own: (!title.is_empty() && title != choices.value("suggested")).then_some(title),
            suggested: preset.unwrap_or_default().0.to_owned(),
            preset,
        }
    }

    /// Returns the fields that open a query in the editor, under a title that applies only to that query.
    pub(super) fn with_query(title: &str, text: &str) -> Choices {
        Choices::new(&[("text", text), ("preset", title), ("preset_for", &seen(&text.trim()))])
    }

    /// Sets the title of an analysis. Its current title is the suggestion unless a template has one.
    pub(super) fn apply(&mut self, analysis: &mut QueryDefinition) {
        if self.suggested.is_empty() {
            self.suggested = analysis.title.take().unwrap_or_default();
        }
        analysis.title = Some(self.heading().to_owned());
    }

    pub(super) fn heading(&self) -> &str {
        match self.own {
            Some(own) => own,
            None if self.suggested.is_empty() => "Define the analysis",
            None => &self.suggested,
        }
    }

    /// Returns the hidden fields that carry the title to the next request. `has_input` says whether the page has a
    /// visible field for the title.
    pub(super) fn hidden_fields(&self, has_input: bool) -> Vec<(&str, &str)> {
        let mut fields = vec![("suggested", self.suggested.as_str())];
        fields.extend(self.own.filter(|_| !has_input).map(|own| ("title", own)));
        if let Some((title, digest)) = self.preset {
            fields.extend([("preset", title), ("preset_for", digest)]);
        }
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_authors_title_survives_a_change_of_the_query() {
        for (text, entered, heading) in [
            ("people in a\n", "Overlap", "Overlap"),
            ("people in b", "Overlap", "Define the analysis"),
            ("people in b", "Mine", "Mine"),
        ] {
            let template = Title::with_query("Overlap", "people in a");
            let mut next = Choices::new(&Title::new(&template).hidden_fields(true));
            next.add("text", text);
            next.add("title", entered);
            assert_eq!(Title::new(&next).heading(), heading);
        }
    }
}
