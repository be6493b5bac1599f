//! `cgs data provide`.

mod jobs;
mod publication;
mod queries;

use std::path::{Path, PathBuf};

use client::ClientError;
use itertools::Itertools;
use process::signals::stop_requested;
use serde_json::{Value, json};
use tabular::{
    HiddenCells, HiddenChoice,
    typed::{ColumnChoice, Question},
};
use tasks::{
    agreement::purpose::Purpose,
    data::{
        Original, column_check,
        import::{describe_question, parse_choice},
        owner_store::ProfileStore,
        provide::{
            self, Content, CurrentData, Destination, Handling, Provided, Relocation, Request, Source, Wish, read_ahead,
        },
        risks::RiskQuestion,
        services::KeyChoices,
        tables::data_name,
        trusted_hosts::TrustedHosts,
    },
    error::{Result, TaskError, argument, bail, usage},
    files,
    jobs::AffectedJob,
};

use super::{
    deliver::DeliveryOptions,
    services::{KeyOptions, OutputOptions},
};
use crate::{
    context::{Context, Session},
    hints,
    output::{confirmation, one_line},
    support::gate::{self, AcceptArgs},
};

const CONFIRMATION: &str = "provide the data?";

/// Arguments of `cgs data provide`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProvideArgs {
    /// Contract ID, or several IDs separated by commas
    contract: String,

    /// File or directory with the unencrypted data
    path: PathBuf,

    /// Name that clean rooms use to request the data [default: the file's name without its extensions]
    #[arg(long)]
    name: Option<String>,

    /// Import the data as a table, also under a contract without a purpose. There, the table is for queries if the
    /// contract has a budget, and otherwise for jobs
    #[arg(long)]
    table: bool,

    /// Store the bytes as they are, even if the contract would import them as a table
    #[arg(long, conflicts_with_all = ["table", "sheet", "encoding", "unquoted", "hidden_cells", "columns"])]
    raw: bool,

    /// Sheet of the workbook to import, if it has several
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,

    /// Character encoding of the text to import, such as windows-1250 [default: as before, or else UTF-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,

    /// Read quotation marks as ordinary characters, for a text file that never quotes its values
    #[arg(long)]
    unquoted: bool,

    /// Whether to omit or include a workbook's hidden rows and columns [default: as before, or else asked on a terminal]
    #[arg(long, value_name = "omit|include")]
    hidden_cells: Option<HiddenChoice>,

    /// Say how to read a column, as in age=missing:-99, paid=day-first or ssn=removed; can be repeated
    #[arg(long = "column", value_name = "NAME=TYPE", value_parser = parse_choice)]
    columns: Vec<(String, ColumnChoice)>,

    /// Write the encrypted files to this directory [default: deliver them if you have agreed, or else use
    /// the previous version's location, your profile's store or the current directory]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,

    #[command(flatten)]
    delivery: DeliveryOptions,

    /// Replace any other data or secret with this name, and upload all files again to your profile's store
    #[arg(long)]
    replace: bool,

    /// Follow symbolic links and include their targets
    #[arg(long)]
    follow_links: bool,

    #[command(flatten)]
    outputs: OutputOptions,

    #[command(flatten)]
    risks: AcceptArgs,

    #[command(flatten)]
    key: KeyOptions,

    #[command(flatten)]
    jobs: jobs::JobTableArgs,

    #[command(flatten)]
    queries: queries::QueryTableArgs,
}

impl ProvideArgs {
    /// Data cannot be provided to a contract whose ID contains a comma, so a comma always separates IDs.
    fn is_list(&self) -> bool {
        self.contract.contains(',')
    }

    /// Returns whether an option applies only to a table for jobs.
    fn is_for_jobs(&self, current: &CurrentData) -> bool {
        let is_for_queries =
            self.queries.is_given() || current.table.is_some() || current.purpose == Some(Purpose::Queries);
        self.jobs.is_given() || self.columns.iter().any(|(_, choice)| !(is_for_queries && choice.suits_queries()))
    }

    fn wish(&self, current: &CurrentData) -> Wish {
        if self.raw {
            Wish::Raw
        } else if self.is_for_jobs(current) {
            Wish::TableFor(Purpose::Jobs)
        } else if self.queries.is_given() || !self.columns.is_empty() {
            Wish::TableFor(Purpose::Queries)
        } else if self.table
            || self.sheet.is_some()
            || self.encoding.is_some()
            || self.unquoted
            || self.hidden_cells.is_some()
        {
            Wish::Table
        } else {
            Wish::Default
        }
    }

    /// Returns the data set's name. A table's description specifies one.
    fn data_name(&self, source: &Source) -> Result<String> {
        let described = self.queries.description.as_deref().map(super::table::read).transpose()?;
        let given = self.name.as_deref().or(described.as_ref().map(data_name));
        provide::data_name(&source.file_name(), given).map_err(|why| argument!("{why}, and pass it with --name"))
    }
}

