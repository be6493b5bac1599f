//! Follows a service's keys from a clean room's anchor (D149).

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::*;
use crypto::{Certificate, cose::Sign1};
use ledger::receipt;
use protocol::{
    anchor::{Anchor, MAX_RENEWALS, Renewal, retirement},
    handover::UpgradeTerms,
};
use serde::Deserialize;

use super::{
    Recovery,
    approvals::{NOT_BOUND, verified_message, verify_evidence},
    successor::{CandidateService, service_changed_error},
};
use crate::{
    ClientError, Connection, NodePolicy, Result, concurrent::first_success, error::combine_failures, pin::Pin,
    witnesses::key_id,
};

const REPLACE_ANCHOR: &str = "The parties must approve a clean room with a new anchor";

/// Each signer's certificates since the anchor, oldest first.
type SignerCertificates = BTreeMap<String, Vec<Certificate>>;

/// A service whose keys since an anchor have all been approved by each of the anchor's signers.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AnchoredSuccessor {
    /// The service's current certificate.
    pub certificate: Certificate,
    /// The URL to which a node that has handed over referred the client, if any.
    pub moved_to: Option<String>,
    /// The certificates before the last disaster recovery, if it came after the known key.
    recovered: Vec<Certificate>,
}

impl AnchoredSuccessor {
    /// Returns whether the signers have approved a recovery since the known key, which may have lost transactions.
    pub fn was_recovered(&self) -> bool {
        !self.recovered.is_empty()
    }

    /// Returns whether a receipt was issued before such a recovery, so that the service need not have it any more.
    pub fn supersedes(&self, pin: &Pin) -> bool {
        self.recovered.iter().any(|earlier| receipt::verify(&pin.receipt, earlier).is_ok())
    }
}

/// Finds the service that continues both `anchor` and the certificate `known`, using the first of `urls` that proves it.
/// The caller must still check that the custody chain contains the anchor's head.
///
/// # Errors
/// As for [`successor()`](super::successor()).
pub async fn anchored_successor(
    urls: &[String],
    policy: Option<&NodePolicy>,
    anchor: &Anchor,
    known: &Certificate,
) -> Result<AnchoredSuccessor> {
    let attempts = urls.iter().map(|url| async move {
        let candidate = CandidateService::fetch(url, policy).await?;
        let line = candidate.recovery_chain(policy, Some(&key_id(anchor.certificate())?)).await?;
        let signers = fetch_certificates(&candidate.connection(policy)?, anchor, &line).await?;
        let checked =
            check_line(anchor, &line, &signers).and_then(|()| recovered_since(known, &line, &candidate.certificate));
        Ok(AnchoredSuccessor {
            recovered: checked.map_err(|why| service_changed_error(&candidate.url, &why))?,
            certificate: candidate.certificate,
            moved_to: candidate.has_moved.then_some(candidate.url),
        })
    });
    first_success(attempts.collect()).await.map_err(combine_failures)
}

/// Follows each signer's renewals until its certificates verify all of its approvals.
async fn fetch_certificates(connection: &Connection, anchor: &Anchor, line: &[Recovery]) -> Result<SignerCertificates> {
    let origins = line.iter().filter_map(|recovery| Some(&recovery.key.as_ref()?.origin));
    let keys = origins.flat_map(|origin| origin.previous_key.iter().chain([&origin.service_key])).collect();
    let mut signers = SignerCertificates::new();
    for (member, first) in anchor.signers() {
        let mut certificates = vec![first.clone()];
        while certificates.len() <= MAX_RENEWALS
            && line.iter().any(|recovery| approval(recovery, member, &certificates).is_none())
            && let Some(last) = certificates.last()
        {
            let renewal = match connection.get(&format!("/node/service/renewals/{member}/{}", last.id())).await {
                Err(ClientError::Refused { status: 404, .. }) => break,
                answer => answer?.json("a member's renewal")?,
            };
            let Some(next) = renewed_certificate(&renewal, member, last, &keys) else {
                break;
            };
            certificates.push(next);
        }
        signers.insert(member.clone(), certificates);
    }
    Ok(signers)
}

/// Returns the certificate by which the key of `replaced` has replaced itself, under one of the service's `keys`.
fn renewed_certificate(
    renewal: &Renewal,
    member: &str,
    replaced: &Certificate,
    keys: &BTreeSet<&String>,
) -> Option<Certificate> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Statement {
        member_id: String,
        service: String,
        certificate: String,
    }
    let request = verified_message(&renewal.request, "certificate", replaced)?;
    let statement: Statement = serde_json::from_slice(Sign1::from_bytes(request.payload()?).ok()?.payload()?).ok()?;
    let is_for_service = statement.member_id == member && keys.contains(&statement.service);
    Certificate::from_pem(&statement.certificate).ok().filter(|_| is_for_service)
}

fn approval(recovery: &Recovery, member: &str, certificates: &[Certificate]) -> Option<Sign1> {
    certificates.iter().find_map(|certificate| recovery.approval_by(member, certificate))
}

/// Checks every key, because a forged link could otherwise lead to a key that the signers approved before the anchor.
fn check_line(anchor: &Anchor, line: &[Recovery], signers: &SignerCertificates) -> Result<(), String> {
    let mut previous = anchor.binding();
    for recovery in line {
        let key = recovery.linked_key()?.ok_or(NOT_BOUND)?;
        verify_evidence(key)?;
        if let Some((member, _)) =
            signers.iter().find(|(id, certificates)| approval(recovery, id, certificates).is_none())
        {
            let can_sign =
                !key.origin.is_handover() && line.last() == Some(recovery) && !recovery.approvals.contains_key(member);
            let remedy = if can_sign { "That member must take part in the recovery" } else { REPLACE_ANCHOR };
            return Err(format!("the anchor's signer m[{member}] has not approved the service's new key. {remedy}"));
        }
        let is_retired =
            key.origin.is_handover() && recovery.approvals.values().any(|request| retires_anchors(request));
        if let Some(why) =
            retirement(previous, &key.origin).or(is_retired.then_some("an upgrade has fixed a vulnerability"))
        {
            return Err(format!("this clean room's anchor is retired, because {why}. {REPLACE_ANCHOR}"));
        }
        previous = key.origin.binding.as_ref().ok_or(NOT_BOUND)?;
    }
    Ok(())
}

/// Any voter can retire the anchors. Its signature needs no check, because a forgery only stops the clean room.
fn retires_anchors(request: &str) -> bool {
    let message = BASE64_STANDARD.decode(request).ok().and_then(|bytes| Sign1::from_bytes(&bytes).ok());
    message.and_then(|message| UpgradeTerms::of_message(&message).ok()?).is_some_and(|terms| terms.retire_anchors)
}

/// Returns [`AnchoredSuccessor::recovered`]. Fails if the line does not contain `known`, so that nothing leads back.
fn recovered_since(known: &Certificate, line: &[Recovery], current: &Certificate) -> Result<Vec<Certificate>, String> {
    let replaced = line.iter().map(|recovery| Certificate::from_pem(&recovery.previous_service_identity));
    let replaced = replaced.collect::<Result<Vec<_>, _>>().map_err(|why| why.to_string())?;
    let from = replaced.iter().chain([current]).position(|key| key.spki_der() == known.spki_der());
    let from = from.ok_or("its key does not continue the key that this clean room has used")?;
    let last = line.iter().rposition(|recovery| recovery.key.as_ref().is_some_and(|key| !key.origin.is_handover()));
    // The pinned receipt can be older than the known key.
    let count = last.filter(|last| *last >= from).map_or(0, |last| last + 1);
    Ok(replaced.into_iter().take(count).collect())
}
