//! Reads the column types that Parquet cannot express, and that writers therefore record in a file's metadata.

use std::collections::HashMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use parquet::file::metadata::FileMetaData;
use polars_arrow_format::ipc::{
    DateUnit, FieldRef, MessageHeaderRef, MessageRef, TimeUnit, TypeRef, planus::ReadAsRoot as _,
};
use serde::Deserialize;

use super::times::{Period, Unit};

/// Maximum size of the strings that are read from an Arrow schema. Its fields can all refer to the same long string.
const MAX_TEXT_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Default)]
pub(super) enum RecordedType {
    /// The Parquet type says everything.
    #[default]
    Ordinary,
    /// Without a `zone`, the times are local.
    Timestamp {
        unit: Unit,
        zone: Option<String>,
    },
    Duration(Unit),
    Months,
    Period(Period),
    /// The stored values are an encoding that cgs does not decode.
    Unsupported,
}

/// Returns the type of each top-level column, or `None` if the metadata is invalid.
pub(super) fn read(file: &FileMetaData) -> Option<Vec<RecordedType>> {
    let find = |key: &str| file.key_value_metadata()?.iter().find(|entry| entry.key == key)?.value.as_deref();
    let names: Vec<&str> = file.schema().get_fields().iter().map(|field| field.name()).collect();
    // Arrow copies the other entries from file to file, even if it has changed a column's type.
    let mut types = if let Some(schema) = find("ARROW:schema") {
        return read_arrow(schema, names.len());
    } else if let Some(schema) = find("org.apache.spark.sql.parquet.row.metadata") {
        read_spark(schema)?
    } else if let Some(schema) = find("pandas") {
        read_pandas(schema)?
    } else {
        HashMap::new()
    };
    Some(names.iter().map(|name| types.remove(*name).unwrap_or_default()).collect())
}

fn read_arrow(encoded: &str, columns: usize) -> Option<Vec<RecordedType>> {
    let bytes = STANDARD.decode(encoded).ok()?;
    // An IPC message follows its length, and since Arrow 0.15 also a continuation marker.
    let message = bytes.strip_prefix(&[0xff; 4]).unwrap_or(&bytes).get(4..)?;
    let MessageHeaderRef::Schema(schema) = MessageRef::read_as_root(message).ok()?.header().ok()?? else {
        return None;
    };
    let fields = schema.fields().ok()?.filter(|fields| fields.len() == columns)?;
    let mut allowance = MAX_TEXT_BYTES;
    fields.iter().map(|field| arrow_type(field.ok()?, &mut allowance)).collect()
}

fn arrow_type<'a>(field: FieldRef<'a>, allowance: &mut usize) -> Option<RecordedType> {
    #[derive(Deserialize)]
    struct Parameters {
        freq: String,
    }

    let mut charge = |text: Option<&'a str>| {
        let text = text.unwrap_or_default();
        *allowance = allowance.checked_sub(text.len() + 1)?;
        Some(text)
    };
    let (mut extension, mut parameters) = ("", "");
    for entry in field.custom_metadata().ok()?.into_iter().flatten() {
        let entry = entry.ok()?;
        match charge(entry.key().ok()?)? {
            "ARROW:extension:name" => extension = charge(entry.value().ok()?)?,
            "ARROW:extension:metadata" => parameters = charge(entry.value().ok()?)?,
            _ => {}
        }
    }
    if extension == "pandas.period" {
        let parameters: Parameters = serde_json::from_str(parameters).ok()?;
        return Some(Period::from_frequency(&parameters.freq).map_or(RecordedType::Unsupported, RecordedType::Period));
    }
    let unit = |unit| match unit {
        TimeUnit::Second => Unit::Seconds,
        TimeUnit::Millisecond => Unit::Milliseconds,
        TimeUnit::Microsecond => Unit::Microseconds,
        TimeUnit::Nanosecond => Unit::Nanoseconds,
    };
    Some(match field.type_().ok()?? {
        TypeRef::Timestamp(kind) => {
            let zone = charge(kind.timezone().ok()?)?;
            RecordedType::Timestamp { unit: unit(kind.unit().ok()?), zone: (!zone.is_empty()).then(|| zone.to_owned()) }
        }
        TypeRef::Date(kind) if kind.unit().ok()? == DateUnit::Millisecond => {
            RecordedType::Timestamp { unit: Unit::Milliseconds, zone: None }
        }
        TypeRef::Duration(kind) => RecordedType::Duration(unit(kind.unit().ok()?)),
        TypeRef::Time(kind) if kind.unit().ok()? == TimeUnit::Second => RecordedType::Unsupported,
        TypeRef::Int(kind) if kind.bit_width().ok()? > 64 => RecordedType::Unsupported,
        _ => RecordedType::Ordinary,
    })
}

fn read_spark(json: &str) -> Option<HashMap<String, RecordedType>> {
    #[derive(Deserialize)]
    struct Schema {
        fields: Vec<Field>,
    }
    #[derive(Deserialize)]
    struct Field {
        name: String,
        r#type: Box<serde_json::value::RawValue>,
    }

    let schema: Schema = serde_json::from_str(json).ok()?;
    let intervals = schema.fields.into_iter().filter_map(|field| {
        let kind: &str = serde_json::from_str(field.r#type.get()).ok()?;
        let recorded = match kind.strip_prefix("interval ")?.split(' ').next()? {
            "year" | "month" => RecordedType::Months,
            _ => RecordedType::Duration(Unit::Microseconds),
        };
        Some((field.name, recorded))
    });
    Some(intervals.collect())
}

/// Reads the metadata of fastparquet, which records no Arrow schema.
fn read_pandas(json: &str) -> Option<HashMap<String, RecordedType>> {
    #[derive(Deserialize)]
    struct Schema {
        columns: Vec<Column>,
    }
    #[derive(Deserialize)]
    struct Column {
        name: Option<String>,
        numpy_type: Option<String>,
        metadata: Option<Parameters>,
    }
    #[derive(Deserialize)]
    struct Parameters {
        timezone: Option<String>,
    }

    let schema: Schema = serde_json::from_str(json).ok()?;
    let times = schema.columns.into_iter().filter_map(|column| {
        let recorded = match column.numpy_type?.split('[').next()? {
            "datetime64" => RecordedType::Timestamp {
                unit: Unit::Nanoseconds,
                zone: column.metadata.and_then(|parameters| parameters.timezone),
            },
            "timedelta64" => RecordedType::Duration(Unit::Microseconds),
            _ => return None,
        };
        Some((column.name?, recorded))
    });
    Some(times.collect())
}
