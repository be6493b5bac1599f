//! Parser for the voting rights table, `tests/data/powers.tsv`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::runs::action_names;

const TEXT: &str = include_str!("../../../../tests/data/powers.tsv");
/// Minimum number of rows in `powers.tsv`. It is hard-coded so that accidentally deleted rows are detected.
const MIN_ROWS: usize = 246;
/// Minimum number of distinct action names in `powers.tsv`, including names that the constitution does not know.
const MIN_ACTIONS: usize = 75;

/// The proposers, in column order.
pub(crate) const PROPOSERS: [&str; 6] = ["oper", "reco", "cgso", "cont", "alice", "zoe"];
/// Runtime options that members can enable, each with its short name in `powers.tsv`.
pub(crate) const OPTIONS: [(&str, &str); 5] = [
    ("con", "autoapprove-constitution-proposal"),
    ("app", "autoapprove-jsapp-proposal"),
    ("spec", "autoapprove-deploymentspec-proposal"),
    ("info", "autoapprove-deploymentinfo-proposal"),
    ("policy", "autoapprove-cleanroompolicy-proposal"),
];

/// The expected requirement for a proposal: whose votes it needs, or why it cannot pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequiredVotes {
    NoOne,
    All,
    /// Needs either all voting members, or all voting members that the proposal does not remove plus a 30-day waiting
    /// period.
    AllOthers,
    AllAndInvited,
    Rejected,
    Refused,
    MayNotPropose,
    NoSuchProposer,
}

impl RequiredVotes {
    fn from_letter(letter: char) -> Self {
        match letter {
            '1' => Self::NoOne,
            'A' => Self::All,
            'O' => Self::AllOthers,
            'W' => Self::AllAndInvited,
            'R' => Self::Rejected,
            'X' => Self::Refused,
            '.' => Self::MayNotPropose,
            '-' => Self::NoSuchProposer,
            other => panic!("the table has a letter {other}"),
        }
    }
}

/// The effect of a no vote by a non-voting member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoVoteEffect {
    Ends,
    Stays,
    NeverOpen,
}

pub(crate) struct Row {
    pub(crate) name: String,
    /// The required votes, indexed by proposer and then by phase.
    pub(crate) who: Vec<Vec<RequiredVotes>>,
    pub(crate) no: NoVoteEffect,
    /// The zero-based phases in which `apply` is expected to fail.
    pub(crate) fails: BTreeSet<usize>,
    pub(crate) options: Vec<&'static str>,
    /// The proposal's actions, with placeholders (`<…>`) not yet replaced.
    pub(crate) actions: Value,
}

/// Parses all rows of `powers.tsv`.
pub(crate) fn rows() -> Vec<Row> {
    TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(row).collect()
}

fn row(line: &str) -> Row {
    let parts: Vec<&str> = line.splitn(5, '|').map(str::trim).collect();
    let [head, no, fails, options, actions] = parts[..] else { panic!("not five parts: {line}") };
    let mut words: Vec<&str> = head.split_whitespace().collect();
    let letters = words.split_off(words.len() - PROPOSERS.len());
    let who: Vec<Vec<RequiredVotes>> =
        letters.iter().map(|word| word.chars().map(RequiredVotes::from_letter).collect()).collect();
    assert!(who.iter().all(|phases| phases.len() == 4), "{line}");
    Row {
        name: words.join(" "),
        who,
        no: match no {
            "ends" => NoVoteEffect::Ends,
            "stays" => NoVoteEffect::Stays,
            "-" => NoVoteEffect::NeverOpen,
            other => panic!("{other}: {line}"),
        },
        fails: fails.chars().filter_map(|phase| Some(phase.to_digit(10)? as usize - 1)).collect(),
        options: options.split(',').filter(|short| *short != "-").map(option).collect(),
        actions: row_actions(actions),
    }
}

/// Parses a list of actions written in the notation of `powers.tsv`.
pub(crate) fn row_actions(text: &str) -> Value {
    Value::Array(text.split(" && ").filter(|text| !text.is_empty()).map(action).collect())
}

fn option(short: &str) -> &'static str {
    OPTIONS.iter().find(|(name, _)| *name == short).unwrap_or_else(|| panic!("no option {short}")).1
}

fn action(text: &str) -> Value {
    let (name, args) = text.split_once(' ').unwrap_or((text, ""));
    if args.is_empty() {
        return json!({ "name": name });
    }
    let args: Value = serde_json::from_str(args).unwrap_or_else(|why| panic!("{why}: {text}"));
    json!({ "name": name, "args": args })
}

/// Replaces each placeholder (`<…>`) in `template` with its value.
pub(crate) fn fill(template: &Value, values: &BTreeMap<String, Value>) -> Value {
    match template {
        Value::String(text) if text.starts_with('<') && text.ends_with('>') => {
            let name = &text[1..text.len() - 1];
            values.get(name).unwrap_or_else(|| panic!("unknown placeholder <{name}>")).clone()
        }
        Value::Array(items) => items.iter().map(|item| fill(item, values)).collect(),
        Value::Object(members) => members.iter().map(|(name, item)| (name.clone(), fill(item, values))).collect(),
        other => other.clone(),
    }
}

/// Checks that `powers.tsv` is complete, using the hard-coded minimum counts and the constitution's list of actions.
pub(crate) fn powers_table_is_complete() {
    let rows = rows();
    assert!(rows.len() >= MIN_ROWS, "a row was lost");
    let names: BTreeSet<&str> = rows.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(names.len(), rows.len(), "two rows have the same name");
    let actions = rows.iter().flat_map(|row| row.actions.as_array().unwrap());
    let actions: BTreeSet<&str> = actions.map(|action| action["name"].as_str().unwrap()).collect();
    assert!(actions.len() >= MIN_ACTIONS, "{actions:?}");
    for known in action_names() {
        assert!(actions.contains(known.as_str()), "the table has no row for {known}");
    }
    for row in &rows {
        assert!(
            row.who[5].iter().all(|who| *who == RequiredVotes::MayNotPropose),
            "{}: who is only Accepted",
            row.name
        );
        assert!(row.who[4][0] == RequiredVotes::NoSuchProposer, "{}: no counted member is Active before", row.name);
        let waits = row
            .who
            .iter()
            .flatten()
            .any(|who| matches!(who, RequiredVotes::All | RequiredVotes::AllOthers | RequiredVotes::AllAndInvited));
        assert_eq!(
            waits || row.no == NoVoteEffect::Ends,
            row.no != NoVoteEffect::NeverOpen,
            "{}: what a no does",
            row.name
        );
    }
}
