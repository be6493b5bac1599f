//! Searches for secrets in every encoding in which they could leak.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use aho_corasick::AhoCorasick;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use suites::Result;

/// Minimum length of a searchable secret in bytes. Shorter secrets would match by chance.
const MIN_SECRET_LENGTH: usize = 16;

/// The leading bytes of PKCS#8 private keys (RFC 5958): version, algorithm and curve. Public keys do not match, because
/// they have no version field.
const PRIVATE_KEY_PREFIXES: [(&str, &[u8]); 3] = [
    ("any RSA key", b"\x02\x01\x00\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00\x04"),
    (
        "any key on P-256",
        b"\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07",
    ),
    ("any key on P-384", b"\x02\x01\x00\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22"),
];

/// Known secrets that must not appear in any file or response.
pub struct Canaries {
    named: Vec<(String, Vec<u8>)>,
}

impl Canaries {
    /// Creates a set that initially contains the prefixes of PKCS#8 private keys.
    pub fn new() -> Self {
        Self { named: PRIVATE_KEY_PREFIXES.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.to_vec())).collect() }
    }

    pub fn add(&mut self, name: impl Into<String>, secret: impl AsRef<[u8]>) {
        let name = name.into();
        let secret = secret.as_ref().to_vec();
        assert!(secret.len() >= MIN_SECRET_LENGTH, "{name} is too short to be looked for");
        self.named.push((name, secret));
    }

    /// Adds a PEM private key. Only a slice of the private key material is searched for, so the key is found regardless
    /// of the structure around it.
    pub fn add_key(&mut self, name: impl Into<String>, pem: &str) -> Result<()> {
        let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
        let der = base64::engine::general_purpose::STANDARD.decode(body)?;
        // The private key material is in the middle of the DER encoding, between the header and an optional public key.
        let middle = der.len() / 3;
        self.add(name, &der[middle..middle + MIN_SECRET_LENGTH]);
        Ok(())
    }

    pub fn count(&self) -> usize {
        self.named.len()
    }

    /// Searches `places` for all secrets. Each match is described by the secret's name, its encoding and the file.
    pub fn find(&self, places: &BTreeMap<String, Vec<u8>>) -> Result<Vec<String>> {
        let forms: Vec<(String, Vec<u8>)> = self
            .named
            .iter()
            .flat_map(|(name, secret)| {
                encodings(secret).into_iter().map(move |(form, text)| (format!("{name}, {form}"), text))
            })
            .collect();
        let search = AhoCorasick::new(forms.iter().map(|(_, text)| text))?;
        let mut found = Vec::new();
        for (place, bytes) in places {
            for hit in search.find_overlapping_iter(bytes) {
                let around = String::from_utf8_lossy(&bytes[hit.start().saturating_sub(100)..hit.start()]).into_owned();
                found.push(format!("{place}: {}, behind {around:?}", forms[hit.pattern().as_usize()].0));
            }
        }
        Ok(found)
    }
}

/// Returns the encodings of a secret: raw bytes, hex, base64 at each alignment, and Rust's `Debug` format for a byte
/// slice.
fn encodings(secret: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
    let list = format!("{secret:?}");
    let mut forms = vec![
        ("as it is", secret.to_vec()),
        ("hexadecimal", hex::encode(secret).into_bytes()),
        ("hexadecimal", hex::encode_upper(secret).into_bytes()),
        ("as a list of bytes", list.trim_matches(['[', ']']).as_bytes().to_vec()),
    ];
    for shift in 0..3 {
        let shifted = [&vec![0; shift][..], secret].concat();
        for engine in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
            // Drop the base64 characters at both ends, because they depend on the adjacent bytes.
            let text = engine.encode(&shifted).into_bytes();
            let start = if shift == 0 { 0 } else { shift + 1 };
            forms.push(("base64", text[start..text.len() - 1].to_vec()));
        }
    }
    forms
}

/// Recursively reads every file under `directory` into `places`, keyed by path.
pub fn read_files(directory: &Path, places: &mut BTreeMap<String, Vec<u8>>) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path: PathBuf = entry?.path();
        if path.is_dir() {
            read_files(&path, places)?;
        } else {
            places.insert(path.display().to_string(), std::fs::read(&path)?);
        }
    }
    Ok(())
}

#[test]
fn secret_is_found_in_every_encoding() {
    let secret = b"a secret that is long enough?>~";
    let mut canaries = Canaries::new();
    canaries.add("it", secret);
    let find = |bytes: Vec<u8>| canaries.find(&BTreeMap::from([("here".to_owned(), bytes)])).unwrap().len();
    for before in 0..4 {
        let text = [&vec![b'x'; before][..], secret, b"yz"].concat();
        assert_eq!(find(text.clone()), 1);
        assert_eq!(find(hex::encode(&text).into_bytes()), 1);
        assert_eq!(find(format!("{text:?}").into_bytes()), 1);
        assert!(find(STANDARD_NO_PAD.encode(&text).into_bytes()) >= 1, "{before}");
        assert!(find(URL_SAFE_NO_PAD.encode(&text).into_bytes()) >= 1, "{before}");
    }
    assert_eq!(find(b"a secret that is long".to_vec()), 0);
    let (_, pem) = crypto::wrap::generate_rsa_pair().unwrap();
    assert!(find(pem.replace('\n', "").into_bytes()) >= 1);
}
