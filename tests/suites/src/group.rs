//! A multi-node service that runs on the local machine.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::{Api, Consortium, KeyFolder, Node, Result, Settings, action};

/// Timeout for each step of a join, long enough for a service with a large state.
const JOIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Polling interval. Each poll opens a new connection, so a shorter interval would keep a CPU busy.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time allowed for the final step of a Raft membership change. `/node/consensus` lists the new voters from the first
/// step. Until the final step, however, the service also needs a majority of the previous voters, which may be the
/// primary alone.
const MEMBERSHIP_CHANGE_DELAY: Duration = Duration::from_millis(500);

/// The running nodes of a service, together with its consortium.
pub struct Group {
    directory: PathBuf,
    keys: PathBuf,
    pub consortium: Consortium,
    /// The running nodes, each paired with its node ID.
    pub nodes: Vec<(String, Node)>,
    /// Number of nodes started so far, including stopped nodes.
    count: usize,
}

impl Group {
    /// Creates and opens a single-node service.
    ///
    /// # Errors
    /// If the node does not start, or rejects a request.
    pub async fn create(directory: &Path, keys: &KeyFolder) -> Result<Self> {
        let mut node = Node::prepare(&directory.join("node-0"), keys.path(), Settings::on_free_port()?)?;
        node.start().await?;
        Consortium::from_keys(keys)?.activate_and_open(&node).await?;
        Self::from_node(directory, keys, node).await
    }

    /// Creates a group from the only node of an open service. Nodes that join later are placed under `directory`.
    ///
    /// # Errors
    /// If the node does not respond.
    pub async fn from_node(directory: &Path, keys: &KeyFolder, node: Node) -> Result<Self> {
        let consortium = Consortium::from_keys(keys)?;
        let nodes = vec![(fetch_node_id(&node).await?, node)];
        Ok(Self { directory: directory.to_path_buf(), keys: keys.path().to_path_buf(), consortium, nodes, count: 1 })
    }

    /// Writes a node configuration with the given settings, for example to change the node's address.
    ///
    /// # Errors
    /// If a file system operation fails.
    pub fn prepare(&self, directory: &Path, settings: Settings) -> Result<Node> {
        Node::prepare(directory, &self.keys, settings)
    }

    /// Starts a new node that sends a join request to the first running node.
    fn spawn_joining_node(&mut self, settings: Settings) -> Result<Node> {
        let (_, known) = self.nodes.first().ok_or("no node runs")?;
        let target = known.url().trim_start_matches("https://").to_owned();
        let directory = self.directory.join(format!("node-{}", self.count));
        let settings = Settings { join: Some(target), ..settings };
        let mut node = self.prepare(&directory, settings)?;
        std::fs::copy(known.service_certificate(), node.service_certificate())?;
        node.spawn()?;
        self.count += 1;
        Ok(node)
    }

