//! Governance steps that open a service.

use std::{path::PathBuf, time::Duration};

use serde_json::{Value, json};

use crate::{API_VERSION, Api, ApiResponse, KeyFolder, Member, Node, Result, Settings, scratch};

const OPEN_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPT_BALLOT: &str = "export function vote (proposal, proposerId) { return true }";

#[must_use]
pub fn action(name: &str, args: &Value) -> Value {
    json!({"name": name, "args": args})
}

/// Starts and opens a three-member service in the scratch directory `name`. Returns that directory, the node and
/// the consortium.
///
/// # Errors
/// If the node does not start, or rejects a request.
pub async fn open_service(name: &str) -> Result<(PathBuf, Node, Consortium)> {
    let directory = scratch(name)?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    Ok((directory, node, consortium))
}

/// A test consortium of three members that vote for every proposal.
pub struct Consortium {
    pub members: Vec<Member>,
}

impl Consortium {
    /// Loads the members from a key folder.
    ///
    /// # Errors
    /// See [`KeyFolder::members`].
    pub fn from_keys(keys: &KeyFolder) -> Result<Self> {
        Ok(Self { members: keys.members()? })
    }

    /// Returns the first member, for operations that need only one.
    #[must_use]
    pub fn first(&self) -> &Member {
        &self.members[0]
    }

    /// Activates all members by having each one sign the state digest. Safe to call more than once.
    ///
    /// # Errors
    /// If the service rejects a request or does not respond.
    pub async fn activate(&self, api: &Api) -> Result<()> {
        for member in &self.members {
            self.acknowledge(api, member).await?;
        }
        Ok(())
    }

    /// Fetches the state digest and acknowledges it as `member`.
    ///
    /// # Errors
    /// See [`Self::activate`].
    pub async fn acknowledge(&self, api: &Api, member: &Member) -> Result<ApiResponse> {
        let path = format!("/gov/members/state-digests/{}", member.id);
        let request = member.sign("state_digest", None, b"")?;
        let digest = api.post_signed(&format!("{path}:update?{API_VERSION}"), request).await?.expect_status(200)?;
        let request = member.sign("ack", None, &digest.body)?;
        api.post_signed(&format!("{path}:ack?{API_VERSION}"), request).await?.expect_status(204)
    }

    /// Submits a proposal as the member at index `member`.
    ///
    /// # Errors
    /// If the service rejects the request or does not respond.
    pub async fn propose(&self, api: &Api, member: usize, actions: &[Value]) -> Result<ApiResponse> {
        let payload = json!({"actions": actions}).to_string();
        let request = self.members[member].sign("proposal", None, payload.as_bytes())?;
        api.post_signed(&format!("/gov/members/proposals:create?{API_VERSION}"), request).await?.expect_status(200)
    }

    /// Votes for a proposal as the member at index `member`.
    ///
    /// # Errors
    /// See [`Self::propose`].
    pub async fn accept(&self, api: &Api, member: usize, proposal: &str) -> Result<ApiResponse> {
        let member = &self.members[member];
        let payload = json!({"ballot": ACCEPT_BALLOT}).to_string();
        let request = member.sign("ballot", Some(proposal), payload.as_bytes())?;
        let path = format!("/gov/members/proposals/{proposal}/ballots/{}:submit?{API_VERSION}", member.id);
        api.post_signed(&path, request).await?.expect_status(200)
    }

    /// Submits a proposal, casts votes until it is accepted, and returns the proposal ID.
    ///
    /// # Errors
    /// If a request fails (see [`Self::propose`]), or the proposal is not accepted after all members have voted.
    pub async fn pass(&self, api: &Api, actions: &[Value]) -> Result<String> {
        let mut state = self.propose(api, 0, actions).await?.json()?;
        let proposal = state["proposalId"].as_str().ok_or("the answer names no proposal")?.to_owned();
        for number in 0..self.members.len() {
            if state["proposalState"] != "Open" {
                break;
            }
            state = self.accept(api, number, &proposal).await?.json()?;
        }
        if state["proposalState"] == "Accepted" { Ok(proposal) } else { Err(format!("not accepted: {state}").into()) }
    }

    /// Votes to open the service, and waits until the application is ready.
    ///
    /// # Errors
    /// If the vote fails (see [`Self::pass`]), or the wait times out.
    pub async fn open(&self, node: &Node) -> Result<()> {
        let api = node.api(None)?;
        let certificate = std::fs::read_to_string(node.service_certificate())?;
        let arguments = json!({"next_service_identity": certificate});
        self.pass(&api, &[action("transition_service_to_open", &arguments)]).await?;
        wait_until_open(&api).await
    }

    /// Activates the members of a new service and opens the service.
    ///
    /// # Errors
    /// See [`Self::activate`] and [`Self::open`].
    pub async fn activate_and_open(&self, node: &Node) -> Result<()> {
        self.activate(&node.api(None)?).await?;
        self.open(node).await
    }

    /// Signs the last restart as every member that it awaits, without checking the ledger.
    ///
    /// # Errors
    /// If no restart awaits a member, or a request fails.
    pub async fn confirm_restart(&self, api: &Api) -> Result<()> {
        let status = api.get("/node/service/resume").await?.expect_status(200)?.json()?;
        let awaited = status["resume"]["awaited"].as_array().ok_or("no restart awaits the members")?;
        for member in self.members.iter().filter(|member| awaited.contains(&json!(member.id))) {
            let request = member.sign("resume", None, status["resume"]["statement"].to_string().as_bytes())?;
            let path = format!("/gov/resume/members/{}:witness?{API_VERSION}", member.id);
            api.post_signed(&path, request).await?.expect_status(200)?;
        }
        Ok(())
    }
}

async fn wait_until_open(api: &Api) -> Result<()> {
    if api.opens_within(OPEN_TIMEOUT).await? {
        return Ok(());
    }
    Err(format!("the application does not answer {OPEN_TIMEOUT:?} after the vote to open").into())
}
