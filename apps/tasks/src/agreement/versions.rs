//! The versions of one agreement: a contract, and the contracts that have replaced it (D188).

use client::{ClientError, Contract, Result, Service};

use crate::if_found;

/// Returns whether the caller's vote is among those that accepted the contract.
pub fn has_voted_for(service: &Service, accepted: &Contract) -> bool {
    let me = service.connection().identity().ok().map(client::Identity::id);
    accepted.final_votes.iter().flatten().any(|vote| vote.vote && Some(vote.member_id.as_str()) == me)
}

/// A contract and its successors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    /// Oldest first, and never empty.
    ids: Vec<String>,
    /// The index of the last version that the caller's votes lead to.
    voted: usize,
}

impl Versions {
    /// Reads the successors of `contract`, which takes one request if it has none or is not accepted.
    pub async fn read(service: &Service, contract: &str) -> Result<Self> {
        let mut versions = Self { ids: vec![contract.to_owned()], voted: 0 };
        let mut next = match service.contract_terms(contract).await {
            // Withdrawals also accept IDs that only other clients can create.
            Err(ClientError::Name { .. }) => None,
            status => if_found(status)?.and_then(|status| status.replaced_by),
        };
        // A custom constitution could accept a cycle.
        while let Some(id) = next.filter(|id| !versions.ids.contains(id)) {
            let (status, accepted) = tokio::try_join!(service.contract_terms(&id), service.contract(&id))?;
            if versions.unvoted().is_none() && has_voted_for(service, &accepted) {
                versions.voted += 1;
            }
            versions.ids.push(id);
            next = status.replaced_by;
        }
        Ok(versions)
    }

    /// Returns the contract and its successors, oldest first.
    pub fn all(&self) -> &[String] {
        &self.ids
    }

    /// Returns the versions up to [`Self::latest_voted`], oldest first.
    pub fn voted(&self) -> &[String] {
        self.ids.get(..=self.voted).unwrap_or_default()
    }

    /// Returns the last version, whoever voted for it.
    pub fn latest(&self) -> &str {
        self.ids.last().map_or("", String::as_str)
    }

    /// Returns the version that the contract's name stands for: the last one before a replacement that the caller did
    /// not vote for.
    pub fn latest_voted(&self) -> &str {
        self.ids.get(self.voted).map_or("", String::as_str)
    }

    /// Returns the first replacement that the caller did not vote for.
    pub fn unvoted(&self) -> Option<&str> {
        self.ids.get(self.voted + 1).map(String::as_str)
    }
}
