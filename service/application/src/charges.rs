//! Budget charges: amounts that clean rooms deduct from their contract's budgets before computing, either directly or
//! by running an approved analysis.
//!
//! The consent check, the approval check, the budget update and the charge record form a single transaction, so
//! concurrent clean rooms can never overspend a budget. The service only does the accounting. The agreed workload adds
//! the noise that corresponds to the amount charged.

use std::collections::{BTreeMap, BTreeSet};

use handler::{ApiError, Caller, Input, Output, Result, to_js_text};
use kv::{Tx, TxId, lossy};
use protocol::{api::BudgetStatus, codes, terms::format_amount};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedOutput, AttestedRequest, AttestedResult, HandlerError,
        authorise_or_verify, charge_digest,
        hold::{Hold, Validity},
        policy_difference, record_charge,
    },
    authorisation::authorise,
    countersigning::require_no_departure,
    history::{
        HistoryError, Keys, LedgerHistory, Search, encode_url_component, page_size, parse_or_null, query_number,
    },
    idempotency::{Effect, Slot},
    option_status::{NOT_ACCEPTED, require_consent},
    queries::{self, ApprovedQuery},
    records::{ACCEPTED_CONTRACTS, CHARGES, RecordedCharge, add_some, invalid},
    terms::{
        self, Lineage, Moment,
        spending::{self, Amounts},
    },
    trusted_host,
    uptime::{Instant, Uptime},
};

/// Maximum length of a charge's purpose, in characters.
const MAX_PURPOSE_CHARS: usize = 500;

const REPEATED: &str = "repeated";

const DEFAULT_PER_PAGE: usize = 100;
const MAX_PER_PAGE: usize = 1000;

/// `POST /app/contracts/{contractId}/budgets/charge`: charges budgets on behalf of a clean room that meets the
/// contract's policy. The clean room signs `{amounts, purpose?}` with the key bound to its evidence. Retries with the
/// same request ID are charged only once.
///
/// # Errors
/// Evidence and signature errors; 400 `InvalidInput`; 404 `BudgetNotFound`; 403 `BudgetExhausted`, `AnalysisNeeded`
/// or `TrustedHostNotAllowed`; errors from checking consent and the contract's terms.
pub fn charge_budgets(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let (request, data) = verify_signed_request(tx, caller, input, context)?;
    check_may_spend(tx, &request, context)?;
    let wanted = ChargeRequest::read(&data)?;
    let charge = Charge { amounts: wanted.amounts, purpose: wanted.purpose, run: None };
    charge.apply_once_countersigned(tx, &request, context, Map::new())
}

/// `POST /app/contracts/{contractId}/analyses/{documentId}/run`: charges one run of an approved analysis, and returns
/// its source text with the validated parameters. The clean room signs `{parameters}`.
///
/// # Errors
/// Any error from [`charge_budgets`]; 403 `UserDocumentNotAccepted`, `UserDocumentRuntimeOptionDisabled`,
/// `NotAnAnalysis`, `OwnerNotAsked`, `BudgetUnitMismatch` or `ParameterNotApproved`; 403 `QuestionNeeded` for a job.
pub fn run_query(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let (request, data) = verify_signed_request(tx, caller, input, context)?;
    check_may_spend(tx, &request, context)?;
    let given = match data.get("parameters") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(given)) => given.clone(),
        Some(_) => return Err(invalid("parameters must be an object that maps names to values.").into()),
    };
    let run = QueryRun::for_query(tx, request.contract(), input.param("documentId"), &given)?;
    let answer = run.response_fields();
    run.charge().apply_once_countersigned(tx, &request, context, answer)
}

/// Prevents a trusted host from using up the budgets that attested clean rooms depend on, with charges that no member
/// has asked for.
fn check_may_spend(tx: &mut Tx, request: &AdmittedRequest, context: &AttestedContext) -> Result {
    if !trusted_host::is_beside_hardware(tx, request, context.now())? {
        return Ok(());
    }
    Err(trusted_host::not_allowed(format!(
        "Contract {} also admits attested clean rooms, so a trusted host can charge its budgets only by answering a \
         member's query. To lift this restriction, replace the policy with one that admits only trusted hosts.",
        request.contract()
    )))
}

