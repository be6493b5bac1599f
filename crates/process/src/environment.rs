//! The environment of this process, as far as it is not in the options: variables and the command line.

use std::{env, ffi::OsString};

/// Returns a variable of the environment. One that is empty counts as unset.
pub fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns the name of a variable that supplies the default for an option, unless the variable is empty and so
/// counts as unset.
pub fn unless_empty(name: &'static str) -> Option<&'static str> {
    env::var_os(name).is_none_or(|value| !value.is_empty()).then_some(name)
}

/// Returns the command line without the name of the program.
pub fn arguments() -> Vec<String> {
    let arguments = env::args_os().skip(1);
    arguments
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect()
}
