//! Attestation verifiers that the members trust in addition to the CPU vendors. Any contract's attestation policy can
//! list verifiers, so the result is cached between page loads.

use std::sync::Arc;

use client::{
    ChangeKind, Service,
    assessment::{Finding, TrustedVerifiers},
};
use parking_lot::Mutex;

use crate::text;

#[derive(Debug, Clone, Default)]
pub(super) struct VerifierCache(Arc<Mutex<Option<CachedVerifiers>>>);

#[derive(Debug, Clone)]
struct CachedVerifiers {
    url: String,
    /// Transaction ID of the members' latest decision at the time the attestation policies were fetched, or `None` if
    /// unknown. A later decision invalidates the cache entry.
    decision: Option<String>,
    /// Earliest time at which an accepted policy takes effect without a further decision, in seconds since the Unix
    /// epoch. The cache entry expires then.
    until: Option<i64>,
    finding: Option<Finding>,
}

impl VerifierCache {
    /// Returns a finding that lists the trusted verifiers. The policies are fetched again after each decision by the
    /// members, and whenever a scheduled policy takes effect.
    pub(super) async fn get_or_fetch(&self, service: &Service) -> client::Result<Option<Finding>> {
        let url = service.connection().url();
        let last = service.last_change(ChangeKind::Decisions).await;
        let decision = last.ok().flatten().map(|change| change.transaction_id);
        let kept = self.0.lock().clone();
        if let Some(kept) = kept.filter(|kept| kept.url == url && kept.is_current(decision.as_deref(), client::now())) {
            return Ok(kept.finding);
        }
        let TrustedVerifiers { finding, changes, .. } = TrustedVerifiers::of(service).await?;
        *self.0.lock() = Some(CachedVerifiers {
            url: url.to_owned(),
            decision,
            until: changes.iter().map(|from| text::parse(from).unwrap_or_default()).min(),
            finding: finding.clone(),
        });
        Ok(finding)
    }
}

impl CachedVerifiers {
    /// Returns `true` if no policy can have changed since this entry was cached.
    fn is_current(&self, decision: Option<&str>, now: i64) -> bool {
        let is_over = self.until.is_some_and(|until| until <= now);
        decision.is_some() && self.decision.as_deref() == decision && !is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_expires_on_new_decision_or_scheduled_policy() {
        let kept = |decision: Option<&str>, until| CachedVerifiers {
            url: String::new(),
            decision: decision.map(str::to_owned),
            until,
            finding: None,
        };
        for (until, decision, now, is_current) in [
            (None, Some("2.41"), 1000, true),
            (Some(1600), Some("2.41"), 1599, true),
            (Some(1600), Some("2.41"), 1600, false),
            (None, Some("2.43"), 1000, false),
            (None, None, 1000, false),
        ] {
            assert_eq!(kept(Some("2.41"), until).is_current(decision, now), is_current, "{until:?} {decision:?} {now}");
        }
        assert!(!kept(None, None).is_current(None, 1000));
    }
}
