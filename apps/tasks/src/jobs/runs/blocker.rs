//! Works out why an open run makes no progress.

use std::collections::BTreeMap;

use client::{Consent, Names, Reason, RunState, RunStatus, Service};
use protocol::{
    codes,
    jobs::{
        Job, SPARK_LANGUAGE,
        release_code::{WORKER_LOST, WORKERS_MISSING},
    },
};
use serde::Deserialize;

use super::{
    explain_start_failure,
    group::{self, RUNNERS_STARTING, RUNNERS_UNAVAILABLE},
};
use crate::jobs::{
    environment::environment_label,
    facts::name_members,
    runner_events::{Announcement, announcements, runner_events},
};

/// The code for a job that none of the announced runners can execute.
const RUNNER_MISSING: &str = "RunnerMissing";

/// The code with which a runner releases a run that needs other libraries.
const ENVIRONMENT_MISMATCH: &str = "EnvironmentMismatch";

/// Maximum length of a runner's explanation, in characters.
const MAX_REPORT_CHARS: usize = 500;

/// The reason why an open run cannot continue until somebody acts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocker {
    /// An error code from the service or a runner, such as `ContractDisabled` or `SpaceMissing`.
    pub code: String,
    /// The IDs of the members that have withdrawn their consent to the contract or the job.
    pub by: Vec<String>,
    /// Sentences that refer to members as the service does, in the form `m[ID,ID]`.
    message: String,
}

impl Blocker {
    /// Says what the obstacle is and who can remove it. The text can come from a clean room, so escape it.
    pub fn describe(&self, names: &Names) -> String {
        name_members(&self.message, names)
    }

    fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), by: Vec::new(), message: message.into() }
    }

    fn from_reason(reason: &Reason) -> Self {
        Self::new(&reason.code, &reason.message)
    }

    fn from_consent(consent: Consent, code: &str, subject: &str) -> Option<Self> {
        let by = Some(consent.disabled_by).filter(|by| !by.is_empty())?;
        let message = format!(
            "Consent to the {subject} was withdrawn by m[{}]. The run cannot continue without that consent.",
            by.join(",")
        );
        Some(Self { by, ..Self::new(code, message) })
    }
}

/// What a contract's open runs can be waiting for. Each fact is read once, however many runs there are.
#[derive(Default)]
pub(super) struct Obstacles {
    of_contract: Option<Blocker>,
    /// Keyed by document ID.
    of_jobs: BTreeMap<String, Option<Blocker>>,
    reports: Vec<WaitingReport>,
    runners: Vec<Announcement>,
    /// Whether a runner is known to be executing a run.
    is_busy: bool,
}

/// The event `jobs-waiting`.
#[derive(Deserialize)]
struct WaitingReport {
    run: String,
    code: String,
    message: String,
}

impl Obstacles {
    /// Sends no request unless one of `questions` is open.
    pub(super) async fn read(service: &Service, contract: &str, questions: &[RunStatus]) -> client::Result<Self> {
        let mut found = Self::default();
        let open: Vec<&RunStatus> = questions.iter().filter(|question| question.is_open()).collect();
        if open.is_empty() {
            return Ok(found);
        }
        if open.iter().any(|run| run.release_code.as_deref() == Some(ENVIRONMENT_MISMATCH)) {
            let is_executing =
                |run: &RunStatus| run.state == RunState::Begun && run.blocked.is_none() && run.release_code.is_none();
            found.is_busy = service.open_runs(contract).await?.iter().any(is_executing);
        }
        let (terms, consent) = tokio::try_join!(service.contract_terms(contract), service.contract_consent(contract))?;
        let withdrawal = Blocker::from_consent(consent, codes::CONTRACT_DISABLED, "contract");
        found.of_contract = terms.reason.as_ref().map(Blocker::from_reason).or(withdrawal);
        for question in &open {
            if !found.of_jobs.contains_key(&question.analysis) {
                let consent = service.document_consent(contract, &question.analysis).await?;
                let withdrawal = Blocker::from_consent(consent, codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED, "job");
                found.of_jobs.insert(question.analysis.clone(), withdrawal);
            }
        }
        if open.iter().any(|question| {
            question.state == RunState::Asked || question.release_code.is_some() || question.blocked.is_some()
        }) {
            (found.reports, found.runners) =
                tokio::join!(runner_events(service, contract, "jobs-waiting"), announcements(service, contract));
        }
        Ok(found)
    }

