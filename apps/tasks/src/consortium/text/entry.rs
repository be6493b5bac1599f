//! Parses `consortium.yaml` entries as command-line options, so that the CLI definitions also validate their keys and
//! values.

use std::{ffi::OsString, path::PathBuf};

use clap::{
    Arg, ArgAction, Args, Command,
    error::{ContextKind, ContextValue, ErrorKind},
};
use serde_json::Value;

use super::folder::Folder;
use crate::{
    error::{Result, TaskError, argument, did_you_mean},
    files::kind_of,
    members::directory::MemberDirectory,
};

/// Value names that mark an option as taking a file or a member.
const FILE: &str = "FILE";
const MEMBER: &str = "MEMBER";

/// Keys for which an empty list reads as "none" but would mean "all", each with the way to ask for all.
const NON_EMPTY_KEYS: [(&str, &str); 2] = [
    ("party", "remove the key to let all members decide"),
    ("audience", "write `any-audience: true` to accept all audiences"),
];

/// The folder and members that an entry's values can refer to.
pub(super) struct EntryContext<'a> {
    /// The folder that file names are relative to, or `None` if entries may not refer to files.
    pub(super) folder: Option<&'a Folder>,
    pub(super) people: &'a MemberDirectory,
}

impl EntryContext<'_> {
    /// Parses an entry whose keys are the long options of `T`. Referenced files must be inside the folder, and
    /// referenced members must exist.
    pub(super) fn read<T: Args>(&self, entry: &Value) -> Result<T> {
        let command = T::augment_args(Command::new("entry")).no_binary_name(true).disable_help_flag(true);
        let mut words = Vec::new();
        for (key, value) in members(entry)? {
            let option = command.get_arguments().find(|option| option.get_long() == Some(key));
            let option = option.ok_or_else(|| unknown(key, command.get_arguments().filter_map(Arg::get_long)))?;
            self.add(key, value, option, &mut words).map_err(|why| argument!("{key}: {why}"))?;
        }
        let matches = command.try_get_matches_from(words);
        matches.and_then(|matches| T::from_arg_matches(&matches)).map_err(|why| argument!("{}", explain(&why)))
    }

    /// Resolves the path of a file that an entry refers to.
    pub(super) fn file(&self, name: &str) -> Result<PathBuf> {
        let folder = self.folder.ok_or_else(|| argument!("a file is not allowed here"))?;
        folder.file(name)
    }

    /// Appends an option and its values to the command line being built.
    fn add(&self, key: &str, value: &Value, option: &Arg, words: &mut Vec<OsString>) -> Result {
        let values = match value {
            Value::Array(values) if matches!(option.get_action(), ArgAction::Append) => values.as_slice(),
            value => std::slice::from_ref(value),
        };
        if values.is_empty()
            && let Some((_, all)) = NON_EMPTY_KEYS.iter().find(|(name, _)| *name == key)
        {
            return Err(argument!("the list is empty. Add at least one value, or {all}"));
        }
        for value in values {
            let text =
                value.as_str().ok_or_else(|| argument!("expected a single string, but found {}", kind_of(value)))?;
            if matches!(option.get_action(), ArgAction::SetTrue) {
                match text {
                    "true" => words.push(format!("--{key}").into()),
                    "false" => {}
                    _ => return Err(argument!("expected true or false, but found {text:?}")),
                }
                continue;
            }
            let kind = option.get_value_names().and_then(<[_]>::first);
            let value = match kind.map(|name| name.as_str()) {
                Some(FILE) => self.file(text)?.into_os_string(),
                Some(MEMBER) => self.people.id(text)?.into(),
                _ => text.into(),
            };
            let mut word = OsString::from(format!("--{key}="));
            word.push(value);
            words.push(word);
        }
        Ok(())
    }
}

/// Returns the key-value pairs of a YAML mapping. An empty mapping is parsed as an empty string, so that is accepted
/// too.
pub(super) fn members(value: &Value) -> Result<Vec<(&str, &Value)>> {
    match value {
        Value::Object(members) => Ok(members.iter().map(|(name, value)| (name.as_str(), value)).collect()),
        Value::String(text) if text.is_empty() => Ok(Vec::new()),
        other => Err(argument!("expected a mapping (KEY: VALUE), but found {}", kind_of(other))),
    }
}

/// Builds the error for an unknown key, listing the valid keys.
pub(super) fn unknown<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> TaskError {
    let known: Vec<&str> = known.collect();
    let question = did_you_mean(key, known.iter().copied());
    argument!("unknown key {key:?}. Valid keys are {}{question}", known.join(", "))
}

/// Rephrases a command-line parsing error in terms of the entry's keys.
fn explain(error: &clap::Error) -> String {
    let keys = |kind: ContextKind| match error.get(kind) {
        Some(ContextValue::String(option)) => vec![key_of(option)],
        Some(ContextValue::Strings(options)) => options.iter().map(|option| key_of(option)).collect(),
        _ => Vec::new(),
    };
    let about = keys(ContextKind::InvalidArg).join(" and ");
    match error.kind() {
        ErrorKind::MissingRequiredArgument => format!("missing: {}", keys(ContextKind::InvalidArg).join(", ")),
        ErrorKind::ArgumentConflict => {
            format!("{about} cannot be used with {}", keys(ContextKind::PriorArg).join(" and "))
        }
        _ => {
            let value = error.get(ContextKind::InvalidValue).map(ToString::to_string);
            let value = value.unwrap_or_default();
            let valid = match error.get(ContextKind::ValidValue) {
                Some(ContextValue::Strings(valid)) if !valid.is_empty() => {
                    format!(". Possible values are {}", valid.join(", "))
                }
                _ => String::new(),
            };
            format!("{about}: invalid value {value:?}{valid}")
        }
    }
}

/// Extracts the key from an option's usage notation, such as `until` from `--until <DATE>`. Of alternatives,
/// returns the first.
fn key_of(option: &str) -> &str {
    let option = option.trim_start_matches(['<', '-']);
    option.split([' ', '=']).next().unwrap_or(option)
}
