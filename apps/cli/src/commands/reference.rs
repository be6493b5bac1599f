//! Generates the documentation's reference pages for `cargo xtask docs`, and the man pages.

mod firmware;
#[cfg(test)]
mod mention_tests;

use std::{fmt::Write as _, path::PathBuf};

use clap::{Arg, Command};
use itertools::Itertools;
use node::api::{
    actor::Actor,
    authn::AuthnPolicy,
    routes::{ApiRoute, RouteHandler, RouteMethod, RouteTable, all},
};
use serde_json::json;
use tasks::{
    error::{self, Result, TaskError},
    format_number,
    new_file::make_directory,
};

use crate::{context::Context, tree};

/// Template for the limits page. A placeholder such as `{slots: event streams}` specifies a bound (`slots`) and the
/// limit that it belongs to.
const LIMITS_TEXT: &str = include_str!("reference/limits.md.in");

/// Print one of the manual's reference pages as Markdown
///
///   cgs reference commands
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ReferenceArgs {
    /// Page to print
    #[arg(value_enum)]
    page: Page,
}

/// Reference pages.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Page {
    /// The command-line reference
    Commands,
    /// The firmware that SEV-SNP machines need
    Firmware,
    /// The limits that a node enforces
    Limits,
    /// The HTTP API routes
    Routes,
}

/// Generate man pages for all commands
///
///   cgs man --dir ~/.local/share/man/man1
///   man cgs-contract-propose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ManArgs {
    /// Directory to write the pages to, which is created if needed
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
}

/// Prints one reference page. `command` is the definition of the whole CLI.
pub(crate) fn run(args: &ReferenceArgs, command: clap::Command, context: &Context) -> Result {
    let page = match args.page {
        Page::Commands => commands_page(command),
        Page::Firmware => firmware::page(),
        Page::Limits => limits_page(),
        Page::Routes => routes_page(),
    };
    Ok(context.output.line(page.trim_end())?)
}

/// Writes the man pages. `command` is the definition of the whole CLI.
pub(crate) fn write_manual(args: &ManArgs, command: clap::Command, context: &Context) -> Result {
    make_directory(&args.dir)?;
    clap_mangen::generate_to(command, &args.dir).map_err(TaskError::file(&args.dir))?;
    let value = json!({ "directory": args.dir });
    context.show(&value, || format!("wrote man pages to {}", args.dir.display()))
}

// The limits page: `limits.md.in` filled in with the bounds that the node enforces.

fn limits_page() -> String {
    node::limits::ALL.iter().fold(LIMITS_TEXT.to_owned(), |text, limit| {
        text.replace(&format!("{{slots: {}}}", limit.name), &format_number(limit.slots))
            .replace(&format!("{{share: {}}}", limit.name), &format_number(limit.slots_per_caller))
            .replace(&format!("{{bytes: {}}}", limit.name), &format!("{} MiB", limit.bytes >> 20))
    })
}

// The HTTP API page, generated from the node's route table.

const ROUTES_HEAD: &str = include_str!("reference/routes.md.in");

fn routes_page() -> String {
    let table = RouteTable::new(all().collect::<Vec<_>>().into_iter());
    let mut text = ROUTES_HEAD.to_owned();
    for actor in Actor::ALL {
        let routes: Vec<(&str, &ApiRoute)> = table
            .resources(actor)
            .flat_map(|resource| resource.routes().map(|route| (resource.path, route)))
            .sorted_by_key(|(path, route)| (*path, route.verb))
            .collect();
        // Writing to a String cannot fail.
        let _ = writeln!(text, "\n## /{0}\n\n| Route | Caller | Description |\n|---|---|---|", actor.name());
        for (path, route) in routes {
            let verb = route.verb.name();
            let _ = writeln!(text, "| `{verb} /{}{path}` | {} | {} |", actor.name(), callers(route), route.summary);
        }
    }
    text
}

fn callers(route: &ApiRoute) -> String {
    let name = |policy: &AuthnPolicy| match policy {
        AuthnPolicy::MemberCert => "member",
        AuthnPolicy::UserCert => "user",
        AuthnPolicy::Jwt => "token",
        // These routes need no caller authentication, because the publisher's signed statement is sufficient proof.
        AuthnPolicy::NoAuth if matches!(route.handler, RouteHandler::Waiting(_)) => "publisher",
        AuthnPolicy::NoAuth => "clean room",
    };
    match (route.handler, route.policies) {
        (RouteHandler::Signed(..), _) => "member, signed".into(),
        (RouteHandler::Attested(_), []) if route.verb != RouteMethod::Get => "clean room".into(),
        (_, []) if route.is_closed_by_members_only() => "anyone, unless members-only".into(),
        (_, []) => "anyone".into(),
        (_, policies) => policies.iter().map(name).join(", "),
    }
}

// The commands page, generated from the CLI definition.

const COMMANDS_HEAD: &str = include_str!("reference/commands.md.in");

fn commands_page(mut root: Command) -> String {
    root.build();
    let mut text = COMMANDS_HEAD.to_owned();
    text += "\n## Exit codes\n\n| Code | Meaning |\n|---|---|\n";
    for (code, meaning) in error::MEANINGS {
        line(&mut text, format_args!("| {code} | {meaning} |"));
    }
    text += "\n## Global options\n\n";
    options(root.get_arguments().filter(|arg| arg.is_global_set()), &mut text);
    let mut specialist = "\n## Specialist commands\n\n".to_owned();
    for (path, command) in subcommands_below(&root) {
        if tree::is_everyday(&path) {
            line(&mut text, format_args!("\n{} cgs {path}\n", if path.contains(' ') { "###" } else { "##" }));
            describe(command, tree::shown_options(&path), &mut text);
        } else {
            line(&mut specialist, format_args!("- `cgs {path}`: {}", command.get_about().cloned().unwrap_or_default()));
        }
    }
    text + &specialist
}

