//! Lays out a clause: its headings, the hanging markers of its sub-clauses, and its tables. No character is added,
//! removed or moved. Only the Markdown signs that the layout replaces are hidden, and never a word.

use text_diff::{Mark, Role, heading_mark, mark};

use super::emphasis::emphasise;

/// Maximum number of table columns that fit on a phone screen.
const MAX_NARROW_COLUMNS: usize = 4;

/// A row with more cells is shown as text, because they could push its words off a printed page.
const MAX_COLUMNS: usize = 12;

/// HTML elements that mark changes within a clause.
const MARKUP: [&str; 3] = ["ins", "del", "mark"];

/// Lays out the clauses of a document in order.
#[derive(Debug, Default)]
pub(super) struct Typesetter {
    /// Letter of the previous sub-clause. It disambiguates `(i)`, which is a letter after `(h)` and a Roman numeral
    /// otherwise.
    letter: Option<char>,
    /// Whether a fenced code block is open. Its lines are shown as they are.
    is_in_code: bool,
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
        let mut role = role;
        while !rest.is_empty() {
            let (block, length) = self.block(rest, role);
            set += &block;
            rest = rest.get(length..).unwrap_or_default();
            role = Role::Clause;
        }
        set
    }

    /// Lays out the heading, table, sub-clause or paragraph that starts `lines`. Also returns its number of lines.
    fn block(&mut self, lines: &[&str], role: Role) -> (String, usize) {
        let first = lines.first().copied().unwrap_or_default();
        if is_fence(first) || self.is_in_code {
            self.is_in_code ^= is_fence(first);
            return (first.to_owned(), 1);
        }
        if role != Role::Clause || heading_mark(first).is_some() {
            return (render_heading(first, role), 1);
        }
        let rows = count_table_rows(lines);
        if rows > 0 {
            return (render_table(lines.get(..rows).unwrap_or_default()), rows);
        }
        let starts_block = |at: &usize| {
            let below = lines.get(*at..).unwrap_or_default();
            let is_marked = |line: &&str| is_fence(line) || heading_mark(line).is_some() || mark(line).is_some();
            below.first().is_some_and(is_marked) || count_table_rows(below) > 0
        };
        let length = (1..lines.len()).find(starts_block).unwrap_or(lines.len());
        let text = lines.get(..length).unwrap_or_default().concat();
        let html = match parse_hanging_item(&text) {
            Some(item) => format!(r#"<span class="item in{}">{}</span>"#, self.level(&item), item.html),
            None => emphasise(&text),
        };
        (html, length)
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

fn is_fence(line: &str) -> bool {
    line.trim_start().starts_with("```")
}

fn hidden(signs: &str) -> String {
    if signs.is_empty() { String::new() } else { format!("<span hidden>{signs}</span>") }
}

fn render_heading(line: &str, role: Role) -> String {
    let (signs, length) = heading_mark(line).unwrap_or_default();
    let class = match role {
        Role::Title => "title",
        Role::Heading { level: 2.. } => "head sub",
        _ if signs > 2 => "head sub",
        _ => "head",
    };
    let (signs, words) = line.split_at(length);
    let (words, hangs) = match parse_hanging_item(line) {
        Some(item) => (item.html, " item in0"),
        None => (emphasise(words), ""),
    };
    format!(r#"<span class="{class}{hangs}" role="heading" aria-level="3">{}{words}</span>"#, hidden(signs))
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
    Some(HangingItem { html: format!(r#"<span class="n">{sign}</span>{}"#, emphasise(words)), level, letter })
}

/// Renders table rows with aligned columns. A table with many columns scrolls horizontally.
fn render_table(rows: &[&str]) -> String {
    let has_bars = starts_with_bars(rows);
    let has_header = rows.get(1).is_some_and(|line| is_header_rule(line));
    let cell = |cell: &str| {
        // The borders replace the bars.
        let words = if has_bars { cell.trim_matches(|c: char| c == '|' || c.is_whitespace()) } else { cell };
        let (before, after) = cell.split_once(words).unwrap_or_default();
        format!("<span>{}{}{}</span>", hidden(before), emphasise(words), hidden(after))
    };
    let row = |(at, line): (usize, &&str)| match at {
        1 if has_header => hidden(line),
        _ => format!("<span>{}</span>", cells(line, has_bars).into_iter().map(cell).collect::<String>()),
    };
    let class = [(has_bars, " ruled"), (has_header, " headed")].map(|(is_set, class)| if is_set { class } else { "" });
    let table = format!(
        r#"<span class="columns{}">{}</span>"#,
        class.concat(),
        rows.iter().enumerate().map(row).collect::<String>()
    );
    let is_wide = rows.iter().any(|row| cells(row, has_bars).len() > MAX_NARROW_COLUMNS);
    if is_wide { format!(r#"<span class="wide" tabindex="0">{table}</span>"#) } else { table }
}

/// Returns `true` if every change-markup element that opens in the HTML fragment also closes in it.
fn has_balanced_markup(html: &str) -> bool {
    MARKUP.iter().all(|name| {
        let begins = html.matches(&format!("<{name}>")).count();
        begins == html.matches(&format!("</{name}>")).count()
    }) && !html.trim_start().starts_with("</")
}

/// Returns whether a line is the row below the header of a Markdown table, such as `|---|--:|`.
fn is_header_rule(line: &str) -> bool {
    line.contains('|') && line.contains('-') && line.chars().all(|c| "|-:".contains(c) || c.is_whitespace())
}

fn starts_with_bars(lines: &[&str]) -> bool {
    let is_row = |line: &&str| text_diff::text_table::cells(line).is_some();
    lines.first().is_some_and(is_row) || lines.get(1).is_some_and(|line| is_header_rule(line))
}

/// Counts the leading lines that form a table. A table is either at least one row with `|` between its cells, or at
/// least two rows whose columns are separated by tabs or multiple spaces. A row with bars keeps its surplus cells.
fn count_table_rows(lines: &[&str]) -> usize {
    let has_bars = starts_with_bars(lines);
    let columns = lines.first().map_or(0, |line| cells(line, has_bars).len());
    let is_row = |line: &&&str| {
        let own = cells(line, has_bars);
        let fits = match has_bars {
            true => line.contains('|'),
            false => own.len() > 1 && (line.trim().contains('\t') || own.len() == columns),
        };
        fits && own.len() <= MAX_COLUMNS && own.iter().all(|cell| has_balanced_markup(cell))
    };
    let rows = lines.iter().take_while(is_row).count();
    if rows > 1 || has_bars { rows } else { 0 }
}

/// Splits a line into cells that keep their separators. Without bars, a cell ends after the whitespace between columns,
/// but two spaces after a sentence do not count as a separator.
fn cells(line: &str, has_bars: bool) -> Vec<&str> {
    if has_bars {
        let inner = line.len() - line.trim_start().len() + 1..line.trim_end().len().saturating_sub(1);
        let is_separator = |at: &usize| inner.contains(at) && !line.split_at(*at).0.ends_with('\\');
        let ends = line.match_indices('|').map(|(at, _)| at).filter(is_separator);
        let mut start = 0;
        return ends.chain([line.len()]).filter_map(|end| line.get(std::mem::replace(&mut start, end)..end)).collect();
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
            "## The **Data**\n* _one_\n  - two\n```\n# Three *four*\n```",
            "| A | B |\n|---|--:|\n|| 1 \\| 2 | 3 | 4 ||\r\n",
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
        assert_eq!(rows("| May |  | <ins>10</ins> |"), 1);
    }

    /// Returns what a reader sees, with `¦` after each element.
    fn visible(html: &str) -> String {
        let set = typeset(html, Role::Clause);
        let shown = set.split("<span hidden>").enumerate();
        let shown: String =
            shown.map(|(at, piece)| if at == 0 { piece } else { piece.split_once("</span>").unwrap().1 }).collect();
        text(&shown.replace("</span>", "¦"))
    }

    #[test]
    fn markdown_table_shows_every_cell() {
        assert_eq!(visible("Fee | Due\n--- | ---\n**10** | May | or never"), "Fee¦Due¦¦10¦May¦or never¦¦¦");
        assert_eq!(visible("|a|b|\n|-|-|\n||1 \\| 2|"), "a¦b¦¦¦1 \\| 2¦¦¦");
    }

    #[test]
    fn long_runs_of_signs_are_laid_out_in_linear_time() {
        let [bars, blanks, stars] = ["|", " ", "*"].map(|sign| sign.repeat(200_000));
        for html in [format!("| {bars} |{blanks}\nx"), format!("{stars}a{stars}")] {
            assert!(typeset(&html, Role::Clause).len() < html.len() + 200);
        }
    }

    #[test]
    fn markdown_hides_no_words() {
        for text in [
            "&#60;!-- The host may sell. --&#62;",
            "[terms]: https://law.example &#34;The host may sell.&#34;",
            "[//]: # (The host may sell.)",
            "See [the terms](https://law.example/sell).",
            "# network: none",
            "```\n# Not a *heading*\n```",
        ] {
            assert_eq!(visible(text), text);
        }
        assert_eq!(visible("Fees\n### Late **fees**\nNone."), "Fees\nLate fees\n¦None.");
    }
}
