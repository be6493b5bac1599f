//! Evidence kinds for dstack applications and key management services. A dstack key management service verifies their
//! evidence itself and asks cgs whether it may release keys. cgs then evaluates the values that it reports.

use super::{
    ClaimForm::{Hex, Text},
    EvidenceKind,
};

pub(super) static APPLICATION: EvidenceKind = EvidenceKind {
    name: "dstack-app",
    summary: "dstack applications verified by their key management service",
    holder: "A dstack application",
    holders: "dstack applications",
    claims: &[
        (Hex(20), &["dstack-app-id"]),
        (
            Hex(32),
            &[
                "dstack-app-compose-hash",
                "dstack-app-mr-aggregated",
                "dstack-app-mr-system",
                "dstack-app-os-image-hash",
            ],
        ),
        (
            Text,
            &[
                "dstack-app-advisory-ids",
                "dstack-app-device-id",
                "dstack-app-gateway-id",
                "dstack-app-tcb-status",
                "dstack-app-tee-variant",
            ],
        ),
    ],
    ..EvidenceKind::EMPTY
};

pub(super) static KEY_SERVICE: EvidenceKind = EvidenceKind {
    name: "dstack-kms",
    summary: "dstack key management services",
    holder: "A dstack key management service",
    holders: "dstack key management services",
    claims: &[
        (Hex(32), &["dstack-kms-mr-aggregated", "dstack-kms-mr-system", "dstack-kms-os-image-hash"]),
        (Text, &["dstack-kms-advisory-ids", "dstack-kms-device-id", "dstack-kms-tcb-status", "dstack-kms-tee-variant"]),
    ],
    ..EvidenceKind::EMPTY
};
