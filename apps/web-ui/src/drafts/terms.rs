//! The page for editing a draft's terms, and checks on the contract that the draft replaces.

use askama::{Template, filters::Safe};
use axum::{extract::Path, response::Response};
use client::{ClientError, Member, Service};
use protocol::{JsonFields as _, terms::key};
use serde_json::Value;
use tasks::{
    CurrentText, DraftDetails, TextKind,
    agreement::{
        amendment::{Amendable, Unamendable},
        drafting::{DraftAnswers, DraftPlan, DraftQuestion, DraftRequest, Origin},
        terms::has_reviewers,
    },
    voting::check::unless_refused,
};

use super::{
    fields::TermFields,
    form_page::form_page,
    merge::locked_reason,
    readers::{self, Disclosure, DisclosureRequest},
    removed, require_party,
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result, stop_if_blocked, user_message},
    page::{PageLayout, Section, redirect_to},
    proposals::change::{StatedTerms, terms_section},
    text_pages::TextPages as _,
};

/// Why a draft without reviewers was not saved (D223).
pub(super) const NO_REVIEWERS: &str = "Select the parties, and who approves and receives results. Otherwise, tick the \
    box that lets results leave without a review.";

#[derive(Template)]
#[template(path = "drafts/terms.html")]
struct DraftsTermsPage<'a> {
    frame: PageLayout,
    id: &'a str,
    fields: &'a TermFields,
    members: Voters<'a>,
    /// Whether the draft's terms list parties. Parties cannot be added to a draft that was created without them.
    has_parties: bool,
    is_unreviewed: bool,
    /// Changes that others have made to the terms since the page was loaded.
    theirs: Option<Safe<String>>,
    problem: Option<&'a str>,
}

/// The IDs and names of the members that can be parties.
pub(super) type Voters<'a> = Vec<(&'a String, &'a str)>;

/// Reads an accepted contract with the terms currently in force, which the parties may have extended since acceptance.
pub(super) async fn read_with_current_terms(service: &Service, id: &str) -> client::Result<CurrentText> {
    let mut contract = TextKind::Contract.read(service, id).await?;
    // No extended terms are available if the contract is still a draft or the service does not support extending
    // contracts. In that case, keep the terms that were read with the contract.
    let terms = crate::terms::status(service, id).await?.and_then(|status| status.terms);
    if let Some(terms) = terms.and_then(|terms| serde_json::to_value(terms).ok()) {
        contract.terms = Some(terms);
    }
    Ok(contract)
}

/// Returns the reason, if any, why the service would reject these terms, for checks that depend on service state.
pub(super) async fn obstacle(terms: Option<&Value>, id: &str, service: &Service) -> client::Result<Option<String>> {
    let Some(replaced) = terms.and_then(|terms| terms.text(key::REPLACES)) else {
        return Ok(None);
    };
    if replaced == id {
        return Ok(Some("A contract cannot replace itself.".into()));
    }
    Ok(match unless_refused(Amendable::read(replaced, service).await)? {
        Some(Ok(_)) => None,
        Some(Err(Unamendable::Replaced { successor, .. })) => (successor != id)
            .then(|| format!("{replaced} has already been replaced by {successor}. Replace {successor} instead.")),
        _ => Some(format!(
            "There is no accepted contract named {replaced} to replace. Enter the name exactly as it appears in the \
             contract list."
        )),
    })
}

pub(super) async fn form(visit: PageContext, Path(id): Path<String>) -> Result {
    let now = match TextKind::Contract.read(visit.service(), &id).await {
        Err(why) => return removed::show(TextKind::Contract, &visit, &id, why).await,
        Ok(now) => now,
    };
    if let Some(why) = locked_reason(&now) {
        return Err(Refusal::conflict("The terms cannot be edited.", why));
    }
    require_party(&now, &visit)?;
    let fields = TermFields::from_draft(&now.version, now.terms.as_ref(), now.purpose);
    Ok(render_form(&visit, &now, &fields, (None, None)))
}

