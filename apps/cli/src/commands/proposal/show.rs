//! Shows a proposal: its actions, its votes, and its effect if it were accepted now.

use std::collections::BTreeSet;

use client::{Action, Ballot, ClientError, Effect, LogEntry, Proposal, Write};
use deployment::MeasuredGuest;
use operations::proposals::{self, failure_reason};
use protocol::JsonFields as _;
use serde::Serialize;
use serde_json::Value;
use toolkit::{
    error::Result,
    members::MemberDirectory,
    output::{Table, indent_continuation_lines, one_line, short},
    time_format::format_minute,
};
use workflows::{
    RecordDescriber,
    check::{ProposalFinding, check_actions},
    decisions::ProposalChanges,
};

use crate::{
    commands::member::{change, shares},
    context::{Context, Session},
    support::{
        deployment_check::{self, CheckedDeployment},
        gate,
        personal_data::CheckedPersonalData,
        review,
        voting::{self, FormattedTerms},
    },
};

/// A proposal with all the details that `cgs proposal show` prints.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownProposal<'a> {
    proposal: &'a Proposal,
    actions: Vec<Action>,
    votes: Vec<ShownVote>,
    /// The personal data values whose digests appear in the actions.
    #[serde(skip_serializing_if = "Option::is_none")]
    personal_data: Option<Value>,
    /// The previewed effect, if the proposal is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    effect: Option<Effect>,
    /// The reason why the effect is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    effect_unknown: Option<String>,
    /// The contracts and rights that would end for the members that the proposal removes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leaving: Vec<String>,
    /// The recovery shares that new members would receive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shares: Vec<String>,
    /// The deployments that the proposal would create.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deployments: Vec<Value>,
    #[serde(skip)]
    judged: Vec<CheckedDeployment>,
    #[serde(skip)]
    changes: ProposalChanges,
    /// The actions, formatted as human-readable text.
    #[serde(skip)]
    readable: String,
    /// The terms of proposed contracts.
    #[serde(skip)]
    terms: Vec<FormattedTerms>,
    /// Whether to also show the signed and recorded forms of the terms.
    #[serde(skip)]
    has_details: bool,
    /// The members whose votes count: the contract's parties, or all voting members.
    #[serde(skip)]
    deciders: BTreeSet<String>,
    /// The signed requests and the decision, with times and reasons.
    #[serde(skip)]
    log: Vec<LogEntry>,
}

/// An active member's vote. `vote` is `None` if the member has not voted.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownVote {
    member_id: String,
    vote: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

pub(crate) async fn run(proposal: &Proposal, has_details: bool, session: &Session, context: &Context) -> Result {
    let actions = session.proposal_actions(&proposal.id).await?;
    describe(proposal, actions, has_details, &[], session, context).await?;
    if proposal.is_open() && !context.output.is_json() {
        let review = context.command(&format!("review {}", short(&proposal.id)));
        context.show(&(), || format!("\nvote: {review}"))?;
    }
    Ok(())
}

