//! Pending dual approvals. Each stores the form that the requester submitted and a digest of the page content. The form
//! is resubmitted once a second user has reviewed the same content and approved it.

use std::{
    collections::BTreeSet,
    io,
    path::PathBuf,
    time::{Duration, Instant},
};

use crypto::sha256_hex;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use strict_input::text::Access;
use web_ui::FormPermission;

use crate::{
    PortalError, Result,
    config::read_list,
    form_subject::form_subject,
    session::{AccountIdentifiers, UserIdentity},
};

/// Path of the page that lists pending approvals. Append an ID to get the page for a single approval.
pub(crate) const APPROVALS_PATH: &str = "/desk/requests";
/// Maximum number of pending approvals. Further requests are rejected.
const MAX_PENDING: usize = 100;
/// Maximum size of a form that can be held for approval. It fits the largest job, whose files are escaped as JSON.
const MAX_FORM_BYTES: usize = 640 << 10;
const MAX_LIST_BYTES: u64 = 32 << 20;
/// Seconds after which a pending approval expires (two weeks).
const MAX_AGE: i64 = 14 * 24 * 3600;

pub(crate) type Field = (String, String);

/// A form's fields, in submission order.
pub(crate) type Fields = Vec<Field>;

/// A signature that is waiting for a second approver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ApprovalRequest {
    pub(crate) id: String,
    pub(crate) act: FormPermission,
    /// Path to which the form was submitted.
    pub(crate) form: String,
    /// Headline of the page that the requester saw, as escaped HTML without tags.
    #[serde(default)]
    pub(crate) about: String,
    /// The action that the form's button signs, phrased to follow "wants to". Empty in requests saved by older
    /// versions.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    wants: String,
    /// The form's fields, excluding the form token, which changes on restart.
    pub(crate) fields: Fields,
    pub(crate) by: UserIdentity,
    /// Identifies the requester even if their subject identifier changes.
    #[serde(default, skip_serializing_if = "AccountIdentifiers::is_empty")]
    account: AccountIdentifiers,
    /// The portal's OAuth client ID and issuer when the request was made. Under a different client ID or issuer, the
    /// requester's subject identifier may mean something else.
    #[serde(default)]
    registration: String,
    /// Whether the requester had the `signatory` role, which a portal can require of at least one of the two users in a
    /// dual approval. Defaults to true in requests saved by older versions.
    #[serde(default = "default_true", skip_serializing_if = "Clone::clone")]
    is_signatory: bool,
    /// When the request was made, in Unix seconds.
    pub(crate) at: i64,
}

fn default_true() -> bool {
    true
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ApprovalRequester<'a> {
    pub(crate) by: &'a UserIdentity,
    pub(crate) account: &'a AccountIdentifiers,
    pub(crate) is_signatory: bool,
}

/// A summary of a form: its page's headline (escaped HTML without tags) and the action that its button signs (phrased
/// to follow "wants to").
#[derive(Debug, Clone, Default)]
pub(crate) struct FormSummary {
    pub(crate) headline: String,
    pub(crate) wants: String,
}

impl ApprovalRequest {
    /// Returns the action to be signed, phrased to follow "wants to", such as `approve trial`.
    pub(crate) fn action_summary(&self) -> String {
        if !self.wants.is_empty() {
            return self.wants.clone();
        }
        let choice = self.choice().map(|choice| format!(": {choice}"));
        let subject = form_subject(Some(self.act), &self.form).unwrap_or_default();
        format!("sign {subject}{}", choice.unwrap_or_default())
    }

    /// Returns whether the requester was a signatory.
    pub(crate) fn has_signatory(&self) -> bool {
        self.is_signatory
    }

    pub(crate) fn account(&self) -> &AccountIdentifiers {
        &self.account
    }

