//! Proposes a table description for a data file.
//!
//! A description is published without noise. The person column is therefore determined first, and values and ranges are
//! proposed only if enough distinct people share them. This is statistical disclosure control, not differential
//! privacy.

mod columns;
mod header;
mod people;
mod ranges;
mod vocabulary;

use std::{collections::HashSet, hash::RandomState, io::Read};

use indexmap::IndexMap;

use self::{
    columns::ColumnStatistics,
    people::{NamedColumn, PersonProposal},
};
use crate::{
    Column, FileError, Person, PersonKind, Rows, Table, TableWarning,
    description::{MAX_NAME_BYTES, is_name},
    file::{TableFile, decode},
    tally::PersonHash,
    values::is_missing,
    warning::LeftOut,
};

/// Number of bytes at the start of a file that are used to check the header row and find the person column. The sample
/// is buffered in memory, because the source may be a pipe.
const SAMPLE_BYTES: u64 = 2 << 20;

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
    /// Whether the whole file was read.
    pub is_complete: bool,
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
    /// Number of values that the proposed description would clamp, empty or replace with the `other` choice.
    pub adjusted: u64,
    /// Number of values that the proposed description would round.
    pub rounded: u64,
}

impl Guess {
    /// Returns the proposed description for the data named `OWNER/NAME`, or `None` if the data owner must first choose
    /// the person column.
    #[must_use]
    pub fn table(&self, data: &str, budget: &str) -> Option<Table> {
        let person = self.columns.get(self.person?)?;
        let columns: IndexMap<String, Column> = self
            .others()
            .filter_map(|column| Some((column.name.clone(), column.values.clone().ok()?)))
            .collect();
        let mut days = columns
            .iter()
            .filter(|(_, column)| matches!(column, Column::Date { .. }));
        let rows = if person.repeats {
            Rows::Several(days.next().map(|(name, _)| name.clone()))
        } else {
            Rows::One
        };
        Some(Table {
            data: data.to_owned(),
            budget: budget.to_owned(),
            person: Person {
                column: person.name.clone(),
                kind: person.person,
                from: (person.header != person.name).then(|| person.header.clone()),
            },
            rows,
            most_rows: None,
            columns,
        })
    }

    /// Returns warnings for the data owner about the proposed description.
    #[must_use]
    pub fn warnings(&self) -> Vec<TableWarning> {
        let mut warnings = Vec::from_iter(self.person_warning());
        for column in self.others() {
            match &column.values {
                Ok(values) => {
                    warnings.extend(column.doubts.iter().cloned());
                    warnings.extend(values.adjustment_warning(&column.header, column.adjusted));
                    warnings.extend(TableWarning::rounded(&column.header, column.rounded));
                }
                Err(LeftOut::Empty) => {}
                Err(why) => warnings.push(TableWarning::LeftOut {
                    column: column.header.clone(),
                    why: *why,
                }),
            }
        }
        warnings
    }

    /// Returns a warning if the person column is only a guess, or if the column chosen by the data owner seems to
    /// identify rows rather than people.
    #[must_use]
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
pub fn guess(source: impl Read, max_bytes: u64, person: Option<&str>) -> Result<Guess, FileError> {
    let mut file = TableFile::open(source, header::find)?;
    let headers = file.headers.clone();
    let names = derive_column_names(&headers);
    let mut sample: Vec<Vec<String>> = Vec::new();
    while file.bytes_read() < max_bytes.min(SAMPLE_BYTES)
        && let Some(row) = file.next_row()?
    {
        let fields = (0..headers.len()).map_while(|at| row.field(at));
        sample.push(fields.map(|field| decode(field).trim().to_owned()).collect());
    }
    header::check(&headers, &names, &sample)?;
    let is_named = usable_headers(&headers);
    let proposed = find_person(&names, &is_named, &sample);
    let is_person_guessed = person.is_none() && proposed.is_guess;
    let person = match person {
        Some(chosen) => Some(chosen_column_index(chosen, &names, &headers)?),
        None => proposed.column,
    };

    let mut statistics = FileStatistics::new(headers.len(), person);
    for row in sample {
        statistics.add(&row);
    }
    let mut is_complete = false;
    while file.bytes_read() < max_bytes {
        let Some(row) = file.next_row()? else {
            is_complete = true;
            break;
        };
        let fields: Vec<_> = (0..headers.len()).map_while(|at| row.field(at)).map(decode).collect();
        statistics.add(&fields);
    }
    let columns = headers.into_iter().zip(names).zip(is_named).zip(&statistics.columns);
    let columns = columns.map(|(((header, name), is_named), values)| {
        let from = (header != name).then(|| header.clone());
        let proposal = match values.propose(from, file.separator) {
            Err(LeftOut::Empty) => Err(LeftOut::Empty),
            _ if !is_named => Err(LeftOut::NoName),
            _ if person.is_none() => Err(LeftOut::NoPerson),
            words @ (Ok((Column::Text { .. }, _)) | Err(LeftOut::RareWords | LeftOut::TooManyTexts)) => {
                identifying_content(&name, values).map_or(words, Err)
            }
            proposal => proposal,
        };
        InferredColumn {
            person: values.person_kind(),
            repeats: values.repeats(),
            doubts: values.doubts(&header),
            adjusted: proposal.as_ref().map_or(0, |(_, adjusted)| *adjusted),
            rounded: proposal.as_ref().map_or(0, |(column, _)| values.rounded(column)),
            values: proposal.map(|(column, _)| column),
            header,
            name,
        }
    });
    Ok(Guess {
        columns: columns.collect(),
        person,
        is_person_guessed,
        candidates: proposed.candidates,
        rows: statistics.rows,
        is_complete,
    })
}

/// Returns a reason to omit a column if its values identify people. The check does not rely on counts of people, so it
/// works even if the person column is wrong.
fn identifying_content(name: &str, values: &ColumnStatistics) -> Option<LeftOut> {
    let names_people = vocabulary::suggests_person_id(name) && !values.is_flag();
    if names_people || vocabulary::suggests_ids(name) || values.person_kind() != PersonKind::Id {
        return Some(LeftOut::Ids);
    }
    vocabulary::suggests_personal_details(name).then_some(LeftOut::PersonalDetails)
}

/// Statistics for all columns of a file, with people counted by the person column.
struct FileStatistics {
    columns: Vec<ColumnStatistics>,
    person: Option<usize>,
    rows: u64,
    hasher: RandomState,
}

impl FileStatistics {
    fn new(columns: usize, person: Option<usize>) -> Self {
        Self {
            columns: (0..columns).map(|_| ColumnStatistics::new(columns)).collect(),
            person,
            rows: 0,
            hasher: RandomState::new(),
        }
    }

