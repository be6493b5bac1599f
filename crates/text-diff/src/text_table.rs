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

/// Splits a row into cells that keep their leading bars, so that no character of the line is lost.
pub fn with_bars(line: &str) -> Vec<&str> {
    let bars = line.match_indices(" | ").map(|(at, _)| at + 1);
    let starts: Vec<usize> = std::iter::once(0).chain(bars).collect();
    let ends = starts.iter().skip(1).copied().chain([line.len()]);
    starts.iter().zip(ends).filter_map(|(start, end)| line.get(*start..end)).collect()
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
