//! Plain-text tables with one line per row, such as `| May | 10 EUR |`. The bars keep the columns distinguishable in
//! any font, and the web UI aligns them.

/// Formats a row. A bar within a cell is escaped as in Markdown.
pub fn row(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', r"\|")).collect();
    format!("| {} |", cells.join(" | "))
}

/// Parses a table row into cells, or returns `None` if the line is not a row.
pub fn cells(line: &str) -> Option<Vec<&str>> {
    let inner = line.trim_end().strip_prefix("| ")?.strip_suffix(" |")?;
    Some(inner.split(" | ").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_cells_preserve_column_positions() {
        for row_of in [["May", "", "10 EUR"], ["", "", ""], ["May", "", ""], ["", "a", "c"]] {
            let line = row(&row_of.map(str::to_owned));
            assert_eq!(cells(&line).as_deref(), Some(&row_of[..]), "{line}");
        }
        assert_eq!(cells(&row(&["10 | month".into(), "|".into()])), Some(vec![r"10 \| month", r"\|"]));
        for line in ["May 10 EUR", "|x|", "a | b"] {
            assert_eq!(cells(line), None, "{line}");
        }
    }
}
