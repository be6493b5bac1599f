//! Tests an operator's attempts to add a node of its own choice to a service on SEV-SNP. The CPUs are simulated.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{
    API_VERSION, Api, Consortium, KeyFolder, Member, Node, Processor, Result, Settings, action, cgs, scratch,
    trust_node_action,
};

/// Launch measurement of the guest that the operator has chosen. `HOST_DATA` is that guest's host data.
const MEASUREMENT: [u8; 48] = [0x77; 48];
const HOST_DATA: [u8; 32] = [0x88; 32];
/// A constitution that would let the operator decide everything.
const ACCEPTS_EVERYTHING: &str = "export function validate(input) { return { valid: true }; }
export function resolve(proposal, proposer, votes) { return 'Accepted'; }
export function apply(proposal, id) {}";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A service with three voting members and one operator, which cannot vote.
struct Service {
    directory: PathBuf,
    keys: KeyFolder,
    consortium: Consortium,
    first: Node,
    operator: Member,
}

impl Service {
    async fn open(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        let settings = Settings { attestation: Some(Processor::start()?.settings()), ..Settings::on_free_port()? };
        let mut first = Node::prepare(&directory.join("first"), keys.path(), settings)?;
        first.start().await?;
        consortium.activate_and_open(&first).await?;
        let operator = Member::create(keys.path(), "operator")?;
        let api = first.api(None)?;
        consortium.pass(&api, &[action("set_member", &operator_arguments(&operator)?)]).await?;
        consortium.acknowledge(&api, &operator).await?;
        let expected = Processor::login_arguments();
        let logged_in = first.log_in(
            &directory.join("profiles"),
            "service",
            &operator,
            &expected.each_ref().map(String::as_str),
        )?;
        logged_in.expect_success("cgs login")?;
        Ok(Self { directory, keys, consortium, first, operator })
    }

    /// Starts a node that attests with `processor` and requests to join the service.
    fn spawn_joining_node(&self, name: &str, processor: &Processor) -> Result<Node> {
        self.spawn_joining_node_with(name, processor, None)
    }

    /// Like [`Self::spawn_joining_node`], but the node also presents a signed statement about its host data.
    fn spawn_joining_node_with(&self, name: &str, processor: &Processor, statement: Option<PathBuf>) -> Result<Node> {
        let target = self.first.url().trim_start_matches("https://").to_owned();
        let attestation = Some(processor.settings());
        let settings =
            Settings { join: Some(target), join_statement: statement, attestation, ..Settings::on_free_port()? };
        let mut node = Node::prepare(&self.directory.join(name), self.keys.path(), settings)?;
        std::fs::copy(self.first.service_certificate(), node.service_certificate())?;
        node.spawn()?;
        Ok(node)
    }

