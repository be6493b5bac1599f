//! The findings about a member's ballots: the one that it is about to sign, and those on proposals that are still open.
//!
//! A ballot cannot be recalled, and another member can cast the last ballot at any time, even on a copy of the service.

use std::collections::{BTreeMap, BTreeSet};

use connection::{
    concurrent::join_all,
    finding::{Concern, RiskFinding},
    names::abbreviate_id,
};
use protocol::{ActionView, custody::CustodyChain};

use super::{
    chain::Custody,
    consortium::{Change, Combination, Consortium, Exposure, Means, Voter},
    constitutions::{downgrades, is_released_constitution},
};
use crate::{
    Action, Ballot, Hint, Member, Names, Proposal, REMOVAL_DAYS, Result, Service, protection::may_unrestrict_tokens,
};

/// The option under which an operator replaces the constitution without a vote.
pub(super) const AUTOMATIC_CONSTITUTION: &str = "autoapprove-constitution-proposal";

const EVERY_SECRET: &str = "every secret that you have stored, including deleted secrets";

/// An open proposal on which the member has cast a ballot that may be in favour.
#[derive(Debug)]
pub(super) struct Supported {
    pub(super) id: String,
    pub(super) actions: Vec<Action>,
}

/// A member's view of the membership and of the open proposals that it supports.
pub(super) struct Outlook<'a> {
    pub(super) me: &'a str,
    pub(super) custody: &'a Custody,
    pub(super) members: &'a [Member],
    pub(super) consortium: &'a Consortium,
    pub(super) supported: &'a [Supported],
}

