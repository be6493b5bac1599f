//! Audit events: signed reports that clean rooms make about their own work, in ledger order.

mod encrypted;
mod page;

use std::borrow::Cow;

use attestation::{Claims, policy::Kind};
use crypto::{hmac_sha256, sha256};
use handler::{ApiError, Caller, CallerPolicy, Input, Output, Request, ResponseSchema, Result, Table, to_js_text};
use kv::{Tx, TxId};
use protocol::codes;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json, value::RawValue};
use time::OffsetDateTime;

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, HandlerError, KeyBinding,
        admission::find_match,
        bodies::RequestSignature,
        matching::{DelegateName, PolicyMismatch},
    },
    authorisation::authorise,
    history::{HistoryEndpoint, HistoryError, HistoryPage, Write, WriteHistory, encode_url_component, read_page},
    idempotency::{Effect, Slot},
    records, terms, trusted_host,
};
use encrypted::{EventReader, SealingKeys, seal, sealing_keys};
pub(crate) use encrypted::{keys_in_use, replace_stale_keys};

/// Maximum accepted timestamp, in milliseconds since the Unix epoch. This is the largest 13-digit value, which falls in
/// the year 2286.
const MAX_TIMESTAMP: u64 = 9_999_999_999_999;

/// The delegate whose policy grants permission to write events.
const WRITER: DelegateName<'_> = DelegateName { kind: "events", id: "writer" };

/// `GET /app/contracts/{contractId}/events?id=&scope=[&from_seqno=][&to_seqno=][&max_seqno_per_page=]`: returns the
/// latest event with the given ID or, if a range is given, all of its events in that range, oldest first.
pub const HISTORY: HistoryEndpoint =
    HistoryEndpoint { location, respond, entry, body: HistoryPage::<Event<'static>>::schema };

/// An audit event written by a clean room.
#[derive(Serialize, JsonSchema)]
pub struct Event<'a> {
    /// The event's scope, or an empty string if it has none.
    pub scope: &'a str,
    /// The event ID.
    pub id: &'a str,
    /// The sequence number of the transaction.
    pub seqno: u64,
    /// The time in Unix milliseconds.
    pub timestamp: Cow<'a, str>,
    /// The time in ISO 8601 format.
    #[schemars(with = "String")]
    pub timestamp_iso: IsoTime,
    /// The time in ISO 8601 format, repeated under a camel-case name.
    #[serde(rename = "timestampIso")]
    #[schemars(with = "String")]
    pub camel_case_timestamp_iso: IsoTime,
    /// The data that the clean room reported, or `{"sealed": true}` if only the parties can read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Value")]
    pub data: Option<Cow<'a, RawValue>>,
}

/// A timestamp formatted as `YYYY-MM-DDTHH:MM:SS.mmmZ`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsoTime([u8; 24]);

/// An event as stored in its table. The data is copied into responses verbatim.
#[derive(Deserialize)]
struct StoredEvent<'a> {
    #[serde(borrow)]
    timestamp: Cow<'a, str>,
    #[serde(borrow, default, deserialize_with = "deserialize_present")]
    data: Option<&'a RawValue>,
    /// The event data, if it is stored encrypted.
    sealed: Option<String>,
}

/// Deserialises a field to `Some` even if it is `null`, to distinguish that from a missing field.
fn deserialize_present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

const SEALED: &str = "sealed";

/// A new event. The caller authenticates either with evidence, as in other signed requests, or with a token that
/// satisfies the contract's policy.
#[derive(JsonSchema)]
pub struct NewEvent {
    /// The time in Unix milliseconds.
    #[schemars(extend("pattern" = "^[0-9]{1,13}$"))]
    pub timestamp: String,
    /// The signature over the event data.
    pub sign: RequestSignature,
    /// Base64-encoded JSON.
    #[schemars(extend("format" = "byte"))]
    pub data: String,
    /// A random ID. If an event is sent again with the same ID and content within ten minutes, it is only recorded
    /// once.
    #[schemars(extend("pattern" = "^[0-9a-fA-F]{32,64}$"))]
    pub request_id: Option<String>,
}

/// The response to a submitted event.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecordedEvent {
    /// The transaction that recorded the event, if an earlier attempt at this request succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    pub transaction_id: Option<String>,
}

