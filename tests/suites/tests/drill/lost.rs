//! A service whose machine has been lost. The fixture is built once in each process, and each test recovers its own copy.

use std::path::{Path, PathBuf};

use serde_json::json;
use suites::{
    Api, Consortium, KeyFolder, Node, ReadableState, Result, Settings, World, action, cgs, copy_directory, scratch,
};
use tokio::sync::OnceCell;

use crate::sidecar::place::Sidecar;

/// ID of the contract that the clean room runs under.
pub(crate) const CONTRACT: &str = "c";
/// ID of a contract that limits the number of key releases.
const LIMITED: &str = "limited";
const ISSUER: &str = "https://tokens.example/cgs";
pub(crate) const SECRET: &str = "key of the data set";
/// A chunk size small enough to produce several complete chunks.
const CHUNK: &str = "60KB";

static LOST: OnceCell<LostService> = OnceCell::const_new();

/// The remains of a lost service: copies of its ledger, and the files held by its members and relying parties.
pub(crate) struct LostService {
    directory: PathBuf,
    pub(crate) keys: KeyFolder,
    /// The members and the clean room. The node is stopped and its directory has been deleted.
    pub(crate) world: World,
    pub(crate) identity: String,
    /// The responses to all member reads, recorded before the service was lost.
    state: ReadableState,
    secret_id: String,
}

/// Returns the lost-service fixture, building it on first use.
pub(crate) async fn lost_service() -> Result<&'static LostService> {
    LOST.get_or_try_init(LostService::create).await
}

/// Has the members accept a contract that limits key releases, and stores a secret for it.
async fn agree_on_limits(world: &World) -> Result<()> {
    let member = world.member()?;
    let path = format!("/app/contracts/{LIMITED}");
    let parties: Vec<&str> = world.consortium.members.iter().map(|member| member.id.as_str()).collect();
    let terms = json!({"parties": parties, "limits": [{"kind": "secret", "most": 2}]});
    member.put(&path, &json!({"data": "text", "terms": terms})).await?.expect_status(200)?;
    let contract = member.post(&path).await?.expect_status(200)?.json()?;
    let claims = json!({"x-ms-sevsnpvm-hostdata": world.room.host_data});
    world
        .pass(&[
            action("set_contract", &json!({"contractId": LIMITED, "contract": contract})),
            action("set_clean_room_policy", &json!({"contractId": LIMITED, "type": "add", "claims": claims})),
        ])
        .await?;
    member.put(&format!("{path}/secrets/key"), &json!({"value": SECRET})).await?.expect_status(200).map(drop)
}

