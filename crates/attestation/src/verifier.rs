//! The [`Verifier`], which caches the certificate chains and endorsements that many evidence documents share.

use crate::{snp::ChainCache, uvm::EndorsementCache};

/// Verifies evidence from any platform, caching certificate chains and endorsements.
#[derive(Debug)]
pub struct Verifier {
    pub(crate) chains: ChainCache,
    pub(crate) endorsements: EndorsementCache,
    pub(crate) allows_virtual: bool,
}

/// Marker by which the caller confirms that the verifier itself runs without a TEE and may accept virtual-platform
/// evidence. Such evidence proves nothing, because anyone can fabricate it.
#[derive(Debug, Clone, Copy)]
pub struct RunsAsVirtual;

impl Verifier {
    /// Creates a verifier that caches at most `capacity` certificate chains, of about 3 KiB each, and the same number
    /// of endorsements.
    pub fn new(capacity: usize) -> Self {
        let chains = ChainCache::new(capacity);
        let endorsements = EndorsementCache::new(capacity);
        Self { chains, endorsements, allows_virtual: false }
    }

    /// Configures the verifier to also accept evidence from the virtual platform, which has no TEE.
    #[must_use]
    pub fn allowing_virtual(self, _: RunsAsVirtual) -> Self {
        Self { allows_virtual: true, ..self }
    }
}
