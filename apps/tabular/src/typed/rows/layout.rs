//! Chooses the separator and the header row of a part.

use std::collections::HashSet;

use crate::{
    FileError, FolderProblem,
    file::{Layout, Reading},
    guess::header,
    typed::error::ImportError,
};

/// `chosen` holds the names for a file without a header row. `known` holds the agreed names or, unless this part
/// `is_first`, the headers of the first part.
pub(super) fn find(
    readings: &[Reading],
    chosen: Option<&[String]>,
    known: &[String],
    is_first: bool,
) -> Result<Layout, ImportError> {
    if let Some(names) = chosen {
        return without_header(readings, names).ok_or(ImportError::HeaderLength(names.len()));
    }
    if let Some(layout) = with_names(readings, known) {
        return Ok(layout);
    }
    if !is_first {
        return Err(FileError::from(FolderProblem::OtherHeader).into());
    }
    let layout = header::find(readings)?;
    header::check_layout(&layout, readings)?;
    Ok(layout)
}

/// Returns the layout that the first pass has found.
pub(super) fn at(readings: &[Reading], (separator, at): (u8, usize), chosen: Option<&[String]>) -> Option<Layout> {
    let (_, rows) = readings.iter().find(|(other, _)| *other == separator)?;
    let headers = chosen.or_else(|| rows.get(at).map(Vec::as_slice))?.to_vec();
    Some(Layout { separator, at, headers })
}

/// Finds the separator under which most rows have one field for each name.
fn without_header(readings: &[Reading], names: &[String]) -> Option<Layout> {
    let fits = |row: &&Vec<String>| {
        row.get(names.len()..)
            .is_some_and(|rest| rest.iter().all(String::is_empty))
    };
    let usable = readings
        .iter()
        .rev()
        .filter(|(_, rows)| rows.first().is_none_or(|row| fits(&row)));
    let (separator, _) = usable.max_by_key(|(_, rows)| rows.iter().filter(fits).count())?;
    // One name fits any file under a separator that the file does not use.
    let has_more = names.len() == 1 && header::find(readings).is_ok_and(|layout| layout.headers.len() > 1);
    (!has_more && !names.is_empty()).then(|| Layout {
        separator: *separator,
        at: 0,
        headers: names.to_vec(),
    })
}

/// Finds the first row with the most known names, if it has more than half of them. Such a row is a header row even if
/// it resembles data.
fn with_names(readings: &[Reading], known: &[String]) -> Option<Layout> {
    let folded = |names: &[String]| -> HashSet<String> {
        names
            .iter()
            .filter(|name| !name.is_empty())
            .map(|name| name.to_lowercase())
            .collect()
    };
    let known = Some(folded(known)).filter(|known| !known.is_empty())?;
    let mut best = None;
    for (separator, rows) in readings {
        for (at, row) in rows.iter().enumerate() {
            let rank = (folded(row).intersection(&known).count(), row.len());
            let is_better = best.is_none_or(|(most, other, _, _): ((usize, usize), u8, _, _)| {
                rank.0 > most.0 || (rank > most && other != *separator)
            });
            if rank.0 * 2 > known.len() && is_better {
                best = Some((rank, *separator, at, row));
            }
        }
    }
    best.map(|(_, separator, at, row)| Layout {
        separator,
        at,
        headers: row.clone(),
    })
}
