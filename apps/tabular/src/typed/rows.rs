//! Imports text files and workbooks, which are read row by row.

mod fields;
mod layout;
mod notes;

use std::{collections::BTreeMap, io::Write};

use flate2::Crc;

use self::{fields::Field, notes::FileNotes};
use super::{
    Options,
    cell::{Cell, Value},
    choice::{ColumnChoice, Flag},
    columns::{self, Column, PartColumns, Slot},
    error::ImportError,
    input::{Listing, Meter, Progress},
    output::{self, ColumnBuffer, FileWriter},
    plan::{Findings, PartFacts, Plan},
    report::NormalisationKind as Code,
    schema::Schema,
    survey::{Doubt, Goal, Place},
    value_type::ValueType,
};
use crate::{
    CellChange, FileError, FileFormat, FolderProblem, Setting,
    file::{CellKind, FileReader, FileStart, Layout},
    guess::{evidence::Evidence, header},
    key::is_total,
};

/// Memory for the cells of one row group.
const GROUP_BYTES: usize = 48 << 20;
const GROUP_ROWS: u64 = 1 << 20;
/// The number of digits that a spreadsheet keeps of a number.
const SPREADSHEET_DIGITS: usize = 15;

pub(super) fn inspect(listing: &Listing, options: &Options, progress: Progress<'_>) -> Result<Findings, ImportError> {
    let agreed = options.agreed.as_ref();
    let is_chosen = |flag| options.columns.values().any(|choice| choice.has(flag));
    let is_unquoted = options.is_unquoted || is_chosen(Flag::Unquoted);
    let has_quotes = (is_chosen(Flag::Quoted) || is_unquoted).then_some(!is_unquoted);
    let mut settings = Schema {
        columns: Vec::new(),
        removed: BTreeMap::new(),
        header: (options.header.clone()).or_else(|| agreed?.header.clone()),
        title_rows: agreed.and_then(|agreed| agreed.title_rows),
        sheet: (options.sheet.clone()).or_else(|| agreed?.sheet.clone()),
        encoding: (options.encoding.clone()).or_else(|| agreed?.encoding.clone()),
        has_backslash_escapes: agreed.is_some_and(|agreed| agreed.has_backslash_escapes),
        // The next file may be quoted, and would silently keep its marks.
        has_quotes: has_quotes.or_else(|| agreed?.has_quotes.filter(|has_quotes| *has_quotes)),
        hidden: options.hidden.or(options.excluded.hidden.max(agreed.and_then(|agreed| agreed.hidden))),
    };
    let (mut findings, mut notes) = read_parts(listing, options, &settings, progress)?;
    // A part whose backslashes fit both conventions follows the other parts.
    if notes.has_escapes && !settings.has_backslash_escapes {
        settings.has_backslash_escapes = true;
        if notes.has_doubtful_backslashes {
            (findings, notes) = read_parts(listing, options, &settings, &mut |_| progress(0))?;
        }
    }
    findings.normalisations = notes.into_normalisations();
    if findings.is_header_uncertain {
        let text = "The first row is taken as the column names, but nothing shows that it is not data, so check \
                        the names. To confirm or replace them, list them.";
        findings.normalisations.state(Code::UncertainHeader, 1, text.to_owned());
        findings.normalisations.suggests(Code::UncertainHeader, Setting::Header);
    }
    // Names that only confirm a header row must not be applied by position in a refresh.
    let mut positions = findings.parts.iter().filter_map(|part| part.layout).peekable();
    if options.header.is_some() && positions.peek().is_some() && positions.all(|position| position.has_header) {
        settings.header = None;
    }
    settings.title_rows = findings.schema.title_rows.max(settings.title_rows);
    findings.schema = settings;
    Ok(findings)
}

