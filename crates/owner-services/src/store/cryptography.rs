//! The cryptography that `object_store` uses in place of its own.

use crypto::{Digest, Zeroizing};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};

/// SHA-256 and HMAC from the `crypto` crate, which is all that AWS's Signature Version 4 needs.
#[derive(Debug)]
pub(super) struct Cryptography;

impl CryptoProvider for Cryptography {
    fn digest(&self, algorithm: DigestAlgorithm) -> object_store::Result<Box<dyn DigestContext>> {
        require_sha256(&algorithm)?;
        Ok(Box::<Sha256>::default())
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> object_store::Result<Box<dyn HmacContext>> {
        require_sha256(&algorithm)?;
        Ok(Box::new(Hmac { key: Zeroizing::new(secret.to_vec()), message: Vec::new(), tag: Zeroizing::default() }))
    }

    fn sign(&self, algorithm: SigningAlgorithm, _: &[u8]) -> object_store::Result<Box<dyn Signer>> {
        Err(unsupported(&algorithm))
    }
}

fn require_sha256(algorithm: &DigestAlgorithm) -> object_store::Result<()> {
    match algorithm {
        DigestAlgorithm::Sha256 => Ok(()),
        other => Err(unsupported(other)),
    }
}

fn unsupported(algorithm: &impl std::fmt::Debug) -> object_store::Error {
    object_store::Error::NotSupported { source: format!("{algorithm:?}").into() }
}

#[derive(Default)]
struct Sha256 {
    hasher: crypto::Hasher,
    digest: Digest,
}

impl DigestContext for Sha256 {
    fn update(&mut self, data: &[u8]) {
        self.hasher.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.digest = std::mem::take(&mut self.hasher).finish();
        Ok(&self.digest)
    }
}

/// An HMAC that buffers its message, which is never more than a few lines.
struct Hmac {
    key: Zeroizing<Vec<u8>>,
    message: Vec<u8>,
    tag: Zeroizing<Digest>,
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.message.extend_from_slice(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        *self.tag = crypto::hmac_sha256(&self.key, &self.message);
        Ok(self.tag.as_slice())
    }
}
