//! The options that `cgs query try` and `cgs query propose` share.

use std::{collections::BTreeMap, path::PathBuf};

use crypto::shell_word;
use tasks::{
    error::{Result, argument},
    parameters::split_assignment,
    queries::{MAX_TITLE_CHARS, clean_title, parameter_uses},
};

use crate::context::Context;

#[derive(Debug, clap::Args)]
pub(crate) struct QueryArgs {
    /// Contract ID
    pub(super) contract: String,
    /// File with the query, in SQL or in the query language
    pub(super) file: PathBuf,
    /// Name by which queries refer to the analysis [default: the file's name without its extension]
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,
    /// Title of the analysis and of its answers
    #[arg(long, value_name = "TEXT", value_parser = parse_title)]
    pub(super) title: Option<String>,
    /// What each answer charges to each privacy budget [default: 0.02]
    #[arg(long, value_name = "AMOUNT")]
    rho: Option<String>,
    /// Hide groups that may contain fewer people than this [default: 10]
    #[arg(long, value_name = "N")]
    pub(super) smallest_group: Option<String>,
    /// Limit on one person's contribution to an SQL query, such as spent=0..3000 or groups=3; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    pub(super) bound: Vec<String>,
    /// Unit of a column in the result of an SQL query, such as spent=EUR; can be repeated
    #[arg(long, value_name = "COLUMN=UNIT")]
    pub(super) unit: Vec<String>,
    /// Value that each query chooses for $NAME, from a range such as 1..10 or 2025-01-01..2025-12-31, or from a list
    /// such as a,b,c; can be repeated
    #[arg(long, value_name = "NAME=RANGE")]
    pub(super) parameter: Vec<String>,
}

impl QueryArgs {
    pub(super) fn name(&self) -> Result<String> {
        let stem = self.file.file_stem().unwrap_or_default().to_string_lossy();
        parse_name(self.name.as_deref().unwrap_or(&stem))
            .map_err(|why| argument!("the analysis cannot be named {stem:?} after its file: {why}. Pass --name"))
    }

    /// Returns the charge for each answer, or an empty string for the default.
    pub(super) fn amount(&self) -> &str {
        self.rho.as_deref().unwrap_or_default()
    }

    /// Formats `cgs query VERB` with these options.
    pub(super) fn command(&self, verb: &str, context: &Context) -> String {
        let file = shell_word(&self.file.to_string_lossy());
        let mut words = format!("query {verb} {} {file}", shell_word(&self.contract));
        for (flag, values) in [
            ("name", self.name.as_slice()),
            ("title", self.title.as_slice()),
            ("rho", self.rho.as_slice()),
            ("smallest-group", self.smallest_group.as_slice()),
            ("parameter", self.parameter.as_slice()),
            ("unit", self.unit.as_slice()),
            ("bound", self.bound.as_slice()),
        ] {
            for value in values {
                let separator = if value.starts_with('-') { '=' } else { ' ' };
                words += &format!(" --{flag}{separator}{}", shell_word(value));
            }
        }
        context.command(&words)
    }
}

/// Parses the `NAME=VALUE` arguments of a repeated flag.
pub(super) fn assignments(flag: &str, typed: &[String]) -> Result<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for assignment in typed {
        let (name, value) = split_assignment(assignment).map_err(|why| argument!("{flag}: {why}"))?;
        if values.insert(name.clone(), value).is_some() {
            return Err(argument!("{flag}: {name} is given more than once"));
        }
    }
    Ok(values)
}

/// Fails if a flag assigns a value to a name that the query does not use.
pub(super) fn refuse_unused(flag: &str, given: &BTreeMap<String, String>, used: &[String]) -> Result {
    match given.keys().find(|name| !used.contains(name)) {
        None => Ok(()),
        Some(name) if used.is_empty() => Err(argument!("{flag} {name}: this query takes no {flag}. Remove it")),
        Some(name) => Err(argument!("{flag} {name}: this query takes {flag} only for {}", used.join(", "))),
    }
}

/// Fails if a parameter does not occur in the query, because askers would expect its value to have an effect.
pub(super) fn refuse_unused_parameters<'a>(mut names: impl Iterator<Item = &'a String>, query: &str) -> Result {
    let uses = parameter_uses::in_query(query);
    match names.find(|name| uses.iter().all(|(_, used)| *used != name.as_str())) {
        Some(name) => Err(argument!("--parameter {name}: the query does not use ${name}")),
        None => Ok(()),
    }
}

/// A name has no dot, so that it cannot take the ID of a later version of a table or a job.
fn parse_name(typed: &str) -> Result<String, &'static str> {
    let is_valid = typed.starts_with(|c: char| c.is_ascii_alphanumeric())
        && typed.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    is_valid.then(|| typed.to_owned()).ok_or("a name consists of ASCII letters and digits, which - and _ can separate")
}

fn parse_title(typed: &str) -> Result<String, String> {
    clean_title(typed).ok_or_else(|| format!("a title must have 1 to {MAX_TITLE_CHARS} printable characters"))
}
