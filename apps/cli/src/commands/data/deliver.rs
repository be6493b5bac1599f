//! `cgs data deliver`, and the choice of `cgs data provide` to deliver files through the service's machine.

use itertools::Itertools;
use serde_json::json;
use tasks::{
    data::{
        Owner,
        provide::{self, Content, Delivery, PendingFiles},
    },
    error::{Result, bail},
};

use crate::{
    context::{Context, Session},
    output::confirmation,
};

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
        let pending = Box::pin(PendingFiles::read(contract, &owner)).await?;
        Box::pin(pending.upload(contract, &owner)).await?;
        if let Some(name) = pending.lost.last() {
            let provide = context.command(&format!("data provide {} PATH", crypto::shell_word(contract)));
            bail!("this profile does not have the encrypted file {name}. Provide the data again: {provide}");
        }
        let refreshable = pending.deliverable_if_refreshed();
        if !refreshable.is_empty() && matches!(Box::pin(Delivery::offered(contract, &owner)).await, Ok(Some(_))) {
            context.note(format!(
                "note: the service's machine cannot take {}, which you provided for sending by hand. To deliver it \
                 there, provide it again with --deliver. That makes a new version, which stops the jobs that are \
                 approved only for this one",
                refreshable.join(", ")
            ));
        }
        let uploaded = pending.uploadable();
        let by_hand: Vec<String> = pending.by_hand.iter().map(provide::ProvidedData::address).collect();
        let value = json!({ "contractId": contract, "uploaded": uploaded, "forOperator": by_hand });
        let mut lines: Vec<String> = uploaded.iter().map(|name| format!("uploaded {name}")).collect();
        lines.extend(pending.by_hand.iter().map(|data| {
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
