//! Deserialises a configuration from JSON, with errors that give the full path of the offending setting.
//!
//! A `null` value is treated as an absent field. Unknown fields are reported only if everything else is valid, because
//! for a misspelt required setting the missing name is the more helpful error.

use std::{cell::RefCell, fmt, vec};

use serde::{
    Deserializer,
    de::{self, DeserializeOwned, DeserializeSeed, IntoDeserializer, MapAccess, SeqAccess, Visitor},
    forward_to_deserialize_any,
};
use serde_json::Value;

use super::ConfigError;
use crate::config::unsupported;

/// Deserialises a configuration, and returns it with warnings about fields that have no effect.
pub(super) fn read<T: DeserializeOwned>(value: &Value) -> Result<(T, Vec<String>), ConfigError> {
    let findings = RefCell::default();
    let read = T::deserialize(SettingDeserializer::root(value, &findings)).map_err(|why| why.at(""));
    let Findings { warnings, unknown, .. } = findings.take();
    match (read, unknown) {
        (Err(why), _) => Err(why.into()),
        (Ok(_), Some(field)) => Err(ConfigError::Unknown { field }),
        (Ok(config), None) => Ok((config, warnings)),
    }
}

/// Returns the pattern of every setting and section that the sections in `value` can contain.
#[cfg(test)]
pub(super) fn known_settings<T: DeserializeOwned>(value: &Value) -> Vec<String> {
    let findings = RefCell::default();
    T::deserialize(SettingDeserializer::root(value, &findings)).unwrap();
    findings.take().known
}

/// The warnings and unknown fields collected during deserialisation, for configuration fields that match no setting.
#[derive(Default)]
struct Findings {
    warnings: Vec<String>,
    /// The path of the first unknown field.
    unknown: Option<String>,
    #[cfg(test)]
    known: Vec<String>,
}

/// A configuration value together with its path.
struct SettingDeserializer<'de> {
    /// The setting's full path, such as `network.rpc_interfaces.primary.bind_address`.
    path: String,
    /// The setting's path with `*` in place of interface names and array indices.
    pattern: String,
    value: &'de Value,
    findings: &'de RefCell<Findings>,
}

impl<'de> SettingDeserializer<'de> {
    fn root(value: &'de Value, findings: &'de RefCell<Findings>) -> Self {
        Self { path: String::new(), pattern: String::new(), value, findings }
    }

    fn member(&self, name: &str, pattern: &str, value: &'de Value) -> Self {
        Self { path: join(&self.path, name), pattern: join(&self.pattern, pattern), value, findings: self.findings }
    }

    fn element(&self, index: usize, value: &'de Value) -> Self {
        Self {
            path: format!("{}[{index}]", self.path),
            pattern: format!("{}.*", self.pattern),
            value,
            findings: self.findings,
        }
    }

    fn read<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, SettingError> {
        let path = self.path.clone();
        seed.deserialize(self).map_err(|why| why.at(&path))
    }

    fn text(&self) -> Result<&'de str, SettingError> {
        self.value.as_str().ok_or_else(|| SettingError::value("must be a string"))
    }

    fn object(&self) -> Result<impl Iterator<Item = (&'de str, &'de Value)> + use<'de>, SettingError> {
        let members = self.value.as_object().ok_or_else(|| SettingError::value("must be an object"))?;
        Ok(members.iter().map(|(name, value)| (name.as_str(), value)))
    }

    /// Handles a configuration field that matches no cgs setting. An unsupported CCF setting is rejected or produces a
    /// warning, and any other field is recorded as unknown.
    fn skip(&self) -> Result<(), SettingError> {
        let is_absent = self.value.is_null();
        if let Some(why) = unsupported::why_refused(&self.pattern) {
            let is_empty = is_absent || self.value.as_array().is_some_and(Vec::is_empty);
            return if is_empty {
                Ok(())
            } else {
                Err(SettingError::value(format!("is not supported: {why}")).at(&self.path))
            };
        }
        let mut findings = self.findings.borrow_mut();
        match unsupported::why_ignored(&self.pattern) {
            Some(_) if is_absent => {}
            Some(why) => findings.warnings.push(format!("{} has no effect: {why}", self.path)),
            None => _ = findings.unknown.get_or_insert_with(|| self.path.clone()),
        }
        Ok(())
    }
}

pub(super) fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

impl<'de> Deserializer<'de> for SettingDeserializer<'de> {
    type Error = SettingError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        self.value.deserialize_any(visitor).map_err(|why| SettingError::value(why.to_string()))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_bool(self.value.as_bool().ok_or_else(|| SettingError::value("must be true or false"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_borrowed_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        visitor.visit_enum(self.text()?.into_deserializer())
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        let items = self.value.as_array().ok_or_else(|| SettingError::value("must be a list"))?;
        let items: Vec<_> = items.iter().enumerate().map(|(index, value)| self.element(index, value)).collect();
        visitor.visit_seq(Elements(items.into_iter()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, SettingError> {
        let members: Vec<_> = self.object()?.map(|(name, value)| (name, self.member(name, "*", value))).collect();
        visitor.visit_map(Members { members: members.into_iter(), value: None })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, SettingError> {
        #[cfg(test)]
        for field in fields {
            self.findings.borrow_mut().known.push(join(&self.pattern, field));
        }
        let mut members = Vec::new();
        for (name, value) in self.object()? {
            let member = self.member(name, name, value);
            match fields.contains(&name) {
                true if value.is_null() => {}
                true => members.push((name, member)),
                false => member.skip()?,
            }
        }
        visitor.visit_map(Members { members: members.into_iter(), value: None })
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct identifier
        ignored_any
    }
}

struct Elements<'de>(vec::IntoIter<SettingDeserializer<'de>>);

impl<'de> SeqAccess<'de> for Elements<'de> {
    type Error = SettingError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, SettingError> {
        self.0.next().map(|item| item.read(seed)).transpose()
    }
}

struct Members<'de> {
    members: vec::IntoIter<(&'de str, SettingDeserializer<'de>)>,
    value: Option<SettingDeserializer<'de>>,
}

impl<'de> MapAccess<'de> for Members<'de> {
    type Error = SettingError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, SettingError> {
        let Some((name, value)) = self.members.next() else {
            return Ok(None);
        };
        self.value = Some(value);
        seed.deserialize(name.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, SettingError> {
        self.value.take().ok_or_else(|| SettingError::value("has no value"))?.read(seed)
    }
}

/// A deserialisation error. The setting's path is attached as the error propagates.
#[derive(Debug, thiserror::Error)]
enum SettingError {
    #[error("{0}")]
    Value(String),
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{0}")]
    Located(ConfigError),
}

impl SettingError {
    fn value(why: impl Into<String>) -> Self {
        Self::Value(why.into())
    }

    /// Attaches the setting's full path, unless the error already has one.
    fn at(self, path: &str) -> Self {
        Self::Located(match self {
            Self::Value(why) => {
                ConfigError::invalid_setting(if path.is_empty() { "(the whole file)" } else { path }, &why)
            }
            Self::Missing(name) => ConfigError::invalid_setting(&join(path, name), "is missing"),
            Self::Located(why) => why,
        })
    }
}

impl From<SettingError> for ConfigError {
    fn from(why: SettingError) -> Self {
        match why.at("") {
            SettingError::Located(why) => why,
            other => Self::invalid_setting("(the whole file)", &other.to_string()),
        }
    }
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