/// Prints everything about a proposal with these actions, and records that the user has read it. A proposed policy is
/// compared with `guests`, if there are any.
pub(crate) async fn describe(
    proposal: &Proposal,
    actions: Vec<Action>,
    has_details: bool,
    guests: &[MeasuredGuest],
    session: &Session,
    context: &Context,
) -> Result {
    let people = session.people().await?;
    let personal = CheckedPersonalData::fetch(&proposal.id, &actions, session).await?;
    let terms = voting::format_all_terms(&actions, session, &people).await?;
    let without_terms: Vec<Action> = actions.iter().map(voting::without_terms).collect();
    let shown_actions = if has_details { &actions } else { &without_terms };
    let readable = voting::describe_actions(shown_actions, session).await? + &personal.text();
    let counted = people.iter().filter(|member| member.is_counted());
    let counted = counted.map(|member| member.id.as_str());
    let deciders = session.deciders(&actions).await?.among(counted);
    let log = session.proposal_log(&proposal.id).await?;
    let mut votes = Vec::new();
    for member in people.iter().filter(|member| member.is_active()) {
        let of_member = |entry: &&LogEntry| entry.kind == "ballot" && entry.by.as_ref() == Some(&member.id);
        // Only a member's first ballot counts. The log is ordered newest first, so search from its end.
        let first = log.iter().rfind(of_member);
        votes.push(ShownVote {
            member_id: member.id.clone(),
            vote: vote(session, proposal, &member.id).await?,
            time: first.and_then(|ballot| ballot.time),
            reason: first.and_then(|ballot| ballot.reason.clone()),
        });
    }
    let mut shown = ShownProposal {
        proposal,
        votes,
        personal_data: personal.value(),
        effect: None,
        effect_unknown: None,
        leaving: Vec::new(),
        shares: Vec::new(),
        deployments: Vec::new(),
        judged: Vec::new(),
        changes: ProposalChanges::default(),
        readable,
        terms,
        has_details,
        deciders,
        log,
        actions,
    };
    if proposal.is_open() {
        // If the service refuses to preview the proposal's effect, show the refusal in the output instead of failing,
        // so that the proposal itself can still be read.
        match session.effect(&proposal.id).await {
            Ok(effect) => shown.effect = Some(effect),
            Err(ClientError::Refused { status: 401, .. }) => {
                shown.effect_unknown = Some("only members can preview the effect".into());
            }
            Err(refused @ ClientError::Refused { .. }) => shown.effect_unknown = Some(refused.to_string()),
            Err(other) => return Err(other.into()),
        }
        shown.judged =
            deployment_check::check_proposed_deployments(&proposal.id, &shown.actions, guests, session, context)
                .await?;
        shown.deployments = shown.judged.iter().map(CheckedDeployment::value).collect();
        shown.leaving = change::consequences(&shown.actions, &people, session).await?;
        shown.leaving.extend(voting::decided_removals(&proposal.id, &people, session).await?);
        let leaving = workflows::departing_voters(&shown.actions, people.iter());
        let needs_own_vote = shares::why_removal_needs_own_vote(&leaving, &people, session).await?;
        shown.leaving.extend(needs_own_vote);
        shown.shares = workflows::description::recovery_shares(&shown.actions);
        shown.changes = ProposalChanges::read(&shown.actions, session).await?;
    }
    let findings = match proposal.is_open() {
        true => check_actions(&shown.actions, session).await,
        false => Ok(Vec::new()),
    };
    // Show the proposal even if checking its actions failed. That error is returned after the proposal has been
    // printed.
    let warnings = findings.as_deref().unwrap_or_default();
    context.show(&shown, || shown.text(&people, session.me(), warnings, context))?;
    if context.output.is_json() && proposal.is_open() {
        voting::note_changes(&shown.actions, session, context).await?;
    }
    findings?.iter().for_each(|finding| context.note(finding));
    if proposal.is_open() {
        match session.ballot_risks(&shown.actions).await {
            Ok(risks) => gate::warn(&risks, context),
            Err(why) => context.note(format!("warning: could not check who could then decrypt your secrets: {why}")),
        }
    }
    review::record_proposal(&proposal.id, &shown.actions, session, context)
}

async fn vote(session: &Session, proposal: &Proposal, member: &str) -> Result<Option<String>> {
    if let Some(decided) = proposal.final_votes.as_ref().and_then(|votes| votes.get(member)) {
        return Ok(Some(if *decided { "yes" } else { "no" }.to_owned()));
    }
    let ballot = session.ballot(&proposal.id, member).await?;
    Ok(ballot.map(|ballot| match ballot {
        Ballot::Accept => "yes".to_owned(),
        Ballot::Reject => "no".to_owned(),
        Ballot::Script(script) => format!("script: {script}"),
    }))
}

