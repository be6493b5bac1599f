//! Sanitises untrusted text for display in a terminal or on a web page.

use std::borrow::Cow;

/// Escapes deceptive characters in serialised JSON, which may be printed to a terminal. The JSON still parses to the
/// same value.
pub fn visible_in_json(json: &str) -> Cow<'_, str> {
    escape_deceptive(json, |c, shown| {
        shown.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
    })
}

/// Escapes line breaks and tabs, so that a name chosen by another party cannot imitate this program's output.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if text.contains(['\n', '\t']) { text.replace('\n', "\\n").replace('\t', "\\t").into() } else { text.into() }
}

/// Replaces each run of whitespace with one space, and trims both ends.
pub fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Keeps the first `max_chars` characters of a string, and appends `…` if that removed anything.
pub fn shorten(text: &str, max_chars: usize) -> String {
    let mut chars = text.chars();
    let mut short: String = chars.by_ref().take(max_chars).collect();
    short.extend(chars.next().map(|_| '…'));
    short
}

/// Maximum indentation, in spaces. The limit is needed because another member's text can determine both the indentation
/// and the number of lines.
const MAX_INDENT: usize = 120;

/// Indents every line except the first, so that text from another party cannot imitate this program's output.
pub fn indent_continuation_lines(text: &str, by: usize) -> String {
    text.replace('\n', &format!("\n{}", " ".repeat(by.min(MAX_INDENT))))
}

/// Maximum width of a run of blanks that is displayed, in columns.
const MAX_BLANK_COLUMNS: usize = 64;

/// Maximum number of consecutive line breaks that are displayed.
const MAX_LINE_BREAKS: usize = 8;

/// Replaces each long run of blanks or of blank lines with its length, such as `[900 blanks]`, because the run could
/// push the following words out of sight. This is no part of [`visible`], which also receives cgs's own padding.
pub fn count_blanks(text: &str) -> Cow<'_, str> {
    let is_wide =
        |blanks: &str| blanks.chars().map(|c| if c == '\t' { 8 } else { 1 }).sum::<usize>() > MAX_BLANK_COLUMNS;
    let count = |blanks: &str| match is_wide(blanks) {
        true => format!(" [{} blanks] ", blanks.chars().count()),
        false => blanks.to_owned(),
    };
    let is_tall = |run: &str| run.matches('\n').count() > MAX_LINE_BREAKS;
    let runs = text.split(is_ink);
    if !runs.clone().any(|run| !run.is_empty() && (is_tall(run) || run.split('\n').any(is_wide))) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::new();
    let mut separators = text.chars().filter(|c| is_ink(*c));
    for run in runs {
        shown += &match run.rsplit_once('\n').filter(|_| is_tall(run)) {
            Some((lines, indent)) => format!("\n[{} blank lines]\n{}", lines.matches('\n').count(), count(indent)),
            None => run.split('\n').map(count).collect::<Vec<_>>().join("\n"),
        };
        shown.extend(separators.next());
    }
    Cow::Owned(shown)
}

/// Right-to-left text keeps its directional marks, which take no space, so they count as blanks.
fn is_ink(c: char) -> bool {
    !c.is_whitespace() && !DIRECTIONAL_MARKS.contains(&c)
}

/// Escapes characters that a terminal would interpret or hide: escape sequences, bidirectional controls and invisible
/// characters. Much of what cgs displays was written by untrusted parties.
///
/// Invisible characters are preserved where they are part of normal spelling: joiners between letters of joining
/// scripts and within emoji, and directional marks in right-to-left lines.
pub fn visible(text: &str) -> Cow<'_, str> {
    escape_deceptive(text, |c, shown| shown.extend(c.escape_unicode()))
}

/// Replaces each deceptive character with the output of `escape`.
fn escape_deceptive(text: &str, escape: impl Fn(char, &mut String)) -> Cow<'_, str> {
    if !text.contains(is_deceptive) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for line in text.split_inclusive('\n') {
        let is_rtl = line.contains(DIRECTIONAL_MARKS) && is_right_to_left(line) == Some(true);
        let mut before = None;
        let mut rest = line.chars().peekable();
        while let Some(c) = rest.next() {
            let is_kept = (is_rtl && DIRECTIONAL_MARKS.contains(&c)) || is_spelling(before, c, rest.peek().copied());
            if is_deceptive(c) && !is_kept {
                escape(c, &mut shown);
            } else {
                shown.push(c);
            }
            before = Some(c);
        }
    }
    // Return the original text without keeping a copy if nothing was escaped. That is the usual case, because most
    // invisible characters are part of normal spelling.
    if shown == text { Cow::Borrowed(text) } else { Cow::Owned(shown) }
}

