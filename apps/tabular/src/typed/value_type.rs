//! The types that a column of an imported table can have.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The largest precision that DuckDB and Spark support.
pub(super) const MAX_PRECISION: u8 = 38;
/// The largest precision that fits into 64 bits.
pub(super) const SHORT_PRECISION: u8 = 18;
/// Number of digits by which values can grow before they no longer fit an inferred precision.
const HEADROOM: u32 = 3;
/// The precision of ordinary numbers with decimals. DuckDB limits the product of two shorter decimals to 18 digits, and
/// Spark removes one decimal place from a product for each digit by which the two precisions together exceed 37 (D171).
const PRODUCT_PRECISION: u8 = 19;
/// The number of decimal places that Spark never removes from a product.
const SPARK_PLACES: u8 = 6;

const NAMES: [(ValueType, &str); 13] = [
    (ValueType::Text, "text"),
    (ValueType::Boolean, "boolean"),
    (ValueType::Integer, "integer"),
    (ValueType::Double, "double"),
    (ValueType::Date, "date"),
    (ValueType::Timestamp, "timestamp"),
    (ValueType::TimestampTz, "timestamptz"),
    (ValueType::Binary, "binary"),
    (ValueType::TinyInt, "tinyint"),
    (ValueType::SmallInt, "smallint"),
    (ValueType::Int, "int"),
    (ValueType::Float, "float"),
    (ValueType::Nested, "nested"),
];

/// The type of a column. Every column can have nulls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum ValueType {
    Text,
    Boolean,
    /// A 64-bit integer.
    Integer,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Double,
    Date,
    /// A local time, in microseconds.
    Timestamp,
    /// An instant, in microseconds.
    TimestampTz,
    Binary,
    /// An 8-bit integer.
    TinyInt,
    /// A 16-bit integer.
    SmallInt,
    /// A 32-bit integer.
    Int,
    Float,
    /// A list, map or structure.
    Nested,
}

/// The error for a string that is not a column type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a column type, such as text, integer, decimal(18,2), double, date or timestamp")]
pub struct UnknownType(String);

impl ValueType {
    /// Returns `None` for a decimal that the engines do not support.
    pub(crate) fn decimal(precision: u8, scale: u8) -> Option<Self> {
        ((1..=MAX_PRECISION).contains(&precision) && scale <= precision).then_some(Self::Decimal { precision, scale })
    }

    /// Returns a decimal for such values. There are only two sizes, so that the type hides their magnitude.
    pub(super) fn decimal_for(whole_digits: u32, places: u32) -> Option<Self> {
        let digits = whole_digits.saturating_add(places);
        match u8::try_from(places).ok()? {
            _ if digits > MAX_PRECISION.into() => None,
            places if digits + HEADROOM > SHORT_PRECISION.into() => Self::decimal(MAX_PRECISION, places),
            // pandas gets 64-bit integers only up to this precision.
            0 => Self::decimal(SHORT_PRECISION, 0),
            // The place that Spark removes from a product is then always a zero.
            places => Self::decimal(PRODUCT_PRECISION, places + u8::from(places * 2 > SPARK_PLACES)),
        }
    }

    /// Returns the digits that an integer or decimal can have before and after its decimal point.
    pub(super) fn digits(self) -> Option<(u8, u8)> {
        match self {
            Self::TinyInt => Some((3, 0)),
            Self::SmallInt => Some((5, 0)),
            Self::Int => Some((10, 0)),
            Self::Integer => Some((19, 0)),
            Self::Decimal { precision, scale } => Some((precision.saturating_sub(scale), scale)),
            _ => None,
        }
    }

    pub(super) fn is_number(self) -> bool {
        self.digits().is_some() || matches!(self, Self::Float | Self::Double)
    }

    pub(crate) fn is_time(self) -> bool {
        matches!(self, Self::Date | Self::Timestamp | Self::TimestampTz)
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => f.pad(&format!("decimal({precision},{scale})")),
            _ => f.pad(NAMES.iter().find(|(kind, _)| kind == self).map_or("", |(_, name)| name)),
        }
    }
}

impl FromStr for ValueType {
    type Err = UnknownType;

    fn from_str(text: &str) -> Result<Self, UnknownType> {
        let decimal = || {
            let (precision, scale) = text.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
            Self::decimal(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
        };
        let named = NAMES.iter().find(|(_, name)| *name == text).map(|(kind, _)| *kind);
        named.or_else(decimal).ok_or_else(|| UnknownType(text.to_owned()))
    }
}

impl From<ValueType> for String {
    fn from(kind: ValueType) -> Self {
        kind.to_string()
    }
}

impl TryFrom<String> for ValueType {
    type Error = UnknownType;

    fn try_from(text: String) -> Result<Self, UnknownType> {
        text.parse()
    }
}
