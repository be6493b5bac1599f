//! JSON records in tables, the bodies of requests and responses, and the names of tables.

use std::{borrow::Cow, collections::BTreeMap, fmt::Display};

use bytes::Bytes;
use handler::{ApiError, Input, Output, Result, Stored, is_truthy};
use kv::Tx;
pub(crate) use ledger::tables::{
    CONSTITUTION, COSE_HISTORY, MEMBERS_ACKS, MEMBERS_CERTS, MEMBERS_INFO, PROPOSALS, PROPOSALS_INFO, USERS_CERTS,
    USERS_INFO,
};
pub use protocol::tables::ACCEPTED_CONTRACTS;
pub(crate) use protocol::{
    JsonFields, add_some,
    tables::{MEMBER_KEYS, OPEN_PROPOSALS, RESTARTS, RESUME_WITNESSES, UNCONFIRMED_RECOVERY, WAITING_DECISIONS},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, value::RawValue};

/// Contract id to `{data, terms?}`: the draft, which stays after the contract is accepted.
pub const CONTRACTS: &str = "public:contracts";

/// Contract id to the record of its last release; earlier records are read from the ledger.
pub const RELEASES: &str = "public:cgs.releases";

/// Contract id to the record of its last charge; earlier records are read from the ledger.
pub const CHARGES: &str = "public:cgs.charges";

/// Contract id to the last deletion of a secret, `{secretId, id, idType}`; earlier ones are in the ledger.
pub const DELETED_SECRETS: &str = "public:cgs.deleted_secrets";

/// Prefix of the tables, one for each contract, from the id of a result to `{state, commitment, decisions}`.
pub const RESULTS: &str = "public:cgs.results-";

/// Contract id to the record of the last step of a result; earlier steps are read from the ledger.
pub const RESULT_STEPS: &str = "public:cgs.result_steps";

/// Prefix of the tables, one for each contract, from the id of a question to `{state, by, analysis, digest, parameters, request, time,
/// uptime?, begun?, failure?, room?}`.
pub const QUESTIONS: &str = "public:cgs.questions-";

/// User id (`oid` of the token, or `sub` of an issuer without `oid`) to `{accountType, invitationId?, data:{tenantId, …}}`,
/// where the tenant beside a `sub` is the issuer.
pub const USER_IDENTITIES: &str = "public:ccf.gov.user_identities";

/// Invitation id to `{accountType}`.
pub(crate) const INVITATIONS: &str = "public:ccf.gov.user_invitations";

/// Ids of the invitations that were turned into users.
pub(crate) const FINALIZED: &str = "public:ccf.gov.accepted_user_invitations";

/// Invitation id to `{status, userInfo}`, for accepted invitations.
pub(crate) const ACCEPTANCES: &str = "public:user_invitations_info";

/// Contract and limit to what was released: `{total, since?, window?, inWindow?, uptime?}`. Limits with `perSeconds` have the last four.
/// Contract and budget to what was charged: `{spent}`, in thousandths.
pub const BUDGETS: &str = "public:cgs.budgets";

/// Returns the table of an invitation's claims: name to accepted values.
pub(crate) fn invitation_claims(id: &str) -> String {
    format!("{INVITATIONS}-{id}")
}

/// Returns the JSON record of a key.
///
/// # Errors
/// 500 if the value is not JSON.
pub(crate) fn get(tx: &mut Tx, table: &str, key: &[u8]) -> Result<Option<Value>> {
    tx.get(table, key).map(|bytes| parse(table, &bytes)).transpose()
}

/// Parses a value of a table.
///
/// # Errors
/// 500 if it is not JSON: only the service writes these tables.
pub(crate) fn parse(table: &str, bytes: &Bytes) -> Result<Value> {
    serde_json::from_slice(bytes).map_err(|why| invalid_record(table, why))
}

/// Moves a required string out of a record. It is not copied, since it may be secret.
///
/// # Errors
/// 500 if the field is missing or not a string.
pub(crate) fn take_text(record: &mut Value, table: &str, name: &str) -> Result<String> {
    match record.get_mut(name).map(Value::take) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(invalid_record(table, format!("{name} is missing"))),
    }
}

/// 500: a table holds a record that the service does not write.
pub(crate) fn invalid_record(table: &str, why: impl Display) -> ApiError {
    ApiError::internal(format!("invalid record in {table}: {why}"))
}

/// Returns the id of the transaction that last wrote a key, which is the version of its record.
pub(crate) fn version(tx: &mut Tx, table: &str, id: &str) -> Option<String> {
    tx.written(table, id.as_bytes()).map(|written| written.to_string())
}

/// Decodes a key or a plain text value.
pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Encodes two strings as one key without collisions: the length of the first in four bytes, big-endian, then both (D9).
pub(crate) fn composite_key(first: &str, second: &str) -> Vec<u8> {
    let length = u32::try_from(first.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), first.as_bytes(), second.as_bytes()].concat()
}

/// Fields of a record, each as JSON text. Text that the service has written is copied to responses unchanged, since contracts can be
/// long and are read often.
pub(crate) struct RawObject<'a>(BTreeMap<String, Cow<'a, RawValue>>);

