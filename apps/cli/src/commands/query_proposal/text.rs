//! Formats the errors in a query, and the facts about an analysis, for a terminal.

use std::collections::BTreeMap;

use client::BudgetStatus;
use crypto::shell_word;
use itertools::Itertools;
use strict_input::amount::Amount;
use tasks::queries::{
    Accuracy, Bound, BoundKind, QueryDefinition, QueryMistake,
    cost::{BudgetTotal, describe_charge},
};

use crate::output::{Table, one_line, point_at};

/// Describes what one answer charges, if anything.
pub(super) fn cost<'a>(
    amounts: &BTreeMap<String, Amount>,
    budgets: &[BudgetStatus],
    tables: impl Iterator<Item = &'a tabular::Table>,
) -> Option<String> {
    let privacy_budgets: Vec<&str> = tables.map(|table| table.budget.as_str()).collect();
    let totals: Vec<_> = budgets.iter().map(|budget| BudgetTotal::new(budget, &privacy_budgets)).collect();
    (!amounts.is_empty()).then(|| format!("each answer uses {}", one_line(&describe_charge(amounts, &totals))))
}

pub(super) fn add_facts(table: &mut Table, facts: &Accuracy) {
    if let Some(mistake) = &facts.refusal {
        add_sentences(
            table,
            "error",
            &[format!("The clean room cannot run this query on the current tables. {mistake}")],
        );
        return;
    }
    let mut explanation = facts.explanation.clone();
    if !explanation.is_empty() && !facts.assumed.is_empty() {
        explanation.push(format!("This assumes {}. Each query can choose other values.", facts.assumed));
    }
    add_sentences(table, "meaning", &explanation);
    add_sentences(table, "notes", &facts.notes);
    let margins = facts.margins.iter().map(|(heading, within)| format!("{heading}: {within}"));
    let mut margins: Vec<String> = margins.chain([facts.margin.clone()]).collect();
    if let Some(shown) = facts.smallest_shown {
        margins.push(format!("A group is shown only if its count, including noise, is at least {shown}."));
    }
    add_sentences(table, "margins", &margins);
    add_sentences(table, "limits", &facts.losses);
}

/// Adds a row with one line for each sentence, if there are any.
pub(super) fn add_sentences(table: &mut Table, label: &str, sentences: &[impl AsRef<str>]) {
    let lines: Vec<_> = sentences.iter().map(|sentence| one_line(sentence.as_ref())).collect();
    if !lines.is_empty() {
        table.pair(label, lines.join("\n"));
    }
}

pub(super) fn mistake_in_query(origin: &str, analysis: &QueryDefinition, mistake: &QueryMistake) -> String {
    let [_, line, _] = analysis.source().around_line(mistake.line);
    mistake_in_line(origin, line, mistake)
}

/// Formats all the errors in an SQL query.
pub(super) fn mistakes_in_sql(origin: &str, sql: &str, mistake: &QueryMistake) -> String {
    let describe = |one: &QueryMistake| {
        let line = sql.lines().nth(one.line.saturating_sub(1));
        mistake_in_line(origin, line.unwrap_or_default(), one)
    };
    mistake.all().map(describe).join("\n\n")
}

/// Formats an error as compilers do, so that editors can jump to it.
fn mistake_in_line(origin: &str, line: &str, mistake: &QueryMistake) -> String {
    let [shown, marker] = point_at(line, mistake.column);
    format!(
        "{origin}:{}:{}: {}\n    {shown}\n    {marker}\n{}",
        mistake.line,
        mistake.column.unwrap_or(1),
        one_line(&mistake.text),
        one_line(&mistake.way_out)
    )
}

/// Lists the bounds that have no value, and appends their flags to `command`.
pub(super) fn missing_bounds(bounds: &[Bound], command: &str) -> String {
    let mut text = "the query needs bounds on what one person can contribute:\n".to_owned();
    let mut flags = String::new();
    for bound in bounds.iter().filter(|bound| bound.value.is_none()) {
        let form = if bound.kind == BoundKind::Range { "LEAST..MOST" } else { "N" };
        let flag = format!("--bound {}", shell_word(&format!("{}={form}", bound.name)));
        text += &format!("  {flag}\n      {}. {}\n", one_line(&bound.label), one_line(&bound.hint));
        flags += &format!(" {flag}");
    }
    format!("{text}Fill in the numbers:\n  {command}{flags}")
}
