//! The rule by which a leader chooses the voters of its group, whether it follows the ledger or prepares a new ledger secret.
//!
//! Their number is odd. An even group survives no more failures than the next smaller one, and two voters survive none at all.

use std::collections::BTreeSet;

/// How far a member of a group follows the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberHealth {
    /// It has nearly all of the log.
    Current,
    /// It answers and receives earlier entries.
    Behind,
    /// It has not answered lately.
    Silent,
    /// It has not answered for so long that another node takes its place.
    Lost,
}

/// A member that may vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EligibleMember<Id> {
    /// Its ID.
    pub id: Id,
    /// Whether it votes already.
    pub is_voter: bool,
    /// How far it follows the leader.
    pub health: MemberHealth,
}

/// Returns the members that should vote: all, or all but the last one in order of preference. A majority of them may be silent: the
/// voters stay as they are then.
#[must_use]
pub fn choose_voters<Id: Ord + Copy>(leader: Id, eligible: &[EligibleMember<Id>]) -> BTreeSet<Id> {
    let mut ranked: Vec<_> = eligible.iter().collect();
    ranked.sort_by_key(|member| (rank(leader, member), member.id));
    let count = ranked.len();
    let odd = if count.is_multiple_of(2) {
        count.saturating_sub(1)
    } else {
        count
    };
    ranked.into_iter().take(odd).map(|member| member.id).collect()
}

/// Orders members: the leader, voters that answer, members without a vote, and voters that are lost.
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
    fn voters_that_answer_are_preferred_and_their_number_is_odd() {
        let voter = |id, health| EligibleMember {
            id,
            is_voter: true,
            health,
        };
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
