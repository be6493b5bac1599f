//! Command-line parsing. It documents the global options only once, and redacts secrets from error messages.

mod help;

use std::{ffi::OsString, io::Write as _};

use clap::{
    Command, CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use process::environment;
use tasks::manual;

use crate::{
    args::{Cli, FOOTER},
    subcommands::{global_arguments, refine},
    support::contract_name::ContractName,
};

/// Tips for subcommands that people expect but that do not exist. Each entry holds the parent command (empty at the top
/// level), the expected subcommands, and the tip.
const TIPS: [(&str, &[&str], &str); 13] = [
    (
        "",
        &["init", "new", "create"],
        "to create a service, run `cgs service create`; to propose a contract, run `cgs contract propose`",
    ),
    ("", &["vote", "approve", "accept", "reject"], "to vote on a proposal, run `cgs review`"),
    ("", &["propose"], "to propose a contract, run `cgs contract propose`"),
    ("", &["withdraw", "revoke"], "did you mean `cgs consent withdraw` or `cgs proposal withdraw`?"),
    ("", &["keygen"], "to generate member keys, run `cgs member keygen`"),
    ("", &["invite"], "to invite a member, run `cgs member invite`"),
    ("", &["verify"], "did you mean `cgs service verify`, `cgs result verify` or `cgs ledger verify`?"),
    ("", &["logout"], "to remove a stored profile, run `cgs profile remove`"),
    (
        "consent",
        &["revoke", "remove", "rm", "delete", "disable", "deny"],
        "to withdraw consent, run `cgs consent withdraw`",
    ),
    ("consent", &["grant", "enable", "allow"], "to give consent, run `cgs consent give`"),
    ("contract", &["approve", "accept", "reject", "sign"], "to vote on a contract, run `cgs review`"),
    ("proposal", &["approve", "accept", "reject", "sign"], "to vote on a proposal, run `cgs review`"),
    (
        "secret",
        &["get", "show", "read", "view", "describe"],
        "secrets are write-only: the service releases them only to attested clean rooms. To see their IDs, run \
         `cgs secret list`",
    ),
];
/// Global options that take a value and can precede the command.
const OPTIONS_WITH_VALUE: [&str; 4] = ["--profile", "--profile-dir", "--output", "-o"];

/// Parses this process's arguments. For help and errors, prints a message and exits.
pub(crate) fn parse() -> (Cli, Option<ContractName>) {
    let typed: Vec<OsString> = std::env::args_os().collect();
    print_further_help(&typed);
    parse_words(&typed).unwrap_or_else(|error| exit(with_tip(error, &typed), &typed))
}

/// Parses this process's arguments again, with `successor` in the place of `contract`.
pub(crate) fn parse_for_successor(contract: &str, successor: &str) -> Option<Cli> {
    let typed: Vec<OsString> = std::env::args_os().collect();
    // A profile, a file or a job can have the contract's name.
    typed.iter().enumerate().filter(|(_, word)| *word == contract).find_map(|(at, _)| {
        let mut words = typed.clone();
        *words.get_mut(at)? = successor.into();
        let (cli, name) = parse_words(&words).ok()?;
        (name?.id == successor).then_some(cli)
    })
}

fn parse_words(words: &[OsString]) -> Result<(Cli, Option<ContractName>), clap::Error> {
    let matches = command().try_get_matches_from(words)?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command()))?;
    Ok((cli, ContractName::new(&matches)))
}

/// Prints a help topic or a command's complete help and exits, if the arguments ask for one.
fn print_further_help(words: &[OsString]) {
    if let Some([first, name]) = words.get(command_position(words)..)
        && first == "help"
        && let Some(text) = name.to_str().and_then(|name| help::topic(name, Cli::command))
    {
        // A reader that has closed the pipe has all that it needs.
        let _ = write!(std::io::stdout(), "{text}");
        std::process::exit(0)
    }
    let mut options = words.iter().take_while(|word| *word != "--");
    if let Some(at) = options.position(|word| word == "--help-all") {
        let asking = words.iter().take(at).cloned().chain(["--help".into()]);
        if let Err(help) = Cli::command().try_get_matches_from(asking) {
            exit(help, words)
        }
    }
}

