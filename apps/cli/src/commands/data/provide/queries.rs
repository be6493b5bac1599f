//! Describes a new table for queries, or checks a file against the published description and offers to widen it.

use std::path::PathBuf;

use crypto::shell_word;
use tabular::{FileError, Table, TableWarning, typed::QuestionKind};
use tasks::{
    data::{
        Original,
        provide::CurrentData,
        table::{self, CheckedTable, Publication, ReadOptions, apply_choice},
        tables::{PublishedTable, TableState},
    },
    error::{Result, TaskError, argument, bail, usage},
};

use super::{
    ProvideArgs, ask, ask_about_hidden,
    publication::{announce, column_lines},
};
use crate::{
    commands::data::table::{print_report, read},
    context::{Context, Session},
    output::confirmation,
};

/// The options that apply only to a table for queries.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Tables for queries")]
#[group(id = "for_queries", conflicts_with = "raw")]
pub(super) struct QueryTableArgs {
    /// Column that identifies a person [default: the only plausible column]
    #[arg(long, value_name = "COLUMN")]
    person: Option<String>,
    /// Sign this description instead of a suggested one. `cgs table describe` writes one for you to edit
    #[arg(long, value_name = "FILE", conflicts_with_all = ["person", "widen", "sheet"])]
    pub(super) description: Option<PathBuf>,
    /// Extend the published description to the file's new values and ranges
    #[arg(long)]
    widen: bool,
    /// Confirm the lists of values that the description publishes for good [default: asked on a terminal]
    #[arg(long)]
    publish_values: bool,
    /// Omit invalid values, and accept many values outside the description
    #[arg(long)]
    leave_out: bool,
    /// Consent to new queries, if the table has been withdrawn
    #[arg(long)]
    restore: bool,
}

impl QueryTableArgs {
    pub(super) fn is_given(&self) -> bool {
        self.person.is_some() || self.description.is_some() || self.widen || self.leave_out || self.restore
    }
}

/// Checks the file against the description that it will have, and prints both. Also returns whether the description
/// publishes new values.
pub(super) async fn check(
    args: &ProvideArgs,
    mut original: Original,
    current: &CurrentData,
    session: &Session,
    context: &Context,
) -> Result<(CheckedTable, bool)> {
    let CurrentData { contract, name, .. } = current;
    session.require_accepted(contract).await?;
    original.has_quotes = !args.unquoted;
    let published = current.table.as_ref().map(|table| &table.newest().table);
    let is_restored = is_restored(args.queries.restore, current, session, context).await?;
    let mut given = args.queries.description.as_deref().map(read).transpose()?;
    if let Some(given) = given.as_mut().filter(|_| args.encoding.is_some()) {
        given.encoding.clone_from(&args.encoding);
    }
    if args.encoding.is_none() && given.as_ref().or(published).is_some_and(|table| table.encoding.is_none()) {
        original.encoding = current.encoding_of(&original).await?;
    }
    original.hidden = args.hidden_cells.or(current.exclusions.hidden);
    let sheet = args.sheet.clone().or_else(|| given.as_ref().or(published)?.sheet.clone());
    if confirmation::has_terminal()
        && let Some(cells) = original.undecided_cells(sheet)
    {
        original.hidden = ask_about_hidden(&cells)?;
    }
    let mut warnings = Vec::new();
    let mut description = match (args.queries.description.as_ref().zip(given), published) {
        (Some((file, description)), _) => {
            table::check_description(&description, contract, session).await?;
            // The name is checked again later, but a large file takes long to read.
            let plan = Publication::plan(contract, name, &description, true, session).await?;
            plan.map_err(|why| usage!("{why} Correct {}", file.display()))?;
            description
        }
        (None, Some(published)) => refreshed(args, published, &original).await?,
        (None, None) => {
            let (description, notes) = Box::pin(suggest(args, &original, current, session, context)).await?;
            warnings = notes;
            description
        }
    };
    for (column, choice) in &args.columns {
        if !apply_choice(&mut description, column, choice)? {
            Box::pin(check_absent(&description, column, &original, current)).await?;
        }
    }
    let offers_widening = published.is_some() && args.queries.description.is_none() && !args.queries.widen;
    let mut checked =
        convert(description, offers_widening, args.queries.leave_out, &original, current, context).await?;
    print_report(&checked.report.clone().with_warnings(warnings), context);
    if let Some(shape) = checked.shared_shape().filter(|_| current.known_shapes().previous.is_none()) {
        let choice = shell_word(&format!("{}=no-shape", checked.description().person.header()));
        context.note(format!("The parties will see that the IDs look like {shape}, unless you pass --column {choice}"));
    }
    if published.is_some() {
        table::report_undescribed(checked.description(), &original, context.reporter()).await;
    }
    let lists_values = published != Some(checked.description())
        && announce((checked.description(), published), args.queries.publish_values, contract, session, context)
            .await?;
    checked.gives_consent = is_restored;
    Ok((checked, lists_values))
}

