//! Benchmarks the throughput of the commit path alone, without TLS or HTTP. Usage:
//! `throughput [DIRECTORY] [SECONDS] [NODES]`
//!
//! All nodes run in this process, each with its own directory on disk and its own commit thread.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use crypto::{
    AesKey, Curve, SigningKey,
    issue::{self, Validity},
};
use kv::Tx;
use ledger::{secrets::LedgerSecrets, tables};
use locks::Mutex;
use replication::{
    Background, GroupNode, Options, Participation, PendingTransaction, Replica, ResponseFuture, Signer, Transport,
    Unreachable, open,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let directory = PathBuf::from(args.next().unwrap_or_else(|| "throughput".into()));
    let seconds = args.next().map_or(Ok(3), |text| text.parse())?;
    let nodes: u32 = args.next().map_or(Ok(1), |text| text.parse())?;
    let service = Service::new(&directory)?;
    let replica = service.start("0", Participation::Leads).await?;
    let mut tx = Tx::new(replica.committed().state.clone());
    tx.put(tables::NODES_ENDORSED_CERTIFICATES, service.node_key.public().id(), service.node_certificate.clone());
    replica.submit(PendingTransaction::new(tx, [0; 32])).await?;
    let names: BTreeSet<String> = (0..nodes).map(|node| node.to_string()).collect();
    for name in names.iter().skip(1) {
        service.start(name, Participation::Joins).await?;
        replica.add_learner(name).await?;
    }
    replica.set_voters(&names).await?;
    for writers in [1, 64] {
        measure(&replica, writers, seconds).await;
    }
    for node in service.nodes.lock().values() {
        println!("node {}: {} transactions", node.group().node_id, node.committed().state.tx_id().seqno);
    }
    Ok(replica.stop().await?)
}

type Nodes = Arc<Mutex<BTreeMap<String, Replica>>>;

/// An in-process transport that calls the other nodes directly.
struct DirectTransport(Nodes);

impl Transport for DirectTransport {
    fn send(&self, node: String, message: Bytes) -> ResponseFuture {
        let found = self.0.lock().get(&node).cloned();
        Box::pin(async move {
            let target = found.ok_or_else(|| Unreachable::new("not started"))?;
            target.receive(message).await.map_err(Unreachable::new)
        })
    }
}

struct Service {
    directory: PathBuf,
    service_key: SigningKey,
    node_key: SigningKey,
    node_certificate: String,
    secret: AesKey,
    nodes: Nodes,
}

impl Service {
    fn new(directory: &Path) -> Result<Self, Box<dyn std::error::Error>> {
        std::fs::create_dir(directory)?;
        let validity = Validity { from: 1_700_000_000, days: 1000 };
        let service_key = SigningKey::generate(Curve::P384)?;
        let node_key = SigningKey::generate(Curve::P384)?;
        let service = issue::service_certificate(&service_key, "CCF Service", validity)?;
        let endorsed = issue::node_certificate(node_key.public(), "CCF Node", &[], validity, &service_key, &service)?;
        let secret = AesKey::generate()?;
        let nodes = Nodes::default();
        let directory = directory.to_owned();
        let node_certificate = endorsed.to_pem();
        Ok(Self { directory, service_key, node_key, node_certificate, secret, nodes })
    }

    async fn start(&self, name: &str, participation: Participation) -> Result<Replica, Box<dyn std::error::Error>> {
        let directory = self.directory.join(name);
        std::fs::create_dir(&directory)?;
        let options = Options {
            disk: Arc::new(disk::RealDisk),
            ledger_directory: directory.join("ledger"),
            state_directory: directory.join("state"),
            mac_key: [1; 32],
            chunk_size: 5_000_000,
            segment_bytes: 16 << 20,
            background: Background::Thread,
            snapshots: None,
        };
        let opened = open(options, &LedgerSecrets::new(), &[])?;
        let signer = Signer {
            service_key: self.service_key.try_clone()?,
            node_key: self.node_key.try_clone()?,
            node_certificate: self.node_certificate.clone().into(),
            issuer: "service".into(),
            subject: "ledger".into(),
            now: || 1_700_000_000,
        };
        let node = GroupNode::new(name, Arc::new(DirectTransport(self.nodes.clone())), participation);
        let secrets = LedgerSecrets::from_keys([(1, self.secret.clone())])?;
        let replica = opened.start_in_group(node, secrets, signer).await?;
        self.nodes.lock().insert(name.to_owned(), replica.clone());
        Ok(replica)
    }
}

async fn measure(replica: &Replica, writers: u64, seconds: u64) {
    let done = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let started = Instant::now();
    let tasks = (0..writers).map(|writer| {
        let replica = replica.clone();
        let done = done.clone();
        let stop = stop.clone();
        tokio::spawn(async move {
            let mut number = 0u64;
            while !stop.load(Ordering::Relaxed) {
                let mut tx = Tx::new(replica.committed().state.clone());
                let key = format!("{writers}-{writer}-{number}");
                let _ = tx.get("public:contracts", key.as_bytes());
                tx.put("public:contracts", key, vec![b'x'; 1024]);
                if replica.submit(PendingTransaction::new(tx, [0; 32])).await.is_ok() {
                    done.fetch_add(1, Ordering::Relaxed);
                }
                number += 1;
            }
        })
    });
    let tasks: Vec<_> = tasks.collect();
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    stop.store(true, Ordering::Relaxed);
    for task in tasks {
        let _ = task.await;
    }
    #[expect(clippy::cast_precision_loss, reason = "a figure to read")]
    let rate = done.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64();
    println!("{writers} writers: {rate:.0} transactions/s");
}
