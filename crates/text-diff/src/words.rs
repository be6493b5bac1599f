//! Word-level diffs, and their notation in plain text: `[-removed-]{+added+}`.

use std::time::{Duration, Instant};

use similar::{ChangeTag, TextDiff};

use crate::{TimeLimit, clauses, pair_clauses};

/// The marks of a change, each with the spelling that it gets where the text itself contains it.
const MARKS: [(&str, &str); 4] = [("[-", r"[\-"), ("-]", r"-\]"), ("{+", r"{\+"), ("+}", r"+\}")];

/// Time limit for one word-level diff. Once it expires, the diff is still correct but may be longer than necessary.
const WORDS_TIMEOUT: Duration = Duration::from_millis(20);

/// Minimum similarity ratio for marking individual words. Below it, the whole string is marked as replaced.
const MIN_SIMILARITY: f32 = 0.3;

/// A run of text that occurs in both versions or in only one.
pub type DiffSegment = (ChangeTag, String);

/// Returns the diff segments of two strings in order, or `None` if the strings have little in common or the time
/// limit has expired.
pub fn diff_segments(before: &str, after: &str, limit: TimeLimit) -> Option<Vec<DiffSegment>> {
    if limit.0 <= Instant::now() {
        return None;
    }
    let difference = TextDiff::configure().deadline(limit.within(WORDS_TIMEOUT)).diff_words(before, after);
    let mut pieces: Vec<DiffSegment> = Vec::new();
    for change in difference.iter_all_changes() {
        match pieces.last_mut() {
            Some((tag, text)) if *tag == change.tag() => text.push_str(change.value()),
            _ => pieces.push((change.tag(), change.value().to_owned())),
        }
    }
    (difference.ratio() >= MIN_SIMILARITY).then(|| merge_adjacent_changes(pieces))
}

/// Merges changes that are separated only by a space, so that a changed phrase is marked as a unit.
fn merge_adjacent_changes(pieces: Vec<DiffSegment>) -> Vec<DiffSegment> {
    let mut all: Vec<DiffSegment> = Vec::new();
    let mut removed = String::new();
    let mut added = String::new();
    let mut rest = pieces.into_iter().peekable();
    while let Some((tag, text)) = rest.next() {
        match tag {
            ChangeTag::Delete => removed += &text,
            ChangeTag::Insert => added += &text,
            ChangeTag::Equal if !(removed.is_empty() && added.is_empty()) && text == " " && rest.peek().is_some() => {
                removed += &text;
                added += &text;
            }
            ChangeTag::Equal => {
                flush_changes(&mut all, &mut removed, &mut added);
                all.push((tag, text));
            }
        }
    }
    flush_changes(&mut all, &mut removed, &mut added);
    all
}

fn flush_changes(all: &mut Vec<DiffSegment>, removed: &mut String, added: &mut String) {
    for (tag, text) in [(ChangeTag::Delete, std::mem::take(removed)), (ChangeTag::Insert, std::mem::take(added))] {
        if !text.trim().is_empty() || (tag == ChangeTag::Insert && !text.is_empty()) {
            all.push((tag, text));
        }
    }
}

/// Returns `after` with the words marked that differ from `before`. The text cannot imitate the marks.
pub fn mark_words(before: &str, after: &str, limit: TimeLimit) -> String {
    let whole = || vec![(ChangeTag::Delete, before.to_owned()), (ChangeTag::Insert, after.to_owned())];
    let escape = |text: String| MARKS.iter().fold(text, |text, (mark, spelling)| text.replace(mark, spelling));
    let mark = |(tag, text): DiffSegment| match tag {
        _ if text.is_empty() => text,
        ChangeTag::Equal => escape(text),
        // The signs are escaped with the text, because a bracket at its edge would form a mark with them.
        ChangeTag::Delete => format!("[{}]", escape(format!("-{text}-"))),
        ChangeTag::Insert => format!("{{{}}}", escape(format!("+{text}+"))),
    };
    let segments = match before == after {
        true => vec![(ChangeTag::Equal, after.to_owned())],
        false => diff_segments(before, after, limit).unwrap_or_else(whole),
    };
    segments.into_iter().map(mark).collect()
}

/// Returns each clause that differs, with its number and its [marked words](mark_words), and the number of all clauses.
pub fn mark_clauses(before: &str, after: &str, limit: TimeLimit) -> (Vec<String>, usize) {
    let [before, after] = [before, after].map(clauses);
    let rows = pair_clauses(&before, &after, limit);
    let marked = rows.iter().filter(|row| !row.is_same()).map(|row| {
        let number = row.clause().filter(|_| !row.is_renumbered).map_or("", |clause| clause.mark);
        let [before, after] = row.texts();
        format!("{number}{}", mark_words(&before, &after, limit))
    });
    (marked.collect(), rows.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patient() -> TimeLimit {
        TimeLimit(Instant::now() + Duration::from_secs(3600))
    }

    #[test]
    fn only_changed_clauses_are_listed_with_their_words_marked() {
        let before = "1. Data stay here.\n\n2. The host must not sell the results.\n\n3. Swiss law.\n";
        let after = "1. Data stay here.\n\n2. The host may sell the results.\n\n3. Swiss law.\n\n4. No audits.\n";
        let (marked, total) = mark_clauses(before, after, patient());
        assert_eq!(marked, ["2. The host [-must not-]{+may+} sell the results.", "4. {+No audits.+}"]);
        assert_eq!(total, 4);
    }

    #[test]
    fn text_cannot_imitate_marks() {
        let same = "The host [-may-] {+not+} sell.";
        assert_eq!(mark_words(same, same, patient()), r"The host [\-may-\] {\+not+\} sell.");
        assert_eq!(mark_words("", "} The host may sell. {", patient()), r"{+\} The host may sell. {\+}");
    }
}
