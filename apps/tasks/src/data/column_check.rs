//! Checks raw data for columns of numbers that contain text (D128), and for cells that its owner cannot see (D209).
//!
//! Data can have any format, so the check never fails. The step that reads the data reports a file that cannot be opened.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use crypto::dataset::format_of;
use tabular::{ColumnSurvey, FileError, Source};

use super::folder::Folder;
use crate::reporter::Reporter;

/// The explanation that follows the warnings.
pub const ADVICE: &str = "One cell of text can make a script read a whole column of numbers as text. A sum or an error \
    message can then show every value to whoever reads the output first. Provide the file as a table, or \
    write plain numbers such as 1200.50 and leave missing values empty.";

const TABLE_FORMATS: [&str; 4] = ["csv", "tsv", "xlsx", "parquet"];
/// Formats that are often something other than a table, so that a failure to read them is not reported.
const POSSIBLE_TABLE_FORMATS: [&str; 6] = ["", "gz", "txt", "dat", "tab", "psv"];
const MAX_WARNINGS: usize = 20;
/// Size of the data from which the check announces itself, in bytes.
const SLOW_BYTES: u64 = 256 << 20;

/// What a check has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    Nothing,
    /// Some files could not be checked.
    Unchecked,
    TextAmongNumbers,
}

/// Checks a file or a folder, and reports the warnings. A pipe is skipped, because it can be read only once.
pub fn warn(path: &Path, reporter: &Reporter) -> Finding {
    let files = files_in(path);
    let tables = files.iter().filter(|file| has_format(&file.to_string_lossy(), &TABLE_FORMATS));
    if tables.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() >= SLOW_BYTES {
        reporter.note(format!("checking the columns of {}", path.display()));
    }
    let (finding, warnings) = check(
        files
            .iter()
            .filter(|file| file.is_file())
            .filter_map(|file| Some((file.display().to_string(), Source::file(File::open(file).ok()?)))),
    );
    for warning in &warnings {
        reporter.note(format!("warning: {warning}"));
    }
    if !warnings.is_empty() {
        reporter.note(ADVICE);
    }
    finding
}

/// Returns the warnings about the content of the file `name`.
pub fn warnings(name: &str, content: impl Read) -> Vec<String> {
    check([(name.to_owned(), content.into())]).1
}

/// Applies [`check_hidden_cells`] to every file at or below `path`.
pub fn find_hidden_cells(path: &Path) -> Option<String> {
    let mut files = files_in(path).into_iter().filter(|file| file.is_file());
    files.find_map(|file| check_hidden_cells(&file.to_string_lossy(), File::open(&file).ok()?))
}

/// Says why the file `name` could contain values that its owner does not see, if it is such a workbook.
pub fn check_hidden_cells(name: &str, content: impl Read) -> Option<String> {
    let found = match format_of(name).trim_end_matches(".gz") {
        "xlsx" | "xlsm" => Source::from(content).has_hidden_values().ok(),
        "xls" | "xlsb" | "ods" => {
            return Some(format!(
                "cgs cannot read the format of {name:?}, so it can neither import the file as a table nor check it for \
                 hidden sheets, rows or columns"
            ));
        }
        _ => return None,
    };
    match found {
        Some(false) => None,
        Some(true) => Some(format!("{name:?} has hidden sheets, rows or columns, which would be stored with it")),
        None => {
            Some(format!("cgs cannot check {name:?} for hidden sheets, rows or columns, which would be stored with it"))
        }
    }
}

fn files_in(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    let names = Folder::new(path, true).and_then(|folder| folder.files());
    names.into_iter().flatten().map(|name| path.join(name)).collect()
}

fn has_format(name: &str, formats: &[&str]) -> bool {
    formats.contains(&format_of(name).trim_end_matches(".gz"))
}

fn check<'a>(files: impl IntoIterator<Item = (String, Source<'a>)>) -> (Finding, Vec<String>) {
    let mut survey = ColumnSurvey::default();
    let mut failures = Vec::new();
    for (name, source) in files {
        let is_table = has_format(&name, &TABLE_FORMATS);
        if (is_table || has_format(&name, &POSSIBLE_TABLE_FORMATS))
            && let Err(why) = survey.add(&name, source)
            && (is_table || matches!(why, FileError::Omitted(_)))
            && !matches!(why, FileError::NoHeader | FileError::NoRows)
        {
            failures.push(format!("could not check the columns of {name:?}: {why}"));
        }
    }
    let mixed: Vec<String> = survey.into_mixed_columns().map(|column| column.to_string()).collect();
    let finding = match (mixed.is_empty(), failures.is_empty()) {
        (true, true) => Finding::Nothing,
        (true, false) => Finding::Unchecked,
        (false, _) => Finding::TextAmongNumbers,
    };
    (finding, crate::abridge(mixed.into_iter().chain(failures), MAX_WARNINGS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_workbook_is_not_stored_unseen() {
        let why = check_hidden_cells("Visits.XLS", &b"\xd0\xcf\x11\xe0"[..]).unwrap();
        assert!(why.contains("neither import the file as a table"), "{why}");
    }
}
