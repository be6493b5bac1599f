//! Turns mutated XML into well-formed XML, which gets past the XML parser to the code that interprets it.

use std::collections::HashSet;

/// Keeps the valid names, attributes and text, and closes every element. Names lose their namespace prefixes.
pub(super) fn well_formed(xml: &str) -> String {
    let mut repaired = String::new();
    let mut open: Vec<String> = Vec::new();
    for piece in xml.split('<').skip(1) {
        let (tag, text) = piece.split_once('>').unwrap_or((piece, ""));
        let (name, attributes) = tag.split_once(' ').unwrap_or((tag, ""));
        let name = local_name(name);
        if tag.starts_with('/') {
            // The root stays open, because a document can have only one.
            let depth = open.iter().rposition(|element| *element == name);
            close(&mut open, depth.map_or(usize::MAX, |depth| depth.max(1)), &mut repaired);
        } else if !name.is_empty() {
            repaired += &format!("<{name}{}>", valid_attributes(attributes));
            open.push(name);
            if tag.ends_with('/') {
                let depth = (open.len() - 1).max(1);
                close(&mut open, depth, &mut repaired);
            }
        }
        if !open.is_empty() {
            repaired += &escape(text);
        }
    }
    close(&mut open, 0, &mut repaired);
    repaired
}

/// Closes elements until at most `depth` are open.
fn close(open: &mut Vec<String>, depth: usize, xml: &mut String) {
    for name in open.drain(depth.min(open.len())..).rev() {
        *xml += &format!("</{name}>");
    }
}

fn valid_attributes(text: &str) -> String {
    let mut names = HashSet::new();
    let mut attributes = String::new();
    let mut pieces = text.split('"');
    while let (Some(name), Some(value)) = (pieces.next(), pieces.next()) {
        let name = local_name(name);
        if !name.is_empty() && name != "xmlns" && names.insert(name.clone()) {
            attributes += &format!(" {name}=\"{}\"", escape(value));
        }
    }
    attributes
}

fn local_name(name: &str) -> String {
    let name = name.rsplit(':').next().unwrap_or_default();
    name.chars().filter(char::is_ascii_alphabetic).collect()
}

fn escape(text: &str) -> String {
    let is_invalid = |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || matches!(c, '\u{fffe}' | '\u{ffff}');
    text.replace(is_invalid, "").replace('&', "&amp;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_xml_becomes_well_formed() {
        assert_eq!(
            well_formed(r#"x<w:a><b w:v="1" v="2"/>&</c><d><e></d></a><f"#),
            r#"<a><b v="1"></b>&amp;<d><e></e></d><f></f></a>"#
        );
    }
}
