//! A minimal Rust tokeniser for the tidy checks, such as the one that forbids string searches in human-readable
//! messages. It yields identifiers, strings and punctuation.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// An identifier, keyword or number.
    Name(String),
    /// The content of a string literal, with escape sequences left as written.
    Text(String),
    /// A punctuation character, or any other character that is not part of a name or literal.
    Sign(char),
}

/// Returns the tokens of Rust source code with their line numbers, skipping comments and character literals.
pub(super) fn tokens(text: &str) -> Vec<(usize, Token)> {
    let mut found = Vec::new();
    let mut line = 1;
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (length, token) = next(rest, first);
        found.extend(token.map(|token| (line, token)));
        let (read, after) = rest.split_at(length);
        line += read.matches('\n').count();
        rest = after;
    }
    found
}

/// Returns the length of the first token in `rest`, and the token itself unless it is a comment, whitespace or a
/// character literal.
fn next(rest: &str, first: char) -> (usize, Option<Token>) {
    if rest.starts_with("//") {
        return (rest.find('\n').unwrap_or(rest.len()), None);
    }
    if let Some((before, text)) = raw_string(rest).or_else(|| Some((1, quoted(rest.strip_prefix('"')?)))) {
        // The closing delimiter is as long as the opening delimiter, minus the `r` or `br` prefix of a raw string.
        let marks = rest.chars().take(before).filter(|mark| !mark.is_alphabetic()).count();
        let length = before + text.len() + marks;
        return (length.min(rest.len()), Some(Token::Text(text.to_owned())));
    }
    if first == '\'' {
        return (char_literal_length(rest), None);
    }
    let is_inner = |letter: char| letter.is_alphanumeric() || letter == '_';
    if is_inner(first) {
        let name: String = rest.chars().take_while(|letter| is_inner(*letter)).collect();
        return (name.len(), Some(Token::Name(name)));
    }
    let sign = (!first.is_whitespace()).then_some(Token::Sign(first));
    (first.len_utf8(), sign)
}

/// If `rest` starts with a raw string literal, returns the length of its opening delimiter and its content.
fn raw_string(rest: &str) -> Option<(usize, &str)> {
    let after = rest.strip_prefix('b').unwrap_or(rest).strip_prefix('r')?;
    let text = after.trim_start_matches('#');
    let hashes = after.len() - text.len();
    let text = text.strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(hashes));
    let content = text.split_once(&end).map_or(text, |(content, _)| content);
    Some((rest.len() - text.len(), content))
}

/// Returns the content of a string literal, up to the first unescaped quotation mark.
fn quoted(text: &str) -> &str {
    let mut is_escaped = false;
    let end = text.find(|letter| {
        let is_end = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    });
    text.split_at(end.unwrap_or(text.len())).0
}

/// Returns the length of a character literal such as `'"'`, or 1 if the apostrophe starts a lifetime.
fn char_literal_length(rest: &str) -> usize {
    let mut letters = rest.char_indices().skip(1);
    let is_escaped = letters.next().is_some_and(|(_, letter)| letter == '\\');
    let mut after = letters.skip(usize::from(is_escaped));
    let end = if is_escaped {
        after.find(|(_, letter)| *letter == '\'')
    } else {
        after.next().filter(|(_, letter)| *letter == '\'')
    };
    end.map_or(1, |(at, _)| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_keep_line_numbers_and_skip_character_literals() {
        let code = "a('\"', '\\'', 'x)\n// no\nr#\"b \"c\"#.d(\"e \\\" f\n\")";
        let texts: Vec<_> = tokens(code).into_iter().filter(|(_, token)| !matches!(token, Token::Sign(_))).collect();
        let name = |name: &str| Token::Name(name.into());
        let text = |text: &str| Token::Text(text.into());
        assert_eq!(
            texts,
            [(1, name("a")), (1, name("x")), (3, text("b \"c")), (3, name("d")), (3, text("e \\\" f\n"))]
        );
    }
}