fn is_deceptive(c: char) -> bool {
    let invisible = matches!(c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}'
        | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}'
        | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}');
    // Do not treat non-ASCII spaces, such as the no-break space, as deceptive, since they are visible as spaces. Word
    // processors insert them, and Japanese text uses a full-width space.
    let is_blank = matches!(c, '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}');
    let is_odd_space = c.is_whitespace() && !c.is_ascii() && !is_blank;
    invisible || is_odd_space || (c.is_control() && !matches!(c, '\n' | '\t'))
}

/// Directional marks, which word processors insert into right-to-left text.
const DIRECTIONAL_MARKS: [char; 3] = ['\u{200e}', '\u{200f}', '\u{61c}'];

/// Returns whether an invisible character is part of the normal spelling of the surrounding word.
fn is_spelling(before: Option<char>, c: char, after: Option<char>) -> bool {
    let Some(before) = before.filter(|before| is_ink(*before)) else { return false };
    match c {
        // A zero-width joiner or non-joiner controls whether adjacent letters are connected.
        '\u{200c}' | '\u{200d}' if is_joining_script(before) => true,
        '\u{200d}' => is_symbol(before) && after.is_some_and(is_symbol),
        // A soft hyphen marks where a long word can be broken.
        '\u{ad}' => before.is_alphabetic() && after.is_none_or(|after| after.is_alphabetic() || after == '\n'),
        '\u{200b}' => is_unspaced_script(before) && after.is_some_and(is_unspaced_script),
        '\u{34f}' => ('\u{591}'..='\u{5f4}').contains(&before),
        '\u{180b}'..='\u{180f}' => ('\u{1820}'..='\u{18aa}').contains(&before),
        '\u{fe0e}' | '\u{fe0f}' => is_symbol(before),
        '\u{fe00}'..='\u{fe0d}' | '\u{e0100}'..='\u{e01ef}' => is_ideograph(before),
        _ => false,
    }
}

/// Returns whether a letter belongs to a joining script, such as Arabic, Syriac, the Indic scripts or Mongolian.
fn is_joining_script(c: char) -> bool {
    matches!(c, '\u{600}'..='\u{8ff}' | '\u{900}'..='\u{dff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{18af}'
        | '\u{fb50}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{11000}'..='\u{11fff}')
        && !c.is_numeric()
}

/// Returns whether a letter belongs to a script that has no spaces between words.
fn is_unspaced_script(c: char) -> bool {
    matches!(c, '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}')
}

/// Returns whether a character is a symbol, an emoji, or a modifier for either.
fn is_symbol(c: char) -> bool {
    matches!(c, '©' | '®' | '\u{200d}' | '\u{2010}'..='\u{2bff}' | '\u{3030}' | '\u{303d}' | '\u{3297}' | '\u{3299}' | '\u{fe0f}'
        | '\u{1f000}'..='\u{1faff}')
        && !is_always_deceptive(c)
}

/// Returns whether a character in the Unicode symbol ranges is deceptive in any context, for example because it changes
/// the text direction or breaks the line.
fn is_always_deceptive(c: char) -> bool {
    matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}')
}

