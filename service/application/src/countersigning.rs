//! The endpoints with which owners countersign a contract's disclosures (see [`protocol::countersigning`]).

pub mod audit;
pub(crate) mod chain;
mod last_link;
pub mod status;
pub(crate) mod unlocking;

use crypto::PublicKey;
use handler::{ApiError, Caller, Output, Request, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    countersigning::{Countersigner, LEVEL, Link, MESSAGE_TYPE, Nomination, Position},
    custody,
    locks::{DepositLock, KeyedCheckpoint},
};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::{
    attested::{AttestedContext, AttestedResult, hold::unique_event},
    authorisation::{authorise_write, require_active_member},
    format_level::require_level,
    option_status::NOT_ACCEPTED,
    records::{self, ACCEPTED_CONTRACTS, invalid},
    signed_message, terms,
};
use chain::Chain;
pub use last_link::{SpareKey, post_last_link};
pub(crate) use last_link::{departure, require_no_departure};

/// The private table that maps `MEMBER.CONTRACT` to the [`Position`] of a countersigner's latest withdrawal.
const LAST_WITHDRAWALS: Table<Position> = Table::plain("countersigned_withdrawals");

/// Maximum size of a signed nomination, in bytes.
const MAX_REQUEST_BYTES: usize = 4096;

/// A nomination whose deposit has yet to be checked against the end of the custody chain.
pub(crate) struct PendingNomination {
    link: Position,
    is_new: bool,
}

impl PendingNomination {
    /// Extends the custody chain if the countersigner or its key for results is new. Returns the deposit's link, which ties the profile to a copy
    /// that has the new secret.
    pub(crate) fn complete(self, tx: &mut Tx) -> Result<Position> {
        if self.is_new {
            // The link hashes an event that no other copy can contain.
            custody::record_countersigner(tx, &self.link.digest).map_err(ApiError::internal)?;
        }
        Ok(self.link)
    }
}

/// Makes the caller a countersigner of the contract's lineage, in the transaction that stores its deposit. Only a party
/// can do so, because a countersigner can stop the contract.
///
/// # Errors
/// 400 `InvalidInput`, `ContractNotAccepted` or `UpgradeIncomplete`; 403 `CallerNotAuthorized`, `NotParty` or
/// `OwnerLeft`; 409 `CountersignerExists`.
pub(crate) fn nominate(
    tx: &mut Tx,
    caller: &Caller,
    contract: &str,
    (request, lock): (&Value, Option<&DepositLock>),
    context: &AttestedContext,
) -> Result<PendingNomination> {
    require_level(tx, LEVEL, "countersigning")?;
    require_active_member(tx, caller)?;
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Err(ApiError::bad_request(NOT_ACCEPTED.0, NOT_ACCEPTED.1));
    }
    let latest = terms::latest(tx, contract)?;
    let in_force = terms::read_terms(tx, &latest)?;
    if !terms::effective_parties(tx, &in_force)?.contains(&caller.id) {
        return Err(terms::not_party(&caller.id, contract, "require its countersignature"));
    }
    let mut chain = Chain::read_or_new(tx, contract)?;
    let countersigner = Countersigner {
        public_key: nominated_key(tx, &caller.id, chain.contract(), request)?,
        request: records::text(request, "countersigner")?.to_owned(),
    };
    let signer = chain.signer_id(tx, &caller.id)?.unwrap_or_else(|| caller.id.clone());
    let known = chain.countersigners().get(&signer);
    let mut is_new = known.is_none();
    match known {
        Some(known) if known.public_key == countersigner.public_key => {}
        Some(_) => {
            let message = format!(
                "Nothing was stored, because another profile countersigns for you under contract '{contract}'. Provide \
                 the data from that profile, or make this profile its successor."
            );
            return Err(ApiError::new(409, codes::COUNTERSIGNER_EXISTS, message));
        }
        None if chain.has_key(&countersigner.public_key) => {
            return Err(invalid("Another member countersigns with this key."));
        }
        None => chain.add_countersigner(tx, &caller.id, countersigner),
    }
    if let Some(lock) = lock
        && unlocking::set_result_key(tx, &chain, &signer, Some(&lock.result_key))?
    {
        // Audits expect this write with the custody entry, which keeps clean rooms from copies that would not lock results.
        chain.write_countersigners(tx);
        is_new = true;
    }
    let event = unique_event(tx, context);
    Ok(PendingNomination { link: chain.append(tx, &*event, Link::default())?, is_new })
}

