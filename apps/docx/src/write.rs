//! Exports text as a Word document with a title, headings and clauses. Importing the document yields the same text.

use itertools::Itertools;
use std::{
    collections::HashMap,
    io::{Cursor, Write as _},
};
use text_diff::text_table;
use zip::{ZipWriter, result::ZipError, write::SimpleFileOptions};

use super::{
    document,
    roles::{KINDS, Kind, Mark, NEXT_LINE_SUFFIX, Role},
};

const HEAD: &str = r#"<?xml version="1.0" encoding="UTF-8" standalone="yes"?>"#;

const TYPES: &str = r#"<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types"><Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/><Override PartName="/word/document.xml" ContentType="application/vnd.openxmlformats-officedocument.wordprocessingml.document.main+xml"/><Override PartName="/word/styles.xml" ContentType="application/vnd.openxmlformats-officedocument.wordprocessingml.styles+xml"/><Override PartName="/docProps/core.xml" ContentType="application/vnd.openxmlformats-package.core-properties+xml"/></Types>"#;

const RELATIONS: &str = r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="rId1" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/><Relationship Id="rId2" Type="http://schemas.openxmlformats.org/package/2006/relationships/metadata/core-properties" Target="docProps/core.xml"/></Relationships>"#;

const PARTS: &str = r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="rId1" Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/styles" Target="styles.xml"/></Relationships>"#;

const NAMESPACE: &str = r#"xmlns:w="http://schemas.openxmlformats.org/wordprocessingml/2006/main""#;

/// Page size and margins.
const PAGE: &str = r#"<w:sectPr><w:pgSz w:w="11906" w:h="16838"/><w:pgMar w:top="1418" w:right="1418" w:bottom="1418" w:left="1418" w:header="709" w:footer="709" w:gutter="0"/></w:sectPr>"#;

/// Exports text as a `.docx` file. `mark` lets [`read`](super::read) identify the draft that the file was exported
/// from.
pub fn write(title: &str, text: &str, mark: &str) -> Result<Vec<u8>, ZipError> {
    let properties = format!(
        r#"{HEAD}<cp:coreProperties xmlns:cp="http://schemas.openxmlformats.org/package/2006/metadata/core-properties" xmlns:dc="http://purl.org/dc/elements/1.1/"><dc:title>{}</dc:title><dc:identifier>{}</dc:identifier></cp:coreProperties>"#,
        escape_xml(title),
        escape_xml(mark)
    );
    let styled = archive(&properties, &styled_paragraphs(text))?;
    let comes_back = document::read(&styled).is_ok_and(|read| read.text == text);
    if comes_back {
        return Ok(styled);
    }
    // Importing the styled document would not reproduce `text` exactly, so export unformatted paragraphs instead.
    let plain = text.split("\n\n").map(|block| paragraph(TEXT, block));
    archive(&properties, &plain.collect::<String>())
}

const TEXT: Role = Role { kind: Kind::Text, is_next_line: false };

fn archive(properties: &str, body: &str) -> Result<Vec<u8>, ZipError> {
    let document = format!("{HEAD}<w:document {NAMESPACE}><w:body>{body}{PAGE}</w:body></w:document>");
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in [
        ("[Content_Types].xml", format!("{HEAD}{TYPES}").as_str()),
        ("_rels/.rels", &format!("{HEAD}{RELATIONS}")),
        ("docProps/core.xml", properties),
        ("word/document.xml", &document),
        ("word/_rels/document.xml.rels", &format!("{HEAD}{PARTS}")),
        ("word/styles.xml", &styles()),
    ] {
        archive.start_file(name, SimpleFileOptions::default())?;
        archive.write_all(content.as_bytes())?;
    }
    Ok(archive.finish()?.into_inner())
}

