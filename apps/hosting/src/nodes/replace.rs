//! Replaces one node with another, step by step.

use std::time::{Duration, Instant};

use attestation::{Trail, snp::Report};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{
    Action, Ballot, ClientError, Connection, Identity, NODES_INTERVAL, NodeRecord, Proposal, ProposalState, Service,
    Witnesses,
};
use itertools::Itertools;
use protocol::{JsonFields as _, api::SnpPolicy, handover::WaitingSuccessor, nodes::NodeStatus};
use serde_json::Value;
use tasks::{
    error::{Result, TaskError, bail, usage},
    hint::Hint,
    note, short,
};

use super::{
    handover,
    health::{NodeHealth, health},
    lookup::{self, addresses},
    node_changes::NodeChange,
    validity::ValidityArgs,
};
use crate::{ActiveProfile, proposals};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long to tolerate an unavailable service, for example while the primary changes.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The nodes and software that a replacement concerns. Nodes are given by ID, ID prefix or address.
#[derive(Debug, Clone, Copy)]
pub struct ReplacementRequest<'a> {
    pub old: &'a str,
    /// The new node, or `None` for the pending node or the next node to join.
    pub new: Option<&'a str>,
    /// A launch measurement to add to the join policy first, as lowercase hex.
    pub measurement: Option<&'a str>,
}

/// The node that replaces the old one.
#[derive(Debug)]
pub enum Newcomer {
    /// A node with this ID has joined. `None` if a previous run already retired the old node and `--with` was not given.
    Joined(Option<String>),
    /// A successor is waiting. Continue with [`handover::approve_and_follow`] instead of [`Replacement::remove`].
    Successor(Box<WaitingSuccessor>),
}

/// The two steps of a replacement: [`Self::add`] and then [`Self::remove`]. Each step can be repeated after an
/// interruption. Use a new connection for the second step, so that it knows the new node's address.
pub struct Replacement<'a, D> {
    service: &'a Service,
    profile: ActiveProfile<'a>,
    describe: D,
}

impl<'a, D: AsyncFn(Proposal) -> Result<String>> Replacement<'a, D> {
    /// `describe` words the state of a proposal for the note that follows the caller's vote.
    pub fn new(service: &'a Service, profile: ActiveProfile<'a>, describe: D) -> Self {
        Self { service, profile, describe }
    }

    /// Adds the new node unless it is a successor, and returns it with the old node's record. The same proposal retires
    /// an old node that does not respond.
    pub async fn add(&self, request: ReplacementRequest<'_>) -> Result<(NodeRecord, Newcomer)> {
        let before = self.service.nodes().await?;
        let old = lookup::find_leaving(&before, request.old)?;
        if let Some(who) = request.new
            && self.find_replacement(&before, &old.id, who).is_err()
            && let Some(successor) = self.find_successor(Some(who)).await?
        {
            return Ok((old.clone(), successor));
        }
        let new = request.new.map(|who| self.find_replacement(&before, &old.id, who)).transpose()?;
        if new.as_ref() == Some(&old.id) {
            bail!("a node cannot replace itself. Specify a different node with --with");
        }
        if old.status == NodeStatus::Retired {
            return Ok((old.clone(), Newcomer::Joined(new)));
        }
        // Every voting member runs the same command for a handover, so the vote may be over.
        if let Some(measurement) = request.measurement
            && !self.service.snp_join_policy().await?.measurements.iter().any(|trusted| trusted == measurement)
        {
            self.require_accepted(&[Action::add_snp_measurement(measurement)]).await?;
        }
        let new = match new {
            Some(new) => new,
            None => match self.wait_for_new_node(&before).await? {
                Newcomer::Joined(Some(new)) => new,
                successor => return Ok((old.clone(), successor)),
            },
        };
        let old = self.trust(&new, old.clone()).await?;
        NodeChange::Join(&new).wait(self.service, self.profile.reporter).await?;
        Ok((old, Newcomer::Joined(Some(new))))
    }

