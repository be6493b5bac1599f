//! Formats questions as the arguments of `cgs query run`.

use client::RunStatus;
use crypto::shell_word;
use itertools::Itertools;
use serde_json::Value;

use crate::output::one_line;

/// Formats a question's analysis and parameter values as `cgs query run` arguments.
pub(super) fn format_run(question: &RunStatus) -> String {
    let text = format!("{} {}", one_line(&question.analysis), format_values(question));
    text.trim_end().to_owned()
}

/// Formats a question's parameter values as `NAME=VALUE` arguments.
pub(crate) fn format_values(question: &RunStatus) -> String {
    let mut values = question.parameters.iter().map(|(name, value)| match value {
        Value::String(text) => shell_word(&format!("{name}={text}")),
        other => format!("{name}={other}"),
    });
    one_line(&values.join(" ")).into_owned()
}
