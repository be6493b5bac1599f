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
use protocol::actions_in;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::REQUESTS;
use crate::{
    GovernanceError, Result, ServiceContext,
    envelope::Signed,
    proposals::{ProposalInfo, ProposalState},
    recovery_shares,
    service::{self, ServiceStatus},
    stored::{self, answer},
};

/// Result of a submitted recovery share.
#[derive(Debug)]
pub struct Submitted {
    /// The response. Its transaction must be committed also if the status is 500: it removes the submitted shares, since
    /// at least one of them is wrong.
    pub output: Output,
    /// The latest ledger secret of the earlier service, once there are enough shares. Use it after the commit.
    pub ledger_secret: Option<AesKey>,
}

/// `POST /gov/recovery/members/{memberId}:recover`: submits a recovery share. A share that is not the one issued to the
/// member is refused. Shares that an earlier version issued have no digests; a wrong one of them is found when there are
/// enough, and then all must be submitted again, as in CCF.
///
/// The request contains the share, so it is not recorded.
///
/// # Errors
/// 403 `ServiceNotWaitingForRecoveryShares`, `NodeAlreadyRecovering`; 400 `InvalidAuthenticationInfo` if the path names
/// another member than the signer, `InvalidInput`, `InvalidRecoveryShare`.
pub fn submit_share(
    tx: &mut Tx,
    signed: &Signed,
    member_id: &str,
    context: &ServiceContext<'_>,
) -> Result<Submitted, ApiError> {
    if service::status(tx)? != ServiceStatus::WaitingForRecoveryShares {
        let message = "Service is not waiting for recovery shares.";
        return Err(ApiError::forbidden("ServiceNotWaitingForRecoveryShares", message));
    }
    let needed = service::recovery_threshold(tx)?;
    let mut submitted = read(tx, context.ledger_secret.key())?;
    if is_enough(&submitted, needed) {
        let message = "Node is already recovering private ledger.";
        return Err(ApiError::forbidden("NodeAlreadyRecovering", message));
    }
    stored::check("member", member_id)?;
    signed.check_signer(member_id)?;
    let share = parse(&signed.payload)?;
    check_issued(tx, member_id, &share)?;
    let is_new = submitted
        .insert(member_id.to_owned(), share.clone())
        .is_none_or(|earlier| earlier != share);
    if is_enough(&submitted, needed) {
        return Ok(match unwrap(tx, submitted.values()) {
            Ok(secret) => {
                put(tx, member_id, &share, context)?;
                Submitted {
                    output: response(&share, submitted.len(), needed),
                    ledger_secret: Some(secret),
                }
            }
            // This share alone determines the secret, so it is the wrong one.
            Err(_) if submitted.len() == 1 || share.is_full() => return Err(not_current(member_id)),
            Err(_) => start_over(tx),
        });
    }
    if is_new {
        put(tx, member_id, &share, context)?;
    }
    Ok(Submitted {
        output: response(&share, submitted.len(), needed),
        ledger_secret: None,
    })
}

/// Whether the shares determine the secret: there are as many as the threshold, or one is an owner's.
fn is_enough(submitted: &BTreeMap<String, Share>, needed: u64) -> bool {
    submitted.len() as u64 >= needed.max(1) || submitted.values().any(Share::is_full)
}

fn parse(payload: &[u8]) -> Result<Share, ApiError> {
    let share = Zeroizing::new(stored::signed_text(payload, "share")?);
    let share = BASE64_STANDARD.decode(&*share).map(Zeroizing::new).map_err(|_| {
        ApiError::bad_request(
            "InvalidInput",
            "The \"share\" field in the signed request body is not valid base64",
        )
    })?;
    Share::from_bytes(&share).map_err(|why| ApiError::bad_request("InvalidRecoveryShare", not_a_share(&why)))
}

fn not_a_share(why: &LedgerError) -> String {
    format!("Invalid recovery share: {why}. Submit the decrypted share, encoded as base64.")
}

