use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{AesKey, Certificate, Zeroizing, hmac_sha256};
use handler::{ApiError, Body, Output};
use kv::Tx;
use ledger::{
    LedgerError,
    shares::{RecoveryShares, Share, combine},
    tables,
};
use protocol::{
    action_names, actions_in, add_some,
    api::{ProposalState, ServiceStatus, ShareReceipt},
    codes,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::REQUESTS;
use crate::{
    GovernanceError, Result, ServiceContext,
    envelope::SignedRequest,
    proposals::ProposalInfo,
    recovery_shares, service,
    stored::{self, PREVIOUS_IDENTITY, Table, json_response},
};

const KEPT_REQUESTS: Table<StoredRecoveryRequest> = Table::plain(REQUESTS);

#[derive(Debug)]
pub struct ShareSubmission {
    /// The HTTP response. The transaction must be committed even if the status is 500: in that case at least one share
    /// was wrong, and the transaction removes all submitted shares.
    pub output: Output,
    /// The previous service's latest ledger secret, reconstructed once enough shares have been submitted. Use the
    /// secret only after the transaction that records this submission is committed.
    pub ledger_secret: Option<AesKey>,
}

/// Handles `POST /gov/recovery/members/{memberId}:recover`, which submits a recovery share. A share other than the one
/// issued to the member is rejected. Shares issued by older versions of cgs have no digests, so a wrong share is only
/// detected at the threshold, and all shares must then be submitted again, as in CCF.
///
/// The signed request is not recorded, because it contains the share.
///
/// # Errors
/// - 403 `ServiceNotWaitingForRecoveryShares` or `NodeAlreadyRecovering`.
/// - 400 `InvalidAuthenticationInfo` if the member in the path is not the signer.
/// - 400 `InvalidInput` or `InvalidRecoveryShare`.
pub fn submit_share(
    tx: &mut Tx,
    signed: &SignedRequest,
    member_id: &str,
    context: &ServiceContext<'_>,
) -> Result<ShareSubmission, ApiError> {
    if service::status(tx)? != ServiceStatus::WaitingForRecoveryShares {
        let message = "Service is not waiting for recovery shares.";
        return Err(ApiError::forbidden(codes::SERVICE_NOT_WAITING_FOR_RECOVERY_SHARES, message));
    }
    let needed = service::recovery_threshold(tx)?;
    let mut submitted = read(tx, context.ledger_secret.key())?;
    if is_enough(&submitted, needed) {
        let message = "Node is already recovering private ledger.";
        return Err(ApiError::forbidden(codes::NODE_ALREADY_RECOVERING, message));
    }
    stored::check("member", member_id)?;
    signed.check_signer(member_id)?;
    let share = parse(&signed.payload)?;
    check_issued(tx, member_id, &share)?;
    let is_new = submitted.insert(member_id.to_owned(), share.clone()).is_none_or(|earlier| earlier != share);
    if is_enough(&submitted, needed) {
        return Ok(match unwrap(tx, submitted.values()) {
            Ok(secret) => {
                put(tx, member_id, &share, context)?;
                ShareSubmission { output: response(&share, submitted.len(), needed), ledger_secret: Some(secret) }
            }
            // The ledger secret could not be unwrapped, and no other share was involved, so the share just submitted
            // must be wrong.
            Err(_) if submitted.len() == 1 || share.is_full() => return Err(not_current(member_id)),
            Err(_) => start_over(tx),
        });
    }
    if is_new {
        put(tx, member_id, &share, context)?;
    }
    Ok(ShareSubmission { output: response(&share, submitted.len(), needed), ledger_secret: None })
}

/// Returns whether the submitted shares are enough to recover the secret, because they reach the threshold or include
/// an owner's share.
fn is_enough(submitted: &BTreeMap<String, Share>, needed: u64) -> bool {
    submitted.len() as u64 >= needed.max(1) || submitted.values().any(Share::is_full)
}

fn parse(payload: &[u8]) -> Result<Share, ApiError> {
    let share = Zeroizing::new(stored::signed_text(payload, "share")?);
    let share = BASE64_STANDARD.decode(&*share).map(Zeroizing::new).map_err(|_| {
        ApiError::bad_request(
            codes::INVALID_INPUT,
            "The \"share\" field in the signed request body is not valid base64",
        )
    })?;
    Share::from_bytes(&share).map_err(|why| ApiError::bad_request(codes::INVALID_RECOVERY_SHARE, not_a_share(&why)))
}

fn not_a_share(why: &LedgerError) -> String {
    format!("Invalid recovery share: {why}. Submit the decrypted share, encoded as base64.")
}

/// Checks that `share` is the share most recently issued to this member.
fn check_issued(tx: &mut Tx, member_id: &str, share: &Share) -> Result<(), ApiError> {
    if !issued_shares(tx)?.encrypted_shares.contains_key(member_id) {
        let message = format!(
            "Member m[{member_id}] does not hold a recovery share for this service. To see who does, call GET \
             /node/service/recoveries."
        );
        return Err(ApiError::bad_request(codes::INVALID_RECOVERY_SHARE, message));
    }
    let digests = recovery_shares::digests(tx)?;
    if digests.is_none_or(|digests| digests.get(member_id) == Some(&recovery_shares::digest(&share.to_bytes()))) {
        return Ok(());
    }
    Err(not_current(member_id))
}

fn not_current(member_id: &str) -> ApiError {
    let message = format!(
        "This is not the current recovery share for member m[{member_id}], so it was not stored. Fetch the share \
         from /gov/recovery/encrypted-shares/{member_id}, decrypt it with the member's recovery key, and submit it \
         again."
    );
    ApiError::bad_request(codes::INVALID_RECOVERY_SHARE, message)
}

pub(super) fn issued_shares(tx: &mut Tx) -> Result<RecoveryShares> {
    Table::new(tables::RECOVERY_SHARES).required(tx)
}

/// Combines the submitted shares and uses them to unwrap the ledger secret.
fn unwrap<'a>(tx: &mut Tx, submitted: impl Iterator<Item = &'a Share>) -> Result<AesKey> {
    let shares: Vec<Share> = submitted.cloned().collect();
    let wrapped = BASE64_STANDARD.decode(issued_shares(tx)?.wrapped_latest_ledger_secret).map_err(|why| {
        GovernanceError::stored(tables::RECOVERY_SHARES, format!("wrapped_latest_ledger_secret: {why}"))
    })?;
    Ok(combine(&shares)?.unwrap(&wrapped)?)
}

