//! The endpoints with which owners countersign a contract's disclosures (see [`protocol::countersigning`]).

pub mod audit;
pub(crate) mod chain;
pub(crate) mod hold;

use std::collections::BTreeSet;

use crypto::PublicKey;
use handler::{ApiError, Caller, Output, Request, Result};
use kv::Tx;
use protocol::{
    SecretId, codes,
    consent::ConsentItem,
    countersigning::{
        COUNTERSIGNERS, ChainStatus, Checkpoint, Countersigner, CountersignerStatus, LEVEL, Link, MESSAGE_TYPE,
        Nomination, Position, WithdrawnItem,
    },
};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::{
    attested::AttestedContext,
    authorisation::{authorise, authorise_write, require_active_member},
    drafts::USER_DOCUMENT,
    format_level::require_level,
    option_status::{self, EXECUTION, NOT_ACCEPTED},
    records::{self, ACCEPTED_CONTRACTS, DocumentRecord, invalid},
    runtime_options, secrets, signed_message,
    terms::{self, EffectiveTerms},
};
use chain::Chain;

/// The private table that maps `MEMBER.CONTRACT` to the [`Position`] of a countersigner's latest withdrawal.
const LAST_WITHDRAWALS: &str = "countersigned_withdrawals";

/// Maximum size of a signed nomination, in bytes.
const MAX_REQUEST_BYTES: usize = 4096;

/// Maximum number of withdrawals that one query can check.
const MAX_WITHDRAWALS: usize = 4096;

/// Makes the caller a countersigner of the contract's lineage, in the transaction that stores its deposit. Only a party
/// can do so, because a countersigner can stop the contract. Returns the deposit's link, which ties the profile to a copy
/// that has the new secret.
///
/// # Errors
/// 400 `InvalidInput`, `ContractNotAccepted` or `UpgradeIncomplete`; 403 `CallerNotAuthorized` or `NotParty`; 409
/// `CountersignerExists`.
pub(crate) fn nominate(
    tx: &mut Tx,
    caller: &Caller,
    contract: &str,
    request: &Value,
    context: &AttestedContext,
) -> Result<Position> {
    require_level(tx, LEVEL, "countersigning")?;
    require_active_member(tx, caller)?;
    if !tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()) {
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
    match chain
        .signer_id(tx, &caller.id)?
        .and_then(|id| chain.countersigners().get(&id))
    {
        Some(known) if known.public_key == countersigner.public_key => {}
        Some(_) => {
            let message = format!(
                "Nothing was stored, because another profile countersigns for you under contract '{contract}'. Provide \
                 the data from that profile. If it is lost, withdraw your consent, and agree on a new contract that does \
                 not replace this one."
            );
            return Err(ApiError::new(409, codes::COUNTERSIGNER_EXISTS, message));
        }
        None if chain.has_key(&countersigner.public_key) => {
            return Err(invalid("Another member countersigns with this key."));
        }
        None => chain.add_countersigner(tx, &caller.id, countersigner),
    }
    let event = chain::unique_event(tx, context);
    chain.append(tx, &*event, Link::default())
}

/// Verifies a member's signed [`Nomination`] for the lineage that starts with `contract`, and returns the key.
fn nominated_key(tx: &mut Tx, member: &str, contract: &str, request: &Value) -> Result<String> {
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
/// result that waits for it. A checkpoint that is not the countersigner's latest has no effect.
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `InvalidInput`; 409 `CheckpointInvalid`.
pub fn post_checkpoint(tx: &mut Tx, caller: &Caller, request: Request<'_, Checkpoint>) -> Result<Output> {
    authorise_write(tx, caller)?;
    let checkpoint = request.read()?;
    Chain::read_or_new(tx, request.param("contractId"))?.record(tx, checkpoint)?;
    Ok(Output::empty())
}

/// Appends a withdrawal to the chain if the caller countersigns, so that no copy without the withdrawal can use a later
/// checkpoint. Returns the new link's position.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn note_withdrawal(tx: &mut Tx, caller: &Caller, contract: &str) -> Result<Option<Position>> {
    let Some(mut chain) = Chain::read(tx, contract)? else {
        return Ok(None);
    };
    let Some(signer) = chain.signer_id(tx, &caller.id)? else {
        return Ok(None);
    };
    let link = Link {
        withdrawn_by: Some(caller.id.clone()),
        ..Link::default()
    };
    // An old copy must not be able to repeat a link that the caller has countersigned for an earlier withdrawal.
    let event = crypto::random_bytes::<32>().map_err(ApiError::internal)?;
    let position = chain.append(tx, &event, link)?;
    tx.put(
        LAST_WITHDRAWALS,
        format!("{signer}.{}", chain.contract()),
        json!(position).to_string(),
    );
    Ok(Some(position))
}

