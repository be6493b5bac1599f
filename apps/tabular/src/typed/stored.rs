//! Imports Parquet files. A file that all engines read alike is copied, and otherwise only the columns that need it
//! are converted.

use std::{collections::HashSet, io::Write, sync::Arc};

use parquet::schema::types::{Type, TypePtr};

use super::{
    Options,
    cell::Cell,
    choice::ColumnChoice,
    columns::{self, Column, PartColumns, Slot},
    error::{ImportError, QuestionKind},
    input::{Listing, Meter, Progress},
    output::{self, ColumnBuffer},
    plan::{Findings, PartFacts, Plan},
    report::NormalisationKind as Code,
    survey::{Doubt, Goal, Place},
    value_type::{MAX_PRECISION, SHORT_PRECISION, ValueType},
};
use crate::{
    FileError, FileNote,
    file::{CellKind, Decoded, StoredColumn, StoredFile, StoredKind},
};

/// Memory for the converted cells that are handed to the writer together.
const BATCH_BYTES: usize = 1 << 20;

/// What the footers of all parts say about a column.
#[derive(Default)]
struct StoredTypes {
    /// A type for the values of all parts. `None` for a partition column, and while there are only nulls.
    common: Option<Goal>,
    nested: Option<String>,
    /// The first part whose type has nothing in common with the previous ones.
    conflict: Option<usize>,
    /// Whether any part has timestamps in another unit than milliseconds, and whether any has milliseconds.
    units: [bool; 2],
    is_stored: bool,
    /// The number of values that are not copied as they are.
    converted: u64,
}

pub(super) fn inspect(listing: &Listing, options: &Options, progress: Progress<'_>) -> Result<Findings, ImportError> {
    if options.header.is_some() {
        return Err(ImportError::NeedlessHeader);
    }
    let mut findings = Findings::default();
    let mut types = Vec::new();
    for part in listing.indices() {
        read_types(listing, part, options, &mut findings, &mut types).map_err(|why| why.in_part(listing.name(part)))?;
        progress(0).map_err(ImportError::Read)?;
    }
    let mut mixed_units = HashSet::new();
    for (column, types) in findings.columns.iter_mut().zip(&types) {
        types.set_goal(column)?;
        mixed_units.extend((types.units == [true; 2]).then(|| column.source.clone()));
    }
    for part in listing.indices() {
        let survey =
            |meter: &mut Meter<'_>| survey(listing, part, (&mut findings.columns, &mut types), &mixed_units, meter);
        let facts = Meter::measure(listing, part, progress, survey)?;
        findings.parts.push(facts);
    }
    for (column, types) in findings.columns.iter_mut().zip(&types) {
        column.normalisations.values(
            Code::Converted,
            types.converted,
            "converted from another Parquet type or encoding",
        );
    }
    findings.mixed_units = Some(mixed_units);
    Ok(findings)
}

fn open(listing: &Listing, part: usize) -> Result<(StoredFile, PartColumns<'_>), ImportError> {
    let file = StoredFile::open(listing.open(part)?)?;
    let headers = file.columns.iter().map(|column| column.header.clone()).collect();
    Ok((file, PartColumns::new(headers, listing.partition(part))))
}

fn read_types(
    listing: &Listing,
    part: usize,
    options: &Options,
    findings: &mut Findings,
    types: &mut Vec<StoredTypes>,
) -> Result<(), ImportError> {
    let (file, own) = open(listing, part)?;
    if part == 0 {
        findings.columns = columns::resolve(&own, options)?;
        if let Some(column) = findings.columns.iter().find(|column| column.survey.reading.drops_rows()) {
            return Err(ImportError::ParquetRows(column.name.clone()));
        }
        findings.stored_partitions.clone_from(&own.stored_partitions);
        types.resize_with(findings.columns.len(), StoredTypes::default);
    }
    if !file.has_readable_types && findings.normalisations.0.is_empty() {
        findings.normalisations.state(Code::UnreadableTypes, 1, FileNote::UnreadableTypes.to_string());
    }
    let slots = own.exact_slots(&findings.columns)?;
    for ((slot, column), types) in slots.iter().zip(&mut findings.columns).zip(types) {
        let Some(stored) = stored_column(&file, *slot).filter(|_| !column.is_removed()) else {
            continue;
        };
        column.is_dispensable = false;
        if let Some(reading) = &stored.reading {
            let text = format!("As the file records, {reading}");
            if column.normalisations.0.iter().all(|known| known.text != text) {
                column.normalisations.state(Code::Converted, 1, text);
            }
        }
        types.add(stored, part, &column.name)?;
    }
    Ok(())
}

