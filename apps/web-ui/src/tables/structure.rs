//! Infers the structure of an uploaded file, and reads the file again when the owner's choices require it.

use std::{io, sync::Arc};

use tabular::{ContractKey, FileError, Guess, KeyHints, Table, guess_with_hints};
use tasks::data::table::own_key;
use tokio::task::spawn_blocking;

use super::{
    fields::{FileFields, TableFields},
    problem::{ask_about_hidden, explain},
};
use crate::{
    error_page::{Refusal, Result},
    form::value_of,
    uploads::{PendingUpload, disk_refusal},
};

const UNREADABLE: &str = "This file cannot be read as a table.";

/// Returns the inferred structure of a file. The result is cached, and the file is read again only if `form` chooses a
/// different sheet, encoding or person column, or if the key that the `contract` declares has changed.
pub(super) async fn infer_structure(
    file: &Arc<PendingUpload>,
    form: &[(String, String)],
    contract: Option<ContractKey>,
) -> Result<Arc<Guess>> {
    let cached = file.guess.lock().clone();
    let mut sheet = None;
    let mut encoding = None;
    let mut chosen = None;
    if let Some((known, followed)) = cached {
        let shown = FileFields::new(&known);
        let changed = |name: &str, shown: &Option<String>| {
            let value = value_of(form, name)?;
            Some(Some(value.to_owned()).filter(|value| !value.is_empty())).filter(|value| value != shown)
        };
        let other_sheet = changed("sheet", &shown.sheet);
        let other_encoding = changed("encoding", &shown.encoding);
        // The index of the person column refers to the columns that the form has shown.
        if other_sheet.is_none() && other_encoding.is_none() {
            let person = TableFields::chosen_person(form);
            let column = person.and_then(|number| known.columns.get(number));
            chosen = column.map(|column| column.name.clone());
            if followed == contract && (chosen.is_none() || known.person == person) {
                return Ok(known);
            }
        }
        sheet = other_sheet.unwrap_or_else(|| known.sheet.clone());
        encoding = other_encoding.unwrap_or_else(|| known.encoding.clone());
    }
    read_structure(file, sheet, encoding, chosen, contract).await
}

/// Returns the inferred structure of a file that is meant for the published table `current`.
pub(super) async fn infer_for_table(file: &Arc<PendingUpload>, current: &Table) -> Result<Arc<Guess>> {
    let cached = file.guess.lock().clone();
    if let Some((known, _)) = cached {
        return Ok(known);
    }
    let person = current.person.header().to_owned();
    read_structure(file, current.sheet.clone(), current.encoding.clone(), Some(person), Some(own_key(current))).await
}

async fn read_structure(
    file: &Arc<PendingUpload>,
    sheet: Option<String>,
    encoding: Option<String>,
    chosen: Option<String>,
    contract: Option<ContractKey>,
) -> Result<Arc<Guess>> {
    let reading = Arc::clone(file);
    let declared = contract.clone();
    let read = move || {
        let source = reading.table_source()?;
        let hints = KeyHints { person: chosen.as_deref(), region: None, contract: declared.as_ref() };
        guess_with_hints(source.with_sheet(sheet).with_encoding(encoding), u64::MAX, hints)
    };
    let found = spawn_blocking(read).await;
    let found = found.map_err(|why| disk_refusal(&io::Error::other(why)))?;
    let found = found.map_err(|why| {
        let why = match why {
            FileError::NotText(_) => format!(
                "{} is not a CSV file. The other accepted formats are .xlsx, Parquet and gzipped CSV. Open the file in \
                 Excel or LibreOffice, use File > Save As to save it as CSV or .xlsx, and upload the new file.",
                file.name
            ),
            FileError::UnknownPerson { chosen, .. } => {
                let why = format!("{} has no column {chosen:?}, which identifies the person in this table.", file.name);
                return Refusal::invalid("This file does not belong to the table.", why);
            }
            FileError::HiddenCells(cells) => {
                return Refusal::invalid("This workbook has hidden cells.", ask_about_hidden(&file.name, &cells));
            }
            why => explain(&file.name, &why),
        };
        Refusal::invalid(UNREADABLE, why)
    })?;
    if found.rows == 0 {
        let why = format!(
            "{} contains no data rows. The first line must list the column names, followed by one line for each row.",
            file.name
        );
        return Err(Refusal::invalid(UNREADABLE, why));
    }
    let found = Arc::new(found);
    *file.guess.lock() = Some((Arc::clone(&found), contract));
    Ok(found)
}
