//! Shows a job to the owners of its inputs, and signs their decisions.

use client::{UserBallot, UserDocument};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    files,
    jobs::{
        ApprovalFacts, Baseline, Catalogue, FileChangeKind, JobVersion, NewJob, RunConditions, RunObstacle,
        VersionState, changed_facts, changed_files, visible_script,
    },
    members::directory::MemberDirectory,
    voting::decisions::DocumentBallot,
};

use super::{options::JobName, text};
use crate::{
    context::{Context, Session},
    output::one_line,
};

/// A version of a job, with everything that an owner must see before it signs.
pub(crate) struct JobReview {
    version: JobVersion,
    facts: ApprovalFacts,
    baseline: Option<Baseline>,
    /// Why an approved version cannot run.
    obstacle: Option<RunObstacle>,
    people: MemberDirectory,
}

pub(super) async fn show(job: &JobName, context: &Context) -> Result {
    context
        .online(async |session| {
            let review = JobReview::fetch(job, session).await?;
            review.show(session, context)
        })
        .await
}

/// Signs a decision on exactly this version, and returns the version's new state.
async fn decide(
    version: &JobVersion,
    ballot: UserBallot,
    reason: Option<&str>,
    session: &Session,
) -> Result<JobVersion> {
    DocumentBallot::on_job(version, ballot, reason).sign(session).await?;
    let after = JobVersion::read(session, &version.contract, &version.document.id).await?;
    Ok(after.unwrap_or_else(|| version.clone()))
}

/// Signs the caller's decision on a job that it has just proposed as `version`, if that waits for the caller. Returns the
/// version's new state.
pub(super) async fn decide_own(
    job: &NewJob,
    version: &JobVersion,
    ballot: UserBallot,
    session: &Session,
) -> Result<JobVersion> {
    if version.definition != job.definition {
        return Err(TaskError::Conflict(format!(
            "nothing was signed, because another party has changed {}",
            text::label(version)
        )));
    }
    match session.me().is_some_and(|me| version.awaits(me)) {
        true => decide(version, ballot, None, session).await,
        false => Ok(version.clone()),
    }
}

/// Proposes a copy of a job, and signs the caller's decision on it. Returns what follows.
pub(crate) async fn propose_and_decide(
    job: &NewJob,
    ballot: UserBallot,
    session: &Session,
    context: &Context,
) -> Result<String> {
    let after = decide_own(job, &job.propose(session).await?.version, ballot, session).await?;
    let people = session.people().await?;
    Ok(format!("Next, {}", text::what_follows(&after, session.me(), &people, context)))
}

impl JobReview {
    async fn fetch(job: &JobName, session: &Session) -> Result<Self> {
        let catalogue = Catalogue::read(session, &job.contract).await?;
        let version = match session.me() {
            Some(me) => catalogue.version_to_decide(&job.name, job.version, me).await?,
            None => catalogue.version(&job.name, job.version).await?,
        };
        Self::new(version, &catalogue, session).await
    }

    /// Returns `None` unless the document is a job.
    pub(crate) async fn of_document(document: &UserDocument, session: &Session) -> Result<Option<Self>> {
        let Some(version) = JobVersion::from_document(session, document.clone()).await? else {
            return Ok(None);
        };
        let catalogue = Catalogue::read(session, &version.contract).await?;
        Self::new(version, &catalogue, session).await.map(Some)
    }

    async fn new(version: JobVersion, catalogue: &Catalogue<'_>, session: &Session) -> Result<Self> {
        // Users who authenticate with a token may not be allowed to list the members.
        let people = session.people_if_readable().await;
        let obstacle = async {
            (version.state == VersionState::Approved).then_some(())?;
            Box::pin(RunConditions::read(session, &version.contract)).await.ok()?.obstacle(&version, people.names())
        };
        let (facts, obstacle) = tokio::join!(ApprovalFacts::read(session, &version, people.names()), obstacle);
        Ok(Self {
            facts: facts?,
            obstacle,
            baseline: catalogue.baseline(&version, session.me()).await?,
            version,
            people,
        })
    }

    pub(crate) fn version(&self) -> &JobVersion {
        &self.version
    }

