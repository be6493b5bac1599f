//! Member removal: the decision by all other members to remove a member, and the contracts that stop as a result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{API_VERSION, Ballot, Proposal, Result, Service, application::path::segment};

/// The decision of all others to remove a member. Any request that the member signs ends it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Removal {
    /// Id of the proposal.
    pub proposal_id: String,
    /// Time of the decision, in seconds since 1970.
    pub since: i64,
    /// Time at which it takes effect.
    pub until: i64,
}

/// Accepted contracts that a member is a party of.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberContracts {
    /// Contracts that name it as a party. They stop when it leaves.
    pub named: Vec<String>,
    /// Contracts that name no parties, and so bind everybody with a vote. They stop if it is removed without its own vote.
    pub of_all: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Leaving {
    member_id: String,
    removal: Option<Removal>,
}

#[derive(Deserialize)]
struct Party {
    contracts: Option<MemberContracts>,
}

impl Service {
    /// Returns the members whom all others have decided to remove, by id. A service of an earlier release has none.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn removals(&self) -> Result<BTreeMap<String, Removal>> {
        let members: Vec<Leaving> = self.gov("service/members").await?.list("/gov/service/members")?;
        Ok(members
            .into_iter()
            .filter_map(|member| Some((member.member_id, member.removal?)))
            .collect())
    }

    /// Returns the contracts that stop when a member leaves. A service of an earlier release names none.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn contracts_of_member(&self, member: &str) -> Result<MemberContracts> {
        let path = format!(
            "/gov/service/members/{}?{API_VERSION}&contracts=true",
            segment("member", member)?
        );
        let answer = self.connection().get(&path).await?;
        Ok(answer.json::<Party>("the member")?.contracts.unwrap_or_default())
    }

    /// Ends the decision of all others to remove the caller, by a ballot on its proposal. Returns the proposal, or `None` if there is
    /// no such decision.
    ///
    /// # Errors
    /// As [`Self::vote`].
    pub async fn end_own_removal(&self) -> Result<Option<Proposal>> {
        let me = self.connection().identity()?.id().to_owned();
        let Some(removal) = self.removals().await?.remove(&me) else {
            return Ok(None);
        };
        // A member has one ballot on each proposal. The same one, signed again, has the same effect.
        let earlier = self.ballot(&removal.proposal_id, &me).await?;
        self.vote(&removal.proposal_id, &earlier.unwrap_or(Ballot::Reject))
            .await
            .map(Some)
    }
}
