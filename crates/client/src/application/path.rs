//! Paths and queries of the application endpoints.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{ClientError, Result};

/// Longest id that is sent.
const MAX_ID_CHARS: usize = 256;
/// Characters that are percent-encoded in a query: all but the unreserved ones (RFC 3986, section 2.3).
const QUERY_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns the path of a contract. The service does not decode paths, so only ids that need no encoding are valid.
pub(crate) fn contract(id: &str) -> Result<String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if id.is_empty() || id.len() > 128 || id.starts_with('.') || !id.chars().all(allowed) {
        return Err(ClientError::Name {
            what: "contract",
            name: id.chars().take(128).collect(),
        });
    }
    Ok(format!("/app/contracts/{id}"))
}

/// Checks an id that is a path segment. Ids of other items may be chosen by other systems, so more characters are
/// allowed than for contracts; nothing is encoded here either.
pub(crate) fn segment<'a>(what: &'static str, id: &'a str) -> Result<&'a str> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-~:@+,".contains(c);
    let is_relative = matches!(id, "." | "..");
    if id.is_empty() || id.len() > MAX_ID_CHARS || is_relative || !id.chars().all(allowed) {
        return Err(ClientError::Id {
            what,
            id: id.chars().take(MAX_ID_CHARS).collect(),
        });
    }
    Ok(id)
}

/// As [`contract`], for requests about consent and for deletions. These must also reach what other clients have stored under ids that
/// this client does not create.
pub(crate) fn stored_contract(id: &str) -> Result<String> {
    if is_sent_unchanged(id) {
        return Ok(format!("/app/contracts/{id}"));
    }
    contract(id)
}

/// As [`segment`], for the same requests as [`stored_contract`].
pub(crate) fn stored_segment<'a>(what: &'static str, id: &'a str) -> Result<&'a str> {
    if is_sent_unchanged(id) {
        return Ok(id);
    }
    segment(what, id)
}

/// Returns whether an id reaches the service as one path segment. The HTTP client encodes some characters, and resolves `..` and `%2e`.
fn is_sent_unchanged(id: &str) -> bool {
    let path = format!("/{id}/end");
    let url = reqwest::Url::parse(&format!("https://service.example{path}"));
    !id.is_empty() && !id.contains('/') && url.is_ok_and(|url| url.path() == path)
}

/// Returns the query string of the parameters that have a value, with its question mark.
///
/// # Errors
/// [`ClientError::Id`] for values with `&` or `=`: the service decodes the query before it splits it, so they cannot
/// be escaped.
pub(crate) fn query(parameters: &[(&'static str, Option<&str>)]) -> Result<String> {
    let mut query = String::new();
    for (name, value) in parameters {
        let Some(value) = value else { continue };
        if value.contains(['&', '=']) {
            return Err(ClientError::Id {
                what: name,
                id: value.chars().take(MAX_ID_CHARS).collect(),
            });
        }
        query.push(if query.is_empty() { '?' } else { '&' });
        query += &format!("{name}={}", utf8_percent_encode(value, QUERY_ESCAPED));
    }
    Ok(query)
}

/// Inclusive range of seqnos.
#[derive(Debug, Clone, Copy, Default)]
pub struct Range {
    /// First seqno; `None` for the start of the ledger.
    pub from: Option<u64>,
    /// Last seqno; `None` for the end of the ledger.
    pub to: Option<u64>,
}

/// Returns the query string for a part of a list.
pub(crate) fn range_query(more: &[(&'static str, Option<&str>)], from: Option<u64>, to: Option<u64>) -> Result<String> {
    let [from, to] = [from, to].map(|seqno| seqno.map(|seqno| seqno.to_string()));
    query(&[more, &[("from_seqno", from.as_deref()), ("to_seqno", to.as_deref())]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_cannot_change_the_path() {
        for good in ["a", "ab12_key", "system:serviceaccount:ns:name", "8a3849c1-81c5"] {
            assert_eq!(segment("secret", good).unwrap(), good);
        }
        for bad in ["", ".", "..", "a/b", "a?b", "a%2fb", "a b", "a#b", &"x".repeat(257)] {
            assert!(
                segment("secret", bad).unwrap_err().to_string().contains("secret"),
                "{bad}"
            );
        }
        for bad in ["", ".hidden", "a:b", "a/b"] {
            assert!(contract(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn stored_ids_are_accepted_unless_they_change_the_path() {
        for good in ["d=1", ".hid", "a%20b", "a:b", "(x)", &"x".repeat(300)] {
            assert_eq!(stored_segment("document", good).unwrap(), good);
            assert_eq!(stored_contract(good).unwrap(), format!("/app/contracts/{good}"));
        }
        for bad in ["", ".", "..", "%2e%2E", "a/b", "a\\b", "a?b", "a#b", "a b", "a\tb"] {
            assert!(stored_segment("document", bad).is_err(), "{bad}");
            assert!(stored_contract(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn query_values_are_encoded_and_cannot_add_parameters() {
        assert_eq!(query(&[("id", None), ("scope", None)]).unwrap(), "");
        assert_eq!(
            query(&[("id", Some("a b+ü")), ("n", None), ("s", Some(""))]).unwrap(),
            "?id=a%20b%2B%C3%BC&s="
        );
        assert!(
            query(&[("id", Some("a&scope=b"))])
                .unwrap_err()
                .to_string()
                .contains("id")
        );
    }
}
