//! Approved analyses. An analysis is a query or program that the data owners approve once, together with its parameter
//! ranges, its minimum group size and the budget amounts that each run charges.
//!
//! An analysis is stored as a user document whose data has the single field `analysis`, and is approved like any other
//! user document. The service validates each request and accounts for the budget. The agreed workload runs the analysis
//! and adds the noise. A job is an analysis with further rules ([`crate::jobs`]).

use std::collections::{BTreeMap, BTreeSet};

use handler::{ApiError, Caller, Result, to_js_text};
use kv::Tx;
use protocol::{
    codes,
    jobs::{self as job_format, Job},
    parameter::Parameter,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;

use crate::{
    authorisation::{Principal, PrincipalKind},
    drafts::USER_DOCUMENT,
    format_level::{has_level, has_level_2, require_level, require_level_2, require_level_5},
    jobs, languages,
    principal::stored_approvers,
    records::{self, ACCEPTED_CONTRACTS, BallotRecord, DocumentRecord},
    runtime_options,
    table_documents::{self, NewDocument},
    terms::{
        self, EffectiveTerms, Moment, Terms,
        spending::{self, Amounts},
    },
};

/// Maximum number of parameters in an analysis, of budgets that it charges, and of tables that it pins.
const MAX_ENTRIES: usize = 32;
/// Maximum number of members in an analysis's `askers` list.
const MAX_ASKERS: usize = 100;
/// Maximum length of an analysis's title, in characters.
const MAX_TITLE_CHARS: usize = 100;
/// Maximum length of a language, parameter or table name, in bytes.
const MAX_NAME_BYTES: usize = 64;
/// Maximum number of characters of caller input to quote in an error message.
const MAX_SHOWN_CHARS: usize = 100;

/// The definition of an analysis, as stored in its user document.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct QueryDefinition {
    title: Option<String>,
    language: String,
    text: String,
    /// The versions of the table descriptions that the analysis uses: the hex-encoded SHA-256 of each description, by
    /// table name.
    #[serde(default)]
    tables: BTreeMap<String, String>,
    #[serde(default)]
    parameters: Map<String, Value>,
    smallest_group: Option<u64>,
    /// The amount that each run charges to each budget.
    #[serde(default)]
    amounts: Amounts,
    /// Members allowed to ask questions with this analysis. If set, the analysis only runs in response to their
    /// questions.
    askers: Option<BTreeSet<String>>,
    /// Expiry time. The analysis cannot run at or after this time.
    until: Option<Moment>,
    /// The inputs, limits and recipients of a job, whose script is `text`.
    job: Option<Job>,
}

impl QueryDefinition {
    /// Parses the data of a user document. Returns `None` if the document is not an analysis.
    ///
    /// # Errors
    /// 400 `InvalidAnalysis`, identifying the invalid field.
    fn from_document_data(data: &Value) -> Result<Option<Self>> {
        let fields = data.as_object().filter(|fields| fields.len() == 1);
        let Some(analysis) = fields.and_then(|fields| fields.get("analysis")?.as_object()) else {
            return Ok(None);
        };
        let parsed = Self::deserialize(Value::Object(analysis.clone())).map_err(|why| invalid(format!("{why}")))?;
        parsed.check().map_err(invalid)?;
        if let (Some(job), Some(json)) = (&parsed.job, analysis.get("job")) {
            parsed.check_job(job, json).map_err(invalid)?;
        }
        Ok(Some(parsed))
    }

    /// Like [`Self::from_document_data`], but also rejects an analysis that has the language of jobs and no `job`
    /// field.
    fn from_stored_data(tx: &mut Tx, data: &Value) -> Result<Option<Self>> {
        let analysis = Self::from_document_data(data)?;
        if analysis.as_ref().is_some_and(|analysis| analysis.job.is_none()) && jobs::is_script_job(tx, data) {
            return Err(invalid(format!("the language {} needs the field job", job_format::LANGUAGE)));
        }
        Ok(analysis)
    }

