//! Repetition in text inputs, so that a short input can describe a large or deeply nested document.

/// Length after which repetition stops, in bytes.
const MAX_BYTES: usize = 128 << 10;

/// Replaces each `{{N|TEXT}}` with `N` copies of `TEXT`, in which `#` becomes the copy's number.
pub(crate) fn expand(input: &str) -> String {
    let mut pieces = input.split("{{");
    let mut expanded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let parsed = piece.split_once("}}").and_then(|(inner, rest)| {
            let (count, text) = inner.split_once('|')?;
            Some((count.parse::<u16>().ok()?, text, rest))
        });
        let (count, text, rest) = parsed.unwrap_or((0, "", piece));
        for number in 0..count {
            if expanded.len() >= MAX_BYTES {
                break;
            }
            expanded += &text.replace('#', &number.to_string());
        }
        expanded += rest;
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_numbered_and_bounded() {
        assert_eq!(expand("a{{3|<#>}}b{{x"), "a<0><1><2>bx");
        assert_eq!(expand("{{65535|abcd}}").len(), MAX_BYTES);
    }
}
