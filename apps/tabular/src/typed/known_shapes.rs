//! The question about IDs that are written differently from those with which they would be joined (D248).

use super::{
    choice::{ColumnChoice, Flag},
    error::{Question, QuestionKind},
    value_type::ValueType,
};
use crate::KeyShape;

/// The shapes that a contract already has for a join key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownShapes {
    /// The shape in the table's current version.
    pub previous: Option<KeyShape>,
    /// The shapes in other tables, each after that table's name.
    pub others: Vec<(String, KeyShape)>,
}

impl KnownShapes {
    /// Returns the question about the IDs in `column`, unless they are as before or as the owner has confirmed.
    pub(super) fn question(&self, column: &str, own: &KeyShape, answers: &ColumnChoice) -> Option<Question> {
        let is_mixed = own.is_any() || own.is_partial;
        let agrees = |shape: &KeyShape| !is_mixed && shape.agrees(own);
        if self.previous.iter().chain(&answers.shape).any(|settled| settled.is_any() || agrees(settled)) {
            return None;
        }
        let is_reshaped = answers.prefix.is_some() || answers.kind == Some(ValueType::Integer.into());
        let previous = self.previous.as_ref().filter(|_| is_mixed || (self.others.is_empty() && !is_reshaped));
        let others = self.others.iter().map(|(table, shape)| (table.as_str(), shape));
        let (table, rival) =
            others.chain(previous.map(|shape| ("the previous file", shape))).find(|(_, shape)| !agrees(shape))?;
        // An answer can be public.
        let keep = ColumnChoice::confirming(if is_mixed || answers.has(Flag::NoShape) {
            KeyShape::any()
        } else {
            own.clone()
        });
        let keep = (keep, "Keep the IDs. The other table must change, or the two are not joined by them.".to_owned());
        Some(Question {
            kind: QuestionKind::KeyShape,
            column: column.to_owned(),
            part: None,
            line: 0,
            explanation: if is_mixed {
                format!(
                    "The IDs are written in several ways, but those in {table} look like {rival}, so some would not match. \
                     Correct the file, unless this is intended."
                )
            } else {
                format!("The IDs look like {own}, but those in {table} like {rival}, so they would not match.")
            },
            choices: removal(own, rival)
                .into_iter()
                .filter(|_| !is_mixed || answers.prefix.is_none())
                .chain([keep])
                .collect(),
        })
    }
}

impl KeyShape {
    /// Says why IDs of two shapes that do not agree cannot be joined, and what their owners can do. Each shape follows
    /// the name of its column or table.
    pub fn describe_conflict(first: (&str, &Self), second: (&str, &Self)) -> String {
        let removals = [(first, second), (second, first)].into_iter();
        let removals = removals.filter_map(|((name, own), (_, rival))| Some((name, removal(own, rival)?.0)));
        let remedy = removals.min_by_key(|(_, choice)| choice.shape.is_some()).map(|(name, choice)| {
            format!(" The owner of {name} can provide it again with the choice {choice} for these IDs.")
        });
        format!(
            "the IDs in {} look like {} and those in {} like {}, so they would not match.{} If the IDs are right, an \
             owner chooses no-shape",
            first.0,
            first.1,
            second.0,
            second.1,
            remedy.unwrap_or_default()
        )
    }
}

/// Returns the choice that removes the prefix, the leading zeros or both, if the IDs have either.
fn removal(own: &KeyShape, rival: &KeyShape) -> Option<(ColumnChoice, String)> {
    let [padded, bare] = own.numbers()?;
    let keeps_zeros = padded != bare && padded.agrees(rival);
    let prefix = own.prefix()?.trim_end();
    // `A` can stand for letters that differ between the IDs, without which people would merge.
    let is_varied = prefix.contains(['A', 'a']) && !prefix.contains(|c| matches!(c, 'B'..='Z' | 'b'..='z'));
    let removed = match (prefix.is_empty(), keeps_zeros || padded == bare) {
        _ if is_varied => return None,
        (true, true) => return None,
        (true, false) => "leading zeros",
        (false, true) => "prefix",
        (false, false) => "prefix and the leading zeros",
    };
    let result = if keeps_zeros { padded } else { bare };
    let rest = if result.agrees(rival) { "" } else { " The other table must become plain numbers too." };
    let mut choice = if rest.is_empty() { ColumnChoice::default() } else { ColumnChoice::confirming(result) };
    choice.prefix = Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty());
    choice.kind = Some(if keeps_zeros { ValueType::Text } else { ValueType::Integer }.into());
    Some((choice, format!("Remove the {removed}.{rest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choices(own: &str, previous: &str, other: &str, answers: &str) -> Option<Vec<String>> {
        let others = Vec::from_iter(other.parse().map(|shape| ("claims".to_owned(), shape)));
        let known = KnownShapes { previous: previous.parse().ok(), others };
        let question = known.question("id", &own.parse().unwrap(), &answers.parse().unwrap_or_default())?;
        Some(question.choices.iter().map(|(choice, _)| choice.to_string()).collect())
    }

    #[test]
    fn question_offers_the_removal_that_makes_the_keys_match() {
        for (own, other, removal) in [
            ("HH-099999", "999...", Some("integer+prefix:HH-")),
            ("HH-099999", "099999", Some("text+prefix:HH-")),
            ("09999", "999...", Some("integer")),
            ("09999", "0999999", Some("integer+shape:9...")),
            ("P99...", "HH-099999", Some("integer+prefix:P+shape:99...")),
            ("AA-999999", "999999", None),
            ("999...", "HH-099999", None),
        ] {
            let expected = removal.map(str::to_owned).into_iter().chain([format!("shape:{own}")]).collect();
            assert_eq!(choices(own, "", other, ""), Some(expected), "{own} {other}");
        }
    }

    #[test]
    fn conflict_names_the_choice_that_ends_it() {
        for (other, choice) in [("999...", "integer+prefix:HH-"), ("099999", "text+prefix:HH-")] {
            let said =
                KeyShape::describe_conflict(("a", &other.parse().unwrap()), ("b", &"HH-099999".parse().unwrap()));
            assert!(said.contains(&format!("owner of b can provide it again with the choice {choice} ")), "{said}");
        }
    }

    #[test]
    fn only_a_new_or_changed_shape_raises_the_question() {
        assert_eq!(choices("999...", "99...", "HH-099999", ""), None, "as before");
        assert_eq!(choices("999...", "", "HH-099999", "shape:9..."), None, "confirmed");
        assert_eq!(choices("999...", "HH-099999", "99...", ""), None, "changed to fit the other table");
        assert_eq!(choices("999...", "HH-099999", "", "prefix:HH-"), None, "changed by the owner's choice");
        assert!(choices("HH-099999", "999...", "", "shape:9...").is_some(), "the export has changed");
    }

    #[test]
    fn ids_that_lose_their_common_shape_raise_the_question() {
        assert_eq!(choices("any", "", "", ""), None);
        assert_eq!(choices("any", "HH-099999", "", "text+prefix:X"), Some(vec!["shape:any".to_owned()]));
        assert_eq!(choices("any", "", "aaa", ""), Some(vec!["shape:any".to_owned()]));
        assert_eq!(choices("any", "", "HH-099999", "shape:any"), None);
    }

    #[test]
    fn owner_who_declines_can_keep_its_ids_without_stating_their_shape() {
        assert_eq!(choices("AA-999999", "", "999...", "no-shape"), Some(vec!["shape:any".to_owned()]));
        assert_eq!(choices("AA-999999", "", "999...", "no-shape+shape:any"), None);
    }
}