fn read_parts(
    listing: &Listing,
    options: &Options,
    settings: &Schema,
    progress: Progress<'_>,
) -> Result<(Findings, FileNotes), ImportError> {
    let mut findings = Findings::default();
    let mut notes = FileNotes::default();
    let agreed = options.agreed.iter().flat_map(Schema::columns);
    let mut known: Vec<String> = agreed.map(|(name, _)| name.to_owned()).collect();
    let mut evidence = Evidence::None;
    for part in listing.indices() {
        let facts = Meter::measure(listing, part, progress, |meter| {
            let mut checksum = Crc::new();
            let start = start(listing, part, settings, meter, &mut checksum)?;
            if start.readings.iter().all(|(_, rows)| rows.is_empty()) && settings.header.is_none() {
                return Ok(PartFacts::default());
            }
            let is_first = findings.columns.is_empty();
            let found = layout::find(&start.readings, settings.header.as_deref(), &known, is_first)?;
            let position = found.position();
            if let Some(at) = found.doubtful_title {
                let is_known =
                    Some(position.at) <= settings.title_rows && !header::skips_full_row(&found.layout, &start.readings);
                if options.header.is_none() && !is_known {
                    let title = FileReader::new(start, Layout { at, ..found.layout }, None)?;
                    return Err(ImportError::DoubtfulTitle(title.record.line));
                }
                findings.schema.title_rows = findings.schema.title_rows.max(Some(position.at));
            }
            evidence = evidence.max(found.evidence(&start.readings));
            let layout = found.layout;
            let watched = if evidence < Evidence::LikeValues { layout.headers.clone() } else { Vec::new() };
            let own = PartColumns::new(layout.headers.clone(), listing.partition(part));
            if is_first {
                known.clone_from(&layout.headers);
                findings.stored_partitions.clone_from(&own.stored_partitions);
            }
            let mut rows = Rows::new(start, layout, position.has_header)?;
            notes::check_source(&rows.reader.notes(), options)?;
            if is_first {
                findings.columns = resolve(&own, options, &rows.reader)?;
            }
            let slots = own.exact_slots(&findings.columns)?;
            let filters = own.row_filters(findings.columns.iter().map(|column| (&column.name, &column.survey.reading)));
            let (count, has_header_value) = survey(&mut rows, &slots, &filters, &mut findings.columns, &watched, part)?;
            if has_header_value {
                // A single column cannot tell a value from a repeated header row.
                evidence = if watched.len() > 1 { Evidence::LikeValues } else { Evidence::None };
            }
            if let Some((at, line)) = rows.reader.swallowed_rows().filter(|_| settings.has_quotes.is_none()) {
                let index = slots.iter().position(|slot| matches!(slot, Slot::Field(own) if *own == at));
                let column = index.and_then(|index| findings.columns.get_mut(index));
                column
                    .ok_or(ImportError::LongRow(line))?
                    .doubt
                    .get_or_insert(Doubt::swallowed_rows(Place { part, line }));
            }
            notes.add(&rows.reader, rows.dropped, listing.name(part));
            drop(rows);
            Ok(PartFacts { rows: count, checksum: checksum.sum(), layout: Some(position), is_unchanged: false })
        })?;
        findings.parts.push(facts);
    }
    if evidence == Evidence::LikeValues {
        return Err(ImportError::NoHeader);
    }
    findings.is_header_uncertain = evidence < Evidence::Names;
    Ok((findings, notes))
}

fn resolve(part: &PartColumns<'_>, options: &Options, reader: &FileReader<'_>) -> Result<Vec<Column>, ImportError> {
    // A hidden column is removed by name, so that it stays out if a later workbook shows it.
    let mut options = options.clone();
    for name in reader.omitted_columns().filter_map(|at| part.names.get(at)) {
        let given = options.columns.keys().find(|given| given.to_lowercase() == name.to_lowercase());
        let choice = options.columns.entry(given.unwrap_or(name).clone()).or_default();
        *choice = choice.clone().merged(&Flag::Removed.into());
    }
    let columns = columns::resolve(part, &options)?;
    match columns.iter().find(|column| column.survey.goal == Goal::Exactly(ValueType::Nested)) {
        Some(nested) => Err(ImportError::NestedColumn(nested.name.clone())),
        None => Ok(columns),
    }
}

