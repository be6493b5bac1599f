//! A simulated consortium that makes random governance decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use suites::{API_VERSION, Api, ApiResponse, KeyFolder, Member, Node, SeededRng};

use crate::recompute::{Result, ballots, deck::Deck, rules};

/// Unix timestamp of the first request. Each later request is up to a few seconds after the previous request.
const START_TIME: i64 = 1_700_000_000;
/// Maximum number of attempts while the node is overloaded. `RETRY_DELAY` is the delay between attempts.
const MAX_ATTEMPTS: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Maximum number of members in addition to the founders.
const MAX_NEWCOMERS: usize = 4;

/// The state of one randomly generated governance history.
pub struct World {
    pub dice: SeededRng,
    pub service_certificate: String,
    pub is_open: bool,
    pub node_id: String,
    pub keys: KeyFolder,
    pub api: Api,
    pub clock: i64,
    pub shipped: String,
    pub rules: usize,
    /// All former, current and invited members, keyed by member ID.
    pub known: BTreeMap<String, Member>,
    pub founders: Vec<String>,
    pub statuses: BTreeMap<String, String>,
    pub open: Vec<OpenProposal>,
    /// IDs of the accepted contracts.
    pub contracts: Vec<String>,
    pub names: Deck<String>,
    pub ballots: Deck<String>,
    pub told: HistoryStats,
}

pub struct OpenProposal {
    pub id: String,
    pub proposer: String,
    pub ballots: BTreeMap<String, String>,
    pub names: Vec<String>,
    pub contracts: Vec<String>,
}

/// Statistics about a generated governance history.
#[derive(Default)]
pub struct HistoryStats {
    /// Number of requests that made or prepared a decision.
    pub decisions: usize,
    pub refused: usize,
    pub states: BTreeMap<String, usize>,
    pub proposed: BTreeSet<String>,
    pub accepted: BTreeSet<String>,
    pub actions: Vec<String>,
}

impl World {
    /// Creates the state for a new service whose three founding members are not yet active.
    pub async fn for_new_service(dice: SeededRng, keys: KeyFolder, node: &Node) -> Result<Self> {
        let api = node.api(None)?;
        let shipped = api.get(&format!("/gov/service/constitution?{API_VERSION}")).await?.body;
        let shipped = String::from_utf8(shipped.to_vec())?;
        let nodes = api.get(&format!("/gov/service/nodes?{API_VERSION}")).await?.json()?;
        let known: BTreeMap<_, _> = keys.members()?.into_iter().map(|member| (member.id.clone(), member)).collect();
        let actions = action_names(&shipped);
        let mut world = Self {
            dice,
            service_certificate: String::new(),
            is_open: false,
            node_id: nodes["value"][0]["nodeId"].as_str().unwrap_or_default().to_owned(),
            keys,
            api,
            clock: START_TIME,
            shipped,
            rules: 0,
            founders: known.keys().cloned().collect(),
            known,
            statuses: BTreeMap::new(),
            open: Vec::new(),
            contracts: Vec::new(),
            names: Deck::new(actions.clone()),
            ballots: Deck::new(ballots::all()),
            told: HistoryStats { actions, ..HistoryStats::default() },
        };
        world.refresh().await?;
        Ok(world)
    }

    /// Connects to the node again after a restart.
    pub fn reconnect(&mut self, node: &Node) -> Result<()> {
        self.api = node.api(None)?;
        Ok(())
    }

