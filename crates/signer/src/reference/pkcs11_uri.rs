//! PKCS#11 URIs (RFC 7512).

use std::{fmt, path::PathBuf};

use percent_encoding::percent_decode_str;

use super::malformed;
use crate::Result;

/// The default PKCS#11 module. p11-kit's library acts as a proxy module that exposes the tokens of all modules
/// registered on the machine.
const DEFAULT_MODULE: &str = "libp11-kit.so.0";

const INLINE_PIN_MESSAGE: &str = "a reference must not contain a PIN, because references are stored and displayed. Save the PIN in \
     a file that only you can read, and add pin-source=file:/PATH after a question mark instead";

/// A reference to a private key in a PKCS#11 token. An omitted attribute matches any value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenReference {
    text: String,
    pub(crate) module: PathBuf,
    pub(crate) pin_file: Option<PathBuf>,
    pub(crate) token: Option<String>,
    pub(crate) manufacturer: Option<String>,
    pub(crate) model: Option<String>,
    pub(crate) serial: Option<String>,
    pub(crate) slot: Option<u64>,
    pub(crate) object: Option<String>,
    /// The possible interpretations of the `id` attribute, most likely first. Empty if the reference has no `id`.
    pub(crate) ids: Vec<Vec<u8>>,
}

impl fmt::Display for TokenReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl TokenReference {
    /// Returns the path of the PIN file (`pin-source`), if any.
    pub fn pin_file(&self) -> Option<&std::path::Path> {
        self.pin_file.as_deref()
    }

    /// Returns a copy of this reference that matches only the object with the given ID.
    pub(crate) fn with_id(&self, id: Vec<u8>) -> Self {
        Self { ids: vec![id], ..self.clone() }
    }

    /// Splits this reference into one that matches by label and ignores the ID, and one that matches by ID and ignores
    /// the label. Each is paired with the name of the attribute that it matches.
    pub(crate) fn split_by_attribute(&self) -> impl Iterator<Item = (Self, &'static str)> {
        let by_label = self.object.is_some().then(|| (Self { ids: Vec::new(), ..self.clone() }, "label"));
        let by_id = (!self.ids.is_empty()).then(|| (Self { object: None, ..self.clone() }, "id"));
        by_label.into_iter().chain(by_id)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let refuse = |why: String| malformed(text, why);
        let (_, rest) = text.split_once(':').unwrap_or_default();
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut found = Self {
            text: text.to_owned(),
            module: DEFAULT_MODULE.into(),
            pin_file: None,
            token: None,
            manufacturer: None,
            model: None,
            serial: None,
            slot: None,
            object: None,
            ids: Vec::new(),
        };
        for part in path.split(';').filter(|part| !part.is_empty()) {
            // Do not quote unrecognised text in the error, because it could be a PIN.
            let (name, value) = part
                .split_once('=')
                .ok_or_else(|| refuse("an attribute has no value. Use the form NAME=VALUE".into()))?;
            let bytes: Vec<u8> = percent_decode_str(value).collect();
            let string = || String::from_utf8(bytes.clone()).map_err(|_| refuse(format!("{name} is not valid UTF-8")));
            match name {
                "token" => found.token = Some(string()?),
                "manufacturer" => found.manufacturer = Some(string()?),
                "model" => found.model = Some(string()?),
                "serial" => found.serial = Some(string()?),
                "slot-id" => {
                    found.slot = Some(string()?.parse().map_err(|_| refuse("slot-id must be a number".into()))?)
                }
                "object" => found.object = Some(string()?),
                "id" => found.ids = candidate_ids(value, bytes),
                // Ignore the object type, so that one reference finds both the key and its certificate.
                "type" if ["private", "public", "cert"].contains(&value) => {}
                "type" => return Err(refuse("type must be private, public or cert".into())),
                "pin-value" => return Err(refuse(INLINE_PIN_MESSAGE.into())),
                "module-path" | "pin-source" => {
                    return Err(refuse(format!("{name} must come after a question mark, as in …?{name}=VALUE")));
                }
                _ => {
                    return Err(refuse(format!("{name:?} is not supported. Use token, serial, object or id")));
                }
            }
        }
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let value =
                percent_decode_str(value).decode_utf8().map_err(|_| refuse(format!("{name} is not valid UTF-8")))?;
            match name {
                "module-path" if !value.is_empty() => found.module = value.as_ref().into(),
                "pin-source" => found.pin_file = Some(pin_file(&value).map_err(refuse)?),
                "pin-value" => return Err(refuse(INLINE_PIN_MESSAGE.into())),
                "token" | "manufacturer" | "model" | "serial" | "slot-id" | "object" | "id" | "type" => {
                    return Err(refuse(format!("{name} must come before the question mark, separated by a semicolon")));
                }
                _ => {
                    return Err(refuse(format!("{name:?} is not supported. Use module-path or pin-source")));
                }
            }
        }
        if found.object.is_none() && found.ids.is_empty() {
            return Err(refuse("add object=LABEL or id=%01 to select a key in the token".into()));
        }
        Ok(found)
    }
}

