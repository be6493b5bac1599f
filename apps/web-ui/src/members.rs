//! Pages for members, users and their invitations.

pub(crate) mod drill;
pub(crate) mod spare_key;
mod users;

use std::collections::{BTreeSet, HashMap};

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Change, ChangeKind, Connection, Invitation, Member, RecoveryRole, TxId};
use crypto::Certificate;
use serde::Deserialize;
use tasks::voting::description::duties;

use crate::{
    FormPermission,
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::{Refusal, Result},
    page::{self, PageLayout, Section, page},
    proposals::create::{self, ProposalFields},
    read_marks::shown,
    routes::Routes,
};
use users::{UserList, UserQuery, empty_if_refused};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/members", list)
        .page("/ui/members/{id}", show_member)
        .page("/ui/members/{id}/invitation", download)
        .form("/ui/spare-key", FormPermission::MemberKey, spare_key::generate)
        .form("/ui/spare-key/name", FormPermission::MemberKey, spare_key::register)
}

/// Maximum number of members listed. Others can be found by searching for a name or ID.
const MAX_ROWS: usize = 100;

/// A member's summary, shown in the list and at the top of the member's page.
struct MemberRow<'a> {
    id: &'a str,
    name: &'a str,
    is_me: bool,
    has_joined: bool,
    duties: String,
    share: &'static str,
    /// When the member's record last changed.
    changed: Option<i64>,
    /// Whether the record has changed since the viewer last saw the list.
    is_new: bool,
}

impl<'a> MemberRow<'a> {
    fn new(member: &'a Member, visit: &'a PageContext, changed: Option<i64>) -> Self {
        Self {
            id: &member.id,
            name: visit.names.of(&member.id),
            is_me: visit.is_me(&member.id),
            has_joined: member.is_active(),
            duties: duties(member),
            share: share(member),
            changed,
            is_new: false,
        }
    }
}

#[derive(Template)]
#[template(path = "members.html")]
struct MembersPage<'a> {
    frame: PageLayout,
    has_shipped_rules: bool,
    /// Number of voting members.
    deciding: usize,
    /// Number of invited members that have not joined yet.
    invited: usize,
    rows: Vec<MemberRow<'a>>,
    /// Number of members omitted from the list.
    more_members: usize,
    users: UserList,
    may_propose: bool,
    /// Blank values for the page's proposal forms.
    fields: ProposalFields,
    /// The trusted token issuers.
    issuers: Vec<String>,
}

async fn list(visit: PageContext, Query(search): Query<UserQuery>) -> Result {
    let service = visit.service();
    let (changes, users, issuers) =
        tokio::join!(service.changes(ChangeKind::Members), UserList::load(service, search), service.token_issuers());
    let new = changed_since_last_view(&changes, &visit);
    let changed = last_change_times(changes)?;
    let rows = visit.members.iter().map(|member| MemberRow {
        is_new: new.contains(&member.id),
        ..MemberRow::new(member, &visit, changed.get(&member.id).copied())
    });
    let mut rows: Vec<MemberRow<'_>> = rows.collect();
    rows.sort_by_key(|row| (!row.is_me, row.name.to_lowercase()));
    let users = users?;
    if rows.len() > MAX_ROWS {
        let wanted = users.find.trim().to_lowercase();
        rows.retain(|row| row.name.to_lowercase().contains(&wanted) || row.id.starts_with(&wanted));
    }
    let more_members = rows.len().saturating_sub(MAX_ROWS);
    rows.truncate(MAX_ROWS);
    Ok(page(&MembersPage {
        frame: visit.frame(Section::Members),
        has_shipped_rules: visit.has_shipped_rules,
        deciding: crate::assessment::count_voting_members(&visit.members),
        invited: visit.members.iter().filter(|member| !member.is_active()).count(),
        rows,
        more_members,
        users,
        may_propose: visit.has_joined(),
        fields: ProposalFields::default(),
        issuers: issuers?.issuers.into_keys().collect(),
    }))
}

/// Returns the IDs of members whose records have changed since the viewer last saw the list, and records the list as
/// seen.
fn changed_since_last_view(changes: &client::Result<Vec<Change>>, visit: &PageContext) -> BTreeSet<String> {
    let changes = changes.as_deref().unwrap_or_default();
    let transaction = |change: &Change| change.transaction_id.parse::<TxId>().ok();
    let Some(latest) = changes.iter().max_by_key(|change| transaction(change)) else {
        return BTreeSet::new();
    };
    let latest = &latest.transaction_id;
    let seen = shown::track_recent_change(visit, "members", latest);
    let Some(seen) = seen.and_then(|seen| seen.parse::<TxId>().ok()) else {
        return BTreeSet::new();
    };
    let new = changes.iter().filter(|change| transaction(change) > Some(seen));
    new.map(|change| change.id.clone()).collect()
}

