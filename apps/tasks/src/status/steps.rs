//! The rules that decide whether each step is done, and who must act if it is not.

use attestation::TrustedOperator;
use client::{ContractState, Names, RunStatus};
use itertools::Itertools;
use serde::Serialize;

use super::{
    progress::Progress,
    task::{JobTask, QueryTask, Task, TaskAction},
    votes::OpenVote,
    workload::is_unattended,
};
use crate::{
    agreement::purpose::Purpose,
    jobs::{JobSummary, JobVersion, VersionState, is_run, list_members, next_reviewers},
    policies::deployments::GeneratedRoom,
    voting::decisions::{CarriedKind, Subject},
};

#[derive(Debug, Clone, Serialize)]
pub struct Step {
    #[serde(rename = "step")]
    pub kind: StepKind,
    #[serde(rename = "done")]
    pub is_done: bool,
    /// The step's state in words. It can contain names that members chose.
    pub summary: String,
    #[serde(skip)]
    pub(super) tasks: Vec<Task>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum StepKind {
    Members,
    Text,
    Policy,
    Data,
    CleanRoom,
    Review,
}

impl StepKind {
    pub fn label(self) -> &'static str {
        match self {
            Self::Members => "Members",
            Self::Text => "Text",
            Self::Policy => "Policy",
            Self::Data => "Data",
            Self::CleanRoom => "Clean room",
            Self::Review => "Review",
        }
    }

    fn done(self, summary: impl Into<String>) -> Step {
        Step { is_done: true, ..self.open(summary, None) }
    }

    fn open(self, summary: impl Into<String>, tasks: impl IntoIterator<Item = Task>) -> Step {
        Step { kind: self, is_done: false, summary: summary.into(), tasks: tasks.into_iter().collect() }
    }
}

pub(super) fn evaluate(progress: &Progress, names: &Names) -> Vec<Step> {
    [members, text, policy, data, clean_room, review].iter().map(|step| step(progress, names)).collect()
}

/// Returns the tasks that can be done now. These are the tasks of the first step that has any, and all those for which
/// somebody is already waiting.
pub(super) fn open_tasks(steps: &[Step], progress: &Progress) -> Vec<Task> {
    let has_requests = !progress.workload.open_runs.is_empty() || !progress.workload.open_queries.is_empty();
    let mut open: Vec<Task> = Vec::new();
    for step in steps {
        // Only a running clean room notices that a file has been sent, so that task must not hide the next ones.
        let is_first =
            open.iter().all(|task| matches!(task.action, TaskAction::DeliverFile { recipient: Some(_), .. }));
        let is_awaited =
            |task: &&Task| task.action.subject().is_some() || (has_requests && step.kind == StepKind::CleanRoom);
        open.extend(step.tasks.iter().filter(|task| is_first || is_awaited(task)).cloned());
    }
    open
}

/// Returns the reason why the clean rooms receive nothing, and the task that would change this, if there is one.
pub(super) fn obstacle(progress: &Progress, names: &Names) -> Option<(String, Option<Task>)> {
    if let Some(refusal) = &progress.refusal {
        let task = members(progress, names).tasks.pop().filter(|_| refusal.code == "PartyMissing");
        return Some((crate::jobs::name_members(&refusal.message, names), task));
    }
    if progress.withdrawn_by.is_empty() {
        return None;
    }
    let task = Task::for_each(TaskAction::GiveConsent, &progress.withdrawn_by, names);
    Some((format!("Suspended by {}. Clean rooms receive nothing.", task.who), Some(task)))
}

fn members(progress: &Progress, names: &Names) -> Step {
    let Some(member) = progress.invited.first().cloned() else {
        return StepKind::Members.done("Every party has joined");
    };
    let task = Task::for_each(TaskAction::Join { member }, &progress.invited, names);
    StepKind::Members.open(format!("Waiting for {} to join", task.who), Some(task))
}

