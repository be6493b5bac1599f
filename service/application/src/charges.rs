//! Charges: amounts that clean rooms take from the budgets of their contract before they compute, directly or by running an approved
//! analysis.
//!
//! The consent, the approval, the sums of the budgets and the record are one transaction, so budgets are never exceeded, however
//! many clean rooms ask at once. The service counts; the agreed program adds the noise that an amount stands for.

use std::collections::{BTreeMap, BTreeSet};

use handler::{ApiError, Caller, Input, Output, Result, to_js_text};
use kv::{Tx, TxId};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;

use crate::{
    analyses::{self, Approved},
    attested::{
        AdmittedRequest, AttestedContext, AttestedRequest, AttestedResult, HandlerError, authorise_or_verify,
        charge_digest, policy_difference, record_charge,
    },
    authorisation::authorise,
    history::{HistoryError, Keys, LedgerHistory, Search, encode, number, page_size, parsed},
    idempotency::{self, Effect},
    option_status::{NOT_ACCEPTED, require_consent},
    records::{ACCEPTED_CONTRACTS, CHARGES, JsonFields, add_some, invalid, lossy},
    terms::{
        self, Lineage, Moment, RemainingBudget,
        spending::{self, Amounts},
    },
    uptime::{Instant, Uptime},
};

/// Longest purpose of a charge, in characters.
const MAX_PURPOSE_CHARS: usize = 500;

/// Default and largest number of charges on a page.
const PER_PAGE: usize = 100;
const MAX_PER_PAGE: usize = 1000;

/// `POST /app/contracts/{contractId}/budgets/charge`: charges amounts for a clean room that meets the policy of the contract. It
/// signs `{amounts, purpose?}` with the key that its evidence binds. A request with the same id counts once.
///
/// # Errors
/// Those of evidence and of the signature; 400 `InvalidInput`, 404 `BudgetNotFound`, 403 `BudgetExhausted` or `AnalysisNeeded`, and
/// those of the consent and the terms of the contract.
pub fn charge_budgets(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let (request, data) = signed_request(tx, caller, input, context)?;
    let wanted = Wanted::read(&data)?;
    let charge = Charge {
        amounts: wanted.amounts,
        purpose: wanted.purpose,
        run: None,
    };
    charge.answer(tx, &request, context, Map::new())
}

/// `POST /app/contracts/{contractId}/analyses/{documentId}/run`: charges one run of an approved analysis, and returns its text with
/// the checked parameters. The clean room signs `{parameters}`.
///
/// # Errors
/// As [`charge_budgets`]; 403 `UserDocumentNotAccepted`, `UserDocumentRuntimeOptionDisabled`, `NotAnAnalysis`, `OwnerNotAsked` or
/// `ParameterNotApproved`.
pub fn run_analysis(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let (request, data) = signed_request(tx, caller, input, context)?;
    let given = match data.get("parameters") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(given)) => given.clone(),
        Some(_) => return Err(invalid("parameters must be an object that maps names to values.").into()),
    };
    let run = Run::of(tx, request.contract(), input.param("documentId"), &given)?;
    let answer = run.shown();
    run.charge().answer(tx, &request, context, answer)
}

/// Charges the run that answers a question, and returns what [`run_analysis`] returns.
///
/// # Errors
/// As [`run_analysis`], without those of evidence.
pub(crate) fn begin_question(
    tx: &mut Tx,
    request: &AdmittedRequest,
    context: &AttestedContext,
    asked: AskedRun<'_>,
) -> AttestedResult {
    let run = Run::of_question(tx, request.contract(), asked)?;
    let answer = run.shown();
    run.charge().answer(tx, request, context, answer)
}

/// Returns what [`begin_question`] has returned, for a question that `charged` has charged.
///
/// # Errors
/// As [`run_analysis`], without those of evidence.
pub(crate) fn repeat_question(
    tx: &mut Tx,
    lineage: &Lineage,
    asked: AskedRun<'_>,
    charged: Option<TxId>,
) -> AttestedResult {
    let run = Run::of_question(tx, &lineage.contract, asked)?;
    let mut answer = run.shown();
    let mut budgets = spending::status(tx, lineage)?;
    budgets.retain(|budget| run.approved.analysis.amounts().contains_key(&budget.name));
    put_left(&mut answer, &budgets);
    put_earlier(&mut answer, charged.map(|charged| charged.to_string()));
    Ok(Output::json(&answer.into()).into())
}