/// Checks that a share is the one that the service issued to this member last.
fn check_issued(tx: &mut Tx, member_id: &str, share: &Share) -> Result<(), ApiError> {
    if !issued(tx)?.encrypted_shares.contains_key(member_id) {
        let message = format!(
            "Member m[{member_id}] does not hold a recovery share for this service. To see who does, call GET \
             /node/service/recoveries."
        );
        return Err(ApiError::bad_request("InvalidRecoveryShare", message));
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
         from /gov/recovery/encrypted-shares/{member_id}, decrypt it with the member's encryption key, and submit it \
         again."
    );
    ApiError::bad_request("InvalidRecoveryShare", message)
}

/// Reads the record of the issued shares.
pub(super) fn issued(tx: &mut Tx) -> Result<RecoveryShares> {
    stored::required(tx, tables::RECOVERY_SHARES)
}

/// Returns the ledger secret that the shares unwrap.
fn unwrap<'a>(tx: &mut Tx, submitted: impl Iterator<Item = &'a Share>) -> Result<AesKey> {
    let shares: Vec<Share> = submitted.cloned().collect();
    let wrapped = BASE64_STANDARD
        .decode(issued(tx)?.wrapped_latest_ledger_secret)
        .map_err(|why| {
            GovernanceError::stored(tables::RECOVERY_SHARES, format!("wrapped_latest_ledger_secret: {why}"))
        })?;
    Ok(combine(&shares)?.unwrap(&wrapped)?)
}

/// Removes all shares, so that the members can submit them again (CCF).
fn start_over(tx: &mut Tx) -> Submitted {
    clear(tx);
    let error = ApiError::internal(
        "Failed to initiate private recovery. At least one submitted share was incorrect, so all shares were \
         discarded. Each member must submit its current share again.",
    );
    Submitted {
        output: Output::new(error.status, Body::Json(error.body())),
        ledger_secret: None,
    }
}

/// The response to a submitted recovery share.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SubmittedShare {
    /// Whether this share alone is sufficient.
    full_key_submitted: bool,
    /// A human-readable summary.
    message: String,
    recovery_threshold: u64,
    submitted_count: usize,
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
    answer(&SubmittedShare {
        full_key_submitted: is_full,
        message,
        recovery_threshold: needed,
        submitted_count: submitted,
    })
    .untyped()
}

// The submitted recovery shares, encrypted with the ledger secret of the recovery (CCF, `encrypted_submitted_shares`).

const TABLE: &str = tables::ENCRYPTED_SUBMITTED_SHARES;

/// Label from which the IV for a submitted share is derived.
const IV_LABEL: &[u8] = b"submitted recovery share";

/// Reads the submitted shares by member id.
pub(super) fn read(tx: &mut Tx, secret: &AesKey) -> Result<BTreeMap<String, Share>> {
    let invalid = |id: &str, why: String| GovernanceError::stored(TABLE, format!("member m[{id}]: {why}"));
    let mut shares = BTreeMap::new();
    for (id, sealed) in tx.entries(TABLE) {
        let id = stored::lossy(&id);
        let sealed: String = stored::parse(TABLE, &sealed)?;
        let sealed = BASE64_STANDARD
            .decode(sealed)
            .map_err(|why| invalid(&id, why.to_string()))?;
        let share = secret
            .open_blob(b"", &sealed)
            .map_err(|why| invalid(&id, why.to_string()))?;
        let share = Share::from_bytes(&share).map_err(|why| invalid(&id, why.to_string()))?;
        shares.insert(id, share);
    }
    Ok(shares)
}

/// Records a submitted share.
pub(super) fn put(tx: &mut Tx, member_id: &str, share: &Share, context: &ServiceContext<'_>) -> Result {
    // Each attempt at a decision has its own seed, so the secret is never used twice with the same IV.
    let iv = hmac_sha256(context.share_seed, IV_LABEL)
        .first_chunk()
        .copied()
        .unwrap_or_default();
    let sealed = context.ledger_secret.key().seal_blob(iv, b"", &share.to_bytes());
    let sealed = sealed.map_err(|why| GovernanceError::Recovery(format!("submitted share: {why}")))?;
    tx.put(
        TABLE,
        member_id.to_owned(),
        serde_json::Value::from(BASE64_STANDARD.encode(sealed)).to_string(),
    );
    Ok(())
}

