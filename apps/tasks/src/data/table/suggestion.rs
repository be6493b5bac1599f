//! Suggests the description of a new table, or a wider version of a published one.

use client::{ClientError, Member, Service};
use protocol::terms::Budget;
use tabular::{
    Column, ContractKey, FileNote, Guess, KeyHints, Rows, Table, TableWarning, guess_with_hints,
    typed::{Exclusions, ImportError},
};

use super::{to_cli_error, with_progress};
use crate::{
    agreement::terms::in_force,
    data::{Original, copy::IoLocation, import, tables::contract_key},
    error::{Result, TaskError, argument, usage},
    new_file::InterruptibleWork,
};

/// Maximum number of candidates for the person column to list in an error.
const MAX_CANDIDATES: usize = 10;

/// What the owner says about a file that cgs cannot tell for certain.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// The column that identifies a person.
    pub person: Option<String>,
    pub sheet: Option<String>,
    pub encoding: Option<String>,
}

/// Reads every row, and suggests the description of the caller's table `name`. Its person column follows the contract's
/// first table, so that the two can be joined.
pub async fn suggest(
    contract: &str,
    name: &str,
    original: &Original,
    options: ReadOptions,
    service: &Service,
) -> Result<(Table, Guess)> {
    if !tabular::is_name(name) {
        return Err(argument!(
            "{name:?} cannot be a table's name in a query. Choose a name of letters, digits and underscores that \
             starts with a letter, and pass it with --name"
        ));
    }
    let me = service.connection().identity()?.id();
    let budget = own_budgets(service, contract, me).await?.into_iter().next();
    let budget = budget.ok_or_else(|| {
        usage!("{contract} has no privacy budget for your data, so queries cannot use it. Add one in its next version")
    })?;
    let has_sheet = options.sheet.is_some();
    let found = read(original, options, contract_key(service, contract).await?, u64::MAX).await?;
    for note in found.notes.iter().filter(|_| !has_sheet) {
        if let TableWarning::File(FileNote::Sheets { read, others, has_rivals: true, .. }) = note {
            let sheets = std::iter::once(read).chain(others).cloned().collect();
            return Err(import::to_cli_error(&ImportError::SeveralSheets(sheets), original));
        }
    }
    let data = format!("{}/{name}", owner_name(&service.members().await?, me));
    let table = found.table(&data, &budget.name);
    let mut table = table.ok_or_else(|| unknown_person_error(&found, &original.place()))?;
    for column in table.columns.values_mut() {
        let certain = column.certain_missing_codes().map(str::to_owned).collect();
        if let Column::Integer { missing, .. } = column {
            *missing = certain;
        }
    }
    table.check().map_err(|why| usage!("{}: {why}", original.place()))?;
    Ok((table, found))
}

/// Removes from a suggestion the columns that the owner has excluded, or that its `inherited` description left out,
/// and keeps a private shape private. Returns those columns' headers.
pub fn keep_out(suggested: &mut Table, inherited: Option<&Table>, exclusions: &Exclusions) -> Vec<String> {
    let mut omitted = Vec::new();
    suggested.columns.retain(|name, column| {
        let header = column.header(name);
        let is_kept = !stays_out(header, inherited, exclusions);
        omitted.extend((!is_kept).then(|| header.to_owned()));
        is_kept
    });
    if let Rows::Several(order) = &mut suggested.rows {
        order.take_if(|name| !suggested.columns.contains_key(name.as_str()));
    }
    if let Some(refusal) = inherited.and_then(Table::shape_refusal) {
        suggested.apply(&suggested.person.column.clone(), &refusal);
    }
    omitted
}

/// Returns whether the owner has excluded the column with this header, or left it out of its `inherited` description.
pub fn stays_out(header: &str, inherited: Option<&Table>, exclusions: &Exclusions) -> bool {
    exclusions.removes(header) || inherited.is_some_and(|table| !describes(table, header))
}

fn describes(table: &Table, header: &str) -> bool {
    described_headers(table).any(|described| described.eq_ignore_ascii_case(header))
}

/// Returns the headers of the columns that a description includes.
pub fn described_headers(table: &Table) -> impl Iterator<Item = &str> {
    let columns = table.columns.iter().map(|(name, column)| column.header(name));
    columns.chain([table.person.header()])
}

