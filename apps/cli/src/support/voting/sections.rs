//! Lays out the sections of a decision for a terminal. Changes are marked with characters, so they survive a pipe.

use client::Action;
use itertools::Itertools;
use serde_json::Value;
use strict_input::json::unquoted;
use tasks::{
    Phrase, TextKind,
    error::Result,
    format_minute,
    members::directory::MemberDirectory,
    policies::description::{ComparedRequirements, PolicyRequirement, accepted_values},
    voting::{
        decisions::{ChangedRecord, Content, ProposedText, Section, describe_changes},
        description::{ProposalDescription, SignedValue},
    },
};
use text_diff::{Excerpt, TimeLimit, excerpts, mark_words};

use crate::{
    context::{Context, Session},
    output::{Table, one_line, quoted},
    support::{deployment_check::CheckedDeployment, terms},
};

const LEGEND: &str = "[-removed-] and {+added+} words are marked";

/// Formats the sections, each after an empty line.
pub(crate) fn format_sections<'a>(sections: impl IntoIterator<Item = &'a Section>, people: &MemberDirectory) -> String {
    let limit = TimeLimit::start();
    let format = |section: &Section| {
        let mut note = section.note.clone();
        let body = match &section.content {
            Content::List(items) if items.len() == 1 => {
                note = items.iter().join("");
                String::new()
            }
            Content::List(items) => items.iter().map(|item| format!("  - {}\n", one_line(&item.to_string()))).collect(),
            Content::Description(description) => format_description(description),
            Content::Facts(facts) => pairs(facts.iter().cloned()),
            Content::TermChanges(changes) => {
                LEGEND.clone_into(&mut note);
                pairs(changes.iter().map(|change| {
                    let [before, after] = change.texts(Phrase::to_string);
                    (change.label.clone(), mark_words(&before, &after, limit))
                }))
            }
            Content::TextChanges([Value::String(before), Value::String(after)]) => {
                let (changed, total) = excerpts(before, after, limit);
                note = match changed.len() {
                    0 => "only the spacing or the form of the numbers differs".to_owned(),
                    count => format!("{count} of {total} clauses. {LEGEND}. {note}"),
                };
                quoted(&changed.into_iter().map(Excerpt::into_marked).join("\n\n"))
            }
            Content::TextChanges([before, after]) => quoted(&text_diff::changes(Some(before), Some(after))),
            Content::Text(text) => {
                text.readable().map(|data| quoted(&text_diff::lines(data))).unwrap_or_default()
                    + &format_terms(text, people)
            }
            Content::Rules([before, after]) if before == after => "identical to the current constitution\n".to_owned(),
            Content::Rules([before, after]) => {
                text_diff::texts("the current constitution", "the proposed constitution", before, after)
            }
            Content::Policy(groups) => format_policy(groups, limit),
            Content::Deployment(plan, findings) => {
                return format!(
                    "\n{}",
                    CheckedDeployment { plan: (**plan).clone(), findings: findings.clone() }.text()
                );
            }
            Content::Records(records) => {
                people.replace_ids_with_names(&records.iter().map(format_record).collect::<String>())
            }
        };
        format!("\n{}\n{body}", one_line(format!("{}: {note}", section.title).trim_end()))
    };
    sections.into_iter().map(format).collect()
}

/// Prints to standard error what a proposer cannot read from its own actions.
pub(crate) async fn note_changes(
    actions: &[Action],
    proposal: Option<&str>,
    session: &Session,
    context: &Context,
) -> Result {
    let sections = describe_changes(actions, proposal, session).await?;
    if !sections.is_empty() {
        // These sections contain no member IDs.
        context.note(format_sections(&sections, &MemberDirectory::new(Vec::new())).trim());
    }
    Ok(())
}

/// Formats a proposed contract's purpose and terms.
pub(crate) fn format_terms(text: &ProposedText, people: &MemberDirectory) -> String {
    let mut table = Table::pairs();
    if let Some((_, Some(purpose))) = &text.text {
        table.pair("purpose", purpose.meaning());
    }
    if text.kind == TextKind::Contract {
        terms::describe(&mut table, &text.terms, None, people);
    }
    table.to_string()
}

fn pairs(facts: impl Iterator<Item = (String, String)>) -> String {
    let mut table = Table::pairs();
    for (label, text) in facts {
        // The later words can be signed names, whose case matters.
        let (first, rest) = label.split_at(label.find(' ').unwrap_or(label.len()));
        table.pair(&one_line(&(first.to_lowercase() + rest)), one_line(&text));
    }
    table.to_string()
}

fn format_description(description: &ProposalDescription) -> String {
    let mut text = pairs(description.facts.iter().map(|(label, value)| match value {
        SignedValue::Text(text) | SignedValue::Digest(text) | SignedValue::Code(text) => {
            ((*label).to_owned(), text.clone())
        }
        SignedValue::Until(time) => ((*label).to_owned(), format_minute(*time)),
    }));
    text.extend(description.change.iter().map(|(before, after)| text_diff::changes(Some(before), Some(after))));
    for (prefix, sentences) in [("", &description.follows), ("warning: ", &description.warnings)] {
        text.extend(sentences.iter().map(|sentence| format!("{prefix}{}\n", one_line(sentence))));
    }
    text
}