/// Returns the possible interpretations of an `id` attribute. RFC 7512 percent-encodes each byte unless it is a letter
/// or digit. However, users often copy the ID from tools such as `pkcs11-tool`, which print it as hex with or without
/// colons.
fn candidate_ids(text: &str, decoded: Vec<u8>) -> Vec<Vec<u8>> {
    let digits = text.strip_prefix("0x").unwrap_or(text).replace(':', "");
    let copied = hex::decode(digits).ok().filter(|id| !id.is_empty() && !text.contains('%'));
    let mut ids: Vec<_> = copied.into_iter().chain([decoded]).collect();
    ids.dedup();
    ids
}

/// Parses the `pin-source` attribute into a file path. The path must be absolute, because the reference can be used
/// from any working directory.
fn pin_file(source: &str) -> Result<PathBuf, String> {
    let path = source.strip_prefix("file:").unwrap_or(source);
    // A `file://` URL has an empty host before the path.
    let path = path.strip_prefix("//").map_or(path, |rest| if rest.starts_with('/') { rest } else { path });
    if path.starts_with('/') {
        Ok(path.into())
    } else {
        Err("pin-source must be file: followed by an absolute path".into())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn attributes_are_decoded() {
        let text = "pkcs11:token=The%20token;serial=0a;object=ada;id=%00%01;type=private?module-path=/m.so&pin-source=file:/p%26n";
        let reference = TokenReference::parse(text).unwrap();
        assert_eq!(reference.token.as_deref(), Some("The token"));
        assert_eq!((reference.serial.as_deref(), reference.object.as_deref()), (Some("0a"), Some("ada")));
        assert_eq!(reference.ids, [[0, 1]]);
        assert_eq!((reference.module.as_path(), reference.pin_file()), (Path::new("/m.so"), Some(Path::new("/p&n"))));
        assert_eq!(TokenReference::parse("pkcs11:object=ada").unwrap().module, Path::new(DEFAULT_MODULE));
        let by_url = TokenReference::parse("pkcs11:object=a?pin-source=file:///run/pin").unwrap();
        assert_eq!(by_url.pin_file(), Some(Path::new("/run/pin")));
    }

    #[test]
    fn ids_accept_hex_copied_from_other_tools() {
        let ids = |id: &str| TokenReference::parse(&format!("pkcs11:id={id}")).unwrap().ids;
        for typed in ["%ca%6e", "%CAn"] {
            assert_eq!(ids(typed), [[0xca, 0x6e]], "{typed}");
        }
        for typed in ["ca6e", "CA6E", "ca:6e", "0xca6e"] {
            assert_eq!(ids(typed), [vec![0xca, 0x6e], typed.as_bytes().to_vec()], "{typed}");
        }
        assert_eq!(ids("key"), [b"key"]);
        assert_eq!(ids("abc"), [b"abc"]);
    }

    #[test]
    fn malformed_reference_errors_omit_pin() {
        for (text, why) in [
            ("pkcs11:", "add object=LABEL or id=%01"),
            ("pkcs11:token=cgs", "add object=LABEL or id=%01"),
            ("pkcs11:object", "has no value"),
            ("pkcs11:object=a;colour=8642", "\"colour\" is not supported"),
            ("pkcs11:object=a;8642", "has no value"),
            ("pkcs11:object=a;pin-value=8642", "must not contain a PIN"),
            ("pkcs11:pin-value=8642;object=a?module-path=/m.so", "must not contain a PIN"),
            ("pkcs11:object=a;module-path=/m.so", "…?module-path="),
            ("pkcs11:object=a?id=%01", "before the question mark"),
            ("pkcs11:object=a;type=secret-key", "private, public or cert"),
            ("pkcs11:object=%ff", "not valid UTF-8"),
            ("pkcs11:slot-id=x;object=a", "must be a number"),
            ("pkcs11:object=a?pin-value=8642", "must not contain a PIN"),
            ("pkcs11:object=a?pin-source=pin", "absolute path"),
            ("pkcs11:object=a?pin-source=%7Cprogram", "absolute path"),
            ("pkcs11:object=a?module-name=x", "module-path"),
        ] {
            let error = TokenReference::parse(text).unwrap_err().to_string();
            assert!(error.contains(why) && !error.contains("8642"), "{text}: {error}");
        }
    }
}
