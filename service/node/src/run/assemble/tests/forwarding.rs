//! Tests of request forwarding in a two-node service, with requests sent to the backup.

use crypto::{SigningKey, issue};
use disk::RealDisk;
use ledger::secrets::LedgerSecrets;
use replication::{GroupNode, Participation};
use tokio::{net::TcpListener, sync::watch};

use super::*;
use crate::{
    cluster::{forward::Forwarder, links::Links},
    config::{Address, RedirectRole, RedirectTarget, RpcInterface},
    keys::{
        certificates,
        keystore::Keystore,
        ledger_secrets::{LedgerSecretStore, ReceivedSecrets, StoredSecrets},
    },
    startup::{
        directories, node_record,
        plan::{Plan, signer},
    },
};

struct Nodes {
    primary: RunningTestNode,
    backup: RunningTestNode,
    fixtures: [Fixture; 2],
    /// The links of the primary and of the backup.
    links: [Links; 2],
    stop: watch::Sender<bool>,
}

async fn links(stop: &watch::Sender<bool>) -> (Links, Address) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (Links::new(listener, stop.subscribe()), Address { bind: address.clone(), published: address })
}

/// Connects a started node to the mock script engine and enables request forwarding.
fn run(started: StartedNode, links: &Links, config: &Config) -> RunningTestNode {
    let running = RunningTestNode::connect(started, config);
    running.dispatcher.set_forwarder(Forwarder::new(links.clone(), running.ready.service.replica().clone()));
    links.serve_requests(&running.dispatcher);
    running
}

/// Starts a second node with the primary's service keys, as joining would.
async fn join(fixture: &Fixture, links: &Links, address: Address, primary: &ReadyService) -> StartedNode {
    let mut config = Config::clone(&fixture.parsed());
    config.network.node_to_node = address;
    let config = Arc::new(config);
    let service = primary.service.identity();
    let now = now();
    let key = SigningKey::generate(crypto::Curve::P384).unwrap();
    let names = node_record::names(&config);
    let validity = issue::Validity { from: now - 60, days: 1 };
    let identity = Identity {
        origin: None,
        service_key: SigningKey::from_pkcs8_der(&service.service_key.to_pkcs8_der().unwrap()).unwrap(),
        service_certificate: service.service_certificate.clone(),
        node_certificate: certificates::endorse(
            &Identity { node_key: copy(&key), ..copy_of(service) },
            &service.service_certificate,
            &config,
            &names,
            validity,
        )
        .unwrap(),
        self_signed: issue::self_signed(&key, "CN=node", &names, validity).unwrap(),
        node_key: key,
        mac_key: [7; 32],
    };
    let plan = Plan {
        config: &config,
        check_constitution: &|_| Ok(()),
        guest: None,
        attested: None,
        founding_key: None,
        links: links.clone(),
        names,
        now,
    };
    let node = plan.describe(&identity, primary.service.node().resume, String::new(), TxId::default());
    // The record then lists the key with which the node receives the secret of each rekey.
    node.encryption_key.pair().unwrap();
    let record = node_record::node(&config, &identity, &node, &plan.names).unwrap().to_string();
    let replica = primary.service.replica();
    let mut tx = Tx::new(replica.state());
    tx.put(ledger::tables::NODES_INFO, node.node_id.clone(), record);
    replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap();

    let disk: Arc<dyn disk::Disk> = Arc::new(RealDisk);
    let options = plan.options(
        startup::plan::Machine::real(&config).unwrap(),
        identity.mac_key,
        identity.service_certificate.clone(),
    );
    let secrets = replica.secrets();
    directories::create_private(&*disk, &config.state_directory).unwrap();
    for directory in [&config.ledger.directory, &config.snapshots.directory] {
        directories::create_parents(&*disk, directory).unwrap();
    }
    let lock = disk.lock(&config.state_directory.join("lock")).unwrap();
    let ledger = replication::open(options, &LedgerSecrets::default(), &[]).unwrap();
    let first = primary.service.node();
    links.set_initial_nodes(
        &identity,
        [(first.node_id.clone(), first.config.network.node_to_node.published.clone())],
        TxId::default(),
    );
    let keystore = Keystore::in_memory(disk, config.state_directory.clone()).unwrap();
    let next = crypto::AesKey::generate().unwrap();
    let stored = StoredSecrets::new(Arc::new(keystore), LedgerSecrets::clone(&secrets), next);
    let mut group = GroupNode::new(node.node_id.clone(), links.open(&identity).unwrap(), Participation::Joins);
    group.secret_opener = Some(ReceivedSecrets::new(&node.node_id, &node.encryption_key, &stored));
    let signer = signer(&identity, Default::default()).unwrap();
    let signing_certificate = signer.node_certificate.clone();
    let joined = ledger.start_in_group(group, LedgerSecrets::clone(&secrets), signer).await.unwrap();
    links.attach(&joined);
    replica.add_learner(&node.node_id).await.unwrap();
    joined.wait_for_commit(replica.committed().state.tx_id().seqno).await.unwrap();
    let secrets = LedgerSecretStore::new(joined.clone(), stored);
    let names = plan.names;
    StartedNode {
        inherited_secret: None,
        replica: joined,
        identity: Arc::new(identity),
        node,
        names,
        signing_certificate,
        secrets,
        lock,
    }
}

