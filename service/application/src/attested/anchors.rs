//! Checks the anchor that a clean room's evidence declares (D149).
//!
//! The anchor's signers together, and whoever has obtained one of its service keys, can make the clean room obey another
//! program. That program can relay the evidence, but cannot change the declaration.

use std::collections::BTreeMap;

use attestation::{Claims, EvidenceKind};
use crypto::{Certificate, anchor_pem};
use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{
    JsonFields, SecretId,
    anchor::{Declaration, MAX_RENEWALS, MAX_SIGNERS, retirement},
    codes, continuity,
    custody::{Origin, origin_of},
    tables::{ORIGINS, RENEWALS, RETIRED_ANCHORS},
};
use serde_json::{Value, json};

use super::matching;
use crate::{
    records::{self, MEMBERS_CERTS, SERVICE, ServiceRecord, invalid},
    terms,
};

/// The private table that maps to `true` each [`RoomSoftware`] that has declared an anchor.
pub(super) const ANCHORED_SOFTWARE: &str = "anchored_software";

/// The members without whose signatures a clean room follows no new service key.
#[derive(Debug, Clone)]
pub(crate) struct AnchorSigners(Vec<String>);

impl AnchorSigners {
    /// Checks the declaration in `block`, which is empty if the clean room has no anchor.
    ///
    /// # Errors
    /// 400 `InvalidInput`, or 403 `AnchorRefused` if the anchor is retired or does not need every party's signature.
    pub(super) fn verify(tx: &mut Tx, contract: &str, block: &str) -> Result<Option<Self>> {
        if block.is_empty() {
            return Ok(None);
        }
        let contents = anchor_pem::find(block.as_bytes()).ok().flatten().unwrap_or_default();
        let declared = serde_json::from_slice::<Declaration>(&contents).ok();
        let declared = declared.filter(|declared| declared.signers.len() <= MAX_SIGNERS);
        let declared =
            declared.ok_or_else(|| invalid("The anchor before the clean room's public key is malformed."))?;
        check_not_retired(tx, &declared.service_key)?;
        let mut signers = Vec::new();
        for (member, certificate) in declared.signers {
            signers.extend(leads_to_member(tx, certificate, &member)?.then_some(member));
        }
        let terms = terms::read_terms(tx, contract)?;
        match terms::effective_parties(tx, &terms)?.iter().find(|party| !signers.contains(party)) {
            Some(party) => {
                Err(refused(&format!("party m[{party}] is not among its signers, or has replaced a lost key")))
            }
            None => Ok(Some(Self(signers))),
        }
    }

    /// Refuses a secret unless it belongs to a signer, or to one of the `shared` owners that stand for the contract.
    pub(crate) fn check_secret(&self, id: &str, shared: &[&str]) -> Result {
        let mut owners = self.0.iter().map(String::as_str).chain(shared.iter().copied());
        if owners.any(|owner| SecretId::belongs_to(id, owner)) {
            return Ok(());
        }
        Err(refused(&format!("the owner of secret '{id}' is not among its signers, which only a voting member can be")))
    }
}

/// The measured software of a contract's clean room, which includes its anchor if it has one.
///
/// Status requests need not include the key that the evidence binds (S6), so a relay could strip the declaration from
/// them. The service therefore requires the key wherever there may be an anchor (D152).
pub(super) struct RoomSoftware<'a> {
    pub(super) contract: &'a str,
    pub(super) kind: &'a EvidenceKind,
    pub(super) claims: &'a Claims,
}

impl RoomSoftware<'_> {
    pub(super) fn record_anchor(&self, tx: &mut Tx) -> Result {
        let key = self.key(tx)?;
        if !tx.has(ANCHORED_SOFTWARE, &key) {
            tx.put(ANCHORED_SOFTWARE, key, "true");
        }
        Ok(())
    }

    /// Returns whether the software has declared an anchor before, or its policy is older than a retirement.
    pub(super) fn may_have_anchor(&self, tx: &mut Tx, clock: u64) -> Result<bool> {
        let mut retired = records::last_written(tx, RETIRED_ANCHORS);
        if !tx.is_empty(ANCHORED_SOFTWARE) {
            let key = self.key(tx)?;
            if tx.has(ANCHORED_SOFTWARE, &key) {
                return Ok(true);
            }
            let usable = usable_keys(tx)?;
            let first = usable.keys.last().filter(|_| usable.retirement.is_some());
            retired = retired.max(first.and_then(|key| tx.written(ORIGINS, &key)));
        }
        Ok(retired.is_some() && matching::policy_approval(tx, self.contract, clock)? < retired)
    }

    fn key(&self, tx: &mut Tx) -> Result<String> {
        let identity: BTreeMap<_, _> =
            self.claims.iter().filter(|(name, _)| self.kind.identifies_software(name)).collect();
        let original = terms::lineage(tx, self.contract)?.pop();
        let identity = json!([original, self.kind.name, identity]).to_string();
        Ok(crypto::sha256_hex(identity))
    }
}

/// Returns the 403 `AnchorRefused` error for a status request that must include its key, but does not.
pub(super) fn key_required() -> ApiError {
    ApiError::forbidden(
        codes::ANCHOR_REFUSED,
        "The request must include encrypt.publicKey, because the clean room may have an anchor. Use a current cgs \
         sidecar. If no anchored clean room has run the same software, the parties can instead approve the policy again.",
    )
}