pub(super) async fn save(
    visit: PageContext,
    id: String,
    form: Vec<(String, String)>,
    disclosure: Disclosure,
) -> Result {
    let mut fields = TermFields::from_form(&form);
    let now = TextKind::Contract.read(visit.service(), &id).await?;
    let theirs = changed_since(&fields.version, &now, &visit).await?;
    if locked_reason(&now).is_none() && theirs.is_some() {
        let why = "Someone else changed the terms while you were editing. Your terms are shown below. Save again to \
             overwrite theirs.";
        fields.version.clone_from(&now.version);
        return Ok(render_form(&visit, &now, &fields, (theirs, Some(why))));
    }
    let terms = match locked_reason(&now).map_or_else(|| fields.apply(now.terms.as_ref()), Err) {
        Ok(terms) => terms,
        Err(why) => return Ok(render_form(&visit, &now, &fields, (None, Some(&why)))),
    };
    let details = DraftDetails { terms: Some(terms), purpose: fields.purpose, ..now.details() };
    let kind = TextKind::Contract;
    let origin = Origin::Version(&now);
    let request = DraftRequest { kind, id: &id, data: &now.data, details, is_purpose_chosen: true, origin };
    let plan = DraftPlan::read(request, visit.service()).await.map_err(crate::owner::failed)?;
    let answers = DraftAnswers {
        allows_unreviewed: crate::form::value_of(&form, "unreviewed") == Some("yes"),
        allows_disclosure: disclosure == Disclosure::Allowed,
    };
    match plan.question(answers) {
        Some(DraftQuestion::Unreviewed) => return Ok(render_form(&visit, &now, &fields, (None, Some(NO_REVIEWERS)))),
        Some(DraftQuestion::Disclosure { readers, sealed }) => {
            let [disclose, keep] = &["disclose", "terms"].map(|page| format!("{}/{page}", kind.address(&id)));
            let request = DisclosureRequest { sealed, form: &form, disclose, keep };
            return Ok(readers::confirm_disclosure(&visit, &readers, request));
        }
        None => {}
    }
    let written = visit.session.signed(|service| async move { plan.apply(answers, &service).await }).await;
    match written {
        Ok(_) => Ok(redirect_to(&format!("{}#terms", TextKind::Contract.address(&id)))),
        Err(why) => {
            stop_if_blocked(&why, &id)?;
            Ok(render_form(&visit, &now, &fields, (None, Some(&user_message(&why)))))
        }
    }
}

/// Renders the terms, highlighting changes made since `version`. Returns `None` if they are unchanged.
async fn changed_since(version: &str, now: &CurrentText, visit: &PageContext) -> Result<Option<Safe<String>>> {
    if now.version == version {
        return Ok(None);
    }
    let (earlier, purpose) = match now.earlier_with_purpose(visit.service(), version).await {
        // The version that the page showed is unavailable, so treat all terms as new.
        Err(ClientError::Refused { .. } | ClientError::Malformed { .. }) => (None, None),
        earlier => earlier.map(|(draft, purpose)| (draft.terms, purpose))?,
    };
    let before = StatedTerms::new(purpose, earlier.as_ref());
    let after = StatedTerms::new(now.purpose, now.terms.as_ref());
    if before == after {
        return Ok(None);
    }
    Ok(Some(terms_section(Some(&before), &after, &visit.names)?.body))
}

pub(super) fn has_parties(now: &CurrentText) -> bool {
    now.terms.as_ref().is_some_and(|terms| terms.get(key::PARTIES).is_some())
}

/// Returns the members that can be parties.
pub(super) fn voters(visit: &PageContext) -> Voters<'_> {
    let is_listed = |member: &&Member| member.decides();
    visit.members.iter().filter(is_listed).map(|member| (&member.id, visit.names.of(&member.id))).collect()
}

fn render_form(
    visit: &PageContext,
    now: &CurrentText,
    fields: &TermFields,
    (theirs, problem): (Option<Safe<String>>, Option<&str>),
) -> Response {
    let choosing = DraftsTermsPage {
        frame: visit.frame(Section::Contracts),
        id: &now.id,
        fields,
        members: voters(visit),
        has_parties: has_parties(now),
        is_unreviewed: !has_reviewers(now.terms.as_ref()),
        theirs,
        problem,
    };
    form_page(&choosing, problem)
}
