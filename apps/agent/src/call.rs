//! A request to an endpoint: its parameters, its body, and the headers that choose service and identity.

use std::sync::Arc;

use base64::prelude::*;
use bytes::Bytes;
use crypto::{Certificate, Zeroizing};
use http::{HeaderMap, HeaderValue, header};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use strict_input::json::from_kept_json;

use crate::{agent::Inner, discovery::Discovery, reply::Failure, upstream::Upstream, workspace::Target};

/// Media type of forms with files.
const FORM: &str = "multipart/form-data";

const ENDPOINT: &str = "x-ms-ccf-endpoint";

const SERVICE_CERT: &str = "x-ms-service-cert";

const SERVICE_CERT_DISCOVERY: &str = "x-ms-service-cert-discovery";

const AUTH_MODE: &str = "x-ms-auth-mode";

const FROM_AUTH_HEADER: &str = "FromAuthHeader";

/// A request to an endpoint.
#[derive(Debug)]
pub(crate) struct Call {
    /// The service that the request is for.
    pub(crate) upstream: Arc<Upstream>,
    /// JSON body; null without one.
    pub(crate) body: Value,
    /// Form with files, if the body is one.
    pub(crate) form: Option<Form>,
    /// Query as received, without the question mark.
    pub(crate) query: String,
    params: Vec<Param>,
    agent: Option<Arc<Inner>>,
}

/// A body with the media type `multipart/form-data`.
#[derive(Debug, Clone)]
pub(crate) struct Form {
    /// Media type with the boundary.
    pub(crate) content_type: HeaderValue,
    pub(crate) bytes: Bytes,
}

/// The body of a request.
#[derive(Debug)]
pub(crate) enum CallContent {
    Json(Value),
    Form(Form),
}

impl CallContent {
    /// Parses a body: a form, or JSON with any other media type. An empty one is null.
    ///
    /// # Errors
    /// 400 for invalid JSON, and for numbers that would not be kept.
    pub(crate) fn parse(headers: &HeaderMap, bytes: Bytes) -> Result<Self, Failure> {
        let content_type = headers.get(header::CONTENT_TYPE);
        let is_form = |kind: &&HeaderValue| {
            kind.to_str()
                .is_ok_and(|kind| kind.to_ascii_lowercase().starts_with(FORM))
        };
        if let Some(content_type) = content_type.filter(is_form) {
            return Ok(Self::Form(Form {
                content_type: content_type.clone(),
                bytes,
            }));
        }
        if bytes.is_empty() {
            return Ok(Self::Json(Value::Null));
        }
        let json = from_kept_json(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes));
        json.map(Self::Json)
            .map_err(|why| Failure::invalid("InvalidInput", format!("The request body must be JSON: {why}.")))
    }
}

impl From<Value> for CallContent {
    fn from(value: Value) -> Self {
        Self::Json(value)
    }
}

/// A path parameter.
#[derive(Debug)]
struct Param {
    name: &'static str,
    raw: String,
    decoded: String,
}

impl Call {
    /// Creates a call with the path parameters as received.
    ///
    /// # Errors
    /// 400 for a parameter that is not percent-encoded UTF-8.
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        content: impl Into<CallContent>,
        query: String,
        params: Vec<(&'static str, &str)>,
    ) -> Result<Self, Failure> {
        let param = |(name, raw): (&'static str, &str)| {
            let decoded = percent_decode_str(raw).decode_utf8().map_err(|_| {
                Failure::invalid(
                    "InvalidInput",
                    format!("The path parameter {name} is not valid percent-encoded UTF-8."),
                )
            })?;
            Ok(Param {
                name,
                raw: raw.to_owned(),
                decoded: decoded.into_owned(),
            })
        };
        let params = params.into_iter().map(param).collect::<Result<_, Failure>>()?;
        let (body, form) = match content.into() {
            CallContent::Json(body) => (body, None),
            CallContent::Form(form) => (Value::Null, Some(form)),
        };
        Ok(Self {
            upstream,
            body,
            form,
            query,
            params,
            agent: None,
        })
    }

    /// Adds the agent, for the endpoints about itself.
    #[must_use]
    pub(crate) fn of(self, agent: Arc<Inner>) -> Self {
        Self {
            agent: Some(agent),
            ..self
        }
    }

    /// Returns the agent.
    ///
    /// # Errors
    /// 500 outside a server.
    pub(crate) fn agent(&self) -> Result<&Arc<Inner>, Failure> {
        self.agent.as_ref().ok_or_else(Failure::not_configured)
    }

