//! Shell completion: the scripts for each shell, and the candidates that those scripts request.

use std::{collections::BTreeSet, time::Duration};

use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::Shell;
use client::{Profile, Profiles, Service};
use protocol::jobs::parse_document_id;
use tasks::error::{Exit, Result, TaskError};

use crate::{
    context::Context,
    output::{one_line, short, visible},
    support::known_names::{CachedName, NameCache},
};

/// How long cached names are used before the service is queried again.
const NAME_CACHE_TTL: Duration = Duration::from_secs(10);

/// Timeout for querying the service. It is short because the user is waiting at the prompt.
const TIMEOUT: Duration = Duration::from_millis(700);

/// Timeout for fetching the descriptions of new proposals.
const DESCRIPTIONS_TIMEOUT: Duration = Duration::from_millis(300);

/// Generate a shell completion script
///
/// In bash, zsh and fish, the script also completes contract, job, member, proposal and profile names.
/// If the service is slow to respond, the script uses the names cached in your profile.
///
///   cgs completions bash > ~/.local/share/bash-completion/completions/cgs
///   cgs completions zsh > ~/.zfunc/_cgs
///   cgs completions fish > ~/.config/fish/completions/cgs.fish
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    shell: Shell,
}

/// Arguments of the request of a completion script.
#[derive(Debug, clap::Args)]
pub(crate) struct CompleteArgs {
    /// Words typed after the program name, ending with the word to complete
    #[arg(last = true, allow_hyphen_values = true)]
    words: Vec<std::ffi::OsString>,
}

/// Prints the completion script for a shell. `command` is the definition of the whole command line.
pub(crate) fn run(args: &CompletionsArgs, mut command: clap::Command, context: &Context) -> Result {
    let script = match args.shell {
        Shell::Bash => include_str!("completions/cgs.bash"),
        Shell::Zsh => include_str!("completions/cgs.zsh"),
        Shell::Fish => include_str!("completions/cgs.fish"),
        other => {
            let mut text = Vec::new();
            clap_complete::generate(other, &mut command, "cgs", &mut text);
            return Ok(context.output.line(String::from_utf8_lossy(&text).trim_end())?);
        }
    };
    Ok(context.output.line(script.trim_end())?)
}

/// Prints the completions for the current word, one per line, each followed by a tab and a description. The exit code
/// [`Exit::Failed`] tells the shell to complete a file name instead. Nothing else is ever printed, because the user is
/// typing.
pub(crate) async fn complete(args: &CompleteArgs, mut command: clap::Command, context: &Context) -> Result {
    command.build();
    let words: Vec<String> = args.words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let cursor = Cursor::at(&command, &words);
    let candidates = match cursor.expected() {
        CompletionKind::Words(candidates) => candidates,
        CompletionKind::Names(kind) => candidates(kind, &cursor, context).await,
        CompletionKind::File => return Err(TaskError::Verdict(Exit::Failed)),
    };
    for candidate in candidates.iter().filter(|candidate| candidate.word.starts_with(cursor.typed())) {
        context.output.line(candidate.line(cursor.before()))?;
    }
    Ok(())
}

// Completion of names that come from the profile and its service.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NameKind {
    Contracts,
    Jobs,
    Members,
    Proposals,
    Profiles,
}

impl NameKind {
    /// Returns the kind of name that an argument takes. `path` is the sequence of subcommands that leads to the
    /// argument.
    fn for_argument(path: &[&str], argument: &str) -> Option<Self> {
        match (path, argument) {
            (["contract", "create"], "id") | (["member", "invite"], "who") => None,
            (["job", "show" | "run"], "name") => Some(Self::Jobs),
            (_, "profile") | (["profile", _] | ["login"], "name") => Some(Self::Profiles),
            (["contract", ..], "id") | (_, "contract" | "replaces") => Some(Self::Contracts),
            (["proposal", ..], "id") => Some(Self::Proposals),
            (
                _,
                "who" | "party" | "parties" | "reviewer" | "reviewers" | "recipient" | "recipients" | "first"
                | "owners" | "asker",
            ) => Some(Self::Members),
            _ => None,
        }
    }
}