fn line(text: &mut String, more: std::fmt::Arguments<'_>) {
    // Writing to a String cannot fail.
    let _ = writeln!(text, "{more}");
}

/// Returns each visible command below `parent` with its path, such as `contract show`, followed by its subcommands.
fn subcommands_below(parent: &Command) -> Vec<(String, &Command)> {
    let mut found = Vec::new();
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help") {
        let name = command.get_name();
        found.push((name.to_owned(), command));
        found.extend(subcommands_below(command).into_iter().map(|(path, inner)| (format!("{name} {path}"), inner)));
    }
    found
}

/// Appends a command's help, with only the `shown` options if there is such a list.
fn describe(command: &Command, shown: Option<&[&str]>, text: &mut String) {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    *text += &help_to_markdown(&about);
    let own = || command.get_arguments().filter(|arg| !arg.is_global_set() && !arg.is_hide_set());
    let own = || own().filter(|arg| !["help", "version"].contains(&arg.get_id().as_str()));
    if own().next().is_some() {
        let usage = command.clone().render_usage().to_string();
        line(text, format_args!("\n    {}\n", usage.trim_start_matches("Usage: ").trim()));
        options(own().filter(|arg| shown.zip(arg.get_long()).is_none_or(|(shown, name)| shown.contains(&name))), text);
    }
}

/// Converts help text to Markdown. Lines indented by two spaces are examples, and become code blocks.
fn help_to_markdown(about: &str) -> String {
    let mut text = String::new();
    for (number, line) in about.lines().enumerate() {
        let example = line.strip_prefix("  ").map(|rest| format!("    {rest}"));
        text += &example.unwrap_or_else(|| line.replace('<', "\\<").replace('*', "\\*"));
        text += if number == 0 { ".\n" } else { "\n" };
    }
    text
}

fn options<'a>(arguments: impl Iterator<Item = &'a Arg>, text: &mut String) {
    for arg in arguments {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default().replace('*', "\\*");
        let values: Vec<String> = arg
            .get_possible_values()
            .iter()
            .filter(|_| arg.get_action().takes_values())
            .map(|value| format!("`{}`", value.get_name()))
            .collect();
        let values = if values.is_empty() { String::new() } else { format!(" ({})", values.join(", ")) };
        line(text, format_args!("- `{}`: {help}{values}{}", name(arg), default(arg)));
    }
}

/// Formats an argument's default value as `--help` shows it.
fn default(arg: &Arg) -> String {
    let values: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let is_shown = arg.get_action().takes_values() && !values.is_empty();
    if is_shown { format!(" [default: {}]", values.join(" ")) } else { String::new() }
}

/// Formats an argument as it is typed on the command line.
fn name(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first).map(ToString::to_string).unwrap_or_default();
    match (arg.get_long(), arg.get_short(), arg.get_action().takes_values()) {
        (None, None, _) => value,
        (Some(long), Some(short), true) => format!("--{long}, -{short} {value}"),
        (Some(long), None, true) => format!("--{long} {value}"),
        (Some(long), _, false) => format!("--{long}"),
        (None, Some(short), _) => format!("-{short} {value}"),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn limits_page_has_all_limits_and_no_placeholders() {
        for limit in node::limits::ALL {
            assert!(LIMITS_TEXT.contains(&format!(": {}}}", limit.name)), "the page lacks the limit of {}", limit.name);
        }
        let page = limits_page();
        assert!(!page.contains('{'), "{page}");
        assert!(page.contains("| Queued transactions | 4,096 and 128 MiB."), "{page}");
    }

    #[test]
    fn every_route_is_on_the_page() {
        let page = routes_page();
        for route in all() {
            for actor in route.actors {
                let row = format!("| `{} /{}{}` |", route.verb.name(), actor.name(), route.path);
                assert!(page.contains(&row), "{row}");
            }
        }
        assert!(page.contains("| `PUT /app/contracts/{contractId}` | member | Creates or updates a contract draft"));
    }

    #[test]
    fn d198_only_everyday_commands_have_full_entries() {
        let page = commands_page(crate::args::Cli::command());
        for part in [
            "\n## cgs contract\n",
            "\n### cgs contract propose\n",
            "\n    cgs contract propose trial --version 2.35 --vote\n",
            "\n- `--profile NAME`: Profile to use",
            "\n- `cgs contract create`: ",
            "\n- `cgs deployment spec show`: ",
        ] {
            assert!(page.contains(part), "{part}");
        }
        for part in ["# cgs contract create", "- `--follow-links", "cgs reference", "`cgs help`:"] {
            assert!(!page.contains(part), "{part}");
        }
    }

    #[test]
    fn options_show_their_defaults() {
        let mut root = crate::args::Cli::command();
        root.build();
        let mut text = String::new();
        for (_, command) in subcommands_below(&root) {
            describe(command, None, &mut text);
        }
        assert!(text.contains("`--days DAYS`: The certificate's validity period in days [default: 365]\n"));
    }

    #[test]
    fn examples_become_code_blocks() {
        let about = "Do it\n\nAnd <so> on.\n\n  cgs do it\n";
        assert_eq!(help_to_markdown(about), "Do it.\n\nAnd \\<so> on.\n\n    cgs do it\n");
    }
}