impl LostService {
    async fn create() -> Result<Self> {
        let directory = scratch("drill-lost")?;
        let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
        let settings = Settings { recovery_threshold: 2, chunk_size: CHUNK.to_owned(), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        node.start().await?;
        let mut world = World::from_node(node, &keys).await?;
        world.pass(&[action("set_oidc_issuer_url", &json!({"issuer_url": ISSUER}))]).await?;
        world.generate_keys().await?;
        agree_on_limits(&world).await?;
        world.node.run_while_suspended(|| copy_directory(&world.node.ledger(), &directory.join("cut")))?;

        let member = world.member()?;
        let stored = member.put(&format!("/app/contracts/{CONTRACT}/secrets/key"), &json!({"value": SECRET})).await?;
        let secret_id = stored.expect_status(200)?.json()?["secretId"].as_str().unwrap_or_default().to_owned();
        let sidecar = Sidecar::start(&world.node, "sidecar", &["--contract", CONTRACT])?;
        assert_eq!(sidecar.post(&format!("/secrets/{secret_id}"))?.json(200)?, json!({"value": SECRET}));
        std::fs::write(directory.join("sidecar.pin"), sidecar.stop()?.1)?;
        let keys_of_issuer = member.get("/app/oidc/keys").await?.expect_status(200)?.body;
        std::fs::write(directory.join("issuer.json"), keys_of_issuer)?;
        let state = ReadableState::read(&member).await?;
        for member in &world.consortium.members {
            let profiles = directory.join("profiles").join(&member.name);
            world.node.log_in(&profiles, "service", member, &[])?.expect_success("cgs login")?;
            cgs(&profiles, &["contract", "list"])?.expect_success("cgs contract list")?;
        }
        let backup = directory.join("backup").display().to_string();
        let keeper = directory.join("profiles").join(&world.consortium.first().name);
        cgs(&keeper, &["service", "backup", &backup])?.expect_success("cgs service backup")?;
        let identity = world.node.identity()?;
        world.node.kill()?;
        std::fs::remove_dir_all(world.node.directory())?;
        Ok(Self { directory, keys, world, identity, state, secret_id })
    }

    /// Returns the directory that `cgs service backup` wrote before the machine was lost.
    pub(crate) fn backup(&self) -> PathBuf {
        self.directory.join("backup")
    }

    pub(crate) fn ledger(&self) -> PathBuf {
        self.backup().join("ledger")
    }

    /// Returns the directory with a ledger copy that lacks the last transactions.
    pub(crate) fn truncated_ledger(&self) -> PathBuf {
        self.directory.join("cut")
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.backup().join("snapshots")
    }

    /// Prepares a recovering node with a different host name and port, in a new directory that contains only a copy of
    /// `ledger`.
    pub(crate) fn prepare(&self, name: &str, ledger: &Path) -> Result<Node> {
        let settings =
            Settings { host: "localhost".to_owned(), chunk_size: CHUNK.to_owned(), ..Settings::on_free_port()? };
        Node::for_recovery(&scratch(name)?, ledger, &self.identity, settings)
    }

    /// Prepares a node as [`Self::prepare`] does, and starts it.
    pub(crate) async fn start(&self, name: &str, ledger: &Path) -> Result<Node> {
        let mut node = self.prepare(name, ledger)?;
        node.start().await?;
        Ok(node)
    }

    /// Performs every member's recovery steps on `node`.
    pub(crate) async fn recover(&self, node: &Node) -> Result<()> {
        self.world.consortium.recover(node, &self.keys, &self.identity).await
    }

    /// Creates an HTTP client that authenticates as the first member.
    pub(crate) fn member(&self, node: &Node) -> Result<Api> {
        node.api(Some(self.world.consortium.first()))
    }

    pub(crate) fn consortium(&self) -> &Consortium {
        &self.world.consortium
    }

    /// Checks that all data was recovered, that clean rooms receive the same secret, and that relying parties are
    /// unaffected by the recovery.
    pub(crate) async fn check_all(&self, node: &Node) -> Result<()> {
        self.check_all_except(node, &[]).await
    }

    /// Like [`Self::check_all`], but skips the requests in `changed`, whose responses are expected to differ.
    pub(crate) async fn check_all_except(&self, node: &Node, changed: &[&str]) -> Result<()> {
        // Also skip the status of the contract that limits key releases. It changes because that contract releases
        // nothing after a recovery until the members have confirmed the recovery.
        let limited = format!("POST /app/contracts/{LIMITED}/runtimeoptions/execution/status");
        let changed = [changed, &[&limited]].concat();
        let differences = self.state.differences(&self.member(node)?, &changed).await?;
        assert!(differences.is_empty(), "{}", differences.join("\n"));
        assert!(self.state.success_count() >= 25, "only {} responses are compared", self.state.success_count());
        assert_eq!(self.secret(node).await?, SECRET);
        self.check_token(node).await
    }

    pub(crate) async fn secret(&self, node: &Node) -> Result<String> {
        let room = &self.world.room;
        let path = format!("/app/contracts/{CONTRACT}/secrets/{}", self.secret_id);
        let answer = node.api(None)?.post_json(&path, &room.request()).await?;
        room.unwrap(&answer.expect_status(200)?)
    }

    /// Requests the secret of the contract that limits key releases. Returns the secret, or the error code if the
    /// request is rejected.
    pub(crate) async fn limited_secret(&self, node: &Node) -> Result<String> {
        let path = format!("/app/contracts/{LIMITED}/secrets/{}", self.secret_id);
        let answer = node.api(None)?.post_json(&path, &self.world.room.request()).await?;
        if answer.status == 200 {
            return self.world.room.unwrap(&answer);
        }
        Ok(answer.json()?["error"]["code"].as_str().unwrap_or_default().to_owned())
    }

    /// Requests a token, and verifies it with the keys that the issuer published before the recovery.
    async fn check_token(&self, node: &Node) -> Result<()> {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs();
        let times = format!("iat={now}&nbf={now}&exp={}", now + 300);
        let path = format!("/app/contracts/{CONTRACT}/oauth/token?{times}&jti=1&sub={CONTRACT}&tid=t&aud=api");
        let room = &self.world.room;
        let token = room.unwrap(&node.api(None)?.post_json(&path, &room.request()).await?.expect_status(200)?)?;
        let file = node.directory().join("token");
        std::fs::write(&file, token)?;
        let mut command = std::process::Command::new(suites::python());
        command.arg(suites::repository().join("tests/interop/id_token.py")).arg(file);
        command.arg(self.directory.join("issuer.json")).args([ISSUER, "api", CONTRACT]);
        suites::run(&mut command)?.expect_success("id_token.py").map(drop)
    }

    /// Starts a new sidecar with the previous settings, changing only the service URL, and checks that it receives the
    /// secret.
    pub(crate) fn check_sidecar(&self, node: &Node) -> Result<()> {
        let certificate = node.directory().join("sidecar_service_cert.pem");
        std::fs::write(&certificate, &self.identity)?;
        let [certificate, pin] =
            [certificate, self.directory.join("sidecar.pin")].map(|file| file.display().to_string());
        let settings = ["--contract", CONTRACT, "--service-cert", &certificate, "--pin", &pin];
        let sidecar = Sidecar::start(node, "sidecar", &settings)?;
        assert_eq!(sidecar.post(&format!("/secrets/{}", self.secret_id))?.json(200)?, json!({"value": SECRET}));
        Ok(())
    }

    /// Copies each member's profile directory into `directory`, and returns the new paths.
    pub(crate) fn copy_profiles(&self, directory: &Path) -> Result<Vec<PathBuf>> {
        let copy = |name: &str| {
            let copy = directory.join("profiles").join(name);
            copy_directory(&self.directory.join("profiles").join(name), &copy)?;
            Ok(copy)
        };
        self.world.consortium.members.iter().map(|member| copy(&member.name)).collect()
    }
}
