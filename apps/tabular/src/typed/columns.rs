//! Names a table's columns, and matches them with the options and the agreed schema.

use std::collections::{BTreeMap, HashMap, HashSet};

use itertools::Itertools;

use super::{
    Options,
    choice::{ColumnChoice, Flag},
    error::ImportError,
    report::{NormalisationKind as Code, Normalisations},
    schema::Schema,
    survey::{Doubt, Survey},
    value_type::ValueType,
};
use crate::{FileError, FolderProblem, file::positions};

/// Precedes the position of a column that has no header.
pub(super) const UNNAMED: &str = "column_";

/// The columns of one part: its own, followed by those that only its directory names supply.
#[derive(Debug)]
pub(super) struct PartColumns<'a> {
    headers: Vec<String>,
    /// The unique name for each header.
    pub(super) names: Vec<String>,
    /// The values of the partition columns.
    partition: Vec<&'a str>,
    /// The partition columns that the part contains too.
    pub(super) stored_partitions: Vec<String>,
}

/// Where a part has the values of a column.
#[derive(Debug, Clone, Copy)]
pub(super) enum Slot<'a> {
    Field(usize),
    Partition(&'a str),
}

impl<'a> PartColumns<'a> {
    pub(super) fn new(mut headers: Vec<String>, (columns, values): (&[String], &'a [String])) -> Self {
        let found = positions(&headers, columns);
        let (mut partition, mut stored_partitions) = (Vec::new(), Vec::new());
        for ((column, value), found) in columns.iter().zip(values).zip(found) {
            if found.is_some() {
                stored_partitions.push(column.clone());
            } else {
                headers.push(column.clone());
                partition.push(value.as_str());
            }
        }
        Self { names: unique_names(&headers), headers, partition, stored_partitions }
    }

    fn stored(&self) -> usize {
        self.headers.len() - self.partition.len()
    }

    /// Returns the positions of the columns that a description with these headers would read.
    fn described(&self, headers: &[String]) -> HashSet<usize> {
        let counts = self.headers.iter().counts();
        let is_unique = |at: &usize| self.headers.get(*at).and_then(|header| counts.get(header)) == Some(&1);
        positions(&self.headers, headers).into_iter().flatten().filter(is_unique).collect()
    }

    /// Locates columns by their [`Column::source`]. Returns `None` if the part lacks one.
    pub(super) fn slots<'b>(&self, sources: impl Iterator<Item = &'b String>) -> Option<Vec<Slot<'a>>> {
        let found: HashMap<&String, usize> = self.names.iter().zip(0..).collect();
        let locate = |source| {
            let at = *found.get(source)?;
            Some(match at.checked_sub(self.stored()) {
                Some(at) => Slot::Partition(self.partition.get(at)?),
                None => Slot::Field(at),
            })
        };
        sources.map(locate).collect()
    }

    /// Returns the place and the choices of each of these named columns that leaves out rows.
    pub(super) fn row_filters<'b>(
        &self,
        readings: impl Iterator<Item = (&'b String, &'b ColumnChoice)>,
    ) -> Vec<(Slot<'a>, ColumnChoice)> {
        let locate = |(name, reading): (&String, &ColumnChoice)| {
            let source = self.names.iter().find(|own| own.to_lowercase() == name.to_lowercase());
            Some((self.slots(source.into_iter())?.pop()?, reading.clone()))
        };
        readings.filter(|(_, reading)| reading.drops_rows()).filter_map(locate).collect()
    }

    /// Locates the table's columns, and fails if the part lacks one of them or has others.
    pub(super) fn exact_slots(&self, table: &[Column]) -> Result<Vec<Slot<'a>>, FileError> {
        let slots = self.slots(table.iter().map(|column| &column.source));
        let slots = slots.filter(|slots| slots.len() == self.names.len());
        slots.ok_or_else(|| FolderProblem::OtherColumns(self.differences(table)).into())
    }

    /// Returns the names that only this part or only the table has.
    fn differences(&self, table: &[Column]) -> Vec<String> {
        let own: HashSet<&String> = self.names.iter().collect();
        let expected: HashSet<&String> = table.iter().map(|column| &column.source).collect();
        own.symmetric_difference(&expected).map(|name| (*name).clone()).sorted().collect()
    }
}

/// A column during the first pass.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// The column's name among the [`PartColumns`]. An agreed name can differ from it in case.
    pub(super) source: String,
    pub(super) choice: ColumnChoice,
    pub(super) agreed: Option<ValueType>,
    /// Whether the column is left out if it has no values, as after a separator at the end of each line.
    pub(super) is_dispensable: bool,
    /// Whether the name depends on the column's position, because its header is empty or repeated.
    pub(super) is_numbered: bool,
    /// Whether the owner has removed the column or chosen its type.
    pub(super) is_decided: bool,
    pub(super) survey: Survey,
    /// A question that does not come from the survey.
    pub(super) doubt: Option<Doubt>,
    pub(super) normalisations: Normalisations,
}

impl Column {
    pub(super) fn is_removed(&self) -> bool {
        self.choice.has(Flag::Removed)
    }
}