/// Charges the analysis run that answers a question, and returns the same response as [`run_query`].
///
/// # Errors
/// The same as [`run_query`], except for evidence errors.
pub(crate) fn begin_run(
    tx: &mut Tx,
    request: &AdmittedRequest,
    context: &AttestedContext,
    asked: RequestedRun<'_>,
) -> AttestedResult {
    let run = QueryRun::for_run(tx, request.contract(), asked)?;
    let answer = run.response_fields();
    run.charge().apply_and_respond(tx, request, context, answer)
}

/// Rebuilds the response of [`begin_run`] for a question that the transaction `charged` has already charged.
///
/// # Errors
/// The same as [`run_query`], except for evidence errors.
pub(crate) fn repeat_run(
    tx: &mut Tx,
    lineage: &Lineage,
    asked: RequestedRun<'_>,
    charged: Option<TxId>,
) -> AttestedResult {
    let run = QueryRun::for_run(tx, &lineage.contract, asked)?;
    let mut answer = run.response_fields();
    let mut budgets = spending::status(tx, lineage)?;
    budgets.retain(|budget| run.approved.analysis.amounts().contains_key(&budget.name));
    put_remaining(&mut answer, &budgets);
    mark_repeated(&mut answer, charged.map(|charged| charged.to_string()));
    Ok(Output::json(&answer.into()).into())
}

/// `POST /app/contracts/{contractId}/budgets`: lists an accepted contract's budgets and their remaining amounts.
/// Available to clean rooms, members and users.
///
/// # Errors
/// Any error from [`authorise`]; evidence errors for a caller without credentials; 404 `ContractNotAccepted`.
pub fn list_budgets(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let contract = input.param("contractId");
    authorise_or_verify(tx, caller, input, contract, context)?;
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Err(ApiError::not_found(NOT_ACCEPTED.0, NOT_ACCEPTED.1).into());
    }
    let lineage = Lineage::read(tx, contract)?;
    let budgets = spending::status(tx, &lineage)?;
    Ok(Output::json(&json!({ "budgets": budgets })).into())
}

/// Verifies a request's evidence and the signature over its data, and returns the admitted request and the data.
/// Evidence alone cannot authorise a charge, because others may have seen it.
pub(crate) fn verify_signed_request(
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

/// The signed payload of a request to charge budgets directly.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChargeRequest {
    amounts: Amounts,
    purpose: Option<String>,
}

impl ChargeRequest {
    fn read(data: &Value) -> Result<Self> {
        let wrong =
            |why: serde_json::Error| invalid(format!("The request must contain amounts, keyed by budget name: {why}."));
        let wanted = Self::deserialize(data).map_err(wrong)?;
        if wanted.amounts.is_empty() {
            return Err(invalid("amounts is empty. Specify at least one budget and the amount to charge."));
        }
        if let Some((name, _)) = wanted.amounts.iter().find(|(_, amount)| !queries::is_amount(**amount)) {
            return Err(invalid(format!("The amount for {name:?} must be greater than zero.")));
        }
        let is_long = |purpose: &String| purpose.chars().count() > MAX_PURPOSE_CHARS;
        if wanted.purpose.as_ref().is_some_and(is_long) {
            return Err(invalid(format!("purpose must not exceed {MAX_PURPOSE_CHARS} characters.")));
        }
        Ok(wanted)
    }
}

/// The amounts that a clean room charges, and the purpose or analysis run that they pay for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Charge {
    amounts: Amounts,
    /// Free-form purpose supplied by the workload.
    purpose: Option<String>,
    run: Option<QueryRun>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct QueryRun {
    document: String,
    approved: ApprovedQuery,
    parameters: Map<String, Value>,
    /// ID of the question that the run answers, if any.
    question: Option<String>,
}

