//! Simulated clients that write, compare-and-swap, read and rekey, and record every response.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use crypto::AesKey;
use fastrand::Rng;
use kv::{State, Tx, TxId};
use ledger::tables;
use replication::{
    PendingTransaction, Replica, SubmitError,
    failpoints::{self, Failpoint},
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::{
    common::put_record,
    linearizability::{Action, Operation, Value},
    nodes::{Cluster, send_to_nodes},
    seeds::one_in,
};

/// Number of distinct keys that the clients use.
pub(crate) const KEYS: u8 = 3;
/// Maximum number of operations per client, which limits the cost of checking the history.
const MAX_OPERATIONS: u64 = 150;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);

/// Responses that the clients observed.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) history: Vec<Operation>,
    /// Acknowledged writes.
    pub(crate) written: Vec<(u8, Value, TxId)>,
    pub(crate) rekeys: u64,
}

pub(crate) struct Clients {
    observed: Arc<Mutex<Observations>>,
    end: Arc<AtomicU64>,
    tasks: Vec<JoinHandle<()>>,
}

impl Clients {
    pub(crate) fn start(cluster: &Cluster, random: &mut Rng) -> Self {
        let observed = Arc::default();
        let end = Arc::default();
        let clock = Arc::default();
        let client = |number| Client {
            cluster: cluster.clone(),
            random: random.fork(),
            observed: Arc::clone(&observed),
            clock: Arc::clone(&clock),
            preferred: 1,
            next: number,
        };
        let work = |mut client: Client| {
            let end: Arc<AtomicU64> = Arc::clone(&end);
            tokio::spawn(async move {
                for _ in 0..MAX_OPERATIONS {
                    if end.load(Relaxed) != 0 {
                        break;
                    }
                    client.act().await;
                    let pause = client.random.u64(..60);
                    sleep(Duration::from_millis(pause)).await;
                }
            })
        };
        let clients: Vec<_> = (1..=3).map(client).collect();
        let tasks = clients.into_iter().map(work).collect();
        Self { observed, end, tasks }
    }

    /// Waits until the clients have finished, and returns their observations.
    pub(crate) async fn end(self) -> Result<Observations, String> {
        self.end.store(1, Relaxed);
        for task in self.tasks {
            task.await.map_err(|why| why.to_string())?;
        }
        Ok(std::mem::take(&mut *self.observed.lock().unwrap()))
    }
}

struct Client {
    cluster: Cluster,
    random: Rng,
    observed: Arc<Mutex<Observations>>,
    clock: Arc<AtomicU64>,
    /// The node that responded most recently.
    preferred: u64,
    next: Value,
}

impl Client {
    async fn act(&mut self) {
        let ids = self.cluster.ids();
        if !ids.contains(&self.preferred) || one_in(&mut self.random, 6) {
            self.preferred = ids[self.random.usize(..ids.len())];
        }
        let replica = self.cluster.node(self.preferred).replica;
        let key = self.random.u8(..KEYS);
        let is_answered = match self.random.u64(..20) {
            0 => self.rekey(&replica).await,
            1..=4 => self.read(&replica, key).await,
            5..=7 => self.read_then_confirm(&replica, key).await,
            8..=12 => self.write(&replica, key, true).await,
            _ => self.write(&replica, key, false).await,
        };
        if !is_answered {
            let any = ids[self.random.usize(..ids.len())];
            self.preferred = self.cluster.leader().filter(|_| !one_in(&mut self.random, 3)).unwrap_or(any);
        }
    }

    fn now(&self) -> u64 {
        self.clock.fetch_add(1, Relaxed) + 1
    }

    fn record_operation(&self, key: u8, action: Action, called: u64, is_answered: bool) {
        let answered = is_answered.then(|| self.now());
        self.observed.lock().unwrap().history.push(Operation { key, action, called, answered });
    }

    async fn read(&self, replica: &Replica, key: u8) -> bool {
        let called = self.now();
        let Ok(Ok(current)) = timeout(REQUEST_TIMEOUT, replica.read_linearizable()).await else {
            return false;
        };
        self.record_operation(key, Action::Read(value(&current.state, key)), called, true);
        true
    }

    /// Reads the way a governance decision does, by reading the leader's local state first and confirming leadership
    /// afterwards. Requests wait for a leader, so the first requests reach a leader that has only just been elected.
    async fn read_then_confirm(&self, replica: &Replica, key: u8) -> bool {
        let id = replica.group().node_id;
        let mut group = replica.watch_group();
        let leads = group.wait_for(|group| group.leader.as_ref() == Some(&id));
        if !matches!(timeout(REQUEST_TIMEOUT, leads).await, Ok(Ok(_))) {
            return false;
        }
        let called = self.now();
        let view = replica.view();
        let known = replica.committed();
        let confirmed = timeout(REQUEST_TIMEOUT, replica.confirm_leadership()).await;
        let accepts = |confirmed| confirmed == view || failpoints::active(Failpoint::EarlierViewAccepted);
        let is_current = matches!(confirmed, Ok(Ok(confirmed)) if accepts(confirmed));
        if is_current {
            self.record_operation(key, Action::Read(value(&known.state, key)), called, true);
        }
        is_current
    }

    /// Writes a new value, either unconditionally or as a compare-and-swap against the locally known value.
    async fn write(&mut self, replica: &Replica, key: u8, swaps: bool) -> bool {
        self.next += 10;
        let new = self.next;
        let called = self.now();
        let mut tx = Tx::new(replica.committed().state.clone());
        let old = value(tx.base(), key);
        if swaps {
            tx.get("test.values", &[key]);
        }
        tx.put("test.values", vec![key], new.to_le_bytes().to_vec());
        tx.put(tables::PROPOSALS_INFO, vec![key], new.to_le_bytes().to_vec());
        let mut transaction = PendingTransaction::new(tx, [0; 32]);
        transaction = match self.random.u64(..32) {
            0..=3 => transaction.with_chunk_after(),
            4 => transaction.with_snapshot(),
            _ => transaction,
        };
        let answer = timeout(REQUEST_TIMEOUT, replica.submit(transaction)).await;
        let action = if swaps { Action::Swap(old, new) } else { Action::Write(new) };
        match answer {
            Ok(Ok(tx_id)) => {
                self.record_operation(key, action, called, true);
                self.observed.lock().unwrap().written.push((key, new, tx_id));
                true
            }
            // A conflicting transaction has no effect, so it is not recorded in the history.
            Ok(Err(SubmitError::Conflict { .. })) => true,
            _ => {
                self.record_operation(key, action, called, false);
                false
            }
        }
    }

    async fn rekey(&self, replica: &Replica) -> bool {
        let mut tx = Tx::new(replica.committed().state.clone());
        let secrets = replica.secrets();
        let next = AesKey::generate().unwrap();
        let Some(current) = secrets.for_seqno(tx.base().tx_id().seqno + 1) else {
            return false;
        };
        put_record(&mut tx, current, &next, None);
        send_to_nodes(&mut tx, &next);
        let transaction = PendingTransaction::new(tx, [0; 32]).with_next_secret(next);
        let done = matches!(timeout(REQUEST_TIMEOUT, replica.submit(transaction)).await, Ok(Ok(_)));
        self.observed.lock().unwrap().rekeys += u64::from(done);
        done
    }
}

/// Returns the value of register `key`.
pub(crate) fn value(state: &State, key: u8) -> Option<Value> {
    state.get("test.values", &[key]).map(|stored| u64::from_le_bytes(stored.value[..].try_into().unwrap()))
}
