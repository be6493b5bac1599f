//! Controls who can read sealed text. A user with signing rights must confirm any change that widens its readership.

use askama::{Template, filters::Safe};
use axum::response::Response;
use client::{ClientError, Service};
use protocol::terms::key;
use serde_json::Value;
use tasks::{TextKind, agreement::terms::is_sealed};

use crate::{
    context::PageContext,
    page::{PageLayout, Section, page},
    text_pages::TextPages as _,
};

/// Whether a request may widen the readership of sealed text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disclosure {
    /// A user with signing rights has confirmed the disclosure.
    Allowed,
    /// The user has not yet confirmed that more readers may see the sealed text, and must be asked first.
    Asked,
}

/// The additional readers who would gain access to sealed text under new terms.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NewReaders {
    /// Everyone, because the text would no longer be sealed.
    All,
    /// The IDs of the added parties.
    Parties(Vec<String>),
}

impl NewReaders {
    /// Returns the readers that a change of terms adds, or `None` if it adds none.
    pub(super) fn from_terms_change(before: Option<&Value>, after: Option<&Value>) -> Option<Self> {
        if !is_sealed(before) {
            return None;
        }
        if !is_sealed(after) {
            return Some(Self::All);
        }
        let earlier = parties(before);
        let mut new = parties(after);
        new.retain(|party| !earlier.contains(party));
        let new: Vec<String> = new.into_iter().map(str::to_owned).collect();
        (!new.is_empty()).then_some(Self::Parties(new))
    }
}

fn parties(terms: Option<&Value>) -> Vec<&str> {
    let parties = terms.and_then(|terms| terms.get(key::PARTIES)?.as_array());
    parties.into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Returns whether a contract's text is sealed. A contract's documents are never sealed, and a nonexistent contract
/// counts as unsealed.
pub(super) async fn has_sealed_text(contract: &str, service: &Service) -> client::Result<bool> {
    match service.contract_json(contract).await {
        Ok(contract) => Ok(is_sealed(contract.get("terms"))),
        Err(ClientError::Refused { status: 404, .. } | ClientError::Name { .. } | ClientError::Id { .. }) => Ok(false),
        Err(why) => Err(why),
    }
}

#[derive(Template)]
#[template(path = "drafts/readers.html")]
struct DisclosurePage<'a> {
    frame: PageLayout,
    /// URL of the page of the contract `id`.
    address: &'a str,
    id: &'a str,
    /// Whether the text would no longer be sealed.
    is_for_all: bool,
    /// Names of the members that can currently read the sealed text, as HTML.
    readers: Safe<String>,
    new_readers: Safe<String>,
    /// The original form's fields, which are resubmitted with the user's decision.
    fields: Vec<&'a (String, String)>,
    /// URL to which the form is submitted if the user agrees to disclose the sealed text. If the user declines, the
    /// form goes to `keep`.
    disclose: &'a str,
    keep: &'a str,
}

/// A submitted form whose terms would widen the readership of sealed text.
#[derive(Debug, Clone, Copy)]
pub(super) struct DisclosureRequest<'a> {
    /// Name of the contract whose sealed text would be disclosed.
    pub(super) contract: &'a str,
    pub(super) terms: Option<&'a Value>,
    pub(super) form: &'a [(String, String)],
    /// URL to which the form is submitted if the user agrees to disclose the sealed text. If the user declines, the
    /// form goes to `keep`.
    pub(super) disclose: &'a str,
    pub(super) keep: &'a str,
}

/// Shows the disclosure confirmation page, which resubmits the form with the user's decision.
pub(super) fn confirm_disclosure(visit: &PageContext, new: &NewReaders, disclosing: DisclosureRequest<'_>) -> Response {
    let present = parties(disclosing.terms);
    let new_ids: Vec<&str> = match new {
        NewReaders::Parties(new) => new.iter().map(String::as_str).collect(),
        NewReaders::All => {
            let members = visit.members.iter().map(|member| member.id.as_str());
            members.filter(|id| !present.contains(id)).collect()
        }
    };
    let fields = disclosing.form.iter();
    page(&DisclosurePage {
        frame: visit.frame(Section::Contracts),
        address: &TextKind::Contract.address(disclosing.contract),
        id: disclosing.contract,
        is_for_all: *new == NewReaders::All,
        readers: visit.list_members(present),
        new_readers: visit.list_members(new_ids),
        fields: fields.filter(|(name, _)| name != "form_token" && name != "sealed").collect(),
        disclose: disclosing.disclose,
        keep: disclosing.keep,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn new_readers_exclude_existing_readers() {
        let sealed = |parties: &[&str]| Some(json!({"parties": parties, "sealed": true}));
        let open = Some(json!({"parties": ["ada", "birch"]}));
        let two = sealed(&["ada", "birch"]);
        let of = |before: &Option<Value>, after: &Option<Value>| {
            NewReaders::from_terms_change(before.as_ref(), after.as_ref())
        };
        assert_eq!(of(&two, &open), Some(NewReaders::All));
        assert_eq!(of(&two, &None), Some(NewReaders::All));
        assert_eq!(of(&two, &sealed(&["birch", "cedar"])), Some(NewReaders::Parties(vec!["cedar".into()])));
        assert_eq!(of(&two, &sealed(&["ada"])), None);
        assert_eq!(of(&open, &two), None);
        assert_eq!(of(&None, &open), None);
    }
}