    /// Returns a path parameter, percent-decoded. Empty for a name that the route does not have.
    pub(crate) fn param(&self, name: &str) -> &str {
        self.find(name).map_or("", |param| &param.decoded)
    }

    /// Returns a path parameter as received, to be put into another path.
    pub(crate) fn raw_param(&self, name: &str) -> &str {
        self.find(name).map_or("", |param| &param.raw)
    }

    fn find(&self, name: &str) -> Option<&Param> {
        self.params.iter().find(|param| param.name == name)
    }

    /// Returns a member of the JSON body. Names are compared without regard to case, and null counts as absent.
    pub(crate) fn field(&self, name: &str) -> Option<&Value> {
        let members = self.body.as_object()?;
        let exact = members.get(name);
        let field = exact.or_else(|| {
            members
                .iter()
                .find(|(key, _)| key.eq_ignore_ascii_case(name))
                .map(|(_, v)| v)
        });
        field.filter(|value| !value.is_null())
    }

    /// Returns a member of the JSON body that is a text and not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.field(name).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    /// Returns a query parameter, percent-decoded; `None` if it is absent or empty.
    pub(crate) fn query_param(&self, name: &str) -> Option<String> {
        let pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        let mut found = pairs.filter(|(key, _)| key.eq_ignore_ascii_case(name));
        let value = found.next()?.1.replace('+', " ");
        Some(percent_decode_str(&value).decode_utf8_lossy().into_owned()).filter(|value| !value.is_empty())
    }
}

// Headers that choose the service of a request and its identity.

impl Inner {
    /// Returns the service of a request: the one that its headers name, or else the configured one.
    ///
    /// # Errors
    /// 400 for an invalid header.
    pub(crate) async fn upstream(&self, headers: &HeaderMap) -> Result<Upstream, Failure> {
        let forwarded = forwarded_token(headers)?;
        let workspace = self.workspace();
        let link = match text(headers, ENDPOINT)? {
            None => workspace.service.clone(),
            Some(url) => Some(workspace.link_to(&self.home.services(), target(headers, url)?).await?),
        };
        Ok(Upstream::new(link, workspace.caller.clone(), forwarded))
    }
}

fn target(headers: &HeaderMap, url: &str) -> Result<Target, Failure> {
    let certificate = decoded(headers, SERVICE_CERT)?
        .map(|pem| Certificate::from_pem(&pem))
        .transpose();
    let discovery = decoded(headers, SERVICE_CERT_DISCOVERY)?
        .map(|text| Discovery::parse(&text))
        .transpose();
    Ok(Target {
        url: url.trim().to_owned(),
        certificate: certificate.map_err(|why| invalid(SERVICE_CERT, &why.to_string()))?,
        discovery: discovery.map_err(|why| invalid(SERVICE_CERT_DISCOVERY, &why))?,
    })
}

/// Returns the bearer token of a request that is to be sent in the name of its owner.
fn forwarded_token(headers: &HeaderMap) -> Result<Option<Zeroizing<String>>, Failure> {
    match text(headers, AUTH_MODE)? {
        None => return Ok(None),
        Some(FROM_AUTH_HEADER) => {}
        Some(_) => {
            let message = format!("The header {AUTH_MODE} can only be {FROM_AUTH_HEADER}.");
            return Err(Failure::new(500, "ArgumentException", message));
        }
    }
    let bearer = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let bearer = bearer.ok_or_else(|| {
        let message = format!("{AUTH_MODE}: {FROM_AUTH_HEADER} requires the header Authorization: Bearer TOKEN.");
        Failure::new(401, "AuthorizationMissing", message)
    })?;
    Ok(Some(Zeroizing::new(bearer.trim().to_owned())))
}

fn decoded(headers: &HeaderMap, name: &str) -> Result<Option<String>, Failure> {
    let Some(encoded) = text(headers, name)? else {
        return Ok(None);
    };
    let bytes = BASE64_STANDARD
        .decode(encoded)
        .map_err(|why| invalid(name, &format!("the value is not valid base64: {why}")))?;
    String::from_utf8(bytes)
        .map(Some)
        .map_err(|why| invalid(name, &why.to_string()))
}

/// Returns a header that is not empty.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Failure> {
    let Some(value) = headers.get(name) else {
        return Ok(None);
    };
    let value = value
        .to_str()
        .map_err(|_| invalid(name, "the value must contain only visible ASCII characters"))?;
    Ok(Some(value).filter(|value| !value.is_empty()))
}

fn invalid(name: &str, why: &str) -> Failure {
    Failure::invalid("InvalidHeader", format!("The {name} header is invalid: {why}."))
}
