//! Subcommands shared by contracts and documents: editing drafts with optimistic concurrency, and the checks that
//! precede a proposal.

mod change;
mod edit;
mod editor;
mod output_file;
mod purpose;
mod questions;
mod source;
mod version_lookup;
mod versions;

use client::{ContractState, TxId};
use protocol::terms::key;
use serde_json::{Value, json};
use tasks::{
    CurrentText, DraftDetails, Seal, TextKind,
    agreement::{
        drafting::{DraftPlan, DraftRequest, Origin},
        purpose::{Purpose, join},
        terms::{changes::changed_draft, is_sealed, purpose::PurposeChoice},
    },
    error::{Result, TaskError, bail, usage},
    files::Form,
    if_found,
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Session},
    output::{Table, short},
    support::{deployment_check, review::ReviewText, terms},
};
pub(crate) use output_file::OutputFile;
pub(crate) use purpose::purpose_diff;
pub(crate) use source::{display, read_copy, read_source};
pub(crate) use version_lookup::fetch_version;
pub(crate) use versions::{is_version_not_found, show as show_earlier};

/// Option of commands that are about the present draft.
#[derive(Debug, clap::Args)]
pub(crate) struct AtVersion {
    /// Fail unless the draft is still at this version
    #[arg(long = "version", id = "base", value_name = "VERSION")]
    version: Option<String>,
}

/// Options of updates.
#[derive(Debug, clap::Args)]
pub(crate) struct Base {
    /// Version that your changes are based on
    #[arg(long = "version", id = "base", value_name = "VERSION")]
    version: String,
    /// If the draft has changed since that version, merge your changes unless they conflict
    #[arg(long)]
    merge: bool,
}

impl Base {
    /// Replaces exactly this version.
    pub(crate) fn at(version: String) -> Self {
        Self { version, merge: false }
    }
}

/// The contract or document that a command operates on.
pub(crate) struct TextTarget<'a> {
    pub(crate) kind: TextKind,
    pub(crate) id: &'a str,
    /// Details that the caller supplies in addition to the text, such as terms and labels. Details that are not
    /// supplied stay unchanged.
    pub(crate) given: DraftDetails,
    /// The purpose that the caller has chosen for a contract.
    purpose: Option<PurposeChoice>,
    allows_unreviewed: bool,
    /// Whether the draft keeps the terms that the given ones omit.
    keeps_other_terms: bool,
    pub(crate) session: &'a Session,
    pub(crate) context: &'a Context,
}

struct WrittenDraft {
    version: TxId,
    data: Value,
    purpose: Option<Purpose>,
    terms: Option<Value>,
}

impl<'a> TextTarget<'a> {
    pub(crate) fn new(kind: TextKind, id: &'a str, session: &'a Session, context: &'a Context) -> Self {
        Self {
            kind,
            id,
            given: DraftDetails::default(),
            purpose: None,
            allows_unreviewed: false,
            keeps_other_terms: false,
            session,
            context,
        }
    }

    pub(crate) fn with_details(self, given: DraftDetails) -> Self {
        Self { given, ..self }
    }

    pub(crate) fn with_purpose(self, purpose: Option<PurposeChoice>) -> Self {
        Self { purpose, ..self }
    }

    pub(crate) fn allowing_unreviewed(self, allows_unreviewed: bool) -> Self {
        Self { allows_unreviewed, ..self }
    }

    pub(crate) fn keeping_other_terms(self, keeps_other_terms: bool) -> Self {
        Self { keeps_other_terms, ..self }
    }

    /// Returns a sentence to append to the refusal to change an accepted text.
    fn amend_hint(&self) -> String {
        let amend = self.context.command(&format!("contract amend {} --help", crypto::shell_word(self.id)));
        if self.kind == TextKind::Contract { format!(". To amend it, see: {amend}") } else { String::new() }
    }

    async fn fetch_current(&self) -> client::Result<CurrentText> {
        self.kind.read(self.session, self.id).await
    }

