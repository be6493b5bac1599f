//! The ways in which figures can differ from the owners' files, as footnotes to the headings of their columns.
//!
//! The query engine lists the losses of each measure. The editor, the approval, the answer and the exports all number
//! and show them through this module.

use std::collections::BTreeSet;

use itertools::Itertools;
use serde::Deserialize;

/// Introduces the footnotes.
pub const LOSSES_NOTE: &str = "The margins of error do not cover these differences from the owners' files:";

/// Applies to every answer. An engine that lists losses says so itself.
pub(crate) const WITHOUT_PERSON_NOTE: &str = "Only rows that identify a person are used.";

/// Most losses that are read from an answer, which bounds the work of grouping them.
pub(super) const MAX_LOSSES: usize = 4096;

/// An entry in the field `losses` of an answer.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Loss {
    pub(crate) text: String,
}

/// What a column says about its own losses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Caveat {
    /// A few words for the heading, such as `at most 200 per person`.
    pub(crate) qualifier: Option<String>,
    /// The places of the column's losses in the answer's list.
    pub(crate) losses: Option<BTreeSet<usize>>,
    /// The numbers of the footnotes that apply.
    #[serde(skip)]
    pub(crate) footnotes: Vec<usize>,
}

impl Caveat {
    /// Returns what follows the column's title, such as `(at most 200 per person) [1, 2]`.
    pub fn suffix(&self) -> String {
        self.suffix_parts().join(" ").trim().to_owned()
    }

    /// Returns the qualifier and the numbers of the footnotes. Either can be empty.
    pub fn suffix_parts(&self) -> [String; 2] {
        let qualifier = self.qualifier.as_ref().map(|words| format!("({words})"));
        let numbers = (!self.footnotes.is_empty()).then(|| format!("[{}]", self.footnotes.iter().join(", ")));
        [qualifier, numbers].map(Option::unwrap_or_default)
    }

    /// Returns a title followed by the [`Self::suffix`].
    pub fn heading(&self, title: &str) -> String {
        format!("{title} {}", self.suffix()).trim_end().to_owned()
    }
}

/// Returns the numbered footnotes, and gives the columns their numbers. Losses that affect the same columns share a
/// footnote.
///
/// A loss that none of these columns has is still listed, because it can decide which groups are shown.
pub(crate) fn footnotes(losses: &[Loss], mut columns: Vec<&mut Caveat>) -> Vec<String> {
    let mut groups: Vec<(Vec<bool>, Vec<&str>)> = Vec::new();
    for (place, loss) in losses.iter().enumerate() {
        // A column without a list depends on parameter values, and can have any of the losses.
        let has_loss = |column: &&mut Caveat| column.losses.as_ref().is_none_or(|own| own.contains(&place));
        let affected: Vec<bool> = columns.iter().map(has_loss).collect();
        match groups.iter_mut().find(|(known, _)| *known == affected) {
            Some((_, texts)) => texts.push(&loss.text),
            None => groups.push((affected, vec![loss.text.as_str()])),
        }
    }
    groups.sort_by(|(first, _), (second, _)| second.cmp(first));
    for (index, column) in columns.iter_mut().enumerate() {
        let numbered = groups.iter().zip(1..);
        let own = numbered.filter(|((affected, _), _)| affected.get(index) == Some(&true));
        column.footnotes = own.map(|(_, number)| number).collect();
    }
    let numbered = groups.into_iter().zip(1_usize..);
    numbered.map(|((_, texts), number)| format!("[{number}] {}", texts.join(" "))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_with_the_same_losses_share_a_footnote() {
        let losses = ["Capped.", "Range.", "Person.", "Order."].map(|text| Loss { text: text.into() });
        let columns = json!([{"qualifier": "at most 5", "losses": [0, 1, 2]}, {"losses": [2, 99]}]);
        let mut columns: Vec<Caveat> = serde_json::from_value(columns).unwrap();
        let notes = footnotes(&losses, columns.iter_mut().collect());
        assert_eq!(notes, ["[1] Person.", "[2] Capped. Range.", "[3] Order."]);
        assert_eq!(columns[0].heading("Cost"), "Cost (at most 5) [1, 2]");
        assert_eq!(columns[1].heading("People"), "People [1]");
    }
}
