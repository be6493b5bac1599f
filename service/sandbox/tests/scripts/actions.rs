//! Keeps the action list that Rust code uses in sync with the constitution.

use std::{collections::BTreeMap, path::Path};

use protocol::ShippedAction;
use sandbox::DEFAULT_CONSTITUTION;

use super::common::{call, run};

/// A script that returns the data fields of each action. Functions are dropped in the conversion to JSON.
const EXPORT_ACTIONS_SCRIPT: &str = "export function f() { return Object.fromEntries(ACTIONS); }";

/// Checks that `crates/protocol/src/actions.json` matches `constitution/actions.js`. If it does not, the test
/// regenerates the file and fails, so that the next run passes.
#[test]
fn actions_json_matches_constitution() {
    let answer = run(&call(&format!("{DEFAULT_CONSTITUTION}{EXPORT_ACTIONS_SCRIPT}"))).unwrap();
    let actions: BTreeMap<String, ShippedAction> = serde_json::from_value(answer.value).unwrap();
    let text = serde_json::to_string_pretty(&actions).unwrap() + "\n";
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/protocol/src/actions.json");
    if std::fs::read_to_string(&file).is_ok_and(|present| present == text) {
        assert_eq!(protocol::shipped_actions(), &actions);
        // Not a skip: the file is up to date.
        return;
    }
    std::fs::write(&file, text).unwrap();
    panic!("an action has changed, and {} was written again: run the test once more", file.display());
}
