//! Tables for jobs, which are read once on their owner's machine and stored as typed Parquet (D120).

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};

use itertools::Itertools;
use protocol::imported_tables::{FILE_FORMAT, SharedColumn};
use tabular::typed::{self, ColumnChoice, ImportError, Options, Plan, Question, Schema, ValueType};

use super::{Original, copy::Progress};
use crate::{
    error::{Result, TaskError, usage},
    new_file::{InterruptibleWork, directory, make_directory},
    note,
    reporter::Reporter,
};

/// A table whose every row has been read, and whose types are settled.
pub struct ImportedTable {
    pub plan: Plan,
    pub(super) original: Original,
    /// Whether the contract's parties see the names and types of the columns.
    pub shares_columns: bool,
    /// The columns that the parties see as complete.
    pub complete: Vec<String>,
    /// Whether the names could be the values of a first row, so that the owner must see them before they are shared.
    pub is_header_doubtful: bool,
}

impl ImportedTable {
    pub(super) async fn inspect(original: Original, options: Options) -> Result<Result<Self, ImportError>> {
        InterruptibleWork::run(move |work| Ok(Self::read(original, &options, work))).await
    }

    fn read(original: Original, options: &Options, work: &InterruptibleWork) -> Result<Self, ImportError> {
        let mut progress = Progress::new(original.size, work);
        let plan = typed::inspect(&original.input(), options, &mut |bytes| advance(&mut progress, bytes));
        progress.end();
        let plan = plan?;
        Ok(Self {
            is_header_doubtful: !plan.is_header_certain(),
            plan,
            original,
            shares_columns: false,
            complete: Vec::new(),
        })
    }

    /// Returns the columns as the parties would see them.
    pub fn columns(&self) -> Vec<SharedColumn> {
        let shared = |column: &typed::ColumnReport| SharedColumn {
            name: column.name.clone(),
            kind: column.kind.to_string(),
            shape: column.shape.as_ref().map(ToString::to_string),
        };
        self.plan.report().columns.iter().map(shared).collect()
    }

    /// Chooses the columns that the parties see as complete, if they see the columns. Without a `choice`, these are
    /// the columns of `before`. Returns a sentence if any of them is no longer complete, to which the owner must agree.
    pub fn share_completeness(&mut self, choice: Option<bool>, before: &[String]) -> Option<String> {
        let mut lost = Vec::new();
        for column in &self.plan.report().columns {
            if !self.shares_columns || !choice.unwrap_or_else(|| before.contains(&column.name)) {
                continue;
            }
            if column.missing == Some(0) {
                self.complete.push(column.name.clone());
            } else if choice.is_none() {
                lost.push(column.name.clone());
            }
        }
        (!lost.is_empty()).then(|| format!("columns that are shared as complete now have missing values: {lost:?}"))
    }

    /// Returns whether every column of `agreed` is still there, with the same type.
    pub(super) fn keeps(&self, agreed: &Schema) -> bool {
        agreed.columns().all(|column| self.plan.schema().columns().contains(&column))
    }

    pub(super) fn write_part(
        &self,
        index: usize,
        output: &mut (dyn Write + Send),
        progress: &mut Progress<'_>,
    ) -> Result {
        let written = self.plan.write_part(index, output, &mut |bytes| advance(progress, bytes));
        progress.work.check()?;
        written.map_err(|why| to_cli_error(&why, &self.original))
    }
}

/// Parses `NAME=CHOICE`, which says how a column is read.
pub fn parse_choice(text: &str) -> Result<(String, ColumnChoice), String> {
    // Both a column's name and a word for missing values can contain `=`.
    let mut problem = "use the form NAME=TYPE, such as amount=text".to_owned();
    for (at, _) in text.match_indices('=') {
        match text.get(at + 1..).unwrap_or_default().parse() {
            Ok(choice) => return Ok((text.get(..at).unwrap_or_default().to_owned(), choice)),
            Err(why) => problem = format!("{why}"),
        }
    }
    Err(problem)
}

/// Combines the choices for each column. A later choice replaces one that it contradicts.
pub fn merge_choices(choices: impl IntoIterator<Item = (String, ColumnChoice)>) -> BTreeMap<String, ColumnChoice> {
    let mut merged = BTreeMap::<String, ColumnChoice>::new();
    for (name, choice) in choices {
        let known = merged.entry(name).or_default();
        *known = std::mem::take(known).merged(&choice);
    }
    merged
}

/// Says where a question arises and why, without the options that answer it.
pub fn describe_question(question: &Question) -> String {
    format!("Column {}: {}", question.place(), question.explanation)
}

/// Converts an error of the importer to one that names the file, and the options that settle it.
pub fn to_cli_error(why: &ImportError, original: &Original) -> TaskError {
    TaskError::noted(TaskError::Usage, note!("{}: {why}", original.place()).with_settings(why.settings()))
}

/// Imports an author's sample file or folder into `to`, exactly as its owner's data would be, and returns the result's path.
/// The sample must fit the `columns` that the owner shares.
pub fn sample(path: &Path, columns: Option<&[SharedColumn]>, to: &Path, reporter: &Reporter) -> Result<PathBuf> {
    let original = Original::from_path(path, true)?;
    let agreed = columns.map(schema_of).transpose()?;
    let options =
        Options { agreed, hidden: Some(tabular::HiddenChoice::Include), is_sample: true, ..Options::default() };
    let work = InterruptibleWork::default();
    let table = ImportedTable::read(original.clone(), &options, &work).map_err(|why| to_cli_error(&why, &original))?;
    reporter.note(format!("{}: {}", path.display(), table.plan.report()));
    let is_folder = table.plan.is_folder();
    let result = to.join(if is_folder { "sample".to_owned() } else { format!("sample.{FILE_FORMAT}") });
    for (index, part) in table.plan.parts().iter().enumerate() {
        let file = if is_folder { result.join(&part.path) } else { result.clone() };
        make_directory(directory(&file))?;
        let mut output = BufWriter::new(File::create_new(&file).map_err(TaskError::file(&file))?);
        table.write_part(index, &mut output, &mut Progress::new(None, &work))?;
        output.flush().map_err(TaskError::file(&file))?;
    }
    Ok(result)
}

/// Returns the schema that has the columns which an owner shares.
pub(super) fn schema_of(columns: &[SharedColumn]) -> Result<Schema> {
    let parse = |column: &SharedColumn| {
        let kind = column.kind.parse::<ValueType>();
        let kind = kind.map_err(|_| usage!("this cgs version does not know the type {:?}", column.kind))?;
        Ok((column.name.clone(), kind))
    };
    Ok(Schema::from_columns(columns.iter().map(parse).collect::<Result<Vec<_>>>()?))
}

fn advance(progress: &mut Progress<'_>, bytes: u64) -> io::Result<()> {
    progress.add_or_stop(usize::try_from(bytes).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choices_can_contain_equals_signs_and_add_up() {
        let parsed = ["a=b=decimal", "a=b=missing:x=y", "c=date", "c=text"].map(|text| parse_choice(text).unwrap());
        let merged = merge_choices(parsed).into_iter().map(|(name, choice)| format!("{name} {choice}"));
        assert_eq!(merged.collect::<Vec<_>>(), ["a=b decimal+missing:x=y", "c text"]);
        assert!(parse_choice("amount").is_err() && parse_choice("amount=money").is_err());
    }
}
