//! The policy that applies to a delegate: its own claims, combined with those that it inherits from the voted policy (D55).
//!
//! No member votes on a delegate. It can therefore name another workload, but it must meet all other voted claims.

use serde_json::{Map, Value};

use super::{ClaimForm, EvidenceKind, software::LEDGERS, workload_claims::WorkloadClaims};
use crate::policy::{is_identical, with_defaults};

/// Why a delegate cannot admit a kind of evidence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DelegationError {
    /// The members have not voted a policy for this kind.
    #[error("the contract has no policy for {0} evidence")]
    KindNotVoted(&'static str),
    /// The delegate and the voted policy have no accepted value in common for an inherited claim.
    #[error(
        "the delegate inherits the value {voted} for {claim} from the contract's policy, and cannot change it to \
         {named}"
    )]
    Conflict {
        /// The inherited claim.
        claim: String,
        /// The values that the voted policy accepts.
        voted: Box<Value>,
        /// The values that the delegate names.
        named: Box<Value>,
    },
}

impl EvidenceKind {
    /// Returns the claims that evidence of this kind must meet to be admitted as a delegate. The result is empty if the delegate has no
    /// claims for this kind.
    ///
    /// # Errors
    /// [`DelegationError`] if the voted policy leaves the delegate no evidence of this kind to admit.
    pub fn delegated_policy(
        &self,
        voted: &Map<String, Value>,
        delegate: &Map<String, Value>,
    ) -> Result<Map<String, Value>, DelegationError> {
        let mut policy = self.part(delegate);
        if policy.is_empty() {
            return Ok(policy);
        }
        // Defaults are resolved first, so that a delegate cannot switch them off by naming an endorser or a launch measurement.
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
            let combined = self.combine(&claim, &values, &named);
            if combined.is_empty() {
                return Err(DelegationError::Conflict {
                    claim,
                    voted: Box::new(values),
                    named: Box::new(named),
                });
            }
            policy.insert(claim, combined.into());
        }
        Ok(with_defaults(policy))
    }

    /// Returns the voted claims that a delegate does not inherit, because it identifies its own workload in their place. A delegate
    /// that names no workload inherits the voted one.
    fn replaced_claims(&self, voted: &Map<String, Value>, delegate: &Map<String, Value>) -> Vec<String> {
        let WorkloadClaims {
            stages,
            settings,
            image,
        } = self.workload;
        let is_named = |claim: &&str| delegate.contains_key(*claim);
        let release = |part: &str| self.release_claim(part).unwrap_or_default();
        let is_by_release = delegate.contains_key(&release("issuer"));
        let voted_software =
            voted.contains_key(&release("issuer")) || stages.iter().any(|claim| voted.contains_key(*claim));

        let stages = stages.iter().copied();
        let stages = stages.skip_while(|claim| !is_by_release && !is_named(claim));
        let settings = settings.iter().copied().chain(image.filter(|_| !voted_software));
        let mut replaced: Vec<String> = stages.chain(settings.filter(is_named)).map(str::to_owned).collect();

        // A release can also vouch for the firmware, such as MRTD. The delegate then keeps the voted publisher, unless the voted policy
        // lists the firmware itself.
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
            // A minimum version belongs to its product line. The voted transparency ledgers apply to every product line.
            let feed = release("feed");
            let feeds = voted.get(&feed).zip(delegate.get(&feed));
            if feeds.is_some_and(|(voted, named)| self.combine(&feed, voted, named).is_empty()) {
                replaced.push(release("svn"));
            }
        } else if digests.any(|claims| claims.iter().all(is_named) && pins_firmware(claims)) {
            replaced.extend(["issuer", "feed", "svn", "ledgers"].map(release));
        }
        replaced
    }

    /// Returns the values for a claim that accept exactly the evidence that both lists accept.
    fn combine(&self, claim: &str, voted: &Value, named: &Value) -> Vec<Value> {
        let [voted, named] = [voted, named].map(|values| values.as_array().cloned().unwrap_or_default());
        if voted.is_empty() || named.is_empty() {
            return Vec::new();
        }
        if matches!(self.form(claim), Some(ClaimForm::Version | ClaimForm::Age(_))) {
            // Evidence must meet every limit in the list.
            let further = named.iter().filter(|limit| !voted.contains(limit));
            return voted.iter().chain(further).cloned().collect();
        }
        if claim.ends_with(LEDGERS) {
            // Each value lists ledgers that must all have registered the statement.
            let both = |voted: &Value, named: &Value| match (voted.as_str()?, named.as_str()?) {
                (voted, named) if voted == named => Some(Value::from(voted)),
                (voted, named) => Some(format!("{voted} {named}").into()),
            };
            let pairs = voted.iter().flat_map(|one| named.iter().map(move |other| (one, other)));
            return pairs.filter_map(|(one, other)| both(one, other)).collect();
        }
        let is_voted = |value: &Value| voted.iter().any(|one| is_identical(one, value));
        named.into_iter().filter(is_voted).collect()
    }
}

#[cfg(test)]
mod tests;
