use serde::Serialize;

use crate::{Member, Names, RecoveryRole};

/// Actions that a party can take without any other party's agreement (D32).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Power {
    /// Comma-separated names of the parties that hold the power.
    pub who: String,
    /// Semicolon-separated descriptions of the actions.
    pub what: String,
}

/// The [`Power`] holder label for whoever runs the host machines.
pub const HOST_OPERATOR: &str = "the operator of the host";
/// The [`Power`] holder label used when the constitution differs from the bundled one, so that any party may hold the
/// power.
pub const ANY_PARTY: &str = "any party";
/// The [`Power`] holder label for a power that every member holds individually.
pub const EACH_MEMBER: &str = "each member";
/// The [`Power`] holder label for all voting members but one, acting together.
pub const ALL_BUT_ONE: &str = "all voting members but one together";
/// Suffix added to the host operator's actions when no TEE restricts them.
const VIRTUAL_PLATFORM_SUFFIX: &str = " (virtual platform)";

impl Power {
    /// Returns the names of the parties that hold the power. Unnamed parties are represented by a label such as
    /// [`HOST_OPERATOR`].
    pub fn parties(&self) -> impl Iterator<Item = &str> {
        self.who.split(", ")
    }

    /// Returns the individual actions.
    pub fn actions(&self) -> impl Iterator<Item = &str> {
        self.what.trim_end_matches(VIRTUAL_PLATFORM_SUFFIX).split("; ")
    }

    pub(super) fn new(who: impl Into<String>, what: impl Into<String>) -> Self {
        Self { who: who.into(), what: what.into() }
    }
}

const OPERATOR_BEFORE_ACTIVATION: &str = "take any operator action without limits until the first voting member is active, \
                               including trusting other software or issuers and adding operators";
const OPERATOR: &str = "open the service; raise the recovery threshold; admit a node that meets the join policy; \
                        remove nodes and set their data; renew certificates up to the agreed maximum validity; raise \
                        the minimum requirements for joining nodes; remove endorsements, issuers and CA bundles; \
                        remove operators; trigger ledger chunks and snapshots";
const CGS_OPERATOR: &str = "replace the constitution, and therefore change anything, while the \
                            autoapprove-constitution-proposal option is enabled";
const CONTRACT_OPERATOR: &str = "set the deployment and attestation policy of accepted contracts while the \
                                 corresponding autoapprove option is enabled";
/// Describes what a non-voting member can do alone. Proposals do not need its approval, but its rejection still counts.
const NON_VOTING_MEMBER: &str =
    "reject a contract, policy or document; disable a contract's logging and telemetry; edit drafts";
const MEMBER: &str = "reject a contract, policy or document; block any other proposal by not voting; disable a \
                      contract's logging, telemetry and execution; withdraw software from a contract, or require a \
                      vote on its new versions; edit drafts";
const SOLE_MEMBER: &str = "make any decision, as the only active voting member";

const OWN_KEYS: &str = "replace its own certificate and recovery key, using its signing key or spare key";
/// The power that all voting members but one hold jointly.
const ALL_OTHERS: &str = "remove a member whose key is lost, which deletes its secrets and stops its contracts (after \
                          30 days, unless that member signs any request first)";
/// Describes the power of each of exactly two voting members to remove the other. It is reported instead of
/// `ALL_OTHERS` in that case.
const OTHER_OF_TWO: &str = "remove the other voting member, which deletes its secrets and stops its contracts (after \
                            30 days, unless that member signs any request first)";

const SHARE: &str = "decrypt all secrets from a copy of the ledger, because one recovery share is enough";

