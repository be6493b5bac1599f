//! The two passes of an import, and the plan that connects them.

use std::{
    collections::{BTreeSet, HashSet},
    path::PathBuf,
};

use super::{
    Options,
    choice::Flag,
    columns::{Column, all_choices},
    error::{ImportError, Question, QuestionKind},
    exclusions::Exclusions,
    input::Listing,
    renames::check_renames,
    report::{ColumnReport, NormalisationKind as Code, Normalisations, Report},
    schema::{Schema, SchemaColumn},
    survey::{Doubt, Verdict},
    value_type::ValueType,
};
use crate::wording::format_names;

/// Must change whenever the same source and schema yield other rows, so that a refresh uploads all parts again.
const FINGERPRINT_CONTEXT: &[u8] = b"cgs typed table 3";
const NO_ROWS: &str = "The table has no rows, so jobs will read none, even if a previous version had some.";

/// An inspected table, ready to be written.
#[derive(Debug)]
pub struct Plan {
    pub(super) listing: Listing,
    pub(super) schema: Schema,
    /// For each column, its name among the columns of a part.
    pub(super) sources: Vec<String>,
    /// `None` unless the source is Parquet. Lists the columns whose parts have different units of time.
    pub(super) mixed_units: Option<HashSet<String>>,
    /// See [`Exclusions::added`].
    added: BTreeSet<String>,
    parts: Vec<Part>,
    report: Report,
    changes: Vec<String>,
}

/// A source file, and the Parquet file that it becomes.
#[derive(Debug, Clone)]
pub struct Part {
    /// The source file, if it is on disk.
    pub source: Option<PathBuf>,
    /// The output's relative name, which does not depend on the other parts.
    pub path: String,
    /// The size of the source, in bytes.
    pub size: u64,
    /// Whether the output is the source, byte for byte.
    pub is_unchanged: bool,
    pub(super) facts: PartFacts,
}

/// What the first pass has found in a part.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PartFacts {
    pub(super) rows: u64,
    /// The CRC-32 of the source, which reveals a change between the passes.
    pub(super) checksum: u32,
    /// `None` for Parquet and for a blank file.
    pub(super) layout: Option<Position>,
    pub(super) is_unchanged: bool,
}

/// Where the table starts in a text file or workbook.
#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) separator: u8,
    /// The index of the header row, or of the first data row if there is none.
    pub(super) at: usize,
    pub(super) has_header: bool,
}

/// The result of reading all rows.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The settings for reading the files, without the columns.
    pub(super) schema: Schema,
    pub(super) columns: Vec<Column>,
    pub(super) parts: Vec<PartFacts>,
    pub(super) normalisations: Normalisations,
    pub(super) mixed_units: Option<HashSet<String>>,
    pub(super) stored_partitions: Vec<String>,
    pub(super) is_header_uncertain: bool,
}

