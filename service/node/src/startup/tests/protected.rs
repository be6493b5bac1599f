//! Restart tests on a simulated SEV-SNP CPU, whose derived keys seal the node's keys.

#[path = "../../../../../tests/suites/src/processor/chip.rs"]
mod chip;

use ::attestation::{Caci, Document, Trail, Verifier, report_data_of};
use base64::prelude::*;
use disk::SimDisk;
use evidence::{DerivedKeys, EvidenceError, KeyInputs, Obtaining, Source};
use governance::genesis::ResumeMode;
use ledger::tables;

use super::{
    simulated::{Clients, Node, SimulatedProcessFailure, for_all, one_in},
    *,
};
use chip::{Chip, Claims};

const SEALED_KEY: &str = "sealing_key.sealed";

/// An SEV-SNP guest on a simulated CPU.
#[derive(Clone)]
pub(crate) struct Guest {
    chip: Arc<Chip>,
    /// The chip secret from which keys are derived.
    secret: [u8; 32],
    policy: u64,
    claims: Claims,
}

impl Guest {
    pub(crate) fn new() -> Self {
        let chip = Arc::new(Chip::new().unwrap());
        Self {
            chip,
            secret: crypto::random_bytes().unwrap(),
            policy: 0x3_0000,
            claims: Claims::default(),
        }
    }

    /// Returns the same guest with a different version of the security processor's firmware.
    fn with_firmware(&self, version: u8) -> Self {
        let mut other = self.clone();
        other.claims.committed[6] = version;
        other
    }

    fn changed(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut other = self.clone();
        change(&mut other);
        other
    }

    /// Returns the guest as a node sees it through an attestation agent, which can neither bind a nonce nor derive
    /// keys.
    pub(crate) fn behind_agent(&self) -> Option<attestation::Guest> {
        Some(attestation::Guest {
            source: Arc::new(Agent(self.clone())),
            processor: None,
            given: None,
        })
    }

    /// Returns the guest as a node sees it with direct access to evidence and derived keys.
    pub(crate) fn direct_access(&self) -> Option<attestation::Guest> {
        let guest = Arc::new(self.clone());
        Some(attestation::Guest {
            source: guest.clone(),
            processor: Some(guest),
            given: None,
        })
    }
}

impl Source for Guest {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report = self
            .chip
            .report(&self.claims, &report_data_of(public_key_pem, nonce))
            .unwrap();
        let evidence = Caci {
            report,
            chain: self.chip.chain.clone(),
            uvm_endorsements: None,
            endorsed_tcb: None,
        };
        Box::pin(std::future::ready(Ok(Document::Caci(evidence))))
    }
}

/// A mock of a container's attestation agent.
struct Agent(Guest);

impl Source for Agent {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        if nonce.is_some() {
            let refused = EvidenceError::NoNonce {
                place: "the agent".into(),
                why: "it binds the key alone",
            };
            return Box::pin(std::future::ready(Err(refused)));
        }
        self.0.evidence(public_key_pem, None)
    }
}

impl DerivedKeys for Guest {
    fn derive(&self, inputs: KeyInputs) -> evidence::Result<Zeroizing<[u8; 32]>> {
        let tcb = inputs.tcb.to_le_bytes();
        if tcb
            .iter()
            .zip(&self.claims.committed)
            .any(|(wanted, committed)| wanted > committed)
        {
            return Err(EvidenceError::DerivedKey {
                why: "INVALID_PARAM".into(),
            });
        }
        let Claims {
            measurement, host_data, ..
        } = &self.claims;
        let policy = self.policy.to_le_bytes();
        let vmpl = inputs.vmpl.to_le_bytes();
        let mixed = [&self.secret[..], &policy, measurement, host_data, &tcb, &vmpl].concat();
        Ok(Zeroizing::new(crypto::sha256(&mixed)))
    }
}

impl Fixture {
    fn in_guest(guest: &Guest) -> Self {
        Self {
            guest: guest.direct_access(),
            ..Self::new()
        }
    }
}

#[tokio::test]
async fn d31_tee_node_restarts_with_same_keys_and_new_evidence() {
    let guest = Guest::new();
    let fixture = Fixture::in_guest(&guest);
    let first = fixture.start().await.unwrap();
    open_service(&first).await;
    first.replica.stop().await.unwrap();
    let scalar = first.identity.service_key.scalar().unwrap();
    let quote = first.node.quote.raw.clone();
    let id = first.node.node_id.clone();
    let service = first.identity.service_key.public().clone();
    drop(first);
    assert!(!fixture.state("sealing.key").exists());
    for (path, content) in fixture
        .image()
        .into_iter()
        .filter_map(|(path, content)| Some((path, content?)))
    {
        let has = |needle: &[u8]| content.windows(needle.len()).any(|window| window == needle);
        assert!(!has(&scalar) && !has(b"PRIVATE KEY"), "{}", path.display());
    }

    let again = fixture.start().await.unwrap();
    assert_eq!(
        (&again.node.node_id, again.identity.service_key.public()),
        (&id, &service)
    );
    assert_eq!(again.node.resume, ResumeMode::Witnessed);
    let record = again
        .replica
        .committed()
        .state
        .get(tables::NODES_INFO, id.as_bytes())
        .unwrap()
        .value
        .clone();
    let record: Value = serde_json::from_slice(&record).unwrap();
    let recorded = BASE64_STANDARD
        .decode(record["quote_info"]["quote"].as_str().unwrap())
        .unwrap();
    assert!(
        recorded == again.node.quote.raw && recorded != quote,
        "the ledger has the evidence of this start"
    );
    let evidence = Caci {
        report: recorded,
        chain: guest.chip.chain.clone(),
        uvm_endorsements: None,
        endorsed_tcb: None,
    };
    let proven = Verifier::new(0)
        .verify(&Document::Caci(evidence), &mut Trail::new())
        .unwrap();
    assert_eq!(
        proven.bound.check_key(again.identity.node_key.public().spki_der()),
        Ok(())
    );
    again.replica.stop().await.unwrap();
}

