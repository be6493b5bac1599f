//! Converts the tables of a Word document into lines or clauses of text.

use roxmltree::Node;
use text_diff::text_table;

use super::{MAX_PART_BYTES, Reader, is, value};

/// Maximum number of table columns, matching Word's limit.
const MAX_COLUMNS: usize = 63;

/// Maximum cell length, in bytes, for a table to be imported as a single clause with one line per row. With longer
/// cells, each row becomes its own clause.
const MAX_CELL_BYTES: usize = 300;

/// Minimum length in bytes of the text beside each number in a table's first column. With text this long, the table is
/// treated as a layout for numbered clauses, one per row.
const MIN_CLAUSE_BYTES: usize = 40;

struct Cell {
    columns: usize,
    paragraphs: Vec<String>,
}

impl Cell {
    /// Returns the cell's text as a single line.
    fn line(&self) -> String {
        self.paragraphs.join(" ").replace(['\n', '\t'], " ").trim().to_owned()
    }

    fn has_table(&self) -> bool {
        let mut lines = self.paragraphs.iter().flat_map(|paragraph| paragraph.lines());
        lines.any(|line| text_table::cells(line).is_some())
    }
}

impl Reader<'_> {
    /// Appends a table with one line per row. A table that only serves to lay out clauses is imported as ordinary
    /// paragraphs.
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
                // Pad a merged cell with empty cells, so that the next cell stays under its column heading.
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
        let empty = |_| Cell { columns: 1, paragraphs: Vec::new() };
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

/// Returns the rows of a table or the cells of a row, excluding those in nested tables.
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

/// Converts a table with clause numbers in its first column into clauses. Returns `None` for any other table.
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
