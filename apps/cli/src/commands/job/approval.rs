//! Shows a job to the owners of its inputs, and signs their decisions.
//!
//! An owner signs only a version that its profile has been shown, because any party can propose another version under
//! the same name at any time.

use client::{UserBallot, UserDocument};
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result, bail},
    files,
    members::MemberDirectory,
    output::{confirmation, one_line, visible},
};
use workflows::decisions::DocumentBallot;
use workflows::jobs::{
    ApprovalFacts, Baseline, Catalogue, FileChangeKind, JobVersion, NewJob, VersionState, changed_facts, changed_files,
    visible_script,
};

use super::{options::JobName, text};
use crate::support::records;
use crate::{
    context::{Context, Session},
    support::review::ReviewArgs,
};

/// Approve or reject a job that reads your data
///
/// Shows the job as `cgs job show` does, and signs exactly that version with your key. The job can run
/// once the owner of every input has approved it. A job reads raw rows, so read all of the script.
///
/// If you have not read this version with `cgs job show`, the command asks for confirmation. Without a
/// terminal, it signs nothing unless you pass --unread.
///
///   cgs job approve study train
///   cgs job approve study train --version 2 --reject --reason "line 12 prints rows"
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ApproveArgs {
    #[command(flatten)]
    job: JobName,
    /// Reject this version instead of approving it
    #[arg(long)]
    reject: bool,
    /// Tell the author why you reject the job; the text is public in the ledger
    #[arg(long, value_name = "TEXT", requires = "reject")]
    reason: Option<String>,
    #[command(flatten)]
    unread: ReviewArgs,
}

/// A version of a job, with everything that an owner must see before it signs.
pub(crate) struct JobReview {
    version: JobVersion,
    facts: ApprovalFacts,
    baseline: Option<Baseline>,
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

pub(super) async fn approve(args: &ApproveArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let review = JobReview::fetch(&args.job, session).await?;
            let JobReview { version, people, .. } = &review;
            // In every other case, `decide` signs no approval: it refuses, or reports the earlier approval.
            let can_sign = |me| version.definition.job.owners().contains(me) && !version.is_signed_by(me);
            if !args.reject && version.state == VersionState::Proposed && session.me().is_some_and(can_sign) {
                if args.job.version.is_none() && args.unread.is_required() {
                    require_read_last(version, session, context)?;
                }
                review.show_before_signing(args.unread.is_required(), session, context)?;
            }
            let (ballot, done) = match args.reject {
                true => (UserBallot::Rejected, "rejected"),
                false => (UserBallot::Accepted, "approved"),
            };
            let after = &decide(version, ballot, args.reason.as_deref(), session).await?;
            context.show(&after.to_json(), || {
                let next = text::next_step(after, session.me(), people, context);
                format!("you {done} {}\n{next}", text::label(version))
            })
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
        return Err(CliError::Conflict(format!(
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

/// Records that the profile's user has been shown this version, or has written it.
pub(super) fn record_read(version: &JobVersion, session: &Session, context: &Context) -> Result {
    let profiles = context.profiles()?;
    profiles.remember(&session.profile, &last_read_file(version), &version.number)?;
    Ok(profiles.remember(&session.profile, &record_file(version), &version.digest)?)
}

/// Fails if the user has read this version and then another one, which is probably the one that they mean.
fn require_read_last(version: &JobVersion, session: &Session, context: &Context) -> Result {
    let profiles = context.profiles()?;
    let read: Option<String> = profiles.recall(&session.profile, &record_file(version))?;
    let last: Option<u32> = profiles.recall(&session.profile, &last_read_file(version))?;
    match last {
        Some(last) if last != version.number && read.is_some() => Err(CliError::Conflict(format!(
            "nothing was signed: this command would approve {}, but you last read version {last}. Choose one with \
             --version",
            text::label(version)
        ))),
        _ => Ok(()),
    }
}

/// Fails unless the user has read this version before, or confirms it on the terminal.
fn require_read(version: &JobVersion, session: &Session, context: &Context) -> Result {
    let read: Option<String> = context.profiles()?.recall(&session.profile, &record_file(version))?;
    if read.as_ref() == Some(&version.digest) {
        return Ok(());
    }
    let job = text::label(version);
    let confirmed =
        if context.output.is_json() { None } else { confirmation::ask(&format!("sign your approval of {job}?"))? };
    let show = context.command(&text::command("show", version));
    match confirmed {
        Some(true) => Ok(()),
        Some(false) => bail!("nothing was signed"),
        None if read.is_some() => Err(CliError::Conflict(format!(
            "nothing was signed: {job} has changed since you read it. Read it again before you continue: {show}"
        ))),
        None => bail!(
            "nothing was signed: you have not read {job} yet. Read it before you continue: {show}\n(scripts that \
             verify the job themselves can approve it with --unread)"
        ),
    }
}

fn record_file(version: &JobVersion) -> String {
    records::record_file("read-job", &version.document.id)
}

fn last_read_file(version: &JobVersion) -> String {
    records::record_file("last-read-job", &format!("{}.{}", version.contract, version.name))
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
        Ok(Self {
            facts: ApprovalFacts::read(session, &version, people.names()).await?,
            baseline: catalogue.baseline(&version, session.me()).await?,
            version,
            people,
        })
    }

    pub(crate) fn version(&self) -> &JobVersion {
        &self.version
    }

    /// Prints the code, the changes and the facts, and records that the user has read the job.
    pub(crate) fn show_for_decision(&self, session: &Session, context: &Context) -> Result {
        context.show(&(), || {
            let code = text::brief_code(&text::label(&self.version), &self.version.definition);
            let changes = self.baseline.as_ref().map(|baseline| self.changes(baseline));
            let title = self.version.definition.title.as_ref().map(|title| format!("title: {}\n", one_line(title)));
            code + &changes.unwrap_or_default()
                + &title.unwrap_or_default()
                + &text::decision_facts(&self.facts, &self.version.definition, context)
        })?;
        record_read(&self.version, session, context)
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

    /// Prints the job and the next step, and records that the user has read the job.
    pub(crate) fn show(&self, session: &Session, context: &Context) -> Result {
        context.show(&self.to_json(), || {
            let next = text::next_step(&self.version, session.me(), &self.people, context);
            format!("{}\n{next}", self.to_text())
        })?;
        record_read(&self.version, session, context)
    }

    /// Prints the job unless the output is JSON. If `must_have_read`, fails unless the user has read the job before or
    /// confirms it now.
    pub(crate) fn show_before_signing(&self, must_have_read: bool, session: &Session, context: &Context) -> Result {
        if !context.output.is_json() {
            context.output.line(visible(&self.to_text()))?;
        }
        if must_have_read {
            require_read(&self.version, session, context)?;
        }
        Ok(())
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
