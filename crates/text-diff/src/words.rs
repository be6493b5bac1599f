//! Word-level diffs, and their notation in plain text: `[-removed-]{+added+}`.

use std::time::{Duration, Instant};

use similar::{ChangeTag, TextDiff};

use crate::TimeLimit;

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

/// Like [`diff_segments`], but replaces the whole string where that returns `None`.
pub(crate) fn segments(before: &str, after: &str, limit: TimeLimit) -> Vec<DiffSegment> {
    let whole = || vec![(ChangeTag::Delete, before.to_owned()), (ChangeTag::Insert, after.to_owned())];
    match before == after {
        true => vec![(ChangeTag::Equal, after.to_owned())],
        false => diff_segments(before, after, limit).unwrap_or_else(whole),
    }
}

/// Returns `after` with the words marked that differ from `before`.
pub fn mark_words(before: &str, after: &str, limit: TimeLimit) -> String {
    mark_segments(segments(before, after, limit))
}

/// Joins the segments, with marks that their text cannot imitate.
pub(crate) fn mark_segments(segments: Vec<DiffSegment>) -> String {
    let escape = |text: String| MARKS.iter().fold(text, |text, (mark, spelling)| text.replace(mark, spelling));
    let mark = |(tag, text): DiffSegment| match tag {
        _ if text.is_empty() => text,
        ChangeTag::Equal => escape(text),
        // The signs are escaped with the text, because a bracket at its edge would form a mark with them.
        ChangeTag::Delete => format!("[{}]", escape(format!("-{text}-"))),
        ChangeTag::Insert => format!("{{{}}}", escape(format!("+{text}+"))),
    };
    segments.into_iter().map(mark).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patient() -> TimeLimit {
        TimeLimit(Instant::now() + Duration::from_secs(3600))
    }

    #[test]
    fn text_cannot_imitate_marks() {
        let same = "The host [-may-] {+not+} sell.";
        assert_eq!(mark_words(same, same, patient()), r"The host [\-may-\] {\+not+\} sell.");
        assert_eq!(mark_words("", "} The host may sell. {", patient()), r"{+\} The host may sell. {\+}");
    }
}