    /// Returns the successor that `who` specifies, or else the only one.
    async fn find_successor(&self, who: Option<&str>) -> Result<Option<Newcomer>> {
        let mut waiting = self.service.successors().await?;
        waiting.retain(|successor| who.is_none_or(|who| handover::is_meant(&successor.offer, who)));
        if waiting.len() > 1 {
            return Err(usage!("several successors are waiting. Choose one with --with ID").then(Hint::ListNodes));
        }
        Ok(waiting.pop().map(|successor| Newcomer::Successor(Box::new(successor))))
    }

    /// Finds the new node specified by `--with`, which may have the same address as the old node.
    fn find_replacement(&self, nodes: &[NodeRecord], old: &str, who: &str) -> Result<String> {
        let others: Vec<NodeRecord> = nodes.iter().filter(|node| node.id != old).cloned().collect();

        let found = lookup::find(&others, who).or_else(|why| match why.kind() {
            TaskError::Ambiguous(_) => Err(why),
            _ => lookup::find(nodes, who),
        });
        found.map(str::to_owned)
    }

    /// Removes the old node, then deletes its record once it has left the cluster.
    pub async fn remove(&self, old: &NodeRecord) -> Result {
        if old.status != NodeStatus::Retired {
            let mut remaining = self.service.nodes().await?;
            remaining.retain(|node| node.status == NodeStatus::Trusted && node.id != old.id);
            self.check_attestation(&remaining).await.inspect_err(|_| {
                self.profile.reporter.note(format!(
                    "node {} was not removed, because your profile accepts none of the other nodes. Log in with both \
                     the old and the new image, measurement or host data, and then run this command again",
                    short(&old.id)
                ));
            })?;
            self.wait_for_client_discovery(&remaining).await;
            self.require_accepted(&[removal(old)]).await?;
        }
        NodeChange::Leave(&old.id).wait(self.service, self.profile.reporter).await?;
        self.update_profile_url(old)?;
        // Update the join policy before deleting the old node's record. The record holds the evidence that identifies
        // the node's software, which is needed if this step must be retried.
        self.remove_software_from_join_policy(old).await?;
        // Ignore a 404, which means that another member has already deleted the node's record.
        tasks::if_found(self.service.remove_node_record(&old.id).await)?;
        Ok(())
    }

    /// Fails if the profile refuses the evidence of all `remaining` nodes, because the removal would then leave the
    /// member without a node to talk to. A node that is merely unreachable from this machine does not count as refused.
    async fn check_attestation(&self, remaining: &[NodeRecord]) -> Result {
        let connection = self.service.connection();
        let Some(policy) = connection.required() else {
            return Ok(());
        };
        let mut refusal = None;
        for address in remaining.iter().flat_map(addresses) {
            let direct = Connection::new(&format!("https://{address}"), connection.service().clone(), None)
                .and_then(|direct| direct.requiring(policy.clone()));
            let Ok(direct) = direct else {
                return Ok(());
            };
            match direct.get("/node/version").await {
                Err(why @ ClientError::NotProven { .. }) => refusal = Some(why),
                _ => return Ok(()),
            }
        }
        refusal.map_or(Ok(()), |why| Err(why.into()))
    }

    /// If the new node will be the only node, waits until running clients have had time to discover its address.
    async fn wait_for_client_discovery(&self, remaining: &[NodeRecord]) {
        if remaining.len() <= 1 {
            self.profile.reporter.note("waiting for clients to discover the new node's address …");
            tokio::time::sleep(NODES_INTERVAL + POLL_INTERVAL).await;
        }
    }

    /// Proposes removing the old node's software from the join policy, if no trusted node still runs it.
    async fn remove_software_from_join_policy(&self, old: &NodeRecord) -> Result {
        let actions = removal_actions(&self.service.snp_join_policy().await?, old, &self.service.nodes().await?);
        if actions.is_empty() {
            return Ok(());
        }
        self.profile
            .reporter
            .note("no trusted node runs the old node's software any more, so it will be removed from the join policy");
        let closed = self.decide(&actions).await?;
        if closed.state != ProposalState::Accepted {
            self.profile.reporter.note(format!(
                "{} is {}, so nodes can still join with the old software",
                names(&actions),
                closed.state
            ));
        }
        Ok(())
    }

