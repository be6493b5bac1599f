//! Controls who can read sealed text. A user with signing rights must confirm any change that widens its readership.

use askama::{Template, filters::Safe};
use axum::response::Response;
use client::{ClientError, Service};
use tasks::{
    CurrentText, TextKind,
    agreement::{
        readers::{NewReaders, parties},
        terms::is_sealed,
    },
};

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
    /// The contract whose text would be disclosed.
    pub(super) sealed: &'a CurrentText,
    pub(super) form: &'a [(String, String)],
    /// URL to which the form is submitted if the user agrees to disclose the sealed text. If the user declines, the
    /// form goes to `keep`.
    pub(super) disclose: &'a str,
    pub(super) keep: &'a str,
}

/// Shows the disclosure confirmation page, which resubmits the form with the user's decision.
pub(super) fn confirm_disclosure(visit: &PageContext, new: &NewReaders, disclosing: DisclosureRequest<'_>) -> Response {
    let present = parties(disclosing.sealed.terms.as_ref());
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
        address: &TextKind::Contract.address(&disclosing.sealed.id),
        id: &disclosing.sealed.id,
        is_for_all: *new == NewReaders::All,
        readers: visit.list_members(present),
        new_readers: visit.list_members(new_ids),
        fields: fields.filter(|(name, _)| name != "form_token" && name != "sealed").collect(),
        disclose: disclosing.disclose,
        keep: disclosing.keep,
    })
}
