//! A delegate's effective policy, which combines its own claims with the claims that it inherits from the voted policy
//! (D55).
//!
//! Members do not vote on delegates. A delegate can therefore specify a different workload, but must satisfy all the
//! other voted claims.
//!
//! - If a delegate's policy lists a workload measurement, it overrides the contract's values for that boot stage and
//!   all later stages. The delegate still inherits the measurements of the earlier stages, because a boot stage can
//!   report any value for the stages that follow it.
//! - If a delegate's policy lists no workload measurements, the delegate inherits all of them from the contract's
//!   policy.
//! - A delegate's policy can list a signed software version instead of digests. The delegate then inherits the
//!   transparency ledgers from the contract's policy. If both policies use the same feed, the delegate also inherits
//!   the minimum version.
//! - If the contract's policy lists a signed software version, a delegate's policy can use digests instead, but it must
//!   list every digest that the signed version covers.
//! - For `tdx` and `verifier-token`, a signed software version can also cover the firmware (MRTD). If the contract's
//!   policy relies on a signed version and does not list MRTD explicitly, the delegate's software must therefore be
//!   signed by the publisher in the contract's policy. The delegate's policy cannot list TDX measurements or a
//!   different publisher instead.

use serde_json::{Map, Value};

use super::{ClaimForm, EvidenceKind, Platform, software::LEDGERS_SUFFIX, workload_claims::WorkloadClaims};
use crate::policy::{is_identical, with_defaults};

/// The reason why no evidence of a given kind can be admitted as a delegate, that is, as another workload that a clean
/// room authorises.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DelegationError {
    /// The members have not approved a policy for this evidence kind.
    #[error("the contract has no policy for {0} evidence")]
    KindNotVoted(&'static str),
    /// The delegate and the voted policy have no accepted value in common for an inherited claim.
    #[error(
        "the delegate inherits the value {voted} for {claim} from the contract's policy, and cannot change it to \
         {named}"
    )]
    Conflict {
        /// Name of the inherited claim.
        claim: String,
        /// The values that the voted policy accepts.
        voted: Box<Value>,
        /// The values that the delegate specifies.
        named: Box<Value>,
    },
    /// The delegate specifies a trusted host, which only a vote can admit.
    #[error("a trusted host cannot be a delegate, because only the parties can decide to trust an operator")]
    TrustedHost,
}

impl EvidenceKind {
    /// Returns the claims that evidence of this kind must satisfy to be admitted as a delegate. The result is empty if
    /// the delegate has no claims for this kind.
    ///
    /// # Errors
    /// [`DelegationError`] if no evidence of this kind could satisfy both the delegate and the voted policy.
    pub fn delegated_policy(
        &self,
        voted: &Map<String, Value>,
        delegate: &Map<String, Value>,
    ) -> Result<Map<String, Value>, DelegationError> {
        let mut policy = self.part(delegate);
        if policy.is_empty() {
            return Ok(policy);
        }
        if self == Platform::TrustedHost.kind() {
            return Err(DelegationError::TrustedHost);
        }
        // Add the default claims to the voted policy before merging it with the delegate's claims, so that a delegate
        // cannot disable the defaults by specifying an endorser or a launch measurement.
        let voted = with_defaults(self.part(voted));
        if voted.is_empty() {
            return Err(DelegationError::KindNotVoted(self.name));
        }
        let replaced = self.replaced_claims(&voted, &policy);
        for (claim, values) in voted {
            if replaced.contains(&claim) {
                continue;
            }
            let Some(named) = policy.get(&claim).cloned() else {
                policy.insert(claim, values);
                continue;
            };
            let combined = self.intersect_values(&claim, &values, &named);
            if combined.is_empty() {
                return Err(DelegationError::Conflict { claim, voted: Box::new(values), named: Box::new(named) });
            }
            policy.insert(claim, combined.into());
        }
        Ok(with_defaults(policy))
    }

    /// Returns the voted claims that a delegate does not inherit, because it identifies its own workload instead. A
    /// delegate that specifies no workload inherits the voted workload.
    fn replaced_claims(&self, voted: &Map<String, Value>, delegate: &Map<String, Value>) -> Vec<String> {
        let WorkloadClaims { stages, settings, image } = self.workload;
        let is_named = |claim: &&str| delegate.contains_key(*claim);
        let release = |part: &str| self.release_claim(part).unwrap_or_default();
        let is_by_release = delegate.contains_key(&release("issuer"));
        let voted_software =
            voted.contains_key(&release("issuer")) || stages.iter().any(|claim| voted.contains_key(*claim));

        let stages = stages.iter().copied();
        let stages = stages.skip_while(|claim| !is_by_release && !is_named(claim));
        let settings = settings.iter().copied().chain(image.filter(|_| !voted_software));
        let mut replaced: Vec<String> = stages.chain(settings.filter(is_named)).map(str::to_owned).collect();

        // A publisher's signed software version can also vouch for the guest firmware, such as the TDX measurement
        // MRTD. The delegate must then keep the publisher that the members voted for, unless the voted policy pins the
        // firmware directly.
        let pins_firmware = |claims: &[&str]| {
            let mut firmware = claims.iter().filter(|claim| !self.workload.stages.contains(claim));
            firmware.all(|claim| voted.contains_key(*claim))
        };
        let mut digests = self.software.iter().flat_map(|software| software.of);
        if is_by_release {
            replaced.push(release("feed"));
            if digests.all(|claims| pins_firmware(claims)) {
                replaced.push(release("issuer"));
            }
            // A delegate that specifies a different product line (feed) does not inherit the voted minimum version,
            // which applies only to the voted product line. It still inherits the voted transparency ledgers, which
            // apply to every product line.
            let feed = release("feed");
            let feeds = voted.get(&feed).zip(delegate.get(&feed));
            if feeds.is_some_and(|(voted, named)| self.intersect_values(&feed, voted, named).is_empty()) {
                replaced.push(release("svn"));
            }
        } else if digests.any(|claims| claims.iter().all(is_named) && pins_firmware(claims)) {
            replaced.extend(["issuer", "feed", "svn", "ledgers"].map(release));
        }
        replaced
    }

    /// Intersects two lists of values for a claim. The result accepts exactly the evidence that both lists accept.
    fn intersect_values(&self, claim: &str, voted: &Value, named: &Value) -> Vec<Value> {
        let [voted, named] = [voted, named].map(|values| values.as_array().cloned().unwrap_or_default());
        if voted.is_empty() || named.is_empty() {
            return Vec::new();
        }
        if matches!(self.form(claim), Some(ClaimForm::Version | ClaimForm::Age(_))) {
            // For a minimum version or maximum age, evidence must satisfy every listed value, so keep the values from
            // both the voted policy and the delegate.
            let further = named.iter().filter(|limit| !voted.contains(limit));
            return voted.iter().chain(further).cloned().collect();
        }
        if claim.ends_with(LEDGERS_SUFFIX) {
            // Each value lists transparency ledgers that must all have registered the statement, so join each voted
            // value with each of the delegate's values.
            let both = |voted: &Value, named: &Value| match (voted.as_str()?, named.as_str()?) {
                (voted, named) if voted == named => Some(Value::from(voted)),
                (voted, named) => Some(format!("{voted} {named}").into()),
            };
            let pairs = voted.iter().flat_map(|voted_value| named.iter().map(move |other| (voted_value, other)));
            return pairs.filter_map(|(one, other)| both(one, other)).collect();
        }
        let is_voted = |value: &Value| voted.iter().any(|voted_value| is_identical(voted_value, value));
        named.into_iter().filter(is_voted).collect()
    }
}

#[cfg(test)]
mod tests;
