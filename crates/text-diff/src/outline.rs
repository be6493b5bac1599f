//! Detects the visible structure of a document: its title, headings and sub-clause markers. The structure is used only
//! for layout and never affects what is compared or signed.

use crate::{
    BlockKind,
    clauses::{Clause, heading_number},
};

/// Maximum length of a title or heading, in characters.
const MAX_HEADLINE_CHARS: usize = 120;

/// Maximum length, in characters, of a title or heading that is the first line of a multi-line paragraph. The lines of
/// hard-wrapped prose are longer than this.
const MAX_FIRST_LINE_CHARS: usize = 60;

/// Punctuation that ends a sentence or phrase. Titles and headings do not end with these characters.
const CLOSING_PUNCTUATION: [char; 12] = ['.', ',', ';', ':', '!', '?', '…', '。', '、', '؟', '،', '؛'];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The clause's first line is the document title.
    Title,
    /// The clause's first line is a heading. A heading with a higher level is nested under the preceding heading.
    Heading {
        /// Number of components in the heading's number (2 for `4.1`), or 0 if it is unnumbered. A Markdown heading
        /// has one level less than it has `#` signs, because a single sign marks the title.
        level: usize,
    },
    Clause,
}

/// Returns the first line of a document if it looks like a title.
pub fn title(text: &str) -> Option<&str> {
    let clauses = crate::clauses(text);
    clauses.first().filter(|first| first.role == Role::Title).map(|first| first_line(first.text))
}

/// Sets the structural role of each clause in a document.
pub(crate) fn assign_roles(clauses: &mut [Clause<'_>]) {
    let has_title = clauses.len() > 1 && clauses.first().is_some_and(is_title);
    let has_numbers = clauses.iter().any(|clause| level(clause) > 0);
    // Walk the clauses backwards, because a clause is a heading only if body text or a subheading follows it. Short
    // list items look like headings, but are followed by neither.
    let mut next: Option<Role> = None;
    for clause in clauses.iter_mut().rev() {
        let level = level(clause);
        let is_marked = level > 0 || !has_numbers || is_all_caps(first_line(clause.text));
        let has_own_text = clause.text.trim_end().contains('\n');
        let has_text_below = has_own_text
            || match next {
                Some(Role::Clause) => true,
                Some(Role::Heading { level: below }) => below > level,
                Some(Role::Title) | None => false,
            };
        if let Some(level) = clause.heading {
            clause.role = Role::Heading { level: level - 1 };
            next = Some(clause.role);
        } else if is_marked && has_headline(clause) && mark(clause.text).is_none_or(|mark| mark.level == 0) {
            // Track this clause as a heading even if no text follows it, so that a list item does not count as body
            // text for the preceding item.
            let found = Role::Heading { level };
            next = Some(found);
            if has_text_below {
                clause.role = found;
            }
        } else {
            next = Some(Role::Clause);
        }
    }
    if let Some(first) = clauses.first_mut().filter(|_| has_title) {
        first.role = Role::Title;
    }
}

/// Returns the first line of a clause, which is the heading if the clause has one.
pub(crate) fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default().trim()
}

pub(crate) fn indent(line: &str) -> usize {
    line.chars().take_while(|c| c.is_whitespace()).map(|c| if c == '\t' { 4 } else { 1 }).sum()
}

fn is_title(first: &Clause<'_>) -> bool {
    first.own_number().is_none() && level(first) == 0 && mark(first.text).is_none() && has_headline(first)
}

fn has_headline(clause: &Clause<'_>) -> bool {
    let first = clause.blocks.first().filter(|block| !block.is_quoted);
    first.is_some_and(|block| !matches!(block.kind, BlockKind::Row | BlockKind::Code)) && is_headline(clause.text)
}

