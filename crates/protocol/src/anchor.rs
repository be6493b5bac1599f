//! Anchors, with which a clean room outlives the service key (D149).
//!
//! A clean room follows each new key that all of its anchor's signers have approved. Together, they could therefore lead
//! it to a program that relays its evidence. The evidence binds a [`Declaration`] of who they are, and the service
//! releases to such a clean room only what belongs to them.

use std::collections::BTreeMap;

use crypto::{Certificate, anchor_pem};
use serde::{Deserialize, Serialize};

use crate::custody::{Binding, CustodyChain, CustodyEvent, CustodyHead, Origin};

/// Maximum number of an anchor's signers.
pub const MAX_SIGNERS: usize = 32;

/// Maximum number of renewals through which a signer's certificate is followed.
pub const MAX_RENEWALS: usize = 64;

/// A service key, and the members that must approve each later key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anchor {
    certificate: Certificate,
    contents: Contents,
    signers: BTreeMap<String, Certificate>,
}

/// The JSON in an anchor's PEM block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Contents {
    service_key: String,
    binding: Binding,
    custody: CustodyHead,
    /// PEM certificates by member ID.
    signers: BTreeMap<String, String>,
}

/// What a clean room's evidence states about its anchor. The PEM block precedes the clean room's public key, so that a
/// node which cannot check it cannot use the key either.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Declaration {
    pub service_key: String,
    /// Certificate fingerprints by member ID.
    pub signers: BTreeMap<String, String>,
}

/// A member's replacement of its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Renewal {
    /// The fingerprint of the new certificate.
    pub certificate: String,
    /// The request that the replaced key signed, as a base64-encoded COSE_Sign1 message.
    pub request: String,
}

impl Anchor {
    /// Creates an anchor at the latest epoch of a verified chain, which slightly older backups also contain. `signers`
    /// maps member IDs to PEM certificates.
    ///
    /// # Errors
    /// Describes why the service can have no anchor.
    pub fn new(
        certificate: Certificate,
        chain: &CustodyChain,
        signers: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let service_key = key_id(&certificate)?;
        let binding = binding_of(chain, &service_key).ok_or("the service key is not bound to a program in a TEE")?;
        let epoch = chain.entries().iter().rfind(|entry| matches!(entry.event, CustodyEvent::Epoch(_)));
        let contents = Contents {
            binding: binding.clone(),
            custody: epoch.ok_or("the service is not open")?.head,
            service_key,
            signers,
        };
        Self::from_contents(certificate, contents)
    }

    /// Reads the anchor that follows `certificate` in its file, if there is one.
    ///
    /// # Errors
    /// Describes why the anchor is invalid.
    pub fn read(certificate: &Certificate, file: &[u8]) -> Result<Option<Self>, String> {
        let Some(block) = anchor_pem::find(file)? else {
            return Ok(None);
        };
        let contents = serde_json::from_slice(&block).map_err(|why| why.to_string())?;
        if json(&contents) != block {
            return Err("it has been edited".into());
        }
        Self::from_contents(certificate.clone(), contents).map(Some)
    }

    fn from_contents(certificate: Certificate, contents: Contents) -> Result<Self, String> {
        if contents.service_key != key_id(&certificate)? {
            return Err("it was made for another service certificate".into());
        }
        if !(1..=MAX_SIGNERS).contains(&contents.signers.len())
            || !contents.signers.keys().all(|id| crypto::is_sha256(id))
        {
            return Err(format!("it needs between 1 and {MAX_SIGNERS} members as its signers"));
        }
        let signers = contents.signers.iter().map(|(id, pem)| Ok((id.clone(), Certificate::from_pem(pem)?)));
        let signers = signers.collect::<crypto::Result<_>>().map_err(|why| why.to_string())?;
        Ok(Self { certificate, contents, signers })
    }

    /// Returns the service certificate, followed by the anchor's block.
    pub fn to_pem(&self) -> String {
        self.certificate.to_pem() + &anchor_pem::encode(&self.block())
    }

