//! Tests clause numbering derived from lists and styles.

use super::*;

/// Builds a multi-level list definition. Each level is given as its number format, text template and extra properties.
fn levels(id: u8, levels: &[(&str, &str, &str)]) -> String {
    let level = |(at, (form, text, more)): (usize, &(&str, &str, &str))| {
        format!(
            r#"<w:lvl w:ilvl="{at}"><w:start w:val="1"/><w:numFmt w:val="{form}"/>{more}<w:lvlText w:val="{text}"/></w:lvl>"#
        )
    };
    let levels: String = levels.iter().enumerate().map(level).collect();
    format!(r#"<w:abstractNum w:abstractNumId="{id}">{levels}</w:abstractNum>"#)
}

/// Builds a paragraph style with an optional list and level.
fn style(id: &str, base: &str, list: Option<u8>, level: Option<u8>) -> String {
    let value = |name: &str, value: Option<u8>| {
        value.map_or_else(String::new, |value| format!(r#"<w:{name} w:val="{value}"/>"#))
    };
    let numbering = value("ilvl", level) + &value("numId", list);
    let numbering = if numbering.is_empty() { numbering } else { format!("<w:numPr>{numbering}</w:numPr>") };
    format!(
        r#"<w:style w:type="paragraph" w:styleId="{id}"><w:name w:val="{id}"/><w:basedOn w:val="{base}"/><w:pPr>{numbering}</w:pPr></w:style>"#
    )
}

/// Imports a document whose paragraphs are each given as text, style and extra properties.
fn numbered(paragraphs: &[(&str, &str, &str)], styles: &str, lists: &str) -> FileText {
    let paragraph = |(text, style, more): &(&str, &str, &str)| {
        format!(r#"<w:p><w:pPr><w:pStyle w:val="{style}"/>{more}</w:pPr>{}</w:p>"#, run(text))
    };
    let part = |name: &str, content: String| (name.to_owned(), content);
    let file = archive(&[
        part("document", paragraphs.iter().map(paragraph).collect()),
        part("styles", styles.to_owned()),
        part("numbering", lists.to_owned()),
    ]);
    read(&file).unwrap()
}

#[test]
fn clauses_are_numbered_by_style() {
    let lists = levels(
        1,
        &[
            ("upperRoman", "Article %1", ""),
            ("decimalZero", "%1.%2", "<w:isLgl/>"),
            ("lowerLetter", "%1.%2(%3)", "<w:isLgl/>"),
        ],
    ) + &list(1, 1, "");
    let styles = [
        style("Article", "", Some(1), Some(0)),
        style("Clause", "", Some(1), Some(1)),
        style("Part", "Clause", None, Some(2)),
        style("Wide", "Clause", None, None),
        style("Plain", "Clause", Some(0), None),
    ]
    .concat();
    let off = r#"<w:numPr><w:numId w:val="0"/></w:numPr>"#;
    let found = numbered(
        &[
            ("Data", "Article", ""),
            ("First.", "Clause", ""),
            ("Part.", "Part", ""),
            ("Second.", "Wide", ""),
            ("No number.", "Plain", ""),
            ("None either.", "Clause", off),
            ("Third.", "Clause", ""),
        ],
        &styles,
        &lists,
    );
    assert_eq!(
        found.text,
        "Article I Data\n\n1.01 First.\n\n1.01(a) Part.\n\n1.02 Second.\n\nNo number.\n\nNone either.\n\n1.03 Third."
    );
    assert!(found.remarks.is_empty(), "{:?}", found.remarks);
}

#[test]
fn parent_number_in_different_format_is_reported() {
    let lists =
        levels(1, &[("upperRoman", "%1", ""), ("decimal", "%1.%2", "<w:isLgl/>"), ("lowerLetter", "%1.%2(%3)", "")])
            + &list(1, 1, "");
    let at = |level: u8| format!(r#"<w:numPr><w:ilvl w:val="{level}"/><w:numId w:val="1"/></w:numPr>"#);
    let found = numbered(&[("A", "", &at(0)), ("B", "", &at(1)), ("C", "", &at(2))], "", &lists);
    assert_eq!(found.text, "I A\n\n1.1 B\n\nI.1(a) C");
    assert!(found.remarks.concat().contains("“I.1(a)” under “1.1”"), "{:?}", found.remarks);
    let unknown = levels(1, &[("vietnameseCounting", "%1.", "")]) + &list(1, 1, "");
    let found = numbered(&[("A", "", &at(0))], "", &unknown);
    assert_eq!(found.text, "1. A");
    assert!(found.remarks.concat().contains("vietnameseCounting"), "{:?}", found.remarks);
}

#[test]
fn level_applies_only_to_its_linked_style() {
    let lists = levels(
        1,
        &[
            ("decimal", "%1.", r#"<w:pStyle w:val="Heading1"/>"#),
            ("decimal", "%1.%2", r#"<w:pStyle w:val="Heading2"/>"#),
        ],
    ) + &list(1, 1, "");
    let styles = [
        style("Heading1", "", Some(1), None),
        style("Heading2", "", Some(1), None),
        style("Narrow", "Heading2", None, None),
        style("Other", "", Some(1), None),
    ]
    .concat();
    let found = numbered(
        &[("A", "Heading1", ""), ("B", "Heading2", ""), ("C", "Other", ""), ("D", "Narrow", ""), ("E", "Heading1", "")],
        &styles,
        &lists,
    );
    assert_eq!(found.text, "1. A\n\n1.1 B\n\nC\n\n1.2 D\n\n2. E");
}

#[test]
fn levels_restart_as_list_definition_specifies() {
    let never = r#"<w:lvlRestart w:val="0"/>"#;
    let forms = [
        ("decimal", "%1.", ""),
        ("decimal", "Clause %2", never),
        ("lowerLetter", "(%3)", r#"<w:suff w:val="nothing"/>"#),
    ];
    let linked = r#"<w:abstractNum w:abstractNumId="2"><w:numStyleLink w:val="Legal"/></w:abstractNum>"#;
    let changed = r#"<w:lvlOverride w:ilvl="0"><w:lvl w:ilvl="0"><w:lvlText w:val="No. %1"/></w:lvl></w:lvlOverride>"#;
    let lists = [levels(1, &forms), linked.into(), list(1, 1, ""), list(2, 2, ""), list(3, 1, changed)].concat();
    let styles = r#"<w:style w:type="numbering" w:styleId="Legal"><w:pPr><w:numPr><w:numId w:val="1"/></w:numPr></w:pPr></w:style>"#;
    let at = |list: u8, level: u8| format!(r#"<w:numPr><w:ilvl w:val="{level}"/><w:numId w:val="{list}"/></w:numPr>"#);
    let places = [(1, 0), (1, 1), (1, 2), (1, 0), (1, 1), (1, 2), (2, 0), (3, 0)];
    let places = places.map(|(list, level)| at(list, level));
    let paragraphs = places.each_ref().map(|place| ("x", "", place.as_str()));
    assert_eq!(
        numbered(&paragraphs, styles, &lists).text.replace("\n\n", "|"),
        "1. x|Clause 1 x|(a)x|2. x|Clause 2 x|(a)x|1. x|No. 3 x"
    );
}

#[test]
fn heading_with_hidden_paragraph_mark_joins_next_paragraph() {
    let lists = definition(1, 1, "decimal", "%1.") + &list(1, 1, "");
    let hidden = "<w:vanish/><w:specVanish/>";
    let words = format!("<w:p>{}</w:p>", run(" Ada is the hospital."));
    let secret = "<w:r><w:rPr><w:vanish/></w:rPr><w:t>secret</w:t></w:r>";
    let body = [item(1, hidden, &run("Terms.")), words, item(1, "<w:vanish/>", secret), item(1, "", &run("Data"))];
    assert_eq!(read(&document(&body.concat(), &lists)).unwrap().text, "1. Terms. Ada is the hospital.\n\n2. Data");
}
