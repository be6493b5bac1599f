//! Explains what will happen to a proposal with the current votes.

use client::{Effect, ProposalState, REMOVAL_DAYS, ScriptFailure};
use itertools::Itertools;
use protocol::JsonFields as _;

use super::{ProposalDetails, Viewer};
use crate::{Phrase, voting::check::arguments_of};

/// How long the vote on a contract without listed parties stays open for invited members (`constitution/resolve.js`).
const INVITED_DAYS: u8 = 7;

/// Returns the reason that the service has recorded for a failed proposal or ballot.
pub fn failure_reason(failure: &ScriptFailure) -> String {
    let reason = client::plain_reason(&failure.reason);
    // The rest of such a message already says which contract cannot be replaced.
    reason.strip_prefix("terms.replaces: ").unwrap_or(&reason).to_owned()
}

impl ProposalDetails {
    /// Explains in sentences what an open proposal still needs, or why a proposal fails. Returns `None` for any other
    /// decided proposal.
    pub fn outlook(&self, viewer: Viewer<'_>) -> Option<Phrase> {
        let because = |what: &str, why: String| Some(Phrase::new(what).quote(why));
        if let Some(failure) = &self.proposal.failure {
            return because("The proposal was accepted, but it failed and made no changes: ", failure_reason(failure));
        }
        let effect = match self.effect.as_ref()? {
            Ok(effect) => effect,
            Err(why) => return because("The effect of this proposal is unknown: ", why.clone()),
        };
        if let Some(failure) = &effect.failure {
            let what = "If this proposal were accepted now, it would fail and make no changes: ";
            return because(what, failure_reason(failure));
        }
        let signed = Phrase::new(match viewer.me.and_then(|me| self.vote_of(me)) {
            Some(true) => "You approved this proposal. ",
            Some(false) => "You rejected this proposal. ",
            None => "",
        });
        let failed = effect.vote_failures.iter();
        Some(failed.fold(signed.then(self.next_step(effect, viewer)), |outlook, (member, failure)| {
            let outlook = outlook.text(" The ballot script from ").name(viewer.names.of(member));
            outlook.text(" fails and would not count: ").quote(failure_reason(failure))
        }))
    }

    fn next_step(&self, effect: &Effect, viewer: Viewer<'_>) -> Phrase {
        let missing = match (effect.would_be, self.missing_voters()) {
            (ProposalState::Rejected, _) => {
                return Phrase::new("With the current votes, the proposal would be rejected.");
            }
            (ProposalState::Accepted | ProposalState::Failed, Some(missing)) => missing,
            (ProposalState::Accepted | ProposalState::Failed, None) => {
                return Phrase::new("This service's custom rules determine whose signatures are required.");
            }
            _ => return self.obstacle(viewer),
        };
        if self.is_majority_enough() {
            return Phrase::new(
                "The proposal takes effect as soon as a majority that could recover the service has signed. Until then, \
                 one rejection ends it. The service does not check that the old node has failed.",
            );
        }
        // The votes of removed members are not required, since they may have lost their keys.
        let (removed, others): (Vec<String>, Vec<String>) =
            missing.iter().cloned().partition(|id| self.can_remove_after_wait && self.removes(id));
        let is_mine = |ids: &[String]| matches!(ids, [one] if viewer.me == Some(one));
        if missing.is_empty() {
            return Phrase::new("All required signatures are in place, so the next vote will decide the proposal.");
        }
        if is_mine(&missing) {
            return Phrase::new("Everyone else has signed. The proposal takes effect as soon as you sign.");
        }
        if removed.is_empty() {
            return Phrase::new("The proposal takes effect as soon as ")
                .then(who_has(&missing, viewer))
                .text(" signed.");
        }
        let when = match others.is_empty() {
            true => Phrase::new("Everyone else has signed."),
            false => Phrase::new("The proposal stays open until ").then(who_has(&others, viewer)).text(" signed."),
        };
        let own = if is_mine(&removed) {
            Phrase::new(" Your signature")
        } else {
            Phrase::new(" A signature from ").then(who(&removed, viewer))
        };
        when.then(own).text(&format!(
            " is not required. Without it, the removal takes effect {REMOVAL_DAYS} days after everyone else has signed."
        ))
    }

