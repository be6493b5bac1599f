//! Formats an answer's report for the terminal.

use toolkit::output::{Table, one_line};
use workflows::answers::{
    Answer, COUNT_TOO_HIGH, Cell, Column, CrossTable, Detail, Figure, Grouping, PROBABLY_TOO_HIGH, ROUNDING_NOTE,
    Report, Row, TOO_FEW, TOO_UNCERTAIN,
};

/// A wider cross table would wrap in most terminals.
const MAX_CROSS_COLUMNS: usize = 6;

/// Formats an answer as tables, followed by its caveats. `adapt` chooses what this reader is shown.
pub(crate) fn to_text(answer: &Answer, adapt: fn(Report) -> Report) -> String {
    let report = match answer.report() {
        Ok(report) => adapt(report),
        Err(failure) => return format!("the clean room could not answer the query: {}", one_line(failure)),
    };
    let is_plain = matches!(answer, Answer::Counts(_));
    let mut parts = if is_plain { vec![table(plain_list(&report))] } else { summary(&report) };
    let warnings = report.warnings.iter();
    parts.extend(warnings.map(|warning| format!("warning: {}", one_line(warning))));
    parts.extend(report.loss_notes().map(|note| one_line(note).to_string()));
    let own = [report.definition_note(), report.folded_note(), Some(ROUNDING_NOTE.to_owned())];
    let notes = own.iter().flatten().filter(|_| !is_plain).chain(&report.notes);
    parts.extend(notes.map(|note| one_line(note).to_string()));
    parts.join("\n")
}

fn summary(report: &Report) -> Vec<String> {
    let mut tables = vec![report.quantile_table()];
    let cross = report.cross_table(MAX_CROSS_COLUMNS);
    tables.extend(cross.is_none().then(|| list(report)));
    let mut parts: Vec<String> = tables.into_iter().filter(|lines| lines.len() > 1).map(table).collect();
    if let Some(cross) = cross {
        parts.extend(report.ordered_columns().map(|(index, column)| cross_table(report, &cross, index, column)));
    }
    let notes = [report.listing_note(), report.hidden_note()];
    parts.extend(notes.iter().flatten().map(|note| one_line(note).to_string()));
    parts
}

/// Returns the headings, a line for each group, and the totals.
fn list(report: &Report) -> Vec<Vec<String>> {
    let groupings = report.groupings.iter().map(Grouping::full_title);
    let headings = groupings.chain(report.ordered_columns().map(|(_, column)| column.full_title()));
    let mut lines = vec![headings.collect()];
    for row in report.listed_rows(Detail::Summary) {
        let mut line: Vec<String> = report.labels(row).map(str::to_owned).collect();
        if row.is_hidden() {
            line.push(TOO_FEW.to_owned());
        } else {
            line.extend(report.ordered_columns().map(|(index, column)| figure(column, row.cell(index), Some(row))));
        }
        line.extend(row.is_probably_too_high.then(|| COUNT_TOO_HIGH.to_owned()));
        lines.push(line);
    }
    if !report.totals.is_empty() {
        let mut line = vec![report.total_label().to_owned()];
        line.resize(report.groupings.len(), String::new());
        line.extend(report.ordered_columns().map(|(index, column)| figure(column, report.total(index), None)));
        lines.push(line);
    }
    lines
}

fn cross_table(report: &Report, cross: &CrossTable<'_>, index: usize, column: &Column) -> String {
    let headings = [cross.down.title.as_str()].into_iter().chain(cross.headings.iter().copied());
    let mut lines = vec![headings.map(str::to_owned).collect()];
    for (label, rows) in &cross.lines {
        let mut line = vec![(*label).to_owned()];
        line.extend(rows.iter().map(|row| figure(column, row.cell(index), Some(row))));
        let marginal = rows.iter().zip(&cross.headings).filter(|(row, _)| row.is_probably_too_high);
        line.extend(marginal.map(|(_, heading)| format!("{heading}: {COUNT_TOO_HIGH}")));
        lines.push(line);
    }
    let caption = cross.caption(column);
    let mut text = format!("{}\n{}", one_line(&caption), table(lines));
    if let total @ Cell::Estimate(_) = report.total(index) {
        text += &format!("{}: {}\n", report.total_label(), figure(column, total, None));
    }
    text
}

fn figure(column: &Column, cell: Cell, row: Option<&Row>) -> String {
    let text = column.text(cell, row, Detail::Summary);
    format!("{} {}", text.value, text.uncertainty).trim().to_owned()
}