/// Returns whether `actions` can change the members, their shares or the threshold.
pub(crate) fn changes_membership(actions: &[Action]) -> bool {
    !Change::all(actions, &[]).is_empty()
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

/// Returns a finding if a proposal that can take away votes or shares is older than the latest epoch. Its effect can be
/// checked only against the current members, but a ballot would also count on a copy that has the earlier ones.
pub(crate) fn replay_risk(custody: &Custody, id: &str, actions: &[Action]) -> Option<RiskFinding> {
    let is_earlier = custody.earlier_proposals.iter().any(|earlier| earlier == id);
    let removes = |action: &Action| ["remove_member", "set_member_data"].contains(&action.name.as_str());
    let text = "this proposal was made before the members or their proposals last changed, so your vote could be \
                replayed on an earlier copy of the service, where it may leave fewer members. Have it withdrawn and \
                proposed again";
    (is_earlier && actions.iter().any(removes))
        .then(|| RiskFinding::caused_by(Concern::SoleDecryptor, text, causes(&[id])))
}

impl Service {
    /// Returns how the ballot of the member `me` for `actions` would expose its secrets, alone or together with the open
    /// proposals that it supports.
    pub(crate) async fn membership_risks(
        &self,
        me: &str,
        custody: &Custody,
        actions: &[Action],
    ) -> Result<Vec<RiskFinding>> {
        // The proposals are read first, so that one which is accepted meanwhile is not missed.
        let supported = self.supported_proposals(me, &self.open_proposals().await?).await?;
        let (members, info) = tokio::try_join!(self.members(), self.service_info())?;
        let consortium = Consortium::new(
            &members,
            &custody.confirmations,
            info.configuration.recovery_threshold,
            // A service without a chain reports neither, so assume the default threshold and report no removals.
            custody.threshold_follows || custody.head().is_none(),
            custody.chain.is_strict() || custody.head().is_none(),
        );
        let outlook = Outlook { me, custody, members: &members, consortium: &consortium, supported: &supported };
        let mut findings = self.exposure_risks(&outlook, Some(actions))?;
        findings.extend(new_quorums(&outlook, actions));
        Ok(findings)
    }

    /// Returns how the open proposals that a member supports would expose a new deposit.
    pub(super) fn open_proposal_risks(&self, outlook: &Outlook<'_>) -> Result<Vec<RiskFinding>> {
        let mut findings = self.exposure_risks(outlook, None)?;
        for proposal in outlook.supported {
            let ids = [proposal.id.as_str()];
            let rules = rule_risks(&format!("{},", describe_open(&ids)), &proposal.actions, &outlook.custody.chain);
            findings.extend(rules.into_iter().map(|finding| with_remedy(finding, &ids)));
        }
        Ok(findings)
    }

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

    /// Returns the exposures that need the `new` proposal, or all exposures if there is none.
    fn exposure_risks(&self, outlook: &Outlook<'_>, new: Option<&[Action]>) -> Result<Vec<RiskFinding>> {
        let read = |actions: &[Action]| Change::all(actions, outlook.members);
        let open = outlook.supported.iter();
        let open = open.map(|proposal| (proposal.id.as_str(), read(&proposal.actions)));
        let (ids, mut proposals): (Vec<&str>, Vec<_>) = open.filter(|(_, changes)| !changes.is_empty()).unzip();
        proposals.extend(new.map(read));
        if proposals.is_empty() {
            return Ok(Vec::new());
        }
        let Some(exposures) = outlook.consortium.exposures(&self.voter(outlook)?, &proposals) else {
            let text = format!(
                "you have voted for {} open proposals that change the members or the recovery threshold, which are \
                 too many to check in combination. Wait until they are decided, or have some withdrawn or rejected",
                ids.len()
            );
            return Ok(vec![RiskFinding::caused_by(Concern::SoleDecryptor, text, causes(&ids))]);
        };
        // The new proposal follows the open ones.
        let alone = Combination::from([ids.len()]);
        let mut involved: BTreeMap<Exposure, BTreeSet<&str>> = BTreeMap::new();
        for (exposure, combination) in exposures {
            if new.is_none() || combination.is_superset(&alone) {
                let open = combination.iter().filter_map(|position| ids.get(*position));
                involved.entry(exposure).or_default().extend(open);
            }
        }
        let names = names(outlook.members, &proposals);
        let describe = |(exposure, open): (Exposure, BTreeSet<&str>)| {
            let open = Vec::from_iter(open);
            if open.is_empty() {
                return finding(&exposure, "this proposal lets", &names);
            }
            let subject = match new {
                Some(_) => format!("this proposal, together with {}, lets", describe_open(&open)),
                None => format!("{}, would let", describe_open(&open)),
            };
            let mut finding = finding(&exposure, &subject, &names);
            if matches!(exposure, Exposure::Departure(_)) {
                finding.text += &format!(". This risk arises from {}", describe_open(&open));
            }
            finding.causes.extend(causes(&open));
            with_remedy(finding, &open)
        };
        Ok(involved.into_iter().map(describe).collect())
    }

    fn voter(&self, outlook: &Outlook<'_>) -> Result<Voter> {
        let Outlook { me, custody, .. } = *outlook;
        let confirmation = custody.confirmations.get(me);
        let confirmed = confirmation.and_then(|confirmation| confirmation.recovery_key.clone());
        let held = self.local_recovery_key(false)?.map(|key| key.digest);
        Ok(Voter {
            id: me.to_owned(),
            keys: confirmed.into_iter().chain(held).collect(),
            // A service without a chain records no confirmations.
            doubts_keys: custody.head().is_some() && !custody.chain.is_strict(),
        })
    }
}

/// Warns of the groups that `actions` newly enable to decrypt without the voter.
fn new_quorums(outlook: &Outlook<'_>, actions: &[Action]) -> Option<RiskFinding> {
    let open = outlook.supported.iter().map(|proposal| proposal.actions.as_slice());
    let mut proposals: Vec<Vec<Change>> = open
        .filter(|other| *other != actions)
        .map(|other| Change::all(other, outlook.members))
        .filter(|changes| !changes.is_empty())
        .collect();
    proposals.push(Change::all(actions, outlook.members));
    let quorums = outlook.consortium.new_quorums_without(outlook.me, &proposals);
    let groups = quorums.describe(&names(outlook.members, &proposals))?;
    let text =
        format!("after this change, your deposits, including earlier ones, could be decrypted without you by {groups}");
    Some(RiskFinding::new(Concern::QuorumWithoutOwner, text))
}

/// Returns the names of the members, including those that the proposals invite.
fn names(members: &[Member], proposals: &[Vec<Change>]) -> Names {
    let mut all = members.to_vec();
    for change in proposals.iter().flatten() {
        if let Change::SetMember(invited) = change
            && all.iter().all(|member| member.id != invited.id)
        {
            all.push(invited.clone());
        }
    }
    Names::new(&all)
}

fn causes(ids: &[&str]) -> Vec<String> {
    ids.iter().map(|id| format!("open-proposal:{id}")).collect()
}

fn describe_open(ids: &[&str]) -> String {
    let plural = if ids.len() > 1 { "s" } else { "" };
    let ids: Vec<&str> = ids.iter().map(|id| abbreviate_id(id)).collect();
    format!("open proposal{plural} {}, for which you have voted", ids.join(", "))
}

/// Adds how to get rid of the open proposals. They stay open on a copy of the service, which a rekey cuts off from later
/// deposits.
fn with_remedy(mut finding: RiskFinding, ids: &[&str]) -> RiskFinding {
    let them = if ids.len() > 1 { "those proposals" } else { "that proposal" };
    finding.text += &format!(". Have {them} withdrawn or rejected");
    finding
}

/// Describes an exposure. `lets` is the subject and verb of the sentence.
fn finding(exposure: &Exposure, lets: &str, names: &Names) -> RiskFinding {
    let (text, causes) = match exposure {
        Exposure::Departure(others) => {
            let who = match others.as_slice() {
                [one] => format!("{} alone", names.of(one)),
                _ => "the remaining members".to_owned(),
            };
            let text = format!("once you give up your vote or your recovery share, {who} can decrypt {EVERY_SECRET}");
            (text, vec![format!("departure:{}", others.join(","))])
        }
        Exposure::ForeignKey(key) => {
            let text = format!(
                "{lets} somebody else receive your recovery share, because the key that it registers for you does not \
                 match a readable NAME_enc_privk.pem next to your signing key. Ask for a proposal with your own \
                 NAME_enc_pubk.pem"
            );
            (text, vec![format!("recovery-key:{key}")])
        }
        Exposure::SoleReaders(readers, means) => {
            let who: Vec<&str> = readers.iter().map(|id| names.of(id)).collect();
            let how = match means {
                Means::OwnShare | Means::OnlyVoter => String::new(),
                Means::UnconfirmedKeys => ", if it holds the recovery keys that are unconfirmed".into(),
                Means::MembershipChange => {
                    ", once operators leave or invited members, whose recovery keys it may hold, become active".into()
                }
                Means::Removal => format!(", by removing you, which takes {REMOVAL_DAYS} days"),
            };
            let text = format!("{lets} {} alone decrypt {EVERY_SECRET}{how}", who.join(" or "));
            (text, readers.iter().map(|id| format!("ballot:{id}")).collect())
        }
        Exposure::Exclusion => {
            let text = format!(
                "you require all recovery shares, but {lets} other members decrypt {EVERY_SECRET}, without your share"
            );
            (text, vec!["quorum-without-owner".to_owned()])
        }
    };
    let finding = RiskFinding::caused_by(Concern::SoleDecryptor, text, causes);
    if matches!(exposure, Exposure::Departure(_)) { finding.then(Hint::WithdrawInstead) } else { finding }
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