fn text(progress: &Progress, names: &Names) -> Step {
    match &progress.vote {
        _ if progress.is_accepted => StepKind::Text.done("Accepted"),
        Some(open) => vote(StepKind::Text, open, progress, names),
        None => {
            let rejected_by = progress.rejection.as_ref().map(|vote| vote.opponents(names));
            let summary = if rejected_by.is_some() { "Rejected" } else { "Still a draft" };
            let task = Task::for_any_party(TaskAction::ProposeText { rejected_by }, &progress.parties);
            StepKind::Text.open(summary, Some(task))
        }
    }
}

fn vote(kind: StepKind, vote: &OpenVote, progress: &Progress, names: &Names) -> Step {
    let action = vote.action();
    if vote.missing.is_empty() {
        return kind.open(
            "Every party has voted, but the proposal is still open",
            Some(Task::for_any_party(action, &progress.parties)),
        );
    }
    let task = Task::for_each(action, &vote.missing, names);
    kind.open(format!("Waiting for {} to vote", task.who), Some(task))
}

fn policy(progress: &Progress, names: &Names) -> Step {
    let kind = StepKind::Policy;
    if progress.policy.is_empty() {
        return match progress.vote.as_ref().filter(|_| progress.is_accepted) {
            Some(open) => vote(kind, open, progress, names),
            None => {
                let action = TaskAction::ProposePolicy { is_generated: false };
                kind.open("Not agreed yet", Some(Task::for_any_party(action, &progress.parties)))
            }
        };
    }
    let outdated = match progress.deployment {
        Some(GeneratedRoom::TrustsOtherKey) => {
            Some("Its deployment does not trust the current service certificate, so generate it again")
        }
        // A key release shows that another clean room meets the policy.
        Some(GeneratedRoom::BoundToPredecessor) if !progress.has_released_keys => {
            Some("Its guest image is bound to the replaced contract, so generate the clean room again")
        }
        _ => None,
    };
    if let Some(summary) = outdated {
        let task = Task::for_any_party(TaskAction::ProposePolicy { is_generated: true }, &progress.parties);
        return kind.open(summary, Some(task));
    }
    if !progress.withheld.is_empty() {
        return kind
            .open(format!("In force without the approval of {}", list_members(&progress.withheld, names)), None);
    }
    match operators(progress).as_slice() {
        [] if progress.deployment == Some(GeneratedRoom::Unrecognised) && !progress.has_released_keys => {
            kind.done("Agreed. If it admits a cgs guest image, that clean room must be generated for this replacement")
        }
        [] => kind.done("Agreed"),
        operators => kind.done(format!("Admits a trusted host, where {} can read the data", operators.join(" and "))),
    }
}

