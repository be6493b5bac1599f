//! Finds a result by its ID, ID prefix or file name, or by the name of its job or query.

use client::{ChangeKind, CleanRoomResult, ClientError, Names, ResultState, RunState, RunStatus};
use crypto::shell_word;
use itertools::Itertools;
use protocol::jobs::parse_document_id;
use tasks::{
    agreement::versions::Versions,
    data::tables::replaced_contracts,
    error::{Result, TaskError, argument, usage},
    jobs::Run,
    queries::versions::{ambiguous_name, check_selectable, name_of},
};

use crate::{
    context::{Context, Session},
    hints,
    output::one_line,
    support::{countersigning::sign_own, dates::ChangeDates},
};

/// Minimum length of a result ID prefix, in characters.
const MIN_PREFIX_CHARS: usize = 4;
/// Maximum number of earlier results that a failure lists.
const MAX_LISTED: usize = 5;

/// Fetches the result that `named` identifies by ID, ID prefix or file name.
pub(crate) async fn find(contract: &str, named: &str, session: &Session) -> Result<CleanRoomResult> {
    sign_own(session).await?;
    // An exact ID takes precedence and needs no list. Any failure is reported by the second request below.
    if let Ok(found) = session.result(contract, named).await {
        return Ok(found);
    }
    let results = session.results(contract).await?;
    // If no result matches, use the argument as the ID, so that the service reports it as unknown.
    let id = resolve_result_id(contract, named, &results)?.unwrap_or(named);
    let error = match session.result(contract, id).await {
        Ok(found) => return Ok(found),
        Err(error) => TaskError::from(error),
    };
    if error.is_refused_with("ResultNotFound")
        && let Ok(Some(run)) = Run::read(session, contract, id).await
    {
        let names = Names::new(&session.members().await.unwrap_or_default());
        return Err(TaskError::Named {
            text: format!("the run {id} has no output. {}", one_line(&run.describe(&names))),
            source: Box::new(error),
        });
    }
    Err(explain_hidden_names(error, contract, &results))
}

/// Like [`find`], but the name of a job or a query selects its newest run, among the contract's earlier versions and
/// the later ones that the caller voted for. Also returns the result's contract.
pub(super) async fn find_newest(
    contract: &str,
    named: &str,
    session: &Session,
    context: &Context,
) -> Result<(String, CleanRoomResult)> {
    let (found, versions) = tokio::join!(find(contract, named, session), Versions::read(session, contract));
    let versions = match versions {
        Ok(versions) => versions,
        Err(why) => return found.and(Err(why.into())),
    };
    let versions: Vec<String> = versions.voted().iter().rev().cloned().collect();
    let is_settled = match &found {
        // A job's name is a prefix of its results' IDs, although its newest run can lack a result.
        Ok(result) => result.id == named,
        Err(error) => !matches!(error, TaskError::Argument(_)) && !error.is_refused_with("ResultNotFound"),
    };
    let found = found.map(|result| (contract.to_owned(), result));
    if is_settled {
        return found;
    }
    let (runs, earlier) = tokio::join!(runs_named(&versions, named, session), replaced_contracts(session, contract));
    let mut runs = runs?;
    if runs.is_empty() {
        runs = runs_named(&earlier?, named, session).await?;
    }
    let Some(((version, newest), older)) = runs.split_first() else {
        return found;
    };
    if newest.analysis.starts_with(&format!("{version}.{named}.v")) {
        Box::pin(check_selectable(session, version, named, &newest.analysis)).await?;
    }
    if version != contract {
        context.note(format!("note: this result belongs to {}", one_line(version)));
    }
    let result = match newest.state {
        RunState::Answered => Some(session.result(version, &newest.id).await?),
        _ => None,
    };
    if result.as_ref().is_none_or(|result| result.state != ResultState::Approved) {
        note_approved(older, session, context).await?;
    }
    let RunStatus { id, state, .. } = newest;
    let result = result.ok_or_else(|| usage!("the newest run, {id}, has no result, because it is {state:?}"))?;
    Ok((version.clone(), result))
}

/// Lists the commands that open the newest approved results of `runs`.
async fn note_approved(runs: &[(String, RunStatus)], session: &Session, context: &Context) -> Result {
    let mut lines = Vec::new();
    for (contract, run) in runs.iter().filter(|(_, run)| run.state == RunState::Answered) {
        if lines.len() < MAX_LISTED && session.result(contract, &run.id).await?.state == ResultState::Approved {
            let open = context.command(&format!("result open {} {}", shell_word(contract), shell_word(&run.id)));
            lines.push(format!("\n  {}: {open}", tasks::format_moment(&run.time)));
        }
    }
    if !lines.is_empty() {
        context.note(format!("note: a name selects only the newest run. To open an earlier one:{}", lines.concat()));
    }
    Ok(())
}

