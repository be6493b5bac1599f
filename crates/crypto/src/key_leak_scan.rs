//! Detects private keys in public data, such as plain text, JSON and ledger records.
//!
//! Only actual key material is reported, so a contract can mention `-----BEGIN PRIVATE KEY-----` or include an example
//! key with its middle omitted. Results give a key's location and format, and never contain any part of the key.

use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
    sync::LazyLock,
};

use aho_corasick::{AhoCorasick, MatchKind};
use base64::Engine as _;
use serde_json::Value;

use crate::{
    containers,
    cose::Sign1,
    der::{Der, INTEGER, OCTET_STRING, SEQUENCE},
    password,
    pem_file::BASE64,
};

/// `-----BEGIN` encoded in base64. Kubernetes and CI systems store PEM in this form.
const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJTi";
/// The format name reported for an age private key. The next constant is the name for a base64-encoded age key.
const AGE_FORM: &str = "age";
const ENCODED_AGE_FORM: &str = "age in base64";
/// Prefix of an age private key, the kind of key that decrypts data.
const AGE_KEY_PREFIX: &str = "AGE-SECRET-KEY-";
/// Base64-encoded prefixes of an age private key, and of the comments that start key files written by `age-keygen` and
/// by cgs.
const AGE_IN_BASE64: [&str; 3] = ["QUdFLVNFQ1JFVC1LRVkt", "IyBjcmVhdGVk", "IyBwdWJsaWMga2V5"];
/// Prefix of a base64-encoded signed request (tagged COSE_Sign1), as stored in the ledger.
const SIGNED_IN_BASE64: &str = "0oR";
/// Substrings used to skip data that cannot contain a private key: any string in which [`ExposedKey`] can find a key
/// contains at least one. They are key labels and prefixes, plus key algorithm OIDs in base64 at each of the three
/// possible byte alignments. The OIDs also occur in public keys.
const KEY_MARKERS: [&str; 17] = [
    "PRIVATE KEY",
    AGE_KEY_PREFIX,
    AGE_IN_BASE64[0],
    AGE_IN_BASE64[1],
    AGE_IN_BASE64[2],
    "\"kty",
    BEGIN_IN_BASE64,
    SIGNED_IN_BASE64,
    "KoZIhvcN",
    "GSIb3DQE",
    "hkiG9w0B",
    "KoZIzj0",
    "GSM49",
    "hkjOPQ",
    "MC4CAQ",
    "MHcCAQ",
    "AgEBBD",
];
/// Minimum length at which a run of base64 characters counts as key material. The shortest key type, Ed25519, is a
/// single line of 64 characters.
const MIN_KEY_RUN: usize = 32;
/// Minimum number of distinct characters in key material, so that placeholders such as `xxxx…` are ignored.
const MIN_DISTINCT: usize = 10;
/// JSON Web Key fields that hold private key material (RFC 7518 section 6).
const SECRET_MEMBERS: [&str; 8] = ["d", "p", "q", "dp", "dq", "qi", "oth", "k"];
/// Maximum number of nested encoding layers to search.
const MAX_NESTING: u8 = 4;
/// Maximum length of a reported location, in bytes.
const MAX_LOCATION_BYTES: usize = 200;

/// The location and format of a private key found in public data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExposedKey {
    /// The key's path in a JSON document, such as `actions[0].args.cert`. Empty if the key is at the top level.
    pub place: String,
    /// The key's format, such as `PEM`.
    pub form: &'static str,
}

impl fmt::Display for ExposedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place.as_str() {
            "" => write!(f, "a private key ({})", self.form),
            place => write!(f, "a private key ({}) in {place}", self.form),
        }
    }
}

impl ExposedKey {
    /// Finds the first private key in `bytes`, which can be JSON, plain text or a key file.
    pub fn find(bytes: &[u8]) -> Option<Self> {
        Self::in_bytes(bytes, MAX_NESTING)
    }

    /// Returns the first private key in a JSON document.
    pub fn find_in_json(value: &Value) -> Option<Self> {
        Self::in_json(value, &mut Vec::new(), MAX_NESTING)
    }

