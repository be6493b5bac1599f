//! Decides the purpose of a contract's draft, and makes its terms suit that purpose.

use protocol::terms::Terms;
use serde_json::Value;
use tasks::{
    CurrentText, DraftDetails,
    agreement::{
        purpose::{Purpose, as_line},
        terms::purpose::complete_terms,
    },
    error::Result,
    voting::check::unless_refused,
};

use super::TextTarget;

/// Returns a diff between the purposes of two named versions, which is empty if they are equal.
pub(crate) fn purpose_diff(old: (&str, Option<Purpose>), new: (&str, Option<Purpose>)) -> String {
    let [old_name, new_name] = [old.0, new.0].map(|name| format!("purpose of {name}"));
    text_diff::texts(&old_name, &new_name, &as_line(old.1), &as_line(new.1))
}

impl TextTarget<'_> {
    /// Completes the details of a draft that replaces `before`. Returns notes about anything that the caller did not
    /// specify.
    pub(super) async fn settle_purpose(
        &self,
        details: &mut DraftDetails,
        before: Option<&CurrentText>,
    ) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        if self.purpose.is_none() && self.given.terms.is_none() {
            return Ok(notes);
        }
        let replaced = details.terms.as_ref().and_then(|terms| Terms::from_json_lossy(terms).replaces);
        // Inherit only once, so that a later update does not undo `--for none`.
        let is_new =
            |replaced: &&String| before.is_none_or(|before| before.known_terms().replaces.as_ref() != Some(replaced));
        if self.purpose.is_none()
            && details.purpose.is_none()
            && let Some(replaced) = replaced.as_ref().filter(is_new)
            && let Some(purpose) = unless_refused(Purpose::read(self.session, replaced).await)?.flatten()
        {
            details.purpose = Some(purpose);
            notes.push(format!("{} is for {purpose}, like {replaced}. To change that, pass --for", self.id));
        }
        let Some(purpose) = details.purpose else {
            return Ok(notes);
        };
        notes.extend(complete_terms(purpose, &mut details.terms)?);
        Ok(notes)
    }

    /// Returns the text in data as the service stores it.
    pub(super) fn text_of(&self, mut data: Value) -> Value {
        self.kind.take_purpose(&mut data);
        data
    }
}
