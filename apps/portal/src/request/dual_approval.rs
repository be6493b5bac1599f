//! Dual approval: one user requests a signature, and a second user reviews the same content and approves it.

use std::{sync::Arc, time::Duration};

use agent::Failure;
use askama::filters::Safe;
use axum::{
    body::{Body, to_bytes},
    response::{IntoResponse as _, Redirect, Response},
};
use http::StatusCode;
use strict_input::visible::collapse_whitespace;
use web_ui::{ApprovalView, FormPermission};

use super::{
    MAX_FORM_BYTES, PAGE_RENDER_TIMEOUT, UserContext, dispatch_to_web_ui, form_request, has_changed, status_of,
};
use crate::{
    audit_log::{AuditEntry, AuditEvent, MAX_TEXT_CHARS},
    authorization::{FormAuthorization, SigningProgress},
    outcomes::{ApprovalOutcome, ApprovalResolution},
    pages::{OutcomePage, PendingApprovalPage, PendingApprovalsPage, ProblemPage},
    pending_approvals::{
        APPROVALS_PATH, ApprovalRequest, ApprovalRequester, Fields, FormSummary, field, is_request_id,
    },
    session::Session,
    site::{RevalidationFailure, expiry_entry},
};

/// Maximum size of the form that gives a reason for declining.
const MAX_REASON_BYTES: usize = 64 << 10;
/// Minimum interval between checks for pending approvals whose content has changed.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of pending approvals examined in one check for changes.
const MAX_CHECKED: usize = 20;
const NOT_DECLINED: &str = "The request has not been declined.";

