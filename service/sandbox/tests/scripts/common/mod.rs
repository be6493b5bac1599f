//! Test helpers: a pool of real script hosts and in-memory tables.
#![allow(dead_code, unreachable_pub, reason = "each test file uses a part")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "helpers of tests: a panic is the failure report"
)]

pub mod consortium;
pub mod operated;

use std::{collections::BTreeMap, ffi::OsString, time::Duration};

use sandbox::{Budget, Call, Context, Engine, Pool, PoolOptions, RuntimeLimits, ScriptError, ScriptOutcome, Tables};

/// Returns pool options with generous timeouts. Script hosts run at low priority, so they can be slow while other tests
/// keep the machine busy.
pub fn options() -> PoolOptions {
    let mut options = PoolOptions::new(env!("CARGO_BIN_EXE_script-host"), Vec::<OsString>::new());
    (options.patience, options.queue_timeout) = (Duration::from_secs(300), Duration::from_secs(300));
    options
}

pub fn pool() -> Pool {
    Pool::new(options()).unwrap()
}

/// Returns a call to the function `f` exported by `module_text`.
pub fn call(module_text: &str) -> Call {
    Call {
        module_name: "test[0]".to_owned(),
        module_text: module_text.into(),
        function: "f".to_owned(),
        arguments: Vec::new(),
        context: Context::ReadOnly,
        created_at_ms: 0,
        seed: [0; 32],
        limits: RuntimeLimits::BASE,
    }
}

/// Returns a call to a function whose body is `text`.
pub fn body(text: &str) -> Call {
    call(&format!("export function f() {{ {text} }}"))
}

pub fn run(call: &Call) -> Result<ScriptOutcome, ScriptError> {
    run_in(&pool(), call, &mut MemoryTables::default())
}

pub fn run_in(pool: &Pool, call: &Call, tables: &mut MemoryTables) -> Result<ScriptOutcome, ScriptError> {
    pool.run("member", call, tables, &mut Budget::default())
}

/// Returns the message of the exception that a script threw. Panics on any other outcome.
pub fn threw(result: Result<ScriptOutcome, ScriptError>) -> String {
    match result {
        Err(ScriptError::Threw { reason, .. }) => reason,
        other => panic!("expected an exception, got {other:?}"),
    }
}

/// In-memory tables. Every entry reports that it was written at sequence number 7.
#[derive(Clone, Default)]
pub struct MemoryTables(pub BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>);

impl MemoryTables {
    pub fn put(&mut self, table: &str, key: &[u8], value: &[u8]) {
        self.0.entry(table.to_owned()).or_default().insert(key.to_vec(), value.to_vec());
    }

    /// Applies a script's writes.
    pub fn apply(&mut self, outcome: &ScriptOutcome) {
        for write in &outcome.writes {
            let table = self.0.entry(write.table.clone()).or_default();
            match &write.value {
                Some(value) => table.insert(write.key.clone(), value.clone()),
                None => table.remove(&write.key),
            };
        }
    }
}

impl Tables for MemoryTables {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(table)?.get(key).cloned()
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.0.get(table).into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64> {
        self.0.get(table)?.get(key).map(|_| 7)
    }
}
