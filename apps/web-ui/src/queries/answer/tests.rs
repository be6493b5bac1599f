use serde_json::{Value, json};
use tasks::queries::answers::{ExportFormat, Provenance, TOO_UNCERTAIN};

use super::*;

const PEOPLE_1: &str = r#"{"by": ["patients.ward"], "groups": [
    {"group": ["=1+1"], "people": 390, "sum": 120345}, {"group": ["<lungs>"]},
    {"group": ["skin"], "people": 14, "sum": 90}],
    "peopleWithin": 6, "sumWithin": 1600, "sumBounds": {"least": 0, "most": 900},
    "rowBounds": {"claims.amount": {"least": 0, "most": 50}}, "rowLimits": {"claims": 30}, "smallestShown": 13}   "#;

fn parse(content: &str) -> Answer {
    Answer::parse(content.as_bytes()).unwrap()
}

/// Returns a `people_2` answer that counts people, given the kind and number of labels of each grouping.
fn counts(groupings: &[(&str, usize)], values: &Value) -> Answer {
    let grouping = |(kind, size): &(&str, usize)| {
        let labels: Vec<String> = (0..*size).map(|index| format!("{kind}{index}")).collect();
        json!({"heading": kind, "kind": kind, "labels": labels})
    };
    let people = json!({
        "kind": "people", "heading": "People", "decimals": 0, "values": values, "within": 10, "isAtLeast": true,
        "total": {"value": 1234, "within": 20},
    });
    let by: Vec<Value> = groupings.iter().map(grouping).collect();
    parse(&json!({"language": "people_2", "by": by, "measures": [people]}).to_string())
}

fn csv(answer: &Answer, title: &str) -> String {
    let provenance = Provenance { is_released: true, title, question: "q", trusted_host: None, sql: None };
    String::from_utf8(answer.export(ExportFormat::Csv, provenance).unwrap()).unwrap()
}

fn options(query: &str) -> AnswerOptions {
    serde_urlencoded::from_str(query).unwrap()
}

#[test]
fn answer_shows_figures_with_their_uncertainty() {
    let html = html(&parse(PEOPLE_1)).unwrap().0;
    for part in [
        "390 <span>± 6</span>",
        "<b>120,300</b> <span>± 1,600</span>",
        "308.6 <span>(299.8 to 317.6)</span>",
        "Too few to show: &#60;lungs&#62;.",
        "Ward</dt><dd><code>patients.ward</code>",
        TOO_UNCERTAIN,
        PROBABLY_TOO_HIGH,
    ] {
        assert!(html.contains(part), "{part}: {html}");
    }
    assert!(!html.contains("style=") && !html.contains("href="), "{html}");
}

