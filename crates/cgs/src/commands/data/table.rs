//! Table descriptions: infers a description from a data file, and converts the file according to its description during
//! encryption.

use std::{
    fs::File,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use client::ClientError;
use crypto::shell_path;
use serde_json::{Value, json};
use tabular::{
    ConversionSummary, FileError, Guess, PUBLICATION_NOTICE, Table, TableWarning, convert, convert_leaving_out, guess,
};
use workflows::tables::{NewTable, Progress as TableProgress};

use super::{
    IoLocation, KeyOption, Progress, grant::GrantArgs, record::file_time, services::ServiceOptions,
    signed_table::data_name,
};
use crate::{
    context::{Context, Session},
    error::{CliError, Result, usage},
    support::{files, members::MemberDirectory, new_file::InterruptibleWork},
};

/// The budget name in a generated table description, which the owner can change.
const DEFAULT_BUDGET: &str = "privacy of people";
/// Maximum number of candidates for the person column to list in an error.
const MAX_CANDIDATES: usize = 10;

/// Arguments of `cgs table describe`.
#[derive(Debug, clap::Args)]
pub(crate) struct DescribeArgs {
    /// CSV or tab-separated file; use `-` to read from standard input
    file: PathBuf,
    /// Owner and name of the table. OWNER is your member name [default: your profile name as OWNER and the file name as
    /// NAME]
    #[arg(long, value_name = "OWNER/NAME")]
    data: Option<String>,
    /// Name of the contract's privacy budget that protects the people in this table
    #[arg(long, value_name = "NAME", default_value = DEFAULT_BUDGET)]
    budget: String,
    /// Column that identifies a person [default: the only plausible column]
    #[arg(long, value_name = "COLUMN")]
    person: Option<String>,
}

/// Infers a table description from a data file and prints it.
pub(super) async fn describe(args: DescribeArgs, context: &Context) -> Result {
    let from = IoLocation::from_path(&args.file, "standard input");
    let data = match &args.data {
        Some(data) => data.clone(),
        None => format!(
            "{}/{}",
            context.profile().unwrap_or_else(|_| "OWNER".into()),
            table_name(&args.file)
        ),
    };
    let place = from.clone();
    let person = args.person.clone();
    let found = InterruptibleWork::run(move |work| {
        let read = |source: &mut dyn Read, total| {
            let mut progress = Progress::new(total, work);
            // Read the whole file. Its last rows may contain later dates or new values, which a description inferred
            // from a sample would reject.
            let found = guess(ProgressReader::new(source, &mut progress), u64::MAX, person.as_deref());
            progress.end();
            found.map_err(|why| to_cli_error(why, &place, &place))
        };
        match &place {
            IoLocation::Stream(_) => read(&mut io::stdin().lock(), None),
            IoLocation::File(path) => {
                let mut file = File::open(path).map_err(place.error_mapper())?;
                let total = file.metadata().map_err(place.error_mapper())?.len();
                read(&mut file, Some(total))
            }
        }
    })
    .await?;
    let table = found.table(&data, &args.budget);
    let table = table.ok_or_else(|| unknown_person_error(&found, &from))?;
    warn(&found.warnings(), context);
    let guessed = if found.is_person_guessed {
        " (this is a guess; confirm or change it with --person COLUMN)"
    } else {
        ""
    };
    let source = match &from {
        IoLocation::File(path) => shell_path(path),
        IoLocation::Stream(_) => "FILE".to_owned(),
    };
    context.remark(&format!(
        "found {} rows, with people identified by {:?}{guessed}. Review the description and correct it if needed. \
         {PUBLICATION_NOTICE} Then run: cgs data encrypt {source} --table DESCRIPTION",
        found.rows,
        table.person.header()
    ));
    Ok(context.output.json(&table.to_document())?)
}

/// Derives a table name from a file name, for example `claims` from `claims 2025.csv`.
fn table_name(file: &Path) -> String {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let is_part = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    let name: String = stem.chars().take_while(is_part).collect();
    if tabular::is_name(&name) {
        name
    } else {
        "table".to_owned()
    }
}

/// Returns an error that asks the data owner to choose the person column.
fn unknown_person_error(found: &Guess, from: &IoLocation) -> CliError {
    let candidates = found.candidates.iter().filter_map(|at| found.columns.get(*at));
    let candidates: Vec<String> = candidates
        .take(MAX_CANDIDATES)
        .map(|column| format!("{:?}", column.header))
        .collect();
    if candidates.is_empty() {
        return usage!(
            "{from} has no column that identifies a person, such as an email address or a customer ID. Add one, or \
             specify the column with --person COLUMN"
        );
    }
    usage!(
        "cannot determine which column in {from} identifies a person. Candidates: {}. Specify the column with \
         --person COLUMN. Do not use a visit or order ID, which would count one person several times",
        candidates.join(", ")
    )
}

/// Prints warnings about a file and its description.
pub(super) fn warn(warnings: &[TableWarning], context: &Context) {
    for warning in warnings {
        context.note(format!("warning: {warning}"));
    }
}

/// Arguments of `cgs table publish`.
#[derive(Debug, clap::Args)]
pub(crate) struct SignArgs {
    /// Contract ID
    contract: String,
    /// Table description generated by `cgs table describe`
    table: PathBuf,
    #[command(flatten)]
    key: KeyOption,
    /// Encrypted file for clean rooms to read [default: the newest file encrypted on this machine with this
    /// description]
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
    #[command(flatten)]
    services: ServiceOptions,
}

/// Signs a table as its owner: proposes the table description, stores the data key and accepts the proposal.
pub(super) async fn sign(args: SignArgs, session: &Session, context: &Context) -> Result {
    let SignArgs {
        contract,
        table: file,
        key,
        since,
        services,
    } = args;
    let table = read(&file)?;
    let name = data_name(&table);
    session.require_accepted(&contract).await?;
    let me = session.me().ok_or(ClientError::NoIdentity)?;
    check_owner(&table, me, &MemberDirectory::new(session.members().await?))?;
    check_budget(&table, &contract, session).await?;
    let new = NewTable::new(&contract, name, me, &table);
    let progress = new.progress(session).await?;
    if let TableProgress::Taken(why) = &progress {
        return Err(usage!("{why} Choose a different table name in {}", file.display()));
    }
    let granting = GrantArgs::for_signing(&contract, name, key, since, services);
    let grant = granting.prepare(Some(&table), context).await?;
    let services = granting.choose_services(&grant, session, context).await?;
    context.note(PUBLICATION_NOTICE);
    let proposal = new.propose(progress, session).await?;
    let id = granting.store(&grant, &services, session, context).await?;
    if let Some(proposal) = proposal {
        new.accept(&proposal, session).await?;
    }
    if grant.lacks_file() {
        context.remark(&format!(
            "warning: clean rooms cannot read {name} yet, because no file has been encrypted on this machine with \
             this description. To encrypt one, run: cgs data encrypt FILE --table {} --contract {contract}\nor, to \
             grant a file that is already encrypted: cgs data grant {contract} {name} --since FILE",
            shell_path(&file)
        ));
    }
    let document = workflows::tables::document(&contract, name);
    let granted = grant
        .table_file()
        .map(|file| format!(" for the file encrypted at {}", file_time(file)));
    let granted = granted.unwrap_or_default();
    let mut value = json!({ "document": document, "secretId": id, "table": name });
    files::extend(&mut value, "", services.to_json());
    context.show(&value, || {
        context.complete(&format!(
            "published the table {name} in {contract}, and granted its clean rooms the key{granted}{}\nto see the \
             description you signed, run: cgs user-document show {document}",
            services.describe()
        ))
    })
}

/// Rejects a table description that specifies a different owner, because clean rooms would look for that owner's data
/// instead.
fn check_owner(table: &Table, me: &str, people: &MemberDirectory) -> Result {
    let owner = table.data.split_once('/').map_or("", |(owner, _)| owner);
    if people.id(owner).is_ok_and(|id| id == me) {
        return Ok(());
    }
    let own = people.name(me);
    Err(usage!(
        "table.data: the owner is {owner:?}, but you are {own:?}. Change the value to {own}/{}",
        data_name(table)
    ))
}

/// Rejects a table description whose budget does not exist in the contract, because the description cannot be changed
/// after signing.
async fn check_budget(table: &Table, contract: &str, session: &Session) -> Result {
    let budgets = session.budgets(contract).await?;
    if budgets.iter().any(|budget| budget.name == table.budget) {
        return Ok(());
    }
    let names: Vec<String> = budgets.iter().map(|budget| format!("{:?}", budget.name)).collect();
    let known = if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    };
    Err(usage!(
        "table.budget: {contract} has no budget named {:?}. Available budgets: {known}",
        table.budget
    ))
}

