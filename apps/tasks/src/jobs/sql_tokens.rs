//! Splits SQL into tokens, for the checks that need no parser.

use protocol::jobs::ScriptKind;

/// Returns every comment, quoted text, word and other character of a script, in order.
pub(super) fn tokens(mut text: &str, kind: ScriptKind) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let token;
        (token, text) = text.split_at(token_length(text, kind.is_spark()).unwrap_or(text.len()));
        Some(token).filter(|token| !token.is_empty())
    })
}

/// Returns the length of the leading comment, quoted text, word or symbol, or `None` if it extends to the end.
fn token_length(text: &str, is_spark: bool) -> Option<usize> {
    let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$');
    let closed_by =
        |quote: u8, start: usize| Some(start + text.bytes().skip(start).position(|byte| byte == quote)? + 1);
    match text.as_bytes() {
        [b'-', b'-', ..] => text.find('\n'),
        [b'/', b'*', ..] => comment_length(text.as_bytes()),
        [b'`', ..] => closed_by(b'`', 1),
        [b'r' | b'R', quote @ (b'\'' | b'"'), ..] if is_spark => closed_by(*quote, 2),
        [quote @ (b'\'' | b'"'), ..] if !is_spark => closed_by(*quote, 1),
        [quote @ (b'\'' | b'"'), ..] => {
            let mut bytes = text.bytes().zip(1..).skip(1);
            loop {
                let (byte, length) = bytes.next()?;
                if byte == *quote {
                    return Some(length);
                } else if byte == b'\\' {
                    bytes.next();
                }
            }
        }
        _ if text.starts_with(is_word) => text.find(|c| !is_word(c)),
        _ => text.chars().next().map(char::len_utf8),
    }
}

/// Bracketed comments can be nested.
fn comment_length(text: &[u8]) -> Option<usize> {
    let (mut depth, mut length) = (1, 2);
    while depth > 0 {
        (depth, length) = match text.get(length..length + 2)? {
            b"/*" => (depth + 1, length + 2),
            b"*/" => (depth - 1, length + 2),
            _ => (depth, length + 1),
        };
    }
    Some(length)
}
