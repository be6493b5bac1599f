//! Reauthentication before signing. The form is saved during the sign-in and shown again afterwards.

use askama::filters::Safe;
use axum::response::Response;
use http::StatusCode;
use web_ui::{FormPermission, form_page_path};

use super::{UserContext, has_changed};
use crate::{
    config::supports_dual_approval,
    pages::{ProblemPage, ResumeSigningPage},
    pending_approvals::{Fields, field},
    saved_forms::SavedForm,
    server::sign_in_url,
};

impl UserContext<'_> {
    /// Sends the user to sign in again, then back to the form that they were signing.
    pub(super) fn reauthenticate(&self, act: FormPermission, form: &str, fields: Fields) -> Response {
        if act == FormPermission::Ask {
            let to = web_ui::prefilled_run_url(form, &fields);
            return self.reauthentication_page(&to, "Your query will still be filled in when you return.");
        }
        let kept = supports_dual_approval(act).then(|| {
            self.portal.saved_forms.save(SavedForm {
                form: form.to_owned(),
                fields,
                signer: Some(self.session.who.id.clone()),
            })
        });
        match kept.flatten() {
            Some(to) => self.reauthentication_page(&to, "You can finish signing when you return."),
            // The form could not be saved, because it contains a key or is too large.
            None => self.reauthentication_page(
                &form_page_path(form),
                "You will need to fill in the form again, because it could not be saved.",
            ),
        }
    }

    /// Returns a page that explains why the user must sign in again, with a link to do so. `after` describes what
    /// happens on returning to the page `to`.
    pub(super) fn reauthentication_page(&self, to: &str, after: &str) -> Response {
        let minutes = match self.portal.signing_minutes() {
            1 => "minute".to_owned(),
            minutes => format!("{minutes} minutes"),
        };
        let why = format!("To sign, you must have signed in within the last {minutes}. {after}");
        let page = ProblemPage {
            label: "Not signed yet",
            ..ProblemPage::new("Confirm your identity by signing in again.", &why)
        };
        page.with_next(&sign_in_url(to), "Sign in again").page(Some(&self.layout_user()), StatusCode::FORBIDDEN)
    }

    /// Shows the form that the user was signing before reauthenticating, with the current version of its page.
    pub(super) async fn resume_signing(&self, written: &SavedForm) -> Response {
        let act = self.portal.pages.forms.permission_for(&written.form);
        let may_sign = act.is_some_and(|act| self.roles.permissions().contains(&act));
        if written.signer.as_ref() != Some(&self.session.who.id) || !may_sign {
            let why = "Only the colleague who started this action can finish signing it.";
            return self.refuse(StatusCode::FORBIDDEN, "You cannot sign this.", why);
        }
        let (status, view) = self.render_form_page(&written.form, &written.fields).await;
        let intent = view.intent(&written.form, &written.fields);
        let is_same = status == StatusCode::OK && !has_changed(field(&written.fields, "seen"), status, &view);
        let page = ResumeSigningPage {
            intent: intent.filter(|_| is_same),
            is_readable: status == StatusCode::OK || status == StatusCode::NOT_FOUND,
            form: &written.form,
            page: &form_page_path(&written.form),
            form_token: self.portal.pages.form_token(),
            fields: &written.fields,
            texts: web_ui::long_texts_of(&written.fields),
            reading: Safe(view.content.as_str()),
        };
        self.render(StatusCode::OK, "Not signed yet", &page)
    }
}
