//! Reads one sheet of an `.xlsx` workbook.

mod archive;
mod visibility;

use std::{cmp::Reverse, collections::BTreeMap, io::Cursor, mem};

use calamine::{DataRef, ExcelDateTime, Reader as _, SheetType, SheetVisible, Style, Xlsx, XlsxCellReader};

use super::{
    error::{FileError, FileFormat},
    gzip::max_expanded_bytes,
    hidden::{HiddenCells, HiddenChoice},
    notes::{CellChange, FileNote},
    record::{CellKind, Record},
    worker::{CELL_COST, CellRange, Preamble, RowSender, check_size},
};

/// Number of cells per sheet that are counted to find the sheet with the table, as opposed to a cover page or summary.
const MAX_COUNTED_CELLS: usize = 5000;
/// The number of columns in an Excel sheet.
const MAX_COLUMNS: usize = 16_384;
/// Maximum number of merged ranges that are held in memory.
const MAX_MERGED_RANGES: usize = 4 << 20;
/// Spreadsheets keep 15 significant digits, and replace the other digits of a longer ID with zeros.
const INEXACT_FROM: f64 = 1e15;
/// A sheet with one column of at most this many cells is taken for notes about the table.
const MAX_NOTE_CELLS: usize = 20;
/// The serial number of 1 January 10000.
const END_OF_CALENDAR: f64 = 2_958_466.0;

const DAMAGED: FileError = FileError::Damaged(FileFormat::Workbook);

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

/// Sends the rows of the `chosen` sheet, or of the first large visible sheet. An exact reader also receives the hidden
/// columns that are to be omitted, so that it can leave them out by name.
pub(super) fn read(
    mut bytes: Vec<u8>,
    chosen: Option<&str>,
    choice: Option<HiddenChoice>,
    is_exact: bool,
    rows: &mut RowSender,
) -> Result<(), FileError> {
    archive::align_times(&mut bytes).ok_or(DAMAGED)?;
    let bytes = bytes.as_slice();
    let merge_tags = archive::check(bytes)?;
    rows.allowance = max_expanded_bytes(bytes.len() as u64) * CELL_COST;
    let open = || Workbook::new(Cursor::new(bytes)).map_err(|_| DAMAGED);
    let mut workbook = open()?;
    let (sheet, note) = choose_sheet(&survey(&mut workbook)?, chosen)?;
    let mut notes = Vec::from_iter(note);
    let hidden = hidden_values(&mut workbook, bytes, &sheet)?;
    if hidden != HiddenCells::default() {
        let Some(choice) = choice else { return Err(FileError::HiddenCells(hidden)) };
        notes.push(FileNote::Hidden { cells: hidden.clone(), choice });
    }
    let is_omitted = |(row, column): (u32, u32)| {
        choice == Some(HiddenChoice::Omit)
            && (hidden.rows.contains(&row) || (!is_exact && hidden.columns.contains(&column)))
    };
    // The ranges follow the cells, so listing them takes another pass.
    let merged = (1..=MAX_MERGED_RANGES).contains(&merge_tags).then(|| workbook.merge_cells_by_sheet_name(&sheet));
    let merged = merged.and_then(Result::ok).unwrap_or_default().into_iter();
    let merged: Vec<CellRange> = merged.map(|range| CellRange { start: range.start, end: range.end }).collect();
    let mut hiding = MergedRanges::new(merged.clone());
    rows.begin(Preamble { notes, types: Vec::new(), merged })?;
    let mut cells = workbook.worksheet_cells_reader(&sheet).map_err(|_| DAMAGED)?;
    let widths: Vec<usize> = cells.styles().iter().map(padded_width).collect();
    // A reader returns either the formulas or the styles of the cells, so the styles need a second reader.
    let mut copy = widths.iter().any(|width| *width > 0).then(open).transpose()?;
    let styles = copy.as_mut().map(|copy| copy.worksheet_cells_reader(&sheet));
    let mut styles = styles.transpose().map_err(|_| DAMAGED)?;

    let new_record = |line| Record { is_exact, ..Record::new(line) };
    let mut record = new_record(0);
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(|_| DAMAGED)? {
        let style = styles.as_mut().map(XlsxCellReader::next_cell_with_style_id);
        let style = style.transpose().map_err(|_| DAMAGED)?.flatten();
        if (cell.value == DataRef::Empty && cell.formula.is_none()) || is_omitted(cell.pos) {
            continue;
        }
        let line = u64::from(cell.pos.0) + 1;
        let column = cell.pos.1 as usize;
        if line > record.line {
            rows.add(mem::replace(&mut record, new_record(line)))?;
        }
        if line < record.line || column < record.fields.len() || column >= MAX_COLUMNS {
            return Err(DAMAGED);
        }
        for _ in record.fields.len()..column {
            record.push_text("");
        }
        let width = style.and_then(|(_, style)| widths.get(style).copied());
        if hiding.hides(cell.pos) {
            record.push_unusable(CellChange::Merged);
        } else {
            push_cell(&mut record, &cell.value, width.unwrap_or_default());
        }
        check_size(&record)?;
    }
    rows.add(record)
}