/// Returns the XML style definition for each paragraph kind, in order.
fn styles() -> String {
    let style = |(kind, id, name): &(Kind, &str, &str)| {
        // Spacing is in twentieths of a point, and font sizes are in half-points.
        let (paragraph, run) = match kind {
            Kind::Title => (r#"<w:keepNext/><w:spacing w:before="0" w:after="240"/>"#, r#"<w:b/><w:sz w:val="36"/>"#),
            Kind::Heading => (
                r#"<w:keepNext/><w:tabs><w:tab w:val="left" w:pos="709"/></w:tabs><w:spacing w:before="360"/><w:ind w:left="709" w:hanging="709"/><w:outlineLvl w:val="0"/>"#,
                r#"<w:b/><w:sz w:val="25"/>"#,
            ),
            Kind::Text => ("", ""),
            Kind::Clause => (r#"<w:ind w:left="709" w:hanging="709"/>"#, ""),
            Kind::Part => (r#"<w:ind w:left="1276" w:hanging="567"/>"#, ""),
            Kind::Detail => (r#"<w:ind w:left="1843" w:hanging="567"/>"#, ""),
        };
        format!(
            r#"<w:style w:type="paragraph" w:customStyle="1" w:styleId="{id}"><w:name w:val="{name}"/><w:basedOn w:val="Normal"/><w:qFormat/><w:pPr>{paragraph}</w:pPr><w:rPr>{run}</w:rPr></w:style><w:style w:type="paragraph" w:customStyle="1" w:styleId="{id}Line"><w:name w:val="{name}{NEXT_LINE_SUFFIX}"/><w:basedOn w:val="{id}"/><w:pPr><w:spacing w:before="40"/></w:pPr></w:style>"#
        )
    };
    let styles: String = KINDS.iter().map(style).collect();
    format!(
        r#"{HEAD}<w:styles {NAMESPACE}><w:docDefaults><w:rPrDefault><w:rPr><w:rFonts w:ascii="Cambria" w:hAnsi="Cambria" w:eastAsia="Cambria" w:cs="Times New Roman"/><w:sz w:val="22"/><w:szCs w:val="22"/></w:rPr></w:rPrDefault><w:pPrDefault><w:pPr><w:spacing w:before="140" w:after="0" w:line="288" w:lineRule="auto"/></w:pPr></w:pPrDefault></w:docDefaults><w:style w:type="paragraph" w:default="1" w:styleId="Normal"><w:name w:val="Normal"/></w:style>{styles}</w:styles>"#
    )
}

/// Converts text to XML paragraphs, each with the style for its kind.
fn styled_paragraphs(text: &str) -> String {
    let headlines = headlines(text);
    let mut xml = String::new();
    for block in text.split("\n\n") {
        if let Some(rows) = rows(block) {
            xml += &table_xml(&rows, text_diff::is_right_to_left(block) == Some(true));
            continue;
        }
        let mut lines = Vec::new();
        let mut is_next_line = false;
        for line in block.split('\n') {
            // An unnumbered line continues the preceding clause.
            if Mark::parse(line).is_some() && !lines.is_empty() {
                xml += &paragraph(role(&lines, is_next_line, &headlines), &lines.join("\n"));
                lines.clear();
                is_next_line = true;
            }
            lines.push(line);
        }
        xml += &paragraph(role(&lines, is_next_line, &headlines), &lines.join("\n"));
    }
    xml
}

/// Maps the title and heading lines of `text` to their paragraph kinds.
fn headlines(text: &str) -> HashMap<&str, Kind> {
    let clauses = text_diff::clauses(text);
    let roles = text_diff::roles(&clauses);
    let headlines = clauses.iter().zip(roles).filter_map(|(clause, role)| {
        let kind = match role {
            text_diff::Role::Title => Kind::Title,
            text_diff::Role::Heading { .. } => Kind::Heading,
            text_diff::Role::Clause => return None,
        };
        Some((text_diff::first_line(clause.text), kind))
    });
    headlines.collect()
}

/// Determines a paragraph's role from its number and from whether it is a title or heading.
fn role(lines: &[&str], is_next_line: bool, headlines: &HashMap<&str, Kind>) -> Role {
    let first = lines.first().copied().unwrap_or_default();
    let mark = Mark::parse(first);
    let words = mark.and_then(|mark| first.get(mark.length..)).unwrap_or(first);
    let headline = headlines.get(first.trim()).or_else(|| headlines.get(words.trim()));
    let headline = headline.filter(|_| lines.len() == 1 && !is_next_line);
    let kind = match (mark.map(|mark| mark.kind), headline) {
        (None | Some(Kind::Clause), Some(headline)) => *headline,
        (mark, _) => mark.unwrap_or(Kind::Text),
    };
    Role { kind, is_next_line }
}

/// Parses a block of text into table cells, or returns `None` if the block is not a table.
fn rows(block: &str) -> Option<Vec<Vec<&str>>> {
    let rows: Vec<Vec<&str>> = block.split('\n').map(text_table::cells).collect::<Option<_>>()?;
    let columns = rows.first()?.len();
    rows.iter().all(|row| row.len() == columns).then_some(rows)
}

/// Returns the XML for a table, followed by an empty paragraph that separates it from any next table.
fn table_xml(rows: &[Vec<&str>], is_rtl: bool) -> String {
    let cell = |text: &&str| format!("<w:tc><w:tcPr/><w:p>{}</w:p></w:tc>", run(&text.replace(r"\|", "|"), is_rtl));
    let row = |row: &Vec<&str>| format!("<w:tr>{}</w:tr>", row.iter().map(cell).collect::<String>());
    let columns = "<w:gridCol/>".repeat(rows.first().map_or(0, Vec::len));
    let direction = if is_rtl { "<w:bidiVisual/>" } else { "" };
    let border = |side: &str| format!(r#"<w:{side} w:val="single" w:sz="4" w:space="0" w:color="A0A0A0"/>"#);
    let borders: String = ["top", "left", "bottom", "right", "insideH", "insideV"].map(border).concat();
    format!(
        r#"<w:tbl><w:tblPr>{direction}<w:tblW w:w="5000" w:type="pct"/><w:tblBorders>{borders}</w:tblBorders></w:tblPr><w:tblGrid>{columns}</w:tblGrid>{}</w:tbl><w:p/>"#,
        rows.iter().map(row).collect::<String>()
    )
}

fn paragraph(role: Role, text: &str) -> String {
    let is_rtl = text_diff::is_right_to_left(text) == Some(true);
    let direction = if is_rtl { "<w:bidi/>" } else { "" };
    let id = KINDS.iter().find(|(kind, ..)| *kind == role.kind).map_or("", |(_, id, _)| id);
    let line = if role.is_next_line { "Line" } else { "" };
    // Put a tab after the clause number to give it a hanging indent.
    let hung = Mark::parse(text).filter(|_| role.has_mark());
    let hung = hung.and_then(|mark| Some(format!("{}\t{}", text.get(..mark.length)?, text.get(mark.length + 1..)?)));
    format!(
        r#"<w:p><w:pPr><w:pStyle w:val="{id}{line}"/>{direction}</w:pPr>{}</w:p>"#,
        run(hung.as_deref().unwrap_or(text), is_rtl)
    )
}

fn run(text: &str, is_rtl: bool) -> String {
    let line = |line: &str| {
        line.split('\t').map(|part| format!(r#"<w:t xml:space="preserve">{}</w:t>"#, escape_xml(part))).join("<w:tab/>")
    };
    let lines = text.split('\n').map(line).join("<w:br/>");
    let direction = if is_rtl { "<w:rPr><w:rtl/></w:rPr>" } else { "" };
    format!("<w:r>{direction}{lines}</w:r>")
}

/// Escapes text for XML, replacing the control characters that XML does not allow.
fn escape_xml(text: &str) -> String {
    let mut xml = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            c if c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}') => xml.push('\u{fffd}'),
            c => xml.push(c),
        }
    }
    xml
}
