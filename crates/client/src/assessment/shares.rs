//! Findings about recovery shares: how many are needed to recover the service, and which members hold them.

use std::collections::BTreeMap;

use super::{Finding, Judged, Level};
use crate::{
    Hint, Member, Names, RecoveryRole,
    recovery::{REHEARSAL_DAYS, votes_to_reopen},
};

/// Reports how many recovery shares are needed to recover the service.
pub(super) fn check_recovery_threshold(judged: &Judged) -> Finding {
    let holds = |role| judged.members.values().filter(|member| member.recovery_role == role).count();
    let owners = holds(RecoveryRole::Owner);
    let holders = holds(RecoveryRole::Participant);
    let threshold = judged.recovery_threshold;
    let (level, text) = match (owners, holders) {
        (0, 0) => (
            Level::Warning,
            "no member holds a recovery share, so all secrets will be lost if the node's disk is lost".into(),
        ),
        (0, 1) if threshold <= 1 => {
            (Level::Warning, "a single member holds the only recovery share and can recover the service alone".into())
        }
        (0, _) if threshold <= 1 => {
            (Level::Warning, format!("any one of the {holders} recovery shares is enough to recover the service"))
        }
        (0, _) => {
            (Level::Good, format!("recovering the service requires {threshold} of the {holders} recovery shares"))
        }
        _ => (
            Level::Warning,
            "a recovery owner holds the entire recovery secret and can recover the service alone".into(),
        ),
    };
    Finding::new(level, "recovery", text)
}

/// Lists the members that could currently recover the service. Only active members hold a recovery share.
pub(super) fn share_holders(members: &[Member], threshold: u64, constitution: &str, shipped: &str) -> Finding {
    let names = Names::new(members);
    let those_who = |hold: fn(&Member) -> bool| -> Vec<&str> {
        let holders = members.iter().filter(|member| hold(member));
        holders.map(|member| names.of(&member.id)).collect()
    };
    let owners = those_who(Member::holds_recovery_secret);
    let holders = those_who(Member::holds_share);
    let by_holders = match holders.len() as u64 {
        0 => None,
        held if held < threshold => None,
        _ if threshold <= 1 => Some(format_sole_recoverers(&holders)),
        held if held == threshold => Some(format!("{} together", holders.join(", "))),
        _ => Some(format!("any {threshold} of {}", holders.join(", "))),
    };
    let by_owners = (!owners.is_empty()).then(|| format_sole_recoverers(&owners));
    let ways: Vec<String> = by_holders.into_iter().chain(by_owners).collect();
    if ways.is_empty()
        && members.iter().any(|member| !member.is_active() && member.recovery_role != RecoveryRole::NonParticipant)
    {
        return Finding::new(
            Level::Note,
            "who can recover",
            "no one yet, because members receive their shares only when they become active",
        );
    }
    if ways.is_empty() {
        let text = "no one, because no active member has a recovery key";
        return Finding::new(Level::Warning, "who can recover", text).then([Hint::CreateRecoveryKey]);
    }
    let majority = holders.len() / 2 + 1;
    let raise = (threshold <= 1 && majority > 1).then_some(Hint::RequireShares { count: majority });
    let (votes, adopt) = describe_reopen_votes(members, threshold, constitution, shipped);
    let text = format!("if all nodes are lost: {}{votes}", ways.join(", or "));
    Finding::new(Level::Note, "who can recover", text).then(adopt).then(raise)
}

/// Formats a list of members, each of whom can recover the service alone.
fn format_sole_recoverers(names: &[&str]) -> String {
    match names {
        [name] => format!("{name} alone"),
        names => format!("any one of {}", names.join(", ")),
    }
}

/// Describes the votes needed to open a recovered service, if the members that hold enough recovery shares cannot open
/// it alone.
fn describe_reopen_votes(
    members: &[Member],
    threshold: u64,
    constitution: &str,
    shipped: &str,
) -> (String, Option<Hint>) {
    let needed = votes_to_reopen(members, threshold, constitution);
    let is_enough = u64::try_from(needed).unwrap_or(u64::MAX) <= threshold.max(1);
    if is_enough || members.iter().any(|member| member.is_active() && member.flag("isOperator")) {
        return (String::new(), None);
    }
    let voters = members.iter().filter(|member| member.decides());
    if needed < voters.count() {
        return (format!(". Opening the recovered service requires votes from {needed} members"), None);
    }
    let text = ". Opening the recovered service requires a vote from every voting member";
    if votes_to_reopen(members, threshold, shipped) < needed {
        let text = format!("{text}. The default constitution of this cgs version requires fewer votes");
        return (text, Some(Hint::AdoptConstitution));
    }
    (text.to_owned(), None)
}