/// Returns the names of the given kind, from the service if it responds in time and otherwise from the cache.
async fn candidates(kind: NameKind, cursor: &Cursor<'_>, context: &Context) -> Vec<Candidate> {
    let given = cursor.value_of("profile-dir").map(|directory| Profiles::in_directory(directory.into()));
    let Some(profiles) = given.as_ref().or(context.profiles().ok()) else {
        return Vec::new();
    };
    if kind == NameKind::Profiles {
        return profiles
            .names()
            .unwrap_or_default()
            .into_iter()
            .map(|name| profile_candidate(profiles, name))
            .collect();
    }
    let selected = cursor.value_of("profile").map(str::to_owned);
    let Some(name) = selected.or_else(|| context.profile().ok()) else {
        return Vec::new();
    };
    let Ok(profile) = profiles.load(&name) else {
        return Vec::new();
    };
    if kind == NameKind::Jobs {
        return job_candidates(&profile, cursor.first_value).await;
    }
    let mut names = NameCache::read(profiles, &name, &profile);
    if !names.is_recent(NAME_CACHE_TTL) {
        refresh(&mut names, &profile).await;
        names.save(profiles, &name);
    }
    match kind {
        NameKind::Contracts => names.contracts.iter().map(|known| Candidate::new(&known.id, &known.name)).collect(),
        NameKind::Proposals => {
            names.proposals.iter().map(|known| Candidate::new(short(&known.id), &known.name)).collect()
        }
        NameKind::Members => names.members.iter().map(member_candidate).collect(),
        NameKind::Profiles | NameKind::Jobs => Vec::new(),
    }
}

/// Returns the names of a contract's jobs. They are not cached, because listing them is too slow for every refresh.
async fn job_candidates(profile: &Profile, contract: &str) -> Vec<Candidate> {
    let Some(service) = connect(profile) else {
        return Vec::new();
    };
    let Ok(Ok(documents)) = tokio::time::timeout(TIMEOUT, service.user_documents(None)).await else {
        return Vec::new();
    };
    let jobs = documents.keys().filter_map(|id| parse_document_id(contract, id));
    let names: BTreeSet<&str> = jobs.map(|(name, _)| name).collect();
    names.into_iter().map(|name| Candidate::new(name, "")).collect()
}

fn profile_candidate(profiles: &Profiles, name: String) -> Candidate {
    let url = profiles.load(&name).map(|profile| profile.url).unwrap_or_default();
    Candidate::new(name, url)
}

fn connect(profile: &Profile) -> Option<Service> {
    let anonymous = || Profile { member_certificate_file: None, member_key_file: None, ..profile.clone() }.connection();
    // Completion cannot prompt for a passphrase, and does not use a key in a hardware token or vault. Members and
    // proposals are public, so an anonymous connection can list them.
    let has_file = profile.member_key_file.as_ref().is_none_or(|key| key.is_file());
    let own = if has_file { profile.connection().ok() } else { None };
    own.or_else(|| anonymous().ok()).map(Service::without_pin)
}

/// Refreshes the cached names. If the service does not respond in time, the cache is left unchanged and the next
/// attempt waits for [`NAME_CACHE_TTL`].
async fn refresh(names: &mut NameCache, profile: &Profile) {
    names.note_attempt();
    let Some(service) = connect(profile) else {
        return;
    };
    let mut fresh = names.clone();
    let is_answered = tokio::time::timeout(TIMEOUT, fresh.refresh(&service)).await.is_ok();
    if is_answered && service.connection().highest_seen().is_some() {
        *names = fresh;
        // Ignore a timeout: the proposal descriptions that arrived in time are still used.
        let _ = tokio::time::timeout(DESCRIPTIONS_TIMEOUT, names.describe_proposals(&service)).await;
    }
}

/// Completes a member by name, or by ID if the name is not a plain shell word.
fn member_candidate(known: &CachedName) -> Candidate {
    let is_word = known.name.chars().all(|c| c.is_ascii_alphanumeric() || "._@+-".contains(c));
    if is_word && !known.name.is_empty() && !known.name.starts_with('-') {
        Candidate::new(&known.name, short(&known.id))
    } else {
        Candidate::new(short(&known.id), &known.name)
    }
}

// Locating the word being completed within a command line.

#[derive(Debug, Clone, PartialEq, Eq)]
struct Candidate {
    word: String,
    description: String,
}

impl Candidate {
    fn new(word: impl Into<String>, description: impl Into<String>) -> Self {
        Self { word: word.into(), description: description.into() }
    }

