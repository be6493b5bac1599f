//! A parsed request to an agent endpoint: its parameters, its body, and the headers that select the service and
//! identity.

mod headers;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use strict_input::json::from_storable_json;

use crate::{agent::Inner, reply::Failure, upstream::Upstream};

const MULTIPART_MEDIA_TYPE: &str = "multipart/form-data";

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) agent: Arc<Inner>,
    /// The service that the request targets.
    pub(crate) upstream: Arc<Upstream>,
    /// The JSON body, or null if there is none.
    pub(crate) body: Value,
    /// The body, if it is a multipart form.
    pub(crate) form: Option<Form>,
    /// The raw query string, without the leading `?`.
    pub(crate) query: String,
    params: Vec<Param>,
}

#[derive(Debug, Clone)]
pub(crate) struct Form {
    /// The `Content-Type` header, including the multipart boundary.
    pub(crate) content_type: HeaderValue,
    pub(crate) bytes: Bytes,
}

#[derive(Debug)]
pub(crate) enum CallContent {
    Json(Value),
    Form(Form),
}

impl CallContent {
    /// Parses a request body as a multipart form, or as JSON for any other media type. An empty body becomes null.
    ///
    /// # Errors
    /// Returns 400 for invalid JSON, and for numbers that cannot be preserved exactly.
    pub(crate) fn parse(headers: &HeaderMap, bytes: Bytes) -> Result<Self, Failure> {
        let content_type = headers.get(header::CONTENT_TYPE);
        let is_form = |kind: &&HeaderValue| {
            kind.to_str().is_ok_and(|kind| kind.to_ascii_lowercase().starts_with(MULTIPART_MEDIA_TYPE))
        };
        if let Some(content_type) = content_type.filter(is_form) {
            return Ok(Self::Form(Form { content_type: content_type.clone(), bytes }));
        }
        if bytes.is_empty() {
            return Ok(Self::Json(Value::Null));
        }
        let json = from_storable_json(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes));
        json.map(Self::Json)
            .map_err(|why| Failure::invalid("InvalidInput", format!("The request body must be JSON: {why}.")))
    }
}

#[derive(Debug)]
struct Param {
    name: &'static str,
    raw: String,
    decoded: String,
}

impl Call {
    /// Creates a call from raw, percent-encoded path parameters.
    ///
    /// # Errors
    /// Returns 400 if a parameter is not percent-encoded UTF-8.
    pub(crate) fn new(
        agent: Arc<Inner>,
        upstream: Arc<Upstream>,
        content: CallContent,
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
            Ok(Param { name, raw: raw.to_owned(), decoded: decoded.into_owned() })
        };
        let params = params.into_iter().map(param).collect::<Result<_, Failure>>()?;
        let (body, form) = match content {
            CallContent::Json(body) => (body, None),
            CallContent::Form(form) => (Value::Null, Some(form)),
        };
        Ok(Self { agent, upstream, body, form, query, params })
    }

    /// Returns a percent-decoded path parameter, or an empty string if the route has no such parameter.
    pub(crate) fn param(&self, name: &str) -> &str {
        self.find(name).map_or("", |param| &param.decoded)
    }

    /// Returns a path parameter without decoding it, for use in another path.
    pub(crate) fn raw_param(&self, name: &str) -> &str {
        self.find(name).map_or("", |param| &param.raw)
    }

    fn find(&self, name: &str) -> Option<&Param> {
        self.params.iter().find(|param| param.name == name)
    }

    /// Returns a field of the JSON body. Field names are case-insensitive, and null counts as absent.
    pub(crate) fn field(&self, name: &str) -> Option<&Value> {
        let members = self.body.as_object()?;
        let exact = members.get(name);
        let field = exact.or_else(|| members.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, v)| v));
        field.filter(|value| !value.is_null())
    }

    /// Returns a field of the JSON body if it is a non-empty string.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.field(name).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    /// Parses the whole JSON body. Unlike in [`Self::field`], field names are case-sensitive.
    ///
    /// # Errors
    /// Returns 400, identifying the field.
    pub(crate) fn parse_body<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_path_to_error::deserialize(&self.body)
            .map_err(|why| Failure::invalid("InvalidInput", format!("The request body is invalid: {why}.")))
    }

    /// Returns a query parameter, percent-decoded; `None` if it is absent or empty.
    pub(crate) fn query_param(&self, name: &str) -> Option<String> {
        let pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        let mut found = pairs.filter(|(key, _)| key.eq_ignore_ascii_case(name));
        let value = found.next()?.1.replace('+', " ");
        Some(percent_decode_str(&value).decode_utf8_lossy().into_owned()).filter(|value| !value.is_empty())
    }
}
