//! A strict service that one founder creates and that other members join later.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::{
    API_VERSION, Api, ApiResponse, Consortium, Member, Node, Result, Settings, action, copy_directory, scratch,
    wait_until_recovered,
};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// A recovery key pair, in PEM.
#[derive(Clone)]
pub(crate) struct RecoveryKey {
    pub(crate) public: String,
    pub(crate) private: String,
}

impl RecoveryKey {
    pub(crate) fn generate() -> Result<Self> {
        let (public, private) = crypto::wrap::generate_rsa_pair()?;
        let private = private.to_string();
        Ok(Self { public, private })
    }

    pub(crate) fn digest(&self) -> Result<String> {
        let key = crypto::PeerPublicKey::from_pem(&self.public)?;
        Ok(hex::encode(crypto::sha256(key.spki_der())))
    }
}

/// The service and its active members. The founder is the first member.
pub(crate) struct Founded {
    pub(crate) directory: PathBuf,
    pub(crate) node: Node,
    pub(crate) consortium: Consortium,
    /// Number of names that [`Self::unique`] has returned.
    names: usize,
}

impl Founded {
    /// Starts the service and activates the founder, without opening the service.
    pub(crate) async fn start(name: &str, key: &RecoveryKey) -> Result<Self> {
        Self::start_in(scratch(name)?, key, Vec::new(), "auto").await
    }

