//! The evidence kind for bearer tokens.
//!
//! Tokens arrive in a request header and are verified with their issuer's keys. There is therefore no evidence to parse
//! here, and this module only lists the claims that policies can contain.

use super::{ClaimForm::Text, EvidenceKind};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "jwt",
    summary: "JSON Web Tokens, for audit events",
    holder: "A client with a token",
    holders: "token holders",
    claims: &[(Text, &["oid", "appid", "tid", "sub", "iss"])],
    ..EvidenceKind::EMPTY
};