/// Discards all submitted shares so that the members can submit them again, as in CCF.
fn start_over(tx: &mut Tx) -> ShareSubmission {
    clear(tx);
    let error = ApiError::internal(
        "Failed to initiate private recovery. At least one submitted share was incorrect, so all shares were \
         discarded. Each member must submit its current share again.",
    );
    ShareSubmission { output: Output::new(error.status, Body::Json(error.body())), ledger_secret: None }
}

fn response(share: &Share, submitted: usize, needed: u64) -> Output {
    let is_full = share.is_full();
    let mut message = match is_full {
        true => "Full recovery key successfully submitted".to_owned(),
        false => format!("{submitted}/{needed} recovery shares successfully submitted"),
    };
    if is_full || submitted as u64 >= needed {
        message += "\nEnd of recovery procedure initiated";
    }
    json_response(&ShareReceipt {
        full_key_submitted: is_full,
        message,
        recovery_threshold: needed,
        submitted_count: submitted,
    })
    .untyped()
}

// Storage for submitted recovery shares, which are encrypted with the recovery's ledger secret
// (`encrypted_submitted_shares` in CCF).

const TABLE: Table<String> = Table::plain(tables::ENCRYPTED_SUBMITTED_SHARES);

/// Label used to derive the IV for encrypting a submitted share.
const IV_LABEL: &[u8] = b"submitted recovery share";

/// Decrypts the submitted shares and returns them by member ID.
pub(super) fn read(tx: &mut Tx, secret: &AesKey) -> Result<BTreeMap<String, Share>> {
    let invalid = |id: &str, why: String| TABLE.invalid(format!("member m[{id}]: {why}"));
    let mut shares = BTreeMap::new();
    for (id, sealed) in TABLE.iter(tx) {
        let sealed = BASE64_STANDARD.decode(sealed?).map_err(|why| invalid(&id, why.to_string()))?;
        let share = secret.open_blob(b"", &sealed).map_err(|why| invalid(&id, why.to_string()))?;
        let share = Share::from_bytes(&share).map_err(|why| invalid(&id, why.to_string()))?;
        shares.insert(id, share);
    }
    Ok(shares)
}

/// Encrypts and stores a submitted share.
pub(super) fn put(tx: &mut Tx, member_id: &str, share: &Share, context: &ServiceContext<'_>) -> Result {
    // `share_seed` is fresh for each attempt to execute the transaction, so the ledger secret is never used twice with
    // the same IV.
    let iv = hmac_sha256(context.share_seed, IV_LABEL).first_chunk().copied().unwrap_or_default();
    let sealed = context.ledger_secret.key().seal_blob(iv, b"", &share.to_bytes());
    let sealed = sealed.map_err(|why| GovernanceError::Recovery(format!("submitted share: {why}")))?;
    TABLE.put(tx, member_id, &BASE64_STANDARD.encode(sealed));
    Ok(())
}

