//! Typed request and response bodies.
//!
//! Each route table entry takes its body types from the handler's signature. The OpenAPI description is generated from
//! the same types, so it always matches the JSON that is parsed and sent. Optional fields use `Option`, and the doc
//! comments on types and fields become their OpenAPI descriptions.

use std::{borrow::Cow, marker::PhantomData, ops::Deref};

use protocol::codes;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, value::RawValue};

use crate::{ApiError, Input, Output, Result, is_truthy, to_js_text};

/// A request with a JSON body of type `B`.
#[derive(derive_more::Debug)]
#[debug("{input:?}")]
pub struct Request<'a, B> {
    input: &'a Input,
    body: PhantomData<fn() -> B>,
}

impl<B: DeserializeOwned> Request<'_, B> {
    /// Parses the body. Handlers call this after authorising the caller. A JSON value other than an object is treated
    /// as an object without fields, matching the JavaScript implementation in Azure CGS.
    ///
    /// # Errors
    /// Returns 400 `InvalidInput` if [`Input::json`] fails, the body is `null`, or a field has the wrong type. In the
    /// last case, the message identifies the field.
    pub fn read(&self) -> Result<B> {
        B::deserialize(self.object()?).map_err(|why| self.explain(&why))
    }

    fn object(&self) -> Result<Value> {
        let body = self.input.json()?;
        if body.is_null() {
            return Err(invalid("The request body must be a JSON object, but is null.".into()));
        }
        Ok(if body.is_object() { body } else { Map::new().into() })
    }

    /// Builds the error for a body that does not deserialise as `B`. The body is parsed again with path tracking,
    /// because only errors need the field's path.
    fn explain(&self, why: &serde_json::Error) -> ApiError {
        match self.object().map(serde_path_to_error::deserialize::<_, B>) {
            Ok(Err(why)) => invalid(format!("{}: {}.", why.path(), why.inner())),
            Ok(Ok(_)) => invalid(format!("The request body is invalid: {why}.")),
            Err(why) => why,
        }
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::bad_request(codes::INVALID_INPUT, message)
}

impl<B> Clone for Request<'_, B> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<B> Copy for Request<'_, B> {}

impl<B> Deref for Request<'_, B> {
    type Target = Input;

    fn deref(&self) -> &Input {
        self.input
    }
}

impl<'a, B> From<&'a Input> for Request<'a, B> {
    fn from(input: &'a Input) -> Self {
        let body = PhantomData;
        Self { input, body }
    }
}

/// A request field that accepts any JSON value during deserialisation, but is documented as a `T` in OpenAPI. The
/// handler validates the field itself, so that the order and wording of errors match Azure CGS. A missing field is
/// treated as null.
pub struct UncheckedField<T = Value> {
    value: Value,
    described_as: PhantomData<fn() -> T>,
}

impl<T> UncheckedField<T> {
    /// Returns the value, or `None` if the field is missing or would be falsy in JavaScript.
    pub fn truthy(&self) -> Option<&Value> {
        Some(&self.value).filter(|value| is_truthy(value))
    }

    pub fn into_value(self) -> Value {
        self.value
    }

    /// Deserialises an optional field while distinguishing null from missing. Use it as `#[serde(default,
    /// deserialize_with = "Sent::or_null")]`.
    ///
    /// # Errors
    /// Propagates the deserialiser's error.
    pub fn or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        Self::deserialize(deserializer).map(Some)
    }
}

impl<T> Deref for UncheckedField<T> {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.value
    }
}

impl<'de, T> Deserialize<'de> for UncheckedField<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Option::deserialize(deserializer)?.unwrap_or_default();
        let described_as = PhantomData;
        Ok(Self { value, described_as })
    }
}

/// Stored JSON that is copied verbatim into a response, documented as a `T` in OpenAPI. Responses must use this type
/// for free-form JSON values, so that [`to_js_text`] puts their object keys in the same order as JavaScript would.
#[derive(Serialize, derive_more::Debug)]
#[debug("{json:?}")]
#[serde(transparent)]
pub struct StoredJson<T = Value> {
    json: Box<RawValue>,
    described_as: PhantomData<fn() -> T>,
}

impl<T> From<Box<RawValue>> for StoredJson<T> {
    fn from(json: Box<RawValue>) -> Self {
        let described_as = PhantomData;
        Self { json, described_as }
    }
}

impl<T> From<&Value> for StoredJson<T> {
    fn from(value: &Value) -> Self {
        // `to_js_text` produces valid JSON, so this cannot fail.
        RawValue::from_string(to_js_text(value)).unwrap_or_default().into()
    }
}