fn data(progress: &Progress, names: &Names) -> Step {
    let owners = &progress.owners;
    let tables = progress.is_for_queries();
    let has_purpose = progress.purpose.is_some();
    let trusted_host = progress.needs_trusted_host();
    let mut summary = match (owners.is_empty(), tables) {
        (true, true) => "No table published".to_owned(),
        (true, false) => "None provided".to_owned(),
        (false, _) => format!("Provided by {}", list_members(owners, names)),
    };
    let mut tasks = Vec::new();
    let withholding = without(owners, &progress.trusting_owners);
    // A workload of the parties' own may not need every secret.
    let needs_every_owner = has_purpose || tables || !progress.has_run();
    if trusted_host && progress.is_accepted && needs_every_owner && !withholding.is_empty() {
        let task = Task::for_each(TaskAction::AllowTrustedHost { tables }, &withholding, names);
        summary = format!("The trusted host cannot receive the data of {}", task.who);
        tasks.push(task);
    }
    // An owner that is not a party may have left for good, so nobody waits for it.
    let withheld: Vec<String> = progress.withheld.iter().filter(|id| progress.parties.contains(id)).cloned().collect();
    if !withheld.is_empty() {
        let task = Task::for_each(TaskAction::ProvideAgain, &withheld, names);
        summary = format!("The data of {} is withheld", task.who);
        tasks.push(task);
    }
    for file in &progress.deliveries.undelivered {
        let recipient = file.is_by_hand.then(|| operators(progress).join(" or "));
        let action = TaskAction::DeliverFile { file: file.name.clone(), recipient };
        summary = "A granted file has not arrived".to_owned();
        tasks.push(Task::for_each(action, std::slice::from_ref(&file.owner), names));
    }
    // Any member can store and pause a secret, but only the parties' data is used.
    let paused = progress.paused.iter().filter_map(|id| protocol::SecretId::parse(id));
    for secret in paused.filter(|secret| progress.parties.iter().any(|party| party == secret.owner)) {
        let action = TaskAction::RemoveOrKeep { name: secret.name.to_owned() };
        let task = Task::for_each(action, &[secret.owner.to_owned()], names);
        summary = format!("Data of {} is paused before a removal", task.who);
        tasks.push(task);
    }
    let mut present = owners.clone();
    for ((kind, name), members) in &progress.carry_overs {
        if *kind == CarriedKind::Table {
            present.extend(members.iter().cloned());
            tasks.push(carry_over(*kind, name, members, names));
        }
    }
    let action = match tables {
        true => TaskAction::PublishTable { trusted_host, has_purpose },
        false => TaskAction::ProvideData { trusted_host },
    };
    if !progress.departed.is_empty() {
        summary = format!("{summary}. Left for good: {}", list_members(&progress.departed, names));
    }
    let missing = without(&without(&expected_owners(progress), &present), &progress.departed);
    if !missing.is_empty() {
        tasks.push(Task::for_each(action, &missing, names));
    } else if present.is_empty() && progress.departed.is_empty() && (tables || !progress.has_run()) {
        // After an owner has left, the parties that never held data are not asked to take its place.
        tasks.push(Task::for_any_party(action, &progress.parties));
    }
    match tasks.is_empty() && !owners.is_empty() {
        true => StepKind::Data.done(summary),
        false => StepKind::Data.open(summary, tasks),
    }
}

/// The terms do not list data owners. Owners normally review the results, so every reviewer is expected to provide data
/// until a result shows that the contract works with the data that it has.
fn expected_owners(progress: &Progress) -> Vec<String> {
    let results = progress.terms.results.as_ref().filter(|_| !progress.has_run());
    results.map(|terms| terms.reviewers.clone()).unwrap_or_default()
}

fn carry_over(kind: CarriedKind, name: &str, members: &[String], names: &Names) -> Task {
    Task::for_each(TaskAction::CarryOver { kind, name: name.to_owned() }, members, names)
}

fn clean_room(progress: &Progress, names: &Names) -> Step {
    let workload = &progress.workload;
    let has_jobs = !workload.jobs.is_empty() || workload.has_runner_started;
    let uses_jobs = has_jobs || progress.purpose == Some(Purpose::Jobs);
    let mut tasks = Vec::new();
    if progress.is_for_queries() {
        tasks.extend(query_tasks(progress, names));
    }
    if uses_jobs {
        tasks.extend(job_tasks(progress, names));
    } else if !progress.is_for_queries() && !progress.has_run() {
        tasks.push(start(None, progress, names));
    }
    for (document, approvers) in &workload.approvals.open {
        tasks.push(Task::for_each(TaskAction::Approve { document: document.clone() }, approvers, names));
    }
    // An analysis that one approver has carried over is already a proposal for the others.
    let is_proposed = |name: &str| {
        workload.approvals.open.iter().any(|(document, _)| *document == format!("{}.{name}", progress.contract))
    };
    let carried =
        progress.carry_overs.iter().filter(|((kind, name), _)| *kind != CarriedKind::Table && !is_proposed(name));
    tasks.extend(carried.map(|((kind, name), members)| carry_over(*kind, name, members, names)));
    let wait = workload.longest_wait(client::now());
    let summary = if let Some(wait) = &wait {
        wait.as_str()
    } else if progress.has_run() {
        "Has run"
    } else if workload.has_runner_started {
        "A job runner has started, but there is no output yet"
    } else if workload.has_engine_started {
        "The query engine has started, but there is no result yet"
    } else if progress.has_released_keys {
        "Has received keys, but submitted no result"
    } else {
        "No run yet"
    };
    Step {
        is_done: progress.has_run() && tasks.is_empty() && wait.is_none(),
        ..StepKind::CleanRoom.open(summary, tasks)
    }
}

