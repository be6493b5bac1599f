//! Authorises every use of the member's identity by a portal user. Before the key is used, the identity provider
//! revalidates the user, a second approver may be required, and the action is written to the audit log.
//!
//! A form's declared permission determines what is required of the user. Each resulting request to the service is then
//! checked by its actual effect, so a mislabelled form is rejected.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use agent::{Failure, SigningGuard};
use client::{ClientError, RequestFilter, TxId};
use futures_util::future::BoxFuture;
use http::Method;
use parking_lot::Mutex;
use web_ui::{ApprovalView, FormPermission};

use crate::{
    audit_log::{AuditEntry, AuditEvent},
    config::supports_dual_approval,
    effect::required_permission,
    pending_approvals::{ApprovalRequest, Field, choice, field},
    roles::{Roles, is_signature},
    session::Session,
    site::{Portal, RevalidationFailure},
};

/// The state of a user's request as it passes through authorisation and signing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SigningProgress {
    /// Nothing has been signed yet.
    Begun,
    /// The request is waiting for a second approver.
    Held,
    /// The user must reauthenticate before signing.
    Stale,
    /// The request is authorised to use the member's identity.
    Admitted,
    /// The service accepted the request.
    Done,
    /// The service rejected the request.
    Failed,
    /// The portal refused the user, or the identity provider, the audit log, the service or the page that the approver
    /// must review was unavailable. The request can be retried, if necessary by another user.
    Delayed,
}

/// Path of the form that proposes exactly the actions in its `actions` field.
pub(crate) const PROPOSE_FORM_PATH: &str = "/ui/propose";
/// Path of the form that restores consents after a rollback. Submitting it grants consent by signing the service state.
pub(crate) const ROLLBACK_FORM_PATH: &str = "/ui/rollback/confirmation";
/// End of the path of the form that provides a table for jobs. Unlike the other forms of the `keys` role, it contains
/// neither a key nor a file, so it can wait for a second approver.
const IMPORT_FORM_SUFFIX: &str = "/provide-table";

/// Authorises and audits a single HTTP request from a portal user.
#[derive(Debug)]
pub(crate) struct FormAuthorization {
    portal: Portal,
    session: Arc<Session>,
    /// Template for this request's audit log entries. Its `act` is `None` for a page view, which signs nothing.
    noted: AuditEntry,
    /// The handler's description of what is being signed, which replaces the description on the form's page.
    described: Mutex<Option<String>>,
    /// Whether the form only stops processing, such as withdrawing consent. Such forms never need a second approver.
    only_stops: bool,
    /// Whether the form allows trusted hosts to read data that they could not read before.
    allows_trusted_host: AtomicBool,
    /// Whether the requested action is still among those that its page offers for signing, as rendered for the second
    /// approver. If not, the second approver cannot sign.
    is_reviewable: bool,
    began: Instant,
    progress: Mutex<SigningProgress>,
    /// The user's roles, as reported by the identity provider when this request was authorised to sign and written to
    /// the audit log. Empty until then.
    signer: Mutex<Roles>,
}

impl FormAuthorization {
    /// Creates a guard for a page view, which cannot sign anything.
    pub(crate) fn read_only(portal: &Portal, session: &Arc<Session>) -> Self {
        Self {
            portal: portal.clone(),
            noted: AuditEntry::new(AuditEvent::Signing, Some(&session.who)),
            session: session.clone(),
            described: Mutex::default(),
            only_stops: false,
            allows_trusted_host: AtomicBool::new(false),
            is_reviewable: false,
            began: Instant::now(),
            progress: Mutex::new(SigningProgress::Begun),
            signer: Mutex::new(Roles::default()),
        }
    }

    /// Creates a guard for a form submission.
    pub(crate) fn for_form(
        portal: &Portal,
        session: &Arc<Session>,
        act: FormPermission,
        form: &str,
        fields: &[Field],
    ) -> Self {
        let reading = Self::read_only(portal, session);
        let starts_run = act == FormPermission::Ask && form.ends_with("/ask");
        Self {
            noted: AuditEntry {
                act: Some(act),
                form: Some(form.to_owned()).filter(|form| !form.is_empty()),
                choice: choice(act, form, fields).map(str::to_owned),
                run: field(fields, "id").filter(|_| starts_run).map(str::to_owned),
                seen: field(fields, "seen").map(str::to_owned),
                proven: portal.authentication_timestamp(session).filter(|_| is_signature(act)),
                ..reading.noted
            },
            only_stops: only_stops(portal, act, form, fields),
            ..reading
        }
    }

    /// Links the audit log entries to the pending approval that this user is confirming or declining.
    pub(crate) fn with_pending_approval(self, one: &ApprovalRequest) -> Self {
        let mut answer = self.with_description(&one.action_summary());
        answer.noted.asked_by = Some(one.by.clone());
        answer.noted.request = Some(one.id.clone());
        answer
    }