#[tokio::test]
async fn only_same_guest_on_same_cpu_can_unseal_keys() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    let started = fixture.start().await.unwrap();
    open_service(&started).await;
    started.replica.stop().await.unwrap();
    let service = started.identity.service_key.public().clone();
    drop(started);
    let others = [
        ("measurement", guest.changed(|guest| guest.claims.measurement[0] ^= 1)),
        ("host data", guest.changed(|guest| guest.claims.host_data[0] ^= 1)),
        ("policy", guest.changed(|guest| guest.policy ^= 1)),
        ("processor", guest.changed(|guest| guest.secret[0] ^= 1)),
        ("older firmware", guest.with_firmware(0x17)),
    ];
    for (change, other) in &others {
        fixture.guest = other.direct_access();
        let why = fixture.start_error().await;
        assert!(
            why.contains(SEALED_KEY) && why.contains("this guest cannot unseal its keys"),
            "{change}: {why}"
        );
        assert!(why.contains("`command.type` to Recover"), "{why}");
    }
    // A plaintext sealing key planted by the host must be ignored.
    fixture.guest = others[0].1.direct_access();
    fs::write(fixture.state("sealing.key"), [7; 32]).unwrap();
    assert!(
        fixture
            .start_error()
            .await
            .contains("this guest cannot unseal its keys")
    );
    fixture.remove(&fixture.state("sealing.key"));

    fixture.guest = guest.direct_access();
    assert_eq!(fixture.run().await, service);
    // After a software update changes the measurement, the members must recover the service.
    fixture.guest = others[0].1.direct_access();
    fixture.config["command"]["type"] = json!("Recover");
    let recovered = fixture.run().await;
    assert_ne!(recovered, service);
}

#[tokio::test]
async fn keys_are_resealed_after_firmware_update() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    let service = fixture.run().await;
    let sealed = || fs::read_to_string(fixture.state(SEALED_KEY)).unwrap();
    let before = sealed();
    assert!(before.contains("db18000000000004"), "{before}");
    assert_eq!(fixture.run().await, service);
    assert_eq!(sealed(), before, "nothing has changed");

    fixture.guest = guest.with_firmware(0x19).direct_access();
    assert_eq!(fixture.run().await, service);
    let after = fs::read_to_string(fixture.state(SEALED_KEY)).unwrap();
    assert!(after.contains("db19000000000004"), "{after}");
    fixture.guest = guest.direct_access();
    assert!(
        fixture
            .start_error()
            .await
            .contains("failed to derive a key for this guest")
    );
}

#[tokio::test]
async fn corrupt_sealing_key_is_rejected_by_name() {
    let fixture = Fixture::in_guest(&Guest::new());
    let service = fixture.run().await;
    let file = fixture.state(SEALED_KEY);
    let good = fs::read(&file).unwrap();
    for at in (0..good.len()).step_by(one_in(17)) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        fs::write(&file, bad).unwrap();
        let why = fixture.start_error().await;
        assert!(why.contains(SEALED_KEY), "byte {at}: {why}");
    }
    let later = String::from_utf8(good.clone())
        .unwrap()
        .replace("\"format\":1", "\"format\":2");
    fs::write(&file, later).unwrap();
    assert!(
        fixture
            .start_error()
            .await
            .contains("uses format 2, but this cgs version supports format 1")
    );
    fixture.remove(&file);
    assert!(
        fixture
            .start_error()
            .await
            .contains("only existed in the memory of a previous SEV-SNP node")
    );
    fs::write(&file, good).unwrap();
    assert_eq!(fixture.run().await, service);
}

/// After a firmware update, a restart rewrites the sealing key file, so power may be lost during that write.
#[test]
fn tee_restart_survives_power_loss_at_every_disk_operation() {
    let guest = Guest::new();
    let mut before = Node::new();
    let mut after = Node::new();
    before.guest = guest.direct_access();
    after.guest = guest.with_firmware(0x19).direct_access();
    let disk = SimDisk::new();
    let mut clients = Clients::default();
    before
        .run_process(&disk, &mut clients, &[("a", |write| write)])
        .unwrap();
    let disk = disk.restart();
    let whole = disk.copy();
    after.run_process(&whole, &mut clients.clone(), &[]).unwrap();
    let operations: Vec<u64> = (0..whole.operations()).step_by(one_in(2)).collect();
    assert!(operations.len() > 10, "{} operations", operations.len());
    let wrong = for_all(&operations, |operation| {
        let interrupted = disk.copy();
        interrupted.fail_after(*operation);
        if let Err(SimulatedProcessFailure::Lost(lost)) = after.run_process(&interrupted, &mut clients.clone(), &[]) {
            return Err(format!("before operation {operation}: {lost}"));
        }
        let next = after.run_process(
            &interrupted.crash(*operation),
            &mut clients.clone(),
            &[("last", |write| write)],
        );
        next.map_err(|end| format!("before operation {operation}: the next start: {end:?}"))
    });
    let wrong: Vec<_> = wrong.into_iter().filter_map(Result::err).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}
