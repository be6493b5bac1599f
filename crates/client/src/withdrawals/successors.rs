//! Extends a withdrawal to the contracts that have replaced its own (D188).

use connection::path;
use protocol::{codes, consent::ConsentItem, jobs::parse_document_id};

use super::{AccessWithdrawal, MAX_REPLACEMENTS, PendingWithdrawal, ProvisionalOutcome, is_conclusive, refusal_code};
use crate::{Answer, ClientError, ContractState, ProposalState, Result, Service, TermsStatus, UserDocument, UserVote};

impl Service {
    /// Keeps and returns the withdrawals that must follow `first`, which the service has answered.
    pub(super) async fn keep_for_successors(
        &self,
        first: &AccessWithdrawal,
        answer: &Answer,
    ) -> Result<Vec<PendingWithdrawal>> {
        let later = match &first.item {
            _ if !is_conclusive(answer) && ProvisionalOutcome::from_answer(answer).is_none() => Vec::new(),
            ConsentItem::Execution if refusal_code(answer).as_deref() == Some(codes::CONTRACT_ENDED) => {
                let latest = self.replacements(&first.contract).await?.pop();
                Vec::from_iter(latest.as_deref().map(AccessWithdrawal::contract))
            }
            ConsentItem::Secret { name } => Vec::from_iter(self.later_deletion(&first.contract, name).await?),
            ConsentItem::Document { document_id, option } => {
                self.withdrawals_of_copies(&first.contract, document_id, option).await?
            }
            _ => Vec::new(),
        };
        later.iter().map(|withdrawal| self.keep_withdrawal(withdrawal)).collect()
    }

    /// A deletion under the latest version also applies to every earlier one.
    async fn later_deletion(&self, contract: &str, name: &str) -> Result<Option<AccessWithdrawal>> {
        let Some(latest) = self.replacements(contract).await?.pop() else {
            return Ok(None);
        };
        let stored = self.secrets(&latest).await.ok();
        let is_absent =
            self.calling_member().zip(stored).is_some_and(|(me, ids)| !ids.contains(&format!("{me}_{name}")));
        Ok((!is_absent).then(|| AccessWithdrawal::secret(&latest, name)))
    }

    async fn withdrawals_of_copies(
        &self,
        contract: &str,
        original: &str,
        option: &str,
    ) -> Result<Vec<AccessWithdrawal>> {
        // The service finds a document under any contract's ID.
        let document = if_known(self.user_document(original).await)?;
        let contract = document.as_ref().map_or(contract, |document| document.contract_id.as_str());
        let successors = self.replacements(contract).await?;
        let mut later = Vec::new();
        if successors.is_empty() {
            return Ok(later);
        }
        let name = carried_name(contract, original);
        let me = self.calling_member();
        let ids: Vec<String> = self.user_documents(None).await?.into_keys().collect();
        for successor in &successors {
            for id in &ids {
                if id == original || carried_name(successor, id) != name {
                    continue;
                }
                let Some(copy) = if_known(self.user_document(id).await)? else { continue };
                let is_mine = me.is_none_or(|me| copy.approvers.iter().flatten().any(|approver| approver.id == me));
                if is_mine && copy.contract_id == *successor && self.can_take_effect(&copy).await? {
                    later.push(AccessWithdrawal::document(successor, id, option));
                }
            }
        }
        Ok(later)
    }

    /// Returns whether a copy is approved, or awaits only other approvers. The service cannot pause the latter, and its
    /// refusal tells the caller that the withdrawal is incomplete.
    async fn can_take_effect(&self, copy: &UserDocument) -> Result<bool> {
        if copy.state != ContractState::Proposed {
            return Ok(copy.state == ContractState::Accepted);
        }
        let proposal = self.user_proposal(&copy.proposal_id).await?;
        let is_mine = |vote: &UserVote| Some(vote.approver_id.as_str()) == self.calling_member();
        Ok(proposal.state == ProposalState::Open && proposal.ballots.iter().any(is_mine))
    }

    /// Returns the contracts that have replaced `contract`, oldest first.
    async fn replacements(&self, contract: &str) -> Result<Vec<String>> {
        let mut found: Vec<String> = Vec::new();
        while found.len() < MAX_REPLACEMENTS {
            let path = path::stored_contract(found.last().map_or(contract, String::as_str))? + "/terms";
            let Some(answer) = if_known(self.connection().get(&path).await)? else { break };
            let terms: TermsStatus = answer.json("the contract terms")?;
            let Some(next) = terms.replaced_by else { return Ok(found) };
            found.push(next);
        }
        match found.last() {
            Some(_) => Err(ClientError::malformed("the contract's successor", "its latest version cannot be found")),
            None => Ok(found),
        }
    }
}

/// Returns whether a successor has nothing of the caller's to withdraw.
pub(super) fn is_needless(answer: &Answer) -> bool {
    matches!(refusal_code(answer).as_deref(), Some(codes::SECRET_NOT_FOUND | codes::NOT_USER_DOCUMENT_APPROVER))
}

/// Returns `None` if the item does not exist or is hidden from the caller.
fn if_known<T>(response: Result<T>) -> Result<Option<T>> {
    match response {
        Err(ClientError::Refused { status: 400 | 403..=405 | 414, .. } | ClientError::Id { .. }) => Ok(None),
        response => response.map(Some),
    }
}

/// Returns the part of a document's ID that its copies keep, and whether it is a job. A job's versions are numbered
/// anew in each contract.
fn carried_name<'a>(contract: &str, id: &'a str) -> (&'a str, bool) {
    let job = parse_document_id(contract, id).map(|(name, _)| name);
    (job.or(id.strip_prefix(&format!("{contract}."))).unwrap_or(id), job.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d188_copies_share_the_name_of_their_original() {
        for (original, copy, is_copy) in [
            ("study.claims", "study-2.claims", true),
            ("study.claims.v2", "study-2.claims", false),
            ("study.spend", "study-2.spend.job-1", false),
            ("wards", "study-2.wards", true),
            ("study.spend.job-3", "study-2.spend.job-1", true),
            ("study.spend.job-1", "study-2.other.job-1", false),
        ] {
            assert_eq!(carried_name("study", original) == carried_name("study-2", copy), is_copy, "{original}");
        }
    }
}