    /// Waits for a pending node whose ID is not `known`, and returns its ID.
    async fn wait_for_pending_node(&self, known: &str) -> Result<String> {
        let api = self.first.api(None)?;
        let started = Instant::now();
        while started.elapsed() < WAIT_TIMEOUT {
            let nodes = api.get("/node/network/nodes").await?.json()?;
            let waits = |node: &&Value| node["status"] == "Pending" && node["node_id"] != known;
            if let Some(node) = nodes["nodes"].as_array().into_iter().flatten().find(waits) {
                return Ok(node["node_id"].as_str().unwrap_or_default().to_owned());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err("no node asks to join".into())
    }

    /// Runs `cgs node trust` as the operator.
    fn trust(&self, id: &str) -> Result<()> {
        cgs(&self.directory.join("profiles"), &["--profile", "service", "node", "trust", id])?
            .expect_success("cgs node trust")
            .map(drop)
    }

    /// Submits a proposal as the operator, and returns the proposal's ID and state.
    async fn propose(&self, api: &Api, actions: &[Value]) -> Result<(String, Value)> {
        let payload = json!({"actions": actions}).to_string();
        let request = self.operator.sign("proposal", None, payload.as_bytes())?;
        let path = format!("/gov/members/proposals:create?{API_VERSION}");
        let mut answer = api.post_signed(&path, request).await?.expect_status(200)?.json()?;
        Ok((answer["proposalId"].as_str().unwrap_or_default().to_owned(), answer["proposalState"].take()))
    }
}

/// Returns the `set_member` arguments that add `member` as an operator.
fn operator_arguments(member: &Member) -> Result<Value> {
    let certificate = std::fs::read_to_string(&member.certificate_file)?;
    Ok(json!({"cert": certificate, "member_data": {"identifier": member.name, "isOperator": true}}))
}

/// Returns actions that would admit the operator's chosen node or give the operator more power.
fn policy_weakening_actions(accomplice: &Member) -> Result<Vec<Value>> {
    let measurement = json!({"measurement": hex::encode(MEASUREMENT)});
    let host_data = json!({"host_data": hex::encode(HOST_DATA), "security_policy": ""});
    let endorsement = json!({"did": "did:x509:0:sha256:operator", "feed": "of-the-operator", "svn": "1"});
    let tcb = json!({"cpuid": "00a00f11", "tcb_version": "0000000000000000"});
    Ok(vec![
        action("add_snp_measurement", &measurement),
        action("add_snp_host_data", &host_data),
        action("add_snp_uvm_endorsement", &endorsement),
        action("set_snp_minimum_tcb_version_hex", &tcb),
        action("remove_snp_minimum_tcb_version", &json!({"cpuid": "00a00f11"})),
        action("set_member", &operator_arguments(accomplice)?),
        action("set_constitution", &json!({"constitution": ACCEPTS_EVERYTHING})),
    ])
}

/// Waits until the node's application is ready.
async fn wait_until_ready(node: &mut Node) -> Result<()> {
    let started = Instant::now();
    while !node.api(None)?.get("/node/ready/app").await.is_ok_and(|answer| answer.status == 204) {
        if node.has_exited()? || started.elapsed() > WAIT_TIMEOUT {
            return Err(format!("the node has not joined:\n{}", node.log_tail()).into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn has_keys(node: &Node) -> bool {
    let files = |directory: &Path| std::fs::read_dir(directory).into_iter().flatten().flatten().count();
    files(&node.directory().join("ledger.state")) > 0 || files(&node.ledger()) > 0
}

/// Checks that the operator cannot pass any action that would admit its chosen node, whether on its own or combined
/// with a permitted action.
async fn assert_operator_cannot_weaken_policy(service: &Service, api: &Api) -> Result<()> {
    let policy = format!("/gov/service/join-policy?{API_VERSION}");
    let voted = api.get(&policy).await?.json()?;
    for attempt in policy_weakening_actions(&Member::create(service.keys.path(), "accomplice")?)? {
        let lawful = action("trigger_snapshot", &Value::Null);
        for actions in [&[attempt.clone()][..], &[lawful, attempt.clone()]] {
            assert_eq!(service.propose(api, actions).await?.1, "Open", "{attempt}");
        }
    }
    assert_eq!(api.get(&policy).await?.json()?, voted);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d32_operator_alone_cannot_admit_node_outside_join_policy() -> Result<()> {
    let service = Service::open("nodes-operator").await?;
    let api = service.first.api(None)?;
    let consortium = &service.consortium;
    let chosen = Processor::for_guest(MEASUREMENT, HOST_DATA)?;
    let mut refused = service.spawn_joining_node("refused", &chosen)?;
    let started = Instant::now();
    while !refused.has_exited()? && started.elapsed() < WAIT_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert!(refused.log_tail().contains("cannot join the service") && !has_keys(&refused), "{}", refused.log_tail());
    assert_operator_cannot_weaken_policy(&service, &api).await?;

    // The members add the measurement and host data of the operator's chosen guest to the join policy, and then remove
    // them again while a node that runs this guest is waiting to join.
    consortium.pass(&api, &policy_weakening_actions(&service.operator)?[..2]).await?;
    let mut waiting = service.spawn_joining_node("waiting", &chosen)?;
    let id = service.wait_for_pending_node("").await?;
    let measurement = hex::encode(MEASUREMENT);
    let host_data = hex::encode(HOST_DATA);
    let removed = [
        action("remove_snp_measurement", &json!({"measurement": measurement})),
        action("remove_snp_host_data", &json!({"host_data": host_data})),
    ];
    consortium.pass(&api, &removed).await?;
    service.trust(&id)?;
    let (proposal, state) = service.propose(&api, &[trust_node_action(&id)]).await?;
    assert_eq!(state, "Open");

    // The operator can admit a node that satisfies the join policy without a vote.
    let mut fitting = service.spawn_joining_node("fitting", &Processor::start()?)?;
    let fits = service.wait_for_pending_node(&id).await?;
    service.trust(&fits)?;
    wait_until_ready(&mut fitting).await?;
    assert_eq!(service.wait_for_pending_node("").await?, id, "the other one still waits");
    assert!(has_keys(&fitting) && !has_keys(&waiting) && !waiting.has_exited()?, "{}", waiting.log_tail());

    // The members vote to admit the node that no longer satisfies the join policy.
    for member in 0..consortium.members.len() {
        if consortium.accept(&api, member, &proposal).await?.json()?["proposalState"] == "Accepted" {
            break;
        }
    }
    wait_until_ready(&mut waiting).await?;
    assert!(has_keys(&waiting));
    Ok(())
}

/// Waits until the service has rejected the node's join request, and returns the end of the node's log.
async fn wait_for_rejection(node: &mut Node) -> Result<String> {
    let started = Instant::now();
    while !node.has_exited()? && started.elapsed() < WAIT_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    assert!(!has_keys(node));
    Ok(node.log_tail())
}

/// A policy script in CCF's format that accepts one publisher's node software from version 7 onwards.
const PROGRAM: &str = "export function apply(transparent_statements) {
  for (const { phdr, receipts } of transparent_statements) {
    if (phdr.cwt.sub !== 'helio/node' || !(phdr.cwt.svn >= 7)) {
      return `version ${phdr.cwt.svn} of ${phdr.cwt.sub} is not accepted`;
    }
    if (receipts.length !== 1 || receipts[0].vds !== 2 || receipts[0].cwt.sub !== 'ledger.signature') {
      return 'there must be a receipt of the service';
    }
  }
  return true;
}";

/// The members vote once on the policy, instead of on each software version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_joins_with_registered_host_data_statement() -> Result<()> {
    let service = Service::open("nodes-statement").await?;
    let api = service.first.api(None)?;
    let profiles = service.directory.join("profiles");
    let [_, measurement, ..] = Processor::login_arguments();
    let measurement: [u8; 48] = hex::decode(measurement)?.try_into().map_err(|_| "a measurement has 48 bytes")?;
    let guest = Processor::for_guest(measurement, HOST_DATA)?;
    let expected = Processor::login_arguments();
    let member = service.consortium.first();
    let logged_in = service.first.log_in(&profiles, "first", member, &expected.each_ref().map(String::as_str))?;
    logged_in.expect_success("cgs login")?;

    let keys = service.directory.join("publisher").display().to_string();
    cgs(&profiles, &["software", "keygen", "helio", "--dir", &keys])?.expect_success("cgs software keygen")?;
    let release = |version: &str| -> Result<PathBuf> {
        let file = service.directory.join(format!("{version}.cose"));
        let path = file.display().to_string();
        let key = format!("{keys}/helio_privk.pem");
        let certificate = format!("{keys}/helio_cert.pem");
        let digest = hex::encode(HOST_DATA);
        let about = ["software", "sign", "--digest", &digest, "--subject", "helio/node", "--svn", version];
        let signer = ["--key", &key, "--cert", &certificate, "--file", &path];
        cgs(&profiles, &[&about[..], &signer[..]].concat())?.expect_success("cgs software sign")?;
        let register = ["--profile", "first", "software", "register", &path];
        cgs(&profiles, &register)?.expect_success("cgs software register")?;
        Ok(file)
    };
    let old = release("6")?;
    let current = release("7")?;

    let mut early = service.spawn_joining_node_with("early", &guest, Some(current.clone()))?;
    let said = wait_for_rejection(&mut early).await?;
    assert!(said.contains("have not approved a join program"), "{said}");
    let program = action("set_node_join_policy", &json!({"policy": PROGRAM}));
    service.consortium.pass(&api, &[program]).await?;
    let mut outdated = service.spawn_joining_node_with("outdated", &guest, Some(old))?;
    let said = wait_for_rejection(&mut outdated).await?;
    assert!(said.contains("version 6 of helio/node is not accepted"), "{said}");

    let mut node = service.spawn_joining_node_with("current", &guest, Some(current))?;
    service.trust(&service.wait_for_pending_node("").await?)?;
    wait_until_ready(&mut node).await?;
    assert!(has_keys(&node));

    // A client that specifies no expected claims, and so relies only on the join policy, can log in to the new node.
    // `cgs service verify` shows the member which publisher controls the node's software.
    node.log_in(&profiles, "joined", member, &[])?.expect_success("cgs login")?;
    let verified = cgs(&profiles, &["--profile", "joined", "service", "verify"])?;
    assert!(
        verified.code == 12 && verified.stdout.contains("software of nodes") && verified.stdout.contains("helio/node"),
        "{verified:?}"
    );
    Ok(())
}
