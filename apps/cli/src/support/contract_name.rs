//! Lets a contract's name stand for the contracts that have replaced it (D188).
//!
//! A command first runs as it was typed, while the contract's versions are read beside it. This costs no round trip,
//! and a command that works keeps its meaning.

use clap::ArgMatches;
use client::Service;
use futures_util::future::try_join_all;
use tasks::{
    agreement::versions::Versions,
    error::{Exit, TaskError},
    reporter::Reporter,
};
use tokio::sync::OnceCell;

use crate::output::one_line;

/// When a command that has failed on a replaced contract runs again, and on which version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Never,
    /// On the latest version that the caller voted for, if its item was not found.
    Lookup,
    /// On the latest version that the caller voted for.
    Action,
    /// Like [`Self::Action`], but also after a clean room's checks have failed.
    Start,
    /// Never, because the command reaches the latest version by itself.
    Withdrawal,
}

impl Rule {
    fn for_command(noun: &str, verb: &str, arguments: &ArgMatches) -> Self {
        // A job's versions are numbered anew in each contract, so the number is a pin too.
        let is_pinned = ["digest", "number"].iter().any(|id| arguments.try_contains_id(id).unwrap_or(false));
        match (noun, verb) {
            ("consent" | "software", "withdraw" | "hold") | ("data", "remove") | ("secret", "delete") => {
                Self::Withdrawal
            }
            _ if is_pinned => Self::Never,
            ("job", "show" | "cancel" | "statement") | ("query", "show") | ("result", _) => Self::Lookup,
            ("room", "run") => Self::Start,
            ("review", _)
            | ("job" | "query", "propose" | "run" | "try")
            | ("contract", "amend")
            | ("consent", "give")
            | ("data", "provide" | "deliver")
            | ("software", "admit" | "restore") => Self::Action,
            _ => Self::Never,
        }
    }

    /// An outage, a failed proof and a command that has printed its outcome say nothing about the contract.
    fn applies_to(self, error: &TaskError) -> bool {
        match (self, error.kind()) {
            (Self::Never | Self::Withdrawal, _)
            | (_, TaskError::Io(_) | TaskError::Done { .. } | TaskError::Verdict(_) | TaskError::Program { .. }) => {
                false
            }
            (Self::Lookup, _) => error.status() == Some(404),
            (Self::Action, _) => {
                matches!(error.exit(), Exit::Failed | Exit::Arguments | Exit::Refused | Exit::Conflict)
            }
            (Self::Start, _) => matches!(error.exit(), Exit::NotAsExpected) || Self::Action.applies_to(error),
        }
    }
}

/// The contract that a command line specifies, or its comma-separated list of contracts.
#[derive(Debug)]
pub(crate) struct ContractName {
    pub(crate) id: String,
    /// Other commands treat a comma as part of the ID.
    is_list: bool,
    rule: Rule,
    /// Empty if they could not be read.
    versions: OnceCell<Vec<Versions>>,
}

impl ContractName {
    pub(crate) fn new(command_line: &ArgMatches) -> Option<Self> {
        let (noun, arguments) = command_line.subcommand()?;
        let (verb, arguments) = arguments.subcommand().unwrap_or(("", arguments));
        let arguments = arguments.subcommand().map_or(arguments, |(_, inner)| inner);
        let id = arguments.try_get_one::<String>(if noun == "contract" { "id" } else { "contract" }).ok()??;
        let is_list = matches!((noun, verb), ("data", "provide" | "deliver") | ("contract", "amend"));
        Some(Self {
            id: id.clone(),
            is_list,
            rule: Rule::for_command(noun, verb, arguments),
            versions: OnceCell::new(),
        })
    }

    fn ids(&self) -> Vec<&str> {
        if self.is_list { self.id.split(',').collect() } else { vec![self.id.as_str()] }
    }

    /// Reads the versions only once, so that a command whose contract is replaced while it runs is not repeated.
    pub(crate) async fn versions(&self, service: &Service) -> &[Versions] {
        let reads: Vec<_> = self.ids().into_iter().map(|id| Versions::read(service, id)).collect();
        let read = Box::pin(self.versions.get_or_init(|| async { try_join_all(reads).await.unwrap_or_default() }));
        read.await.as_slice()
    }