/// Returns the source's columns: the agreed ones in their order, and then the others.
pub(super) fn resolve(part: &PartColumns<'_>, options: &Options) -> Result<Vec<Column>, ImportError> {
    let mut unmatched: HashMap<String, usize> = part.names.iter().map(|name| name.to_lowercase()).zip(0..).collect();
    let agreed = options.agreed.as_ref().map_or(&[][..], |schema| &schema.columns);
    let agreed_names: HashSet<String> = agreed.iter().map(|column| column.name.to_lowercase()).collect();
    let mut remembered = remembered_choices(options);
    for (name, choice) in &options.columns {
        if !choice.suits_jobs() {
            return Err(ImportError::QueryChoice(name.clone()));
        }
        let folded = name.to_lowercase();
        if !unmatched.contains_key(&folded) && !agreed_names.contains(&folded) && !remembered.contains_key(&folded) {
            let (chosen, found) = (name.clone(), part.names.clone());
            return Err(ImportError::UnknownColumn { chosen, found });
        }
    }
    // Without the column that selects them, the rows that the owner has left out would be read.
    let given_up = chosen(options, |choice| choice.has(Flag::Removed) && !choice.drops_rows());
    remembered.retain(|name, choice| choice.drops_rows() && !unmatched.contains_key(name) && !given_up.contains(name));
    if let Some((name, _)) = remembered.pop_first() {
        return Err(ImportError::MissingColumn(name));
    }
    let mut choices = all_choices(options);
    let described = options.described.as_ref().map(|described| part.described(described));
    let mut order = Vec::new();
    for column in agreed {
        let folded = column.name.to_lowercase();
        match unmatched.remove(&folded) {
            Some(at) => order.push((at, Some(column))),
            None if choices.get(&folded).is_some_and(|choice| choice.has(Flag::Removed)) => {}
            None => return Err(ImportError::MissingColumn(column.name.clone())),
        }
    }
    let added: Vec<usize> = unmatched.into_values().sorted().collect();
    order.extend(added.into_iter().map(|at| (at, None)));
    let columns = order.into_iter().filter_map(|(at, agreed)| {
        let (source, header) = (part.names.get(at)?, part.headers.get(at)?);
        let name = agreed.map_or(source, |agreed| &agreed.name).clone();
        let folded = source.to_lowercase();
        let mut choice = choices.remove(&folded).unwrap_or_default();
        let is_decided = choice.kind.is_some() || choice.has(Flag::Removed);
        let is_described = described.as_ref().is_none_or(|described| described.contains(&at));
        if !(is_decided || is_described || agreed.is_some() || options.excluded.added.contains(&folded)) {
            choice = choice.merged(&Flag::Removed.into());
        }
        if options.excluded.shapeless.contains(&folded) {
            choice = choice.merged(&Flag::NoShape.into());
        }
        let mut normalisations = Normalisations::default();
        if header.is_empty() {
            normalisations.state(Code::Renamed, 1, "The column has no name in the file.".to_owned());
        } else if *header != name {
            normalisations.state(Code::Renamed, 1, format!("The column is called {header:?} in the file."));
        }
        if at >= part.stored() {
            normalisations.state(Code::Partition, 1, "The directory names supply the values.".to_owned());
        }
        Some(Column {
            survey: Survey::new(&name, &choice, agreed),
            name,
            source: source.clone(),
            agreed: agreed.map(|agreed| agreed.kind),
            is_dispensable: header.is_empty() && agreed.is_none() && choice.is_empty(),
            is_numbered: header != source && without_number(source) != source,
            is_decided,
            choice,
            doubt: None,
            normalisations,
        })
    });
    Ok(columns.collect())
}

/// Strips the number that [`unique_names`] gives to a repeated header.
pub(super) fn without_number(name: &str) -> &str {
    name.rsplit_once('_').filter(|(_, number)| number.parse::<u64>().is_ok()).map_or(name, |(stem, _)| stem)
}

/// Returns the lower-case names of the columns for which the owner makes such a choice in this import.
pub(super) fn chosen(options: &Options, is_wanted: impl Fn(&ColumnChoice) -> bool) -> HashSet<String> {
    options.columns.iter().filter(|(_, choice)| is_wanted(choice)).map(|(name, _)| name.to_lowercase()).collect()
}

pub(super) fn remembered_choices(options: &Options) -> BTreeMap<String, ColumnChoice> {
    let mut excluded = options.agreed.as_ref().map(Schema::exclusions).unwrap_or_default();
    excluded.extend(options.excluded.clone());
    excluded.columns
}

/// Returns the owner's earlier exclusions and current choices, by lower-case name.
pub(super) fn all_choices(options: &Options) -> BTreeMap<String, ColumnChoice> {
    let mut choices = remembered_choices(options);
    for (name, choice) in &options.columns {
        let known = choices.entry(name.to_lowercase()).or_default();
        // Only a type restores a column, so that the answer to another question cannot disclose it.
        if choice.kind.is_some() {
            known.remove(Flag::Removed);
        }
        *known = known.clone().merged(choice);
        if known.has(Flag::Gone) {
            known.remove(Flag::Gone);
            *known = known.clone().merged(&Flag::Removed.into());
        }
    }
    choices
}

/// Returns printable names that are unique in any letter case, because the engines ignore case.
pub(super) fn unique_names(headers: &[String]) -> Vec<String> {
    let is_gap =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}');
    let tidy = |header: &String| {
        let mut words = header.split(is_gap).map(str::trim).filter(|word| !word.is_empty());
        words.join(" ")
    };
    let mut names: Vec<String> = headers.iter().map(tidy).collect();
    // The first use of each header keeps its name, so that a generated name never displaces a real one.
    let mut taken = HashSet::new();
    let is_kept: Vec<bool> = names.iter().map(|name| !name.is_empty() && taken.insert(name.to_lowercase())).collect();
    let mut suffixes: HashMap<String, std::ops::RangeFrom<u64>> = HashMap::new();
    for ((name, number), _) in names.iter_mut().zip(1..).zip(is_kept).filter(|(_, is_kept)| !is_kept) {
        let base = if name.is_empty() { format!("{UNNAMED}{number}") } else { name.clone() };
        let numbered = suffixes.entry(base.to_lowercase()).or_insert(2..).map(|suffix| format!("{base}_{suffix}"));
        let mut candidates = std::iter::once(base.clone()).chain(numbered);
        *name = candidates.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default();
    }
    names
}