/// Refuses to store or release an owner's secret while the terms require a countersigning key that it has not nominated.
///
/// # Errors
/// 403 `PolicyNotApproved`, which released clean rooms understand as "the owner must store it again".
pub(crate) fn require_nomination(tx: &mut Tx, contract: &str, owner: &str) -> Result {
    let latest = terms::latest(tx, contract)?;
    let in_force = terms::read_terms(tx, &latest)?;
    for listed in in_force.countersigners() {
        let chain = Chain::read_or_new(tx, contract)?;
        let listed = chain.current_id(tx, listed)?;
        if listed == chain.current_id(tx, owner)? && chain.signer_id(tx, &listed)?.is_none() {
            let message = format!(
                "Contract '{latest}' requires the owner's countersignature. The owner must provide its data with a \
                 countersigning key."
            );
            return Err(ApiError::forbidden(protocol::consent::code::POLICY_NOT_APPROVED, message));
        }
    }
    Ok(())
}

/// Verifies a member's signed [`Nomination`] for the lineage that starts with `contract`, and returns the key.
fn nominated_key(tx: &mut Tx, member: &str, contract: &str, request: &Value) -> Result<String> {
    require_no_departure(tx, contract, Some(member))?;
    let message = signed_message::decode(request, MAX_REQUEST_BYTES)?;
    let certificate = signed_message::member_certificate(tx, member);
    let payload = signed_message::verify(&message, MESSAGE_TYPE, member, &certificate)
        .map_err(|why| invalid(format!("The message in countersigner {why}.")))?;
    let nomination = payload.and_then(|payload| Nomination::deserialize(payload).ok());
    let is_valid = |given: &Nomination| given.contract_id == contract && PublicKey::from_pem(&given.public_key).is_ok();
    nomination.filter(is_valid).map(|given| given.public_key).ok_or_else(|| {
        invalid(format!(
            "The message in countersigner must be {{contractId, publicKey}}, with the ID '{contract}' and a PEM-encoded \
             ECDSA key."
        ))
    })
}

/// `POST /app/contracts/{contractId}/checkpoints`: records a countersigner's checkpoint, which releases every request and
/// result that waits for it. A checkpoint that is not the countersigner's latest has no effect. Keys count only if
/// the caller is the owner of their locks.
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `InvalidInput`; 409 `CheckpointInvalid`.
pub fn post_checkpoint(
    tx: &mut Tx,
    caller: &Caller,
    request: Request<'_, KeyedCheckpoint>,
    context: &mut AttestedContext,
) -> AttestedResult {
    authorise_write(tx, caller)?;
    let KeyedCheckpoint { checkpoint, unlock } = request.read()?;
    let mut chain = Chain::read_or_new(tx, request.param("contractId"))?;
    chain.record(tx, checkpoint)?;
    if let Some((signer, sent)) = chain.signer_id(tx, &caller.id)?.zip(unlock) {
        unlocking::receive(tx, context, &chain, &signer, sent)?;
    }
    Ok(Output::empty().into())
}

/// Appends a withdrawal to the chain if the caller countersigns, so that no copy without the withdrawal can use a later
/// checkpoint. Returns the new link's position.
pub(crate) fn note_withdrawal(tx: &mut Tx, caller: &Caller, contract: &str) -> Result<Option<Position>> {
    let Some(mut chain) = Chain::read(tx, contract)? else {
        return Ok(None);
    };
    let Some(signer) = chain.signer_id(tx, &caller.id)? else {
        return Ok(None);
    };
    let link = Link { withdrawn_by: Some(caller.id.clone()), ..Link::default() };
    // An old copy must not be able to repeat a link that the caller has countersigned for an earlier withdrawal.
    let event = crypto::random_bytes::<32>().map_err(ApiError::internal)?;
    let position = chain.append(tx, &event, link)?;
    LAST_WITHDRAWALS.put(tx, &format!("{signer}.{}", chain.contract()), &position);
    Ok(Some(position))
}

/// Returns the response to a change of consent, which has a body only for a countersigner's withdrawal.
pub(crate) fn consent_response(withdrawal: Option<Position>) -> Output {
    withdrawal.map_or_else(Output::empty, |link| Output::json(&json!({ "link": link })))
}
