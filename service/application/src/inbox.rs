//! A caller's inbox: the items that await its decision.

mod blocked;
pub(crate) mod stops;
mod upkeep;

use std::collections::BTreeMap;

use handler::{Caller, Input, Output, Result, Table};
use kv::{Tx, lossy};
use protocol::{
    ActionView, Matter,
    api::{InboxAction, InboxEntry, InboxKind},
    parties_in,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    authorisation::{PrincipalKind, authorise},
    principal::is_voting_member,
    proposals::{self, OpenProposal},
    records::{
        self, MEMBER_KEYS, MEMBERS, MEMBERS_CERTS, MemberRecord, RESUME_WITNESSES, TERMS, TermsRecord, WaitRecord,
        WitnessRecord,
    },
    rehearsals, results, secrets, software,
    terms::{self, LowLimit},
    user_proposals,
};

/// Maximum number of a proposal's actions to include in an inbox item.
const MAX_ACTIONS: usize = 4;

/// The action arguments that identify what an action applies to.
const SUBJECT_ARGS: [&str; 4] = ["contractId", "documentId", "member_id", "option"];

/// Decisions that are waiting for the caller.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Inbox {
    /// The items.
    pub value: Vec<InboxEntry>,
}

/// `GET /app/inbox`: lists the items that need the caller's attention:
///
/// - its own membership, if it has not been activated;
/// - a service restart to confirm;
/// - nearly exhausted budgets that protect its data;
/// - nearly exhausted key release limits;
/// - software versions that clean rooms have recently started to run;
/// - contracts whose clean rooms another party has blocked;
/// - data that it has paused before a removal;
/// - jobs that it proposed and that an owner has rejected;
/// - its open proposals that another member has voted against;
/// - open proposals that need its vote under the default constitution;
/// - user documents for which it is an approver;
/// - clean room results that it reviews or receives, and those for which it has waited in vain.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_inbox(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Inbox>> {
    authorise(tx, caller)?;
    let me = caller.principal();
    let mut items = if me.kind == PrincipalKind::Member { member_items(tx, &me.id, input.now)? } else { Vec::new() };
    items.extend(user_proposals::awaiting(tx, &me)?);
    items.extend(results::awaiting(tx, &me, input)?);
    Output::from_body(&Inbox { value: items })
}

/// Returns a member's inbox items. A member that is not yet Active gets only a reminder to activate. Otherwise the
/// items include an unconfirmed restart and the proposals that need its vote. `clock` is the node's clock, in
/// milliseconds since the Unix epoch.
fn member_items(tx: &mut Tx, me: &str, clock: u64) -> Result<Vec<InboxEntry>> {
    let info = MEMBERS.get_or_default(tx, me)?;
    if MemberRecord::new(&info).awaits_activation() {
        return Ok(vec![InboxEntry::new(InboxKind::Membership, me)]);
    }
    // Operators cannot vote but can hold a recovery share, so they may have a recovery drill due.
    let is_due = rehearsals::is_due(tx, me, terms::moment_from_clock(clock).0)?;
    let rehearsal = is_due.then(|| InboxEntry::new(InboxKind::Rehearsal, me));
    if !is_voting_member(tx, me)? {
        return Ok(rehearsal.into_iter().collect());
    }
    let mut items: Vec<_> = restart_item(tx, me)?.into_iter().collect();
    items.extend(rehearsal);
    items.extend(removal_items(tx, me)?);
    items.extend(spare_key_item(tx, me, clock)?);
    items.extend(upkeep::member_items(tx, me, clock)?);
    // One signature confirms a recovery for all of a member's contracts, so omit the per-contract recovery items if the
    // inbox already has a service-wide recovery or rollback item.
    let is_absent = items.iter().any(|item| item.kind == InboxKind::Recovery || item.kind == InboxKind::Rollback);
    let unconfirmed = terms::awaiting_confirmation(tx, me)?.into_iter().filter(|_| !is_absent);
    items.extend(unconfirmed.map(|contract| InboxEntry::in_contract(InboxKind::Recovery, &contract, &contract)));
    let own_tasks = [InboxKind::Recovery, InboxKind::Rollback, InboxKind::Resume, InboxKind::Date];
    let has_own_task = items.iter().any(|item| own_tasks.iter().any(|kind| item.kind == *kind));
    items.extend(user_proposals::rejections::inbox_items(tx, me, clock)?);
    items.extend(secrets::pause::inbox_items(tx, me)?);
    items.extend(blocked::member_items(tx, me, clock, has_own_task));
    items.extend(terms::low_budgets(tx, me, clock)?.into_iter().map(|(contract, budget)| InboxEntry {
        share: budget.warn_at,
        ..InboxEntry::in_contract(InboxKind::Budget, budget.name, contract)
    }));
    items.extend(terms::low_limits(tx, me, clock)?.into_iter().map(low_limit_item));
    items.extend(software::recently_used_versions(tx, me, clock)?.into_iter().map(|(contract, release)| InboxEntry {
        version: Some(release.svn),
        digest: Some(release.digest),
        ..InboxEntry::in_contract(InboxKind::Software, release.feed, contract)
    }));
    for proposal in proposals::open_for(tx, me)? {
        if proposal.is_opposed && proposal.proposer == me {
            items.push(proposal_item(InboxKind::ProposalRejection, &proposal));
        }
        if !proposal.has_voted && needs_vote(tx, me, &proposal.actions)? {
            items.push(proposal_item(InboxKind::Proposal, &proposal));
        }
    }
    Ok(items)
}

