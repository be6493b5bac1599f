//! Imports a table for jobs, and asks the owner about whatever the file leaves open.

use tabular::typed::{ImportError, Options};
use tasks::{
    data::{
        Original,
        import::{ImportedTable, merge_choices, to_cli_error},
        provide::CurrentData,
    },
    error::{Result, bail},
};

use super::{ProvideArgs, ask, ask_about_hidden};
use crate::{context::Context, hints, output::confirmation};

/// The options that apply only to a table for jobs.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Tables for jobs")]
#[group(id = "for_jobs", conflicts_with_all = ["raw", "for_queries"])]
pub(super) struct JobTableArgs {
    /// Show the columns' names, types and shapes of IDs to the contract's parties, who never see the values [default: as
    /// before, or else asked on a terminal]
    #[arg(long, conflicts_with = "no_share_columns")]
    share_columns: bool,
    /// Keep the columns' names and types from the other parties
    #[arg(long)]
    no_share_columns: bool,
    /// Also show which of the shared columns have no missing values, so that synthetic rows have none there [default:
    /// the same columns as before]
    #[arg(long, conflicts_with_all = ["no_share_columns", "no_share_completeness"])]
    share_completeness: bool,
    /// Stop showing which columns have no missing values
    #[arg(long)]
    no_share_completeness: bool,
    /// Names of the columns, to confirm the header row or for a file without one
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',')]
    header: Option<Vec<String>>,
    /// Empty the table if the file has no rows [default: asked on a terminal]
    #[arg(long)]
    allow_empty: bool,
}

impl JobTableArgs {
    pub(super) fn is_given(&self) -> bool {
        let has_sharing = self.share_columns || self.no_share_columns || self.completeness().is_some();
        has_sharing || self.allow_empty || self.header.is_some()
    }

    fn completeness(&self) -> Option<bool> {
        (self.share_completeness || self.no_share_completeness).then_some(self.share_completeness)
    }
}

/// Reads the table, and prints what was found.
pub(super) async fn import(
    args: &ProvideArgs,
    original: Original,
    current: &CurrentData,
    context: &Context,
) -> Result<ImportedTable> {
    let mut options = Options {
        columns: merge_choices(args.columns.clone()),
        header: args.jobs.header.clone(),
        sheet: args.sheet.clone(),
        encoding: args.encoding.clone(),
        is_unquoted: args.unquoted,
        hidden: args.hidden_cells,
        allows_empty: args.jobs.allow_empty,
        ..Options::default()
    };
    let mut table = loop {
        match current.inspect(original.clone(), options.clone()).await? {
            Ok(table) => break table,
            Err(ImportError::Ambiguous(questions) | ImportError::Misfits(questions))
                if confirmation::has_terminal() =>
            {
                for question in &questions {
                    let answer = (question.column.clone(), ask(question, context)?);
                    options.columns = merge_choices(std::mem::take(&mut options.columns).into_iter().chain([answer]));
                }
            }
            Err(ImportError::HiddenCells(cells)) => {
                let undecided = || to_cli_error(&ImportError::HiddenCells(cells.clone()), &original);
                options.hidden = Some(ask_about_hidden(&cells)?.ok_or_else(undecided)?);
            }
            Err(ImportError::NoRows) if confirmation::ask("the file has no rows. Empty the table?")? == Some(true) => {
                options.allows_empty = true;
            }
            Err(why) => return Err(to_cli_error(&why, &original)),
        }
    };
    context.note(table.plan.report());
    for setting in table.plan.report().settings() {
        context.note(format!("{}.", hints::import(setting)));
    }
    context.warn_each(table.plan.changes());
    table.shares_columns = decide_sharing(&args.jobs, &table, current)?;
    // On a terminal, the owner confirms the report.
    if table.shares_columns && table.is_header_doubtful && !confirmation::has_terminal() {
        bail!(
            "nothing was provided, because the first row could hold values, which the parties would see as the names of \
             the columns. To confirm the names, list them with --header NAME,NAME"
        );
    }
    if args.jobs.share_completeness && !table.shares_columns {
        bail!("nothing was provided, because --share-completeness requires shared columns. Add --share-columns");
    }
    if let Some(lost) = table.share_completeness(args.jobs.completeness(), &current.complete)
        && confirmation::ask(&format!("{lost}. Stop showing them as complete?"))? != Some(true)
    {
        bail!("nothing was provided, because {lost}. Pass --share-completeness or --no-share-completeness");
    }
    if !table.complete.is_empty() {
        context.note(format!("The parties will see that these columns are complete: {:?}", table.complete));
    }
    Ok(table)
}

fn decide_sharing(args: &JobTableArgs, table: &ImportedTable, current: &CurrentData) -> Result<bool> {
    let given = (args.share_columns || args.no_share_columns).then_some(args.share_columns);
    let before = current.shares_columns();
    if let Some(shares) = given.or(current.default_sharing(table)) {
        return Ok(shares);
    }
    match confirmation::ask("show the parties these names, types and shapes?")? {
        None if before.is_some() => bail!(
            "nothing was provided, because the parties would see the names of new columns. Pass --share-columns or \
             --no-share-columns"
        ),
        answer => Ok(answer == Some(true)),
    }
}