/// Returns whether the first line of a clause looks like a title or a heading.
pub(crate) fn is_headline(text: &str) -> bool {
    let line = first_line(text);
    let mut below = text.trim_end().lines().skip(1);
    let most = match below.next().map(str::trim_start) {
        None => MAX_HEADLINE_CHARS,
        // The sentence continues on the next line, so this line is not a heading.
        Some(next) if next.starts_with(char::is_lowercase) || line.contains(". ") => return false,
        Some(_) => MAX_FIRST_LINE_CHARS,
    };
    let begins = line.chars().find(|c| c.is_alphabetic());
    begins.is_some_and(|c| !c.is_lowercase())
        && !line.ends_with(CLOSING_PUNCTUATION)
        && line.chars().count() <= most
        && !is_table(line)
}

fn is_table(line: &str) -> bool {
    line.trim_start().contains('\t') || line.starts_with("| ")
}

fn is_all_caps(line: &str) -> bool {
    line.chars().any(char::is_uppercase) && !line.chars().any(char::is_lowercase)
}

/// Returns the number of components in a clause's number: 2 for `4.1`, or 0 if the clause is unnumbered.
pub(crate) fn level(clause: &Clause<'_>) -> usize {
    number(clause).map_or(0, |number| number.split('.').filter(|part| !part.is_empty()).count())
}

/// Returns the number that starts a clause, whether it is the clause's own number or a part of its text.
pub(crate) fn number<'a>(clause: &'a Clause<'_>) -> Option<&'a str> {
    let section = || {
        let mark = mark(clause.text).filter(|mark| mark.level == 0)?;
        Some(clause.text.get(..mark.length)?.trim().trim_end_matches('.'))
    };
    clause.own_number().or_else(|| heading_number(first_line(clause.text))).or_else(section)
}

/// The number or bullet that starts a sub-clause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Length of the marker in bytes, including the whitespace after it.
    pub(crate) length: usize,
    /// Nesting level: 0 for sections such as `1.1`, 1 for `(a)`, `2)` and `–`, and 2 for `(iv)` and indented bullets.
    pub(crate) level: usize,
}

/// Maximum length of a sub-clause number in characters, excluding parentheses. This is enough for `(xviii)`.
const MAX_MARK_CHARS: usize = 5;

/// Characters that start a list item.
const BULLETS: [char; 8] = ['•', '·', '–', '—', '-', '*', '+', '▪'];

/// Returns the sub-clause marker at the start of a line, if any.
pub(crate) fn mark(line: &str) -> Option<Mark> {
    let start = line.len() - line.trim_start_matches(' ').len();
    let rest = line.get(start..)?;
    let end = rest.find(char::is_whitespace)?;
    let (sign, after) = rest.split_at_checked(end)?;
    let words = after.trim_start_matches([' ', '\t', '\u{a0}']);
    if words.is_empty() || words.starts_with('\n') {
        return None;
    }
    let level = if is_section(sign) && !words.starts_with(char::is_lowercase) {
        0
    } else if sign.chars().count() == 1 && sign.starts_with(BULLETS) {
        1 + usize::from(start > 1)
    } else {
        // Without indentation, `a.` is more likely the end of a sentence.
        let number = sign.strip_suffix(')').or(sign.strip_suffix('.').filter(|_| start > 1))?;
        let number = number.strip_prefix('(').unwrap_or(number);
        let is_short = (1..=MAX_MARK_CHARS).contains(&number.len());
        let is_roman = number.chars().all(|c| "ivx".contains(c));
        let is_number = number.bytes().all(|digit| digit.is_ascii_digit());
        let is_letter = number.len() <= 2 && number.bytes().all(|letter| letter.is_ascii_alphabetic());
        match (is_short, is_roman, is_number || is_letter) {
            (true, true, _) => 2,
            (true, false, true) => 1,
            _ => return None,
        }
    };
    Some(Mark { length: line.len() - words.len(), level })
}

