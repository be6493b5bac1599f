//! Determines the files that a grant of the owner's own key covers.

use crypto::dataset::{DataLabel, GrantedFiles, InputVersion, TableGrant, TableMismatch};
use toolkit::{
    error::{Result, usage},
    new_file::InterruptibleWork,
};

use super::{FileChoice, KeyRequest};
use crate::data::{
    copy::IoLocation,
    input_version::LabelledFile,
    record::{DefaultFile, KeyRecord},
};

/// Returns the granted files, and the exact file that jobs read if that is known.
pub(super) async fn select(
    request: &KeyRequest<'_>,
    table: Option<TableGrant>,
    record: &KeyRecord,
    is_signing: bool,
) -> Result<(GrantedFiles, Option<InputVersion>)> {
    let files = match (&request.files, table) {
        (FileChoice::Since(path) | FileChoice::Only(path), table) => {
            let is_only = matches!(request.files, FileChoice::Only(_));
            let path = path.clone();
            let keys = request.keys.clone();
            let name = request.name.to_owned();
            return InterruptibleWork::run(move |work| {
                read_file(&LabelledFile::open(&keys, &path)?, is_only, &name, table, work)
            })
            .await;
        }
        (FileChoice::Any, _) => GrantedFiles::Any,
        (FileChoice::Newest, Some(table)) => GrantedFiles::Table(default_table_file(table, record, is_signing)?),
        (FileChoice::Newest, None) => default_files(request, record),
    };
    let granted = record.granted_input(request.contract, request.name);
    let input = record.input_for(&files, &request.keys, granted);
    Ok((files, input))
}

/// Determines the granted files if the owner has selected none.
fn default_files(request: &KeyRequest<'_>, record: &KeyRecord) -> GrantedFiles {
    let previous = record.granted(request.contract, request.name);
    let Some(newest) = record.newest(request.name) else {
        if let Some(first) = request.object_stem.and_then(|stem| record.newest(stem)) {
            return GrantedFiles::Since { first, is_asked: true };
        }
        // `--since` can select a file that has another name or was encrypted on another machine.
        let Some(GrantedFiles::Since { first, is_asked }) = previous else {
            return GrantedFiles::Any;
        };
        let newest = record.newest(&first.name).map_or(0, |newest| newest.number);
        return GrantedFiles::Since { first: DataLabel::new(&first.name, newest.max(first.number)), is_asked };
    };
    // If the data owner explicitly requested a version restriction in the previous grant, keep it marked as
    // requested, so that granting again does not weaken it.
    let is_asked = matches!(previous, Some(GrantedFiles::Since { is_asked: true, .. }));
    GrantedFiles::Since { first: DataLabel::new(request.name, newest.number), is_asked }
}

/// Sets the file version of a table grant to the file most recently encrypted for that table, if `record` lists one.
/// Fails if that file may be meant for another contract.
fn default_table_file(table: TableGrant, record: &KeyRecord, is_signing: bool) -> Result<TableGrant> {
    let TableGrant { name, contract, .. } = &table;
    match record.default_file(contract, name, &table.description, is_signing) {
        DefaultFile::Number(since) => Ok(TableGrant { since, ..table }),
        DefaultFile::Unknown => Ok(table),
        DefaultFile::SharedWith(other) => Err(usage!(
            "the newest version of {name} was encrypted without --contract, so it could be meant for either \
             {contract} or {other}. Use --since FILE to specify which file {contract} should read, or encrypt a new \
             version with --contract {contract}"
        )),
        DefaultFile::GrantedTo(other) => Err(usage!(
            "the newest version of {name} is already granted to the contract {other}. Use --since FILE to specify \
             which file {contract} should read (it can be the same file), or encrypt a new version with --contract \
             {contract}"
        )),
    }
}

/// Rejects a file that was encrypted as a different table, with a different description or for a different contract.
fn check_table_file(table: &TableGrant, label: &DataLabel, place: &IoLocation) -> Result {
    let TableGrant { name, contract, .. } = table;
    let found = match table.check(label) {
        Err(TableMismatch::Name) if label.description.is_some() => format!("as the table {:?}", label.name),
        Err(TableMismatch::Description) => "with a different description".to_owned(),
        Err(TableMismatch::Contract) => "for a different contract".to_owned(),
        _ => return Ok(()),
    };
    Err(usage!(
        "{place} was encrypted {found}. Encrypt it again with the description of {name} and --contract {contract}"
    ))
}

/// Returns the files that `--only` or `--since` grants for `file`, and the file's version.
fn read_file(
    file: &LabelledFile<'_>,
    is_only: bool,
    name: &str,
    table: Option<TableGrant>,
    work: &InterruptibleWork,
) -> Result<(GrantedFiles, Option<InputVersion>)> {
    let LabelledFile { place, label, .. } = file;
    if let Some((table, label)) = table.as_ref().zip(label.as_ref()) {
        check_table_file(table, label, place)?;
    }
    if is_only {
        let input = file.version(work)?;
        return Ok((GrantedFiles::Only(input.version.clone()), Some(input)));
    }
    let label = label.as_ref().ok_or_else(|| {
        usage!(
            "{place} has no version label, because it was encrypted by another tool or an older version of cgs. \
             Encrypt it again, or use --only to grant just this file"
        )
    })?;
    let name = if label.is_of(name) { name } else { &label.name };
    let files = match table {
        Some(table) => GrantedFiles::Table(TableGrant { name: name.to_owned(), since: label.number, ..table }),
        None => GrantedFiles::Since { first: DataLabel::new(name, label.number), is_asked: true },
    };
    Ok((files, file.version_if_possible(work)?))
}
