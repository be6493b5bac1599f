//! Names each clause as a reader would cite it, using only the numbers and headings that its author wrote.

use strict_input::visible::shorten;

use crate::{Clause, outline};

/// Maximum length of a number or a heading in a citation, in characters.
const MAX_CHARS: usize = 60;

/// Sets each clause's [citation](Clause::citation).
pub(crate) fn assign_citations(clauses: &mut [Clause<'_>]) {
    let is_structured = clauses.iter().any(|clause| clause.heading.is_some() || clause.is_numbered());
    let mut section: Option<String> = None;
    // The indentation and the full number of each numbered clause that contains the current one.
    let mut parents: Vec<(usize, String)> = Vec::new();
    for (at, clause) in clauses.iter_mut().enumerate() {
        if let Some(level) = clause.heading {
            parents.clear();
            let is_title = at == 0 && level == 1;
            section = (!is_title).then(|| format!("“{}”", shorten(&clause.opening(), MAX_CHARS)));
        } else if let Some(number) = outline::number(clause) {
            // A single space only aligns `9.` with `10.`.
            let own = clause.indent();
            parents.retain(|(indent, _)| indent + 1 < own);
            let number = match parents.last() {
                Some((_, parent)) if !number.contains('.') => format!("{parent}.{number}"),
                _ => number.to_owned(),
            };
            parents.push((own, shorten(&number, MAX_CHARS)));
        } else if section.is_some() {
            // In Markdown, only an indented paragraph continues a list item.
            let own = outline::indent(clause.text);
            parents.retain(|(indent, _)| *indent < own);
        }
        clause.citation = match (parents.last(), &section) {
            (Some((_, number)), Some(section)) => format!("{number} under {section}"),
            (Some((_, name)), None) | (None, Some(name)) => name.clone(),
            (None, None) if is_structured => String::new(),
            (None, None) => clause.number.clone(),
        };
    }
}

#[cfg(test)]
mod tests {
    fn citations(text: &str) -> Vec<String> {
        crate::clauses(text).into_iter().map(|clause| clause.citation).collect()
    }

    #[test]
    fn citation_includes_the_enclosing_item_and_heading() {
        let text = "# Deal\n\n## 2. Duties\n\n2. Claims\n3. Rows\n   2. Logs\n\nAll is free.\n\n## 3. Fees\n\n|a|\n|-|";
        let [duties, fees] = ["“2. Duties”", "“3. Fees”"];
        let [claims, rows, logs] = ["2", "3", "3.2"].map(|number| format!("{number} under {duties}"));
        assert_eq!(citations(text), ["", duties, &claims, &rows, &logs, duties, fees, fees]);
    }

    #[test]
    fn plain_paragraph_is_cited_by_the_preceding_number_or_its_position() {
        assert_eq!(citations("Lease\n\n1. Data\n\nThey stay.\n\n1.1 Fields"), ["", "1", "1", "1.1"]);
        assert_eq!(citations("One.\n\nTwo."), ["1", "2"]);
    }
}