    /// Returns the only pending node, or waits for a new node to appear. A successor counts only if the key is bound,
    /// because any other service gains protections in a handover, which members must ask for with `--with`.
    async fn wait_for_new_node(&self, before: &[NodeRecord]) -> Result<Newcomer> {
        let mut pending = before.iter().filter(|node| node.status == NodeStatus::Pending);
        match (pending.next(), pending.next()) {
            (Some(node), None) => return Ok(Newcomer::Joined(Some(node.id.clone()))),
            (Some(_), Some(_)) => {
                return Err(usage!("several nodes are waiting to join. Choose one with --with").then(Hint::ListNodes));
            }
            (None, _) => {}
        }
        let is_bound = Witnesses::of(self.service).await?.binding.is_some();
        if !is_bound && !self.service.successors().await.unwrap_or_default().is_empty() {
            let note = note!("a successor is waiting. To hand over to it, press Ctrl-C and select it with --with");
            self.profile.reporter.advise(&note.then(Hint::ListNodes));
        }
        self.poll_until(&waiting_message(before), async || {
            if is_bound && let Some(successor) = self.find_successor(None).await? {
                return Ok(Some(successor));
            }
            let nodes = self.service.nodes().await?;
            let is_new = |node: &NodeRecord| before.iter().all(|known| known.id != node.id);
            Ok(nodes.into_iter().find(is_new).map(|node| Newcomer::Joined(Some(node.id))))
        })
        .await
    }

    /// Has the new node trusted, and returns the old node's updated record. A running node is retired later, because the
    /// service may need it until the new node works (D194).
    async fn trust(&self, new: &str, mut old: NodeRecord) -> Result<NodeRecord> {
        let nodes = self.service.nodes().await?;
        match nodes.iter().find(|node| node.id == new).and_then(|node| node.status.known()) {
            Some(NodeStatus::Trusted) => Ok(old),
            Some(NodeStatus::Pending) => {
                let mut actions = vec![ValidityArgs::default().trust_node_action(new)?];
                let group = self.service.consensus().await?;
                if matches!(health(&old.id, &group), NodeHealth::Silent(_) | NodeHealth::NoResponse) {
                    actions.push(removal(&old));
                    old.status = NodeStatus::Retired.into();
                }
                self.require_accepted(&actions).await.map(|()| old)
            }
            _ => Err(usage!("node {} has been removed", short(new)).then(Hint::ListNodes)),
        }
    }

    /// Puts actions that the replacement depends on to a vote, and fails unless they are accepted.
    async fn require_accepted(&self, actions: &[Action]) -> Result {
        let closed = self.decide(actions).await?;
        match closed.state {
            ProposalState::Accepted => Ok(()),
            state => {
                let error = usage!("{} is {state}, so the node was not replaced", names(actions));
                Err(error.then(Hint::ShowProposal { id: short(&closed.id).to_owned() }))
            }
        }
    }

    /// Puts `actions` to a vote, reusing a matching open proposal if there is one. Casts the caller's vote, waits for
    /// the other members and returns the closed proposal.
    async fn decide(&self, actions: &[Action]) -> Result<Proposal> {
        let made = match self.find_open_proposal(actions).await? {
            Some(proposal) => proposal,
            None => self.service.propose(actions).await?,
        };
        let me = self.service.connection().identity().map_or("", Identity::id);
        let votes = made.is_open() && self.service.ballot(&made.id, me).await?.is_none();
        let voted = if votes { self.service.vote(&made.id, &Ballot::Accept).await? } else { made };
        let outcome = (self.describe)(voted.clone()).await?;
        self.profile.reporter.note(format!("{}: {outcome}", names(actions)));
        let id = voted.id.clone();
        if !voted.is_open() {
            return Ok(voted);
        }
        self.poll_until("waiting for votes", async || {
            let proposal = self.service.proposal(&id).await?;
            Ok((!proposal.is_open()).then_some(proposal))
        })
        .await
    }