fn run_clean_room(jobs: Option<JobTask>, progress: &Progress) -> TaskAction {
    TaskAction::RunCleanRoom {
        trusted_host: progress.needs_trusted_host(),
        is_generated: progress.deployment == Some(GeneratedRoom::Current) && operators(progress).is_empty(),
        answers: progress.is_for_queries() && jobs.is_none(),
        has_purpose: progress.purpose == Some(if jobs.is_some() { Purpose::Jobs } else { Purpose::Queries }),
        jobs,
    }
}

/// Returns the task of starting a clean room.
fn start(jobs: Option<JobTask>, progress: &Progress, names: &Names) -> Task {
    let mut task = Task::for_any_party(run_clean_room(jobs, progress), &progress.parties);
    if progress.needs_trusted_host() {
        // The policy identifies an operator only by a name, and the operator does not have to be a member.
        let operators = operators(progress);
        task.members.retain(|id| operators.iter().any(|name| name.eq_ignore_ascii_case(names.of(id))));
        task.who = operators.join(" or ");
    }
    task
}

/// Returns whether open queries or runs wait for a clean room, and not for an upload or a download.
fn lacks_clean_room(open: &[RunStatus], progress: &Progress) -> bool {
    // The time of an upload is not recorded, and a runner that waits for one can also have stopped since.
    const UPLOAD_SECONDS: i64 = 600;
    let deliveries = &progress.deliveries;
    let mut blockers = progress.workload.blocked_runs.iter().filter_map(|run| run.blocked.as_ref());
    let upload_seconds = if blockers.any(|why| why.code == "DataArriving") { UPLOAD_SECONDS } else { 0 };
    deliveries.undelivered.iter().all(|file| file.is_by_hand)
        && is_unattended(open, deliveries.download_seconds + upload_seconds)
}

fn query_tasks(progress: &Progress, names: &Names) -> Vec<Task> {
    let workload = &progress.workload;
    let for_any_party = |queries| Task::for_any_party(TaskAction::Query { queries }, &progress.parties);
    let is_idle = !workload.has_engine_started && !progress.has_released_keys && !progress.has_run();
    if is_idle || lacks_clean_room(&workload.open_queries, progress) {
        return vec![start(None, progress, names)];
    }
    if !workload.open_queries.is_empty() {
        return vec![for_any_party(QueryTask::Follow)];
    }
    let name_of = |id: &str| Subject::Document(id.to_owned()).name(Some(&progress.contract)).to_owned();
    if let Some(failed) = workload.without_file.as_ref().filter(|failed| !is_run(&progress.contract, failed)) {
        let name = name_of(&failed.analysis);
        let parameters = failed.parameters.keys().cloned().collect();
        return vec![for_any_party(QueryTask::Repeat { name, parameters })];
    }
    let is_expected = workload.queries(ContractState::Proposed).next().is_some()
        || progress.carry_overs.keys().any(|(kind, _)| *kind == CarriedKind::Analysis);
    match workload.queries(ContractState::Accepted).next() {
        _ if progress.has_run() => Vec::new(),
        Some(analysis) => {
            let name = name_of(&analysis.id);
            let declared = analysis.data.pointer("/analysis/parameters").and_then(serde_json::Value::as_object);
            let parameters = declared.into_iter().flat_map(serde_json::Map::keys).cloned().collect();
            vec![for_any_party(QueryTask::Run { name, parameters })]
        }
        None if is_expected => Vec::new(),
        None => vec![for_any_party(QueryTask::Propose)],
    }
}