    pub async fn request(
        &mut self,
        member: &str,
        kind: &str,
        proposal: Option<&str>,
        payload: &str,
    ) -> Result<ApiResponse> {
        self.clock += i64::try_from(self.dice.below(4))?;
        let message = self.known[member].sign_at(self.clock, kind, proposal, payload.as_bytes())?;
        let proposal = proposal.unwrap_or_default();
        let path = match kind {
            "proposal" => "proposals:create".to_owned(),
            "ballot" => format!("proposals/{proposal}/ballots/{member}:submit"),
            "withdrawal" => format!("proposals/{proposal}:withdraw"),
            "state_digest" => format!("state-digests/{member}:update"),
            _ => format!("state-digests/{member}:ack"),
        };
        let path = format!("/gov/members/{path}?{API_VERSION}");
        // Retry on 503, which an overloaded node returns without making a decision.
        for _ in 0..MAX_ATTEMPTS {
            let answer = self.api.post_signed(&path, message.clone()).await?;
            if answer.status != 503 {
                return Ok(answer);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.api.post_signed(&path, message).await
    }

    /// Counts a response in the statistics, and returns the proposal state if the request succeeded. A rejected request
    /// is acceptable, but a server error is not.
    pub fn record_response(&mut self, answer: ApiResponse) -> Result<Option<Value>> {
        match answer.status {
            200 => {
                self.told.decisions += 1;
                Ok(Some(answer.json()?))
            }
            400 | 401 | 403 | 404 => {
                self.told.refused += 1;
                Ok(None)
            }
            _ => answer.expect_status(200).map(|_| None),
        }
    }

    pub fn track_proposal_state(&mut self, state: &Value) {
        let now = state["proposalState"].as_str().unwrap_or_default();
        *self.told.states.entry(now.to_owned()).or_default() += 1;
        if now == "Open" {
            return;
        }
        let (closed, open) = std::mem::take(&mut self.open)
            .into_iter()
            .partition(|proposal| state["proposalId"] == proposal.id.as_str());
        self.open = open;
        for one in Vec::<OpenProposal>::into_iter(closed).filter(|_| now == "Accepted") {
            self.told.accepted.extend(one.names);
            self.contracts.extend(one.contracts);
        }
    }

    /// Refreshes the members, the open proposals and the service status from the node.
    pub async fn refresh(&mut self) -> Result<()> {
        let members = self.api.get(&format!("/gov/service/members?{API_VERSION}")).await?.json()?;
        let members = members["value"].as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        self.statuses = members.iter().map(|member| (text(&member["memberId"]), text(&member["status"]))).collect();
        let proposals = self.api.get(&format!("/gov/members/proposals?{API_VERSION}")).await?.json()?;
        let proposals = proposals["value"].as_array().cloned().unwrap_or_default();
        let open: BTreeSet<String> = proposals
            .iter()
            .filter(|proposal| proposal["proposalState"] == "Open")
            .map(|proposal| text(&proposal["proposalId"]))
            .collect();
        self.open.retain(|proposal| open.contains(&proposal.id));
        let info = self.api.get(&format!("/gov/service/info?{API_VERSION}")).await?.json()?;
        self.service_certificate = text(&info["certificate"]);
        self.is_open = info["status"] == "Open";
        Ok(())
    }

    /// Returns the ID of an accepted contract. Returns a random contract ID occasionally, or if no contract is accepted
    /// yet.
    pub fn accepted_contract(&mut self) -> String {
        match self.contracts.as_slice() {
            [] => self.new_contract(),
            _ if self.dice.chance(5) => self.new_contract(),
            contracts => self.dice.pick(contracts).clone(),
        }
    }

    /// Returns a random contract ID that is probably not decided yet.
    pub fn new_contract(&mut self) -> String {
        format!("c{}", self.dice.below(60))
    }

    pub fn founders(&self) -> Vec<String> {
        self.sort_by_name(self.founders.clone())
    }

    pub fn with_status(&self, status: &str) -> Vec<String> {
        self.sort_by_name(self.statuses.iter().filter(|(_, one)| *one == status).map(|(id, _)| id.clone()).collect())
    }

    /// Sorts member IDs by member name, because the IDs differ between runs with the same seed.
    pub fn sort_by_name(&self, mut members: Vec<String>) -> Vec<String> {
        members.sort_by_key(|id| self.known.get(id).map(|member| &member.name));
        members
    }

    pub fn active_members(&self) -> Vec<String> {
        self.with_status("Active")
    }

    pub fn active_member(&mut self) -> Option<String> {
        let active = self.active_members();
        (!active.is_empty()).then(|| self.dice.pick(&active).clone())
    }

    pub fn is_active(&self, member: &str) -> bool {
        self.has_status(member, "Active")
    }

    pub fn has_status(&self, member: &str, status: &str) -> bool {
        self.statuses.get(member).is_some_and(|current| current == status)
    }

    pub fn random_open_proposal(&mut self) -> Option<(String, String)> {
        if self.open.is_empty() {
            return None;
        }
        let open = self.dice.pick(&self.open);
        Some((open.id.clone(), open.proposer.clone()))
    }

    /// Returns the ID of a random non-founding member, or an unknown ID. If `founder_too` is set, occasionally returns
    /// the first founder, who is able to recover the service.
    pub fn random_member_id(&mut self, founder_too: bool) -> String {
        if founder_too && self.dice.chance(5) {
            return self.founders()[0].clone();
        }
        let choices = self.statuses.keys().filter(|id| !self.founders.contains(id)).cloned().collect();
        let choices = self.sort_by_name(choices);
        if choices.is_empty() || self.dice.chance(10) { "cd".repeat(32) } else { self.dice.pick(&choices).clone() }
    }

    /// Returns random member data with either one special role or no role.
    pub fn roles(&mut self) -> Value {
        let choices = [
            json!({}),
            json!({"isOperator": true}),
            json!({"isRecoveryOperator": true}),
            json!({"cgsRoles": {"cgsOperator": "true"}}),
            json!({"cgsRoles": {"contractOperator": "true"}}),
        ];
        self.dice.pick(&choices).clone()
    }

    /// Returns `set_member` arguments for a new or former member.
    pub fn newcomer(&mut self) -> Result<Value> {
        let roles = self.roles();
        self.newcomer_with(&roles)
    }

    pub fn newcomer_with(&mut self, data: &Value) -> Result<Value> {
        let others = self.known.keys().filter(|id| !self.founders.contains(id)).cloned().collect();
        let others = self.sort_by_name(others);
        let again = others.len() >= MAX_NEWCOMERS || (!others.is_empty() && self.dice.chance(20));
        let id = if again { self.dice.pick(&others).clone() } else { self.create(others.len())? };
        let cert = std::fs::read_to_string(&self.known[&id].certificate_file)?;
        let mut arguments = json!({"cert": cert, "member_data": data});
        if self.dice.chance(40) {
            let key = std::fs::read_to_string(self.keys.path().join("member0_enc_pubk.pem"))?;
            arguments["encryption_pub_key"] = key.into();
            arguments["recovery_role"] = (*self.dice.pick(&["Participant", "Owner", "NonParticipant"])).into();
        }
        Ok(arguments)
    }

    fn create(&mut self, number: usize) -> Result<String> {
        let member = Member::create(self.keys.path(), &format!("newcomer{number}"))?;
        let id = member.id.clone();
        self.known.insert(id.clone(), member);
        Ok(id)
    }

    /// Returns the PEM certificate with index `number` from a small set of certificates that belong to no member.
    pub fn certificate(&mut self, number: u64) -> Result<String> {
        let name = format!("other{number}");
        let file = self.keys.path().join(format!("{name}_cert.pem"));
        if !file.exists() {
            Member::create(self.keys.path(), &name)?;
        }
        Ok(std::fs::read_to_string(file)?)
    }

    pub fn certificate_der(&mut self, number: u64) -> Result<String> {
        let pem = self.certificate(number)?;
        Ok(pem.lines().filter(|line| !line.starts_with('-')).collect())
    }

    pub fn user_id(&mut self, number: u64) -> Result<String> {
        Ok(crypto::Certificate::from_pem(&self.certificate(number)?)?.id())
    }

    /// Returns the next constitution, alternating between the default constitution and each of its variants in turn.
    pub fn another_constitution(&mut self) -> String {
        self.rules += 1;
        if self.rules.is_multiple_of(2) { self.shipped.clone() } else { rules::variant(&self.shipped, self.rules / 2) }
    }
}

/// Returns the names of the actions that a constitution defines.
fn action_names(constitution: &str) -> Vec<String> {
    let list = constitution.split_once("const ACTIONS = new Map([").map_or("", |(_, list)| list);
    let list = list.split_once("]);").map_or("", |(list, _)| list);
    list.lines().filter_map(|line| line.strip_prefix("  [\"")?.split('"').next()).map(str::to_owned).collect()
}
