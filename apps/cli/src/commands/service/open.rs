//! `cgs service open`.

use client::{Action, ServiceStatus};
use crypto::Certificate;
use hosting::proposals;
use serde_json::json;
use tasks::{error::Result, voting::decisions::ProposalBallot};

use crate::{
    context::{Context, Session},
    support::voting::ProposalOutcome,
};

pub(super) async fn run(session: &Session, context: &Context) -> Result {
    let network = session.network().await?;
    if network.service_status == ServiceStatus::Open {
        return context.show(&json!({ "status": "Open" }), || "the service is already open".into());
    }
    let actions = [opening_action(session).await?];
    let is_same = |open: &[Action]| open == actions;
    let open = proposals::find_open(session, is_same).await?;
    let proposal = match open {
        Some(proposal) => proposal,
        None => session.propose(&actions).await?,
    };
    let ballot = ProposalBallot::for_own_actions(&proposal.id, &actions, None);
    let after = if proposal.is_open() { ballot.sign(session).await?.proposal } else { proposal };
    ProposalOutcome::fetch(session, after).await?.print(context)
}

/// Returns the action that opens the service. The service certificate in the action always has the pinned public key.
async fn opening_action(session: &Session) -> Result<Action> {
    let pinned = session.connection().service();
    let shown = Certificate::from_pem(&session.service_info().await?.certificate)?;
    let certificate = if shown.spki_der() == pinned.spki_der() { &shown } else { pinned };
    Ok(Action::transition_service_to_open(None, &certificate.to_pem()))
}
