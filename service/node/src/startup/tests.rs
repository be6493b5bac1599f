//! Tests of startup on every disk state that a host might present. Only the scripts are mocked.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use crypto::{
    AesKey, Curve, PublicKey, SigningKey, Zeroizing,
    issue::{self, Validity},
};
use disk::RealDisk;
use governance::{ServiceContext, effects};
use kv::Tx;
use replication::PendingTransaction;
use sandbox::Effect;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::config;

mod checked;
mod earlier;
mod every_byte;
mod power_loss;
mod protected;
mod recovered;
mod simulated;
mod strays;

pub(crate) use protected::Guest;
pub(crate) use simulated::one_in;

pub(crate) const NOW: i64 = 1_750_000_000;

/// The encryption key pair (public, private) that all test members share, because generating one takes as long as a
/// whole test.
pub(crate) static MEMBER_KEY: LazyLock<(String, Zeroizing<String>)> =
    LazyLock::new(|| crypto::wrap::generate_rsa_pair().unwrap());

/// A temporary directory with all the files that a node needs, and the node's configuration.
pub(crate) struct Fixture {
    root: TempDir,
    pub(crate) config: Value,
    /// The only member's signing key, and the private key that decrypts its recovery share.
    pub(crate) member: (SigningKey, Zeroizing<String>),
    /// Whether `--new-service` is given.
    new_service: bool,
    /// Whether `--untrusted-config` is given.
    is_untrusted: bool,
    /// A simulated guest that overrides the guest selected by the configuration.
    pub(crate) guest: Option<attestation::Guest>,
}

/// The content of every file under a directory, except the lock file. Directories map to `None`.
type Image = BTreeMap<PathBuf, Option<Vec<u8>>>;

impl Fixture {
    pub(crate) fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let key = SigningKey::generate(Curve::P384).unwrap();
        let member = issue::self_signed(&key, "CN=member0", &[], Validity { from: NOW, days: 1 }).unwrap();
        fs::write(path("member0.pem"), member.to_pem()).unwrap();
        let (encryption, decryption) = MEMBER_KEY.clone();
        fs::write(path("member0_enc.pem"), encryption).unwrap();
        let mut config = config::example("127.0.0.1:8080", &["iPAddress:127.0.0.1"]);
        config["command"]["service_certificate_file"] = json!(path("service_cert.pem"));
        config["output_files"] = json!({ "node_certificate_file": path("node_cert.pem") });
        config["ledger"] = json!({ "directory": path("chunks/ledger") });
        config["node_state"] = json!({ "directory": path("data/ledger.state") });
        config["snapshots"] = json!({ "directory": path("snapshots") });
        let start = config["command"]["start"].as_object_mut().unwrap();
        let certificate = path("member0.pem");
        let encryption = path("member0_enc.pem");
        start["members"] = json!([{ "certificate_file": certificate, "encryption_public_key_file": encryption }]);
        start.remove("constitution_files");
        Self { root, config, member: (key, decryption), new_service: false, is_untrusted: false, guest: None }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn state(&self, name: &str) -> PathBuf {
        self.path("data/ledger.state").join(name)
    }

    async fn start(&self) -> Result<StartedNode, NodeError> {
        self.start_at(NOW).await
    }

    /// Starts the node with its clock at `now`, in Unix seconds.
    pub(crate) async fn start_at(&self, now: i64) -> Result<StartedNode, NodeError> {
        self.start_with(&|_| Ok(()), now).await
    }

    async fn start_with(&self, check_constitution: ConstitutionCheck<'_>, now: i64) -> Result<StartedNode, NodeError> {
        let config = self.parsed();
        let digest = tokio::task::spawn_blocking(String::new);
        start(self.machine(&config)?, &config, check_constitution, digest, Links::default(), now).await
    }

    /// Starts a node that other nodes can connect to.
    pub(crate) async fn start_linked(
        &self,
        config: Arc<Config>,
        links: Links,
        now: i64,
    ) -> Result<StartedNode, NodeError> {
        let digest = tokio::task::spawn_blocking(String::new);
        start(self.machine(&config)?, &config, &|_| Ok(()), digest, links, now).await
    }