    pub(crate) async fn plan<'p>(&'p self, data: &'p Value, origin: Origin<'p>) -> Result<DraftPlan<'p>> {
        let details = self.details(origin.version());
        let Self { kind, id, .. } = *self;
        let request = DraftRequest { kind, id, data, details, is_purpose_chosen: self.purpose.is_some(), origin };
        DraftPlan::read(request, self.session).await
    }

    /// Writes a draft that replaces `before`, or a new draft.
    async fn put(&self, data: &Value, before: Option<&CurrentText>) -> Result<WrittenDraft> {
        self.apply(&self.plan(data, before.map_or(Origin::None, Origin::Version)).await?).await
    }

    /// Writes a draft, and records its text as reviewed by the caller.
    async fn apply(&self, plan: &DraftPlan<'_>) -> Result<WrittenDraft> {
        let Self { kind, id, session, context, .. } = self;
        let DraftRequest { data, details, origin, .. } = plan.request();
        let answers = self.answer(plan).await?;
        if let Some(contract) = details.contract.as_deref() {
            note_document_not_sealed(contract, session, context).await;
        }
        let version = plan.apply(answers, session).await?;
        if let Some((replaced, purpose)) = plan.purpose_from.as_ref().zip(details.purpose) {
            context.note(format!("note: {id} is for {purpose}, like {replaced}. To change that, pass --for"));
        }
        context.note_each(plan.budget_note.as_ref().map(|note| format!("note: {note}")));
        if *kind == TextKind::Contract {
            deployment_check::warn_if_undeployable(id, data, context);
        }
        if *kind == TextKind::UserDocument && data.as_str().is_some_and(|text| text.starts_with("analysis:")) {
            context.note(
                "note: this document was stored as plain text, but clean rooms can only run analyses written in JSON",
            );
        }
        // The kept terms are about to count as reviewed, but another member may have changed or removed them.
        if let Some(before) = origin.version().filter(|_| self.given.terms.is_none() || self.keeps_other_terms)
            && !text(before).has_read_terms(session, context)?
        {
            let mut table = Table::pairs();
            terms::describe(
                &mut table,
                details.terms.as_ref().unwrap_or(&json!({})),
                None,
                &session.people_if_readable().await,
            );
            context.note(format!("{id} has terms that you have not read yet:\n{}", table.to_string().trim_end()));
        }
        let text = ReviewText {
            noun: kind.name(),
            id,
            contract: details.contract.as_deref(),
            data: &join(data, details.purpose),
            terms: details.terms.as_ref(),
        };
        // Record an unsealed text as reviewed now. For a sealed text, members sign the commitment instead of the text,
        // so `finish_write` records the review.
        if !is_sealed(text.terms) {
            text.record_version(&version.to_string(), session, context)?;
        }
        Ok(WrittenDraft { version, data: (*data).clone(), purpose: details.purpose, terms: details.terms.clone() })
    }

    /// Replaces the draft `before`. If `before` is `None`, creates a draft unless the contract or document already
    /// exists. Returns the current state.
    pub(crate) async fn ensure(&self, data: &Value, before: Option<&CurrentText>) -> Result<CurrentText> {
        if before.is_none()
            && let Some(now) = if_found(self.fetch_current().await)?
        {
            return Ok(now);
        }
        self.write_planned(&self.plan(data, before.map_or(Origin::None, Origin::Version)).await?).await
    }

    /// Writes a planned draft, and returns its state.
    pub(crate) async fn write_planned(&self, plan: &DraftPlan<'_>) -> Result<CurrentText> {
        self.finish_write(&self.apply(plan).await?).await?;
        Ok(self.fetch_current().await?)
    }

    /// Merges the caller's details with those of the draft being replaced. The version check on write guarantees that
    /// the retained details belong to that draft.
    fn details(&self, before: Option<&CurrentText>) -> DraftDetails {
        let kept = before.map(CurrentText::details).unwrap_or_default();
        let given = &self.given;
        let terms = match given.terms.as_ref().map(|terms| self.preserve_seal(terms, kept.terms.as_ref())) {
            Some(changes) if self.keeps_other_terms => Some(changed_draft(kept.terms.as_ref(), &changes)),
            Some(terms) => Some(terms),
            None => kept.terms,
        };
        DraftDetails {
            contract: kept.contract.or_else(|| given.contract.clone()),
            terms,
            purpose: self.purpose.map_or(kept.purpose, PurposeChoice::purpose),
            labels: if given.labels.is_empty() { kept.labels } else { given.labels.clone() },
            approvers: given.approvers.clone().or(kept.approvers),
        }
    }

    /// Returns `terms` with the draft's existing seal preserved. Otherwise, omitting an option would expose the text to
    /// all members.
    fn preserve_seal(&self, terms: &Value, before: Option<&Value>) -> Value {
        let mut terms = terms.clone();
        if is_sealed(before)
            && !is_sealed(Some(&terms))
            && let Some(terms) = terms.as_object_mut()
        {
            terms.insert(key::SEALED.into(), true.into());
            self.context.note(format!(
                "note: the text of {} remains sealed. To make it readable by all members, create a new contract with \
                 the same text",
                self.id
            ));
        }
        terms
    }

    /// Finishes a write by recording a sealed text as reviewed, in the form that members sign. Returns an error if the
    /// draft was proposed before the write took effect.
    async fn finish_write(&self, written: &WrittenDraft) -> Result {
        let after = self.fetch_current().await?;
        let is_unchanged =
            (&after.data, after.purpose, &after.terms) == (&written.data, written.purpose, &written.terms);
        if is_sealed(written.terms.as_ref()) && is_unchanged {
            text(&after).record_read(self.session, self.context)?;
        }
        if after.state == ContractState::Proposed && after.version != written.version.to_string() {
            return Err(self
                .open_proposal_error("your changes were saved after the draft was proposed", &after.proposal, None)
                .await?);
        }
        Ok(())
    }

    /// Returns an error unless the text is a draft. The error includes `result` if a vote is in progress, or `accepted`
    /// if the text has been accepted.
    async fn require_draft(&self, now: &CurrentText, result: &str, accepted: &str) -> Result {
        match now.state {
            ContractState::Draft => Ok(()),
            ContractState::Proposed => Err(self.open_proposal_error(result, &now.proposal, None).await?),
            ContractState::Accepted => Err(usage!("{} is {} and {accepted}", self.id, now.state)),
        }
    }

    /// Removes a draft that was never accepted, and prints how to recover its text.
    pub(crate) async fn remove(&self, at: &AtVersion) -> Result {
        let Self { id, context, .. } = self;
        let noun = self.kind.name();
        let now = self.fetch_current().await?;
        self.require_draft(&now, "nothing was deleted", "cannot be deleted; only drafts can be deleted").await?;
        let version = &now.version;
        if let Some(wanted) = at.version.as_ref().filter(|wanted| *wanted != version) {
            let show = context.command(&format!("{noun} show {id}"));
            return Err(TaskError::Conflict(format!(
                "nothing was deleted, because {id} is now at version {version}, not {wanted}. To review it, run: \
                 {show}"
            )));
        }
        now.delete(self.session).await?;
        let value = json!({ "id": id, "version": version, "removed": true });
        context.show(&value, || {
            if now.seal != Seal::None {
                return format!("deleted {id} and its sealed text");
            }
            let show = context.command(&format!("{noun} show {id} --version {version} --to FILE"));
            format!("deleted {id}. Its text remains in the ledger. To retrieve it, run: {show}")
        })
    }

    /// Returns the draft to propose, after checking that it is still at the given version and that the caller can sign
    /// its text.
    pub(crate) async fn proposable(&self, at: &AtVersion) -> Result<CurrentText> {
        let now = self.fetch_current().await?;
        let CurrentText { id, state, version, .. } = &now;
        let noun = self.kind.name();
        match state {
            ContractState::Draft => {}
            ContractState::Proposed => bail!(
                "{id} has already been proposed (proposal {}). To vote on it, run: cgs review",
                short(&now.proposal)
            ),
            ContractState::Accepted => bail!("{id} is {state} and can no longer be changed{}", self.amend_hint()),
        }
        if let Some(wanted) = at.version.as_ref().filter(|wanted| *wanted != version) {
            return Err(TaskError::Conflict(format!(
                "{id} is now at version {version}, not {wanted}. Review it again with `cgs {noun} show {id}`"
            )));
        }
        text(&now).check(self.session, self.context)?;
        Ok(now)
    }

    /// Returns the ID of the text's open proposal.
    pub(crate) async fn open_proposal(&self) -> Result<String> {
        let CurrentText { id, state, proposal, .. } = self.fetch_current().await?;
        if state != ContractState::Proposed {
            bail!("{id} is not open for voting (state: {state})");
        }
        Ok(proposal)
    }
}