    /// Prints the code, the changes and the facts.
    pub(crate) fn show_for_decision(&self, context: &Context) -> Result {
        context.show(&(), || {
            let code = text::brief_code(&text::label(&self.version), &self.version.definition);
            let changes = self.baseline.as_ref().map(|baseline| self.changes(baseline));
            let title = self.version.definition.title.as_ref().map(|title| format!("title: {}\n", one_line(title)));
            code + &changes.unwrap_or_default()
                + &title.unwrap_or_default()
                + &text::decision_facts(&self.facts, &self.version.definition, context)
        })
    }

    /// Signs a decision, and returns what follows.
    pub(crate) async fn sign(
        &self,
        ballot: UserBallot,
        reason: Option<&str>,
        session: &Session,
        context: &Context,
    ) -> Result<String> {
        let after = decide(&self.version, ballot, reason, session).await?;
        Ok(format!("Next, {}", text::what_follows(&after, session.me(), &self.people, context)))
    }

    /// Prints the job and the next step.
    pub(crate) fn show(&self, session: &Session, context: &Context) -> Result {
        context.show(&self.to_json(), || {
            let next = match self.obstacle.as_ref().filter(|obstacle| obstacle.blocks_approved_runs()) {
                None | Some(RunObstacle::Paused(_) | RunObstacle::Ended(_)) => {
                    text::next_step(&self.version, session.me(), &self.people, context)
                }
                Some(obstacle) => one_line(&obstacle.describe(self.people.names())).into_owned(),
            };
            format!("{}\n{next}", self.to_text())
        })
    }

    fn to_json(&self) -> Value {
        let definition = &self.version.definition;
        let mut value = self.version.to_json();
        files::extend(&mut value, "", json!({ "script": definition.whole_code(), "files": definition.source_files() }));
        files::extend(&mut value, "", json!(self.facts));
        let baseline = self.baseline.as_ref().map(|baseline| {
            json!({
                "version": baseline.version.number,
                "isSignedByViewer": baseline.is_signed_by_viewer,
                "diff": self.script_diff(&baseline.version),
                "files": changed_files(&baseline.version.definition, definition),
            })
        });
        files::extend(&mut value, "", json!({ "baseline": baseline }));
        value
    }

    /// The files come first, so that long files cannot push the facts and warnings off the screen.
    fn to_text(&self) -> String {
        let mut parts = vec![text::code(&text::label(&self.version), &self.version.definition)];
        parts.extend(self.baseline.as_ref().map(|baseline| self.changes(baseline)));
        let mut table = text::summary(&self.version, &self.people);
        table.append(&text::facts(&self.facts.facts));
        parts.push(table.to_string());
        parts.push(text::warnings(&self.facts));
        parts.join("\n")
    }

    fn changes(&self, baseline: &Baseline) -> String {
        let old = &baseline.version;
        let (removed, added) = changed_facts(&old.definition, &self.version.definition, self.people.names());
        let mut lines = Vec::new();
        for (sign, facts) in [('-', removed), ('+', added)] {
            let facts = facts.iter();
            lines.extend(facts.map(|fact| format!("{sign}{}: {}", fact.label.to_lowercase(), one_line(&fact.text))));
        }
        let is_project = old.definition.job.main.is_some() || self.version.definition.job.main.is_some();
        let changed = changed_files(&old.definition, &self.version.definition);
        match (changed.is_empty(), is_project) {
            (true, false) => lines.push("The script is unchanged.".into()),
            (true, true) => lines.push("No file has changed.".into()),
            (false, false) => lines.extend(self.script_diff(old).lines().map(str::to_owned)),
            (false, true) => {
                for file in changed {
                    let verb = match file.change {
                        FileChangeKind::Added => "Added",
                        FileChangeKind::Removed => "Removed",
                        FileChangeKind::Changed => "Changed",
                    };
                    lines.push(format!("{verb} {}", file.path));
                    lines.extend(file.diff.lines().map(str::to_owned));
                }
            }
        }
        format!("Changes since {}:\n  {}\n", baseline.label(), lines.join("\n  "))
    }

    fn script_diff(&self, old: &JobVersion) -> String {
        let name = |version: &JobVersion| format!("version {}", version.number);
        let script = |version: &JobVersion| visible_script(&version.definition.whole_code());
        text_diff::texts(&name(old), &name(&self.version), &script(old), &script(&self.version))
    }
}
