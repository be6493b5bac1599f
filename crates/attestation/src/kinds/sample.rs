//! Sample evidence from pods on machines without a TEE.
//!
//! The Confidential Containers guest components generate this synthetic evidence so that everything can be tested
//! without the hardware, and anyone can forge it. Only the key broker of a service that itself runs without a TEE
//! accepts it.

use super::{ClaimForm::Text, EvidenceKind};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "sample",
    summary: "Pods without a TEE, for testing only (their evidence proves nothing)",
    holder: "Anyone who can reach the service",
    holders: "pods without a TEE",
    claims: &[(Text, &["sample-svn"])],
    ..EvidenceKind::EMPTY
};