/// Returns whether any sheet has a value that a spreadsheet program does not show.
pub(super) fn has_hidden_values(mut bytes: Vec<u8>) -> Result<bool, FileError> {
    archive::align_times(&mut bytes).ok_or(DAMAGED)?;
    archive::check(&bytes)?;
    let mut workbook = Workbook::new(Cursor::new(&bytes)).map_err(|_| DAMAGED)?;
    for sheet in survey(&mut workbook)?.iter().filter(|sheet| sheet.cells > 0) {
        if sheet.is_hidden || hidden_values(&mut workbook, &bytes, &sheet.name)? != HiddenCells::default() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the hidden rows and columns of a sheet that contain values.
fn hidden_values(workbook: &mut Workbook<'_>, bytes: &[u8], sheet: &str) -> Result<HiddenCells, FileError> {
    let index = workbook.sheets_metadata().iter().position(|listed| listed.name == sheet);
    let hidden = index.and_then(|index| visibility::read(bytes, index)).ok_or(DAMAGED)?;
    let mut filled = HiddenCells::default();
    if hidden == filled {
        return Ok(filled);
    }
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(|_| DAMAGED)?;
    while let Some(cell) = cells.next_cell().map_err(|_| DAMAGED)? {
        if *cell.get_value() != DataRef::Empty {
            let (row, column) = cell.get_position();
            filled.rows.extend(hidden.rows.get(&row));
            filled.columns.extend(hidden.columns.get(&column));
        }
    }
    Ok(filled)
}

/// Finds the cells that a merged cell covers. They can keep values that no spreadsheet program shows.
struct MergedRanges {
    /// The ranges below the current row, with the next one last.
    below: Vec<CellRange>,
    /// The other ranges, by their first column.
    started: BTreeMap<u32, CellRange>,
}

impl MergedRanges {
    fn new(mut below: Vec<CellRange>) -> Self {
        below.sort_unstable_by_key(|range| Reverse(range.start));
        Self { below, started: BTreeMap::new() }
    }

    /// Must be called in the order of the rows.
    fn hides(&mut self, (row, column): (u32, u32)) -> bool {
        while let Some(range) = self.below.pop_if(|range| range.start.0 <= row) {
            self.started.insert(range.start.1, range);
        }
        while let Some((&first, &range)) = self.started.range(..=column).next_back() {
            if range.end.0 >= row {
                return column <= range.end.1 && (row, column) != range.start;
            }
            self.started.remove(&first);
        }
        false
    }
}

struct Sheet {
    name: String,
    is_hidden: bool,
    /// Number of non-empty cells, up to [`MAX_COUNTED_CELLS`].
    cells: usize,
    has_several_columns: bool,
}

fn survey(workbook: &mut Workbook<'_>) -> Result<Vec<Sheet>, FileError> {
    let mut sheets = Vec::new();
    let mut listed = workbook.sheets_metadata().to_vec();
    listed.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    for sheet in listed {
        let mut reader = workbook.worksheet_cells_reader(&sheet.name).map_err(|_| DAMAGED)?;
        let (mut cells, mut first_column, mut has_several_columns) = (0, None, false);
        while cells < MAX_COUNTED_CELLS
            && let Some(cell) = reader.next_cell().map_err(|_| DAMAGED)?
        {
            if *cell.get_value() != DataRef::Empty {
                let (_, column) = cell.get_position();
                cells += 1;
                has_several_columns |= *first_column.get_or_insert(column) != column;
            }
        }
        sheets.push(Sheet {
            name: sheet.name,
            is_hidden: sheet.visible != SheetVisible::Visible,
            cells,
            has_several_columns,
        });
    }
    Ok(sheets)
}

/// Returns the name of the sheet to read, and a note if that choice leaves out data or differs from `chosen`.
fn choose_sheet(sheets: &[Sheet], chosen: Option<&str>) -> Result<(String, Option<FileNote>), FileError> {
    let filled = || sheets.iter().filter(|sheet| sheet.cells > 0);
    let visible: Vec<&Sheet> = filled().filter(|sheet| !sheet.is_hidden).collect();
    let sheet = match chosen {
        // `max_by_key` returns the last of equal elements.
        None => visible.iter().rev().max_by_key(|sheet| sheet.cells).copied(),
        Some(chosen) => sheets.iter().find(|sheet| sheet.name.to_lowercase() == chosen.to_lowercase()),
    };
    let sheet = match (sheet, chosen, visible.as_slice()) {
        (Some(sheet), ..) => sheet,
        (None, None, _) if filled().next().is_none() => return Err(FileError::NoHeader),
        (None, None, _) => return Err(FileError::HiddenSheets(filled().map(|sheet| sheet.name.clone()).collect())),
        // A signed description cannot change, but the sheet of a monthly export is often named after the month.
        (None, Some(described), [only]) => {
            let note = FileNote::RenamedSheet { described: described.to_owned(), read: only.name.clone() };
            return Ok((only.name.clone(), Some(note)));
        }
        (None, Some(chosen), _) => {
            return Err(FileError::UnknownSheet {
                chosen: chosen.to_owned(),
                found: sheets.iter().map(|sheet| sheet.name.clone()).collect(),
            });
        }
    };
    let others: Vec<&Sheet> = filled().filter(|other| other.name != sheet.name).collect();
    let is_notes = |sheet: &Sheet| !sheet.has_several_columns && sheet.cells <= MAX_NOTE_CELLS;
    let note = (!others.is_empty()).then(|| FileNote::Sheets {
        read: sheet.name.clone(),
        has_rivals: others.iter().any(|other| !(other.is_hidden || (is_notes(other) && sheet.has_several_columns))),
        hidden: others.iter().filter(|other| other.is_hidden).count(),
        others: others.iter().map(|other| other.name.clone()).collect(),
    });
    Ok((sheet.name.clone(), note))
}

/// Returns the number of digits to which a format such as `000000` pads integers, or zero for any other format. The
/// zeros of an ID or a postal code often exist only in the format.
fn padded_width(style: &Style) -> usize {
    let code = style.number_format.as_ref().map_or("", |format| &format.format_code);
    let is_padding = (2..=32).contains(&code.len()) && code.bytes().all(|byte| byte == b'0');
    if is_padding { code.len() } else { 0 }
}

/// Appends a cell that has a value or a formula. Integers are padded with zeros to `width` digits.
fn push_cell(record: &mut Record, value: &DataRef<'_>, width: usize) {
    match value {
        DataRef::Float(number) if width > 0 && number.fract() == 0.0 && (0.0..INEXACT_FROM).contains(number) => {
            record.push_number(&format!("{number:0width$}"));
        }
        DataRef::Float(number) => record.push_float(*number, INEXACT_FROM),
        DataRef::Int(number) => record.push_number(&number.to_string()),
        DataRef::SharedString(text) => record.push_text(text),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => record.push_text(text),
        DataRef::Bool(flag) => record.push_text(flag.to_string()),
        DataRef::DateTime(moment) => match format_moment(moment, record.is_exact) {
            Some((text, kind)) => record.push(text.as_bytes(), kind),
            None => record.push_unusable(CellChange::InvalidDate),
        },
        DataRef::Error(_) => record.push_unusable(CellChange::FormulaError),
        DataRef::Empty => record.push_unusable(CellChange::NoFormulaResult),
    }
}

/// Formats a date, a time of day or a duration. Returns `None` for a serial number outside Excel's calendar, which
/// calamine would move to the nearest valid date.
fn format_moment(moment: &ExcelDateTime, is_exact: bool) -> Option<(String, CellKind)> {
    let serial = moment.as_f64();
    if !(0.0..END_OF_CALENDAR).contains(&serial) {
        return None;
    }
    if moment.is_duration() || serial < 1.0 {
        let milliseconds = (serial * 86_400_000.0).round();
        let seconds = if is_exact { (milliseconds / 1000.0).floor() } else { (serial * 86_400.0).round() };
        let hours = (seconds / 3600.0).floor();
        let minutes = (seconds / 60.0).floor() % 60.0;
        let mut text = format!("{hours:02}:{minutes:02}:{:02}", seconds % 60.0);
        if is_exact && milliseconds % 1000.0 > 0.0 {
            text += &format!(".{:03}", milliseconds % 1000.0);
        }
        return Some((text, CellKind::Text));
    }
    let (year, month, day, hour, minute, second, milliseconds) = moment.to_ymd_hms_milli();
    let date = format!("{year:04}-{month:02}-{day:02}");
    let text = match (hour, minute, second) {
        _ if is_exact && milliseconds > 0 => format!("{date}T{hour:02}:{minute:02}:{second:02}.{milliseconds:03}"),
        (0, 0, 0) => date,
        _ => format!("{date}T{hour:02}:{minute:02}:{second:02}"),
    };
    Some((text, CellKind::Date { milliseconds }))
}
