//! Turns a query file into a checked analysis, or reports what its author must correct.

use client::BudgetStatus;
use serde_json::{Value, json};
use strict_input::amount::Amount;
use tasks::{
    agreement::purpose::Purpose,
    error::{Exit, Result, TaskError, argument, bail, usage},
    files,
    parameters::ParameterText,
    queries::{
        Accuracy, AvailableTables, DescribedTable, Draft, DryRun, QueryDefinition, SqlQuery, SqlSource, Translation,
        engine_request, is_sql, parse_parameters, privacy::format_amount, test_run::QueryDryRun,
    },
};

use super::{
    options::{QueryArgs, assignments, refuse_unused, refuse_unused_parameters},
    text,
};
use crate::{
    commands::query_run::answer,
    context::{Context, Session},
    output::{Table, indent_continuation_lines},
};

/// An analysis that the query engine accepts.
pub(super) struct CheckedQuery {
    pub(super) analysis: QueryDefinition,
    /// `None` unless the query was written in SQL.
    translation: Option<Translation>,
    pub(super) sql: Option<SqlSource>,
    facts: Accuracy,
    cost: Option<String>,
    preview: DryRun,
    /// The engine's responses, for JSON output.
    raw_accuracy: Value,
    raw_preview: Option<Value>,
}

impl CheckedQuery {
    /// Reads and checks the query. `verb` is the subcommand that the author must repeat if a bound is missing.
    pub(super) async fn new(args: &QueryArgs, verb: &str, session: &Session, context: &Context) -> Result<Self> {
        let source = files::text(&args.file)?;
        let parameters = parse_parameters(&args.parameter.join("\n")).map_err(|why| argument!("--parameter: {why}"))?;
        refuse_unused_parameters(parameters.keys(), &source)?;
        let query = SqlQuery {
            sql: &source,
            bounds: &assignments("--bound", &args.bound)?,
            units: &assignments("--unit", &args.unit)?,
            parameters: &parameters,
        };
        let tables = read_tables(&args.contract, session).await?;
        let runner = QueryDryRun::default();
        let mut origin = args.file.display().to_string();
        let (text, translation) = if is_sql(&source) {
            let translation = translate(&query, &origin, &tables, &runner, context).await?;
            let needed: Vec<String> = translation.bounds.iter().map(|bound| bound.name.clone()).collect();
            refuse_unused("--bound", query.bounds, &needed)?;
            refuse_unused("--unit", query.units, &translation.columns)?;
            let Some(text) = translation.text.clone() else {
                let message = text::missing_bounds(&translation.bounds, &args.command(verb, context));
                return Err(failure(&json!({ "translation": translation }), message, context));
            };
            origin += " (translated)";
            (text, Some(translation))
        } else if query.bounds.is_empty() && query.units.is_empty() {
            (source.trim_end().to_owned(), None)
        } else {
            return Err(argument!(
                "--bound and --unit apply only to SQL. In the query language, write them in the query"
            ));
        };
        let sql = translation.as_ref().map(|_| SqlSource::from(&query));
        let draft = Draft {
            text,
            parameters,
            title: args.title.clone(),
            amount: args.amount(),
            smallest_group: args.smallest_group.as_deref().unwrap_or_default(),
        };
        let analysis = tables.compose(draft).map_err(TaskError::Usage)?;
        let budgets = session.budgets(&args.contract).await?;

        let values = analysis.default_values();
        let request = engine_request(tables.all.iter().map(DescribedTable::entry), &analysis, &values);
        let response = runner.accuracy(&request);
        let facts = Accuracy::new(&tables.all, &analysis, &values, response.as_ref());
        let raw_accuracy = response.map_err(|why| usage!("the query could not be checked. {why}"))?;
        let preview = match &facts.refusal {
            // Do not download libraries for a query that cannot run.
            Some(mistake) => Err(mistake.to_string()),
            None => match QueryDryRun::install(context.reporter()).await {
                Ok(()) => runner.answer(&request).map_err(|why| why.to_string()),
                Err(TaskError::Interrupted) => return Err(TaskError::Interrupted),
                Err(why) => Err(why.to_string()),
            },
        };
        let checked = Self {
            cost: text::cost(&analysis.amounts, &budgets, tables.all.iter().map(|described| &described.table)),
            analysis,
            translation,
            sql,
            facts,
            preview: DryRun::from_response(preview.as_ref()),
            raw_accuracy,
            raw_preview: preview.ok(),
        };
        if let Some(mistake) = checked.facts.mistake(&checked.preview) {
            let message = text::mistake_in_query(&origin, &checked.analysis, mistake);
            return Err(failure(&json!({ "refused": mistake, "translation": checked.translation }), message, context));
        }
        warn_if_unaffordable(&checked.analysis, &budgets, context);
        Ok(checked)
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "analysis": self.analysis, "translation": self.translation,
            "accuracy": self.raw_accuracy, "preview": self.raw_preview,
        })
    }

    /// Returns the text that the approvers sign, followed by its meaning, margins and cost.
    pub(super) fn describe(&self) -> String {
        let analysis = &self.analysis;
        let mut table = Table::pairs();
        table.pair("title", analysis.title_or(""));
        table.pair(if self.translation.is_some() { "translation" } else { "query" }, &analysis.text);
        for (name, range) in analysis.choices() {
            table.pair("parameter", format!("{name}: {}", range.describe()));
        }
        text::add_facts(&mut table, &self.facts);
        text::add_sentences(&mut table, "funnel", analysis.source().funnel_note().as_slice());
        if let Some(translation) = &self.translation {
            text::add_sentences(&mut table, "SQL", &translation.notes);
        }
        text::add_sentences(&mut table, "cost", self.cost.as_slice());
        table.to_string()
    }

    pub(super) fn describe_preview(&self) -> String {
        let selected = self.translation.as_ref().map_or(0, |translation| translation.selected);
        match &self.preview {
            DryRun::Answer(answer) => format!(
                "Preview from synthetic rows, which says nothing about the real data:\n\n{}",
                answer::to_text(answer, |report| report.with_selection(selected).for_recipient()).trim_end()
            ),
            DryRun::Refused(mistake) => format!("no preview: {mistake}"),
            DryRun::Missing(why) => format!("no preview: {}", indent_continuation_lines(why, 2)),
        }
    }
}