/// `POST /app/contracts/{contractId}/budgets`: the budgets of an accepted contract and what is left of them, for clean rooms, members
/// and users.
///
/// # Errors
/// As [`authorise`]; without credentials those of evidence; 404 `ContractNotAccepted`.
pub fn list_budgets(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let contract = input.param("contractId");
    authorise_or_verify(tx, caller, input, contract, context)?;
    if !tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()) {
        return Err(ApiError::not_found(NOT_ACCEPTED.0, NOT_ACCEPTED.1).into());
    }
    let lineage = Lineage::read(tx, contract)?;
    let budgets = spending::status(tx, &lineage)?;
    Ok(Output::json(&json!({ "budgets": budgets })).into())
}

/// Verifies the evidence of a request and the signature over its data, and returns both. Evidence alone charges nothing: others may
/// have seen it.
pub(crate) fn signed_request(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &AttestedContext,
) -> Result<(AdmittedRequest, Value), HandlerError> {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    let verified = request.verify(tx, context, input.param("contractId"), None)?;
    let data = request.signed_data()?;
    Ok((verified, data))
}

/// The signed data of a direct charge.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    amounts: Amounts,
    purpose: Option<String>,
}

impl Wanted {
    fn read(data: &Value) -> Result<Self> {
        let wrong = |why: serde_json::Error| {
            invalid(format!(
                "The request must contain amounts, keyed by budget name: {why}."
            ))
        };
        let wanted = Self::deserialize(data).map_err(wrong)?;
        if wanted.amounts.is_empty() {
            return Err(invalid(
                "amounts is empty. Specify at least one budget and the amount to charge.",
            ));
        }
        if let Some((name, _)) = wanted.amounts.iter().find(|(_, amount)| !analyses::is_amount(**amount)) {
            return Err(invalid(format!("The amount for {name:?} must be greater than zero.")));
        }
        let is_long = |purpose: &String| purpose.chars().count() > MAX_PURPOSE_CHARS;
        if wanted.purpose.as_ref().is_some_and(is_long) {
            return Err(invalid(format!(
                "purpose must not exceed {MAX_PURPOSE_CHARS} characters."
            )));
        }
        Ok(wanted)
    }
}

/// What a clean room charges, and for what.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Charge {
    amounts: Amounts,
    /// In the words of the program.
    purpose: Option<String>,
    run: Option<Run>,
}

/// A run of an approved analysis.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    document: String,
    approved: Approved,
    parameters: Map<String, Value>,
    /// Id of the question that it answers.
    question: Option<String>,
}

/// The run that a question asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AskedRun<'a> {
    /// Id of the question.
    pub(crate) question: &'a str,
    /// Id of the document with the analysis.
    pub(crate) document: &'a str,
    pub(crate) parameters: &'a Map<String, Value>,
}

/// Result of a charge.
struct Charged {
    /// The charged budgets.
    budgets: Vec<RemainingBudget>,
    /// The transaction that has counted an earlier attempt of the same request.
    earlier: Option<String>,
    time: Moment,
}

impl Run {
    fn of(tx: &mut Tx, contract: &str, document: &str, given: &Map<String, Value>) -> Result<Self> {
        let approved = Approved::read(tx, contract, document)?;
        let parameters = approved.analysis.check_parameters(given)?;
        Ok(Self {
            document: document.to_owned(),
            approved,
            parameters,
            question: None,
        })
    }

    fn of_question(tx: &mut Tx, contract: &str, asked: AskedRun<'_>) -> Result<Self> {
        let run = Self::of(tx, contract, asked.document, asked.parameters)?;
        Ok(Self {
            question: Some(asked.question.to_owned()),
            ..run
        })
    }

    /// Returns what the program needs, for the answer to its request.
    fn shown(&self) -> Map<String, Value> {
        let mut shown = Map::new();
        shown.insert("analysis".into(), self.approved.analysis.shown());
        shown.insert("parameters".into(), self.parameters.clone().into());
        shown.insert("digest".into(), self.approved.digest.as_str().into());
        let names = ["amounts", "exactAmounts"];
        let amounts = self.approved.analysis.amounts();
        put_amounts(&mut shown, names, amounts, Amount::thousandths_up);
        shown
    }

