//! Table descriptions: infers a description from a data file, and converts the file according to its description during
//! encryption.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use crypto::shell_path;
use serde_json::{Value, json};
use tabular::{
    ContractKey, ConversionSummary, FileError, Guess, HiddenChoice, KeyHints, PUBLICATION_NOTICE, PartFolder, Source,
    Table, convert_leaving_out, guess_with_hints,
};
use tasks::{
    data::{
        copy::IoLocation,
        table::{to_cli_error, unknown_person_error, with_progress},
        tables::DEFAULT_BUDGET,
    },
    error::{Result, usage},
    files,
    hint::Note,
    new_file::InterruptibleWork,
};

use super::join_key;
use crate::{context::Context, hints};

/// Maximum number of bytes from a pipe that are kept in memory, so that the import report can read them a second time.
const MAX_RECORDED_BYTES: usize = 64 << 20;

/// Arguments of `cgs table describe`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct DescribeArgs {
    /// CSV file (also tab-separated or gzipped), .xlsx workbook, Parquet file, or folder of Parquet or CSV parts; use `-`
    /// to read from standard input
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
    /// Follow the person column and matching rules of this contract's first table, so that the tables can be joined
    #[arg(long, value_name = "CONTRACT")]
    contract: Option<String>,
    /// Treat the person column as phone numbers, which are from this country unless they have a calling code
    #[arg(long, value_name = "COUNTRY_CODE")]
    region: Option<String>,
    /// Sheet of the workbook to read [default: the first large visible sheet]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Character encoding of a text file, such as windows-1250 [default: UTF-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Read quotation marks as ordinary characters, for a text file that never quotes its values
    #[arg(long)]
    unquoted: bool,
    /// Whether to omit or include a workbook's hidden rows and columns
    #[arg(long, value_name = "omit|include")]
    hidden_cells: Option<HiddenChoice>,
    /// Take a column's choices from a public code list, which is a text file with one code per line; can be repeated
    #[arg(long, value_name = "COLUMN=FILE", value_parser = parse_code_list)]
    choices: Vec<(String, PathBuf)>,
}

impl DescribeArgs {
    /// Applies the options that a description does not record.
    fn apply_to<'a>(&self, source: Source<'a>) -> Source<'a> {
        source.with_quotes(!self.unquoted).with_hidden(self.hidden_cells)
    }
}

fn parse_code_list(text: &str) -> std::result::Result<(String, PathBuf), &'static str> {
    let (column, file) = text.split_once('=').ok_or("use the form COLUMN=FILE, such as icd=codes.txt")?;
    Ok((column.to_owned(), file.into()))
}

/// Infers a table description from a data file and prints it, along with the import report for that description.
pub(super) async fn describe(args: DescribeArgs, context: &Context) -> Result {
    let from = IoLocation::from_path(&args.file, "standard input");
    let data = match &args.data {
        Some(data) => data.clone(),
        None => format!("{}/{}", context.profile().unwrap_or_else(|_| "OWNER".into()), table_name(&args.file)),
    };
    let place = from.clone();
    let declared = match &args.contract {
        Some(contract) => join_key::declared(contract, context).await?,
        None => None,
    };
    let options = args.clone();
    let followed = declared.clone();
    let (mut found, recorded) =
        InterruptibleWork::run(move |work| infer_description(&place, &options, followed.as_ref(), work)).await?;
    for (column, file) in &args.choices {
        use_code_list(&mut found, column, file)?;
    }
    let table = found.table(&data, &args.budget);
    let table = table.ok_or_else(|| unknown_person_error(&found, &from))?;
    if !args.choices.is_empty() || args.region.is_some() {
        table.check().map_err(|why| usage!("{why}"))?;
    }
    let place = from.clone();
    let proposed = table.clone();
    match InterruptibleWork::run(move |work| dry_run(&proposed, &place, recorded, &args, work)).await? {
        Ok(report) => {
            let report = report.with_warnings(found.warnings());
            print_report(&report, context);
            context.warn_each(report.questions.iter().map(tasks::data::import::describe_question));
        }
        Err(why) => {
            context.warn_each(found.warnings().iter().map(describe_warning));
            context.note(format!("warning: there is no import report: {why}"));
        }
    }
    context.warn_each(declared.and_then(|declared| declared.check(&table.person.key())));
    let guessed =
        if found.is_person_guessed { " (this is a guess; confirm or change it with --person COLUMN)" } else { "" };
    let source = match &from {
        IoLocation::File(path) => shell_path(path),
        IoLocation::Stream(_) => "FILE".to_owned(),
    };
    context.remark(&format!(
        "found {} rows, with people identified by {:?}{guessed}. Review the description and correct it if needed. \
         {PUBLICATION_NOTICE} Then run: cgs data provide CONTRACT {source} --description DESCRIPTION",
        found.rows,
        table.person.header()
    ));
    Ok(context.output.json(&table.to_document())?)
}

/// The means of reading a table's source a second time.
enum Recorded {
    File(PathBuf),
    Folder(PartFolder),
    /// The bytes that came from a pipe, or `None` if there were too many.
    Pipe(Option<Vec<u8>>),
}