async fn read_tables(contract: &str, session: &Session) -> Result<AvailableTables> {
    session.require_accepted(contract).await?;
    let tables = AvailableTables::read(session, contract).await?;
    if tables.all.is_empty() {
        if Purpose::read(session, contract).await? == Some(Purpose::Jobs) {
            bail!("the contract {contract} is for jobs. Use `cgs job propose`, or a contract with --for queries");
        }
        bail!("the contract {contract} has no tables yet. A data owner must first run `cgs data provide --table`");
    }
    Ok(tables)
}

fn warn_if_unaffordable(analysis: &QueryDefinition, budgets: &[BudgetStatus], context: &Context) {
    for budget in budgets {
        let left = Amount::from_record(budget.left, budget.exact_left.as_deref());
        if analysis.amounts.get(&budget.name).is_some_and(|cost| *cost > left) {
            context.note(format!(
                "warning: the budget {:?} has only {} left, which does not cover one answer",
                budget.name,
                format_amount(left)
            ));
        }
    }
}

async fn translate(
    query: &SqlQuery<'_>,
    file: &str,
    tables: &AvailableTables,
    runner: &QueryDryRun,
    context: &Context,
) -> Result<Translation> {
    let request = query.request(tables).map_err(TaskError::Usage)?;
    let response = runner.install_and_translate(&request, context.reporter()).await?;
    let response = response.map_err(|why| usage!("{file} could not be translated. {why}"))?;
    let outcome = Translation::from_response(&response).map_err(TaskError::Usage)?;
    outcome.map_err(|mistake| failure(&response, text::mistakes_in_sql(file, query.sql, &mistake), context))
}

/// Returns the error for a query that its author must correct. With JSON output, prints `details` instead.
fn failure(details: &Value, message: String, context: &Context) -> TaskError {
    if !context.output.is_json() {
        return TaskError::Usage(message);
    }
    context.show(details, String::new).err().unwrap_or(TaskError::Verdict(Exit::Failed))
}