    fn charge(self) -> Charge {
        Charge {
            amounts: self.approved.analysis.amounts().clone(),
            purpose: None,
            run: Some(self),
        }
    }
}

impl Charge {
    /// Adds the amounts to their budgets, unless that was done for an earlier attempt of the same request. `request` is the digest in
    /// the record.
    ///
    /// # Errors
    /// Those of the consent and the terms of the contract; 404 `BudgetNotFound`; 403 `OwnerNotAsked`, `AnalysisNeeded` or
    /// `BudgetExhausted`.
    fn count(
        &self,
        tx: &mut Tx,
        contract: &str,
        request: Option<&str>,
        (clock, uptime): (u64, Option<Uptime>),
    ) -> Result<Charged> {
        let lineage = require_consent(tx, contract, clock)?;
        let terms = &lineage.in_force.terms;
        let time = terms::time_under(tx, terms, clock)?;
        let now = Instant { date: time, uptime };
        for name in self.amounts.keys() {
            let budget = spending::find(contract, terms, name)?;
            if budget.only_approved && self.run.is_none() {
                let message = format!(
                    "Budget '{name}' in contract '{contract}' can only be charged by approved analyses \
                     (terms.budgets). Run an approved analysis instead."
                );
                return Err(ApiError::forbidden("AnalysisNeeded", message));
            }
        }
        if let Some(run) = &self.run {
            run.approved.check_owners(tx, &lineage.in_force)?;
            run.approved.analysis.check_run(time, run.question.is_some())?;
        }
        if let Some(request) = request
            && let Some(earlier) = idempotency::find_earlier(tx, Effect::Charge, contract, request, &now)?
        {
            let mut budgets = spending::status(tx, &lineage)?;
            budgets.retain(|budget| self.amounts.contains_key(&budget.name));
            return Ok(Charged {
                budgets,
                earlier: Some(earlier.to_string()),
                time,
            });
        }
        let budgets = spending::spend(tx, &lineage, &self.amounts)?;
        if let Some(request) = request {
            idempotency::remember(tx, Effect::Charge, contract, request, &now);
        }
        Ok(Charged {
            budgets,
            earlier: None,
            time,
        })
    }

    /// Counts the charge and records it, unless it was recorded for an earlier attempt. `answer` has the further members of the answer.
    fn answer(
        self,
        tx: &mut Tx,
        request: &AdmittedRequest,
        context: &AttestedContext,
        mut answer: Map<String, Value>,
    ) -> AttestedResult {
        let contract = request.contract();
        let mut record = self.statements();
        if is_reviewed(tx, contract)? {
            record.shift_remove("purpose");
        }
        // A program can choose an id that others guess, so the digest covers only what the record says. A question is charged once, as its
        // own record tells.
        let of_question = self.run.as_ref().is_some_and(|run| run.question.is_some());
        let digest = charge_digest(request, &to_js_text(&Value::Object(record.clone()))).filter(|_| !of_question);
        let charged = self.count(tx, contract, digest.as_deref(), context.clocks())?;
        put_left(&mut answer, &charged.budgets);
        let warnings: Vec<String> = charged.budgets.iter().filter_map(RemainingBudget::warning).collect();
        if !warnings.is_empty() {
            answer.insert("warnings".into(), json!(warnings));
        }
        if let Some(earlier) = charged.earlier {
            put_earlier(&mut answer, Some(earlier));
            return Ok(Output::json(&answer.into()).into());
        }
        put_left(&mut record, &charged.budgets);
        record.insert("time".into(), charged.time.to_string().into());
        if digest.is_some() || of_question {
            context.instant(charged.time).note_in(&mut record);
        }
        add_some(&mut record, "request", digest);
        Ok(record_charge(
            tx,
            context,
            request,
            record,
            Output::json(&answer.into()),
        )?)
    }