/// Adds all rows of a part to the columns' surveys, and returns their number and whether any of the `watched` headers
/// occurs in its own column.
fn survey(
    rows: &mut Rows<'_>,
    slots: &[Slot<'_>],
    filters: &[(Slot<'_>, ColumnChoice)],
    columns: &mut [Column],
    watched: &[String],
    part: usize,
) -> Result<(u64, bool), ImportError> {
    let (mut count, mut has_header_value, mut place) = (0, false, Place::default());
    while rows.advance(filters)? {
        count += 1;
        place = Place { part, line: rows.reader.record.line };
        let row = fields::Row::new(&rows.reader.record);
        let label = row.first_filled();
        for (slot, Column { survey, .. }) in slots.iter().zip(&mut *columns) {
            let at = match *slot {
                Slot::Field(at) => at,
                Slot::Partition(value) => {
                    survey.add(Cell::written(value), place);
                    continue;
                }
            };
            let field = row.field(at, survey.reading.has(Flag::Verbatim));
            survey.trimmed += u64::from(field.is_trimmed);
            survey.recomposed += u64::from(field.is_recomposed);
            survey.line_breaks += u64::from(rows.is_text && row.has_line_break && field.text.contains('\n'));
            has_header_value |= watched.get(at).is_some_and(|header| !header.is_empty() && *header == field.text);
            match field.kind {
                CellKind::Unusable(CellChange::FormulaError) => survey.formula_errors += 1,
                CellKind::Unusable(CellChange::Merged) => survey.hidden += 1,
                CellKind::Unusable(_) => survey.unreadable.add_if(true, place),
                CellKind::Number => {
                    let digits = field.text.trim_start_matches(['-', '0']).bytes().take_while(u8::is_ascii_digit);
                    survey.long_numbers.add_if(digits.count() > SPREADSHEET_DIGITS, place);
                }
                _ if label == Some(at) && slots.len() > 1 => {
                    survey.totals.add_if(is_total(field.text.trim()), place);
                    survey.subtotals.add_if(is_subtotal(field.text.trim()), place);
                }
                _ => {}
            }
            survey.add(field.cell(), place);
        }
    }
    check_last_row(columns, place);
    Ok((count, has_header_value))
}

/// Looks for a row of totals without a known label. If the row also lacks a value, the owner must decide about it.
fn check_last_row(columns: &mut [Column], place: Place) {
    let is_settled = |column: &Column| column.survey.totals.count > 0 || column.survey.reading.has(Flag::KeepTotals);
    let summed = columns.iter().enumerate().find_map(|(at, column)| Some((at, column.survey.sum_at(place)?)));
    let Some((summed, sum)) = summed.filter(|_| !columns.iter().any(is_settled)) else { return };
    let gaps = columns.iter_mut().filter_map(|column| Some((column.survey.nulls_until(place)?, column)));
    // Subtotals, as from `GROUP BY ROLLUP`, leave the column with the finest groups empty too.
    let gap = if sum.has_subtotals { gaps.max_by_key(|gap| gap.0) } else { gaps.min_by_key(|gap| gap.0) };
    if let Some((nulls, label)) = gap.filter(|(nulls, _)| *nulls == 1 || sum.is_certain) {
        label.doubt.get_or_insert(Doubt::unlabelled_totals(place, nulls));
    } else if let Some(column) = columns.get_mut(summed) {
        let text = format!(
            "The value on line {} is the sum of those above it. To leave out a row of totals, use the column \
             choice NAME=drop-empty+missing:LABEL for the column with its label.",
            place.line
        );
        column.normalisations.state(Code::Totals, 1, text);
        column.normalisations.suggests(Code::Totals, Setting::Column);
    }
}

/// Writes a part, and returns the checksum of its source.
pub(super) fn write(
    plan: &Plan,
    part: usize,
    facts: PartFacts,
    output: &mut (dyn Write + Send),
    meter: &mut Meter<'_>,
) -> Result<u32, ImportError> {
    let schema = &plan.schema;
    let fields = schema.columns().map(|(name, kind)| output::field(name, kind));
    let mut file = output::start_file(fields.collect::<Result<_, _>>()?, output)?;
    let mut checksum = Crc::new();
    let start = start(&plan.listing, part, schema, meter, &mut checksum)?;
    let Some(position) = facts.layout else {
        let is_blank = start.readings.iter().all(|(_, rows)| rows.is_empty());
        file.close()?;
        return is_blank.then_some(facts.checksum).ok_or(ImportError::Changed);
    };
    let layout = layout::at(&start.readings, position, schema.header.as_deref()).ok_or(ImportError::Changed)?;
    let own = PartColumns::new(layout.headers.clone(), plan.listing.partition(part));
    let slots = own.slots(plan.sources.iter()).ok_or(ImportError::Changed)?;
    let readings = schema.columns.iter().map(|column| (&column.name, &column.reading));
    let filters = own.row_filters(readings.chain(&schema.removed));
    let mut rows = Rows::new(start, layout, position.has_header)?;
    let mut buffers: Vec<ColumnBuffer> = schema.columns().map(|(_, kind)| ColumnBuffer::new(kind)).collect();
    let (mut count, mut buffered) = (0, 0);
    while rows.advance(&filters)? {
        count += 1;
        let row = fields::Row::new(&rows.reader.record);
        for ((slot, column), buffer) in slots.iter().zip(&schema.columns).zip(&mut buffers) {
            let field = match *slot {
                Slot::Field(at) => row.field(at, column.reading.has(Flag::Verbatim)),
                Slot::Partition(value) => Field::plain(value),
            };
            let value = field.cell().convert(column.kind, &column.reading);
            buffered += buffer.push(value.ok_or(ImportError::Changed)?);
        }
        if buffered >= GROUP_BYTES || count % GROUP_ROWS == 0 {
            write_group(&mut file, &mut buffers)?;
            buffered = 0;
        }
    }
    if count != facts.rows {
        return Err(ImportError::Changed);
    }
    if buffered > 0 {
        write_group(&mut file, &mut buffers)?;
    }
    file.close()?;
    drop(rows);
    Ok(checksum.sum())
}

fn write_group(file: &mut FileWriter<'_>, buffers: &mut [ColumnBuffer]) -> Result<(), ImportError> {
    let mut group = file.next_row_group()?;
    for buffer in buffers {
        if let Some(mut column) = group.next_column()? {
            buffer.drain_into(column.untyped())?;
            column.close()?;
        }
    }
    group.close()?;
    Ok(())
}

fn start<'a>(
    listing: &Listing,
    part: usize,
    settings: &Schema,
    meter: &'a mut Meter<'_>,
    checksum: &'a mut Crc,
) -> Result<FileStart<'a>, ImportError> {
    let source: crate::Source<'a> = listing.open(part)?.with_quotes(settings.has_quotes != Some(false));
    let source = source.with_sheet(settings.sheet.clone()).with_encoding(settings.encoding.clone());
    let source = source.with_hidden(settings.hidden);
    let mut start = FileStart::read(source.on_progress(|bytes| meter.add(bytes as u64)).exact(checksum), None)?;
    start.expects_escapes = settings.has_backslash_escapes;
    match start.format {
        Some(FileFormat::Workbook) if !listing.is_folder() => Ok(start),
        Some(_) => Err(FileError::from(FolderProblem::OtherFormat).into()),
        None => Ok(start),
    }
}

/// The data rows of a part.
struct Rows<'a> {
    reader: FileReader<'a>,
    is_text: bool,
    /// The number of fields up to the last named column of a text file.
    required_fields: usize,
    /// The number of rows that the owner's choices have left out, and the line of the first.
    dropped: Option<(u64, u64)>,
}