    /// Like [`Self::with_pending_approval`], for a user who approves the request. Signing is authorised only if `view`,
    /// the page rendered for the approver, still offers the requested action.
    pub(crate) fn confirming(self, request: &ApprovalRequest, view: Option<&ApprovalView>) -> Self {
        Self {
            is_reviewable: view.is_some_and(|view| view.intent(&request.form, &request.fields).is_some()),
            ..self.with_pending_approval(request)
        }
    }

    /// Sets the audit log's description of what is being signed, as worded on the form's page.
    pub(crate) fn with_description(mut self, wants: &str) -> Self {
        self.noted.about = Some(wants.to_owned()).filter(|wants| !wants.is_empty());
        self
    }

    pub(crate) fn progress(&self) -> SigningProgress {
        *self.progress.lock()
    }

    fn set_progress(&self, progress: SigningProgress) {
        *self.progress.lock() = progress;
    }

    /// Builds an audit log entry for this request.
    pub(crate) fn entry(&self, event: AuditEvent) -> AuditEntry {
        AuditEntry {
            event,
            about: self.described.lock().clone().or_else(|| self.noted.about.clone()),
            ..self.noted.clone()
        }
    }

    /// Logs that the portal refused this request.
    pub(crate) async fn audit_refusal(&self, why: &str) {
        self.portal.audit_refusal(&self.session, self.entry(AuditEvent::Refused), why).await;
    }

    /// Returns the user's current roles, provided that they permit `act`.
    pub(crate) async fn require_role(&self, act: FormPermission) -> Result<Roles, Failure> {
        // Require the identity provider to have confirmed the user's roles since this request began, because the user
        // may have left the organisation after an earlier check.
        let standing = self.portal.roles_confirmed_since(&self.session, self.began).await;
        let roles = standing.map_err(|absent| match absent {
            RevalidationFailure::SignedOut => {
                Failure::new(403, "SignedOut", "Your session has expired. Sign in again.")
            }
            RevalidationFailure::Removed => {
                let why = "Your organisation's sign-in service no longer recognises your session. Sign in again.";
                Failure::new(403, "SignedOut", why)
            }
            RevalidationFailure::Unanswered => {
                let done = if is_signature(act) { "signed" } else { "done" };
                let why = format!(
                    "Your organisation's sign-in service is not responding, so nothing was {done}. Try again in \
                         a minute."
                );
                Failure::new(503, "ProviderUnanswered", why)
            }
        })?;
        if !roles.permissions().contains(&act) {
            return Err(Failure::new(403, "RoleMissing", "You no longer have the role required for this action."));
        }
        Ok(roles)
    }

    /// Returns whether the form must wait for a second approver. Allowing a trusted host counts as a proposal, as it
    /// does when a table is published.
    fn needs_second_person(&self, act: FormPermission, roles: Roles) -> Result<bool, Failure> {
        let form = self.noted.form.as_deref().unwrap_or_default();
        let mut needs_two = self.portal.needs_dual_approval(act)
            || (form == ROLLBACK_FORM_PATH && self.portal.needs_dual_approval(FormPermission::Confirmations));
        if self.allows_trusted_host.load(Ordering::Relaxed) {
            if !roles.sign {
                let why =
                    "You need signing permission to allow a trusted host to read the data. Ask a colleague who has it.";
                return Err(Failure::new(403, "RoleMissing", why));
            }
            needs_two |= self.portal.needs_dual_approval(FormPermission::Proposals);
        }
        if needs_two && !supports_dual_approval(act) && !form.ends_with(IMPORT_FORM_SUFFIX) {
            let why = "Allowing a trusted host needs a second person, but the portal cannot hold this form's file or \
                 key for one. Use the command line on the machine that holds the member key.";
            return Err(Failure::new(403, "SecondPersonNeeded", why));
        }
        Ok(needs_two && self.noted.asked_by.is_none() && !self.only_stops)
    }

    async fn admit(&self, act: FormPermission) -> Result<(), Failure> {
        let roles = self.require_role(act).await?;
        if is_signature(act) && !self.only_stops && !self.portal.has_recent_authentication(&self.session) {
            self.set_progress(SigningProgress::Stale);
            return Err(Failure::new(403, "SignInAgain", "Confirm your identity by signing in again."));
        }
        if self.needs_second_person(act, roles)? {
            self.set_progress(SigningProgress::Held);
            return Err(Failure::new(
                409,
                "SecondPersonNeeded",
                "A second person must confirm this action before it is signed.",
            ));
        }
        if self.noted.asked_by.is_some() && !self.is_reviewable {
            let why = "This request cannot be confirmed, because its content cannot be shown for review right now.";
            return Err(Failure::new(409, "NotReviewable", why));
        }
        let beginning = match act {
            FormPermission::Prepare => Some(AuditEvent::Opening),
            _ => is_signature(act).then_some(AuditEvent::Signing),
        };
        if let Some(event) = beginning {
            self.portal.audit_first(self.entry(event)).await?;
        }
        if is_signature(act) {
            *self.signer.lock() = roles;
        }
        self.set_progress(SigningProgress::Admitted);
        Ok(())
    }

