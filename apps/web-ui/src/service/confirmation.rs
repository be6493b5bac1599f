//! The member's signed acknowledgement of the current service state.

use client::{
    ClientError,
    assessment::{Assessment, Judged, Verdict},
};
use serde::Deserialize;
use text_diff::sentence;

use super::present_state;
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    page::lead_to,
};

/// What a page shows of it.
#[derive(Debug)]
pub(super) struct Confirmation {
    /// Digest of the state on the page.
    pub(super) seen: String,
    /// Time of the last signature, in seconds since 1970.
    pub(super) at: Option<i64>,
    /// Whether the caller is a member, and the state is one to sign.
    pub(super) is_possible: bool,
    /// Whether the member joins with it.
    pub(super) is_first: bool,
}

impl Confirmation {
    pub(super) fn new(visit: &PageContext, assessment: &Assessment) -> Self {
        let me = visit.my_record();
        Self {
            seen: seen(&state(&assessment.judged)),
            at: visit.site.confirmed(),
            is_possible: me.is_some() && assessment.verdict() != Verdict::NotAsExpected,
            is_first: me.is_some_and(|me| !me.is_active()),
        }
    }
}

/// Returns the assessed state without the transaction in which it was read.
fn state(judged: &Judged) -> Judged {
    Judged {
        transaction_id: String::new(),
        ..judged.clone()
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct StateForm {
    pub(super) seen: String,
}

/// Signs the state that the page showed.
pub(super) async fn sign(visit: PageContext, Form(form): Form<StateForm>) -> Result {
    let assessment = present_state(visit.service()).await?;
    check_seen("The service", &form.seen, &state(&assessment.judged))?;
    if assessment.verdict() == Verdict::NotAsExpected {
        return Err(Refusal::changed(
            "The service does not match what was agreed, so nothing was sent.",
        ));
    }
    let judged = assessment.judged;
    let signed = visit.session.signed(|service| async move {
        let signed = service.activate(&judged).await?;
        // An error, so that nobody takes it for a signature.
        signed.map_err(|changes| ClientError::Refused {
            status: 409,
            code: "StateChanged".into(),
            message: sentence(&changes.join("; ")),
        })
    });
    match signed.await {
        Err(why) if why.status() == 409 => return Err(Refusal::changed(why.message())),
        signed => signed?,
    };
    visit.site.remember_confirmation();
    Ok(lead_to("/ui/service#confirmation"))
}
