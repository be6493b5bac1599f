//! Ledger forgeries, and the findings that the audit must report for each.

use std::path::Path;

use serde_json::Value;
use suites::forge::Tables;
use suites::{Node, Result};

use crate::audit::audit;
use crate::audit::forger::{Forge, LedgerSigningKeys, rewrite};

const ACKS: &str = "public:ccf.gov.members.acks";
const CONSTITUTION: &str = "public:ccf.gov.constitution";
const EVENTS: &str = "public:events-trial";
const INFO: &str = "public:ccf.gov.proposals_info";
const RELEASES: &str = "public:cgs.releases";

/// Forgeries that the audit must detect at the forged transaction. Each entry is a name, the modification, and text
/// that the first reported contradiction must contain.
const LOCATABLE_FORGERIES: [(&str, Forge<'static>, &str); 7] = [
    ("a vote", &forge_vote, "final_votes"),
    ("a ballot", &forge_ballot, "ballots"),
    ("a state digest", &forge_state_digest, "state digest"),
    ("rules that nobody voted, beside a state digest", &inject_constitution, CONSTITUTION),
    ("what the constitution decided", &forge_proposal_state, "state of proposal"),
    ("the constitution that was voted", &forge_constitution, CONSTITUTION),
    ("a release", &forge_release, "key release record"),
];

/// Applies each forgery both with and without the service's keys, and checks that the audit report locates it.
pub fn assert_audit_locates_all(node: &Node, copies: &Path) -> Result<()> {
    let keys = LedgerSigningKeys::steal(node)?;
    for (number, (name, forge, says)) in LOCATABLE_FORGERIES.iter().enumerate() {
        for (who, keys) in [("nobody", None), ("service", Some(&keys))] {
            let copy = copies.join(format!("{number}-{who}"));
            let (seqno, first) = first_contradiction(node, &copy, keys, *forge)?;
            println!("{name}, forged at {seqno} with the keys of {who}: {first}");
            assert_eq!(first["seqno"], seqno, "{name}: {first}");
            assert!(first["what"].as_str().unwrap_or_default().contains(says), "{name}: {first}");
        }
    }
    // If a clean room's event is forged without the service's signing keys, the next ledger signature exposes the
    // forgery.
    let (seqno, first) = first_contradiction(node, &copies.join("event"), None, &forge_event)?;
    assert!(first["what"].as_str().unwrap_or_default().contains("service signatures"), "{first}");
    assert!(first["seqno"].as_u64().is_some_and(|at| (seqno..seqno + 3).contains(&at)), "{first}");
    // If a forgery is self-consistent and signed with the service's keys, later member signatures expose it.
    for (name, forge) in [("event", &forge_event as Forge<'_>), ("release", &forge_release_and_claims_digest)] {
        let (seqno, first) = first_contradiction(node, &copies.join(format!("{name}-fits")), Some(&keys), forge)?;
        println!("{name} that fits, forged at {seqno}: {first}");
        assert!(first["found"].as_str().unwrap_or_default().contains("a previous transaction was modified"), "{first}");
        assert!(first["seqno"].as_u64() > Some(seqno), "{first}");
    }
    Ok(())
}

fn first_contradiction(
    node: &Node,
    copy: &Path,
    keys: Option<&LedgerSigningKeys>,
    forge: Forge<'_>,
) -> Result<(u64, Value)> {
    let seqno = rewrite(&node.ledger(), copy, keys, forge)?;
    let (finished, report) = audit(copy, &node.service_certificate(), &copy.with_extension("json"))?;
    assert_eq!(finished.code, 15, "{finished:?}");
    let first = report["contradictions"][0].clone();
    let shown = first["transaction"].as_str().unwrap_or("none");
    assert!(finished.stdout.contains(&format!("at {shown}: ")), "{finished:?}");
    let place = report["timeline"].as_array().into_iter().flatten().find(|entry| entry["seqno"] == first["seqno"]);
    assert_eq!(place.map(|place| &place["contradictions"][0]), Some(&first), "it stands at its place, too");
    Ok((seqno, first))
}

/// Applies `change` to the first JSON value in `table` for which it returns `Some`.
fn change(tables: &mut Tables, table: &str, change: impl Fn(&mut Value) -> Option<()>) -> Option<()> {
    tables.get_mut(table)?.values_mut().find_map(|value| {
        let mut record: Value = serde_json::from_slice(value.as_ref()?).ok()?;
        change(&mut record)?;
        *value = Some(record.to_string().into_bytes());
        Some(())
    })
}

fn forge_vote(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, INFO, |record| {
        *record["final_votes"].as_object_mut()?.values_mut().find(|vote| **vote == true)? = false.into();
        Some(())
    })
}

fn forge_ballot(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, INFO, |record| {
        *record["ballots"].as_object_mut()?.values_mut().next()? = "export function vote() { return 1 > 2 }".into();
        Some(())
    })
}

/// Replaces the state digest that a member acknowledged.
fn forge_state_digest(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    tables.get("public:ccf.gov.members.info")?;
    change(tables, ACKS, |record| {
        record["state_digest"] = "ab".repeat(32).into();
        Some(())
    })
}

/// Adds a constitution change to a transaction that only records a member's request for a state digest, and so contains
/// no member signature.
fn inject_constitution(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    let record: Value = serde_json::from_slice(tables.get(ACKS)?.values().next()?.as_ref()?).ok()?;
    record.get("cose_sign1_req").is_none().then_some(())?;
    let rules = Some(br#""export function resolve() { return 'Accepted' }""#.to_vec());
    tables.insert(CONSTITUTION.to_owned(), [(kv::UNIT_KEY.to_vec(), rules)].into());
    Some(())
}

fn forge_proposal_state(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, INFO, |record| {
        let is_accepted = record["state"] == "Accepted";
        record["state"] = "Rejected".into();
        is_accepted.then_some(())
    })
}

fn forge_constitution(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, CONSTITUTION, |text| {
        *text = format!("{}\n", text.as_str()?).into();
        Some(())
    })
}

fn forge_release(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, RELEASES, |record| {
        record["evidenceDigest"] = "cd".repeat(32).into();
        Some(())
    })
}

fn forge_release_and_claims_digest(tables: &mut Tables, claims: &mut Option<[u8; 32]>) -> Option<()> {
    forge_release(tables, claims)?;
    let record = tables[RELEASES].values().next()?.as_ref()?;
    *claims = Some(crypto::sha256(record));
    Some(())
}

fn forge_event(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    change(tables, EVENTS, |record| {
        record["data"] = "nothing happened".into();
        Some(())
    })
}
