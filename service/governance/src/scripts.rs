//! Runs the constitution, ballots and the node join program within the resource limits of a request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use handler::{ApiError, Result};
use kv::{Tx, UNIT_KEY};
use ledger::tables;
use parking_lot::Mutex;
use protocol::{JsonFields, api::ScriptFailure, codes};
use sandbox::{
    Budget, Call, CertificateRequest, Context, Engine, RuntimeLimits, ScriptError, ScriptOutcome, TableWrite, Tables,
};
use serde_json::Value;

use crate::{
    OPEN_SUBJECTS, ServiceContext,
    context::{Issuer, issue_certificate},
    envelope::SignedRequest,
    proposals, service,
    stored::{self, Table},
};

/// Module name of the constitution in stack traces, as in CCF.
const CONSTITUTION_MODULE: &str = "public:ccf.gov.constitution[0]";

/// Module name of the join program, which evaluates statements about joining nodes, as in CCF. It is also the caller
/// name, so all join evaluations share one script queue.
const JOIN_PROGRAM_MODULE: &str = "node_join_policy";

/// Prefix of the tables that governance scripts may read, and that `apply` may also write.
const GOVERNANCE_PREFIX: &str = "public:ccf.gov.";

/// Prefix of the internal tables, which governance scripts may read but not write.
const INTERNAL_PREFIX: &str = "public:ccf.internal.";

/// Prefixes of the public tables reserved for CCF's and this service's own records. Apart from the governance tables,
/// scripts must not write to them.
const RESERVED_PREFIXES: [&str; 2] = ["public:ccf.", "public:cgs."];

/// Value of `Retry-After` when all script hosts are busy.
const BUSY_RETRY_SECONDS: &str = "1";

/// The engine and the time budget for the scripts of one request.
pub struct Scripts<'a> {
    /// The sandbox that runs the scripts.
    pub engine: &'a dyn Engine,
    /// The time budget shared by all of the request's scripts (D41).
    pub budget: Budget,
}

/// The request on whose behalf a script runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScriptRequest<'a> {
    pub(crate) member_id: &'a str,
    /// The request's signing time, in Unix seconds. `Date` returns this time in scripts (D39).
    pub(crate) created_at: i64,
    /// Seed of `Math.random` in scripts (D39).
    pub(crate) seed: [u8; 32],
}

impl Scripts<'_> {
    /// Calls a read-only function of the constitution, such as `validate` or `resolve`.
    pub(crate) fn constitution(
        &mut self,
        tx: &mut Tx,
        request: ScriptRequest<'_>,
        function: &str,
        arguments: Vec<Value>,
    ) -> Result<ScriptOutcome, ScriptFault> {
        let module = constitution_module(tx)?;
        self.run(tx, request, module, function, arguments, None)
    }

    /// Calls the constitution's `apply`, which may write to tables and request certificates.
    pub(crate) fn apply(
        &mut self,
        tx: &mut Tx,
        request: ScriptRequest<'_>,
        arguments: Vec<Value>,
        context: &ServiceContext<'_>,
    ) -> Result<ScriptOutcome, ScriptFault> {
        let module = constitution_module(tx)?;
        self.run(tx, request, module, "apply", arguments, Some(context.issuer))
    }

    /// Calls a ballot's `vote` function. `share` is the maximum time that the function may take from the request's
    /// script budget. `module` holds the ballot's module name and source.
    pub(crate) fn ballot(
        &mut self,
        tx: &mut Tx,
        request: ScriptRequest<'_>,
        module: (String, String),
        arguments: Vec<Value>,
        share: Duration,
    ) -> Result<ScriptOutcome, ScriptFault> {
        let given = share.min(self.budget.remaining());
        let mut scripts = Scripts { engine: self.engine, budget: Budget::new(given) };
        let (name, text) = module;
        let outcome = scripts.run(tx, request, (name, text.into()), "vote", arguments, None);
        self.budget.spend(given.saturating_sub(scripts.budget.remaining()));
        outcome
    }

    /// Calls the join program's `apply` to evaluate statements about a joining node. Returns the program's result, or
    /// the reason why the program failed.
    ///
    /// # Errors
    /// Fails if the service cannot currently run the program.
    pub(crate) fn join_program(
        &mut self,
        tx: &mut Tx,
        program: String,
        statements: Value,
        now: i64,
    ) -> Result<Result<Value, String>> {
        let request = ScriptRequest { member_id: JOIN_PROGRAM_MODULE, created_at: now, seed: [0; 32] };
        let module = (JOIN_PROGRAM_MODULE.to_owned(), program.into());
        match self.run(tx, request, module, "apply", vec![statements], None) {
            Ok(outcome) => Ok(Ok(outcome.value)),
            Err(fault) => Ok(Err(fault.into_failure("the program")?.reason)),
        }
    }

    fn run(
        &mut self,
        tx: &mut Tx,
        request: ScriptRequest<'_>,
        (module_name, module_text): (String, Arc<str>),
        function: &str,
        arguments: Vec<Value>,
        issuer: Option<&dyn Issuer>,
    ) -> Result<ScriptOutcome, ScriptFault> {
        let call = Call {
            module_name,
            module_text,
            function: function.into(),
            arguments,
            context: if issuer.is_some() { Context::Apply } else { Context::ReadOnly },
            created_at_ms: request.created_at.saturating_mul(1000),
            seed: request.seed,
            limits: limits(tx),
        };
        let outcome = self.engine.run(request.member_id, &call, &mut TxTables { tx, issuer }, &mut self.budget);
        outcome.map_err(ScriptFault::from)
    }
}

