//! The findings about a member's ballots: the one that it is about to sign, and those on proposals that are still open.
//!
//! A ballot cannot be recalled, and another member can cast the last ballot at any time, even on a copy of the service.

use connection::{
    concurrent::join_all,
    finding::{Concern, RiskFinding},
    names::abbreviate_id,
};
use protocol::{ActionView, custody::CustodyChain};

use super::constitutions::{downgrades, is_released_constitution};
use crate::{Action, Ballot, Proposal, Result, Service, protection::may_unrestrict_tokens};

/// The option under which an operator replaces the constitution without a vote.
pub(super) const AUTOMATIC_CONSTITUTION: &str = "autoapprove-constitution-proposal";

const EVERY_SECRET: &str = "every secret of yours that is not locked, including deleted secrets";

/// An open proposal on which the member has cast a ballot that may be in favour.
#[derive(Debug)]
pub(super) struct Supported {
    pub(super) id: String,
    pub(super) actions: Vec<Action>,
}

/// Returns a finding for each action that lets rules take effect which cgs cannot assess, or which are older than rules
/// in `chain`. `subject` describes the proposal.
pub(crate) fn rule_risks(subject: &str, actions: &[Action], chain: &CustodyChain) -> Vec<RiskFinding> {
    let risk = |action: ActionView<'_>| match action.name {
        "set_constitution" => {
            let digest = crypto::sha256_hex(action.text("constitution").unwrap_or_default());
            let history = chain.constitutions().map(|(_, digest)| digest);
            constitution_risk(subject, &digest, history)
        }
        "set_cgs_runtime_options"
            if action.text("option") == Some(AUTOMATIC_CONSTITUTION) && action.text("status") == Some("enabled") =>
        {
            let text = format!(
                "{subject} lets an operator replace the constitution without a vote, and thereby decrypt {EVERY_SECRET}"
            );
            let causes = [AUTOMATIC_CONSTITUTION.to_owned()];
            Some(RiskFinding::caused_by(Concern::AutomaticApproval, text, causes))
        }
        "set_clean_room_policy" => {
            let claims = action.arguments.get("claims")?.as_object()?;
            let is_removal = action.text("type") == Some("remove");
            let change = if is_removal {
                "removes a value that may be the policy's last requirement of Intel TDX"
            } else {
                "accepts verifier tokens without requiring Intel TDX"
            };
            let text = format!(
                "{subject} {change}, so your deposits could reach a machine that has no TEE or forgeable evidence. \
                 A safe proposal sets the whole policy, with hwmodel GCP_INTEL_TDX or attester_type TDX"
            );
            let causes = [format!("external-verifier:{}", crypto::sha256_hex(action.arguments.to_string()))];
            may_unrestrict_tokens(is_removal, claims)
                .then(|| RiskFinding::caused_by(Concern::UnrestrictedVerifier, text, causes))
        }
        _ => None,
    };
    actions.iter().map(ActionView::from).filter_map(risk).collect()
}

fn constitution_risk<'a>(
    subject: &str,
    digest: &'a str,
    history: impl Iterator<Item = &'a str>,
) -> Option<RiskFinding> {
    let short = abbreviate_id(digest);
    let text = if !is_released_constitution(digest) {
        format!(
            "{subject} sets a constitution that this cgs version does not know as a released one ({short}). Its \
                     rules could let one other member decrypt {EVERY_SECRET}"
        )
    } else if downgrades(history.chain([digest])).contains(&digest) {
        format!("{subject} returns to an older release's constitution ({short}), which lacks later protections")
    } else {
        return None;
    };
    let causes = [format!("constitution:{digest}")];
    Some(RiskFinding::caused_by(Concern::CustomConstitution, text, causes))
}

/// Returns how the open proposals that a member supports would expose a new deposit.
pub(super) fn open_proposal_risks(supported: &[Supported], chain: &CustodyChain) -> Vec<RiskFinding> {
    let mut findings = Vec::new();
    for Supported { id, actions } in supported {
        let subject = format!("open proposal {}, for which you have voted,", abbreviate_id(id));
        findings.extend(rule_risks(&subject, actions, chain));
    }
    for finding in &mut findings {
        finding.text += ". Have that proposal withdrawn or rejected";
    }
    findings
}

impl Service {
    /// Returns the open ones of `proposals` that `me` supports. Any ballot script may be a vote in favour.
    pub(super) async fn supported_proposals(&self, me: &str, proposals: &[Proposal]) -> Result<Vec<Supported>> {
        let mut requests = Vec::new();
        for proposal in proposals {
            if proposal.is_open() && proposal.ballot_count > 0 {
                requests.push(self.supported_proposal(me, &proposal.id));
            }
        }
        let responses = join_all(requests).await;
        responses.into_iter().filter_map(Result::transpose).collect()
    }

    async fn supported_proposal(&self, me: &str, id: &str) -> Result<Option<Supported>> {
        if matches!(self.ballot(id, me).await?, None | Some(Ballot::Reject)) {
            return Ok(None);
        }
        Ok(Some(Supported { id: id.to_owned(), actions: self.proposal_actions(id).await? }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::custody::{Risk, constitutions::RELEASED};

    #[test]
    fn vote_for_an_older_constitution_needs_an_acceptance() {
        let [older, newer, ..] = RELEASED;
        let risk = |from, to| constitution_risk("this", to, [from].into_iter()).and_then(|found| found.risk);
        assert_eq!(risk(newer, older), Some(Risk::CustomRules));
        assert_eq!(risk(older, newer), None);
    }
}
