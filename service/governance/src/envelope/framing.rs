//! Splits a signed request into its CBOR items. The items' contents are not allocated, because the sender is not yet
//! authenticated.

use coset::cbor::{Value, de::from_reader_with_recursion_limit};
use crypto::cose::REASON;
use handler::{ApiError, Result};
use protocol::codes;

/// Maximum size of the protected and of the unprotected header, in bytes. CCF's tools produce headers smaller than 300
/// bytes.
pub const MAX_HEADER_BYTES: usize = 8 << 10;

/// Maximum nesting depth of CBOR arrays, maps and tags.
pub const MAX_NESTING: usize = 16;

const SIGN1_TAG: u64 = 18;

const BYTES: u8 = 2;

const TEXT: u8 = 3;

const LIST: u8 = 4;

const MAP: u8 = 5;

const TAG: u8 = 6;

const NULL: u8 = 0xf6;

const BREAK: u8 = 0xff;

/// The CBOR "additional information" value that marks an item of indefinite length.
const INDEFINITE: u8 = 31;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ItemError {
    Malformed,
    TooDeep,
}

/// The headers of a COSE_Sign1 message, as encoded CBOR items.
pub(super) struct Parts<'a> {
    /// The protected header, encoded as a CBOR byte string.
    pub(super) protected: &'a [u8],
    /// The unprotected header, encoded as a CBOR map.
    pub(super) unprotected: &'a [u8],
}

pub(super) fn malformed(why: &str) -> ApiError {
    let message = format!("The request body is not a signed governance request (COSE_Sign1 with tag 18): {why}");
    ApiError::bad_request(codes::INVALID_INPUT, message)
}

/// Checks the structure of a COSE_Sign1 message and returns its encoded headers.
pub(super) fn parts(message: &[u8]) -> Result<Parts<'_>> {
    let (first, rest) = match head(message) {
        Some((TAG, Some(SIGN1_TAG), rest)) => (first_item(rest)?, rest),
        Some((LIST, ..)) => return Err(malformed("COSE_Sign1 is not tagged")),
        Some((TAG, Some(tag), _)) => return Err(malformed(&format!("COSE_Sign1 is not tagged: the tag is {tag}"))),
        _ => return Err(malformed("Failed to parse COSE_Sign1 outer array")),
    };
    if first.len() < rest.len() {
        return Err(malformed(&format!("{} unexpected bytes after the COSE_Sign1 message", rest.len() - first.len())));
    }
    let four = elements(first)?;
    let [protected, unprotected, payload, signature] = four.as_slice() else {
        return Err(malformed("expected protected header, unprotected header, payload and signature"));
    };
    let kinds = [major_type(protected), major_type(unprotected), major_type(signature)]
        == [Some(BYTES), Some(MAP), Some(BYTES)];
    if !kinds || (major_type(payload) != Some(BYTES) && **payload != [NULL]) {
        return Err(malformed("expected protected header, unprotected header, payload and signature"));
    }
    check_size("protected", protected)?;
    check_size("unprotected", unprotected)?;
    Ok(Parts { protected, unprotected })
}

fn check_size(name: &str, header: &[u8]) -> Result {
    if header.len() <= MAX_HEADER_BYTES {
        return Ok(());
    }
    Err(malformed(&format!(
        "the {name} header is {} bytes long, but the limit is {MAX_HEADER_BYTES} bytes",
        header.len()
    )))
}

/// Returns at most the first five elements of a definite-length CBOR array. A COSE_Sign1 message has four, so five are
/// enough to detect extra elements.
fn elements(list: &[u8]) -> Result<Vec<&[u8]>> {
    let Some((LIST, Some(count), mut rest)) = head(list) else {
        return Err(malformed("Failed to parse COSE_Sign1 outer array"));
    };
    let mut elements = Vec::new();
    for _ in 0..count.min(5) {
        let element = first_item(rest)?;
        rest = rest.get(element.len()..).unwrap_or_default();
        elements.push(element);
    }
    Ok(elements)
}

