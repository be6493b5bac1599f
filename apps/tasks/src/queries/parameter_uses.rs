//! Finds the places where a query uses a parameter. A `$name` in quoted text or in an SQL comment is not a use.

use super::sql::is_sql;

/// Returns the offset and the name of each `$name` in SQL or in the query language.
pub fn in_query(text: &str) -> Vec<(usize, &str)> {
    if is_sql(text) { in_sql(text) } else { in_query_text(text) }
}

fn in_sql(sql: &str) -> Vec<(usize, &str)> {
    find_uses(sql, |_, rest| {
        let delimiters = [("'", "'"), ("\"", "\""), ("--", "\n"), ("/*", "*/")];
        delimiters.into_iter().find_map(|(open, close)| {
            let inside = rest.strip_prefix(open)?;
            Some(inside.split_once(close).unwrap_or_default().1)
        })
    })
}

/// Returns the offset and the name of each `$name` in the query language, where quotation marks and dollar signs have
/// a meaning only at the start of a word.
pub fn in_query_text(text: &str) -> Vec<(usize, &str)> {
    let separates = |c: char| c.is_whitespace() || c.is_control() || "()".contains(c);
    find_uses(text, |previous, rest| {
        if !separates(previous) {
            return rest.strip_prefix('$');
        }
        let after = crate::queries::answers::after_quoted_text(rest, separates)?;
        (!rest.strip_suffix(after)?.contains('\n')).then_some(after)
    })
}

/// `skip` receives the previous character and the remaining text. If literal text starts there, it returns what follows
/// that text.
fn find_uses<'a>(text: &'a str, skip: impl Fn(char, &'a str) -> Option<&'a str>) -> Vec<(usize, &'a str)> {
    let mut uses = Vec::new();
    let mut previous = ' ';
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        rest = skip(previous, rest).unwrap_or_else(|| {
            let after = rest.get(first.len_utf8()..).unwrap_or_default();
            if first == '$' {
                let name = after.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
                uses.extend(name.filter(|name| !name.is_empty()).map(|name| (text.len() - rest.len(), name)));
            }
            after
        });
        previous = first;
    }
    uses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_text_and_comments_have_no_parameters() {
        assert_eq!(in_query("SELECT $a -- $b"), [(7, "a")]);
        assert_eq!(in_sql("x>$a -- it's $b\n'it''s $c' \"$d\" /* $e */ ($f)"), [(2, "a"), (42, "f")]);
        assert_eq!(in_query_text("it's 5\" ($a) US$b \"x \"\" $c\" $d, $"), [(9, "a"), (28, "d")]);
    }
}