    fn check_job(&self, job: &Job, json: &Value) -> Result<(), String> {
        if self.language != job.language() {
            let kind = match job.environment {
                _ if job.kind.is_spark() => "on Spark",
                Some(_) => "with an environment",
                None => "without an environment",
            };
            return Err(format!("a job {kind} needs the language {}", job.language()));
        }
        // Older nodes and runners refuse these fields even if they are null.
        if job.environment.is_none() && ["environment", "main"].iter().any(|field| json.get(field).is_some()) {
            return Err(format!("a job in the language {} cannot have environment or main", job_format::LANGUAGE));
        }
        if !job.kind.is_spark() && json.get("workers").is_some() {
            return Err(format!("only a job in the language {} can have workers", job_format::SPARK_LANGUAGE));
        }
        if !self.amounts.is_empty() || !self.tables.is_empty() || self.smallest_group.is_some() {
            return Err("a job reads raw rows, so it cannot have amounts, tables or smallestGroup".into());
        }
        if !jobs::is_spelt_plainly(job, json) {
            return Err("job and its parts must be objects with named fields, and each kind must be a string".into());
        }
        job.check(&self.text)
    }

    fn check(&self) -> Result<(), String> {
        if !is_identifier(&self.language) {
            return Err("language must be an identifier, such as sql".into());
        }
        if self.text.trim().is_empty() {
            return Err("text must not be empty".into());
        }
        if !self.title.as_deref().is_none_or(is_title) {
            return Err(format!("title must be a single line of 1 to {MAX_TITLE_CHARS} characters"));
        }
        let is_pin = |(name, digest): (&String, &String)| is_identifier(name) && crypto::is_lower_hex(digest, 64);
        if self.tables.len() > MAX_ENTRIES || !self.tables.iter().all(is_pin) {
            return Err(format!(
                "tables must map at most {MAX_ENTRIES} table names to SHA-256 digests in lower-case hex"
            ));
        }
        if self.smallest_group == Some(0) {
            return Err("smallestGroup must be at least 1".into());
        }
        if self.parameters.len() > MAX_ENTRIES || self.amounts.len() > MAX_ENTRIES {
            return Err(format!("parameters and amounts must have at most {MAX_ENTRIES} entries"));
        }
        for (name, parameter) in &self.parameters {
            if !is_identifier(name) {
                return Err(format!(
                    "parameters: {name:?} is not a valid name. Use at most {MAX_NAME_BYTES} letters, digits and \
                     underscores"
                ));
            }
            Parameter::from_json(parameter).map_err(|why| format!("parameters.{name}: {why}"))?;
        }
        let is_number = |askers: &BTreeSet<String>| (1..=MAX_ASKERS).contains(&askers.len());
        if !self.askers.as_ref().is_none_or(is_number) {
            return Err(format!("askers must contain 1 to {MAX_ASKERS} member IDs"));
        }
        match self.amounts.iter().find(|(_, amount)| !is_amount(**amount)) {
            Some((name, _)) => Err(format!("amounts: the amount for {name:?} must be greater than zero")),
            None => Ok(()),
        }
    }

    /// Checks that `given` has an approved value for every parameter and nothing else, and returns the values in the
    /// order in which the analysis declares them.
    ///
    /// # Errors
    /// 403 `ParameterNotApproved`, reporting the parameter and its approved range.
    pub(crate) fn check_parameters(&self, given: &Map<String, Value>) -> Result<Map<String, Value>> {
        if let Some(unknown) = given.keys().find(|name| !self.parameters.contains_key(*name)) {
            let known: Vec<&str> = self.parameters.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let unknown: String = unknown.chars().take(MAX_SHOWN_CHARS).collect();
            return Err(not_approved(format!(
                "The analysis has no parameter named {unknown:?}. Available parameters: {known}."
            )));
        }
        let mut checked = Map::new();
        for (name, parameter) in &self.parameters {
            let parameter =
                Parameter::from_json(parameter).map_err(|why| records::invalid_record("an analysis", why))?;
            let value = given.get(name).unwrap_or(&Value::Null);
            if !parameter.admits(value) {
                let found: String = value.to_string().chars().take(MAX_SHOWN_CHARS).collect();
                let found = if value.is_null() { "it is missing".into() } else { format!("it is {found}") };
                return Err(not_approved(format!("Parameter '{name}' must be {parameter}, but {found}.")));
            }
            checked.insert(name.clone(), value.clone());
        }
        Ok(checked)
    }