pub(super) async fn run(args: &ProvideArgs, context: &Context) -> Result {
    let source = Source::open(&args.path, args.follow_links)?;
    let name = args.data_name(&source)?;
    if args.is_list() && !args.path.is_file() && !args.path.is_dir() {
        return Err(argument!("{} can be read only once, so provide it to one contract", args.path.display()));
    }
    context
        .online(async |session| {
            let send = async |session: &Session| send_all(args, &name, source, session, context).await;
            args.risks.deposit(&session.sharing_reads(), context, send).await
        })
        .await
}

/// Checks every contract before the first one changes, and then provides the data to each until one fails.
async fn send_all(args: &ProvideArgs, name: &str, source: Source, session: &Session, context: &Context) -> Result {
    let owner = context.owner(session)?;
    let mut targets = Vec::new();
    for contract in args.contract.split(',').unique() {
        let (current, ()) = tokio::join!(
            Box::pin(CurrentData::read(contract, name, &owner)),
            Box::pin(read_ahead::before_import(contract, name, &owner))
        );
        targets.push((current?, args.name.is_some()));
    }
    // The first question comes after every replaced contract has been refused, because the command then runs again.
    for (current, is_named) in &mut targets {
        let contract = current.contract.clone();
        if let Some(table) = Box::pin(offer_refresh(args, &contract, name, &source, session, context)).await? {
            *current = Box::pin(CurrentData::read(&contract, &table, &owner)).await?;
            *is_named = true;
        }
        if args.queries.is_given() && args.is_for_jobs(current) {
            return Err(argument!(
                "for a table for queries, --column chooses no rows, and a type only for the IDs of people. Use --description instead"
            ));
        }
        current.handling(args.wish(current), false).map_err(|why| {
            let options = match args.is_for_jobs(current) {
                true => "--column, --header and the options that share columns or completeness",
                false => "--person, --description, --widen, --leave-out and --restore",
            };
            argument!("{why}. Provide the data to {contract} by itself, without {options}")
        })?;
    }
    let mut source = Some(source);
    for (done, (current, is_named)) in targets.iter().enumerate() {
        if args.is_list() {
            context.note(format!("{}:", current.contract));
        }
        let sending = async {
            let source = source.take().map_or_else(|| Source::open(&args.path, args.follow_links), Ok)?;
            Box::pin(send(args, current, *is_named, source, session, context)).await
        };
        let sent = sending.await;
        if sent.is_err() && args.is_list() {
            let left = targets.iter().skip(done).map(|(current, _)| &current.contract).join(",");
            context.note(format!("note: stopped at {}. To continue, repeat the command for {left}", current.contract));
        }
        sent?;
    }
    Ok(())
}

/// Returns the existing table that the owner wants a dated file to refresh. A script must choose a name.
async fn offer_refresh(
    args: &ProvideArgs,
    contract: &str,
    name: &str,
    source: &Source,
    session: &Session,
    context: &Context,
) -> Result<Option<String>> {
    if args.name.is_some() || args.queries.description.is_some() || args.raw {
        return Ok(None);
    }
    let found = provide::table_to_refresh(contract, &source.file_name(), name, &context.owner(session)?).await?;
    let Some(table) = found else { return Ok(None) };
    let likeness = format!("{name} looks like a new version of your table {table} in {contract}");
    let question = format!("{likeness}. Refresh that table instead of adding one?");
    match if context.is_interactive() { confirmation::ask(&question)? } else { None } {
        Some(refreshes) => Ok(refreshes.then_some(table)),
        None => Err(argument!(
            "nothing was provided, because {likeness}. To refresh that table, pass --name {table}. To add another, \
             pass --name {name}"
        )),
    }
}

