//! The review of a proposal, such as a new member, a contract or a policy.

use client::{Action, Ballot, Proposal, UserBallot};
use deployment::{Level, MeasuredGuest};
use toolkit::{
    error::{CliError, Result},
    files,
    output::{Table, one_line},
};
use workflows::{
    Seal, TextKind,
    decisions::{ProposalDecision, ProposedContract},
};

use crate::{
    commands::{job::text::quoted, proposal::show},
    context::{Context, Session},
    support::{
        gate,
        personal_data::CheckedPersonalData,
        review,
        voting::{self, format_changes},
    },
};

pub(super) struct OpenProposal {
    pub(super) headline: String,
    proposal: Proposal,
    actions: Vec<Action>,
    decision: ProposalDecision,
    personal: CheckedPersonalData,
    /// The clean room images that the voter has passed.
    guests: Vec<MeasuredGuest>,
    /// The first way in which a proposed policy contradicts those images.
    mismatch: Option<String>,
}

impl OpenProposal {
    pub(super) async fn load(id: &str, guests: &[MeasuredGuest], session: &Session) -> Result<Self> {
        let (proposal, actions, members) =
            tokio::try_join!(session.proposal(id), session.proposal_actions(id), session.members())?;
        let decision = ProposalDecision::read(&actions, session, &members).await?;
        let proposer = client::Names::new(&members).of(&proposal.proposer_id).to_owned();
        let checked = match guests {
            [] => Vec::new(),
            _ => Box::pin(workflows::deployments::check_proposal(id, &actions, guests, session)).await?,
        };
        let mut findings = checked.into_iter().flat_map(|(_, findings)| findings);
        let mismatch = findings.find(|finding| finding.level == Level::Wrong);
        Ok(Self {
            guests: guests.to_vec(),
            mismatch: mismatch.map(|finding| finding.text),
            headline: format!("{proposer} proposes to {}.", decision.request),
            personal: CheckedPersonalData::fetch(id, &actions, session).await?,
            proposal,
            actions,
            decision,
        })
    }

    pub(super) fn digest(&self) -> &str {
        &self.decision.digest
    }

    /// Prints the proposal, and returns whether it can be approved.
    pub(super) async fn show(&self, session: &Session, context: &Context) -> Result<bool> {
        self.describe(session, context).await?;
        if let Some(why) = &self.mismatch {
            context.note(format!("error: you cannot approve this proposal with --image, because {why}"));
        }
        Ok(self.mismatch.is_none())
    }

    async fn describe(&self, session: &Session, context: &Context) -> Result {
        if context.verbose || !self.decision.is_complete {
            self.show_sealed_texts(session, context).await?;
            return show::describe(&self.proposal, self.actions.clone(), false, &self.guests, session, context).await;
        }
        let mut text: String = self.decision.contracts.iter().map(format_contract).collect();
        let warned: String = self.decision.findings.iter().map(|finding| finding.text.as_str()).collect();
        for host in self.decision.trusted_hosts.iter().filter(|host| !warned.contains(&host.key)) {
            text += &format!("trusted host: {}, with the key {}\n", one_line(&host.name), one_line(&host.key));
        }
        // These come last, so that a long text cannot push them off the screen.
        text += &self.personal.text();
        text += &format_changes(&self.decision.changes);
        context.show(&(), || text)?;
        self.warn(context);
        gate::record_shown(&self.decision.findings, context)?;
        review::record_proposal(&self.proposal.id, &self.actions, session, context)
    }

    /// A proposal contains only the commitment to a sealed text.
    async fn show_sealed_texts(&self, session: &Session, context: &Context) -> Result {
        for contract in &self.decision.contracts {
            if client::sealed_commitment(&contract.text).is_none() {
                continue;
            }
            let current = TextKind::Contract.read(session, &contract.id).await?;
            let id = one_line(&contract.id);
            if current.seal == Seal::Open && *current.recorded() == contract.text {
                context.show(&(), || format!("Sealed text of {id}:\n{}", format_text(&current.data)))?;
            } else {
                context.note(format!("warning: you cannot read the sealed text of {id} that this proposal contains"));
            }
        }
        Ok(())
    }

    pub(super) fn warn(&self, context: &Context) {
        self.decision.findings.iter().for_each(|finding| context.note(finding));
    }

    pub(super) async fn vote(
        &self,
        verdict: UserBallot,
        reason: Option<&str>,
        session: &Session,
        context: &Context,
    ) -> Result {
        if let (UserBallot::Accepted, Some(why)) = (&verdict, &self.mismatch) {
            return Err(CliError::NotAsExpected(format!("nothing was signed, because {why}")));
        }
        let ballot = match verdict {
            UserBallot::Accepted => self.personal.require().map(|()| Ballot::Accept)?,
            _ => Ballot::Reject,
        };
        if reason.is_some() {
            voting::reject_reason_for_sealed_text(&self.actions, session).await?;
        }
        voting::submit(&self.proposal.id, &self.actions, &ballot, reason, session, context).await
    }
}

fn format_contract(contract: &ProposedContract) -> String {
    format!("{}{}", format_text(&contract.text), format_terms(contract))
}

/// Every line gets a margin, so that the text cannot imitate the terms.
fn format_text(data: &serde_json::Value) -> String {
    match data.as_str() {
        Some(text) => quoted(text),
        None => quoted(&files::display_or_location(None, data)),
    }
}

fn format_terms(contract: &ProposedContract) -> Table {
    let mut table = Table::pairs();
    if let Some(purpose) = contract.purpose {
        table.pair("purpose", purpose.meaning());
    }
    for term in &contract.terms {
        let provisions = term.phrases.iter().map(ToString::to_string).chain(term.value.clone());
        for provision in provisions {
            table.pair(&one_line(&term.label.to_lowercase()), one_line(&provision));
        }
    }
    for budget in &contract.renewed_budgets {
        table.pair("budget", one_line(&budget.to_string()));
    }
    table
}
