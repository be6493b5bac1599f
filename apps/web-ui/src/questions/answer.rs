//! Renders a clean room's answer as a sortable table with a chart, or as CSV.

mod chart;
mod spreadsheet;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use askama::{Template, filters::Safe};
use serde::{Deserialize, Serialize};
use workflows::answers::{Answer, Cell, Column, Figure, PROBABLY_TOO_HIGH, Report, Row, TOO_FEW, TOO_UNCERTAIN};

use crate::{
    error_page::Result,
    page::render,
    text::{count, escape},
};
use chart::{Bar, BarScale, Plot, has_steps};
pub(crate) use spreadsheet::csv;

/// Number of groups on each page of the table.
const ROWS_PER_PAGE: usize = 200;

/// Most cells in the table of quantiles, which is not paged. A clean room chooses both its width and its length.
const MAX_QUANTILE_CELLS: usize = 2000;

/// Longest label that stays on one line. A date such as `2025-01` would otherwise wrap at its hyphen.
const MAX_UNWRAPPED_BYTES: usize = 20;

/// Longest word that is never broken in the heading of a column of figures.
const MAX_UNBROKEN_CHARS: usize = 12;

/// The reader's choices for displaying an answer, from the query string. Values that do not exist are ignored.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct AnswerOptions {
    /// The table column to sort by, counting the groupings first. By default, groups are in the answer's order.
    sort: Option<usize>,
    order: Option<SortOrder>,
    /// The column of figures that the chart shows. The default is the number of people.
    chart: Option<usize>,
    page: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum SortOrder {
    Ascending,
    Descending,
}

#[derive(Template)]
#[template(path = "questions/answer.html")]
struct AnswerTable<'a> {
    report: &'a Report,
    groupings: Vec<Heading>,
    columns: Vec<Heading>,
    /// The columns that the chart can show, each with a link unless it is the current one.
    chart_choices: Vec<(&'a str, Option<String>)>,
    plot: Option<Plot<'a>>,
    /// The heading of the column that the bars show, if the table has bars.
    bars: Option<&'a str>,
    rows: Vec<TableRow<'a>>,
    totals: Vec<TableCell>,
    quantiles: Vec<Vec<String>>,
    /// Number of rows that do not fit into the table of quantiles.
    omitted_quantiles: usize,
    pages: Option<Pages>,
    /// Number of groups that are too small to show, and are left out to keep a long table readable.
    omitted: usize,
}

struct Heading {
    html: Safe<String>,
    has_long_word: bool,
    /// The link that sorts by this column.
    link: Option<String>,
    /// The value of `aria-sort`, if the table is sorted by this column.
    sorted: Option<&'static str>,
}

struct TableRow<'a> {
    labels: Vec<&'a str>,
    bar: Option<Bar>,
    /// Empty if the group is too small to show.
    cells: Vec<TableCell>,
    is_probably_too_high: bool,
}

#[derive(Default)]
struct TableCell {
    is_at_least: bool,
    value: String,
    uncertainty: String,
}

struct Pages {
    /// The groups on this page, such as `201 to 400 of 950`.
    range: String,
    previous: Option<String>,
    next: Option<String>,
}

/// Renders an answer as HTML without any links, for a preview.
///
/// # Errors
/// Returns a 500 refusal if the template fails to render.
pub(crate) fn html(answer: &Answer) -> Result<Safe<String>> {
    render_answer(answer, None, AnswerOptions::default())
}

/// Renders an answer as HTML for the page at `address`, with links that change the `options`.
///
/// # Errors
/// See [`html`].
pub(crate) fn interactive_html(answer: &Answer, address: &str, options: AnswerOptions) -> Result<Safe<String>> {
    render_answer(answer, Some(address), options)
}

fn render_answer(answer: &Answer, address: Option<&str>, options: AnswerOptions) -> Result<Safe<String>> {
    Ok(Safe(match answer.report() {
        Ok(report) => render(&AnswerTable::new(&report, address, options))?,
        Err(failure) => format!(
            r#"<p>The clean room could not answer this question. It reported: <q dir="auto">{}</q></p>"#,
            escape(failure)
        ),
    }))
}

impl AnswerOptions {
    fn link(self, address: &str) -> String {
        let query = serde_urlencoded::to_string(self).unwrap_or_default();
        format!("{address}?{query}#answer")
    }

    /// Returns the heading of a table column. Its link first sorts in the order `first`, and then reverses the order.
    fn heading(self, index: usize, text: &str, first: SortOrder, address: Option<&str>) -> Heading {
        let current = (self.sort == Some(index)).then(|| self.order.unwrap_or(SortOrder::Ascending));
        let (order, sorted) = match current {
            Some(SortOrder::Ascending) => (SortOrder::Descending, Some("ascending")),
            Some(SortOrder::Descending) => (SortOrder::Ascending, Some("descending")),
            None => (first, None),
        };
        let options = Self {
            sort: Some(index),
            order: Some(order),
            page: None,
            ..self
        };
        Heading {
            // Allow line breaks between the words of a name such as `patients.admitted_on`.
            html: Safe(escape(text).replace('.', ".<wbr>").replace('_', "_<wbr>")),
            has_long_word: text
                .split([' ', '.', '_'])
                .any(|word| word.chars().count() > MAX_UNBROKEN_CHARS),
            link: address.map(|address| options.link(address)),
            sorted,
        }
    }

