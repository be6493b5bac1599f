//! Notices a removed column that may have returned under another name (D208).

use std::collections::HashSet;

use super::{
    Options,
    choice::Flag,
    columns::{Column, UNNAMED, chosen, remembered_choices, without_number},
    error::ImportError,
};

/// Fails if a removed column could be one of the `columns` that the owner keeps without choosing a type.
pub(super) fn check_renames(columns: &[Column], options: &Options) -> Result<(), ImportError> {
    let present: HashSet<String> = columns.iter().map(|column| column.name.to_lowercase()).collect();
    // A description settles each new column, but a numbered one shows that others may have moved.
    let is_open = |column: &&Column| column.agreed.is_some() || column.is_numbered || options.described.is_none();
    let undecided = columns.iter().filter(is_open).filter(|column| !column.is_decided);
    let undecided: Vec<(&Column, String)> = undecided.map(|column| (column, column.name.to_lowercase())).collect();
    // Repeating `removed`, as a monthly script does, says nothing about this file.
    let gone = chosen(options, |choice| choice.has(Flag::Gone));
    for missing in remembered_choices(options).into_keys().filter(|name| !gone.contains(name)) {
        let (is_absent, is_unnamed) = (!present.contains(&missing), missing.starts_with(UNNAMED));
        let stem = without_number(&missing);
        // Empty and repeated headers are told apart only by their order, so such columns can take each other's names.
        let suspects = undecided.iter().filter(|(column, name)| match column.agreed {
            None => {
                *name != missing && (is_absent || is_unnamed || (column.is_numbered && without_number(name) == stem))
            }
            Some(_) => is_absent && (name == stem || (is_unnamed && name.starts_with(UNNAMED))),
        });
        let new: Vec<String> = suspects.map(|(column, _)| column.name.clone()).collect();
        if !new.is_empty() {
            return Err(ImportError::RenamedColumn { missing, new });
        }
    }
    Ok(())
}
