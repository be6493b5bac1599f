mod audience;
mod export;
mod presentation;

use serde_json::json;

use super::*;

fn report(answer: &Value) -> Report {
    let answer = Answer::parse(answer.to_string().as_bytes()).unwrap();
    answer.report().unwrap()
}

fn text(report: &Report, row: usize, column: usize) -> String {
    let row = &report.rows[row];
    let text = report.columns[column].text(row.cell(column), Some(row), Detail::Summary);
    format!("{} {}", text.value, text.uncertainty)
}

/// Returns the mean of one group in an answer that has no intervals of its own.
fn stored_mean(people: (i64, i64), sum: (i64, i64), bounds: Option<(i64, i64)>) -> Cell {
    let answer = json!({
        "groups": [{"group": [], "people": people.0, "sum": sum.0}], "peopleWithin": people.1, "sumWithin": sum.1,
        "sumBounds": bounds.map(|(least, most)| json!({"least": least, "most": most})),
    });
    let answer = Answer::deserialize(answer).unwrap();
    answer.report().unwrap().rows[0].cells[2]
}

fn people_2() -> Value {
    json!({
        "language": "people_2",
        "by": [{"heading": "claims.kind", "kind": "choices", "labels": ["drug", "no value"], "several": true},
               {"heading": "age", "kind": "bands", "labels": ["0 to 49", "50 to 99"]}],
        "measures": [
            {"kind": "people", "heading": "People", "decimals": 0, "values": [390, 41, 70, null], "within": 14,
             "total": {"value": 501, "within": 24},
             "shares": {"heading": "Share", "values": [0.9049, 0.0951, null, null], "low": [0.87, 0.06, null, null],
                        "high": [0.94, 0.13, null, null]}},
            {"kind": "sum", "heading": "Sum", "decimals": 2, "values": [900.5, 80, 7, null], "within": 3.25,
             "isCut": true, "isAtLeast": true}],
        "quantiles": [{"heading": "Median", "decimals": 0, "values": ["0 to 49", null], "low": [null, null],
                       "high": [49, null]}],
        "cuts": [{"kind": "sum", "of": "total claims.amount", "bounds": {"least": 0, "most": 5000}, "within": 44,
                  "isClear": true, "people": 212, "share": 0.41, "shareLow": 0.38, "shareHigh": 0.44},
                 {"kind": "groups", "of": "", "bounds": {"least": 0, "most": 3}, "within": 44, "isClear": false}],
        "smallestShown": 32, "probablyTooHighBelow": 46,
    })
}

