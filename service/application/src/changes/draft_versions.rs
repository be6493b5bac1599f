//! Reads previous versions of drafts from the ledger. A version is identified by the ID of the transaction that wrote
//! it.

use handler::{ApiError, Caller, Input, Output, ResponseSchema, Result};
use kv::{Tx, TxId};
use protocol::codes;
use schemars::JsonSchema;
use serde_json::{Map, Value, json};

use crate::{
    authorisation::{Principal, authorise},
    drafts::{CONTRACT, DraftKind, MEMBER_DOCUMENT, USER_DOCUMENT},
    history::{HistoryEndpoint, HistoryError, HistoryPage, Write, WriteHistory, encode_url_component, respond_page},
    records::add_some,
    terms::Terms,
};

/// `GET /app/contracts/{contractId}/versions?from_seqno=&to_seqno=&max_seqno_per_page=`
pub const CONTRACT_VERSIONS: HistoryEndpoint = version_list_endpoint::<Contracts>();

/// `GET /app/contracts/{contractId}/versions/{version}`
pub const CONTRACT_VERSION: HistoryEndpoint = single_version_endpoint::<Contracts>();

/// `GET /app/contracts/{contractId}/memberdocuments/{documentId}/versions`
pub const MEMBER_DOCUMENT_VERSIONS: HistoryEndpoint = version_list_endpoint::<MemberDocuments>();

/// `GET /app/contracts/{contractId}/memberdocuments/{documentId}/versions/{version}`
pub const MEMBER_DOCUMENT_VERSION: HistoryEndpoint = single_version_endpoint::<MemberDocuments>();

/// `GET /app/contracts/{contractId}/userdocuments/{documentId}/versions`
pub const USER_DOCUMENT_VERSIONS: HistoryEndpoint = version_list_endpoint::<UserDocuments>();

/// `GET /app/contracts/{contractId}/userdocuments/{documentId}/versions/{version}`
pub const USER_DOCUMENT_VERSION: HistoryEndpoint = single_version_endpoint::<UserDocuments>();

/// A version of a draft.
#[derive(JsonSchema)]
pub struct DraftVersion {
    /// The transaction that wrote this version, as `<view>.<seqno>`.
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    pub version: String,
    /// The time in Unix seconds, according to the node's clock.
    pub time: Option<i64>,
    /// The member or user who wrote this version.
    pub by: Option<Principal>,
}

/// A version of a draft, including its content.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct WholeDraftVersion {
    /// The contract or document ID.
    pub id: String,
    /// The version's transaction, time and author.
    #[schemars(flatten)]
    pub version: DraftVersion,
    /// The contract that a document belongs to.
    pub contract_id: Option<String>,
    /// The draft's content.
    pub data: Value,
    /// The terms, if the draft is a contract.
    pub terms: Option<Terms>,
    /// The labels, if the draft is a user document.
    pub labels: Option<Value>,
    /// The approvers, if the draft is a user document.
    pub approvers: Option<Value>,
}

/// A kind of draft whose version history can be read.
trait VersionedDraft {
    const KIND: DraftKind;
    /// Name of the path parameter that holds the draft's ID.
    const ID: &'static str;
    /// The path segment that follows the contract ID. Empty for contract drafts.
    const COLLECTION: &'static str;
}

struct Contracts;

struct MemberDocuments;

struct UserDocuments;

impl VersionedDraft for Contracts {
    const KIND: DraftKind = CONTRACT;
    const ID: &'static str = "contractId";
    const COLLECTION: &'static str = "";
}

impl VersionedDraft for MemberDocuments {
    const KIND: DraftKind = MEMBER_DOCUMENT;
    const ID: &'static str = "documentId";
    const COLLECTION: &'static str = "memberdocuments";
}

impl VersionedDraft for UserDocuments {
    const KIND: DraftKind = USER_DOCUMENT;
    const ID: &'static str = "documentId";
    const COLLECTION: &'static str = "userdocuments";
}

const fn version_list_endpoint<D: VersionedDraft>() -> HistoryEndpoint {
    HistoryEndpoint {
        location: location::<D>,
        respond: respond_list::<D>,
        entry: version_entry,
        body: HistoryPage::<DraftVersion>::schema,
    }
}

const fn single_version_endpoint<D: VersionedDraft>() -> HistoryEndpoint {
    HistoryEndpoint {
        location: location::<D>,
        respond: respond_one::<D>,
        entry: version_entry,
        body: WholeDraftVersion::schema,
    }
}

fn location<D: VersionedDraft>(input: &Input) -> (String, Vec<u8>) {
    (D::KIND.drafts.name.to_owned(), input.param(D::ID).into())
}

/// Returns a page of draft versions with their times and authors, but without their contents.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
fn respond_list<D: VersionedDraft>(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    writes: &dyn WriteHistory,
) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let contract = encode_url_component(input.param("contractId"));
    let path = match D::COLLECTION {
        "" => format!("/app/contracts/{contract}/versions"),
        documents => {
            format!("/app/contracts/{contract}/{documents}/{}/versions", encode_url_component(input.param(D::ID)))
        }
    };
    let entry = |write: &Write| Ok(Value::Object(summary(write)));
    respond_page(input, writes, entry, &path, "")
}

/// Returns the contents of one draft version.
///
/// # Errors
/// Any error from [`authorise`]; 404 `VersionNotFound`; a ledger error.
fn respond_one<D: VersionedDraft>(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    writes: &dyn WriteHistory,
) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let id = input.param(D::ID);
    let version = input.param("version");
    let wanted = version.parse::<TxId>().ok().filter(|wanted| wanted.seqno > 0);
    let found = wanted.map(|wanted| writes.page(wanted.seqno, wanted.seqno, 1)).transpose()?;
    // A write with an empty value is a removal, not a version.
    let found = found.and_then(|page| page.writes.into_iter().next()).filter(|write| !write.value.is_empty());
    let Some(write) = found.filter(|write| wanted.is_some_and(|wanted| wanted.view == write.view)) else {
        let message = format!("No draft of {} '{id}' exists at version {version}.", D::KIND.noun);
        return Err(ApiError::not_found(codes::VERSION_NOT_FOUND, message).into());
    };
    let mut whole = Map::from_iter([("id".to_owned(), id.into())]);
    whole.extend(summary(&write));
    if let Value::Object(record) = D::KIND.drafts.parse(&write.value)? {
        for (name, value) in record {
            whole.entry(name).or_insert(value);
        }
    }
    Ok(Output::json(&whole.into()))
}

/// Returns a draft's version, time and author.
fn summary(write: &Write) -> Map<String, Value> {
    let mut summary = Map::new();
    summary.insert("version".into(), format!("{}.{}", write.view, write.seqno).into());
    add_some(&mut summary, "time", write.time);
    add_some(&mut summary, "by", write.author().map(|by| json!(by)));
    summary
}

fn version_entry(_: &mut Tx, _: &Caller, _: &Input, write: &Write) -> Result<Value> {
    Ok(summary(write).into())
}
