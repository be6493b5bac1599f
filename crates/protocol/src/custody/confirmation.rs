//! What a member confirms about its recovery key and the service's risks when it acknowledges the state.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{CustodyHead, Holder};

/// Optional fields of an acknowledgement's signed payload, next to the state digest. Older nodes ignore them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Confirmation {
    /// The [digest](super::recovery_key_digest) of the recovery key whose private key the member holds. The service
    /// refuses the acknowledgement if a different key is registered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Whether every recovery quorum must include this member. It can first be set when the member becomes active, and
    /// then lasts until the member leaves. Only clients before version 0.5 set it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub require_all_shares: bool,
    /// The [names](Risk::name) of the risks that the member accepts for its deposits. Only clients interpret them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted_risks: Vec<String>,
    /// The ID of the service key for which the member accepts the risks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_key: Option<String>,
    /// The custody chain that the member checked before it accepted the risks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub custody: Option<CustodyHead>,
}

/// The service's record of a member's confirmations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberConfirmation {
    /// The digest of the recovery key that the member last confirmed, or registered itself by renewing its keys. The
    /// registered key is confirmed only if it has this digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<String>,
    /// Whether the threshold rises to the number of shares whenever another share holder becomes active.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub require_all_shares: bool,
    /// The member's latest acknowledgement that confirms anything, as a base64-encoded COSE_Sign1 message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

impl Holder {
    /// Returns whether this holder's key is the one that its member last confirmed.
    pub fn is_confirmed(&self, confirmations: &BTreeMap<String, MemberConfirmation>) -> bool {
        let confirmation = confirmations.get(&self.member);
        confirmation.is_some_and(|confirmation| confirmation.recovery_key.as_ref() == Some(&self.key))
    }
}

/// A risk that stops deposits until their owner accepts the risk (D63).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Risk {
    /// A node runs without a TEE.
    VirtualPlatform,
    /// The nodes' evidence does not identify a program that the owner trusts.
    UnattestedProgram,
    /// The service key may have reached other programs.
    UnprovenCustody,
    /// The service admits, or has admitted, machines whose evidence can be forged (D114, D156).
    ForgeableEvidence,
    /// The deposit is not locked, so a majority of the members or a hidden copy can obtain it (D243).
    UnlockedKey,
    /// The service has had rules other than those that ship with cgs.
    CustomRules,
    /// The contract or its policy was decided without the owner.
    ExistingContract,
    /// A policy accepts verifier tokens without requiring Intel TDX (D116).
    UnrestrictedVerifier,
    /// A policy admits a clean room whose program the owner has not identified (D179).
    UnidentifiedCleanRoom,
}

impl Risk {
    /// Every risk.
    pub const ALL: [Self; 9] = [
        Self::VirtualPlatform,
        Self::UnattestedProgram,
        Self::UnprovenCustody,
        Self::ForgeableEvidence,
        Self::UnlockedKey,
        Self::CustomRules,
        Self::ExistingContract,
        Self::UnrestrictedVerifier,
        Self::UnidentifiedCleanRoom,
    ];

    /// Returns the name that `--accept` takes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::VirtualPlatform => "virtual-platform",
            Self::UnattestedProgram => "unattested-program",
            Self::UnprovenCustody => "unproven-custody",
            Self::ForgeableEvidence => "forgeable-evidence",
            Self::UnlockedKey => "unlocked-key",
            Self::CustomRules => "custom-rules",
            Self::ExistingContract => "existing-contract",
            Self::UnrestrictedVerifier => "unrestricted-verifier",
            Self::UnidentifiedCleanRoom => "unidentified-clean-room",
        }
    }

    /// Returns the risk with this [name](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|risk| risk.name() == name)
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}