/// Returns the members who have submitted a share.
pub(super) fn members(tx: &mut Tx) -> Vec<String> {
    tx.entries(TABLE).iter().map(|(id, _)| stored::lossy(id)).collect()
}

/// Removes all submitted shares.
pub(super) fn clear(tx: &mut Tx) {
    for (id, _) in tx.entries(TABLE) {
        tx.remove(TABLE, id);
    }
}

// The signed requests by which members open a recovered service, kept for clients that knew the earlier identity.

/// Maximum size of a kept request. Such a proposal contains two certificates, and a ballot hardly more than a yes.
const MAX_BYTES: usize = 64 << 10;

/// A kept request.
#[derive(Serialize, Deserialize)]
struct Kept {
    /// The number of the recovery.
    recovery: u64,
    /// The COSE_Sign1 message, base64.
    request: String,
    /// For proposals: the Merkle root from which the proposal's id was made, hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    root: Option<String>,
}

/// Keeps a request about the opening of a recovered service. `text` is the proposal that it makes or votes on, and `root`
/// the Merkle root from which the id of a new proposal was made: with it a client can verify that a ballot, which names
/// only the id, is about this proposal.
pub(crate) fn keep(tx: &mut Tx, signed: &Signed, proposal_id: &str, text: &str, root: Option<&[u8; 32]>) -> Result {
    let info = service::record(tx)?;
    if info.status != ServiceStatus::Recovering || signed.raw.len() > MAX_BYTES {
        return Ok(());
    }
    let earlier: Option<String> = stored::single(tx, tables::SERVICE_PREVIOUS_SERVICE_IDENTITY)?;
    if !names(text, &earlier.unwrap_or_default(), &info.cert) {
        return Ok(());
    }
    let kept = Kept {
        recovery: info.recovery_count,
        request: BASE64_STANDARD.encode(&signed.raw),
        root: root.map(hex::encode),
    };
    let key = format!("{proposal_id}.{}.{}", signed.member_id, signed.msg_type.as_str());
    tx.put(REQUESTS, key, serde_json::json!(kept).to_string());
    Ok(())
}

/// Whether a proposal opens the service with these two identities.
fn names(text: &str, previous: &str, next: &str) -> bool {
    let proposal: Value = serde_json::from_str(text).unwrap_or_default();
    actions_in(&proposal).any(|action| {
        let is = |name, expected| action.text(name).is_some_and(|given| is_same(given, expected));
        action.name == "transition_service_to_open"
            && is("previous_service_identity", previous)
            && is("next_service_identity", next)
    })
}

/// Compares the DER, so that white space in the PEM does not matter.
pub(crate) fn is_same(left: &str, right: &str) -> bool {
    match (Certificate::from_pem(left), Certificate::from_pem(right)) {
        (Ok(left), Ok(right)) => left.der() == right.der(),
        _ => false,
    }
}

/// Returns the requests of a recovery whose proposals are open or accepted, for the API.
pub(super) fn of_recovery(tx: &mut Tx, recovery: u64) -> Result<Vec<Value>> {
    let mut shown = Vec::new();
    for (key, kept) in tx.entries(REQUESTS) {
        let key = stored::lossy(&key);
        let kept: Kept = stored::parse(REQUESTS, &kept)?;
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
            request.extend(kept.root.map(|root| ("root".to_owned(), root.into())));
            request.insert("type".into(), kind.into());
            shown.push(request.into());
        }
    }
    Ok(shown)
}

/// Members may make any number of proposals, but have few open ones.
fn is_undecided_or_accepted(tx: &mut Tx, proposal: &str) -> Result<bool> {
    let info = ProposalInfo::read(tx, proposal)?;
    Ok(info.is_some_and(|info| matches!(info.state, ProposalState::Open | ProposalState::Accepted)))
}
