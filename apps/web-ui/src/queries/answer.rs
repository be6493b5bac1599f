//! Renders a clean room's answer as a chart, a cross table and a sortable list.

mod chart;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;

use askama::{Template, filters::Safe};
use serde::{Deserialize, Serialize};
use tasks::queries::answers::{
    Answer, COUNT_TOO_HIGH, Caveat, CellText, Detail, PROBABLY_TOO_HIGH, ROUNDING_NOTE, Report, Row, TOO_FEW,
};

use crate::{
    error_page::Result,
    page::render,
    text::{count, escape},
};
use chart::{Bar, BarScale, Plot};

/// Number of groups on each page of the table.
const ROWS_PER_PAGE: usize = 200;

/// Most columns of a cross table: twelve months, or as many categories, with "other" and "no value".
const MAX_CROSS_COLUMNS: usize = 14;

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
    /// The column of figures that the chart and the cross table show. The default is the requested measure.
    chart: Option<usize>,
    page: Option<usize>,
    /// Whether to list every group with its unrounded figures.
    unrounded: Option<bool>,
    #[serde(skip)]
    is_review: bool,
    /// See [`Report::with_selection`].
    #[serde(skip)]
    selected: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum SortOrder {
    Ascending,
    Descending,
}

#[derive(Template)]
#[template(path = "queries/answer.html")]
struct AnswerTable<'a> {
    report: &'a Report,
    /// Whether this is only the table of another report's [`Report::requested`].
    is_excerpt: bool,
    /// The rendered excerpt, which a reviewer sees first.
    requested: Option<Safe<String>>,
    groupings: Vec<Heading>,
    columns: Vec<Heading>,
    /// The columns that the chart can show, each with a link unless it is the current one.
    chart_choices: Vec<(&'a str, Option<String>)>,
    plot: Option<Plot<'a>>,
    cross: Option<CrossView<'a>>,
    /// Whether the list below a cross table starts unfolded.
    is_list_open: bool,
    /// The heading of the column that the bars show, if the table has bars.
    bars: Option<&'a str>,
    rows: Vec<TableRow<'a>>,
    totals: Vec<TableCell>,
    quantiles: Vec<Vec<String>>,
    /// Number of rows that do not fit into the table of quantiles.
    omitted_quantiles: usize,
    pages: Option<Pages>,
    detail: Detail,
    /// The link that switches between the summary and the unrounded figures.
    detail_link: Option<String>,
}

/// One measure by two groupings.
struct CrossView<'a> {
    measure: String,
    down: String,
    across: String,
    headings: Vec<&'a str>,
    lines: Vec<(&'a str, Vec<TableCell>)>,
    total: TableCell,
}

struct Heading {
    html: Safe<String>,
    has_long_word: bool,
    /// The qualifier and the numbers of the footnotes.
    caveat: String,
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
}

#[derive(Default)]
struct TableCell {
    text: CellText,
    is_bold: bool,
    doubt: Option<&'static str>,
    /// The bar below a figure in a cross table.
    bar: Option<Bar>,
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
        Ok(report) => {
            let report = options.adapt(report);
            let requested = report.requested.as_deref().map(|part| render(&AnswerTable::excerpt(part)));
            render(&AnswerTable {
                requested: requested.transpose()?.map(Safe),
                ..AnswerTable::new(&report, address, options)
            })?
        }
        Err(failure) => format!(
            r#"<p>The clean room could not answer this query. It reported: <q dir="auto">{}</q></p>"#,
            escape(failure)
        ),
    }))
}

impl AnswerOptions {
    /// A reviewer releases every measure, so none of them starts folded away.
    pub(crate) fn for_review(self, is_review: bool) -> Self {
        Self { is_review, ..self }
    }

    pub(crate) fn with_selection(self, selected: usize) -> Self {
        Self { selected, ..self }
    }