/// Reports how many members have proven in a recovery drill that they can decrypt their share. `rehearsals` maps member
/// IDs to the time of their last drill. Those times and `now` are Unix time in seconds. Returns `None` if no member
/// holds a share.
pub(super) fn check_recovery_drills(
    members: &[Member],
    rehearsals: &BTreeMap<String, i64>,
    now: i64,
) -> Option<Finding> {
    let holders: Vec<&Member> =
        members.iter().filter(|member| member.holds_share() || member.holds_recovery_secret()).collect();
    let since = now - REHEARSAL_DAYS * 86_400;
    let is_proven = |member: &&&Member| rehearsals.get(&member.id).is_some_and(|at| *at >= since);
    let proven = holders.iter().filter(is_proven).count();
    let test = (proven < holders.len()).then_some(Hint::TestShare);
    let text = format!("recovery shares tested in the last {REHEARSAL_DAYS} days: {proven} of {}", holders.len());
    (!holders.is_empty()).then(|| Finding::new(Level::Note, super::RECOVERY_DRILLS, text).then(test))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::assessment::judged::tests::judged;

    const RULES: &str = include_str!("../../../../constitution/recovery.js");

    #[test]
    fn single_sufficient_recovery_share_is_warning() {
        let mut judged = judged();
        assert_eq!(check_recovery_threshold(&judged).level, Level::Warning);
        judged.recovery_threshold = 2;
        assert_eq!(check_recovery_threshold(&judged).level, Level::Good);
        judged.members.values_mut().for_each(|member| member.recovery_role = RecoveryRole::Owner);
        assert!(check_recovery_threshold(&judged).text.contains("owner"));
        judged.members.clear();
        assert!(check_recovery_threshold(&judged).text.contains("no member"));
    }

    #[test]
    fn share_holders_lists_members_able_to_recover() {
        let member = |name: &str, role, status: &str| {
            let mut member = crate::types::member(name, status, json!({"identifier": name}));
            member.recovery_role = role;
            member
        };
        let members = [
            member("ada", RecoveryRole::Participant, "Active"),
            member("birch", RecoveryRole::Participant, "Active"),
            member("cedar", RecoveryRole::Participant, "Accepted"),
            member("dora", RecoveryRole::NonParticipant, "Active"),
        ];
        assert!(share_holders(&members, 1, "", RULES).text.contains("To require a majority of the shares"));
        assert!(share_holders(&members, 2, RULES, RULES).text.ends_with("ada, birch together"));
        assert!(share_holders(&members[2..], 1, RULES, RULES).text.starts_with("no one yet"));
        assert!(share_holders(&members[..1], 1, RULES, RULES).text.ends_with(": ada alone"));
        assert_eq!(share_holders(&members[3..], 1, RULES, RULES).level, Level::Warning);
    }

    #[test]
    fn default_constitution_recommended_only_if_it_needs_fewer_votes() {
        let advice = |voters: &[&str], constitution: &str| {
            let voter = |name: &&str| crate::types::member(name, "Active", json!({"identifier": name}));
            let members: Vec<Member> = voters.iter().map(voter).collect();
            let (text, hint) = describe_reopen_votes(&members, 1, constitution, RULES);
            assert!(text.contains("every voting member"), "{text}");
            hint == Some(Hint::AdoptConstitution)
        };
        assert!(!advice(&["ada", "birch"], RULES));
        assert!(!advice(&["ada", "birch"], "older rules"));
        assert!(advice(&["ada", "birch", "cedar"], "older rules"));
    }

    #[test]
    fn stale_and_missing_recovery_drills_do_not_count() {
        let holder = |name: &str| {
            let mut member = crate::types::member(name, "Active", json!({"identifier": name}));
            member.recovery_role = RecoveryRole::Participant;
            member
        };
        let members = [holder("ada"), holder("birch"), holder("cedar")];
        let day = 86_400;
        let rehearsals = BTreeMap::from([("ada".to_owned(), 100 * day), ("birch".to_owned(), 99 * day)]);
        let found = check_recovery_drills(&members, &rehearsals, 500 * day).unwrap();
        assert!(found.text.contains("400 days: 1 of 3."), "{}", found.text);
        assert!(check_recovery_drills(&[], &rehearsals, 500 * day).is_none());
    }
}
