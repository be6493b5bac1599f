//! Sets up the services that the benchmarks measure.

use std::path::PathBuf;

use serde_json::{Value, json};
use suites::{Api, CleanRoom, Consortium, Group, KeyFolder, Node, Result, Settings, action};

use crate::load::{Request, Target};
use crate::options::Options;

/// The path of the contract that the read benchmarks request.
pub const CONTRACT_PATH: &str = "/app/contracts/bench";
/// The contract under which [`Service::admit_clean_room`] admits a clean room.
pub const ROOM_CONTRACT: &str = "joint";
pub const CLUSTER_SIZE: usize = 3;
/// Text length that results in a contract of about 1 KiB.
pub const TEXT_LENGTH: usize = 960;

/// Returns a contract of about 1 KiB.
pub fn contract() -> Value {
    json!({"data": {"text": "x".repeat(TEXT_LENGTH)}})
}

/// The options, the scratch directory and the members' keys of one run.
pub struct Bench {
    pub options: Options,
    pub directory: PathBuf,
    pub keys: KeyFolder,
}

impl Bench {
    /// Returns the state size for the recovery and join benchmarks, which is about 1024 MiB per million transactions.
    pub fn state_mebibytes(&self) -> u32 {
        self.options.transactions.div_ceil(977)
    }

    /// Prepares a new service in the directory `name`, without starting it.
    pub fn prepare(&self, name: &str, settings: Settings) -> Result<Service> {
        let node = Node::prepare(&self.directory.join(name), self.keys.path(), settings)?;
        Ok(Service { node, consortium: Consortium::from_keys(&self.keys)? })
    }

    /// Starts and opens a service with default settings.
    pub async fn open(&self, name: &str) -> Result<Service> {
        self.prepare(name, Settings::on_free_port()?)?.open().await
    }

    /// Starts and opens a service that does not limit the rate of key releases.
    pub async fn open_unlimited(&self, name: &str) -> Result<Service> {
        self.prepare(name, Settings { releases_per_second: Some(u32::MAX), ..Settings::on_free_port()? })?.open().await
    }

    /// Starts and opens a service with `size` nodes.
    pub async fn cluster(&self, name: &str, size: usize) -> Result<Group> {
        let mut group = Group::create(&self.directory.join(name), &self.keys).await?;
        while group.nodes.len() < size {
            group.join().await?;
        }
        Ok(group)
    }
}

/// A service with one node. Its clients authenticate as the first member.
pub struct Service {
    pub node: Node,
    pub consortium: Consortium,
}

impl Service {
    pub async fn open(mut self) -> Result<Self> {
        self.node.start().await?;
        self.consortium.activate_and_open(&self.node).await?;
        Ok(self)
    }

    pub fn api(&self) -> Result<Api> {
        self.node.api(Some(self.consortium.first()))
    }

    pub fn target(&self) -> Target {
        Target::node(&self.node, self.consortium.first())
    }

    /// Has the members accept a proposal.
    pub async fn pass(&self, actions: &[Value]) -> Result<String> {
        self.consortium.pass(&self.node.api(None)?, actions).await
    }

    /// Creates the contract at [`CONTRACT_PATH`].
    pub async fn store_contract(&self) -> Result<()> {
        self.api()?.put(CONTRACT_PATH, &contract()).await?.expect_status(200).map(drop)
    }

    /// Creates exactly `count` further contracts.
    pub fn write_contracts(&self, connections: u32, count: u32) -> Result<()> {
        self.target().fill(connections, count, &Request::write(contract()))
    }

    /// Admits a clean room, and enables the issuer of its tokens. Returns the clean room and the issuer's URL.
    pub async fn admit_clean_room(&self) -> Result<(CleanRoom, String)> {
        let room = CleanRoom::genuine()?;
        room.admit(&self.consortium, &self.node, ROOM_CONTRACT).await?;
        let issuer = format!("{}/app/oidc", self.node.url());
        let enable = action("enable_oidc_issuer", &json!({"kid": "key"}));
        self.pass(&[enable, action("set_oidc_issuer_url", &json!({"issuer_url": issuer}))]).await?;
        self.api()?.post("/app/oidc/generateSigningKey").await?.expect_status(200)?;
        Ok((room, issuer))
    }
}
