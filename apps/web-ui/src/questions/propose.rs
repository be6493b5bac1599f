//! Saves a new analysis as a draft, or signs and proposes it.

use askama::{Template, filters::Safe};
use axum::extract::Path;
use client::{ApproverKind, ClientError, ContractState, Service, UserBallot, UserDraft};
use http::StatusCode;
use serde::Deserialize;
use workflows::TextKind;

use super::{
    accuracy::AccuracyFacts,
    analysis::{Analysis, MAX_TITLE_CHARS},
    catalog,
    dry_run::{DryRun, dry_run},
    new_analysis_url,
};
use crate::{
    context::PageContext,
    drafts::free_name,
    error_page::{Refusal, Result},
    form::Form,
    page::{redirect_to, render},
    text::first_names,
    text_pages::TextPages as _,
};

/// The form that gives a new analysis its title and submits it.
#[derive(Template)]
#[template(path = "questions/sign.html")]
pub(super) struct SignForm<'a> {
    /// URL of the builder.
    address: String,
    form_token: &'a str,
    /// The analysis document as JSON.
    json: String,
    title: &'a str,
    /// The other approvers, as HTML. Empty if the viewer is the only approver.
    others: Safe<String>,
    /// Whether the viewer is one of the approvers.
    decides: bool,
    /// Whether the page is served by a team portal, where a second approver may need to review the analysis.
    is_for_several: bool,
}

