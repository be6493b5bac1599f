//! Fetches what is proposed, approved and requested under an accepted contract with reviewed results.

use std::collections::BTreeSet;

use client::{CleanRoomResult, ContractState, RunState, RunStatus, Service, UserDocument};
use futures_util::future::{join_all, try_join_all};
use protocol::{
    jobs::{GrantedInput, contract_of},
    terms::Moment,
};

use crate::{
    agreement::recent_contracts::{PAGE_SIZE, first_page},
    data::tables::contract_documents,
    jobs::{Catalogue, JobSummary, Run, is_run, runner_events},
    voting::check::unless_refused,
};

/// Seconds within which an idle clean room starts a query or a run, with a margin for a slow one.
const START_SECONDS: i64 = 30;
/// Number of documents that are examined although their IDs name no contract, or another one.
const MAX_UNPREFIXED: usize = 20;

#[derive(Debug, Default)]
pub(super) struct Workload {
    /// The contract's user documents, apart from its jobs.
    pub(super) documents: Vec<UserDocument>,
    pub(super) approvals: Approvals,
    pub(super) jobs: Vec<JobSummary>,
    /// `None` if the caller is not allowed to list the grants.
    pub(super) granted: Option<Vec<GrantedInput>>,
    pub(super) has_runner_started: bool,
    pub(super) has_engine_started: bool,
    pub(super) open_runs: Vec<RunStatus>,
    pub(super) open_queries: Vec<RunStatus>,
    pub(super) blocked_runs: Vec<Run>,
    /// The newest query or run, if it failed because the clean room lacked the right file.
    pub(super) without_file: Option<RunStatus>,
    pub(super) results: usize,
    pub(super) pending: Vec<CleanRoomResult>,
}

#[derive(Debug, Default)]
pub(super) struct Approvals {
    /// The IDs of the proposed documents, each with the approvers that have not voted.
    pub(super) open: Vec<(String, Vec<String>)>,
    /// Whether there were too many drafts to examine.
    pub(super) is_partial: bool,
}

impl Workload {
    pub(super) async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let jobs = async { Catalogue::read(service, contract).await?.jobs().await };
        let (documents, jobs, granted, has_runner_started, engines, requests, last, blocked_runs) = tokio::join!(
            Box::pin(read_documents(service, contract)),
            Box::pin(jobs),
            service.granted_inputs(contract),
            Box::pin(Run::is_runner_announced(service, contract)),
            Box::pin(runner_events::<serde_json::Value>(service, contract, "answers")),
            Box::pin(read_requests(service, contract)),
            service.newest_runs(contract, 1, None),
            Box::pin(Run::list_blocked(service, contract)),
        );
        // Not every caller can list everything.
        let (documents, approvals) = unless_refused(documents)?.unwrap_or_default();
        let (open, results, pending) = requests?;
        let (open_runs, open_queries) = open.into_iter().partition(|question| is_run(contract, question));
        let last = unless_refused(last)?.and_then(|mut page| page.items.pop());
        Ok(Self {
            without_file: last.filter(|last| matches!(last.failure.as_deref(), Some("DataMissing" | "KeyDoesNotOpen"))),
            documents,
            approvals,
            jobs: unless_refused(jobs)?.unwrap_or_default(),
            granted: unless_refused(granted)?,
            has_runner_started,
            has_engine_started: !engines.is_empty(),
            open_runs,
            open_queries,
            blocked_runs: unless_refused(blocked_runs)?.unwrap_or_default(),
            results,
            pending,
        })
    }

    /// Reads only the open approvals, for a contract without reviewed results, which can have neither jobs nor queries.
    pub(super) async fn read_approvals(service: &Service, contract: &str) -> client::Result<Self> {
        let (_, approvals) = unless_refused(read_documents(service, contract).await)?.unwrap_or_default();
        Ok(Self { approvals, ..Self::default() })
    }

    /// Says how long the oldest run or query has waited for a clean room, once that is at least a minute.
    pub(super) fn longest_wait(&self, now: i64) -> Option<String> {
        let runs = self.open_runs.iter().map(|run| (run, "run"));
        let queries = self.open_queries.iter().map(|query| (query, "query"));
        let (asked, kind) = runs
            .chain(queries)
            .filter(|(question, _)| question.state == RunState::Asked || question.blocked.is_some())
            .filter_map(|(question, kind)| Some((Moment::try_from(question.time.clone()).ok()?.0, kind)))
            .min()?;
        let waited = match now.saturating_sub(asked) / 60 {
            ..1 => return None,
            1 => "a minute".to_owned(),
            minutes @ 2..120 => format!("{minutes} minutes"),
            minutes => format!("{} hours", minutes / 60),
        };
        Some(format!("The oldest {kind} has waited for {waited}"))
    }

    /// Returns the analyses that are in this state.
    pub(super) fn queries(&self, state: ContractState) -> impl Iterator<Item = &UserDocument> {
        let in_state = self.documents.iter().filter(move |document| document.state == state);
        in_state.filter(|document| document.data.get("analysis").is_some())
    }
}

