//! Generates a service key together with its origin. This is the only code that attests an origin, so a node never
//! attests one for a key that it has received.

use crypto::{Curve, PublicKey, SigningKey};
use protocol::custody::{AttestedOrigin, Binding, Origin};

use super::attestation::{AttestedNodeKey, Guest};
use crate::{NodeError, Result, config::Config};

/// A service key that this node has generated.
pub(crate) struct NewKey {
    key: SigningKey,
    pub(super) origin: Option<AttestedOrigin>,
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
        Ok(Self {
            key: SigningKey::generate(Curve::P384)?,
            origin: None,
        })
    }

    /// Adds an origin for the node that has the key `node`. Only an attester can bind the key.
    pub(super) async fn with_origin(
        self,
        attester: Option<Attester<'_>>,
        node: &PublicKey,
        previous: Option<Predecessor>,
    ) -> Result<Self> {
        let inherited = previous.as_ref().and_then(|previous| previous.binding.clone());
        let mut attested = AttestedOrigin {
            origin: self.describe(node, previous),
            evidence: None,
        };
        if let Some(Attester { guest, node, config }) = attester {
            let mut binding = node
                .binding
                .clone()
                .ok_or_else(|| NodeError::evidence("it has no SEV-SNP report"))?;
            binding
                .minimum_tcb
                .extend(config.attestation.snp_other_processors.iter().cloned());
            // A recovery must not lock the service's clean rooms out, because Milan cannot be admitted again (D114).
            if !key_origin::admits_milan(&binding) {
                let models = inherited.iter().flat_map(key_origin::milan_models);
                binding
                    .minimum_tcb
                    .extend(models.map(|(model, version)| (model.clone(), version.clone())));
            }
            for (model, version) in &binding.minimum_tcb {
                if let Err(why) = key_origin::check_firmware(model, version) {
                    tracing::warn!("members cannot prove the custody of a service key that is bound to {why}");
                }
            }
            tracing::info!(program = %binding.program, "binding the new service key to this program");
            if key_origin::admits_milan(&binding) {
                tracing::warn!("the new service key admits Milan processors, whose evidence can be forged");
            } else {
                tracing::info!("the new service key permanently excludes nodes and clean rooms on Milan processors");
            }
            attested.origin.binding = Some(binding);
            attested.evidence = Some(guest.attest_origin(&attested.origin, node).await?);
            key_origin::verify(&attested)
                .map_err(|why| NodeError::evidence(format!("the key's origin is invalid, because {why}")))?;
        }
        Ok(Self {
            origin: Some(attested),
            ..self
        })
    }

    /// Returns the key's origin without a binding.
    pub(super) fn describe(&self, node: &PublicKey, previous: Option<Predecessor>) -> Origin {
        let (previous_key, previous_root) =
            previous.map_or((None, None), |previous| (Some(previous.key), previous.root));
        Origin {
            service_key: self.key.public().id(),
            node: node.id(),
            previous_key,
            previous_root,
            binding: None,
        }
    }

    pub(super) fn key(&self) -> &SigningKey {
        &self.key
    }

    pub(super) fn into_parts(self) -> (SigningKey, Option<AttestedOrigin>) {
        (self.key, self.origin)
    }

    pub(super) fn try_clone(&self) -> Result<Self> {
        Ok(Self {
            key: SigningKey::from_pkcs8_der(&self.key.to_pkcs8_der()?)?,
            origin: self.origin.clone(),
        })
    }
}