    /// Returns the contents of the anchor's block.
    pub fn block(&self) -> Vec<u8> {
        json(&self.contents)
    }

    /// Returns the PEM block of the [`Declaration`].
    pub fn declaration(&self) -> String {
        anchor_pem::encode(&json(&Declaration {
            service_key: self.contents.service_key.clone(),
            signers: self.signers.iter().map(|(id, certificate)| (id.clone(), certificate.id())).collect(),
        }))
    }

    /// Checks that the anchor describes a key and an epoch of a member's own chain, at which all its signers could vote.
    ///
    /// # Errors
    /// Describes the difference.
    pub fn check(&self, chain: &CustodyChain) -> Result<(), &'static str> {
        if binding_of(chain, &self.contents.service_key) != Some(self.binding()) {
            return Err("its key is not one of this service's keys");
        }
        let earlier = chain.up_to(&self.custody()).ok_or("it belongs to another copy of the service")?;
        // An epoch lists no voters while an operator can replace the constitution.
        let votes =
            |id| earlier.current_epoch().is_some_and(|epoch| epoch.voters.is_empty() || epoch.voters.contains(id));
        self.signers.keys().all(votes).then_some(()).ok_or("it admits a disk from before one of its signers joined")
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    pub fn binding(&self) -> &Binding {
        &self.contents.binding
    }

    /// Returns the head that every copy's custody chain must contain.
    pub fn custody(&self) -> CustodyHead {
        self.contents.custody
    }

    /// Returns the signers' certificates by member ID.
    pub fn signers(&self) -> &BTreeMap<String, Certificate> {
        &self.signers
    }
}

/// Returns why the key `next` retires all earlier anchors even if no member asks for it. `previous` is the binding of
/// the key that it replaces.
pub fn retirement(previous: &Binding, next: &Origin) -> Option<&'static str> {
    let Some(binding) = &next.binding else {
        return Some("the new key is not bound to a program");
    };
    if binding.tightens(previous) {
        Some("the new key excludes firmware or processors that the previous key admitted")
    } else if !next.is_handover() && binding.program != previous.program {
        // The members have no way to say whether the previous program was vulnerable.
        Some("the service was recovered with another program")
    } else {
        None
    }
}

fn binding_of<'a>(chain: &'a CustodyChain, key: &str) -> Option<&'a Binding> {
    chain.origins().find(|(_, origin)| origin.service_key == key)?.1.binding.as_ref()
}

fn key_id(certificate: &Certificate) -> Result<String, String> {
    Ok(certificate.public_key().map_err(|why| why.to_string())?.id())
}

fn json(contents: &impl Serialize) -> Vec<u8> {
    // Serialisation cannot fail, because all map keys are strings.
    serde_json::to_vec(contents).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::custody::Program;

    fn binding(host_data: &str, minimum_svn: u64, model: &str, microcode: u8) -> Binding {
        Binding {
            program: Program::Container { host_data: host_data.into(), minimum_svn },
            minimum_tcb: [(model.into(), format!("{microcode:02x}17000000000000"))].into(),
        }
    }

    #[test]
    fn d149_newer_firmware_and_recovery_with_another_program_retire_anchors() {
        let previous = binding("aa", 101, "genoa", 85);
        for (next, by_handover, by_recovery) in [
            (previous.clone(), false, false),
            (binding("bb", 101, "genoa", 85), false, true),
            (binding("bb", 102, "genoa", 85), true, true),
            (binding("aa", 101, "genoa", 86), true, true),
            (binding("aa", 101, "turin", 85), true, true),
        ] {
            let retires = |previous_root| {
                let origin = Origin {
                    service_key: "new".into(),
                    node: "node".into(),
                    previous_key: Some("old".into()),
                    previous_root,
                    binding: Some(next.clone()),
                };
                retirement(&previous, &origin).is_some()
            };
            assert_eq!((retires(None), retires(Some("root".into()))), (by_handover, by_recovery), "{next:?}");
        }
    }
}