    /// Returns a form field's value, or `None` if it is missing or empty.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        field(&self.fields, name)
    }

    /// Returns the decision submitted in the form, such as `yes` or `reject`.
    pub(crate) fn choice(&self) -> Option<&str> {
        choice(self.act, &self.form, &self.fields)
    }

    /// Returns the message for the requester of a rejected result.
    pub(crate) fn message(&self) -> Option<&str> {
        self.field("message").filter(|_| self.act == FormPermission::Results && self.choice() == Some("reject"))
    }

    /// Returns the reason that the other parties will see. Returns `None` for forms that ignore a `reason` field.
    pub(crate) fn reason(&self) -> Option<&str> {
        let has_reason = match self.act {
            FormPermission::Votes | FormPermission::Proposals if self.form.starts_with("/ui/user-documents/") => {
                self.choice() == Some("no")
            }
            FormPermission::Votes | FormPermission::Proposals => self.choice() != Some("withdraw"),
            act => act == FormPermission::Results,
        };
        self.field("reason").filter(|_| has_reason)
    }

    /// Returns when the pending approval expires, in Unix seconds.
    pub(crate) fn expires_at(&self) -> i64 {
        self.at + MAX_AGE
    }

    pub(crate) fn is_expired(&self, now: i64) -> bool {
        self.expires_at() < now
    }

    /// Returns the digest that binds an approval to this exact request.
    pub(crate) fn digest(&self) -> String {
        let text = serde_json::to_vec(self).unwrap_or_default();
        sha256_hex(&text)
    }
}

pub(crate) fn is_request_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns a form field's value, or `None` if it is missing or empty.
pub(crate) fn field<'a>(fields: &'a [Field], name: &str) -> Option<&'a str> {
    let found = fields.iter().find(|(field, _)| field == name);
    found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
}

/// Returns the decision that a form signs, taken from the field that its handler reads or from the last path segment.
/// Other fields have no effect, so they must never be displayed as the decision.
pub(crate) fn choice<'a>(act: FormPermission, form: &'a str, fields: &'a [Field]) -> Option<&'a str> {
    let step = form.rsplit('/').next().unwrap_or_default();
    match act {
        FormPermission::Votes => field(fields, "vote"),
        FormPermission::Consent => field(fields, "to"),
        FormPermission::Results => Some(step).filter(|step| ["approve", "reject"].contains(step)),
        FormPermission::Proposals => Some(step).filter(|step| *step == "withdraw"),
        FormPermission::Ask => Some(step).filter(|step| *step == "cancel"),
        _ => None,
    }
}

/// An exclusive claim on a pending approval while one user approves or declines it. Dropping the claim releases it.
#[derive(Debug)]
pub(crate) struct ApprovalClaim<'a> {
    requests: &'a ApprovalRequestStore,
    pub(crate) one: ApprovalRequest,
}

impl Drop for ApprovalClaim<'_> {
    fn drop(&mut self) {
        self.requests.state.lock().busy.remove(&self.one.id);
    }
}

/// The pending approvals, persisted in a file that is rewritten in full on each change.
#[derive(Debug)]
pub(crate) struct ApprovalRequestStore {
    file: PathBuf,
    /// The portal's current OAuth client ID and issuer, which determine what users' subject identifiers mean.
    registration: String,
    state: Mutex<ApprovalStoreState>,
}

#[derive(Debug, Default)]
struct ApprovalStoreState {
    waiting: Vec<ApprovalRequest>,
    /// IDs of the pending approvals that are currently being signed.
    busy: BTreeSet<String>,
    /// When the pending approvals were last checked for changed page content.
    checked: Option<Instant>,
}

impl ApprovalRequestStore {
    /// Loads the pending approvals saved by a previous run. `registration` is the portal's current client registration
    /// with the identity provider.
    pub(crate) fn open(file: PathBuf, registration: String) -> Result<Self> {
        let mut waiting: Vec<ApprovalRequest> = read_list(&file, MAX_LIST_BYTES)?;
        // Older versions did not store the OAuth client ID and issuer with each pending approval. Save the current
        // values now, so that a later change can be detected.
        let unnoted = waiting.iter_mut().filter(|approval| approval.registration.is_empty());
        let count = unnoted.map(|approval| approval.registration.clone_from(&registration)).count();
        let requests = Self { file, registration, state: Mutex::default() };
        if count > 0 {
            let changed = requests.replace_all(&mut requests.state.lock(), waiting);
            changed.map_err(|why| PortalError::file(&requests.file, why))?;
        } else {
            requests.state.lock().waiting = waiting;
        }
        Ok(requests)
    }