fn proposal_item(kind: InboxKind, proposal: &OpenProposal) -> InboxEntry {
    let contract = proposal.actions.iter().find_map(|action| ActionView::of_json(action).contract());
    InboxEntry {
        contract_id: contract.map(str::to_owned),
        by: Some(proposal.proposer.clone()),
        actions: Some(proposal.actions.iter().take(MAX_ACTIONS).map(summarise_action).collect()),
        action_count: Some(proposal.actions.len()),
        opposed: proposal.is_opposed.then_some(true),
        ..InboxEntry::new(kind, &proposal.id)
    }
}

fn low_limit_item(low: LowLimit) -> InboxEntry {
    let released = low.limit.kind.name();
    InboxEntry {
        released: Some(released.to_owned()),
        most: Some(low.limit.most),
        left: Some(low.left),
        per_seconds: low.limit.per_seconds,
        ..InboxEntry::in_contract(InboxKind::Limit, low.limit.item.as_deref().unwrap_or(released), low.contract)
    }
}

/// Returns an inbox item for the last service restart if the voting member `me` has not signed its confirmation.
fn restart_item(tx: &mut Tx, me: &str) -> Result<Option<InboxEntry>> {
    let row = Table::<Value>::new(RESUME_WITNESSES).get(tx, me)?;
    let unconfirmed = row.as_ref().map(WitnessRecord::new).filter(|row| !row.has_confirmed());
    let counter = unconfirmed.and_then(|row| row.counter);
    Ok(counter.map(|counter| InboxEntry::new(InboxKind::Resume, counter.to_string())))
}

/// Returns an inbox item for each member that all the others have voted to remove, while that member can still cancel
/// the removal.
fn removal_items(tx: &mut Tx, me: &str) -> Result<Vec<InboxEntry>> {
    let mut items = Vec::new();
    for (proposal, wait) in tx.entries(records::WAITING_DECISIONS) {
        let wait = Table::<Value>::new(records::WAITING_DECISIONS).parse(&wait)?;
        let is_over = ["endedBy", "over"].into_iter().any(|end| wait.get(end).is_some());
        if is_over || !proposals::is_open(tx, &proposal)? {
            continue;
        }
        let proposal = lossy(&proposal);
        let wait = WaitRecord::new(&wait);
        let until = wait.until.as_i64();
        for member in wait.members.iter().filter_map(Value::as_str) {
            let kind = if member == me { InboxKind::OwnRemoval } else { InboxKind::Removal };
            items.push(InboxEntry {
                member_id: Some(member.to_owned()),
                until,
                ..InboxEntry::new(kind, proposal.clone())
            });
        }
    }
    Ok(items)
}

