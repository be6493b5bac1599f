use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ServiceFacts;
use crate::{AppVersion, Member, Proposal, ProposalState, RecoveryRole, Service, ServiceStatus};

/// A snapshot of the assessed service state that can be stored and compared.
///
/// Every change to the constitution or the membership is an accepted proposal, and accepted proposals are never removed
/// (D5). If two snapshots are equal, no decision was made between them, not even one that was later reverted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judged {
    /// ID of the latest transaction when the state was read.
    pub transaction_id: String,
    /// Hex-encoded SHA-256 hash of the service certificate.
    pub service: String,
    /// The service's status.
    pub status: ServiceStatus,
    /// Hex-encoded SHA-256 hash of the constitution.
    pub constitution_digest: String,
    /// Version and build of the application.
    pub application: AppVersion,
    /// Format of the attestation evidence, for example `Insecure_Virtual`.
    pub platform: String,
    /// Hex-encoded launch measurement from the attestation evidence.
    pub measurement: String,
    /// The service's resume mode, which determines who must confirm a restart.
    pub resume: String,
    /// Number of recovery shares needed to restore the ledger secret.
    pub recovery_threshold: u64,
    /// The members, keyed by ID.
    pub members: BTreeMap<String, JudgedMember>,
    /// IDs of all accepted proposals.
    pub accepted_proposals: Vec<String>,
}

/// The assessed properties of a member. Membership status is deliberately excluded, so that other members can become
/// active without invalidating the assessment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedMember {
    /// The member's name, taken from its member data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Hex-encoded SHA-256 hash of the member data.
    pub data_digest: String,
    /// The member's role in disaster recovery.
    pub recovery_role: RecoveryRole,
}

impl Judged {
    pub(crate) fn new(
        service: &Service,
        facts: &ServiceFacts,
        constitution: &str,
        application: AppVersion,
        members: &[Member],
        proposals: Vec<Proposal>,
    ) -> Self {
        let mut accepted: Vec<String> = proposals
            .into_iter()
            .filter(|proposal| proposal.state == ProposalState::Accepted)
            .map(|proposal| proposal.id)
            .collect();
        accepted.sort();
        Self {
            transaction_id: service.connection().highest_seen().unwrap_or_default().to_string(),
            service: service.connection().service().id(),
            status: facts.info.status,
            constitution_digest: crypto::sha256_hex(constitution),
            application,
            platform: facts.quote.format.clone(),
            measurement: facts.quote.measurement.clone().unwrap_or_default(),
            resume: facts.node.resume.as_ref().map_or_else(|| "unknown".into(), |resume| resume.mode.clone()),
            recovery_threshold: facts.info.configuration.recovery_threshold,
            members: members.iter().map(|member| (member.id.clone(), JudgedMember::from(member))).collect(),
            accepted_proposals: accepted,
        }
    }

    /// Describes how `later` differs from `self`. If the list is empty, a member that assessed `self` can acknowledge
    /// `later`.
    pub fn changes(&self, later: &Self) -> Vec<String> {
        let mut changes = Vec::new();
        let mut compare = |what: &str, was: &str, is: &str| {
            if was != is {
                changes.push(format!("{what} changed from {was} to {is}"));
            }
        };
        compare("the service certificate", &self.service, &later.service);
        compare("the status", &self.status.to_string(), &later.status.to_string());
        compare("the constitution", &self.constitution_digest, &later.constitution_digest);
        compare("the cgs version", &self.application.version, &later.application.version);
        compare("the cgs build", &self.application.build, &later.application.build);
        compare("the platform", &self.platform, &later.platform);
        compare("the measurement", &self.measurement, &later.measurement);
        compare("the resume mode", &self.resume, &later.resume);
        let threshold = |judged: &Self| judged.recovery_threshold.to_string();
        compare("the recovery threshold", &threshold(self), &threshold(later));
        changes.extend(self.changed_members(later));
        let decided = later.accepted_proposals.iter().filter(|id| !self.accepted_proposals.contains(id));
        changes.extend(decided.map(|id| format!("proposal {id} was accepted")));
        changes
    }

    fn changed_members(&self, later: &Self) -> Vec<String> {
        let removed = self.members.keys().filter(|id| !later.members.contains_key(*id));
        let removed = removed.map(|id| format!("member {id} was removed"));
        let added = later.members.iter().filter_map(|(id, member)| match self.members.get(id) {
            None => Some(format!("member {id} was added")),
            Some(before) if before != member => Some(format!("the data or role of member {id} changed")),
            Some(_) => None,
        });
        removed.chain(added).collect()
    }
}

impl From<&Member> for JudgedMember {
    fn from(member: &Member) -> Self {
        Self {
            name: member.name().map(str::to_owned),
            data_digest: crypto::sha256_hex(member.member_data.to_string()),
            recovery_role: member.recovery_role,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn judged() -> Judged {
        let member = JudgedMember { name: None, data_digest: "d".into(), recovery_role: RecoveryRole::Participant };
        Judged {
            transaction_id: "2.5".into(),
            service: "s".into(),
            status: ServiceStatus::Opening,
            constitution_digest: "c".into(),
            application: AppVersion { name: "cgs".into(), version: "0.1.0".into(), build: "b".into() },
            platform: "Insecure_Virtual".into(),
            measurement: "m".into(),
            resume: "auto".into(),
            recovery_threshold: 1,
            members: [("one".to_owned(), member)].into(),
            accepted_proposals: vec!["p1".into()],
        }
    }

    #[test]
    fn d42_later_transaction_id_is_not_reported_as_change() {
        let later = Judged { transaction_id: "2.9".into(), ..judged() };
        assert!(judged().changes(&later).is_empty());
    }

    #[test]
    fn d42_changes_reports_each_differing_field() {
        type Change = fn(&mut Judged);
        let cases: [(&str, Change); 9] = [
            ("constitution", |judged| judged.constitution_digest = "x".into()),
            ("build", |judged| judged.application.build = "x".into()),
            ("measurement", |judged| judged.measurement = "x".into()),
            ("resume mode", |judged| judged.resume = "recovery".into()),
            ("recovery threshold", |judged| judged.recovery_threshold = 2),
            ("was removed", |judged| judged.members.clear()),
            ("role of member one", |judged| {
                judged.members.values_mut().for_each(|m| m.recovery_role = RecoveryRole::Owner)
            }),
            ("member two was added", |judged| {
                let member = judged.members["one"].clone();
                judged.members.insert("two".into(), member);
            }),
            ("proposal p2 was accepted", |judged| judged.accepted_proposals.push("p2".into())),
        ];
        for (word, change) in cases {
            let mut later = judged();
            change(&mut later);
            let changes = judged().changes(&later);
            assert!(changes.len() == 1 && changes[0].contains(word), "{word}: {changes:?}");
        }
    }
}
