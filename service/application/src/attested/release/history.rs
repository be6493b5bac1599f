//! The endpoint that lists a contract's key release history.

use handler::{Caller, Input, Output, ResponseSchema};
use kv::Tx;
use schemars::JsonSchema;
use serde_json::{Map, Value};

use crate::{
    authorisation::authorise,
    groups::releases::GroupRelease,
    history::{
        HistoryEndpoint, HistoryError, HistoryPage, WriteHistory, encode_url_component, respond_page, to_page_entry,
    },
    records::RELEASES,
};

/// `GET /app/contracts/{contractId}/releases?from_seqno=&to_seqno=&max_seqno_per_page=`: lists a contract's key release
/// records, oldest first, each with its transaction. Available to members and users.
pub const HISTORY: HistoryEndpoint = HistoryEndpoint {
    location,
    respond,
    entry: |_, _, _, write| to_page_entry(RELEASES, write),
    body: HistoryPage::<ListedRelease>::schema,
};

/// A key release to a clean room.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase", rename = "Release")]
pub struct ListedRelease {
    /// The sequence number of the transaction.
    pub seqno: u64,
    /// The transaction ID.
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    pub transaction_id: String,
    /// The kind of item that was released.
    pub kind: String,
    /// The item's ID, which is unique within its kind.
    pub item: String,
    /// The SHA-256 hash of the evidence.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub evidence_digest: String,
    /// The policy that the clean room satisfied.
    pub policy: String,
    /// The policy version.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub policy_version: String,
    /// Set to 2 if the policy implied an endorser and delegates inherited the approved claims. Absent in records from
    /// older cgs versions.
    pub policy_rules: Option<u64>,
    /// The date from which the age of the evidence is measured, such as 20270131. Present if the policy limits the age.
    pub evidence_date: Option<u64>,
    /// The operator's name, if the clean room ran on a trusted host, where no hardware protects the data.
    pub trusted_host: Option<String>,
    /// The software that the clean room ran, if the evidence identifies it.
    pub software: Option<Map<String, Value>>,
    /// The time at which the contract terms were evaluated.
    #[schemars(extend("format" = "date-time"))]
    pub time: Option<String>,
    /// The request digest, if the request counts towards a limit.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub request: Option<String>,
    /// The uptime of the node's machine, which is used to enforce time-window limits.
    pub uptime: Option<String>,
    /// Whether this request repeated an earlier request of the clean room or its group, and was therefore not counted.
    pub repeated: Option<bool>,
    /// The group of runners that shares the count, if a limit applies to a Spark job's input.
    pub group: Option<GroupRelease>,
    /// The subject of a token or certificate.
    pub subject: Option<String>,
    /// The names in a certificate.
    pub names: Option<String>,
    /// The issuer of a token.
    pub issuer: Option<String>,
    /// The audience of a token.
    pub audience: Option<String>,
    /// What the clean room can access at the data owner's own services: any of `wrapped-key`, `kek` and `data`,
    /// separated by spaces.
    pub access: Option<String>,
    /// The commitment to a result's description.
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub commitment: Option<String>,
}

fn location(input: &Input) -> (String, Vec<u8>) {
    (RELEASES.to_owned(), input.param("contractId").into())
}

/// Returns a page of key release records.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
fn respond(tx: &mut Tx, caller: &Caller, input: &Input, writes: &dyn WriteHistory) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let path = format!("/app/contracts/{}/releases", encode_url_component(input.param("contractId")));
    respond_page(input, writes, |write| to_page_entry(RELEASES, write), &path, "")
}
