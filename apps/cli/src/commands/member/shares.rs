//! What a proposal means for the recovery shares, as `cgs member remove` and `cgs proposal show` explain it.

use client::{Action, Member, REMOVAL_DAYS};
use serde_json::Value;
use toolkit::{error::Result, members::MemberDirectory, output::one_line};

use crate::context::Session;

/// Describes the recovery share that each member added by `actions` receives, one per line.
pub(crate) fn describe_new_members(actions: &[Action]) -> Vec<String> {
    let admissions = actions.iter().filter(|action| action.name == "set_member");
    let describe = |args: &Value| {
        let name = args.get("member_data").and_then(protocol::given_name);
        let name = one_line(name.unwrap_or("the new member"));
        let has_key = args.get("encryption_pub_key").is_some_and(Value::is_string);
        match args.get("recovery_role").and_then(Value::as_str) {
            Some("Owner") if has_key => format!(
                "{name} receives the whole recovery secret when it becomes active, and can then decrypt all stored \
                 secrets alone"
            ),
            None | Some("Participant") if has_key => format!(
                "{name} receives a recovery share when it becomes active. A quorum of the shares can decrypt all \
                 stored secrets, including earlier ones"
            ),
            _ => format!("{name} receives no recovery share"),
        }
    };
    admissions
        .filter_map(|action| action.args.as_ref())
        .map(describe)
        .collect()
}

/// Explains that the voting members in `leaving` must agree to their own removal, if the service is strict and the other
/// voting members cannot already decrypt the ledger. Returns `None` if the others can decide after the waiting period.
pub(crate) async fn why_removal_needs_own_vote(
    leaving: &[&str],
    people: &MemberDirectory,
    session: &Session,
) -> Result<Option<String>> {
    let voters = || people.iter().filter(|member| member.decides());
    let is_leaving = |member: &&Member| leaving.contains(&member.id.as_str());
    let names: Vec<&str> = voters()
        .filter(is_leaving)
        .map(|member| people.name(&member.id))
        .collect();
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_recovery_role_is_described() {
        for (key, role, expected) in [
            (Some("key"), None, "birch receives a recovery share"),
            (Some("key"), Some("Participant"), "birch receives a recovery share"),
            (Some("key"), Some("Owner"), "birch receives the whole recovery secret"),
            (Some("key"), Some("NonParticipant"), "birch receives no recovery share"),
            (None, None, "birch receives no recovery share"),
        ] {
            let args =
                json!({ "member_data": { "identifier": "birch" }, "encryption_pub_key": key, "recovery_role": role });
            let lines = describe_new_members(&[Action::new("set_member", args)]);
            assert!(lines.len() == 1 && lines[0].starts_with(expected), "{lines:?}");
        }
    }
}