/// `POST /app/contracts/{contractId}/events?id=&scope=`: records an event like [`put_event`], and reports whether a
/// previous attempt of the request already recorded it. Older versions of the service do not detect retries, and reject
/// this method.
///
/// # Errors
/// The same as [`put_event`].
pub fn post_event(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, NewEvent>,
    context: &mut AttestedContext,
) -> AttestedResult<RecordedEvent> {
    let earlier = record_event(tx, caller, &input, context)?;
    let transaction_id = earlier.map(|earlier| earlier.to_string());
    Ok(Output::from_body(&RecordedEvent { transaction_id })?.into())
}

/// `PUT /app/contracts/{contractId}/events?id=&scope=`: records an event from a clean room that meets the contract's
/// policy or the policy of the `events/writer` delegate. The clean room presents either evidence that binds the event's
/// signing key, or a token whose claims meet the policy. Events are accepted even without consent to execute the
/// contract, so that the audit trail is complete.
///
/// # Errors
/// Evidence and signature errors; 400 `SignatureMissing`, `TimestampMissing`, `TimestampInvalid` (D21),
/// `TimestampTooLarge`, `VerifyJwtAttestationFailed`.
pub fn put_event(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, NewEvent>,
    context: &mut AttestedContext,
) -> AttestedResult {
    record_event(tx, caller, &input, context)?;
    Ok(Output::no_content().into())
}

/// Records an event. If a previous attempt of the request already recorded it, returns the ID of that transaction
/// instead.
fn record_event(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &AttestedContext,
) -> Result<Option<TxId>, HandlerError> {
    let by_token = caller.policy == CallerPolicy::Jwt;
    let request =
        if by_token { AttestedRequest::read_without_evidence(input)? } else { AttestedRequest::read(caller, input)? };
    let missing = |code, message| ApiError::bad_request(code, message);
    request.field("sign").ok_or_else(|| missing(codes::SIGNATURE_MISSING, "Signature payload must be supplied."))?;
    let timestamp = request.field("timestamp");
    let timestamp = timestamp.ok_or_else(|| missing(codes::TIMESTAMP_MISSING, "Timestamp must be supplied."))?;
    let timestamp = parse_timestamp(timestamp)?;
    let contract = input.param("contractId");
    let (table, key) = if by_token {
        verify_token(tx, caller, contract, context.now())?;
        location(input)
    } else {
        let verified = request.verify_binding(tx, context, contract, Some(WRITER), KeyBinding::Signing)?;
        if trusted_host::is_beside_hardware(tx, &verified, context.now())? {
            location_in_scope(input, &trusted_host_scope(scope(input)))
        } else {
            location(input)
        }
    };
    let data = request.signed_data()?;
    let sealing = sealing_keys(tx, context, contract)?;
    if let Some(id) = request.id()? {
        let now = context.instant(terms::moment_from_clock(context.now()));
        let digest_with = |secret: &[u8]| request_digest([id.as_bytes(), table.as_bytes(), &key], &data, secret);
        let mut find = |secret| Slot::find(tx, Effect::Event, contract, &digest_with(secret), &now);
        let slot = find(sealing.as_ref().map(SealingKeys::current).unwrap_or_default())?;
        let mut earlier = slot.earlier;
        // The first attempt may have preceded a replacement of the key.
        for secret in sealing.iter().flat_map(SealingKeys::replaced) {
            earlier = earlier.or(find(secret)?.earlier);
        }
        if earlier.is_some() {
            return Ok(earlier);
        }
        slot.remember(tx);
    }
    let (field, data) = match sealing {
        Some(keys) => (SEALED, seal(context, contract, &keys, &data)?),
        None => ("data", data),
    };
    Table::<Value, _>::new(table).put(tx, &key, &json!({ "timestamp": format!("{timestamp:013}"), field: data }));
    Ok(None)
}

/// Returns the digest used to recognise a retried event. The digest appears in the ledger and a workload can choose a
/// guessable request ID, so for encrypted events it is keyed with the sealing key to avoid revealing the data.
fn request_digest(place: [&[u8]; 3], data: &Value, secret: &[u8]) -> String {
    let [id, table, key] = place.map(sha256);
    let data = sha256(to_js_text(data).as_bytes());
    hex::encode(hmac_sha256(secret, &[id, table, key, data].concat()))
}

/// Returns the table and key under which the requested events are stored. Scoped events use a separate table, so that
/// keys cannot collide (D9).
fn location(input: &Input) -> (String, Vec<u8>) {
    location_in_scope(input, scope(input))
}

/// Returns the scope that keeps a trusted host's events apart from the events of attested clean rooms.
fn trusted_host_scope(requested: &str) -> String {
    let separator = if requested.is_empty() { "" } else { "/" };
    format!("trusted-host{separator}{requested}")
}

