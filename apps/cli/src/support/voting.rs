//! Shared logic for creating proposals and casting ballots.

pub(crate) mod carry_over;
mod proposing;
mod sections;

use client::{Ballot, custody::is_released_constitution};
use hosting::nodes::node_changes;
use serde_json::json;
use tasks::{
    Phrase,
    error::Result,
    members::directory::MemberDirectory,
    voting::decisions::{Content, OwnFiles, ProposalDecision, Section, Viewer},
};

use crate::{
    context::{Context, Session},
    hints,
    output::{one_line, short},
    support::{deployment_check::CheckedDeployment, gate, review, service_key},
};
pub(crate) use proposing::{
    ProposalOutcome, ProposeOptions, finish, print_findings, propose, propose_accepting, propose_action,
    propose_with_personal_data, submit_planned, warn_of_conflicts,
};
pub(crate) use sections::{format_sections, format_terms, note_changes};

pub(crate) fn viewer<'a>(people: &'a MemberDirectory, constitution: &str, session: &'a Session) -> Viewer<'a> {
    Viewer {
        service: session,
        me: session.me(),
        members: people.members(),
        names: people.names(),
        has_shipped_rules: is_released_constitution(&crypto::sha256_hex(constitution)),
    }
}

/// A proposal as it was when it was loaded. Exactly this is shown and signed.
pub(crate) struct LoadedProposal {
    pub(crate) decision: ProposalDecision,
    pub(crate) people: MemberDirectory,
    pub(crate) outlook: Option<Phrase>,
}

impl LoadedProposal {
    pub(crate) async fn load(id: &str, own: OwnFiles<'_>, session: &Session) -> Result<Self> {
        let (people, constitution) = tokio::join!(session.people(), session.constitution());
        let people = people?;
        let viewer = viewer(&people, &constitution?, session);
        let decision = Box::pin(ProposalDecision::load(id, own, viewer)).await?;
        Ok(Self { outlook: decision.details.outlook(viewer), decision, people })
    }

    /// Formats the sections that `is_shown` selects. The whole text of an amendment is left out only if the profile has
    /// read the text with which it is compared, because a dishonest service could report another one (D166).
    pub(crate) fn text(&self, is_shown: impl Fn(&Section) -> bool, session: &Session, context: &Context) -> String {
        let format = |section: &Section| match &section.content {
            Content::Text(text)
                if !context.verbose
                    && text
                        .compared_with
                        .as_ref()
                        .is_some_and(|(id, data)| review::has_read(id, data, session, context)) =>
            {
                format!("\nThe terms of {}:\n{}", one_line(&text.id), format_terms(text, &self.people))
            }
            _ => format_sections([section], &self.people),
        };
        self.decision.sections.iter().filter(|section| is_shown(section)).map(format).collect()
    }

    pub(crate) fn warn(&self, context: &Context) {
        gate::print(&self.decision.findings, context);
    }

    pub(crate) fn deployments(&self) -> impl Iterator<Item = CheckedDeployment> {
        self.decision.sections.iter().filter_map(|section| match &section.content {
            Content::Deployment(plan, findings) => {
                Some(CheckedDeployment { plan: (**plan).clone(), findings: findings.clone() })
            }
            _ => None,
        })
    }

    /// Signs and submits a ballot, and prints the proposal's resulting state.
    pub(crate) async fn vote(
        &self,
        ballot: Ballot,
        reason: Option<&str>,
        session: &Session,
        context: &Context,
    ) -> Result {
        let ballot = self.decision.ballot(ballot, reason)?;
        let details = &self.decision.details;
        let actions = &details.actions;
        let after =
            ballot.sign(session).await.map_err(hints::for_object("proposal show", short(&details.proposal.id)))?;
        let outcome = ProposalOutcome::from_vote(actions, after, session).await?;
        outcome.show(json!({ "actions": actions }), context)?;
        service_key::report(&outcome.keys, context);
        node_changes::wait_if_accepted(&outcome.proposal, actions, session, context.reporter()).await?;
        outcome.check()
    }
}