fn major_type(item: &[u8]) -> Option<u8> {
    item.first().map(|first| first >> 5)
}

/// Returns the encoded bytes of the first CBOR item.
fn first_item(bytes: &[u8]) -> Result<&[u8]> {
    let rest = skip(bytes, MAX_NESTING).map_err(|error| match error {
        ItemError::Malformed => malformed("Failed to parse COSE_Sign1 outer array"),
        ItemError::TooDeep => malformed(&format!("nested more than {MAX_NESTING} levels deep")),
    })?;
    Ok(bytes.get(..bytes.len() - rest.len()).unwrap_or_default())
}

/// Skips the first CBOR item and returns the remaining bytes.
fn skip(bytes: &[u8], depth: usize) -> Result<&[u8], ItemError> {
    let (major, argument, rest) = head(bytes).ok_or(ItemError::Malformed)?;
    let within = || depth.checked_sub(1).ok_or(ItemError::TooDeep);
    match (major, argument) {
        (BYTES | TEXT, Some(length)) => {
            let length = usize::try_from(length).map_err(|_| ItemError::Malformed)?;
            rest.get(length..).ok_or(ItemError::Malformed)
        }
        (BYTES..=MAP, None) => skip_to_break(rest, within()?),
        (LIST, Some(count)) => skip_many(rest, count, within()?),
        (MAP, Some(count)) => skip_many(rest, count.checked_mul(2).ok_or(ItemError::Malformed)?, within()?),
        (TAG, Some(_)) => skip(rest, within()?),
        (_, Some(_)) => Ok(rest),
        (_, None) => Err(ItemError::Malformed),
    }
}

/// Skips `count` CBOR items. Even a huge `count` terminates quickly, because each item consumes at least one byte.
fn skip_many(mut rest: &[u8], count: u64, depth: usize) -> Result<&[u8], ItemError> {
    for _ in 0..count {
        rest = skip(rest, depth)?;
    }
    Ok(rest)
}

fn skip_to_break(mut rest: &[u8], depth: usize) -> Result<&[u8], ItemError> {
    loop {
        match rest.split_first() {
            Some((&BREAK, rest)) => return Ok(rest),
            _ => rest = skip(rest, depth)?,
        }
    }
}

/// Parses the head of the first CBOR item. Returns the major type, the argument (`None` for an indefinite length) and
/// the bytes after the head.
fn head(bytes: &[u8]) -> Option<(u8, Option<u64>, &[u8])> {
    let (first, rest) = bytes.split_first()?;
    let major = first >> 5;
    let info = first & 0x1f;
    let length = match info {
        0..=23 => return Some((major, Some(info.into()), rest)),
        24..=27 => 1_usize << (info - 24),
        INDEFINITE => return Some((major, None, rest)),
        _ => return None,
    };
    let (number, rest) = rest.split_at_checked(length)?;
    let argument = number.iter().fold(0_u64, |argument, byte| argument << 8 | u64::from(*byte));
    Some((major, Some(argument), rest))
}

pub(super) const ALG: &str = "alg";

pub(super) const KID: &str = "kid";

pub(super) const MSG_TYPE: &str = "ccf.gov.msg.type";

pub(super) const CREATED_AT: &str = "ccf.gov.msg.created_at";

pub(super) const PROPOSAL_ID: &str = "ccf.gov.msg.proposal_id";

/// Maximum length of the reason given with a ballot, in characters.
const MAX_REASON_CHARS: usize = 1000;

/// The protected header of a governance request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SignedHeader {
    pub(super) alg: i64,
    pub(super) kid: String,
    pub(super) msg_type: Option<String>,
    pub(super) created_at: i64,
    pub(super) proposal_id: Option<String>,
}

