//! Proposes a table description for a data file. The survey of [`crate::typed`] decides what each column holds, and this
//! module derives the ranges, the choices and the people.
//!
//! A description is published without noise. The person column is therefore determined first, and values and ranges are
//! proposed only if enough distinct people share them. This is statistical disclosure control, not differential
//! privacy.

mod choices;
mod columns;
mod dates;
pub(crate) mod evidence;
pub(crate) mod header;
mod key;
mod numbers;
mod people;
mod ranges;
pub(crate) mod topics;
pub(crate) mod vocabulary;

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;
use itertools::Itertools as _;
use jiff::{Timestamp, tz::TimeZone};

pub use self::key::KeyHints;
pub(crate) use self::ranges::step;
use self::{
    columns::{ColumnStatistics, SourceColumn},
    key::KeyProposal,
    people::{NamedColumn, PersonProposal},
};
use crate::{
    Column, ContractKey, FileError, Matching, NumberForm, Person, PersonKind, Rows, Source, Table, TableWarning,
    description::{
        DEFAULT_ROW_LIMIT, MAX_COLUMNS, MAX_NAME_BYTES, find_other_choice, is_name, parse_choices, with_other_choice,
    },
    file::TableFile,
    tally::RowCounts,
    typed::Content,
    warning::LeftOut,
};

/// Number of bytes at the start of a file that are used to check the header row and find the person column. The sample
/// is buffered in memory, because the source may be a pipe.
const SAMPLE_BYTES: u64 = 2 << 20;
/// Number of rows in which the person column is also examined like any other.
const PERSON_COLUMN_ROWS: u64 = 10_000;
/// Maximum number of omitted columns that get a warning of their own.
const MAX_LISTED_OMISSIONS: usize = 100;
/// Number of people whose rows are counted exactly. In a larger file, the busiest people are still found.
const MAX_COUNTED_PEOPLE: usize = 1 << 20;

/// The structure inferred from a data file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Guess {
    /// The file's columns, in order.
    pub columns: Vec<InferredColumn>,
    /// Index of the column used to count people. `None` if the data owner must choose it, in which case no values are
    /// proposed.
    pub person: Option<usize>,
    /// Whether the column proposed for identifying people is only a guess: nothing clearly marks it as a person ID, but
    /// no other column is plausible.
    pub is_person_guessed: bool,
    /// Indices of the columns that look like person identifiers.
    pub candidates: Vec<usize>,
    pub rows: u64,
    /// The proposed limit on one person's rows.
    pub row_limit: u32,
    /// The proposed normalisation of the person column.
    pub matching: Matching,
    /// The sheet that was read, if it was chosen or the workbook offers a choice.
    pub sheet: Option<String>,
    /// The character encoding, if it was chosen.
    pub encoding: Option<String>,
    /// Assumptions about the file and its person column.
    pub notes: Vec<TableWarning>,
}

/// The properties inferred for one column of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InferredColumn {
    /// The column's header in the file.
    pub header: String,
    /// A unique name for the column in the table description.
    pub name: String,
    /// The proposed column description, or the reason for omitting the column.
    pub values: Result<Column, LeftOut>,
    /// The kind of identifier that this column would hold if it were the person column.
    pub person: PersonKind,
    /// Whether any value occurs in more than one row.
    pub repeats: bool,
    /// Warnings about values that may be misinterpreted.
    pub doubts: Vec<TableWarning>,
    /// The choices to offer if the data owner makes this a text column, which are the values that enough people share.
    /// Empty if the values identify people.
    pub common_values: Vec<String>,
}

impl InferredColumn {
    /// Returns the `from` field of the column's description.
    fn from(&self) -> Option<String> {
        (self.header != self.name).then(|| self.header.clone())
    }