    /// Returns the obstacle that must be removed first.
    pub(super) fn find(&self, question: &RunStatus, job: &Job) -> Option<Blocker> {
        if !question.is_open() {
            return None;
        }
        let refusal = question.blocked.as_ref().map(Blocker::from_reason);
        let (lost_runner, refusal) = match refusal {
            Some(lost) if lost.code == codes::LEASE_EXPIRED => (Some(lost), None),
            refusal => (None, refusal),
        };
        // An idle runner with other libraries is no obstacle while a suitable runner may only be busy.
        let is_queued = |report: &Blocker| {
            report.code == ENVIRONMENT_MISMATCH && self.is_busy && self.missing_runner(job).is_none()
        };
        let refusal =
            self.of_contract.clone().or_else(|| self.of_jobs.get(&question.analysis)?.clone()).or(refusal).or_else(
                || {
                    let is_idle =
                        question.state == RunState::Asked || question.release_code.is_some() || lost_runner.is_some();
                    let message = self.start_report(question, RUNNERS_UNAVAILABLE).filter(|_| is_idle)?;
                    Some(Blocker::new(RUNNERS_UNAVAILABLE, message))
                },
            );
        if question.release_code.as_deref() == Some(WORKER_LOST) {
            // Nobody needs to act. If too few runners are left, the next attempt reports that.
            return refusal;
        }
        refusal
            .or_else(|| self.reported_by_runner(question).filter(|report| !is_queued(report)))
            .or(lost_runner)
            .or_else(|| self.missing_runner(job).filter(|_| question.state == RunState::Asked))
    }

    /// Says what the runners of a Spark job are doing, unless its script is running.
    pub(super) fn progress(&self, question: &RunStatus) -> Option<String> {
        let is_waiting = question.state == RunState::Asked;
        group::progress(question).or_else(|| self.start_report(question, RUNNERS_STARTING).filter(|_| is_waiting))
    }

    /// Returns the newest report on starting a run's runners, if that report has this code.
    fn start_report(&self, question: &RunStatus, code: &str) -> Option<String> {
        let mut reports = self.reports.iter().filter(|report| report.run == question.id);
        let report = reports.rfind(|report| [RUNNERS_STARTING, RUNNERS_UNAVAILABLE].contains(&report.code.as_str()))?;
        (report.code == code).then(|| format!("The clean room reports: {:.MAX_REPORT_CHARS$}", report.message))
    }

    fn reported_by_runner(&self, question: &RunStatus) -> Option<Blocker> {
        let mut reports = self.reports.iter().rev().filter(|report| report.run == question.id);
        let is_full = question.group.is_some_and(|group| group.joined == group.size);
        let report = match &question.release_code {
            Some(code) if code == WORKERS_MISSING && is_full => return None,
            Some(code) => {
                let Some(report) = reports.find(|report| report.code == *code) else {
                    let why = group::explain_release(code).map_or_else(|| explain_start_failure(code), str::to_owned);
                    return Some(Blocker::new(code, why));
                };
                report
            }
            // A runner without leases only records the event, which is out of date once the run has started.
            None => reports.next().filter(|report| {
                question.state == RunState::Asked && ![WORKER_LOST, RUNNERS_STARTING].contains(&report.code.as_str())
            })?,
        };
        Some(Blocker::new(&report.code, format!("The runner reports: {:.MAX_REPORT_CHARS$}", report.message)))
    }