    /// Rejects a run if the analysis has expired, or if the analysis is a job or lists `askers` and the run does not
    /// answer a question.
    ///
    /// # Errors
    /// 403 `AnalysisEnded` or `QuestionNeeded`.
    pub(crate) fn check_run(&self, time: Moment, has_question: bool) -> Result {
        if let Some(end) = self.until.filter(|end| time >= *end) {
            let message =
                format!("The analysis expired at {end} (until). Ask its approvers to approve a new analysis.");
            return Err(ApiError::forbidden(codes::ANALYSIS_ENDED, message));
        }
        if self.job.is_some() && !has_question {
            let message = "A job runs only at a party's request. A party must request a run first.";
            return Err(ApiError::forbidden(codes::QUESTION_NEEDED, message));
        }
        if self.askers.is_some() && !has_question {
            let message = "This analysis can only run in response to a query from one of the members listed in its \
                 askers field. One of them must submit a query first.";
            return Err(ApiError::forbidden(codes::QUESTION_NEEDED, message));
        }
        Ok(())
    }

    /// Returns the fields that a workload needs to run the analysis.
    pub(crate) fn to_workload_json(&self) -> Value {
        let mut shown = json!({ "language": self.language, "text": self.text });
        if let Some(fields) = shown.as_object_mut() {
            records::add_some(fields, "smallestGroup", self.smallest_group);
            records::add_some(fields, "job", self.job.as_ref().map(|job| json!(job)));
        }
        shown
    }

    pub(crate) fn job(&self) -> Option<&Job> {
        self.job.as_ref()
    }

    pub(crate) fn source(&self) -> (&str, &str) {
        (&self.language, &self.text)
    }

    /// Returns the digest of each table description that the analysis pins, by table name.
    pub(crate) fn pinned_tables(&self) -> &BTreeMap<String, String> {
        &self.tables
    }

    /// Returns the amount that each run charges to each budget.
    pub(crate) fn amounts(&self) -> &Amounts {
        &self.amounts
    }

    /// Returns why the analysis cannot run, if its language is retired (D225).
    fn retirement(&self, tx: &mut Tx) -> Option<String> {
        languages::retirement(&self.language).filter(|_| crate::format_level::has_level(tx, protocol::LEVEL_9))
    }

    /// Rejects an analysis whose language is retired, or does not suit the unit of a budget that it charges.
    ///
    /// # Errors
    /// 403 `AnalysisEnded` or `BudgetUnitMismatch`.
    pub(crate) fn check_language(&self, tx: &mut Tx, terms: &Terms) -> Result {
        if let Some(why) = self.retirement(tx) {
            return Err(ApiError::forbidden(codes::ANALYSIS_ENDED, format!("{why}.")));
        }
        // Older nodes let any language charge a budget without a unit, and audits replay the charges that they recorded.
        let is_enforced = has_level_2(tx);
        let budgets = self.amounts.keys().filter_map(|name| terms.budget(name));
        let mut budgets = budgets.filter(|budget| is_enforced || budget.unit.is_some());
        budgets.try_for_each(|budget| languages::check_unit(&self.language, budget))
    }
}

/// Returns whether `text` is an ASCII identifier that any language can use as a variable name.
pub(crate) fn is_identifier(text: &str) -> bool {
    let is_letter = |c: u8| c.is_ascii_alphabetic() || c == b'_';
    let has_letters = text.bytes().all(|c| is_letter(c) || c.is_ascii_digit());
    text.len() <= MAX_NAME_BYTES && has_letters && text.bytes().next().is_some_and(is_letter)
}

fn is_title(text: &str) -> bool {
    let breaks_line = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
    !text.trim().is_empty() && text.chars().count() <= MAX_TITLE_CHARS && !text.contains(breaks_line)
}

/// Returns the hex-encoded SHA-256 of a user document's data, as serialised by the service.
pub(crate) fn digest_of(data: &Value) -> String {
    crypto::sha256_hex(to_js_text(data))
}

/// Returns whether `amount` can be charged to a budget, which requires it to be non-zero.
pub(crate) fn is_amount(amount: Amount) -> bool {
    !amount.is_zero()
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::bad_request(codes::INVALID_ANALYSIS, format!("data.analysis: {}.", why.into()))
}

/// Converts an error about an analysis's budget amounts, which would make every run fail, into a 400 `InvalidAnalysis`
/// error for its draft.
fn invalid_draft(why: &ApiError) -> ApiError {
    ApiError::bad_request(codes::INVALID_ANALYSIS, format!("data.analysis.amounts: {}", why.message))
}

