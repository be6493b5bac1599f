//! Builds URL paths and query strings for the application endpoints.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{ClientError, Result};

/// Maximum length of an ID in a request path.
const MAX_ID_CHARS: usize = 256;
/// Characters that are percent-encoded in a query: all but the unreserved ones (RFC 3986, section 2.3).
const QUERY_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns a contract's URL path. The service does not percent-decode paths, so only IDs that need no encoding are
/// valid.
pub fn contract(id: &str) -> Result<String> {
    Ok(format!("/app/contracts/{}", plain_name("contract", id, 128)?))
}

/// Validates a name that can be used unchanged in a URL path and as a file name.
pub fn plain_name<'a>(what: &'static str, name: &'a str, max_chars: usize) -> Result<&'a str> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > max_chars || name.starts_with('.') || !name.chars().all(allowed) {
        return Err(ClientError::Name { what, name: name.chars().take(max_chars).collect() });
    }
    Ok(name)
}

/// Validates an ID for use as a URL path segment, without encoding it. More characters are allowed than in contract
/// IDs, because other systems may have chosen the ID.
pub fn segment<'a>(what: &'static str, id: &'a str) -> Result<&'a str> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-~:@+,".contains(c);
    let is_relative = matches!(id, "." | "..");
    if id.is_empty() || id.len() > MAX_ID_CHARS || is_relative || !id.chars().all(allowed) {
        return Err(ClientError::Id { what, id: id.chars().take(MAX_ID_CHARS).collect() });
    }
    Ok(id)
}

/// Like [`contract`], but more lenient, for consent and deletion requests. These requests must also reach items that
/// other clients stored under IDs that this client would not create.
pub fn stored_contract(id: &str) -> Result<String> {
    if is_sent_unchanged(id) {
        return Ok(format!("/app/contracts/{id}"));
    }
    contract(id)
}

/// Like [`segment`], but more lenient, for consent and deletion requests (see [`stored_contract`]).
pub fn stored_segment<'a>(what: &'static str, id: &'a str) -> Result<&'a str> {
    if is_sent_unchanged(id) {
        return Ok(id);
    }
    segment(what, id)
}

/// Returns whether an ID reaches the service unchanged as a single path segment. The HTTP client percent-encodes some
/// characters and resolves `..` and `%2e`.
fn is_sent_unchanged(id: &str) -> bool {
    let path = format!("/{id}/end");
    let url = reqwest::Url::parse(&format!("https://service.example{path}"));
    !id.is_empty() && !id.contains('/') && url.is_ok_and(|url| url.path() == path)
}

/// Builds a query string, including the leading `?`, from the parameters that have a value.
///
/// # Errors
/// [`ClientError::Id`] if a value contains `&` or `=`. The service decodes the query before splitting it, so these
/// characters cannot be escaped.
pub fn query(parameters: &[(&'static str, Option<&str>)]) -> Result<String> {
    let mut query = String::new();
    for (name, value) in parameters {
        let Some(value) = value else { continue };
        if value.contains(['&', '=']) {
            return Err(ClientError::Id { what: name, id: value.chars().take(MAX_ID_CHARS).collect() });
        }
        query.push(if query.is_empty() { '?' } else { '&' });
        query += &format!("{name}={}", utf8_percent_encode(value, QUERY_ESCAPED));
    }
    Ok(query)
}

/// An inclusive range of ledger sequence numbers.
#[derive(Debug, Clone, Copy, Default)]
pub struct Range {
    /// First sequence number, or `None` for the start of the ledger.
    pub from: Option<u64>,
    /// Last sequence number, or `None` for the end of the ledger.
    pub to: Option<u64>,
}

/// Builds a query string that selects a range of sequence numbers, with the additional parameters in `more`.
pub fn range_query(more: &[(&'static str, Option<&str>)], from: Option<u64>, to: Option<u64>) -> Result<String> {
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
            assert!(segment("secret", bad).unwrap_err().to_string().contains("secret"), "{bad}");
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
        assert_eq!(query(&[("id", Some("a b+ü")), ("n", None), ("s", Some(""))]).unwrap(), "?id=a%20b%2B%C3%BC&s=");
        assert!(query(&[("id", Some("a&scope=b"))]).unwrap_err().to_string().contains("id"));
    }
}
