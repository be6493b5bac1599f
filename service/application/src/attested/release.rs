//! Key release: the only path by which data leaves the service for a clean room, and the ledger record of each release
//! (D33). See `crate::attested` for the invariant.

mod audit;
mod history;
pub(crate) mod received;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Digest, Zeroizing, sha256, sha256_hex, sha256_parts, wrap};
use handler::{ApiError, Body, Output, Result, UntypedBody, to_js_text};
use kv::{Tx, TxId};
use serde_json::{Map, Value, json};

use super::{
    AttestedContext, HandlerError,
    hold::{Hold, Validity, undelivered},
    matching::MatchingRules,
    request::{AdmittedRequest, ResponseKey},
};
use crate::{
    evidence::{self, EvidenceQueue},
    format_level::has_level,
    groups,
    idempotency::LAST_REPORTS,
    option_status::require_consent,
    records::{CHARGES, RELEASES, add_some, invalid},
    result_record::RecordedStep,
    secrets::{self, SecretValue},
    software::ProvenSoftware,
    terms::{self, CountedRelease, LimitedKind, Lineage, Moment},
};
pub(crate) use audit::policy_difference;
pub use audit::{earlier_rules_gap, inconsistency, is_under_earlier_rules, policy_of, unmet_claim};
pub use history::{HISTORY, ListedRelease};

/// Number of table slots, per item of a contract, that remember the last consent status reported to a clean room, so
/// that an unchanged report is not recorded again. The evidence digest selects the slot, and a collision only causes
/// extra ledger records.
const REPORT_SLOTS: u8 = 64;

/// The kinds of item that countersigning treats specially.
pub(crate) const RESULT_KEY: &str = "result-key";
pub(crate) const CERTIFICATE: &str = "certificate";

/// The output of an attested handler.
///
/// Only this module can create an output that contains a key release. An [`Output`] converts into an output without
/// one: an acknowledgement or public data, whose JSON body has the type `T`.
#[derive(Debug)]
pub struct AttestedOutput<T = UntypedBody> {
    output: Output<T>,
    record: Option<ReleaseRecord>,
    release: Option<PendingRelease>,
    /// The response to send instead, once the transaction is committed, because the owners have yet to countersign it.
    withheld: Option<ApiError>,
}

pub type AttestedResult<T = UntypedBody> = Result<AttestedOutput<T>, HandlerError>;

/// The ledger record of a key release or a budget charge. It holds only metadata, never the released data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseRecord {
    table: &'static str,
    contract: String,
    evidence: Digest,
    fields: Map<String, Value>,
    /// The time at which the evidence's age was checked, if the policy limits the age.
    judged_at: Option<Moment>,
}

/// Describes a released item for the key release record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReleasedItem<'a> {
    /// `secret`, `token`, `owner-token`, `certificate`, `signature`, `consent`, `document-consent`, `document` or `boot`.
    pub(crate) kind: &'a str,
    /// The item's ID within its kind.
    pub(crate) id: &'a str,
    /// The assertions that a released token or certificate makes to relying parties, as name and value pairs. The clean
    /// room chooses them, so they are recorded in the ledger to hold it accountable.
    pub(crate) statements: &'a [(&'static str, &'a str)],
    /// A value that distinguishes the item from others of its kind and stays the same on a retry, such as a secret's
    /// version or all of a token's claims. The record contains a digest of this value, so it must not reveal the item
    /// itself. Empty for items that do not count towards any limit.
    pub(crate) content: &'a str,
}

impl ReleasedItem<'_> {
    /// Returns what determines the released data. A certificate's ID is a random serial number.
    pub(crate) fn identity(&self) -> Value {
        let id = Some(self.id).filter(|_| self.kind != CERTIFICATE);
        json!([self.kind, id, self.statements, self.content])
    }

    /// The service dates certificates, and the tokens for an owner's services, which it records as `access`.
    fn validity(&self) -> Validity {
        let has_owner_tokens = self.statements.iter().any(|(name, _)| *name == "access");
        if self.kind == CERTIFICATE || has_owner_tokens { Validity::FromDelivery } else { Validity::Fixed }
    }
}

/// A deferred function that produces the bytes to release, given the transaction that recorded the release.
type PayloadFn = Box<dyn FnOnce(TxId) -> Result<Zeroizing<Vec<u8>>> + Send>;

