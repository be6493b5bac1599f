//! Lays out a clause: its heading, the hanging markers of its sub-clauses, and its tables. No character is added,
//! removed or moved, so the user sees exactly the text that is signed. Only a heading's Markdown mark is hidden.

use text_diff::text_table;
use text_diff::{Mark, Role, mark};

/// Maximum number of table columns that fit on a phone screen.
const MAX_NARROW_COLUMNS: usize = 4;

/// HTML elements that mark changes within a clause.
const MARKUP: [&str; 3] = ["ins", "del", "mark"];

/// Lays out the clauses of a document in order.
#[derive(Debug, Default)]
pub(super) struct Typesetter {
    /// Letter of the previous sub-clause. It disambiguates `(i)`, which is a letter after `(h)` and a Roman numeral
    /// otherwise.
    letter: Option<char>,
}

impl Typesetter {
    /// Lays out one clause. `html` is the escaped clause text, which may contain change markup.
    pub(super) fn set(&mut self, html: &str, role: Role) -> String {
        let lines: Vec<&str> = html.split_inclusive('\n').collect();
        if !lines.iter().all(|line| has_balanced_markup(line)) {
            return html.to_owned();
        }
        let mut set = String::with_capacity(html.len() + 64);
        let mut rest = lines.as_slice();
        let class = match role {
            Role::Title => Some("title"),
            Role::Heading { level: 0 | 1 } => Some("head"),
            Role::Heading { .. } => Some("head sub"),
            Role::Clause => None,
        };
        if let (Some(class), Some((first, below))) = (class, rest.split_first()) {
            let (heading, hangs) = match parse_hanging_item(first) {
                Some(item) => (item.html, " item in0"),
                None => (hide_heading_mark(first), ""),
            };
            set += &format!(r#"<span class="{class}{hangs}" role="heading" aria-level="3">{heading}</span>"#);
            rest = below;
        }
        while let Some((first, below)) = rest.split_first() {
            let rows = count_table_rows(rest);
            if rows > 0 {
                let (rows, below) = rest.split_at(rows);
                set += &render_table(rows);
                rest = below;
                continue;
            }
            rest = below;
            let Some(item) = parse_hanging_item(first) else {
                set += first;
                continue;
            };
            // A sub-clause continues until the next sub-clause or table.
            let more = (0..rest.len()).take_while(|at| {
                let lines = rest.get(*at..).unwrap_or_default();
                lines.first().is_some_and(|line| parse_hanging_item(line).is_none()) && count_table_rows(lines) == 0
            });
            let (own, below) = rest.split_at(more.count());
            let level = self.level(&item);
            set += &format!(r#"<span class="item in{level}">{}{}</span>"#, item.html, own.concat());
            rest = below;
        }
        set
    }

    /// Returns the nesting level of a sub-clause, taking the preceding sub-clauses into account.
    fn level(&mut self, item: &HangingItem) -> usize {
        let before = self.letter;
        let is_next = |letter: char| before.is_some_and(|before| u32::from(before) + 1 == u32::from(letter));
        let is_letter = item.letter.is_some_and(is_next);
        match item.level {
            2 if !is_letter => 2,
            0 => 0,
            _ => {
                self.letter = item.letter;
                1
            }
        }
    }
}

/// Splits a heading into its Markdown mark, such as `## `, and its words.
pub(super) fn split_heading_mark(line: &str) -> (&str, &str) {
    let words = line.trim_start_matches('#').strip_prefix(' ');
    let length = words.filter(|_| line.starts_with('#')).map_or(0, |words| line.len() - words.len());
    line.split_at(length)
}

fn hide_heading_mark(html: &str) -> String {
    match split_heading_mark(html) {
        ("", words) => words.to_owned(),
        (mark, words) => format!("<span hidden>{mark}</span>{words}"),
    }
}

/// A line that starts with a sub-clause marker, such as `(a)`.
struct HangingItem {
    /// The line as HTML, with the marker in its own element.
    html: String,
    level: usize,
    /// The marker's letter, if it contains exactly one.
    letter: Option<char>,
}

fn parse_hanging_item(line: &str) -> Option<HangingItem> {
    let Mark { length, level } = mark(line)?;
    let (sign, words) = line.split_at_checked(length)?;
    // Do not treat the line as a sub-clause if its marker, such as `(a)`, contains diff markup. That happens when the
    // whitespace after the marker changed.
    if sign.contains('<') {
        return None;
    }
    let mut letters = sign.chars().filter(char::is_ascii_alphabetic);
    let letter = letters.next().filter(|_| letters.next().is_none());
    Some(HangingItem { html: format!(r#"<span class="n">{sign}</span>{words}"#), level, letter })
}

/// Renders table rows with aligned columns. A table with many columns scrolls horizontally.
fn render_table(rows: &[&str]) -> String {
    let row = |line: &&str| {
        let cells = cells(line).into_iter().map(|cell| format!("<span>{cell}</span>"));
        format!("<span>{}</span>", cells.collect::<String>())
    };
    let table = format!(r#"<span class="columns">{}</span>"#, rows.iter().map(row).collect::<String>());
    let is_wide = rows.first().is_some_and(|row| cells(row).len() > MAX_NARROW_COLUMNS);
    if is_wide { format!(r#"<span class="wide" tabindex="0">{table}</span>"#) } else { table }
}

/// Returns `true` if every change-markup element that opens in the HTML fragment also closes in it.
fn has_balanced_markup(html: &str) -> bool {
    MARKUP.iter().all(|name| {
        let begins = html.matches(&format!("<{name}>")).count();
        begins == html.matches(&format!("</{name}>")).count()
    }) && !html.trim_start().starts_with("</")
}

/// Counts the leading lines that form a table. A table is either at least one row with `|` between its cells, or at
/// least two rows whose columns are separated by tabs or multiple spaces.
fn count_table_rows(lines: &[&str]) -> usize {
    let Some(first) = lines.first().map(|line| cells(line)).filter(|cells| cells.len() > 1) else {
        return 0;
    };
    let is_row = |line: &&&str| {
        let own = cells(line);
        let has_tabs = line.trim().contains('\t');
        own.len() > 1 && (has_tabs || own.len() == first.len()) && own.iter().all(|cell| has_balanced_markup(cell))
    };
    let rows = lines.iter().take_while(is_row).count();
    let has_bars = lines.first().is_some_and(|line| text_table::cells(line).is_some());
    if rows > 1 || has_bars { rows } else { 0 }
}

/// Splits a line into cells, breaking after the whitespace between columns. Two spaces after a sentence do not count as
/// a separator.
fn cells(line: &str) -> Vec<&str> {
    if text_table::cells(line).is_some() {
        return text_table::with_bars(line);
    }
    let mut cells = Vec::new();
    let mut start = 0;
    let mut blanks = 0;
    let mut has_tab = false;
    let mut last = None;
    for (at, c) in line.char_indices() {
        match c {
            '\t' | ' ' => {
                blanks += 1;
                has_tab |= c == '\t';
                continue;
            }
            '\n' => break,
            _ => {}
        }
        let is_sentence = last.is_some_and(|c| ".:?!".contains(c));
        if last.is_some() && (has_tab || (blanks > 1 && !is_sentence)) {
            cells.extend(line.get(start..at));
            start = at;
        }
        blanks = 0;
        has_tab = false;
        last = Some(c);
    }
    cells.extend(line.get(start..));
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typeset(html: &str, role: Role) -> String {
        Typesetter::default().set(html, role)
    }

    /// Strips the HTML tags from `html`.
    fn text(html: &str) -> String {
        html.split('<').map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text)).collect()
    }

    #[test]
    fn typesetting_preserves_every_character() {
        for html in [
            "One two\n  three\n",
            "Heading\n(a) one\n    more\n\t(b)  two\n(iv) three",
            "Item   Price\nApples     <ins>3</ins>\nPears      4\nThe end.  Two blanks.",
            "May\t10\nJune\t20\n\n- a\n- b",
            "<del>one\ntwo</del> (a) x\n(b) y",
            "&#60;b&#62;\u{a0}x\r\n1.1 Data",
        ] {
            for role in [Role::Clause, Role::Title, Role::Heading { level: 2 }] {
                assert_eq!(text(&typeset(html, role)), text(html), "{html}");
            }
        }
    }

    #[test]
    fn sub_clauses_get_hanging_markers() {
        assert_eq!(
            typeset("The parties\n(a) agree\n    on this\n(ii) sign", Role::Clause),
            "The parties\n<span class=\"item in1\"><span class=\"n\">(a) </span>agree\n    on this\n</span>\
             <span class=\"item in2\"><span class=\"n\">(ii) </span>sign</span>"
        );
        assert_eq!(
            typeset("1.1 Data", Role::Clause),
            r#"<span class="item in0"><span class="n">1.1 </span>Data</span>"#
        );
    }

    #[test]
    fn letters_are_distinguished_from_roman_numerals() {
        let text = "(g) one\n(h) two\n(i) three\n(i) four\n(j) five";
        let levels: Vec<_> = typeset(text, Role::Clause).matches("item in1").map(str::to_owned).collect();
        assert_eq!(levels.len(), 4);
    }

    #[test]
    fn aligned_columns_are_rendered_as_table() {
        let rows = |html: &str| typeset(html, Role::Clause).matches("<span><span>").count();
        assert_eq!(rows("May\t10\nJune\t20"), 2);
        assert_eq!(rows("Item    Price\nApples  3\nPears   4"), 3);
        assert_eq!(rows("One sentence.  Two.\nMore words.  And more."), 0);
        assert_eq!(rows("Name:\tAda"), 0);
        assert_eq!(
            typeset("| May |  | <ins>10</ins> |", Role::Clause),
            "<span class=\"columns\"><span><span>| May </span><span>|  </span><span>| <ins>10</ins> |</span></span></span>"
        );
    }
}
