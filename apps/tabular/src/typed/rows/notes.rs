//! Turns the reader's notes about text files and workbooks into errors and normalisations.

use indexmap::IndexMap;

use crate::{
    CellChange, FileError, FileNote, HiddenChoice,
    file::FileReader,
    typed::{
        Options,
        error::ImportError,
        report::{NormalisationKind as Code, Normalisations},
    },
    wording::format_names,
};

/// Fails if the sheet is a guess that could lose data.
pub(super) fn check_source(notes: &[FileNote], options: &Options) -> Result<(), ImportError> {
    let has_sheet = options.sheet.is_some() || options.agreed.as_ref().is_some_and(|agreed| agreed.sheet.is_some());
    notes.iter().try_for_each(|note| match note {
        FileNote::Sheets { read, others, has_rivals: true, .. } if !has_sheet => {
            Err(ImportError::SeveralSheets(std::iter::once(read).chain(others).cloned().collect()))
        }
        FileNote::RenamedSheet { described, read } if options.sheet.is_some() => {
            let (chosen, found) = (described.clone(), vec![read.clone()]);
            Err(FileError::UnknownSheet { chosen, found }.into())
        }
        _ => Ok(()),
    })
}

/// The notes about all parts.
#[derive(Default)]
pub(super) struct FileNotes {
    /// The count and the first place of each kind of note, by its code, its noun and the rest of its sentence.
    counts: IndexMap<(Code, &'static str, String), (u64, String)>,
    pub(super) has_escapes: bool,
    pub(super) has_doubtful_backslashes: bool,
}

impl FileNotes {
    /// Adds the notes about a part. `dropped` holds the number of rows that the owner has left out, and the line of the
    /// first.
    pub(super) fn add(&mut self, rows: &FileReader<'_>, dropped: Option<(u64, u64)>, part: Option<&str>) {
        let mut add = |code, count: u64, noun, rest: &str, line: Option<u64>| {
            let part = part.map(|part| format!(" of {part:?}")).unwrap_or_default();
            let place = line.map(|line| format!(" (first on line {line}{part})")).unwrap_or_default();
            self.counts.entry((code, noun, rest.to_owned())).or_insert((0, place)).0 += count;
        };
        if let Some(encoding) = rows.chosen_encoding() {
            add(Code::Encoding, 1, "file", &format!("read with the encoding {encoding:?}"), None);
        }
        if let Some((rows, line)) = dropped {
            add(Code::DroppedRows, rows, "row", "left out by drop-totals, drop-subtotals or drop-empty", Some(line));
        }
        add(Code::EmptyRows, rows.empty_rows, "empty row", "skipped", None);
        for note in rows.notes() {
            match note {
                FileNote::AboveHeader { rows, .. } => {
                    add(Code::TitleRows, rows, "row", "skipped above the header row", None)
                }
                FileNote::RepeatedHeaders { rows } => {
                    add(Code::RepeatedHeaders, rows, "row", "skipped for repeating the column names", None)
                }
                FileNote::Sheets { read, others, .. } => {
                    let rest = format!("not read: {}. The table is the sheet {read:?}", format_names(&others));
                    add(Code::Sheet, others.len() as u64, "sheet", &rest, None);
                }
                FileNote::RenamedSheet { described, read } => {
                    add(Code::Sheet, 1, "sheet", &format!("read in place of {described:?}: {read:?}"), None);
                }
                FileNote::Hidden { cells, choice } => {
                    let how = if choice == HiddenChoice::Omit { "without" } else { "with" };
                    add(Code::HiddenCells, 1, "sheet", &format!("read {how} its {cells}"), None);
                }
                FileNote::Cells { column, change: CellChange::Merged, cells } => {
                    let rest = format!("missing in column {column:?}, because a merged cell fills only its first row");
                    add(Code::MergedCells, cells, "value", &rest, None);
                }
                FileNote::Cells { change: CellChange::Undecodable, cells, .. } => {
                    add(Code::Encoding, cells, "value", "kept with the character that marks undecodable text", None);
                }
                FileNote::ExtraSeparators { rows, line } => {
                    add(Code::Quoting, rows, "row", "read without empty fields beyond the last column", Some(line));
                }
                FileNote::QuotedRows { rows, line } => {
                    let rest = "shaped like a row, but read as part of a quoted value";
                    add(Code::Quoting, rows, "line", rest, Some(line));
                }
                FileNote::TextAfterQuote { values, line } => {
                    let rest = "read without the quotation marks that enclose only the start of the field";
                    add(Code::Quoting, values, "value", rest, Some(line));
                }
                FileNote::BackslashEscapes => {
                    self.has_escapes = true;
                    add(Code::Quoting, 1, "file", "read with backslash escapes, as Spark writes them", None);
                }
                FileNote::LiteralBackslashes { line } => {
                    self.has_doubtful_backslashes = true;
                    add(
                        Code::Quoting,
                        1,
                        "file",
                        "read with literal backslashes, which could also be escapes",
                        Some(line),
                    );
                }
                _ => {}
            }
        }
    }

    pub(super) fn into_normalisations(self) -> Normalisations {
        let mut normalisations = Normalisations::default();
        for ((code, noun, rest), (count, place)) in self.counts {
            normalisations.count(code, count, noun, format_args!("{rest}{place}"));
        }
        normalisations
    }
}
