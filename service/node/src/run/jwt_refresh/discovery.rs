//! Finds a token issuer's keys through its discovery document (OpenID Connect Discovery 1.0, section 4).

use governance::jwt::{is_published_by, other_version};
use protocol::JsonFields;
use serde_json::Value;

use super::fetch::{Failure, Fetcher, HostOrigin, same_host};

/// A source of JSON documents.
pub(super) trait Documents {
    /// Returns the document at an https URL.
    fn get(&self, url: &str, chosen: HostOrigin) -> impl Future<Output = Result<Value, Failure>> + Send;
}

impl Documents for Fetcher {
    async fn get(&self, url: &str, chosen: HostOrigin) -> Result<Value, Failure> {
        Self::get(self, url, chosen).await
    }
}

/// The fields of a discovery document that cgs uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OidcDiscoveryMetadata {
    /// The `iss` claim in the issuer's tokens.
    pub(super) issuer: String,
    /// The URL of the issuer's JSON Web Key Set.
    pub(super) jwks_uri: String,
}

/// Returns the issuer name from an issuer's discovery document, and its JSON Web Key Set.
///
/// Microsoft Entra publishes a separate document and key set for each token version, and validators need both
/// (MicrosoftDocs/entra-docs, `docs/identity-platform/access-tokens.md`). Failing to fetch the version that the members
/// did not specify is not an error.
pub(super) async fn fetch_issuer_keys(issuer: &str, documents: &impl Documents) -> Result<(String, Value), Failure> {
    let (name, mut keys) = keys_at(issuer, documents).await?;
    if let Some(other) = other_version(issuer) {
        match keys_at(&other, documents).await {
            Ok((_, more)) => merge_key_sets(&mut keys, &more),
            Err(Failure { why, .. }) => {
                tracing::warn!(issuer, why, "failed to fetch the keys for the issuer's other token version");
            }
        }
    }
    Ok((name, keys))
}

async fn keys_at(issuer: &str, documents: &impl Documents) -> Result<(String, Value), Failure> {
    let document = documents.get(&document_url(issuer)?, HostOrigin::ByMembers).await?;
    let found = read(issuer, &document)?;
    let chosen = if same_host(issuer, &found.jwks_uri)? { HostOrigin::ByMembers } else { HostOrigin::ByIssuer };
    let keys = documents.get(&found.jwks_uri, chosen).await?;
    Ok((found.issuer, keys))
}

/// Adds to `keys` each key from `more` whose key ID is not already present.
fn merge_key_sets(keys: &mut Value, more: &Value) {
    let Some(keys) = keys.get_mut("keys").and_then(Value::as_array_mut) else {
        return;
    };
    for key in more.list("keys") {
        if keys.iter().all(|known| known.get("kid") != key.get("kid")) {
            keys.push(key.clone());
        }
    }
}

/// Returns the URL of an issuer's discovery document.
fn document_url(issuer: &str) -> Result<String, String> {
    if !issuer.starts_with("https://") || issuer.contains(['?', '#']) {
        return Err("the issuer must be an https URL without a query or fragment".into());
    }
    Ok(format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
}

/// Parses a discovery document. The document must belong to the issuer `asked`, and its `jwks_uri` must be an https
/// URL.
fn read(asked: &str, document: &Value) -> Result<OidcDiscoveryMetadata, String> {
    let issuer = text(document, "issuer")?;
    if !is_published_by(asked, issuer) {
        return Err(format!("the discovery document is for a different issuer: {issuer:?}"));
    }
    let jwks_uri = text(document, "jwks_uri")?;
    if !jwks_uri.starts_with("https://") {
        return Err(format!("jwks_uri in the discovery document is not an https URL: {jwks_uri:?}"));
    }
    Ok(OidcDiscoveryMetadata { issuer: issuer.to_owned(), jwks_uri: jwks_uri.to_owned() })
}

/// Reads a string field from a discovery document. The length is limited because the value may be logged.
fn text<'a>(document: &'a Value, name: &str) -> Result<&'a str, String> {
    let text = document.text(name).filter(|text| text.len() <= MAX_URL_BYTES);
    text.ok_or_else(|| format!("{name} in the discovery document must be a string of at most {MAX_URL_BYTES} bytes"))
}

