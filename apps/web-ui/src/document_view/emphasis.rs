//! Renders Markdown's emphasis. Only its `*` and `_` signs are hidden. Links, images, comments and HTML stay as they are
//! written, because they are part of the signed text.

use pulldown_cmark::{Event, Parser, Tag, TagEnd};

/// What can precede an opening sign. `;` ends an escaped quotation mark.
const BEFORE: &str = "([*_;“„«‘";

/// The number of signs that make a word both bold and italic.
const MAX_SIGNS: usize = 3;

/// Marks up the emphasis in escaped text. Text with marked changes keeps its signs, because they can be the change.
pub(super) fn emphasise(html: &str) -> String {
    if html.contains('<') || !html.contains(['*', '_']) {
        return html.to_owned();
    }
    // Markdown would read an indented line as code.
    let text = html.trim_start();
    let mut set = html.strip_suffix(text).unwrap_or_default().to_owned();
    let mut copied = 0;
    for (event, range) in Parser::new(text).into_offset_iter() {
        let (element, width, is_start) = match event {
            Event::Start(Tag::Emphasis) => ("em", 1, true),
            Event::End(TagEnd::Emphasis) => ("em", 1, false),
            Event::Start(Tag::Strong) => ("strong", 2, true),
            Event::End(TagEnd::Strong) => ("strong", 2, false),
            _ => continue,
        };
        let part = |from: usize, to: usize| text.get(from..to).unwrap_or_default();
        if !surrounds_words(part(0, range.start), part(range.start, range.end), part(range.end, text.len())) {
            continue;
        }
        let at = if is_start { range.start } else { range.end - width };
        let sign = format!("<span hidden>{}</span>", part(at, at + width));
        set += part(copied, at);
        set += &if is_start { format!("<{element}>{sign}") } else { format!("{sign}</{element}>") };
        copied = at + width;
    }
    set + text.get(copied..).unwrap_or_default()
}

/// Markdown also finds emphasis in `2*3*4`, in `*.csv,*.txt` and in addresses, where the signs carry meaning.
fn surrounds_words(before: &str, marked: &str, after: &str) -> bool {
    let first = marked.chars().take(MAX_SIGNS + 1).find(|c| !matches!(c, '*' | '_'));
    before.chars().next_back().is_none_or(|c| c.is_whitespace() || BEFORE.contains(c))
        && first.is_some_and(|c| c.is_alphanumeric() || "&([“„«‘§".contains(c))
        && !after.starts_with(char::is_alphanumeric)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(html: &str) -> String {
        let hidden = ["*", "**", "_", "__"].map(|sign| format!("<span hidden>{sign}</span>"));
        hidden.iter().fold(emphasise(html), |html, sign| html.replace(sign, ""))
    }

    #[test]
    fn emphasis_loses_only_its_signs() {
        assert_eq!(shown("    The **Data** stay _here_."), "    The <strong>Data</strong> stay <em>here</em>.");
        assert_eq!(shown("***All\nof it***"), "<em><strong>All\nof it</strong></em>");
    }

    #[test]
    fn signs_with_another_meaning_stay_visible() {
        for text in [
            "2*3*4 EUR",
            "5 *2*3 EUR",
            "*.csv,*.txt",
            "https://law.example/_terms_/",
            "[the terms](https://law.example/*a* 'title')",
            "[terms]: https://law.example",
            "![seal](https://law.example/seal.png)",
            "Signed: ____________",
            "**must <ins>not</ins>**",
        ] {
            assert_eq!(emphasise(text), text);
        }
    }
}
