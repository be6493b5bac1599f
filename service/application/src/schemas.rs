//! Schema types for JSON that is kept exactly as it was sent or stored. These types only describe the JSON. Handlers
//! validate it themselves, using the same error messages as Azure CGS.

use std::{borrow::Cow, collections::BTreeMap};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value};

/// The accepted values for each claim. The presented value must match one of them.
#[derive(JsonSchema)]
#[schemars(rename = "Claims")]
pub struct AcceptedClaims(pub BTreeMap<String, Vec<PlainValue>>);

/// Labels, keyed by name.
#[derive(JsonSchema)]
pub struct Labels(pub BTreeMap<String, PlainValue>);

pub enum PlainValue {}

impl JsonSchema for PlainValue {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "PlainValue".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "oneOf": [{ "type": "string" }, { "type": "number" }, { "type": "boolean" }] })
    }
}

/// Data about a user who authenticates with tokens.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct IdentityData {
    /// The user's tenant, or the issuer of the user's tokens.
    pub tenant_id: String,
}

/// The user who accepted an invitation.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct InvitedUser {
    /// The `oid` claim in the user's token, or `sub` if the issuer does not provide `oid`.
    pub user_id: String,
    /// Data about the user.
    pub data: Map<String, Value>,
}
