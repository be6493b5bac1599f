//! Commands that output and error messages suggest as the next step. They repeat the caller's global options so that
//! they work when copied.

use std::path::Path;

use crypto::shell_word;
use itertools::Itertools;
use process::environment::arguments;

/// Commands that need no profile, or that a different person runs with their own profile.
const WITHOUT_PROFILE: [&str; 11] = [
    "-",
    "attestation ",
    "audit ",
    "data open ",
    "demo",
    "ledger show",
    "ledger verify",
    "member keygen",
    "node configure",
    "node init",
    "user invitation accept ",
];
/// Phrases that introduce a command for other members to run with their own profiles.
const OTHER_MEMBER_PREFIXES: [&str; 4] =
    ["they should run: ", "Members confirm by running `", "its host used `", "the host starts it again with `"];
/// Prefixes that mark `cgs` as the start of a command, rather than the program's name in a sentence.
const COMMAND_PREFIXES: [&str; 5] = ["`", ": ", ", ", " or ", "\n"];

/// The global options that select a profile, as the caller gave them on the command line or in the environment.
#[derive(Debug, Clone, Default)]
pub(crate) struct FollowUp {
    profile_dir: Option<String>,
    profile: Option<String>,
}

impl FollowUp {
    pub(crate) fn new(profile_dir: Option<&Path>, profile: Option<&str>) -> Self {
        Self { profile_dir: profile_dir.map(|dir| dir.display().to_string()), profile: profile.map(str::to_owned) }
    }

    /// Formats a follow-up command with the caller's global options.
    pub(crate) fn command(&self, words: &str) -> String {
        format!("cgs {}{words}", self.options(|_| true))
    }

    /// Formats a follow-up command for a newly saved profile. That profile is now the default, so `--profile` is
    /// included only if the caller selected a profile explicitly.
    pub(crate) fn command_as(&self, profile: &str, words: &str) -> String {
        let selected = self.profile.as_ref().map(|_| profile.to_owned());
        Self { profile_dir: self.profile_dir.clone(), profile: selected }.command(words)
    }

    /// Returns this process's command line with a different `--version` value, or `None` if it has no such option.
    pub(crate) fn repeat_with_version(&self, version: &str) -> Option<String> {
        with_version(&arguments(), version).map(|arguments| self.repeat(&arguments))
    }

    /// Formats `arguments` as a command line, adding any global options that came from the environment.
    pub(crate) fn repeat(&self, arguments: &[String]) -> String {
        let is_given = |flag: &str| arguments.iter().any(|argument| argument.split('=').next() == Some(flag));
        let words = arguments.iter().map(|argument| shell_word(argument)).join(" ");
        format!("cgs {}{words}", self.options(|flag| !is_given(flag)))
    }

    /// Adds the caller's global options to each command in `text`, unless `text` already selects a profile. Do not use
    /// this on messages that quote documents, which could contain something that looks like a command.
    pub(crate) fn complete(&self, text: &str) -> String {
        if text.contains("--profile") {
            return text.to_owned();
        }
        let mut parts = text.split("cgs ");
        let mut whole = parts.next().unwrap_or_default().to_owned();
        for words in parts {
            let is_of_others = OTHER_MEMBER_PREFIXES.iter().any(|before| whole.ends_with(*before));
            let is_command = !is_of_others && COMMAND_PREFIXES.iter().any(|before| whole.ends_with(*before));
            whole += "cgs ";
            if is_command && !WITHOUT_PROFILE.iter().any(|other| words.starts_with(*other)) {
                // `cgs login` takes the profile name as an argument, so omit `--profile`.
                whole += &self.options(|flag| flag != "--profile" || !words.starts_with("login"));
            }
            whole += words;
        }
        whole
    }

    /// Formats the wanted global options as shell words, each followed by a space.
    fn options(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let options = [("--profile-dir", &self.profile_dir), ("--profile", &self.profile)];
        let options = options.into_iter().filter(|(flag, _)| is_wanted(flag));
        options.filter_map(|(flag, value)| Some(format!("{flag} {} ", shell_word(value.as_ref()?)))).collect()
    }
}

fn with_version(arguments: &[String], version: &str) -> Option<Vec<String>> {
    const VERSION: &str = "--version";
    let mut arguments = arguments.to_vec();
    let at = arguments.iter().position(|argument| argument.split('=').next() == Some(VERSION))?;
    let is_alone = arguments.get(at).is_some_and(|argument| argument == VERSION);
    let value = arguments.get_mut(if is_alone { at + 1 } else { at })?;
    *value = if is_alone { version.to_owned() } else { format!("{VERSION}={version}") };
    Some(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_arguments(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn the_base_version_is_replaced() {
        let line = |line: &str| {
            with_version(&split_arguments(line), "2.9").map(|arguments| FollowUp::default().repeat(&arguments))
        };
        assert_eq!(
            line("contract update a --version 2.1 --text").unwrap(),
            "cgs contract update a --version 2.9 --text"
        );
        assert_eq!(line("contract update a --version=2.1").unwrap(), "cgs contract update a --version=2.9");
        assert_eq!((line("contract create a"), line("a --version")), (None, None));
    }

    #[test]
    fn follow_up_commands_select_callers_profile() {
        let ada = FollowUp::new(None, Some("ada"));
        assert_eq!(
            ada.complete("First: cgs contract propose trial"),
            "First: cgs --profile ada contract propose trial"
        );
        assert_eq!(
            ada.complete("see `cgs member list`\nnext: cgs service open, or cgs node list"),
            "see `cgs --profile ada member list`\nnext: cgs --profile ada service open, or cgs --profile ada node list"
        );
        for text in [
            "run `cgs login bob` first",
            "read it: cgs --profile bob contract show a",
            "a cgs node",
            "they should run: cgs member recover",
            "Members confirm by running `cgs member confirm-restart`",
        ] {
            assert_eq!(ada.complete(text), text);
        }
        assert_eq!(FollowUp::default().complete("`cgs member list`"), "`cgs member list`");
    }

    #[test]
    fn follow_up_commands_include_profile_directory() {
        let elsewhere = FollowUp::new(Some(Path::new("my profiles")), None);
        assert_eq!(elsewhere.command("member list"), "cgs --profile-dir 'my profiles' member list");
        assert_eq!(elsewhere.command_as("ada", "member list"), "cgs --profile-dir 'my profiles' member list");
        assert_eq!(
            elsewhere.complete("run `cgs login bob` first"),
            "run `cgs --profile-dir 'my profiles' login bob` first"
        );
        assert_eq!(elsewhere.complete("next: cgs ledger verify x"), "next: cgs ledger verify x");
        let both = FollowUp::new(Some(Path::new("p")), Some("ada"));
        assert_eq!(both.command("member list"), "cgs --profile-dir p --profile ada member list");
        assert_eq!(both.command_as("bob", "member list"), "cgs --profile-dir p --profile bob member list");
        assert_eq!(both.complete("next: cgs login bob"), "next: cgs --profile-dir p login bob");
        let typed = ["--profile=ada", "member", "list"].map(str::to_owned);
        assert_eq!(both.repeat(&typed), "cgs --profile-dir p --profile=ada member list");
    }
}