/// Returns the command-line definition used for parsing: [`Cli`] with shortened help.
pub(crate) fn command() -> Command {
    let root = Cli::command().mut_arg("output", |output| output.short('o'));
    let global = global_arguments(&root);
    let template = help::template(&root);
    // The location is not part of `Cli`, because the man pages are generated on another machine.
    let footer = format!("{FOOTER}{}", manual::location());
    root.help_template(template).after_help(footer).mut_subcommands(|noun| refine(noun, "", &global))
}

/// Returns the index of the first argument after the global options.
fn command_position(typed: &[OsString]) -> usize {
    let mut at = 1;
    while let Some(option) = typed.get(at).and_then(|word| word.to_str()).filter(|word| word.starts_with('-')) {
        at += if OPTIONS_WITH_VALUE.contains(&option) { 2 } else { 1 };
    }
    at
}

/// Returns this process's arguments that are neither subcommands nor options, such as names, files and values.
pub(crate) fn values() -> Vec<String> {
    let mut root = command().disable_help_subcommand(true);
    root.build();
    let mut at = Some(&root);
    let mut values = Vec::new();
    for word in environment::arguments() {
        if word.starts_with('-') {
            continue;
        }
        match at.and_then(|command| command.find_subcommand(&word)) {
            Some(inner) => at = Some(inner),
            None => values.push(word),
        }
    }
    values
}

/// Replaces the suggestions for an unknown subcommand with its entry in [`TIPS`], if it has one.
fn with_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    let (ErrorKind::InvalidSubcommand, Some(ContextValue::String(unknown))) =
        (error.kind(), error.get(ContextKind::InvalidSubcommand))
    else {
        return error;
    };
    let first = words.get(command_position(words)).and_then(|word| word.to_str());
    let noun = first.filter(|first| first != unknown).unwrap_or_default();
    let tip = TIPS.iter().find(|(of, expected, _)| *of == noun && expected.contains(&unknown.as_str()));
    if let Some((_, _, tip)) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    error
}

/// Prints help or an error, and exits the process.
fn exit(mut error: clap::Error, typed: &[OsString]) -> ! {
    if error.kind() == ErrorKind::InvalidSubcommand {
        remove_hidden_suggestions(&mut error, typed);
    }
    // Print the help for a bare `cgs` explicitly. If `CGS_PROFILE` is set, clap counts it as an argument and reports a
    // missing subcommand instead.
    if error.kind() == ErrorKind::MissingSubcommand && typed.len() == 1 {
        process::logging::line(command().render_help().to_string().trim_end());
        std::process::exit(error.exit_code())
    }
    process::report::exit_with(&error, typed)
}

