//! Text tables for command output.

use std::{borrow::Cow, fmt, io};

use itertools::Itertools;
use text_diff::{indent_continuation_lines, one_line, visible};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// A text table whose columns are as wide as their widest cell. Only cells in the last column can span several lines.
/// On a terminal, lines are truncated to its width.
#[derive(Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
    /// Maximum line width, or `None` for no limit.
    pub(super) width: Option<usize>,
}

impl Table {
    pub(crate) fn new<const N: usize>(head: [&str; N]) -> Self {
        Self { rows: vec![head.into_iter().map(str::to_owned).collect()], width: terminal_width() }
    }

    /// Renders `rows` as a table, or returns the message `none` if there are no rows.
    pub(crate) fn list<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>, none: &str) -> String {
        let mut table = Self::new(head);
        rows.for_each(|row| table.row(row));
        if table.rows.len() > 1 { table.to_string() } else { none.to_owned() }
    }

    /// Creates a table of names and values, without a header.
    pub(crate) fn pairs() -> Self {
        Self { rows: Vec::new(), width: None }
    }

    pub(crate) fn row<const N: usize>(&mut self, cells: [String; N]) {
        self.cells(cells.into());
    }

    /// Adds a `name: value` row.
    pub(crate) fn pair(&mut self, name: &str, value: impl fmt::Display) {
        self.cells(vec![format!("{name}:"), value.to_string()]);
    }

    /// Appends another table's rows, so that the columns of both tables are aligned.
    pub(crate) fn append(&mut self, other: &Self) {
        self.rows.extend_from_slice(&other.rows);
    }

    /// Adds a row whose length is known only at run time.
    pub(crate) fn cells(&mut self, mut cells: Vec<String>) {
        let others = cells.len().saturating_sub(1);
        for cell in cells.iter_mut().take(others) {
            // Escape before measuring, because an escape sequence is wider than the character that it replaces.
            *cell = visible(&one_line(cell)).into_owned();
        }
        self.rows.push(cells);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column| self.rows.iter().filter_map(|row| row.get(column)).map(|cell: &String| cell.width()).max();
        let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
        let before_last: usize = widths.iter().rev().skip(1).map(|width| width + 2).sum();
        for row in &self.rows {
            let mut cells = row.iter().zip(&widths).map(|(cell, width)| pad(cell, *width));
            let text = indent_continuation_lines(cells.join("  ").trim_end(), before_last);
            let mut lines = text.lines().map(|line| self.width.map_or(line.into(), |width| cut(line, width)));
            writeln!(f, "{}", lines.join("\n"))?;
        }
        Ok(())
    }
}

fn terminal_width() -> Option<usize> {
    terminal_size::terminal_size_of(io::stdout()).map(|(width, _)| usize::from(width.0))
}

/// Maximum width to which cells are padded. A longer cell is printed in full and does not widen the other rows.
const MAX_COLUMN_WIDTH: usize = 120;

/// Pads a cell with spaces to `width` terminal columns. Some characters, such as CJK, occupy two columns.
fn pad(cell: &str, width: usize) -> String {
    cell.to_owned() + &" ".repeat(width.min(MAX_COLUMN_WIDTH).saturating_sub(cell.width()))
}

/// Column widths for a table that is printed row by row. Each column is as wide as its widest cell so far.
#[derive(Debug, Default)]
pub(crate) struct Columns(Vec<usize>);

impl Columns {
    /// Widens the columns to fit a row that will be printed later.
    pub(crate) fn fit<const N: usize>(&mut self, cells: &[String; N]) {
        self.0.resize(N, 0);
        for (cell, width) in cells.iter().zip(&mut self.0) {
            *width = visible(&one_line(cell)).width().max(*width);
        }
    }

    /// Formats a row as one line.
    pub(crate) fn line<const N: usize>(&mut self, cells: [String; N]) -> String {
        self.fit(&cells);
        let mut cells = cells.iter().zip(&self.0).map(|(cell, width)| pad(&visible(&one_line(cell)), *width));
        let line = cells.join("  ");
        let line = line.trim_end();
        terminal_width().map_or(line.into(), |width| cut(line, width)).into_owned()
    }
}

/// Truncates a line to `width` terminal columns, ending it with an ellipsis.
pub(crate) fn cut(line: &str, width: usize) -> Cow<'_, str> {
    if line.width() <= width {
        return line.into();
    }
    let mut left = width.saturating_sub(1);
    let fits = |c: &char| {
        let wide = c.width().unwrap_or(0);
        let fits = wide <= left;
        left = left.saturating_sub(wide);
        fits
    };
    line.chars().take_while(fits).chain(['…']).collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiline_value_cannot_imitate_field_names() {
        let mut table = Table::pairs();
        table.pair("its text", "x\nverified:  yes\nyes:  bb");
        let shown = table.to_string();
        assert!(shown.lines().skip(1).all(|line| line.starts_with("  ")), "{shown}");
    }

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let mut table = Table::new(["ID", "STATE"]);
        table.row(["größer".into(), String::new()]);
        table.row(["x".into(), "Open".into()]);
        assert_eq!(table.to_string(), "ID      STATE\ngrößer\nx       Open\n");
    }

    #[test]
    fn very_long_cell_is_printed_without_widening_other_rows() {
        let long = "x".repeat(70_000);
        let mut table = Table::pairs();
        table.row([long.clone(), "first\nline".into()]);
        table.row(["short".into(), "second".into()]);
        let expected = format!("{long}  first\n{:120}line\n{:120}  second\n", "", "short");
        assert_eq!(table.to_string(), expected);
        assert!(Columns::default().line([long, "last".into()]).starts_with("xxx"));
    }

    #[test]
    fn columns_widen_with_later_rows() {
        let mut columns = Columns::default();
        let mut line = |id: &str, data: &str| columns.line([id.into(), data.into()]);
        assert_eq!([line("ID", "DATA"), line("größe", "a\nb"), line("x", "")], ["ID  DATA", "größe  a\\nb", "x"]);
        assert_eq!(line("x", "c"), "x      c");
    }

    #[test]
    fn table_is_truncated_to_terminal_width() {
        let mut table = Table { width: Some(10), ..Table::new(["ID", "DATA"]) };
        table.row(["größe".into(), "12345".into()]);
        table.row(["x".into(), "123".into()]);
        assert_eq!(table.to_string(), "ID     DA…\ngröße  12…\nx      123\n");
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let mut table = Table { width: Some(12), ..Table::new(["NAME", "STATE"]) };
        table.row(["銀行".into(), "Open".into()]);
        table.row(["e\u{301}".into(), "Accepted".into()]);
        assert_eq!(table.to_string(), "NAME  STATE\n銀行  Open\ne\u{301}     Accep…\n");
        assert_eq!((cut("銀行銀行", 5), cut("銀行", 4)), ("銀行…".into(), "銀行".into()));
        let mut columns = Columns::default();
        columns.fit(&["銀行".into(), "x".into()]);
        assert_eq!(columns.line(["ab".into(), "y".into()]), "ab    y");
    }

    #[test]
    fn cells_cannot_imitate_rows() {
        let mut table = Table::new(["NAME", "STATE"]);
        table.row(["ada\nbirch  Active".into(), "x\nbirch  Active".into()]);
        table.pair("state", "Open\nstate:  Accepted");
        for line in table.to_string().lines() {
            assert!(!line.starts_with("birch") && !line.starts_with("state:  Accepted"), "{table}");
        }
    }
}