/// Reads the data as the contract and the owner require, and prints what was found. Also returns the question with which
/// the owner confirms that, if any.
async fn read(
    args: &ProvideArgs,
    source: Source,
    current: &CurrentData,
    session: &Session,
    context: &Context,
) -> Result<(Content, Option<&'static str>)> {
    let original = Original::from_path(&args.path, args.follow_links);
    let is_table = original.as_ref().is_ok_and(Original::is_table);
    match current.handling(args.wish(current), is_table)? {
        Handling::Table(Purpose::Jobs) => Ok((
            Content::Imported(Box::new(jobs::import(args, original?, current, context).await?)),
            Some(CONFIRMATION),
        )),
        Handling::Table(Purpose::Queries) => {
            let (checked, lists_values) = Box::pin(queries::check(args, original?, current, session, context)).await?;
            let question = if lists_values { "publish the listed values and provide the data?" } else { CONFIRMATION };
            Ok((Content::Table(Box::new(checked)), Some(question)))
        }
        Handling::Raw => {
            if !args.raw
                && let Some(why) = column_check::find_hidden_cells(&args.path)
            {
                bail!(
                    "nothing was provided, because {why}. Import it as .xlsx or CSV with --table, or else pass --raw"
                );
            }
            let finding = column_check::warn(&args.path, context.reporter());
            if finding == column_check::Finding::TextAmongNumbers && !args.raw {
                bail!(
                    "nothing was provided, because a column has text among its numbers. Correct it, import the data \
                     with --table, or else pass --raw"
                );
            }
            let has_warnings = finding != column_check::Finding::Nothing;
            let is_for_queries = current.purpose.map_or(current.has_budget, |purpose| purpose == Purpose::Queries);
            if is_for_queries && !args.raw {
                context.note(
                    "warning: no table is published, so queries cannot use this data. To publish one, pass --table",
                );
            } else if current.purpose.is_some() && !args.raw {
                context.note("note: the data is stored as it is. To import it as a table, pass --table");
            }
            Ok((Content::Raw(source), has_warnings.then_some(CONFIRMATION)))
        }
    }
}

fn ask(question: &Question, context: &Context) -> Result<ColumnChoice> {
    let listed = question.choices.iter().zip(1..);
    let listed: String =
        listed.map(|((choice, meaning), number)| format!("\n  {number}. {meaning} ({choice})")).collect();
    context.note(format!("{}{listed}", describe_question(question)));
    let answer = confirmation::ask_line("type a number or a choice, or press Enter to stop:")?.unwrap_or_default();
    let index = answer.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    match index.and_then(|index| question.choices.get(index)) {
        Some((choice, _)) => Ok(choice.clone()),
        None if answer.is_empty() => bail!("nothing was provided"),
        None => answer.parse().map_err(|why| usage!("nothing was provided: {why}")),
    }
}

fn ask_about_hidden(cells: &HiddenCells) -> Result<Option<HiddenChoice>> {
    let question = format!("The sheet has {cells}. Omit or include hidden cells, now and in later versions?");
    let is_omitted = confirmation::ask_decision(&question, "omit", "include")?;
    Ok(is_omitted.map(|is_omitted| if is_omitted { HiddenChoice::Omit } else { HiddenChoice::Include }))
}

/// Asks on a terminal for the permission without which no clean room could read the data.
async fn ask_about_trusted_hosts(
    key: &mut KeyChoices,
    current: &CurrentData,
    session: &Session,
    context: &Context,
) -> Result {
    if key.trusted_host.is_some() || !confirmation::has_terminal() {
        return Ok(());
    }
    let contract = &current.contract;
    let hosts = TrustedHosts::read(session, contract).await?;
    let secret = format!("{}_{}", session.me().unwrap_or_default(), current.name);
    if hosts.is_permission_needed() && !session.trusted_host_secrets(contract).await?.contains(&secret) {
        let cause = format!("without a TEE, your data can be read by {}", hosts.describe());
        key.trusted_host = gate::ask(RiskQuestion::CleanRoomHost, &[cause], context.output)?.then_some(true);
    }
    Ok(())
}

fn warn_of_affected_jobs(affected: &[AffectedJob], context: &Context) {
    if !affected.is_empty() {
        let lines: String = affected.iter().map(|job| format!("\n  {job}")).collect();
        context.note(format!("warning: the new version affects these jobs:{lines}"));
    }
}

