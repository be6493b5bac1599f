//! Converts formulas to single-line text (Office Math, ISO/IEC 29500-1 section 22.1).

use roxmltree::Node;

use super::{
    inner, named,
    styles::Position::{Line, Lowered, Raised},
    value,
    words::ParagraphBuilder,
};

/// Converts a formula to plain text, such as `x²`, `(a + b)/c` or `√(x)`.
pub(super) fn text(node: Node<'_, '_>) -> String {
    let mut words = ParagraphBuilder::default();
    write(node, &mut words);
    words.finish().text
}

fn write(node: Node<'_, '_>, words: &mut ParagraphBuilder) {
    for child in node.children().filter(Node::is_element) {
        element(child, words);
    }
}

fn element(node: Node<'_, '_>, words: &mut ParagraphBuilder) {
    let part = |name: &str| inner(node, name).map(text).unwrap_or_default();
    let property = |name: &str| {
        let found = node.children().find(|child| child.tag_name().name().ends_with("Pr"))?;
        value(found, name)
    };
    match node.tag_name().name() {
        "t" => words.push(node.text().unwrap_or_default(), Line),
        "del" | "moveFrom" | "rPr" | "ctrlPr" => {}
        name if name.ends_with("Pr") => {}
        "sSup" | "sSub" | "sSubSup" => {
            words.push(&parenthesise(part("e")), Line);
            words.push(&part("sub"), Lowered);
            words.push(&part("sup"), Raised);
        }
        "f" => words.push(&format!("{}/{}", parenthesise(part("num")), parenthesise(part("den"))), Line),
        "rad" => {
            words.push(&part("deg"), Raised);
            words.push(&format!("√({})", part("e")), Line);
        }
        "d" => {
            let parts: Vec<String> = named(node.children(), "e").map(text).collect();
            let inner = parts.join(property("sepChr").unwrap_or("|"));
            let begin = property("begChr").unwrap_or("(");
            words.push(&format!("{begin}{inner}{}", property("endChr").unwrap_or(")")), Line);
        }
        "nary" => {
            words.push(property("chr").unwrap_or("∫"), Line);
            let limit = |sign: char, limit: String| match limit.is_empty() {
                true => limit,
                false => format!("{sign}({limit})"),
            };
            let limits = limit('_', part("sub")) + &limit('^', part("sup"));
            words.push(&format!("{limits} {}", part("e")), Line);
        }
        "mr" => {
            write(node, words);
            words.push("; ", Line);
        }
        _ => write(node, words),
    }
}

/// Wraps a subexpression in parentheses if it has more than one term.
fn parenthesise(part: String) -> String {
    let is_one = part.chars().all(|c| c.is_alphanumeric() || ".,".contains(c));
    let has_brackets = part.starts_with('(') && part.ends_with(')') && part.matches('(').count() == 1;
    if is_one || has_brackets { part } else { format!("({part})") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    #[test]
    fn formulas_are_converted_to_single_line() {
        let run = |text: &str| format!("<r><t>{text}</t></r>");
        let power = |base: &str, power: &str| format!("<sSup><e>{}</e><sup>{}</sup></sSup>", run(base), run(power));
        for (formula, expected) in [
            (run("5 · ") + &power("10", "6"), "5 · 10⁶"),
            (power("a + b", "2"), "(a + b)²"),
            (format!("<f><num>{}</num><den>{}</den></f>", run("a + b"), run("2")), "(a + b)/2"),
            (format!("<rad><radPr/><deg/><e>{}</e></rad>", run("x")), "√(x)"),
            (format!(r#"<d><dPr><begChr val="["/><endChr val="]"/></dPr><e>{}</e></d>"#, run("x")), "[x]"),
            (
                format!(
                    r#"<nary><naryPr><chr val="∑"/></naryPr><sub>{}</sub><sup>{}</sup><e>{}</e></nary>"#,
                    run("i=1"),
                    run("n"),
                    run("x")
                ),
                "∑_(i=1)^(n) x",
            ),
        ] {
            let xml = format!("<oMath>{formula}</oMath>");
            assert_eq!(text(parse(&xml).unwrap().root_element()), expected);
        }
    }
}
