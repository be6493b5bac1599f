//! Moves countersigning to another profile, or ends it (D176). The profile durably stops signing before it sends anything.

use connection::path;
use protocol::{
    codes,
    consent::service_key_digest,
    countersigning::{ChainQuery, LastLink, Successor},
};
use serde_json::json;

use super::{ChainStatus, StateFile, SuccessorOffer};
use crate::{Body, ClientError, Result, Service, SpareKey};

impl Service {
    /// Prepares this profile to take over from the one that countersigns a contract for the caller, or else every contract.
    /// It takes over in its next [round](Self::countersign) after the [move](Self::move_countersigning).
    ///
    /// # Errors
    /// 400 `InvalidInput` unless another profile countersigns for the caller, and this one never has.
    pub async fn prepare_successor(&self, contract: Option<&str>) -> Result<SuccessorOffer> {
        let (file, member) = self.own_state().await?;
        let mut chains = self.countersigners().await?;
        let is_named = |chain: &ChainStatus| contract.is_none_or(|named| chain.contracts().any(|id| id == named));
        chains.retain(|chain| chain.countersigner(member).is_some() && is_named(chain));
        let mut offer = SuccessorOffer::default();
        for chain in &chains {
            let keys = file.offer(&chain.contract_id, &chain.contracts().cloned().collect::<Vec<_>>())?;
            offer.0.extend(keys.map(|keys| (chain.contract_id.clone(), keys)));
        }
        match (chains.is_empty(), offer.0.is_empty()) {
            (true, _) => Err(refusal("You do not countersign such a contract.")),
            (_, true) => Err(refusal("This profile has already countersigned there. Use a new profile.")),
            _ => Ok(offer),
        }
    }

    /// Hands the countersigning of a contract, or else of all in the offer, over to a [successor](Self::prepare_successor),
    /// with the position, the withdrawals, the pinned receipt and the lock keys. After a failure, this can be repeated with
    /// the same successor only. Returns the IDs of the lineages' first contracts.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the code is wrong, a node is too old, or this profile does not sign for this copy.
    pub async fn move_countersigning(
        &self,
        contract: Option<&str>,
        offer: &SuccessorOffer,
        code: &str,
    ) -> Result<Vec<String>> {
        let (file, member) = self.own_state().await?;
        if !code.eq_ignore_ascii_case(&offer.code(member)) {
            return Err(refusal("The code does not match these keys and this member."));
        }
        let (_, chains) = self.poll(&file, None).await?;
        // The receipt of the profile's last vote may not have arrived.
        if !self.pins()?.is_empty() {
            Box::pin(self.pin_all_seen()).await?;
        }
        let state = file.read()?;
        let mut moved = Vec::new();
        for chain in
            chains.value.iter().filter(|chain| contract.is_none_or(|id| chain.contracts().any(|own| own == id)))
        {
            let first = &chain.contract_id;
            let Some((own, keys)) = state.lineage(first).zip(offer.0.get(first)) else { continue };
            file.add_exposures(first, self.exposures(chain.contracts().chain(&own.contracts))?)?;
            let next = file.hand_over(chain, member, keys)?.ok_or_else(|| ClientError::Refused {
                status: 400,
                code: codes::INVALID_INPUT.into(),
                message: format!(
                    "Contract {first:?} has not moved, because this profile does not countersign it for this service, \
                     or no longer does. Countersign once, then retry."
                ),
            })?;
            self.send_last_link(&file, first, Some(next), None).await?;
            moved.push(first.clone());
        }
        if moved.is_empty() {
            Err(refusal("This profile countersigns no such contract of the successor."))
        } else {
            Ok(moved)
        }
    }

    /// Makes this profile the successor of a lost one, for the contracts in its own `offer`. That removes the member's
    /// secrets and closes their results. The profile then counts as [restored](super::Verdict::Restored).
    ///
    /// # Errors
    /// 409 `CheckpointInvalid` if `spare` is not the member's spare key, or a node is too old.
    pub async fn replace_lost_profile(&self, offer: &SuccessorOffer, spare: &SpareKey) -> Result<()> {
        let (file, _) = self.own_state().await?;
        for chain in self.countersigners().await? {
            if let Some((keys, end)) = offer.0.get(&chain.contract_id).zip(chain.links.last()) {
                let public_key = keys.countersigning.to_pem();
                let next = Successor { position: end.position.clone(), state: keys.transfer.to_pem(), public_key };
                self.send_last_link(&file, &chain.contract_id, Some(next), Some(spare)).await?;
            }
        }
        Ok(())
    }

    /// Ends the caller's countersigning of a contract, and with it every use of the caller's data under that contract and
    /// its replacements, for good. Any other profile than the countersigning one needs the member's `spare` key.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the profile has no key for the contract, or a node is too old; 409 `CheckpointInvalid`.
    pub async fn leave_countersigning(&self, contract: &str, spare: Option<&SpareKey>) -> Result<()> {
        let (file, _) = self.own_state().await?;
        let first = self.first_contract(&file, contract).await?;
        file.leave(&first)?;
        self.send_last_link(&file, &first, None, spare).await
    }

    async fn send_last_link(
        &self,
        file: &StateFile,
        first: &str,
        successor: Option<Successor>,
        spare: Option<&SpareKey>,
    ) -> Result<()> {
        let member_id = self.connection().identity()?.id().to_owned();
        let mut link = LastLink { member_id, successor, signature: String::new() };
        let statement = link.statement(&service_key_digest(self.connection().service()), first);
        link.signature = hex::encode(match spare {
            Some(spare) => spare.sign(statement).await?,
            None => file.sign_text(first, &statement)?.ok_or_else(|| {
                refusal("This profile does not countersign this contract. Use the one that does, or your spare key.")
            })?,
        });
        let path = path::stored_contract(first)? + "/lastlinks";
        let answer = self.connection().send_repeatable(http::Method::POST, &path, Body::Json(json!(link))).await?;
        answer.success()?;
        file.receive(first, link.successor.as_ref()).map(drop)
    }

    /// Returns the state file and the caller's member ID.
    async fn own_state(&self) -> Result<(StateFile, &str)> {
        let own = self.countersigning_file().zip(self.calling_member()).ok_or(ClientError::NoIdentity)?;
        if self.chains(&ChainQuery::default()).await.is_ok_and(|chains| chains.last_links.is_none()) {
            return Err(refusal("A countersigner can move or leave only after all nodes have been upgraded."));
        }
        Ok(own)
    }

    /// Returns the ID of the first contract of a contract's lineage.
    async fn first_contract(&self, file: &StateFile, contract: &str) -> Result<String> {
        let mut first = file.read()?.first_contract(contract).cloned();
        if first.is_none() {
            first = match self.lineage(contract).await {
                // A former member can read nothing, but can still leave.
                Err(ClientError::Refused { status: 401, .. }) => None,
                lineage => lineage?.pop(),
            };
        }
        Ok(first.unwrap_or_else(|| contract.to_owned()))
    }
}

fn refusal(why: &str) -> ClientError {
    ClientError::Refused {
        status: 400,
        code: codes::INVALID_INPUT.into(),
        message: format!("Nothing has changed. {why}"),
    }
}