pub(super) fn read(file: &Path) -> Result<Table> {
    let document: Value = files::json(file)?;
    Table::from_document(&document).map_err(|why| usage!("{}: {why}", file.display()))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Conversion<'a> {
    pub(super) table: &'a Table,
    /// Whether to omit values that do not match the description. Otherwise, such values fail the conversion.
    pub(super) leaves_out: bool,
}

/// Converts a file, or standard input, to the text format that clean rooms read.
pub(super) fn write(
    conversion: Conversion<'_>,
    source: Option<File>,
    places: (&IoLocation, &IoLocation),
    output: impl Write,
    work: &InterruptibleWork,
) -> Result<ConversionSummary> {
    let (from, to) = places;
    let mut progress = match &source {
        Some(file) => Progress::new(Some(file.metadata().map_err(from.error_mapper())?.len()), work),
        None => Progress::new(None, work),
    };
    let source: Box<dyn Read> = match source {
        Some(file) => Box::new(file),
        None => Box::new(io::stdin().lock()),
    };
    let source = ProgressReader::new(source, &mut progress);
    let converted = if conversion.leaves_out {
        convert_leaving_out(conversion.table, source, output)
    } else {
        convert(conversion.table, source, output)
    };
    progress.end();
    converted.map_err(|why| to_cli_error(why, from, to))
}

