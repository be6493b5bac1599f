//! Plain-text tables with one line per row, such as `| May | 10 EUR |`. The bars keep the columns distinguishable in
//! any font, and the web UI aligns them.

pub fn row(cells: &[String]) -> String {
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
        for row_of in [["May", "", "10 EUR"], ["", "", ""], ["May", "", ""], ["", "a|b", "c"]] {
            let line = row(&row_of.map(str::to_owned));
            assert_eq!(cells(&line).as_deref(), Some(&row_of[..]), "{line}");
        }
        for line in ["May 10 EUR", "|x|", "a | b"] {
            assert_eq!(cells(line), None, "{line}");
        }
    }
}
