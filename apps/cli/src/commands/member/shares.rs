//! What a removal means for the recovery shares, as `cgs member remove` and `cgs proposal show` explain it.

use client::{Member, REMOVAL_DAYS};
use toolkit::{error::Result, members::MemberDirectory};

use crate::context::Session;

/// Explains that the voting members in `leaving` must agree to their own removal, if the service is strict and the other
/// voting members cannot already decrypt the ledger. Returns `None` if the others can decide after the waiting period.
pub(crate) async fn why_removal_needs_own_vote(
    leaving: &[&str],
    people: &MemberDirectory,
    session: &Session,
) -> Result<Option<String>> {
    let voters = || people.iter().filter(|member| member.decides());
    let is_leaving = |member: &&Member| leaving.contains(&member.id.as_str());
    let names: Vec<&str> = voters().filter(is_leaving).map(|member| people.name(&member.id)).collect();
    // A strict service shows its chain only to authenticated callers, so anybody else reads an ordinary service.
    if names.is_empty() || session.me().is_none() {
        return Ok(None);
    }
    let chain = session.custody().await?.chain;
    let Some(epoch) = chain.current_epoch().filter(|_| chain.is_strict()) else {
        return Ok(None);
    };
    if epoch.is_quorum(|holder| voters().any(|voter| voter.id == holder.member && !is_leaving(&voter))) {
        return Ok(None);
    }
    Ok(Some(format!(
        "This removal needs the vote of {names}. The other voting members do not hold a quorum of the recovery shares, \
         so this strict service starts no {REMOVAL_DAYS}-day wait for their votes. A member that has lost its key must \
         use its spare key (`cgs member renew --spare-key FILE`). Otherwise, start a new service",
        names = names.join(", ")
    )))
}