impl ShownProposal<'_> {
    fn text(
        &self,
        people: &MemberDirectory,
        me: Option<&str>,
        warnings: &[ProposalFinding],
        context: &Context,
    ) -> String {
        let mut text = self.head(people).to_string();
        for line in &self.leaving {
            text += &format!("\n{line}");
        }
        if !self.leaving.is_empty() {
            text.push('\n');
        }
        for terms in &self.terms {
            text += &format!("\n{}", terms.text);
        }
        text += "\nSigned actions, as reported by the service:\n";
        text += &people.replace_ids_with_names(&self.readable);
        if let Some(effect) = &self.effect {
            let effect =
                format_effect(effect, &self.actions, people, me, warnings, |write| self.is_already_shown(write));
            text += &format!("\n{effect}");
        }
        if let Some(why) = &self.effect_unknown {
            text += &format!("\nThe effect of this proposal is unknown: {}\n", indent_continuation_lines(why, 2));
        }
        for deployment in &self.judged {
            text += &format!("\n{}", deployment.text());
        }
        if !self.terms.is_empty() && !self.has_details {
            let details = context.command(&format!("proposal show {} --details", short(&self.proposal.id)));
            text += &format!("\nto see the exact signed terms: {details}\n");
        }
        // These come last, so that a long contract or certificate cannot push them off the screen.
        text + &voting::format_changes(&self.changes)
    }

    /// Whether a write is for a proposed contract, or the contract that it replaces, whose text and terms have already
    /// been shown.
    fn is_already_shown(&self, write: &Write) -> bool {
        let tables = ["public:ccf.gov.accepted_contracts", "public:ccf.gov.contract_terms"];
        let key = write.key.as_ref().and_then(Value::as_str);
        let is_of = |terms: &FormattedTerms| {
            key == Some(&terms.contract) || (key.is_some() && key == terms.replaces.as_deref())
        };
        !self.has_details && tables.contains(&write.table.as_str()) && self.terms.iter().any(is_of)
    }

    fn head(&self, people: &MemberDirectory) -> Table {
        let mut head = Table::pairs();
        head.pair("proposal", &self.proposal.id);
        let at = |kind: &str| {
            let time = self.log.iter().find(|entry| entry.kind == kind).and_then(|entry| entry.time);
            time.map(|time| format!(", {}", format_minute(time))).unwrap_or_default()
        };
        head.pair("by", format!("{}{}", people.name(&self.proposal.proposer_id), at("proposal")));
        let decided = if self.proposal.state == "Withdrawn" { at("withdrawal") } else { at("decision") };
        head.pair("state", format!("{}{decided}", self.proposal.state));
        if let Some(failure) = &self.proposal.failure {
            head.pair("failure", proposals::failure_reason(failure));
        }
        let has_say = |vote: &&ShownVote| vote.vote.is_some() || self.deciders.contains(&vote.member_id);
        for one in self.votes.iter().filter(has_say) {
            let time = one.time.map(|time| format!(", {}", format_minute(time))).unwrap_or_default();
            let reason = one.reason.as_ref();
            let reason = reason.map(|reason| format!("\nreason: {}", one_line(reason)));
            let vote = one.vote.as_deref().unwrap_or("has not voted");
            head.pair(people.name(&one.member_id), format!("{vote}{time}{}", reason.unwrap_or_default()));
        }
        head
    }
}

// Formatting of a proposal's effect.