fn copy(key: &SigningKey) -> SigningKey {
    SigningKey::from_pkcs8_der(&key.to_pkcs8_der().unwrap()).unwrap()
}

fn copy_of(identity: &Identity) -> Identity {
    Identity {
        origin: None,
        service_key: copy(&identity.service_key),
        service_certificate: identity.service_certificate.clone(),
        node_key: copy(&identity.node_key),
        node_certificate: identity.node_certificate.clone(),
        self_signed: identity.self_signed.clone(),
        mac_key: identity.mac_key,
    }
}

impl Nodes {
    async fn start() -> Self {
        Self::start_with_firewall(None).await
    }

    /// Starts both nodes. Once `firewall` is `true`, the primary accepts no connections but still opens its own.
    async fn start_with_firewall(firewall: Option<&watch::Sender<bool>>) -> Self {
        let (stop, _) = watch::channel(false);
        let fixtures = [Fixture::new(), Fixture::new()];
        let (own, address) = links(firewall.unwrap_or(&stop)).await;
        let mut config = Config::clone(&fixtures[0].parsed());
        config.network.node_to_node = address;
        let started = fixtures[0].start_linked(Arc::new(config.clone()), own.clone(), now()).await.unwrap();
        let primary = run(started, &own, &config);
        let (other, address) = links(&stop).await;
        let joined = join(&fixtures[1], &other, address, &primary.ready).await;
        let backup = run(joined, &other, &fixtures[1].parsed());
        Self { primary, backup, fixtures, links: [own, other], stop }
    }