/// The analysis run that a question requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestedRun<'a> {
    pub(crate) question: &'a str,
    /// ID of the user document that contains the analysis.
    pub(crate) document: &'a str,
    pub(crate) parameters: &'a Map<String, Value>,
}

struct ChargeOutcome {
    /// The charged budgets, with their remaining amounts.
    budgets: Vec<BudgetStatus>,
    /// ID of the transaction that already charged a previous attempt of the same request, if any.
    earlier: Option<String>,
    time: Moment,
}

impl QueryRun {
    fn for_query(tx: &mut Tx, contract: &str, document: &str, given: &Map<String, Value>) -> Result<Self> {
        let approved = ApprovedQuery::read(tx, contract, document)?;
        let parameters = approved.analysis.check_parameters(given)?;
        Ok(Self { document: document.to_owned(), approved, parameters, question: None })
    }

    fn for_run(tx: &mut Tx, contract: &str, asked: RequestedRun<'_>) -> Result<Self> {
        let run = Self::for_query(tx, contract, asked.document, asked.parameters)?;
        Ok(Self { question: Some(asked.question.to_owned()), ..run })
    }

    /// Returns the response fields that the workload needs to run the analysis.
    fn response_fields(&self) -> Map<String, Value> {
        let mut shown = Map::new();
        shown.insert("analysis".into(), self.approved.analysis.to_workload_json());
        shown.insert("parameters".into(), self.parameters.clone().into());
        shown.insert("digest".into(), self.approved.digest.as_str().into());
        let names = ["amounts", "exactAmounts"];
        let amounts = self.approved.analysis.amounts();
        put_amounts(&mut shown, names, amounts, Amount::thousandths_up);
        shown
    }

    fn charge(self) -> Charge {
        Charge { amounts: self.approved.analysis.amounts().clone(), purpose: None, run: Some(self) }
    }
}

