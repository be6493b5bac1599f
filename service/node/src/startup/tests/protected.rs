//! Restart tests on a simulated SEV-SNP CPU, whose derived keys seal the node's keys.

use ::attestation::{Caci, Trail, Verifier, report_data_of};
use base64::prelude::*;
use disk::SimDisk;
use evidence::{DerivedKeys, EvidenceError, KeyInputs, Obtaining, Source};
use governance::genesis::ResumeMode;
use ledger::tables;
use simulated_guest::{Chip, Claims, KeyRequest};

use super::{
    simulated::{Clients, Node, SimulatedProcessFailure, for_all, one_in},
    *,
};

const SEALED_KEY: &str = "sealing_key.sealed";

/// An SEV-SNP guest on a simulated CPU.
#[derive(Clone)]
pub(crate) struct Guest {
    chip: Arc<Chip>,
    claims: Claims,
}

impl Guest {
    pub(crate) fn new() -> Self {
        Self { chip: Arc::new(Chip::new().unwrap()), claims: Claims::default() }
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
            chain_file: None,
        })
    }

    /// Returns the guest as a node sees it with direct access to evidence and derived keys.
    pub(crate) fn direct_access(&self) -> Option<attestation::Guest> {
        let guest = Arc::new(self.clone());
        Some(attestation::Guest { source: guest.clone(), processor: Some(guest), given: None, chain_file: None })
    }
}

impl Source for Guest {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report = self.chip.report(&self.claims, &report_data_of(public_key_pem, nonce)).unwrap();
        let evidence = Caci { report, chain: self.chip.chain(), uvm_endorsements: None, endorsed_tcb: None };
        Box::pin(std::future::ready(Ok(Box::new(evidence) as _)))
    }
}

/// A mock of a container's attestation agent.
struct Agent(Guest);

impl Source for Agent {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        if nonce.is_some() {
            let refused = EvidenceError::NoNonce { place: "the agent".into(), why: "it binds the key alone" };
            return Box::pin(std::future::ready(Err(refused)));
        }
        self.0.evidence(public_key_pem, None)
    }
}

impl DerivedKeys for Guest {
    fn derive(&self, inputs: KeyInputs) -> evidence::Result<Zeroizing<[u8; 32]>> {
        let request = KeyRequest {
            root: None,
            fields: KeyRequest::POLICY | KeyRequest::MEASUREMENT | KeyRequest::TCB,
            vmpl: inputs.vmpl,
            guest_svn: 0,
            tcb: inputs.tcb.to_le_bytes(),
        };
        let key = self.chip.derive_key(&self.claims, &request);
        key.map(Zeroizing::new).map_err(|refusal| EvidenceError::DerivedKey { why: format!("{refusal:?}") })
    }

    fn vmpl(&self) -> evidence::Result<u32> {
        Ok(self.claims.vmpl)
    }
}