    /// Waits until the service has recorded a join request from `node`, and returns the node's ID. `earlier` is the ID
    /// of another pending node to ignore.
    async fn wait_for_pending_node(&self, node: &mut Node, earlier: Option<&str>) -> Result<String> {
        let (_, known) = self.nodes.first().ok_or("no node runs")?;
        let api = known.api(None)?;
        let started = Instant::now();
        loop {
            if let Some(id) = find_pending_node(&api).await.filter(|id| Some(id.as_str()) != earlier) {
                return Ok(id);
            }
            check_join_progress(node, started)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts a new node and has the members vote to trust it. Returns the time from the last vote until the node
    /// responds.
    ///
    /// # Errors
    /// If the node exits, or the join times out.
    pub async fn join(&mut self) -> Result<Duration> {
        let mut node = self.spawn_joining_node(Settings::on_free_port()?)?;
        let pending = self.wait_for_pending_node(&mut node, None).await?;
        self.admit(node, pending).await
    }

    /// Like [`Self::join`], but the node that received the join request is down while the new node is admitted.
    ///
    /// # Errors
    /// See [`Self::join`].
    pub async fn join_with_target_down(&mut self) -> Result<()> {
        let mut node = self.spawn_joining_node(Settings::on_free_port()?)?;
        let pending = self.wait_for_pending_node(&mut node, None).await?;
        let (id, mut asked) = self.nodes.remove(0);
        asked.kill()?;
        self.admit(node, pending).await?;
        asked.start().await?;
        self.nodes.insert(0, (id, asked));
        Ok(())
    }

    async fn admit(&mut self, mut node: Node, pending: String) -> Result<Duration> {
        let (_, known) = self.nodes.first().ok_or("no node runs")?;
        self.consortium.pass(&known.api(None)?, &[trust_node_action(&pending)]).await?;
        let started = Instant::now();
        while !node.api(None)?.get("/node/ready/app").await.is_ok_and(|answer| answer.status == 204) {
            check_join_progress(&mut node, started)?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.nodes.push((pending, node));
        Ok(started.elapsed())
    }

    /// Starts a node that requests to join, simulates the loss of its disk, and has it repeat the request with a new
    /// key. The members then reject the node.
    ///
    /// # Errors
    /// See [`Self::join`].
    pub async fn reject_rejoining_node(&mut self) -> Result<()> {
        let mut node = self.spawn_joining_node(Settings::on_free_port()?)?;
        let lost = self.wait_for_pending_node(&mut node, None).await?;
        node.kill()?;
        let mut again = self.spawn_joining_node(node.settings().clone())?;
        let refused = self.wait_for_pending_node(&mut again, Some(&lost)).await?;
        again.kill()?;
        self.remove_node(&refused).await
    }

    /// Returns the index of the primary in `nodes`.
    ///
    /// # Errors
    /// If no node reports a primary before the timeout.
    pub async fn primary(&self) -> Result<usize> {
        let started = Instant::now();
        while started.elapsed() < JOIN_TIMEOUT {
            for (_, node) in &self.nodes {
                let Ok(answer) = node.api(None)?.get("/node/network").await else {
                    continue;
                };
                let primary = answer.json()?["primary_id"].take();
                if let Some(index) = self.nodes.iter().position(|(id, _)| primary == id.as_str()) {
                    return Ok(index);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err("no node knows a primary".into())
    }

    /// Waits until every node is a Raft voter. Until then, the service cannot survive the loss of its primary.
    ///
    /// # Errors
    /// If the wait times out.
    pub async fn wait_until_voting(&self) -> Result<()> {
        let started = Instant::now();
        while started.elapsed() < JOIN_TIMEOUT {
            let (_, primary) = self.nodes.get(self.primary().await?).ok_or("the primary has ended")?;
            let seen = primary.api(None)?.get("/node/consensus").await?.json()?;
            let voters = seen.pointer("/details/configs/0/nodes").and_then(Value::as_object);
            if voters.is_some_and(|voters| voters.len() == self.nodes.len()) {
                tokio::time::sleep(MEMBERSHIP_CHANGE_DELAY).await;
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("some nodes do not vote after {JOIN_TIMEOUT:?}").into())
    }

    /// Kills the node at `index` with SIGKILL, and returns its node ID.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn kill(&mut self, index: usize) -> Result<String> {
        let (id, mut node) = self.nodes.remove(index);
        node.kill()?;
        Ok(id)
    }

    /// Votes to remove a lost node from the service.
    ///
    /// # Errors
    /// If the service rejects a request.
    pub async fn remove_node(&self, id: &str) -> Result<()> {
        let (_, known) = self.nodes.first().ok_or("no node runs")?;
        self.consortium.pass(&known.api(None)?, &[action("remove_node", &json!({"node_id": id}))]).await.map(drop)
    }
}

/// Builds the `transition_node_to_trusted` action for the node with this ID.
#[must_use]
pub fn trust_node_action(id: &str) -> Value {
    let from = time::OffsetDateTime::now_utc() - time::Duration::DAY;
    let from = format!("{:02}{:02}{:02}000000Z", from.year().rem_euclid(100), u8::from(from.month()), from.day());
    let arguments = json!({"node_id": id, "valid_from": from, "validity_period_days": 365});
    action("transition_node_to_trusted", &arguments)
}

async fn fetch_node_id(node: &Node) -> Result<String> {
    let state = node.api(None)?.get("/node/state").await?.expect_status(200)?.json()?;
    Ok(state["node_id"].as_str().ok_or("the node has no id")?.to_owned())
}

/// Returns the ID of a node whose join request is pending, if there is one.
async fn find_pending_node(api: &Api) -> Option<String> {
    let nodes = api.get("/node/network/nodes").await.ok()?.json().ok()?;
    let waits = nodes["nodes"].as_array()?.iter().find(|node| node["status"] == "Pending")?;
    waits["node_id"].as_str().map(str::to_owned)
}

fn check_join_progress(node: &mut Node, started: Instant) -> Result<()> {
    if node.has_exited()? {
        return Err(format!("the node ended instead of joining:\n{}", node.log_tail()).into());
    }
    if started.elapsed() > JOIN_TIMEOUT {
        return Err(format!("the node has not joined after {JOIN_TIMEOUT:?}:\n{}", node.log_tail()).into());
    }
    Ok(())
}