    fn machine(&self, config: &Config) -> Result<Machine, NodeError> {
        let machine = Machine::real(config)?;
        Ok(Machine { guest: self.guest.clone().or(machine.guest), ..machine })
    }

    pub(crate) fn parsed(&self) -> Arc<Config> {
        let config = Config::parse(&self.config.to_string()).unwrap();
        Arc::new(Config { new_service: self.new_service, is_untrusted: self.is_untrusted, ..config })
    }

    /// Starts and stops a node, and returns the service key.
    async fn run(&self) -> PublicKey {
        let started = self.start().await.unwrap();
        started.replica.stop().await.unwrap();
        started.identity.service_key.public().clone()
    }

    /// Attempts a start that must fail, asserts that it changed no files, and returns the error message.
    pub(crate) async fn start_error(&self) -> String {
        let before = self.image();
        let why = self.start().await.map(|_| ()).unwrap_err().to_string();
        let after = self.image();
        let names = before.keys().chain(after.keys());
        let changed: Vec<_> = names.filter(|path| before.get(*path) != after.get(*path)).collect();
        assert!(changed.is_empty(), "{why}\nand yet these were changed: {changed:?}");
        why
    }

    fn image(&self) -> Image {
        let mut image = Image::new();
        let mut left = vec![self.root.path().to_owned()];
        while let Some(path) = left.pop() {
            if path.is_dir() {
                left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
                image.insert(path, None);
            } else if !path.ends_with("lock") {
                let content = fs::read(&path).unwrap();
                image.insert(path, Some(content));
            }
        }
        image
    }

    fn remove(&self, path: &Path) {
        assert!(path.exists(), "{}", path.display());
        if path.is_dir() { fs::remove_dir_all(path).unwrap() } else { fs::remove_file(path).unwrap() }
    }
}

/// Opens the service as a vote would, which gives its member a recovery share.
pub(crate) async fn open_service(started: &StartedNode) {
    let mut tx = Tx::new(started.replica.state());
    for (id, stored) in tx.entries(ledger::tables::MEMBERS_INFO) {
        let mut info: Value = serde_json::from_slice(&stored).unwrap();
        info["status"] = json!("Active");
        tx.put(ledger::tables::MEMBERS_INFO, id, info.to_string());
    }
    let secrets = started.replica.secrets();
    let context = ServiceContext {
        ledger_secret: secrets.latest().unwrap(),
        next_secret: &AesKey::generate().unwrap(),
        share_seed: &[7; 32],
        identity_endorsement: b"{}",
        issuer: &*started.identity,
        now: 0,
    };
    let next = started.identity.service_certificate.to_pem();
    effects::apply(&mut tx, Effect::TransitionServiceToOpen { previous: None, next }, &context).unwrap();
    started.replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
}

#[tokio::test]
async fn rejected_configuration_creates_no_files() {
    let mut fixture = Fixture::new();
    let good = fixture.config.clone();
    let absent = fixture.path("absent");
    for (setting, value) in [
        ("/command/start/members/0/certificate_file", json!(absent)),
        ("/command/start/constitution_files", json!([absent])),
        ("/command/start/service_configuration/recovery_threshold", json!(5)),
        ("/node_data_json_file", json!(absent)),
        ("/service_data_json_file", json!(absent)),
    ] {
        let (section, name) = setting.rsplit_once('/').unwrap();
        fixture.config.pointer_mut(section).unwrap()[name] = Value::Null;
        *fixture.config.pointer_mut(setting).unwrap() = value;
        let why = fixture.start_error().await;
        let full = setting.trim_start_matches('/').replace("members/0", "members[0]").replace('/', ".");
        assert!(setting.ends_with("threshold") || why.starts_with(&full), "{full} is not named: {why}");
        assert!(!fixture.path("data").exists() && !fixture.path("chunks").exists(), "{setting}");
        fixture.config.clone_from(&good);
    }
    fixture.run().await;
}