/// Returns the constitution's module name and source.
fn constitution_module(tx: &mut Tx) -> Result<(String, Arc<str>), ScriptFault> {
    let record = tx.get(tables::CONSTITUTION, &UNIT_KEY);
    let mut last = LAST_CONSTITUTION.lock();
    let is_parsed =
        last.as_ref().is_some_and(|(parsed, _)| record.as_ref().is_some_and(|record| stored::is_same(record, parsed)));
    if !is_parsed {
        let text = service::constitution_text(tx).map_err(|why| ScriptFault::Service(why.into()))?;
        *last = record.map(|record| (record, text.into()));
    }
    let text = last.as_ref().map(|(_, text)| text.clone()).unwrap_or_default();
    Ok((CONSTITUTION_MODULE.into(), text))
}

/// Caches the most recently read constitution, as its raw record and its parsed source. Parsing takes longer than most
/// decisions, and a process usually needs the same constitution for every decision.
static LAST_CONSTITUTION: Mutex<Option<(Bytes, Arc<str>)>> = Mutex::new(None);

#[derive(Debug)]
pub(crate) enum ScriptFault {
    /// The script failed, for example with an exception.
    Script(ScriptFailure),
    /// The script exceeded its time or memory limit.
    Limit(ScriptFailure),
    /// The module does not compile or does not export the function.
    Unusable(String),
    /// The service failed to run the script, so the request must remain undecided.
    Service(ApiError),
}

impl ScriptFault {
    /// Converts the fault into a script failure attributed to `module`, or returns an API error if the service itself
    /// failed.
    pub(crate) fn into_failure(self, module: &str) -> Result<ScriptFailure> {
        match self {
            Self::Script(failure) | Self::Limit(failure) => Ok(failure),
            Self::Unusable(why) => Ok(ScriptFailure { reason: format!("{module} {why}"), trace: None }),
            Self::Service(error) => Err(error),
        }
    }
}

impl From<ScriptError> for ScriptFault {
    fn from(error: ScriptError) -> Self {
        match error {
            ScriptError::Threw { reason, trace } => Self::Script(ScriptFailure { reason, trace }),
            ScriptError::Compile { reason } => Self::Unusable(format!("does not compile: {reason}")),
            ScriptError::MissingExport { name } => Self::Unusable(format!("does not export a function '{name}'")),
            ScriptError::Busy { .. } | ScriptError::Starved => Self::Service(busy(&error)),
            limit if limit.is_limit() => Self::Limit(ScriptFailure { reason: limit.to_string(), trace: None }),
            other => Self::Service(ApiError::internal(other.to_string())),
        }
    }
}