impl<'a> RawObject<'a> {
    /// Reads a record that the service has written to `table`.
    ///
    /// # Errors
    /// 500 if it is not a JSON object.
    pub(crate) fn read(table: &str, bytes: &'a [u8]) -> Result<Self> {
        let fields: BTreeMap<String, &'a RawValue> =
            serde_json::from_slice(bytes).map_err(|why| invalid_record(table, why))?;
        let fields = fields.into_iter().map(|(name, value)| (name, Cow::Borrowed(value)));
        Ok(Self(fields.collect()))
    }

    /// Parses a field; `None` if it is absent.
    pub(crate) fn get(&self, name: &str) -> Option<Value> {
        serde_json::from_str(self.0.get(name)?.get()).ok()
    }

    /// Copies a field into a response; `None` if it is absent.
    pub(crate) fn stored<T>(&self, name: &str) -> Option<Stored<T>> {
        Some(self.0.get(name)?.clone().into_owned().into())
    }
}

impl From<&Value> for RawObject<'_> {
    /// Converts JSON that a client has written, which JavaScript would format differently. Only objects have fields.
    fn from(value: &Value) -> Self {
        let fields = value.as_object().into_iter().flatten();
        let text = |value: &Value| Cow::Owned(Stored::<Value>::from(value).into());
        Self(fields.map(|(name, value)| (name.clone(), text(value))).collect())
    }
}

// Fields of JSON request bodies.

/// Parses a body that must be JSON and not `null`, on which the reference fails.
///
/// # Errors
/// 400 `InvalidInput` (D4).
pub(crate) fn read_body(input: &Input) -> Result<Value> {
    let body = input.json()?;
    if body.is_null() {
        return Err(invalid("The request body must be a JSON object, but is null."));
    }
    Ok(body)
}

/// Returns a field unless it is absent or falsy in JavaScript: null, false, zero or the empty string.
pub(crate) fn truthy_field<'a>(body: &'a Value, name: &str) -> Option<&'a Value> {
    body.get(name).filter(|value| is_truthy(value))
}

/// Returns the string in a field.
///
/// # Errors
/// 400 `InvalidInput` that names the field.
pub(crate) fn text<'a>(value: &'a Value, name: &str) -> Result<&'a str> {
    value
        .as_str()
        .ok_or_else(|| invalid(format!("{name} must be a string.")))
}

/// 400 `InvalidInput`: the input has the wrong form (D4).
pub(crate) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::bad_request("InvalidInput", message)
}

// The application itself.

/// The application's identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Application {
    /// The application name.
    pub name: String,
    /// The application version.
    pub version: String,
    /// The hex-encoded build digest, or an empty string if it is unknown.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub build_digest: String,
    /// The measurement of the responding node.
    pub node_measurement: String,
}

/// `GET /app/version`: open to every caller, even before the service is open, since invited members check it then.
///
/// # Errors
/// None.
pub fn app_version(application: &Application) -> Result<Output<Application>> {
    Output::of(application)
}

#[cfg(test)]
mod tests {
    use handler::{Body, to_js_text, typed_to_js_text};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn d09_composite_keys_do_not_collide(
            one in ("[a_/-]{0,3}", "[a_/-]{0,3}"),
            two in ("[a_/-]{0,3}", "[a_/-]{0,3}"),
        ) {
            prop_assert_eq!(composite_key(&one.0, &one.1) == composite_key(&two.0, &two.1), one == two);
        }
    }

    fn copied(record: &RawObject<'_>, name: &str) -> Option<String> {
        record.stored::<Value>(name).map(|value| json!(value).to_string())
    }

    #[test]
    fn stored_fields_are_copied_unchanged() {
        let data = json!({"é\"\u{1}": [1.0, {"2": null}]});
        let stored = to_js_text(&json!({"data": data, "other": 1, "nothing": null}));
        let record = RawObject::read("table", stored.as_bytes()).unwrap();
        let copy = typed_to_js_text(&record.stored::<Value>("data")).unwrap();
        assert_eq!(copy, to_js_text(&data));
        assert_eq!(copied(&record, "nothing").unwrap(), "null");
        assert_eq!(copied(&record, "missing"), None);
        assert_eq!((record.get("other"), record.get("missing")), (Some(json!(1)), None));
        for damaged in [&b"[]"[..], b"{", b"{\"a\":}", b"{\"a\":\"\xff\"}"] {
            assert_eq!(RawObject::read("table", damaged).err().unwrap().status, 500);
        }
    }

    #[test]
    fn client_json_is_formatted_like_javascript() {
        let proposed: Value = serde_json::from_str(r#"{ "data" : { "b": 1.0, "1": 2 } }"#).unwrap();
        let record = RawObject::from(&proposed);
        let copy = typed_to_js_text(&record.stored::<Value>("data")).unwrap();
        assert_eq!(copy, r#"{"1":2,"b":1}"#);
        assert_eq!(copied(&RawObject::from(&Value::Null), "data"), None);
    }

    #[test]
    fn d02_the_version_has_the_identity_of_the_application() {
        let application = Application {
            name: "cgs".into(),
            version: "0.1.0".into(),
            build_digest: "ab".into(),
            node_measurement: "m".into(),
        };
        let expected = r#"{"name":"cgs","version":"0.1.0","buildDigest":"ab","nodeMeasurement":"m"}"#;
        assert_eq!(app_version(&application).unwrap().body, Body::Json(expected.into()));
    }
}
