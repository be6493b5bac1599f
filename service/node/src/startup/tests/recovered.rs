//! Tests of what disaster recovery accepts and rejects, and of power loss at every disk operation during a recovery.

use std::sync::LazyLock;

use disk::{Disk, SimDisk};

use super::{
    simulated::{Clients, Node, STATE, SimulatedProcessFailure, for_all, one_in},
    *,
};

impl Fixture {
    /// Creates and opens a service, and returns its certificate.
    async fn run_open(&self) -> String {
        let started = self.start().await.unwrap();
        open_service(&started).await;
        started.replica.stop().await.unwrap();
        started.identity.service_certificate.to_pem()
    }

    /// Sets `command.type` to `Recover`. `earlier` is the previous service certificate to configure, if any.
    fn set_recover(&mut self, earlier: Option<&str>) {
        self.config["command"]["type"] = json!("Recover");
        let file = self.path("earlier.pem");
        earlier.into_iter().for_each(|pem| fs::write(&file, pem).unwrap());
        self.config["command"]["recover"] = json!({ "previous_service_identity_file": earlier.map(|_| file) });
    }
}

#[tokio::test]
async fn recovery_requires_ledger_of_previously_open_service() {
    let mut fixture = Fixture::new();
    fixture.set_recover(None);
    assert!(fixture.start_error().await.contains("contains no ledger"));
    fixture.new_service = true;
    assert!(fixture.start_error().await.contains("--new-service"));
    fixture.new_service = false;

    fixture.config["command"]["type"] = json!("Start");
    fixture.run().await;
    fixture.remove(&fixture.path("data/ledger.state"));
    fixture.set_recover(None);
    let why = fixture.start_error().await;
    assert!(why.contains("never opened"), "{why}");
}

#[tokio::test]
async fn recovery_rejects_previous_identity_that_differs_from_ledger() {
    let mut fixture = Fixture::new();
    let own = fixture.run_open().await;
    let other = Fixture::new().run_open().await;
    fixture.remove(&fixture.path("data/ledger.state"));
    fixture.set_recover(Some(&other));
    let why = fixture.start_error().await;
    let id = |pem: &str| crypto::Certificate::from_pem(pem).unwrap().id();
    assert!(why.contains(&id(&own)) && why.contains(&id(&other)), "{why}");
    fixture.set_recover(Some(&own));
    fixture.run().await;
}

#[tokio::test]
async fn service_with_intact_keys_is_restarted_instead_of_recovered() {
    let mut fixture = Fixture::new();
    let earlier = fixture.run_open().await;
    fixture.set_recover(None);
    let started = fixture.start().await.unwrap();
    assert_eq!(started.identity.service_certificate.to_pem(), earlier);
    started.replica.stop().await.unwrap();
    drop(started);

    // Simulate a missing part of the state directory, as if a volume were not mounted.
    let log = fixture.state("log");
    fs::rename(&log, fixture.path("log")).unwrap();
    let why = fixture.start_error().await;
    assert!(why.contains("previous_service_identity_file") && why.contains("Raft log"), "{why}");
    fixture.set_recover(Some(&earlier));
    let output = fixture.config["command"]["service_certificate_file"].take();
    fixture.config["command"]["service_certificate_file"] = json!(fixture.path("absent/service_cert.pem"));
    assert!(fixture.start_error().await.contains("service_certificate_file"));
    fixture.config["command"]["service_certificate_file"] = output;
    let started = fixture.start().await.unwrap();
    assert_ne!(started.identity.service_certificate.to_pem(), earlier);
    started.replica.stop().await.unwrap();
}

#[tokio::test]
async fn unfinished_recovery_starts_over() {
    let mut fixture = Fixture::new();
    fixture.run_open().await;
    fixture.remove(&fixture.state("sealing.key"));
    fixture.set_recover(None);
    let first = fixture.run().await;
    fixture.config["command"]["type"] = json!("Start");
    let why = fixture.start_error().await;
    assert!(why.contains("will start over"), "{why}");
    fixture.config["command"]["type"] = json!("Recover");
    assert_ne!(fixture.run().await, first);
}

#[tokio::test]
async fn recovery_resume_mode_recovers_even_with_intact_keys() {
    let mut fixture = Fixture::new();
    fixture.config["command"]["start"]["resume"] = json!("recovery");
    let earlier = fixture.run_open().await;
    let why = fixture.start_error().await;
    assert!(why.contains("resume: recovery") && why.contains("Recover"), "{why}");
    fixture.set_recover(None);
    let started = fixture.start().await.unwrap();
    assert_ne!(started.identity.service_certificate.to_pem(), earlier);
    started.replica.stop().await.unwrap();
}

static NODE: LazyLock<Node> = LazyLock::new(Node::new);
static RECOVERING: LazyLock<Node> = LazyLock::new(|| Node::with_command("Recover"));

/// Builds a disk on which an open service has lost its sealing key, as happens on every restart to a TEE node whose key
/// exists only in memory.
fn scene() -> (SimDisk, Clients) {
    let disk = SimDisk::new();
    let mut clients = Clients::default();
    NODE.open(&disk, &mut clients);
    let disk = disk.restart();
    NODE.run_process(&disk, &mut clients, &[("a", |write| write.with_chunk_after()), ("b", |write| write)]).unwrap();
    let disk = disk.restart();
    disk.remove(&Path::new(STATE).join("sealing.key")).unwrap();
    // Add an encryption key file, as if another node had asked to join. Without the sealing key, the file can no longer
    // be opened.
    disk::write_atomically(&disk, &Path::new(STATE).join("encryption_key.sealed"), b"sealed").unwrap();
    clients.forget_service();
    (disk.restart(), clients)
}

/// Simulates a power loss before the given disk operation of a recovery. Returns an error if a subsequent recovery
/// fails.
fn interrupt((disk, clients): &(SimDisk, Clients), operation: u64) -> Result<(), String> {
    let interrupted = disk.copy();
    interrupted.fail_after(operation);
    if let Err(SimulatedProcessFailure::Lost(lost)) = RECOVERING.run_process(&interrupted, &mut clients.clone(), &[]) {
        return Err(format!("before operation {operation}: {lost}"));
    }
    for seed in 0..3 {
        let left = if seed == 0 { interrupted.copy().restart() } else { interrupted.copy().crash(operation + seed) };
        match NODE.run_process(&left.copy(), &mut clients.clone(), &[]) {
            Err(SimulatedProcessFailure::Stopped(why)) if why.contains("Recover") => {}
            other => {
                return Err(format!("before operation {operation}, seed {seed}: an ordinary start: {other:?}"));
            }
        }
        let next = RECOVERING.run_process(&left, &mut clients.clone(), &[("last", |write| write)]);
        next.map_err(|end| format!("before operation {operation}, seed {seed}: the next recovery: {end:?}"))?;
    }
    Ok(())
}

#[test]
fn recovery_survives_power_loss_at_every_disk_operation() {
    let scene = scene();
    let whole = scene.0.copy();
    RECOVERING.run_process(&whole, &mut scene.1.clone(), &[]).unwrap();
    let operations: Vec<u64> = (0..whole.operations()).step_by(one_in(3)).collect();
    assert!(operations.len() > 15, "{} operations", operations.len());
    let wrong: Vec<_> =
        for_all(&operations, |operation| interrupt(&scene, *operation)).into_iter().filter_map(Result::err).collect();
    assert!(wrong.is_empty(), "{} of {}: {wrong:#?}", wrong.len(), operations.len());
}