/// The constitution file may be modified after it is validated and before the service is created. The service must use
/// the validated text, even if it is created after an interrupted start.
#[tokio::test]
async fn service_is_created_with_validated_constitution() {
    let mut fixture = Fixture::new();
    let file = fixture.path("constitution.js");
    fixture.config["command"]["start"]["constitution_files"] = json!([file]);
    let check = |text: &str| {
        fs::write(&file, "another").unwrap();
        if text == "good" { Ok(()) } else { Err(NodeError::Constitution { why: text.to_owned() }) }
    };
    fs::write(&file, "good").unwrap();
    let started = fixture.start_with(&check, NOW).await.unwrap();
    let state = started.replica.state();
    assert_eq!(state.get(ledger::tables::CONSTITUTION, &kv::UNIT_KEY).unwrap().value, r#""good""#);
    started.replica.stop().await.unwrap();
    drop(started.lock);

    for left in [fixture.path("chunks/ledger"), fixture.state("log"), fixture.state("ledger_secrets.sealed")] {
        fixture.remove(&left);
    }
    assert!(matches!(fixture.start_with(&check, NOW).await, Err(NodeError::Constitution { why }) if why == "another"));
}

#[tokio::test]
async fn rejected_restart_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.run().await;
    fixture.config["node_data_json_file"] = json!(fixture.path("absent"));
    assert!(fixture.start_error().await.contains("absent"));
    fixture.config.as_object_mut().unwrap().remove("node_data_json_file");
    fixture.run().await;

    let mut recovered = Fixture::new();
    recovered.config["command"]["start"]["resume"] = json!("recovery");
    recovered.run().await;
    // Changing the configuration afterwards does not change the resume mode.
    recovered.config["command"]["start"]["resume"] = json!("auto");
    assert!(recovered.start_error().await.contains("resume: recovery"));
}

/// If a service key could be reused, the owner of the disk could create a second service with different members under
/// the same certificate.
#[tokio::test]
async fn service_key_creates_only_one_service() {
    let fixture = Fixture::new();
    let founded = fixture.run().await;
    let keys = fs::read(fixture.state("identity.sealed")).unwrap();
    assert_eq!(fixture.run().await, founded, "it resumes");

    fixture.remove(&fixture.path("chunks/ledger"));
    fixture.remove(&fixture.state("log"));
    assert!(fixture.start_error().await.contains("Raft log"));
    // Simulate a start that was interrupted immediately after generating the keys.
    fixture.remove(&fixture.state("ledger_secrets.sealed"));
    assert_ne!(fixture.run().await, founded);
    // The first service's keys are rejected when they are restored next to the new service's ledger.
    fs::write(fixture.state("identity.sealed"), keys).unwrap();
    assert!(fixture.start_error().await.contains("do not match the service in the ledger"));
}

#[tokio::test]
async fn previous_service_files_are_not_overwritten() {
    let fixture = Fixture::new();
    fixture.run().await;
    fixture.remove(&fixture.state("identity.sealed"));
    assert!(fixture.start_error().await.contains("contains a ledger"));
    fixture.remove(&fixture.path("chunks/ledger"));
    assert!(fixture.start_error().await.contains("identity.sealed"));
    fixture.remove(&fixture.state("log"));
    fixture.remove(&fixture.state("sealing.key"));
    assert!(fixture.start_error().await.contains("ledger_secrets.sealed"));

    let fixture = Fixture::new();
    fixture.run().await;
    fixture.remove(&fixture.path("data/ledger.state"));
    assert!(fixture.start_error().await.contains("Recover"));
}