impl<'a> Rows<'a> {
    fn new(mut start: FileStart<'a>, layout: Layout, has_header: bool) -> Result<Self, ImportError> {
        start.has_header = has_header;
        let is_text = start.format.is_none();
        let last_named = layout.headers.iter().rposition(|header| is_text && !header.is_empty());
        Ok(Self {
            reader: FileReader::new(start, layout, None)?,
            is_text,
            required_fields: last_named.map_or(0, |at| at + 1),
            dropped: None,
        })
    }

    /// Reads the next row that none of the `filters` leaves out.
    fn advance(&mut self, filters: &[(Slot<'_>, ColumnChoice)]) -> Result<bool, ImportError> {
        while self.reader.advance()? {
            let line = self.reader.record.line;
            if self.reader.record.has_extra_fields(self.reader.headers.len()) {
                return Err(ImportError::LongRow(line));
            }
            if self.reader.record.fields.len() < self.required_fields {
                return Err(ImportError::ShortRow(line));
            }
            if !filters.iter().any(|(slot, reading)| self.is_dropped(*slot, reading)) {
                return Ok(true);
            }
            self.dropped.get_or_insert((0, line)).0 += 1;
        }
        Ok(false)
    }

    fn is_dropped(&self, slot: Slot<'_>, reading: &ColumnChoice) -> bool {
        let row = fields::Row::new(&self.reader.record);
        let (field, is_label) = match slot {
            Slot::Field(at) => (row.field(at, false), row.first_filled() == Some(at)),
            Slot::Partition(value) => (Field::plain(value), false),
        };
        let is_empty = matches!(field.cell().convert(ValueType::Text, reading), Some(Value::Null));
        (reading.has(Flag::DropEmpty) && is_empty)
            || (reading.has(Flag::DropTotals) && is_label && is_total(&field.text))
            || (reading.has(Flag::DropSubtotals) && is_label && is_subtotal(&field.text))
    }
}

/// Returns whether a label is one that spreadsheets give the total of a group, such as `North Total`.
fn is_subtotal(text: &str) -> bool {
    [" Total", " Ergebnis"].iter().any(|ending| text.ends_with(ending)) && !is_total(text)
}