    /// Returns what the record says of the charge.
    fn statements(&self) -> Map<String, Value> {
        let mut statements = Map::new();
        if let Some(run) = &self.run {
            statements.insert("analysis".into(), run.document.as_str().into());
            statements.insert("digest".into(), run.approved.digest.as_str().into());
            statements.insert("parameters".into(), run.parameters.clone().into());
            add_some(&mut statements, "question", run.question.as_deref());
        }
        add_some(&mut statements, "purpose", self.purpose.as_deref());
        put_amounts(
            &mut statements,
            ["amounts", "exactAmounts"],
            &self.amounts,
            Amount::thousandths_up,
        );
        statements
    }
}

/// Adds amounts to a record or answer: in thousandths, and exactly where these are too coarse.
fn put_amounts(into: &mut Map<String, Value>, [name, exact]: [&str; 2], amounts: &Amounts, round: fn(Amount) -> u64) {
    let rounded: BTreeMap<&String, u64> = amounts.iter().map(|(name, amount)| (name, round(*amount))).collect();
    into.insert(name.into(), json!(rounded));
    let finer = amounts
        .iter()
        .filter_map(|(name, amount)| Some((name, amount.finer()?)));
    let finer: BTreeMap<&String, Amount> = finer.collect();
    if !finer.is_empty() {
        into.insert(exact.into(), json!(finer));
    }
}

/// Adds what is left of budgets, by their names.
fn put_left(into: &mut Map<String, Value>, budgets: &[RemainingBudget]) {
    let left = budgets.iter().map(|budget| (budget.name.clone(), budget.rest()));
    put_amounts(into, ["left", "exactLeft"], &left.collect(), Amount::thousandths);
}

/// Says that a charge was counted before, and by which transaction. The program may have given out a result for the first answer already.
fn put_earlier(into: &mut Map<String, Value>, transaction: Option<String>) {
    add_some(into, "transactionId", transaction);
    into.insert("repeated".into(), true.into());
}

/// Returns the exact amounts of a record.
fn amounts_in(record: &Value, [name, exact]: [&str; 2]) -> Value {
    let mut amounts = record.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
    let finer = record.get(exact).and_then(Value::as_object).into_iter().flatten();
    amounts.extend(finer.map(|(name, amount)| (name.clone(), amount.clone())));
    amounts.into()
}

/// Returns whether results of the contract leave only by approval. A program could tell a result as the purpose of a charge, so
/// such a purpose does not reach the ledger.
fn is_reviewed(tx: &mut Tx, contract: &str) -> Result<bool> {
    Ok(terms::of_contract(tx, contract)?.results.is_some())
}

/// Returns the exact amounts of the record of a charge, by the names of budgets.
#[must_use]
pub fn exact_amounts(record: &Value) -> BTreeMap<String, Amount> {
    serde_json::from_value(amounts_in(record, ["amounts", "exactAmounts"])).unwrap_or_default()
}

/// Returns the amounts in a record: `0.500 of privacy of vitals-2025`.
pub fn amounts_in_words(record: &Value) -> String {
    let amounts = exact_amounts(record);
    let amounts: Vec<String> = amounts
        .iter()
        .map(|(name, amount)| format!("{amount} of {name}"))
        .collect();
    if amounts.is_empty() {
        "nothing".into()
    } else {
        amounts.join(", ")
    }
}

// Lists of charges.

/// `GET /app/contracts/{contractId}/charges?to_seqno=&limit=`: the charges of a contract, newest first, each with its transaction and
/// what it left. Those of the contracts that it has replaced are among them, since its budgets go on with their sums.
///
/// # Errors
/// As [`authorise`]; 400 `InvalidQueryParameterValue` that names the parameter; an error of the ledger.
pub fn list_charges(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    ledger: &dyn LedgerHistory,
) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let to = number(input, "to_seqno")?.unwrap_or(input.committed.seqno);
    let limit = page_size(input, PER_PAGE, MAX_PER_PAGE)?;
    let contracts: BTreeSet<Vec<u8>> = terms::lineage(tx, contract)?.into_iter().map(Into::into).collect();
    let keys = |table: &str| {
        if table == CHARGES {
            Keys::Only(&contracts)
        } else {
            Keys::None
        }
    };
    let (transactions, next) = ledger.search(&Search {
        to,
        since: None,
        at_most: limit,
        keys: &keys,
    })?;
    let mut charges = Vec::new();
    for transaction in &transactions {
        let written = contracts.iter().find_map(|charged| {
            let record = transaction.writes.get(CHARGES, charged).flatten()?;
            Some((lossy(charged), record))
        });
        let Some((charged, record)) = written else { continue };
        let mut charge = Map::new();
        charge.insert("seqno".into(), transaction.tx_id.seqno.into());
        charge.insert("transactionId".into(), transaction.tx_id.to_string().into());
        if charged != contract {
            charge.insert("contractId".into(), charged.into());
        }
        if let Value::Object(record) = parsed(record) {
            charge.extend(record);
        }
        charges.push(Value::Object(charge));
    }
    let mut body = Map::new();
    body.insert("value".into(), charges.into());
    let link = |next| {
        format!(
            "/app/contracts/{}/charges?to_seqno={next}&limit={limit}",
            encode(contract)
        )
    };
    add_some(&mut body, "nextLink", next.map(link));
    Ok(Output::json(&body.into()))
}