impl Charge {
    /// Charges the amounts to their budgets, unless a previous attempt of the same request already did. `request` is
    /// the request digest stored in the charge record.
    ///
    /// # Errors
    /// Errors from checking consent and the contract's terms; 404 `BudgetNotFound`; 403 `OwnerNotAsked`,
    /// `AnalysisNeeded` or `BudgetExhausted`.
    fn apply_to_budgets(
        &self,
        tx: &mut Tx,
        contract: &str,
        request: Option<&str>,
        (clock, uptime): (u64, Option<Uptime>),
    ) -> Result<ChargeOutcome> {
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
                return Err(ApiError::forbidden(codes::ANALYSIS_NEEDED, message));
            }
        }
        if let Some(run) = &self.run {
            run.approved.check_owners(tx, &lineage.in_force)?;
            run.approved.analysis.check_language(tx, terms)?;
            run.approved.analysis.check_run(time, run.question.is_some())?;
        }
        let slot = request.map(|request| Slot::find(tx, Effect::Charge, contract, request, &now)).transpose()?;
        if let Some(Slot { earlier: Some(earlier), .. }) = slot {
            let mut budgets = spending::status(tx, &lineage)?;
            budgets.retain(|budget| self.amounts.contains_key(&budget.name));
            return Ok(ChargeOutcome { budgets, earlier: Some(earlier.to_string()), time });
        }
        let budgets = spending::spend(tx, &lineage, &self.amounts)?;
        if let Some(slot) = slot {
            slot.remember(tx);
        }
        Ok(ChargeOutcome { budgets, earlier: None, time })
    }

    /// Like [`Self::apply_and_respond`], but withholds the response until the contract's countersigners have signed.
    fn apply_once_countersigned(
        self,
        tx: &mut Tx,
        request: &AdmittedRequest,
        context: &AttestedContext,
        mut answer: Map<String, Value>,
    ) -> AttestedResult {
        let contract = request.contract();
        require_no_departure(tx, contract, None)?;
        let fields = to_js_text(&self.record_fields().into());
        let digest = charge_digest(request, &fields);
        match Hold::take(tx, context, request, &json!(["charge", digest, fields]), Validity::Fixed)? {
            Hold::Free => self.apply_and_respond(tx, request, context, answer),
            Hold::New(hold) => {
                let charged = self.apply_and_respond(tx, request, context, answer)?;
                // The ticket's item says whether an earlier request has paid for this one.
                let item = if charged.record().is_some() { "" } else { REPEATED };
                Ok(charged.withheld(hold.withhold(tx, context, item)?))
            }
            Hold::Renewed(why) => Ok(AttestedOutput::from(Output::empty()).withheld(why)),
            Hold::Signed { recorded, item, .. } => {
                let lineage = require_consent(tx, contract, context.now())?;
                let mut budgets = spending::status(tx, &lineage)?;
                budgets.retain(|budget| self.amounts.contains_key(&budget.name));
                put_remaining_with_warnings(&mut answer, &budgets);
                if item == REPEATED {
                    mark_repeated(&mut answer, None);
                } else {
                    answer.insert("transactionId".into(), recorded.to_string().into());
                }
                Ok(Output::json(&answer.into()).into())
            }
        }
    }

    /// Applies and records the charge, unless a previous attempt already recorded it, and builds the response. `answer`
    /// holds additional response fields.
    fn apply_and_respond(
        self,
        tx: &mut Tx,
        request: &AdmittedRequest,
        context: &AttestedContext,
        mut answer: Map<String, Value>,
    ) -> AttestedResult {
        let contract = request.contract();
        let mut record = self.record_fields();
        if requires_result_review(tx, contract)? {
            record.shift_remove("purpose");
        }
        // The request digest is public and a workload can choose a guessable request ID, so hash only the fields that
        // the charge record already discloses. A charge for a question needs no digest, because the question's own
        // record ensures that it is charged once.
        let of_question = self.run.as_ref().is_some_and(|run| run.question.is_some());
        let digest = charge_digest(request, &to_js_text(&Value::Object(record.clone()))).filter(|_| !of_question);
        let charged = self.apply_to_budgets(tx, contract, digest.as_deref(), context.clocks())?;
        put_remaining_with_warnings(&mut answer, &charged.budgets);
        if let Some(earlier) = charged.earlier {
            mark_repeated(&mut answer, Some(earlier));
            return Ok(Output::json(&answer.into()).into());
        }
        put_remaining(&mut record, &charged.budgets);
        record.insert("time".into(), charged.time.to_string().into());
        if digest.is_some() || of_question {
            context.instant(charged.time).add_uptime_to(&mut record);
        }
        add_some(&mut record, "request", digest);
        Ok(record_charge(tx, context, request, record, Output::json(&answer.into()))?)
    }

    /// Returns the fields that describe the charge in its ledger record.
    fn record_fields(&self) -> Map<String, Value> {
        let mut statements = Map::new();
        if let Some(run) = &self.run {
            statements.insert("analysis".into(), run.document.as_str().into());
            statements.insert("digest".into(), run.approved.digest.as_str().into());
            statements.insert("parameters".into(), run.parameters.clone().into());
            add_some(&mut statements, "question", run.question.as_deref());
        }
        add_some(&mut statements, "purpose", self.purpose.as_deref());
        put_amounts(&mut statements, ["amounts", "exactAmounts"], &self.amounts, Amount::thousandths_up);
        statements
    }
}

/// Adds amounts to a record or response, rounded to thousandths. Amounts that need more precision are also added
/// exactly, in a second field.
fn put_amounts(into: &mut Map<String, Value>, [name, exact]: [&str; 2], amounts: &Amounts, round: fn(Amount) -> u64) {
    let rounded: BTreeMap<&String, u64> = amounts.iter().map(|(name, amount)| (name, round(*amount))).collect();
    into.insert(name.into(), json!(rounded));
    let finer = amounts.iter().filter_map(|(name, amount)| Some((name, amount.finer()?)));
    let finer: BTreeMap<&String, Amount> = finer.collect();
    if !finer.is_empty() {
        into.insert(exact.into(), json!(finer));
    }
}

