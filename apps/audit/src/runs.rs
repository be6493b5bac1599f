//! Describes and checks the lifecycle of a question to a clean room: asked, started and charged, then answered or
//! failed. A job's run can also be leased and cancelled.

use application::{
    CHARGES, LEASES, QUESTIONS, RESULTS,
    runs::audit::{RunStep, inconsistency, lease_inconsistency},
};
use bytes::Bytes;
use ledger::entry::Entry;

use crate::{
    compare::key_text,
    decision::ReplayBase,
    formatting::{quoted, readable},
    narrative::Members,
    records::{json, json_or_null, text, written_value},
    report::{Detail, Kind},
    timeline::Description,
};

/// Describes one step of a question, and checks it against the asker's signature, the approved analysis, the charge and
/// the answer.
pub(crate) fn describe(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    members: &Members,
    contract: &str,
    (key, written): (&Bytes, Option<&Bytes>),
) -> Description {
    let id = key_text(key);
    let record = json_or_null(written);
    let name = format!("{} under contract {}", quoted(&id), quoted(contract));
    let job = record.get("job").map(|_| quoted(text(&record, "analysis")));
    let title = match (text(&record, "state"), &job) {
        ("Asked", Some(job)) => {
            let who = members.display_name(text(&record, "by"));
            format!("{who} requested run {name}: job {job}.")
        }
        ("Begun", Some(job)) => format!("A clean room started run {name}: job {job}."),
        ("Answered", Some(job)) => format!("A clean room submitted the output of run {name}: job {job}."),
        ("Failed", Some(job)) => format!("A clean room could not start run {name}: job {job}."),
        ("Cancelled", Some(job)) => {
            let by = record.get("cancelled").map(|cancelled| text(cancelled, "by"));
            let who = members.display_name(by.unwrap_or_default());
            format!("{who} cancelled run {name}: job {job}.")
        }
        ("Asked", None) => {
            let who = members.display_name(text(&record, "by"));
            format!("{who} submitted query {name}: {}.", quoted(text(&record, "analysis")))
        }
        ("Begun", None) => format!("A clean room started processing query {name}."),
        ("Answered", None) => format!("A clean room answered query {name}."),
        ("Failed", None) => format!("A clean room could not start processing query {name}."),
        _ => format!("Query {name} was changed."),
    };
    let mut description = Description::new(Kind::Question, title);
    let fields = [("Cause", "failure"), ("SHA-256 of the approved analysis", "digest"), ("Asked at", "time")];
    description.fields(&record, &fields);
    if let Some(parameters) = record.get("parameters") {
        description.details = vec![Detail::new("Values", readable(parameters))];
    }
    let charge = written_value(entry, CHARGES, contract.as_bytes());
    let charge = charge.map(|charge| json(charge));
    let answer = written_value(entry, &format!("{RESULTS}{contract}"), key);
    let step = RunStep {
        contract,
        id: &id,
        written: written.map(|written| &**written),
        charge: charge.as_ref(),
        has_result: answer.is_some(),
        has_lease: entry.public.get(&format!("{LEASES}{contract}"), key).is_some(),
    };
    let mut tx = base.tx();
    let found = inconsistency(&mut tx, step);
    if description.record_check(&format!("query {name}"), "a step that the query's analysis allows", found) {
        description.confirm(
            "The requester signed the query, and the analysis, charge and state at that time allowed this step.",
        );
        if job.is_some() && text(&record, "state") == "Begun" {
            description.confirm("Every input's owner had signed the job, and its approved runs were not used up.");
        }
        if text(&record, "state") == "Cancelled" {
            description.confirm("The member signed the cancellation, and had requested the run or owns an input.");
        }
    }
    description
}

/// Checks a step of a run's lease. Only a repeated execution or an inconsistency is described, because runners write
/// the other steps routinely.
pub(crate) fn describe_lease(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    contract: &str,
    (key, written): (&Bytes, Option<&Bytes>),
) -> Option<Description> {
    let id = key_text(key);
    let name = format!("run {} under contract {}", quoted(&id), quoted(contract));
    let run = written_value(entry, &format!("{QUESTIONS}{contract}"), key);
    let starts_run = run.is_some_and(|run| text(&json(run), "state") == "Begun");
    let written = written.map(|written| &**written);
    let mut tx = base.tx();
    if let Some(why) = lease_inconsistency(&mut tx, (contract, &id), written, starts_run) {
        let mut description = Description::new(Kind::Question, format!("The lease on {name} is inconsistent."));
        description.contradict(format!("lease on {name}"), "a step that the previous lease allows", why);
        return Some(description);
    }
    let lease = json(written?);
    if starts_run || text(&lease, "step") != "begun" {
        return None;
    }
    let mut description = Description::new(Kind::Question, format!("A clean room started {name} again."));
    description.fact("Executions", lease.get("executions")?.to_string());
    description.confirm("The runner held the run's lease, and the limit on executions had not been reached.");
    Some(description)
}