/// Returns whether the owner takes a withdrawal back. A script that refreshes a table must end neither that nor a pause.
async fn is_restored(is_wanted: bool, current: &CurrentData, session: &Session, context: &Context) -> Result<bool> {
    let CurrentData { contract, name, .. } = current;
    let Some(table) = &current.table else { return Ok(false) };
    let state = TableState::read(session, contract, table).await?;
    if state == TableState::Paused {
        let document = &table.first.document;
        context.remark(&format!(
            "note: {name} stays paused. To allow queries again, run: cgs consent give {contract} --document {document}"
        ));
    }
    if state == TableState::AwaitingRemoval {
        context
            .remark(&format!("note: {name} stays paused. To keep it, run: cgs data remove {contract} {name} --keep"));
    }
    if state != TableState::Withdrawn {
        return Ok(false);
    }
    if is_wanted || confirmation::ask(&format!("{name} has been withdrawn. Restore it?"))? == Some(true) {
        return Ok(true);
    }
    Err(usage!(
        "nothing was provided, because {name} has been withdrawn from {contract}. To restore it, pass --restore"
    ))
}

/// Returns the description for a later file of a published table.
async fn refreshed(args: &ProvideArgs, published: &Table, original: &Original) -> Result<Table> {
    let person = &published.person;
    let chosen = args.queries.person.as_deref();
    if chosen.is_some_and(|chosen| chosen != person.header() && chosen != person.column) {
        return Err(argument!(
            "--person: the published table identifies people by {:?}, which cannot change. To publish another table, \
             pass --name",
            person.header()
        ));
    }
    let mut description = Table {
        sheet: args.sheet.clone().or(published.sheet.clone()),
        encoding: args.encoding.clone().or(published.encoding.clone()),
        ..published.clone()
    };
    if args.queries.widen {
        description = table::suggest_wider(&description, original).await?;
    }
    Ok(description)
}

async fn suggest(
    args: &ProvideArgs,
    original: &Original,
    current: &CurrentData,
    session: &Session,
    context: &Context,
) -> Result<(Table, Vec<TableWarning>)> {
    let CurrentData { contract, name, .. } = current;
    if args.queries.person.is_none()
        && let Some(note) = table::inherited_note(contract, name, session).await?
    {
        return Err(TaskError::noted(TaskError::Usage, note));
    }
    let options =
        ReadOptions { person: args.queries.person.clone(), sheet: args.sheet.clone(), encoding: args.encoding.clone() };
    let (mut description, found) = table::suggest(contract, name, original, options, session).await?;
    let omitted = table::keep_out(&mut description, current.earlier_table.as_ref(), &current.exclusions);
    if !omitted.is_empty() {
        context.note(format!("note: the columns {omitted:?} stay left out. To add one, pass --description"));
    }
    // The privacy guarantee depends on this column, and it cannot be corrected later.
    let person = description.person.header();
    if found.is_person_guessed && confirmation::ask(&format!("does {person:?} identify a person?"))? != Some(true) {
        bail!(
            "nothing was provided, because it is only a guess that {person:?} identifies a person. Specify the column \
             with --person COLUMN"
        );
    }
    let is_confirmed =
        args.columns.iter().any(|(column, choice)| column.eq_ignore_ascii_case(person) && choice.confirms_person());
    if let Some(doubt @ TableWarning::UniquePerson { .. }) = found.person_warning().filter(|_| !is_confirmed)
        && confirmation::ask(&format!("{doubt}\ndoes {person:?} identify a person?"))? != Some(true)
    {
        let choice = shell_word(&format!("{person}=person"));
        bail!(
            "nothing was provided. {doubt} Pass another column with --person, or confirm this one with --column {choice}"
        );
    }
    Ok((description, found.warnings()))
}

