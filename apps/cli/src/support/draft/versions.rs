//! Lists and shows previous versions of drafts.

use client::{
    ApproverKind, ChangeKind, ClientError, ContractState, DraftVersion, EarlierDraft, MemberDocument, Principal,
};
use serde::Serialize;
use serde_json::{Value, json};
use tasks::{
    CurrentText, TextKind,
    agreement::terms::is_sealed,
    error::{Result, TaskError},
    files::{self, Form},
    format_minute, format_timestamp, if_found,
    members::directory::MemberDirectory,
};

use super::{OutputFile, TextTarget, describe, text, version_lookup::fetch_version};
use crate::{
    context::{Context, Session},
    output::{Table, short},
    support::review,
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct VersionRow {
    version: String,
    state: ContractState,
    #[serde(skip)]
    time: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<Principal>,
}

impl VersionRow {
    fn new(version: String, state: ContractState, time: Option<i64>, by: Option<Principal>) -> Self {
        Self { version, state, time, changed_at: time.map(format_timestamp), by }
    }
}

impl TextTarget<'_> {
    /// Shows a document's current version or a previous `version`. For the current version, `end` adds further output.
    ///
    /// For an accepted user document, `end` also receives the IDs of the members that signed their approvals.
    pub(crate) async fn show_document(
        &self,
        version: Option<&str>,
        output: &OutputFile,
        end: impl Fn(&CurrentText, &MemberDirectory, &[String], &mut Table) -> String,
    ) -> Result {
        let Self { session, context, .. } = self;
        let found = self.fetch_current().await;
        if let Some(version) = version.filter(|version| found.as_ref().map_or(true, |now| now.version != *version)) {
            let now = if_found(found)?;
            let draft = now.as_ref().map_or(self.kind.draft(None, self.id), CurrentText::draft);
            let earlier = fetch_version(draft, version, session).await?;
            return show(self.kind, &earlier, output, session, context).await;
        }
        let now = found?;
        self.save(output, &now.data, false).await?;
        let mut value = match &now.user_document {
            Some(document) => json!(document),
            // Round-trip through `MemberDocument` to drop fields added by newer service versions.
            None => json!(serde_json::from_value::<MemberDocument>(now.whole.clone()).ok()),
        };
        let mut signers = Vec::new();
        if let Some(accepted) = now.user_document.as_ref().filter(|document| document.final_votes.is_some()) {
            signers = session.user_proposal_signers(&accepted.proposal_id).await?;
            files::extend(&mut value, "", json!({ "signedBy": signers }));
        }
        // Continue without member names on failure, because users who authenticate with a token may not be allowed to
        // list the members.
        let people = session.people_if_readable().await;
        context.show(&value, || {
            let mut table = describe(&now, &people);
            let end = end(&now, &people, &signers, &mut table);
            format!("{table}\n{}{end}", super::display(output.path(), &now.data))
        })?;
        text(&now).record_version(&now.version, session, context)
    }

    /// Prints the versions of the contract or document, newest first.
    pub(crate) async fn list_versions(&self) -> Result {
        let Self { kind, id, session, context, .. } = self;
        let found = self.fetch_current().await;
        let name = found.as_ref().map_or(kind.draft(None, id), CurrentText::draft);
        let drafts = session.draft_versions(name)?.all().await?;
        let now = if drafts.is_empty() { Some(found?) } else { if_found(found)? };
        let accepted = match &now {
            Some(now) => accepted(now, session).await,
            None => None,
        };
        let draft = |DraftVersion { version, time, by, .. }| VersionRow::new(version, ContractState::Draft, time, by);
        let rows: Vec<VersionRow> = accepted.into_iter().chain(drafts.into_iter().rev().map(draft)).collect();
        let people = session.people_if_readable().await;
        context.show(&rows, || {
            if rows.is_empty() {
                return format!("{id} has no versions");
            }
            let mut table = Table::new(["VERSION", "STATE", "CHANGED", "BY"]);
            for row in &rows {
                let by =
                    if row.state == ContractState::Accepted { "vote".into() } else { author(row.by.as_ref(), &people) };
                table.row([row.version.clone(), row.state.to_string(), date(row.time), by]);
            }
            let show = context.command(&format!("{} show {id} --version VERSION", kind.name()));
            let removed = if now.is_none() { format!("\n{id} has no current draft") } else { String::new() };
            format!("{table}{removed}\nto view a version, run: {show}")
        })
    }
}

