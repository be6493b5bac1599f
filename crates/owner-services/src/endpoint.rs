//! The address of one of an owner's servers.

use std::fmt;

use reqwest::Url;
use rustls::RootCertStore;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde::{Deserialize, Serialize};

use crate::{OwnerError, Result};

/// An HTTPS URL, and the certificate authority that its server must be certified by.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[serde(try_from = "EndpointFields", into = "EndpointFields")]
#[debug("{self}")]
pub struct Endpoint {
    url: Url,
    ca: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct EndpointFields {
    url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ca: Option<String>,
}

impl Endpoint {
    /// Creates an endpoint. If `ca` is given, in PEM, only its certificates are trusted. Otherwise, the public roots
    /// that are compiled into cgs are trusted.
    ///
    /// # Errors
    /// Fails unless `url` is an HTTPS URL without a user name, and `ca` consists of certificates and no private key.
    pub fn new(url: &str, ca: Option<&str>) -> Result<Self> {
        // A query string or a user name can contain a credential.
        let shown = match url.split_once('?').map_or(url, |(start, _)| start) {
            _ if url.contains('@') => "the address",
            start => start,
        };
        let fix = "Use an address such as https://server.example:8200.";
        let parsed = Url::parse(url).map_err(|why| OwnerError::invalid(format!("{shown} is not a URL: {why}"), fix))?;
        if parsed.scheme() != "https" {
            return Err(OwnerError::invalid(format!("{shown} is not an HTTPS URL"), fix));
        }
        if !parsed.username().is_empty() || parsed.password().is_some() {
            return Err(OwnerError::invalid("an address contains a user name or password", fix));
        }
        if ca.is_some_and(|ca| ca.contains("PRIVATE KEY")) {
            return Err(invalid_ca("it contains a private key"));
        }
        let endpoint = Self { url: parsed, ca: ca.map(str::to_owned) };
        endpoint.ca.as_deref().map(roots_in).transpose()?;
        Ok(endpoint)
    }

    /// Returns the URL. Its query string can contain a credential, so use the endpoint's `Display` form in messages.
    pub fn url(&self) -> &Url {
        &self.url
    }

    /// Returns the URL without a trailing slash, so that a path can be appended.
    pub fn base(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    /// Returns the certificate authority in PEM, or `None` if the public roots are trusted.
    pub fn ca(&self) -> Option<&str> {
        self.ca.as_deref()
    }

    /// Returns the trusted roots. The operating system's roots are never used, because the host chooses them.
    pub(crate) fn roots(&self) -> Result<RootCertStore> {
        if let Some(ca) = &self.ca {
            return roots_in(ca);
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().cloned());
        Ok(roots)
    }
}

fn roots_in(pem: &str) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate.map_err(invalid_ca)?).map_err(invalid_ca)?;
    }
    if roots.is_empty() {
        return Err(invalid_ca("it contains no PEM certificate"));
    }
    Ok(roots)
}

fn invalid_ca(why: impl fmt::Display) -> OwnerError {
    OwnerError::invalid(
        format!("the CA file cannot be used: {why}"),
        "Use a PEM file that contains only the certificate of the authority that signed the server's certificate.",
    )
}

impl TryFrom<EndpointFields> for Endpoint {
    type Error = OwnerError;

    fn try_from(fields: EndpointFields) -> Result<Self> {
        Self::new(&fields.url, fields.ca.as_deref())
    }
}

impl From<Endpoint> for EndpointFields {
    fn from(endpoint: Endpoint) -> Self {
        Self { url: endpoint.url.into(), ca: endpoint.ca }
    }
}

impl fmt::Display for Endpoint {
    /// Writes the URL without its query string.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = self.url.origin().ascii_serialization();
        write!(f, "{origin}{}", self.url.path().trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_without_credentials_is_accepted() {
        for url in [
            "http://127.0.0.1:8200",
            "vault.example",
            "file:///etc",
            "https://ada:hunter2@vault.example",
            "http://ada:hunter2@vault.example",
            "http://store.example/?sig=hunter2",
        ] {
            let refused = Endpoint::new(url, None).unwrap_err();
            assert!(!refused.to_string().contains("hunter2"), "{refused}");
        }
        let endpoint = Endpoint::new("https://store.example/claims/?sig=hunter2", None).unwrap();
        assert_eq!(format!("{endpoint:?}"), "https://store.example/claims");
        assert!(endpoint.roots().unwrap().len() > 50);
    }

    #[test]
    fn a_stored_endpoint_is_validated_again() {
        for json in [r#"{"url":"http://vault.example"}"#, r#"{"url":"https://vault.example","ca":"text"}"#] {
            assert!(serde_json::from_str::<Endpoint>(json).is_err(), "{json}");
        }
    }
}