fn busy(error: &ScriptError) -> ApiError {
    ApiError::new(503, codes::TOO_MANY_PENDING_TRANSACTIONS, error.to_string())
        .with_header("retry-after", BUSY_RETRY_SECONDS)
}

/// Adds a script's writes to the transaction.
///
/// The table permissions are checked again here, so that the sandbox is not the only defence for the service's records.
pub(crate) fn put_writes(tx: &mut Tx, writes: Vec<TableWrite>) -> Result<(), ScriptFault> {
    for TableWrite { table, key, value } in writes {
        let reserved = RESERVED_PREFIXES.iter().any(|prefix| table.starts_with(prefix));
        if !kv::is_public(&table) || (reserved && !table.starts_with(GOVERNANCE_PREFIX)) {
            let reason = format!("TypeError: Cannot write to table {table}, which is written by the service only.");
            return Err(ScriptFault::Script(ScriptFailure { reason, trace: None }));
        }
        match value {
            Some(value) => tx.put(&table, key, value),
            None => tx.remove(&table, key),
        }
    }
    Ok(())
}

/// Exposes a transaction to a script. The governance and internal tables are readable, while application and private
/// tables are not. If `issuer` is set, which happens only for `apply`, certificate requests are served too.
struct TxTables<'a> {
    tx: &'a mut Tx,
    issuer: Option<&'a dyn Issuer>,
}

fn is_readable(table: &str) -> bool {
    table.starts_with(GOVERNANCE_PREFIX) || table.starts_with(INTERNAL_PREFIX)
}

impl TxTables<'_> {
    fn open_proposals_about(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        if key == UNIT_KEY {
            return Some(b"true".to_vec());
        }
        let ids = proposals::open_ids_for_subject(self.tx, std::str::from_utf8(key).ok()?).ok()?;
        Some(Value::from(ids).to_string().into_bytes())
    }
}

impl Tables for TxTables<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        if table == OPEN_SUBJECTS {
            return self.open_proposals_about(key);
        }
        is_readable(table).then(|| self.tx.get(table, key)).flatten().map(|value| value.to_vec())
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let entries = if is_readable(table) { self.tx.entries(table) } else { Vec::new() };
        entries.into_iter().map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
    }

    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64> {
        is_readable(table).then(|| self.tx.written(table, key)).flatten().map(|written| written.seqno)
    }

    fn certificate(&mut self, wanted: &CertificateRequest) -> Result<String, String> {
        let issuer = self.issuer.ok_or_else(|| "certificates are made in apply only".to_owned())?;
        issue_certificate(self.tx, wanted, issuer).map_err(|why| why.to_string())
    }
}

// Script resource limits, which members configure by vote.

/// Returns the limits from `js_runtime_options`, clamped to the range that the sandbox allows. A missing or invalid
/// record yields the defaults, so that members can always vote to replace the record.
pub fn limits(tx: &mut Tx) -> RuntimeLimits {
    let record: Option<Value> = Table::new(tables::JS_RUNTIME_OPTIONS).single(tx).ok().flatten();
    let option = |name: &str| record.as_ref().and_then(|record| record.number(name)).unwrap_or_default();
    RuntimeLimits::clamped(option("max_heap_bytes"), option("max_stack_bytes"), option("max_execution_time_ms"))
}

/// Returns the time budget for all scripts in one request (D41). This is `base`, unless the members have voted for a
/// higher limit.
pub fn script_budget(tx: &mut Tx, base: Duration) -> Budget {
    let raised = limits(tx).time();
    Budget::new(if raised > RuntimeLimits::BASE.time() { base.max(raised) } else { base })
}

