//! Claims about the signed software version that a machine runs ([`crate::statement`]).
//!
//! A clean room presents the publisher's statement along with its evidence. A policy can then specify an issuer, feed,
//! minimum version and ledgers instead of the software's digest.

use base64::prelude::*;
use crypto::sha256;
use serde_json::{Map, Value};

use super::{ClaimForm, EvidenceKind};
use crate::{
    Check, Claims, Rejection, Result, did,
    statement::{Registration, VerifiedStatement},
};

/// The claims that a signed software version adds to an evidence kind.
#[derive(Debug)]
pub(super) struct SoftwareClaims {
    /// The claim name prefix, which is followed by `software-`.
    pub(super) prefix: &'static str,
    pub(super) claims: &'static [(ClaimForm, &'static [&'static str])],
    /// The evidence claims that identify the software, which a publisher's signed version can replace in a policy. Each
    /// inner list is one alternative, and the first whose claims are all present in the evidence is used.
    pub(super) of: &'static [&'static [&'static str]],
}

/// Declares an evidence kind's signed software version claims, with names prefixed by `$prefix`.
macro_rules! software {
    ($prefix:literal, $($of:expr),+) => {
        Some($crate::kinds::software::SoftwareClaims {
            prefix: $prefix,
            claims: &[
                (
                    $crate::ClaimForm::Text,
                    &[
                        concat!($prefix, "software-issuer"),
                        concat!($prefix, "software-feed"),
                        concat!($prefix, "software-ledgers"),
                    ],
                ),
                ($crate::ClaimForm::Version, &[concat!($prefix, "software-svn")]),
            ],
            of: &[$($of),+],
        })
    };
}
pub(super) use software;

/// Suffix of the claims that list transparency ledgers. Each value is a space-separated list of ledgers, all of which
/// must have registered the statement.
pub(super) const LEDGERS_SUFFIX: &str = "-ledgers";

/// Suffix of the claims that identify the publisher. Some tools write the identifier in a non-canonical form (see
/// [`did::canonical`]).
const ISSUER_SUFFIX: &str = "software-issuer";

impl EvidenceKind {
    /// Returns the digest that identifies the software in evidence with these claims, or `None` if there is none. If a
    /// single claim identifies the software, such as a container's host data, the digest is that claim's value.
    /// Otherwise it is the SHA-256 hash of all the identifying claims, in order.
    pub fn software_digest(&self, claims: &Claims) -> Option<Vec<u8>> {
        let lists = self.software.as_ref()?.of;
        let digest = |name: &&str| {
            let text = claims.get(*name)?.as_str()?;
            match self.form(name) {
                Some(ClaimForm::Base64(_)) => BASE64_STANDARD.decode(text).ok(),
                _ => hex::decode(text.strip_prefix("sha256:").unwrap_or(text)).ok(),
            }
        };
        let digests = |of: &&[&str]| of.iter().map(digest).collect::<Option<Vec<Vec<u8>>>>();
        let digests = lists.iter().find_map(digests)?;
        match digests.as_slice() {
            [only] => Some(only.clone()),
            all => Some(sha256(&all.concat()).to_vec()),
        }
    }

    /// Returns the claims from which [`Self::software_digest`] is normally computed, although some evidence uses
    /// alternative claims. The list is empty if this kind does not support signed software versions.
    pub fn software_claims(&self) -> &'static [&'static str] {
        let first = self.software.as_ref().and_then(|software| software.of.first().copied());
        first.unwrap_or_default()
    }

    /// Returns whether [`Self::software_digest`] can depend on a claim.
    #[must_use]
    pub fn identifies_software(&self, claim: &str) -> bool {
        let software = self.software.as_ref();
        software.is_some_and(|software| software.of.iter().any(|of| of.contains(&claim)))
    }

    /// Returns the full name of a claim about a signed software version, or `None` if this evidence kind has no such
    /// claim. `part` is `issuer`, `feed`, `svn` or `ledgers`.
    pub fn release_claim(&self, part: &str) -> Option<String> {
        let software = self.software.as_ref()?;
        Some(format!("{}software-{part}", software.prefix)).filter(|name| self.has(name))
    }

    /// Adds the claims from a publisher's statement about the attested software.
    ///
    /// # Errors
    /// [`Check::StatementSoftware`] if the statement is about different software.
    pub fn with_release(&self, claims: &Claims, release: &VerifiedStatement) -> Result<Claims> {
        let digits = |digest: Option<&Vec<u8>>| digest.map_or_else(|| "no digest".to_owned(), hex::encode);
        let proven = self.software_digest(claims);
        let is_same = proven.is_some() && proven == release.digest;
        let expected = format!("a statement about the attested software, {}", digits(proven.as_ref()));
        let found = digits(release.digest.as_ref());
        Rejection::unless(is_same, Check::StatementSoftware, expected, found)?;
        let said = [
            ("issuer", Some(Value::from(release.issuer.as_str()))),
            ("feed", release.feed.as_deref().map(Value::from)),
            ("svn", release.svn.map(Value::from)),
            ("ledgers", Some(ledgers_claim_value(&release.registrations).into())),
        ];
        let said = said.into_iter().filter_map(|(part, value)| Some((self.release_claim(part)?, value?)));
        Ok(claims.clone().into_iter().chain(said).collect())
    }

    /// Returns the required claims that a policy lacks. If any are missing, no evidence of this kind can satisfy the
    /// policy.
    #[must_use]
    pub fn missing_in(&self, policy: &Map<String, Value>) -> Vec<&'static str> {
        self.missing_claims(|claim| policy.contains_key(claim))
    }

    /// Like [`Self::missing_in`], where `is_named` returns whether the policy contains a claim. A signed software
    /// version substitutes for the software's own claims, but a policy that uses one must contain every
    /// [`Self::release_claim`].
    pub(crate) fn missing_claims(&self, is_named: impl Fn(&str) -> bool) -> Vec<&'static str> {
        let software = self.software.as_ref();
        let names = software.map_or(&[][..], |software| software.claims);
        let names: Vec<&'static str> = names.iter().flat_map(|(_, names)| *names).copied().collect();
        let is_by_release = names.iter().any(|name| is_named(name));
        let replaced = self.software_claims();
        let required = self.required.iter().filter(|claim| !is_by_release || !replaced.contains(claim));
        let of_release = names.iter().filter(|_| is_by_release);
        let all = required.chain(of_release).copied();
        all.filter(|claim| !is_named(claim)).collect()
    }
}

/// Formats the value of a ledgers claim as a space-separated list of names.
pub(crate) fn ledgers_claim_value(registrations: &[Registration]) -> String {
    let names: Vec<&str> = registrations.iter().map(|registration| registration.ledger.as_str()).collect();
    names.join(" ")
}

/// Compares claims that need special matching. A publisher claim matches if the canonical identifiers are equal, and a
/// ledgers claim matches if it includes every required ledger. Returns `None` for other claims, which are compared
/// literally.
pub(crate) fn is_admitted(claim: &str, found: &Value, wanted: &Value) -> Option<bool> {
    let found = found.as_str().unwrap_or_default();
    let wanted = wanted.as_str().unwrap_or_default();
    if claim.ends_with(ISSUER_SUFFIX) {
        return Some(!wanted.is_empty() && did::canonical(found) == did::canonical(wanted));
    }
    if !claim.ends_with(LEDGERS_SUFFIX) {
        return None;
    }
    let found: Vec<&str> = found.split(' ').collect();
    let mut wanted = wanted.split(' ');
    Some(wanted.all(|ledger| !ledger.is_empty() && found.contains(&ledger)))
}
