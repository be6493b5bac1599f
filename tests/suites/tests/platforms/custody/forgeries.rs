//! Forged origins and ledgers.

use client::{custody::KeyHistory, protection::TrustedPrograms};
use kv::{State, Tx, TxId, WriteSet};
use protocol::custody::{self, AttestedOrigin, CustodyChain, CustodyEvent, CustodyRecord};
use protocol::tables::{CUSTODY, CUSTODY_TIP, ORIGINS};
use serde_json::json;
use suites::{Result, chunks, forge};

use super::strict_service::{OLD, StrictService};
use crate::{attested::forged::forge_genesis, platforms::host::isolated};

/// Rebuilds the custody chain of a first transaction around the origin that `forge` returns.
fn replace_origin(genesis: &mut WriteSet, forge: impl Fn(AttestedOrigin) -> Option<AttestedOrigin>) -> Result<()> {
    let mut tx = Tx::new(State::default());
    for entry in chain_of(genesis)?.entries() {
        let event = match entry.event.clone() {
            CustodyEvent::Origin(genuine) => forge(*genuine).map(|forged| CustodyEvent::Origin(forged.into())),
            event => Some(event),
        };
        if let Some(event) = event {
            custody::append(&mut tx, &CustodyRecord { event, nonce: "00".repeat(16) })?;
        }
    }
    let mut forged = tx.writes().clone();
    for (table, writes) in genesis.maps().filter(|(table, _)| ![CUSTODY, CUSTODY_TIP, ORIGINS].contains(table)) {
        for (key, value) in writes {
            forged.put(table, key.clone(), value.clone().unwrap_or_default());
        }
    }
    *genesis = forged;
    Ok(())
}

fn chain_of(genesis: &WriteSet) -> Result<CustodyChain> {
    let mut state = State::default();
    state.apply(TxId::new(2, 1), genesis);
    Ok(CustodyChain::load(&mut Tx::new(state))?)
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d80_forged_origins_convince_neither_clients_nor_audits() -> Result<()> {
    type Forgery<'a> = &'a dyn Fn(AttestedOrigin, &str) -> Option<AttestedOrigin>;
    isolated(async |host| {
        let strict = StrictService::found(&host).await?;
        let quote = strict.service.get("/node/quotes/self").await?;
        let node_evidence: custody::SnpEvidence =
            serde_json::from_value(json!({"quote": quote["raw"], "endorsements": quote["endorsements"]}))?;
        let renamed = |mut genuine: AttestedOrigin, key: &str| {
            key.clone_into(&mut genuine.origin.service_key);
            genuine
        };
        let with_evidence = |genuine, key: &str, evidence| Some(AttestedOrigin { evidence, ..renamed(genuine, key) });
        let forgeries: [(&str, Forgery<'_>, &str); 5] = [
            ("copied", &|genuine, _| Some(genuine), "invalid"),
            ("renamed", &|genuine, key| Some(renamed(genuine, key)), "invalid"),
            ("node-evidence", &|genuine, key| with_evidence(genuine, key, Some(node_evidence.clone())), "invalid"),
            ("no-evidence", &|genuine, key| with_evidence(genuine, key, None), "invalid"),
            ("missing", &|_, _| None, "transferable"),
        ];
        for (name, forgery, expected) in forgeries {
            let [ledger, certificate] =
                forge_genesis(&strict.service.node, &host.directory.join(name), |genesis, key| {
                    replace_origin(genesis, |genuine| forgery(genuine, key))?;
                    let history = KeyHistory::verify(&chain_of(genesis)?, key, &TrustedPrograms::default());
                    assert_eq!(json!(history.custody()), expected, "{name}");
                    assert!(expected != "invalid" || history.keys()[0].text.contains("entry 2"), "{history:?}");
                    Ok(())
                })?;
            for (code, report) in strict.audit(&ledger, &certificate, &[OLD])? {
                assert_eq!(report["custody"]["serviceKey"], expected, "{name}: {report}");
                assert!(code != 0 || expected != "invalid", "{name}: {report}");
            }
        }
        Ok(())
    })
}

/// A signature does not cover its own transaction, so the host needs no key to alter the last one.
#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn recovery_discards_writes_that_were_added_to_the_last_signature() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        // The last signature will be discarded, so an earlier one must cover the opening of the service.
        strict.add_member().await?;
        strict.service.node.stop().await?;
        let mut node = strict.recovering_node(strict.launcher(OLD))?;
        let original = strict.service.node.ledger();
        let mut entries = chunks::read(&original)?;
        let last = entries.pop().ok_or("the ledger is empty")?;
        let mut tables = last.public_tables()?;
        let table = "public:ccf.gov.nodes.snp.measurements";
        tables.entry(table.into()).or_default().insert(vec![b'6'; 96], Some(br#""AllowedToJoin""#.to_vec()));
        let mut forged: Vec<Vec<u8>> = entries.into_iter().map(|entry| entry.bytes).collect();
        forged.push(forge::entry_with(&last, &tables, None));
        forge::write_with_same_chunks(&original, &node.ledger(), &forged)?;
        // Damage in a closed chunk is refused instead of discarded.
        forge::reopen_last_chunk(&node.ledger())?;
        node.start().await?;
        node.wait_for_log("discarded the unsigned end")?;
        let api = node.api(Some(strict.service.consortium.first()))?;
        let policy = api.get(&format!("/gov/service/join-policy?{}", suites::API_VERSION)).await?.json()?;
        assert_eq!(policy["snp"]["measurements"], json!([strict.images[OLD].measurement]));
        Ok(())
    })
}