    /// Replaces the proposal with a text column whose choices come from a code list, with one code per line. Unlisted
    /// values count as `other`.
    pub fn use_code_list(&mut self, list: &str) {
        let choices = with_other_choice(parse_choices(list));
        self.doubts.clear();
        self.values = Ok(Column::Text { other: find_other_choice(&choices), choices, from: self.from() });
    }
}

impl Guess {
    /// Returns the proposed description for the data named `OWNER/NAME`, or `None` if the data owner must first choose
    /// the person column.
    pub fn table(&self, data: &str, budget: &str) -> Option<Table> {
        let person = self.columns.get(self.person?)?;
        let columns: IndexMap<String, Column> =
            self.others().filter_map(|column| Some((column.name.clone(), column.values.clone().ok()?))).collect();
        let mut days = columns.iter().filter(|(_, column)| matches!(column, Column::Date { .. }));
        let rows = if person.repeats { Rows::Several(days.next().map(|(name, _)| name.clone())) } else { Rows::One };
        Some(Table {
            data: data.to_owned(),
            budget: budget.to_owned(),
            person: Person {
                column: person.name.clone(),
                kind: person.person,
                from: person.from(),
                matching: self.matching.clone(),
            },
            rows,
            most_rows: Some(self.row_limit).filter(|most| person.repeats && *most != DEFAULT_ROW_LIMIT),
            sheet: self.sheet.clone(),
            encoding: self.encoding.clone(),
            columns,
            answers: std::collections::BTreeMap::new(),
        })
    }

    /// Returns warnings for the data owner about the proposed description. Only a conversion reports what happens to
    /// the values.
    pub fn warnings(&self) -> Vec<TableWarning> {
        let mut warnings = Vec::from_iter(self.person_warning());
        warnings.extend(self.notes.iter().cloned());
        let mut omissions = Vec::new();
        for column in self.others() {
            match &column.values {
                Ok(_) => warnings.extend(column.doubts.iter().cloned()),
                Err(LeftOut::Empty) if column.header.is_empty() => {}
                Err(why) => omissions.push(TableWarning::LeftOut { column: column.header.clone(), why: *why }),
            }
        }
        let columns = omissions.len().saturating_sub(MAX_LISTED_OMISSIONS) as u64;
        warnings.extend(omissions.into_iter().take(MAX_LISTED_OMISSIONS));
        warnings.extend((columns > 0).then_some(TableWarning::MoreLeftOut { columns }));
        warnings
    }

    /// Returns a warning if the person column is only a guess, or if the column chosen by the data owner seems to
    /// identify rows rather than people.
    pub fn person_warning(&self) -> Option<TableWarning> {
        let person = self.columns.get(self.person?)?;
        let column = person.header.clone();
        if self.is_person_guessed {
            let is_unique = !person.repeats;
            return Some(TableWarning::GuessedPerson { column, is_unique });
        }
        if person.repeats || people::is_unmistakable(&person.name, person.person) {
            return None;
        }
        let mut candidates = self.candidates.iter().filter_map(|at| self.columns.get(*at));
        let other = candidates.find(|other| other.repeats)?.header.clone();
        Some(TableWarning::UniquePerson { column, other })
    }

    /// Returns all columns except the person column.
    fn others(&self) -> impl Iterator<Item = &InferredColumn> {
        let others = self.columns.iter().enumerate();
        others.filter_map(|(at, column)| (Some(at) != self.person).then_some(column))
    }
}

/// Proposes a table description for a file, reading at most `max_bytes`.
///
/// `person` is the name of the person column, if the data owner has chosen one.
///
/// # Errors
/// Returns [`FileError`] if the file cannot be read as a table or has no column named `person`.
pub fn guess<'a>(source: impl Into<Source<'a>>, max_bytes: u64, person: Option<&str>) -> Result<Guess, FileError> {
    let hints = KeyHints { person, ..KeyHints::default() };
    guess_with_hints(source.into(), max_bytes, hints)
}