impl Fixture {
    fn in_guest(guest: &Guest) -> Self {
        Self { guest: guest.direct_access(), ..Self::new() }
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
    for (path, content) in fixture.image().into_iter().filter_map(|(path, content)| Some((path, content?))) {
        let has = |needle: &[u8]| content.windows(needle.len()).any(|window| window == needle);
        assert!(!has(&scalar) && !has(b"PRIVATE KEY"), "{}", path.display());
    }

    let again = fixture.start().await.unwrap();
    assert_eq!((&again.node.node_id, again.identity.service_key.public()), (&id, &service));
    assert_eq!(again.node.resume, ResumeMode::Witnessed);
    let record = again.replica.committed().state.get(tables::NODES_INFO, id.as_bytes()).unwrap().value.clone();
    let record: Value = serde_json::from_slice(&record).unwrap();
    let recorded = BASE64_STANDARD.decode(record["quote_info"]["quote"].as_str().unwrap()).unwrap();
    assert!(recorded == again.node.quote.raw && recorded != quote, "the ledger has the evidence of this start");
    let evidence = Caci { report: recorded, chain: guest.chip.chain(), uvm_endorsements: None, endorsed_tcb: None };
    let proven = Verifier::new(0).verify(&evidence, &mut Trail::new()).unwrap();
    assert_eq!(proven.bound.check_key(again.identity.node_key.public().spki_der()), Ok(()));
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
        ("policy", guest.changed(|guest| guest.claims.policy ^= 1)),
        ("processor", Guest::new()),
        ("VMPL", guest.changed(|guest| guest.claims.vmpl = 1)),
        ("older firmware", guest.with_firmware(0x17)),
    ];
    for (change, other) in &others {
        fixture.guest = other.direct_access();
        let why = fixture.start_error().await;
        assert!(why.contains(SEALED_KEY) && why.contains("this guest cannot unseal its keys"), "{change}: {why}");
        assert!(why.contains("`command.type` to Recover"), "{why}");
    }
    // A plaintext sealing key planted by the host must be ignored.
    fixture.guest = others[0].1.direct_access();
    fs::write(fixture.state("sealing.key"), [7; 32]).unwrap();
    assert!(fixture.start_error().await.contains("this guest cannot unseal its keys"));
    fixture.remove(&fixture.state("sealing.key"));

    fixture.guest = guest.direct_access();
    assert_eq!(fixture.run().await, service);
    // After a software update changes the measurement, the members must recover the service.
    fixture.guest = others[0].1.direct_access();
    fixture.config["command"]["type"] = json!("Recover");
    let recovered = fixture.run().await;
    assert_ne!(recovered, service);
}

/// The second service would share the first service's sealing key, although the host chooses its members.
#[tokio::test]
async fn keys_of_one_service_cannot_found_another() {
    let guest = Guest::new();
    let [first, second] = [(); 2].map(|()| Fixture::in_guest(&guest));
    first.run().await;
    for directory in [second.state(""), second.path("chunks")] {
        fs::create_dir_all(directory).unwrap();
    }
    for name in [SEALED_KEY, "identity.sealed"] {
        fs::copy(first.state(name), second.state(name)).unwrap();
    }
    let why = second.start().await.map(drop).unwrap_err();
    assert!(matches!(why, NodeError::KeysWithoutLedger { .. }), "{why}");
    let identity = |fixture: &Fixture| fs::read(fixture.state("identity.sealed")).unwrap();
    assert_eq!(identity(&second), identity(&first));
    assert!(!second.state("ledger_secrets.sealed").exists());

    second.remove(&second.state(""));
    second.run().await;
}

#[tokio::test]
async fn joined_node_on_another_processor_reports_that_it_cannot_unseal() {
    let mut fixture = Fixture::in_guest(&Guest::new());
    fixture.run().await;
    fixture.config["command"]["type"] = json!("Join");
    fixture.config["command"]["join"] = json!({ "target_rpc_address": "127.0.0.1:1" });
    fixture.guest = Guest::new().direct_access();
    let why = fixture.start_error().await;
    assert!(why.contains("this guest cannot unseal its keys"), "{why}");
}

#[tokio::test]
async fn untrusted_configuration_can_be_checked_outside_the_guest() {
    use crate::startup::check::StartEffect;

    let mut fixture = Fixture::in_guest(&Guest::new());
    fixture.run().await;
    fixture.is_untrusted = true;
    fixture.config["attestation"] = json!({ "require_tee": true });
    fixture.config["command"]["join"] = json!({ "target_rpc_address": "127.0.0.1:1" });
    assert_eq!(fixture.check_config(), Ok(StartEffect::Resume));
    let why = fixture.start_error().await;
    assert!(why.contains("--untrusted-config requires an SEV-SNP guest"), "{why}");
    assert!(!why.contains("require_tee") && !why.contains("snp_agent_url"), "{why}");
    fixture.config["command"]["type"] = json!("Join");
    assert_eq!(fixture.check_config(), Ok(StartEffect::Return));

    for directory in [fixture.state(""), fixture.path("chunks")] {
        fixture.remove(&directory);
    }
    assert_eq!(fixture.check_config(), Ok(StartEffect::Join));
    fixture.config["command"]["type"] = json!("Start");
    let why = fixture.check_config().unwrap_err();
    assert!(why.ends_with("instead, delete that certificate"), "{why}");
    fixture.remove(&fixture.path("service_cert.pem"));
    assert_eq!(fixture.check_config(), Ok(StartEffect::Create));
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
    assert!(fixture.start_error().await.contains("failed to derive a key for this guest"));
}