    /// Formats the candidate as one line for the shell. The description is sanitised because other members may have
    /// written it.
    fn line(&self, before: &str) -> String {
        let description = self.description.lines().next().unwrap_or_default();
        match visible(&one_line(description)).trim() {
            "" => format!("{before}{}", self.word),
            description => format!("{before}{}\t{description}", self.word),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum CompletionKind {
    /// One of a fixed list of candidates.
    Words(Vec<Candidate>),
    /// The name of a contract, job, member, proposal or profile.
    Names(NameKind),
    /// A file name, which the shell completes.
    File,
}

/// The word being completed, and the parser state from the preceding words.
#[derive(Debug)]
struct Cursor<'a> {
    /// The innermost subcommand so far. `path` holds the subcommand names that lead to it.
    command: &'a Command,
    path: Vec<&'a str>,
    /// Number of positional arguments before the current word.
    position: usize,
    /// The first positional argument, or an empty string.
    first_value: &'a str,
    /// The option whose value is expected.
    option: Option<&'a Arg>,
    /// Whether `--` has been seen, after which only positional arguments can follow.
    is_escaped: bool,
    /// Global options that select the profile, with their values.
    selected: Vec<(&'a str, &'a str)>,
    word: &'a str,
}

impl<'a> Cursor<'a> {
    /// Parses the command line up to its last word. `command` must already be built, so that subcommands have the
    /// global options.
    fn at(command: &'a Command, words: &'a [String]) -> Self {
        let (word, before) = words.split_last().map_or(("", words), |(word, before)| (word.as_str(), before));
        let mut cursor = Self {
            command,
            path: Vec::new(),
            position: 0,
            first_value: "",
            option: None,
            is_escaped: false,
            selected: Vec::new(),
            word: "",
        };
        for word in before {
            cursor.advance(word);
        }
        // Shells pass a word with an unclosed quote exactly as typed, including the quote.
        cursor.word = word.trim_start_matches(['"', '\'']);
        if let Some((flag, _)) = cursor.word.split_once('=').filter(|_| !cursor.is_escaped && cursor.option.is_none()) {
            cursor.option = cursor.long(flag);
        }
        cursor
    }

    /// Advances the parser state past a complete word.
    fn advance(&mut self, word: &'a str) {
        if let Some(option) = self.option {
            // bash splits `--option=value` into three words, so skip the `=`.
            if word != "=" {
                self.option = None;
                self.select(option, word);
            }
        } else if self.is_escaped {
            self.position += 1;
        } else if word == "--" {
            self.is_escaped = true;
        } else if word.starts_with("--") {
            match word.split_once('=') {
                Some((flag, value)) => {
                    if let Some(option) = self.long(flag) {
                        self.select(option, value);
                    }
                }
                None => self.option = self.long(word),
            }
        } else if let Some(letters) = word.strip_prefix('-').filter(|letters| !letters.is_empty()) {
            let last = letters.chars().last();
            self.option = self.command.get_arguments().find(|arg| arg.get_short() == last && takes_value(arg));
        } else if let Some(inner) = self.command.find_subcommand(word).filter(|_| self.position == 0) {
            self.command = inner;
            self.path.push(inner.get_name());
        } else {
            if self.position == 0 {
                self.first_value = word;
            }
            self.position += 1;
        }
    }

    fn select(&mut self, option: &'a Arg, value: &'a str) {
        self.selected.extend(option.get_long().map(|name| (name, value)));
    }

    /// Looks up a long option by its flag, if that option takes a value.
    fn long(&self, flag: &str) -> Option<&'a Arg> {
        let name = flag.strip_prefix("--")?;
        self.command.get_arguments().find(|arg| arg.get_long() == Some(name) && takes_value(arg))
    }

    /// Returns the last value given for an option earlier in the command line.
    fn value_of(&self, option: &str) -> Option<&'a str> {
        self.selected.iter().rev().find(|(name, _)| *name == option).map(|(_, value)| *value)
    }