/// Data to be wrapped for a clean room once the transaction containing its key release record is committed.
#[derive(derive_more::Debug)]
#[debug("Release(…)")]
pub struct PendingRelease {
    make: PayloadFn,
    recipient: ResponseKey,
    content_key: Zeroizing<[u8; 32]>,
    /// Whether the data comes from a locked secret, which the response then says.
    is_locked: bool,
}

impl<T> AttestedOutput<T> {
    /// Returns the handler's HTTP response. If the handler releases a key, [`PendingRelease::finish`] provides the
    /// actual body.
    #[must_use]
    pub fn output(&self) -> &Output<T> {
        &self.output
    }

    /// Returns the key release record that the handler wrote. The node rate-limits these records.
    pub fn record(&self) -> Option<&ReleaseRecord> {
        self.record.as_ref()
    }

    /// Splits the output into the response and the key release to finish after the commit.
    ///
    /// # Errors
    /// 503 `AwaitingOwner` if the response is withheld. The transaction must still be committed.
    pub fn into_parts(self) -> Result<(Output<T>, Option<PendingRelease>)> {
        self.withheld.map_or(Ok((self.output, self.release)), Err)
    }

    /// Replaces the response with `why`.
    pub(crate) fn withheld(self, why: ApiError) -> Self {
        Self { release: None, withheld: Some(why), ..self }
    }

    /// Erases the type of the response body.
    #[must_use]
    pub fn untyped(self) -> AttestedOutput {
        AttestedOutput {
            output: self.output.untyped(),
            record: self.record,
            release: self.release,
            withheld: self.withheld,
        }
    }
}

impl<T> From<Output<T>> for AttestedOutput<T> {
    fn from(output: Output<T>) -> Self {
        Self { output, record: None, release: None, withheld: None }
    }
}

impl ReleaseRecord {
    pub fn contract(&self) -> &str {
        &self.contract
    }

    /// Returns the digest that identifies the clean room's evidence.
    pub fn evidence(&self) -> &Digest {
        &self.evidence
    }

    /// Adds fields to this key release record: the time at which the contract's terms were evaluated, and how the
    /// release counted towards the limits in those terms.
    fn with_charge(mut self, charge: CountedRelease, request: Option<&str>, context: &AttestedContext) -> Self {
        let judged_at = charge.judged_at.or(self.judged_at);
        add_some(&mut self.fields, "time", judged_at.map(|time| time.to_string()));
        add_some(&mut self.fields, "request", request.filter(|_| charge.is_limited));
        add_some(&mut self.fields, "repeated", charge.is_repeat.then_some(true));
        if let Some(date) = judged_at.filter(|_| charge.is_limited) {
            context.instant(date).add_uptime_to(&mut self.fields);
        }
        self
    }

    fn new(request: &AdmittedRequest, item: ReleasedItem<'_>) -> Self {
        let mut record = Map::new();
        record.insert("kind".into(), item.kind.into());
        record.insert("item".into(), item.id.into());
        let mut record = with_attestation_fields(record, request);
        for (name, value) in item.statements {
            record.insert((*name).to_owned(), (*value).into());
        }
        Self::for_table(RELEASES, request, record)
    }

    fn for_table(table: &'static str, request: &AdmittedRequest, record: Map<String, Value>) -> Self {
        Self {
            table,
            contract: request.contract().to_owned(),
            evidence: *request.evidence(),
            fields: record,
            judged_at: request.policy().dated.map(|dated| dated.judged_at),
        }
    }

    fn text(&self) -> String {
        to_js_text(&Value::Object(self.fields.clone()))
    }

    /// Stores the record and the evidence it refers to. Returns the record's SHA-256, which becomes the claims digest
    /// in the transaction's receipt.
    fn write(&self, tx: &mut Tx, context: &AttestedContext, queue: EvidenceQueue) -> Result<Digest> {
        evidence::keep(tx, &self.contract, queue, &self.evidence, context.caches())?;
        let text = self.text();
        let digest = sha256(text.as_bytes());
        tx.put(self.table, self.contract.clone(), text);
        Ok(digest)
    }
}