fn stored_column<'a>(file: &'a StoredFile, slot: Slot<'_>) -> Option<&'a StoredColumn> {
    match slot {
        Slot::Field(at) => file.columns.get(at),
        Slot::Partition(_) => None,
    }
}

impl StoredTypes {
    fn add(&mut self, stored: &StoredColumn, part: usize, name: &str) -> Result<(), ImportError> {
        let is_first = !std::mem::replace(&mut self.is_stored, true);
        match (&stored.kind, &self.nested) {
            (StoredKind::Nested(fields), _) if stored.is_portable && is_first => self.nested = Some(fields.clone()),
            (StoredKind::Nested(fields), Some(known)) if stored.is_portable && fields == known => {}
            (StoredKind::Unsupported, _) => return Err(ImportError::UnsupportedColumn(name.to_owned())),
            (StoredKind::Nested(_), _) if !stored.is_portable => {
                return Err(ImportError::UnsupportedColumn(name.to_owned()));
            }
            (StoredKind::Nested(_), _) | (_, Some(_)) => return Err(ImportError::NestedColumn(name.to_owned())),
            (StoredKind::Null, None) => {}
            (StoredKind::Flat(kind), None) => {
                let [other, milliseconds] = &mut self.units;
                *(if stored.has_milliseconds { milliseconds } else { other }) = true;
                match self.common.map_or(Some(Goal::Exactly(*kind)), |common| widen(common, *kind)) {
                    Some(common) => self.common = Some(common),
                    None => self.conflict = self.conflict.or(Some(part)),
                }
            }
        }
        Ok(())
    }

    fn set_goal(&self, column: &mut Column) -> Result<(), ImportError> {
        let goal = &mut column.survey.goal;
        let nested = Goal::Exactly(ValueType::Nested);
        if self.nested.is_some() && column.choice.is_empty() && *goal == Goal::Any {
            *goal = nested;
        }
        if self.nested.is_some() != (*goal == nested) || (*goal == nested && !column.choice.is_empty()) {
            return Err(ImportError::NestedColumn(column.name.clone()));
        }
        if *goal == Goal::Any && self.is_stored {
            *goal = self.common.unwrap_or(Goal::Exactly(ValueType::Text));
            if let Some(part) = self.conflict {
                let explanation = "The column has another kind of type than in the previous parts.";
                column.doubt = Some(Doubt::new(QuestionKind::PartTypes, Place { part, line: 1 }, explanation));
            }
        }
        Ok(())
    }
}

/// Returns a type for the values of two parts. The survey checks each value that is converted to it.
fn widen(common: Goal, kind: ValueType) -> Option<Goal> {
    let Goal::Exactly(known) = common else {
        return kind.is_time().then_some(common);
    };
    let is_decimal = |kind| matches!(kind, ValueType::Decimal { .. });
    Some(Goal::Exactly(match (known.digits(), kind.digits()) {
        _ if known == kind => kind,
        (Some(first), Some(second)) if is_decimal(known) || is_decimal(kind) => {
            let scale = first.1.max(second.1);
            let is_short = first.0.max(second.0) + scale <= SHORT_PRECISION;
            ValueType::decimal(if is_short { SHORT_PRECISION } else { MAX_PRECISION }, scale)?
        }
        (Some(first), Some(second)) if first > second => known,
        (Some(_), Some(_)) => kind,
        _ if known.is_number() && kind.is_number() => ValueType::Double,
        _ if known.is_time() && kind.is_time() => return Some(Goal::Times),
        _ => return None,
    }))
}

