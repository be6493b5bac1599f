//! Writes a clause's [blocks](Block) as HTML. All text is escaped, and no element is a link or loads anything.

use std::{ops::Range, time::Duration};

use itertools::{EitherOrBoth, Itertools};
use similar::{Algorithm, capture_diff_slices_deadline};
use text_diff::{Block, BlockKind, Clause, Role, StyledText};

use super::{
    TimeLimit,
    word_diff::{inline, inline_with, mark_html},
};
use crate::text::escape;

/// Time limit for pairing the blocks of one clause.
const TIMEOUT: Duration = Duration::from_millis(20);

/// A block with its cells as HTML.
struct HtmlBlock {
    kind: BlockKind,
    is_quoted: bool,
    cells: Vec<String>,
}

/// Renders a clause. `tag` is the element that marks all its words, if any.
pub(super) fn typeset(clause: &Clause<'_>, tag: Option<&str>) -> String {
    lay_out(&clause.blocks.iter().map(|block| HtmlBlock::new(block, tag)).collect_vec(), clause.role)
}

/// Renders a clause with its changes marked. Each table row and list item is compared separately.
pub(super) fn typeset_change(before: &Clause<'_>, after: &Clause<'_>, limit: TimeLimit) -> String {
    let deadline = Some(limit.within(TIMEOUT));
    let (mut old, mut new) = (before.blocks.iter(), after.blocks.iter());
    let mut blocks = Vec::new();
    for change in capture_diff_slices_deadline(Algorithm::Patience, &before.blocks, &after.blocks, deadline) {
        let removed = old.by_ref().take(change.old_range().len());
        for pair in removed.zip_longest(new.by_ref().take(change.new_range().len())) {
            match pair {
                EitherOrBoth::Both(old, new) if shape(old) == shape(new) => {
                    let cells = old.cells.iter().zip(&new.cells).map(|(old, new)| changed_cell(old, new, limit));
                    blocks.push(HtmlBlock { kind: new.kind, is_quoted: new.is_quoted, cells: cells.collect() });
                }
                other => {
                    let (old, new) = other.left_and_right();
                    blocks.extend(old.map(|old| HtmlBlock::new(old, Some("del"))));
                    blocks.extend(new.map(|new| HtmlBlock::new(new, Some("ins"))));
                }
            }
        }
    }
    let html = lay_out(&blocks, after.role);
    if has_marks(&html) || before.text == after.text {
        return html;
    }
    // Only Markdown's signs have changed, so they are shown.
    Some(inline(before.text, after.text, limit)).filter(|source| has_marks(source)).unwrap_or(html)
}

impl HtmlBlock {
    fn new(block: &Block, tag: Option<&str>) -> Self {
        let cell = |cell: &StyledText| {
            let html = styled(cell, 0..cell.text.len());
            tag.map(|tag| mark_html(tag, &html)).unwrap_or(html)
        };
        Self { kind: block.kind, is_quoted: block.is_quoted, cells: block.cells.iter().map(cell).collect() }
    }

