//! Access to this process's environment variables and raw command line.

use std::{env, ffi::OsString};

/// Returns an environment variable's value, treating an empty value as unset.
pub fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns `name`, for use as the environment variable that supplies a command-line option's default. Returns `None` if
/// that variable is set but empty, so that it counts as unset.
pub fn unless_empty(name: &'static str) -> Option<&'static str> {
    env::var_os(name).is_none_or(|value| !value.is_empty()).then_some(name)
}

/// Returns the command-line arguments without the program name.
pub fn arguments() -> Vec<String> {
    let arguments = env::args_os().skip(1);
    arguments.map(|argument| argument.to_string_lossy().into_owned()).collect()
}
