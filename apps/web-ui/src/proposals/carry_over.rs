//! Asks what a vote for a replacement carries over, and signs it (D189).

use std::collections::BTreeMap;

use client::Action;
use tasks::voting::decisions::CarryOffer;

use crate::{context::PartContext, user};

/// Prefix of the voting form's fields, which is followed by an item's digest.
const FIELD_PREFIX: &str = "carry.";

/// Returns what the viewer's approval would carry over. In a team portal, each item needs its own role and second
/// approver, so a vote carries nothing over.
pub(crate) async fn offer(
    proposal: &str,
    actions: &[Action],
    context: &PartContext,
) -> client::Result<Option<CarryOffer>> {
    if user::current_user().is_some() {
        return Ok(None);
    }
    CarryOffer::read(proposal, actions, context.service()).await
}

/// Reads the choices from a voting form's fields.
pub(crate) fn chosen(fields: &BTreeMap<String, String>) -> BTreeMap<String, bool> {
    let choice =
        |(name, value): (&String, &String)| Some((name.strip_prefix(FIELD_PREFIX)?.to_owned(), value == "yes"));
    fields.iter().filter_map(choice).collect()
}

/// Returns the stored choices that can be signed now. A failure hides nothing, because each item is also a task.
pub(crate) async fn due(context: &PartContext) -> Vec<CarryOffer> {
    if user::current_user().is_some() {
        return Vec::new();
    }
    CarryOffer::due(context.service()).await.unwrap_or_default()
}

/// Stores any `chosen` items of a member that has voted for the proposal, and signs its choices if it is accepted.
pub(super) async fn sign(
    proposal: &str,
    chosen: BTreeMap<String, bool>,
    context: &PartContext,
) -> Result<(), agent::Failure> {
    if user::current_user().is_some() {
        return Ok(());
    }
    if !chosen.is_empty() {
        CarryOffer::keep(proposal, chosen, context.service())?;
    }
    if context.service().carry_choices()?.contains_key(proposal) {
        context.session.signed(|service| async move { CarryOffer::sign_due(Some(proposal), &service).await }).await?;
    }
    Ok(())
}
