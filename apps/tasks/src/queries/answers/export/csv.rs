//! Exports an answer as CSV. Programs read these files, so the columns keep the engine's names and order, unless
//! the report is plain.

use std::collections::BTreeSet;

use crate::queries::answers::{
    Cell, Column, Figure, PROBABLY_TOO_HIGH, Quantile, Report, TOO_FEW, TOO_UNCERTAIN, Uncertainty,
};

/// Makes Excel read a CSV file as UTF-8 instead of the locale's encoding.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Maximum size that repeating the question and notes on every row may add to a CSV file.
const MAX_REPEATED_BYTES: usize = 4 << 20;

/// Quotes a CSV field (RFC 4180). A value that a spreadsheet would interpret as a formula is prefixed with an
/// apostrophe.
pub fn csv_field(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n']);
    let mark = if is_formula { "'" } else { "" };
    format!("\"{mark}{}\"", text.replace('"', "\"\""))
}

/// Formats an answer as CSV (RFC 4180). Each row repeats the question and notes so that they survive sorting and
/// copying. In a plain file, or if that would make the file very large, they appear only in the first row.
pub(super) fn csv(report: Result<Report, &str>, question: &str) -> String {
    let report = match report {
        Ok(report) if report.is_plain => under_titles(report),
        Ok(report) => report,
        Err(failure) => {
            let fields = vec!["failure".into(), csv_field(failure), csv_field(question)];
            return format!("{BYTE_ORDER_MARK}{}", line(&fields));
        }
    };
    let notes = [
        report.warnings().as_slice(),
        titles(&report).as_slice(),
        report.listing_note().as_slice(),
        losses(&report).as_slice(),
        report.notes.as_slice(),
        report.definition_note().filter(|_| !report.is_plain).as_slice(),
    ]
    .concat()
    .join(" ");
    let mut about = match report.is_plain {
        true => vec![csv_field(&format!("{question}. {notes}"))],
        false => vec![csv_field(question), csv_field(&notes)],
    };
    let about_bytes: usize = about.iter().map(String::len).sum();
    let is_repeated = !report.is_plain && about_bytes.saturating_mul(report.rows.len()) <= MAX_REPEATED_BYTES;
    let mut csv = BYTE_ORDER_MARK.to_owned() + &line(&headings(&report));
    for mut fields in groups(&report).chain(empty_listing(&report)).chain(totals(&report)) {
        fields.extend(about.clone());
        csv += &line(&fields);
        if !is_repeated {
            about.fill(String::new());
        }
    }
    csv
}

/// Removes the columns that are folded, puts the others in their order, and makes the titles their names.
fn under_titles(mut report: Report) -> Report {
    // An alias such as `n within` must not pass for the margin of another column.
    let mut taken = BTreeSet::from(["remark", "note"].map(csv_field));
    let mut unique = |title: &str| {
        let headings =
            |name: &str| ["", " within", " low", " high"].map(|suffix| csv_field(&(name.to_lowercase() + suffix)));
        let mut names = std::iter::once(title.to_owned()).chain((2..).map(|number| format!("{title} ({number})")));
        let name = names.find(|name| headings(name).iter().all(|heading| !taken.contains(heading))).unwrap_or_default();
        taken.extend(headings(&name));
        name
    };
    for grouping in &mut report.groupings {
        grouping.heading = unique(&grouping.title);
    }
    let titled = |(index, column): (usize, &Column)| (index, Column { name: unique(&column.title), ..column.clone() });
    let (indexes, columns): (Vec<usize>, Vec<Column>) = report.ordered_columns().map(titled).unzip();
    report.columns = columns;
    for row in report.rows.iter_mut().filter(|row| !row.is_hidden()) {
        row.cells = indexes.iter().map(|index| row.cell(*index)).collect();
    }
    for quantile in &mut report.quantiles {
        quantile.heading = unique(&quantile.title);
    }
    report
}

/// Says which column has each of the measures that the analysis asks for.
fn titles(report: &Report) -> Vec<String> {
    let columns = report.columns.iter();
    let renamed =
        columns.filter(|column| column.rank.is_some() && column.share_of.is_none() && column.title != column.name);
    renamed.map(|column| format!("“{}” is the column “{}”.", column.title, column.name)).collect()
}

/// Returns the footnotes, after the columns that refer to them. The headings themselves must stay as programs expect.
fn losses(report: &Report) -> Vec<String> {
    let groupings = report.groupings.iter().map(|grouping| (&grouping.heading, &grouping.caveat));
    let columns = report.columns.iter().map(|column| (&column.name, &column.caveat));
    let quantiles = report.quantiles.iter().map(|quantile| (&quantile.heading, &quantile.caveat));
    let marked = groupings.chain(columns).chain(quantiles).filter(|(_, caveat)| !caveat.suffix().is_empty());
    let marked = marked.map(|(name, caveat)| caveat.heading(name) + ".");
    marked.chain(report.loss_notes().map(str::to_owned)).collect()
}

fn line(fields: &[String]) -> String {
    fields.join(",") + "\r\n"
}

