//! Generates the fuzz seeds that come from a ledger. To replace the stored seeds, run this from the repository root:
//!
//! ```sh
//! CGS_RECORD=$PWD/fuzz/corpus cargo test -p ledger --test ledgers fuzz_seeds
//! ```

use std::{collections::BTreeMap, fs, path::Path};

use crypto::{Curve, SigningKey, cose::sign_governance, issue::self_signed, wrap::generate_rsa_pair};
use kv::UNIT_KEY;
use ledger::{
    entry::{HEADER_LEN, decode},
    merkle::Tree,
    receipt::{Components, Receipt, cose_receipt},
    signature::{NodeSignature, cose_bytes},
    tables,
};
use serde_json::json;
use test_support::ccf::{CcfLedger, CcfVersion};

use crate::{
    common::{LedgerCopy, PLAIN, RECOVERED, certificate, decoded, entries, secrets, service},
    own::VALIDITY,
};

/// The values of `GENUINE` and `ROOT` in `fuzz/src/member.rs`.
const MEMBER_ID: &str = "5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed5eed";
const STATE_DIGEST: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Seed contents by path in the corpus.
type Seeds = BTreeMap<&'static str, Vec<u8>>;

#[test]
fn stored_seeds_include_every_generated_seed() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    for (name, bytes) in [ledger_seeds(), receipt_seeds(), member_seeds()].into_iter().flatten() {
        if let Some(directory) = std::env::var_os("CGS_RECORD") {
            fs::write(Path::new(&directory).join(name), &bytes).unwrap();
        }
        // Keys are random, so only the sizes are comparable. DER signatures vary by a few bytes.
        let stored = fs::read(corpus.join(name)).unwrap();
        assert!(stored.len().abs_diff(bytes.len()) <= 64, "{name} is out of date");
    }
}

fn ledger_seeds() -> Seeds {
    let (plain, recovered) = (entries(PLAIN), entries(RECOVERED));
    let mut legacy = CcfLedger::create(CcfVersion::One, Curve::P384);
    legacy.write("public:app", "value");
    let snapshot = fs::read(service(RECOVERED).join("snapshots/snapshot_61_62.committed")).unwrap();
    let mut size = [0; 8];
    size[..6].copy_from_slice(&snapshot[2..HEADER_LEN]);
    let body = snapshot[..HEADER_LEN + u64::from_le_bytes(size) as usize].to_vec();
    let committed = LedgerCopy::from_fixture(RECOVERED).files["ledger_27-28.committed"].clone();
    let public = |seqno: usize, table| {
        let entry = decode(&plain[seqno - 1]).unwrap();
        entry.public.get(table, &UNIT_KEY).flatten().unwrap().to_vec()
    };
    let link = public(3, tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT);
    let link: serde_json::Value = serde_json::from_slice(&link).unwrap();
    let endorsement = cose_bytes(link["endorsement"].to_string().as_bytes()).unwrap();
    let signature = cose_bytes(&public(16, tables::COSE_SIGNATURES)).unwrap();
    Seeds::from([
        ("certificate/service", certificate(PLAIN).to_pem().into_bytes()),
        ("chunk/committed", committed),
        ("chunk/open", [vec![0; 8], plain[14..18].concat()].concat()),
        ("cose/identity-endorsement", endorsement),
        ("cose/ledger-signature", signature),
        ("entry/claims", plain[14].clone()),
        ("entry/cose-signature", plain[15].clone()),
        ("entry/legacy", legacy.entries.pop().unwrap()),
        ("entry/private", plain[16].clone()),
        ("entry/signature", recovered[1].clone()),
        ("snapshot/body", body),
        ("snapshot/committed", snapshot),
    ])
}

/// Returns a JSON receipt for transaction 17 and for the signature that follows it, and a COSE receipt for 15.
fn receipt_seeds() -> Seeds {
    let bytes = entries(PLAIN);
    let entries = decoded(&bytes);
    let secrets = secrets(PLAIN, &entries);
    let mut tree = Tree::new();
    entries.iter().for_each(|entry| tree.append(entry.leaf()));
    let components = |seqno: usize| {
        let entry = &entries[seqno - 1];
        Components {
            write_set_digest: entry.write_set_digest(),
            commit_evidence: secrets.latest().unwrap().commit_evidence(entry.tx_id),
            claims_digest: entry.claims_digest,
        }
    };
    let public = |seqno: usize, table| entries[seqno - 1].public.get(table, &UNIT_KEY).flatten().unwrap();
    let signature = NodeSignature::from_json(public(18, tables::SIGNATURES)).unwrap();
    let of_transaction = Receipt::of_transaction(17, &components(17), &tree, &signature, Vec::new()).unwrap();
    let of_signature = Receipt::of_signature(&signature, Vec::new()).unwrap();
    let cose = cose_bytes(public(16, tables::COSE_SIGNATURES)).unwrap();
    let cose = cose_receipt(&cose, &components(15), &tree.proof(15, 16).unwrap()).unwrap();
    Seeds::from([
        ("receipt/cose", cose),
        ("receipt/signature", serde_json::to_vec(&of_signature).unwrap()),
        ("receipt/transaction", serde_json::to_vec(&of_transaction).unwrap()),
    ])
}

/// Returns a member's certificate and encryption key, and requests that the member signed.
fn member_seeds() -> Seeds {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let member = self_signed(&key, "CN=member", &[], VALIDITY).unwrap();
    let ack = json!({"memberId": MEMBER_ID, "stateDigest": STATE_DIGEST}).to_string();
    let ballot = json!({"ballot": "export function vote() { return true }"}).to_string();
    let proposal = json!({"actions": [{"name": "trigger_ledger_chunk", "args": {}}]}).to_string();
    let set_user = json!({"actions": [{"name": "set_user", "args": {"cert": member.to_pem()}}]}).to_string();
    let proposal_id = "ab".repeat(32);
    let sign = |kind, proposal_id, payload: &str| {
        sign_governance(&key, MEMBER_ID, kind, VALIDITY.from, proposal_id, payload.as_bytes()).unwrap()
    };
    Seeds::from([
        ("certificate/encryption-key", generate_rsa_pair().unwrap().0.into_bytes()),
        ("certificate/member", member.to_pem().into_bytes()),
        ("certificate/member-der", member.der().to_vec()),
        ("cose/ack", sign("ack", None, &ack)),
        ("cose/ballot", sign("ballot", Some(&proposal_id), &ballot)),
        ("cose/proposal", sign("proposal", None, &proposal)),
        ("proposal/ack", ack.into_bytes()),
        ("proposal/set-user", set_user.into_bytes()),
        ("proposal/small", proposal.into_bytes()),
    ])
}
