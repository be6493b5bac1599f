//! Tables of a document, which are lines or clauses in its text.

use roxmltree::Node;
use text_diff::text_table;

use super::{MAX_PART_BYTES, Reader, is, value};

/// Most columns of a table, as in Word.
const MAX_COLUMNS: usize = 63;

/// Longest cell of a table whose rows stand on lines of one clause, in bytes. Rows with longer ones are clauses.
const MAX_CELL_BYTES: usize = 300;

/// Shortest text beside a number in a table that has a clause in each row, in bytes.
const MIN_CLAUSE_BYTES: usize = 40;

/// A cell of a table.
struct Cell {
    columns: usize,
    paragraphs: Vec<String>,
}

impl Cell {
    /// Returns the text on one line.
    fn line(&self) -> String {
        self.paragraphs.join(" ").replace(['\n', '\t'], " ").trim().to_owned()
    }

    /// Returns whether there is a table within the cell.
    fn has_table(&self) -> bool {
        let mut lines = self.paragraphs.iter().flat_map(|paragraph| paragraph.lines());
        lines.any(|line| text_table::cells(line).is_some())
    }
}

impl Reader<'_> {
    /// Adds a table: a line for each row. One that only puts clauses in their place is none in the text.
    pub(super) fn table(&mut self, table: Node<'_, '_>, paragraphs: &mut Vec<String>) {
        let rows: Vec<Vec<Cell>> = parts_of(table, "tr").into_iter().map(|row| self.row(row)).collect();
        if rows.iter().all(|row| row.len() < 2) || rows.iter().flatten().any(Cell::has_table) {
            paragraphs.extend(rows.into_iter().flatten().flat_map(|cell| cell.paragraphs));
            return;
        }
        if let Some(clauses) = numbered_rows(&rows) {
            paragraphs.extend(clauses);
            return;
        }
        let mut lines = Vec::new();
        let mut has_long_cells = false;
        for row in rows {
            let mut cells = Vec::new();
            for cell in &row {
                let text = cell.line();
                has_long_cells |= text.len() > MAX_CELL_BYTES;
                cells.push(text);
                // The next cell stays below its heading.
                cells.extend(std::iter::repeat_n(String::new(), cell.columns.saturating_sub(1)));
            }
            if cells.iter().all(String::is_empty) {
                continue;
            }
            let line = text_table::row(&cells);
            self.length += line.len() as u64;
            if self.length <= MAX_PART_BYTES {
                lines.push(line);
            }
        }
        self.found.tables += usize::from(!lines.is_empty());
        if has_long_cells {
            paragraphs.extend(lines);
        } else {
            paragraphs.extend(Some(lines.join("\n")).filter(|lines| !lines.is_empty()));
        }
    }

    fn row(&mut self, row: Node<'_, '_>) -> Vec<Cell> {
        let number = |node: Node<'_, '_>, path: &str| value(node, path)?.parse::<usize>().ok();
        let before = number(row, "trPr/gridBefore").unwrap_or_default().min(MAX_COLUMNS);
        let empty = |_| Cell {
            columns: 1,
            paragraphs: Vec::new(),
        };
        let mut all: Vec<Cell> = (0..before).map(empty).collect();
        for cell in parts_of(row, "tc") {
            let mut paragraphs = Vec::new();
            self.blocks(cell, &mut paragraphs);
            let columns = number(cell, "tcPr/gridSpan").unwrap_or(1).min(MAX_COLUMNS);
            all.push(Cell { columns, paragraphs });
        }
        all
    }
}

/// Returns the rows of a table or the cells of a row, without those of tables within them.
fn parts_of<'a, 'b>(node: Node<'a, 'b>, name: &str) -> Vec<Node<'a, 'b>> {
    let mut parts = Vec::new();
    for child in node.children().filter(Node::is_element) {
        if is(child, name) {
            parts.push(child);
        } else {
            parts.extend(parts_of(child, name));
        }
    }
    parts
}

/// Returns the clauses of a table that has the number of each in its first column; `None` for another table.
fn numbered_rows(rows: &[Vec<Cell>]) -> Option<Vec<String>> {
    let mut clauses = Vec::new();
    for row in rows {
        let [number, text] = row.as_slice() else { return None };
        let number = number.line();
        let inner = number.trim_matches(['(', ')', '.', '§', ' ']);
        let is_number = inner
            .split('.')
            .all(|part| (1..=4).contains(&part.len()) && (part.chars().all(|c| c.is_ascii_digit()) || part.len() == 1));
        if !(number.is_empty() || is_number) || text.line().len() < MIN_CLAUSE_BYTES {
            return None;
        }
        let mut paragraphs = text.paragraphs.iter();
        let first = paragraphs.next().map(String::as_str).unwrap_or_default();
        clauses.push(format!("{number} {first}").trim_start().to_owned());
        clauses.extend(paragraphs.cloned());
    }
    Some(clauses)
}
