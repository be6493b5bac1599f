//! Rust source as names, texts and signs, as far as rules on words need it.

/// A token. Numbers count as names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A name, keyword or number.
    Name(String),
    /// The content of a string literal, with its escapes.
    Text(String),
    /// Any other character.
    Sign(char),
}

/// Returns the tokens of a source text with their lines, without comments and character literals.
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

/// Returns the length of the first token, and the token unless it is a comment, a blank or a character.
fn next(rest: &str, first: char) -> (usize, Option<Token>) {
    if rest.starts_with("//") {
        return (rest.find('\n').unwrap_or(rest.len()), None);
    }
    if let Some((before, text)) = raw(rest).or_else(|| Some((1, quoted(rest.strip_prefix('"')?)))) {
        // The end has the marks of the beginning, without the letters of a raw text.
        let marks = rest.chars().take(before).filter(|mark| !mark.is_alphabetic()).count();
        let length = before + text.len() + marks;
        return (length.min(rest.len()), Some(Token::Text(text.to_owned())));
    }
    if first == '\'' {
        return (character(rest), None);
    }
    let is_inner = |letter: char| letter.is_alphanumeric() || letter == '_';
    if is_inner(first) {
        let name: String = rest.chars().take_while(|letter| is_inner(*letter)).collect();
        return (name.len(), Some(Token::Name(name)));
    }
    let sign = (!first.is_whitespace()).then_some(Token::Sign(first));
    (first.len_utf8(), sign)
}

/// Returns a raw text, and the length of the marks before it.
fn raw(rest: &str) -> Option<(usize, &str)> {
    let after = rest.strip_prefix('b').unwrap_or(rest).strip_prefix('r')?;
    let text = after.trim_start_matches('#');
    let hashes = after.len() - text.len();
    let text = text.strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(hashes));
    let content = text.split_once(&end).map_or(text, |(content, _)| content);
    Some((rest.len() - text.len(), content))
}

/// Returns the text up to its quotation mark.
fn quoted(text: &str) -> &str {
    let mut is_escaped = false;
    let end = text.find(|letter| {
        let is_end = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    });
    text.split_at(end.unwrap_or(text.len())).0
}

/// Returns the length of a character such as `'"'`, or 1 for the mark of a lifetime.
fn character(rest: &str) -> usize {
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
    fn texts_keep_their_lines_and_characters_are_left_out() {
        let code = "a('\"', '\\'', 'x)\n// no\nr#\"b \"c\"#.d(\"e \\\" f\n\")";
        let texts: Vec<_> = tokens(code)
            .into_iter()
            .filter(|(_, token)| !matches!(token, Token::Sign(_)))
            .collect();
        let name = |name: &str| Token::Name(name.into());
        let text = |text: &str| Token::Text(text.into());
        assert_eq!(
            texts,
            [
                (1, name("a")),
                (1, name("x")),
                (3, text("b \"c")),
                (3, name("d")),
                (3, text("e \\\" f\n"))
            ]
        );
    }
}