/// Calls the constitution's `features()`, which lists its capabilities beyond the functions that every constitution
/// has. Returns `None` if the constitution does not export that function. `signed` is the request being handled.
///
/// Only request admission may depend on the result, because audits do not call this function.
///
/// # Errors
/// Returns 500 if the function fails, or 503 if no script host is available.
pub fn features(tx: &mut Tx, signed: &SignedRequest, scripts: &mut Scripts<'_>) -> Result<Option<Value>> {
    let request = ScriptRequest { member_id: &signed.member_id, created_at: signed.created_at, seed: [0; 32] };
    match scripts.constitution(tx, request, "features", Vec::new()) {
        Ok(outcome) => Ok(Some(outcome.value)),
        Err(ScriptFault::Unusable(_)) => Ok(None),
        Err(ScriptFault::Script(failure) | ScriptFault::Limit(failure)) => {
            Err(ApiError::internal(format!("Failed to execute features(): {}", failure.reason)))
        }
        Err(ScriptFault::Service(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use kv::{State, TxId, UNIT_KEY, WriteSet};
    use ledger::tables;
    use serde_json::json;

    use super::*;
    use crate::{OPEN_PROPOSALS, RESUME_MODE};

    #[test]
    fn scripts_see_governance_and_internal_tables_only() {
        let mut writes = WriteSet::default();
        for table in ["public:ccf.gov.a", "public:ccf.internal.a", "public:app", "public:cgs.a", "secrets"] {
            writes.put(table, "k", "v");
        }
        let mut state = State::default();
        state.apply(TxId::new(2, 7), &writes);
        let mut tx = Tx::new(state);
        let mut tables = TxTables { tx: &mut tx, issuer: None };
        for (table, seen) in
            [("public:ccf.gov.a", true), ("public:ccf.internal.a", true), ("public:app", false), ("secrets", false)]
        {
            assert_eq!(tables.get(table, b"k").is_some(), seen, "{table}");
            assert_eq!(tables.entries(table).len(), usize::from(seen), "{table}");
            assert_eq!(tables.written(table, b"k"), seen.then_some(7), "{table}");
        }
    }

    #[test]
    fn scripts_write_governance_and_application_tables_only() {
        let write = |table: &str| {
            let mut tx = Tx::new(State::default());
            let write = TableWrite { table: table.into(), key: b"k".to_vec(), value: Some(b"v".to_vec()) };
            put_writes(&mut tx, vec![write]).is_ok() && tx.has(table, b"k")
        };
        assert!(write("public:ccf.gov.members.info") && write("public:contracts"));
        for table in
            [OPEN_PROPOSALS, tables::RECOVERY_SHARES, RESUME_MODE, "public:cgs.resumes", "secrets", "public:ccf.other"]
        {
            assert!(!write(table), "{table}");
        }
    }

    fn tx_with_options(options: &str) -> Tx {
        let mut tx = Tx::new(State::default());
        tx.put(tables::JS_RUNTIME_OPTIONS, UNIT_KEY.to_vec(), options.to_owned());
        tx
    }

    #[test]
    fn voted_runtime_options_raise_the_limits() {
        let options = json!({
            "max_heap_bytes": 200 << 20, "max_stack_bytes": 1, "max_execution_time_ms": 2000, "return_exception_details": true
        });
        let limits = limits(&mut tx_with_options(&options.to_string()));
        assert_eq!(limits, RuntimeLimits::clamped(200 << 20, 0, 2000));
        let base = Duration::from_millis(1000);
        let budget = |options: &str| script_budget(&mut tx_with_options(options), base).remaining();
        assert_eq!(budget(&options.to_string()), Duration::from_secs(2));
        assert_eq!(budget(r#"{"max_execution_time_ms":1}"#), base);
        assert_eq!(budget(r#"{"max_execution_time_ms":1000000}"#), Duration::from_secs(5));
        let longer = Duration::from_secs(3);
        assert_eq!(script_budget(&mut tx_with_options(&options.to_string()), longer).remaining(), longer);
        assert_eq!(script_budget(&mut Tx::new(State::default()), Duration::from_millis(9)).remaining().as_millis(), 9);
    }

    #[test]
    fn invalid_runtime_options_are_ignored() {
        for options in ["", "null", "[]", "{}", "7", r#"{"max_heap_bytes":-1}"#, r#"{"max_heap_bytes":"x"}"#, "\u{1}"] {
            assert_eq!(limits(&mut tx_with_options(options)), RuntimeLimits::BASE, "{options}");
        }
    }
}
