//! The review of a table, an analysis or a job that was signed under a contract which has since been replaced.

use client::{UserBallot, UserDocument};
use crypto::shell_word;
use serde_json::{Value, json};
use tasks::{
    data::tables::{CarryOver, accepted_documents},
    error::{Result, usage},
    files,
    jobs::{ApprovalFacts, CarriedJob, NewJob},
    members::directory::MemberDirectory,
    queries::answers::tables_of_query,
    voting::decisions::{self, CarriedKind, DocumentDecision},
};

use super::document::format_document;
use crate::{
    commands::{
        job::{approval, text},
        query_proposal::review::format_sql,
    },
    context::{Context, Session},
    output::{one_line, quoted},
};

pub(super) struct CarriedItem {
    pub(super) headline: String,
    pub(super) digest: String,
    contract: String,
    copy: Carried,
    people: MemberDirectory,
}

enum Carried {
    /// A plan with only this table.
    Table(CarryOver),
    /// A plan with only this analysis.
    Analysis(CarryOver, DocumentDecision),
    Job(Box<NewJob>, ApprovalFacts),
}

impl CarriedItem {
    pub(super) async fn load(contract: &str, kind: CarriedKind, name: &str, session: &Session) -> Result<Self> {
        let people = session.people().await?;
        let found = match kind {
            CarriedKind::Job => Carried::of_job(contract, name, &people, session).await?,
            _ => Carried::of_document(contract, kind, name, session).await?,
        };
        let (from, copy) =
            found.ok_or_else(|| usage!("the {kind} {} can no longer be carried over", one_line(name)))?;
        Ok(Self {
            headline: format!(
                "You signed the {kind} {name} under {from}. To be used under {contract}, it needs your signature again."
            ),
            digest: decisions::digest(&json!([contract, name, copy.data()])),
            contract: contract.to_owned(),
            copy,
            people,
        })
    }

    pub(super) async fn show(&self, context: &Context) -> Result {
        let text = match &self.copy {
            Carried::Table(_) => {
                let newest = self.copy.data().pop().unwrap_or_default();
                quoted(&files::display_or_location(None, &newest))
            }
            Carried::Analysis(plan, decision) => {
                let data = self.copy.data().pop().unwrap_or_default();
                let sql = plan.analyses.first().and_then(|analysis| analysis.sql.as_ref());
                format_sql(sql, "its author", (&data, decision), context).await?
                    + &format_document(&data, decision, self.people.names())
            }
            Carried::Job(job, facts) => {
                text::brief_code(&job.name, &job.definition) + &text::decision_facts(facts, &job.definition, context)
            }
        };
        context.show(&(), || text)
    }

    /// Proposes the copy and votes on it. Returns what follows.
    pub(super) async fn sign(&self, ballot: UserBallot, session: &Session, context: &Context) -> Result<String> {
        let plan = match &self.copy {
            Carried::Table(plan) | Carried::Analysis(plan, _) => plan,
            Carried::Job(job, _) => return approval::propose_and_decide(job, ballot, session, context).await,
        };
        plan.decide(session, ballot).await?;
        Ok(match (ballot, plan.tables.first()) {
            (UserBallot::Accepted, Some(_)) => "Queries can use the table again".to_owned(),
            (UserBallot::Accepted, None) => "The query can run once all its approvers have signed it".to_owned(),
            (_, Some(table)) => {
                let remove = format!("data remove {} {}", shell_word(&self.contract), shell_word(&table.name));
                format!(
                    "Queries cannot use the table. To delete its key and close the earlier answers, run: {}",
                    context.command(&remove)
                )
            }
            (_, None) => "The query cannot run under the new contract".to_owned(),
        })
    }
}

impl Carried {
    /// Returns the copy, and the contract that it comes from.
    async fn of_job(
        contract: &str,
        name: &str,
        people: &MemberDirectory,
        session: &Session,
    ) -> Result<Option<(String, Self)>> {
        let jobs = Box::pin(CarriedJob::read_all(session, contract)).await?;
        let Some(CarriedJob { from, job, .. }) = jobs.into_iter().find(|carried| carried.job.name == name) else {
            return Ok(None);
        };
        let facts = ApprovalFacts::of_definition(session, contract, &job.definition, people.names()).await?;
        Ok(Some((from, Self::Job(Box::new(job), facts))))
    }

    async fn of_document(
        contract: &str,
        kind: CarriedKind,
        name: &str,
        session: &Session,
    ) -> Result<Option<(String, Self)>> {
        let me = session.require_me()?;
        let accepted = accepted_documents(session).await?;
        let accepted: Vec<&UserDocument> = accepted.iter().collect();
        let mut plan = Box::pin(CarryOver::read(session, contract, me, &accepted)).await?;
        plan.keep_only(&[name.to_owned()]);
        if kind == CarriedKind::Table {
            plan.analyses.clear();
            return Ok(plan.tables.first().map(|table| table.from.clone()).map(|from| (from, Self::Table(plan))));
        }
        plan.tables.clear();
        let Some(analysis) = plan.analyses.first() else {
            return Ok(None);
        };
        let original = accepted.iter().find(|document| document.id == analysis.from);
        let from = original.map(|document| document.contract_id.clone()).unwrap_or_default();
        let mut decision = DocumentDecision::read(session, contract, &analysis.data).await?;
        if let Some(original) = original {
            // The other owners may not have carried over their tables yet.
            for (name, table) in tables_of_query(session, &from, &original.data).await? {
                decision.tables.entry(name).or_insert(table);
            }
        }
        Ok(Some((from, Self::Analysis(plan, decision))))
    }

    /// Returns the data of each document that would be signed, oldest first.
    fn data(&self) -> Vec<Value> {
        match self {
            Self::Table(plan) => {
                plan.tables.iter().flat_map(|table| &table.versions).map(|version| version.data.clone()).collect()
            }
            Self::Analysis(plan, _) => plan.analyses.iter().map(|analysis| analysis.data.clone()).collect(),
            Self::Job(job, _) => vec![job.definition.to_document()],
        }
    }
}
