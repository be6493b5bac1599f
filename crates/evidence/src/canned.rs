//! Evidence sources that replay recorded evidence or replace another source's certificate chain.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use attestation::{EvidenceKind, ParsedEvidence};
use crypto::{Zeroizing, certificates_from_pem};
use serde::Deserialize;

use crate::{Certificates, EvidenceError, Obtaining, Result, Source};

/// Maximum size of a recorded evidence file, in bytes. Genuine files are smaller than 40 KiB.
const MAX_FILE_BYTES: usize = 256 << 10;

/// Genuine evidence recorded in a file together with the key pair that it binds, for use in development. The file
/// contains the private key, so the evidence proves nothing about whoever presents it.
pub struct Canned {
    path: PathBuf,
    evidence: Box<dyn ParsedEvidence>,
    public_key: String,
    private_key: Zeroizing<String>,
}

#[derive(Deserialize)]
struct Keys {
    #[serde(rename = "publicKey")]
    public: String,
    #[serde(rename = "privateKey")]
    private: String,
}

impl Canned {
    /// Reads recorded evidence from a file.
    ///
    /// # Errors
    /// Returns [`EvidenceError::File`] if the file cannot be read, or [`EvidenceError::Malformed`] if its format is
    /// invalid.
    pub fn read(path: &Path) -> Result<Self> {
        let text = Zeroizing::new(std::fs::read(path).map_err(EvidenceError::file(path))?);
        let odd = |why: String| EvidenceError::malformed(path.display().to_string(), why);
        if text.len() > MAX_FILE_BYTES {
            return Err(odd(format!("the file is {} bytes long, but the limit is {MAX_FILE_BYTES}", text.len())));
        }
        let evidence = EvidenceKind::parse_any(&text).map_err(|why| odd(why.to_string()))?;
        let keys: Keys = serde_json::from_slice(&text).map_err(|why| odd(why.to_string()))?;
        Ok(Self {
            path: path.to_path_buf(),
            evidence,
            public_key: keys.public,
            private_key: Zeroizing::new(keys.private),
        })
    }

    /// Returns the public key, as the exact PEM string that the evidence binds.
    pub fn public_key_pem(&self) -> &str {
        &self.public_key
    }

    /// Returns the private key as PEM.
    pub fn private_key_pem(&self) -> &Zeroizing<String> {
        &self.private_key
    }

    /// Returns the recorded evidence, provided that it binds `public_key_pem` and no nonce is requested.
    fn evidence_for_key(&self, public_key_pem: &[u8], nonce: Option<&[u8; 32]>) -> Result<Box<dyn ParsedEvidence>> {
        if self.public_key.as_bytes() != public_key_pem {
            return Err(EvidenceError::OtherKey { path: self.path.clone() });
        }
        let place = || self.path.display().to_string();
        if nonce.is_some() {
            let why = "recorded evidence cannot be refreshed. Use a machine that generates its own evidence";
            return Err(EvidenceError::NoNonce { place: place(), why });
        }
        let kind = self.evidence.platform().kind();
        let copy = kind.parse(self.evidence.to_json());
        copy.map_err(|why| EvidenceError::malformed(place(), why))
    }
}

impl Source for Canned {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(std::future::ready(self.evidence_for_key(public_key_pem, nonce)))
    }
}

impl fmt::Debug for Canned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Canned").field("path", &self.path).field("private_key", &"…").finish_non_exhaustive()
    }
}

/// Wraps an evidence source and replaces its certificate chain if that chain does not verify the report. Attestation
/// agents forward the host's chain, which may be missing, or outdated after a firmware update.
#[derive(Debug)]
pub struct Certified<S> {
    source: S,
    certificates: Certificates,
}

impl<S> Certified<S> {
    /// Wraps `source`, taking replacement chains from `certificates`.
    pub fn new(source: S, certificates: Certificates) -> Self {
        Self { source, certificates }
    }

    async fn chain(&self, report: &[u8], given: &str) -> Result<String> {
        let chip = certificates_from_pem(given).unwrap_or_default().into_iter().next();
        self.certificates.chain_for(report, Some(given).filter(|given| !given.is_empty()), chip.as_ref()).await
    }
}

impl<S: Source> Source for Certified<S> {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(async move {
            let mut evidence = self.source.evidence(public_key_pem, nonce).await?;
            if let Some((report, chain)) = evidence.snp_report() {
                let chain = self.chain(report, chain).await?;
                evidence.replace_chain(chain);
            }
            Ok(evidence)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::canned::*;

    #[tokio::test]
    async fn recorded_evidence_is_returned_only_for_its_own_key() {
        for folder in ["caci/encryption", "caci/signing", "simulated/cvm/encryption"] {
            let canned = Canned::read(&outside_samples::evidence(&format!("{folder}/attestation.json"))).unwrap();
            let key = std::fs::read_to_string(outside_samples::evidence(&format!("{folder}/pub_key.pem"))).unwrap();
            assert_eq!(canned.public_key_pem(), key);
            let document = canned.evidence(key.as_bytes(), None).await.unwrap();
            let proven = attestation::Verifier::new(0).verify(&*document, &mut attestation::Trail::new()).unwrap();
            assert_eq!(proven.bound.check_key(key.as_bytes()), Ok(()));
            let error = canned.evidence(b"another", None).await.unwrap_err();
            assert!(matches!(error, EvidenceError::OtherKey { .. }), "{error}");
            let error = canned.evidence(key.as_bytes(), Some(&[1; 32])).await.unwrap_err();
            assert!(matches!(error, EvidenceError::NoNonce { .. }), "{error}");
            assert!(canned.private_key_pem().contains("PRIVATE KEY"));
            assert!(!format!("{canned:?}").contains("PRIVATE KEY"));
        }
    }

    #[test]
    fn invalid_evidence_file_error_includes_file_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("attestation.json");
        let read = |content: &[u8]| {
            std::fs::write(&file, content).unwrap();
            Canned::read(&file).unwrap_err().to_string()
        };
        assert!(Canned::read(&file).unwrap_err().to_string().contains("attestation.json"));
        for (content, part) in [
            (&b"{}"[..], "missing field"),
            (br#"{"evidence":"","endorsements":""}"#, "publicKey"),
            (&vec![b' '; MAX_FILE_BYTES + 1], "262145 bytes"),
        ] {
            let error = read(content);
            assert!(error.contains("attestation.json") && error.contains(part), "{error}");
        }
    }
}
