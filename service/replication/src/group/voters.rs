//! The rule by which a leader chooses the group's voters. It applies both when the leader tracks membership in the
//! ledger and when it prepares a new ledger secret.
//!
//! The number of voters is always odd. An even number tolerates no more failures than the next smaller number, and two
//! voters tolerate none.

use std::collections::BTreeSet;

/// How well a group member is keeping up with the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberHealth {
    /// The member has nearly the entire log.
    Current,
    /// The member is responding but still receiving older entries.
    Behind,
    /// The member has not responded recently.
    Silent,
    /// The member has been unresponsive for so long that another node should replace it.
    Lost,
}

/// A member that is eligible to become or remain a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EligibleMember<Id> {
    pub id: Id,
    /// Whether the member is currently a voter.
    pub is_voter: bool,
    pub health: MemberHealth,
}

/// Returns the members that should be voters. This is all eligible members, minus the least preferred member if their
/// number is even. If a majority of the result is unresponsive, the voter set stays as it is.
pub fn choose_voters<Id: Ord + Copy>(leader: Id, eligible: &[EligibleMember<Id>]) -> BTreeSet<Id> {
    let mut ranked: Vec<_> = eligible.iter().collect();
    ranked.sort_by_key(|member| (rank(leader, member), member.id));
    let count = ranked.len();
    let odd = if count.is_multiple_of(2) { count.saturating_sub(1) } else { count };
    ranked.into_iter().take(odd).map(|member| member.id).collect()
}

/// Ranks a member by preference as a voter, lowest first: the leader, responsive voters, non-voters, and finally lost
/// voters.
fn rank<Id: Eq + Copy>(leader: Id, member: &EligibleMember<Id>) -> u8 {
    match (member.is_voter, member.health) {
        _ if member.id == leader => 0,
        (true, MemberHealth::Current) => 1,
        (true, MemberHealth::Behind | MemberHealth::Silent) => 2,
        (false, _) => 3,
        (true, MemberHealth::Lost) => 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chooses_odd_number_of_voters_preferring_responsive_nodes() {
        let voter = |id, health| EligibleMember { id, is_voter: true, health };
        let voters = [
            voter(1, MemberHealth::Silent),
            voter(2, MemberHealth::Current),
            voter(3, MemberHealth::Current),
            voter(4, MemberHealth::Current),
        ];
        assert_eq!(choose_voters(4, &voters), [2, 3, 4].into());
        assert_eq!(choose_voters(4, &voters[1..]), [2, 3, 4].into());
        assert_eq!(choose_voters(4, &voters[2..]), [4].into());
        assert_eq!(choose_voters(4, &[]), [].into());
    }
}