    /// Like [`Self::start`], but runs every node through `launcher`, such as a simulated guest.
    pub(crate) async fn start_in(
        directory: PathBuf,
        key: &RecoveryKey,
        launcher: Vec<OsString>,
        resume: &'static str,
    ) -> Result<Self> {
        let founder = Member::create(&directory, "founder")?;
        let key_file = directory.join("founder_enc_pubk.pem");
        std::fs::write(&key_file, &key.public)?;
        let settings = Settings { recovery_threshold: 0, resume: Some(resume), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), &directory, settings)?;
        let file = node.directory().join("node.json");
        let mut config: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        config["command"]["start"]["strict"] = true.into();
        config["command"]["start"]["members"] =
            json!([{"certificate_file": founder.certificate_file, "encryption_public_key_file": key_file}]);
        std::fs::write(&file, config.to_string())?;
        node.set_launcher(launcher);
        node.start().await?;
        let consortium = Consortium { members: vec![founder] };
        let service = Self { directory, node, consortium, names: 0 };
        let confirmation = json!({"recoveryKey": key.digest()?});
        let activated = service.acknowledge(service.consortium.first(), confirmation).await?;
        activated.expect_status(204)?;
        Ok(service)
    }

    pub(crate) async fn open(name: &str, key: &RecoveryKey) -> Result<Self> {
        let service = Self::start(name, key).await?;
        service.consortium.open(&service.node).await?;
        Ok(service)
    }

    pub(crate) fn unique(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}-{}", self.names)
    }

    pub(crate) fn api(&self) -> Result<Api> {
        self.node.api(Some(self.consortium.first()))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.api()?.get(path).await?.expect_status(200)?.json()
    }

    pub(crate) async fn pass(&self, actions: &[Value]) -> Result<()> {
        self.consortium.pass(&self.api()?, actions).await.map(drop)
    }

    pub(crate) async fn threshold(&self) -> Result<usize> {
        let info = self.get(&format!("/gov/service/info?{API_VERSION}")).await?;
        let threshold = info["configuration"]["recoveryThreshold"].as_u64();
        Ok(usize::try_from(threshold.ok_or("no threshold")?)?)
    }

    /// Returns the events of the custody chain.
    pub(crate) async fn events(&self) -> Result<Vec<Value>> {
        let page = self.get("/node/custody").await?;
        let event = |entry: &Value| {
            let record: Value = serde_json::from_str(entry["record"].as_str().ok_or("no record")?)?;
            Ok(record["event"].clone())
        };
        page["entries"].as_array().ok_or("no entries")?.iter().map(event).collect()
    }

    /// Admits a member with a recovery key, without activating it.
    pub(crate) async fn invite(&mut self, key: &RecoveryKey) -> Result<Member> {
        let name = self.unique("member");
        let member = Member::create(&self.directory, &name)?;
        let certificate = std::fs::read_to_string(&member.certificate_file)?;
        let arguments = json!({"cert": certificate, "encryption_pub_key": key.public});
        self.pass(&[action("set_member", &arguments)]).await?;
        Ok(member)
    }

    /// Acknowledges the state with the additional fields in `confirmation`.
    pub(crate) async fn acknowledge(&self, member: &Member, mut confirmation: Value) -> Result<ApiResponse> {
        let api = self.api()?;
        let path = format!("/gov/members/state-digests/{}", member.id);
        let request = member.sign("state_digest", None, b"")?;
        let digest = api.post_signed(&format!("{path}:update?{API_VERSION}"), request).await?;
        confirmation["stateDigest"] = digest.expect_status(200)?.json()?["stateDigest"].take();
        let request = member.sign("ack", None, confirmation.to_string().as_bytes())?;
        api.post_signed(&format!("{path}:ack?{API_VERSION}"), request).await
    }

    pub(crate) async fn join(&mut self, key: &RecoveryKey) -> Result<()> {
        let member = self.invite(key).await?;
        let confirmation = json!({"recoveryKey": key.digest()?});
        self.acknowledge(&member, confirmation).await?.expect_status(204)?;
        self.consortium.members.push(member);
        Ok(())
    }

    /// Replaces the certificate and the recovery key of the member at `index`.
    pub(crate) async fn renew(&mut self, index: usize, key: &RecoveryKey) -> Result<()> {
        let name = self.unique("renewed");
        let old = &self.consortium.members[index];
        let mut new = Member::create(&self.directory, &name)?;
        new.id.clone_from(&old.id);
        let path = format!("/gov/members/keys/{}", old.id);
        let change = self.get(&format!("{path}?{API_VERSION}")).await?["change"].as_u64();
        let statement = json!({
            "memberId": old.id,
            "service": crypto::Certificate::from_pem(&self.node.identity()?)?.public_key()?.id(),
            "change": change.ok_or("no change number")? + 1,
            "certificate": std::fs::read_to_string(&new.certificate_file)?,
            "encryptionKey": key.public,
        });
        let proof = new.sign("certificate", None, statement.to_string().as_bytes())?;
        let request = old.sign("certificate", None, &proof)?;
        let path = format!("{path}:renew?{API_VERSION}");
        self.api()?.post_signed(&path, request).await?.expect_status(200)?;
        self.consortium.members[index] = new;
        Ok(())
    }

    /// Copies the node's directory while the node runs, as its host can.
    pub(crate) fn copy_disk(&mut self) -> Result<Node> {
        let name = self.unique("disk");
        copy_disk(&self.node, &self.directory.join(name))
    }

    /// Stops the node, and starts to recover the service on a new node. Returns the lost node.
    pub(crate) async fn begin_recovery(&mut self) -> Result<Node> {
        self.node.stop().await?;
        let name = self.unique("recovered");
        let earlier = self.node.identity()?;
        let settings = Settings::on_free_port()?;
        let mut node = Node::for_recovery(&self.directory.join(name), &self.node.ledger(), &earlier, settings)?;
        node.set_launcher(self.node.launcher());
        node.start().await?;
        self.consortium.approve_recovery(&node, &earlier).await?;
        Ok(std::mem::replace(&mut self.node, node))
    }

    /// Submits recovery shares until the service opens. `keys` are the keys for which the members' shares were issued.
    pub(crate) async fn complete_recovery(&self, keys: &[&RecoveryKey]) -> Result<()> {
        let api = self.api()?;
        for (index, key) in keys.iter().enumerate().take(self.threshold().await?) {
            let id = &self.consortium.members[index].id;
            let share = self.get(&format!("/gov/recovery/encrypted-shares/{id}?{API_VERSION}")).await?;
            let share = STANDARD.decode(share["encryptedShare"].as_str().ok_or("no share")?)?;
            let share = crypto::wrap::rsa_oaep_decrypt(&key.private, &share)?;
            self.consortium.submit_share(&api, index, &share).await?.expect_status(200)?;
        }
        wait_until_recovered(&self.node).await?;
        // An acknowledgement would also start the epoch, so check first that the node does that by itself.
        let started = Instant::now();
        while !self.is_epoch_current().await? {
            assert!(started.elapsed() < PATIENCE, "no epoch lists the renewed keys");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.consortium.activate(&api).await
    }

    async fn is_epoch_current(&self) -> Result<bool> {
        let events = self.events().await?;
        let epoch = events.iter().rfind(|event| event["kind"] == "epoch").ok_or("no epoch")?;
        let confirmations = self.get("/node/custody").await?["confirmations"].take();
        let holders = epoch["holders"].as_array().ok_or("no holders")?;
        Ok(holders.iter().all(|holder| {
            let confirmed = &confirmations[holder["member"].as_str().unwrap_or_default()]["recoveryKey"];
            confirmed.is_null() || *confirmed == holder["key"]
        }))
    }
}

/// Copies a running node's directory, and prepares the copy on a port of its own.
pub(crate) fn copy_disk(node: &Node, directory: &Path) -> Result<Node> {
    node.run_while_suspended(|| copy_directory(node.directory(), directory))?;
    let settings = Settings::on_free_port()?;
    move_port(&directory.join("node.json"), node.port(), settings.port)?;
    let mut copy = Node::from_directory(directory, settings);
    copy.set_launcher(node.launcher());
    Ok(copy)
}

fn move_port(config: &Path, from: u16, to: u16) -> Result<()> {
    let text = std::fs::read_to_string(config)?;
    Ok(std::fs::write(config, text.replace(&format!(":{from}\""), &format!(":{to}\"")))?)
}
