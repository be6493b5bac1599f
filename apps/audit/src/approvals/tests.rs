use application::terms::CONTRACT_TERMS;
use serde_json::json;

use super::*;
use crate::testing::{MockConstitution, TestConsortium};

fn ids(parties: &[Party]) -> Vec<&str> {
    parties.iter().map(|party| party.id.as_str()).collect()
}

#[test]
fn accepted_proposal_has_a_row_for_each_action_on_a_contract() {
    let rules = MockConstitution::default();
    let mut world = TestConsortium::active();
    let actions = ["set_contract", "set_clean_room_policy", "extend_contract"]
        .map(|name| json!({"name": name, "args": {"contractId": "c"}}));
    let proposal = world.propose_text(&rules, &json!({"actions": actions}).to_string());
    assert!(world.audit(&rules).approvals.is_empty());
    world.vote(&rules, &proposal);
    let rows = world.audit(&rules).approvals;
    let items: Vec<String> = rows.iter().map(Approval::describe).collect();
    assert_eq!(items, ["Contract", "Clean room policy", "Decision to extend the contract “c”"]);
    for row in &rows {
        assert_eq!(ids(&row.approved_by), [world.member_id().as_str()]);
        assert!(row.occasion.time.is_some() && !row.unsigned, "{row:?}");
    }
}

#[test]
fn document_without_signed_ballots_is_marked() {
    let mut record = json!({
        "contractId": "c", "data": {"analysis": {}}, "finalVotes": [{"approverId": "u1", "ballot": "accepted"}],
    });
    let row = |record: &Value| document_row("c.counts", record, TxId::new(2, 9), &Members::default());
    let unsigned = row(&record);
    assert_eq!(unsigned.describe(), "Query “c.counts”");
    assert_eq!(unsigned.approved_by[0].name, "the user “u1”");
    assert!(unsigned.unsigned);
    record["signedBy"] = json!(["u1"]);
    assert!(!row(&record).unsigned);
}

/// A reviewer that is not a recipient gets the key with its share. A recipient gets it only by opening the result.
#[test]
fn result_lists_everyone_who_was_given_its_key() {
    let mut world = TestConsortium::active();
    let [ada, birch] = ["a", "b"].map(|digit| digit.repeat(64));
    let results = json!({"reviewers": [ada, birch], "needs": 2, "recipients": [{"id": birch, "idType": "member"}]});
    world.write_record(CONTRACT_TERMS, "c", &json!({"terms": {"parties": [ada, birch], "results": results}}));
    world.write_record(RESULT_STEPS, "c", &json!({"resultId": "r", "step": "announced", "state": "Pending"}));
    let mut row_after = |step: &str, by: &str, state: &str| {
        let step = json!({"resultId": "r", "step": step, "by": {"id": by, "idType": "member"}, "state": state});
        world.write_record(RESULT_STEPS, "c", &step);
        let mut rows = world.audit(&MockConstitution::default()).approvals;
        assert_eq!(rows.len(), 1);
        rows.remove(0)
    };
    assert!(row_after("reviewed", &birch, "Pending").received_by.is_empty());
    row_after("reviewed", &ada, "Pending");
    row_after("approved", &ada, "Pending");
    row_after("opened", &birch, "Pending");
    row_after("opened", &birch, "Pending");
    let row = row_after("rejected", &birch, "Rejected");
    assert_eq!(ids(&row.received_by), [ada.as_str(), birch.as_str()]);
    assert_eq!(ids(&row.approved_by), [ada.as_str()]);
    assert_eq!(ids(&row.rejected_by), [birch.as_str()]);
    assert_eq!(row.state.as_deref(), Some("Rejected"));
}