/// Like [`guess()`], but with further knowledge about the person column.
///
/// # Errors
/// See [`guess()`].
pub fn guess_with_hints(source: Source<'_>, max_bytes: u64, hints: KeyHints<'_>) -> Result<Guess, FileError> {
    let sheet = source.sheet.clone();
    let encoding = source.encoding.clone();
    let mut file = TableFile::open(source, |readings| header::find_publishable(readings, hints.person))?;
    let headers = file.headers.clone();
    let names = derive_column_names(&headers);
    let mut sample: Vec<Vec<String>> = Vec::new();
    while file.reader.bytes_read < max_bytes.min(SAMPLE_BYTES)
        && let Some(row) = file.next_row()?
    {
        sample.push((0..headers.len()).map_while(|at| Some(row.text(at)?.into_owned())).collect());
    }
    // The partition columns of a folder are not part of the header row.
    let stored = ..file.reader.headers.len();
    header::check(headers.get(stored).unwrap_or_default(), names.get(stored).unwrap_or_default(), &sample)?;
    let is_named = usable_headers(&headers);
    let proposed = find_person(&names, &is_named, &sample, hints.contract);
    let is_person_guessed = hints.person.is_none() && proposed.is_guess;
    let person = match hints.person {
        Some(chosen) => Some(chosen_column_index(chosen, &names, &headers)?),
        None => proposed.column,
    };
    if let Some((kind, header)) = person.and_then(|at| file.types.get(at).zip(headers.get(at))) {
        kind.check_readable(header)?;
    }

    let key = person.and_then(|at| {
        let ids: Vec<&str> = sample.iter().filter_map(|row| row.get(at)).map(String::as_str).collect();
        Some(KeyProposal::new(names.get(at)?, &ids, hints).map(|key| (at, key)))
    });
    let mut statistics = FileStatistics::new(headers.len(), key.transpose()?);
    for row in sample {
        statistics.add(|at| row.get(at));
    }
    while file.reader.bytes_read < max_bytes
        && let Some(row) = file.next_row()?
    {
        statistics.add(|at| row.text(at));
    }
    statistics.rows_by_person.flush();
    let this_year = TimeZone::UTC.to_datetime(Timestamp::now()).year().into();
    let number_form = statistics.number_form(file.reader.separator);
    let columns = headers.into_iter().zip(names).zip(is_named).zip(&statistics.columns);
    let columns = columns.enumerate().map(|(at, (((header, name), is_named), values))| {
        let is_duration = file.types.get(at).is_some_and(|kind| kind.duration_unit().is_some());
        let (proposal, doubts) = values.propose(&SourceColumn {
            header: &header,
            // Durations must not be taken for Unix times or codes, whatever their name suggests.
            name: if is_duration { "quantity" } else { &name },
            number_form,
            this_year,
        });
        let identifying = identifying_content(&name, values);
        let proposal = match proposal {
            Err(LeftOut::Empty) => Err(LeftOut::Empty),
            _ if !is_named => Err(LeftOut::NoName),
            _ if person.is_none() => Err(LeftOut::NoPerson),
            words @ (Ok(Column::Text { .. })
            | Err(LeftOut::RareWords | LeftOut::TooManyTexts | LeftOut::Unreadable)) => identifying.map_or(words, Err),
            proposal => proposal,
        };
        InferredColumn {
            person: values.shapes.kind(&name, None),
            repeats: values.repeats(),
            doubts,
            common_values: identifying.map_or_else(|| values.common_values(), |_| Vec::new()),
            values: proposal,
            header,
            name,
        }
    });
    let mut found = Guess {
        columns: columns.collect(),
        person,
        is_person_guessed,
        candidates: proposed.candidates,
        rows: statistics.rows,
        row_limit: ranges::row_limit(&statistics.rows_by_person),
        matching: Matching::default(),
        sheet: sheet.or_else(|| file.sheet.clone()),
        encoding,
        notes: Vec::new(),
    };
    apply_file_types(&mut found, &file);
    complete(&mut found, statistics.key, &file);
    Ok(found)
}

