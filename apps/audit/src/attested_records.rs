//! Checks and facts that apply to the records of both key releases and charges.

use ledger::entry::Entry;
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{report::Fact, timeline::Description};

/// Returns the date that was used to determine the age of the attestation evidence, from a key release or charge
/// record. The record contains this date if the attestation policy limits the age of the evidence.
pub(crate) fn date_of_evidence(record: &Value) -> Option<Fact> {
    let date = record.number("evidenceDate")?;
    Some(Fact::new("Date used to determine the age of the evidence", date.to_string()))
}

/// Checks that a record matches its transaction's claims digest, which is what a receipt proves. `what` identifies the
/// record in any contradiction.
pub(crate) fn check_digest(description: &mut Description, entry: &Entry<'_>, value: &[u8], what: &str) {
    let claimed = entry.claims_digest.unwrap_or_default();
    let digest = crypto::sha256(value);
    if claimed == digest {
        description.confirm("The transaction’s claims digest matches this record.");
        return;
    }
    let expected = format!("a record with the digest {}", hex::encode(claimed));
    description.contradict(what, expected, hex::encode(digest));
}