    fn add(&mut self, row: &[impl AsRef<str>]) {
        self.rows += 1;
        let id = self.person.and_then(|at| row.get(at)).map(|id| id.as_ref().trim());
        let person = id
            .filter(|id| !is_missing(id))
            .map(|id| PersonHash::new(&self.hasher, id));
        for (column, field) in self.columns.iter_mut().zip(row) {
            column.add(field.as_ref().trim(), person);
        }
    }
}

/// Searches a sample of rows for the person column.
fn find_person(names: &[String], is_named: &[bool], sample: &[Vec<String>]) -> PersonProposal {
    let mut statistics = FileStatistics::new(names.len(), None);
    for row in sample {
        statistics.add(row);
    }
    let columns = names.iter().zip(is_named).zip(&statistics.columns).enumerate();
    let columns = columns
        .filter(|(_, ((_, is_named), values))| **is_named && !values.is_empty())
        .map(|(at, ((name, _), values))| NamedColumn { at, name, values });
    people::find(&columns.collect::<Vec<_>>())
}

/// Returns the index of the column that the data owner chose, matching either its name in the description or its header
/// in the file.
fn chosen_column_index(chosen: &str, names: &[String], headers: &[String]) -> Result<usize, FileError> {
    let among = |all: &[String]| all.iter().position(|candidate| candidate == chosen);
    among(names)
        .or_else(|| among(headers))
        .ok_or_else(|| FileError::UnknownPerson {
            chosen: chosen.to_owned(),
            found: headers.to_vec(),
        })
}

/// Returns, for each header, whether it is non-empty and unique.
fn usable_headers(headers: &[String]) -> Vec<bool> {
    let mut seen = HashSet::new();
    let repeated: HashSet<&String> = headers.iter().filter(|header| !seen.insert(*header)).collect();
    let is_usable = |header: &String| !header.is_empty() && !repeated.contains(header);
    headers.iter().map(is_usable).collect()
}

/// Derives a unique description name from each header, using only letters, digits and underscores.
fn derive_column_names(headers: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    let mut named = Vec::new();
    for (at, header) in headers.iter().enumerate() {
        let name = if is_name(header) {
            header.clone()
        } else {
            plain_name(header, at + 1)
        };
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let mut free = std::iter::once(name.clone())
            .chain(numbered)
            .filter(|name| !taken.contains(name));
        let name = free.next().unwrap_or(name);
        taken.insert(name.clone());
        named.push(name);
    }
    named
}

fn plain_name(header: &str, number: usize) -> String {
    let letters = any_ascii::any_ascii(header).to_lowercase();
    let parts = letters
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|part| !part.is_empty());
    let mut name = parts.collect::<Vec<&str>>().join("_");
    if !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        name = format!("column_{}", if name.is_empty() { number.to_string() } else { name });
    }
    // Leave room for a numeric suffix that makes the name unique.
    name.truncate(MAX_NAME_BYTES - 4);
    name
}
