//! The member's signed acknowledgement of the current service state.

use client::{
    ClientError,
    assessment::{Assessment, Judged, Verdict},
    custody::Acknowledge,
};
use serde::Deserialize;
use text_diff::sentence;

use super::assess_current_state;
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    page::redirect_to,
};

#[derive(Debug)]
pub(super) struct Confirmation {
    /// Digest of the service state shown on the page.
    pub(super) seen: String,
    /// Time of the member's last acknowledgement, in seconds since the Unix epoch.
    pub(super) at: Option<i64>,
    /// Whether the caller is a member and the assessed state is acceptable to sign.
    pub(super) is_possible: bool,
    /// Whether this is the member's first acknowledgement, which activates the member.
    pub(super) is_first: bool,
}

impl Confirmation {
    pub(super) fn new(visit: &PageContext, assessment: &Assessment) -> Self {
        let me = visit.my_record();
        Self {
            seen: seen(&without_transaction_id(&assessment.judged)),
            at: visit.site.last_confirmation(),
            is_possible: me.is_some() && assessment.verdict() != Verdict::NotAsExpected,
            is_first: me.is_some_and(|me| !me.is_active()),
        }
    }
}

/// Returns the assessed state with its transaction ID cleared, so that states read at different times can be compared.
fn without_transaction_id(judged: &Judged) -> Judged {
    Judged { transaction_id: String::new(), ..judged.clone() }
}

#[derive(Debug, Deserialize)]
pub(super) struct StateForm {
    pub(super) seen: String,
}

/// Signs an acknowledgement of the service state that the page displayed.
pub(super) async fn sign(visit: PageContext, Form(form): Form<StateForm>) -> Result {
    let assessment = assess_current_state(visit.service()).await?;
    check_seen("The service", &form.seen, &without_transaction_id(&assessment.judged))?;
    if assessment.verdict() == Verdict::NotAsExpected {
        return Err(Refusal::changed("The service does not match what was agreed, so nothing was sent."));
    }
    let judged = assessment.judged;
    let signed = visit.session.signed(|service| async move {
        let signed = service.activate_with(&judged, &Acknowledge::default()).await?;
        // Report a changed state as an error, so that it cannot be mistaken for a successful acknowledgement.
        signed.map_err(|changes| ClientError::Refused {
            status: 409,
            code: "StateChanged".into(),
            message: sentence(&changes.join("; ")),
        })
    });
    match signed.await {
        Err(why) if why.status() == 409 => return Err(Refusal::changed(why.message())),
        Err(why) if why.blocking_findings().is_some() => {
            return Err(Refusal::from(why).with_next_step("/ui/start".into(), "Check the service"));
        }
        signed => signed?,
    };
    visit.site.remember_confirmation();
    Ok(redirect_to("/ui/service#confirmation"))
}
