//! Computes the plan number, which lets `cgs apply --expect` confirm that it signs only what was reviewed.
//!
//! The number starts with a digest of the consortium file, which covers the entries that wait for other votes too. If
//! the plan replaces any values in the service, a digest of those values follows.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Plan, PlannedEntry};
use crate::consortium::{Consortium, drift, same};

/// Number of hex digits in each digest, enough to make it infeasible to construct two plans with the same number.
const DIGEST_DIGITS: usize = 32;

impl Plan {
    /// Returns the number that identifies the plan. It is the same for every member, and does not change while members
    /// propose or vote for the plan's entries.
    pub fn number(&self) -> String {
        let replaced: BTreeSet<String> = self.entries.iter().filter_map(replacement).collect();
        if replaced.is_empty() {
            return self.file_digest.clone();
        }
        self.file_digest.clone() + &digest(&json!(replaced))
    }

    /// Returns whether a review of the plan with the number `reviewed` also covers this plan. That is the case if the
    /// numbers are equal, or if the file is unchanged and the remaining entries replace nothing.
    #[must_use]
    pub fn is_covered_by(&self, reviewed: &str) -> bool {
        let number = self.number();
        reviewed == number || (reviewed.len() == 2 * DIGEST_DIGITS && reviewed.get(..DIGEST_DIGITS) == Some(&number))
    }
}

/// Returns a digest of everything that a consortium file asks for.
pub(super) fn file_digest(wanted: &Consortium, again: &[String]) -> String {
    let items: Vec<_> = drift::items(wanted).into_iter().collect();
    // Admissions, bundle names and initial keys are signed, although they are not compared with the service.
    let admissions = wanted.members.iter().filter_map(|member| member.admission.as_ref());
    let admissions: BTreeSet<String> = admissions.map(same::key).collect();
    let issuers = wanted.issuers.iter().map(|issuer| {
        let bundle = issuer.bundle.as_ref().map(|(name, _)| name);
        same::canonical_json(&json!([issuer.url, bundle, issuer.keys.as_ref().map(same::key_set)]))
    });
    let issuers: BTreeSet<String> = issuers.collect();
    let again: BTreeSet<&String> = again.iter().collect();
    digest(&json!([items, admissions, issuers, again]))
}

/// Describes the draft, the values and the past decision that an entry would replace, or returns `None` if it would
/// replace nothing.
fn replacement(entry: &PlannedEntry) -> Option<String> {
    let is_signed = entry.step.is_pending();
    let draft = entry.below.as_ref().map(|below| &below.text.version);
    // A decision that removed a value leaves nothing to replace, but the entry would still undo that decision.
    let decision = entry.last_change.as_ref().map(|decision| &decision.proposal);
    let replaces = draft.is_some() || decision.is_some() || !entry.replaced.is_empty();
    (is_signed && replaces)
        .then(|| same::canonical_json(&json!([same::keys(&entry.actions), draft, decision, entry.replaced])))
}

fn digest(value: &Value) -> String {
    format!("{:.DIGEST_DIGITS$}", crypto::sha256_hex(same::canonical_json(value)))
}
