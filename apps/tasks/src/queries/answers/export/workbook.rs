//! Exports an answer as an `.xlsx` workbook: one sheet to present, and one with every figure to calculate with.

use rust_xlsxwriter::{Format, FormatAlign, FormatBorder, Workbook, Worksheet, XlsxError};
use strict_input::visible::visible;

use super::Provenance;
use crate::queries::answers::{
    COUNT_TOO_HIGH, Cell, Column, CrossTable, Detail, Figure, ROUNDING_NOTE, Report, Row, TOO_FEW, Uncertainty,
};

type Result<T = ()> = std::result::Result<T, XlsxError>;

const MAX_CROSS_COLUMNS: usize = 24;
/// The width of a column, in characters.
const COLUMN_WIDTH: u16 = 16;
const PARAGRAPH_COLUMNS: u16 = 8;
/// A longer paragraph continues in the next row, because a row's height is limited.
const MAX_PARAGRAPH_CHARS: usize = 1500;

#[derive(Clone)]
enum Field {
    Empty,
    Label(String),
    /// Text in a column of numbers.
    Caption(String),
    /// A number and its number format.
    Number(f64, String),
}

pub(super) fn workbook(report: std::result::Result<Report, &str>, provenance: Provenance<'_>) -> Result<Vec<u8>> {
    let mut workbook = Workbook::new();
    let mut sheet = Sheet::new(&mut workbook, "Answer")?;
    sheet.paragraph(provenance.title, 16, true)?;
    sheet.note(provenance.question)?;
    match report {
        Err(failure) => sheet.note(&format!("The clean room could not answer this query: {failure}"))?,
        Ok(report) => {
            write_summary(&mut sheet, &report)?;
            let mut sheet = Sheet::new(&mut workbook, "All figures")?;
            sheet.cells.set_freeze_panes(1, 0)?.set_repeat_rows(0, 0)?;
            sheet.table(list(&report, Detail::Full))?;
            report.loss_notes().try_for_each(|note| sheet.note(note))?;
        }
    }
    workbook.save_to_buffer()
}

fn write_summary(sheet: &mut Sheet<'_>, report: &Report) -> Result {
    for warning in report.warnings() {
        sheet.paragraph(&warning, 11, true)?;
    }
    sheet.row += 1;
    let quantiles = report.quantile_table().into_iter();
    sheet.table(quantiles.map(|line| line.into_iter().map(Field::Label).collect()).collect())?;
    if let Some(cross) = report.cross_table(MAX_CROSS_COLUMNS) {
        for (index, column) in report.ordered_columns() {
            sheet.paragraph(&cross.caption(column), 12, true)?;
            sheet.table(cross_table(&cross, index, column))?;
        }
        sheet.table(totals(report).map_or_else(Vec::new, |totals| vec![headings(report, Detail::Summary), totals]))?;
    } else {
        let mut lines = list(report, Detail::Summary);
        lines.extend(totals(report));
        sheet.table(lines)?;
    }
    let rounding = format!("{ROUNDING_NOTE} The sheet \"All figures\" has the unrounded figures of every group.");
    report.loss_notes().try_for_each(|note| sheet.note(note))?;
    let own = [report.listing_note(), report.hidden_note(), report.definition_note(), Some(rounding)];
    own.iter().flatten().chain(&report.notes).try_for_each(|note| sheet.note(note))
}

fn headings(report: &Report, detail: Detail) -> Vec<Field> {
    let groupings = report.groupings.iter().map(|grouping| Field::Label(grouping.full_title()));
    let columns = report.ordered_columns();
    groupings.chain(columns.flat_map(|(_, column)| figure_headings(column, column.full_title(), detail))).collect()
}

/// Returns the headings and a line for each group.
fn list(report: &Report, detail: Detail) -> Vec<Vec<Field>> {
    let mut headings = headings(report, detail);
    headings.push(Field::Label("Remark".into()));
    let lines = report.listed_rows(detail).into_iter().map(|row| {
        let mut line: Vec<Field> = report.labels(row).map(|label| Field::Label(label.into())).collect();
        for (index, column) in report.ordered_columns() {
            line.extend(figure_fields(column, row.cell(index), Some(row), detail));
        }
        line.extend(row.is_hidden().then(|| Field::Label(TOO_FEW.into())));
        line.extend(row.is_probably_too_high.then(|| Field::Label(COUNT_TOO_HIGH.into())));
        line
    });
    [headings].into_iter().chain(lines).collect()
}

fn totals(report: &Report) -> Option<Vec<Field>> {
    let mut line = vec![Field::Label(report.total_label().into())];
    line.resize(report.groupings.len(), Field::Empty);
    for (index, column) in report.ordered_columns() {
        line.extend(figure_fields(column, report.total(index), None, Detail::Summary));
    }
    (!report.totals.is_empty()).then_some(line)
}

fn cross_table(cross: &CrossTable<'_>, index: usize, column: &Column) -> Vec<Vec<Field>> {
    let mut headings = vec![Field::Label(cross.down.title.clone())];
    headings
        .extend(cross.headings.iter().flat_map(|label| figure_headings(column, (*label).to_owned(), Detail::Summary)));
    let lines = cross.lines.iter().map(|(label, rows)| {
        let mut line = vec![Field::Label((*label).into())];
        line.extend(rows.iter().flat_map(|row| figure_fields(column, row.cell(index), Some(row), Detail::Summary)));
        let marginal = rows.iter().zip(&cross.headings).filter(|(row, _)| row.is_probably_too_high);
        line.extend(marginal.map(|(_, heading)| Field::Label(format!("{heading}: {COUNT_TOO_HIGH}"))));
        line
    });
    [headings].into_iter().chain(lines).collect()
}

