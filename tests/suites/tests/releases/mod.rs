//! Tests that released tokens, secrets and certificates are usable, and that key releases can be stopped.

mod authority;
mod budgets;
mod clouds;
mod relying_parties;
mod software;
mod terms;
mod tokens;
mod withdrawal;

use serde_json::Value;
use suites::{CleanRoom, Consortium, KeyFolder, Node, Result, Settings, action, scratch};

/// ID of the contract under which this suite's key releases happen.
const CONTRACT: &str = "joint";

/// An open service with a contract and a clean room that satisfies the contract's policy.
struct ReleaseFixture {
    node: Node,
    consortium: Consortium,
    room: CleanRoom,
}

impl ReleaseFixture {
    async fn prepare(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        // All test clean rooms present the same evidence, so raise the rate limit to avoid throttling them.
        let settings = Settings { releases_per_second: Some(1_000_000), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        node.start().await?;
        consortium.activate_and_open(&node).await?;
        let room = CleanRoom::genuine()?;
        room.admit(&consortium, &node, CONTRACT).await?;
        Ok(Self { node, consortium, room })
    }

    async fn vote(&self, name: &str, args: &Value) -> Result<()> {
        self.consortium.pass(&self.node.api(None)?, &[action(name, args)]).await.map(drop)
    }

    /// Generates the OIDC issuer key that the members approved.
    async fn generate_issuer_key(&self) -> Result<Value> {
        let member = self.node.api(Some(self.consortium.first()))?;
        member.post("/app/oidc/generateSigningKey").await?.expect_status(200)?.json()
    }
}
