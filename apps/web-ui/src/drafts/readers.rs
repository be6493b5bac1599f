//! Who reads a sealed text. Somebody who may sign is asked before more people can.

use askama::{Template, filters::Safe};
use axum::response::Response;
use client::{ClientError, Service};
use protocol::terms::key;
use serde_json::Value;
use workflows::{TextKind, terms::is_sealed};

use super::TextPages as _;
use crate::{
    context::PageContext,
    page::{Frame, Section, page},
    text::first_names,
};

/// Says whether more people may read a sealed text than before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disclosure {
    /// Somebody who may sign has agreed to it.
    Allowed,
    /// The question comes first.
    Asked,
}

/// Who could read a text with other terms, and cannot with the present ones.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NewReaders {
    /// Everybody, since the text is not sealed any more.
    All,
    /// Ids of new parties.
    Parties(Vec<String>),
}

impl NewReaders {
    /// Returns the new readers of a text whose terms change; `None` without any.
    pub(super) fn of(before: Option<&Value>, after: Option<&Value>) -> Option<Self> {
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

/// Returns whether the text of a contract is sealed. That of its documents never is.
///
/// # Errors
/// Those of the service. A contract that does not exist has no seal.
pub(super) async fn has_sealed_text(contract: &str, service: &Service) -> client::Result<bool> {
    match service.contract_json(contract).await {
        Ok(contract) => Ok(is_sealed(contract.get("terms"))),
        Err(ClientError::Refused { status: 404, .. } | ClientError::Name { .. } | ClientError::Id { .. }) => Ok(false),
        Err(why) => Err(why),
    }
}

/// Asks whether more people may read a sealed text.
#[derive(Template)]
#[template(path = "drafts/readers.html")]
struct ReadersQuestion<'a> {
    frame: Frame,
    /// Address of the contract, and its name.
    address: &'a str,
    id: &'a str,
    /// Whether the text would not be sealed any more.
    is_for_all: bool,
    /// Names of the present readers, and of the new ones.
    readers: Safe<String>,
    new_readers: Safe<String>,
    /// Fields of the form that would let them read it.
    fields: Vec<&'a (String, String)>,
    /// Where that form goes, and where the same goes with the seal.
    disclose: &'a str,
    keep: &'a str,
}

/// A form whose terms let more people read a sealed text.
#[derive(Debug, Clone, Copy)]
pub(super) struct Disclosing<'a> {
    /// Contract whose text is sealed, and its terms.
    pub(super) contract: &'a str,
    pub(super) terms: Option<&'a Value>,
    pub(super) form: &'a [(String, String)],
    /// Where the form goes once somebody agrees, and where it goes otherwise.
    pub(super) disclose: &'a str,
    pub(super) keep: &'a str,
}

/// Shows the question. The form is sent again with the answer.
pub(super) fn ask(visit: &PageContext, new: &NewReaders, disclosing: Disclosing<'_>) -> Response {
    let present = parties(disclosing.terms);
    let new_ids: Vec<&str> = match new {
        NewReaders::Parties(new) => new.iter().map(String::as_str).collect(),
        NewReaders::All => {
            let members = visit.members.iter().map(|member| member.id.as_str());
            members.filter(|id| !present.contains(id)).collect()
        }
    };
    let named = |ids: &[&str]| {
        let names: Vec<String> = ids.iter().map(|id| visit.names.of(id).to_owned()).collect();
        first_names(&names, "/ui/members")
    };
    let fields = disclosing.form.iter();
    page(&ReadersQuestion {
        frame: visit.frame(Section::Contracts),
        address: &TextKind::Contract.address(disclosing.contract),
        id: disclosing.contract,
        is_for_all: *new == NewReaders::All,
        readers: named(&present),
        new_readers: named(&new_ids),
        fields: fields
            .filter(|(name, _)| name != "form_token" && name != "sealed")
            .collect(),
        disclose: disclosing.disclose,
        keep: disclosing.keep,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn new_readers_are_those_who_could_not_read_the_text_before() {
        let sealed = |parties: &[&str]| Some(json!({"parties": parties, "sealed": true}));
        let open = Some(json!({"parties": ["ada", "birch"]}));
        let two = sealed(&["ada", "birch"]);
        let of = |before: &Option<Value>, after: &Option<Value>| NewReaders::of(before.as_ref(), after.as_ref());
        assert_eq!(of(&two, &open), Some(NewReaders::All));
        assert_eq!(of(&two, &None), Some(NewReaders::All));
        assert_eq!(
            of(&two, &sealed(&["birch", "cedar"])),
            Some(NewReaders::Parties(vec!["cedar".into()]))
        );
        assert_eq!(of(&two, &sealed(&["ada"])), None);
        assert_eq!(of(&open, &two), None);
        assert_eq!(of(&None, &open), None);
    }
}
