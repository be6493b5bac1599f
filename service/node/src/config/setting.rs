//! Deserialises a configuration from JSON, with errors that give the full path of the offending setting.
//!
//! A `null` value is treated as an absent field. Unknown fields are reported only if everything else is valid, because
//! for a misspelt required setting the missing name is the more helpful error.

use std::fmt;

use serde::{
    Deserializer,
    de::{
        self, DeserializeOwned, IntoDeserializer, Visitor,
        value::{MapDeserializer, SeqDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_ignored::Path;
use serde_json::Value;

use super::ConfigError;
use crate::config::unsupported;

/// The only section whose keys are chosen by the operator.
const INTERFACES: &str = "network.rpc_interfaces";

/// Deserialises a configuration, and returns it with warnings about fields that have no effect.
pub(super) fn read<T: DeserializeOwned>(value: &Value) -> Result<(T, Vec<String>), ConfigError> {
    let mut unread = Vec::new();
    let mut record = |path: Path<'_>| unread.push(Setting::root(value).at(&path));
    let config = serde_path_to_error::deserialize(serde_ignored::Deserializer::new(Strict(value), &mut record));
    let (mut warnings, mut unknown) = (Vec::new(), None);
    for Setting { path, pattern, value } in unread {
        let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        match (unsupported::why_refused(&pattern), unsupported::why_ignored(&pattern)) {
            (Some(_), _) if is_empty => {}
            (Some(why), _) => return Err(ConfigError::invalid_setting(&path, &format!("is not supported: {why}"))),
            (_, Some(_)) if value.is_null() => {}
            (_, Some(why)) => warnings.push(format!("{path} has no effect: {why}")),
            (None, None) => unknown = unknown.or(Some(path)),
        }
    }
    let config = config.map_err(locate)?;
    unknown.map_or(Ok((config, warnings)), |field| Err(ConfigError::Unknown { field }))
}

/// A setting or section of a configuration.
pub(super) struct Setting<'a> {
    /// The full path, such as `network.rpc_interfaces.primary.bind_address`.
    pub(super) path: String,
    /// The path with `*` in place of interface names and array indices.
    pub(super) pattern: String,
    pub(super) value: &'a Value,
}

impl<'a> Setting<'a> {
    pub(super) fn root(value: &'a Value) -> Self {
        Self { path: String::new(), pattern: String::new(), value }
    }

    pub(super) fn member(&self, name: &str) -> Self {
        let pattern = join(&self.pattern, if self.pattern == INTERFACES { "*" } else { name });
        Self { path: join(&self.path, name), pattern, value: self.value.get(name).unwrap_or(&Value::Null) }
    }

    pub(super) fn element(&self, index: usize) -> Self {
        let value = self.value.get(index).unwrap_or(&Value::Null);
        Self { path: format!("{}[{index}]", self.path), pattern: join(&self.pattern, "*"), value }
    }

    fn at(self, path: &Path<'_>) -> Self {
        match path {
            Path::Root => self,
            Path::Map { parent, key } => self.at(parent).member(key),
            Path::Seq { parent, index } => self.at(parent).element(*index),
            Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => self.at(parent),
        }
    }
}

pub(super) fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

/// Reads a value more strictly than serde_json, which also accepts a list for a section and an object for an enum. The
/// rules for untrusted configurations assume that each setting has only one spelling.
pub(super) struct Strict<'a>(pub(super) &'a Value);

impl<'de> Strict<'de> {
    fn text(&self) -> Result<&'de str, SettingError> {
        self.0.as_str().ok_or_else(|| de::Error::custom("must be a string"))
    }
}

impl<'de> IntoDeserializer<'de, SettingError> for Strict<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Strict<'de> {
    type Error = SettingError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        self.0.deserialize_any(visitor).map_err(de::Error::custom)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_bool(self.0.as_bool().ok_or(SettingError::Value("must be true or false".into()))?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_borrowed_str(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_some(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_enum(self.text()?.into_deserializer())
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        let items = self.0.as_array().ok_or(SettingError::Value("must be a list".into()))?;
        visitor.visit_seq(SeqDeserializer::new(items.iter().map(Strict)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        self.deserialize_struct("", &[], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        let members = self.0.as_object().ok_or(SettingError::NotAnObject {
            #[cfg(test)]
            fields,
        })?;
        let present = members.iter().filter(|(name, value)| !(value.is_null() && fields.contains(&name.as_str())));
        visitor.visit_map(MapDeserializer::new(present.map(|(name, value)| (name.as_str(), Strict(value)))))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct identifier ignored_any
    }
}

/// What is wrong with a setting. The message continues a sentence that starts with the setting's path.
#[derive(Debug, thiserror::Error)]
pub(super) enum SettingError {
    #[error("{0}")]
    Value(String),
    /// A section lacks the setting with this name.
    #[error("is missing")]
    Missing(&'static str),
    #[error("must be an object")]
    NotAnObject {
        /// The settings that the section can contain.
        #[cfg(test)]
        fields: &'static [&'static str],
    },
}

impl de::Error for SettingError {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self::Value(why.to_string())
    }

    fn missing_field(name: &'static str) -> Self {
        Self::Missing(name)
    }

    fn unknown_variant(found: &str, expected: &'static [&'static str]) -> Self {
        Self::Value(format!("is {found:?}, must be one of: {}", expected.join(", ")))
    }
}

fn locate(error: serde_path_to_error::Error<SettingError>) -> ConfigError {
    let path = error.path().iter().next().map(|_| error.path().to_string());
    let field = match error.inner() {
        SettingError::Missing(name) => join(&path.unwrap_or_default(), name),
        _ => path.unwrap_or_else(|| "(the whole file)".to_owned()),
    };
    ConfigError::invalid_setting(&field, &error.inner().to_string())
}
