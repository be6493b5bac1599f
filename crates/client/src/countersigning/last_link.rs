//! Moves countersigning to another profile, or ends it (D176). The profile durably stops signing before it sends anything.

use connection::path;
use crypto::PublicKey;
use protocol::{
    codes,
    consent::service_key_digest,
    countersigning::{ChainQuery, LastLink, Successor},
};
use serde_json::json;

use super::{ChainStatus, Role, StateFile};
use crate::{Body, ClientError, Result, Service, SpareKey};

impl Service {
    /// Prepares this profile to take over from the one that countersigns a contract for the caller. Returns the key and the
    /// code for [`Self::move_countersigning`]. This profile takes over in its next [round](Self::countersign) after that.
    ///
    /// # Errors
    /// 400 `InvalidInput` unless another profile countersigns for the caller, and this one never has.
    pub async fn prepare_successor(&self, contract: &str) -> Result<(PublicKey, String)> {
        let (file, first, member) = self.own_lineage(contract).await?;
        let chains = self.countersigners().await?;
        if !chains.iter().any(|chain| chain.contract_id == first && chain.countersigner(member).is_some()) {
            return Err(refusal("You do not countersign this contract."));
        }
        match file.add_lineage(&first, &[first.clone(), contract.to_owned()], Role::Successor)? {
            (Role::Successor, key) => Ok((key.clone(), successor_code(&first, member, &key))),
            _ => Err(refusal("This profile has already countersigned this contract. Use a new profile.")),
        }
    }

    /// Hands a contract's countersigning over to a [successor](Self::prepare_successor), with the position, the
    /// withdrawals and the pinned receipt. After a failure, this can be repeated with the same successor only.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the code is wrong, a node is too old, or this profile does not sign for this copy.
    pub async fn move_countersigning(&self, contract: &str, successor: &PublicKey, code: &str) -> Result<()> {
        let (file, first, member) = self.own_lineage(contract).await?;
        if !code.eq_ignore_ascii_case(&successor_code(&first, member, successor)) {
            return Err(refusal("The code does not match this key, contract and member."));
        }
        let (_, chains) = self.poll(&file, None).await?;
        let chain = chains.value.iter().find(|chain| chain.contract_id == first);
        let known = file.read()?.lineage(&first).map(|own| own.contracts.clone()).unwrap_or_default();
        let versions = chain.into_iter().flat_map(ChainStatus::contracts).chain(&known);
        file.add_exposures(&first, self.exposures(versions)?)?;
        // The receipt of the profile's last vote may not have arrived.
        if !self.pins()?.is_empty() {
            Box::pin(self.pin_all_seen()).await?;
        }
        let next = chain.map(|chain| file.hand_over(chain, member, successor)).transpose()?.flatten();
        let next = next.ok_or_else(|| {
            refusal(
                "This profile does not countersign for this service, or no longer does. Countersign once, then retry.",
            )
        })?;
        self.send_last_link(&file, &first, Some(next), None).await
    }

    /// Ends the caller's countersigning of a contract, and with it every use of the caller's data under that contract and
    /// its replacements, for good. Any other profile than the countersigning one needs the member's `spare` key.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the profile has no key for the contract, or a node is too old; 409 `CheckpointInvalid`.
    pub async fn leave_countersigning(&self, contract: &str, spare: Option<&SpareKey>) -> Result<()> {
        let (file, first, _) = self.own_lineage(contract).await?;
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

    /// Returns the state file, the first contract of a contract's lineage, and the caller's member ID.
    async fn own_lineage(&self, contract: &str) -> Result<(StateFile, String, &str)> {
        let (file, member) = self.countersigning_file().zip(self.calling_member()).ok_or(ClientError::NoIdentity)?;
        if self.chains(&ChainQuery::default()).await.is_ok_and(|chains| chains.last_links.is_none()) {
            return Err(refusal("A countersigner can move or leave only after all nodes have been upgraded."));
        }
        let mut first = file.read()?.first_contract(contract).cloned();
        if first.is_none() {
            first = match self.lineage(contract).await {
                // A former member can read nothing, but can still leave.
                Err(ClientError::Refused { status: 401, .. }) => None,
                lineage => lineage?.pop(),
            };
        }
        Ok((file, first.unwrap_or_else(|| contract.to_owned()), member))
    }
}

/// Returns 96 bits that bind a successor's key to one member and lineage.
fn successor_code(first: &str, member: &str, key: &PublicKey) -> String {
    let digest = crypto::sha256(json!([first, member, key.id()]).to_string().as_bytes());
    Vec::from_iter(digest.chunks(2).take(6).map(hex::encode)).join("-")
}

fn refusal(why: &str) -> ClientError {
    ClientError::Refused {
        status: 400,
        code: codes::INVALID_INPUT.into(),
        message: format!("Nothing has changed. {why}"),
    }
}