/// Parses the protected header before the signature is verified, so that errors can identify the invalid parameter.
pub(super) fn parse(message: &[u8]) -> Result<SignedHeader> {
    let fields = decode_headers(message)?.protected;
    let find = |name: &str| fields.iter().find(|(key, _)| is_label_for(key, name)).map(|(_, value)| value);
    let missing = |name: &str| malformed(&format!("Missing {name} in protected header"));
    let alg = find(ALG).ok_or_else(|| missing("algorithm (alg)"))?;
    let kid = find(KID).ok_or_else(|| missing(KID))?;
    let created_at = find(CREATED_AT).ok_or_else(|| missing("created_at"))?;
    let created_at = integer(CREATED_AT, created_at)?;
    if created_at < 0 {
        return Err(malformed("Header parameter created_at must be positive"));
    }
    find(REASON).map(check_reason).transpose()?;
    Ok(SignedHeader {
        alg: integer(ALG, alg)?,
        kid: kid_text(kid)?,
        msg_type: find(MSG_TYPE).map(|value| text(MSG_TYPE, value)).transpose()?,
        created_at,
        proposal_id: find(PROPOSAL_ID).map(|value| text(PROPOSAL_ID, value)).transpose()?,
    })
}

/// Validates the reason given with a ballot. Control characters are rejected because clients display the reason on one
/// line.
fn check_reason(value: &Value) -> Result {
    let reason = text(REASON, value)?;
    if reason.chars().any(char::is_control) || !(1..=MAX_REASON_CHARS).contains(&reason.chars().count()) {
        return Err(invalid_parameter(
            REASON,
            &format!("a string of 1 to {MAX_REASON_CHARS} characters without control characters"),
        ));
    }
    Ok(())
}

/// The decoded entries of a message's protected and unprotected headers.
pub(super) struct Headers {
    pub(super) protected: Vec<(Value, Value)>,
    pub(super) unprotected: Vec<(Value, Value)>,
}

/// Decodes the protected and unprotected headers. Duplicate labels are rejected (RFC 9052 section 3), because parsers
/// could interpret them differently.
pub(super) fn decode_headers(message: &[u8]) -> Result<Headers> {
    let Parts { protected, unprotected } = parts(message)?;
    let Ok(Value::Bytes(header)) = decode(protected) else {
        return Err(not_a_map("protected", protected));
    };
    let Ok(Value::Map(fields)) = decode(&header) else {
        return Err(not_a_map("protected", &header));
    };
    let Ok(Value::Map(others)) = decode(unprotected) else {
        return Err(not_a_map("unprotected", unprotected));
    };
    let labels: Vec<&Value> = fields.iter().chain(&others).map(|(label, _)| label).collect();
    for (index, label) in labels.iter().enumerate() {
        if labels.iter().take(index).any(|earlier| earlier == label) {
            return Err(malformed(&format!("duplicate label {} in the headers", format_label(label))));
        }
    }
    Ok(Headers { protected: fields, unprotected: others })
}

/// Decodes exactly one CBOR item. Callers must limit the input to [`MAX_HEADER_BYTES`].
fn decode(bytes: &[u8]) -> Result<Value, ()> {
    let mut rest = bytes;
    let value = from_reader_with_recursion_limit(&mut rest, MAX_NESTING).map_err(drop)?;
    if rest.is_empty() { Ok(value) } else { Err(()) }
}

fn not_a_map(name: &str, header: &[u8]) -> ApiError {
    let bytes = header.len();
    let depth = MAX_NESTING;
    malformed(&format!(
        "the {name} header ({bytes} bytes) must be a CBOR map with UTF-8 strings and at most {depth} levels of \
         nesting"
    ))
}

pub(super) fn format_label(label: &Value) -> String {
    match (label.as_integer(), label.as_text()) {
        (Some(number), _) => i128::from(number).to_string(),
        (_, Some(text)) => format!("{text:?}"),
        _ => "(not a number or string)".into(),
    }
}

/// Returns whether `key` is the label of the header parameter `name`. Registered labels are integers (RFC 9052), while
/// CCF's labels are strings.
pub(super) fn is_label_for(key: &Value, name: &str) -> bool {
    match name {
        ALG => *key == Value::from(1),
        KID => *key == Value::from(4),
        text => key.as_text() == Some(text),
    }
}