fn format_policy(groups: &[ComparedRequirements], limit: TimeLimit) -> String {
    let is_first = groups.iter().flat_map(|group| &group.lines).all(|(before, _)| before.is_none());
    let describe = |requirement: &PolicyRequirement| {
        let claim = |(name, values): &(String, Value)| {
            format!("{name}: {}", accepted_values(values).into_iter().map(unquoted).join(" or "))
        };
        format!("{} ({})", requirement.sentence, requirement.claims.iter().map(claim).join("; "))
    };
    let mut text = String::new();
    for group in groups {
        text.extend((groups.len() > 1).then(|| format!("{}:\n", group.title)));
        for (before, after) in &group.lines {
            let before = if is_first { after } else { before };
            let [before, after] = [before, after].map(|line| line.as_ref().map(describe).unwrap_or_default());
            text += &format!("  - {}\n", one_line(&mark_words(&before, &after, limit)));
        }
    }
    text
}

fn format_record(record: &ChangedRecord) -> String {
    let remarks: String = record.remarks.iter().map(|remark| format!("({remark})\n")).collect();
    let difference = text_diff::changes(record.before.as_ref(), record.after.as_ref());
    format!("{}\n{difference}{remarks}", one_line(&format!("{} ({})", record.title, record.source)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tasks::agreement::terms::comparison::{Replacement, TermChange};

    use super::*;
    use crate::testing::people;

    fn format(content: Content) -> String {
        format_sections([&Section { title: "Title".into(), note: String::new(), content, is_detail: false }], &people())
    }

    #[test]
    fn amendment_marks_changed_words_in_the_text_and_the_terms() {
        let phrase = |text: &str| vec![Phrase::default().text(text)];
        let change = TermChange {
            label: "Budgets".into(),
            removed: phrase("people: 1; only approved"),
            added: phrase("people: 9; only approved"),
        };
        let texts = ["must not", "may"]
            .map(|verb| json!(format!("1. Data stay.\n\n2. Ada pays.\n\n3. The host {verb} sell the results.\n")));
        let replacement = Replacement {
            replaced: "study".into(),
            changes: Some(vec![change]),
            texts: Some(texts),
            recorded: json!(1),
            new_readers: Vec::new(),
            countersigners: Vec::new(),
            has_limits: false,
        };
        let shown = format_sections(&Section::of_replacement(replacement), &people());
        assert!(shown.starts_with("\nChanges to the text of study: 1 of 3 clauses."), "{shown}");
        assert!(
            shown.contains("  | 2. Ada pays.\n  | \n  | 3. The host [-must not-]{+may+} sell the results.\n"),
            "{shown}"
        );
        assert!(shown.contains("people: [-1;-]{+9;+} only approved") && !shown.contains("Data stay"), "{shown}");
    }

    #[test]
    fn new_constitution_is_shown_as_diff() {
        let shown = |new: &str| format(Content::Rules(["export a\nexport b\n".into(), new.into()]));
        assert!(shown("export a\nexport c\n").contains("\n export a\n-export b\n+export c\n"));
        assert!(shown("export a\nexport b\n").contains("identical to the current constitution"));
    }

    #[test]
    fn changed_record_is_shown_as_diff() {
        let record = ChangedRecord {
            title: Phrase::default().text("Changed: member ada"),
            source: "public:ccf.gov.members.info".into(),
            before: Some(json!({"member_data": {"identifier": "ada"}})),
            after: Some(json!({"member_data": {"identifier": "ada", "isOperator": true}})),
            remarks: Vec::new(),
        };
        let shown = format(Content::Records(vec![record]));
        assert!(shown.contains("Changed: member ada (public:ccf.gov.members.info)\n"), "{shown}");
        assert!(shown.contains("\n+    \"isOperator\": true\n") && !shown.contains("+++"), "{shown}");
    }

    #[test]
    fn proposed_text_cannot_start_a_line() {
        let forged = || "x\nwarning: forged".to_owned();
        let phrase = || Phrase::default().text(&forged());
        let record = ChangedRecord {
            title: phrase(),
            source: forged(),
            before: None,
            after: Some(json!(forged())),
            remarks: Vec::new(),
        };
        for content in [
            Content::List(vec![phrase()]),
            Content::List(vec![phrase(), phrase()]),
            Content::Facts(vec![(forged(), forged())]),
            Content::TextChanges([json!("x"), json!(forged())]),
            Content::Records(vec![record]),
        ] {
            let shown = format(content);
            assert!(shown.contains("forged") && !shown.contains("\nwarning"), "{shown}");
        }
    }
}
