//! Ballot scripts, which are test-run locally before they are signed because a vote cannot be changed.

use cgs_node::script_hosts;
use client::Action;
use sandbox::{Budget, Call, Context, Engine as _, Pool, RuntimeLimits, ScriptError, Tables};
use serde_json::json;
use toolkit::error::{Result, usage};

/// Returns an error if a ballot script throws an exception for this proposal. The service would store such a ballot but
/// not count it.
///
/// A ballot that reads key-value tables is not checked, because only the service has those tables.
pub(super) fn check(ballot: &str, actions: &[Action], proposer: &str) -> Result {
    let not_tried = |why: String| usage!("failed to test the ballot script: {why}");
    let pool = Pool::new(script_hosts()).map_err(|why| not_tried(why.to_string()))?;
    let call = Call {
        module_name: "ballot".into(),
        module_text: ballot.into(),
        function: "vote".into(),
        arguments: vec![json!({ "actions": actions }).to_string().into(), proposer.into()],
        context: Context::ReadOnly,
        created_at_ms: client::now().saturating_mul(1000),
        seed: [0; 32],
        limits: RuntimeLimits::BASE,
    };
    let mut tables = NoTables::default();
    let outcome = pool.run("voting", &call, &mut tables, &mut Budget::default());
    match outcome {
        Err(error @ (ScriptError::Threw { .. } | ScriptError::MemoryExhausted { .. })) if !tables.were_read => {
            Err(usage!(
                "nothing was signed: the ballot script fails, so your vote would not count and could not be changed. \
             {error}"
            ))
        }
        _ => Ok(()),
    }
}

/// Empty key-value tables that record whether the script tried to read them.
#[derive(Default)]
struct NoTables {
    were_read: bool,
}

impl Tables for NoTables {
    fn get(&mut self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        self.were_read = true;
        None
    }

    fn entries(&mut self, _: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.were_read = true;
        Vec::new()
    }

    fn written(&mut self, _: &str, _: &[u8]) -> Option<u64> {
        self.were_read = true;
        None
    }
}
