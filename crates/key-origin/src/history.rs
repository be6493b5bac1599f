//! Follows the service keys through a custody chain.

use attestation::Proven;
use protocol::custody::{AttestedOrigin, CustodyChain, CustodyEvent, Origin};

use crate::{Admission, Shortfalls, evidence::verify, verify_baseline};

/// One of the keys that a service has had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceKey {
    /// The number of the entry that holds the origin, or else of the start or recovery that introduced the key.
    pub entry: u64,
    /// The sequence number of that entry's transaction.
    pub seqno: u64,
    /// The verified origin, if the key has one.
    pub origin: Option<Origin>,
    /// The date of the baseline that the key's program enforces, unless the program is older than the first baseline.
    pub baseline: Option<String>,
    /// The flaws that a bound key tolerates, according to this version's baseline.
    pub shortfalls: Shortfalls,
}

/// An origin that no genuine node would have recorded at its place in the chain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the origin in entry {entry} of the custody chain is invalid, because {why}")]
pub struct BrokenChain {
    pub entry: u64,
    pub why: String,
}

/// Returns every key of the service whose current key has the ID `current`, oldest first.
///
/// # Errors
/// Fails if an origin has invalid evidence, does not continue the key before it, or belongs to another service.
pub fn trace(chain: &CustodyChain, current: &str) -> Result<Vec<ServiceKey>, BrokenChain> {
    let mut keys: Vec<ServiceKey> = Vec::new();
    for (entry, recorded) in (0..).zip(chain.entries()) {
        let seqno = recorded.seqno;
        match &recorded.event {
            CustodyEvent::Start { .. } | CustodyEvent::Recovery => {
                keys.push(ServiceKey { entry, seqno, origin: None, baseline: None, shortfalls: Shortfalls::default() })
            }
            CustodyEvent::Origin(attested) => {
                let broken = |why: String| BrokenChain { entry, why };
                if keys.pop().is_none_or(|key| key.seqno != seqno || key.origin.is_some()) {
                    return Err(broken("its transaction introduced no key".into()));
                }
                let proven = check_link(attested, keys.last(), chain.is_complete()).map_err(broken)?;
                let baseline = chain.baseline_at(entry);
                let checked = baseline.map(|baseline| verify_baseline(attested, proven.as_ref(), baseline));
                checked.transpose().map_err(broken)?;
                let baseline = baseline.map(|baseline| baseline.date.as_str());
                let binding = attested.origin.binding.as_ref();
                let admission = binding.map(|binding| Admission::new(binding, proven.as_ref(), baseline));
                keys.push(ServiceKey {
                    entry,
                    seqno,
                    origin: Some(attested.origin.clone()),
                    baseline: baseline.map(str::to_owned),
                    shortfalls: admission.map(|admission| admission.shortfalls()).unwrap_or_default(),
                });
            }
            _ => {}
        }
    }
    if let Some(ServiceKey { entry, origin: Some(origin), .. }) = keys.last()
        && origin.service_key != current
    {
        return Err(BrokenChain { entry: *entry, why: "it describes another key than the service's".into() });
    }
    Ok(keys)
}

fn check_link(
    attested: &AttestedOrigin,
    before: Option<&ServiceKey>,
    is_complete: bool,
) -> Result<Option<Proven>, String> {
    let proven = verify(attested)?;
    let why = match (&attested.origin.previous_key, before) {
        (None, None) if is_complete => return Ok(proven),
        (Some(previous), Some(before))
            if before.origin.as_ref().is_none_or(|before| before.service_key == *previous) =>
        {
            return Ok(proven);
        }
        (None, _) => "it describes a new service, but the service existed before",
        (Some(_), _) => "the key that it continues is missing from the chain",
    };
    Err(why.into())
}