impl SignForm<'_> {
    pub(super) async fn html(visit: &PageContext, contract: &str, analysis: &Analysis) -> Result<Safe<String>> {
        let data = analysis.to_document();
        let approvers = visit.service().usual_approvers(contract, &data).await?;
        let is_me = |id: &str| visit.session.member_id() == Some(id);
        let others = approvers.iter().filter(|approver| !is_me(&approver.id));
        let others: Vec<String> = others.map(|approver| visit.names.of(&approver.id).to_owned()).collect();
        Ok(Safe(render(&SignForm {
            address: new_analysis_url(contract),
            form_token: visit.site.form_token(),
            json: data.to_string(),
            title: analysis.title.as_deref().unwrap_or_default(),
            decides: approvers.iter().any(|approver| is_me(&approver.id)),
            others: first_names(&others, "/ui/members"),
            is_for_several: crate::user::current_user().is_some(),
        })?))
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct NewAnalysis {
    /// The title, or empty to keep the suggested title.
    #[serde(default)]
    title: String,
    /// The analysis document as the page showed it.
    analysis: String,
}

/// An analysis that has been checked, with the ID of its document.
struct CheckedAnalysis {
    id: String,
    analysis: Analysis,
    /// The document's state, if an earlier submission of the form has already stored it.
    state: Option<ContractState>,
}

/// Proposes an analysis to its approvers, and approves it on the member's behalf if the member is one of them.
pub(super) async fn propose(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    if crate::user::current_user().is_some() {
        let why = "Save the analysis as a draft first, so that a colleague can review it before it is signed.";
        return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was signed.", why));
    }
    let checked = CheckedAnalysis::new(&visit, &contract, &new).await?;
    let address = TextKind::UserDocument.address(&checked.id);
    if checked.state.is_some_and(|state| state != ContractState::Draft) {
        return Ok(redirect_to(&address));
    }
    let me = visit.session.member_id().map(str::to_owned);
    let signing = visit.session.signed(|service| async move {
        checked.write(&service, &contract).await?;
        let document = service.user_document(&checked.id).await?;
        // Other members can edit a draft, so check that it is still the analysis and contract that the page showed.
        let is_shown = Analysis::from_document(&document.data).is_some_and(|stored| checked.is_stored_as(&stored));
        if !is_shown || document.contract_id != contract {
            return Ok(false);
        }
        let approvers = service.usual_approvers(&contract, &document.data).await?;
        let proposal = service.propose_user_document(&document, &approvers).await?;
        let decides = |id: &String| {
            approvers
                .iter()
                .any(|approver| approver.kind == ApproverKind::Member && approver.id == *id)
        };
        if me.as_ref().is_some_and(decides) {
            // The proposal exists even if this approval fails. Its page then prompts for the approval.
            let decided = service.decide_user_proposal(&proposal, UserBallot::Accepted).await;
            decided.map_or_else(
                |why| tracing::warn!(%why, "failed to record the proposer's approval"),
                drop,
            );
        }
        Ok(true)
    });
    if !signing.await? {
        let why = "Another member has just changed the draft of this analysis. Go back and sign it again.";
        return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was signed.", why));
    }
    Ok(redirect_to(&address))
}

/// Saves an analysis as a draft, which can then be proposed from its own page.
pub(super) async fn save(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    let checked = CheckedAnalysis::new(&visit, &contract, &new).await?;
    let address = TextKind::UserDocument.address(&checked.id);
    let saving = visit
        .session
        .signed(|service| async move { checked.write(&service, &contract).await });
    saving.await?;
    Ok(redirect_to(&address))
}

impl CheckedAnalysis {
    async fn new(visit: &PageContext, contract: &str, new: &NewAnalysis) -> Result<Self> {
        let service = visit.service();
        let shown = Analysis::from_field(&new.analysis)?;
        let typed = Some(new.title.as_str()).filter(|title| !title.trim().is_empty());
        let words = typed.or(shown.title.as_deref()).unwrap_or_default().split_whitespace();
        let title = words.collect::<Vec<_>>().join(" ");
        if title.is_empty() || title.chars().count() > MAX_TITLE_CHARS || title.chars().any(char::is_control) {
            let why = format!("Go back and enter a title of 1 to {MAX_TITLE_CHARS} characters.");
            return Err(Refusal::invalid("Nothing was signed.", why));
        }
        let mut checked = Self {
            id: String::new(),
            analysis: Analysis {
                title: Some(title.clone()),
                ..shown
            },
            state: None,
        };
        if let Some((id, state)) = checked.find_duplicate(service, contract).await? {
            checked.id = id;
            checked.state = Some(state);
            return Ok(checked);
        }
        // Try the analysis now, because its text cannot be changed once it is accepted.
        let analysis = &checked.analysis;
        let tables = catalog::as_pinned(catalog::all_tables(service, contract).await?, &analysis.tables);
        let values = analysis.default_values();
        let refusal = match dry_run(&visit.site, &tables, analysis, &values).await {
            DryRun::Answer(_) => None,
            DryRun::Refused(mistake) => Some(mistake),
            DryRun::Missing(_) => {
                AccuracyFacts::load(&visit.site, &tables, analysis, &values)
                    .await
                    .refusal
            }
        };
        if let Some(mistake) = refusal {
            return Err(Refusal::invalid("Nothing was signed.", mistake.to_string()));
        }
        checked.id = free_name(TextKind::UserDocument, &title, &title, service).await?;
        Ok(checked)
    }

    /// Returns the ID and state of a document with the same analysis, such as one from submitting the form twice.
    async fn find_duplicate(&self, service: &Service, contract: &str) -> Result<Option<(String, ContractState)>> {
        let open = catalog::open_analyses(service, contract).await?;
        if let Some(same) = open.into_iter().find(|open| self.is_stored_as(&open.analysis)) {
            let state = if same.is_proposed {
                ContractState::Proposed
            } else {
                ContractState::Draft
            };
            return Ok(Some((same.document, state)));
        }
        let mut approved = catalog::analyses(service, contract).await?.into_iter();
        let same = approved.find(|approved| self.is_stored_as(&approved.analysis));
        Ok(same.map(|same| (same.document, ContractState::Accepted)))
    }

    /// Returns whether `stored` is this analysis. An older service stores it without its title.
    fn is_stored_as(&self, stored: &Analysis) -> bool {
        *stored == self.analysis || *stored == self.untitled()
    }

    fn untitled(&self) -> Analysis {
        Analysis {
            title: None,
            ..self.analysis.clone()
        }
    }

    /// Writes the draft, unless an earlier submission already did.
    async fn write(&self, service: &Service, contract: &str) -> client::Result<()> {
        if self.state.is_some() {
            return Ok(());
        }
        let draft = |analysis: &Analysis| UserDraft {
            contract,
            data: analysis.to_document(),
            ..UserDraft::default()
        };
        match service.put_user_document(&self.id, &draft(&self.analysis)).await {
            // A service below format level 2 cannot store a title. The document's ID is derived from the title, and is
            // shown in its place.
            Err(why) if lacks_titles(&why) => service.put_user_document(&self.id, &draft(&self.untitled())).await,
            written => written,
        }
        .map(drop)
    }
}

/// Returns whether an error can be the response of an older service to a title. Such a service reports any field that
/// it does not know as `InvalidAnalysis`.
fn lacks_titles(error: &ClientError) -> bool {
    matches!(error.code(), Some("UpgradeIncomplete" | "InvalidAnalysis"))
}
