//! Subjects and validity periods for new certificates. RFC 5280 appendix A specifies a string type and maximum length
//! for each subject attribute, and strict verifiers reject certificates that violate them.

use rcgen::{DistinguishedName, DnType, DnValue};
use time::{OffsetDateTime, PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

use super::certificate_error;
use crate::{CryptoError, Result};

/// The lowest two-digit year that belongs to the 20th century. In X.509, two-digit years represent 1950 to 2049 (RFC
/// 5280 section 4.1.2.5.1).
const TWO_DIGIT_YEAR_PIVOT: u32 = 50;

const SPACED: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day] [hour]:[minute]:[second]");

const COMPACT: &[BorrowedFormatItem<'_>] = format_description!("[year][month][day][hour][minute][second]Z");

/// The encoding and length limit of a subject attribute.
enum AttributeFormat {
    /// A two-letter country code, encoded as `PrintableString`.
    Country,
    /// A `UTF8String` with at most the given number of characters.
    Text(usize),
}

/// Creates a subject that contains only a common name. A `CN=` prefix on `name` is optional.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if the name is empty or longer than 64 characters.
pub(super) fn from_common_name(name: &str) -> Result<DistinguishedName> {
    let mut subject = DistinguishedName::new();
    subject
        .push(DnType::CommonName, encode("CN", &AttributeFormat::Text(64), name.strip_prefix("CN=").unwrap_or(name))?);
    Ok(subject)
}

/// Parses a subject such as `CN=a,O=b`. If an attribute is repeated, the last value wins.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] for invalid syntax, an unknown attribute or an invalid attribute value.
pub(super) fn parse(text: &str) -> Result<DistinguishedName> {
    let mut subject = DistinguishedName::new();
    for part in text.split(',') {
        let odd = || {
            let forms = "use the form CN=name,O=organisation, with the attributes CN, O, OU, C, L or ST";
            CryptoError::Certificate(format!("invalid subject {text:?}: {forms}"))
        };
        let (name, value) = part.split_once('=').ok_or_else(odd)?;
        let name = name.trim();
        let value = value.trim();
        let (kind, form) = attribute(name).ok_or_else(odd)?;
        if value.is_empty() {
            return Err(odd());
        }
        subject.push(kind, encode(name, &form, value)?);
    }
    Ok(subject)
}

fn attribute(name: &str) -> Option<(DnType, AttributeFormat)> {
    Some(match name {
        "CN" => (DnType::CommonName, AttributeFormat::Text(64)),
        "O" => (DnType::OrganizationName, AttributeFormat::Text(64)),
        "OU" => (DnType::OrganizationalUnitName, AttributeFormat::Text(64)),
        "C" => (DnType::CountryName, AttributeFormat::Country),
        "L" => (DnType::LocalityName, AttributeFormat::Text(128)),
        "ST" => (DnType::StateOrProvinceName, AttributeFormat::Text(128)),
        _ => return None,
    })
}

fn encode(name: &str, form: &AttributeFormat, value: &str) -> Result<DnValue> {
    match form {
        AttributeFormat::Country if value.len() == 2 && value.bytes().all(|byte| byte.is_ascii_alphabetic()) => {
            value.try_into().map(DnValue::PrintableString).map_err(certificate_error)
        }
        AttributeFormat::Country => {
            Err(certificate_error(format!("{name}={value} must be a two-letter country code, such as DE")))
        }
        AttributeFormat::Text(most) if (1..=*most).contains(&value.chars().count()) => {
            Ok(DnValue::Utf8String(value.to_owned()))
        }
        AttributeFormat::Text(most) => {
            let count = value.chars().count();
            Err(certificate_error(format!("the subject's {name} must be 1 to {most} characters long, but has {count}")))
        }
    }
}

// Validity periods.

/// A certificate's validity period, given as a start time and a duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The start time, in seconds since the Unix epoch.
    pub from: i64,
    /// The duration, in days.
    pub days: u32,
}

