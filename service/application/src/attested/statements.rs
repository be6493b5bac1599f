//! Signed statements about what a clean room runs, and the claims that they add to those of its evidence: the statement of the maker
//! of its software, which it brings beside the evidence, and the endorsement of its utility VM, which is in the evidence.
//!
//! A statement counts with the receipt of a ledger that the members have voted. It is verified offline, with the voted keys.

use std::sync::Arc;

use attestation::{
    Claims, EvidenceKind, Rejection, Trail,
    claims::{add_endorsement_ledgers, endorsement_in},
    statement::{self, LedgerKey, Ledgers, MAX_STATEMENTS, Statement},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::{Certificate, Digest, Hasher, PublicKey};
use handler::Result;
use kv::Tx;
use serde_json::Value;

use super::{AttestedContext, AttestedRequest, Dependency, HandlerError, caches::StatementOutcome};
use crate::{
    records::{self, JsonFields, invalid},
    software::LEDGERS,
    terms::RECOVERIES,
};

/// Field of a request with statements about the software.
const FIELD: &str = "softwareStatements";

/// A statement to verify with the keys of the voted ledgers.
#[derive(Debug)]
pub struct UnverifiedStatement {
    /// Identifies statement and keys.
    id: Digest,
    message: Vec<u8>,
    ledgers: Ledgers,
}

/// A statement whose verification has ended.
#[derive(Debug, Clone)]
pub struct CheckedStatement {
    pub(super) id: Digest,
    pub(super) outcome: StatementOutcome,
}

/// Claims of evidence with those of signed statements.
pub(crate) struct SignedClaims {
    pub(crate) claims: Claims,
    /// Why the statement about the software does not count, if one was brought.
    pub(crate) refusal: Option<Rejection>,
    /// Whether a statement about the software counts.
    pub(crate) has_release: bool,
}

impl UnverifiedStatement {
    /// Verifies signature, receipts and issuer.
    #[must_use]
    pub fn verify(self) -> CheckedStatement {
        let outcome = statement::verify(&self.message, &self.ledgers, &mut Trail::new());
        CheckedStatement {
            id: self.id,
            outcome: outcome.map(Arc::new),
        }
    }
}

/// Adds what signed statements say to the claims of verified evidence.
///
/// # Errors
/// 400 `InvalidInput` for malformed statements in the request; [`HandlerError::Needs`] until they are verified.
pub(crate) fn add_claims(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AttestedRequest,
    (kind, claims): (&EvidenceKind, &Claims),
) -> Result<SignedClaims, HandlerError> {
    let mut signed = SignedClaims {
        claims: claims.clone(),
        refusal: None,
        has_release: false,
    };
    let voted = VotedLedgers::read(tx);
    let attestation = request.field("attestation").filter(|_| !voted.records.is_empty());
    if let Some(endorsement) = attestation.and_then(endorsement_in)
        && let Ok(verified) = voted.verify(context, &endorsement)?
    {
        add_endorsement_ledgers(&mut signed.claims, &verified);
    }
    let statements = read(request)?;
    let message = match statements.as_slice() {
        [] => return Ok(signed),
        [only] => only,
        [first, ..] => {
            let proven = kind.software_digest(claims);
            let is_about = |message: &&Vec<u8>| Statement::from_bytes(message).is_ok_and(|one| one.digest() == proven);
            statements.iter().find(is_about).unwrap_or(first)
        }
    };
    let verified = voted.verify(context, message)?;
    match verified.and_then(|release| kind.with_release(&signed.claims, &release)) {
        Ok(claims) => {
            signed.claims = claims;
            signed.has_release = true;
        }
        Err(why) => signed.refusal = Some(why),
    }
    Ok(signed)
}

/// Returns the statements that a clean room has brought.
fn read(request: &AttestedRequest) -> Result<Vec<Vec<u8>>> {
    let Some(field) = request.field(FIELD) else {
        return Ok(Vec::new());
    };
    let wrong = || {
        invalid(format!(
            "{FIELD} must be a list of at most {MAX_STATEMENTS} base64-encoded signed statements."
        ))
    };
    let list = field.as_array().filter(|list| list.len() <= MAX_STATEMENTS);
    let decode = |one: &Value| STANDARD.decode(one.as_str()?).ok();
    let statements = list.ok_or_else(wrong)?.iter().map(decode);
    statements.collect::<Option<_>>().ok_or_else(wrong)
}

/// The voted ledgers.
struct VotedLedgers {
    /// Their names and keys.
    records: Vec<(Bytes, Bytes)>,
    /// The recoveries of this service, each with its key before and after. Its members have opened it under the next key, so that counts
    /// where the earlier one does.
    own: Vec<(PublicKey, PublicKey)>,
}

impl VotedLedgers {
    fn read(tx: &mut Tx) -> Self {
        let records = tx.entries(LEDGERS);
        let recoveries = if records.is_empty() {
            Vec::new()
        } else {
            tx.entries(RECOVERIES)
        };
        let mut numbered: Vec<(u64, Value)> = recoveries
            .iter()
            .filter_map(|(number, record)| {
                let number = records::lossy(number).parse().ok()?;
                Some((number, records::parse(RECOVERIES, record).ok()?))
            })
            .collect();
        numbered.sort_by_key(|(number, _)| *number);
        let key = |record: &Value, name: &str| {
            let certificate = Certificate::from_pem(record.text(name)?).ok()?;
            certificate.public_key().ok()
        };
        let succession = |(_, record): &(u64, Value)| {
            Some((key(record, "previousServiceIdentity")?, key(record, "serviceIdentity")?))
        };
        Self {
            own: numbered.iter().filter_map(succession).collect(),
            records,
        }
    }

    /// Returns the result of verifying a statement.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until there is one.
    fn verify(&self, context: &AttestedContext, message: &[u8]) -> Result<StatementOutcome, HandlerError> {
        let id = self.identify(message);
        let own = context.statements.iter().find(|one| one.id == id);
        let own = own.map(|one| one.outcome.clone());
        if let Some(outcome) = own.or_else(|| context.caches.statements.get(&id)) {
            return Ok(outcome);
        }
        Err(HandlerError::Needs(Dependency::Statement(UnverifiedStatement {
            id,
            message: message.to_vec(),
            ledgers: self.keys(),
        })))
    }

    fn identify(&self, message: &[u8]) -> Digest {
        let mut hasher = Hasher::default();
        let records = self.records.iter().flat_map(|(name, record)| [&name[..], &record[..]]);
        let own = self.own.iter().map(|(_, next)| next.spki_der());
        for part in records.chain(own).chain([message]) {
            hasher.update(&part.len().to_be_bytes());
            hasher.update(part);
        }
        hasher.finish()
    }

    /// Returns the keys. One that cannot be used counts as missing.
    fn keys(&self) -> Ledgers {
        let mut ledgers = Ledgers::default();
        for (name, record) in &self.records {
            let mut keys = LedgerKey::read_all(record).unwrap_or_default();
            for (earlier, next) in &self.own {
                if keys.iter().any(|known| known.key() == earlier) {
                    keys.push(LedgerKey::of(next.clone()));
                }
            }
            ledgers.trust(&records::lossy(name), keys);
        }
        ledgers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attested::Resolved;

    #[test]
    fn statements_of_others_do_not_make_a_request_verify_its_own_again() {
        let mut context = AttestedContext::new(0, [0; 32], Arc::default());
        let voted = VotedLedgers {
            records: Vec::new(),
            own: Vec::new(),
        };
        let Err(HandlerError::Needs(Dependency::Statement(needed))) = voted.verify(&context, b"own") else {
            panic!("it is not verified yet")
        };
        context.supply(Resolved::Statement(needed.verify()));
        for number in 0..1000_u32 {
            let other = UnverifiedStatement {
                id: crypto::sha256(&number.to_be_bytes()),
                message: Vec::new(),
                ledgers: Ledgers::default(),
            };
            let CheckedStatement { id, outcome } = other.verify();
            context.caches.statements.insert(id, outcome, 1);
        }
        assert!(voted.verify(&context, b"own").is_ok());
    }
}
