//! Signed statements about what a clean room runs, and the claims that they add to its evidence. There are two kinds:
//! the software publisher's statement, which the clean room sends alongside the evidence, and the UVM endorsement,
//! which is part of the evidence.
//!
//! A statement is accepted only with a receipt from a ledger that the members have voted to trust. It is verified
//! offline, using that ledger's voted keys.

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
use kv::{Tx, lossy};
use serde_json::Value;

use super::{AttestedContext, AttestedRequest, Dependency, HandlerError, caches::StatementOutcome};
use crate::{
    records::{JsonFields, RECOVERY_RECORDS, invalid},
    software::LEDGERS,
};

/// The request field that holds the signed software statements.
const STATEMENTS_FIELD: &str = "softwareStatements";

#[derive(Debug)]
pub struct UnverifiedStatement {
    /// A digest of the statement and the ledger keys, used as the cache key.
    id: Digest,
    message: Vec<u8>,
    ledgers: Ledgers,
}

#[derive(Debug, Clone)]
pub struct CheckedStatement {
    pub(super) id: Digest,
    pub(super) outcome: StatementOutcome,
}

/// The claims from a clean room's evidence, combined with the claims from its signed statements.
pub(crate) struct SignedClaims {
    pub(crate) claims: Claims,
    /// The reason that the software statement was rejected, if the clean room sent one.
    pub(crate) refusal: Option<Rejection>,
    /// Whether a software statement was accepted.
    pub(crate) has_release: bool,
}

impl UnverifiedStatement {
    /// Verifies the statement's signature, receipts and issuer.
    #[must_use]
    pub fn verify(self) -> CheckedStatement {
        let outcome = statement::verify(&self.message, &self.ledgers, &mut Trail::new());
        CheckedStatement { id: self.id, outcome: outcome.map(Arc::new) }
    }
}

/// Extends the claims of verified evidence with the claims from signed statements.
///
/// # Errors
/// 400 `InvalidInput` if the request contains malformed statements; [`HandlerError::Needs`] until the statements have
/// been verified.
pub(crate) fn add_claims(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AttestedRequest,
    (kind, claims): (&EvidenceKind, &Claims),
) -> Result<SignedClaims, HandlerError> {
    let mut signed = SignedClaims { claims: claims.clone(), refusal: None, has_release: false };
    let voted = VotedLedgers::read(tx)?;
    let attestation = request.field("attestation").filter(|_| !voted.records.is_empty());
    if let Some(endorsement) = attestation.and_then(endorsement_in)
        && let Ok(verified) = voted.verify(context, &endorsement)?
    {
        add_endorsement_ledgers(&mut signed.claims, &verified);
    }
    let statements = decode_statements(request)?;
    let message = match statements.as_slice() {
        [] => return Ok(signed),
        [only] => only,
        [first, ..] => {
            let proven = kind.software_digest(claims);
            let is_about =
                |message: &&Vec<u8>| Statement::from_bytes(message).is_ok_and(|parsed| parsed.digest() == proven);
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

/// Decodes the signed statements in a clean room's request.
fn decode_statements(request: &AttestedRequest) -> Result<Vec<Vec<u8>>> {
    let Some(field) = request.field(STATEMENTS_FIELD) else {
        return Ok(Vec::new());
    };
    let wrong = || {
        invalid(format!(
            "{STATEMENTS_FIELD} must be a list of at most {MAX_STATEMENTS} base64-encoded signed statements."
        ))
    };
    let list = field.as_array().filter(|list| list.len() <= MAX_STATEMENTS);
    let decode = |encoded: &Value| STANDARD.decode(encoded.as_str()?).ok();
    let statements = list.ok_or_else(wrong)?.iter().map(decode);
    statements.collect::<Option<_>>().ok_or_else(wrong)
}

/// The ledgers whose receipts the members have voted to trust.
struct VotedLedgers {
    /// The name and keys of each trusted ledger.
    records: Vec<(Bytes, Bytes)>,
    /// This service's own public keys, as a (previous, new) pair for each disaster recovery. The members opened the
    /// recovered service under the new key, so receipts signed with the new key are trusted wherever the previous key
    /// is.
    own: Vec<(PublicKey, PublicKey)>,
}

impl VotedLedgers {
    fn read(tx: &mut Tx) -> Result<Self> {
        let records = tx.entries(LEDGERS);
        let recoveries = (!records.is_empty()).then(|| RECOVERY_RECORDS.iter(tx));
        let mut numbered: Vec<(u64, Value)> = Vec::new();
        for (number, record) in recoveries.into_iter().flatten() {
            numbered.push((number.parse().map_err(|why| RECOVERY_RECORDS.invalid(why))?, record?));
        }
        numbered.sort_by_key(|(number, _)| *number);
        let key = |record: &Value, name: &str| {
            let certificate = Certificate::from_pem(record.text(name)?).ok()?;
            certificate.public_key().ok()
        };
        let succession = |(_, record): &(u64, Value)| {
            Some((key(record, "previousServiceIdentity")?, key(record, "serviceIdentity")?))
        };
        Ok(Self { own: numbered.iter().filter_map(succession).collect(), records })
    }

    /// Returns the verification result for a signed statement.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until the statement has been verified.
    fn verify(&self, context: &AttestedContext, message: &[u8]) -> Result<StatementOutcome, HandlerError> {
        let id = self.cache_key(message);
        let own = context.statements.iter().find(|checked| checked.id == id);
        let own = own.map(|checked| checked.outcome.clone());
        if let Some(outcome) = own.or_else(|| context.caches.statements.get(&id)) {
            return Ok(outcome);
        }
        Err(HandlerError::Needs(Dependency::Statement(UnverifiedStatement {
            id,
            message: message.to_vec(),
            ledgers: self.keys(),
        })))
    }

    fn cache_key(&self, message: &[u8]) -> Digest {
        let mut hasher = Hasher::default();
        let records = self.records.iter().flat_map(|(name, record)| [&name[..], &record[..]]);
        let own = self.own.iter().map(|(_, next)| next.spki_der());
        for part in records.chain(own).chain([message]) {
            hasher.update(&part.len().to_be_bytes());
            hasher.update(part);
        }
        hasher.finish()
    }

    /// Returns the keys of the trusted ledgers, skipping unusable keys.
    fn keys(&self) -> Ledgers {
        let mut ledgers = Ledgers::default();
        for (name, record) in &self.records {
            let mut keys = LedgerKey::read_all(record).unwrap_or_default();
            for (earlier, next) in &self.own {
                if keys.iter().any(|known| known.key() == earlier) {
                    keys.push(LedgerKey::of(next.clone()));
                }
            }
            ledgers.trust(&lossy(name), keys);
        }
        ledgers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attested::ResolvedDependency;

    #[test]
    fn cache_eviction_does_not_force_request_to_reverify_statement() {
        let mut context = AttestedContext::new(0, [0; 32], Arc::default());
        let voted = VotedLedgers { records: Vec::new(), own: Vec::new() };
        let Err(HandlerError::Needs(Dependency::Statement(needed))) = voted.verify(&context, b"own") else {
            panic!("it is not verified yet")
        };
        context.supply(ResolvedDependency::Statement(needed.verify()));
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