/// Returns whether the chunks of a column can be copied as they are.
fn is_copied(stored: &StoredColumn, kind: Option<ValueType>, reading: &ColumnChoice, has_mixed_units: bool) -> bool {
    let own = match stored.kind {
        StoredKind::Flat(own) => own,
        _ => ValueType::Nested,
    };
    // Arrow reads a folder with the first part's unit of time, and fails on values that are more precise.
    let has_coarser_unit = stored.has_milliseconds && has_mixed_units;
    let is_changed = !reading.missing.is_empty() || reading.prefix.is_some();
    stored.is_portable && kind == Some(own) && !is_changed && !has_coarser_unit
}

/// Returns a stored cell. `kind` is the type to which it is converted, if that is known.
fn cell<'a>(bytes: &'a [u8], cell: CellKind, stored: &StoredColumn, kind: Option<ValueType>) -> Cell<'a> {
    let is_string = |kind| matches!(kind, ValueType::Text | ValueType::Binary);
    let is_parsed = matches!(stored.kind, StoredKind::Flat(own) if is_string(own)) && !kind.is_some_and(is_string);
    match std::str::from_utf8(bytes) {
        _ if matches!(cell, CellKind::Null | CellKind::Unusable(_)) => Cell::Null,
        Ok(text) if is_parsed => Cell::written(text.trim()),
        Ok(text) => Cell::Typed(text),
        Err(_) => Cell::Bytes(bytes),
    }
}

fn survey(
    listing: &Listing,
    part: usize,
    (columns, types): (&mut [Column], &mut [StoredTypes]),
    mixed_units: &HashSet<String>,
    meter: &mut Meter<'_>,
) -> Result<PartFacts, ImportError> {
    let (file, own) = open(listing, part)?;
    let slots = own.slots(columns.iter().map(|column| &column.source)).ok_or(ImportError::Changed)?;
    let checksum = file.read_blocks(|_| meter.add(0).map_err(FileError::Read))?;
    let rows = file.groups().map(|(_, rows)| rows).sum();
    // A gzipped file has another size.
    let mut is_unchanged = file.size() == listing.size(part);
    for (at, ((slot, column), types)) in slots.iter().zip(columns).zip(types).enumerate() {
        let stored = stored_column(&file, *slot).filter(|_| !column.is_removed());
        let survey = &mut column.survey;
        let mut place = Place { part, line: 0 };
        let Some(stored) = stored else {
            is_unchanged = false;
            if let Slot::Partition(value) = slot {
                (1..=rows).for_each(|line| _ = survey.add(Cell::written(value), Place { part, line }));
            }
            continue;
        };
        let kind = survey.goal.exactly();
        let is_copied = is_copied(stored, kind, &survey.reading, mixed_units.contains(&column.source));
        is_unchanged &=
            is_copied && matches!(slot, Slot::Field(own) if *own == at) && stored.field.name() == column.name;
        // Copied text must still be valid UTF-8.
        let needs_cells = !is_copied || kind == Some(ValueType::Text) || survey.ids.is_some();
        for (group, rows) in file.groups() {
            if kind == Some(ValueType::Nested) {
                file.check_chunks(group, stored)?;
                continue;
            }
            let take = |decoded: Decoded<'_>| {
                let (bytes, cell_kind) = match decoded {
                    Decoded::Cell(bytes, kind) => (bytes, kind),
                    Decoded::Number(number) => {
                        survey.add_copied(number);
                        return Ok(());
                    }
                };
                place.line += u64::from(needs_cells);
                survey.unreadable.add_if(matches!(cell_kind, CellKind::Unusable(_)), place);
                let cell = cell(bytes, cell_kind, stored, kind);
                let is_trimmed = !matches!(cell, Cell::Bytes(_)) && cell.text().map_or(0, str::len) < bytes.len();
                survey.trimmed += u64::from(is_trimmed);
                survey.add(cell, place);
                Ok(())
            };
            let report = || meter.add(file.take_bytes_read()).map_err(ImportError::Read);
            let nulls = file.decode((group, stored), needs_cells, take, report)?;
            survey.nulls += if needs_cells { 0 } else { nulls };
            types.converted += if is_copied { 0 } else { rows - nulls };
        }
    }
    Ok(PartFacts { rows, checksum, layout: None, is_unchanged })
}