/// Formats the effect of an open proposal. `me` is the caller's member ID. Writes for which `is_told` returns true are
/// shown elsewhere, and are not repeated.
fn format_effect(
    effect: &Effect,
    actions: &[Action],
    people: &MemberDirectory,
    me: Option<&str>,
    warnings: &[ProposalFinding],
    is_told: impl Fn(&Write) -> bool,
) -> String {
    let records = RecordDescriber::new(people.names(), effect);
    let mut text = String::from("If this proposal were accepted now:\n");
    if let Some(failure) = &effect.failure {
        text += &format!(
            "\nit would FAIL and change nothing: {}\n",
            indent_continuation_lines(&failure_reason(failure), 2)
        );
    } else if effect.writes.is_empty() && effect.effects.is_empty() {
        text += "\nnothing would change\n";
    }
    for (member, failure) in &effect.vote_failures {
        let name = one_line(people.name(member));
        let why = failure_reason(failure);
        text += &format!(
            "\nthe ballot script from {name} fails and would not count: {}\n",
            indent_continuation_lines(&why, 2)
        );
    }
    let told = effect.writes.iter().filter(|write| is_told(write)).count();
    if told > 0 && effect.failure.is_none() {
        text += "\nthe text and terms above would come into force\n";
    }
    for write in effect.writes.iter().filter(|write| !is_told(write)) {
        let difference = if is_record_of_leaver(write) {
            String::new()
        } else if repeats_proposed_key(write, actions) {
            "(as in the signed actions above)\n".to_owned()
        } else {
            people.replace_ids_with_names(&text_diff::changes(write.before.as_ref(), write.after.as_ref()))
        };
        text += &format!("\n{}\n{difference}{}", records.describe(write), remarks(write, warnings));
    }
    for name in &effect.effects {
        text += &format!("\nother effect: {}\n", one_line(workflows::describe_effect(name)));
    }
    format!("{text}\n{}\n", describe_missing_approvals(effect, people, me))
}

/// Whether a write only adds a certificate or key that a `set_member` action contains.
fn repeats_proposed_key(write: &Write, actions: &[Action]) -> bool {
    let added = write.after.as_ref().filter(|_| write.before.is_none()).and_then(Value::as_str);
    let admissions = actions.iter().filter(|action| action.name == "set_member");
    let keys =
        admissions.flat_map(|action| ["cert", "encryption_pub_key"].map(|name| action.args.as_ref()?.text(name)));
    keys.flatten().any(|key| Some(key.trim()) == added.map(str::trim))
}

/// Whether a write deletes a departing member's record that holds only keys or signatures.
fn is_record_of_leaver(write: &Write) -> bool {
    let kept = ["acks", "certs", "encryption_public_keys"];
    let record = write.table.strip_prefix("public:ccf.gov.members.").unwrap_or_default();
    write.after.is_none() && kept.contains(&record)
}

/// Formats explanatory notes about a write, one per line. Omits notes that already appear in `warnings`.
fn remarks(write: &Write, warnings: &[ProposalFinding]) -> String {
    let mut remarks = workflows::remarks(write);
    remarks.retain(|remark| !warnings.iter().any(|warning| warning.text.contains(remark.as_str())));
    let contract = write.key.as_ref().and_then(Value::as_str);
    if let Some(contract) = contract.filter(|_| write.table == "public:ccf.gov.next_policies" && write.after.is_some())
    {
        remarks.push(
            one_line(&format!("to keep the current policy: cgs policy cancel-replacement {contract}")).into_owned(),
        );
    }
    remarks.iter().map(|remark| format!("({remark})\n")).collect()
}

