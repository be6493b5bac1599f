//! Member removal: the decision by all other members to remove a member, and the contracts that stop as a result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{API_VERSION, Ballot, Proposal, Result, Service, application::path::segment};

/// A pending removal that all the other members voted for. The member can cancel it by signing any request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Removal {
    /// ID of the removal proposal.
    pub proposal_id: String,
    /// Unix time of the decision, in seconds.
    pub since: i64,
    /// Unix time, in seconds, at which the removal takes effect.
    pub until: i64,
}

/// The accepted contracts to which a member is a party.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberContracts {
    /// Contracts that list the member as a party. They stop when the member leaves.
    pub named: Vec<String>,
    /// Contracts that list no parties and therefore bind all voting members. They stop if the member is removed without
    /// its own vote.
    pub of_all: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemberRemovalEntry {
    member_id: String,
    removal: Option<Removal>,
}

#[derive(Deserialize)]
struct MemberContractsResponse {
    contracts: Option<MemberContracts>,
}

impl Service {
    /// Returns the pending removals, by member ID.
    pub async fn removals(&self) -> Result<BTreeMap<String, Removal>> {
        let members: Vec<MemberRemovalEntry> =
            self.get_governance("service/members").await?.list("/gov/service/members")?;
        Ok(members.into_iter().filter_map(|member| Some((member.member_id, member.removal?))).collect())
    }

    /// Returns the contracts that would stop if a member left.
    pub async fn contracts_of_member(&self, member: &str) -> Result<MemberContracts> {
        let path = format!("/gov/service/members/{}?{API_VERSION}&contracts=true", segment("member", member)?);
        let answer = self.connection().get(&path).await?;
        Ok(answer.json::<MemberContractsResponse>("the member")?.contracts.unwrap_or_default())
    }

    /// Cancels the caller's pending removal by voting on the removal proposal. Returns the proposal, or `None` if no
    /// removal is pending.
    pub async fn end_own_removal(&self) -> Result<Option<Proposal>> {
        let me = self.connection().identity()?.id().to_owned();
        let Some(removal) = self.removals().await?.remove(&me) else {
            return Ok(None);
        };
        // A member can cast only one ballot per proposal, so if the caller has already voted, sign the same ballot
        // again. That also cancels the removal.
        let earlier = self.ballot(&removal.proposal_id, &me).await?;
        self.vote(&removal.proposal_id, &earlier.unwrap_or(Ballot::Reject)).await.map(Some)
    }
}
