//! Moving and leaving (D176).
//!
//! The host can replay a departure into any copy, which then waits for no checkpoint of the leaver, while a clean room
//! may still hold the leaver's key. A departure therefore ends, for good, everything that could involve the leaver's data.

use std::collections::BTreeMap;

use crypto::PublicKey;
use handler::{ApiError, Output, Request, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    countersigning::{LAST_LINK_LEVEL, LAST_LINKS, LastLink, Link, MAX_SUCCESSOR_BYTES, Successor, is_signature},
};

use super::{chain::Chain, unlocking};
use crate::{
    format_level::{has_level, require_level},
    principal::owner_of,
    run_consent::Removals,
    secrets,
    signed_consent::service_key,
    terms,
    withdrawals::Grant,
};

pub(super) const LINKS: Table<BTreeMap<String, LastLink>> = Table::plain(LAST_LINKS);

/// Returns a member's current spare key, which only governance can determine.
pub type SpareKey = fn(&mut Tx, &str) -> Option<String>;

/// `POST /app/contracts/{contractId}/lastlinks`: replaces a countersigner's key, or removes the countersigner and deletes
/// its secrets. The successor of a lost profile removes them too. The signature is the only credential, so that a former
/// member can leave too. A repetition has no effect.
///
/// # Errors
/// 400 `InvalidInput` or `UpgradeIncomplete`; 409 `CheckpointInvalid`.
pub fn post_last_link(tx: &mut Tx, request: Request<'_, LastLink>, spare_key: SpareKey) -> Result<Output> {
    let mut chain = Chain::read_or_new(tx, request.param("contractId"))?;
    let link = request.read()?;
    let key = |link: &LastLink| {
        let successor = link.successor.as_ref().map(|next| (next.public_key.clone(), next.replaces_lost_profile()));
        (link.member_id.clone(), successor)
    };
    if LINKS.get_or_default(tx, chain.contract())?.values().any(|known| key(known) == key(&link)) {
        return Ok(Output::empty());
    }
    let signer = chain.signer_id(tx, &link.member_id)?.unwrap_or_else(|| link.member_id.clone());
    let result_key = link.successor.as_ref().filter(|_| is_for_lost_profile(tx, &link)).map(|next| next.state.clone());
    let is_lost = result_key.is_some();
    let loses_keys = is_lost || link.successor.is_none();
    record(tx, &mut chain, link, spare_key)?;
    if !loses_keys {
        return Ok(Output::empty());
    }
    // A clean room can still hold a lost profile's data, so results stay locked.
    unlocking::set_result_key(tx, &chain, &signer, result_key.as_deref())?;
    let owner = chain.current_id(tx, &signer)?;
    for contract in &[vec![chain.contract().to_owned()], terms::successors(tx, chain.contract())?].concat() {
        for id in &secrets::ids(tx, contract) {
            if chain.current_id(tx, owner_of(id))? == owner {
                let was_data = secrets::is_data(tx, contract, id).unwrap_or(true);
                secrets::erase(tx, contract, id)?;
                Grant::Secret { contract, id }.record_withdrawal(tx);
                if is_lost {
                    Removals::record(tx, contract, id, was_data)?;
                }
            }
        }
    }
    Ok(Output::empty())
}

fn is_for_lost_profile(tx: &mut Tx, link: &LastLink) -> bool {
    link.successor.as_ref().is_some_and(Successor::replaces_lost_profile) && has_level(tx, protocol::LEVEL_9)
}

/// Verifies a last link and makes its public writes, which audits repeat.
pub(super) fn record(tx: &mut Tx, chain: &mut Chain, link: LastLink, spare_key: SpareKey) -> Result {
    require_level(tx, LAST_LINK_LEVEL, "moving or leaving as a countersigner")?;
    let refused = |why| ApiError::new(409, codes::CHECKPOINT_INVALID, format!("The last link {why}."));
    let member = chain.signer_id(tx, &link.member_id)?.unwrap_or_else(|| link.member_id.clone());
    let signer = chain.countersigners().get(&member).cloned();
    let mut signer = signer.ok_or_else(|| refused("is not that of one of the contract's countersigners"))?;
    let statement = link.statement(&service_key(tx).unwrap_or_default(), chain.contract());
    let spare = spare_key(tx, &link.member_id).filter(|_| link.successor.is_none() || is_for_lost_profile(tx, &link));
    if !spare.iter().chain([&signer.public_key]).any(|key| is_signature(&link.signature, &statement, key)) {
        return Err(refused("is not signed with the member's present countersigning key or spare key"));
    }
    if let Some(Successor { position, state, public_key }) = &link.successor {
        let is_too_long = state.len() + public_key.len() > MAX_SUCCESSOR_BYTES;
        if is_too_long || PublicKey::from_pem(public_key).is_err() || chain.has_key(public_key) {
            return Err(refused("is too long, or has a key that is invalid or in use"));
        }
        if !chain.links_from(tx, chain.signed_by(&member))?.iter().any(|known| known.position == *position) {
            return Err(refused("belongs to another copy of the service"));
        }
        signer.public_key.clone_from(public_key);
        chain.add_countersigner(tx, &member, signer);
        chain.append(tx, statement.as_bytes(), Link::default())?;
    } else {
        chain.remove_countersigner(tx, &member);
    }
    let mut links = LINKS.get_or_default(tx, chain.contract())?;
    links.insert(member, link);
    LINKS.put(tx, chain.contract(), &links);
    Ok(())
}

/// Returns the 403 `OwnerLeft` error if `owner` has left a contract's lineage. Without an owner, or for a clean room's
/// secrets, every departure counts.
pub(crate) fn departure(tx: &mut Tx, contract: &str, owner: Option<&str>) -> Result<Option<ApiError>> {
    if tx.is_empty(LAST_LINKS) {
        return Ok(None);
    }
    let chain = Chain::read_or_new(tx, contract)?;
    let owner = owner.filter(|owner| *owner != secrets::CLEAN_ROOM);
    let owner = owner.map(|owner| chain.current_id(tx, owner)).transpose()?;
    for member in departed(tx, &chain)? {
        if owner.as_ref().is_none_or(|owner| *owner == member) {
            let message = format!(
                "Countersigner m[{member}] has left contract '{contract}', so nothing that could involve its data is \
                 possible any more. That needs a new contract, which does not replace this one and starts with full budgets."
            );
            return Ok(Some(ApiError::forbidden(codes::OWNER_LEFT, message)));
        }
    }
    Ok(None)
}

/// Returns the current IDs of the members that have left a chain's lineage.
pub(super) fn departed(tx: &mut Tx, chain: &Chain) -> Result<Vec<String>> {
    let links = LINKS.get_or_default(tx, chain.contract())?;
    links.iter().filter(|(_, link)| link.successor.is_none()).map(|(member, _)| chain.current_id(tx, member)).collect()
}

/// Like [`departure`], but returns the obstacle as an error.
pub(crate) fn require_no_departure(tx: &mut Tx, contract: &str, owner: Option<&str>) -> Result {
    departure(tx, contract, owner)?.map_or(Ok(()), Err)
}
