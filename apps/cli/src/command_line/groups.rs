//! The top-level help of `cgs`, which lists the commands in groups.

use std::fmt::Write as _;

use clap::{Command, builder::StyledStr};

/// The commands of a whole collaboration, in the order in which they are first used.
const PILOT: [(&str, &str); 13] = [
    ("service create", "Start a service as its first member"),
    ("join", "Ask to join, then accept the invitation"),
    ("member invite", "Admit the partners that asked to join"),
    ("contract create", "Draft the contract and its terms"),
    ("room keygen", "Create the key of a clean room without a TEE"),
    ("contract propose", "Put the contract and its clean room to a vote"),
    ("contract vote", "Read the contract and vote"),
    ("data provide", "Encrypt your data and grant the clean room access"),
    ("room run", "Run the workload"),
    ("result review", "Read a result, and approve or reject it"),
    ("result open", "Open an approved result"),
    ("consent withdraw", "Stop further use of your data"),
    ("audit report", "Check what happened"),
];

/// Group headings and their commands, in display order.
const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Get started",
        &[
            "demo",
            "dev",
            "join",
            "login",
            "status",
            "inbox",
            "ui",
            "profile",
            "completions",
            "man",
        ],
    ),
    (
        "Contracts",
        &[
            "contract",
            "proposal",
            "consent",
            "document",
            "user-document",
            "plan",
            "apply",
            "export",
        ],
    ),
    (
        "Data and queries",
        &[
            "data", "secret", "table", "analysis", "ask", "question", "job", "result",
        ],
    ),
    (
        "Clean rooms",
        &[
            "room",
            "policy",
            "deployment",
            "software",
            "sidecar",
            "oidc",
            "ca",
            "signing",
        ],
    ),
    (
        "Membership",
        &["member", "user", "jwt-issuer", "ca-bundle", "constitution"],
    ),
    ("Operations", &["node", "service", "option", "agent"]),
    (
        "Audit",
        &[
            "log",
            "event",
            "key-release",
            "receipt",
            "statement",
            "ledger",
            "audit",
            "attestation",
        ],
    ),
];

/// Returns the help template for `root`. It reads only names and summaries, so it does not force the lazily defined
/// subcommands to be built.
pub(super) fn help_template(root: &Command) -> StyledStr {
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    let width = names.map(|name| name.len()).max().unwrap_or_default();
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n");
    // Writing to a string cannot fail.
    let _ = writeln!(template, "\n{header}A collaboration, step by step:{header:#}");
    for (words, about) in PILOT {
        let _ = writeln!(template, "  {literal}cgs {words:16}{literal:#}  {about}");
    }
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in names {
            // A build without the `web` feature lacks some commands.
            let Some(command) = root.find_subcommand(name) else {
                continue;
            };
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(
        template,
        "\n{header}Global options:{header:#}\n{{options}}{{after-help}}"
    );
    template
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::command;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn every_summary_fits_on_one_line() {
        let template = help_template(&command()).to_string();
        for line in template.lines() {
            assert!(line.chars().count() <= 100 && !line.ends_with(' '), "{line:?}");
        }
    }
}
