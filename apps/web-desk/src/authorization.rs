//! What a person does with a request: each use of the member's identity passes here. The provider confirms the person once more,
//! a second person may be needed, and the record has it before the key is used.
//!
//! The label of a form decides what the person is asked for. Each request to the service is then checked by its effect, so a
//! form with a wrong label is refused.

use std::{pin::Pin, sync::Arc, time::Instant};

use agent::{Failure, SigningGuard};
use client::{ClientError, RequestFilter, TxId};
use http::Method;
use supervisor::Mutex;
use web_ui::{Act, ApprovalView};

use crate::{
    audit_log::{Entry, Event},
    effect::act_of,
    pending_approvals::{Field, Waiting, choice, field},
    roles::{Roles, is_signature},
    session::Session,
    site::{Absent, Desk},
};

/// How far a request has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// It has signed nothing yet.
    Begun,
    /// It waits for a second person.
    Held,
    /// The person has to sign in again before a signature.
    Stale,
    /// The identity of the member may be used.
    Admitted,
    /// The service has accepted it.
    Done,
    /// The service has refused it.
    Failed,
    /// The provider, the record, the service or the approval view was out of reach: it can be tried again.
    Delayed,
}

/// Path of the form that proposes exactly the actions in its field `actions`.
pub(crate) const PROPOSE_FORM: &str = "/ui/propose";
/// Path of the form that restores consents after a rollback. It gives consent by signing the state of the service.
pub(crate) const ROLLBACK_FORM: &str = "/ui/rollback/confirmation";

/// A request of a person.
#[derive(Debug)]
pub(crate) struct FormAuthorization {
    desk: Desk,
    session: Arc<Session>,
    /// What the record says about it. The act is missing for a page, which signs nothing.
    noted: Entry,
    /// Whether it only stops something. That never waits for a second person.
    only_stops: bool,
    /// Whether an approval view lists the action. A second approver cannot sign otherwise.
    is_reviewable: bool,
    began: Instant,
    progress: Mutex<Progress>,
    /// The roles that the provider confirmed when a signature was admitted and recorded. There are none before that.
    signer: Mutex<Roles>,
}

impl FormAuthorization {
    /// Creates the guard of a page.
    pub(crate) fn reading(desk: &Desk, session: &Arc<Session>) -> Self {
        Self {
            desk: desk.clone(),
            noted: Entry::new(Event::Signing, Some(&session.who)),
            session: session.clone(),
            only_stops: false,
            is_reviewable: false,
            began: Instant::now(),
            progress: Mutex::new(Progress::Begun),
            signer: Mutex::new(Roles::default()),
        }
    }

    /// Creates the guard of a form.
    pub(crate) fn of_form(desk: &Desk, session: &Arc<Session>, act: Act, form: &str, fields: &[Field]) -> Self {
        let reading = Self::reading(desk, session);
        Self {
            noted: Entry {
                act: Some(act),
                form: Some(form.to_owned()).filter(|form| !form.is_empty()),
                choice: choice(act, form, fields).map(str::to_owned),
                seen: field(fields, "seen").map(str::to_owned),
                proven: desk.proof_of(session).filter(|_| is_signature(act)),
                ..reading.noted
            },
            only_stops: only_stops(desk, act, form, fields),
            ..reading
        }
    }

    /// Names the request of a colleague that this person answers.
    pub(crate) fn answering(self, one: &Waiting) -> Self {
        let mut answer = self.about(&one.wants());
        answer.noted.asked_by = Some(one.by.clone());
        answer.noted.request = Some(one.id.clone());
        answer
    }

    /// Like [`Self::answering`], for a confirmation. It is admitted only if `view` lists the requested action.
    pub(crate) fn confirming(self, request: &Waiting, view: Option<&ApprovalView>) -> Self {
        Self {
            is_reviewable: view.is_some_and(|view| view.intent(&request.form, &request.fields).is_some()),
            ..self.answering(request)
        }
    }

    /// Says what it signs, in the words of its page.
    pub(crate) fn about(mut self, wants: &str) -> Self {
        self.noted.about = Some(wants.to_owned()).filter(|wants| !wants.is_empty());
        self
    }

    /// Adds a note to its entries.
    pub(crate) fn with_note(mut self, note: String) -> Self {
        self.noted.note = Some(note);
        self
    }

    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    fn set(&self, progress: Progress) {
        *self.progress.lock() = progress;
    }

    /// Returns an entry of the record about this request.
    pub(crate) fn entry(&self, event: Event) -> Entry {
        Entry {
            event,
            ..self.noted.clone()
        }
    }

