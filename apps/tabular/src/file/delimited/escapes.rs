//! Distinguishes the quoting of RFC 4180 (`""`) from the backslash escapes that Spark writes (`\"`).

use std::cmp::Ordering;

/// Number of bytes after a backslash that are searched for evidence.
pub(super) const LOOKAHEAD: usize = 256 << 10;

/// Returns whether backslashes are escapes, or `None` if the text fits both conventions equally well. `text` starts
/// within a quoted field.
pub(super) fn are_escapes(text: &[u8], separator: u8) -> Option<bool> {
    match count_faults(text, separator, true).cmp(&count_faults(text, separator, false)) {
        Ordering::Less => Some(true),
        Ordering::Equal => None,
        Ordering::Greater => Some(false),
    }
}

/// Counts the quotation marks and backslashes that a writer with the given convention is unlikely to have written.
fn count_faults(text: &[u8], separator: u8, has_escapes: bool) -> usize {
    let mut faults = 0;
    let mut opened = Some(0);
    let mut is_field_start = false;
    let mut may_have_closed = false;
    let ends_field = |byte: u8| byte == separator || byte == b'\n';
    let mut bytes = text.iter().copied().enumerate().peekable();
    while let Some((at, byte)) = bytes.next() {
        match (opened, byte) {
            (Some(_), b'\\') if has_escapes => match bytes.next() {
                Some((_, b'"')) => may_have_closed = bytes.peek().is_some_and(|(_, next)| ends_field(*next)),
                Some((_, b'\\')) | None => {}
                Some(_) => faults += 1,
            },
            // Otherwise, `"C:\"` would swallow all rows up to a stray quotation mark.
            (Some(_), b'\n') if may_have_closed => {
                may_have_closed = false;
                faults += 1;
            }
            (Some(_), b'"') if bytes.next_if(|(_, next)| *next == b'"').is_some() => faults += usize::from(has_escapes),
            (Some(_), b'"') => {
                opened = None;
                may_have_closed = false;
                is_field_start = false;
                while bytes.next_if(|(_, next)| *next == b' ').is_some() {}
                faults += usize::from(bytes.peek().is_some_and(|(_, next)| !ends_field(*next)));
            }
            (None, b'"') if is_field_start => opened = Some(at),
            (None, b'"') => faults += 1,
            (Some(_), _) | (None, b' ') => {}
            (None, _) => is_field_start = ends_field(byte),
        }
    }
    // The end of the lookahead can cut through a field, but hardly through one that opened this early.
    faults + usize::from(opened.is_some_and(|at| text.len() < LOOKAHEAD || at < LOOKAHEAD / 2))
}
