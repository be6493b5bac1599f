//! Generates a service key together with its origin. This is the only code that attests an origin, so a node never
//! attests one for a key that it has received.

use crypto::{Curve, PublicKey, SigningKey};
use key_origin::{BASELINE, Shortfalls};
use protocol::custody::{AttestedBaseline, AttestedOrigin, Binding, Origin};

use super::attestation::{AttestedNodeKey, Guest};
use crate::{NodeError, Result, config::Config};

/// A service key that this node has generated.
pub(crate) struct NewKey {
    key: SigningKey,
    pub(super) origin: Option<AttestedOrigin>,
    /// The baseline that this program enforces for a bound key.
    pub(super) baseline: Option<AttestedBaseline>,
}

/// The TEE that attests an origin.
pub(crate) struct Attester<'a> {
    pub(super) guest: &'a Guest,
    pub(super) node: &'a AttestedNodeKey,
    pub(super) config: &'a Config,
}

/// The ledger that a new key continues.
pub(super) struct Predecessor {
    /// The ID of the key that signed the ledger.
    pub(super) key: String,
    /// The last signed Merkle root, which a successor does not know yet.
    pub(super) root: Option<String>,
    /// The binding of a recovered key. A successor inherits nothing, so that a handover can exclude Milan.
    pub(super) binding: Option<Binding>,
}

impl NewKey {
    /// Generates a key without an origin.
    pub(crate) fn generate() -> Result<Self> {
        Ok(Self { key: SigningKey::generate(Curve::P384)?, origin: None, baseline: None })
    }

    /// Adds an origin for the node that has the key `node`. Only an attester can bind the key.
    pub(super) async fn with_origin(
        self,
        attester: Option<Attester<'_>>,
        node: &PublicKey,
        previous: Option<Predecessor>,
    ) -> Result<Self> {
        let inherited = previous.as_ref().and_then(|previous| previous.binding.clone());
        let mut attested = AttestedOrigin { origin: self.describe(node, previous), evidence: None };
        let mut baseline = None;
        if let Some(Attester { guest, node, config }) = attester {
            let binding = choose_binding(node, config, inherited.as_ref())?;
            attested.origin.binding = Some(binding);
            attested.evidence = Some(guest.attest_statement(&attested.origin.attested_bytes(), node).await?);
            let date = BASELINE.date.clone();
            let statement = AttestedBaseline::attested_bytes(&attested.origin, &date);
            let quote = guest.attest_statement(&statement, node).await?.quote;
            let baseline = baseline.insert(AttestedBaseline { date, quote });
            key_origin::verify(&attested)
                .and_then(|proven| key_origin::verify_baseline(&attested, proven.as_ref(), baseline))
                .map_err(|why| NodeError::evidence(format!("the key's origin is invalid, because {why}")))?;
        }
        Ok(Self { origin: Some(attested), baseline, ..self })
    }

    /// Returns the key's origin without a binding.
    pub(super) fn describe(&self, node: &PublicKey, previous: Option<Predecessor>) -> Origin {
        let (previous_key, previous_root) =
            previous.map_or((None, None), |previous| (Some(previous.key), previous.root));
        Origin { service_key: self.key.public().id(), node: node.id(), previous_key, previous_root, binding: None }
    }

    pub(super) fn key(&self) -> &SigningKey {
        &self.key
    }

    pub(super) fn into_parts(self) -> (SigningKey, Option<AttestedOrigin>) {
        (self.key, self.origin)
    }

    pub(super) fn try_clone(&self) -> Result<Self> {
        Ok(Self { key: self.key.try_clone()?, origin: self.origin.clone(), baseline: self.baseline.clone() })
    }
}

/// Returns the binding of a new key, unless it would tolerate a flaw and the configuration forbids that.
fn choose_binding(node: &AttestedNodeKey, config: &Config, recovered: Option<&Binding>) -> Result<Binding> {
    let own = node.binding.as_ref();
    let own = own.ok_or_else(|| NodeError::evidence("it has no SEV-SNP report"))?;
    let binding = key_origin::new_binding(own, &config.attestation.snp_other_processors, recovered);
    let found = node.shortfalls.clone().into_iter();
    let found: Shortfalls = found.chain(Shortfalls::from_binding(&binding)).collect();
    if let Some(risk) = found.risk() {
        if config.attestation.require_baseline {
            return Err(NodeError::BelowBaseline { found: found.to_string(), risk: risk.name() });
        }
        tracing::warn!(
            "the new key admits machines that are exposed to {found}. Members must accept {risk}, and refuse the key if \
             it replaces one that excluded such machines"
        );
    }
    tracing::info!(program = %binding.program, baseline = BASELINE.date, "binding the new service key to this program");
    Ok(binding)
}