/// Adds the remaining amount of each budget, keyed by budget name.
fn put_remaining(into: &mut Map<String, Value>, budgets: &[BudgetStatus]) {
    let left = budgets.iter().map(|budget| (budget.name.clone(), budget.rest()));
    put_amounts(into, ["left", "exactLeft"], &left.collect(), Amount::thousandths);
}

fn put_remaining_with_warnings(into: &mut Map<String, Value>, budgets: &[BudgetStatus]) {
    put_remaining(into, budgets);
    let warnings: Vec<String> = budgets.iter().filter_map(low_budget_warning).collect();
    if !warnings.is_empty() {
        into.insert("warnings".into(), json!(warnings));
    }
}

fn low_budget_warning(budget: &BudgetStatus) -> Option<String> {
    let share = budget.warn_at.filter(|_| budget.is_low())?;
    let (name, rest, agreed) = (&budget.name, budget.rest(), budget.agreed());
    Some(format!("At least {share}% of budget '{name}' has been spent, leaving {rest} of {agreed}."))
}

/// Marks a response as a repeat of an existing charge and adds that charge's transaction ID. The mark tells the
/// workload that it may already have output a result for this charge.
fn mark_repeated(into: &mut Map<String, Value>, transaction: Option<String>) {
    add_some(into, "transactionId", transaction);
    into.insert(REPEATED.into(), true.into());
}

/// Reads the exact amounts from a record, preferring the `exact` field over the rounded field.
fn amounts_in(record: &Value, [name, exact]: [&str; 2]) -> Value {
    let mut amounts = record.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
    let finer = record.get(exact).and_then(Value::as_object).into_iter().flatten();
    amounts.extend(finer.map(|(name, amount)| (name.clone(), amount.clone())));
    amounts.into()
}

/// Returns whether the contract's results need review before they leave the clean room. If so, a charge's purpose is
/// kept out of the ledger, because a workload could use it to leak a result.
fn requires_result_review(tx: &mut Tx, contract: &str) -> Result<bool> {
    Ok(terms::read_terms(tx, contract)?.results.is_some())
}

/// Returns the exact amounts in a charge record, keyed by budget name, or `None` if they cannot be read.
pub fn exact_amounts(record: &Value) -> Option<BTreeMap<String, Amount>> {
    let are_objects = record.get("amounts")?.is_object() && record.get("exactAmounts").is_none_or(Value::is_object);
    serde_json::from_value(amounts_in(record, ["amounts", "exactAmounts"])).ok().filter(|_| are_objects)
}

/// Formats the amounts in a charge record as a comma-separated list of `AMOUNT of BUDGET`, such as `0.5 of privacy`,
/// or as `nothing` if there are none.
pub fn format_amounts(record: &Value) -> String {
    let Some(amounts) = exact_amounts(record) else {
        return "an unreadable amount".into();
    };
    let amounts: Vec<String> =
        amounts.iter().map(|(name, amount)| format!("{} of {name}", format_amount(*amount))).collect();
    if amounts.is_empty() { "nothing".into() } else { amounts.join(", ") }
}

// Listing charges.

