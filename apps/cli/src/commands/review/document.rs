//! The review of a job, an analysis or another user document.

use client::{ContractState, Names, UserBallot, UserDocument};
use serde_json::Value;
use toolkit::{
    error::{Result, bail},
    files,
    output::{Table, one_line},
};
use workflows::{
    TextKind,
    analyses::Analysis,
    decisions::{DocumentDecision, Subject, document_digest},
    jobs::{is_job, list_members},
};

use crate::{
    commands::{
        analysis,
        job::{
            approval::JobReview,
            text::{self, quoted},
        },
    },
    context::{Context, Session},
    support::review::ReviewText,
};

pub(super) struct ProposedDocument {
    pub(super) headline: String,
    document: UserDocument,
    content: Content,
    names: Names,
}

enum Content {
    Job(Box<JobReview>),
    /// With the document's digest.
    Other(DocumentDecision, String),
}

impl ProposedDocument {
    pub(super) async fn load(id: &str, session: &Session) -> Result<Self> {
        // Users who authenticate with a token may not be allowed to list the members.
        let (document, members) = tokio::join!(session.user_document(id), session.members());
        let document = document?;
        let names = Names::new(&members.unwrap_or_default());
        let contract = &document.contract_id;
        if document.state != ContractState::Proposed {
            bail!("{} is no longer open for voting", one_line(id));
        }
        let (what, content) = match JobReview::of_document(&document, session).await? {
            Some(job) => (text::label(job.version()), Content::Job(Box::new(job))),
            None => {
                let decision = DocumentDecision::read(session, contract, &document.data).await?;
                let noun = if is_analysis(&document.data) { "query" } else { "document" };
                (format!("the {noun} {id}"), Content::Other(decision, document_digest(&document)))
            }
        };
        Ok(Self {
            headline: format!("{} proposes {what} in {contract}.", names.of(&document.proposer_id)),
            document,
            content,
            names,
        })
    }

    pub(super) fn is_job(&self) -> bool {
        matches!(self.content, Content::Job(_))
    }

    pub(super) fn kind(&self) -> &'static str {
        match self.content {
            Content::Job(_) => "job",
            Content::Other(..) if is_analysis(&self.document.data) => "query",
            Content::Other(..) => "document",
        }
    }

    pub(super) fn digest(&self) -> &str {
        match &self.content {
            Content::Job(job) => &job.version().digest,
            Content::Other(_, digest) => digest,
        }
    }

    pub(super) fn show(&self, session: &Session, context: &Context) -> Result {
        let UserDocument { id, contract_id, data, .. } = &self.document;
        match &self.content {
            Content::Job(job) => job.show_for_decision(session, context),
            Content::Other(decision, _) => {
                let approvers: Vec<&str> =
                    self.document.approvers.iter().flatten().map(|approver| approver.id.as_str()).collect();
                let approvers = list_members(&approvers, &self.names);
                context
                    .show(&(), || format!("{}approvers: {}", format_document(data, decision), one_line(&approvers)))?;
                let text = ReviewText {
                    noun: TextKind::UserDocument.name(),
                    id,
                    contract: Some(contract_id),
                    data,
                    terms: None,
                };
                text.record_read(session, context)
            }
        }
    }

    /// Signs the ballot, and returns what follows.
    pub(super) async fn sign(
        &self,
        ballot: UserBallot,
        reason: Option<&str>,
        session: &Session,
        context: &Context,
    ) -> Result<String> {
        if let Content::Job(job) = &self.content {
            return job.sign(ballot, reason, session, context).await;
        }
        let document = &self.document;
        if ballot == UserBallot::Accepted && is_job(&document.data) {
            bail!(
                "nothing was signed, because this version of cgs cannot verify the job in {}",
                one_line(&document.id)
            );
        }
        let after = session.decide_user_document(document, ballot).await?;
        let approvers = document.approvers.iter().flatten().map(|approver| approver.id.as_str());
        let missing: Vec<&str> =
            approvers.filter(|id| after.ballots.iter().all(|vote| vote.approver_id != *id)).collect();
        Ok(match (after.state.as_str(), Analysis::from_document(&document.data)) {
            ("Open", _) => format!("It still needs the approval of {}", one_line(&list_members(&missing, &self.names))),
            ("Accepted", Some(query)) => {
                let subject = Subject::Document(document.id.clone());
                let name = subject.name(Some(&document.contract_id));
                let run = analysis::run_command(&document.contract_id, name, &query, context);
                format!("Any party can now run it: {}", one_line(&run))
            }
            (state, _) => format!("Its proposal is {}", state.to_lowercase()),
        })
    }
}

fn is_analysis(data: &Value) -> bool {
    data.get("analysis").is_some() && !is_job(data)
}

/// Formats all of a document's data. An analysis has its query first, and then its meaning, its cost and the warnings.
pub(super) fn format_document(data: &Value, decision: &DocumentDecision) -> String {
    let mut table = Table::pairs();
    let only_analysis = data.as_object().filter(|fields| fields.len() == 1).and_then(|fields| fields.get("analysis"));
    let fields = only_analysis.and_then(Value::as_object);
    let content = match fields.and_then(|fields| Some((fields, fields.get("text")?.as_str()?))) {
        Some((fields, query)) => {
            let mut settings = fields.clone();
            // The cost gives every amount in its budget's unit, whereas the document stores thousandths.
            settings.retain(|name, _| name != "text" && (name != "amounts" || decision.cost.is_none()));
            table.pair("settings", one_line(&Value::from(settings).to_string()));
            quoted(query)
        }
        None => quoted(&files::display_or_location(None, data)),
    };
    analysis::review::describe(data, decision, &mut table);
    format!("{content}{table}")
}
