//! `cgs service rotate-pod-authority`: proposes a new certificate authority for pods.

use client::{Action, Body};
use protocol::stale_keys::POD_AUTHORITY_BUNDLE;
use serde::Deserialize;
use tasks::error::Result;

use crate::{
    context::{Context, Session},
    support::voting::{self, ProposeOptions},
};

#[derive(Deserialize)]
struct Successor {
    certificate: String,
}

/// Has the service prepare a new CA, and proposes its certificate.
pub(super) async fn rotate(proposing: ProposeOptions, session: &Session, context: &Context) -> Result {
    let response = session.connection().post("/app/pods/authority/next", Body::Empty).await?;
    let successor: Successor = response.json("the new certificate authority for pods")?;
    let action = Action::set_ca_cert_bundle(POD_AUTHORITY_BUNDLE, &successor.certificate);
    voting::propose(session, context, &[action], proposing).await?;
    context.remark(
        "once the proposal is accepted, pods can connect only if their init data contains the new certificate, and \
         the contracts' policies must allow that init data\nnext: cgs service pod-authority > pods.pem",
    );
    Ok(())
}