// Verification by auditors.

/// Returns the budgets of a contract, each with all that was spent of it, also under the contracts that this one has replaced.
///
/// # Errors
/// 500 if a record is invalid.
pub fn sums(tx: &mut Tx, contract: &str) -> Result<Vec<(RemainingBudget, Amount)>> {
    let lineage = Lineage::read(tx, contract)?;
    let budgets = spending::status(tx, &lineage)?;
    let with_sum = |budget: RemainingBudget| Ok((budget.clone(), spending::spent(tx, &lineage, &budget.name)?));
    budgets.into_iter().map(with_sum).collect()
}

/// Compares a record of [`CHARGES`] with the state that it was written on: there was consent, the analysis was approved with these
/// parameters and amounts, and the sums are right. Returns a description of the first difference. The sums
/// ([`crate::terms::BUDGETS`]) are written to `tx` as the service had to write them.
///
/// # Errors
/// 500 if a record of the state is invalid.
pub fn inconsistency(tx: &mut Tx, contract: &str, record: &Value) -> Result<Option<String>> {
    let (time, clock) = terms::recorded_time(record);
    if time != Some(terms::time(tx, contract, clock)?) {
        return Ok(Some(
            "the record has no timestamp, or is dated before the latest signed request".into(),
        ));
    }
    let charge = match recorded(tx, contract, record) {
        Ok(charge) => charge,
        Err(why) => return Ok(Some(why.message)),
    };
    let stated = charge.statements();
    if let Some((name, expected)) = stated
        .iter()
        .find(|(name, expected)| record.get(*name) != Some(*expected))
    {
        return Ok(Some(format!(
            "{name} is {}, but the approved analysis specifies {expected}",
            record.get(name).unwrap_or(&Value::Null)
        )));
    }
    let request = record.text("request");
    let uptime = Instant::of_record(time.unwrap_or_default(), record).uptime;
    let charged = match charge.count(tx, contract, request, (clock, uptime)) {
        Ok(charged) => charged,
        Err(why) => return Ok(Some(why.message)),
    };
    if let Some(earlier) = charged.earlier {
        return Ok(Some(format!("the request was already counted in {earlier}")));
    }
    let mut expected = Map::new();
    put_left(&mut expected, &charged.budgets);
    if let Some((name, expected)) = expected
        .iter()
        .find(|(name, expected)| record.get(*name) != Some(*expected))
    {
        let found = record.get(name).unwrap_or(&Value::Null);
        return Ok(Some(format!(
            "the charges leave {expected}, but the record shows {found}"
        )));
    }
    policy_difference(tx, contract, record, clock)
}

/// Returns the charge that a record is about.
fn recorded(tx: &mut Tx, contract: &str, record: &Value) -> Result<Charge> {
    if let Some(document) = record.text("analysis") {
        let none = Map::new();
        let given = record.get("parameters").and_then(Value::as_object).unwrap_or(&none);
        let run = Run::of(tx, contract, document, given)?;
        let question = record.text("question").map(str::to_owned);
        return Ok(Run { question, ..run }.charge());
    }
    let amounts = amounts_in(record, ["amounts", "exactAmounts"]);
    let purpose = record.text("purpose");
    let Wanted { amounts, purpose } = Wanted::read(&json!({ "amounts": amounts, "purpose": purpose }))?;
    Ok(Charge {
        amounts,
        purpose,
        run: None,
    })
}

#[cfg(test)]
mod tests;