/// Corrects the proposals with what the file records about its columns.
fn apply_file_types(found: &mut Guess, file: &TableFile<'_>) {
    for (at, column) in found.columns.iter_mut().enumerate() {
        let kind = file.types.get(at).cloned().unwrap_or_default();
        match (&mut column.values, kind.left_out) {
            (values, Some(why)) => *values = Err(why),
            (Ok(Column::Date { time_zone, .. }), _) if kind.time_zone.is_some() => *time_zone = kind.time_zone,
            (Err(why @ (LeftOut::RareWords | LeftOut::FewPeople)), _)
                if file.reader.merged_cells(at) * 2 >= found.rows =>
            {
                *why = LeftOut::MergedCells;
            }
            _ => {}
        }
    }
}

/// Applies the column limit, and adds the proposed key and the notes about the file.
fn complete(found: &mut Guess, key: Option<(usize, KeyProposal)>, file: &TableFile<'_>) {
    dates::propose_period_ends(found, |at| file.types.get(at)?.time_zone.clone());
    let person = found.person;
    let others = found.columns.iter_mut().enumerate();
    let described = others.filter(|(at, column)| Some(*at) != person && column.values.is_ok());
    for (_, column) in described.skip(MAX_COLUMNS) {
        column.values = Err(LeftOut::TooManyColumns);
    }
    // A note, such as that formulas have no results, can explain why a column is empty.
    let is_relevant =
        |column: &InferredColumn| matches!(column.values, Ok(_) | Err(LeftOut::Empty | LeftOut::MergedCells));
    let is_used = |at| Some(at) == person || found.columns.get(at).is_some_and(is_relevant);
    found.notes = file.notes(is_used).into_iter().map(TableWarning::File).collect();
    if let Some((at, key)) = key
        && let Some(column) = found.columns.get_mut(at)
    {
        let (key, repeats, notes) = key.finish();
        column.person = key.kind;
        column.repeats = repeats;
        found.matching = key.matching;
        found.notes.extend(notes.into_iter().map(TableWarning::Key));
    }
}

/// Returns a reason to omit a column if its values identify people. The check does not rely on counts of people, so it
/// works even if the person column is wrong.
fn identifying_content(name: &str, values: &ColumnStatistics) -> Option<LeftOut> {
    let names_people = vocabulary::suggests_person_id(name) && !values.is_flag();
    let names_ids = vocabulary::suggests_ids(name) && !topics::suggests_category_ids(name) && !values.has_booleans();
    if names_people || names_ids || !matches!(values.shapes.kind(name, None), PersonKind::Id | PersonKind::Phone) {
        return Some(LeftOut::Ids);
    }
    // Many people share a doctor or an account manager, who is an individual all the same.
    let names_staff = vocabulary::suggests_staff_names(name) && !values.is_flag();
    (names_staff || vocabulary::suggests_personal_details(name)).then_some(LeftOut::PersonalDetails)
}

/// Statistics for all columns of a file, with people counted by the person column.
struct FileStatistics {
    columns: Vec<ColumnStatistics>,
    /// The index of the person column, and the proposal for its key.
    key: Option<(usize, KeyProposal)>,
    rows: u64,
    rows_by_person: RowCounts,
}

impl FileStatistics {
    fn new(columns: usize, key: Option<(usize, KeyProposal)>) -> Self {
        Self {
            columns: (0..columns).map(|_| ColumnStatistics::new(columns)).collect(),
            key,
            rows: 0,
            rows_by_person: RowCounts::new(MAX_COUNTED_PEOPLE),
        }
    }