    /// Returns whether a form that only stops processing, and so needs no second approver, may send a service request
    /// with the given effect. Only the proposal form may, and only to propose and vote.
    fn is_needed_to_stop(&self, effect: FormPermission) -> bool {
        // Withdrawing a software version takes a proposal and the proposer's vote.
        self.noted.form.as_deref() == Some(PROPOSE_FORM_PATH)
            && matches!(effect, FormPermission::Proposals | FormPermission::Votes)
    }
}

impl RequestFilter for FormAuthorization {
    fn check(&self, method: &Method, path: &str) -> client::Result<()> {
        let Some(effect) = required_permission(method, path) else {
            return Ok(());
        };
        let has_role = self.signer.lock().permissions().contains(&effect);
        // A form that only stops processing, such as withdrawing consent, was authorised without a second approver or a
        // recent sign-in. It may therefore send only the service requests needed to stop.
        let is_admitted = has_role && (!self.only_stops || self.is_needed_to_stop(effect));
        let is_alone = self.noted.asked_by.is_none() && !self.only_stops;
        let (code, needs) = if !is_admitted {
            ("RoleMissing", "the matching form, submitted by someone with the required role")
        } else if is_alone && self.portal.needs_dual_approval(effect) {
            ("SecondPersonNeeded", "confirmation from a second person")
        } else {
            return Ok(());
        };
        tracing::warn!(
            form = self.noted.form,
            ?effect,
            code,
            "blocked a request that exceeded the form's authorisation"
        );
        Err(ClientError::Refused {
            status: 403,
            code: code.to_owned(),
            message: format!(
                "The portal did not send {method} {path} to the service, because this request requires {needs}."
            ),
        })
    }
}

/// Returns whether a form cancels a run, or withdraws consent, one of the member's own proposals, or software that a
/// single party can stop. Such forms must not wait for approval, because clean rooms would continue in the meantime.
fn only_stops(portal: &Portal, act: FormPermission, form: &str, fields: &[Field]) -> bool {
    match (act, choice(act, form, fields)) {
        (FormPermission::Consent, choice) => choice == Some("off"),
        (FormPermission::Proposals, Some("withdraw")) | (FormPermission::Ask, Some("cancel")) => true,
        // Inspect `actions` only for the proposal form. Other forms ignore that field, so its content says nothing
        // about what they sign.
        (FormPermission::Proposals, _) if form == PROPOSE_FORM_PATH => {
            field(fields, "actions").is_some_and(|actions| portal.pages.only_stops_processing(actions))
        }
        _ => false,
    }
}

impl SigningGuard for FormAuthorization {
    fn describe(&self, action: &str) {
        *self.described.lock() = Some(action.to_owned());
    }

    fn allow_trusted_host(&self) {
        self.allows_trusted_host.store(true, Ordering::Relaxed);
    }

    fn before(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            // Skip the checks if this form has already been authorised. One form can send two signed requests: a
            // proposal and the proposer's vote.
            if matches!(self.progress(), SigningProgress::Admitted | SigningProgress::Done) {
                return Ok(());
            }
            let Some(act) = self.noted.act else {
                return Err(Failure::new(403, "NothingToSign", "There is nothing to sign on this page."));
            };
            let admitted = self.admit(act).await;
            if let Err(why) = &admitted
                && self.progress() != SigningProgress::Held
            {
                if self.progress() != SigningProgress::Stale {
                    self.set_progress(SigningProgress::Delayed);
                }
                self.audit_refusal(&why.message()).await;
            }
            admitted
        })
    }

    fn after<'a>(&'a self, written: &'a [TxId], failure: Option<&'a Failure>) -> BoxFuture<'a, ()> {
        let is_signature = self.noted.act.is_some_and(is_signature);
        let event = match failure {
            Some(_) if is_signature => AuditEvent::Failed,
            None if is_signature => AuditEvent::Signed,
            None if self.noted.act == Some(FormPermission::Prepare) => AuditEvent::Opened,
            None if !written.is_empty() => AuditEvent::Drafted,
            // Write no audit log entry, because no draft was saved: the save failed, conflicted with another edit, or
            // changed nothing.
            _ => return Box::pin(async {}),
        };
        if event == AuditEvent::Opened {
            self.session.note_opened(self.noted.form.as_deref().unwrap_or_default());
        }
        match failure {
            None => self.set_progress(SigningProgress::Done),
            // Keep the state `Done` if an earlier request from this form succeeded, because a proposal still exists
            // even if the proposer's vote then fails.
            Some(_) if self.progress() == SigningProgress::Done => {}
            Some(why) if why.status() >= 500 => self.set_progress(SigningProgress::Delayed),
            Some(_) => self.set_progress(SigningProgress::Failed),
        }
        let entry = AuditEntry {
            transactions: written.iter().map(ToString::to_string).collect(),
            note: failure.map(Failure::message),
            ..self.entry(event)
        };
        // A failure to log the outcome can be ignored, because the audit log already has the `Signing` entry for this
        // signature. While the log is unwritable, nothing else is signed.
        Box::pin(self.portal.audit(entry))
    }
}