/// Reads the whole source and proposes a description. The last rows may contain later dates or new values, which a
/// description inferred from a sample would not cover.
fn infer_description(
    from: &IoLocation,
    args: &DescribeArgs,
    contract: Option<&ContractKey>,
    work: &InterruptibleWork,
) -> Result<(Guess, Recorded)> {
    let region = args.region.as_deref().map(str::to_uppercase);
    let hints = KeyHints { person: args.person.as_deref(), region: region.as_deref(), contract };
    let read = |source: Source<'_>| {
        let source = args.apply_to(source).with_sheet(args.sheet.clone()).with_encoding(args.encoding.clone());
        let found = with_progress(source, work, |source| guess_with_hints(source, u64::MAX, hints));
        found.map_err(|why| to_cli_error(why, from, from))
    };
    let source: Box<dyn Read> = match from {
        IoLocation::Stream(_) => Box::new(io::stdin().lock()),
        IoLocation::File(path) if path.is_dir() => {
            let folder = open_folder(path, from)?;
            return Ok((read(Source::folder(folder.clone()))?, Recorded::Folder(folder)));
        }
        IoLocation::File(path) => {
            let file = File::open(path).map_err(from.error_mapper())?;
            let metadata = file.metadata().map_err(from.error_mapper())?;
            if metadata.is_file() {
                return Ok((read(Source::file(file))?, Recorded::File(path.clone())));
            }
            Box::new(file)
        }
    };
    let mut pipe = RecordingReader { source, bytes: Some(Vec::new()) };
    Ok((read(Source::from(&mut pipe))?, Recorded::Pipe(pipe.bytes)))
}

/// Converts the source without writing it anywhere. Returns the import report, or the reason why there is none.
fn dry_run(
    table: &Table,
    from: &IoLocation,
    recorded: Recorded,
    args: &DescribeArgs,
    work: &InterruptibleWork,
) -> Result<std::result::Result<ConversionSummary, String>> {
    if let Err(why) = table.check() {
        return Ok(Err(why.to_string()));
    }
    let convert = |source: Source<'_>| convert_leaving_out(table, args.apply_to(source), io::sink());
    let read = |source| with_progress(source, work, convert);
    let converted = match recorded {
        Recorded::File(path) => read(Source::file(File::open(path).map_err(from.error_mapper())?)),
        Recorded::Folder(folder) => read(Source::folder(folder)),
        Recorded::Pipe(Some(bytes)) => convert(bytes.as_slice().into()),
        Recorded::Pipe(None) => {
            return Ok(Err(format!(
                "{from} is too large to read twice. Specify a file instead, or read the report that `cgs data provide` \
                 prints"
            )));
        }
    };
    match converted {
        Err(FileError::Read(why)) => Err(from.error_mapper()(why)),
        converted => Ok(converted.map_err(|why| why.to_string())),
    }
}

/// Replaces the proposal for a column with the choices in a code list.
fn use_code_list(found: &mut Guess, column: &str, file: &Path) -> Result {
    let mut columns = found.columns.iter_mut().enumerate();
    match columns.find(|(_, inferred)| inferred.name == column || inferred.header == column) {
        Some((at, _)) if Some(at) == found.person => {
            Err(usage!("--choices: {column:?} identifies the person, so it cannot have choices"))
        }
        Some((_, inferred)) => {
            inferred.use_code_list(&files::text(file)?);
            Ok(())
        }
        None => {
            Err(usage!("--choices: the table has no column {column:?}. Enter the name as it appears in the header row"))
        }
    }
}

/// Derives a table name from a file name, for example `claims` from `claims 2025.csv`.
fn table_name(file: &Path) -> String {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let is_part = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    let name: String = stem.chars().take_while(is_part).collect();
    if tabular::is_name(&name) { name } else { "table".to_owned() }
}

/// Prints an import report to standard error.
pub(super) fn print_report(report: &ConversionSummary, context: &Context) {
    context.note(report);
    context.warn_each(report.warnings.iter().map(describe_warning));
}

fn describe_warning(warning: &tabular::TableWarning) -> String {
    hints::note(&Note::new(warning).with_settings(warning.setting()))
}

fn open_folder(path: &Path, from: &IoLocation) -> Result<PartFolder> {
    PartFolder::open(path).map_err(|why| to_cli_error(why, from, from))
}

pub(super) fn read(file: &Path) -> Result<Table> {
    let document: Value = files::json(file)?;
    Table::from_document(&document).map_err(|why| usage!("{}: {why}", file.display()))
}

/// Returns an import report as JSON.
pub(super) fn as_json(converted: &ConversionSummary) -> Value {
    json!({
        "rows": converted.rows, "rowsWithoutPerson": converted.without_person, "valuesLeftOut": converted.left_out,
        "rowsRead": converted.rows_read(), "rowsRepeatingPerson": converted.repeated, "people": converted.people,
        "isPeopleEstimated": converted.is_people_estimated, "columns": converted.columns,
        "warnings": converted.warnings.iter().map(describe_warning).collect::<Vec<_>>(),
    })
}

/// A reader that keeps a copy of what it reads, until there are more than [`MAX_RECORDED_BYTES`].
struct RecordingReader<R> {
    source: R,
    bytes: Option<Vec<u8>>,
}

impl<R: Read> Read for RecordingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.bytes.take_if(|bytes| bytes.len() + read > MAX_RECORDED_BYTES);
        if let Some(bytes) = &mut self.bytes {
            bytes.extend_from_slice(buffer.get(..read).unwrap_or_default());
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_name_is_derived_from_file_name() {
        let named = ["claims.csv", "/data/claims-2025.csv", "Claims 2025 (final).csv", "2025.csv", "-"]
            .map(|file| table_name(Path::new(file)));
        assert_eq!(named, ["claims", "claims", "Claims", "table", "table"]);
    }
}