/// Returns an inbox item if the member's spare key has been declared lost, in a request signed with its signing key,
/// and the waiting period before the replacement takes effect has not ended.
fn spare_key_item(tx: &mut Tx, me: &str, clock: u64) -> Result<Option<InboxEntry>> {
    let Some(record) = Table::<Value>::new(MEMBER_KEYS).get(tx, me)? else {
        return Ok(None);
    };
    let Some(from) = record.pointer("/nextSpareKey/from").and_then(Value::as_i64) else {
        return Ok(None);
    };
    // A vote that resets the member's certificate voids both the current and the pending spare key.
    let is_void = tx.written(MEMBERS_CERTS, me) > tx.written(MEMBER_KEYS, me);
    let is_waiting = terms::moment_from_clock(clock).0 < from && !is_void;
    Ok(is_waiting.then(|| InboxEntry { until: Some(from), ..InboxEntry::new(InboxKind::SpareKey, me) }))
}

/// Returns whether these actions need the approval of the voting member `me`.
fn needs_vote(tx: &mut Tx, me: &str, actions: &[Value]) -> Result<bool> {
    let matter = Matter::new(actions.iter().map(ActionView::of_json));
    let mut in_force = BTreeMap::new();
    for contract in matter.contracts() {
        let record = TERMS.get(tx, contract)?;
        let parties = record.as_ref().and_then(|record| parties_in(TermsRecord::new(record).terms?));
        in_force.insert(contract.to_owned(), parties);
    }
    Ok(matter.deciders(&in_force).includes(me))
}

/// Returns a copy of an action with only the arguments that identify its subject.
fn summarise_action(action: &Value) -> InboxAction {
    let args = |name: &str| ActionView::of_json(action).text(name);
    let mut named: Map<String, Value> =
        SUBJECT_ARGS.into_iter().filter_map(|name| Some((name.to_owned(), args(name)?.into()))).collect();
    if let Some(identifier) = action.pointer("/args/member_data/identifier").filter(|name| name.is_string()) {
        named.insert("member_data".into(), json!({ "identifier": identifier }));
    }
    InboxAction { name: ActionView::of_json(action).name.to_owned(), args: named }
}

#[cfg(test)]
mod tests {
    use handler::Caller;
    use serde_json::json;

    use super::*;
    use crate::{
        RELEASES,
        attested::release::inconsistency,
        records::{MEMBERS_INFO, WAITING_DECISIONS},
        secrets::get_secret,
        terms::CONTRACT_TERMS,
        testing::{body, commit, container, input, member, propose, refused, run_attested, token, with_policy, world},
    };

    fn inbox(tx: &mut Tx, caller: &Caller) -> Vec<(String, String)> {
        let answer = body(&get_inbox(tx, caller, &input("", "", "", b"")).unwrap());
        let text = |item: &Value, name: &str| item[name].as_str().unwrap().to_owned();
        answer["value"].as_array().unwrap().iter().map(|item| (text(item, "kind"), text(item, "id"))).collect()
    }

    fn item(kind: &str, id: &str) -> (String, String) {
        (kind.into(), id.into())
    }

    #[test]
    fn inbox_lists_open_proposals_member_has_not_voted_on() {
        let mut tx = world();
        let open = r#"{"actions":[{"name":"transition_service_to_open","args":{}}]}"#;
        propose(&mut tx, "p1", "Open", open);
        propose(&mut tx, "p2", "Accepted", open);
        propose(&mut tx, "p3", "Open", open);
        let voted = json!({"ballots": {"active": "export function vote…"}, "proposer_id": "active", "state": "Open"});
        tx.put("public:ccf.gov.proposals_info", "p3", voted.to_string());
        assert_eq!(inbox(&mut tx, &member("active")), [item("proposal", "p1")]);
        assert_eq!(inbox(&mut tx, &member("accepted")), [item("membership", "accepted")]);
        let operator = r#"{"status":"Active","member_data":{"isOperator":true}}"#;
        tx.put(MEMBERS_INFO, "operator", operator);
        assert!(inbox(&mut tx, &member("operator")).is_empty());
        assert_eq!(refused(get_inbox(&mut tx, &token(&json!({"oid": "x"})), &input("", "", "", b""))).0, 403);
    }