impl UserContext<'_> {
    /// Stores a form as a pending approval for a second user, and returns the approval's ID. The form replaces any
    /// other answer that this user has given about the same content.
    pub(crate) async fn hold_for_approval(
        &self,
        authorization: &FormAuthorization,
        act: FormPermission,
        path: &str,
        about: FormSummary,
        fields: Fields,
    ) -> Result<String, Failure> {
        let requests = &self.portal.requests;
        let (same, different): (Vec<_>, Vec<_>) =
            requests.for_same_content(path, &fields).into_iter().partition(|earlier| earlier.fields == fields);
        for earlier in different.iter().filter(|earlier| self.session.belongs_to(&earlier.by, earlier.account())) {
            let why = "A colleague is answering your earlier request. Check its outcome before you try again.";
            let _claim = requests.claim(&earlier.id).ok_or_else(|| Failure::new(409, "RequestInProgress", why))?;
            self.close(earlier, expiry_entry(earlier, "replaced by the requester")).await?;
        }
        // Another user may have requested this exact signature, or the form was submitted twice. Nobody can confirm the
        // request of a user that has no session.
        if let Some(same) = same.iter().find(|same| self.portal.session_of(&same.by).is_some()) {
            return Ok(same.id.clone());
        }
        let Session { who, account, .. } = &*self.session;
        let asking = ApprovalRequester { by: who, account, is_signatory: self.roles.signatory };
        let one = requests.add(act, path, about, fields, &asking).map_err(|why| Failure::new(503, "NotHeld", why))?;
        // Nobody can confirm the request until it has been recorded.
        let _claim = requests.claim(&one.id);
        let asked = AuditEntry { request: Some(one.id.clone()), ..authorization.entry(AuditEvent::Asked) };
        if let Err(why) = self.portal.audit_first(asked).await {
            requests.remove_where(|other| other.id == one.id);
            return Err(why);
        }
        Ok(one.id)
    }

    /// Closes a claimed approval without a signature, provided that `entry` can be recorded.
    async fn close(&self, one: &ApprovalRequest, entry: AuditEntry) -> Result<(), Failure> {
        self.portal.audit_first(entry).await?;
        self.portal.requests.remove_where(|other| other.id == one.id);
        Ok(())
    }

    /// Routes requests to list, view, approve or decline pending approvals.
    pub(super) async fn route_approvals(&self, steps: &[&str], is_post: bool, body: Body) -> Response {
        match steps {
            [""] if !is_post => {
                self.close_changed_approvals().await;
                self.list_approvals()
            }
            [id] if !is_post => self.show_approval(id).await,
            [id, "confirm"] if is_post => self.confirm(id, body).await,
            [id, "decline"] if is_post => self.decline(id, body).await,
            _ => self.no_such_page(),
        }
    }

    /// Closes pending approvals whose content has changed, so that requesters do not wait in vain. The check runs at
    /// most once per `CHANGE_CHECK_INTERVAL`.
    pub(super) async fn close_changed_approvals(&self) {
        for one in self.portal.requests.due_for_check(CHANGE_CHECK_INTERVAL, MAX_CHECKED) {
            let page = tokio::time::timeout(PAGE_RENDER_TIMEOUT, self.render_form_page(&one.form, &one.fields)).await;
            if page.is_ok_and(|(status, view)| has_changed(one.field("seen"), status, &view)) {
                self.close_as_changed(&one).await;
            }
        }
    }

    /// Closes a pending approval because its content has changed. Returns false if it was already closed or a user is
    /// handling it.
    async fn close_as_changed(&self, one: &ApprovalRequest) -> bool {
        let ended = self.portal.requests.remove_unclaimed_where(|other| other.id == one.id);
        if ended.is_empty() {
            return false;
        }
        self.portal.report_expiry(one, "the content changed").await;
        true
    }

    fn list_approvals(&self) -> Response {
        let rows = self.portal.requests.all();
        self.render(StatusCode::OK, "Dual approval", &PendingApprovalsPage { rows })
    }

    /// Shows the outcome of an approval request that is no longer pending.
    async fn show_outcome(&self, id: &str) -> Response {
        if self.portal.requests.get(id).is_some() {
            return self.in_progress_page(id);
        }
        let entries =
            if is_request_id(id) { self.search_audit_log(id, None).await.unwrap_or_default() } else { Vec::new() };
        let own = entries.into_iter().filter(|entry| entry.request.as_deref() == Some(id));
        let outcome = self.portal.outcomes.read(id, &self.session);
        let page = OutcomePage::new(own, outcome.as_ref());
        self.render(StatusCode::NOT_FOUND, "Dual approval", &page)
    }

    /// Returns the page shown while the approval is already being processed, either for another user or because the
    /// form was submitted twice.
    fn in_progress_page(&self, id: &str) -> Response {
        let address = format!("{APPROVALS_PATH}/{id}");
        let page = ProblemPage {
            label: "Dual approval",
            ..ProblemPage::new("This request is being processed.", "This can take a few seconds.")
        };
        page.with_next(&address, "Refresh").page(Some(&self.layout_user()), StatusCode::CONFLICT)
    }

    async fn show_approval(&self, id: &str) -> Response {
        let Some(one) = self.portal.requests.get(id) else {
            return self.show_outcome(id).await;
        };
        let (status, view) = self.render_form_page(&one.form, &one.fields).await;
        let is_readable = status == StatusCode::OK;
        let has_changed = has_changed(one.field("seen"), status, &view);
        if has_changed && !self.close_as_changed(&one).await {
            // The content changed, but the approval could not be closed because another request is signing it right
            // now, which is what changed the content.
            return self.in_progress_page(id);
        }
        let intent = view.intent(&one.form, &one.fields);
        let follows = intent.map(|intent| intent.follows.clone());
        let page = PendingApprovalPage {
            wants: one.action_summary(),
            follows: follows.filter(|follows| !follows.is_empty()),
            must_open: self.must_open(&one, &view),
            digest: one.digest(),
            is_absent: self.portal.session_of(&one.by).is_none(),
            is_own: self.session.belongs_to(&one.by, one.account()),
            may_sign: self.roles.sign,
            may_confirm: self.may_confirm(&one),
            has_changed,
            is_readable,
            is_offered: intent.is_some(),
            reading: Safe(view.content),
            one: &one,
        };
        self.render(StatusCode::OK, "Dual approval", &page)
    }

    /// Approves and signs a request made by another user.
    async fn confirm(&self, id: &str, body: Body) -> Response {
        if !self.roles.sign {
            let path = format!("{APPROVALS_PATH}/{id}/confirm");
            return self.reject_missing_role(FormPermission::Votes, &path, Vec::new()).await;
        }
        let body = to_bytes(body, MAX_FORM_BYTES).await.unwrap_or_default();
        let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
        let Some(answering) = self.portal.requests.claim(id) else {
            return self.show_outcome(id).await;
        };
        self.sign(&answering.one, field(&fields, "digest")).await
    }

    /// Returns whether this user's roles qualify them as the second approver.
    pub(super) fn may_confirm(&self, one: &ApprovalRequest) -> bool {
        self.roles.sign && (self.roles.signatory || one.has_signatory())
    }

    /// Returns whether this user must still open a file before approving, such as a result that is about to be
    /// released.
    fn must_open(&self, one: &ApprovalRequest, view: &ApprovalView) -> bool {
        let opens = view.open_form.as_deref().filter(|_| releases_result(one));
        opens.is_some_and(|form| !self.session.has_opened(form))
    }

    /// Checks that this user is a second person who has reviewed the request.
    fn check_review(&self, one: &ApprovalRequest, digest: Option<&str>, view: &ApprovalView) -> Result<(), Failure> {
        if self.session.belongs_to(&one.by, one.account()) {
            let why = "This request must be confirmed by a second person. You made it yourself, using this account or \
                 another of your accounts.";
            return Err(Failure::new(403, "SecondPersonNeeded", why));
        }
        if digest != Some(&one.digest()) {
            let why = "This request is not the one that you reviewed. Open it again.";
            return Err(Failure::new(409, "NotReviewed", why));
        }
        if self.must_open(one, view) {
            let why = "You must open the file before you can approve its release. Open it from the request page, then \
                 confirm.";
            return Err(Failure::new(409, "NotReviewed", why));
        }
        Ok(())
    }

    /// Revalidates the requester with the identity provider, because the requester may have left the organisation since
    /// asking for approval. Closes the requester's approvals if that is certain.
    async fn check_requester(&self, one: &ApprovalRequest) -> Result<(), Failure> {
        let name = &one.by.name;
        match self.portal.revalidate_other_user(&one.by).await {
            Some(Ok(roles)) if roles.sign && (roles.signatory || self.roles.signatory) => Ok(()),
            Some(Ok(roles)) if roles.sign => {
                let why = "Either the requester or the person confirming must be an authorised signatory. Ask a \
                     colleague who is a signatory to confirm this request.";
                Err(Failure::new(403, "RoleMissing", why))
            }
            Some(Ok(_) | Err(RevalidationFailure::Removed)) => {
                self.portal.close_approvals_requested_by(&one.by).await;
                Err(Failure::new(403, "RoleMissing", format!("{name} is no longer allowed to sign.")))
            }
            Some(Err(RevalidationFailure::Unanswered)) => {
                let why = "Your organisation's sign-in service is not responding. Try again in a minute.";
                Err(Failure::new(503, "ProviderUnanswered", why))
            }
            Some(Err(RevalidationFailure::SignedOut)) | None => {
                let why =
                    format!("The sign-in service has not confirmed the requester. Ask {name} to sign in again first.");
                Err(Failure::new(403, "SignedOut", why))
            }
        }
    }

    async fn sign(&self, one: &ApprovalRequest, digest: Option<&str>) -> Response {
        let address = format!("{APPROVALS_PATH}/{}", one.id);
        let (status, view) = self.render_form_page(&one.form, &one.fields).await;
        let shown = (status == StatusCode::OK).then_some(&view);
        let authorization = FormAuthorization::for_form(self.portal, &self.session, one.act, &one.form, &one.fields);
        let authorization = Arc::new(authorization.confirming(one, shown));
        let checks = async {
            self.check_review(one, digest, &view)?;
            self.check_requester(one).await
        };
        if let Err(why) = checks.await {
            return self.refuse_action(&authorization, &why, &address).await;
        }
        let form = form_request(&one.form, &self.with_token(&one.fields));
        let response = dispatch_to_web_ui(self.portal, form, self.user(authorization.clone())).await;
        let remove = || self.portal.requests.remove_where(|other| other.id == one.id);
        match authorization.progress() {
            SigningProgress::Stale => {
                return self.reauthentication_page(&address, "You can confirm the request when you return.");
            }
            SigningProgress::Done => {
                remove();
                let by = self.session.who.name.clone();
                self.portal.outcomes.add(ApprovalOutcome::new(one, ApprovalResolution::Signed { by }));
            }
            SigningProgress::Failed => drop(remove()),
            // The web UI rejected the form before it asked to sign. That ends the request only if its page shows why.
            SigningProgress::Begun if !response.status().is_server_error() => {
                authorization.audit_refusal("the form could not be signed as it was submitted").await;
                let is_withdrawn = shown.is_some_and(|view| view.intent(&one.form, &one.fields).is_none());
                if is_withdrawn || has_changed(one.field("seen"), status, &view) {
                    remove();
                    self.portal.report_expiry(one, "the content changed or there was nothing left to sign").await;
                }
            }
            _ => {}
        }
        response
    }

    /// Declines a pending approval. The reason is shown to the requester.
    async fn decline(&self, id: &str, body: Body) -> Response {
        let Ok(body) = to_bytes(body, MAX_REASON_BYTES).await else {
            let why = "The form is too large or was not received in full.";
            return self.refuse(StatusCode::PAYLOAD_TOO_LARGE, "The form was not submitted.", why);
        };
        let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
        let reason = field(&fields, "reason").unwrap_or_default();
        // Collapse whitespace, because the reason is one line in the audit log.
        let reason = collapse_whitespace(reason);
        if !self.roles.sign {
            let typed = Some(reason).filter(|reason| !reason.is_empty());
            let path = format!("{APPROVALS_PATH}/{id}/decline");
            return self.reject_missing_role(FormPermission::Votes, &path, typed.into_iter().collect()).await;
        }
        let length = reason.chars().count();
        if length > MAX_TEXT_CHARS {
            let why = format!("The reason is {length} characters long, but the limit is {MAX_TEXT_CHARS}.");
            let page = ProblemPage { typed: vec![reason], ..ProblemPage::new(NOT_DECLINED, &why) };
            return page.page(Some(&self.layout_user()), StatusCode::BAD_REQUEST);
        }
        let Some(answering) = self.portal.requests.claim(id) else {
            return self.show_outcome(id).await;
        };
        let one = &answering.one;
        let authorization = FormAuthorization::for_form(self.portal, &self.session, one.act, &one.form, &one.fields)
            .with_pending_approval(one);
        let reason = Some(reason).filter(|reason| !reason.is_empty());
        let closing = async {
            authorization.require_role(FormPermission::Votes).await?;
            if self.session.belongs_to(&one.by, one.account()) {
                // A requester who cancels their own request does not need to be notified.
                return self.close(one, expiry_entry(one, "cancelled by the requester")).await;
            }
            self.close(one, AuditEntry { note: reason.clone(), ..authorization.entry(AuditEvent::Declined) }).await?;
            let declined = ApprovalResolution::Declined { by: self.session.who.name.clone(), reason: reason.clone() };
            self.portal.outcomes.add(ApprovalOutcome::new(one, declined));
            Ok(())
        };
        let Err(why) = closing.await else {
            return Redirect::to(APPROVALS_PATH).into_response();
        };
        let detail = why.message();
        authorization.audit_refusal(&format!("when declining: {detail}")).await;
        let page = ProblemPage { typed: reason.into_iter().collect(), ..ProblemPage::new(NOT_DECLINED, &detail) };
        page.page(Some(&self.layout_user()), status_of(&why))
    }
}

/// Returns whether a pending approval would release a result.
fn releases_result(one: &ApprovalRequest) -> bool {
    one.choice() == Some("approve")
}

#[cfg(test)]
mod tests {
    use web_ui::FormAction;

    use super::*;

    #[test]
    fn detects_changed_content_of_pending_approval() {
        let one = |seen: &str| -> ApprovalRequest {
            let one = serde_json::json!({
                "id": "0", "act": "votes", "form": "/ui/proposals/1/vote", "fields": [["seen", seen]],
                "by": {"id": "lea", "name": "Lea"}, "at": 0,
            });
            serde_json::from_value(one).unwrap()
        };
        let page =
            ApprovalView { actions: vec![FormAction::new("/a", "sign").with_digest("ab")], ..ApprovalView::default() };
        for (seen, status, expected) in [
            ("ab", StatusCode::OK, false),
            ("cd", StatusCode::OK, true),
            ("", StatusCode::OK, false),
            ("ab", StatusCode::NOT_FOUND, true),
            // An unreachable service does not count as a change.
            ("cd", StatusCode::BAD_GATEWAY, false),
        ] {
            assert_eq!(has_changed(one(seen).field("seen"), status, &page), expected, "{seen} {status}");
        }
    }
}
