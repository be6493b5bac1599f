//! Verifies clean room attestation evidence that a party has exported, and checks it against the policy in force at the
//! time. The public ledger holds only the digest of the evidence.

use std::{collections::BTreeMap, fs, path::Path};

use application::{CHARGES, RELEASES, attested::release};
use attestation::{Claims, EvidenceKind, Trail, Verifier};
use ledger::entry::Entry;
use protocol::api::CleanRoomEvidence;

use crate::{
    compare::Difference,
    decision::ReplayBase,
    records::{AuditScope, contract_records, text},
    report::EvidenceCounts,
};

/// Verifies the exported evidence files in a directory, caching the result by digest.
pub(crate) struct EvidenceChecker<'a> {
    directory: &'a Path,
    verifier: Verifier,
    known: BTreeMap<String, Option<Result<VerifiedClaims, String>>>,
    pub(crate) checked: EvidenceCounts,
}

type VerifiedClaims = (&'static EvidenceKind, Claims);

/// Number of endorsements and certificate chains that the verifier caches.
const CACHE_CAPACITY: usize = 64;

impl<'a> EvidenceChecker<'a> {
    pub(crate) fn new(directory: &'a Path) -> Self {
        Self {
            directory,
            verifier: Verifier::new(CACHE_CAPACITY),
            known: BTreeMap::new(),
            checked: EvidenceCounts::default(),
        }
    }

    /// Checks the evidence that a transaction's key releases and charges refer to.
    pub(crate) fn check(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, scope: AuditScope<'_>) -> Vec<Difference> {
        let mut found = Vec::new();
        for (contract, record) in contract_records(entry, &[RELEASES, CHARGES], scope) {
            let digest = text(&record, "evidenceDigest");
            let fault = match self.verified_claims(digest) {
                None => {
                    self.checked.without += 1;
                    continue;
                }
                Some(Err(why)) => Some(why),
                Some(Ok((kind, claims))) => {
                    let unmet = release::unmet_claim(&mut base.tx(), &contract, &record, (kind, &claims));
                    unmet.unwrap_or_else(|why| Some(why.message))
                }
            };
            self.checked.records += 1;
            let what = format!("clean room evidence {digest} for contract {contract}");
            found.extend(fault.map(|why| Difference::new(what, "genuine evidence that meets the policy", why)));
        }
        found
    }

    /// Returns the claims of the evidence with the given digest, or `None` if its file is missing or fails
    /// verification.
    pub(crate) fn claims(&mut self, digest: &str) -> Option<Claims> {
        self.verified_claims(digest)?.ok().map(|(_, claims)| claims)
    }

    /// Returns the cached or newly computed verification result for the evidence with the given digest, or `None` if it
    /// has no file.
    fn verified_claims(&mut self, digest: &str) -> Option<Result<VerifiedClaims, String>> {
        if let Some(known) = self.known.get(digest) {
            return known.clone();
        }
        let file = self.directory.join(format!("{digest}.json"));
        let read = fs::read(file).ok().filter(|_| crypto::is_sha256(digest));
        let proven = read.map(|content| self.verify(digest, &content));
        self.checked.verified += u64::from(matches!(proven, Some(Ok(_))));
        self.known.insert(digest.to_owned(), proven.clone());
        proven
    }

    fn verify(&mut self, digest: &str, content: &[u8]) -> Result<VerifiedClaims, String> {
        let wrong = |why: &dyn std::fmt::Display| format!("an evidence file that failed verification: {why}");
        let exported: CleanRoomEvidence = serde_json::from_slice(content).map_err(|why| wrong(&why))?;
        let kind = EvidenceKind::named(&exported.kind).ok_or_else(|| wrong(&"the kind of evidence is unknown"))?;
        let parsed = kind.parse(exported.attestation).map_err(|why| wrong(&why))?;
        let proven = parsed.verify(&mut self.verifier, &mut Trail::default()).map_err(|why| wrong(&why))?;
        if hex::encode(proven.identity) != digest {
            return Err(wrong(&"the evidence does not match the digest in the file name"));
        }
        Ok((kind, proven.claims))
    }
}