/// Accepts a choice for a column that the description leaves out. A misspelt name is an error, because a column that the
/// owner means to remove would be shared.
async fn check_absent(description: &Table, column: &str, original: &Original, current: &CurrentData) -> Result {
    let mut versions = current.table.iter().flat_map(PublishedTable::versions);
    if versions.any(|version| version.table.clone().remove_column(column)) {
        return Ok(());
    }
    let others = table::undescribed_columns(description, original).await?;
    if others.iter().any(|other| other.eq_ignore_ascii_case(column)) {
        return Ok(());
    }
    let names: Vec<&String> = std::iter::once(&description.person.column).chain(description.columns.keys()).collect();
    Err(argument!("--column: the table has no column {column:?}. Its columns are {names:?}"))
}

/// Converts the rows, and asks on a terminal how the description should change where the file does not fit it.
async fn convert(
    mut description: Table,
    mut offers_widening: bool,
    leaves_out: bool,
    original: &Original,
    current: &CurrentData,
    context: &Context,
) -> Result<CheckedTable> {
    loop {
        let checked =
            CheckedTable::new(description.clone(), original.clone(), current.known_shapes(), leaves_out).await?;
        let is_narrow = match &checked {
            Ok(table) => {
                (table.report.columns.iter()).any(|column| column.out_of_range + column.folded + column.invalid > 0)
            }
            Err(FileError::Misfits(misfits)) => {
                misfits.questions.is_empty()
                    || misfits.questions.iter().any(|question| question.kind != QuestionKind::KeyShape)
            }
            Err(_) => false,
        };
        if is_narrow
            && std::mem::take(&mut offers_widening)
            && let Some(wider) = Box::pin(offer_wider(&description, original, context)).await?
        {
            description = wider;
            continue;
        }
        match checked {
            Err(ref why @ FileError::MissingColumn { ref missing, ref found })
                if !found.is_empty() && description.remove_column(missing) =>
            {
                if confirmation::ask(&format!("the file has no column {missing:?}. Remove it from the table?"))?
                    != Some(true)
                {
                    let choice = shell_word(&format!("{missing}=removed"));
                    return Err(usage!("{}: {why} with --column {choice}", original.place()));
                }
            }
            Err(FileError::Misfits(misfits)) if !misfits.questions.is_empty() && confirmation::has_terminal() => {
                for question in &misfits.questions {
                    apply_choice(&mut description, &question.column, &ask(question, context)?)?;
                }
            }
            checked => return checked.map_err(|why| table::to_cli_error(why, &original.place(), &original.place())),
        }
    }
}

/// Returns a wider description for the file, if there is one and the owner wants it.
async fn offer_wider(description: &Table, original: &Original, context: &Context) -> Result<Option<Table>> {
    let wider = table::suggest_wider(description, original).await?;
    if wider == *description {
        return Ok(None);
    }
    let changes = column_lines(&wider, Some(description));
    context.note(format!("warning: the file has values outside the description, which could become:{changes}"));
    let answer = confirmation::ask("widen the description?")?;
    if answer.is_none() {
        context.note("note: to widen the description, pass --widen");
    }
    Ok((answer == Some(true)).then_some(wider))
}
