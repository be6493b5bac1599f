//! Member removal: the decision by all other members to remove a member, and the contracts that stop as a result.

use std::collections::BTreeMap;

use connection::path::segment;
use protocol::api::{MemberContracts, Removal};

use crate::{API_VERSION, Ballot, Member, Proposal, Result, Service};

impl Service {
    /// Returns the pending removals, by member ID.
    pub async fn removals(&self) -> Result<BTreeMap<String, Removal>> {
        Ok(self.members().await?.into_iter().filter_map(|member| Some((member.id, member.removal?))).collect())
    }

    /// Returns the contracts that would stop if a member left.
    pub async fn contracts_of_member(&self, member: &str) -> Result<MemberContracts> {
        let path = format!("/gov/service/members/{}?{API_VERSION}&contracts=true", segment("member", member)?);
        let answer = self.connection().get(&path).await?;
        Ok(answer.json::<Member>("the member")?.contracts.unwrap_or_default())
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
