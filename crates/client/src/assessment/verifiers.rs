//! Finds the third-party verifiers that clean room policies trust in addition to the CPU vendors.

use std::collections::BTreeMap;

use connection::concurrent::join_all;
use text_diff::one_line;

use super::{Finding, Level};
use crate::{ClientError, ContractState, Result, Service};

/// Maximum number of contracts whose policies are checked.
const MAX_CONTRACTS: usize = 200;

/// The third-party verifiers that clean room policies trust in addition to the CPU vendors.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct TrustedVerifiers {
    /// A finding that lists each verifier with the contracts that trust it. `None` if there are no such verifiers, or
    /// the service does not list its contracts yet.
    pub finding: Option<Finding>,
    /// Times at which scheduled policies take effect, such as `2027-06-30T00:00:00Z`. Until then, the trusted verifiers
    /// can change only through a vote.
    pub changes: Vec<String>,
}

impl TrustedVerifiers {
    /// Reads the attestation policies of all accepted contracts.
    pub async fn of(service: &Service) -> Result<Self> {
        let mut contracts = match service.contracts(Some(ContractState::Accepted)).await {
            Err(ClientError::Refused { .. }) => return Ok(Self::default()),
            contracts => contracts?,
        };
        let rest = contracts.len().saturating_sub(MAX_CONTRACTS);
        contracts.truncate(MAX_CONTRACTS);
        let requests = contracts.iter().map(|contract| service.policy_status(contract));
        let statuses = join_all(requests.collect()).await;
        let mut trusted: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut changes = Vec::new();
        for (contract, status) in contracts.iter().zip(statuses) {
            let status = status?;
            let next = status.next.as_ref().map(|next| &next.claims);
            let policies = std::iter::once(&status.present.claims).chain(next);
            for verifier in policies.flat_map(attestation::trusted_verifiers) {
                let named = trusted.entry(verifier).or_default();
                if named.last() != Some(contract) {
                    named.push(contract.clone());
                }
            }
            changes.extend(status.next.map(|next| next.from));
        }
        Ok(Self { finding: describe(&trusted, rest), changes })
    }
}

/// Returns the finding that lists the [`TrustedVerifiers`].
pub async fn trusted_verifiers(service: &Service) -> Result<Option<Finding>> {
    Ok(TrustedVerifiers::of(service).await?.finding)
}

fn describe(trusted: &BTreeMap<String, Vec<String>>, rest: usize) -> Option<Finding> {
    let each = |(verifier, contracts): (&String, &Vec<String>)| format!("{verifier} for {}", contracts.join(", "));
    let each: Vec<String> = trusted.iter().map(each).collect();
    let rest = match rest {
        0 => String::new(),
        1 => ". The policy of 1 more contract was not checked".to_owned(),
        rest => format!(". The policies of {rest} more contracts were not checked"),
    };
    let text =
        format!("the service trusts whatever these verifiers report about clean rooms: {}{rest}", each.join("; "));
    (!trusted.is_empty()).then(|| Finding::new(Level::Note, "trusted verifiers", one_line(&text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_verifier_is_listed_with_its_contracts() {
        let contracts = ["trial", "study"].map(str::to_owned).to_vec();
        let trusted = BTreeMap::from([("Intel Trust Authority".to_owned(), contracts)]);
        let text = describe(&trusted, 3).unwrap().text;
        assert!(text.contains("Intel Trust Authority for trial, study. The policies of 3 more"), "{text}");
        assert_eq!(describe(&BTreeMap::new(), 3), None);
    }
}