fn job_tasks(progress: &Progress, names: &Names) -> Vec<Task> {
    let workload = &progress.workload;
    let for_any_party = |task| Task::for_any_party(run_clean_room(Some(task), progress), &progress.parties);
    let mut tasks: Vec<Task> = workload.jobs.iter().filter_map(|job| task_of_job(job, progress, names)).collect();
    let is_wanted = !progress.has_run() || !tasks.is_empty();
    if (is_wanted && !workload.has_runner_started) || lacks_clean_room(&workload.open_runs, progress) {
        tasks.insert(0, start(Some(JobTask::StartRunner), progress, names));
    } else if workload.open_runs.len() > workload.blocked_runs.len() {
        tasks.push(for_any_party(JobTask::Follow));
    }
    let is_expected = progress.carry_overs.keys().any(|(kind, _)| *kind == CarriedKind::Job);
    if tasks.is_empty()
        && workload.open_runs.is_empty()
        && !is_expected
        && !progress.has_run()
        && !progress.is_for_queries()
    {
        tasks.push(for_any_party(JobTask::Propose));
    }
    tasks
}

/// An approved job is a task until its first run. Whether to use its further runs is the parties' choice.
fn task_of_job(job: &JobSummary, progress: &Progress, names: &Names) -> Option<Task> {
    let action = |task| run_clean_room(Some(task), progress);
    let name = job.newest.name.clone();
    if job.newest.state == VersionState::Proposed {
        let document = job.newest.document.id.clone();
        return Some(Task::for_each(action(JobTask::Approve { name, document }), &job.newest.awaited, names));
    }
    let is_wanted =
        |version: &&JobVersion| version.runs_used < version.definition.job.runs && version.paused_by.is_empty();
    let version = job.approved.as_ref().filter(is_wanted)?;
    let granted = progress.workload.granted.as_deref();
    if version.has_ended || granted.is_some_and(|granted| version.outdated_note(granted, names).is_some()) {
        // A later version that was rejected shows that the parties have already considered the job again.
        let author = std::slice::from_ref(&version.document.proposer_id);
        // Nor does a new proposal help while an input is removed.
        let is_granted = |input: &protocol::jobs::JobInput| {
            granted.into_iter().flatten().any(|grant| grant.owner == input.owner && grant.data == input.data)
        };
        return (version.number == job.newest.number && version.definition.job.inputs.values().all(is_granted))
            .then(|| Task::for_each(action(JobTask::ProposeAgain { name }), author, names));
    }
    let parameters = version.definition.parameters.keys().cloned().collect();
    let is_requested = progress.workload.open_runs.iter().any(|run| run.analysis == version.document.id);
    let failed = progress.workload.without_file.as_ref();
    let is_due = version.runs_used == 0 || failed.is_some_and(|run| run.analysis == version.document.id);
    let run = action(JobTask::Run { name, parameters });
    (is_due && !is_requested).then(|| match &version.definition.askers {
        Some(askers) if askers.iter().all(|id| progress.parties.contains(id)) => Task::for_each(run, askers, names),
        _ => Task::for_any_party(run, &progress.parties),
    })
}

fn review(progress: &Progress, names: &Names) -> Step {
    let kind = StepKind::Review;
    let Some(terms) = &progress.terms.results else {
        return kind.done("Not required by the terms");
    };
    let tasks = progress.workload.pending.iter().map(|result| {
        let action = TaskAction::Review { result: result.id.clone() };
        Task::for_each(action, &next_reviewers(terms, result), names)
    });
    match (progress.workload.pending.len(), progress.has_run()) {
        (0, false) => kind.open("No result yet", None),
        (0, true) => kind.done("No result awaits review"),
        (1, _) => kind.open("1 result is pending", tasks),
        (count, _) => kind.open(format!("{count} results are pending"), tasks),
    }
}

fn operators(progress: &Progress) -> Vec<String> {
    TrustedOperator::listed_in(&progress.policy).into_iter().map(|operator| operator.name).sorted().dedup().collect()
}

