//! Reauthentication before signing. The form is saved during the sign-in and shown again afterwards.

use askama::filters::Safe;
use axum::response::Response;
use http::StatusCode;
use web_ui::Act;

use super::{Visitor, has_changed};
use crate::{
    config::can_wait,
    pages::{AgainPage, Problem, show},
    pending_approvals::{Fields, field, page_of},
    saved_forms::Written,
    server::sign_in,
};

impl Visitor<'_> {
    /// Sends the user to sign in again, then back to the form that they were signing.
    pub(super) fn prove_again(&self, act: Act, form: &str, fields: Fields) -> Response {
        if act == Act::Ask {
            let to = web_ui::ask_page(form, &fields);
            return self.lead_to_sign_in(&to, "Your question will still be filled in when you return.");
        }
        let kept = can_wait(act).then(|| {
            self.desk.written().keep(Written {
                form: form.to_owned(),
                fields,
                signer: Some(self.session.who.id.clone()),
            })
        });
        match kept.flatten() {
            Some(to) => self.lead_to_sign_in(&to, "You can finish signing when you return."),
            // The form could not be saved, because it contains a key or is too large.
            None => self.lead_to_sign_in(
                page_of(form),
                "You will need to fill in the form again, because it could not be saved.",
            ),
        }
    }

    /// Returns a page that explains why the user must sign in again, with a link to do so. `after` describes what
    /// happens on returning to the page `to`.
    pub(super) fn lead_to_sign_in(&self, to: &str, after: &str) -> Response {
        let minutes = match self.desk.signing_minutes() {
            1 => "minute".to_owned(),
            minutes => format!("{minutes} minutes"),
        };
        let why = format!("To sign, you must have signed in within the last {minutes}. {after}");
        let page = Problem {
            label: "Not signed yet",
            ..Problem::new("Confirm your identity by signing in again.", &why)
        };
        page.with_next(&sign_in(to), "Sign in again")
            .page(Some(&self.framed()), StatusCode::FORBIDDEN)
    }

    /// Shows the form that the user was signing before reauthenticating, with the current version of its page.
    pub(super) async fn sign_after_all(&self, written: &Written) -> Response {
        let act = self.desk.pages().forms.act(&written.form);
        let may_sign = act.is_some_and(|act| self.roles.acts().contains(&act));
        if written.signer.as_ref() != Some(&self.session.who.id) || !may_sign {
            let why = "Only the colleague who started this action can finish signing it.";
            return self.refuse(StatusCode::FORBIDDEN, "You cannot sign this.", why);
        }
        let (status, view) = self.read(&written.form, &written.fields).await;
        let intent = view.intent(&written.form, &written.fields);
        let is_same = status == StatusCode::OK && !has_changed(field(&written.fields, "seen"), status, &view);
        let page = AgainPage {
            intent: intent.filter(|_| is_same),
            is_readable: status == StatusCode::OK || status == StatusCode::NOT_FOUND,
            form: &written.form,
            page: page_of(&written.form),
            form_token: self.desk.pages().form_token(),
            fields: &written.fields,
            texts: web_ui::long_texts_of(&written.fields),
            reading: Safe(view.content.as_str()),
        };
        show(Some(&self.framed()), StatusCode::OK, "Not signed yet", &page)
    }
}
