//! The endpoints with which members and users read a contract's questions.

use crypto::Digest;
use handler::{
    Caller, Input, Output, Result,
    paging::{ListOrder, PageFields, Paging, Selection},
};
use kv::Tx;
use protocol::api::{ChargedRuns, RunStatus};
use schemars::JsonSchema;
use serde::Serialize;

use super::progress::StatusReader;
use crate::{
    authorisation::authorise,
    history::{encode_url_component, invalid_query_value},
    run_record::{RunRecord, index::RunIndex, table},
    terms,
    uptime::Instant,
};

/// A contract's questions, or the requested part of them.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "QuestionList")]
pub struct RunList {
    value: Vec<RunStatus>,
    #[serde(flatten)]
    page: PageFields,
    /// The number of charged questions for each asker and analysis, over the whole contract. Present on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    charged: Option<Vec<ChargedRuns>>,
}

/// `GET /app/contracts/{contractId}/questions?limit=&after=&order=&ids=&state=&fingerprint=&charged=`: lists a
/// contract's questions with their states. `oldest` and `newest` order the questions by the time at which they were
/// asked.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter.
pub fn list_runs(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<RunList>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let paging = Paging::parse(input)?;
    let fingerprint = fingerprint(input)?;
    let now = now(tx, input)?;
    let table = table(contract).name;
    let Selection { ids, last } = if paging.only_open {
        Selection::complete(RunRecord::open(tx, contract, &now)?.into_iter().map(|(id, _)| id))
    } else if paging.ids.is_some() || (paging.order == ListOrder::Id && fingerprint.is_none()) {
        paging.select_by_id(tx, &[&table])
    } else {
        RunIndex::read(tx, contract).page(&paging, fingerprint.as_ref())
    };
    let mut reader = StatusReader::new(contract, &now, input.now);
    let value = ids.iter().map(|id| reader.read(tx, id)).collect::<Result<_>>()?;
    let path = format!("/app/contracts/{}/questions", encode_url_component(contract));
    let filter = fingerprint.map(|fingerprint| format!("&fingerprint={}", hex::encode(fingerprint)));
    let wants_charged = input.query.get("charged") == Some("true");
    Output::from_body(&RunList {
        value,
        page: paging.fields(Some(tx.len(&table)), last.as_ref(), &path, &filter.unwrap_or_default()),
        charged: wants_charged.then(|| RunIndex::read(tx, contract).charged()),
    })
}

/// `GET /app/contracts/{contractId}/questions/{questionId}`: returns a question with its state.
///
/// # Errors
/// Any error from [`authorise`]; 404 `QuestionNotFound`.
pub fn get_run(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<RunStatus>> {
    authorise(tx, caller)?;
    let id = input.param("questionId");
    let now = now(tx, input)?;
    Output::from_body(&StatusReader::new(input.param("contractId"), &now, input.now).read(tx, id)?)
}

fn now(tx: &mut Tx, input: &Input) -> Result<Instant> {
    Ok(Instant { date: terms::time(tx, input.param("contractId"), input.now)?, uptime: None })
}

fn fingerprint(input: &Input) -> Result<Option<Digest>> {
    let parse = |text: &str| {
        let digest = hex::decode(text).ok().and_then(|bytes| Digest::try_from(bytes).ok());
        digest.ok_or_else(|| invalid_query_value("fingerprint must be a SHA-256 hash in 64 hexadecimal digits"))
    };
    input.query.get("fingerprint").map(parse).transpose()
}
