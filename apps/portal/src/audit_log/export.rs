//! Exports the audit log as CSV or in its raw format.

use std::{io, path::Path};

use web_ui::csv_field;

use super::{
    UserIdentity,
    lines::{LineReader, parse_entry},
};

/// Writes the audit log as CSV (RFC 4180), omitting a final line that is still being written. Performs blocking I/O.
pub(crate) fn write_csv(path: &Path, mut write: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<()> {
    let names = [
        "number",
        "time",
        "event",
        "person",
        "id",
        "asked by",
        "act",
        "form",
        "choice",
        "transactions",
        "note",
        "about",
    ];
    write(csv_row(names.map(str::to_owned)))?;
    let mut lines = LineReader::open(path)?;
    while let Some(line) = lines.next()?.and_then(|line| line.strip_suffix(b"\n")) {
        let entry = parse_entry(line)?;
        let name = |who: Option<UserIdentity>| who.map_or_else(String::new, |who| who.name);
        let id = entry.person.as_ref().map_or_else(String::new, |who| who.id.clone());
        let act = entry.act.map_or_else(String::new, |act| format!("{act:?}").to_lowercase());
        let subject = entry.subject().unwrap_or_default();
        write(csv_row([
            entry.number.to_string(),
            entry.time,
            entry.event.description().to_owned(),
            name(entry.person),
            id,
            name(entry.asked_by),
            act,
            entry.form.unwrap_or_default(),
            entry.choice.unwrap_or_default(),
            entry.transactions.join(" "),
            entry.note.unwrap_or_default(),
            subject,
        ]))?;
    }
    Ok(())
}

/// Writes the audit log's lines verbatim. Performs blocking I/O.
pub(crate) fn write_lines(path: &Path, mut write: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<()> {
    let mut lines = LineReader::open(path)?;
    // Omit a final line that is still being written.
    while let Some(line) = lines.next()?.filter(|line| line.ends_with(b"\n")) {
        write(line.to_owned())?;
    }
    Ok(())
}

fn csv_row<const N: usize>(fields: [String; N]) -> Vec<u8> {
    let row = fields.map(|field| csv_field(&field)).join(",") + "\r\n";
    row.into_bytes()
}