async fn send(
    args: &ProvideArgs,
    current: &CurrentData,
    is_named: bool,
    source: Source,
    session: &Session,
    context: &Context,
) -> Result {
    let CurrentData { contract, name, .. } = current;
    let owner = context.owner(session)?;
    let mut key = args.key.choices(contract, session, context).await?;
    // An option that allows a trusted host has not been explained by a question.
    let is_brief = key.trusted_host.is_none() && !context.verbose;
    let (content, question) = Box::pin(read(args, source, current, session, context)).await?;
    let affected = Box::pin(current.affected_jobs(&content, session, context.reporter())).await?;
    warn_of_affected_jobs(&affected, context);
    let stopped = Box::pin(current.stopped_queries(&content, session)).await?;
    if !stopped.is_empty() {
        let lines = stopped.iter().map(|query| one_line(query)).join("\n  ");
        context.note(format!("warning: the new description affects these queries:\n  {lines}"));
    }
    ask_about_trusted_hosts(&mut key, current, session, context).await?;
    let is_asked = question.is_some() || !affected.is_empty();
    if is_asked && confirmation::ask(question.unwrap_or(CONFIRMATION))? == Some(false) {
        bail!("nothing was provided");
    }
    let (offer, ()) = tokio::join!(
        Box::pin(args.delivery.offer(contract, &content, args.to.is_some(), &owner)),
        Box::pin(read_ahead::before_grant(contract, name, &owner))
    );
    let mut offer = offer?;
    let delivers = args.delivery.answer(offer.as_mut())?;
    let (table, summary) = describe_table(&content);
    let absolute = |path: &Path| std::path::absolute(path).map_err(TaskError::file(path));
    let relocation = if args.replace { Relocation::Always } else { Relocation::Never };
    let destination = match &args.to {
        Some(to) => Destination::Store(ProfileStore::Folder(absolute(to)?)),
        None => Box::pin(Destination::plan((contract, name), offer, relocation, &owner)).await?,
    };
    let store = destination.store(|| absolute(Path::new(".")))?;
    let is_delivered = destination.is_service();
    let people = session.people().await?;
    let request = Request {
        contract,
        name,
        is_named,
        store: store.clone(),
        delivers,
        key,
        job_outputs: args.outputs.choice(),
        is_replacing: args.replace,
        read_at: current.read_at,
    };
    let provided = tokio::select! {
        provided = provide::provide(request, content, &owner) => provided,
        () = interrupted() => Err(TaskError::Interrupted),
    };
    let provided = provided.map_err(|why| match why {
        why if why.code() == Some(provide::NAME_TAKEN) => TaskError::Conflict(format!(
            "you already have other data or a secret named {name} in {contract}. Pass --name or --replace"
        )),
        TaskError::Client(ClientError::Refused { code, message, .. }) if code == provide::HOST_NOT_ALLOWED => {
            TaskError::usage(format!("{message}. To accept this, pass --allow-trusted-host"))
        }
        why => why,
    })?;
    let (resumed, stopped): (Vec<_>, Vec<_>) = affected.into_iter().partition(AffectedJob::is_resumed);
    let mut value = json!({
        "secretId": provided.secret_id,
        "contractId": contract,
        "name": name,
        "store": store.to_string(),
        "object": provided.object,
        "delivered": is_delivered,
        "version": provided.input.as_ref().map(|input| input.root()),
        "parts": provided.parts,
        "missing": missing_steps(&provided),
        "table": table,
        "document": provided.document,
        "stoppedJobs": stopped,
        "resumedJobs": resumed,
    });
    files::extend(&mut value, "", provided.services.to_json());
    let me = one_line(people.name(session.me().unwrap_or_default()));
    let text =
        format!("provided {me}/{name} to {contract}{summary}{}", describe(&provided, &store, is_brief, is_delivered));
    match args.is_list() {
        true => Ok(context.output.entry(&value, || context.complete(&text))?),
        false => context.show(&value, || context.complete(&text)),
    }
}

/// Returns the JSON and the words that say what kind of table has been provided, if any.
fn describe_table(content: &Content) -> (Value, &'static str) {
    match content {
        Content::Raw(_) => (Value::Null, ""),
        Content::Imported(table) => {
            let value = json!({
                "for": Purpose::Jobs, "columns": table.columns(), "sharesColumns": table.shares_columns,
                "complete": table.complete, "report": table.plan.report(),
            });
            match table.shares_columns {
                true => (value, " as a table with shared columns"),
                false => (value, " as a table for jobs, without showing its columns to the parties (--share-columns)"),
            }
        }
        Content::Table(table) => {
            let value = json!({ "for": Purpose::Queries, "report": super::table::as_json(&table.report) });
            (value, " as a table for queries")
        }
    }
}

/// Waits for a signal, and then leaves the encrypting thread a moment to delete its incomplete file.
async fn interrupted() {
    if stop_requested().await.is_err() {
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
}

fn describe(provided: &Provided, store: &ProfileStore, is_brief: bool, is_delivered: bool) -> String {
    let mut text = String::new();
    if let Some(parts) = &provided.parts {
        text += &format!(" ({} of {} files were new or changed)", parts.uploaded, parts.total);
    }
    text += &match provided.services.label().filter(|_| is_brief) {
        Some(label) => format!("; {label}"),
        None => hints::note(&provided.services.describe()),
    };
    if is_delivered {
        text += "\ndelivered through the service's machine";
    } else if let ProfileStore::Folder(folder) = store {
        text += "\nfor the clean room's operator:";
        for name in [&provided.object].into_iter().chain(provided.parts.as_ref().map(|parts| &parts.folder)) {
            let separator = if provided.parts.is_some() { "\n  " } else { " " };
            text += &format!("{separator}{}", folder.join(name).display());
        }
    }
    if !provided.missing.is_empty() {
        text += &format!("\nclean rooms cannot use it yet:\n  {}", missing_steps(provided).join("\n  "));
    }
    text
}

fn missing_steps(provided: &Provided) -> Vec<String> {
    provided.missing.iter().map(hints::note).collect()
}