/// Returns whether one of the open questions has waited so long that no clean room seems to be running, even if it
/// first needed `extra_seconds`.
pub(super) fn is_unattended(open: &[RunStatus], extra_seconds: i64) -> bool {
    let is_late = |question: &RunStatus| {
        let asked = Moment::try_from(question.time.clone());
        question.blocked.is_none() && asked.is_ok_and(|asked| client::now() - asked.0 > START_SECONDS + extra_seconds)
    };
    open.iter().all(|question| question.state == RunState::Asked) && open.iter().any(is_late)
}

/// Returns the open questions, the number of results and the pending results. The results are read last, because a
/// question that a clean room answers between the two reads would otherwise be in neither list.
async fn read_requests(
    service: &Service,
    contract: &str,
) -> client::Result<(Vec<RunStatus>, usize, Vec<CleanRoomResult>)> {
    let open = unless_refused(service.open_runs(contract).await)?.unwrap_or_default();
    let (newest, pending) =
        tokio::try_join!(service.newest_results(contract, 1, None), service.pending_results(contract))?;
    Ok((open, newest.total, pending))
}

async fn read_documents(service: &Service, contract: &str) -> client::Result<(Vec<UserDocument>, Approvals)> {
    let (documents, (others, is_partial)) =
        tokio::try_join!(contract_documents(service, contract), unprefixed_documents(service, contract))?;
    let proposed = documents.iter().chain(&others).filter(|document| document.state == ContractState::Proposed);
    let reads = proposed.map(|document| missing_approvers(service, document));
    let mut open = try_join_all(reads.collect::<Vec<_>>()).await?;
    open.retain(|(_, missing)| !missing.is_empty());
    Ok((documents, Approvals { open, is_partial }))
}

/// Returns the contract's documents among the newest drafts whose IDs do not start with the contract's, and whether
/// any draft was not examined.
async fn unprefixed_documents(service: &Service, contract: &str) -> client::Result<(Vec<UserDocument>, bool)> {
    let changes = tokio::try_join!(first_page(service, "userDocuments"), first_page(service, "acceptedUserDocuments"));
    let (drafted, accepted) = unless_refused(changes)?.unwrap_or_default();
    let accepted: BTreeSet<&String> = accepted.iter().map(|change| &change.id).collect();
    let prefix = format!("{contract}.");
    let ids: Vec<&String> = drafted
        .iter()
        .map(|change| &change.id)
        .filter(|id| !id.starts_with(&prefix) && contract_of(id).is_none() && !accepted.contains(id))
        .collect();
    let reads = ids.iter().take(MAX_UNPREFIXED).map(|id| service.user_document(id));
    // A draft can have been deleted, and any member can store an ID that cannot be requested.
    let mut found = Vec::new();
    let mut is_partial = ids.len() > MAX_UNPREFIXED || drafted.len() >= PAGE_SIZE;
    for response in join_all(reads.collect::<Vec<_>>()).await {
        match unless_refused(response) {
            Ok(document) => found.extend(document.filter(|document| document.contract_id == contract)),
            Err(_) => is_partial = true,
        }
    }
    Ok((found, is_partial))
}

async fn missing_approvers(service: &Service, document: &UserDocument) -> client::Result<(String, Vec<String>)> {
    let ballots = service.user_proposal(&document.proposal_id).await?.ballots;
    let approvers = document.approvers.iter().flatten().map(|approver| approver.id.clone());
    let missing = approvers.filter(|id| ballots.iter().all(|ballot| ballot.approver_id != *id));
    Ok((document.id.clone(), missing.collect()))
}

#[cfg(test)]
mod tests {
    use client::Connection;
    use serde_json::json;
    use test_support::service::{CannedResponses, Keys, MockServer};

    use super::*;

    #[tokio::test]
    async fn results_are_not_read_before_the_open_questions_have_arrived() {
        let keys = Keys::generate();
        let failing = MockServer::start(&keys, CannedResponses::new()).await;
        let service = Service::without_pin(Connection::new(&failing.url, keys.service.clone(), None).unwrap());
        assert!(Workload::read(&service, "study").await.is_err());
        let paths = failing.take_requested_paths();
        assert!(paths.iter().any(|path| path.ends_with("/questions?state=open")), "{paths:?}");
        assert!(!paths.iter().any(|path| path.contains("/results")), "{paths:?}");
    }

    #[test]
    fn longest_wait_ignores_new_and_executing_runs() {
        const START: i64 = 1_800_000_000;
        let run = |state: RunState, asked: i64| -> RunStatus {
            let time = Moment(START + asked).to_string();
            let run = json!({
                "id": "r", "state": state, "by": "ada", "analysis": "a", "digest": "", "parameters": {}, "time": time,
            });
            serde_json::from_value(run).unwrap()
        };
        let workload = Workload {
            open_runs: vec![run(RunState::Begun, -9000), run(RunState::Asked, 0)],
            open_queries: vec![run(RunState::Asked, 30)],
            ..Workload::default()
        };
        assert_eq!(workload.longest_wait(START + 59), None);
        for (seconds, text) in [(60, "a minute"), (600, "10 minutes"), (86_400, "24 hours")] {
            let expected = format!("The oldest run has waited for {text}");
            assert_eq!(workload.longest_wait(START + seconds), Some(expected));
        }
    }
}
