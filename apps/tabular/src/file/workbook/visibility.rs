//! Finds the rows and columns that a sheet hides, which calamine does not report (ECMA-376 part 1, 18.3.1.13 and
//! 18.3.1.73). A filter or a collapsed group marks its rows as hidden too.

use std::io::{BufReader, Cursor};

use quick_xml::{
    Reader, XmlVersion,
    events::{BytesStart, Event},
};
use zip::ZipArchive;

use super::MAX_COLUMNS;
use crate::file::hidden::HiddenCells;

type Archive<'a> = ZipArchive<Cursor<&'a [u8]>>;

/// Returns the hidden rows and columns of the sheet at `index`, whether or not they contain values.
pub(super) fn read(bytes: &[u8], index: usize) -> Option<HiddenCells> {
    let mut archive = Archive::new(Cursor::new(bytes)).ok()?;
    let path = sheet_path(&mut archive, index)?;
    let mut hidden = HiddenCells::default();
    let mut is_column_hidden = vec![false; MAX_COLUMNS];
    let mut row = 0_u32;
    visit(&mut archive, &path, |element| {
        let number = |name| attribute(element, name)?.parse::<u32>().ok();
        let is_hidden = |size| {
            attribute(element, "hidden").is_some_and(|flag| flag == "1" || flag == "true")
                || attribute(element, size).is_some_and(|size| size.parse() == Ok(0.0_f64))
        };
        match element.local_name().as_ref() {
            b"row" => {
                row = number("r").unwrap_or(row.saturating_add(1));
                hidden.rows.extend(row.checked_sub(1).filter(|_| is_hidden("ht")));
            }
            b"col" if is_hidden("width") => {
                let first = number("min").unwrap_or(1);
                let end = MAX_COLUMNS.min(number("max").unwrap_or(first) as usize);
                is_column_hidden.get_mut(first.saturating_sub(1) as usize..end).unwrap_or_default().fill(true);
            }
            _ => {}
        }
    })?;
    hidden.columns.extend((0..).zip(is_column_hidden).filter_map(|(at, is_hidden)| is_hidden.then_some(at)));
    Some(hidden)
}

/// Follows the package's relationships, as calamine does.
fn sheet_path(archive: &mut Archive<'_>, index: usize) -> Option<String> {
    let workbook = target(archive, "_rels/.rels", "Type", |kind| kind.ends_with("/relationships/officeDocument"))?;
    let (folder, name) = workbook.split_at(workbook.rfind('/').map_or(0, |at| at + 1));
    let mut ids = Vec::new();
    visit(archive, &workbook, |element| {
        if element.local_name().as_ref() == b"sheet" {
            ids.push(attribute(element, "id"));
        }
    })?;
    let id = ids.get(index)?.as_ref()?;
    let sheet = target(archive, &format!("{folder}_rels/{name}.rels"), "Id", |other| other == id)?;
    Some(if sheet.starts_with('/') { sheet } else { format!("{folder}{sheet}") })
}

/// Returns the target of the last relationship whose attribute `key` matches.
fn target(archive: &mut Archive<'_>, path: &str, key: &str, matches: impl Fn(&str) -> bool) -> Option<String> {
    let mut found = None;
    visit(archive, path, |element| {
        if attribute(element, key).is_some_and(|value| matches(&value)) {
            found = attribute(element, "Target");
        }
    })?;
    found
}

/// Passes each element of a part to `see`. Writers differ in the case and the separators of a part's path.
fn visit(archive: &mut Archive<'_>, path: &str, mut see: impl FnMut(&BytesStart<'_>)) -> Option<()> {
    let fold = |path: &str| path.replace('\\', "/").trim_start_matches('/').to_ascii_lowercase();
    let at = archive.file_names().position(|name| name.is_ok_and(|name| fold(&name) == fold(path)))?;
    let mut reader = Reader::from_reader(BufReader::new(archive.by_index(at).ok()?));
    reader.config_mut().check_end_names = false;
    let mut buffer = Vec::new();
    loop {
        match reader.read_event_into(&mut buffer).ok()? {
            Event::Start(element) | Event::Empty(element) => see(&element),
            Event::Eof => return Some(()),
            _ => {}
        }
        buffer.clear();
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut all = element.attributes();
    let found = all.with_checks(false).flatten().find(|one| one.key.local_name().as_ref() == name.as_bytes())?;
    Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
}