/// Reports a transaction that charges for a question without starting it, or announces an answer without marking the
/// question as answered.
pub(crate) fn check_orphaned_records(base: ReplayBase<'_>, entry: &Entry<'_>, contract: &str) -> Vec<Description> {
    let questions = format!("{QUESTIONS}{contract}");
    let state_of = |id: &[u8]| {
        let written = written_value(entry, &questions, id);
        written.map(|written| text(&json(written), "state").to_owned())
    };
    let mut descriptions = Vec::new();
    let charge = written_value(entry, CHARGES, contract.as_bytes());
    let charged = charge.map(|charge| text(&json(charge), "question").to_owned());
    if let Some(id) = charged.filter(|id| !id.is_empty() && state_of(id.as_bytes()).as_deref() != Some("Begun")) {
        descriptions.push(inconsistent_run(
            &id,
            contract,
            "charge for a query",
            "a query that starts in the same transaction",
        ));
    }
    let results = format!("{RESULTS}{contract}");
    for id in entry.public.map(&results).into_iter().flat_map(|writes| writes.keys()) {
        let is_new = base.state.get(&results, id).is_none();
        let is_question = base.state.get(&questions, id).is_some();
        if is_new && is_question && state_of(id).as_deref() != Some("Answered") {
            let id = key_text(id);
            descriptions.push(inconsistent_run(
                &id,
                contract,
                "answer to a query",
                "a query that was started and charged",
            ));
        }
    }
    descriptions
}

fn inconsistent_run(id: &str, contract: &str, what: &str, expected: &str) -> Description {
    let title = format!("The records of query {} under contract {} are inconsistent.", quoted(id), quoted(contract));
    let mut description = Description::new(Kind::Question, title);
    description.contradict(what, expected, "none");
    description
}

#[cfg(test)]
mod tests {
    use application::{CHARGES, QUESTIONS, RESULTS};
    use kv::WriteSet;

    use crate::testing::{MockConstitution, TestConsortium};

    /// Audits a ledger whose last transaction writes `records`, and returns the subjects of that transaction's
    /// contradictions.
    fn contradiction_subjects(records: &[(&str, &str, &str)]) -> Vec<String> {
        let mut world = TestConsortium::active();
        let mut asked = WriteSet::default();
        asked.put(&format!("{QUESTIONS}c"), "q", r#"{"state":"Asked"}"#);
        world.write_application(&asked);
        let mut last = WriteSet::default();
        for (table, key, record) in records {
            last.put(table, (*key).to_owned(), (*record).to_owned());
        }
        let seqno = world.last().seqno + 1;
        world.write_application(&last);
        let contradictions = world.audit(&MockConstitution::default()).contradictions;
        let of_last = contradictions.into_iter().filter(|contradiction| contradiction.seqno == Some(seqno));
        of_last.map(|contradiction| contradiction.what).collect()
    }

    #[test]
    fn answer_without_charge_is_reported() {
        let answer = (&*format!("{RESULTS}c"), "q", r#"{"state":"Pending","commitment":"","decisions":[]}"#);
        let found = contradiction_subjects(&[answer]);
        assert!(found.iter().any(|what| what == "answer to a query"), "{found:?}");
        let begun = (&*format!("{QUESTIONS}c"), "q", r#"{"state":"Begun"}"#);
        assert!(!contradiction_subjects(&[begun]).is_empty(), "without a charge");
    }

    #[test]
    fn charge_for_unstarted_question_is_reported() {
        let charge = (CHARGES, "c", r#"{"question":"q","amounts":{"privacy":1}}"#);
        let found = contradiction_subjects(&[charge]);
        assert!(found.iter().any(|what| what == "charge for a query"), "{found:?}");
    }
}