fn without(ids: &[String], excluded: &[String]) -> Vec<String> {
    ids.iter().filter(|id| !excluded.contains(id)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use protocol::terms::{Moment, Terms};
    use serde_json::json;

    use super::*;
    use crate::data::deliveries::UndeliveredFile;

    fn lacking(is_by_hand: bool) -> Progress {
        let mut progress = Progress { owners: vec!["ada".to_owned()], ..Progress::default() };
        progress.deliveries.undelivered.push(UndeliveredFile { owner: "ada".into(), name: "a.age".into(), is_by_hand });
        progress
    }

    #[test]
    fn d176_party_that_has_left_is_named_and_not_asked_for_data() {
        let reviewed = Terms::from_json_lossy(&json!({"results": {"reviewers": ["birch"]}}));
        for terms in [Terms::default(), reviewed] {
            let parties = vec!["ada".to_owned(), "birch".to_owned()];
            let progress = Progress { terms, parties, departed: vec!["birch".to_owned()], ..Progress::default() };
            let step = data(&progress, &Names::default());
            assert!(step.summary.contains("Left for good"), "{}", step.summary);
            assert!(!step.tasks.iter().any(|task| task.is_for("birch")));
        }
    }

    #[test]
    fn d176_nobody_is_asked_for_data_after_the_only_owner_has_left() {
        let mut progress = Progress { parties: vec!["ada".to_owned(), "birch".to_owned()], ..Progress::default() };
        assert!(data(&progress, &Names::default()).tasks[0].is_for("ada"));
        progress.departed.push("birch".to_owned());
        let step = data(&progress, &Names::default());
        assert!(step.tasks.is_empty() && !step.is_done, "{step:?}");
    }

    #[test]
    fn d211_paused_data_waits_for_its_owner() {
        let paused = vec!["ada_patients".to_owned(), "stranger_key".to_owned()];
        let parties = vec!["ada".to_owned()];
        let progress = Progress { owners: parties.clone(), parties, paused, ..Progress::default() };
        let step = data(&progress, &Names::default());
        assert!(!step.is_done && step.tasks.len() == 1 && step.tasks[0].is_for("ada"), "{step:?}");
        assert_eq!(step.tasks[0].action, TaskAction::RemoveOrKeep { name: "patients".into() });
    }

    #[test]
    fn guest_of_a_replaced_contract_must_be_generated_again() {
        let mut progress = Progress { deployment: Some(GeneratedRoom::BoundToPredecessor), ..Progress::default() };
        progress.policy.insert("claim".to_owned(), json!([]));
        let action = policy(&progress, &Names::default()).tasks.remove(0).action;
        assert_eq!(action, TaskAction::ProposePolicy { is_generated: true });
        assert_eq!(json!(action), json!({"action": "proposePolicy"}));
    }

    #[test]
    fn d186_report_of_a_stopped_clean_room_does_not_hide_its_start() {
        for (is_by_hand, expected) in [(true, 2), (false, 1)] {
            let progress = lacking(is_by_hand);
            let names = Names::default();
            let steps = [data(&progress, &names), clean_room(&progress, &names)];
            assert_eq!(open_tasks(&steps, &progress).len(), expected);
        }
    }

    #[test]
    fn d186_query_that_waits_for_a_transfer_needs_no_new_clean_room() {
        let time = Moment(client::now() - 100).to_string();
        let query = json!({
            "id": "q", "state": "Asked", "by": "ada", "analysis": "a", "digest": "", "parameters": {}, "time": time,
        });
        let open: [RunStatus; 1] = [serde_json::from_value(query).unwrap()];
        assert!(!lacks_clean_room(&open, &lacking(false)));
        let mut progress = lacking(true);
        assert!(lacks_clean_room(&open, &progress));
        progress.deliveries.download_seconds = 500;
        assert!(!lacks_clean_room(&open, &progress));
    }
}