/// Describes which members still need to approve the proposal.
fn describe_missing_approvals(effect: &Effect, people: &MemberDirectory, me: Option<&str>) -> String {
    let name = |id: &String| {
        let mine = if me == Some(id) { " (you)" } else { "" };
        format!("{}{mine}", people.name(id))
    };
    let waiting = effect.waiting_for.as_ref().map(|ids| ids.iter().map(name).collect::<Vec<_>>());
    match (effect.would_be.as_str(), waiting.as_deref()) {
        ("Accepted" | "Failed", Some([])) => {
            "No more approvals are needed. The next vote will resolve the proposal.".into()
        }
        ("Accepted" | "Failed", Some(names)) => format!("The proposal still needs approval from {}.", names.join(", ")),
        ("Accepted" | "Failed", None) => {
            "The proposal needs more approvals, but the service cannot list the members who must give them.".into()
        }
        ("Rejected", _) => "With the current votes, the constitution rejects the proposal.".into(),
        _ => "Even if every active member approves, the votes are not enough yet. The proposal may be waiting for an \
              invited member to join (a contract between all members waits up to 7 days for this). If a member has \
              already voted against it, create a new proposal, because votes cannot be changed."
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::people;

    fn effect(value: Value) -> Effect {
        let mut whole = json!({"proposalId": "p", "wouldBe": "Accepted", "waitingFor": []});
        whole.as_object_mut().unwrap().extend(value.as_object().unwrap().clone());
        serde_json::from_value(whole).unwrap()
    }

    #[test]
    fn changed_record_is_shown_as_diff() {
        let shown = format_effect(
            &effect(json!({
                "writes": [{
                    "table": "public:ccf.gov.members.info", "key": "aaaa1111", "format": "json",
                    "before": {"member_data": {"identifier": "ada"}, "status": "Active"},
                    "after": {"member_data": {"identifier": "ada", "isOperator": true}, "status": "Active"},
                }],
                "effects": ["rekeyLedger", "somethingNew"],
                "waitingFor": ["aaaa1111", "bbbb"],
            })),
            &[],
            &people(),
            Some("aaaa1111"),
            &[],
            |_| false,
        );
        for part in [
            "changed: member ada aaaa1111 (public:ccf.gov.members.info)",
            "\n+    \"isOperator\": true\n",
            "other effect: a new ledger secret",
            "other effect: somethingNew",
            "approval from ada (you), birch",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        assert!(!shown.contains("+++"), "{shown}");
    }

    #[test]
    fn text_values_and_removed_records_are_shown_as_lines() {
        let shown = format_effect(
            &effect(json!({"writes": [
                {"table": "public:ccf.gov.constitution", "format": "json", "before": "a\nb\n", "after": "a\nc\n"},
                {"table": "public:ccf.gov.users.info", "key": "u", "format": "json", "before": {"user_data": 1}},
            ]})),
            &[],
            &people(),
            None,
            &[],
            |_| false,
        );
        assert!(shown.contains("changed: constitution (public:ccf.gov.constitution)\n"), "{shown}");
        assert!(shown.contains("\n a\n-b\n+c\n"), "{shown}");
        assert!(shown.contains("removed: user u (public:ccf.gov.users.info)"), "{shown}");
        assert!(shown.contains("\n-  \"user_data\": 1\n"), "{shown}");
    }

    #[test]
    fn proposed_text_cannot_spoof_output() {
        let forged = "x\nNo more approvals are needed";
        let shown = format_effect(
            &effect(json!({
                "writes": [{"table": format!("public:ccf.gov.user_invitations-{forged}"), "key": forged, "format": "json", "after": forged}],
                "effects": [forged],
                "waitingFor": ["aaaa1111"],
            })),
            &[],
            &people(),
            None,
            &[],
            |_| false,
        ) + &format_effect(
            &effect(json!({"failure": {"reason": forged}})),
            &[],
            &people(),
            None,
            &[],
            |_| false,
        );
        let forged = shown.lines().filter(|line| line.starts_with("No more approvals")).count();
        assert_eq!(forged, 1, "{shown}");
    }

    #[test]
    fn failures_and_missing_effects_are_reported() {
        let say = |value| format_effect(&effect(value), &[], &people(), None, &[], |_| false);
        assert!(say(json!({})).contains("nothing would change"));
        assert!(say(json!({})).contains("No more approvals are needed"));
        let failed = say(json!({"failure": {"reason": "Error: no such member"}, "wouldBe": "Failed"}));
        assert!(failed.contains("FAIL and change nothing: no such member"), "{failed}");
        assert!(!failed.contains("nothing would change"));
        let ballot = say(json!({"voteFailures": {"aaaa1111": {"reason": "Error: no such name"}}}));
        assert!(ballot.contains("the ballot script from ada fails and would not count: no such name\n"), "{ballot}");
        assert!(say(json!({"wouldBe": "Open"})).contains("not enough yet"));
        assert!(say(json!({"wouldBe": "Rejected"})).contains("reject"));
    }
}