/// Builds a 403 `ParameterNotApproved` error.
fn not_approved(message: String) -> ApiError {
    ApiError::forbidden(codes::PARAMETER_NOT_APPROVED, message)
}

// Drafts and proposals.

/// Validates a user document that is being drafted or proposed, according to whether it is an analysis, a job or a
/// table description.
///
/// # Errors
/// Any error from [`check_document`], [`table_documents::check`] or [`jobs::drafts::check`].
pub(crate) fn check_new_document(tx: &mut Tx, caller: &Caller, document: &NewDocument<'_>) -> Result {
    let analysis = QueryDefinition::from_stored_data(tx, document.data)?;
    if let Some(analysis) = &analysis {
        check_document(tx, analysis, document)?;
    }
    table_documents::check(tx, caller, document)?;
    jobs::drafts::check(tx, caller, document, analysis.as_ref().and_then(QueryDefinition::job))
}

/// Validates a new analysis. Its budgets and approvers are checked once the contract is accepted.
///
/// # Errors
/// 400 `InvalidAnalysis`, identifying the field, the budget or the missing approvers; 400 `BudgetUnitMismatch` or
/// `UpgradeIncomplete`.
fn check_document(tx: &mut Tx, analysis: &QueryDefinition, document: &NewDocument<'_>) -> Result {
    let NewDocument { contract, data, approvers, .. } = *document;
    // An older node rejects these fields even if they are null or empty.
    for field in ["title", "tables", "job"] {
        if data.get("analysis").is_some_and(|fields| fields.get(field).is_some()) {
            require_level_2(tx, &format!("the field {field} in an analysis"))?;
        }
    }
    let inputs = data.pointer("/analysis/job/inputs").and_then(Value::as_object);
    if inputs.is_some_and(|inputs| inputs.values().any(|input| input.get("unpack").is_some())) {
        require_level(tx, job_format::SPARK_LEVEL, "the field unpack in a job's input")?;
    }
    if data.pointer("/analysis/job/errors").is_some() {
        require_level(tx, job_format::ERRORS_LEVEL, "the field errors in a job")?;
    }
    if let Some(level) = jobs::level_of_language(&analysis.language) {
        let language = format!("the language {}", analysis.language);
        require_level(tx, level, &language)?;
        if analysis.job.is_none() {
            return Err(invalid(format!("{language} needs the field job")));
        }
    }
    if let Some(why) = analysis.retirement(tx) {
        return Err(invalid(why));
    }
    if analysis.language == languages::PEOPLE_3 {
        require_level_5(tx, &format!("the language {}", analysis.language))?;
    }
    if languages::is_opt_in(&analysis.language) {
        require_level_2(tx, &format!("the language {}", analysis.language))?;
    }
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Ok(());
    }
    let terms = terms::read_terms(tx, contract)?;
    analysis
        .check_language(tx, &terms)
        .map_err(|why| ApiError::bad_request(codes::BUDGET_UNIT_MISMATCH, why.message))?;
    let members: BTreeSet<String> = approvers
        .iter()
        .filter(|approver| approver.kind == PrincipalKind::Member)
        .map(|approver| approver.id.clone())
        .collect();
    for (name, amount) in &analysis.amounts {
        let budget = spending::find(contract, &terms, name).map_err(|why| invalid_draft(&why))?;
        if *amount > budget.total() {
            return Err(invalid(format!(
                "amounts: a single run would exceed the total of budget {name:?}, which is {}",
                budget.total()
            )));
        }
    }
    let parties = terms::effective_parties(tx, &terms)?;
    if let Some(other) = analysis.askers.iter().flatten().find(|asker| !parties.contains(asker)) {
        let other: String = other.chars().take(MAX_SHOWN_CHARS).collect();
        return Err(invalid(format!("askers: {other:?} is not a party to contract {contract:?}")));
    }
    if approvers.is_empty() || analysis.job.is_some() {
        return Ok(());
    }
    check_owners(tx, &terms, &analysis.amounts, &members).map_err(|why| invalid_draft(&why))
}