/// Returns whether `sign` is a section number such as `1.1`, `4.2.1.` or `1.01(a)`.
fn is_section(sign: &str) -> bool {
    let (number, rest) = sign.split_at(sign.find('(').unwrap_or(sign.len()));
    let parts: Vec<&str> = number.trim_end_matches('.').split('.').collect();
    let is_number = |part: &&str| (1..=3).contains(&part.len()) && part.bytes().all(|digit| digit.is_ascii_digit());
    let is_letters = rest.chars().all(|c| c.is_ascii_alphanumeric() || "()".contains(c));
    parts.len() > 1 && parts.iter().all(is_number) && is_letters
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clauses;

    #[test]
    fn first_line_is_title_only_if_it_looks_like_one() {
        for (text, expected) in [
            ("Vertrag Müller\n\n1. Zweck.\n", Some("Vertrag Müller")),
            ("契約\n\n第一条", Some("契約")),
            ("Lease of data\nbetween Ada and Birch\n\n1. Purpose.", None),
            ("LEASE OF DATA\nAda and Birch\n\n1. Purpose.", Some("LEASE OF DATA")),
            ("1. Purpose\n\n2. Data", None),
            ("Article 1 – Purpose\n\nWe train.", None),
            ("The parties agree.\n\nThe data stay.", None),
            ("Prices", None),
            ("", None),
        ] {
            assert_eq!(title(text), expected, "{text}");
        }
        // The first line of a hard-wrapped paragraph is not a title.
        let wrapped =
            format!("The parties agree that {} stay in\nZurich for good.\n\nMore.", "all of these data ".repeat(3));
        assert_eq!(title(&wrapped), None);
    }

    fn headings(text: &str) -> Vec<(usize, &str)> {
        let all = clauses(text);
        let found = all.iter().filter_map(|clause| match clause.role {
            Role::Heading { level } => Some((level, first_line(clause.text))),
            _ => None,
        });
        found.collect()
    }

    #[test]
    fn headings_require_following_text() {
        let text = "Lease\n\n1. Definitions\n\n1.1 Data\n\nThe data of Ada.\n\n1.2 \"Room\" means a clean room.\n\n2. Law\nSwiss law.\n\n\
                    ANNEX\n\n(a) Prices\n\n(b) Fields\n\nAda Hospital";
        assert_eq!(headings(text), [(1, "Definitions"), (2, "1.1 Data"), (1, "Law"), (0, "ANNEX")]);
        assert_eq!(headings("Article 1 – Purpose\n\nWe train.\n"), [(1, "Article 1 – Purpose")]);
        assert_eq!(headings("Lease\n\nPurpose\n\nWe train.\n"), [(0, "Purpose")]);
        assert_eq!(
            headings("# Lease\n\n## Data.\n\n1. They stay.\n\n### Fields\n"),
            [(1, "## Data."), (2, "### Fields")]
        );
        assert_eq!(headings("They stay.\n\nLaw\n---\n\n### eIDAS\n"), [(1, "Law"), (2, "### eIDAS")]);
        assert!(headings("a: 1\n\n# network: none\n\n#1 is us.\n").is_empty());
        // Neither list items nor clauses that are full sentences count as headings.
        assert!(headings("1. Apples\n2. Pears").is_empty() && headings("1. Purpose.\n\n2. Data.\n").is_empty());
    }

    #[test]
    fn sub_clause_markers_are_recognised() {
        for (line, expected) in [
            ("1.1 Data", Some((4, 0))),
            ("1.01(a) Data", Some((8, 0))),
            ("3.5 million people", None),
            ("(a) the data", Some((4, 1))),
            ("b)  the room", Some((4, 1))),
            ("(iv) the law", Some((5, 2))),
            ("– the end", Some(("– ".len(), 1))),
            ("(see above) the end", None),
            ("    a. the data", Some((7, 1))),
            ("  - the end", Some((4, 2))),
            ("a. The end", None),
            ("(a)", None),
            ("The end", None),
        ] {
            let found = mark(line).map(|mark| (mark.length, mark.level));
            assert_eq!(found, expected, "{line}");
        }
    }
}