    /// Renders any block but a row. `role` says whether the block is also a plain title or heading.
    fn html(&self, role: Role) -> String {
        let words = match self.cells.as_slice() {
            [marker, words] => format!(r#"<span class="n">{marker}</span>{words}"#),
            cells => cells.concat(),
        };
        let heading = match (role, self.kind) {
            (Role::Title, _) => "title",
            (Role::Heading { level: 2.. }, _) | (_, BlockKind::Heading { level: 3.. }) => "head sub",
            (Role::Heading { .. }, _) | (_, BlockKind::Heading { .. }) => "head",
            _ => "",
        };
        match self.kind {
            BlockKind::Code => format!(r#"<code class="fenced">{words}</code>"#),
            BlockKind::Rule if !has_marks(&words) => r#"<span class="rule" role="separator"></span>"#.to_owned(),
            kind if !heading.is_empty() => {
                let hangs = if matches!(kind, BlockKind::Item { .. }) { " item in0" } else { "" };
                format!(r#"<span class="{heading}{hangs}" role="heading" aria-level="3">{words}</span>"#)
            }
            BlockKind::Item { level, .. } => format!(r#"<span class="item in{level}">{words}</span>"#),
            _ => words + "\n",
        }
    }
}

fn lay_out(blocks: &[HtmlBlock], role: Role) -> String {
    let is_table = |one: &HtmlBlock, next: &HtmlBlock| one.kind == BlockKind::Row && next.kind == BlockKind::Row;
    let mut html = String::new();
    for (at, group) in blocks.chunk_by(is_table).enumerate() {
        let Some(first) = group.first() else { continue };
        let part = match first.kind {
            BlockKind::Row => table(group),
            _ => first.html(if at == 0 { role } else { Role::Clause }),
        };
        html += &if first.is_quoted { format!(r#"<span class="quoted">{part}</span>"#) } else { part };
    }
    html.trim_end_matches('\n').to_owned()
}

fn table(rows: &[HtmlBlock]) -> String {
    // A browser need not display the cells beyond the first row's last column.
    let columns = rows.iter().map(|row| row.cells.len()).max().unwrap_or_default();
    let row = |row: &HtmlBlock| {
        let mut cells = row.cells.iter().map(String::as_str).pad_using(columns, |_| "");
        format!("<span><span>{}</span></span>", cells.join("</span><span>"))
    };
    format!(r#"<span class="columns">{}</span>"#, rows.iter().map(row).join(""))
}

/// Two blocks of the same shape can be compared cell by cell.
fn shape(block: &Block) -> (BlockKind, bool, usize) {
    (block.kind, block.is_quoted, block.cells.len())
}

fn changed_cell(old: &StyledText, new: &StyledText, limit: TimeLimit) -> String {
    if old.text == new.text {
        return styled(new, 0..new.text.len());
    }
    let mut end = 0;
    inline_with(&old.text, &new.text, limit, |words| {
        end += words.len();
        styled(new, end - words.len()..end)
    })
}

fn styled(text: &StyledText, range: Range<usize>) -> String {
    let runs = text.runs(range).map(|(style, words)| {
        let tags = [(style.is_code, "code"), (style.is_strong, "strong"), (style.is_emphasised, "em")];
        let tags = tags.into_iter().filter(|(is_set, _)| *is_set);
        tags.fold(escape(words), |html, (_, tag)| format!("<{tag}>{html}</{tag}>"))
    });
    runs.collect()
}

fn has_marks(html: &str) -> bool {
    html.contains("<ins>") || html.contains("<del>")
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use text_diff::clauses;

    use super::*;

    fn html(text: &str) -> String {
        clauses(text).iter().map(|clause| typeset(clause, None)).collect()
    }

    fn changed(before: &str, after: &str) -> String {
        typeset_change(&clauses(before)[0], &clauses(after)[0], TimeLimit(Instant::now() + Duration::from_secs(3600)))
    }

    #[test]
    fn markdown_is_rendered() {
        for (text, expected) in [
            ("The **Data** stay _in_ `zurich`.", "The <strong>Data</strong> stay <em>in</em> <code>zurich</code>."),
            ("### eIDAS", r#"<span class="head sub" role="heading" aria-level="3">eIDAS</span>"#),
            ("Fees\n====", r#"<span class="head" role="heading" aria-level="3">Fees</span>"#),
            ("---", r#"<span class="rule" role="separator"></span>"#),
            ("> It stays.", "<span class=\"quoted\">It stays.\n</span>"),
            ("```\n# A *b*\n\nc\n```", "<code class=\"fenced\"># A *b*\n\nc</code>"),
        ] {
            assert_eq!(html(text), expected);
        }
    }

    #[test]
    fn signed_text_never_becomes_a_link_an_image_or_markup() {
        let text = "[a](https://law.example) ![b](c.png) <https://law.example> <b>d</b> <!-- e --> &amp;";
        assert_eq!(html(text), escape(text));
    }

    #[test]
    fn sub_clauses_get_hanging_markers() {
        assert_eq!(
            html("1. The parties:\n(a) agree\n    on this\n(ii) sign"),
            "The parties:\n<span class=\"item in1\"><span class=\"n\">(a) </span>agree\n    on this</span>\
             <span class=\"item in2\"><span class=\"n\">(ii) </span>sign</span>"
        );
        assert_eq!(html("1.1 Data"), r#"<span class="item in0"><span class="n">1.1 </span>Data</span>"#);
    }

    #[test]
    fn blanks_cannot_push_signed_words_out_of_sight() {
        let html = html(&format!("| Sale |\n|-|\n| Forbidden{}unless Ada agrees |", "\u{a0}".repeat(900)));
        assert!(html.contains("<span>Forbidden [900 blanks] unless Ada agrees</span>"), "{html}");
    }

    #[test]
    fn changed_words_keep_their_emphasis() {
        assert_eq!(
            changed("The host **may** sell rows.", "The host **must not** sell rows."),
            "The host <del>may</del> <ins><strong>must not</strong></ins> sell rows."
        );
        assert_eq!(changed("It may sell.", "It *may* sell."), "It <del>may</del> <ins>*may*</ins> sell.");
    }

    #[test]
    fn changed_rows_stay_in_their_table() {
        let short = "| Fee | Due |\n|-|-|\n| 10 | May |";
        let long = format!("{short}\n| 20 | June |");
        for (html, tag) in [(changed(short, &long), "ins"), (changed(&long, short), "del")] {
            let row = format!("<span><span><{tag}>20</{tag}></span><span><{tag}>June</{tag}></span></span></span>");
            assert!(html.ends_with(&row) && !html.contains('|'), "{html}");
        }
        let html = changed(short, &short.replace("10", "15"));
        assert!(html.contains("<span><del>10</del> <ins>15</ins></span><span>May</span>"), "{html}");
    }

    #[test]
    fn item_with_another_indentation_is_marked() {
        let html = changed("1. It may\n- copy\n  - sell", "1. It may\n- copy\n- sell");
        assert!(html.contains("<del>sell</del>") && html.contains("<ins>sell</ins>"), "{html}");
    }

    #[test]
    fn long_runs_of_signs_are_laid_out_in_linear_time() {
        let [bars, blanks, stars] = ["|", " ", "*"].map(|sign| sign.repeat(200_000));
        for text in [format!("| {bars} |{blanks}\nx"), format!("{stars}a{stars}")] {
            assert!(html(&text).len() < text.len() + 200);
        }
    }
}