impl Validity {
    /// Creates a validity period from a UTC start time in one of the formats that CCF governance accepts:
    /// `YYYY-MM-DD HH:MM:SS`, or the X.509 forms `YYMMDDHHMMSSZ` (1950 to 2049) and `YYYYMMDDHHMMSSZ`.
    ///
    /// # Errors
    /// Returns [`CryptoError::Certificate`] if the format is not recognised or `days` is zero.
    pub fn starting(from: &str, days: u32) -> Result<Self> {
        let refused = || {
            let forms = "YYYY-MM-DD HH:MM:SS or YYMMDDHHMMSSZ";
            CryptoError::Certificate(format!("invalid validity start time {from:?}. Use {forms}, in UTC"))
        };
        if days == 0 {
            return Err(CryptoError::Certificate("a certificate must be valid for at least one day".into()));
        }
        let time = if from.contains('-') {
            PrimitiveDateTime::parse(from, SPACED)
        } else {
            PrimitiveDateTime::parse(&with_century(from), COMPACT)
        };
        let time: OffsetDateTime = time.map_err(|_| refused())?.assume_utc();
        Ok(Self { from: time.unix_timestamp(), days })
    }
}

/// Expands the year of `YYMMDDHHMMSSZ` to four digits.
fn with_century(text: &str) -> String {
    if text.len() != "YYMMDDHHMMSSZ".len() {
        return text.to_owned();
    }
    let year = text.get(..2).and_then(|year| year.parse::<u32>().ok());
    let century = if year.is_some_and(|year| year >= TWO_DIGIT_YEAR_PIVOT) { "19" } else { "20" };
    format!("{century}{text}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use x509_parser::asn1_rs::Tag;

    use super::*;
    use crate::{
        Curve, SigningKey,
        issue::{Validity, finish, key_pair, params},
    };

    fn parse_error(subject: &str) -> String {
        parse(subject).unwrap_err().to_string()
    }

    #[test]
    fn subject_attributes_use_rfc_5280_string_types() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let subject = parse("C=DE, ST=Bayern, L=München, O=Ä, OU=b, CN=c").unwrap();
        let made = params(subject, Validity { from: 0, days: 1 }).unwrap().self_signed(&key_pair(&key).unwrap());
        let made = finish(made).unwrap();
        let (_, parsed) = x509_parser::parse_x509_certificate(made.der()).unwrap();
        let tags: Vec<Tag> = parsed.subject().iter_attributes().map(|attribute| attribute.attr_value().tag()).collect();
        assert_eq!(tags, [&[Tag::PrintableString][..], &[Tag::Utf8String; 5]].concat());
        assert_eq!(made.subject(), "C=DE, ST=Bayern, L=München, O=Ä, OU=b, CN=c");
    }

    #[test]
    fn subject_attributes_enforce_rfc_5280_lengths() {
        for (name, most) in [("CN", 64), ("O", 64), ("OU", 64), ("L", 128), ("ST", 128)] {
            assert!(parse(&format!("{name}={}", "é".repeat(most))).is_ok(), "{name}");
            let refused = parse_error(&format!("{name}={}", "é".repeat(most + 1)));
            assert!(
                refused.contains(&format!(
                    "the subject's {name} must be 1 to {most} characters long, but has {}",
                    most + 1
                )),
                "{refused}"
            );
        }
        for country in ["Germany", "D", "D1", "Ä"] {
            assert!(parse_error(&format!("C={country}")).contains("two-letter"), "{country}");
        }
        assert!(from_common_name("CN=").is_err() && from_common_name(&"x".repeat(65)).is_err());
    }

    #[test]
    fn validity_parses_all_start_time_formats() {
        for (text, from) in [
            ("2026-11-24 03:47:50", 1_795_492_070),
            ("261124034750Z", 1_795_492_070),
            ("20261124034750Z", 1_795_492_070),
            ("700101000000Z", 0),
            ("500101000000Z", -631_152_000),
            ("490101000000Z", 2_493_072_000),
        ] {
            assert_eq!(Validity::starting(text, 3), Ok(Validity { from, days: 3 }), "{text}");
        }
    }

    #[test]
    fn validity_rejects_malformed_start_times() {
        for text in [
            "",
            "now",
            "2026-11-24",
            "2026-13-24 03:47:50",
            "2026-11-24 03:47:60",
            "2026-11-24 03:47:50Z",
            " 2026-11-24 03:47:50",
            "+02026-11-24 03:47:50",
            "261124034750",
            "261124034750+",
            "-6112403475Z",
            "éé1124034Z",
        ] {
            assert!(Validity::starting(text, 1).unwrap_err().to_string().contains("YYMMDDHHMMSSZ"), "{text}");
        }
        assert!(Validity::starting("261124034750Z", 0).is_err());
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text: String) {
            let _ = Validity::starting(&text, 1);
        }
    }
}
