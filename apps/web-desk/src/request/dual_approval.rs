//! Dual approval: one user requests a signature, and a second user reviews the same content and approves it.

use std::{sync::Arc, time::Duration};

use askama::filters::Safe;
use axum::{
    body::{Body, to_bytes},
    response::{IntoResponse as _, Redirect, Response},
};
use http::StatusCode;
use web_ui::{Act, ApprovalView};

use super::{MAX_FORM_BYTES, READING_TIME, Visitor, has_changed, post, run};
use crate::{
    audit_log::{Entry, Event, MAX_TEXT_CHARS},
    authorization::{FormAuthorization, Progress},
    outcomes::{End, Outcome},
    pages::{OutcomePage, Problem, RequestPage, RequestsPage, show},
    pending_approvals::{About, Asking, Fields, REQUESTS, Waiting, field, is_request_id},
    session::Session,
    site::Absent,
};

/// Maximum size of the form that gives a reason for declining.
const MAX_REASON_BYTES: usize = 64 << 10;
/// Minimum interval between checks for pending approvals whose content has changed.
const CHECK_PAUSE: Duration = Duration::from_secs(60);
/// Maximum number of pending approvals examined in one check for changes.
const MAX_CHECKED: usize = 20;

impl Visitor<'_> {
    /// Stores a form as a pending approval for a second user.
    pub(super) async fn hold(
        &self,
        authorization: &FormAuthorization,
        act: Act,
        path: &str,
        about: About,
        fields: Fields,
    ) -> Response {
        if let Some(same) = self.desk.requests().like(act, path, &fields) {
            // Another user has already requested this exact signature, or the form was submitted twice.
            return Redirect::to(&format!("{REQUESTS}/{}", same.id)).into_response();
        }
        let Session { who, account, .. } = &*self.session;
        let asking = Asking {
            by: who,
            account,
            is_signatory: self.roles.signatory,
        };
        match self.desk.requests().add(act, path, about, fields, &asking) {
            Ok(one) => {
                let asked = Entry {
                    request: Some(one.id.clone()),
                    ..authorization.entry(Event::Asked)
                };
                self.desk.note(asked).await;
                Redirect::to(&format!("{REQUESTS}/{}", one.id)).into_response()
            }
            Err(why) => self.refuse(StatusCode::SERVICE_UNAVAILABLE, "Nothing was signed.", &why),
        }
    }

    /// Routes requests to list, view, approve or decline pending approvals.
    pub(super) async fn for_two(&self, steps: &[&str], is_post: bool, body: Body) -> Response {
        match steps {
            [""] if !is_post => {
                self.end_changed().await;
                self.all_requests()
            }
            [id] if !is_post => self.one_request(id).await,
            [id, "confirm"] if is_post => self.confirm(id, body).await,
            [id, "decline"] if is_post => self.decline(id, body).await,
            _ => self.no_such_page(),
        }
    }

    /// Closes pending approvals whose content has changed, so that requesters do not wait in vain. The check runs at
    /// most once per `CHECK_PAUSE`.
    pub(super) async fn end_changed(&self) {
        for one in self.desk.requests().to_check(CHECK_PAUSE, MAX_CHECKED) {
            let page = tokio::time::timeout(READING_TIME, self.read(&one.form, &one.fields)).await;
            if page.is_ok_and(|(status, view)| has_changed(one.field("seen"), status, &view)) {
                self.end_as_changed(&one).await;
            }
        }
    }

    /// Closes a pending approval because its content has changed. Returns false if it was already closed or a user is
    /// handling it.
    async fn end_as_changed(&self, one: &Waiting) -> bool {
        let ended = self.desk.requests().end_unanswered(|other| other.id == one.id);
        if ended.is_empty() {
            return false;
        }
        self.desk.note_end(one, "the content changed").await;
        true
    }

    fn all_requests(&self) -> Response {
        let rows = self.desk.requests().all();
        show(
            Some(&self.framed()),
            StatusCode::OK,
            "Dual approval",
            &RequestsPage { rows },
        )
    }

    /// Shows the outcome of an approval request that is no longer pending.
    async fn answered(&self, id: &str) -> Response {
        if self.desk.requests().get(id).is_some() {
            return self.being_answered(id);
        }
        let entries = if is_request_id(id) {
            self.find(id, None).await.unwrap_or_default()
        } else {
            Vec::new()
        };
        let own = entries.into_iter().filter(|entry| entry.request.as_deref() == Some(id));
        let outcome = self.desk.outcomes().read(id, &self.session);
        let page = OutcomePage::new(own, outcome.as_ref());
        show(Some(&self.framed()), StatusCode::NOT_FOUND, "Dual approval", &page)
    }

    /// Returns the page shown while the approval is already being processed, either for another user or because the
    /// form was submitted twice.
    fn being_answered(&self, id: &str) -> Response {
        let address = format!("{REQUESTS}/{id}");
        let page = Problem {
            label: "Dual approval",
            ..Problem::new("This request is being processed.", "This can take a few seconds.")
        };
        page.with_next(&address, "Refresh")
            .page(Some(&self.framed()), StatusCode::CONFLICT)
    }

    async fn one_request(&self, id: &str) -> Response {
        let Some(one) = self.desk.requests().get(id) else {
            return self.answered(id).await;
        };
        let (status, view) = self.read(&one.form, &one.fields).await;
        let is_readable = status == StatusCode::OK;
        let has_changed = has_changed(one.field("seen"), status, &view);
        if has_changed && !self.end_as_changed(&one).await {
            // The page changed because this approval is being signed right now.
            return self.being_answered(id);
        }
        let intent = view.intent(&one.form, &one.fields);
        let follows = intent.map(|intent| intent.follows.clone());
        let page = RequestPage {
            wants: one.wants(),
            follows: follows.filter(|follows| !follows.is_empty()),
            must_open: self.must_open(&one, &view),
            digest: one.digest(),
            is_absent: self.desk.session_of(&one.by).is_none(),
            is_own: self.session.is_of(&one.by, one.account()),
            may_sign: self.roles.sign,
            may_confirm: self.may_confirm(&one),
            has_changed,
            is_readable,
            is_offered: intent.is_some(),
            reading: Safe(view.content),
            one: &one,
        };
        show(Some(&self.framed()), StatusCode::OK, "Dual approval", &page)
    }

    /// Approves and signs a request made by another user.
    async fn confirm(&self, id: &str, body: Body) -> Response {
        if !self.roles.sign {
            return self.refuse_act(Act::Votes, REQUESTS, Vec::new()).await;
        }
        let body = to_bytes(body, MAX_FORM_BYTES).await.unwrap_or_default();
        let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
        let Some(answering) = self.desk.requests().answer(id) else {
            return self.answered(id).await;
        };
        self.sign(&answering.one, field(&fields, "digest")).await
    }

    /// Returns whether this user's roles qualify them as the second approver.
    pub(super) fn may_confirm(&self, one: &Waiting) -> bool {
        self.roles.sign && (self.roles.signatory || one.has_signatory())
    }

    /// Returns whether this user must still open a file before approving, such as a result that is about to be
    /// released.
    fn must_open(&self, one: &Waiting, view: &ApprovalView) -> bool {
        let opens = view.open_form.as_deref().filter(|_| lets_leave(one));
        opens.is_some_and(|form| !self.session.has_opened(form))
    }

    async fn sign(&self, one: &Waiting, digest: Option<&str>) -> Response {
        if self.session.is_of(&one.by, one.account()) {
            let why = "This request must be confirmed by a second person. You made it yourself, using this account or \
                 another of your accounts.";
            return self.refuse(StatusCode::FORBIDDEN, "Nothing was signed.", why);
        }
        if digest != Some(&one.digest()) {
            let why = "This request is not the one that you reviewed. Open it again.";
            return self.refuse(StatusCode::CONFLICT, "Nothing was signed.", why);
        }
        let (status, view) = self.read(&one.form, &one.fields).await;
        if self.must_open(one, &view) {
            let address = format!("{REQUESTS}/{}", one.id);
            let why = "You must open the file before you can approve its release. Open it from the request page, then \
                 confirm.";
            let page = Problem::new("Nothing was signed.", why).with_next(&address, "Back to the request");
            return page.page(Some(&self.framed()), StatusCode::CONFLICT);
        }
        if self.desk.sessions().is_unconfirmed(&one.by.id) {
            let why = format!(
                "The sign-in service ended the session for {} without giving a reason. Ask {0} to sign in again \
                 first.",
                one.by.name
            );
            return self.refuse(StatusCode::FORBIDDEN, "Nothing was signed.", &why);
        }
        // The requester may have been removed since making the request.
        let first = self.desk.standing_of(&one.by).await;
        if first == Some(Err(Absent::Unanswered)) {
            let why = "Your organisation's sign-in service is not responding. Try again in a minute.";
            return self.refuse(StatusCode::SERVICE_UNAVAILABLE, "Nothing was signed.", why);
        }
        if first.is_some_and(|first| !first.is_ok_and(|roles| roles.sign)) {
            self.desk.end_requests_of(&one.by).await;
            return self.answered(&one.id).await;
        }
        if first.is_none() && one.by.name == self.session.who.name {
            // A recreated account may share nothing but its name with the old account.
            let why = "The requester has the same name as you and is not signed in, so the portal cannot verify that \
                 you are two different people. Ask your colleague to sign in first.";
            return self.refuse(StatusCode::FORBIDDEN, "Nothing was signed.", why);
        }
        let is_signatory = match first {
            Some(Ok(roles)) => roles.signatory,
            _ => one.has_signatory(),
        };
        if !is_signatory && !self.roles.signatory {
            let why = "Either the requester or the person confirming must be an authorised signatory. Ask a colleague \
                 who is a signatory to confirm this request.";
            return self.refuse(StatusCode::FORBIDDEN, "Nothing was signed.", why);
        }
        let authorization = FormAuthorization::of_form(self.desk, &self.session, one.act, &one.form, &one.fields)
            .confirming(one, (status == StatusCode::OK).then_some(&view));
        let authorization = Arc::new(match first {
            Some(_) => authorization,
            None => authorization.with_note(format!(
                "{} was not signed in, so their role was not rechecked with the identity provider",
                one.by.name
            )),
        });
        let form = post(&one.form, &self.with_token(&one.fields));
        let response = run(
            self.desk,
            form,
            self.person(authorization.clone()),
            authorization.clone(),
        )
        .await;
        if authorization.progress() == Progress::Stale {
            return self.lead_to_sign_in(
                &format!("{REQUESTS}/{}", one.id),
                "You can confirm the request when you return.",
            );
        }
        let is_over = match authorization.progress() {
            Progress::Done | Progress::Failed => true,
            Progress::Delayed => false,
            // The web UI either rejected the form before signing, which closes the approval, or could not reach the
            // service, which leaves it pending.
            _ => !response.status().is_server_error(),
        };
        if is_over {
            self.desk.requests().end(|other| other.id == one.id);
        }
        if authorization.progress() == Progress::Done {
            let by = self.session.who.name.clone();
            self.desk.outcomes().add(Outcome::new(one, End::Signed { by }));
        }
        if is_over && authorization.progress() == Progress::Begun {
            self.desk
                .note_end(one, "the content changed or there was nothing left to sign")
                .await;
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
        let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
        if !self.roles.sign {
            let typed = Some(reason).filter(|reason| !reason.is_empty());
            return self.refuse_act(Act::Votes, REQUESTS, typed.into_iter().collect()).await;
        }
        let length = reason.chars().count();
        if length > MAX_TEXT_CHARS {
            let why = format!("The reason is {length} characters long, but the limit is {MAX_TEXT_CHARS}.");
            let page = Problem {
                typed: vec![reason],
                ..Problem::new("The request has not been declined.", &why)
            };
            return page.page(Some(&self.framed()), StatusCode::BAD_REQUEST);
        }
        let Some(answering) = self.desk.requests().answer(id) else {
            return self.answered(id).await;
        };
        let one = &answering.one;
        self.desk.requests().end(|other| other.id == one.id);
        if self.session.is_of(&one.by, one.account()) {
            // A requester who cancels their own request does not need to be notified.
            self.desk.record_end(one, "cancelled by the requester").await;
        } else {
            let authorization =
                FormAuthorization::of_form(self.desk, &self.session, one.act, &one.form, &one.fields).answering(one);
            let reason = Some(reason).filter(|reason| !reason.is_empty());
            let declined = Entry {
                note: reason.clone(),
                ..authorization.entry(Event::Declined)
            };
            self.desk.note(declined).await;
            let by = self.session.who.name.clone();
            self.desk
                .outcomes()
                .add(Outcome::new(one, End::Declined { by, reason }));
        }
        Redirect::to(REQUESTS).into_response()
    }
}

/// Returns whether a pending approval would release a result.
fn lets_leave(one: &Waiting) -> bool {
    one.choice() == Some("approve")
}

#[cfg(test)]
mod tests {
    use web_ui::FormAction;

    use super::*;

    #[test]
    fn detects_changed_content_of_pending_approval() {
        let one = |seen: &str| -> Waiting {
            let one = serde_json::json!({
                "id": "0", "act": "votes", "form": "/ui/proposals/1/vote", "fields": [["seen", seen]],
                "by": {"id": "lea", "name": "Lea"}, "at": 0,
            });
            serde_json::from_value(one).unwrap()
        };
        let page = ApprovalView {
            actions: vec![FormAction::new("/a", "sign").with_digest("ab")],
            ..ApprovalView::default()
        };
        for (seen, status, expected) in [
            ("ab", StatusCode::OK, false),
            ("cd", StatusCode::OK, true),
            ("", StatusCode::OK, false),
            ("ab", StatusCode::NOT_FOUND, true),
            // An unreachable service does not count as a change.
            ("cd", StatusCode::BAD_GATEWAY, false),
        ] {
            assert_eq!(
                has_changed(one(seen).field("seen"), status, &page),
                expected,
                "{seen} {status}"
            );
        }
    }
}
