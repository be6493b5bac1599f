//! Writes a draft, once its author has answered what the terms would give away (D223, D242).

use client::{ClientError, ContractState, Service, TxId};
use protocol::terms::Terms;
use serde_json::Value;

use super::{
    purpose::Purpose,
    readers::{NewReaders, parties},
    terms::{has_reviewers, purpose::complete_terms},
};
use crate::{
    CurrentText, DraftDetails, TextKind,
    error::{Result, bail},
    status::caller,
    voting::check::unless_refused,
};

/// The code with which [`DraftPlan::apply`] fails while a question is open.
pub const UNANSWERED: &str = "QuestionUnanswered";

/// A draft as its author has stated it.
#[derive(Debug)]
pub struct DraftRequest<'a> {
    pub kind: TextKind,
    pub id: &'a str,
    pub data: &'a Value,
    pub details: DraftDetails,
    /// Otherwise, a replacement without a purpose takes that of the contract that it replaces.
    pub is_purpose_chosen: bool,
    pub origin: Origin<'a>,
}

/// The text from which a draft starts.
#[derive(Debug, Clone, Copy)]
pub enum Origin<'a> {
    None,
    /// The draft's previous version, which must still be the latest.
    Version(&'a CurrentText),
    /// The contract that the draft amends.
    Amended(&'a CurrentText),
}

impl<'a> Origin<'a> {
    pub fn version(self) -> Option<&'a CurrentText> {
        match self {
            Self::Version(before) => Some(before),
            Self::None | Self::Amended(_) => None,
        }
    }
}

/// A draft that is complete, and not yet written.
#[derive(Debug)]
pub struct DraftPlan<'a> {
    request: DraftRequest<'a>,
    /// The replaced contract from which the draft has taken its purpose.
    pub purpose_from: Option<String>,
    /// Says that the default budget was added.
    pub budget_note: Option<String>,
}

/// What the author must agree to.
#[derive(Debug)]
pub enum DraftQuestion<'a> {
    /// The workload alone would decide what leaves the clean room.
    Unreviewed,
    /// More members could read the sealed text of `sealed` as soon as the draft exists.
    Disclosure { readers: NewReaders, sealed: &'a CurrentText },
}

/// What the author has agreed to.
#[derive(Debug, Clone, Copy, Default)]
pub struct DraftAnswers {
    pub allows_unreviewed: bool,
    pub allows_disclosure: bool,
}

impl<'a> DraftPlan<'a> {
    /// # Errors
    /// Fails if the terms cannot serve the purpose, or if an outsider amends a contract.
    pub async fn read(request: DraftRequest<'a>, service: &Service) -> Result<Self> {
        let mut plan = Self::new(request);
        plan.require_party(caller(service))?;
        let before = plan.before();
        let DraftRequest { details, is_purpose_chosen, .. } = &mut plan.request;
        if before.is_some_and(|before| (before.purpose, &before.terms) == (details.purpose, &details.terms)) {
            return Ok(plan);
        }
        let replaced = details.terms.as_ref().and_then(|terms| Terms::from_json_lossy(terms).replaces);
        // Inherit only once, so that a later update does not undo the choice of no purpose.
        let replaced =
            replaced.filter(|id| before.is_none_or(|before| before.known_terms().replaces.as_ref() != Some(id)));
        if let Some(replaced) = replaced.filter(|_| !*is_purpose_chosen && details.purpose.is_none()) {
            details.purpose = unless_refused(Purpose::read(service, &replaced).await)?.flatten();
            plan.purpose_from = details.purpose.map(|_| replaced);
        }
        if let Some(purpose) = details.purpose {
            plan.budget_note = complete_terms(purpose, &mut details.terms)?;
        }
        Ok(plan)
    }

    fn new(mut request: DraftRequest<'a>) -> Self {
        // The service stores empty terms as none.
        request.details.terms.take_if(|terms| terms.as_object().is_some_and(serde_json::Map::is_empty));
        Self { request, purpose_from: None, budget_note: None }
    }

    /// An outsider could neither propose nor delete its replacement, which would only occupy the next ID.
    fn require_party(&self, author: Option<&str>) -> Result {
        let Origin::Amended(old) = self.request.origin else { return Ok(()) };
        let lists = [&old.terms, &self.request.details.terms].map(|terms| parties(terms.as_ref()));
        if lists.iter().any(|ids| ids.is_empty() || author.is_some_and(|author| ids.contains(&author))) {
            return Ok(());
        }
        bail!("you are not a party to {} or to its replacement, so you cannot draft that", old.id)
    }