/// Returns the names of the columns that follow a figure.
fn uncertainty_names(column: &Column) -> impl Iterator<Item = &'static str> {
    let names: &[&str] = if column.margin.is_some() { &["±"] } else { &["95% low", "95% high"] };
    names.iter().copied().chain(column.is_at_least.then_some("at least"))
}

fn figure_headings(column: &Column, title: String, detail: Detail) -> Vec<Field> {
    let others = uncertainty_names(column).map(|name| match detail {
        Detail::Summary => name.to_owned(),
        Detail::Full => format!("{} {name}", column.title),
    });
    [title].into_iter().chain(others).map(Field::Caption).collect()
}

fn figure_fields(column: &Column, cell: Cell, row: Option<&Row>, detail: Detail) -> Vec<Field> {
    let mut fields = Vec::new();
    if let Cell::Estimate(estimate) = cell {
        let rounded = column.round(estimate, row, detail);
        let format = number_format(column, rounded.decimals);
        let number = |figure: Figure| Field::Number(figure.to_f64(), format.clone());
        let (low, high) = rounded.estimate.range();
        fields.push(number(rounded.estimate.value));
        match (column.margin, rounded.estimate.uncertainty) {
            (Some(_), Uncertainty::Margin(margin)) => fields.push(number(margin)),
            (Some(_), Uncertainty::Interval(..)) => fields.push(Field::Empty),
            (None, _) => fields.extend([low, high].map(Figure::Fraction).map(number)),
        }
        fields.extend(rounded.at_least.map(number));
    } else if detail == Detail::Summary {
        fields.push(Field::Caption(column.text(cell, row, detail).uncertainty));
    }
    fields.resize(1 + uncertainty_names(column).count(), Field::Empty);
    fields
}

fn number_format(column: &Column, decimals: u8) -> String {
    let (decimals, sign) = if column.is_share { (decimals.saturating_sub(2), "%") } else { (decimals, "") };
    let point = if decimals > 0 { "." } else { "" };
    format!("#,##0{point}{}{sign}", "0".repeat(decimals.into()))
}

/// A worksheet that is filled from top to bottom.
struct Sheet<'a> {
    cells: &'a mut Worksheet,
    row: u32,
}

impl<'a> Sheet<'a> {
    fn new(workbook: &'a mut Workbook, name: &str) -> Result<Self> {
        let cells = workbook.add_worksheet().set_name(name)?;
        cells.set_landscape().set_print_fit_to_pages(1, 0);
        cells.set_column_range_width(0, PARAGRAPH_COLUMNS - 1, COLUMN_WIDTH)?;
        Ok(Self { cells, row: 0 })
    }

    fn note(&mut self, text: &str) -> Result {
        self.paragraph(text, 11, false)
    }

    fn paragraph(&mut self, text: &str, size: u8, is_bold: bool) -> Result {
        let format = Format::new().set_text_wrap().set_align(FormatAlign::Top).set_font_size(size);
        let format = if is_bold { format.set_bold() } else { format };
        let characters: Vec<char> = text.chars().collect();
        for part in characters.chunks(MAX_PARAGRAPH_CHARS) {
            self.cells.merge_range(self.row, 0, self.row, PARAGRAPH_COLUMNS - 1, "", &format)?;
            self.text(0, &part.iter().collect::<String>(), &format)?;
            // Spreadsheets do not fit a row's height to merged cells.
            let lines = part.len().div_ceil(usize::from(PARAGRAPH_COLUMNS * COLUMN_WIDTH * 11 / u16::from(size)));
            self.cells.set_row_height(self.row, lines as f64 * f64::from(size) * 1.4)?;
            self.row += 1;
        }
        Ok(())
    }

    /// Writes lines, of which the first has the headings.
    fn table(&mut self, lines: Vec<Vec<Field>>) -> Result {
        for (index, line) in lines.iter().enumerate() {
            for (field, column) in line.iter().zip(0..) {
                let mut format = Format::new();
                if index == 0 {
                    format = format.set_bold().set_border_bottom(FormatBorder::Thin);
                    self.cells.set_column_width(column, COLUMN_WIDTH)?;
                }
                match field {
                    Field::Empty => {}
                    // The text format keeps a label such as 01067 intact when its cell is edited.
                    Field::Label(text) => self.text(column, text, &format.set_text_wrap().set_num_format("@"))?,
                    Field::Caption(text) => {
                        let format = format.set_text_wrap().set_num_format("@").set_align(FormatAlign::Right);
                        self.text(column, text, &format)?;
                    }
                    Field::Number(number, pattern) => {
                        let format = format.set_num_format(pattern);
                        self.cells.write_number_with_format(self.row, column, *number, &format)?;
                    }
                }
            }
            self.row += 1;
        }
        self.row += u32::from(!lines.is_empty());
        Ok(())
    }

    fn text(&mut self, column: u16, text: &str, format: &Format) -> Result {
        self.cells.write_string_with_format(self.row, column, visible(text), format)?;
        Ok(())
    }
}