    /// Finds an open proposal with exactly these actions, ignoring certificate validity dates.
    async fn find_open_proposal(&self, actions: &[Action]) -> Result<Option<Proposal>> {
        let subject = |action: &Action| {
            let args = action.args.clone().unwrap_or_default();
            let named = ["node_id", "measurement", "host_data"];
            (action.name.clone(), named.map(|name| args.get(name).cloned().unwrap_or(Value::Null)))
        };
        let is_same = |open: &[Action]| open.iter().map(subject).eq(actions.iter().map(subject));
        proposals::find_open(self.service, is_same).await
    }

    /// Polls `look` until it returns a value, printing `what` once if it has to wait. Tolerates a brief period without
    /// a primary.
    async fn poll_until<T>(&self, what: &str, look: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
        let mut seen = Instant::now();
        let mut is_announced = false;
        loop {
            match look().await {
                Ok(Some(done)) => return Ok(done),
                Ok(None) => seen = Instant::now(),
                Err(TaskError::Client(ClientError::Unreachable { .. } | ClientError::Refused { status: 503, .. }))
                    if seen.elapsed() < UNAVAILABLE_TIMEOUT => {}
                Err(why) => return Err(why),
            }
            if !std::mem::replace(&mut is_announced, true) {
                self.profile.reporter.note(format!("{what} …"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Points the profile at a remaining node if its URL refers to the removed node.
    fn update_profile_url(&self, removed: &NodeRecord) -> Result {
        let profiles = self.profile.profiles;
        let url = profiles.load(&self.profile.name)?.url;
        let current = self.service.connection().url();
        let is_of = |url: &str| addresses(removed).iter().any(|address| url.ends_with(&format!("//{address}")));
        if is_of(&url) && !is_of(current) {
            profiles.set_address(&self.profile.name, current)?;
            self.profile.reporter.note(format!("updated this profile's address to {current}"));
        }
        Ok(())
    }
}

/// Describes the wait for a new node. If the service has several trusted nodes, the new node may be one of them.
fn waiting_message(nodes: &[NodeRecord]) -> String {
    let start = "waiting for the new node. Start it now, with command.type set to Join in its configuration";
    if nodes.iter().filter(|node| node.status == NodeStatus::Trusted).count() > 1 {
        format!("{start}. If the new node is already trusted, press Ctrl-C and select it with --with")
    } else {
        start.to_owned()
    }
}

fn removal(node: &NodeRecord) -> Action {
    Action::remove_node(&node.id)
}

/// Joins the actions' names with "and".
fn names(actions: &[Action]) -> String {
    actions.iter().map(|action| &*action.name).join(" and ")
}

// The software that SEV-SNP nodes run, and the software that the join policy still admits.

/// Hex digests that identify a node's software, as they appear in its evidence and in the join policy.
#[derive(Debug, PartialEq, Eq)]
struct NodeSoftware {
    measurement: String,
    host_data: String,
}

impl NodeSoftware {
    /// Extracts the digests from a node's evidence, which the service has already verified. Returns `None` on platforms
    /// other than SEV-SNP.
    fn from_node(node: &NodeRecord) -> Option<Self> {
        let text = |name: &str| node.quote_info.text(name);
        let report = text("quote").filter(|_| text("format") == Some("AMD_SEV_SNP_v1"))?;
        let report = Report::parse(&STANDARD.decode(report).ok()?, &mut Trail::new()).ok()?;
        Some(Self { measurement: hex::encode(report.measurement()), host_data: hex::encode(report.host_data()) })
    }
}

/// Returns the actions that stop new nodes from joining with `old`'s software. Digests that a trusted node still
/// uses are left in the policy.
fn removal_actions(policy: &SnpPolicy, old: &NodeRecord, nodes: &[NodeRecord]) -> Vec<Action> {
    let others = nodes
        .iter()
        .filter(|node| node.id != old.id && node.status == NodeStatus::Trusted)
        .map(NodeSoftware::from_node);
    // Remove nothing from the join policy if any node's software is unknown, because a remaining node may run the
    // same software as the old node.
    let (Some(old), Some(others)) = (NodeSoftware::from_node(old), others.collect::<Option<Vec<_>>>()) else {
        return Vec::new();
    };
    let mut actions = Vec::new();
    if policy.measurements.contains(&old.measurement)
        && others.iter().all(|software| software.measurement != old.measurement)
    {
        actions.push(Action::remove_snp_measurement(&old.measurement));
    }
    if policy.host_data.contains_key(&old.host_data)
        && others.iter().all(|software| software.host_data != old.host_data)
    {
        actions.push(Action::remove_snp_host_data(&old.host_data));
    }
    actions
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a node whose evidence is a report with the measurement and host data overwritten.
    fn node(id: &str, measurement: u8, host_data: u8) -> NodeRecord {
        let mut report = include_bytes!("../../../../tests/data/attestation/simulated/report.bin").to_vec();
        report[0x90..0xC0].fill(measurement);
        report[0xC0..0xE0].fill(host_data);
        let quote = json!({ "format": "AMD_SEV_SNP_v1", "quote": STANDARD.encode(report) });
        serde_json::from_value(json!({ "nodeId": id, "status": "Trusted", "quoteInfo": quote })).unwrap()
    }

    fn admitted(measurements: &[u8], host_data: &[u8]) -> SnpPolicy {
        SnpPolicy {
            measurements: measurements.iter().map(|byte| hex::encode([*byte; 48])).collect(),
            host_data: host_data.iter().map(|byte| (hex::encode([*byte; 32]), Value::Null)).collect(),
            ..SnpPolicy::default()
        }
    }

    #[test]
    fn software_leaves_join_policy_once_no_trusted_node_runs_it() {
        let names = |actions: Vec<Action>| actions.into_iter().map(|action| action.name).collect::<Vec<_>>();
        let old = NodeRecord { status: NodeStatus::Retired.into(), ..node("old", 1, 1) };
        let policy = admitted(&[1, 2], &[1, 2]);
        let upgraded = node("new", 2, 1);
        let other_policy = node("third", 1, 2);
        let actions = removal_actions(&policy, &old, &[old.clone(), upgraded.clone()]);
        assert_eq!(actions[0].args, Some(json!({ "measurement": hex::encode([1; 48]) })));
        assert_eq!(names(actions), ["remove_snp_measurement"]);
        assert_eq!(
            names(removal_actions(&policy, &old, std::slice::from_ref(&other_policy))),
            ["remove_snp_host_data"]
        );
        assert!(removal_actions(&policy, &old, &[upgraded, other_policy]).is_empty());
        let retired = NodeRecord { status: NodeStatus::Retired.into(), ..node("left", 1, 1) };
        let both = ["remove_snp_measurement", "remove_snp_host_data"];
        assert_eq!(names(removal_actions(&policy, &old, &[node("new", 2, 2), retired])), both);
        // If the join policy does not list the old node's digests, there is nothing to remove. Either the members
        // already removed them, or they were never listed because Microsoft's UVM endorsement admits the node's system.
        assert!(removal_actions(&admitted(&[2], &[2]), &old, &[node("new", 2, 2)]).is_empty());
    }

    #[test]
    fn join_policy_is_unchanged_if_node_software_is_unknown() {
        let quote = json!({ "format": "Insecure_Virtual", "details": { "hostData": "aa" } });
        let unproven = |id: &str| NodeRecord { quote_info: quote.clone(), ..node(id, 1, 1) };
        let policy = admitted(&[1], &[1]);
        assert!(removal_actions(&policy, &unproven("old"), &[unproven("new")]).is_empty());
        assert!(removal_actions(&policy, &node("old", 1, 1), &[unproven("new")]).is_empty());
    }
}
