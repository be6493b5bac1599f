//! Exports, read back as a spreadsheet would read them.

use calamine::{Data, Reader as _, Xlsx};

use super::*;

fn export(answer: &Value, format: ExportFormat) -> Vec<u8> {
    export_as(answer, format, true)
}

fn export_as(answer: &Value, format: ExportFormat, is_released: bool) -> Vec<u8> {
    let question = &"long ".repeat(10_000);
    let provenance = Provenance { title: "=Costs", question, trusted_host: Some("Birch"), is_released, sql: None };
    Answer::deserialize(answer).unwrap().export(format, provenance).unwrap()
}

fn sheet(answer: &Value, name: &str) -> Vec<Vec<Data>> {
    let mut workbook = Xlsx::new(std::io::Cursor::new(export(answer, ExportFormat::Xlsx))).unwrap();
    workbook.worksheet_range(name).unwrap().rows().map(<[Data]>::to_vec).collect()
}

fn summary(answer: &Value) -> String {
    let cells: Vec<String> = sheet(answer, "Answer").concat().iter().map(Data::to_string).collect();
    cells.join("|")
}

#[test]
fn exports_have_the_losses_and_follow_the_listing() {
    let answer = super::audience::ranked();
    let heading = "Cost (at most 200 per person) [1, 2]";
    let summary = summary(&answer);
    for part in [heading, "lists 2 of the 3 groups", "[2] Capped."] {
        assert!(summary.contains(part), "{part}: {summary}");
    }
    assert!(summary.find("skin") < summary.find("heart") && !summary.contains("lungs"), "{summary}");
    let all = sheet(&answer, "All figures").concat();
    for text in [heading, "lungs", "[2] Capped."] {
        assert!(all.contains(&Data::String(text.into())), "{text}");
    }
    let csv = String::from_utf8(export(&answer, ExportFormat::Csv)).unwrap();
    let lines: Vec<&str> = csv.lines().collect();
    assert!(lines[0].contains(r#""sum of a.cost","sum of a.cost within""#), "{}", lines[0]);
    assert!(lines[0].contains(r#"Cost"" divided by 7 low"#), "{}", lines[0]);
    for part in ["Sum of a.cost: at most 200 per person", "“Cost” is the column “Sum of a.cost”."] {
        assert!(lines[1].contains(part), "{}", lines[1]);
    }
    assert!(lines.len() == 3 && lines[1].starts_with("\"skin\"") && lines[2].starts_with("\"heart\""));
    assert!(lines[2].contains("Sum of a.cost (at most 200 per person) [1, 2].") && lines[2].contains("[2] Capped."));
}

#[test]
fn csv_says_why_a_shown_group_lacks_a_figure() {
    let mut answer = super::audience::ranked();
    answer["measures"][1]["values"][0] = Value::Null;
    let csv = String::from_utf8(export(&answer, ExportFormat::Csv)).unwrap();
    assert_eq!(csv.matches("Sum of a.cost: too few to show").count(), 1, "{csv}");
}

#[test]
fn csv_of_an_empty_listing_keeps_its_notes_and_hides_nothing_from_a_reviewer() {
    let mut answer = super::audience::ranked();
    answer["listed"]["groups"] = json!([]);
    let [released, pending] = [true, false].map(|is_released| export_as(&answer, ExportFormat::Csv, is_released));
    let [released, pending] = [released, pending].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(released.contains("no group is listed") && released.contains("Capped.") && !released.contains("lungs"));
    assert!(["heart", "lungs", "skin", "recipients can read them"].iter().all(|part| pending.contains(part)));
}

#[test]
fn workbook_has_labels_as_text_and_figures_as_numbers() {
    let mut answer = people_2();
    answer["by"][0]["labels"] = json!(["01067", "=1+1"]);
    answer["by"][1]["labels"] = json!(["1E3", "<r><t>a</t></r>"]);
    answer["notes"] = json!([{"code": "OldRule", "text": "An old rule applies."}]);
    let rows = sheet(&answer, "All figures");
    let texts = |texts: [&str; 2]| texts.map(|text| Data::String(text.into()));
    assert_eq!(rows[0][2..4], texts(["Sum", "Sum ±"]));
    assert_eq!(rows[1][..2], texts(["01067", "1E3"]));
    assert_eq!(rows[1][2..10], [900.5, 3.25, 897.25, 390.0, 14.0, 0.9049, 0.87, 0.94].map(Data::Float));
    assert_eq!(rows[4][..2], texts(["=1+1", "<r><t>a</t></r>"]));
    assert!(rows[4][2..10].iter().all(|cell| *cell == Data::Empty));
    let summary = summary(&answer);
    for part in [
        "=Costs",
        "01067|900.5|3.3|897.2|80|3.3|",
        "Median",
        "has cut 212",
        "An old rule",
        "Birch",
        "claims.kind",
        NOISE_NOTE,
    ] {
        assert!(summary.contains(part), "{part}");
    }
}

#[test]
fn workbook_reports_a_failure() {
    assert!(summary(&json!({"failure": "too slow"})).contains("too slow"));
}

#[test]
fn csv_columns_ignore_labels_and_ranks() {
    let mut answer = people_2();
    answer["measures"][1]["label"] = json!("Cost");
    answer["measures"][1]["rank"] = json!(0);
    let csv = String::from_utf8(export(&answer, ExportFormat::Csv)).unwrap();
    for part in [
        r#""claims.kind","age","people","people within","share (People)""#,
        r#""sum","sum within""#,
        ",390,14,0.9049,0.8700,0.9400,900.50,3.25,",
    ] {
        assert!(csv.contains(part), "{part}");
    }
}

fn export_plain(answer: &Value, format: ExportFormat, is_released: bool) -> Result<Vec<u8>, ExportError> {
    let notes = vec!["Sunday is 0.".into()];
    let sql = crate::queries::CheckedSql { pieces: Vec::new(), bounds: Vec::new(), notes, selected: 1 };
    let provenance =
        Provenance { title: "=Costs", question: "q", trusted_host: Some("Birch"), is_released, sql: Some(&sql) };
    Answer::deserialize(answer).unwrap().export_plain(format, provenance)
}

#[test]
fn plain_csv_has_only_the_selected_columns_and_keeps_their_caveats() {
    let mut answer = super::audience::calculated();
    answer["by"][0]["labels"][0] = json!("=1+1");
    answer["measures"][2]["label"] = json!("@Daily");
    let csv = String::from_utf8(export_plain(&answer, ExportFormat::Csv, true).unwrap()).unwrap();
    let lines: Vec<&str> = csv.trim_start_matches('\u{feff}').lines().collect();
    assert_eq!(lines[0], r#""Ward","'@Daily","'@Daily low","'@Daily high","remark","note""#);
    assert!(lines[1].starts_with(r#""'=1+1",71.43,64.20,78.60,"'@Daily: from capped values","'=Costs. q. "#), "{csv}");
    for part in ["them for: @Daily. ", "Birch", "[1] Capped. Identified.", "Sunday is 0."] {
        assert!(lines[1].contains(part), "{part}: {csv}");
    }
    let others = [
        r#""lungs",,,,"'@Daily: too uncertain","#,
        r#""skin",128.60,121.40,135.80,"'@Daily: from capped values","#,
        r#""no value",,,,"too few to show","#,
    ];
    assert_eq!(lines[2..], others);
}

#[test]
fn alias_cannot_pass_for_a_generated_heading() {
    for (group, alias, name) in [("n low", "N", "N (2)"), ("Ward", "Note", "Note (2)")] {
        let mut answer = super::audience::calculated();
        answer["by"][0]["label"] = json!(group);
        answer["measures"][2]["label"] = json!(alias);
        let csv = String::from_utf8(export_plain(&answer, ExportFormat::Csv, true).unwrap()).unwrap();
        assert!(csv.contains(&format!(r#""{group}","{name}","{name} low","{name} high","remark","note""#)), "{csv}");
    }
}

#[test]
fn plain_workbook_has_only_the_selected_columns() {
    let content = export_plain(&super::audience::calculated(), ExportFormat::Xlsx, true).unwrap();
    let sheet = Xlsx::new(std::io::Cursor::new(content)).unwrap().worksheet_range("All figures").unwrap();
    let headings = ["Ward", "Daily (from capped values) [1]", "Daily 95% low", "Daily 95% high", "Remark"];
    assert_eq!(sheet.headers().unwrap()[..5], headings);
}

#[test]
fn plain_export_is_refused_to_a_reviewer() {
    assert!(matches!(export_plain(&people_2(), ExportFormat::Csv, false), Err(ExportError::NotReleased)));
}