/// The text and terms that members must review before they sign.
pub(crate) fn text(now: &CurrentText) -> ReviewText<'_> {
    ReviewText {
        noun: now.kind.name(),
        id: &now.id,
        contract: now.contract.as_deref(),
        data: now.recorded(),
        terms: now.terms.as_ref(),
    }
}

/// Returns a table of the fields common to contracts and documents.
pub(crate) fn describe(now: &CurrentText, people: &MemberDirectory) -> Table {
    let mut table = Table::pairs();
    table.pair(now.kind.noun(), &now.id);
    if let Some(contract) = &now.contract {
        table.pair("contract", contract);
    }
    table.pair("state", now.state);
    table.pair("version", &now.version);
    if let Some(form) = Form::detect(&now.data).name() {
        table.pair("format", form);
    }
    if let Some(purpose) = now.purpose {
        table.pair("purpose", purpose.meaning());
    }
    if !now.proposal.is_empty() && now.kind != TextKind::UserDocument {
        table.pair("proposal", &now.proposal);
    }
    for vote in now.votes.iter().flatten() {
        table.pair(people.name(&vote.member_id), if vote.vote { "yes" } else { "no" });
    }
    table
}

/// If the contract's text is sealed, notes that all members can still read a document attached to it.
async fn note_document_not_sealed(contract: &str, session: &Session, context: &Context) {
    // Ignore a failure to fetch the contract, because the service itself rejects a document for an unknown contract.
    let whole = session.contract_json(contract).await.unwrap_or_default();
    if is_sealed(terms::from_contract(&whole)) {
        context.note(format!("note: all members can read this document. Only the text of {contract} itself is sealed"));
    }
}
