//! Tests the text imported from documents that mimic the output of word processors.

mod numbers;

use std::io::{Cursor, Write as _};

use zip::{ZipWriter, write::SimpleFileOptions};

use super::*;

#[test]
fn export_and_import_round_trip_exactly() {
    for text in [
        "1. Purpose <b>&\"\n2. Data\n\n§ 3\tEnds",
        "Loan of data\n\n1. Purpose\n\n1.1 Ada lends.\nIt is free.\n\n(a) rows\n(b) columns\n(ii) cells\n\n\n\n\nEnds",
        "Prices\n\n| May | 10 EUR |\n| June |  |\n\n| a | b |\n\n| 1 | The data stay in the clean room until they are removed. |",
        "يدفع 10,000 EUR.\n\nEnd\n",
        "a",
    ] {
        let file = write("trial", text, "contract trial 2.31").unwrap();
        let found = read(&file).unwrap();
        assert_eq!((found.text.as_str(), found.mark.as_str()), (text, "contract trial 2.31"));
    }
}

/// Builds a `.docx` file with the given body XML and list definitions.
fn document(body: &str, numbering: &str) -> Vec<u8> {
    archive(&[("document".into(), body.into()), ("numbering".into(), numbering.into())])
}

/// Builds a `.docx` file from the given parts.
fn archive(parts: &[(String, String)]) -> Vec<u8> {
    let parts = parts.iter().map(|(name, content)| {
        let xml = format!(r#"<w:{name} xmlns:w="w">{content}</w:{name}>"#);
        (format!("word/{name}.xml"), xml)
    });
    let parts: Vec<_> = parts.collect();
    let parts: Vec<_> = parts.iter().map(|(name, xml)| (name.as_str(), xml.as_str())).collect();
    package(&parts)
}

fn package(files: &[(&str, &str)]) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        archive.start_file(*name, SimpleFileOptions::default()).unwrap();
        archive.write_all(content.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

#[test]
fn deleted_text_is_omitted_and_lists_are_numbered() {
    let item = |level: u8, text: &str| {
        format!(
            r#"<w:p><w:pPr><w:numPr><w:ilvl w:val="{level}"/><w:numId w:val="7"/></w:numPr></w:pPr><w:r><w:t>{text}</w:t></w:r></w:p>"#
        )
    };
    let level = |at: u8, format: &str, text: &str| {
        format!(
            r#"<w:lvl w:ilvl="{at}"><w:start w:val="1"/><w:numFmt w:val="{format}"/><w:lvlText w:val="{text}"/></w:lvl>"#
        )
    };
    let lists = format!(
        r#"<w:abstractNum w:abstractNumId="3">{}{}</w:abstractNum><w:num w:numId="7"><w:abstractNumId w:val="3"/></w:num>"#,
        level(0, "decimal", "%1."),
        level(1, "lowerLetter", "%1.%2)")
    );
    let changed = "<w:p><w:r><w:t>Data stay</w:t></w:r><w:del><w:r><w:t> away</w:t></w:r></w:del><w:ins><w:r><w:t> here</w:t></w:r></w:ins></w:p>";
    let body = [item(0, "Purpose"), item(1, "Train"), item(1, "Test"), item(0, "Data"), changed.into()].concat();
    assert_eq!(
        read(&document(&body, &lists)).unwrap().text,
        "1. Purpose\n\n1.a) Train\n\n1.b) Test\n\n2. Data\n\nData stay here"
    );
}

fn run(text: &str) -> String {
    format!("<w:r><w:t>{text}</w:t></w:r>")
}

/// Builds a list paragraph. `end` holds the properties of its paragraph mark, such as a tracked deletion.
fn item(list: u8, end: &str, content: &str) -> String {
    format!(r#"<w:p><w:pPr><w:numPr><w:numId w:val="{list}"/></w:numPr><w:rPr>{end}</w:rPr></w:pPr>{content}</w:p>"#)
}

/// Builds a single-level list definition.
fn definition(id: u8, start: u32, format: &str, text: &str) -> String {
    format!(
        r#"<w:abstractNum w:abstractNumId="{id}"><w:lvl w:ilvl="0"><w:start w:val="{start}"/><w:numFmt w:val="{format}"/><w:lvlText w:val="{text}"/></w:lvl></w:abstractNum>"#
    )
}

/// Builds a list that refers to the given definition.
fn list(id: u8, definition: u8, change: &str) -> String {
    format!(r#"<w:num w:numId="{id}"><w:abstractNumId w:val="{definition}"/>{change}</w:num>"#)
}

#[test]
fn deleted_paragraph_does_not_affect_neighbours() {
    let lists = definition(1, 1, "decimal", "%1.") + &list(1, 1, "");
    let body = [
        item(1, "", &run("Purpose")),
        item(1, "<w:del/>", &format!("<w:del>{}</w:del>", run("Removed"))),
        item(1, "", &run("Data")),
        item(1, "<w:moveFrom/>", &format!("<w:moveFrom>{}</w:moveFrom>", run("Moved"))),
        item(1, "<w:del/>", &run("One ")),
        "<w:bookmarkEnd/>".into(),
        item(1, "", &run("sentence.")),
        item(1, "<w:del/>", &run("Prices:")),
        format!("<w:tbl><w:tr><w:tc><w:p>{}</w:p></w:tc></w:tr></w:tbl>", run("10 EUR")),
        item(1, "<w:moveFrom/>", ""),
    ]
    .concat();
    assert_eq!(
        read(&document(&body, &lists)).unwrap().text,
        "1. Purpose\n\n2. Data\n\n3. One sentence.\n\n4. Prices:\n\n10 EUR"
    );
}

#[test]
fn start_override_restarts_list_numbering() {
    let restart = r#"<w:lvlOverride w:ilvl="0"><w:startOverride w:val="1"/></w:lvlOverride>"#;
    let lists = [
        definition(1, 0, "decimal", "%1."),
        definition(2, 1, "lowerLetter", "(%1)"),
        list(1, 1, ""),
        list(2, 2, ""),
        list(3, 2, restart),
    ]
    .concat();
    let items = [(1, "A"), (2, "B"), (2, "C"), (1, "D"), (3, "E"), (3, "F"), (2, "G"), (0, "H"), (1, "I")];
    let body: String = items.iter().map(|(list, text)| item(*list, "", &run(text))).collect();
    assert_eq!(
        read(&document(&body, &lists)).unwrap().text,
        "0. A\n\n(a) B\n\n(b) C\n\n1. D\n\n(a) E\n\n(b) F\n\n(c) G\n\nH\n\n2. I"
    );
}

#[test]
fn note_with_several_references_appears_once() {
    let mark = |id: u8| format!(r#"<w:r><w:footnoteReference w:id="{id}"/></w:r>"#);
    let body = ["<w:p>", &run("a"), &mark(2), &run("b"), &mark(3), &run("c"), &mark(2), "</w:p>"].concat();
    let note = |id: u8, text: &str| format!(r#"<w:footnote w:id="{id}"><w:p>{}</w:p></w:footnote>"#, run(text));
    let notes = note(2, "One") + &note(3, "Two");
    let file = archive(&[("document".into(), body), ("footnotes".into(), notes)]);
    assert_eq!(read(&file).unwrap().text, "a[1]b[2]c[1]\n\n[1] One\n\n[2] Two");
}

#[test]
fn every_omission_is_reported() {
    let note = r#"<w:r><w:footnoteReference w:id="2"/></w:r>"#;
    let boxed = format!("<w:r><w:pict><w:txbxContent><w:p>{}</w:p></w:txbxContent></w:pict></w:r>", run("In a box"));
    let cell = |text: &str| format!("<w:tc><w:p>{}</w:p></w:tc>", run(text));
    let removed_end = "<w:pPr><w:rPr><w:del/></w:rPr></w:pPr>";
    let body = [
        format!("<w:p>{}{note}{boxed}</w:p>", run("Ada pays [3]")),
        format!("<w:tbl><w:tr>{}{}</w:tr><w:tr>{}{}</w:tr></w:tbl>", cell("May"), cell("10"), cell("June"), cell("20")),
        format!("<w:p>{removed_end}{}</w:p><w:p>{}</w:p>", run("One "), run("sentence.")),
        r#"<w:p><w:r><w:rPr><w:vanish/></w:rPr><w:t>secret</w:t></w:r><w:r><w:sym w:font="Wingdings" w:char="F0FE"/></w:r></w:p>"#.into(),
    ]
    .concat();
    let part = |name: &str, content: String| (name.to_owned(), content);
    let file = archive(&[
        part("document", body),
        part(
            "footnotes",
            format!(
                r#"<w:footnote w:id="0" w:type="separator"/><w:footnote w:id="2"><w:p>{}</w:p></w:footnote>"#,
                run("Without tax.")
            ),
        ),
        part("comments", format!(r#"<w:comment w:author="Lea"><w:p>{}</w:p></w:comment>"#, run("Why 10?"))),
        part("header1", format!("<w:p>{}</w:p>", run("Confidential"))),
        part("footer1", format!("<w:p>{}</w:p>", run("12"))),
    ]);
    let found = read(&file).unwrap();
    assert_eq!(
        found.text,
        "Ada pays [3][4]\n\nIn a box\n\n| May | 10 |\n| June | 20 |\n\nOne sentence.\n\n☑\n\n[4] Without tax."
    );
    let said = found.remarks.join("\n");
    for part in ["Footnotes were moved", "Each table row", "hidden text", "“Lea: Why 10?”", "omitted: “Confidential”."]
    {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert_eq!(found.remarks.len(), 6, "{said}");
}

#[test]
fn documents_exceeding_resource_limits_are_rejected() {
    let deep = "<w:p>".repeat(100_000) + &"</w:p>".repeat(100_000);
    let attributes: String = (0..100_000).map(|at| format!(" a{at}=''")).collect();
    for body in [deep, format!("<w:p{attributes}/>")] {
        assert!(read(&document(&body, "")).unwrap_err().contains("damaged"));
    }
    let lists = definition(1, 1_000_000_000, "decimal", &"%1".repeat(125)) + &list(1, 1, "");
    let long = document(&item(1, "", "").repeat(14_000), &lists);
    assert!(read(&long).unwrap_err().contains("too large"));
}

#[test]
fn namespaces_that_are_slow_to_resolve_are_rejected() {
    let nested = |prefixes: usize| {
        let declarations: String = (0..prefixes).map(|at| format!(" xmlns:n{at}='u'")).collect();
        let children = "<w:p xmlns:a='u'/>".repeat(25_000);
        read(&document(&format!("<w:body{declarations}>{children}</w:body>"), ""))
    };
    assert_eq!(nested(50).unwrap().text, "");
    assert!(nested(900).unwrap_err().contains("damaged"));
}

#[test]
fn unsupported_file_types_are_identified() {
    for (content, says) in [
        (b"%PDF-1.7".as_slice(), "PDF"),
        (b"<!DOCTYPE html><html>", "Save the document as .docx"),
        (b"<?xml version='1.0'?><office:document>", "Save the document as .docx"),
        (b"\xd0\xcf\x11\xe0\xa1", "old word processor"),
        (b"PK\x03\x04rest", "damaged"),
        (b"\xff\xd8\xff\xe0", "not a text file"),
        (b"Data\nZ\xfcrich", "Line 2 is not valid UTF-8"),
    ] {
        assert!(read(content).unwrap_err().contains(says));
    }
    let odt = package(&[("mimetype", "application/vnd.oasis.opendocument.text"), ("content.xml", "<a/>")]);
    assert!(read(&odt).unwrap_err().contains("LibreOffice documents (.odt)"));
    let sheet = package(&[("word/document.xml", "<workbook/>")]);
    assert!(read(&sheet).unwrap_err().contains("spreadsheet"));
    let name = "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes);
    let locked: Vec<u8> = b"\xd0\xcf\x11\xe0".iter().copied().chain(name).collect();
    assert!(read(&locked).unwrap_err().contains("password"));
    let wide: Vec<u8> = "\u{feff}§ 1\r\nZürich".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(read(&wide).unwrap().text, "§ 1\nZürich");
}

#[test]
fn struck_through_text_is_omitted_and_reported() {
    let looks = |property: &str, text: &str| {
        format!(r#"<w:r><w:rPr>{property}</w:rPr><w:t xml:space="preserve">{text}</w:t></w:r>"#)
    };
    let body = [
        item(
            1,
            "",
            &[
                looks("", "EUR "),
                looks("<w:strike/>", "5,000"),
                looks("", " 50,000 for "),
                looks("", "10"),
                looks(r#"<w:vertAlign w:val="superscript"/>"#, "6"),
                looks("", " rows"),
            ]
            .concat(),
        ),
        format!("<w:p>{}</w:p>", looks("<w:dstrike/>", "All of it.")),
        format!("<w:p>{}{}</w:p>", looks("", "Ada stays."), looks(r#"<w:rStyle w:val="Old"/>"#, " Birch goes.")),
    ]
    .concat();
    let styles = r#"<w:style w:type="character" w:styleId="Old"><w:rPr><w:strike/></w:rPr></w:style>"#;
    let lists = definition(1, 1, "decimal", "%1.") + &list(1, 1, "");
    let part = |name: &str, content: &str| (name.to_owned(), content.to_owned());
    let file = archive(&[part("document", &body), part("styles", styles), part("numbering", &lists)]);
    let found = read(&file).unwrap();
    assert_eq!(found.text, "1. EUR 50,000 for 10⁶ rows\n\nAda stays.");
    assert_eq!(
        found.remarks,
        ["Text formatted as strikethrough was omitted: “5,000” in 1., “All of it.”, “Birch goes.” in “Ada stays.”."]
    );
}

/// Builds a run that contains a field character of the given type.
fn field(kind: &str) -> String {
    format!(r#"<w:r><w:fldChar w:fldCharType="{kind}"/></w:r>"#)
}

fn instruction(text: &str) -> String {
    format!("<w:r><w:instrText>{text}</w:instrText></w:r>")
}

#[test]
fn fields_show_results_and_table_of_contents_is_omitted() {
    let within = |parts: &[String]| format!("<w:p>{}</w:p>", parts.concat());
    let [begin, separate, end] = ["begin", "separate", "end"].map(field);
    let page = [begin.clone(), instruction("PAGEREF _Toc1"), separate.clone(), run("3"), end.clone()].concat();
    let body = [
        within(&[begin.clone(), instruction("TOC \\o"), separate.clone(), run("1. Definitions"), page.clone()]),
        within(&[run("2. Data"), page]),
        within(std::slice::from_ref(&end)),
        within(&[
            run("As in "),
            begin.clone(),
            instruction("REF _Ref1 \\r"),
            separate.clone(),
            run("1.1"),
            end.clone(),
        ]),
        within(&[begin.clone(), instruction("LISTNUM"), end.clone(), run("rows")]),
    ]
    .concat();
    let found = read(&document(&body, "")).unwrap();
    assert_eq!(found.text, "As in 1.1\n\nrows");
    let said = found.remarks.join("\n");
    assert!(said.contains("table of contents was omitted") && said.contains("LISTNUM"), "{said}");
    // An unterminated table of contents is imported, because omitting it would drop the rest of the document.
    let open = within(&[begin, instruction("TOC"), separate, run("Contents")]) + &within(&[run("1. Purpose")]);
    assert_eq!(read(&document(&open, "")).unwrap().text, "Contents\n\n1. Purpose");
}

#[test]
fn merged_cells_keep_columns_aligned() {
    let cell = |columns: u8, text: &str| {
        format!(r#"<w:tc><w:tcPr><w:gridSpan w:val="{columns}"/></w:tcPr><w:p>{}</w:p></w:tc>"#, run(text))
    };
    let table = |rows: &[&[String]]| {
        let rows = rows.iter().map(|row| format!("<w:tr>{}</w:tr>", row.concat()));
        format!("<w:tbl>{}</w:tbl>", rows.collect::<String>())
    };
    let prices = table(&[
        &[cell(1, "Service"), cell(2, "Fee")],
        &[cell(1, ""), cell(1, "2026"), cell(1, "2027")],
        &[cell(1, "Storage"), cell(1, ""), cell(1, "10 EUR")],
    ]);
    let long = "The data stay in the clean room until they are removed.";
    let clauses = table(&[&[cell(1, "1.1"), cell(1, long)], &[cell(1, "1.2"), cell(1, long)]]);
    let inner = table(&[&[cell(1, "May"), cell(1, "10 EUR")]]);
    let around = format!("<w:tc><w:p>{}</w:p>{inner}</w:tc>", run("In a frame"));
    let frame = table(&[&[around, cell(1, "Beside it")]]);
    assert_eq!(
        read(&document(&(prices + &clauses + &frame), "")).unwrap().text,
        format!(
            "| Service | Fee |  |\n|  | 2026 | 2027 |\n| Storage |  | 10 EUR |\n\n1.1 {long}\n\n1.2 {long}\n\nIn a frame\n\n| May | 10 EUR |\n\nBeside it"
        )
    );
}

#[test]
fn parts_are_located_by_relationships() {
    let relationships = |all: &[(&str, &str)]| {
        let one = |(kind, target): &(&str, &str)| format!(r#"<Relationship Type="{kind}" Target="{target}"/>"#);
        format!("<Relationships>{}</Relationships>", all.iter().map(one).collect::<String>())
    };
    let strict = "http://purl.oclc.org/ooxml/officeDocument/relationships/";
    let file = package(&[
        ("_rels/.rels", &relationships(&[(&format!("{strict}officeDocument"), "/Word/document2.xml")])),
        (
            "word/_rels/document2.xml.rels",
            &relationships(&[
                (&format!("{strict}numbering"), "../lists/a%20b.xml"),
                (&format!("{strict}footer"), "foot.xml"),
            ]),
        ),
        ("word/document2.xml", &format!(r#"<w:document xmlns:w="w">{}</w:document>"#, item(1, "", &run("Fee")))),
        (
            "lists/a b.xml",
            &format!(
                r#"<w:numbering xmlns:w="w">{}{}</w:numbering>"#,
                definition(1, 1, "decimal", "%1."),
                list(1, 1, "")
            ),
        ),
        ("word/foot.xml", &format!(r#"<w:ftr xmlns:w="w"><w:p>{}</w:p></w:ftr>"#, run("Secret"))),
        ("word/header1.xml", "<unused/>"),
    ]);
    let found = read(&file).unwrap();
    assert_eq!(found.text, "1. Fee");
    assert_eq!(found.remarks, ["Headers and footers were omitted: “Secret”."]);
}
