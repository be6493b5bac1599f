//! Contract budgets, which a workload charges before computing, and the analyses that the data owners have approved.
//!
//! The service only does the accounting. The workload must add the noise that corresponds to the charged amount, and
//! release only one result per charge.

use std::collections::BTreeMap;

use connection::Answer;
use protocol::api::BudgetStatus;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{parse, unix_time};
use crate::{CleanRoom, Committed, Result, path::segment};

/// The response to a budget charge. Amounts are in thousandths, keyed by budget name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Charged {
    /// The remaining amount of each charged budget.
    pub left: BTreeMap<String, u64>,
    /// The exact remaining amounts, such as `0.000009`, for budgets where thousandths are too coarse.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_left: BTreeMap<String, String>,
    /// Warnings about budgets whose spending has reached the threshold set in the terms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// ID of the transaction that recorded the charge.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction_id: Option<String>,
    /// Whether this request repeats a previous request with the same workload-supplied ID. If so, the budgets were
    /// charged only for the previous request.
    ///
    /// The workload may already have released a result for that charge, so it must release only the result that it
    /// stored for the previous request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
}

/// A run of an approved analysis, for which the budgets have been charged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct QueryRun {
    /// The approved analysis.
    pub analysis: QueryText,
    /// The parameter values, which the service has checked to be complete and within the approved ranges.
    pub parameters: Map<String, Value>,
    /// Hex SHA-256 digest of the approved document's data.
    pub digest: String,
    /// The amounts charged for this run, in thousandths. The workload must add enough noise for these amounts.
    pub amounts: BTreeMap<String, u64>,
    /// The exact amounts, such as `0.000001`, where thousandths are too coarse.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exact_amounts: BTreeMap<String, String>,
    /// The state of the charged budgets after this run.
    #[serde(flatten)]
    pub charged: Charged,
}

/// The source of an approved analysis.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct QueryText {
    /// The analysis language, such as `sql`.
    pub language: String,
    /// The source text to run.
    pub text: String,
    /// The minimum number of people that a group must contain to appear in a result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smallest_group: Option<u64>,
    /// The approved inputs, limits and output store, if the analysis is a job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<Value>,
}

#[derive(Deserialize)]
struct BudgetsResponse {
    budgets: Vec<BudgetStatus>,
}

impl CleanRoom {
    /// Fetches the contract's budgets and their remaining amounts.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn budgets(&self) -> Result<Committed<Vec<BudgetStatus>>> {
        Ok(self.fetch::<BudgetsResponse>("budgets").await?.map(|answer| answer.budgets))
    }

    /// Charges `amounts`, in thousandths, to the named budgets. Either all budgets are charged or none is.
    ///
    /// `request` is an optional idempotency key, which can be any string. For ten minutes, repeats with the same key
    /// are charged only once and are marked as [`Charged::repeated`]. Without a key, a repeat after a lost response is
    /// still charged only once.
    ///
    /// # Errors
    /// See [`Self::secret`]. A 403 `BudgetExhausted` error gives the budget and its remaining amount.
    pub async fn charge(
        &self,
        amounts: &BTreeMap<String, u64>,
        purpose: Option<&str>,
        request: Option<&str>,
    ) -> Result<Committed<Charged>> {
        let mut data = json!({ "amounts": amounts });
        if let (Some(data), Some(purpose)) = (data.as_object_mut(), purpose) {
            data.insert("purpose".into(), purpose.into());
        }
        self.charge_data(&data, request).await
    }

    /// Charges for one run of an approved analysis, and returns its source with the validated parameters. `request` is
    /// an idempotency key, as for [`Self::charge`].
    ///
    /// # Errors
    /// See [`Self::charge`]. A 403 `ParameterNotApproved` error gives the parameter and its approved range.
    pub async fn run_query(
        &self,
        document: &str,
        parameters: &Map<String, Value>,
        request: Option<&str>,
    ) -> Result<Committed<QueryRun>> {
        let path = format!("analyses/{}/run", segment("analysis ID", document)?);
        let data = json!({ "parameters": parameters });
        let mut run: Committed<QueryRun> = parse(&self.send_charge(&path, &data, request).await?)?;
        run.transaction = run.value.charged.settle(run.transaction, request.is_some());
        Ok(run)
    }

    /// Like [`Self::charge`], but takes the request data in the service's JSON format.
    pub(crate) async fn charge_data(&self, data: &Value, request: Option<&str>) -> Result<Committed<Charged>> {
        let mut charged: Committed<Charged> = parse(&self.send_charge("budgets/charge", data, request).await?)?;
        charged.transaction = charged.value.settle(charged.transaction, request.is_some());
        Ok(charged)
    }

    async fn send_charge(&self, rest: &str, data: &Value, request: Option<&str>) -> Result<Answer> {
        let path = self.path(rest)?;
        let body = self.credentials.signed_body(data, unix_time().as_millis()).await?;
        self.send_once(&format!("{path} {data}"), path.clone(), body, request).await
    }
}

impl Charged {
    /// Stores and returns the ID of the transaction that recorded the charge. For a repeated request, this is the
    /// transaction of the original request.
    ///
    /// `repeated` is set only if the workload supplied its own request ID (`has_id`). Otherwise, the sidecar repeats a
    /// request only if the workload never received the response, so the workload cannot have used the charge yet.
    fn settle(&mut self, answered: Option<kv::TxId>, has_id: bool) -> Option<kv::TxId> {
        let earlier = self.transaction_id.as_ref().and_then(|id| id.parse().ok());
        self.repeated = has_id && earlier.is_some();
        let counted = earlier.or(answered);
        self.transaction_id = counted.map(|id| id.to_string());
        counted
    }
}