fn headings(report: &Report) -> Vec<String> {
    let mut headings: Vec<String> = report.groupings.iter().map(|grouping| grouping.heading.clone()).collect();
    let columns = report.columns.iter().map(|column| (&column.name, column.margin.is_some()));
    for (heading, has_margin) in columns.chain(report.quantiles.iter().map(|quantile| (&quantile.heading, false))) {
        let mut letters = heading.chars();
        let first = letters.next().map(|first| if report.is_plain { first } else { first.to_ascii_lowercase() });
        let name: String = first.into_iter().chain(letters).collect();
        let suffixes: &[&str] = if has_margin { &["", " within"] } else { &["", " low", " high"] };
        headings.extend(suffixes.iter().map(|suffix| format!("{name}{suffix}")));
    }
    let about: &[&str] = if report.is_plain { &["remark", "note"] } else { &["remark", "question", "note"] };
    headings.extend(about.iter().map(|heading| (*heading).to_owned()));
    headings.iter().map(|heading| csv_field(heading)).collect()
}

fn groups(report: &Report) -> impl Iterator<Item = Vec<String>> {
    let all = || (0..report.rows.len()).collect();
    let indexes: Vec<usize> = report.listing.as_ref().map_or_else(all, |listing| listing.groups.clone());
    let rows = indexes.into_iter().filter_map(|index| Some((index, report.rows.get(index)?)));
    rows.map(|(index, row)| {
        let mut fields: Vec<String> = report.labels(row).map(csv_field).collect();
        fields.extend(figures(report, &row.cells));
        for quantile in &report.quantiles {
            fields.extend(quantile_fields(quantile, index / report.rows_per_quantile()));
        }
        let mut remarks = cell_remarks(report, &row.cells);
        let pairs = report.columns.iter().zip(&row.cells);
        let hidden = pairs.filter(|(column, cell)| **cell == Cell::Empty && !column.is_share);
        remarks.extend(hidden.map(|(column, _)| format!("{}: {TOO_FEW}", column.name)));
        remarks.extend(row.is_hidden().then(|| TOO_FEW.to_owned()));
        remarks.extend(row.is_probably_too_high.then(|| PROBABLY_TOO_HIGH.to_owned()));
        fields.push(csv_field(&remarks.join("; ")));
        fields
    })
}

/// Returns a row without labels or figures if the analysis lists no group, so that the file still has its notes.
fn empty_listing(report: &Report) -> Option<Vec<String>> {
    report.listing.as_ref().filter(|listing| listing.groups.is_empty())?;
    let mut fields = vec![String::new(); report.groupings.len() + 3 * report.quantiles.len()];
    fields.extend(figures(report, &[]));
    fields.push(csv_field("no group is listed"));
    Some(fields)
}

/// Returns the row of totals. It has no labels, so that it cannot be mistaken for a group.
fn totals(report: &Report) -> Option<Vec<String>> {
    if report.totals.is_empty() {
        return None;
    }
    let cells: Vec<Cell> = report.totals.iter().map(|total| (*total).into()).collect();
    let mut fields = vec![String::new(); report.groupings.len()];
    fields.extend(figures(report, &cells));
    fields.extend(vec![String::new(); 3 * report.quantiles.len()]);
    let mut remarks = vec![report.total_label().to_lowercase()];
    remarks.extend(cell_remarks(report, &cells));
    fields.push(csv_field(&remarks.join("; ")));
    Some(fields)
}

fn figures(report: &Report, cells: &[Cell]) -> Vec<String> {
    let columns = report.columns.iter().enumerate();
    columns.flat_map(|(index, column)| figure_fields(column, cells.get(index))).collect()
}

/// Returns a figure with its margin, or with both ends of its interval. Shares are numbers between 0 and 1.
fn figure_fields(column: &Column, cell: Option<&Cell>) -> Vec<String> {
    let mut figures = Vec::new();
    if let Some(Cell::Estimate(estimate)) = cell {
        let (low, high) = estimate.range();
        figures.push(estimate.value);
        match (column.margin, estimate.uncertainty) {
            (Some(_), Uncertainty::Margin(margin)) => figures.push(margin),
            (Some(_), Uncertainty::Interval(..)) => {}
            (None, _) => figures.extend([low, high].map(Figure::Fraction)),
        }
    }
    let mut fields: Vec<String> = figures.iter().map(|figure| figure.plain(column.decimals)).collect();
    fields.resize(if column.margin.is_some() { 2 } else { 3 }, String::new());
    fields
}

fn quantile_fields(quantile: &Quantile, index: usize) -> [String; 3] {
    let Some(Some(band)) = quantile.values.get(index) else {
        return Default::default();
    };
    let end = |end: Option<Figure>| end.map_or_else(String::new, |end| end.plain(quantile.decimals));
    [csv_field(&band.label), end(band.low), end(band.high)]
}

/// Returns the qualifications that the page shows beside individual figures.
fn cell_remarks(report: &Report, cells: &[Cell]) -> Vec<String> {
    let remarks = report.columns.iter().zip(cells).filter_map(|(column, cell)| match cell {
        Cell::Estimate(_) if column.is_at_least => Some(format!("{}: at least", column.name)),
        Cell::TooUncertain => Some(format!("{}: {TOO_UNCERTAIN}", column.name)),
        _ => None,
    });
    let pairs = report.columns.iter().zip(cells);
    let qualifiers = pairs.filter_map(|(column, cell)| {
        let qualifier = column.caveat.qualifier.as_ref().filter(|_| matches!(cell, Cell::Estimate(_)))?;
        Some(format!("{}: {qualifier}", column.name))
    });
    remarks.chain(qualifiers).collect()
}