impl<T> From<StoredJson<T>> for Box<RawValue> {
    fn from(stored: StoredJson<T>) -> Self {
        stored.json
    }
}

/// A field that is always present but can be null.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Nullable<T>(pub Option<T>);

impl<T: JsonSchema> JsonSchema for Nullable<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Nullable{}", T::schema_name()).into()
    }

    fn schema_id() -> Cow<'static, str> {
        format!("Nullable<{}>", T::schema_id()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = T::json_schema(generator);
        schema.insert("nullable".into(), true.into());
        schema
    }
}

macro_rules! described_as_its_parameter {
    ($($name:ident)+) => {$(
        impl<T: JsonSchema> JsonSchema for $name<T> {
            fn inline_schema() -> bool {
                T::inline_schema()
            }

            fn schema_name() -> Cow<'static, str> {
                T::schema_name()
            }

            fn schema_id() -> Cow<'static, str> {
                T::schema_id()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                T::json_schema(generator)
            }
        }
    )+};
}

described_as_its_parameter!(UncheckedField StoredJson);

/// All entries, without pagination.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "{T}s")]
pub struct List<T> {
    /// The entries, sorted by ID.
    pub value: Vec<T>,
}

/// Marks an [`Output`] whose body has no schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UntypedBody {}

pub trait ResponseSchema: 'static {
    /// Returns the body's schema, or `None` for an untyped body.
    fn schema(generator: &mut SchemaGenerator) -> Option<Schema>;
}

impl ResponseSchema for UntypedBody {
    fn schema(_: &mut SchemaGenerator) -> Option<Schema> {
        None
    }
}

impl<T: JsonSchema + 'static> ResponseSchema for T {
    fn schema(generator: &mut SchemaGenerator) -> Option<Schema> {
        Some(generator.subschema_for::<T>())
    }
}

impl<T: Serialize> Output<T> {
    /// Creates a 200 JSON response with the fields in declaration order.
    ///
    /// # Errors
    /// Returns 500 if the value contains a map with non-string keys.
    pub fn from_body(value: &T) -> Result<Self> {
        crate::json::typed_to_js_text(value).map(Self::with_json)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use serde_json::json;

    use super::*;
    use crate::Body;

    #[derive(Debug, Deserialize)]
    struct Draft {
        name: String,
        data: UncheckedField,
        version: Option<UncheckedField<String>>,
        #[serde(default, deserialize_with = "UncheckedField::or_null")]
        labels: Option<UncheckedField>,
    }

    impl<T> fmt::Debug for UncheckedField<T> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.value.fmt(f)
        }
    }

    fn read(body: &'static str) -> Result<Draft> {
        let body = body.into();
        Request::from(&Input { body, ..Input::default() }).read()
    }

    #[test]
    fn unchecked_fields_preserve_sent_values() {
        let draft = read(r#"{"name":"n","version":null,"labels":null,"other":1}"#).unwrap();
        assert_eq!((draft.name.as_str(), draft.data.truthy()), ("n", None));
        assert!(draft.version.is_none());
        assert_eq!(draft.labels.map(UncheckedField::into_value), Some(Value::Null));
        let draft = read(r#"{"name":"n","data":[1],"version":2.5}"#).unwrap();
        assert_eq!(draft.data.into_value(), json!([1]));
        assert_eq!(draft.version.as_deref(), Some(&json!(2.5)));
        assert!(draft.labels.is_none());
    }

    #[test]
    fn body_errors_identify_invalid_field() {
        for (body, says) in [
            ("null", "must be a JSON object, but is null"),
            ("[1]", "missing field `name`"),
            (r#"{"name":5}"#, "name: invalid type: integer `5`, expected a string"),
        ] {
            let error = read(body).unwrap_err();
            assert_eq!((error.status, error.code), (400, "InvalidInput"));
            assert!(error.message.contains(says), "{error}");
        }
    }

    #[test]
    fn responses_use_javascript_formatting() {
        #[derive(Serialize)]
        struct ExampleResponse {
            b: StoredJson,
            a: Option<f64>,
        }
        let answer = ExampleResponse { b: StoredJson::from(&json!({"x": 1.0, "1": "é"})), a: Some(2.0) };
        let text = r#"{"b":{"1":"é","x":1},"a":2}"#;
        assert_eq!(Output::from_body(&answer).unwrap().body, Body::Json(text.into()));
    }
}
