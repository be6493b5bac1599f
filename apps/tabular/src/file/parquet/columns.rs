//! Decides how each column is read, from its Parquet type, its recorded type and the table description.

use std::collections::HashMap;

use jiff::tz::TimeZone;
use parquet::{
    basic::Type,
    schema::types::{ColumnDescriptor, SchemaDescriptor},
};

use super::{
    cells::CellFormat,
    recorded::RecordedType,
    times::{Period, Unit, find_zone},
};
use crate::{
    LeftOut,
    file::{
        error::FileError,
        notes::TypeReading,
        schema::{ColumnType, ColumnUse, DescribedColumns},
    },
};

/// A top-level column of a file.
pub(super) struct FileColumn {
    pub(super) header: String,
    /// The index of the column's chunk in each row group, and its format. `None` if the column is not decoded.
    pub(super) values: Option<(usize, CellFormat)>,
    pub(super) kind: ColumnType,
}

/// Plans the reading of all columns. With a description, only the described columns are decoded.
pub(super) fn plan(
    schema: &SchemaDescriptor,
    recorded: &[RecordedType],
    described: Option<&DescribedColumns>,
) -> Result<Vec<FileColumn>, FileError> {
    let leaves = schema.columns().iter().enumerate();
    let flat: HashMap<usize, _> = leaves
        .filter(|(_, leaf)| leaf.path().parts().len() == 1 && leaf.max_rep_level() == 0)
        .map(|(chunk, leaf)| (schema.get_column_root_idx(chunk), (chunk, leaf)))
        .collect();
    let find_use = |header: &str| described?.find(header);
    let mut columns = Vec::new();
    for (at, field) in schema.root_schema().get_fields().iter().enumerate() {
        let mut column = FileColumn { header: field.name().to_owned(), values: None, kind: ColumnType::default() };
        let usage = find_use(field.name());
        if let Some((chunk, leaf)) = flat.get(&at) {
            let format = column.interpret(leaf, recorded.get(at).unwrap_or(&RecordedType::Ordinary), usage);
            column.kind.left_out = format.is_none().then_some(LeftOut::UnsupportedType);
            let is_needed = described.is_none() || find_use(&column.header).is_some();
            column.values = format.filter(|_| is_needed).map(|format| (*chunk, format));
        } else {
            column.kind.left_out = Some(LeftOut::Nested);
        }
        if usage.is_some() {
            column.kind.check_readable(&column.header)?;
        }
        columns.push(column);
    }
    Ok(columns)
}

impl FileColumn {
    /// Returns the format of the values, or `None` if they are unsupported. A signed description cannot change, so a
    /// column that it takes for plain numbers keeps its stored numbers.
    fn interpret(
        &mut self,
        leaf: &ColumnDescriptor,
        recorded: &RecordedType,
        usage: Option<&ColumnUse>,
    ) -> Option<CellFormat> {
        let stored = CellFormat::for_column(leaf)?;
        let is_plain = matches!(stored, CellFormat::Plain);
        let is_integer = is_plain && matches!(leaf.physical_type(), Type::INT32 | Type::INT64);
        let is_date = !matches!(usage, Some(ColumnUse::Other));
        Some(match (recorded, &stored) {
            (RecordedType::Timestamp { zone, .. }, CellFormat::Timestamp { unit, zone: utc, .. }) if is_date => {
                // INT96 cannot mark a time as local.
                let is_instant = utc.is_some() && (zone.is_some() || leaf.physical_type() != Type::INT96);
                self.timestamp(*unit, is_instant.then(|| zone.as_deref().unwrap_or("UTC")), usage)
            }
            (_, CellFormat::Timestamp { unit, zone, .. }) if is_date => {
                self.timestamp(*unit, zone.as_ref().map(|_| "UTC"), usage)
            }
            (RecordedType::Timestamp { unit, zone }, _) if is_integer && is_date => {
                self.timestamp(*unit, zone.as_deref(), usage)
            }
            (RecordedType::Period(period), _) if is_integer && is_date => {
                self.kind.reading = (*period != Period::DAY).then_some(TypeReading::PeriodStart);
                CellFormat::Period(*period)
            }
            // fastparquet stores a duration as a time of day.
            (RecordedType::Duration(_), CellFormat::Time(unit)) if usage.is_none() => self.seconds(*unit),
            (RecordedType::Duration(unit), _) if is_integer && usage.is_none() => self.seconds(*unit),
            (RecordedType::Duration(unit), _) if is_integer => {
                self.kind.reading = Some(TypeReading::Duration(unit.name()));
                stored
            }
            (RecordedType::Months, _) if is_integer => {
                self.kind.reading = Some(TypeReading::Duration("months"));
                stored
            }
            (RecordedType::Unsupported, _) if is_plain && usage.is_none() => return None,
            (RecordedType::Ordinary, _) => stored,
            _ => {
                self.kind.reading = is_plain.then_some(TypeReading::Stored);
                stored
            }
        })
    }

    /// Reads durations as seconds, whichever unit this file uses. The header carries the unit into the description.
    fn seconds(&mut self, unit: Unit) -> CellFormat {
        self.header.push_str(" (seconds)");
        self.kind.reading = Some(TypeReading::Duration(Unit::Seconds.name()));
        CellFormat::Decimal { scale: unit as usize }
    }

    fn timestamp(&mut self, unit: Unit, zone: Option<&str>, usage: Option<&ColumnUse>) -> CellFormat {
        let (has_zone, missing) = match usage {
            Some(ColumnUse::Date { has_zone, missing }) => (*has_zone, missing.clone()),
            _ => (true, Vec::new()),
        };
        let zone = zone.map(|name| {
            // A description without a time zone takes the date as written, which for Parquet is the date in UTC.
            let zone = find_zone(name).filter(|zone| *zone == TimeZone::UTC || has_zone);
            self.kind.time_zone = zone.as_ref().and_then(TimeZone::iana_name).map(str::to_owned);
            if self.kind.time_zone.is_none() {
                self.kind.reading = Some(TypeReading::UnusedZone(name.to_owned()));
            }
            zone.unwrap_or(TimeZone::UTC)
        });
        CellFormat::Timestamp { unit, zone, has_fraction: true, missing }
    }
}
