//! The standard ballot scripts that CCF's tools and all clients send. Any other script can also be a ballot.

/// The ballot script for a vote in favour.
pub const ACCEPT: &str = "export function vote (proposal, proposerId) { return true }";
/// The ballot script for a vote against.
pub const REJECT: &str = "export function vote (proposal, proposerId) { return false }";

/// Returns the vote if `ballot` is exactly [`ACCEPT`] or [`REJECT`], so that the script does not have to be run.
pub fn constant_vote(ballot: &str) -> Option<bool> {
    match ballot {
        ACCEPT => Some(true),
        REJECT => Some(false),
        _ => None,
    }
}
