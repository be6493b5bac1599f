//! Tests against the Azure mocks, and against a vault that misbehaves. The end-to-end suite uses a real Vault.

mod azure;
mod vault;

use std::fmt;

use super::*;

/// Returns a key file with two keys, and the same file without its comments.
fn key_file() -> (String, String) {
    let keys = [(); 2].map(|()| Identity::generate().unwrap());
    let commented = keys.iter().map(|key| key.to_key_file().unwrap().to_string());
    (commented.collect(), key_file_of(&keys).unwrap().to_string())
}

/// Asserts a failure's step and cause, and that its message contains `words`. Returns the message.
#[track_caller]
fn assert_fails<T: fmt::Debug>(result: Result<T>, step: Step, cause: Cause, words: &str) -> String {
    let error = result.unwrap_err();
    assert_eq!((error.step, error.cause), (step, cause), "{error}");
    assert!(error.to_string().contains(words), "{error}");
    error.to_string()
}
