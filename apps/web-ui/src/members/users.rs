//! Lists users, who work with contracts but have no vote, and their invitations.

use client::{Change, ChangeKind, Service, User, UserIdentity, UserInvitation};
use crypto::Certificate;
use protocol::api::InvitationState;
use serde::Deserialize;
use strict_input::json::unquoted;

use super::last_change_times;
use crate::{service::if_allowed, text::segment};

const PAGE_SIZE: usize = 50;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct UserQuery {
    /// A substring of a user's name or ID.
    find: String,
    /// Number of users to skip.
    after: usize,
}

/// One page of users, and the open invitations.
#[derive(Debug)]
pub(super) struct UserList {
    pub(super) find: String,
    /// Total number of users.
    pub(super) all: usize,
    /// Number of users that match the search.
    pub(super) found: usize,
    pub(super) shown: Vec<UserRow>,
    /// Query string for the next page.
    pub(super) next: Option<String>,
    pub(super) invitations: Vec<InvitationRow>,
    /// Number of invitations omitted from the list.
    pub(super) more_invitations: usize,
}

#[derive(Debug)]
pub(super) struct UserRow {
    pub(super) id: String,
    pub(super) name: String,
    /// How the user signs in.
    pub(super) sign_in: String,
    /// When the user's record last changed.
    pub(super) changed: Option<i64>,
    /// Name of the proposal form that removes the user.
    pub(super) removal: &'static str,
}

#[derive(Debug)]
pub(super) struct InvitationRow {
    pub(super) id: String,
    /// The claims that the invited user's token must contain.
    pub(super) claims: String,
    /// Whether a user has accepted the invitation and can now be admitted by the members.
    pub(super) is_accepted: bool,
}

impl UserList {
    /// Fetches users and invitations. The lists are empty if the caller is not allowed to see them.
    pub(super) async fn load(service: &Service, search: UserQuery) -> client::Result<Self> {
        let (users, identities, invitations, user_changes, identity_changes) = tokio::join!(
            service.users(),
            service.user_identities(),
            service.user_invitations(),
            service.changes(ChangeKind::Users),
            service.changes(ChangeKind::Identities),
        );
        let mut people = rows_with_change_times(empty_if_refused(users)?, user_changes)?;
        people.extend(rows_with_change_times(empty_if_refused(identities)?, identity_changes)?);
        people.sort_by_key(|person| std::cmp::Reverse(person.changed));
        let open = empty_if_refused(invitations)?
            .into_iter()
            .filter(|invitation| invitation.status != InvitationState::Finalized)
            .map(InvitationRow::from);
        Ok(Self::page(people, open.collect(), search))
    }

    fn page(people: Vec<UserRow>, mut invitations: Vec<InvitationRow>, search: UserQuery) -> Self {
        let UserQuery { find, after } = search;
        let wanted = find.trim().to_lowercase();
        let has = |text: &str| text.to_lowercase().contains(&wanted);
        let all = people.len();
        let found: Vec<UserRow> =
            people.into_iter().filter(|row| has(&row.name) || has(&row.id) || has(&row.sign_in)).collect();
        let count = found.len();
        let end = after.saturating_add(PAGE_SIZE);
        let next = (end < count).then(|| format!("?find={}&after={end}#users", segment(&find)));
        invitations.retain(|invitation| has(&invitation.claims) || has(&invitation.id));
        invitations.sort_by_key(|invitation| !invitation.is_accepted);
        let more_invitations = invitations.len().saturating_sub(PAGE_SIZE);
        invitations.truncate(PAGE_SIZE);
        let shown = found.into_iter().skip(after).take(PAGE_SIZE).collect();
        Self { find, all, found: count, shown, next, invitations, more_invitations }
    }
}

/// Converts users to rows, adding the time of each user's last change.
fn rows_with_change_times<T: Into<UserRow>>(
    users: Vec<T>,
    changes: client::Result<Vec<Change>>,
) -> client::Result<Vec<UserRow>> {
    let times = last_change_times(changes)?;
    let mut people: Vec<UserRow> = users.into_iter().map(Into::into).collect();
    for person in &mut people {
        person.changed = times.get(&person.id).copied();
    }
    Ok(people)
}

/// Returns the list, or an empty list if the caller is not allowed to see it or the service is not open yet.
pub(super) fn empty_if_refused<T>(list: client::Result<Vec<T>>) -> client::Result<Vec<T>> {
    Ok(if_allowed(list)?.unwrap_or_default())
}

impl From<User> for UserRow {
    fn from(user: User) -> Self {
        let certificate = Certificate::from_pem(&user.certificate).ok();
        let subject = certificate.as_ref().map_or("", Certificate::subject);
        let name = protocol::given_name(user.data())
            .unwrap_or_else(|| subject.strip_prefix("CN=").unwrap_or(subject))
            .to_owned();
        Self { name, sign_in: "Certificate".into(), changed: None, removal: "user-removal", id: user.id }
    }
}

impl From<UserIdentity> for UserRow {
    fn from(user: UserIdentity) -> Self {
        let UserIdentity { id, data, .. } = user;
        let sign_in = match data.tenant_id.strip_prefix("https://") {
            Some(issuer) => format!("Token from {issuer}"),
            None => format!("Token from tenant {}", data.tenant_id),
        };
        Self {
            name: data.identifier.unwrap_or_else(|| id.clone()),
            sign_in,
            changed: None,
            removal: "identity-removal",
            id,
        }
    }
}

impl From<UserInvitation> for InvitationRow {
    fn from(invitation: UserInvitation) -> Self {
        let values = invitation.claims.values().flatten().map(unquoted).collect::<Vec<_>>();
        Self {
            claims: values.join(", "),
            is_accepted: invitation.status == InvitationState::Accepted,
            id: invitation.id,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn person(number: usize) -> UserRow {
        let user =
            json!({"id": format!("u{number}"), "data": {"tenantId": "t", "identifier": format!("Ana {number}")}});
        serde_json::from_value::<UserIdentity>(user).unwrap().into()
    }

    #[test]
    fn long_user_list_is_paginated() {
        let page = |find: &str, after| {
            let search = UserQuery { find: find.into(), after };
            UserList::page((0..120).map(person).collect(), Vec::new(), search)
        };
        let first = page("ana", 0);
        assert_eq!((first.all, first.found, first.shown.len()), (120, 120, PAGE_SIZE));
        assert_eq!(first.next.as_deref(), Some("?find=ana&after=50#users"));
        let last = page("", 100);
        assert_eq!((last.shown.len(), last.next), (20, None));
        assert_eq!(page("ANA 11", 0).found, 11);
        assert_eq!(page("", usize::MAX).shown.len(), 0);
    }

    #[test]
    fn accepted_invitations_come_first() {
        let invitation = |id: &str, status: &str| {
            let one =
                json!({"invitationId": id, "status": status, "claims": {"preferred_username": ["a@x"], "tid": [5]}});
            InvitationRow::from(serde_json::from_value::<UserInvitation>(one).unwrap())
        };
        let list = vec![invitation("a", "Open"), invitation("b", "Accepted")];
        let users = UserList::page(Vec::new(), list, UserQuery::default());
        let shown: Vec<_> = users.invitations.iter().map(|row| (row.id.as_str(), row.claims.as_str())).collect();
        assert_eq!(shown, [("b", "a@x, 5"), ("a", "a@x, 5")]);
    }
}
