//! What recipients and reviewers are shown of an answer with `show` lines.

use super::*;

pub(super) fn ranked() -> Value {
    json!({
        "language": "people_3",
        "by": [{"heading": "a.ward", "kind": "choices", "labels": ["heart", "lungs", "skin", "no value"]}],
        "measures": [
            {"kind": "people", "heading": "People", "label": "People", "decimals": 0, "values": [90, 80, 70, null],
             "within": 9, "losses": [1]},
            {"kind": "sum", "heading": "Sum of a.cost", "label": "Cost", "rank": 0, "decimals": 0, "within": 50,
             "values": [500, 100, 900, null], "losses": [0, 1], "qualifier": "at most 200 per person"},
            {"kind": "derived", "heading": "\"Cost\" divided by 7", "label": "Daily", "rank": 1, "decimals": 8,
             "values": [71.428_571_43, null, 128.6, null], "low": [64.2, null, 121.4, null],
             "high": [78.6, null, 135.8, null], "losses": [0, 1]}],
        "losses": [{"code": "Bound", "text": "Capped."}, {"code": "WithoutPerson", "text": "Identified."}],
        "listed": {"groups": [2, 0], "isSettled": false, "withoutFigure": 1},
    })
}

fn shown(report: &Report) -> (Vec<String>, Vec<&str>) {
    let rows = report.listed_rows(Detail::Summary).into_iter();
    let columns = report.ordered_columns().map(|(_, column)| column.full_title());
    (columns.collect(), rows.flat_map(|row| report.labels(row)).collect())
}

#[test]
fn recipient_sees_the_requested_measures_and_groups() {
    let report = report(&ranked()).for_recipient();
    let (columns, groups) = shown(&report);
    assert_eq!(columns, ["Cost (at most 200 per person) [1]", "Daily [1]"]);
    assert_eq!(groups, ["skin", "heart"]);
    assert_eq!(report.loss_notes().collect::<Vec<_>>(), [LOSSES_NOTE, "[1] Capped. Identified."]);
    assert_eq!(report.folded_note().unwrap(), "The full exports also have: People.");
    let note = report.listing_note().unwrap();
    assert!(note.contains("do not settle") && note.contains("In 1 of them"), "{note}");
    assert_eq!(text(&report, 1, 2), " too uncertain");
    assert_eq!(text(&report, 0, 2), "71.4 (64.2 to 78.6)");
}

#[test]
fn reviewer_sees_every_figure_that_a_recipient_can_read() {
    let report = report(&ranked()).for_reviewer();
    let (columns, groups) = shown(&report);
    assert_eq!(columns, ["Cost (at most 200 per person) [1, 2]", "Daily [1, 2]", "People [1]"]);
    assert_eq!(groups, ["heart", "lungs", "skin"]);
    assert!(report.warnings()[0].contains("recipients can read them"));
    let (columns, groups) = shown(report.requested.as_ref().unwrap());
    assert_eq!(columns, ["Cost (at most 200 per person) [1, 2]", "Daily [1, 2]"]);
    assert_eq!(groups, ["skin", "heart"]);
}

/// The answer to SQL that selects only `Daily`, for which the translator has added `Cost`.
pub(super) fn calculated() -> Value {
    let mut answer = ranked();
    for (measure, rank) in [(1, 1), (2, 0)] {
        answer["measures"][measure]["rank"] = json!(rank);
        answer["measures"][measure]["isCut"] = json!(true);
    }
    answer["measures"][2]["qualifier"] = json!("from capped values");
    answer.as_object_mut().unwrap().remove("listed");
    answer
}

#[test]
fn recipient_of_sql_sees_and_is_warned_about_only_the_selected_measures() {
    let selected = report(&calculated()).with_selection(1);
    let recipient = selected.clone().for_recipient();
    assert_eq!(shown(&recipient).0, ["Daily (from capped values) [1]"]);
    assert!(recipient.warnings()[0].contains("for: Daily. "));
    assert_eq!(recipient.definition_note(), None);
    let reviewer = selected.for_reviewer();
    assert_eq!(shown(&reviewer).0.len(), 3);
    assert!(reviewer.warnings()[0].contains("for: Daily; Cost. ") && reviewer.definition_note().is_some());
    assert_eq!(shown(&report(&calculated()).with_selection(0).for_recipient()).0.len(), 2);
}

#[test]
fn selected_measure_without_figures_is_not_replaced_by_others() {
    let mut answer = calculated();
    answer["measures"][2]["values"] = json!([null, null, null, null]);
    assert_eq!(shown(&report(&answer).with_selection(1).for_recipient()).0.len(), 1);
}

#[test]
fn listing_must_name_different_groups() {
    for groups in [json!([4]), json!([1, 1])] {
        let mut answer = ranked();
        answer["listed"]["groups"] = groups;
        assert_eq!(Answer::parse(answer.to_string().as_bytes()), None);
    }
}