fn invalid_parameter(name: &str, expected: &str) -> ApiError {
    malformed(&format!("Failed to decode protected header: {name} must be {expected}"))
}

fn integer(name: &str, value: &Value) -> Result<i64> {
    value
        .as_integer()
        .and_then(|number| i64::try_from(number).ok())
        .ok_or_else(|| invalid_parameter(name, "an integer"))
}

fn text(name: &str, value: &Value) -> Result<String> {
    value.as_text().map(str::to_owned).ok_or_else(|| invalid_parameter(name, "a string"))
}

/// Decodes `kid`, which holds the member ID as UTF-8 bytes.
fn kid_text(value: &Value) -> Result<String> {
    let bytes = value.as_bytes().ok_or_else(|| invalid_parameter(KID, "a byte string"))?;
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|_| invalid_parameter(KID, "a UTF-8 member ID"))
}

#[cfg(test)]
mod tests {
    use coset::cbor::{Value, de::from_reader, ser::into_writer};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn skip_finds_end_of_cbor_item() {
        for (hex, behind) in [
            ("00", 0),
            ("1818ff", 1),
            ("1bffffffffffffffff00", 1),
            ("4301020300", 1),
            ("5f41014102ff00", 1),
            ("83010203", 0),
            ("9f0102ff01", 1),
            ("a1016161", 0),
            ("bf01026161f4ff", 0),
            ("d28443a0", usize::MAX),
            ("c11a514b67b0", 0),
            ("fb3ff199999999999a", 0),
            ("", usize::MAX),
            ("ff", usize::MAX),
            ("1c", usize::MAX),
            ("9f", usize::MAX),
            ("9bffffffffffffffff00", usize::MAX),
            ("bbffffffffffffffff0000", usize::MAX),
            ("5bffffffffffffffff00", usize::MAX),
        ] {
            let bytes = hex::decode(hex).unwrap();
            assert_eq!(skip(&bytes, 4).map_or(usize::MAX, <[u8]>::len), behind, "{hex}");
        }
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth: usize| [vec![0x81; depth], vec![0]].concat();
        assert_eq!(skip(&nested(MAX_NESTING), MAX_NESTING), Ok(&[][..]));
        assert_eq!(skip(&nested(MAX_NESTING + 1), MAX_NESTING), Err(ItemError::TooDeep));
        assert_eq!(skip(&vec![0xc1; 1 << 20], MAX_NESTING), Err(ItemError::TooDeep));
        assert_eq!(skip(&vec![0x9f; 1 << 20], MAX_NESTING), Err(ItemError::TooDeep));
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            any::<i64>().prop_map(Value::from),
            any::<Vec<u8>>().prop_map(Value::Bytes),
            any::<String>().prop_map(Value::Text),
            any::<f64>().prop_map(Value::Float),
            any::<bool>().prop_map(Value::Bool),
            Just(Value::Null),
        ];
        leaf.prop_recursive(4, 32, 5, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..5).prop_map(Value::Array),
                proptest::collection::vec((inner.clone(), inner.clone()), 0..4).prop_map(Value::Map),
                (any::<u64>(), inner).prop_map(|(tag, value)| Value::Tag(tag, Box::new(value))),
            ]
        })
    }

    proptest! {
        #[test]
        fn encoded_values_are_skipped_entirely(value in value(), behind: Vec<u8>) {
            let mut bytes = Vec::new();
            into_writer(&value, &mut bytes).unwrap();
            bytes.extend(&behind);
            prop_assert_eq!(skip(&bytes, MAX_NESTING), Ok(behind.as_slice()));
        }

        #[test]
        fn skip_agrees_with_cbor_parser(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let mut rest = bytes.as_slice();
            if from_reader::<Value, _>(&mut rest).is_ok() {
                prop_assert_eq!(skip(&bytes, 64), Ok(rest));
            }
        }
    }
}