    /// Returns whether the exposed key is an age key, the kind of key that is only used to decrypt data.
    pub fn is_of_data(&self) -> bool {
        [AGE_FORM, ENCODED_AGE_FORM].contains(&self.form)
    }

    fn with_format(form: &'static str) -> Self {
        Self { place: String::new(), form }
    }

    fn in_bytes(bytes: &[u8], layers: u8) -> Option<Self> {
        let Ok(text) = std::str::from_utf8(bytes) else {
            return der_key_format(bytes).map(Self::with_format);
        };
        if !may_hold_key(bytes) {
            return None;
        }
        match serde_json::from_str(text) {
            Ok(value) => Self::in_json(&value, &mut Vec::new(), layers),
            Err(_) => Self::in_text(text, layers),
        }
    }

    fn in_json<'a>(value: &'a Value, path: &mut Vec<PathStep<'a>>, layers: u8) -> Option<Self> {
        let found = match value {
            Value::String(text) => Self::in_text(text, layers),
            Value::Object(members) if is_secret_jwk(members) => Some(Self::with_format("JSON Web Key")),
            Value::Object(members) => {
                return members.iter().find_map(|(name, value)| {
                    path.push(PathStep::Member(name));
                    let found = Self::in_text(name, layers).map(|key| Self { place: format_path(path), ..key });
                    let found = found.or_else(|| Self::in_json(value, path, layers));
                    path.pop();
                    found
                });
            }
            Value::Array(items) => {
                return items.iter().enumerate().find_map(|(index, item)| {
                    path.push(PathStep::Item(index));
                    let found = Self::in_json(item, path, layers);
                    path.pop();
                    found
                });
            }
            _ => None,
        };
        found.map(|key| Self { place: format_path(path), ..key })
    }

    fn in_text(text: &str, layers: u8) -> Option<Self> {
        let layers = layers.checked_sub(1)?;
        if has_pem(text) {
            return Some(Self::with_format("PEM"));
        }
        if has_age_key(text) {
            return Some(Self::with_format(AGE_FORM));
        }
        let whole = text.trim();
        if (whole.starts_with('M') || whole.starts_with(SIGNED_IN_BASE64)) && !whole.contains(' ') {
            let bytes = decode(whole);
            let form = bytes.as_deref().and_then(der_key_format);
            let signed = bytes.as_deref().and_then(|bytes| Sign1::from_bytes(bytes).ok());
            let signed = signed.as_ref().and_then(|message| Self::in_bytes(message.payload()?, layers));
            return form.map(Self::with_format).or(signed);
        }
        if whole.starts_with(['{', '[']) && whole.contains("\"kty\"") {
            let value = serde_json::from_str(whole).ok()?;
            return Self::in_json(&value, &mut Vec::new(), layers);
        }
        let encoded = |beginning: &str, has_key: fn(&str) -> bool| {
            text.match_indices(beginning).any(|(at, _)| {
                let run = text.get(at..).and_then(|rest| rest.split(|c| !is_base64(c)).next());
                let decoded = run.and_then(decode).and_then(|bytes| String::from_utf8(bytes).ok());
                decoded.is_some_and(|decoded| has_key(&decoded))
            })
        };
        if encoded(BEGIN_IN_BASE64, has_pem) {
            return Some(Self::with_format("PEM in base64"));
        }
        let has_age_file = AGE_IN_BASE64.iter().any(|beginning| encoded(beginning, has_age_key));
        has_age_file.then(|| Self::with_format(ENCODED_AGE_FORM))
    }
}

/// One segment of a path into a JSON document.
enum PathStep<'a> {
    Member(&'a str),
    Item(usize),
}