    fn adapt(self, report: Report) -> Report {
        let report = report.with_selection(self.selected);
        match self.detail() {
            _ if self.is_review => report.for_reviewer(),
            Detail::Summary => report.for_recipient(),
            Detail::Full => report,
        }
    }

    fn detail(self) -> Detail {
        if self.unrounded == Some(true) { Detail::Full } else { Detail::Summary }
    }

    fn link(self, address: &str, section: &str) -> String {
        let query = serde_urlencoded::to_string(self).unwrap_or_default();
        format!("{address}?{query}#{section}")
    }

    /// Returns the heading of a table column. Its link first sorts in the order `first`, and then reverses the order.
    fn heading(
        self,
        index: usize,
        (text, caveat): (&str, &Caveat),
        first: SortOrder,
        address: Option<&str>,
    ) -> Heading {
        let current = (self.sort == Some(index)).then(|| self.order.unwrap_or(SortOrder::Ascending));
        let (order, sorted) = match current {
            Some(SortOrder::Ascending) => (SortOrder::Descending, Some("ascending")),
            Some(SortOrder::Descending) => (SortOrder::Ascending, Some("descending")),
            None => (first, None),
        };
        let options = Self { sort: Some(index), order: Some(order), page: None, ..self };
        Heading {
            // Allow line breaks between the words of a name such as `patients.admitted_on`.
            html: Safe(escape(text).replace('.', ".<wbr>").replace('_', "_<wbr>")),
            has_long_word: text.split([' ', '.', '_']).any(|word| word.chars().count() > MAX_UNBROKEN_CHARS),
            caveat: caveat.suffix(),
            link: address.map(|address| options.link(address, "groups")),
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
        let detail = options.detail();
        let other_detail =
            AnswerOptions { unrounded: (detail == Detail::Summary).then_some(true), page: None, ..options };
        let detail_link = address.map(|address| other_detail.link(address, "answer"));
        let mut listed = report.listed_rows(detail);
        listed.sort_by(|first, second| options.compare(first, second));
        let address = address.filter(|_| listed.len() > 1);
        let is_shown = |wanted: usize| report.ordered_columns().any(|(index, _)| index == wanted);
        let charted = options.chart.filter(|index| is_shown(*index));
        let charted = charted.unwrap_or_else(|| report.leading_column());
        let plot = Plot::new(report, charted).filter(|_| !report.has_listing() || detail == Detail::Full);
        let doubted = if is_shown(0) { (0, PROBABLY_TOO_HIGH) } else { (charted, COUNT_TOO_HIGH) };
        let scale = BarScale::new(report, charted).filter(|_| plot.is_none());
        let cross = CrossView::new(report, charted, scale.as_ref()).filter(|_| detail == Detail::Summary);
        let (skipped, pages) = Pages::new(listed.len(), address, options);
        let rows = listed.iter().skip(skipped).take(ROWS_PER_PAGE).map(|row| {
            let columns = report.ordered_columns().filter(|_| !row.is_hidden());
            let cells = columns.map(|(index, column)| TableCell {
                text: column.text(row.cell(index), Some(row), detail),
                is_bold: index == charted,
                doubt: (index == doubted.0 && row.is_probably_too_high).then_some(doubted.1),
                bar: None,
            });
            TableRow {
                labels: report.labels(row).collect(),
                bar: scale.as_ref().and_then(|scale| Some(scale.bar(row.estimate(charted)?))),
                cells: cells.collect(),
            }
        });
        let totals = report.ordered_columns().map(|(index, column)| TableCell {
            text: column.text(report.total(index), None, detail),
            is_bold: index == charted,
            ..TableCell::default()
        });
        let chart_choices = report.ordered_columns().map(|(index, column)| {
            let options = AnswerOptions { chart: Some(index), ..options };
            let address = address.filter(|_| index != charted);
            (column.title.as_str(), address.map(|address| options.link(address, "answer")))
        });
        let has_choices = address.is_some() && report.ordered_columns().count() > 1;
        let groupings = report.groupings.iter().enumerate();
        let columns = report.ordered_columns().map(|(index, column)| {
            options.heading(
                report.groupings.len() + index,
                (&column.title, &column.caveat),
                SortOrder::Descending,
                address,
            )
        });
        let (quantiles, omitted_quantiles) = first_quantiles(report);
        Self {
            report,
            is_excerpt: false,
            requested: None,
            groupings: groupings
                .map(|(index, grouping)| {
                    options.heading(index, (&grouping.title, &grouping.caveat), SortOrder::Ascending, address)
                })
                .collect(),
            columns: columns.collect(),
            chart_choices: chart_choices.filter(|_| has_choices).collect(),
            plot,
            cross,
            is_list_open: options.is_review || options.sort.is_some() || options.page.is_some(),
            rows: rows.collect(),
            bars: scale.and(report.columns.get(charted)).map(|column| column.title.as_str()),
            totals: totals.filter(|_| !report.totals.is_empty()).collect(),
            quantiles,
            omitted_quantiles,
            pages,
            detail,
            detail_link,
        }
    }

    fn excerpt(report: &'a Report) -> Self {
        let table = Self::new(report, None, AnswerOptions::default());
        Self { is_excerpt: true, plot: None, cross: None, quantiles: Vec::new(), ..table }
    }

    /// Returns the figures of an answer without groups, which needs no table.
    fn single_figures(&self) -> Option<&[TableCell]> {
        match self.rows.as_slice() {
            [row] if self.groupings.is_empty() && self.totals.is_empty() && !row.cells.is_empty() => Some(&row.cells),
            _ => None,
        }
    }

    fn definitions(&self) -> Vec<(&str, &str)> {
        self.report.definitions(self.detail)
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

impl<'a> CrossView<'a> {
    fn new(report: &'a Report, index: usize, scale: Option<&BarScale>) -> Option<Self> {
        let table = report.cross_table(MAX_CROSS_COLUMNS);
        let table = table.filter(|table| table.lines.len() <= ROWS_PER_PAGE)?;
        let column = report.columns.get(index)?;
        let cell = |row: &Row| TableCell {
            text: column.text(row.cell(index), Some(row), Detail::Summary),
            is_bold: false,
            doubt: (row.is_probably_too_high && row.estimate(index).is_some()).then_some(COUNT_TOO_HIGH),
            bar: scale.and_then(|scale| Some(scale.bar(row.estimate(index)?))),
        };
        let lines = table.lines.into_iter();
        Some(Self {
            measure: column.full_title(),
            down: table.down.full_title(),
            across: table.across.full_title(),
            headings: table.headings,
            lines: lines.map(|(label, rows)| (label, rows.into_iter().map(cell).collect())).collect(),
            total: TableCell {
                text: column.text(report.total(index), None, Detail::Summary),
                is_bold: true,
                ..TableCell::default()
            },
        })
    }
}

impl Pages {
    /// Returns the number of groups before the chosen page, and the navigation if there are several pages.
    fn new(groups: usize, address: Option<&str>, options: AnswerOptions) -> (usize, Option<Self>) {
        let last_page = groups.div_ceil(ROWS_PER_PAGE).max(1);
        let page = options.page.unwrap_or(1).clamp(1, last_page);
        let skipped = (page - 1) * ROWS_PER_PAGE;
        let link = |page: usize| {
            let options = AnswerOptions { page: Some(page), ..options };
            let address = address.filter(|_| (1..=last_page).contains(&page));
            address.map(|address| options.link(address, "groups"))
        };
        let end = groups.min(skipped + ROWS_PER_PAGE);
        let pages = (last_page > 1).then(|| Self {
            range: format!("{} to {} of {}", count(skipped + 1), count(end), count(groups)),
            previous: link(page - 1),
            next: link(page + 1),
        });
        (skipped, pages)
    }
}

/// Replaces the hyphens in figures with typographic minus signs.
fn with_minus(figures: &str) -> String {
    figures.replace('-', "−")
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