    /// Runners do not announce their exit, so this can only tell that no suitable runner has ever started.
    fn missing_runner(&self, job: &Job) -> Option<Blocker> {
        let knows_language = |runner: &&Announcement| runner.serves(job.language());
        let capable: Vec<&Announcement> = self.runners.iter().filter(knows_language).collect();
        let has_libraries = |runner: &&Announcement| job.environment.iter().all(|wanted| runner.has(wanted));
        if self.runners.is_empty() || capable.iter().any(has_libraries) {
            return None;
        }
        let is_spark_only = |runner: &Announcement| runner.languages == [SPARK_LANGUAGE];
        let message = match job.environment.as_ref().filter(|_| !capable.is_empty()) {
            Some(environment) => format!(
                "No runner has the job's environment, {}. The clean room's operator must start a runner with it.",
                environment_label(environment)
            ),
            None if job.kind.is_spark() => format!(
                "No runner supports Spark. The clean room's operator must start {} runners that each have a \
                 group address.",
                job.group_size().unwrap_or_default()
            ),
            None if self.runners.iter().all(is_spark_only) => {
                "The contract's runners take only Spark jobs. The clean room's operator must start an ordinary runner."
                    .to_owned()
            }
            None => "No runner supports this kind of job. The clean room's operator must upgrade a runner.".to_owned(),
        };
        Some(Blocker::new(RUNNER_MISSING, message))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn environment(digest: &str) -> Value {
        json!({"digest": digest, "packages": {}})
    }

    fn code(obstacles: &Obstacles, state: &str, refusal: Option<&str>, release: Option<&str>) -> String {
        let question = json!({
            "id": "r", "state": state, "by": "", "analysis": "", "digest": "", "parameters": {}, "time": "",
            "blocked": refusal.map(|code| json!({"code": code, "message": ""})), "releaseCode": release,
        });
        let job = json!({
            "kind": "sql", "inputs": {}, "limits": protocol::jobs::JobLimits::default(), "runs": 1,
            "results": {"reviewers": [], "needs": 1, "recipients": []}, "store": {"kind": "host"},
            "environment": environment("ml"),
        });
        let found = obstacles.find(&from_value(question).unwrap(), &from_value(job).unwrap());
        found.map(|blocker| blocker.code).unwrap_or_default()
    }

    #[test]
    fn refusal_precedes_runner_report_and_lost_lease() {
        let obstacles = Obstacles {
            reports: from_value(json!([{"run": "r", "code": "SpaceMissing", "message": ""}])).unwrap(),
            ..Obstacles::default()
        };
        for (state, refusal, release, expected) in [
            ("Asked", None, None, "SpaceMissing"),
            ("Begun", None, None, ""),
            ("Begun", Some("LeaseExpired"), None, "LeaseExpired"),
            ("Begun", Some("LeaseExpired"), Some("LimitReached"), "LimitReached"),
            ("Begun", Some("TableKeyDeleted"), Some("LimitReached"), "TableKeyDeleted"),
            ("Begun", Some("LeaseExpired"), Some(WORKER_LOST), ""),
            ("Begun", Some("TableKeyDeleted"), Some(WORKER_LOST), "TableKeyDeleted"),
            ("Begun", Some("LeaseExpired"), Some("WorkersMissing"), "WorkersMissing"),
            ("Cancelled", None, Some("LimitReached"), ""),
        ] {
            assert_eq!(code(&obstacles, state, refusal, release), expected);
        }
    }

    #[test]
    fn only_the_newest_report_on_starting_runners_counts() {
        let mut obstacles = Obstacles::default();
        for (report, waiting, released) in
            [(RUNNERS_UNAVAILABLE, RUNNERS_UNAVAILABLE, RUNNERS_UNAVAILABLE), (RUNNERS_STARTING, "", WORKERS_MISSING)]
        {
            obstacles.reports.push(from_value(json!({"run": "r", "code": report, "message": ""})).unwrap());
            assert_eq!(code(&obstacles, "Asked", None, None), waiting);
            assert_eq!(code(&obstacles, "Asked", None, Some(WORKERS_MISSING)), released);
            assert_eq!(code(&obstacles, "Begun", None, None), "");
        }
    }

    #[test]
    fn waiting_run_needs_one_runner_with_its_language_and_environment() {
        let mut obstacles = Obstacles::default();
        assert_eq!(code(&obstacles, "Asked", None, None), "");
        for (runner, expected) in [
            (json!({"languages": ["job_1"]}), RUNNER_MISSING),
            (json!({"languages": ["job_2"], "environment": environment("standard")}), RUNNER_MISSING),
            (json!({"languages": ["job_2"], "environment": environment("ml")}), ""),
            (json!({"languages": ["job_1"]}), ""),
        ] {
            obstacles.runners.push(from_value(runner).unwrap());
            assert_eq!(code(&obstacles, "Asked", None, None), expected);
        }
        let larger = json!({"languages": ["job_2"], "environment": environment("all"), "otherEnvironments": ["ml"]});
        obstacles.runners = vec![from_value(larger).unwrap()];
        assert_eq!(code(&obstacles, "Asked", None, None), "");
        for (is_busy, expected) in [(false, ENVIRONMENT_MISMATCH), (true, "")] {
            obstacles.is_busy = is_busy;
            assert_eq!(code(&obstacles, "Asked", None, Some(ENVIRONMENT_MISMATCH)), expected);
        }
    }

    #[test]
    fn only_member_ids_are_replaced_by_names() {
        let (ada, birch) = ("a".repeat(64), "b".repeat(64));
        let blocker = Blocker::new("", format!("m[{birch},{ada}] item[0] m["));
        let names = Names::chosen([(ada, "ada".into()), (birch, "birch".into())].into());
        assert_eq!(blocker.describe(&names), "ada and birch item[0] m[");
    }
}
