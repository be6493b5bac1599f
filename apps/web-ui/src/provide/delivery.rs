//! The form with which an owner chooses to deliver its files through the service's machine, and sends them again.

use std::sync::Arc;

use agent::Agent;
use askama::Template;
use axum::extract::Path;
use client::Service;
use serde::Deserialize;
use tasks::{
    data::{
        owner_store::ProfileStore,
        provide::{Delivery, Destination, PendingFiles, ProvidedData, is_outbox},
    },
    error::TaskError,
};

use super::page_url;
use crate::{
    context::PageContext,
    error_page::Result,
    form::Form,
    owner::{AgentOwner, failed},
    page::redirect_to,
    user::describe_signature,
};

/// The words that extend the description of a signature with the delivery.
pub(crate) const INTENT_SUFFIX: &str = ", deliver it through the service's machine";

#[derive(Template)]
#[template(path = "contracts/delivery.html")]
pub(super) struct DeliverySection<'a> {
    /// URL of the form.
    pub(super) address: String,
    pub(super) form_token: &'a str,
    pub(super) is_agreed: bool,
    pub(super) pending: PendingFiles,
}

#[derive(Debug, Deserialize)]
pub(super) struct DeliveryFields {
    agrees: bool,
}

/// Returns the offer for the viewer's files under a contract, if there is one.
pub(crate) async fn offered(visit: &PageContext, contract: &str) -> client::Result<Option<Delivery>> {
    let owner = AgentOwner::new(&visit.site.agent);
    Box::pin(Delivery::offered(contract, &owner.on(visit.service()))).await.map_err(failed)
}

/// Returns whether an upload form asks about delivery, which it does until the owner has chosen.
pub(crate) fn is_undecided(offer: Option<&Delivery>) -> bool {
    offer.is_some_and(|offer| offer.choice.is_none())
}

/// Like [`offered`], with an upload form's box as the owner's first answer.
pub(crate) async fn answered(visit: &PageContext, contract: &str, is_ticked: bool) -> client::Result<Option<Delivery>> {
    let mut offer = offered(visit, contract).await?;
    if let Some(offer) = &mut offer {
        offer.choice.get_or_insert(is_ticked);
    }
    Ok(offer)
}

/// Returns the store to which a file for `destination` is written.
pub(crate) fn store(destination: &Destination, agent: &Agent) -> tasks::error::Result<ProfileStore> {
    destination.store(|| agent.page_files().map_err(|why| TaskError::usage(why.message())))
}

/// Returns whether a version's file goes through the service's machine.
pub(crate) fn is_delivered(data: &ProvidedData, agent: &Agent) -> bool {
    agent.profile().is_some_and(|(profiles, name)| is_outbox(&data.store, Some((&profiles, name.as_str()))))
}

pub(super) async fn choose(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(DeliveryFields { agrees }): Form<DeliveryFields>,
) -> Result {
    let contract = contract.as_str();
    let owner = &AgentOwner::new(&visit.site.agent);
    if !agrees {
        visit.service().contract(contract).await?;
        Delivery::choose(contract, false, &owner.on(visit.service())).map_err(failed)?;
    } else if offered(&visit, contract).await?.is_some() {
        describe_signature(&format!("deliver the encrypted files for {contract} through the service's machine"));
        // The agreement is saved only after a team portal has checked the role and any second approval.
        let sending = |service: Arc<Service>| async move {
            Delivery::choose(contract, true, &owner.on(&service)).map_err(failed)?;
            let owner = owner.on(&service);
            let pending = Box::pin(PendingFiles::read(contract, &owner)).await.map_err(failed)?;
            Box::pin(pending.upload(contract, &owner)).await.map_err(failed)
        };
        visit.session.signed(sending).await?;
    }
    Ok(redirect_to(&page_url(contract)))
}
