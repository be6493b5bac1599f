//! Titles, order, rounding and layout.

use super::*;

fn titles(answer: &Value) -> Vec<String> {
    report(answer).ordered_columns().map(|(_, column)| column.title.clone()).collect()
}

#[test]
fn figures_are_rounded_to_their_margin() {
    for (value, within, expected) in [
        (919_766.0, 55_000.0, "920,000 ± 55,000"),
        (-919_766.0, 1000.0, "-919,800 ± 1,000"),
        (900.31, 12.1, "900 ± 13"),
        (900.31, 0.07, "900.31 ± 0.07"),
        (900.31, 0.0, "900.31 ± 0.00"),
    ] {
        let mut answer = people_2();
        answer["measures"][1]["values"][0] = json!(value);
        answer["measures"][1]["within"] = json!(within);
        answer["measures"][1]["isAtLeast"] = json!(false);
        assert_eq!(text(&report(&answer), 0, 2), expected);
    }
}

#[test]
fn at_least_is_the_lower_end_except_near_the_threshold() {
    let mut answer = people_2();
    answer["measures"][1]["within"] = json!(20);
    assert_eq!(
        [0, 1, 2].map(|row| text(&report(&answer), row, 2)),
        ["901 ± 20, at least 880", "80 ± 20", "7 ± 20, at least -13"]
    );
    answer["measures"][1]["bounds"] = json!({"least": 0, "most": 9});
    assert_eq!(text(&report(&answer), 2, 2), "7 ± 20, at least 0");
}

#[test]
fn requested_measure_leads_under_a_distinct_title() {
    let mut answer = people_2();
    answer["measures"][1]["heading"] = json!("Sum of total claims.net_amount");
    assert_eq!(titles(&answer), ["Total net amount", "People", "Share of people within kind"]);
    answer["language"] = json!("people_3");
    answer["measures"][1]["label"] = json!("Cost");
    answer["measures"][1]["unit"] = json!("EUR");
    assert_eq!(titles(&answer)[..2], ["People", "Cost (EUR)"]);
    answer["measures"][1]["rank"] = json!(0);
    assert_eq!(report(&answer).leading_column(), 2);
    assert_eq!(
        report(&answer).definition_note().unwrap(),
        r#"What was computed: "Kind" = claims.kind; "Cost (EUR)" = Sum of total claims.net_amount."#
    );
    answer["measures"][1]["label"] = json!("People");
    assert_eq!(titles(&answer)[..2], ["People (Sum of total claims.net_amount) (EUR)", "People"]);
}

#[test]
fn cross_table_omits_hidden_labels_and_the_note_lists_them() {
    let values: Vec<_> = (0..21).map(|group| [0, 1, 2, 7, 9].contains(&group).then_some(100 + group)).collect();
    let report = report(&json!({
        "language": "people_3",
        "by": [{"heading": "kind", "kind": "choices", "labels": ["drug", "stay", "eyes, ears"]},
               {"heading": "year", "kind": "dates", "labels": ["1", "2", "3", "4", "5", "6", "no value"]}],
        "measures": [{"kind": "people", "heading": "People", "decimals": 0, "values": values, "within": 9}],
    }));
    let cross = report.cross_table(2).unwrap();
    assert_eq!(cross.headings, ["drug", "stay"]);
    let line = |label, first: usize| (label, vec![&report.rows[first], &report.rows[first + 7]]);
    assert_eq!(cross.lines, [line("1", 0), line("2", 1), line("3", 2)]);
    assert_eq!(
        report.hidden_note().unwrap(),
        r#"Too few to show: 16 of 21 groups, including all under Kind: "eyes, ears"; Year: 4 … 6, no value."#
    );
    assert_eq!([Detail::Summary, Detail::Full].map(|detail| report.listed_rows(detail).len()), [5, 21]);
}

#[test]
fn repeated_group_prevents_a_cross_table() {
    let groups = [["a", "x"], ["a", "y"], ["b", "x"], ["b", "y"], ["b", "y"]];
    let groups = groups.map(|group| json!({"group": group, "people": 50}));
    for (length, expected) in [(4, true), (5, false)] {
        let report = report(&json!({"by": ["t.a", "t.b"], "groups": groups[..length], "peopleWithin": 6}));
        assert_eq!(report.cross_table(2).is_some(), expected);
    }
}

#[test]
fn funnel_keeps_the_step_at_which_it_runs_dry() {
    let mut answer = people_2();
    answer["by"][0]["kind"] = json!("steps");
    let report = report(&answer);
    assert_eq!(report.listed_rows(Detail::Summary), [0, 2, 1, 3].map(|row| &report.rows[row]));
}

#[test]
fn small_precise_rate_is_not_rounded_to_zero() {
    let mut answer = people_2();
    for (field, share) in [("values", 0.0004), ("low", 0.0003), ("high", 0.0005)] {
        answer["measures"][0]["shares"][field][0] = json!(share);
    }
    assert_eq!(text(&report(&answer), 0, 1), "0.04% (0.03% to 0.05%)");
}