/// Returns the row for the accepted version, or `None` if the text has not been accepted.
async fn accepted(now: &CurrentText, session: &Session) -> Option<VersionRow> {
    if now.state != ContractState::Accepted {
        return None;
    }
    let kind = match now.kind {
        TextKind::Contract => ChangeKind::AcceptedContracts,
        TextKind::Document => ChangeKind::AcceptedDocuments,
        TextKind::UserDocument => ChangeKind::AcceptedUserDocuments,
    };
    // Ignore errors, so that the accepted version is listed even if the time of its acceptance cannot be fetched.
    let changes = session.changes(kind).await.unwrap_or_default();
    let change = changes.into_iter().find(|change| change.id == now.id);
    let time = change.and_then(|change| change.time);
    Some(VersionRow::new(now.version.clone(), now.state, time, None))
}

fn date(time: Option<i64>) -> String {
    time.map_or_else(|| "-".into(), format_minute)
}

/// Prints a previous version, or writes its text to a file. This does not mark the text as reviewed, because members
/// sign only the current text.
pub(crate) async fn show(
    kind: TextKind,
    earlier: &EarlierDraft,
    output: &OutputFile,
    session: &Session,
    context: &Context,
) -> Result {
    let target = TextTarget::new(kind, &earlier.id, session, context);
    let mut text = earlier.data.clone();
    let purpose = kind.take_purpose(&mut text);
    target.save(output, &text, is_sealed(earlier.terms.as_ref())).await?;
    let people = session.people_if_readable().await;
    let mut value = json!(earlier);
    if let Some(purpose) = purpose {
        files::extend(&mut value, "", json!({ "purpose": purpose }));
    }
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair(kind.name(), &earlier.id);
        table.pair("state", "previous draft");
        table.pair("version", &earlier.version);
        table.pair("changed", date(earlier.time));
        table.pair("by", author(earlier.by.as_ref(), &people));
        if let Some(form) = Form::detect(&text).name() {
            table.pair("format", form);
        }
        if let Some(purpose) = purpose {
            table.pair("purpose", purpose.meaning());
        }
        if let Some(terms) = &earlier.terms {
            crate::support::terms::describe(&mut table, terms, None, &people);
        }
        format!("{table}\n{}", super::display(output.path(), &text))
    })
}

fn author(by: Option<&Principal>, people: &MemberDirectory) -> String {
    match by {
        Some(Principal { id, kind: ApproverKind::Member, .. }) => people.name(id).to_owned(),
        Some(Principal { id, .. }) => format!("user {}", short(id)),
        None => "-".into(),
    }
}

/// Returns the data of a previous version to use as a merge base. Tries the profile's review record first and then the
/// service, and returns `None` if neither has the version.
pub(super) async fn merge_base(target: &TextTarget<'_>, now: &CurrentText, version: &str) -> Option<Value> {
    let TextTarget { id, session, context, .. } = target;
    if let Ok(Some(text)) = review::saved_version(target.kind.name(), id, version, session, context) {
        return Some(text);
    }
    let earlier = fetch_version(now.draft(), version, session).await;
    earlier.ok().map(|draft| draft.data)
}

pub(crate) fn is_version_not_found(why: &TaskError) -> bool {
    matches!(why, TaskError::Client(ClientError::Refused { code, .. }) if code == "VersionNotFound")
}