/// Formats a JSON path in JavaScript syntax. Field names that are not plain identifiers are redacted, because they
/// could contain the private key.
fn format_path(path: &[PathStep<'_>]) -> String {
    let mut place = String::new();
    for step in path {
        let plain =
            |name: &str| name.len() <= 64 && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        let dot = if place.is_empty() { "" } else { "." };
        // Writing to a `String` does not fail.
        let _ = match step {
            PathStep::Item(index) => write!(place, "[{index}]"),
            PathStep::Member(name) if plain(name) => write!(place, "{dot}{name}"),
            PathStep::Member(_) => write!(place, "{dot}…"),
        };
        if place.len() > MAX_LOCATION_BYTES {
            return place + "…";
        }
    }
    place
}

/// Returns whether `bytes` contains any key marker. This fast prefilter matters because entire ledgers are searched and
/// most data has no marker.
fn may_hold_key(bytes: &[u8]) -> bool {
    // Leftmost match semantics let the search skip many bytes at a time through input without markers.
    static MARKERS: LazyLock<Option<AhoCorasick>> = LazyLock::new(|| {
        let mut builder = AhoCorasick::builder();
        builder.match_kind(MatchKind::LeftmostFirst).build(KEY_MARKERS).ok()
    });
    MARKERS.as_ref().is_none_or(|signs| signs.is_match(bytes))
}

/// Returns whether `text` contains a private key PEM block (RFC 7468), even if the block is truncated or its line
/// breaks are escaped.
fn has_pem(text: &str) -> bool {
    text.split("-----BEGIN ").skip(1).any(|block| {
        let (label, body) = block.split_once("-----").unwrap_or_default();
        let body = body.split("-----").next().unwrap_or_default();
        label.contains("PRIVATE KEY") && body.split(|c| !is_base64(c)).any(is_key_material)
    })
}

/// Returns whether `text` contains an age private key, even a truncated key.
fn has_age_key(text: &str) -> bool {
    text.split(AGE_KEY_PREFIX).skip(1).any(|rest| {
        let run = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').next();
        run.is_some_and(is_key_material)
    })
}

fn is_base64(c: char) -> bool {
    c.is_ascii_alphanumeric() || "+/=".contains(c)
}

fn is_key_material(run: &str) -> bool {
    let variety = run.bytes().take(2 * MIN_KEY_RUN).collect::<BTreeSet<u8>>().len();
    run.len() >= MIN_KEY_RUN && variety >= MIN_DISTINCT
}

/// Decodes base64 that may contain line breaks.
fn decode(text: &str) -> Option<Vec<u8>> {
    let joined: String = text.split_ascii_whitespace().collect();
    BASE64.decode(joined).ok()
}

fn is_secret_jwk(members: &serde_json::Map<String, Value>) -> bool {
    let is_number = |text: &str| text.len() >= 16 && text.chars().all(|c| is_base64(c) || "-_".contains(c));
    members.get("kty").is_some_and(Value::is_string)
        && SECRET_MEMBERS.iter().any(|name| match members.get(*name) {
            Some(Value::String(text)) => is_number(text),
            Some(Value::Array(primes)) => *name == "oth" && !primes.is_empty(),
            _ => false,
        })
}

/// Returns the format of a DER-encoded private key, or `None` if `bytes` is not a private key.
pub(crate) fn der_key_format(bytes: &[u8]) -> Option<&'static str> {
    if containers::is_pkcs12(bytes) {
        return Some("PKCS#12");
    }
    let mut parts = Der::only_sequence(bytes)?;
    if let Some(algorithm) = parts.sequence() {
        let is_encrypted = parts.take(OCTET_STRING).is_some() && password::is_password_based(algorithm);
        return is_encrypted.then_some("PKCS#8, encrypted");
    }
    match (parts.number()?, parts.any()?.0) {
        (0 | 1, SEQUENCE) => parts.take(OCTET_STRING).map(|_| "PKCS#8"),
        (0, INTEGER) => parts.take(INTEGER).map(|_| "PKCS#1"),
        (1, OCTET_STRING) => Some("SEC 1"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Curve, RsaKey, SigningKey, age::Identity, cose, wrap::generate_rsa_pair};

    fn describe_exposed_key(value: &Value) -> Option<String> {
        ExposedKey::find(value.to_string().as_bytes()).map(|key| key.to_string())
    }

    #[test]
    fn every_private_key_format_is_detected() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let data_key = Identity::generate().unwrap().to_key_file().unwrap();
        let pem = key.to_pem().unwrap().to_string();
        let body = |pem: &str| pem.lines().filter(|line| !line.starts_with("---")).collect::<String>();
        let certificate = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
        let legacy = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
        for (text, form) in [
            (pem.clone(), "PEM"),
            (format!("{certificate}{pem}"), "PEM"),
            (pem.replace('\n', "\r\n"), "PEM"),
            (pem.replace('\n', "\\n"), "PEM"),
            (format!("  key: |\n{}", pem.replace('\n', "\n    ")), "PEM"),
            (pem.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"), "PEM"),
            (pem.replace("PRIVATE KEY", "OPENSSH PRIVATE KEY"), "PEM"),
            (pem.replace("PRIVATE KEY", "PGP PRIVATE KEY BLOCK"), "PEM"),
            (format!("{legacy}{}", body(&pem)), "PEM"),
            (format!("tls.key: {}\n", BASE64.encode(&pem)), "PEM in base64"),
            (body(&pem), "PKCS#8"),
            (BASE64.encode(key.to_sec1_der().unwrap().as_slice()), "SEC 1"),
            (body(&RsaKey::generate().unwrap().to_pem().unwrap()), "PKCS#8"),
            (json!({"kty": "EC", "d": "A".repeat(43)}).to_string(), "JSON Web Key"),
            (data_key.to_string(), "age"),
            (data_key.replace("KEY-1", "KEY-PQ-1"), "age"),
            (format!("key: {}", BASE64.encode(&*data_key)), "age in base64"),
        ] {
            let value = json!({"actions": [{"name": "x", "args": {"cert": text}}]});
            assert_eq!(
                describe_exposed_key(&value),
                Some(format!("a private key ({form}) in actions[0].args.cert")),
                "{form}"
            );
        }
        let jwk = json!({"keys": [{"kty": "RSA", "n": "AQ"}, {"kty": "oct", "k": "c2VjcmV0LXNlY3JldC1zZWNyZXQ"}]});
        assert_eq!(describe_exposed_key(&jwk).unwrap(), "a private key (JSON Web Key) in keys[1]");
        assert_eq!(
            describe_exposed_key(&json!({ pem.as_str(): 1 })).unwrap(),
            "a private key (PEM) in …",
            "names are not repeated"
        );
        assert_eq!(ExposedKey::find(key.to_pkcs8_der().unwrap().as_slice()).unwrap().form, "PKCS#8");
        assert_eq!(ExposedKey::find(pem.as_bytes()).unwrap().to_string(), "a private key (PEM)");
        let signed = cose::sign_governance(&key, "id", "proposal", 1, None, json!({"a": pem}).to_string().as_bytes());
        assert_eq!(describe_exposed_key(&json!(BASE64.encode(signed.unwrap()))).unwrap(), "a private key (PEM)");
    }

    #[test]
    fn public_keys_and_mentions_of_keys_are_not_reported() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate =
            crate::issue::self_signed(&key, "x", &[], crate::issue::Validity { from: 0, days: 1 }).unwrap();
        let encoded = BASE64.encode(certificate.der());
        for text in [
            "The file begins with -----BEGIN PRIVATE KEY----- and ends with -----END PRIVATE KEY-----.",
            "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49...\n-----END PRIVATE KEY-----",
            &format!("-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----", "x".repeat(64)),
            "Members keep their PRIVATE KEY to themselves.",
            "A key of data begins with AGE-SECRET-KEY-1QQPQ… and has a line of its own.",
            &Identity::generate().unwrap().recipient().to_string(),
            &key.public().to_pem(),
            &generate_rsa_pair().unwrap().0,
            &certificate.to_pem(),
            &BASE64.encode(certificate.to_pem()),
            &encoded,
            "M",
            "",
        ] {
            assert_eq!(describe_exposed_key(&json!({"text": text, "x5c": [text]})), None, "{text}");
            assert_eq!(ExposedKey::find(text.as_bytes()), None, "{text}");
        }
        assert_eq!(
            describe_exposed_key(&json!({"kty": "EC", "x": "A".repeat(43), "y": "A".repeat(43), "d": "…"})),
            None
        );
        assert_eq!(
            describe_exposed_key(&json!({"d": "A".repeat(43), "k": "A".repeat(43)})),
            None,
            "not a JSON Web Key"
        );
        assert_eq!(ExposedKey::find(certificate.der()), None);
    }
}
