//! Formats an answer's report for the terminal.

use tasks::queries::answers::{
    Answer, COUNT_TOO_HIGH, Caveat, Cell, Column, CrossTable, Detail, Figure, PROBABLY_TOO_HIGH, ROUNDING_NOTE, Report,
    Row, TOO_FEW, TOO_UNCERTAIN,
};

use crate::output::{PAGE_WIDTH, Table, one_line, paragraph, visible, width, wrap};

/// With more columns, a list is easier to read than a cross table.
const MAX_CROSS_COLUMNS: usize = 6;

/// The widths to which headings are wrapped. The second applies if it lets more columns fit.
const HEADING_WIDTHS: [usize; 2] = [26, 12];

/// Formats an answer as tables, followed by its caveats. `adapt` chooses what this reader is shown.
pub(crate) fn to_text(answer: &Answer, adapt: impl FnOnce(Report) -> Report) -> String {
    let report = match answer.report() {
        Ok(report) => adapt(report),
        Err(failure) => return paragraph(&format!("the clean room could not answer the query: {failure}")),
    };
    let is_people_1 = matches!(answer, Answer::Counts(_));
    let mut parts = Vec::new();
    if let Some(requested) = &report.requested {
        parts.extend(tables(requested));
        parts.extend(requested.listing_note().map(|note| paragraph(&note) + "\n"));
        parts.push("All figures that recipients can read:\n".to_owned());
    }
    let mut notes = Vec::new();
    if is_people_1 {
        parts.push(people_1_table(&report));
    } else {
        parts.extend(tables(&report));
        notes.extend([report.listing_note(), report.hidden_note()].into_iter().flatten());
    }
    notes.extend(report.warnings().iter().map(|warning| format!("warning: {warning}")));
    notes.extend(report.loss_notes().map(str::to_owned));
    let own = [report.definition_note(), report.folded_note(), Some(ROUNDING_NOTE.to_owned())];
    notes.extend(own.into_iter().flatten().filter(|_| !is_people_1));
    parts.extend(notes.iter().chain(&report.notes).map(|note| paragraph(note)));
    parts.join("\n")
}

/// A column of a table. Its texts are escaped, so only the heading has a line break, before its qualifier.
struct TextColumn {
    heading: String,
    cells: Vec<String>,
    /// The entry in the row of totals.
    total: String,
    /// The width below which the column cannot be wrapped.
    cell_width: usize,
}

impl TextColumn {
    fn new(title: &str, caveat: &Caveat, cells: impl Iterator<Item = String>) -> Self {
        let [qualifier, footnotes] = caveat.suffix_parts();
        let cells: Vec<String> = cells.map(|cell| escaped(&cell)).collect();
        Self {
            heading: format!("{}\n{}", escaped(format!("{title} {footnotes}").trim_end()), escaped(&qualifier)),
            cell_width: cells.iter().map(|cell| width(cell)).max().unwrap_or(0),
            cells,
            total: String::new(),
        }
    }

    /// Returns the heading and the total.
    fn wrapped(&self, limit: usize) -> [String; 2] {
        [&self.heading, &self.total].map(|text| wrap(text, limit.max(self.cell_width)))
    }

    fn width(&self, limit: usize) -> usize {
        self.wrapped(limit).iter().map(|text| width(text)).fold(self.cell_width, usize::max)
    }
}

fn escaped(text: &str) -> String {
    visible(&one_line(text)).into_owned()
}

fn tables(report: &Report) -> Vec<String> {
    let mut tables = quantiles(report);
    match report.cross_table(MAX_CROSS_COLUMNS) {
        Some(cross) => {
            tables.extend(report.ordered_columns().map(|(index, column)| cross_table(report, &cross, index, column)));
        }
        None => tables.extend(list(report)),
    }
    tables
}