    /// Names each successor, and returns the argument with which a command that ended with `error` must run again.
    pub(crate) fn follow(&self, error: Option<&TaskError>, reporter: &Reporter) -> Option<String> {
        let follows = error.is_some_and(|error| self.rule.applies_to(error));
        let has_withdrawn = self.rule == Rule::Withdrawal && error.is_none();
        let mut targets = Vec::new();
        for (id, versions) in self.ids().into_iter().zip(self.versions.get()?) {
            let target = if self.rule == Rule::Withdrawal { versions.latest() } else { versions.latest_voted() };
            targets.push(target);
            if versions.latest() == id {
                continue;
            }
            let mut note = format!("note: {id} has been replaced by {}", versions.latest());
            if let Some(unvoted) = versions.unvoted() {
                note += &format!(". You did not vote for {unvoted}");
            }
            if (follows || has_withdrawn) && target != id {
                note += &format!(". This command applies to {target}");
            }
            reporter.note(one_line(&note));
        }
        Some(targets.join(",")).filter(|argument| follows && !argument.is_empty() && *argument != self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d188_each_command_has_its_rule() {
        let pinned = format!("review c spend --approve --digest {}", "ab".repeat(32));
        let expected: [(Rule, &[&str]); 5] = [
            (
                Rule::Withdrawal,
                &[
                    "consent withdraw c",
                    "data remove c t",
                    "secret delete c s",
                    "software hold c",
                    "software withdraw c --digest ab",
                ],
            ),
            (
                Rule::Action,
                &[
                    "consent give c",
                    "contract amend c --add-owner cedar",
                    "data deliver c",
                    "data provide c t.csv",
                    "job propose c j.py",
                    "job run c j",
                    "query propose c q.sql",
                    "query run c q",
                    "review c j",
                    "software admit c",
                ],
            ),
            (Rule::Start, &["room run c"]),
            (Rule::Lookup, &["job show c j", "job cancel c r", "query show c q", "result open c r", "result show c r"]),
            (
                Rule::Never,
                &[
                    pinned.as_str(),
                    "job run c j --version 1",
                    "software restore c --digest ab",
                    "contract show c",
                    "deployment spec show c",
                    "log --contract c",
                    "policy show c",
                    "secret put c s",
                    "status c",
                ],
            ),
        ];
        for (rule, lines) in expected {
            for line in lines {
                let words = std::iter::once("cgs").chain(line.split(' '));
                let name = ContractName::new(&crate::command_line::command().try_get_matches_from(words).unwrap());
                assert_eq!(name.map(|name| (name.id, name.rule)), Some(("c".to_owned(), rule)), "{line}");
            }
        }
    }

    #[test]
    fn d188_only_three_commands_take_a_list() {
        for (line, count) in [
            ("data provide a,b t.csv", 2),
            ("data deliver a,b", 2),
            ("contract amend a,b --add-owner c", 2),
            ("consent give a,b", 1),
        ] {
            let words = std::iter::once("cgs").chain(line.split(' '));
            let name = ContractName::new(&crate::command_line::command().try_get_matches_from(words).unwrap());
            assert_eq!(name.unwrap().ids().len(), count, "{line}");
        }
    }

    #[test]
    fn d188_only_a_refusal_repeats_a_command() {
        let refused = |status| client::ClientError::Refused { status, code: "Code".into(), message: String::new() };
        let rules = |error: TaskError| [Rule::Never, Rule::Lookup, Rule::Action].map(|rule| rule.applies_to(&error));
        assert_eq!(rules(refused(404).into()), [false, true, true]);
        assert_eq!(rules(refused(403).into()), [false, false, true]);
        // A rejected answer must not cause a new query, which would be charged.
        assert_eq!(rules(TaskError::NotAsExpected(String::new())), [false; 3]);
        for error in [TaskError::Interrupted, TaskError::Rewritten(String::new()), TaskError::Verdict(Exit::Failed)] {
            assert_eq!(rules(error), [false; 3]);
        }
    }
}
