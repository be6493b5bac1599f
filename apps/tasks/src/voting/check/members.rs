//! Checks actions that change members or the recovery threshold.

use client::{Action, Member, Names};
use crypto::{Certificate, PeerPublicKey};
use protocol::JsonFields as _;
use serde_json::Value;

use super::{ProposalFinding, ServiceState, arguments_of};
use crate::hint::Hint;

pub(super) const SET_THRESHOLD: [&str; 2] = ["set_recovery_threshold", "set_service_configuration"];

pub(crate) fn proposed_threshold(action: &Action) -> Option<u64> {
    let args = action.args.as_ref().filter(|_| SET_THRESHOLD.contains(&action.name.as_str()))?;
    args.number("recovery_threshold")
}

pub(super) fn check(actions: &[Action], state: &ServiceState) -> Vec<ProposalFinding> {
    let admissions = arguments_of(actions, "set_member");
    let mut findings: Vec<ProposalFinding> =
        admissions.flat_map(|args| check_admission(args, &state.members)).collect();
    let current = state.recovery_threshold;
    let proposed = actions.iter().rev().find_map(proposed_threshold);
    if let Some(lower) = proposed.filter(|proposed| *proposed < current) {
        findings.push(ProposalFinding::warning(format!(
            "this lowers the recovery threshold from {current} to {lower}, so fewer members are needed to recover \
             the service and decrypt its secrets"
        )));
    }
    findings
}

/// Warns if a new member shares its name, its signing key or its encryption key with an existing member.
fn check_admission(args: &Value, members: &[Member]) -> Vec<ProposalFinding> {
    let Some(certificate) = args.text("cert").and_then(|pem| Certificate::from_pem(pem).ok()) else {
        return Vec::new();
    };
    let id = certificate.member_id();
    let given_name = args.get("member_data").and_then(protocol::given_name);
    let name = given_name.unwrap_or("the new member");
    let names = Names::new(members);
    let has_name = |member: &Member| given_name.is_some() && member.name() == given_name;
    let has_key = |member: &Member| {
        Certificate::from_pem(&member.certificate).is_ok_and(|known| known.spki_der() == certificate.spki_der())
    };
    let mut findings = Vec::new();
    if members.iter().all(|member| member.id != id)
        && let Some(same) = members.iter().find(|member| has_name(member) || has_key(member))
    {
        let finding = ProposalFinding::warning(format!(
            "{} is already a member with a different certificate, so both entries would have a vote",
            names.of(&same.id)
        ));
        findings.push(finding.then(Hint::RemoveOldEntry { member: Names::default().of(&same.id).to_owned() }));
    }
    // When looking for a shared encryption key, skip members with the new member's name, since a party that replaces
    // its certificate can keep its encryption key.
    let mut others = members.iter().filter(|member| member.id != id && !has_name(member));
    let spki = |pem: &str| PeerPublicKey::from_pem(pem).ok().map(|key| key.spki_der().to_vec());
    if let Some(key) = args.text("encryption_pub_key").and_then(spki)
        && let Some(other) =
            others.find(|member| member.public_encryption_key.as_deref().and_then(spki).as_ref() == Some(&key))
    {
        findings.push(ProposalFinding::warning(format!(
            "{name} has the same recovery key as {}. Whoever holds that key can decrypt both recovery shares, and \
             {name} cannot decrypt its own share without it",
            names.of(&other.id)
        )));
    }
    findings
}