/// Returns the actions that each party can take unilaterally under the bundled constitution. Under any other
/// constitution, the powers are reported as unknown. Parties with identical powers are merged into one entry.
pub fn powers(members: &[Member], recovery_threshold: u64, shipped: bool, is_virtual: bool) -> Vec<Power> {
    let mut powers = vec![if is_virtual {
        let all = format!("read all secrets, and modify or roll back anything{VIRTUAL_PLATFORM_SUFFIX}");
        Power::new(HOST_OPERATOR, all)
    } else {
        Power::new(
            HOST_OPERATOR,
            "stop the service; roll it back to an older disk, which only a profile that saw a later state detects; keep \
             a hidden copy of the service, if it hosts most nodes; possibly defeat the TEE, with physical access or \
             control of the BIOS",
        )
    }];
    let names = Names::new(members);
    if shipped {
        let active = members.iter().filter(|member| member.decides()).count();
        powers.extend(members.iter().flat_map(|member| powers_by_role(names.of(&member.id), member, active)));
        powers.push(Power::new(EACH_MEMBER, OWN_KEYS));
        let voters = members.iter().filter(|member| member.decides());
        match active {
            0 | 1 => {}
            2 => powers.extend(voters.map(|member| Power::new(names.of(&member.id), OTHER_OF_TWO))),
            _ => powers.push(Power::new(ALL_BUT_ONE, ALL_OTHERS)),
        }
    } else {
        powers.push(Power::new(
            ANY_PARTY,
            "unknown, because this service does not use the default constitution. Review its constitution",
        ));
    }
    powers.extend(members.iter().filter_map(|member| power_by_share(names.of(&member.id), member, recovery_threshold)));
    merge(powers)
}

/// Corrects `powers` for a strict service, on which members can remove another member only if they already form a
/// recovery quorum. `is_quorum` says whether the party with a given name is such a quorum alone.
pub(super) fn restrict_removals(powers: &mut Vec<Power>, is_quorum: impl Fn(&str) -> bool) {
    for power in powers.iter_mut() {
        if power.what == OTHER_OF_TWO {
            power.who = power.parties().filter(|name| is_quorum(name)).collect::<Vec<_>>().join(", ");
        } else if power.what == ALL_OTHERS {
            power.what += ", provided that they already form a recovery quorum";
        }
    }
    powers.retain(|power| !power.who.is_empty());
}

pub(super) fn merge(powers: Vec<Power>) -> Vec<Power> {
    let mut merged: Vec<Power> = Vec::new();
    for power in powers {
        match merged.iter_mut().find(|known| known.what == power.what) {
            Some(known) => known.who = format!("{}, {}", known.who, power.who),
            None => merged.push(power),
        }
    }
    merged
}

fn powers_by_role(name: &str, member: &Member, active: usize) -> Vec<Power> {
    let power = |what: &str| Power::new(name, what);
    let mut powers = Vec::new();
    if member.flag("isOperator") {
        powers.push(power(if active == 0 { OPERATOR_BEFORE_ACTIVATION } else { OPERATOR }));
    }
    if member.has_role("cgsOperator") {
        powers.push(power(CGS_OPERATOR));
    }
    if member.has_role("contractOperator") {
        powers.push(power(CONTRACT_OPERATOR));
    }
    powers.push(power(match member.is_counted() {
        true if active == 1 && member.is_active() => SOLE_MEMBER,
        true => MEMBER,
        false => NON_VOTING_MEMBER,
    }));
    powers
}