/// Returns the response to a change of consent, which has a body only for a countersigner's withdrawal.
pub(crate) fn consent_response(withdrawal: Option<Position>) -> Output {
    withdrawal.map_or_else(Output::empty, |link| Output::json(&json!({ "link": link })))
}

/// Returns the state of every chain, for `POST /app/countersigners`.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidInput`; 500 if a record is invalid.
pub fn status(tx: &mut Tx, caller: &Caller, withdrawals: &[WithdrawnItem]) -> Result<Vec<ChainStatus>> {
    authorise(tx, caller)?;
    if withdrawals.len() > MAX_WITHDRAWALS {
        return Err(invalid(format!(
            "withdrawals can have at most {MAX_WITHDRAWALS} items."
        )));
    }
    let mut granting = BTreeSet::new();
    for withdrawal in withdrawals {
        granting.extend(granting_contract(tx, caller, withdrawal)?);
    }
    let mut statuses = Vec::new();
    for (contract, _) in tx.entries(COUNTERSIGNERS) {
        let chain = Chain::read_or_new(tx, &records::lossy(&contract))?;
        let mut status = describe(tx, &chain, &caller.id)?;
        let lacks_withdrawal = status.contracts().any(|contract| granting.contains(contract));
        status.lacks_withdrawal = lacks_withdrawal;
        statuses.push(status);
    }
    Ok(statuses)
}

fn describe(tx: &mut Tx, chain: &Chain, caller: &str) -> Result<ChainStatus> {
    let successors = terms::successors(tx, chain.contract())?;
    let in_force = EffectiveTerms::read(tx, successors.last().map_or(chain.contract(), String::as_str))?;
    let mut countersigners = Vec::new();
    let mut links = Vec::new();
    for (member, countersigner) in chain.countersigners() {
        let key = PublicKey::from_pem(&countersigner.public_key);
        let count = chain.signed_by(member);
        countersigners.push(CountersignerStatus {
            member_id: in_force.current_id(member).to_owned(),
            key_id: key.map_err(|why| records::invalid_record(COUNTERSIGNERS, why))?.id(),
            count,
            last_withdrawal: chain::stored(tx, LAST_WITHDRAWALS, &format!("{member}.{}", chain.contract()))?,
        });
        if in_force.current_id(member) == caller {
            links = chain.links_from(tx, count)?;
        }
    }
    Ok(ChainStatus {
        contract_id: chain.contract().to_owned(),
        valid_until: in_force.terms.valid_until.map(|end| end.0),
        successors,
        count: chain.length(),
        countersigners,
        links,
        lacks_withdrawal: false,
    })
}

/// Returns the contract under which the caller still grants an item, or `None` if it does not.
fn granting_contract(tx: &mut Tx, caller: &Caller, withdrawal: &WithdrawnItem) -> Result<Option<String>> {
    let latest = terms::latest(tx, &withdrawal.contract_id)?;
    let is_granted = match &withdrawal.item {
        ConsentItem::Execution => !option_status::has_withdrawn(tx, &latest, &caller.id)?,
        ConsentItem::Secret { name } => {
            secrets::locate(tx, &latest, &SecretId::new(&caller.id, name).to_string())?.is_some()
        }
        ConsentItem::Document { document_id, option } if option == EXECUTION => {
            let accepted = records::get(tx, USER_DOCUMENT.accepted, document_id.as_bytes())?.unwrap_or_default();
            let is_granted = runtime_options::approver_consents(tx, document_id, &accepted, &caller.principal());
            let contract = DocumentRecord::new(&accepted).contract_id;
            return Ok(contract.filter(|_| is_granted).map(str::to_owned));
        }
        ConsentItem::Document { .. } | ConsentItem::SealedText => false,
    };
    Ok(is_granted.then_some(latest))
}