fn quantiles(report: &Report) -> Vec<String> {
    let table = report.quantile_table();
    let Some((headings, lines)) = table.split_first() else {
        return Vec::new();
    };
    let columns = headings.iter().enumerate().map(|(index, heading)| {
        TextColumn::new(heading, &Caveat::default(), lines.iter().filter_map(|line| line.get(index).cloned()))
    });
    let mut labels: Vec<TextColumn> = columns.collect();
    let figures = labels.split_off(labels.len().saturating_sub(report.quantiles.len()));
    fit(&labels, &figures, None)
}

/// Returns a line for each group, and the totals.
fn list(report: &Report) -> Vec<String> {
    let rows = report.listed_rows(Detail::Summary);
    let labels = report.groupings.iter().enumerate().map(|(index, grouping)| {
        let labels = rows.iter().filter_map(|row| report.labels(row).nth(index)).map(str::to_owned);
        let total = if index == 0 { report.total_label() } else { "" };
        TextColumn { total: total.to_owned(), ..TextColumn::new(&grouping.title, &grouping.caveat, labels) }
    });
    let figures = report.ordered_columns().map(|(index, column)| {
        let figures = rows.iter().map(|row| figure(column, row.cell(index), Some(row)));
        let mut text = TextColumn::new(&column.title, &column.caveat, figures);
        text.total = figure(column, report.total(index), None);
        text.cell_width = text.cell_width.max(width(&text.total));
        text
    });
    let marks = rows.iter().map(|row| if row.is_probably_too_high { COUNT_TOO_HIGH } else { "" });
    let marks = TextColumn::new("", &Caveat::default(), marks.map(str::to_owned));
    fit(&labels.collect::<Vec<_>>(), &figures.collect::<Vec<_>>(), Some(&marks).filter(|marks| marks.cell_width > 0))
}

fn cross_table(report: &Report, cross: &CrossTable<'_>, index: usize, column: &Column) -> String {
    let labels = cross.lines.iter().map(|(label, _)| (*label).to_owned());
    let labels = TextColumn::new(&cross.down.title, &Caveat::default(), labels);
    let figures = cross.headings.iter().enumerate().map(|(place, heading)| {
        let cells = cross.lines.iter().filter_map(|(_, rows)| rows.get(place)).map(|row| {
            let figure = figure(column, row.cell(index), Some(row));
            if row.is_probably_too_high { format!("{figure}, {COUNT_TOO_HIGH}") } else { figure }
        });
        TextColumn::new(heading, &Caveat::default(), cells)
    });
    let tables = fit(&[labels], &figures.collect::<Vec<_>>(), None);
    let mut text = format!("{}\n{}", paragraph(&cross.caption(column)), tables.join("\n"));
    if let total @ Cell::Estimate(_) = report.total(index) {
        text += &format!("{}: {}\n", report.total_label(), figure(column, total, None));
    }
    text
}

/// Spreads the figures over as many tables as the page's width requires. Each table repeats the labels and the marks.
fn fit(labels: &[TextColumn], figures: &[TextColumn], marks: Option<&TextColumn>) -> Vec<String> {
    let mut tables = Vec::new();
    let mut done = 0;
    while done < figures.len() {
        let columns = |count: usize| labels.iter().chain(figures.iter().skip(done).take(count)).chain(marks);
        let fits = |&(count, limit): &(usize, usize)| {
            columns(count).map(|column| column.width(limit) + 2).sum::<usize>() <= PAGE_WIDTH + 2
        };
        let counts = (1..=figures.len() - done).rev();
        let mut layouts = counts.flat_map(|count| HEADING_WIDTHS.map(|limit| (count, limit)));
        // If the labels leave no room, further tables would not fit either.
        let (count, limit) = layouts.find(fits).unwrap_or((figures.len() - done, HEADING_WIDTHS[1]));
        let has_total = figures.iter().skip(done).take(count).any(|column| !column.total.is_empty());
        tables.extend(align(&columns(count).collect::<Vec<_>>(), limit, has_total));
        done += count;
    }
    tables
}