pub(super) fn members(tx: &mut Tx) -> Vec<String> {
    tx.text_keys(TABLE.name)
}

pub(super) fn clear(tx: &mut Tx) {
    tx.clear(TABLE.name);
}

// The signed requests with which members open a recovered service. They are stored for clients that trust the previous
// service identity.

/// Maximum size, in bytes, of a signed proposal or ballot that is stored as proof that the members opened a recovered
/// service. Such a proposal contains two certificates, and a ballot contains little more than a yes vote.
const MAX_BYTES: usize = 64 << 10;

/// A stored proposal or ballot for opening a recovered service.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Kept")]
struct StoredRecoveryRequest {
    /// Sequence number of the recovery that the request belongs to.
    recovery: u64,
    /// The base64-encoded COSE_Sign1 message.
    request: String,
    /// For a proposal, the hex-encoded Merkle root from which the proposal ID was derived.
    #[serde(skip_serializing_if = "Option::is_none")]
    root: Option<String>,
}

/// Stores a signed request if it proposes, or votes on, opening the recovered service. `text` is the proposal. For a
/// new proposal, `root` is the Merkle root from which its ID was derived. A ballot contains only the proposal ID, so
/// clients need the root to verify which proposal the ballot is for.
pub(crate) fn store_opening_request(
    tx: &mut Tx,
    signed: &SignedRequest,
    proposal_id: &str,
    text: &str,
    root: Option<&[u8; 32]>,
) -> Result {
    let info = service::record(tx)?;
    if info.status != ServiceStatus::Recovering || signed.raw.len() > MAX_BYTES {
        return Ok(());
    }
    let earlier = PREVIOUS_IDENTITY.single(tx)?;
    if !opens_with_identities(text, &earlier.unwrap_or_default(), &info.cert) {
        return Ok(());
    }
    let kept = StoredRecoveryRequest {
        recovery: info.recovery_count,
        request: BASE64_STANDARD.encode(&signed.raw),
        root: root.map(hex::encode),
    };
    let key = format!("{proposal_id}.{}.{}", signed.member_id, signed.msg_type.as_str());
    KEPT_REQUESTS.put(tx, &key, &kept);
    Ok(())
}

/// Returns whether the proposal in `text` opens the service with these previous and next identities.
fn opens_with_identities(text: &str, previous: &str, next: &str) -> bool {
    let proposal: Value = serde_json::from_str(text).unwrap_or_default();
    actions_in(&proposal).any(|action| {
        let is = |name, expected| action.text(name).is_some_and(|given| is_same_certificate(given, expected));
        action.name == action_names::TRANSITION_SERVICE_TO_OPEN
            && is("previous_service_identity", previous)
            && is("next_service_identity", next)
    })
}

/// Compares two PEM certificates by their DER encoding, so that whitespace differences do not matter.
pub(crate) fn is_same_certificate(left: &str, right: &str) -> bool {
    match (Certificate::from_pem(left), Certificate::from_pem(right)) {
        (Ok(left), Ok(right)) => left.der() == right.der(),
        _ => false,
    }
}

/// Returns the API representation of a recovery's stored requests whose proposals are open or accepted.
pub(super) fn requests_for_recovery(tx: &mut Tx, recovery: u64) -> Result<Vec<Value>> {
    let mut shown = Vec::new();
    for (key, kept) in KEPT_REQUESTS.iter(tx) {
        let kept = kept?;
        let mut parts = key.split('.');
        let (Some(proposal), Some(member), Some(kind)) = (parts.next(), parts.next(), parts.next()) else {
            continue;
        };
        let is_shown = kept.recovery == recovery && is_undecided_or_accepted(tx, proposal)?;
        if is_shown {
            let mut request = serde_json::Map::new();
            request.insert("memberId".into(), member.into());
            request.insert("proposalId".into(), proposal.into());
            request.insert("request".into(), kept.request.into());
            add_some(&mut request, "root", kept.root);
            request.insert("type".into(), kind.into());
            shown.push(request.into());
        }
    }
    Ok(shown)
}

/// Returns whether a proposal is open or accepted. Only the signed requests for such proposals are listed for a
/// recovery. That bounds the list, because members can create any number of proposals but can have only a few open at a
/// time.
fn is_undecided_or_accepted(tx: &mut Tx, proposal: &str) -> Result<bool> {
    let info = ProposalInfo::read(tx, proposal)?;
    Ok(info.is_some_and(|info| matches!(info.state, ProposalState::Open | ProposalState::Accepted)))
}