/// Adds the clean room's evidence digest, matched policy and attested software to a record.
fn with_attestation_fields(mut record: Map<String, Value>, request: &AdmittedRequest) -> Map<String, Value> {
    record.insert("evidenceDigest".into(), hex::encode(request.evidence()).into());
    record.insert("policy".into(), request.policy().name.as_str().into());
    record.insert("policyVersion".into(), request.policy().version.as_str().into());
    let (field, rules) = MatchingRules::FIELD;
    record.insert(field.into(), rules.into());
    add_some(&mut record, "trustedHost", request.trusted_host_operator());
    let software = request.policy().software.as_ref();
    add_some(&mut record, "software", software.map(ProvenSoftware::to_json));
    add_some(&mut record, "evidenceDate", request.policy().dated.map(|dated| dated.date));
    record
}

impl PendingRelease {
    fn new(context: &AttestedContext, request: &AdmittedRequest, make: PayloadFn) -> Result<Self> {
        let recipient = request.recipient()?;
        Ok(Self { make, recipient, content_key: context.random("key of a wrapped answer"), is_locked: false })
    }

    /// Produces the data and wraps it, either for the clean room's key (as `{value}`) or for a pod's session key. This
    /// takes about as long as an RSA private-key operation. Only the node calls this method, after it has committed
    /// `transaction`.
    ///
    /// # Errors
    /// 500 if producing or wrapping the data fails. Client errors are detected before the record is committed.
    pub fn finish(self, transaction: TxId) -> Result<Body> {
        let bytes = (self.make)(transaction)?;
        let failed = |why: crypto::CryptoError| ApiError::internal(format!("failed to wrap the response: {why}"));
        match &self.recipient {
            ResponseKey::CleanRoom(key) => {
                let wrapped = wrap::wrap_for(key, &self.content_key, &bytes).map_err(failed)?;
                let mut body = Map::from_iter([("value".to_owned(), STANDARD.encode(wrapped).into())]);
                add_some(&mut body, "locked", self.is_locked.then_some(true));
                Ok(Body::Json(Value::Object(body).to_string()))
            }
            ResponseKey::Pod(key) => key.encrypt(&bytes).map(Body::Json).map_err(failed),
        }
    }
}

/// Releases data to a clean room. Checks consent and the contract's terms, counts the key release towards its limits,
/// writes the record, and defers `make` until after the commit.
///
/// # Errors
/// 403 `ContractNotAccepted`, `ContractDisabled`, `ContractEnded`, `PartyMissing` or `LimitReached`; 400 `InvalidInput`
/// if the clean room's key cannot be used for wrapping.
pub(crate) fn release(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    item: ReleasedItem<'_>,
    make: impl FnOnce() -> Result<Zeroizing<Vec<u8>>> + Send + 'static,
) -> AttestedResult {
    release_secret(tx, context, request, (item, SecretValue::default()), |_, _| make())
}