/// Removes hidden internal commands from an error's suggestions.
fn remove_hidden_suggestions(error: &mut clap::Error, typed: &[OsString]) {
    let Some(ContextValue::Strings(suggested)) = error.remove(ContextKind::SuggestedSubcommand) else {
        return;
    };
    let mut root = Cli::command();
    root.build();
    let mut parent = &root;
    for word in typed.iter().skip(command_position(typed)) {
        let Some(inner) = parent.find_subcommand(word) else { break };
        parent = inner;
    }
    let is_hidden = |name: &String| parent.find_subcommand(name).is_some_and(Command::is_hide_set);
    let shown: Vec<String> = suggested.into_iter().filter(|name| !is_hidden(name)).collect();
    if !shown.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(shown));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subcommands::GLOBAL_OPTIONS;

    fn parsed(line: &str) -> Result<String, String> {
        let words = std::iter::once("cgs").chain(line.split_whitespace());
        let matches = command().try_get_matches_from(words).map_err(|error| error.to_string())?;
        let mut path = Vec::new();
        let mut inner = matches.subcommand();
        while let Some((name, matches)) = inner {
            path.push(name.to_owned());
            inner = matches.subcommand();
        }
        Cli::from_arg_matches(&matches).map_err(|error| error.to_string())?;
        Ok(path.join(" "))
    }

    #[test]
    fn refined_definition_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn help_that_is_wrapped_by_hand_fits_the_help_width() {
        fn check(command: &Command) {
            let about = command.get_long_about().map(ToString::to_string).unwrap_or_default();
            // clap wraps each line by itself, which would leave the end of a longer line stranded.
            let wrapped = about.split("\n\n").filter(|paragraph| paragraph.trim_end().contains('\n'));
            for line in wrapped.flat_map(str::lines) {
                assert!(line.chars().count() <= 100, "{}: {line}", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        let mut root = command();
        root.build();
        check(&root);
    }

    #[test]
    fn noun_subcommands_are_defined_lazily() {
        assert!(!command().find_subcommand("member").unwrap().has_subcommands());
        let help = parsed("member --help").unwrap_err();
        assert!(help.starts_with("Manage members") && help.contains("invite"), "{help}");
    }

    #[test]
    fn commands_have_no_aliases() {
        fn check(command: &Command) {
            let options = command.get_arguments().filter_map(clap::Arg::get_all_aliases).flatten();
            assert_eq!(Vec::from_iter(command.get_all_aliases().chain(options)), [""; 0], "{}", command.get_name());
            command.get_subcommands().for_each(check);
        }
        let mut root = command();
        root.build();
        check(&root);
    }

    #[test]
    fn output_has_a_short_option_unless_the_command_uses_it() {
        for (typed, meant) in [
            ("status -o json", "status"),
            ("-o json status", "status"),
            ("contract list -o json --profile ada", "contract list"),
            ("audit report l --service-cert c -o r.html", "audit report"),
        ] {
            assert_eq!(parsed(typed).as_deref(), Ok(meant));
        }
    }

    #[test]
    fn removed_commands_are_unknown() {
        for typed in ["data keygen", "data encrypt", "data decrypt", "data upload", "table publish"] {
            let error = parsed(typed).unwrap_err();
            assert!(error.contains("unrecognized subcommand"), "{typed}: {error}");
        }
    }

    #[test]
    fn tips_map_missing_commands_to_existing_commands() {
        for (noun, expected, tip) in TIPS {
            for word in expected {
                let error = parsed(&format!("{noun} {word}")).unwrap_err();
                assert!(error.contains("unrecognized subcommand"), "{noun} {word}: {error}");
            }
            for command in tip.split('`').filter_map(|part| part.strip_prefix("cgs ")) {
                let help = parsed(&format!("{command} --help")).unwrap_err();
                assert!(help.contains(&format!("Usage: cgs {command}")), "{help}");
            }
        }
    }

    #[test]
    fn typos_suggest_listed_commands() {
        for (line, name, is_suggested) in [
            ("cgs stauts", "'status'", true),
            ("cgs --profile ada statsu log", "'status'", true),
            ("cgs service stauts", "'status'", false),
            ("cgs user invitaton", "'invitation'", true),
            ("cgs referenc", "'reference'", false),
        ] {
            let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let mut error = command().try_get_matches_from(&words).unwrap_err();
            remove_hidden_suggestions(&mut error, &words);
            assert_eq!(error.to_string().contains(name), is_suggested, "{line}: {error}");
        }
    }

    #[test]
    fn help_explains_global_options_once() {
        let help = parsed("contract list --help").unwrap_err();
        assert!(help.contains(GLOBAL_OPTIONS) && !help.contains("profiles are stored"), "{help}");
        assert!(parsed("--help").unwrap_err().contains("profiles are stored"));
    }
}
