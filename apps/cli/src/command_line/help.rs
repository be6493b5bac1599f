//! The help of `cgs` itself, which lists the everyday commands, and the topics that list all others.

use std::fmt::Write as _;

use clap::{Command, builder::StyledStr};

use crate::tree::{EVERYDAY, TOPICS};

/// The topic that lists every command.
const ALL: &str = "all";
const EXIT_CODES: &str = "exit-codes";

/// Returns the help template for `root`. It reads only names and summaries, so it does not force the lazily defined
/// subcommands to be built.
pub(super) fn template(root: &Command) -> StyledStr {
    let styles = root.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n");
    // Writing to a string cannot fail.
    let _ = writeln!(template, "\n{header}Commands:{header:#}");
    // A build without the `web` feature lacks some commands.
    for command in EVERYDAY.iter().filter_map(|(name, _)| root.find_subcommand(name)) {
        let _ = writeln!(template, "  {literal}{:8}{literal:#}  {}", command.get_name(), summary(command));
    }
    let _ = write!(template, "\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    template
}

/// Returns the text of `cgs help TOPIC`, or `None` if there is no such topic.
pub(super) fn topic(name: &str, definition: impl FnOnce() -> Command) -> Option<String> {
    if name == EXIT_CODES {
        return Some(tasks::error::help("").trim_start().to_owned());
    }
    let topics: Vec<_> = TOPICS.iter().filter(|topic| topic.name == name || name == ALL).collect();
    if topics.is_empty() {
        return None;
    }
    let mut root = definition();
    root.build();
    let mut sections = Vec::new();
    if name == ALL {
        let paths = EVERYDAY.iter().flat_map(|(noun, verbs)| match verbs {
            [] => vec![(*noun).to_owned()],
            verbs => verbs.iter().map(|verb| format!("{noun} {verb}")).collect(),
        });
        sections.push(section("Everyday commands", paths, &root));
    }
    for topic in topics {
        sections.push(section(topic.heading, topic.commands.iter().map(|path| (*path).to_owned()), &root));
    }
    Some(sections.join("\n"))
}

fn section(heading: &str, paths: impl Iterator<Item = String>, root: &Command) -> String {
    let line = |path: String| Some(format!("  {path:28}  {}\n", summary(find(root, &path)?)));
    format!("{heading}:\n{}", paths.filter_map(line).collect::<String>())
}

fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split(' ').try_fold(root, |command, name| command.find_subcommand(name))
}

fn summary(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::{args::Cli, command_line::command};

    #[test]
    fn every_command_is_listed_exactly_once() {
        let mut root = Cli::command().disable_help_subcommand(true);
        root.build();
        let mut listed: Vec<String> = TOPICS.iter().flat_map(|topic| topic.commands).map(|&path| path.into()).collect();
        let mut defined = Vec::new();
        for noun in root.get_subcommands().filter(|noun| !noun.is_hide_set()) {
            let name = noun.get_name();
            match EVERYDAY.iter().find(|(everyday, _)| *everyday == name) {
                None => defined.push(name.to_owned()),
                Some((_, verbs)) => {
                    listed.extend(verbs.iter().map(|verb| format!("{name} {verb}")));
                    let shown = noun.get_subcommands().filter(|verb| !verb.is_hide_set());
                    defined.extend(shown.map(|verb| format!("{name} {}", verb.get_name())));
                }
            }
        }
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn root_help_has_17_commands_in_40_lines() {
        assert_eq!(EVERYDAY.len(), 17);
        let help = command().try_get_matches_from(["cgs", "--help"]).unwrap_err().to_string();
        assert!(help.lines().count() <= 40, "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100 && !line.ends_with(' ')), "{help}");
    }

    #[test]
    fn everyday_help_shows_at_most_ten_options() {
        let mut root = command();
        root.build();
        for (noun, verbs) in EVERYDAY {
            let paths = verbs.iter().map(|verb| format!("{noun} {verb}"));
            for path in paths.chain(verbs.is_empty().then(|| noun.to_owned())) {
                let arguments = find(&root, &path).unwrap().get_arguments();
                let shown = arguments.filter(|argument| !argument.is_hide_set()).filter_map(clap::Arg::get_long);
                let shown: Vec<&str> = shown.filter(|name| *name != "help").collect();
                assert!(shown.len() <= 10, "{path}: {shown:?}");
            }
        }
    }

    #[test]
    fn topics_list_specialist_commands_and_exit_codes() {
        let text = |name| topic(name, Cli::command);
        assert!(text("operate").unwrap().contains("\n  node  "));
        assert!(text("all").unwrap().contains("\n  query run  "));
        assert!(text("exit-codes").unwrap().contains("13"));
        assert_eq!(text("contract"), None);
    }
}
