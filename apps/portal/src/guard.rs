//! Cross-site request protection: verifies that a browser request came from one of the portal's own pages, which
//! cookies alone do not prove.

use http::{HeaderMap, Method, header};

/// Checks a request's host and origin. Other sites may only link to a page.
///
/// # Errors
/// Returns the message to show the user, who receives no further detail.
pub(crate) fn check_request_origin(origin: &str, method: &Method, headers: &HeaderMap) -> Result<(), &'static str> {
    let text = |name: &str| {
        let mut values = headers.get_all(name).iter();
        let value = values.next().map(|value| value.to_str().unwrap_or("?").to_ascii_lowercase());
        // A duplicated header suggests an attack, so treat its value as invalid.
        if values.next().is_some() { Some("?".into()) } else { value }
    };
    let host = text(header::HOST.as_str()).unwrap_or_default();
    let host = host.strip_suffix(":443").unwrap_or(&host);
    if origin.strip_prefix("https://") != Some(host) {
        return Err("The portal is not available at this address. Use the address that your organisation gave you.");
    }
    let from = text(header::ORIGIN.as_str());
    let site = text("sec-fetch-site");
    if !matches!(*method, Method::GET | Method::HEAD) {
        let is_own = match (from.as_deref(), site.as_deref()) {
            (Some(from), site) => from == origin && matches!(site, None | Some("same-origin")),
            (None, site) => site == Some("same-origin"),
        };
        return if is_own { Ok(()) } else { Err("This form was submitted from another website, so it was blocked.") };
    }
    let is_own = from.as_deref().is_none_or(|from| from == origin)
        && matches!(site.as_deref(), None | Some("same-origin" | "none"));
    let is = |name: &str, expected: &str| text(name).as_deref() == Some(expected);
    let is_link = from.is_none() && is("sec-fetch-mode", "navigate") && is("sec-fetch-dest", "document");
    if is_own || is_link { Ok(()) } else { Err("This page was requested by another website, so it was blocked.") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: &str = "https://desk.ada.example";

    fn check_with(method: Method, more: &[(&'static str, &str)]) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, "desk.ada.example".parse().unwrap());
        for (name, value) in more {
            headers.insert(*name, value.parse().unwrap());
        }
        check_request_origin(ORIGIN, &method, &headers).is_ok()
    }

    #[test]
    fn form_posts_require_same_origin() {
        assert!(check_with(Method::POST, &[("origin", ORIGIN)]));
        assert!(check_with(Method::POST, &[("origin", ORIGIN), ("sec-fetch-site", "same-origin")]));
        assert!(check_with(Method::POST, &[("sec-fetch-site", "same-origin")]));
        for other in [
            vec![],
            vec![("origin", "https://evil.example")],
            vec![("origin", "null")],
            vec![("origin", "http://desk.ada.example")],
            vec![("origin", "https://desk.ada.example:8443")],
            vec![("sec-fetch-site", "same-site")],
            vec![("origin", ORIGIN), ("sec-fetch-site", "cross-site")],
            vec![("origin", ORIGIN), ("host", "evil.example")],
        ] {
            assert!(!check_with(Method::POST, &other), "{other:?}");
        }
    }

    #[test]
    fn other_sites_can_only_link_to_pages() {
        let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate"), ("sec-fetch-dest", "document")];
        assert!(check_with(Method::GET, &link) && check_with(Method::GET, &[]));
        assert!(!check_with(Method::POST, &link));
        for other in [("sec-fetch-mode", "no-cors"), ("sec-fetch-dest", "iframe"), ("origin", "null")] {
            let changed = link.into_iter().filter(|(name, _)| *name != other.0).chain([other]);
            assert!(!check_with(Method::GET, &changed.collect::<Vec<_>>()), "{other:?}");
        }
    }
}