    fn removes(&self, id: &str) -> bool {
        arguments_of(&self.actions, "remove_member").any(|args| args.text("member_id") == Some(id))
    }

    /// Explains why a proposal would not be accepted even if all remaining members approved.
    fn obstacle(&self, viewer: Viewer<'_>) -> Phrase {
        let against = self.voters().into_iter().filter(|voter| voter.is_needed && voter.vote == Some(false));
        let (mine, others): (Vec<String>, Vec<String>) =
            against.map(|voter| voter.id).partition(|id| viewer.me == Some(id));
        if !others.is_empty() {
            return who_has(&others, viewer)
                .text(" rejected this proposal, so it can no longer be accepted. A new proposal is needed.");
        }
        if !mine.is_empty() {
            return Phrase::new("It can no longer be accepted, so a new proposal is needed.");
        }
        let invited = viewer.members.iter().filter(|member| member.is_counted() && !member.is_active());
        let invited: Vec<String> = invited.map(|member| member.id.clone()).collect();
        if invited.is_empty() {
            return Phrase::new("The rules would not accept this proposal even if everyone else approved it.");
        }
        let at_most =
            if viewer.has_shipped_rules { format!(" (for up to {INVITED_DAYS} days)") } else { String::new() };
        Phrase::new("The proposal also waits until ")
            .then(who_has(&invited, viewer))
            .text(&format!(" joined the service{at_most}."))
    }
}

/// Lists members by name, with the viewer last as "you".
fn who(ids: &[String], viewer: Viewer<'_>) -> Phrase {
    let mut names = ids.iter().filter(|id| viewer.me != Some(id)).map(|id| viewer.names.of(id)).sorted().collect_vec();
    if names.len() < ids.len() {
        names.push("you");
    }
    Phrase::default().names(names.into_iter())
}

fn who_has(ids: &[String], viewer: Viewer<'_>) -> Phrase {
    who(ids, viewer).text(if matches!(ids, [one] if viewer.me != Some(one)) { " has" } else { " have" })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::voting::decisions::details::tests::{as_member, details};

    #[test]
    fn d194_majority_is_announced_only_if_the_constitution_can_spare_a_vote() {
        let actions = json!([{"name": "transition_node_to_trusted"}, {"name": "remove_node"}]);
        for (needed, is_enough) in [(json!([]), true), (json!(["b"]), true), (json!(["b", "c"]), false)] {
            let mut open = details(&actions, &json!({"waitingFor": needed}), &[("a", "accept", None)]);
            open.deciders = Some(vec!["a".into(), "b".into(), "c".into()]);
            let text = as_member("b", |viewer| open.outlook(viewer).unwrap().to_string());
            assert_eq!(text.contains("a majority"), is_enough, "{text}");
        }
    }

    fn said_to(me: &str, actions: &Value, effect: &Value) -> String {
        as_member(me, |viewer| details(actions, effect, &[]).outlook(viewer).unwrap().to_string())
    }

    #[test]
    fn removal_waits_only_for_other_members() {
        let actions = json!([{"name": "remove_member", "args": {"member_id": "ada"}}]);
        let said = |me| said_to(me, &actions, &json!({"waitingFor": ["ada", "birch"]}));
        assert!(said("ada").contains("Your signature is not required"), "{}", said("ada"));
        assert!(said("birch").contains("A signature from ada is not required"), "{}", said("birch"));
    }

    #[test]
    fn failures_and_missing_votes_are_reported() {
        for (effect, says) in [
            (json!({}), "the next vote will decide"),
            (json!({"waitingFor": ["ada", "birch"]}), "as soon as birch and you have signed"),
            (
                json!({"failure": {"reason": "Error: no such member"}, "wouldBe": "Failed"}),
                "fail and make no changes: no such member",
            ),
            (
                json!({"failure": {"reason": "Error: terms.replaces: contract 'a' was replaced by 'b'"}}),
                "make no changes: contract 'a' was replaced",
            ),
            (
                json!({"voteFailures": {"ada": {"reason": "Error: no such name"}}}),
                "script from ada fails and would not count: no such name",
            ),
            (json!({"wouldBe": "Open"}), "would not accept this proposal"),
            (json!({"wouldBe": "Rejected"}), "would be rejected"),
        ] {
            let said = said_to("ada", &json!([]), &effect);
            assert!(said.contains(says), "{said}");
        }
    }
}