/// Like [`release`], but passes `make` the ID of the transaction that recorded the release, and the secret's value.
/// A locked value waits for its owner's key.
///
/// # Errors
/// See [`release`].
pub(crate) fn release_secret(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    (item, value): (ReleasedItem<'_>, SecretValue),
    make: impl FnOnce(TxId, &str) -> Result<Zeroizing<Vec<u8>>> + Send + 'static,
) -> AttestedResult {
    let lineage = require_consent(tx, request.contract(), context.now())?;
    // Documents are public, and `secrets::find` has checked a secret's owner. Anything else could involve a leaver's data.
    if !["secret", "document", protocol::owner_access::RENEWAL_KIND].contains(&item.kind) {
        crate::countersigning::require_no_departure(tx, request.contract(), None)?;
    }
    // A result's key reveals nothing to the clean room, and the result itself waits for the countersigners.
    let hold = match item.kind {
        RESULT_KEY => Hold::Free,
        _ => {
            let lock = value.lock().map(|lock| (item.id, lock));
            Hold::take_locked(tx, context, request, (&item.identity(), item.validity()), lock)?
        }
    };
    let withhold = |why| AttestedOutput::from(Output::empty()).withheld(why);
    if matches!(hold, Hold::New(_) | Hold::Renewed(_)) {
        terms::check_allowance(tx, &lineage, (item.kind, item.id), context.now())?;
    }
    let hold = match hold {
        Hold::Free => None,
        Hold::New(hold) => {
            // A count is never refunded, because a copy could still deliver. While a counted secret is undelivered, the
            // owners therefore sign for each further clean room before it is counted too.
            if item.kind == LimitedKind::Secret.name()
                && undelivered(tx, request.contract())?.iter().any(|(id, _)| id == item.id)
            {
                match Hold::take(tx, context, request, &json!(["probe", item.id]), Validity::Fixed)? {
                    Hold::New(probe) => return Ok(withhold(probe.withhold(tx, context, "")?)),
                    Hold::Renewed(why) => return Ok(withhold(why)),
                    Hold::Free | Hold::Signed { .. } => {}
                }
            }
            Some(hold)
        }
        Hold::Renewed(why) => return Ok(withhold(why)),
        Hold::Signed { recorded, key, .. } => {
            let caches = context.caches().clone();
            let is_locked = key.is_some();
            let make = Box::new(move |_| {
                key.iter().for_each(|sent| caches.lock_keys.remove(&sent.ticket));
                make(recorded, &value.open(key.as_ref().map(|sent| &sent.key))?)
            });
            let release = PendingRelease { is_locked, ..PendingRelease::new(context, request, make)? };
            return Ok(AttestedOutput { release: Some(release), ..Output::empty().into() });
        }
    };
    let release = PendingRelease::new(context, request, Box::new(|recorded| make(recorded, &value.open(None)?)))?;
    let record = count(tx, context, request, &lineage, item)?;
    if lineage.in_force.terms.results.is_some() && has_level(tx, protocol::LEVEL_9) {
        let contract = request.contract();
        if item.kind == RESULT_KEY {
            received::record_result(tx, contract, item.id, &request.key_digest())?;
        } else if item.kind == LimitedKind::Secret.name() && secrets::is_data(tx, contract, item.id)? {
            received::record_release(tx, contract, item.id, &request.key_digest())?;
        }
    }
    let mut output = Output::empty();
    output.claims_digest = record.write(tx, context, EvidenceQueue::Releases)?;
    let released = AttestedOutput { output, record: Some(record), release: Some(release), withheld: None };
    Ok(match hold {
        Some(hold) => released.withheld(hold.withhold(tx, context, item.id)?),
        None => released,
    })
}

/// Counts a key release towards the contract's limits, and returns its record.
fn count(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    lineage: &Lineage,
    item: ReleasedItem<'_>,
) -> Result<ReleaseRecord> {
    let mut record = ReleaseRecord::new(request, item);
    let counted = (item.kind, item.id);
    let key = request.key_digest();
    let grant = sha256_hex(item.content);
    if let Some((charge, group)) = groups::releases::charge(tx, lineage, counted, (&key, &grant), context.clocks())? {
        record.fields.insert("group".into(), json!(group));
        return Ok(record.with_charge(charge, None, context));
    }
    let digest = request_digest(request, item);
    let charge = terms::charge(tx, lineage, counted, digest.as_deref(), context.clocks())?;
    Ok(record.with_charge(charge, digest.as_deref(), context))
}

/// Returns the digest used to recognise a retried request, or `None` if the request has no ID and therefore always
/// counts towards the limit.
///
/// A secret does not change, and the holder of the clean room's key has already received it, so the key alone
/// identifies a request for a secret. A workload that crashes and restarts in the same clean room therefore does not
/// use up the limit. Other items are generated afresh, so a retry must also carry the same random ID.
fn request_digest(request: &AdmittedRequest, item: ReleasedItem<'_>) -> Option<String> {
    let id = request.id()?;
    let id = if item.kind == LimitedKind::Secret.name() { "" } else { id };
    Some(digest_of([id, request.key()?, item.kind, item.content]))
}

/// Returns the digest used to recognise a retried budget charge. Unlike [`request_digest`], it omits the clean room's
/// key, because nothing is encrypted for that key and it changes when the sidecar restarts.
pub(crate) fn charge_digest(request: &AdmittedRequest, content: &str) -> Option<String> {
    Some(digest_of([request.id()?, "", "charge", content]))
}

fn digest_of(parts: [&str; 4]) -> String {
    let parts = parts.map(|part| sha256(part.as_bytes()));
    sha256_hex(parts.concat())
}

/// Releases a result's encryption key to a member or user. The caller must have checked consent. Writes `step` to the
/// ledger, and defers `make`, which produces the key, until after the commit.
///
/// # Errors
/// 400 `InvalidInput` if the caller's key cannot be used for wrapping.
pub(crate) fn release_result(
    tx: &mut Tx,
    context: &AttestedContext,
    step: &RecordedStep,
    recipient_key: String,
    make: impl FnOnce() -> Result<Zeroizing<Vec<u8>>> + Send + 'static,
) -> AttestedResult {
    let wrong = |why| invalid(format!("publicKey cannot be used to wrap the response: {why}."));
    wrap::check_encryption_key(&recipient_key).map_err(wrong)?;
    let content_key = context.random("key of a wrapped answer");
    let mut output = Output::empty();
    output.claims_digest = step.write(tx);
    Ok(AttestedOutput {
        output,
        record: None,
        release: Some(PendingRelease {
            make: Box::new(|_| make()),
            recipient: ResponseKey::CleanRoom(recipient_key),
            content_key,
            is_locked: false,
        }),
        withheld: None,
    })
}

/// Wraps a document that is already public in the ledger, without writing a key release record.
///
/// # Errors
/// 400 `InvalidInput` if the clean room's key cannot be used for wrapping; 500 if the transaction has read a private
/// table.
pub(crate) fn release_public(
    tx: &Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    document: String,
) -> AttestedResult {
    let (reads, _) = tx.clone().into_parts();
    // That table decides only whether the request is admitted.
    let is_private = |table: &&str| !kv::is_public(table) && *table != super::anchors::ANCHORED_SOFTWARE;
    if let Some(private) = reads.map_names().into_iter().find(is_private) {
        let message = format!("a response without a key release record must not depend on the private table {private}");
        return Err(ApiError::internal(message).into());
    }
    let make = Box::new(move |_| Ok(Zeroizing::new(document.into_bytes())));
    let release = PendingRelease::new(context, request, make)?;
    Ok(AttestedOutput { output: Output::empty(), record: None, release: Some(release), withheld: None })
}

/// Reports the consent status to a clean room, unwrapped, and writes the key release record. Nothing is written if the
/// last report for the same evidence was identical. `last_change` ensures that consent which was withdrawn and granted
/// again counts as a new report.
///
/// # Errors
/// 500 if the contract's terms are invalid.
pub(crate) fn report_consent<T>(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    item: ReleasedItem<'_>,
    last_change: Option<TxId>,
    mut output: Output<T>,
) -> Result<AttestedOutput<T>> {
    let record = ReleaseRecord::new(request, item);
    let version = last_change.map(|change| change.to_string()).unwrap_or_default();
    let slot = report_slot(request, item);
    let report = sha256_parts(&[&sha256(record.text().as_bytes()), version.as_bytes()]);
    if tx.get(LAST_REPORTS, &slot).is_some_and(|last| *last == report) {
        return Ok(output.into());
    }
    tx.put(LAST_REPORTS, slot, report.to_vec());
    let lineage = Lineage::read(tx, request.contract())?;
    let charge = terms::charge(tx, &lineage, (item.kind, item.id), None, context.clocks())?;
    let record = record.with_charge(charge, None, context);
    output.claims_digest = record.write(tx, context, EvidenceQueue::Routine)?;
    Ok(AttestedOutput { output, record: Some(record), release: None, withheld: None })
}

/// Records a budget charge and returns an unwrapped response, because budget totals and the source text of analyses are
/// public.
pub(crate) fn record_charge(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    charge: Map<String, Value>,
    mut output: Output,
) -> Result<AttestedOutput> {
    let record = ReleaseRecord::for_table(CHARGES, request, with_attestation_fields(charge, request));
    output.claims_digest = record.write(tx, context, EvidenceQueue::Releases)?;
    Ok(AttestedOutput { output, record: Some(record), release: None, withheld: None })
}

/// Returns the attestation fields for a record that a clean room modifies at `time`, and stores its evidence in `queue`,
/// if one is given.
pub(crate) fn record_attestation(
    tx: &mut Tx,
    context: &AttestedContext,
    request: &AdmittedRequest,
    time: Moment,
    queue: Option<EvidenceQueue>,
) -> Result<Map<String, Value>> {
    if let Some(queue) = queue {
        evidence::keep(tx, request.contract(), queue, request.evidence(), context.caches())?;
    }
    let mut record = Map::from_iter([("time".to_owned(), time.to_string().into())]);
    context.instant(time).add_uptime_to(&mut record);
    Ok(with_attestation_fields(record, request))
}

/// Returns the table key for a consent report: the SHA-256 of the contract and item, followed by a number below
/// [`REPORT_SLOTS`] derived from the evidence. This bounds the table's size regardless of how much distinct evidence clean
/// rooms present.
fn report_slot(request: &AdmittedRequest, item: ReleasedItem<'_>) -> Vec<u8> {
    let slot = request.evidence().first().map_or(0, |byte| byte % REPORT_SLOTS);
    let digests = [request.contract().as_bytes(), item.kind.as_bytes(), item.id.as_bytes()].map(sha256);
    [sha256(&digests.concat()).as_slice(), &[slot]].concat()
}

#[cfg(test)]
mod tests {
    use handler::Caller;
    use protocol::countersigning::{CHECKPOINTS, COUNTERSIGNERS};

    use super::*;
    use crate::{
        attested::AttestedRequest,
        testing::{CleanRoom, commit, container, input, machine, refused, run_attested, with_policy},
    };

    /// Requests a secret, and returns whether the request was counted and whether it was answered.
    fn request_secret(tx: &mut Tx, room: &CleanRoom) -> (bool, bool) {
        let request = input("contractId", "c", "", room.request().to_string().as_bytes());
        let output = run_attested(tx, |tx, context| {
            let verified = AttestedRequest::read(&Caller::anonymous(), &request)?.verify(tx, context, "c", None)?;
            let item = ReleasedItem { kind: "secret", id: "key", statements: &[], content: "" };
            release(tx, context, &verified, item, || Ok(Zeroizing::new(Vec::new())))
        });
        *tx = commit(tx.clone());
        output.map_or((false, false), |output| (output.record.is_some(), output.release.is_some()))
    }

    #[test]
    fn d181_further_clean_room_is_counted_only_once_the_owner_has_signed_for_it() {
        let mut tx = with_policy();
        tx.put(COUNTERSIGNERS, "c", json!({ "active": { "publicKey": "", "request": "" } }).to_string());
        let sign = |tx: &mut Tx, count: u64| {
            tx.put(
                CHECKPOINTS,
                "c",
                json!({ "active": { "count": count, "digest": "", "signature": "" } }).to_string(),
            );
        };
        let (first, second) = (container(), machine());
        assert_eq!(request_secret(&mut tx, &first), (true, false));
        let counted = tx.base().tx_id().to_string();
        sign(&mut tx, 1);
        assert_eq!(undelivered(&mut tx, "c").unwrap(), [("key".to_owned(), counted)]);
        for _ in 0..2 {
            assert_eq!(request_secret(&mut tx, &second), (false, false));
        }
        sign(&mut tx, 2);
        assert_eq!(request_secret(&mut tx, &second), (true, false));
        sign(&mut tx, 3);
        for room in [&second, &first] {
            assert_eq!(request_secret(&mut tx, room), (false, true));
        }
        assert!(undelivered(&mut tx, "c").unwrap().is_empty());
    }

    #[test]
    fn d176_departure_spares_documents_and_the_other_owners_secrets_and_tokens() {
        let request = input("contractId", "c", "", container().request().to_string().as_bytes());
        let respond = |kind: &'static str| {
            let mut tx = with_policy();
            let links = json!({ "active": { "memberId": "active", "signature": "" } });
            tx.put(protocol::countersigning::LAST_LINKS, "c", links.to_string());
            run_attested(&mut tx, |tx, context| {
                let verified = AttestedRequest::read(&Caller::anonymous(), &request)?.verify(tx, context, "c", None)?;
                let item = ReleasedItem { kind, id: "other_key", statements: &[], content: "" };
                release(tx, context, &verified, item, || Ok(Zeroizing::new(Vec::new())))
            })
        };
        for kind in ["secret", "owner-token", "document"] {
            assert!(respond(kind).is_ok(), "{kind}");
        }
        for kind in ["token", CERTIFICATE, "signature", RESULT_KEY, "text"] {
            assert_eq!(refused(respond(kind)), (403, "OwnerLeft"));
        }
    }

    #[test]
    fn private_data_is_never_released_without_record() {
        let request = input("contractId", "c", "", container().request().to_string().as_bytes());
        let respond = |reads: &str| {
            run_attested(&mut with_policy(), |tx, context| {
                let verified = AttestedRequest::read(&Caller::anonymous(), &request)?.verify(tx, context, "c", None)?;
                tx.get(reads, b"key");
                release_public(tx, context, &verified, "document".into())
            })
        };
        assert_eq!(container().unwrap_response(respond("public:documents").unwrap()), "document");
        assert_eq!(refused(respond("secrets-c")), (500, "InternalError"));
    }
}