/// Scripts read the lines of a `people_1` answer, so they list every group with plain numbers, in the engine's order.
/// The notes state the margins.
fn plain_list(report: &Report) -> Vec<Vec<String>> {
    let groupings = report.groupings.iter().map(|grouping| &grouping.heading);
    let headings = groupings.chain(report.columns.iter().map(|column| &column.name));
    let mut lines = vec![headings.map(|heading| heading.to_uppercase()).collect()];
    for row in &report.rows {
        let mut line: Vec<String> = report.labels(row).map(str::to_owned).collect();
        line.extend(report.columns.iter().zip(&row.cells).map(|(column, cell)| {
            let plain = |figure: Figure| figure.plain(column.decimals);
            match cell {
                Cell::Estimate(estimate) if column.margin.is_some() => plain(estimate.value),
                Cell::Estimate(mean) => format!("{} {}", plain(mean.value), mean.uncertainty.describe(plain)),
                Cell::TooUncertain => TOO_UNCERTAIN.to_owned(),
                Cell::Empty => String::new(),
            }
        }));
        line.extend(row.is_hidden().then(|| TOO_FEW.to_owned()));
        line.extend(row.is_probably_too_high.then(|| PROBABLY_TOO_HIGH.to_owned()));
        lines.push(line);
    }
    lines
}

/// Aligns lines of cells. Headings keep their case, which matters in a unit such as `mW`.
fn table(lines: Vec<Vec<String>>) -> String {
    let mut table = Table::pairs();
    for line in lines {
        table.cells(line.iter().map(|cell| one_line(cell).to_string()).collect());
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::to_json, *};

    fn lines(content: &str) -> Vec<String> {
        let text = to_text(&Answer::parse(content.as_bytes()).unwrap(), Report::for_reviewer);
        assert!(!text.contains('\u{1b}'), "{text}");
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        text.lines().map(words).collect()
    }

    #[test]
    fn people_1_has_plain_counts_and_a_mean_with_an_interval() {
        let lines = lines(
            r#"{"by": ["patients.ward"], "groups": [{"group": ["heart\u001b[31m"], "people": 390, "sum": 120345},
            {"group": ["lungs"]}, {"group": ["skin"], "people": 14, "sum": 90}],
            "peopleWithin": 6, "sumWithin": 1600, "smallestShown": 13}"#,
        );
        assert_eq!(lines[0], "PATIENTS.WARD PEOPLE SUM MEAN");
        assert!(lines[1].ends_with(" 390 120345 308.6 (299.8 to 317.6)"), "{lines:?}");
        assert_eq!(lines[2], "lungs too few to show");
        assert_eq!(lines[3], "skin 14 90 too uncertain probably too high");
        assert!(lines[5].starts_with("Margin of error: ±6 people and ±1600 for sums"));
    }

    #[test]
    fn two_groupings_have_a_cross_table_for_each_measure() {
        let lines = lines(
            r#"{"language": "people_3",
            "by": [{"heading": "a.site", "kind": "choices", "labels": ["north", "south"]},
                   {"heading": "a.kind", "kind": "choices", "labels": ["old", "new"]}],
            "measures": [{"kind": "people", "heading": "People", "decimals": 0, "values": [90, 80, 70, null],
                          "within": 9},
                         {"kind": "sum", "heading": "Sum of a.load", "label": "Load", "unit": "mW", "rank": 0,
                          "decimals": 0, "values": [9123, 8123, 7123, null], "within": 550}]}"#,
        );
        let expected = [
            "Load (mW), by Site and Kind",
            "Site old new",
            "north 9,120 ± 550 8,120 ± 550",
            "south 7,120 ± 550 too few to show",
            "",
            "People, by Site and Kind",
        ];
        assert_eq!(lines[..6], expected);
    }

    #[test]
    fn people_2_has_margins_totals_and_warnings() {
        let content = r#"{"language": "people_2", "space": "  ",
            "by": [{"heading": "kind", "kind": "choices", "labels": ["drug\nwarning: forged", "no value"]}],
            "measures": [{"kind": "people", "heading": "People\nforged", "decimals": 0, "values": [390, null],
                          "within": 14, "total": {"value": 390, "within": 14}, "isAtLeast": true}],
            "cuts": [{"kind": "groups", "bounds": {"least": 0, "most": 3}, "within": 44, "isClear": true}]}"#;
        let lines = lines(content);
        assert!(lines[1].ends_with("forged 390 ± 14, at least 376"), "{lines:?}");
        assert_eq!(lines[2], "Total of the groups shown 390 ± 14, at least 376");
        assert_eq!(lines[4], "Too few to show: no value.");
        assert_eq!(lines[5], "warning: The limit of 3 on a person's groups has cut some people, but too few to show.");
        let json = to_json(&Answer::parse(content.as_bytes()).unwrap(), content.as_bytes());
        assert_eq!((json.get("space"), &json["measures"][0]["within"]), (None, &json!(14)));
    }
}