/// Requires approval from the owners of every budget that an analysis charges, so that no party can spend another
/// party's budget. An analysis that charges nothing needs approval from all members who vote on the contract, because
/// the service cannot determine whose data it reads.
///
/// # Errors
/// 403 `OwnerNotAsked`, listing the missing approvers.
fn check_owners(tx: &mut Tx, terms: &Terms, amounts: &Amounts, approvers: &BTreeSet<String>) -> Result {
    let mut owners = BTreeSet::new();
    for budget in amounts.keys().filter_map(|name| terms.budget(name)) {
        owners.extend(spending::owners(tx, terms, budget)?);
    }
    if amounts.is_empty() {
        owners.extend(terms::effective_parties(tx, terms)?);
    }
    let missing: Vec<String> = owners.difference(approvers).map(|owner| format!("m[{owner}]")).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let of = if amounts.is_empty() {
        "An analysis that does not charge a budget must be approved by all parties to the contract"
    } else {
        "An analysis must be approved by the owners of every budget that it charges"
    };
    let message = format!(
        "{of}. Missing approvers: {}. Propose the analysis again with these members as approvers.",
        missing.join(", ")
    );
    Err(ApiError::forbidden(codes::OWNER_NOT_ASKED, message))
}

// Accepted analyses.

/// An analysis that its approvers have accepted and currently consent to running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApprovedQuery {
    pub(crate) analysis: QueryDefinition,
    /// Hex-encoded SHA-256 of the document's data, as serialised by the service.
    pub(crate) digest: String,
    /// Members who voted to accept the analysis.
    members: BTreeSet<String>,
    /// The members among them whose ballots were signed.
    signers: BTreeSet<String>,
}

impl ApprovedQuery {
    /// Reads an accepted analysis of a contract.
    ///
    /// # Errors
    /// 403 `UserDocumentNotAccepted`, `UserDocumentRuntimeOptionDisabled` or `NotAnAnalysis`; 400 `ContractIdMismatch`;
    /// 503 `ServiceResuming`.
    pub(crate) fn read(tx: &mut Tx, contract: &str, document: &str) -> Result<Self> {
        let accepted = runtime_options::require_document_consent(tx, contract, document)?;
        Self::from_record(tx, contract, document, &accepted)
    }

    /// Parses the accepted record of `document`, without checking consent.
    pub(crate) fn from_record(tx: &mut Tx, contract: &str, document: &str, accepted: &Value) -> Result<Self> {
        let record = DocumentRecord::new(accepted);
        let data = record.data;
        let other = |why: &str| {
            let message = format!("UserDocument {document} is not an analysis: {why}");
            ApiError::forbidden(codes::NOT_AN_ANALYSIS, message)
        };
        // Documents accepted by older versions of cgs were not validated and may contain any data.
        let analysis = QueryDefinition::from_stored_data(tx, data).map_err(|why| other(&why.message))?;
        let analysis = analysis.ok_or_else(|| other("its data must be {\"analysis\": {…}}, with no other fields."))?;
        if analysis.job.is_some() && job_format::contract_of(document) != Some(contract) {
            return Err(other("it contains a job, but does not have the ID of a job."));
        }
        if is_premature_project(tx, accepted) {
            return Err(other("it was proposed before the service supported its language."));
        }
        let members = members_who_accepted(accepted)?;
        let has_signed = |member: &&String| record.signers().any(|signer| signer == member.as_str());
        Ok(Self {
            analysis,
            digest: digest_of(data),
            signers: members.iter().filter(has_signed).cloned().collect(),
            members,
        })
    }

    /// Returns whether the member voted to accept the analysis, using exactly the ID `member`.
    pub(crate) fn is_accepted_by(&self, member: &str) -> bool {
        self.members.contains(member)
    }

    /// Rejects a run unless every party whose data the analysis may read has approved it.
    ///
    /// # Errors
    /// 403 `OwnerNotAsked`, `JobTermsChanged`, `PrivateOutputsNotAllowed` or `SparkNotAllowed`.
    pub(crate) fn check_owners(&self, tx: &mut Tx, in_force: &EffectiveTerms) -> Result {
        if let Some(job) = &self.analysis.job {
            return jobs::check_approval(job, &self.signers, in_force);
        }
        let now = |id: &String| in_force.current_id(id).to_owned();
        let members: BTreeSet<String> = self.members.iter().map(now).collect();
        check_owners(tx, &in_force.terms, &self.analysis.amounts, &members)
    }

