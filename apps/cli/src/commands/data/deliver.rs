//! `cgs data deliver`, and the choice of `cgs data provide` to deliver files through the service's machine.

use itertools::Itertools;
use operations::data::{
    Owner,
    provide::{self, Content, Delivery},
};
use serde_json::json;
use toolkit::{
    error::{Result, bail},
    output::confirmation,
};

use crate::context::{Context, Session};

/// The options of `cgs data provide` that answer its question about delivery.
#[derive(Debug, clap::Args)]
pub(super) struct DeliveryOptions {
    /// Deliver your encrypted files for this contract and its replacements through the service's machine, whose host
    /// can keep copies of files that you delete [default: as before, or else asked on a terminal]
    #[arg(long, conflicts_with_all = ["to", "no_deliver"])]
    deliver: bool,
    /// Send your encrypted files for this contract and its replacements yourself
    #[arg(long)]
    no_deliver: bool,
}

impl DeliveryOptions {
    /// Returns the offer for `content`, if it could be delivered. An owner that sends the file itself does not depend on
    /// the node that keeps files.
    pub(super) async fn offer(
        &self,
        contract: &str,
        content: &Content,
        has_directory: bool,
        owner: &Owner<'_>,
    ) -> Result<Option<Delivery>> {
        if self.no_deliver {
            Delivery::choose(contract, false, owner)?;
        }
        if self.no_deliver || has_directory || content.has_parts() {
            return Ok(None);
        }
        Delivery::offered(contract, owner).await
    }

    /// Applies the owner's answer to `offer`, and returns the answer if it is a new one.
    pub(super) fn answer(&self, offer: Option<&mut Delivery>) -> Result<Option<bool>> {
        if self.deliver && offer.is_none() {
            bail!(
                "nothing was provided, because --deliver needs a single file, a profile without a store, an accepted \
                 contract that admits only trusted hosts, and a node that keeps files. Omit the option"
            );
        }
        let Some(offer) = offer else { return Ok(None) };
        let mut answer = self.deliver.then_some(true);
        if answer.or(offer.choice).is_none() {
            answer = confirmation::ask(&format!("deliver through the service's machine? {}", Delivery::RISK))?;
        }
        offer.choice = answer.or(offer.choice);
        Ok(answer)
    }
}

pub(super) async fn run(ids: &str, session: &Session, context: &Context) -> Result {
    let owner = context.owner(session)?;
    let contracts: Vec<&str> = ids.split(',').unique().collect();
    let is_list = ids.contains(',');
    // A replaced contract must be refused before the first upload, because the command then runs again.
    for &contract in contracts.iter().filter(|_| is_list) {
        provide::refuse_replaced(contract, session.contract_terms(contract).await?.replaced_by)?;
    }
    for contract in contracts {
        let granted = session.described_inputs(contract).await?;
        let uploaded = Box::pin(provide::deliver_missing(contract, &owner)).await?;
        let mut provided = provide::provided(contract, &owner).await?;
        provided.retain(|data| granted.iter().any(|grant| grant.file.as_ref() == Some(&data.object)));
        let by_hand: Vec<String> = provided.iter().map(provide::ProvidedData::address).collect();
        let value = json!({ "contractId": contract, "uploaded": uploaded, "forOperator": by_hand });
        let mut lines: Vec<String> = uploaded.iter().map(|name| format!("uploaded {name}")).collect();
        lines.extend(provided.iter().map(|data| {
            let parts = if data.parts.is_empty() { "" } else { ", with the folder of its parts" };
            format!("for the clean room's operator: {}{parts}", data.address())
        }));
        let text = if lines.is_empty() { "this profile has no file to deliver".to_owned() } else { lines.join("\n") };
        match is_list {
            true => context.output.entry(&value, || format!("{contract}:\n{text}"))?,
            false => context.show(&value, || text)?,
        }
    }
    Ok(())
}