    /// Orders two groups. Labels sort in their natural order, and groups without a figure always come last.
    fn compare(self, first: &Row, second: &Row) -> Ordering {
        let Some(index) = self.sort else {
            return Ordering::Equal;
        };
        let ascending = match index.checked_sub(first.labels.len()) {
            None => first.labels.get(index).cmp(&second.labels.get(index)),
            Some(column) => match (first.estimate(column), second.estimate(column)) {
                (Some(first), Some(second)) => first.value.to_f64().total_cmp(&second.value.to_f64()),
                (first, second) => return first.is_none().cmp(&second.is_none()),
            },
        };
        match self.order {
            Some(SortOrder::Descending) => ascending.reverse(),
            _ => ascending,
        }
    }
}

impl<'a> AnswerTable<'a> {
    fn new(report: &'a Report, address: Option<&str>, options: AnswerOptions) -> Self {
        let address = address.filter(|_| report.rows.len() > 1);
        let charted = options.chart.filter(|index| *index < report.columns.len());
        let charted = charted.unwrap_or_default();
        let plot = Plot::new(report, charted);
        let scale = BarScale::new(report, charted).filter(|_| plot.is_none());
        let is_long = report.rows.len() > ROWS_PER_PAGE;
        let mut listed: Vec<&Row> = report.rows.iter().filter(|row| !(is_long && row.is_hidden())).collect();
        if has_steps(report) {
            // The steps are the first grouping. Keep each funnel's steps together instead.
            listed.sort_by(|first, second| first.labels.get(1..).cmp(&second.labels.get(1..)));
        }
        listed.sort_by(|first, second| options.compare(first, second));
        let last_page = listed.len().div_ceil(ROWS_PER_PAGE).max(1);
        let page = options.page.unwrap_or(1).clamp(1, last_page);
        let skipped = (page - 1) * ROWS_PER_PAGE;
        let page_link = |page: usize| {
            let options = AnswerOptions {
                page: Some(page),
                ..options
            };
            address
                .filter(|_| (1..=last_page).contains(&page))
                .map(|address| options.link(address))
        };
        let rows = listed.iter().skip(skipped).take(ROWS_PER_PAGE).map(|row| TableRow {
            labels: report.labels(row).collect(),
            bar: scale.as_ref().and_then(|scale| Some(scale.bar(row.estimate(charted)?))),
            cells: table_cells(report, row.cells.iter().copied()),
            is_probably_too_high: row.is_probably_too_high,
        });
        let rows: Vec<TableRow<'_>> = rows.collect();
        let chart_choices = report.columns.iter().enumerate().map(|(index, column)| {
            let options = AnswerOptions {
                chart: Some(index),
                ..options
            };
            let link = address
                .filter(|_| index != charted)
                .map(|address| options.link(address));
            (column.name.as_str(), link)
        });
        let has_choices = address.is_some() && report.columns.len() > 1;
        let groupings = report.groupings.iter().enumerate();
        let columns = report.columns.iter().zip(report.groupings.len()..);
        let (quantiles, omitted_quantiles) = first_quantiles(report);
        Self {
            report,
            groupings: groupings
                .map(|(index, grouping)| options.heading(index, &grouping.heading, SortOrder::Ascending, address))
                .collect(),
            columns: columns
                .map(|(column, index)| options.heading(index, &column.heading, SortOrder::Descending, address))
                .collect(),
            chart_choices: chart_choices.filter(|_| has_choices).collect(),
            plot,
            bars: scale
                .and(report.columns.get(charted))
                .map(|column| column.name.as_str()),
            totals: table_cells(report, report.totals.iter().map(|total| (*total).into())),
            quantiles,
            omitted_quantiles,
            pages: (last_page > 1).then(|| Pages {
                range: format!(
                    "{} to {} of {}",
                    count(skipped + 1),
                    count(skipped + rows.len()),
                    count(listed.len())
                ),
                previous: page_link(page - 1),
                next: page_link(page + 1),
            }),
            omitted: report.rows.len() - listed.len(),
            rows,
        }
    }

    /// Returns the number of table columns before the first figure.
    fn label_columns(&self) -> usize {
        self.groupings.len() + usize::from(self.bars.is_some())
    }

    /// Returns the number of table columns after the last label.
    fn figure_columns(&self) -> usize {
        self.columns.len() + usize::from(self.bars.is_some())
    }
}

/// Returns the headings and first rows of the table of quantiles, and the number of rows that are left out.
fn first_quantiles(report: &Report) -> (Vec<Vec<String>>, usize) {
    let mut table = report.quantile_table();
    let length = table.len();
    let width = table.first().map_or(1, |headings| headings.len().max(1));
    table.truncate(1 + MAX_QUANTILE_CELLS / width);
    let omitted = length - table.len();
    (table, omitted)
}

fn table_cells(report: &Report, cells: impl Iterator<Item = Cell>) -> Vec<TableCell> {
    let cells = report.columns.iter().zip(cells).map(|(column, cell)| match cell {
        Cell::Estimate(estimate) => TableCell {
            is_at_least: column.is_at_least,
            value: readable(column, estimate.value),
            uncertainty: estimate.uncertainty.describe(|figure| readable(column, figure)),
        },
        Cell::TooUncertain => TableCell {
            uncertainty: TOO_UNCERTAIN.to_owned(),
            ..TableCell::default()
        },
        Cell::Empty => TableCell::default(),
    });
    cells.collect()
}

/// Writes a figure with a typographic minus sign and thousands separators.
fn readable(column: &Column, figure: Figure) -> String {
    let plain = column.format(figure);
    let (sign, unsigned) = plain.strip_prefix('-').map_or(("", plain.as_str()), |rest| ("−", rest));
    let digits = unsigned.bytes().take_while(u8::is_ascii_digit).count();
    let mut text = sign.to_owned();
    for (index, character) in unsigned.chars().enumerate() {
        if (1..digits).contains(&index) && (digits - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(character);
    }
    text
}
