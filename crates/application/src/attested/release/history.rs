//! The history of the releases of a contract.

use api::{Caller, Described, Input, Output};
use kv::Tx;
use schemars::JsonSchema;
use serde_json::{Map, Value};

use crate::{
    authorisation::authorise,
    history::{HistoryEndpoint, HistoryError, HistoryPage, WriteHistory, encode, recorded, respond_page},
    records::RELEASES,
};

/// `GET /app/contracts/{contractId}/releases?from_seqno=&to_seqno=&max_seqno_per_page=`, for members and users: the
/// release records of a contract, oldest first, each with its transaction.
pub const HISTORY: HistoryEndpoint = HistoryEndpoint {
    location,
    respond,
    entry: |_, _, _, write| recorded(RELEASES, write),
    body: HistoryPage::<ListedRelease>::schema,
};

/// A release to a clean room.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase", rename = "Release")]
pub struct ListedRelease {
    /// The transaction.
    pub seqno: u64,
    /// Its id.
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    pub transaction_id: String,
    /// Kind of the released item.
    pub kind: String,
    /// Id of the item within its kind.
    pub item: String,
    /// SHA-256 of the evidence.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub evidence_digest: String,
    /// The policy that the clean room has met.
    pub policy: String,
    /// Its version.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub policy_version: String,
    /// 2 if the policy implied an endorser and delegates inherited voted claims. Records of earlier versions omit it.
    pub policy_rules: Option<u64>,
    /// Date from which the age of the evidence counts, such as 20270131, if the policy limits that.
    pub evidence_date: Option<u64>,
    /// The software that the clean room ran, if its evidence says that.
    pub software: Option<Map<String, Value>>,
    /// The time by which the terms were judged.
    #[schemars(extend("format" = "date-time"))]
    pub time: Option<String>,
    /// Digest of a request that counts under limits.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub request: Option<String>,
    /// The time since the machine of the node was started, by which limits in a window are counted.
    pub uptime: Option<String>,
    /// Whether an earlier request for the same was counted, and this one was not.
    pub repeated: Option<bool>,
    /// The subject of a token or certificate.
    pub subject: Option<String>,
    /// The names in a certificate.
    pub names: Option<String>,
    /// The issuer of a token.
    pub issuer: Option<String>,
    /// The audience of a token.
    pub audience: Option<String>,
    /// Commitment to the description of a result.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub commitment: Option<String>,
}

fn location(input: &Input) -> (String, Vec<u8>) {
    (RELEASES.to_owned(), input.param("contractId").into())
}

/// Returns a page of release records.
///
/// # Errors
/// As [`authorise`]; 400 `InvalidQueryParameterValue` that names the parameter; an error of the ledger.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let path = format!("/app/contracts/{}/releases", encode(input.param("contractId")));
    respond_page(input, writes, |write| recorded(RELEASES, write), &path, "")
}