/// Returns the runs of a job or a query with their contracts, in the order of `contracts` and then newest first.
async fn runs_named(contracts: &[String], named: &str, session: &Session) -> Result<Vec<(String, RunStatus)>> {
    let mut all = Vec::new();
    for contract in contracts {
        let is_named = |run: &RunStatus| match parse_document_id(contract, &run.analysis) {
            Some((job, _)) => job == named,
            None => {
                let id = &run.analysis;
                name_of(contract, id) == named || *id == format!("{contract}.{named}") || id == named
            }
        };
        let mut runs = match session.runs(contract).await {
            Err(ClientError::Refused { .. }) => continue,
            runs => runs?,
        };
        runs.retain(is_named);
        let is_bare = |run: &RunStatus| run.analysis == named && !named.starts_with(&format!("{contract}."));
        if !runs.iter().map(is_bare).all_equal() {
            return Err(ambiguous_name(contract, named));
        }
        if !runs.iter().map(|run| &run.time).all_unique() {
            // The service records a request's time to the second, so later decisions break a tie.
            let ids: Vec<&str> = runs.iter().map(|run| run.id.as_str()).collect();
            let dates = ChangeDates::fetch_for(session, &ChangeKind::Results(contract.clone()), &ids).await?;
            dates.sort(&mut runs, |run| &run.id);
        }
        runs.sort_by(|run, other| other.time.cmp(&run.time));
        all.extend(runs.into_iter().map(|run| (contract.clone(), run)));
    }
    Ok(all)
}

/// Adds a hint to a "not found" error if the caller cannot see the file names of pending results.
fn explain_hidden_names(error: TaskError, contract: &str, results: &[CleanRoomResult]) -> TaskError {
    let is_hidden = |result: &CleanRoomResult| result.state == ResultState::Pending && result.name.is_none();
    if !error.is_refused_with("ResultNotFound") || !results.iter().any(is_hidden) {
        return error;
    }
    TaskError::Named {
        text: format!(
            "{}. A result that is awaiting approval can be found only by its ID (see `cgs result list {contract}`), \
             and a query has no result until it has been answered",
            hints::message(&error).trim_end_matches('.')
        ),
        source: Box::new(error),
    }
}

/// Resolves an ID, ID prefix or file name to a result ID. Clean rooms choose the file names, so an exact ID match
/// always takes precedence over a name.
fn resolve_result_id<'a>(contract: &str, named: &str, results: &'a [CleanRoomResult]) -> Result<Option<&'a str>> {
    if let Some(exact) = results.iter().find(|result| result.id == named) {
        return Ok(Some(&exact.id));
    }
    let is_prefix = |id: &str| named.len() >= MIN_PREFIX_CHARS && id.starts_with(named);
    let mut meant = results.iter().filter(|result| is_prefix(&result.id) || result.name.as_deref() == Some(named));
    match (meant.next(), meant.next()) {
        (Some(only), None) => Ok(Some(&only.id)),
        (None, _) => Ok(None),
        (Some(_), Some(_)) => {
            Err(argument!("more than one result matches {named:?}. Use an ID from `cgs result list {contract}`"))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn result(id: &str, name: Option<&str>) -> CleanRoomResult {
        let record =
            json!({ "id": id, "state": "Pending", "commitment": "", "needs": 1, "approvals": [], "name": name });
        serde_json::from_value(record).unwrap()
    }

    #[test]
    fn unknown_result_error_mentions_ids_only_if_names_are_hidden() {
        let explained = |code: &str, name| {
            let refused = client::ClientError::Refused { status: 404, code: code.into(), message: "Not found.".into() };
            let error = explain_hidden_names(refused.into(), "trial", &[result("5d0e1f2a", name)]);
            assert!(error.is_refused_with(code));
            assert_eq!(error.exit(), tasks::error::Exit::Refused);
            error.to_string().contains("only by its ID (see `cgs result list trial`)")
        };
        assert!(explained("ResultNotFound", None));
        assert!(!explained("ResultNotFound", Some("log.txt")));
        assert!(!explained("ContractNotFound", None));
    }

    #[test]
    fn results_are_found_by_id_prefix_and_unique_name() {
        let results = [
            result("5d0e1f2a", Some("adapter.bin")),
            result("5d0e9999", Some("log.txt")),
            result("77771111", Some("log.txt")),
            result("88882222", Some("5d0e1f2a")),
            result("99993333", None),
        ];
        let find = |named: &str| resolve_result_id("trial", named, &results);
        for (named, id) in [
            ("adapter.bin", Some("5d0e1f2a")),
            ("5d0e1f2a", Some("5d0e1f2a")),
            ("5d0e9", Some("5d0e9999")),
            ("9999", Some("99993333")),
            ("999", None),
            ("other", None),
        ] {
            assert_eq!(find(named).unwrap(), id, "{named}");
        }
        for ambiguous in ["log.txt", "5d0e"] {
            let error = find(ambiguous).unwrap_err().to_string();
            assert!(error.contains("cgs result list trial"), "{error}");
        }
    }
}