#[test]
fn failure_is_an_answer_without_a_report() {
    let failure = Answer::parse(br#"{"failure": "it took too long", "space": " "}  "#).unwrap();
    assert_eq!(failure.report(), Err("it took too long"));
    assert_eq!(Answer::parse(b"PK"), None);
}

#[test]
fn people_2_report_has_the_engines_figures_in_row_major_order() {
    let report = report(&people_2());
    assert_eq!(report.labels(&report.rows[2]).collect::<Vec<_>>(), ["no value", "0 to 49"]);
    assert_eq!([0, 1, 2].map(|column| text(&report, 1, column)), ["41 ± 14", "9.5% (6.0% to 13.0%)", "80.0 ± 3.3"]);
    let marks: Vec<_> = report.rows.iter().map(|row| (row.is_probably_too_high, row.is_hidden())).collect();
    assert_eq!(marks, [(false, false), (true, false), (false, false), (false, true)]);
    assert_eq!(report.totals[0].unwrap().value, Figure::Whole(501));
    assert_eq!((report.totals.len(), report.total_label()), (3, "Total of the groups shown"));
    assert_eq!(report.quantile_table(), [["Kind", "Median"], ["drug", "0 to 49 (49 or less)"],]);
}

#[test]
fn mean_at_its_bound_gains_no_decimals() {
    for (value, low, high, expected) in
        [(60.0, 60.0, 60.0, "60.00 (58.75 to 60.00)"), (40.0, 25.0, 55.0, "60.0 (58.7 to 60.0)")]
    {
        let mut answer = people_2();
        answer["measures"][1] = json!({
            "kind": "mean", "heading": "Mean", "decimals": 4, "values": [60, value, null, null],
            "low": [58.7574, low, null, null], "high": [60, high, null, null],
        });
        assert_eq!(text(&report(&answer), 0, 2), expected);
    }
}

#[test]
fn cut_warning_covers_the_shares_of_a_cut_measure() {
    let mut answer = people_2();
    answer["measures"][1]["shares"] = answer["measures"][0]["shares"].clone();
    assert!(report(&answer).warnings()[1].contains("outside them for: Sum and its shares."));
}

#[test]
fn only_a_clear_cut_is_a_warning() {
    let report = report(&people_2());
    assert_eq!(
        report.warnings()[0],
        "Capping total claims.amount to the range 0 to 5000 has cut 212 ± 44 people, a share of 41% (38% to 44%)."
    );
    assert!(report.warnings()[1].contains("outside them for: Sum."));
    assert_eq!(report.warnings().len(), 2);
    assert!(report.columns[2].is_at_least && !report.columns[0].is_at_least);
    let notes = report.notes.join(" ");
    for part in ["groups can bias the figures", "several groups of Kind", "is at least 32"] {
        assert!(notes.contains(part), "{notes}");
    }
}

#[test]
fn d164_marginal_count_of_cut_people_has_no_margin() {
    let mut answer = people_2();
    answer["cuts"][0]["share"] = Value::Null;
    assert!(report(&answer).warnings()[0].ends_with("has cut about 212 people (probably too high)."));
}

#[test]
fn malformed_answers_are_refused() {
    let many = vec!["a"; 101];
    let wide = json!({"heading": "", "kind": "choices", "labels": many});
    for (place, value) in [
        ("/language", json!("people_4")),
        ("/by/0/labels", json!([])),
        ("/by/1/labels", json!(["only"])),
        ("/by", json!([wide, wide])),
        ("/by", json!(vec![&wide; 17])),
        ("/measures", json!([])),
        ("/measures/0/kind", json!("sum")),
        ("/measures/0/shares/low", json!([])),
        ("/measures/0/shares/low/0", Value::Null),
        ("/measures/0/total/within", Value::Null),
        ("/measures/1/within", Value::Null),
        ("/measures/1/values/0", json!("=1+1")),
        ("/quantiles/0/high", json!([1])),
    ] {
        let mut answer = people_2();
        *answer.pointer_mut(place).unwrap() = value;
        assert_eq!(Answer::parse(answer.to_string().as_bytes()), None, "{place}");
    }
    assert_eq!(Answer::parse(br#"{"groups": [{"group": ["a"]}], "peopleWithin": 1}"#), None);
}

#[test]
fn overlong_labels_are_shortened() {
    let mut answer = people_2();
    answer["by"][0]["labels"][0] = "é".repeat(100_000).into();
    answer["quantiles"][0]["heading"] = "é".repeat(100_000).into();
    let report = report(&answer);
    assert_eq!(report.groupings[0].labels[0], "é".repeat(300) + "…");
    assert_eq!(report.quantiles[0].heading, report.groupings[0].labels[0]);
}

#[test]
fn stored_mean_is_bounded_or_withheld() {
    let interval = |cell| match cell {
        Cell::Estimate(mean) => Some((mean.value.to_f64(), mean.range())),
        _ => None,
    };
    assert_eq!(interval(stored_mean((100, 10), (5000, 500), None)), Some((50.0, (40.9, 61.2))));
    // 4,588 / 40 is above the upper bound.
    assert_eq!(interval(stored_mean((40, 4), (4588, 440), Some((0, 110)))), Some((110.0, (94.2, 110.0))));
    assert_eq!(interval(stored_mean((1000, 10), (0, 990), Some((-100, 100)))), Some((0.0, (-1.0, 1.0))));
    for (people, sum, bounds) in [
        ((80, 12), (2506, 6600), None),
        ((80, 12), (2506, 6600), Some((0, 800))),
        ((12, 12), (1200, 1), None),
        ((100, 20), (100_500, 20_000), Some((1000, 1010))),
        ((100, 1), (90_000, 10), Some((0, 110))),
        ((i64::MIN, i64::MAX), (i64::MAX, i64::MIN), Some((9, -9))),
    ] {
        assert_eq!(stored_mean(people, sum, bounds), Cell::TooUncertain, "{people:?} {sum:?}");
    }
}

/// Draws discrete Laplace noise as the difference of two geometric variables, from a fixed sequence.
fn laplace(state: &mut u64, scale: f64) -> i64 {
    let mut geometric = || {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let uniform = ((*state >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        (-scale * uniform.ln()) as i64
    };
    geometric() - geometric()
}

#[test]
fn stored_mean_interval_covers_the_true_mean() {
    const DRAWS: usize = 4000;
    let margin = |errors: &mut Vec<i64>| {
        errors.sort_unstable();
        errors[DRAWS * 95 / 100]
    };
    for (people, mean, (least, most)) in
        [(80, 80, (0, 110)), (400, 10, (0, 110)), (400, 105, (0, 110)), (2000, 0, (-50, 50)), (500, -40, (-50, 10))]
    {
        // At epsilon 0.5, the engine adds noise to the count and to the sum of values centred on the middle.
        let middle = (least + most) / 2;
        let mut state = 1;
        let mut draw = || {
            let count_error = laplace(&mut state, 8.0);
            (count_error, laplace(&mut state, 8.0 * (most - middle) as f64) + middle * count_error)
        };
        let errors: Vec<(i64, i64)> = (0..DRAWS).map(|_| draw()).collect();
        let people_within = margin(&mut errors.iter().map(|(count, _)| count.abs()).collect());
        let sum_within = margin(&mut errors.iter().map(|(_, sum)| sum.abs()).collect());
        let covers = |(count_error, sum_error): &(i64, i64)| {
            let sum = (people * mean + sum_error, sum_within);
            match stored_mean((people + count_error, people_within), sum, Some((least, most))) {
                Cell::Estimate(found) => Some((found.range().0..=found.range().1).contains(&(mean as f64))),
                _ => None,
            }
        };
        let shown: Vec<bool> = errors.iter().filter_map(covers).collect();
        let covered = shown.iter().filter(|covers| **covers).count();
        assert!(shown.len() > DRAWS / 2, "{people} people, mean {mean}: {} shown", shown.len());
        assert!(covered * 100 >= shown.len() * 95, "{people} people, mean {mean}: {covered} of {}", shown.len());
    }
}

#[test]
fn people_1_report_prefers_the_engines_mean_and_keeps_its_json() {
    let answer = json!({
        "by": ["patients.ward"], "peopleWithin": 6, "sumWithin": 2, "sumDecimals": 2, "smallestShown": 13,
        "notes": [{"code": "OldRule", "text": "An old rule applies."}],
        "groups": [{"group": ["heart"], "people": 18, "sum": 117, "mean": 6.5, "meanLow": 6.1, "meanHigh": 6.9},
                   {"group": ["lungs"], "people": 19, "sum": 120}, {"group": ["skin"]}],
    });
    let report = report(&answer);
    assert_eq!(report.warnings(), ["An old rule applies."]);
    assert_eq!(text(&report, 0, 1), "117 ± 2");
    assert_eq!(text(&report, 0, 2), "6.50 (6.10 to 6.90)");
    assert!(report.rows[0].is_probably_too_high && !report.rows[1].is_probably_too_high);
    assert_eq!(json!(Counts::deserialize(&answer).unwrap()), answer);
}

#[test]
fn people_1_groupings_are_recognised_and_funnels_explained() {
    let report = report(&json!({
        "by": ["steps", "first a.day", "a.age", "a.ward"], "peopleWithin": 6,
        "groups": [{"group": ["ads", "2025-01", "below -5", "7"]}, {"group": ["ads", "2025-02", "0 to 9", "heart"]}],
    }));
    let kinds: Vec<_> = report.groupings.iter().map(|grouping| grouping.kind).collect();
    assert_eq!(kinds, [GroupingKind::Steps, GroupingKind::Dates, GroupingKind::Bands, GroupingKind::Categories]);
    assert_eq!(report.rows[1].labels, [0, 1, 1, 1]);
    let notes = report.notes.join(" ");
    assert!(notes.contains("first row in each step") && notes.contains("without a value"), "{notes}");
}

#[test]
fn people_1_notes_disclose_clamping_and_row_limits() {
    let mut answer = json!({"groups": [{"group": [], "people": 90}], "peopleWithin": 24});
    assert_eq!(
        report(&answer).notes,
        [format!("Margin of error: ±24 people, at 95% confidence. {NOISE_NOTE}"), WITHOUT_PERSON_NOTE.to_owned()]
    );
    answer["sumWithin"] = 330.into();
    assert!(report(&answer).notes.contains(&clamping_warning(None)));
    answer["sumBounds"] = json!({"least": 0, "most": 20});
    answer["rowBounds"] = json!({"claims.amount": {"least": 0, "most": 1000}});
    answer["rowLimits"] = json!({"claims": 30});
    let notes = report(&answer).notes.join(" ");
    for part in [
        "±24 people and ±330 for sums",
        "above 20 counts as 20",
        "In each row, claims.amount is capped to the range 0 to 1000. The clean room uses at most 30 rows per person \
         in claims. The margin of error does not account for the effect of these limits.",
    ] {
        assert!(notes.contains(part), "{notes}");
    }
}

#[test]
fn approvers_are_warned_only_about_sums() {
    let warnings = |text: &str| {
        let data = json!({"analysis": {"language": "people_1", "text": text}});
        QueryText::from_document(&data).unwrap().presumed_limits(|_| None)
    };
    assert_eq!(warnings("people in a\n sum\ttotal a.b 0 to 9"), [clamping_warning(None)]);
    assert!(warnings("people in sum\nby sum.b").is_empty());
}

#[test]
fn every_figure_in_the_engines_samples_is_reported() {
    for name in ["count", "groups", "sum", "decimals", "several", "months", "funnel", "quantiles"] {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packages/answers/tests/answers");
        let content = std::fs::read(format!("{folder}/{name}.json")).unwrap();
        let sample: Value = serde_json::from_slice(&content).unwrap();
        let report = report(&sample);
        let measures = sample["measures"].as_array().unwrap();
        let series = measures.iter().flat_map(|measure| [Some(measure), measure.get("shares")]);
        for (column, series) in series.flatten().enumerate() {
            let values = report.rows.iter().map(|row| row.estimate(column).map(|estimate| estimate.value));
            assert_eq!(json!(values.collect::<Vec<_>>()), series["values"], "{name}, column {column}");
        }
        let cuts = sample["cuts"].as_array().unwrap();
        let is_cut = cuts.iter().any(|cut| cut["isClear"] == true);
        let notes = sample["notes"].as_array().map_or(0, Vec::len);
        assert_eq!(report.warnings().len() > notes, is_cut, "{name}");
        assert_eq!(report.quantiles.len(), sample["quantiles"].as_array().unwrap().len(), "{name}");
    }
}
