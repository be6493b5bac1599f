//! Verifies a successor whose openers joined, or renewed their keys, after the profile stored the members.

use connection::{
    concurrent::first_success,
    error::combine_failures,
    recovery::{CandidateService, Successor, service_changed_error, successor, verify_openers},
};
use crypto::Certificate;

use super::member_history::MemberHistory;
use crate::{Profile, Result, Witnesses, pin::Pin};

/// Like [`successor()`], but also recognises members that joined, or renewed their keys, after the profile stored
/// `witnesses`. `pin` is the last transaction that the profile had seen at that time.
pub(crate) async fn successor_of_profile(
    urls: &[&str],
    profile: &Profile,
    witnesses: Option<&Witnesses>,
    pin: Option<&Pin>,
) -> Result<Successor> {
    let policy = profile.nodes.as_ref();
    let (Some(witnesses), Some(pin)) = (witnesses, pin) else {
        return successor(urls, policy, witnesses).await;
    };
    let attempts = urls.iter().map(|url| async move {
        let candidate = CandidateService::fetch(url, policy).await?;
        verify_succession_from_ledger(candidate, profile, witnesses, pin).await
    });
    first_success(attempts.collect()).await.map_err(combine_failures)
}

/// Verifies a succession. If the stored members do not prove a recovery, uses the members that the
/// replaced service had at its last transaction. Only a member can download the ledger that shows them.
async fn verify_succession_from_ledger(
    candidate: CandidateService,
    profile: &Profile,
    witnesses: &Witnesses,
    pin: &Pin,
) -> Result<Successor> {
    let chain = candidate.recovery_chain(profile.nodes.as_ref(), Some(&witnesses.service_key)).await?;
    let mut witnesses = witnesses.clone();
    let mut history = MemberHistory::new(pin.clone());
    let mut trusted = Vec::new();
    let mut recoveries = Vec::new();
    for recovery in &chain {
        // This is either the profile's own identity, or the identity that the previous iteration verified.
        trusted.push(Certificate::from_pem(&recovery.previous_service_identity)?);
        if let Err(why) = verify_openers(recovery, &witnesses)
            && !(recovery.requests.is_empty() && recovery.approvals.is_empty())
        {
            let as_member = Profile {
                url: candidate.url.clone(),
                service_certificate: candidate.certificate.to_pem(),
                ..profile.clone()
            };
            let read = history.read_until(&as_member.connection()?, recovery, &trusted).await;
            let binding = witnesses.binding.take();
            (history, witnesses) = read.map_err(|ledger| {
                let why = format!(
                    "the service was recovered, but {why}. Its ledger does not prove that the members have changed \
                     since then: {ledger}"
                );
                service_changed_error(&candidate.url, &why)
            })?;
            witnesses.binding = binding;
        }
        recoveries.push(candidate.verify_recovery(recovery, &mut witnesses)?);
    }
    candidate.into_successor(recoveries, witnesses)
}