#[derive(Template)]
#[template(path = "member.html")]
struct MemberPage<'a> {
    frame: PageLayout,
    row: MemberRow<'a>,
    certificate: Option<Certificate>,
    /// Whether the member's certificate has expired or expires soon.
    is_ending: bool,
    /// The member's data, with recent changes highlighted.
    data: Safe<String>,
    may_propose: bool,
    /// Values for the form that edits the member's data.
    fields: ProposalFields,
    /// The service certificate's fingerprint.
    fingerprint: String,
    /// The code by which a newcomer recognises the member's keys.
    code: Option<String>,
    /// The service URL to put in the invitation.
    address: &'a str,
    /// Whether the viewer has a spare key, or `None` on another member's page.
    has_spare_key: Option<bool>,
}

async fn show_member(visit: PageContext, Path(id): Path<String>) -> Result {
    let member = visit.member(&id)?;
    let changed = last_change_times(visit.service().changes(ChangeKind::Members).await)?;
    let certificate = Certificate::from_pem(&member.certificate).ok();
    Ok(page(&MemberPage {
        code: tasks::members::admission::registered_code(member).map(|code| code.to_string()),
        fingerprint: visit.service().connection().service().id(),
        frame: visit.frame(Section::Members),
        row: MemberRow::new(member, &visit, changed.get(&member.id).copied()),
        is_ending: certificate.as_ref().is_some_and(|cert| client::now() >= cert.expiry_warning_from()),
        certificate,
        data: render_member_data(member, &visit),
        may_propose: visit.has_joined(),
        fields: create::data_fields(member),
        address: visit.service().connection().url(),
        has_spare_key: spare_key::is_registered(&visit, member).await?,
    }))
}

/// Renders a member's data, highlighting changes since the viewer last looked.
fn render_member_data(member: &Member, visit: &PageContext) -> Safe<String> {
    let data = &member.member_data;
    let thing = format!("member/{}", member.id);
    match shown::track_recent_change(visit, &thing, data) {
        Some(before) => document_view::difference(Some(&before), Some(data), TimeLimit::start()).changed,
        None => data_as_facts(data).unwrap_or_else(|| document_view::document(data)),
    }
}

/// Renders an object without nested values as a list of its fields.
fn data_as_facts(data: &serde_json::Value) -> Option<Safe<String>> {
    let fact = |(name, value): (&String, &serde_json::Value)| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let [name, text] = [name, &text].map(|text| crate::text::name(text));
        (!value.is_object() && !value.is_array()).then(|| format!("<div><dt>{name}</dt><dd>{text}</dd></div>"))
    };
    let facts: String = data.as_object()?.iter().map(fact).collect::<Option<_>>()?;
    Some(Safe(format!("<dl class=\"facts\">{facts}</dl>")))
}

/// Maps each ID to the time of its last change. The map is empty if the caller is not allowed to list the changes.
pub(crate) fn last_change_times(changes: client::Result<Vec<Change>>) -> client::Result<HashMap<String, i64>> {
    let newest_first = empty_if_refused(changes)?;
    let mut times = HashMap::new();
    for change in newest_first {
        if let Some(time) = change.time {
            times.entry(change.id).or_insert(time);
        }
    }
    Ok(times)
}

fn share(member: &Member) -> &'static str {
    match member.recovery_role {
        RecoveryRole::Participant if member.is_active() => "One share",
        RecoveryRole::Participant => "One share, after joining",
        RecoveryRole::Owner => "Full recovery key",
        RecoveryRole::NonParticipant => "None",
    }
}

#[derive(Debug, Default, Deserialize)]
struct InvitationQuery {
    /// The service URL that the invited party should use. Defaults to the URL that this web UI uses.
    #[serde(default)]
    url: String,
}

/// Serves a member's invitation as a file download.
async fn download(visit: PageContext, Path(id): Path<String>, Query(wanted): Query<InvitationQuery>) -> Result {
    let member = visit.member(&id)?;
    let service = visit.service();
    let mut invitation = Invitation::of(service, &member.id).await?;
    if !wanted.url.trim().is_empty() {
        // Validate the URL without connecting to it, because the invited party cannot correct a bad URL.
        let connection = Connection::new(wanted.url.trim(), service.connection().service().clone(), None)
            .map_err(|why| Refusal::invalid("This is not a valid service URL.", why.to_string()))?;
        connection.url().clone_into(&mut invitation.url);
    }
    let text = serde_json::to_string_pretty(&invitation).unwrap_or_default() + "\n";
    let file = format!("attachment; filename=\"for-{}.json\"", crate::text::file_name(visit.names.of(&member.id)));
    Ok(page::download("application/json", file, text))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn member(status: &str, role: &str, data: Value) -> Member {
        let member = json!({
            "memberId": "a", "certificate": "", "memberData": data, "recoveryRole": role, "status": status,
        });
        serde_json::from_value(member).unwrap()
    }

    #[test]
    fn member_roles_and_recovery_shares_are_described() {
        let plain = member("Active", "Participant", json!({}));
        assert_eq!((duties(&plain).as_str(), share(&plain)), ("Voting member", "One share"));
        let both = json!({"isOperator": true, "cgsRoles": {"contractOperator": "true"}});
        let operator = member("Accepted", "NonParticipant", both);
        assert_eq!((duties(&operator).as_str(), share(&operator)), ("Node operator, Contract operator", "None"));
    }
}