    /// Returns the number format that the separator of fields suggests, unless a column has the other one.
    fn number_form(&self, separator: u8) -> Option<NumberForm> {
        // Programs separate fields with semicolons in locales with a decimal comma.
        let (usual, other) = match separator {
            b';' => (NumberForm::DecimalComma, NumberForm::DecimalPoint),
            b',' => (NumberForm::DecimalPoint, NumberForm::DecimalComma),
            _ => return None,
        };
        let mut contents = self.columns.iter().map(|column| column.content(""));
        (!contents.any(|content| matches!(content, Content::Numbers(found) if found.evident_form == Some(other))))
            .then_some(usual)
    }

    /// Adds the row that has these fields.
    fn add<T: AsRef<str>>(&mut self, field: impl Fn(usize) -> Option<T>) {
        self.rows += 1;
        let key = self.key.as_mut();
        let person = key.and_then(|(at, key)| key.add(field(*at)?.as_ref()));
        if let Some(person) = person {
            self.rows_by_person.add(person);
        }
        // The person column gets no description, so its first values say enough about it.
        let skipped = self.key.as_ref().map(|(at, _)| *at).filter(|_| self.rows > PERSON_COLUMN_ROWS);
        for (at, column) in self.columns.iter_mut().enumerate().filter(|(at, _)| Some(*at) != skipped) {
            let Some(text) = field(at) else { break };
            column.add(text.as_ref(), person);
        }
    }
}

/// Searches a sample of rows for the person column.
fn find_person(
    names: &[String],
    is_named: &[bool],
    sample: &[Vec<String>],
    contract: Option<&ContractKey>,
) -> PersonProposal {
    let mut statistics = FileStatistics::new(names.len(), None);
    for row in sample {
        statistics.add(|at| row.get(at));
    }
    let columns = names.iter().zip(is_named).zip(&statistics.columns).enumerate();
    let columns = columns
        .filter(|(_, ((_, is_named), values))| **is_named && !values.is_empty())
        .map(|(at, ((name, _), values))| NamedColumn { at, name, values });
    people::find(&columns.collect::<Vec<_>>(), contract)
}

/// Returns the index of the column that the data owner chose, matching either its name in the description or its header
/// in the file.
fn chosen_column_index(chosen: &str, names: &[String], headers: &[String]) -> Result<usize, FileError> {
    let among = |all: &[String]| all.iter().position(|candidate| candidate == chosen);
    among(names)
        .or_else(|| among(headers))
        .ok_or_else(|| FileError::UnknownPerson { chosen: chosen.to_owned(), found: headers.to_vec() })
}

/// Returns, for each header, whether it is non-empty and unique.
fn usable_headers(headers: &[String]) -> Vec<bool> {
    let repeated: HashSet<&String> = headers.iter().duplicates().collect();
    let is_usable = |header: &String| !header.is_empty() && !repeated.contains(header);
    headers.iter().map(is_usable).collect()
}

/// Derives a unique description name from each header, using only letters, digits and underscores.
fn derive_column_names(headers: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    // The next suffix for each name, so that many equal headers do not take quadratic time.
    let mut suffixes: HashMap<String, std::ops::RangeFrom<u64>> = HashMap::new();
    let mut named = Vec::new();
    for (at, header) in headers.iter().enumerate() {
        let name = if is_name(header) { header.clone() } else { plain_name(header, at + 1) };
        let numbered = suffixes.entry(name.clone()).or_insert(2..).map(|number| format!("{name}_{number}"));
        let mut free = std::iter::once(name.clone()).chain(numbered).filter(|name| !taken.contains(name));
        let name = free.next().unwrap_or(name);
        taken.insert(name.clone());
        named.push(name);
    }
    named
}

fn plain_name(header: &str, number: usize) -> String {
    let letters = any_ascii::any_ascii(header).to_lowercase();
    let parts = letters.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty());
    let mut name = parts.collect::<Vec<&str>>().join("_");
    if !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        name = format!("column_{}", if name.is_empty() { number.to_string() } else { name });
    }
    // Leave room for a numeric suffix that makes the name unique.
    name.truncate(MAX_NAME_BYTES - 4);
    name
}