impl Plan {
    pub(super) fn new(listing: Listing, findings: Findings, options: &Options) -> Result<Self, ImportError> {
        let agreed = options.agreed.as_ref();
        let Findings { mut schema, mut columns, mut normalisations, .. } = findings;
        let all = columns.len();
        columns.retain(|column| !(column.is_dispensable && column.survey.is_empty()));
        let empty = (all - columns.len()) as u64;
        normalisations.count(Code::EmptyColumns, empty, "column", "left out for lack of both a name and a value");
        if columns.iter().all(Column::is_removed) {
            return Err(if columns.is_empty() { ImportError::Empty } else { ImportError::AllRemoved });
        }
        check_renames(&columns, options)?;
        // A removed column that this file lacks can return in the next one.
        let chosen = all_choices(options).into_iter().filter(|(_, choice)| choice.has(Flag::Removed));
        schema.removed = chosen.map(|(name, _)| (name, Flag::Removed.into())).collect();
        let mut removed = Vec::new();
        let (mut sources, mut reports) = (Vec::new(), Vec::new());
        let (mut questions, mut misfits) = (Vec::new(), Vec::new());
        for mut column in columns {
            let is_fixed = column.agreed.is_some() || !column.choice.is_empty();
            let doubt = column.doubt.take().or_else(|| column.survey.doubt_about_totals());
            schema.removed.remove(&column.name.to_lowercase());
            if column.is_removed() && doubt.is_none() {
                schema.removed.insert(column.name.to_lowercase(), column.survey.reading);
                removed.push(column.name);
                continue;
            }
            let confirmed =
                |mut verdict: Verdict| verdict.doubt.take().filter(|_| !options.is_sample).map_or(Ok(verdict), Err);
            let verdict = match doubt.map_or_else(|| column.survey.conclude(&column.name), Err).and_then(confirmed) {
                Ok(verdict) => verdict,
                Err(doubt) => {
                    let is_misfit = is_fixed && doubt.kind == QuestionKind::Misfit;
                    let list = if is_misfit { &mut misfits } else { &mut questions };
                    list.push(ask(doubt, column.name, &column.choice, &listing));
                    continue;
                }
            };
            let shape = column.survey.shape(verdict.kind);
            let known = shape.as_ref().zip(options.shapes.get(&column.name.to_lowercase()));
            questions.extend(known.and_then(|(own, known)| known.question(&column.name, own, &verdict.reading)));
            if agreed.is_some() && column.agreed.is_none() {
                column.normalisations.state(Code::NewColumn, 1, "The column is new.".to_owned());
            }
            column.normalisations.0.extend(verdict.normalisations.0);
            reports.push(ColumnReport {
                name: column.name.clone(),
                kind: verdict.kind,
                missing: (verdict.kind != ValueType::Nested).then_some(verdict.missing),
                shape: shape.filter(|shape| !shape.is_any() && !verdict.reading.has(Flag::NoShape)),
                normalisations: column.normalisations.0,
            });
            sources.push(column.source);
            schema.columns.push(SchemaColumn {
                name: column.name,
                kind: verdict.kind,
                reading: verdict.reading,
                unit: verdict.unit,
                is_untyped: column.survey.is_untyped(),
            });
        }
        check_settled(misfits, questions)?;
        for (code, names, noun, rest) in [
            (Code::RemovedColumns, removed.as_slice(), "column", "left out"),
            (Code::IgnoredFiles, listing.skipped(), "file", "ignored"),
            (
                Code::Partition,
                &findings.stored_partitions,
                "partition column",
                "read from the files instead of the directory names",
            ),
        ] {
            normalisations.count(code, names.len() as u64, noun, format_args!("{rest}: {}", format_names(names)));
        }
        let parts = findings.parts.iter().enumerate().map(|(at, facts)| Part {
            source: listing.source_path(at),
            path: listing.output_path(at),
            size: listing.size(at),
            is_unchanged: facts.is_unchanged,
            facts: *facts,
        });
        let rows = findings.parts.iter().map(|part| part.rows).sum();
        if rows == 0 && agreed.is_some() && !options.allows_empty && !options.is_sample {
            return Err(ImportError::NoRows);
        }
        let mut changes = agreed.map(|agreed| describe_changes(agreed, &schema)).unwrap_or_default();
        changes.extend((rows == 0).then(|| NO_ROWS.to_owned()));
        Ok(Self {
            added: added_columns(&schema, options),
            report: Report {
                rows,
                parts: findings.parts.len(),
                unchanged_parts: findings.parts.iter().filter(|part| part.is_unchanged).count(),
                columns: reports,
                normalisations: normalisations.0,
            },
            changes,
            parts: parts.collect(),
            mixed_units: findings.mixed_units,
            listing,
            schema,
            sources,
        })
    }

    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns what later imports of the table must leave out.
    pub fn exclusions(&self) -> Exclusions {
        Exclusions { added: self.added.clone(), ..self.schema.exclusions() }
    }

    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns whether the column names are known not to be a row of data. Otherwise, the owner must confirm them
    /// before anyone else sees them.
    pub fn is_header_certain(&self) -> bool {
        let mut notes = self.report.normalisations.iter();
        notes.all(|note| note.code != Code::UncertainHeader)
    }

    /// Returns a warning for each name or type that differs from the agreed schema, and for a table without rows.
    pub fn changes(&self) -> &[String] {
        &self.changes
    }

    pub fn is_folder(&self) -> bool {
        self.listing.is_folder()
    }

    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns a digest of everything that determines a part's rows, apart from the bytes and the path of its source.
    pub fn fingerprint(&self) -> [u8; 32] {
        let schema = serde_json::json!(self.schema).to_string();
        crypto::sha256_parts(&[FINGERPRINT_CONTEXT, schema.as_bytes()])
    }
}

/// Returns the columns that the owner has provided beyond the table's description, in this import or before.
fn added_columns(schema: &Schema, options: &Options) -> BTreeSet<String> {
    let Some(described) = &options.described else { return BTreeSet::new() };
    let described: HashSet<String> = described.iter().map(|header| header.to_lowercase()).collect();
    let all = schema.columns().map(|(name, _)| name.to_lowercase()).chain(options.excluded.added.iter().cloned());
    all.filter(|name| !described.contains(name) && !schema.removed.contains_key(name)).collect()
}

/// Fails with the values that contradict the schema or a choice, followed by the open questions, if there are any.
fn check_settled(mut misfits: Vec<Question>, questions: Vec<Question>) -> Result<(), ImportError> {
    if !misfits.is_empty() {
        misfits.extend(questions);
        return Err(ImportError::Misfits(misfits));
    }
    if questions.is_empty() { Ok(()) } else { Err(ImportError::Ambiguous(questions)) }
}

fn ask(doubt: Doubt, column: String, chosen: &super::ColumnChoice, listing: &Listing) -> Question {
    let choices = doubt.choices.into_iter();
    Question {
        kind: doubt.kind,
        column,
        part: listing.name(doubt.place.part).map(str::to_owned),
        line: doubt.place.line,
        explanation: doubt.explanation,
        choices: choices.map(|(choice, meaning)| (chosen.clone().merged(&choice), meaning)).collect(),
    }
}

fn describe_changes(agreed: &Schema, current: &Schema) -> Vec<String> {
    let mut previous: indexmap::IndexMap<&str, Option<ValueType>> =
        agreed.columns().map(|(name, kind)| (name, Some(kind))).collect();
    let mut changes = Vec::new();
    for (name, kind) in current.columns() {
        match previous.get_mut(name).and_then(Option::take) {
            None => changes.push(format!("Column {name:?} is new, and has the type {kind}.")),
            Some(old) if old != kind => changes.push(format!("Column {name:?} changes from {old} to {kind}.")),
            Some(_) => {}
        }
    }
    let removed = previous.into_iter().filter(|(_, kind)| kind.is_some());
    changes.extend(removed.map(|(name, _)| format!("Column {name:?} is removed.")));
    changes
}
