//! Fuzz target for the import and export of Word documents, which members receive from other parties.
//!
//! An input that starts with `===` is a list of parts, each after a line `=== NAME`, and can use `template::expand`.
//! The target puts the parts into a ZIP archive, so that the checksums are right. Any other input is a whole file.

mod repair;

use std::io::{Cursor, Write as _};

use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use crate::{Reach, mutate::Mutator, template};

/// The documented limit on the size of a part, which also bounds the text.
const MAX_TEXT_BYTES: usize = 16 << 20;

/// Maximum length of a text that is exported again, in bytes.
const MAX_EXPORTED_BYTES: usize = 2 << 10;

const MARK: &str = "contract study 2.31";

/// Imports the input, and exports and imports the resulting text. Most inputs have their XML repaired first. A rejected
/// input does not count as past the first checks, because the error does not tell how far the reader got.
///
/// # Panics
/// Panics if the text exceeds the limit, if compression changes it, or if exporting it loses or changes a word.
pub fn run(data: &[u8]) -> Reach {
    let mut mutator = Mutator::for_input(data);
    let imported = if data.starts_with(b"===") {
        let parts = parts(&template::expand(&String::from_utf8_lossy(data)), mutator.below(8) > 0);
        let imported = docx::read(&archive(&parts, CompressionMethod::Stored));
        if mutator.below(8) == 0 {
            assert_eq!(docx::read(&archive(&parts, CompressionMethod::Deflated)), imported);
        }
        imported
    } else {
        docx::read(data)
    };
    let Ok(imported) = imported else {
        return Reach::Stopped;
    };
    assert!(imported.text.len() <= MAX_TEXT_BYTES, "{} bytes", imported.text.len());
    if imported.text.len() <= MAX_EXPORTED_BYTES && mutator.below(4) == 0 {
        round_trip(&imported.text);
    }
    Reach::Accepted
}

fn round_trip(text: &str) {
    // XML cannot hold these characters, and the reader uses U+FFFC for note references.
    let is_lost = |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || ('\u{fffc}'..='\u{ffff}').contains(&c);
    let text = text.replace(is_lost, "");
    let file = docx::write("title", &text, MARK).expect("an archive");
    let imported = docx::read(&file).expect("an exported document");
    assert_eq!(imported.mark, MARK);
    assert!(imported.text.split_whitespace().eq(text.split_whitespace()), "{text:?} became {:?}", imported.text);
}

fn parts(input: &str, repairs: bool) -> Vec<(String, String)> {
    let parts = input.split("=== ").filter_map(|part| part.split_once('\n'));
    let part = |(name, xml): (&str, &str)| {
        let xml = if repairs { repair::well_formed(xml) } else { xml.to_owned() };
        (name.chars().take(100).collect(), xml)
    };
    parts.map(part).collect()
}

fn archive(parts: &[(String, String)], method: CompressionMethod) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(method);
    for (name, xml) in parts {
        // The writer refuses a repeated name.
        if archive.start_file(name.as_str(), options).is_ok() {
            archive.write_all(xml.as_bytes()).expect("a part");
        }
    }
    archive.finish().expect("an archive").into_inner()
}