    /// Replaces the list, on disk first and then in memory. Fails if the file would be too large to load at the next
    /// start.
    fn replace_all(&self, state: &mut ApprovalStoreState, waiting: Vec<ApprovalRequest>) -> io::Result<()> {
        let text = serde_json::to_vec(&waiting)?;
        if text.len() as u64 > MAX_LIST_BYTES {
            let why = "the pending requests exceed the total size limit, so confirm or decline some of them first";
            return Err(io::Error::other(why));
        }
        strict_input::text::replace(&self.file, &text, Access::Owner)?;
        state.waiting = waiting;
        Ok(())
    }

    /// Stores a form until a second user approves or declines it.
    ///
    /// # Errors
    /// Returns a user-facing message.
    pub(crate) fn add(
        &self,
        act: FormPermission,
        form: &str,
        about: FormSummary,
        fields: Fields,
        asking: &ApprovalRequester<'_>,
    ) -> Result<ApprovalRequest, String> {
        let length: usize = fields.iter().map(|(name, value)| name.len() + value.len()).sum();
        if length > MAX_FORM_BYTES {
            return Err(
                "This form is too large to be held for a second person to confirm. Use the command line to sign it \
                 instead."
                    .into(),
            );
        }
        let mut state = self.state.lock();
        if state.waiting.len() >= MAX_PENDING {
            return Err(format!(
                "{MAX_PENDING} requests are already waiting for a second person. Confirm or decline some of them \
                 first."
            ));
        }
        let id = agent::random_id::<8>().map_err(|why| why.to_string())?;
        let one = ApprovalRequest {
            id,
            act,
            form: form.to_owned(),
            about: about.headline,
            wants: about.wants,
            fields,
            by: asking.by.clone(),
            account: asking.account.clone(),
            is_signatory: asking.is_signatory,
            registration: self.registration.clone(),
            at: client::now(),
        };
        let mut waiting = state.waiting.clone();
        waiting.push(one.clone());
        self.replace_all(&mut state, waiting)
            .map_err(|why| format!("The portal could not save the request: {why}."))?;
        Ok(one)
    }

    /// Returns all pending approvals, oldest first.
    pub(crate) fn all(&self) -> Vec<ApprovalRequest> {
        self.state.lock().waiting.clone()
    }

    /// Applies a function to each pending approval, oldest first.
    pub(crate) fn map_all<T>(&self, of: impl Fn(&ApprovalRequest) -> T) -> Vec<T> {
        self.state.lock().waiting.iter().map(of).collect()
    }

    /// Returns up to `most` of the oldest pending approvals, so that the caller can check whether the content to be
    /// signed has changed. Returns none if the last such check was less than `pause` ago.
    pub(crate) fn due_for_check(&self, pause: Duration, most: usize) -> Vec<ApprovalRequest> {
        let mut state = self.state.lock();
        if state.waiting.is_empty() || state.checked.is_some_and(|at| at.elapsed() < pause) {
            return Vec::new();
        }
        state.checked = Some(Instant::now());
        state.waiting.iter().take(most).cloned().collect()
    }

    pub(crate) fn get(&self, id: &str) -> Option<ApprovalRequest> {
        self.state.lock().waiting.iter().find(|approval| approval.id == id).cloned()
    }

    /// Returns the pending approvals of `form` about the same content. Their answers and reasons may differ.
    pub(crate) fn for_same_content(&self, form: &str, fields: &[Field]) -> Vec<ApprovalRequest> {
        let is_same = |approval: &&ApprovalRequest| {
            approval.form == form && ["seen", "actions"].iter().all(|name| approval.field(name) == field(fields, name))
        };
        self.state.lock().waiting.iter().filter(is_same).cloned().collect()
    }