fn power_by_share(name: &str, member: &Member, recovery_threshold: u64) -> Option<Power> {
    let enough = match member.recovery_role {
        RecoveryRole::Owner => true,
        RecoveryRole::Participant => recovery_threshold <= 1,
        RecoveryRole::NonParticipant => false,
    };
    enough.then(|| Power::new(name, SHARE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn member(name: &str, status: &str, data: Value) -> Member {
        let mut data = data;
        data["identifier"] = name.into();
        crate::types::member(name, status, data)
    }

    fn has_power(powers: &[Power], who: &str, word: &str) -> bool {
        powers.iter().any(|power| power.who == who && power.what.contains(word))
    }

    #[test]
    fn d32_operator_is_limited_once_first_member_is_active() {
        let operator = member("op", "Active", json!({"isOperator": true}));
        let with = |status| powers(&[operator.clone(), member("a", status, json!({}))], 1, true, false);
        assert!(has_power(&with("Accepted"), "op", "without limits"));
        assert!(has_power(&with("Active"), "op", "open the service"));
        assert!(!has_power(&with("Active"), "op", "without limits"));
        for (word, may) in [
            ("raise the recovery threshold", true),
            ("meets the join policy", true),
            ("set their data", true),
            ("remove operators", true),
            ("reject a contract", true),
            ("not voting", false),
        ] {
            assert_eq!(has_power(&with("Active"), "op", word), may, "{word}");
        }
    }

    #[test]
    fn d32_sole_active_voter_can_make_any_decision() {
        let alone = powers(&[member("a", "Active", json!({})), member("b", "Accepted", json!({}))], 1, true, false);
        assert!(has_power(&alone, "a", "only active voting member") && has_power(&alone, "b", "drafts"));
        let two = powers(&[member("a", "Active", json!({})), member("b", "Active", json!({}))], 1, true, false);
        assert!(!two.iter().any(|power| power.what.contains("only active voting member")));
        let role = member("c", "Active", json!({"cgsRoles": {"cgsOperator": "true"}}));
        assert!(has_power(&powers(&[role], 1, true, false), "c", "constitution"));
    }

    #[test]
    fn d43_removal_waiting_period_matches_constitution() {
        let rules = include_str!("../../../../constitution/removals.js");
        assert!(rules.contains(&format!("const REMOVAL_WAITS_DAYS = {};", crate::REMOVAL_DAYS)));
        let days = format!("{} days", crate::REMOVAL_DAYS);
        assert!(ALL_OTHERS.contains(&days) && OTHER_OF_TWO.contains(&days));
        let of = |number: usize| {
            let members: Vec<_> = (0..number).map(|at| member(&format!("m{at}"), "Active", json!({}))).collect();
            powers(&members, 1, true, false)
        };
        assert!(!of(1).iter().any(|power| power.what.contains("remove")));
        assert!(has_power(&of(2), "m0, m1", "the other voting member"));
        assert!(has_power(&of(3), "all voting members but one together", "key is lost"));
    }

    #[test]
    fn d63_one_of_two_members_removes_the_other_only_if_it_is_a_quorum() {
        let members = ["a", "b"].map(|name| member(name, "Active", json!({})));
        let removers = |quorum: &str| {
            let mut powers = powers(&members, 2, true, false);
            restrict_removals(&mut powers, |name| name == quorum);
            powers.retain(|power| power.what == OTHER_OF_TWO);
            powers.into_iter().map(|power| power.who).collect::<Vec<_>>()
        };
        assert_eq!((removers("a"), removers("nobody")), (vec!["a".to_owned()], vec![]));
    }

    #[test]
    fn d32_sufficient_share_is_listed_and_equal_powers_are_merged() {
        let holder = |name: &str, role| {
            let mut member = member(name, "Active", json!({}));
            member.recovery_role = role;
            member
        };
        let members = [
            holder("a", RecoveryRole::Participant),
            holder("b", RecoveryRole::Participant),
            holder("c", RecoveryRole::NonParticipant),
        ];
        assert!(has_power(&powers(&members, 1, true, false), "a, b", "one recovery share"));
        assert!(has_power(&powers(&members, 1, true, false), "a, b, c", "drafts"));
        assert!(!powers(&members, 2, true, false).iter().any(|power| power.what == SHARE));
        assert!(has_power(&powers(&[holder("o", RecoveryRole::Owner)], 2, true, false), "o", "recovery share"));
    }

    #[test]
    fn d32_powers_under_custom_constitution_are_unknown() {
        let powers = powers(&[member("a", "Active", json!({}))], 1, false, true);
        assert!(
            has_power(&powers, "any party", "Review its constitution")
                && has_power(&powers, "the operator of the host", "roll back")
        );
        assert_eq!(powers.len(), 2);
    }
}