/// The service keys at which an anchor can be.
struct UsableKeys {
    /// The IDs of the bound keys since the last retirement, newest first.
    keys: Vec<String>,
    /// Why the earlier keys' anchors are retired, if they are.
    retirement: Option<String>,
}

fn usable_keys(tx: &mut Tx) -> Result<UsableKeys> {
    let service = SERVICE.single(tx)?.unwrap_or_default();
    let current = Certificate::from_pem(ServiceRecord::new(&service).certificate.unwrap_or_default());
    let current = current.and_then(|current| current.public_key());
    let mut key = current.map_err(ApiError::internal)?.id();
    let mut usable = UsableKeys { keys: Vec::new(), retirement: None };
    let mut later: Option<Origin> = None;
    for _ in 0..tx.len(ORIGINS) {
        let origin = origin_of(tx, &key).map_err(ApiError::internal)?;
        let Some(origin) = origin.map(|attested| attested.origin) else {
            break;
        };
        let Some(binding) = &origin.binding else { break };
        usable.retirement = if tx.has(RETIRED_ANCHORS, &key) {
            Some("the members retired it in an upgrade that fixed a vulnerability".into())
        } else {
            let why = later.and_then(|later| retirement(binding, &later));
            why.map(|why| format!("it was retired when the service key changed: {why}"))
        };
        if usable.retirement.is_some() {
            break;
        }
        usable.keys.push(key);
        key = origin.previous_key.clone().unwrap_or_default();
        later = Some(origin);
    }
    Ok(usable)
}

fn check_not_retired(tx: &mut Tx, anchored: &str) -> Result {
    let usable = usable_keys(tx)?;
    if usable.keys.iter().any(|key| key == anchored) && continuity::has_level(tx) {
        return Ok(());
    }
    let why = usable.retirement.as_deref();
    Err(refused(why.unwrap_or("its key is not one of this service's bound keys")))
}

/// Returns whether the certificate with this fingerprint is the member's, or was until the member renewed it. A renewal
/// by the spare key is not recorded, because the replaced key may be in other hands.
fn leads_to_member(tx: &mut Tx, mut certificate: String, member: &str) -> Result<bool> {
    let current = tx.get(MEMBERS_CERTS, member);
    let Some(current) = current.and_then(|pem| Certificate::from_pem(&String::from_utf8_lossy(&pem)).ok()) else {
        return Ok(false);
    };
    for _ in 0..=MAX_RENEWALS {
        if certificate == current.id() {
            return Ok(true);
        }
        let Some(renewal) = Table::<Value>::new(RENEWALS).get(tx, &format!("{member}.{certificate}"))? else {
            break;
        };
        renewal.text("certificate").unwrap_or_default().clone_into(&mut certificate);
    }
    Ok(false)
}

fn refused(why: &str) -> ApiError {
    let message = format!(
        "The clean room's anchor is refused, because {why}. Create a new anchor, and replace the clean room and its \
         policy."
    );
    ApiError::forbidden(codes::ANCHOR_REFUSED, message)
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};
    use kv::{State, UNIT_KEY};
    use ledger::tables::SERVICE_INFO;
    use protocol::{custody::append, tables::FORMAT};

    use super::*;

    /// Returns a service with the keys `first`, `second` and a current one, on firmware with these microcode versions.
    fn service(microcode: [u8; 3]) -> Tx {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = issue::self_signed(&key, "service", &[], issue::Validity { from: 0, days: 1 }).unwrap();
        let mut tx = Tx::new(State::default());
        tx.put(FORMAT, UNIT_KEY.to_vec(), continuity::LEVEL.to_string());
        tx.put(SERVICE_INFO, UNIT_KEY.to_vec(), json!({"cert": certificate.to_pem()}).to_string());
        let mut previous = None;
        for (id, version) in ["first".into(), "second".into(), key.public().id()].into_iter().zip(microcode) {
            let program = json!({"kind": "image", "measurement": id, "hostData": ""});
            let binding = json!({"program": program, "minimumTcb": {"genoa": format!("{version:016x}")}});
            let origin = json!({"serviceKey": id, "node": "", "previousKey": previous, "binding": binding});
            let record = json!({"event": {"kind": "origin", "origin": origin}, "nonce": ""});
            append(&mut tx, &serde_json::from_value(record).unwrap()).unwrap();
            previous = Some(id);
        }
        tx
    }

    #[test]
    fn d149_service_refuses_relayed_evidence_with_a_retired_anchor() {
        for (microcode, retired, expected) in [
            ([1, 1, 1], "none", [true, true]),
            ([1, 1, 1], "first", [false, true]),
            ([1, 1, 1], "second", [false, false]),
            ([1, 2, 2], "none", [false, true]),
            ([1, 1, 2], "none", [false, false]),
        ] {
            let mut tx = service(microcode);
            tx.put(RETIRED_ANCHORS, retired, "true");
            let mut admits = |key: &str| {
                let block = anchor_pem::encode(json!({"serviceKey": key, "signers": {}}).to_string().as_bytes());
                AnchorSigners::verify(&mut tx, "c", &block)
                    .map_err(|why| assert_eq!(why.code, codes::ANCHOR_REFUSED))
                    .is_ok()
            };
            assert_eq!([admits("first"), admits("second")], expected, "{microcode:?} {retired}");
            assert!(!admits("another service's"));
        }
    }
}