    /// Returns the prefix of the current word that is left unchanged, such as `--option=`.
    fn before(&self) -> &'a str {
        let end = self.word.find('=').filter(|_| self.option.is_some() && self.word.starts_with("--"));
        end.and_then(|end| self.word.get(..=end)).unwrap_or_default()
    }

    /// Returns the part of the current word that is being completed.
    fn typed(&self) -> &'a str {
        self.word.strip_prefix(self.before()).unwrap_or(self.word)
    }

    fn expected(&self) -> CompletionKind {
        if let Some(option) = self.option {
            return self.value(option);
        }
        if !self.is_escaped && self.word.starts_with('-') {
            return CompletionKind::Words(self.options());
        }
        let inner = self.command.get_subcommands().filter(|inner| self.position == 0 && !inner.is_hide_set());
        let inner: Vec<_> = inner.map(|inner| Candidate::new(inner.get_name(), styled(inner.get_about()))).collect();
        if !inner.is_empty() {
            return CompletionKind::Words(inner);
        }
        let mut positionals = self.command.get_positionals();
        let last = self.command.get_positionals().last().filter(|last| matches!(last.get_action(), ArgAction::Append));
        match positionals.nth(self.position).or(last) {
            Some(positional) => self.value(positional),
            None => CompletionKind::Words(self.options()),
        }
    }

    fn value(&self, arg: &Arg) -> CompletionKind {
        let possible = arg.get_possible_values();
        if !possible.is_empty() {
            let shown = possible.iter().filter(|value| !value.is_hide_set());
            return CompletionKind::Words(
                shown.map(|value| Candidate::new(value.get_name(), styled(value.get_help()))).collect(),
            );
        }
        if let Some(kind) = NameKind::for_argument(&self.path, arg.get_id().as_str()) {
            return CompletionKind::Names(kind);
        }
        match arg.get_value_hint() {
            ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath => CompletionKind::File,
            _ => CompletionKind::Words(Vec::new()),
        }
    }

    fn options(&self) -> Vec<Candidate> {
        let shown = self.command.get_arguments().filter(|arg| !arg.is_hide_set());
        shown.filter_map(|arg| Some(Candidate::new(format!("--{}", arg.get_long()?), styled(arg.get_help())))).collect()
    }
}

fn takes_value(arg: &Arg) -> bool {
    arg.get_action().takes_values()
}

fn styled(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn member_names_are_offered_only_if_shell_safe() {
        let member =
            |name: &str| member_candidate(&CachedName { id: "0123456789abcdef".into(), name: name.into() }).word;
        assert_eq!(member("ada"), "ada");
        for hostile in ["", "a b", "$(rm)", "a;b", "*", "-x", "ädä", "`id`", "a\nb"] {
            assert_eq!(member(hostile), "0123456789ab", "{hostile:?}");
        }
    }

    fn expected(line: &str) -> (CompletionKind, String, String) {
        let mut command = Cli::command();
        command.build();
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let cursor = Cursor::at(&command, &words);
        (cursor.expected(), cursor.before().to_owned(), cursor.typed().to_owned())
    }

    fn words(line: &str) -> Vec<String> {
        match expected(line).0 {
            CompletionKind::Words(words) => words.into_iter().map(|candidate| candidate.word).collect(),
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn subcommands_options_and_values_are_completed() {
        assert!(words("").contains(&"contract".into()) && !words("").contains(&"reference".into()));
        assert!(words("contract ").contains(&"propose".into()));
        assert!(words("contract propose trial --").contains(&"--vote".into()));
        assert_eq!(words("contract list --state "), ["draft", "proposed", "accepted"]);
        assert_eq!(words("contract list --output="), ["table", "json"]);
        assert!(words("member list ").contains(&"--profile".into()));
    }

    #[test]
    fn name_arguments_map_to_name_kinds() {
        for (line, kind) in [
            ("contract show ", NameKind::Contracts),
            ("contract amend tr", NameKind::Contracts),
            ("policy propose ", NameKind::Contracts),
            ("secret put ", NameKind::Contracts),
            ("--output json key-release list ", NameKind::Contracts),
            ("contract create x --replaces ", NameKind::Contracts),
            ("contract create x --party ", NameKind::Members),
            ("member show ", NameKind::Members),
            ("proposal show ", NameKind::Proposals),
            ("profile remove ", NameKind::Profiles),
            ("member list --profile ", NameKind::Profiles),
            ("member list --profile = ", NameKind::Profiles),
            ("login ", NameKind::Profiles),
        ] {
            assert_eq!(expected(line).0, CompletionKind::Names(kind), "{line:?}");
        }
        let (kind, before, typed) = expected("--profile=a");
        assert_eq!(
            (kind, before.as_str(), typed.as_str()),
            (CompletionKind::Names(NameKind::Profiles), "--profile=", "a")
        );
    }

    #[test]
    fn files_use_shell_completion_and_new_names_have_none() {
        for line in ["contract create trial --file ", "contract create trial -f ", "node --config ", "ledger verify "] {
            assert_eq!(expected(line).0, CompletionKind::File, "{line:?}");
        }
        assert!(words("contract create ").is_empty() && words("member keygen ").is_empty());
    }

    #[test]
    fn descriptions_cannot_inject_lines_or_escapes() {
        let hostile = Candidate::new("ab", "x\nrm -rf\u{1b}[2K\u{202e}\tz");
        assert_eq!(hostile.line("--by="), "--by=ab\tx");
        assert_eq!(Candidate::new("ab", "x\u{1b}[2K\ty").line(""), "ab\tx\\u{1b}[2K\\ty");
    }
}