    fn member(&self) -> ClientCertificate {
        let pem = fs::read_to_string(self.fixtures[0].path("member0.pem")).unwrap();
        ClientCertificate::from_der(Certificate::from_pem(&pem).unwrap().der()).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_forwards_writes_and_responds_after_applying_them() {
    let nodes = Nodes::start().await;
    let backup = &nodes.backup;
    let member = &nodes.fixtures[0];
    // Send signed governance requests to the backup, which must forward them although they run scripts and issue
    // recovery shares.
    backup.activate(member).await;
    backup.open(member, None).await;
    assert_eq!(backup.get("/node/ready/app").await.0, 204);
    // The client presents its certificate only to the backup, which vouches for it to the primary.
    let put = "/app/contracts/c";
    let draft = || json!({ "data": "d" }).to_string().into_bytes();
    assert_eq!(backup.exchange("PUT", put, draft()).await.0, 401);
    let (parts, _) = backup.exchange_as(Some(nodes.member()), "PUT", put, draft(), &[]).await;
    let written: TxId = parts.headers["x-ms-ccf-transaction-id"].to_str().unwrap().parse().unwrap();
    assert_eq!(parts.status, 200);
    assert!(backup.ready.service.committed().state.tx_id() >= written, "it has what it has answered");
    assert_eq!(nodes.primary.ready.service.tx_status(written), protocol::api::TransactionStatus::Committed);
    let (status, nonce) = backup.get("/app/nonce").await;
    assert!(status == 200 && nonce["nonce"].is_string(), "{nonce}");
    nodes.stop.send_replace(true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn read_includes_transaction_seen_by_client() {
    let nodes = Nodes::start().await;
    let seen = async |id: TxId| {
        let headers = [("x-cgs-seen", id.to_string())];
        let (parts, body) = nodes.backup.exchange_as(None, "GET", "/node/commit", Vec::new(), &headers).await;
        (parts.status.as_u16(), serde_json::from_slice::<Value>(&body).unwrap())
    };
    let written = nodes.primary.write(PRIVATE, "v").await;
    let (status, commit) = seen(written).await;
    assert_eq!(status, 200);
    assert!(commit["transaction_id"].as_str().unwrap().parse::<TxId>().unwrap() >= written);
    // If no node has the transaction, the read is served so that the client can detect the rollback.
    let unknown = TxId::new(written.view, written.seqno + 1000);
    assert_eq!(seen(unknown).await.0, 200);
    // A backup that cannot reach the primary cannot determine whether the transaction exists.
    nodes.stop.send_replace(true);
    nodes.primary.ready.service.replica().stop().await.unwrap();
    let (status, error) = seen(unknown).await;
    assert_eq!((status, &error["error"]["code"]), (503, &json!("NodeBehind")));
    let (status, error) = nodes.backup.get("/app/nonce").await;
    assert_eq!((status, &error["error"]["code"]), (503, &json!("PrimaryNotFound")), "{error}");
    // By now the backup has had no contact with the primary for several seconds.
    assert_eq!(nodes.backup.get("/node/ready/gov").await.0, 503);
    assert_eq!(nodes.backup.get("/node/network").await.1["primary_id"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn backup_that_cannot_connect_to_primary_is_unready_and_refuses_unbounded_reads() {
    let (firewall, _) = watch::channel(false);
    let nodes = Nodes::start_with_firewall(Some(&firewall)).await;
    let (primary, backup) = (&nodes.primary, &nodes.backup);
    primary.activate(&nodes.fixtures[0]).await;
    primary.open(&nodes.fixtures[0], None).await;
    for (node, links) in [primary, backup].into_iter().zip(nodes.links.clone()) {
        let service = node.ready.service.clone();
        tokio::spawn(async move { service.node().reachability.run(&links, service.replica()).await });
    }
    let send = async |node: &RunningTestNode, method: &str, id: u32, headers: &[(&'static str, String)]| {
        let body = if method == "PUT" { json!({ "data": "d" }) } else { json!({}) };
        let path = format!("/app/contracts/c{id}");
        let sent = node.exchange_as(Some(nodes.member()), method, &path, body.to_string().into_bytes(), headers);
        let (parts, body) = sent.await;
        (parts.status.as_u16(), serde_json::from_slice::<Value>(&body).unwrap_or_default())
    };
    // A read without `x-cgs-seen` includes a write that the primary has only just acknowledged.
    for id in 0..20 {
        assert_eq!(send(primary, "PUT", id, &[]).await.0, 200);
        assert_eq!(send(backup, "POST", id, &[]).await.0, 200, "contract {id}");
    }
    assert_eq!(backup.get("/node/ready/app").await.0, 204);

    firewall.send_replace(true);
    let id = &backup.ready.service.node().node_id;
    let is_reported = async {
        while primary.get("/node/consensus").await.1["details"]["acks"][id]["cannot_reach_primary"] != true {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_reported).await.unwrap();
    assert_eq!(backup.get("/node/ready/app").await.0, 503);
    assert_eq!(primary.get("/node/ready/app").await.0, 204);
    let (status, error) = send(backup, "POST", 0, &[]).await;
    assert_eq!((status, &error["error"]["code"]), (503, &json!("NodeBehind")));
    // Replication continues, so the backup can still serve a client that specifies what it has seen.
    assert_eq!(send(primary, "PUT", 20, &[]).await.0, 200);
    let seen = [("x-cgs-seen", primary.ready.service.state().tx_id().to_string())];
    assert_eq!(send(backup, "POST", 20, &seen).await.0, 200);
    assert_eq!(backup.get("/gov/service/info?api-version=2024-07-01").await.0, 200);
    nodes.stop.send_replace(true);
}

/// Sends a `PUT` request to the backup after applying `change` to its interface settings.
async fn put(
    nodes: &mut Nodes,
    change: impl FnOnce(&mut RpcInterface),
    path: &str,
) -> (http::response::Parts, Vec<u8>) {
    let mut interface = nodes.fixtures[1].parsed().network.rpc_interfaces[0].clone();
    change(&mut interface);
    nodes.backup.interface = Arc::new(HttpInterface::new(&interface));
    let body = json!({ "data": "d" }).to_string().into_bytes();
    nodes.backup.exchange_as(Some(nodes.member()), "PUT", path, body, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn primary_requests_are_redirected_when_configured() {
    let mut nodes = Nodes::start().await;
    nodes.primary.activate(&nodes.fixtures[0]).await;
    nodes.primary.open(&nodes.fixtures[0], None).await;
    let own = nodes.fixtures[0].parsed().network.rpc_interfaces[0].clone();
    let path = "/app/contracts/%C3%A9?a=1&b";
    let node = |interface: Option<&str>| RedirectTarget::Node {
        role: RedirectRole::Primary,
        interface: interface.map(str::to_owned),
    };
    for (target, address) in [
        (node(None), &*own.address.published),
        (node(Some(&own.name)), &own.address.published),
        (RedirectTarget::Address("service.example:443".into()), "service.example:443"),
    ] {
        let (parts, body) = put(&mut nodes, |interface| interface.redirection = Some(target), path).await;
        let location = parts.headers["location"].to_str().unwrap();
        assert_eq!((parts.status.as_u16(), location), (307, &*format!("https://{address}{path}")));
        assert!(body.is_empty(), "{body:?}");
    }
    // Requests that do not need the primary are served by the backup itself.
    assert_eq!(nodes.backup.get("/node/commit").await.0, 200);
    assert_eq!(nodes.backup.get("/gov/service/info?api-version=2024-07-01").await.0, 200);
    let (parts, body) = put(&mut nodes, |interface| interface.redirection = Some(node(Some("other"))), path).await;
    let error: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!((parts.status.as_u16(), &error["error"]["code"]), (503, &json!("PrimaryNotFound")), "{error}");
    nodes.stop.send_replace(true);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarding_timeout_reports_unknown_outcome() {
    let mut nodes = Nodes::start().await;
    nodes.primary.activate(&nodes.fixtures[0]).await;
    nodes.primary.open(&nodes.fixtures[0], None).await;
    let within = |timeout| move |interface: &mut RpcInterface| interface.forwarding_timeout = Some(timeout);
    let (parts, _) = put(&mut nodes, within(Duration::from_secs(60)), "/app/contracts/c").await;
    assert_eq!(parts.status, 200);
    let (mut parts, mut body) = put(&mut nodes, within(Duration::from_millis(1)), "/app/contracts/d").await;
    // The primary occasionally responds within 1 ms, so repeat until a request times out.
    for other in 0..50 {
        if parts.status != 200 {
            break;
        }
        let path = format!("/app/contracts/d{other}");
        (parts, body) = put(&mut nodes, within(Duration::from_millis(1)), &path).await;
    }
    let error: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(
        (parts.status.as_u16(), &error["error"]["code"]),
        (503, &json!("TransactionReplicationFailed")),
        "{error}"
    );
    nodes.stop.send_replace(true);
}