#[tokio::test]
async fn missing_or_outdated_sealed_files_are_rejected_by_name() {
    let fixture = Fixture::new();
    fixture.run().await;
    let yesterday = fs::read(fixture.state("ledger_secrets.sealed")).unwrap();
    fixture.run().await;
    let today = fs::read(fixture.state("ledger_secrets.sealed")).unwrap();

    fs::write(fixture.state("ledger_secrets.sealed"), yesterday).unwrap();
    let why = fixture.start_error().await;
    assert!(why.contains("ledger_secrets.sealed: the file does not match the ledger"), "{why}");
    fixture.remove(&fixture.state("ledger_secrets.sealed"));
    assert!(fixture.start_error().await.contains("ledger_secrets.sealed"));
    fs::write(fixture.state("ledger_secrets.sealed"), today).unwrap();

    let key = fs::read(fixture.state("sealing.key")).unwrap();
    fixture.remove(&fixture.state("sealing.key"));
    assert!(fixture.start_error().await.contains("sealing key"));
    fs::write(fixture.state("sealing.key"), [7; 32]).unwrap();
    assert!(fixture.start_error().await.contains("identity.sealed"));
    fs::write(fixture.state("sealing.key"), key).unwrap();
    fixture.run().await;
}

#[tokio::test]
async fn restarted_node_presents_renewed_certificate() {
    let fixture = Fixture::new();
    let first = fixture.start().await.unwrap();
    first.replica.stop().await.unwrap();
    let identity = first.identity.self_signed.to_pem();
    let node = first.node.certificates.current().self_signed.to_pem();
    assert_eq!(identity, node);
    drop(first.lock);
    // Restart late enough for the first certificate to be due for renewal.
    let again = fixture.start_at(NOW + 61 * 86_400).await.unwrap();
    assert_ne!(again.identity.self_signed.to_pem(), identity);
    assert_eq!(again.node.certificates.current().self_signed.to_pem(), again.identity.self_signed.to_pem());
    assert_eq!(
        fs::read_to_string(fixture.path("node_cert.pem")).unwrap(),
        again.node.certificates.current().self_signed.to_pem()
    );
    again.replica.stop().await.unwrap();
}

#[tokio::test]
async fn state_directory_is_locked_while_node_runs() {
    let fixture = Fixture::new();
    let started = fixture.start().await.unwrap();
    let why = fixture.start().await.map(|_| ()).unwrap_err().to_string();
    assert!(why.contains("locked"), "{why}");
    started.replica.stop().await.unwrap();
}

/// The configuration provides only the initial node data. Afterwards, the members control it.
#[tokio::test]
async fn node_data_set_by_members_survives_restart() {
    let fixture = Fixture::new();
    let started = fixture.start().await.unwrap();
    let id = started.node.node_id.clone();
    let data = |replica: &Replica| {
        let state = replica.state();
        let stored = state.get(ledger::tables::NODES_INFO, id.as_bytes()).unwrap();
        serde_json::from_slice::<Value>(&stored.value).unwrap().get("node_data").cloned()
    };
    assert_eq!(data(&started.replica), None);
    let mut tx = Tx::new(started.replica.state());
    let stored = tx.get(ledger::tables::NODES_INFO, id.as_bytes()).unwrap();
    let mut info: Value = serde_json::from_slice(&stored).unwrap();
    info["node_data"] = json!({"rack": 7});
    tx.put(ledger::tables::NODES_INFO, id.clone(), info.to_string());
    started.replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();
    started.replica.stop().await.unwrap();
    drop(started.lock);
    let again = fixture.start().await.unwrap();
    assert_eq!(data(&again.replica), Some(json!({"rack": 7})));
    again.replica.stop().await.unwrap();
}

/// A node's record is public, so its node data must not contain a private key.
#[tokio::test]
async fn node_data_with_private_key_is_rejected() {
    let mut fixture = Fixture::new();
    let file = fixture.path("data.json");
    let key = SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap();
    fs::write(&file, json!({ "tls": *key }).to_string()).unwrap();
    for is_founded in [false, true] {
        fixture.config["node_data_json_file"] = json!(file);
        let why = fixture.start_error().await;
        assert!(why.contains("node_data_json_file") && why.contains("(PEM) in tls"), "founded {is_founded}: {why}");
        fixture.config.as_object_mut().unwrap().remove("node_data_json_file");
        fixture.run().await;
    }
}
