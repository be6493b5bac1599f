//! Request headers that select the service and the identity to use.

use base64::prelude::*;
use crypto::{Certificate, Zeroizing};
use http::{HeaderMap, header};

use crate::{agent::Inner, discovery::Discovery, reply::Failure, upstream::Upstream, workspace::Target};

const ENDPOINT: &str = "x-ms-ccf-endpoint";

const SERVICE_CERT: &str = "x-ms-service-cert";

const SERVICE_CERT_DISCOVERY: &str = "x-ms-service-cert-discovery";

const AUTH_MODE: &str = "x-ms-auth-mode";

const FROM_AUTH_HEADER: &str = "FromAuthHeader";

impl Inner {
    /// Returns the service that a request targets: the service specified in its headers, or otherwise the configured
    /// service.
    ///
    /// # Errors
    /// Returns 400 if a header is invalid.
    pub(crate) async fn upstream(&self, headers: &HeaderMap) -> Result<Upstream, Failure> {
        let forwarded = forwarded_token(headers)?;
        let workspace = self.workspace();
        let link = match header_text(headers, ENDPOINT)? {
            None => workspace.service.clone(),
            Some(url) => {
                let target = target(headers, url)?;
                self.check_discovery(&target)?;
                Some(workspace.link_to(&self.home.services(), target).await?)
            }
        };
        Ok(Upstream::new(link, workspace.caller.clone(), forwarded))
    }

    /// Refuses certificate discovery unless the agent's owner has allowed it.
    pub(crate) fn check_discovery(&self, target: &Target) -> Result<(), Failure> {
        if target.discovery.is_some() && !self.allows_discovery {
            let message = "With certificate discovery, a host could substitute its own service. Provide the service \
                           certificate instead, or start the agent with --allow-discovery.";
            return Err(Failure::invalid("DiscoveryRefused", message));
        }
        Ok(())
    }
}

fn target(headers: &HeaderMap, url: &str) -> Result<Target, Failure> {
    let certificate = base64_header(headers, SERVICE_CERT)?.map(|pem| Certificate::from_pem(&pem)).transpose();
    let discovery = base64_header(headers, SERVICE_CERT_DISCOVERY)?.map(|text| Discovery::parse(&text)).transpose();
    Ok(Target {
        url: url.trim().to_owned(),
        certificate: certificate.map_err(|why| invalid_header(SERVICE_CERT, &why.to_string()))?,
        discovery: discovery.map_err(|why| invalid_header(SERVICE_CERT_DISCOVERY, &why))?,
    })
}

/// Returns the request's bearer token, if the caller asked the agent to forward it and act on the caller's behalf.
fn forwarded_token(headers: &HeaderMap) -> Result<Option<Zeroizing<String>>, Failure> {
    match header_text(headers, AUTH_MODE)? {
        None => return Ok(None),
        Some(FROM_AUTH_HEADER) => {}
        Some(_) => {
            let message = format!("The header {AUTH_MODE} can only be {FROM_AUTH_HEADER}.");
            return Err(Failure::new(500, "ArgumentException", message));
        }
    }
    let bearer = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let bearer = bearer.ok_or_else(|| {
        let message = format!("{AUTH_MODE}: {FROM_AUTH_HEADER} requires the header Authorization: Bearer TOKEN.");
        Failure::new(401, "AuthorizationMissing", message)
    })?;
    Ok(Some(Zeroizing::new(bearer.trim().to_owned())))
}

fn base64_header(headers: &HeaderMap, name: &str) -> Result<Option<String>, Failure> {
    let Some(encoded) = header_text(headers, name)? else {
        return Ok(None);
    };
    let bytes = BASE64_STANDARD
        .decode(encoded)
        .map_err(|why| invalid_header(name, &format!("the value is not valid base64: {why}")))?;
    String::from_utf8(bytes).map(Some).map_err(|why| invalid_header(name, &why.to_string()))
}

/// Returns a header's value, or `None` if the header is absent or empty.
fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Failure> {
    let Some(value) = headers.get(name) else {
        return Ok(None);
    };
    let value =
        value.to_str().map_err(|_| invalid_header(name, "the value must contain only visible ASCII characters"))?;
    Ok(Some(value).filter(|value| !value.is_empty()))
}

fn invalid_header(name: &str, why: &str) -> Failure {
    Failure::invalid("InvalidHeader", format!("The {name} header is invalid: {why}."))
}