fn is_ideograph(c: char) -> bool {
    matches!(c, '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

/// Returns whether the majority of letters in `text` are right-to-left, or `None` if it contains no letters. The first
/// letter alone is unreliable, because text can start with a name in another script.
pub fn is_right_to_left(text: &str) -> Option<bool> {
    let mut letters = 0_usize;
    let mut from_right = 0_usize;
    for c in text.chars().filter(|c| c.is_alphabetic()) {
        letters += 1;
        from_right += usize::from(matches!(c,
            '\u{590}'..='\u{8ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' | '\u{10800}'..='\u{10fff}'
            | '\u{1e800}'..='\u{1efff}'));
    }
    (letters > 0).then_some(2 * from_right > letters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorten_counts_characters_and_marks_only_a_cut() {
        assert_eq!(shorten("größe", 5), "größe");
        assert_eq!(shorten("größe", 4), "größ…");
        assert_eq!(shorten("", 0), "");
    }

    #[test]
    fn invisible_character_that_divides_blanks_is_escaped() {
        for text in ["No\n\u{205f}\u{fe0f}\n", "לא  \u{61c}\u{200c}  אלא", "No\n\u{1d173}\n", "No \u{1bca0} "] {
            assert!(visible(text).contains("\\u{"), "{text:?}");
        }
    }

    #[test]
    fn long_runs_of_blanks_are_counted() {
        for blanks in [" ".repeat(900), "\u{a0}".repeat(900), "\t".repeat(900), " \u{3000}\u{2003}".repeat(300)] {
            assert_eq!(count_blanks(&format!("No sale{blanks}unless\n")), "No sale [900 blanks] unless\n");
        }
        assert_eq!(count_blanks(&format!("לא{}אלא", "  \u{200f}".repeat(300))), "לא [900 blanks] אלא");
        assert_eq!(count_blanks(&format!("No\n{}  unless", " \n".repeat(50))), "No\n[50 blank lines]\n  unless");
        assert!(matches!(count_blanks("§\u{a0}1\n\n\n\t\ta        b"), Cow::Borrowed(_)));
    }

    #[test]
    fn control_characters_are_escaped() {
        assert!(matches!(visible("größe\n\tx"), Cow::Borrowed(_)));
        assert!(matches!(visible("§\u{a0}1: 1\u{202f}000\u{a0}€"), Cow::Borrowed(_)));
        assert_eq!(visible("a\u{1b}[2Kb\r\u{202e}c\u{9b}"), "a\\u{1b}[2Kb\\u{d}\\u{202e}c\\u{9b}");
    }

    #[test]
    fn invisible_characters_and_line_separators_are_escaped() {
        for c in ['\u{2028}', '\u{2029}', '\u{3164}', '\u{e0100}', '\u{200b}', '\u{85}'] {
            assert!(visible(&c.to_string()).starts_with("\\u{"), "{c:?}");
        }
    }

    #[test]
    fn invisible_characters_used_in_spelling_are_preserved() {
        for text in [
            "داده\u{200c}ها در زوریخ می\u{200c}مانند.",
            "क्\u{200d}ष और र्\u{200d}य",
            "סעיף 3\u{200f}: הנתונים נשארים",
            "con\u{ad}tract",
            "会社\u{3000}甲",
            "葛\u{e0100}城市",
            "ภาษา\u{200b}ไทย",
            "❤\u{fe0f} 👩\u{200d}💻",
            "10\u{2009}000\u{202f}€",
        ] {
            assert!(matches!(visible(text), Cow::Borrowed(_)), "{text}: {}", visible(text));
            assert!(matches!(visible_in_json(text), Cow::Borrowed(_)), "{text}");
        }
    }

    #[test]
    fn invisible_characters_outside_spelling_are_escaped() {
        for text in [
            "Ada\u{200d}",
            "\u{200c}داده",
            "داده\u{200c}\u{200c}\u{200c}ها",
            "pay 10\u{200f} - 20 EUR שלום",
            "1\u{ad}0",
            "a\u{200b}b",
            "x\u{fe0f}",
            "שלום \u{202e}abc",
            "❤\u{202e}",
        ] {
            assert!(visible(text).contains("\\u{"), "{text:?}: {}", visible(text));
        }
    }

    #[test]
    fn text_direction_follows_majority_of_letters() {
        assert_eq!(is_right_to_left("Ada Hospital تدفع 10,000 EUR إذا خالفت هذا البند من العقد"), Some(true));
        assert_eq!(is_right_to_left("The hospital (مستشفى) pays."), Some(false));
        assert_eq!(is_right_to_left("10,000 – 20,000"), None);
    }

    #[test]
    fn escaping_does_not_change_the_json_value() {
        let value = serde_json::json!({"a\u{202e}": "ö\u{1b}[2K\u{9b}\u{e0041}\n"});
        let text = serde_json::to_string_pretty(&value).unwrap();
        let shown = visible_in_json(&text);
        assert!(!shown.contains(['\u{202e}', '\u{1b}', '\u{9b}', '\u{e0041}']), "{shown}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
        assert!(matches!(visible_in_json("{\"ö\": 1}"), Cow::Borrowed(_)));
    }
}