    #[test]
    fn inbox_tells_proposer_and_remaining_voters_of_a_vote_against() {
        let mut tx = world();
        propose(&mut tx, "p", "Open", r#"{"actions":[{"name":"set_member","args":{}}]}"#);
        tx.put(MEMBERS_INFO, "cedar", r#"{"status":"Active"}"#);
        for (ballot, is_opposed) in [(ledger::ballots::ACCEPT, false), (ledger::ballots::REJECT, true)] {
            let ballots = json!({"active": ledger::ballots::ACCEPT, "ada": ballot});
            let info = json!({"ballots": ballots, "proposer_id": "active", "state": "Open"});
            tx.put("public:ccf.gov.proposals_info", "p", info.to_string());
            let expected = Vec::from_iter(is_opposed.then(|| item("proposalRejection", "p")));
            assert_eq!(inbox(&mut tx, &member("active")), expected);
            let asked = body(&get_inbox(&mut tx, &member("cedar"), &input("", "", "", b"")).unwrap());
            assert_eq!(asked["value"][0]["kind"], "proposal");
            assert_eq!(asked["value"][0].get("opposed").is_some(), is_opposed);
        }
    }

    #[test]
    fn inbox_lists_restart_until_member_confirms() {
        let mut tx = world();
        let signed = r#"{"counter":3,"request":"AA=="}"#;
        for (row, shown) in [(r#"{"counter":3}"#, vec![item("resume", "3")]), (signed, Vec::new())] {
            for member in ["active", "accepted"] {
                tx.put(RESUME_WITNESSES, member, row);
            }
            assert_eq!(inbox(&mut tx, &member("active")), shown);
            assert_eq!(inbox(&mut tx, &member("accepted")), [item("membership", "accepted")]);
        }
    }

    #[test]
    fn inbox_lists_cancellable_removals_for_all_members() {
        let mut tx = world();
        let removal = r#"{"actions":[{"name":"remove_member","args":{"member_id":"active"}}]}"#;
        propose(&mut tx, "p", "Open", removal);
        let voted = json!({"ballots": {"active": "…"}, "proposer_id": "x", "state": "Open"});
        tx.put("public:ccf.gov.proposals_info", "p", voted.to_string());
        for (wait, shown) in [
            (json!({"members": ["active"], "since": 1, "until": 2}), vec![item("ownRemoval", "p")]),
            (json!({"members": ["other"], "since": 1, "until": 2}), vec![item("removal", "p")]),
            (json!({"members": ["active"], "since": 1, "until": 2, "endedBy": "active"}), Vec::new()),
            (json!({"members": ["active"], "since": 1, "until": 2, "over": 3}), Vec::new()),
        ] {
            tx.put(WAITING_DECISIONS, "p", wait.to_string());
            assert_eq!(inbox(&mut tx, &member("active")), shown, "{wait}");
        }
    }

    #[test]
    fn d43_inbox_lists_pending_spare_key_replacement() {
        let mut tx = world();
        let mut shown = |record: Value| {
            tx.put(MEMBER_KEYS, "active", record.to_string());
            inbox(&mut tx, &member("active"))
        };
        assert_eq!(shown(json!({"change": 1, "spareKey": "…"})), []);
        let next = |from: i64| json!({"change": 2, "spareKey": "…", "nextSpareKey": {"from": from, "spareKey": "…"}});
        assert_eq!(shown(next(9)), [item("spareKey", "active")]);
        assert_eq!(shown(next(0)), [], "it has taken its place");
    }

    #[test]
    fn inbox_lists_contract_awaiting_recovery_confirmation() {
        let mut tx = world();
        tx.put("public:ccf.gov.accepted_contracts", "limited", "{}");
        let terms = json!({"terms": {"parties": ["active"], "validUntil": "2030-01-01T00:00:00Z",
        "limits": [{"kind": "secret", "most": 3}]}});
        tx.put(CONTRACT_TERMS, "limited", terms.to_string());
        assert!(inbox(&mut tx, &member("active")).is_empty());
        let recovery = json!({"createTransactionId": "4.90", "lastTransactionId": "2.80"});
        tx.put(terms::RECOVERIES, "1", recovery.to_string());
        assert_eq!(inbox(&mut tx, &member("active")), [item("recovery", "limited")]);
        tx.put(terms::CONFIRMATIONS, "active", r#"{"createTransactionId":"4.90"}"#);
        assert!(inbox(&mut tx, &member("active")).is_empty());
    }

    #[test]
    fn inbox_warns_parties_before_limit_is_reached() {
        let mut tx = world();
        let secret = json!({"kind": "secret", "item": "active_key", "most": 10});
        let tokens = json!({"kind": "token", "most": 1, "perSeconds": 3600});
        let terms = json!({"parties": ["active"], "validUntil": "2100-01-01T00:00:00Z", "limits": [secret, tokens]});
        let count = |tx: &mut Tx, limit: &Value, total: u64| {
            let identity = json!([limit["kind"], limit["item"], limit["perSeconds"]]).to_string();
            let spent = json!({"total": total, "since": 0, "window": 0, "inWindow": total});
            tx.put(crate::records::BUDGETS, records::composite_key("c", &identity), spent.to_string());
        };
        tx.put(CONTRACT_TERMS, "c", json!({ "terms": terms }).to_string());
        tx.put(RELEASES, "c", r#"{"kind":"secret","time":"1970-01-01T00:00:00Z"}"#);
        count(&mut tx, &tokens, 1);
        for (used, shown) in
            [(7, vec![]), (8, vec![item("limit", "active_key")]), (10, vec![item("limit", "active_key")])]
        {
            count(&mut tx, &secret, used);
            assert_eq!(inbox(&mut tx, &member("active")), shown, "{used} of 10");
        }
        let answer = body(&get_inbox(&mut tx, &member("active"), &input("", "", "", b"")).unwrap());
        let expected = json!({
            "kind": "limit", "id": "active_key", "contractId": "c", "released": "secret", "most": 10, "left": 0,
        });
        assert_eq!(answer["value"][0], expected);
        tx.put(RELEASES, "c", r#"{"kind":"secret"}"#);
        assert!(inbox(&mut tx, &member("active")).is_empty(), "nothing was released for long");
    }

    #[test]
    fn unreadable_contract_does_not_hide_other_inbox_items() {
        let mut tx = world();
        let budgets = json!([{"name": "a", "most": 5, "warnAt": 1}]);
        let terms = json!({"terms": {"moon": "full", "budgets": budgets, "results": {}}});
        tx.put(CONTRACT_TERMS, "broken", terms.to_string());
        tx.put(software::CURRENT, "broken", "[]");
        tx.put(terms::RECOVERIES, "1", r#"{"createTransactionId":"4.90","lastTransactionId":"2.80"}"#);
        let open = r#"{"actions":[{"name":"transition_service_to_open","args":{}}]}"#;
        propose(&mut tx, "p", "Open", open);
        assert_eq!(inbox(&mut tx, &member("active")), [item("proposal", "p")]);
    }

    #[test]
    fn inbox_lists_contract_proposals_only_for_parties() {
        let mut tx = world();
        tx.put(CONTRACT_TERMS, "live", r#"{"terms":{"parties":["other"]}}"#);
        let mut ask = |id: &str, actions: Value| {
            propose(&mut tx, id, "Open", &json!({ "actions": actions }).to_string());
            inbox(&mut tx, &member("active")).iter().any(|(_, shown)| shown == id)
        };
        let new =
            |terms: Value| json!({"name": "set_contract", "args": {"contractId": "c", "contract": {"terms": terms}}});
        let policy = json!({"name": "set_clean_room_policy", "args": {"contractId": "c"}});
        let others = new(json!({"parties": ["other"]}));
        assert!(ask("mine", json!([new(json!({"parties": ["active", "other"]})), policy])));
        assert!(!ask("theirs", json!([others, policy])), "the policy is voted with its contract");
        assert!(ask("no terms", json!([new(Value::Null)])));
        assert!(ask("more", json!([others, {"name": "set_constitution", "args": {"contractId": "c"}}])));
        let extension = |id: &str| json!([{"name": "extend_contract", "args": {"contractId": "live", "parties": [{"id": "other", "newId": id}]}}]);
        assert!(ask("successor", extension("active")) && !ask("another successor", extension("new")));
        assert!(ask("renewal", json!([new(json!({"parties": ["other"], "replaces": "of all"}))])));
    }

    #[test]
    fn inbox_omits_proposal_contents() {
        let mut tx = world();
        let set = json!({"name": "set_contract", "args": {"contractId": "c", "contract": {"data": "long"}}});
        propose(&mut tx, "p", "Open", &json!({ "actions": vec![set; 9] }).to_string());
        let answer = body(&get_inbox(&mut tx, &member("active"), &input("", "", "", b"")).unwrap());
        let item = &answer["value"][0];
        assert_eq!(
            (&item["actionCount"], &item["contractId"], &item["by"]),
            (&json!(9), &json!("c"), &json!("active"))
        );
        assert_eq!(item["actions"], json!(vec![json!({"name": "set_contract", "args": {"contractId": "c"}}); 4]));
    }

    /// Sets up a restarted service in which the member `active` has not confirmed the restart and all other members
    /// have voted to remove it.
    fn restarted_with_pending_removal() -> Tx {
        let mut tx = with_policy();
        tx.put(MEMBERS_INFO, "other", r#"{"status":"Active"}"#);
        for owner in ["active", "other"] {
            tx.put("secrets-c", format!("{owner}_s"), r#"{"value":"hidden"}"#);
        }
        propose(&mut tx, "p", "Open", r#"{"actions":[{"name":"remove_member","args":{"member_id":"active"}}]}"#);
        tx.put(WAITING_DECISIONS, "p", json!({ "members": ["active"], "since": 1, "until": 2 }).to_string());
        tx.put(RESUME_WITNESSES, "other", r#"{"counter":1,"request":"AA=="}"#);
        tx.put(RESUME_WITNESSES, "active", r#"{"counter":1}"#);
        commit(tx)
    }

    fn release(tx: &mut Tx, secret: &str) -> Result<(), (u16, &'static str)> {
        let body = container().request().to_string();
        let params = vec![("contractId", "c".to_owned()), ("secretName", secret.to_owned())];
        let request = handler::Input { params, ..input("", "", "", body.as_bytes()) };
        let released = run_attested(tx, |tx, context| get_secret(tx, &Caller::anonymous(), &request, context));
        released.map(drop).map_err(|error| refused::<()>(Err(error)))
    }

    #[test]
    fn d43_leaving_member_data_is_withheld_until_it_confirms_restart() {
        let resuming = Err((503, "ServiceResuming"));
        let mut tx = restarted_with_pending_removal();
        assert_eq!(release(&mut tx, "other_s"), resuming, "a contract of all is also that of the leaving member");
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["active","other"]}}"#);
        assert_eq!(release(&mut tx, "other_s"), resuming);
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["other"]}}"#);
        assert_eq!(release(&mut tx, "other_s"), Ok(()), "the contract of others goes on");
        assert_eq!(release(&mut tx, "active_s"), resuming, "the member could have deleted its secret");
        tx.put(RESUME_WITNESSES, "active", r#"{"counter":1,"request":"AA=="}"#);
        tx = commit(tx);
        assert_eq!(release(&mut tx, "active_s"), Ok(()));

        // An audit of the key release record also reports a member that had not confirmed the last restart.
        let record = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
        let mut before = Tx::new(tx.base().clone());
        assert_eq!(inconsistency(&mut before, "c", &record).unwrap(), None);
        before.put(RESUME_WITNESSES, "active", r#"{"counter":1}"#);
        let why = inconsistency(&mut before, "c", &record).unwrap().unwrap();
        assert!(why.contains("has not confirmed the last service restart"), "{why}");
    }
}