#[tokio::test]
async fn sealing_key_from_before_firmware_update_opens_no_later_file() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    let service = fixture.run().await;
    let open =
        |guest: &Guest, fixture: &Fixture| Keystore::unseal(Arc::new(RealDisk), fixture.state(""), guest).unwrap();
    let old_keystore = open(&guest, &fixture);
    let (public, private) = MEMBER_KEY.clone();
    let pair = crate::keys::keystore::EncryptionKeyPair { public, private };
    old_keystore.store_encryption_key(&pair).unwrap();
    let old_file = fs::read(fixture.state(SEALED_KEY)).unwrap();

    let updated = guest.with_firmware(0x19);
    fixture.guest = updated.direct_access();
    assert_eq!(fixture.run().await, service);
    let is_sealed = |result| matches!(result, Err(KeystoreError::Sealed { .. }));
    assert!(is_sealed(old_keystore.identity().map(drop)));
    assert!(is_sealed(old_keystore.ledger_secrets().map(drop)));
    assert!(is_sealed(old_keystore.encryption_key().map(drop)));
    let kept = open(&updated, &fixture).encryption_key().unwrap().unwrap();
    assert_eq!(kept.public, pair.public);
    assert!(!fixture.image().keys().any(|path| path.extension() == Some("new".as_ref())));

    fs::write(fixture.state(SEALED_KEY), old_file).unwrap();
    assert!(fixture.start_error().await.contains("cannot decrypt the file"));
}

/// The host can make a derivation fail, and must not keep the old sealing key in use that way.
#[tokio::test]
async fn restart_is_refused_if_no_key_is_derived_for_new_firmware() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    fixture.run().await;
    fixture.guest.as_mut().unwrap().source = Arc::new(guest.with_firmware(0x19));
    let why = fixture.start_error().await;
    assert!(why.contains("the processor derived no suitable key"), "{why}");
}

#[test]
fn sealing_key_for_less_privileged_vmpl_is_refused() {
    let guest = Guest::new();
    let directory = tempfile::tempdir().unwrap();
    let wrapping = crate::keys::keystore::WrappingKey::derive(&guest, KeyInputs { tcb: 0, vmpl: 3 }).unwrap();
    Keystore::sealed(Arc::new(RealDisk), directory.path().into(), &wrapping).unwrap();
    let unseal = |guest: &Guest| Keystore::unseal(Arc::new(RealDisk), directory.path().into(), guest).map(drop);
    let why = unseal(&guest).unwrap_err().to_string();
    assert!(why.contains("sealed for VMPL 3, but this guest runs at VMPL 0"), "{why}");
    unseal(&guest.changed(|guest| guest.claims.vmpl = 3)).unwrap();
}

#[tokio::test]
async fn missing_device_is_reported_instead_of_lost_keys() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    let service = fixture.run().await;
    fixture.config["command"]["join"] = json!({ "target_rpc_address": "127.0.0.1:1" });
    // Earlier versions left this file behind when a service moved to SEV-SNP.
    fs::write(fixture.state("sealing.key"), [7; 32]).unwrap();
    for without_device in [None, guest.behind_agent()] {
        fixture.guest = without_device;
        for command in ["Start", "Join", "Recover"] {
            fixture.config["command"]["type"] = json!(command);
            let why = fixture.start_error().await;
            assert!(why.contains("`modprobe sev-guest`"), "{why}");
            assert_eq!(why.contains("recover"), command == "Recover", "{why}");
            assert_eq!(fixture.check_config(), Err(why));
        }
    }
    fixture.guest = guest.direct_access();
    assert_eq!(fixture.run().await, service);
}

