//! Formats the facts that a voter cannot read from the signed actions: a newcomer's code, and the terms that a
//! replacement removes.

use client::Action;
use toolkit::{
    error::Result,
    output::{Table, one_line},
    time_format::format_minute,
};
use workflows::{
    decisions::ProposalChanges,
    description::{ProposalDescription, SignedValue},
    terms::comparison::Replacement,
};

use crate::context::{Context, Session};

/// Returns a paragraph for each newcomer and replacement, each preceded by an empty line.
pub(crate) fn format_changes(changes: &ProposalChanges) -> String {
    let newcomers = changes.newcomers.iter().map(format_newcomer);
    newcomers.chain(changes.replacements.iter().map(format_replacement)).collect()
}

/// Prints what the actions change to standard error.
pub(crate) async fn note_changes(actions: &[Action], session: &Session, context: &Context) -> Result {
    let text = format_changes(&ProposalChanges::read(actions, session).await?);
    if !text.is_empty() {
        context.note(text.trim());
    }
    Ok(())
}

/// Returns one line for each newcomer, and for each replacement that changes the terms.
pub(crate) fn summarise_changes(changes: &ProposalChanges) -> Vec<String> {
    let mut lines = Vec::new();
    for (_, value) in changes.newcomers.iter().flat_map(|newcomer| &newcomer.facts) {
        if let SignedValue::Code(code) = value {
            lines.push(format!("compare the code {code} with the new member by telephone"));
        }
    }
    for Replacement { replaced, changes } in &changes.replacements {
        let labels: Vec<&str> = changes.iter().flatten().map(|change| change.label.as_str()).collect();
        if !labels.is_empty() {
            let line = format!("removes or changes these terms of {replaced}: {}", labels.join(", "));
            lines.push(one_line(&line).into_owned());
        }
    }
    lines
}

pub(crate) fn format_replacement(replacement: &Replacement) -> String {
    let replaced = one_line(&replacement.replaced);
    let Some(changes) = &replacement.changes else {
        return format!(
            "\nwarning: the terms could not be compared with {replaced}. Omitted terms do not carry over\n"
        );
    };
    if changes.is_empty() {
        return format!("\nThe replacement keeps all terms of {replaced}.\n");
    }
    let mut table = Table::pairs();
    for change in changes {
        let added = if change.removed.is_empty() { "adds" } else { "instead" };
        for (verb, provisions) in [("removes", &change.removed), (added, &change.added)] {
            for provision in provisions {
                table.pair(verb, one_line(&format!("{}: {provision}", change.label)));
            }
        }
    }
    format!("\nThe replacement changes the terms of {replaced}:\n{table}")
}

fn format_newcomer(newcomer: &ProposalDescription) -> String {
    let mut table = Table::pairs();
    for (label, value) in &newcomer.facts {
        let text = match value {
            SignedValue::Text(text) | SignedValue::Digest(text) | SignedValue::Code(text) => one_line(text),
            SignedValue::Until(time) => format_minute(*time).into(),
        };
        table.pair(&label.to_lowercase(), text);
    }
    let mut text = format!("\nProposed member:\n{table}");
    for (prefix, sentences) in [("", &newcomer.follows), ("warning: ", &newcomer.warnings)] {
        text.extend(sentences.iter().map(|sentence| format!("{prefix}{}\n", one_line(sentence))));
    }
    text
}