    async fn admit(&self) -> Result<(), Failure> {
        // A proposal and the vote for it are one request.
        if matches!(self.progress(), Progress::Admitted | Progress::Done) {
            return Ok(());
        }
        let Some(act) = self.noted.act else {
            return Err(Failure::new(
                403,
                "NothingToSign",
                "There is nothing to sign on this page.",
            ));
        };
        // An earlier answer of the provider may be about somebody who has left since.
        let standing = self.desk.standing_since(&self.session, self.began).await;
        let roles = standing.map_err(|absent| match absent {
            Absent::SignedOut => Failure::new(403, "SignedOut", "Your session has expired. Sign in again."),
            Absent::Removed => {
                let why = "Your organisation's sign-in service no longer recognises your session. Sign in again.";
                Failure::new(403, "SignedOut", why)
            }
            Absent::Unanswered => {
                self.set(Progress::Delayed);
                let done = if is_signature(act) { "signed" } else { "done" };
                let why = format!(
                    "Your organisation's sign-in service is not responding, so nothing was {done}. Try again in \
                         a minute."
                );
                Failure::new(503, "ProviderUnanswered", why)
            }
        })?;
        if !roles.acts().contains(&act) {
            return Err(Failure::new(
                403,
                "RoleMissing",
                "You no longer have the role required for this action.",
            ));
        }
        if is_signature(act) && !self.only_stops && !self.desk.may_sign_still(&self.session) {
            self.set(Progress::Stale);
            return Err(Failure::new(
                403,
                "SignInAgain",
                "Confirm your identity by signing in again.",
            ));
        }
        let confirms_state = self.noted.form.as_deref() == Some(ROLLBACK_FORM);
        let needs_two =
            self.desk.needs_two_people(act) || (confirms_state && self.desk.needs_two_people(Act::Confirmations));
        if self.noted.asked_by.is_none() && !self.only_stops && needs_two {
            self.set(Progress::Held);
            return Err(Failure::new(
                409,
                "SecondPersonNeeded",
                "A second person must confirm this action before it is signed.",
            ));
        }
        if self.noted.asked_by.is_some() && !self.is_reviewable {
            self.set(Progress::Delayed);
            let why = "This request cannot be confirmed, because its content cannot be shown for review right now.";
            return Err(Failure::new(409, "NotReviewable", why));
        }
        let beginning = match act {
            Act::Prepare => Some(Event::Opening),
            _ => is_signature(act).then_some(Event::Signing),
        };
        if let Some(event) = beginning {
            let noted = self.desk.record().append(self.entry(event)).await;
            noted.map_err(|why| {
                self.set(Progress::Delayed);
                Failure::new(503, "NotRecorded", format!("{why} No changes were made."))
            })?;
        }
        if is_signature(act) {
            *self.signer.lock() = roles;
        }
        self.set(Progress::Admitted);
        Ok(())
    }

    /// Returns whether a form that only stops something needs a request with this effect.
    fn stops_with(&self, effect: Act) -> bool {
        // Software is withdrawn by a proposal and the proposer's vote.
        self.noted.form.as_deref() == Some(PROPOSE_FORM) && matches!(effect, Act::Proposals | Act::Votes)
    }
}

impl RequestFilter for FormAuthorization {
    fn check(&self, method: &Method, path: &str) -> client::Result<()> {
        let Some(effect) = act_of(method, path) else {
            return Ok(());
        };
        let has_role = self.signer.lock().acts().contains(&effect);
        // A form that only stops something was admitted without a second person and without a recent sign-in.
        let is_admitted = has_role && (!self.only_stops || self.stops_with(effect));
        let is_alone = self.noted.asked_by.is_none() && !self.only_stops;
        let (code, needs) = if !is_admitted {
            (
                "RoleMissing",
                "the matching form, submitted by someone with the required role",
            )
        } else if is_alone && self.desk.needs_two_people(effect) {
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
                "The team portal did not send {method} {path} to the service, because this request requires {needs}."
            ),
        })
    }
}

/// Returns whether a form withdraws a consent, an own proposal, or software that one party can stop alone. Clean rooms would go on getting
/// keys while such a form waits.
fn only_stops(desk: &Desk, act: Act, form: &str, fields: &[Field]) -> bool {
    match (act, choice(act, form, fields)) {
        (Act::Consent, choice) => choice == Some("off"),
        (Act::Proposals, Some("withdraw")) => true,
        // Other forms ignore this field, so it says nothing about what they sign.
        (Act::Proposals, _) if form == PROPOSE_FORM => {
            field(fields, "actions").is_some_and(|actions| desk.pages().only_stop(actions))
        }
        _ => false,
    }
}

impl SigningGuard for FormAuthorization {
    fn before(&self) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + '_>> {
        Box::pin(self.admit())
    }

    fn after<'a>(
        &'a self,
        written: &'a [TxId],
        failure: Option<&'a Failure>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        let is_signature = self.noted.act.is_some_and(is_signature);
        let event = match failure {
            Some(_) if is_signature => Event::Failed,
            None if is_signature => Event::Signed,
            None if self.noted.act == Some(Act::Prepare) => Event::Opened,
            None if !written.is_empty() => Event::Drafted,
            // Nothing was saved: it has failed, others have changed the same places, or the draft was like that already.
            _ => return Box::pin(async {}),
        };
        if event == Event::Opened {
            self.session.note_opened(self.noted.form.as_deref().unwrap_or_default());
        }
        match failure {
            None => self.set(Progress::Done),
            // The vote for a proposal can fail, which exists then all the same.
            Some(_) if self.progress() == Progress::Done => {}
            Some(why) if why.status() >= 500 => self.set(Progress::Delayed),
            Some(_) => self.set(Progress::Failed),
        }
        let entry = Entry {
            transactions: written.iter().map(ToString::to_string).collect(),
            note: failure.map(Failure::message).or_else(|| self.noted.note.clone()),
            ..self.entry(event)
        };
        // The record has the beginning. While it cannot be written, nothing else is signed.
        Box::pin(self.desk.note(entry))
    }
}