    /// Claims a pending approval, unless another user is already handling it. The approval remains on disk until
    /// [`Self::remove_where`] removes it.
    pub(crate) fn claim(&self, id: &str) -> Option<ApprovalClaim<'_>> {
        let mut state = self.state.lock();
        let one = state.waiting.iter().find(|approval| approval.id == id).cloned()?;
        if !state.busy.insert(one.id.clone()) {
            return None;
        }
        Some(ApprovalClaim { requests: self, one })
    }

    /// Removes and returns the pending approvals that match `is_over`.
    pub(crate) fn remove_where(&self, is_over: impl Fn(&ApprovalRequest) -> bool) -> Vec<ApprovalRequest> {
        self.remove_locked(self.state.lock(), is_over)
    }

    /// Like [`Self::remove_where`], but skips approvals that a user is currently handling.
    pub(crate) fn remove_unclaimed_where(&self, is_over: impl Fn(&ApprovalRequest) -> bool) -> Vec<ApprovalRequest> {
        let state = self.state.lock();
        let busy = state.busy.clone();
        self.remove_locked(state, |approval| !busy.contains(&approval.id) && is_over(approval))
    }

    fn remove_locked(
        &self,
        mut state: MutexGuard<'_, ApprovalStoreState>,
        is_over: impl Fn(&ApprovalRequest) -> bool,
    ) -> Vec<ApprovalRequest> {
        // Fast path: every browser request checks for expired approvals, and usually there are none.
        if !state.waiting.iter().any(&is_over) {
            return Vec::new();
        }
        let (ended, left): (Vec<_>, Vec<_>) = state.waiting.iter().cloned().partition(is_over);
        for one in &ended {
            state.busy.remove(&one.id);
        }
        if let Err(why) = self.replace_all(&mut state, left.clone()) {
            // If saving fails, a closed request can reappear after a restart. That is safe: approving it fails, because
            // the content to be signed has changed.
            tracing::warn!(%why, "failed to save pending requests; a closed request may reappear after a restart");
            state.waiting = left;
        }
        ended
    }

    /// Removes and returns the pending approvals made under a different client registration. Subject identifiers may
    /// have changed, which would let a user approve their own request.
    pub(crate) fn remove_from_other_registrations(&self) -> Vec<ApprovalRequest> {
        self.remove_where(|approval| approval.registration != self.registration)
    }

    pub(crate) fn remove_expired(&self) -> Vec<ApprovalRequest> {
        let now = client::now();
        self.remove_unclaimed_where(|approval| approval.is_expired(now))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    fn who(id: &str) -> UserIdentity {
        UserIdentity { id: id.into(), name: id.into() }
    }

    fn requester(by: &UserIdentity) -> ApprovalRequester<'_> {
        static EMPTY_ACCOUNT: LazyLock<AccountIdentifiers> = LazyLock::new(AccountIdentifiers::default);
        ApprovalRequester { by, account: &EMPTY_ACCOUNT, is_signatory: true }
    }

    #[test]
    fn pending_approval_survives_restart_and_is_claimed_once() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("requests.json");
        let requests = ApprovalRequestStore::open(file.clone(), "issuer client".into()).unwrap();
        let fields = vec![("vote".to_owned(), "yes".to_owned()), ("seen".to_owned(), "ab".to_owned())];
        let one = requests
            .add(FormPermission::Votes, "/ui/proposals/1/vote", FormSummary::default(), fields, &requester(&who("ada")))
            .unwrap();
        assert_eq!((web_ui::form_page_path(&one.form).as_str(), one.field("seen")), ("/ui/proposals/1", Some("ab")));
        let with_reason = ApprovalRequest { fields: vec![("reason".into(), "so".into())], ..one.clone() };
        assert_eq!(with_reason.reason(), Some("so"));
        for (vote, expected) in [("no", Some("so")), ("yes", None)] {
            let on_job = ApprovalRequest {
                form: "/ui/user-documents/a.train.job-1/vote".into(),
                fields: vec![("vote".into(), vote.into()), ("reason".into(), "so".into())],
                ..one.clone()
            };
            assert_eq!(on_job.reason(), expected);
        }
        let rejection = ApprovalRequest {
            act: FormPermission::Results,
            form: "/ui/contracts/a/results/r/reject".into(),
            fields: vec![("message".into(), "Ask for fewer groups".into())],
            ..one.clone()
        };
        assert_eq!(rejection.message(), Some("Ask for fewer groups"));
        let of_consent = ApprovalRequest { act: FormPermission::Consent, ..with_reason };
        assert_eq!(of_consent.reason(), None);
        let found = |vote: &str, seen: &str| {
            let fields =
                [("vote", vote), ("reason", "so"), ("seen", seen)].map(|(name, value)| (name.into(), value.into()));
            requests.for_same_content("/ui/proposals/1/vote", &fields).pop()
        };
        assert_eq!(found("yes", "ab"), Some(one.clone()));
        assert_eq!((found("no", "ab"), found("yes", "cd")), (Some(one.clone()), None));

        let requests = ApprovalRequestStore::open(file.clone(), "issuer client".into()).unwrap();
        let answering = requests.claim(&one.id).unwrap();
        assert_eq!(answering.one, one);
        assert!(requests.claim(&one.id).is_none(), "two people at once");
        assert_eq!(requests.remove_unclaimed_where(|_| true), [], "it is being signed");
        drop(answering);
        assert!(requests.claim(&one.id).is_some());
        assert_eq!(requests.remove_where(|other| other.id == one.id), [one]);
        assert!(ApprovalRequestStore::open(file.clone(), "issuer client".into()).unwrap().all().is_empty());

        // Pending approvals whose forms have the maximum size can still be loaded from disk.
        for _ in 0..5 {
            let fields = vec![("actions".into(), "x".repeat(MAX_FORM_BYTES - 7))];
            requests
                .add(FormPermission::Proposals, "/ui/propose", FormSummary::default(), fields, &requester(&who("ada")))
                .unwrap();
        }
        assert_eq!(ApprovalRequestStore::open(file, "issuer client".into()).unwrap().all().len(), 5);
    }

    #[test]
    fn choice_matches_what_form_signs() {
        let chosen = |act, form: &str, fields: &[(&str, &str)]| {
            let fields: Fields = fields.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
            choice(act, form, &fields).map(str::to_owned)
        };
        let both = [("vote", "on"), ("to", "off")];
        assert_eq!(chosen(FormPermission::Consent, "/ui/contracts/a/consent", &both).unwrap(), "off");
        assert_eq!(chosen(FormPermission::Votes, "/ui/proposals/1/vote", &both).unwrap(), "on");
        for decision in ["approve", "reject"] {
            let form = format!("/ui/contracts/a/results/r/{decision}");
            assert_eq!(chosen(FormPermission::Results, &form, &both).unwrap(), decision);
        }
        let withdrawal = chosen(FormPermission::Proposals, "/ui/proposals/1/withdraw", &both);
        assert_eq!(withdrawal.unwrap(), "withdraw");
        assert_eq!(chosen(FormPermission::Proposals, "/ui/propose", &both), None);
    }

    #[test]
    fn pending_approvals_are_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let requests = ApprovalRequestStore::open(folder.path().join("requests.json"), String::new()).unwrap();
        let add = |text: String| {
            requests.add(
                FormPermission::Votes,
                "/a/b",
                FormSummary::default(),
                vec![("a".into(), text)],
                &requester(&who("ada")),
            )
        };
        assert!(add("x".repeat(MAX_FORM_BYTES)).is_err());
        for _ in 0..MAX_PENDING {
            add(String::new()).unwrap();
        }
        assert!(add(String::new()).unwrap_err().contains("Confirm or decline some of them first"));
    }
}