fn location_in_scope(input: &Input, scope: &str) -> (String, Vec<u8>) {
    let contract = input.param("contractId");
    let id = id(input);
    if scope.is_empty() {
        (format!("public:events-{contract}"), id.into())
    } else {
        (format!("public:scoped_events-{contract}"), records::composite_key(scope, id))
    }
}

/// Returns the latest event or, if the query specifies a range, a page of events.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let reader = EventReader::new(tx, caller, input)?;
    let given = |name: &str| input.query.get(name).is_some_and(|value| !value.is_empty());
    if !given("from_seqno") && !given("to_seqno") {
        return reader.respond(HistoryPage { value: latest(tx, input).into_iter().collect(), next_link: None });
    }
    let path = format!("/app/contracts/{}/events", encode_url_component(input.param("contractId")));
    let id = input.query.get("id").map(|id| format!("&id={}", encode_url_component(id))).unwrap_or_default();
    let more = format!("{id}&scope={}", encode_url_component(scope(input)));
    reader.respond(read_page(input, writes, &path, &more)?)
}

fn latest(tx: &mut Tx, input: &Input) -> Option<Write> {
    let (table, key) = location(input);
    let value = tx.get(&table, &key)?;
    let written = tx.written(&table, &key)?;
    Some(Write { view: written.view, seqno: written.seqno, value, ..Write::default() })
}

fn entry(tx: &mut Tx, caller: &Caller, input: &Input, write: &Write) -> Result<Value> {
    Ok(json!(EventReader::new(tx, caller, input)?.event(write)?))
}

/// Returns the `id` query parameter, which defaults to the contract ID. A parameter without `=` is ignored.
fn id(input: &Input) -> &str {
    input.query.get("id").unwrap_or_else(|| input.param("contractId"))
}

fn scope(input: &Input) -> &str {
    input.query.get("scope").unwrap_or_default()
}

/// Parses a timestamp, which must consist of digits (D21).
fn parse_timestamp(value: &Value) -> Result<u64> {
    let text = records::text(value, "timestamp")?;
    if text.is_empty() || !text.bytes().all(|digit| digit.is_ascii_digit()) {
        let message = "Timestamp must contain only digits and give the time in Unix milliseconds.";
        return Err(ApiError::bad_request(codes::TIMESTAMP_INVALID, message));
    }
    let time = text.parse().ok().filter(|time| *time <= MAX_TIMESTAMP);
    time.ok_or_else(|| ApiError::bad_request(codes::TIMESTAMP_TOO_LARGE, "Timestamp value is too large."))
}

impl IsoTime {
    /// Parses a decimal number of milliseconds since the Unix epoch.
    fn from_millis(millis: &str) -> Option<Self> {
        let millis = millis.parse::<i64>().ok()?;
        let time = OffsetDateTime::from_unix_timestamp(millis.div_euclid(1000)).ok()?;
        let (year, month, day) = time.to_calendar_date();
        let (hour, minute, second) = time.to_hms();
        let mut text = *b"0000-00-00T00:00:00.000Z";
        // Write the digits by hand, because `format!` accounts for a tenth of the CPU time needed to serve a page.
        for (number, digits) in [
            (u32::try_from(year).ok()?, 0..4),
            (u8::from(month).into(), 5..7),
            (day.into(), 8..10),
            (hour.into(), 11..13),
            (minute.into(), 14..16),
            (second.into(), 17..19),
            (u32::try_from(millis.rem_euclid(1000)).ok()?, 20..23),
        ] {
            let mut rest = number;
            for digit in text.get_mut(digits)?.iter_mut().rev() {
                *digit += u8::try_from(rest % 10).ok()?;
                rest /= 10;
            }
        }
        Some(Self(text))
    }

    fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl Serialize for IsoTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Verifies that the claims in the caller's token meet a policy. The user does not have to be registered.
fn verify_token(tx: &mut Tx, caller: &Caller, contract: &str, clock: u64) -> Result {
    let claims: Claims = caller.token.iter().flat_map(|token| token.payload.clone()).collect();
    let policy = find_match(tx, contract, Some(WRITER), (Kind::Jwt.into(), &claims), clock)?;
    let refused = |why: PolicyMismatch| ApiError::bad_request(codes::VERIFY_JWT_ATTESTATION_FAILED, why.message(true));
    policy.map(drop).map_err(refused)
}

#[cfg(test)]
mod tests;