#[tokio::test]
async fn certificate_chain_is_cached_only_by_successful_start() {
    let guest = Guest::new();
    let mut fixture = Fixture::in_guest(&guest);
    let file = fixture.state("processor_chain.pem");
    fixture.guest.as_mut().unwrap().chain_file = Some(file.clone());
    // An operator without network access provides the file before the first start.
    fs::create_dir_all(fixture.state("")).unwrap();
    fs::write(&file, "outdated").unwrap();
    fixture.config["node_data_json_file"] = json!(fixture.path("absent"));
    assert!(fixture.start_error().await.contains("absent"));
    fixture.config.as_object_mut().unwrap().remove("node_data_json_file");
    fixture.run().await;
    assert_eq!(fs::read_to_string(file).unwrap(), guest.chip.chain());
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
    let later = String::from_utf8(good.clone()).unwrap().replace("\"format\":1", "\"format\":2");
    fs::write(&file, later).unwrap();
    assert!(fixture.start_error().await.contains("uses format 2, but this cgs version supports format 1"));
    fixture.remove(&file);
    assert!(fixture.start_error().await.contains("only existed in the memory of a previous SEV-SNP node"));
    fs::write(&file, good).unwrap();
    assert_eq!(fixture.run().await, service);
}

/// After a firmware update, a restart rewrites every sealed file, so power may be lost between those writes.
#[test]
fn tee_restart_survives_power_loss_at_every_disk_operation() {
    let guest = Guest::new();
    let mut before = Node::new();
    let mut after = Node::new();
    before.guest = guest.direct_access();
    after.guest = guest.with_firmware(0x19).direct_access();
    let disk = SimDisk::new();
    let mut clients = Clients::default();
    before.run_process(&disk, &mut clients, &[("a", |write| write)]).unwrap();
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
        let next = after.run_process(&interrupted.crash(*operation), &mut clients.clone(), &[("last", |write| write)]);
        next.map_err(|end| format!("before operation {operation}: the next start: {end:?}"))
    });
    let wrong: Vec<_> = wrong.into_iter().filter_map(Result::err).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn d80_joining_node_accepts_only_a_key_that_its_own_program_generated() {
    let config = config::Config::parse(&Fixture::new().config.to_string()).unwrap();
    let guest = Guest::new();
    let attest = async |guest: &Guest| guest.direct_access().unwrap().attest(&config, None, None).await.unwrap();
    let founder = attest(&guest).await;
    let attester = new_key::Attester { guest: &guest.direct_access().unwrap(), node: &founder, config: &config };
    let node_key = founder.node_key().unwrap();
    let key = new_key::NewKey::generate().unwrap();
    let key = key.with_origin(Some(attester), node_key.public(), None).await.unwrap();
    let id = key.key().public().id();
    let mut origin = key.origin.unwrap();

    let same = attest(&guest).await;
    let other = attest(&guest.changed(|guest| guest.claims.measurement[0] ^= 1)).await;
    assert_eq!(join::check_origin(&origin, &id, Some(&same)), Ok(()));
    for (key, node, reason) in [
        (id.as_str(), Some(&other), "does not admit this node"),
        (id.as_str(), None, "no TEE"),
        ("another", Some(&same), "another key"),
    ] {
        let why = join::check_origin(&origin, key, node).unwrap_err();
        assert!(why.contains(reason), "{why}");
    }
    origin.origin.service_key = "another".into();
    let why = join::check_origin(&origin, "another", Some(&same)).unwrap_err();
    assert!(why.contains("something other than this origin"), "{why}");
}
