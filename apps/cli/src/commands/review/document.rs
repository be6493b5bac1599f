//! The review of a job, an analysis or another user document.

use client::{ContractState, Names, ProposalState, UserBallot, UserDocument};
use serde_json::Value;
use tasks::{
    error::{Result, bail},
    jobs::{is_job, list_members},
    queries::{QueryDefinition, SqlSource},
    voting::decisions::{DocumentBallot, DocumentDecision, Subject, document_digest, takes_reason},
};

use crate::{
    commands::{
        job::{approval::JobReview, text},
        query_proposal,
    },
    context::{Context, Session},
    output::{Table, one_line, quoted},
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
                let noun = if is_query(&document.data) { "query" } else { "document" };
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

    pub(super) fn takes_reason(&self) -> bool {
        takes_reason(&self.document.data)
    }

    pub(super) fn kind(&self) -> &'static str {
        match self.content {
            Content::Job(_) => "job",
            Content::Other(..) if is_query(&self.document.data) => "query",
            Content::Other(..) => "document",
        }
    }

    pub(super) fn digest(&self) -> &str {
        match &self.content {
            Content::Job(job) => &job.version().digest,
            Content::Other(_, digest) => digest,
        }
    }

    /// Prints the document, and returns whether it can be approved.
    pub(super) async fn show(&self, session: &Session, context: &Context) -> Result<bool> {
        let UserDocument { data, labels, .. } = &self.document;
        let decision = match &self.content {
            Content::Job(job) => return job.show_for_decision(context).map(|()| true),
            Content::Other(decision, _) => decision,
        };
        let sql = SqlSource::from_labels(labels.as_ref());
        let author = self.names.of(&self.document.proposer_id);
        let sql = query_proposal::review::format_sql(sql.as_ref(), author, (data, decision), context).await?;
        let approvers: Vec<&str> =
            self.document.approvers.iter().flatten().map(|approver| approver.id.as_str()).collect();
        let approvers = list_members(&approvers, &self.names);
        context.show(&(), || {
            format!("{sql}{}approvers: {}", format_document(data, decision, &self.names), one_line(&approvers))
        })?;
        let approval = DocumentBallot::check(&self.document, (UserBallot::Accepted, None), session).await;
        Ok(approval
            .inspect_err(|why| context.note(format!("error: you cannot approve this document, because {why}")))
            .is_ok())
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
        let after = DocumentBallot::check(document, (ballot, reason), session).await?.sign(session).await?;
        let approvers = document.approvers.iter().flatten().map(|approver| approver.id.as_str());
        let missing: Vec<&str> =
            approvers.filter(|id| after.ballots.iter().all(|vote| vote.approver_id != *id)).collect();
        Ok(match (after.state, QueryDefinition::from_document(&document.data)) {
            (ProposalState::Open, _) => {
                format!("It still needs the approval of {}", one_line(&list_members(&missing, &self.names)))
            }
            (ProposalState::Accepted, Some(query)) => {
                let subject = Subject::Document(document.id.clone());
                let name = subject.name(Some(&document.contract_id));
                let run = query_proposal::run_command(&document.contract_id, name, &query, context);
                format!("Any party can now run it: {}", one_line(&run))
            }
            (state, _) => format!("Its proposal is {}", state.lowercase_name()),
        })
    }
}

fn is_query(data: &Value) -> bool {
    data.get("analysis").is_some() && !is_job(data)
}

/// Formats all of a document's data. An analysis has its query first, and then its meaning, its cost and the warnings.
pub(super) fn format_document(data: &Value, decision: &DocumentDecision, names: &Names) -> String {
    let mut table = Table::pairs();
    let content = match QueryDefinition::from_document(data).filter(|_| !is_job(data)) {
        Some(query) => {
            query.settings(names).iter().for_each(|(label, text)| table.pair(label, one_line(text)));
            query.text
        }
        None => text_diff::lines(data),
    };
    query_proposal::review::describe(data, decision, &mut table);
    format!("{}{table}", quoted(&content))
}