/// `GET /app/contracts/{contractId}/charges?to_seqno=&limit=`: lists a contract's charges, newest first, each with its
/// transaction and the budget that remained. Charges under the contracts that this contract replaced are included,
/// because their spending carries over.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
pub fn list_charges(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    ledger: &dyn LedgerHistory,
) -> Result<Output, HistoryError> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let to = query_number(input, "to_seqno")?.unwrap_or(input.committed.seqno);
    let limit = page_size(input, DEFAULT_PER_PAGE, MAX_PER_PAGE)?;
    let contracts: BTreeSet<Vec<u8>> = terms::lineage(tx, contract)?.into_iter().map(Into::into).collect();
    let keys = |table: &str| {
        if table == CHARGES { Keys::Only(&contracts) } else { Keys::None }
    };
    let (transactions, next) = ledger.search(&Search { to, since: None, at_most: limit, keys: &keys })?;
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
        if let Value::Object(record) = parse_or_null(record) {
            charge.extend(record);
        }
        charges.push(Value::Object(charge));
    }
    let mut body = Map::new();
    body.insert("value".into(), charges.into());
    let link =
        |next| format!("/app/contracts/{}/charges?to_seqno={next}&limit={limit}", encode_url_component(contract));
    add_some(&mut body, "nextLink", next.map(link));
    Ok(Output::json(&body.into()))
}

// Auditing charge records.

/// Returns each of a contract's budgets with its total spending, including spending under the contracts that it
/// replaced.
pub fn budget_totals(tx: &mut Tx, contract: &str) -> Result<Vec<(BudgetStatus, Amount)>> {
    let lineage = Lineage::read(tx, contract)?;
    let budgets = spending::status(tx, &lineage)?;
    let with_sum = |budget: BudgetStatus| Ok((budget.clone(), spending::spent(tx, &lineage, &budget.name)?));
    budgets.into_iter().map(with_sum).collect()
}

/// Checks a [`CHARGES`] record against the state on which it was written: consent must have been in place, the analysis
/// must have been approved with the recorded parameters and amounts, and the totals must be correct. Returns a
/// description of the first inconsistency. The budget totals ([`crate::terms::BUDGETS`]) that the service should have
/// stored are written to `tx`.
pub fn inconsistency(tx: &mut Tx, contract: &str, record: &Value) -> Result<Option<String>> {
    let (time, clock) = terms::recorded_time(record);
    if time != Some(terms::time(tx, contract, clock)?) {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    let charge = match charge_from_record(tx, contract, record) {
        Ok(charge) => charge,
        Err(why) => return Ok(Some(why.message)),
    };
    let stated = charge.record_fields();
    if let Some((name, expected)) = stated.iter().find(|(name, expected)| record.get(*name) != Some(*expected)) {
        return Ok(Some(format!(
            "{name} is {}, but the approved analysis specifies {expected}",
            record.get(name).unwrap_or(&Value::Null)
        )));
    }
    let request = RecordedCharge::new(record).request;
    let uptime = Instant::from_record(time.unwrap_or_default(), record).uptime;
    let charged = match charge.apply_to_budgets(tx, contract, request, (clock, uptime)) {
        Ok(charged) => charged,
        Err(why) => return Ok(Some(why.message)),
    };
    if let Some(earlier) = charged.earlier {
        return Ok(Some(format!("the request was already counted in {earlier}")));
    }
    let mut expected = Map::new();
    put_remaining(&mut expected, &charged.budgets);
    if let Some((name, expected)) = expected.iter().find(|(name, expected)| record.get(*name) != Some(*expected)) {
        let found = record.get(name).unwrap_or(&Value::Null);
        return Ok(Some(format!("the charges leave {expected}, but the record shows {found}")));
    }
    policy_difference(tx, contract, record, clock)
}

fn charge_from_record(tx: &mut Tx, contract: &str, record: &Value) -> Result<Charge> {
    let stored = RecordedCharge::new(record);
    if let Some(document) = stored.analysis {
        let none = Map::new();
        let given = stored.parameters.unwrap_or(&none);
        let run = QueryRun::for_query(tx, contract, document, given)?;
        let question = stored.question.map(str::to_owned);
        return Ok(QueryRun { question, ..run }.charge());
    }
    let amounts = amounts_in(record, ["amounts", "exactAmounts"]);
    let purpose = stored.purpose;
    let ChargeRequest { amounts, purpose } = ChargeRequest::read(&json!({ "amounts": amounts, "purpose": purpose }))?;
    Ok(Charge { amounts, purpose, run: None })
}

#[cfg(test)]
mod tests;