    /// Returns the draft as it will be written.
    pub fn request(&self) -> &DraftRequest<'a> {
        &self.request
    }

    /// Returns the first question that `answers` leave open.
    pub fn question(&self, answers: DraftAnswers) -> Option<DraftQuestion<'a>> {
        let DraftRequest { kind, details: DraftDetails { terms, .. }, origin, .. } = &self.request;
        let sets_terms = *kind == TextKind::Contract && self.before().is_none_or(|before| before.terms != *terms);
        if sets_terms && !has_reviewers(terms.as_ref()) && !answers.allows_unreviewed {
            return Some(DraftQuestion::Unreviewed);
        }
        let (Origin::Version(sealed) | Origin::Amended(sealed)) = *origin else { return None };
        let readers = NewReaders::from_terms_change(sealed.terms.as_ref(), terms.as_ref())?;
        (!answers.allows_disclosure).then_some(DraftQuestion::Disclosure { readers, sealed })
    }

    /// Returns whether `found` is this very draft, as an earlier attempt has left it.
    pub fn is_saved_as(&self, found: &CurrentText) -> bool {
        found.state == ContractState::Draft && self.has_content_of(found)
    }

    pub fn has_content_of(&self, found: &CurrentText) -> bool {
        let DraftRequest { data, details, .. } = &self.request;
        (&found.data, found.purpose, &found.terms) == (*data, details.purpose, &details.terms)
    }

    /// # Errors
    /// Fails with [`UNANSWERED`] while a question is open, with status 409 if the ID of a new draft is in use, and with
    /// status 412 if there is a newer version.
    pub async fn apply(&self, answers: DraftAnswers, service: &Service) -> client::Result<TxId> {
        if self.question(answers).is_some() {
            let message = "nothing was saved, because the terms need their author's confirmation".into();
            return Err(ClientError::Local { code: UNANSWERED, message });
        }
        let DraftRequest { kind, id, data, details, .. } = &self.request;
        kind.write(service, id, data, details, self.before().map(|before| before.version.as_str())).await
    }

    fn before(&self) -> Option<&'a CurrentText> {
        self.request.origin.version()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn text(terms: &Value) -> CurrentText {
        serde_json::from_value(json!({"id": "study", "state": "Draft", "data": "Text", "terms": terms})).unwrap()
    }

    fn reviewed(parties: &[&str]) -> Value {
        let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]});
        json!({"parties": parties, "sealed": true, "results": results})
    }

    fn plan(terms: Value, origin: Origin<'_>) -> DraftPlan<'_> {
        let details = DraftDetails { terms: Some(terms), ..DraftDetails::default() };
        DraftPlan::new(DraftRequest {
            kind: TextKind::Contract,
            id: "study",
            data: &Value::Null,
            details,
            is_purpose_chosen: true,
            origin,
        })
    }

    fn question(terms: Value, origin: Origin<'_>, answers: DraftAnswers) -> Option<DraftQuestion<'_>> {
        plan(terms, origin).question(answers)
    }

    #[test]
    fn d223_terms_without_reviewers_are_a_question_whenever_they_are_set() {
        let open = json!({"parties": ["ada"]});
        let [with, without] = [text(&reviewed(&["ada"])), text(&open)];
        let asks = |terms: &Value, origin| {
            matches!(question(terms.clone(), origin, DraftAnswers::default()), Some(DraftQuestion::Unreviewed))
        };
        for origin in [Origin::None, Origin::Version(&with), Origin::Amended(&without)] {
            assert!(asks(&open, origin), "{origin:?}");
        }
        assert!(asks(&json!({}), Origin::Version(&without)));
        assert!(!asks(&open, Origin::Version(&without)) && !asks(&reviewed(&["ada"]), Origin::None));
    }

    #[test]
    fn only_a_party_to_either_contract_drafts_a_replacement() {
        let old = text(&reviewed(&["ada", "birch"]));
        let plan = plan(reviewed(&["ada", "cedar"]), Origin::Amended(&old));
        for (author, is_party) in [("birch", true), ("cedar", true), ("dana", false)] {
            assert_eq!(plan.require_party(Some(author)).is_ok(), is_party, "{author}");
        }
    }

    #[test]
    fn new_reader_is_a_question_for_a_version_and_for_an_amendment() {
        let sealed = text(&reviewed(&["ada"]));
        for origin in [Origin::Version(&sealed), Origin::Amended(&sealed)] {
            let unreviewed = DraftAnswers { allows_unreviewed: true, allows_disclosure: false };
            let Some(DraftQuestion::Disclosure { readers, .. }) =
                question(reviewed(&["ada", "birch"]), origin, unreviewed)
            else {
                panic!("no question for {origin:?}")
            };
            assert_eq!(readers, NewReaders::Parties(vec!["birch".into()]));
            let disclosed = DraftAnswers { allows_unreviewed: false, allows_disclosure: true };
            assert!(question(reviewed(&["ada", "birch"]), origin, disclosed).is_none());
            assert!(question(reviewed(&["ada"]), origin, DraftAnswers::default()).is_none());
        }
    }
}