/// Returns the published description `current`, extended to the values and ranges that the file suggests. No column is
/// added, because the owner may have left it out on purpose.
pub async fn suggest_wider(current: &Table, original: &Original) -> Result<Table> {
    let found = read(original, options_of(current), Some(own_key(current)), u64::MAX).await?;
    let mut wider = current.clone();
    if let Some(suggested) = found.table(&current.data, &current.budget) {
        widen_to(&mut wider, &suggested);
    }
    Ok(wider)
}

/// Returns the headers of the file's columns that a description leaves out.
pub async fn undescribed_columns(table: &Table, original: &Original) -> Result<Vec<String>> {
    let mut found = read(original, options_of(table), Some(own_key(table)), 1 << 16).await?.columns;
    found.retain(|column| !describes(table, &column.header));
    Ok(found.into_iter().map(|column| column.header).collect())
}

fn options_of(table: &Table) -> ReadOptions {
    ReadOptions {
        person: Some(table.person.header().to_owned()),
        sheet: table.sheet.clone(),
        encoding: table.encoding.clone(),
    }
}

/// Extends each column of `table` to the column of `suggested` that has the same header. Returns the other columns of
/// `suggested` whose names are free.
pub fn widen_to(table: &mut Table, suggested: &Table) -> Vec<(String, Column)> {
    let mut others = Vec::new();
    for (name, column) in &suggested.columns {
        let is_free = !table.columns.contains_key(name) && *name != table.person.column;
        let mut known = table.columns.iter_mut();
        match known.find(|(known, current)| current.header(known) == column.header(name)) {
            Some((_, current)) => current.widen_to(column),
            None if is_free => others.push((name.clone(), column.clone())),
            None => {}
        }
    }
    others
}

/// Returns the join key that a new file for a published table must follow.
pub fn own_key(current: &Table) -> ContractKey {
    ContractKey { table: current.data.clone(), column: current.person.column.clone(), key: current.person.key() }
}

/// Returns the name under which clean rooms look up a member's data: its name if that is unique and usable, and otherwise
/// its ID.
pub fn owner_name(members: &[Member], id: &str) -> String {
    let own = members.iter().find(|member| member.id == id);
    let name = own.and_then(Member::name).unwrap_or_default();
    let bearers = members.iter().filter(|member| member.name() == Some(name)).count();
    let is_clear = bearers == 1 && !name.is_empty() && !name.contains('/') && name.trim() == name;
    if is_clear { name.to_owned() } else { id.to_owned() }
}

/// Returns the budgets that protect a member's data.
pub async fn own_budgets(service: &Service, contract: &str, member: &str) -> Result<Vec<Budget>, ClientError> {
    let mut budgets = in_force(&service.contract_terms(contract).await?).budgets;
    budgets.retain(|budget| {
        let owners = budget.owners.as_ref();
        owners.is_none_or(|owners| owners.iter().any(|owner| owner == member))
    });
    Ok(budgets)
}

/// Returns an error that asks the data owner to choose the person column.
pub fn unknown_person_error(found: &Guess, from: &IoLocation) -> TaskError {
    let candidates = found.candidates.iter().filter_map(|at| found.columns.get(*at));
    let candidates: Vec<String> =
        candidates.take(MAX_CANDIDATES).map(|column| format!("{:?}", column.header)).collect();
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

async fn read(original: &Original, options: ReadOptions, key: Option<ContractKey>, max_bytes: u64) -> Result<Guess> {
    let original = original.clone();
    InterruptibleWork::run(move |work| {
        let hints = KeyHints { person: options.person.as_deref(), region: None, contract: key.as_ref() };
        let found = original.open().and_then(|source| {
            let source = source.with_sheet(options.sheet).with_encoding(options.encoding);
            with_progress(source, work, |source| guess_with_hints(source, max_bytes, hints))
        });
        found.map_err(|why| to_cli_error(why, &original.place(), &original.place()))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d248_shape_stays_private_in_an_amended_contract() {
        let found = tabular::guess("id,v\n1,2\n".as_bytes(), u64::MAX, Some("id")).unwrap();
        let mut suggested = found.table("ada/a", "privacy").unwrap();
        let mut inherited = suggested.clone();
        inherited.apply("id", &"no-shape".parse().unwrap());
        keep_out(&mut suggested, Some(&inherited), &Exclusions::default());
        assert!(suggested.shape_refusal().is_some());
    }
}