/// Writes a part, and returns the checksum of its source.
pub(super) fn write(
    plan: &Plan,
    part: usize,
    facts: PartFacts,
    output: &mut (dyn Write + Send),
    meter: &mut Meter<'_>,
) -> Result<u32, ImportError> {
    let (file, own) = open(&plan.listing, part)?;
    if facts.is_unchanged {
        return Ok(file.read_blocks(|block| {
            output.write_all(block).map_err(FileError::Write)?;
            meter.add(block.len() as u64).map_err(FileError::Read)
        })?);
    }
    let slots = own.slots(plan.sources.iter()).ok_or(ImportError::Changed)?;
    let (mut fields, mut copies) = (Vec::new(), Vec::new());
    for ((slot, column), source) in slots.iter().zip(&plan.schema.columns).zip(&plan.sources) {
        let has_mixed_units = plan.mixed_units.as_ref().is_some_and(|mixed| mixed.contains(source));
        let copied = stored_column(&file, *slot)
            .filter(|stored| is_copied(stored, Some(column.kind), &column.reading, has_mixed_units));
        fields.push(match copied {
            Some(stored) => renamed(&stored.field, &column.name)?,
            None => output::field(&column.name, column.kind)?,
        });
        copies.push(copied);
    }
    let mut writer = output::start_file(fields, output)?;
    let targets = writer.schema_descr().columns().to_vec();
    for (group, rows) in file.groups() {
        let mut chunks = writer.next_row_group()?;
        let mut targets = targets.iter().cloned();
        for ((slot, column), copied) in slots.iter().zip(&plan.schema.columns).zip(&copies) {
            if let Some(stored) = copied {
                for (leaf, target) in stored.leaves.iter().zip(targets.by_ref()) {
                    let size = file.copy_chunk((group, *leaf), target, &mut chunks)?;
                    meter.add(size).map_err(ImportError::Read)?;
                }
                continue;
            }
            targets.next();
            let mut chunk = chunks.next_column()?.ok_or(ImportError::Changed)?;
            let (mut buffer, mut buffered) = (ColumnBuffer::new(column.kind), 0);
            let mut push = |cell: Cell<'_>| {
                buffered += buffer.push(cell.convert(column.kind, &column.reading).ok_or(ImportError::Changed)?);
                if buffered >= BATCH_BYTES {
                    buffered = 0;
                    buffer.drain_into(chunk.untyped())?;
                }
                Ok::<(), ImportError>(())
            };
            if let Some(stored) = stored_column(&file, *slot) {
                let take = |decoded: Decoded<'_>| match decoded {
                    Decoded::Cell(bytes, kind) => push(cell(bytes, kind, stored, Some(column.kind))),
                    Decoded::Number(_) => Ok(()),
                };
                let report = || meter.add(file.take_bytes_read()).map_err(ImportError::Read);
                file.decode((group, stored), true, take, report)?;
            } else if let Slot::Partition(value) = slot {
                (0..rows).try_for_each(|_| push(Cell::written(value)))?;
            }
            buffer.drain_into(chunk.untyped())?;
            chunk.close()?;
        }
        chunks.close()?;
    }
    writer.close()?;
    Ok(file.read_blocks(|_| meter.add(0).map_err(FileError::Read))?)
}

/// Returns a Parquet type under another name.
fn renamed(field: &TypePtr, name: &str) -> Result<TypePtr, ImportError> {
    let info = field.get_basic_info();
    let renamed = match field.as_ref() {
        _ if field.name() == name => return Ok(Arc::clone(field)),
        Type::PrimitiveType { physical_type, type_length, scale, precision, .. } => {
            Type::primitive_type_builder(name, *physical_type)
                .with_repetition(info.repetition())
                .with_converted_type(info.converted_type())
                .with_logical_type(info.logical_type_ref().cloned())
                .with_length(*type_length)
                .with_precision(*precision)
                .with_scale(*scale)
                .build()
        }
        Type::GroupType { fields, .. } => Type::group_type_builder(name)
            .with_repetition(info.repetition())
            .with_converted_type(info.converted_type())
            .with_logical_type(info.logical_type_ref().cloned())
            .with_fields(fields.clone())
            .build(),
    };
    Ok(Arc::new(renamed?))
}