    /// Rejects a question from a member that is not a party to the contract, or that the analysis's `askers` list
    /// excludes.
    ///
    /// # Errors
    /// 403 `NotAsker`, listing the members that may ask.
    pub(crate) fn check_asker(&self, tx: &mut Tx, in_force: &EffectiveTerms, member: &str) -> Result {
        let parties = terms::effective_parties(tx, &in_force.terms)?;
        let now = |id: &String| in_force.current_id(id).to_owned();
        let named = self.analysis.askers.as_ref();
        let askers: BTreeSet<String> = match named {
            Some(askers) => askers.iter().map(now).filter(|asker| parties.contains(asker)).collect(),
            None => parties.into_iter().collect(),
        };
        if askers.contains(member) {
            return Ok(());
        }
        let askers: Vec<String> = askers.iter().map(|asker| format!("m[{asker}]")).collect();
        let message =
            format!("Member m[{member}] is not allowed to run this analysis. Allowed members: {}.", askers.join(", "));
        Err(ApiError::forbidden(codes::NOT_ASKER, message))
    }
}

/// Returns the budget amounts that one run of an accepted analysis charges. The result is empty for any other document.
pub(crate) fn amounts_of(tx: &mut Tx, document: &str) -> Result<Amounts> {
    Ok(find(tx, document)?.map(|analysis| analysis.amounts).unwrap_or_default())
}

/// Returns the job in an accepted document, without checking consent. The result is `None` for any other document.
pub(crate) fn job_of(tx: &mut Tx, document: &str) -> Result<Option<Job>> {
    Ok(find(tx, document)?.and_then(|analysis| analysis.job))
}

fn find(tx: &mut Tx, document: &str) -> Result<Option<QueryDefinition>> {
    let accepted = USER_DOCUMENT.accepted.get_or_default(tx, document)?;
    if is_premature_project(tx, &accepted) {
        return Ok(None);
    }
    // Older versions of cgs accepted documents with any data. Such a document is not an analysis, and cannot run.
    Ok(QueryDefinition::from_document_data(DocumentRecord::new(&accepted).data).unwrap_or_default())
}

/// See [`jobs::PROJECT_MARK`].
fn is_premature_project(tx: &mut Tx, accepted: &Value) -> bool {
    jobs::project_level(DocumentRecord::new(accepted).data)
        .is_some_and(|level| !(jobs::has_project_mark(accepted) && has_level(tx, level)))
}

/// The fields of an accepted analysis that decide whether its questions are offered to a clean room.
pub(crate) struct QueryAvailability {
    /// Empty if the document is not an analysis.
    pub(crate) language: String,
    until: Option<Moment>,
}

impl QueryAvailability {
    /// Reads the fields without checking consent, so that a paused analysis does not fail a list of questions.
    pub(crate) fn read(tx: &mut Tx, document: &str) -> Result<Self> {
        let accepted = USER_DOCUMENT.accepted.get_or_default(tx, document)?;
        let language = accepted.pointer("/data/analysis/language").and_then(Value::as_str);
        let until = accepted.pointer("/data/analysis/until");
        Ok(Self {
            language: language.unwrap_or_default().to_owned(),
            until: until.and_then(|until| Moment::deserialize(until).ok()),
        })
    }

    pub(crate) fn has_expired(&self, time: Moment) -> bool {
        self.until.is_some_and(|end| time >= end)
    }
}

/// Returns the members who voted to accept a document. This may not be every approver, because the decision does not
/// wait for approvers who have left.
fn members_who_accepted(accepted: &Value) -> Result<BTreeSet<String>> {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    let final_votes = DocumentRecord::new(accepted).final_votes.as_array();
    for vote in final_votes.into_iter().flatten().map(BallotRecord::new) {
        if let Some(id) = vote.approver_id.filter(|_| vote.accepts()) {
            *votes.entry(id).or_default() += 1;
        }
    }
    // Stored votes do not distinguish a member from a user with the same ID. If both are approvers, count the member as
    // having accepted only if there are two accepting votes under that ID.
    let approvers: BTreeSet<Principal> = stored_approvers(accepted)?.into_iter().collect();
    let named = |id: &str| approvers.iter().filter(|approver| approver.id == id).count();
    let has_voted = |approver: &&Principal| votes.get(approver.id.as_str()).copied() == Some(named(&approver.id));
    Ok(approvers
        .iter()
        .filter(|approver| approver.kind == PrincipalKind::Member)
        .filter(has_voted)
        .map(|approver| approver.id.clone())
        .collect())
}

#[cfg(test)]
mod tests;