/// Returns `None` if the table would have only headings. They keep their case, which matters in a unit such as `mW`.
fn align(columns: &[&TextColumn], limit: usize, has_total: bool) -> Option<String> {
    let wrapped: Vec<[String; 2]> = columns.iter().map(|column| column.wrapped(limit)).collect();
    let headings = rows_of(wrapped.iter().map(|[heading, _]| heading.lines().collect()));
    let mut body = rows_of(columns.iter().map(|column| column.cells.iter().map(String::as_str).collect()));
    body.extend(rows_of(wrapped.iter().filter(|_| has_total).map(|[_, total]| total.lines().collect())));
    let mut table = Table::pairs();
    headings.iter().chain(&body).for_each(|row| table.cells(row.clone()));
    (!body.is_empty()).then(|| table.to_string())
}

/// Turns columns into rows, and fills up the shorter columns.
fn rows_of<'a>(columns: impl Iterator<Item = Vec<&'a str>>) -> Vec<Vec<String>> {
    let columns: Vec<_> = columns.collect();
    let row =
        |index: usize| columns.iter().map(|lines| lines.get(index).copied().unwrap_or_default().to_owned()).collect();
    (0..columns.iter().map(Vec::len).max().unwrap_or(0)).map(row).collect()
}

fn figure(column: &Column, cell: Cell, row: Option<&Row>) -> String {
    let text = column.text(cell, row, Detail::Summary);
    format!("{} {}", text.value, text.uncertainty).trim().to_owned()
}

/// Scripts read the lines of a `people_1` answer, so they list every group with plain numbers, in the engine's order.
/// The notes state the margins.
fn people_1_table(report: &Report) -> String {
    let groupings = report.groupings.iter().map(|grouping| &grouping.heading);
    let headings = groupings.chain(report.columns.iter().map(|column| &column.name));
    let mut table = Table::pairs();
    table.cells(headings.map(|heading| escaped(&heading.to_uppercase())).collect());
    for row in &report.rows {
        let mut line: Vec<String> = report.labels(row).map(escaped).collect();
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
        table.cells(line);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::to_json, *};

    fn lines(content: &str) -> Vec<String> {
        let text = to_text(&Answer::parse(content.as_bytes()).unwrap(), Report::for_reviewer);
        assert!(!text.contains('\u{1b}') && width(&text) <= PAGE_WIDTH, "{text}");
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
        assert_eq!(lines[..5], expected[..5]);
        assert_eq!(lines[5], "All figures that recipients can read:");
        assert_eq!(lines[7..13], expected);
    }

    #[test]
    fn wide_answer_is_spread_over_tables_that_keep_every_figure_and_mark() {
        let measures = (0..12).map(|index| {
            json!({"kind": if index == 0 { "people" } else { "sum" }, "heading": format!("Sum of a.column_{index}"),
                   "decimals": 0, "values": [7100 + index, 40], "within": 9, "losses": [0, 1],
                   "qualifier": "at most 300 per person and group, listed values only"})
        });
        let answer = json!({
            "language": "people_3", "by": [{"heading": "a.ward", "kind": "choices", "labels": ["heart", "skin"]}],
            "measures": measures.collect::<Vec<_>>(), "probablyTooHighBelow": 46,
            "losses": [{"text": "A long loss. ".repeat(20)}, {"text": "Another loss."}],
        });
        let lines = lines(&answer.to_string());
        let of = |label: &str| lines.iter().filter(|line| line.starts_with(label)).cloned().collect::<Vec<_>>();
        assert!((0..12).all(|index| of("heart").concat().contains(&format!("7,1{index:02} ± 9"))), "{lines:#?}");
        assert!(of("skin").len() > 1 && of("skin").iter().all(|line| line.ends_with(COUNT_TOO_HIGH)), "{lines:#?}");
        assert!(of("[1] ").len() == 1 && lines.join(" ").contains("Another loss."), "{lines:#?}");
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