#[test]
fn html_and_csv_disclose_clamping() {
    let answer = parse(PEOPLE_1);
    for text in [html(&answer).unwrap().0, csv(&answer, "wards")] {
        for part in ["above 900 counts as 900", "capped to the range 0 to 50", "at most 30 rows"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[test]
fn csv_has_plain_numbers_and_escapes_formulas() {
    let csv = csv(&parse(PEOPLE_1), "=wards");
    let expected = [
        r#""patients.ward","people","people within","sum","sum within","mean","mean low","mean high","remark","que"#,
        r#""'=1+1",390,6,120345,1600,308.6,299.8,317.6,"","'=wards. q","Margin"#,
        r#""<lungs>",,,,,,,,"too few to show","'=wards. q","Margin"#,
        r#""skin",14,6,90,1600,,,,"Mean: too uncertain; probably too high","'=wards. q","Margin"#,
    ];
    let lines: Vec<&str> = csv.trim_start_matches('\u{feff}').lines().collect();
    assert_eq!(lines.len(), expected.len());
    for (line, start) in lines.iter().zip(expected) {
        assert!(line.starts_with(start), "{line}");
    }
}

#[test]
fn totals_and_cuts_are_on_the_page_and_in_the_csv() {
    let answer = counts(&[("choices", 2)], &json!([1234, null]));
    let html = html(&answer).unwrap().0;
    let (_, foot) = html.split_once("<tfoot>").unwrap();
    assert!(foot.contains(r#"<b>1,234</b> <span class="unsure">± 20, at least 1,214</span>"#), "{foot}");
    let csv = csv(&answer, "q");
    let last = csv.lines().last().unwrap();
    assert!(last.starts_with(r#",1234,20,"total of the groups shown; People: at least","q. q""#), "{last}");
}

#[test]
fn long_question_is_not_repeated_in_each_csv_row() {
    let csv = csv(&counts(&[("choices", 100)], &json!(vec![50; 100])), &"long ".repeat(10_000));
    assert_eq!((csv.matches("long").count(), csv.lines().count()), (10_000, 102));
}

#[test]
fn failure_is_rendered_as_answer() {
    let answer = parse(r#"{"failure": "it took <10> minutes"}"#);
    assert!(html(&answer).unwrap().0.contains("it took &#60;10&#62; minutes"));
}

#[test]
fn sorting_keeps_hidden_groups_last() {
    let report = counts(&[("choices", 4)], &json!([50, null, 900, 70])).report().unwrap();
    let order = |query: &str| {
        let table = AnswerTable::new(&report, Some("/r"), options(&format!("{query}&unrounded=true")));
        let rows = table.rows.iter();
        rows.map(|row| row.labels[0].trim_start_matches("choices")).collect::<String>()
    };
    assert_eq!(order(""), "0123");
    assert_eq!(order("sort=1&order=descending"), "2301");
    assert_eq!(order("sort=1&order=ascending"), "0321");
    assert_eq!(order("sort=0&order=descending"), "3210");
    assert_eq!(order("sort=99&chart=99&page=99"), "0123");
    let people = &AnswerTable::new(&report, Some("/r"), options("sort=1&order=descending&page=2")).columns[0];
    assert_eq!(people.sorted, Some("descending"));
    assert_eq!(people.link.as_deref(), Some("/r?sort=1&order=ascending#groups"));
}

#[test]
fn bars_are_pale_where_uncertain_and_centred_in_a_funnel() {
    let bar = |kind| {
        let report = counts(&[(kind, 2)], &json!([90, 40])).report().unwrap();
        let bar = AnswerTable::new(&report, None, options("")).rows.remove(1).bar.unwrap();
        (bar.solid, bar.pale)
    };
    assert_eq!(bar("choices"), ((0.0, 300.0), (0.0, 500.0)));
    assert_eq!(bar("steps"), ((350.0, 300.0), (250.0, 500.0)));
}

#[test]
fn dates_are_a_line_with_gaps_and_bands_are_a_histogram() {
    let figures = |kind| {
        let report = counts(&[(kind, 7)], &json!([null, 90, 40, null, 20, null, null])).report().unwrap();
        let mut plot = Plot::new(&report, 0).unwrap();
        assert_eq!(plot.ticks, [format!("{kind}1"), format!("{kind}4")]);
        plot.panels.remove(0).figures
    };
    assert_eq!(figures("dates"), "M5 100h0L15 600M35 800h0");
    assert_eq!(figures("bands"), "M1 1000h8V200h-8zM11 1000h8V700h-8zM31 1000h8V900h-8z");
}

#[test]
fn line_does_not_lead_to_a_group_near_the_threshold() {
    let mut report = counts(&[("dates", 3)], &json!([90, 80, 20])).report().unwrap();
    report.rows[2].is_probably_too_high = true;
    assert_eq!(Plot::new(&report, 0).unwrap().panels[0].figures, "M5 100h0L15 200M25 800h0");
}

#[test]
fn cross_table_folds_the_list_except_for_reviewers() {
    let answer = counts(&[("choices", 2), ("dates", 2)], &json!([90, 80, null, 70]));
    for (is_review, details) in [(false, "<details>"), (true, "<details open>")] {
        let html = interactive_html(&answer, "/r", options("").for_review(is_review)).unwrap().0;
        let (cross, _) = html.split_once(details).unwrap();
        assert_eq!((cross.matches("<td").count(), cross.matches(TOO_FEW).count()), (4, 1));
    }
}

#[test]
fn unrounded_view_has_every_digit() {
    let html = interactive_html(&parse(PEOPLE_1), "/r", options("unrounded=true")).unwrap().0;
    assert!(html.contains("120,345") && html.contains(TOO_FEW), "{html}");
}

#[test]
fn ten_thousand_groups_are_paged_and_charted_in_part() {
    let values: Vec<Option<usize>> = (0..10_000).map(|index| (index % 10 > 0).then_some(index)).collect();
    let answer = counts(&[("choices", 100), ("dates", 100)], &json!(values));
    let html = interactive_html(&answer, "/r", options("page=2")).unwrap().0;
    assert_eq!(html.matches("<tr><th scope=\"row\" dir").count(), ROWS_PER_PAGE);
    assert_eq!(html.matches(r#"class="panel""#).count(), 12);
    for part in ["201 to 400 of 9,000", "1,000 of 10,000", "/r?page=3#groups", "<bdi>choices99</bdi>"] {
        assert!(html.contains(part), "{part}");
    }
    assert!(html.len() < 200_000, "{}", html.len());
}

#[test]
fn long_table_of_quantiles_is_shortened_with_a_note() {
    for (lines, shown) in [(1000, 1000), (1500, 1000)] {
        let answer = json!({
            "language": "people_2",
            "by": [{"heading": "ward", "kind": "choices", "labels": vec!["a"; lines]},
                   {"heading": "age", "kind": "bands", "labels": ["young"]}],
            "measures": [{"kind": "people", "heading": "People", "decimals": 0, "values": vec![50; lines],
                          "within": 9}],
            "quantiles": [{"heading": "Median", "decimals": 0, "values": vec!["young"; lines],
                           "low": vec![0; lines], "high": vec![9; lines]}],
        });
        let html = html(&parse(&answer.to_string())).unwrap().0;
        assert_eq!(html.matches("young (0 to 9)").count(), shown);
        assert_eq!(html.contains("only the first 1,000 of "), shown < lines);
        assert_eq!(html.contains("of 1,500 rows"), shown < lines);
    }
}

#[test]
fn only_a_long_word_in_a_heading_can_break() {
    for (heading, expected) in [("Mean of encounters.total_claim_cost", false), ("Mean of claims.totalclaimcost", true)]
    {
        let people = json!({"kind": "people", "heading": heading, "decimals": 0, "values": [50], "within": 9});
        let by = json!([{"heading": "a", "kind": "choices", "labels": ["b"]}]);
        let answer = parse(&json!({"language": "people_2", "by": by, "measures": [people]}).to_string());
        assert_eq!(html(&answer).unwrap().0.contains(r#"class="number long""#), expected);
    }
}

#[test]
fn extreme_figures_render_without_invalid_coordinates() {
    for kind in ["choices", "dates", "bands", "steps"] {
        for values in [json!([1.7e308, -1.7e308]), json!([i64::MAX, i64::MIN]), json!([null, null])] {
            let html = html(&counts(&[(kind, 2)], &values)).unwrap().0;
            assert!(!html.contains("NaN") && !html.contains("=\"inf"), "{html}");
        }
    }
}

#[test]
fn selected_measure_is_alone_for_recipients_and_first_for_reviewers() {
    let measure = |kind, label, rank: Option<usize>| {
        json!({"kind": kind, "heading": label, "label": label, "rank": rank, "decimals": 0, "values": [50, 60],
               "within": 9, "isCut": true})
    };
    let measures =
        [measure("people", "People", None), measure("sum", "Squares", Some(1)), measure("derived", "Spread", Some(0))];
    let by = json!([{"heading": "a", "kind": "choices", "labels": ["b", "c"]}]);
    let answer = parse(&json!({"language": "people_3", "by": by, "measures": measures}).to_string());
    let page =
        |is_review| interactive_html(&answer, "/r", options("").for_review(is_review).with_selection(1)).unwrap().0;
    assert!(page(false).contains("them for: Spread.") && !page(false).contains("Squares"));
    let reviewed = page(true);
    let (_, tables) = reviewed.split_once("<table").unwrap();
    let (main, all) = tables.split_once("All figures that recipients can read").unwrap();
    assert!(main.contains("Spread") && !main.contains("Squares"), "{main}");
    assert!(["Spread", "Squares", "People"].iter().all(|title| all.contains(title)), "{all}");
}