/// Converts a `FileError` to a `CliError` that identifies the affected file.
fn to_cli_error(why: FileError, from: &IoLocation, to: &IoLocation) -> CliError {
    match why {
        FileError::Read(why) => from.error_mapper()(why),
        FileError::Write(why) => to.error_mapper()(why),
        FileError::Misfits(misfits) if !misfits.excessive.is_empty() => usage!(
            "{from}: {misfits}\nCorrect the file or its description. To accept these changes and omit any invalid \
             values, pass --leave-out"
        ),
        FileError::Misfits(misfits) => {
            usage!("{from}: {misfits}\nCorrect the file or its description, or pass --leave-out to omit these values")
        }
        why => usage!("{from}: {why}"),
    }
}

/// Summarises how many rows were written and how many invalid values were omitted.
pub(super) fn summarise_counts(converted: &ConversionSummary) -> String {
    let mut text = format!("{} rows", converted.rows);
    if converted.left_out > 0 {
        let values = if converted.left_out == 1 { "value" } else { "values" };
        text += &format!(", with {} invalid {values} left out", converted.left_out);
    }
    text
}

/// Returns the row counts and warnings of a conversion as JSON.
pub(super) fn as_json(converted: &ConversionSummary) -> Value {
    json!({
        "rows": converted.rows, "rowsWithoutPerson": converted.without_person, "valuesLeftOut": converted.left_out,
        "warnings": converted.warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

/// A reader that reports its progress, and fails once the command is interrupted.
struct ProgressReader<'a, 'b, R> {
    source: R,
    progress: &'a mut Progress<'b>,
}

impl<'a, 'b, R> ProgressReader<'a, 'b, R> {
    fn new(source: R, progress: &'a mut Progress<'b>) -> Self {
        Self { source, progress }
    }
}

impl<R: Read> Read for ProgressReader<'_, '_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.progress
            .add(read)
            .map_err(|_| io::Error::other("the command was interrupted"))?;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_name_is_derived_from_file_name() {
        let named = [
            "claims.csv",
            "/data/claims-2025.csv",
            "Claims 2025 (final).csv",
            "2025.csv",
            "-",
        ]
        .map(|file| table_name(Path::new(file)));
        assert_eq!(named, ["claims", "claims", "Claims", "table", "table"]);
    }
}
