use protocol::api::CleanRoomEvidence;
use serde_json::json;

use super::*;
use crate::testing::{commit, input, member, refused, with_policy};

const QUEUE_SUMMARIES: &str = "evidence_queues";

fn digest(number: usize) -> Digest {
    sha256(&number.to_be_bytes())
}

fn evidence(signed: &str) -> CleanRoomEvidence {
    let attestation = json!({"evidence": signed, "endorsements": "c".repeat(5000), "more": {"a": 1}});
    CleanRoomEvidence { kind: "snp-caci".into(), attestation }
}

fn keep_one(tx: &mut Tx, caches: &Caches, number: usize, signed: &str) {
    keep_in(EvidenceQueue::Releases, tx, caches, number, signed);
}

fn keep_in(queue: EvidenceQueue, tx: &mut Tx, caches: &Caches, number: usize, signed: &str) {
    let of = digest(number);
    caches.documents.insert(of, Arc::new(evidence(signed)), signed.len());
    keep(tx, "c", queue, &of, caches).unwrap();
}

fn read(tx: &mut Tx, who: &str, number: usize) -> Result<Value> {
    let mut asked = input("contractId", "c", "", b"");
    asked.params.push(("digest", hex::encode(digest(number))));
    let found = get_evidence(tx, &member(who), &asked)?;
    let handler::Body::Json(text) = found.body else { panic!("no JSON") };
    Ok(serde_json::from_str(&text).unwrap())
}

#[test]
fn d48_only_parties_can_read_evidence() {
    let mut tx = with_policy();
    let caches = Caches::default();
    keep_one(&mut tx, &caches, 1, "report 1");
    keep_one(&mut tx, &caches, 2, "report 2");
    let mut tx = commit(tx);
    assert_eq!(read(&mut tx, "active", 1).unwrap(), json!(evidence("report 1")));
    assert_eq!(tx.entries(&parts_table("c")).len(), 1, "certificates are kept once");
    tx.put("public:ccf.gov.members.info", "operator", r#"{"status":"Active","member_data":{"isOperator":true}}"#);
    assert_eq!(refused(read(&mut tx, "operator", 1)), (403, "NotParty"));
    assert_eq!(refused(read(&mut tx, "active", 3)), (404, "EvidenceNotFound"));
    let public = tx.writes().maps().find(|(table, _)| kv::is_public(table) && table.contains("evidence"));
    assert!(public.is_none());
}

#[test]
fn d48_oldest_evidence_is_evicted_first() {
    let mut tx = with_policy();
    let caches = Caches::default();
    let long = "r".repeat(MAX_STORED_BYTES / 10);
    for number in 0..12 {
        let summary = tx.get(QUEUE_SUMMARIES, b"c");
        keep_one(&mut tx, &caches, number, &long);
        // An older node leaves the summary as it was.
        if let Some(summary) = summary.filter(|_| number == 5) {
            tx.put(QUEUE_SUMMARIES, "c", summary);
        }
        tx = commit(tx);
    }
    let kept = |tx: &mut Tx, number| read(tx, "active", number).is_ok();
    assert!(!kept(&mut tx, 0) && !kept(&mut tx, 2) && kept(&mut tx, 3) && kept(&mut tx, 11));
}

#[test]
fn eviction_fails_if_queue_entry_has_invalid_digest() {
    let mut tx = with_policy();
    let entry = json!(EvictionEntry { digest: "not hexadecimal".into(), bytes: MAX_STORED_BYTES });
    tx.put("evidence_order-c", 0_u64.to_be_bytes().to_vec(), entry.to_string());
    assert_eq!(
        refused(enqueue_and_evict(&mut tx, "c", EvidenceQueue::Releases, &digest(1), 1)),
        (500, "InternalError")
    );
}

#[test]
fn routine_requests_evict_only_their_own_evidence() {
    let mut tx = with_policy();
    let caches = Caches::default();
    let long = "r".repeat(MAX_STORED_BYTES / 10);
    for number in 0..12 {
        keep_in(EvidenceQueue::Routine, &mut tx, &caches, number, &long);
        // Without nonces, a clean room checks consent and then obtains a key with the same evidence.
        if number == 0 {
            keep_one(&mut tx, &caches, number, &long);
        }
        tx = commit(tx);
    }
    let kept = [0, 1, 11].map(|number| read(&mut tx, "active", number).is_ok());
    assert_eq!(kept, [true, false, true]);
}