const MAX_URL_BYTES: usize = 2048;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    /// A mock document source that maps URLs to documents.
    struct MockDocuments(BTreeMap<&'static str, Value>);

    impl Documents for MockDocuments {
        async fn get(&self, url: &str, _: HostOrigin) -> Result<Value, Failure> {
            self.0.get(url).cloned().ok_or_else(|| format!("{url}: status 404 Not Found").into())
        }
    }

    /// Returns the documents that Microsoft Entra publishes for a tenant (MicrosoftDocs/entra-docs,
    /// `docs/identity-platform/access-tokens.md`). Only the version 2.0 keys specify their issuer.
    fn entra() -> MockDocuments {
        MockDocuments(BTreeMap::from([
            (
                "https://login.microsoftonline.com/t1/.well-known/openid-configuration",
                json!({
                    "issuer": "https://sts.windows.net/t1/",
                    "jwks_uri": "https://login.microsoftonline.com/common/discovery/keys",
                }),
            ),
            (
                "https://login.microsoftonline.com/t1/v2.0/.well-known/openid-configuration",
                json!({
                    "issuer": "https://login.microsoftonline.com/t1/v2.0",
                    "jwks_uri": "https://login.microsoftonline.com/t1/discovery/v2.0/keys",
                }),
            ),
            (
                "https://login.microsoftonline.com/common/discovery/keys",
                json!({"keys": [{"kid": "both"}, {"kid": "first"}]}),
            ),
            (
                "https://login.microsoftonline.com/t1/discovery/v2.0/keys",
                json!({"keys": [{"kid": "both", "issuer": "https://login.microsoftonline.com/t1/v2.0"}, {"kid": "second"}]}),
            ),
        ]))
    }

    fn kids(set: &Value) -> Vec<&str> {
        set["keys"].as_array().unwrap().iter().map(|key| key["kid"].as_str().unwrap()).collect()
    }

    #[tokio::test]
    async fn keys_for_both_entra_token_versions_are_found_from_either_url() {
        let (name, keys) = fetch_issuer_keys("https://login.microsoftonline.com/t1/v2.0", &entra()).await.unwrap();
        assert_eq!(
            (name.as_str(), kids(&keys)),
            ("https://login.microsoftonline.com/t1/v2.0", vec!["both", "second", "first"])
        );
        let (name, keys) = fetch_issuer_keys("https://login.microsoftonline.com/t1", &entra()).await.unwrap();
        assert_eq!((name.as_str(), kids(&keys)), ("https://sts.windows.net/t1/", vec!["both", "first", "second"]));
        let mut only_second = entra();
        only_second.0.remove("https://login.microsoftonline.com/common/discovery/keys");
        let (_, keys) = fetch_issuer_keys("https://login.microsoftonline.com/t1/v2.0", &only_second).await.unwrap();
        assert_eq!(kids(&keys), ["both", "second"]);
        assert!(fetch_issuer_keys("https://login.microsoftonline.com/t1", &only_second).await.is_err());
    }

    #[test]
    fn discovery_url_is_derived_from_issuer() {
        for issuer in ["https://idp.example.com/x", "https://idp.example.com/x/"] {
            assert_eq!(document_url(issuer).unwrap(), "https://idp.example.com/x/.well-known/openid-configuration");
        }
        for issuer in ["http://idp.example.com", "idp.example.com", "https://a?b", "https://a#b"] {
            assert!(document_url(issuer).is_err(), "{issuer}");
        }
    }

    #[test]
    fn discovery_document_must_match_issuer() {
        let issuer = "https://idp.example.com/x/";
        let found =
            read(issuer, &json!({"issuer": "https://idp.example.com/x", "jwks_uri": "https://keys.example.net/k"}));
        assert_eq!(
            found.unwrap(),
            OidcDiscoveryMetadata {
                issuer: "https://idp.example.com/x".into(),
                jwks_uri: "https://keys.example.net/k".into()
            }
        );
        let refused = |document: Value| read(issuer, &document).unwrap_err();
        let other = json!({"issuer": "https://idp.example.com/y", "jwks_uri": "https://a"});
        assert_eq!(refused(other), r#"the discovery document is for a different issuer: "https://idp.example.com/y""#);
        let plain = json!({"issuer": issuer, "jwks_uri": "http://idp.example.com/k"});
        assert!(refused(plain).starts_with("jwks_uri in the discovery document is not an https URL"));
        assert!(refused(json!({"issuer": issuer})).starts_with("jwks_uri in the discovery document must be a string"));
        let long = json!({"issuer": "x".repeat(MAX_URL_BYTES + 1)});
        assert!(refused(long).starts_with("issuer in the discovery document must be"));
        assert!(refused(json!([])).starts_with("issuer in"));
    }
}
