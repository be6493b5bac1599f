//! A test service whose state is changed by the real governance functions and the bundled constitution.

use std::{
    sync::{
        LazyLock, Mutex,
        atomic::{AtomicI64, Ordering},
    },
    thread,
    time::Duration,
};

use bytes::Bytes;
use crypto::{
    AesKey, Certificate,
    issue::{self, Validity},
};
use governance::{
    Issuer, Scripts, ServiceContext,
    envelope::{self, MessageType, Policy, SignedRequest},
    proposals, state_digests,
};
use handler::{ApiError, Body, Output};
use kv::{State, Tx, TxId, UNIT_KEY, WriteSet};
use ledger::{secrets::Secret, tables};
use protocol::api::SigningRole;
use sandbox::{Budget, Call, Engine, Pool, PoolOptions, ScriptError, ScriptOutcome, Tables};
use serde_json::{Value, json};

use crate::people::{NON_VOTING, TestMember, people};

pub(crate) const SCRIPT_HOST: &str = "script-host";
const YES: &str = "export function vote () { return true }";
const NO: &str = "export function vote () { return false }";
/// Script time budget. It is generous because these tests do not cover limits.
pub(crate) const SCRIPT_BUDGET: Duration = Duration::from_secs(60);

/// Runs `find` on each item, using one thread per script host, and returns all findings.
pub(crate) fn in_parallel<T: Sync>(items: &[T], find: impl Fn(&T) -> Vec<String> + Sync) -> Vec<String> {
    let queue = Mutex::new(items.iter());
    let found = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().unwrap().next();
                    let Some(item) = next else { break };
                    let more = find(item);
                    found.lock().unwrap().extend(more);
                }
            });
        }
    });
    found.into_inner().unwrap()
}

/// Runs the constitution in real script hosts. The two ballots used in these tests have known results, so they are
/// evaluated without a script host.
pub(crate) struct TestEngine(Pool);

pub(crate) static ENGINE: LazyLock<TestEngine> = LazyLock::new(|| {
    let program = std::env::current_exe().unwrap();
    let options = PoolOptions {
        // Each of the two threads needs a host for the constitution, and another for the module of batched calls.
        size: 4,
        ..PoolOptions::new(program, [SCRIPT_HOST.into()])
    };
    TestEngine(Pool::new(options).unwrap())
});

impl Engine for TestEngine {
    fn run(
        &self,
        _who: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        match &*call.module_text {
            YES => Ok(ScriptOutcome { value: json!(true), writes: Vec::new(), effects: Vec::new() }),
            NO => Ok(ScriptOutcome { value: json!(false), writes: Vec::new(), effects: Vec::new() }),
            // The pool runs one script at a time for each caller, and both threads often act as the same member.
            _ => self.0.run(&format!("{:?}", thread::current().id()), call, tables, budget),
        }
    }
}

/// Issues certificates with the test service key.
struct ServiceKey;

impl Issuer for ServiceKey {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        issue::endorse_request(request, validity, &people().service_key, service)
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        issue::renew_service_certificate(&people().service_key, service, validity)
    }
}

/// A test service. Each clone has its own independent state.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) state: State,
}

/// The ID and state of a proposal after a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProposalOutcome {
    pub(crate) id: String,
    pub(crate) state: String,
    /// The failure reason, or an empty string if the proposal did not fail.
    pub(crate) failure: String,
}

impl Service {
    pub(crate) fn tx(&self) -> Tx {
        Tx::new(self.state.clone())
    }

    fn commit(&mut self, tx: Tx) {
        let (_, writes) = tx.into_parts();
        self.write(&writes);
    }

    /// Commits `writes`, followed by a signature transaction that contains only the fields that governance reads.
    pub(crate) fn write(&mut self, writes: &WriteSet) {
        let seqno = self.state.tx_id().seqno + 1;
        self.state.apply(TxId::new(2, seqno), writes);
        let mut signature = WriteSet::default();
        let root = hex::encode(crypto::sha256(&seqno.to_le_bytes()));
        signature.put(tables::SIGNATURES, UNIT_KEY.to_vec(), json!({ "root": root }).to_string());
        self.state.apply(TxId::new(2, seqno + 1), &signature);
    }

    pub(crate) fn put(&mut self, table: &str, key: &[u8], value: &Value) {
        let mut writes = WriteSet::default();
        writes.put(table, key.to_vec(), value.to_string());
        self.write(&writes);
    }

    pub(crate) fn json(&self, table: &str, key: &[u8]) -> Value {
        self.state.get(table, key).map_or(Value::Null, |found| serde_json::from_slice(&found.value).unwrap())
    }

    fn decide<T>(
        &mut self,
        run: impl FnOnce(&mut Tx, &mut Scripts<'_>, &ServiceContext<'_>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let mut tx = self.tx();
        let mut scripts = Scripts { engine: &*ENGINE, budget: Budget::new(SCRIPT_BUDGET) };
        let context = ServiceContext {
            ledger_secret: &Secret::new(1, AesKey::from_bytes([9; 32]).unwrap()),
            next_secret: &AesKey::from_bytes([8; 32]).unwrap(),
            share_seed: &[5; 32],
            identity_endorsement: br#"{"endorsement":"e"}"#,
            issuer: &ServiceKey,
            now: 0,
        };
        let result = run(&mut tx, &mut scripts, &context)?;
        self.commit(tx);
        Ok(result)
    }

    /// Activates a member, resolves the open proposals again (D20) and returns their outcomes.
    pub(crate) fn activate(&mut self, name: &str) -> Vec<ProposalOutcome> {
        let person = &people().members[name];
        let update = signed(person, MessageType::StateDigest, None, "");
        let digest = self.decide(|tx, _, _| state_digests::update(tx, &update, &person.id)).unwrap();
        let ack = signed(person, MessageType::Ack, None, &body(&digest).to_string());
        self.decide(|tx, _, context| state_digests::acknowledge(tx, &ack, &person.id, context)).unwrap();
        self.resolve_open()
    }

    /// Resolves all open proposals again and returns their outcomes.
    pub(crate) fn resolve_open(&mut self) -> Vec<ProposalOutcome> {
        let open = proposals::open_ids(&mut self.tx()).unwrap();
        open.iter().filter_map(|proposal| self.resolve_again(proposal)).collect()
    }

    /// Returns whether a proposal signed by this member passes authentication.
    pub(crate) fn may_propose(&self, name: &str, actions: &Value) -> bool {
        let person = &people().members[name];
        let payload = json!({ "actions": actions }).to_string();
        let message =
            crypto::cose::sign_governance(&person.key, &person.id, "proposal", now(), None, payload.as_bytes());
        let body = Bytes::from(message.unwrap());
        let kind = MessageType::Proposal;
        let answer = envelope::authenticate(&mut self.tx(), &body, Some("application/cose"), Policy::ACTIVE, kind);
        if let Err(error) = &answer {
            assert_eq!((error.status, error.code), (401, "InvalidAuthenticationInfo"), "{error}");
        }
        answer.is_ok()
    }

    /// Creates a proposal, or returns an error if the constitution rejects it.
    pub(crate) fn propose(&mut self, name: &str, actions: &Value) -> Result<ProposalOutcome, ApiError> {
        let payload = json!({ "actions": actions }).to_string();
        let signed = signed(&people().members[name], MessageType::Proposal, None, &payload);
        let root = crypto::sha256(&self.state.tx_id().seqno.to_le_bytes());
        let decided = self.decide(|tx, scripts, context| {
            let mut validation = Tx::new(tx.base().clone());
            let validated = proposals::validate(&mut validation, &signed, scripts)?;
            proposals::create(tx, &signed, &validated, &root, scripts, context)
        })?;
        Ok(parse_outcome(&body(&decided.output)))
    }

    /// Submits a yes ballot on a proposal as the named member.
    pub(crate) fn accept(&mut self, name: &str, proposal: &str) -> ProposalOutcome {
        let payload = json!({ "ballot": YES }).to_string();
        let person = &people().members[name];
        let ballot = signed(person, MessageType::Ballot, Some(proposal), &payload);
        let decided = self.decide(|tx, scripts, context| {
            proposals::submit_ballot(tx, &ballot, proposal, &person.id, scripts, context)
        });
        parse_outcome(&body(&decided.unwrap_or_else(|why| panic!("{why}")).output))
    }

    /// Records the same vote for each named member, then resolves the proposal once.
    pub(crate) fn vote_all(&mut self, names: &[&str], yes: bool, proposal: &str) -> ProposalOutcome {
        self.record_votes(names, yes, proposal);
        self.resolve_again(proposal).expect("it is open")
    }

    /// Records votes without resolving the proposal.
    pub(crate) fn record_votes(&mut self, names: &[&str], yes: bool, proposal: &str) {
        let mut info = self.json(tables::PROPOSALS_INFO, proposal.as_bytes());
        for name in names {
            info["ballots"][people().members[*name].id.as_str()] = json!(if yes { YES } else { NO });
        }
        self.put(tables::PROPOSALS_INFO, proposal.as_bytes(), &info);
    }

    fn resolve_again(&mut self, proposal: &str) -> Option<ProposalOutcome> {
        let boss = &people().members["boss"].id;
        let decided = self
            .decide(|tx, scripts, context| proposals::resolve_again(tx, proposal, boss, now(), scripts, context))
            .unwrap_or_else(|why| panic!("{why}"))?;
        Some(parse_outcome(&body(&decided.output)))
    }

    /// Creates a proposal as a non-voting member, and has the active voting members accept it.
    pub(crate) fn pass(&mut self, actions: &Value) {
        let mut proposed = self.propose("boss", actions).unwrap_or_else(|why| panic!("{why}: {actions}"));
        for name in self.active(&["alice", "bob"]) {
            if proposed.state == "Open" {
                proposed = self.accept(name, &proposed.id);
            }
        }
        assert_eq!(proposed.state, "Accepted", "{proposed:?}: {actions}");
    }

    /// Returns the members in `names` that are active.
    pub(crate) fn active<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
        let status =
            |name: &str| self.json(tables::MEMBERS_INFO, people().members[name].id.as_bytes())["status"].clone();
        names.iter().copied().filter(|name| status(name) == "Active").collect()
    }

    pub(crate) fn non_voting(&self) -> Vec<&'static str> {
        self.active(&NON_VOTING)
    }
}

/// Returns an already authenticated request. Each call uses a new signing time and signature.
fn signed(person: &TestMember, msg_type: MessageType, proposal_id: Option<&str>, payload: &str) -> SignedRequest {
    let created_at = now();
    let signature = [crypto::sha256(&created_at.to_le_bytes()); 3].concat();
    SignedRequest {
        member_id: person.id.clone(),
        signed_by: SigningRole::Certificate,
        msg_type,
        created_at,
        proposal_id: proposal_id.map(str::to_owned),
        payload: Bytes::from(payload.to_owned()),
        signature,
        raw: Bytes::from_static(b"raw"),
    }
}

fn now() -> i64 {
    static NOW: AtomicI64 = AtomicI64::new(1_760_000_000);
    NOW.fetch_add(1, Ordering::Relaxed)
}

fn parse_outcome(shown: &Value) -> ProposalOutcome {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    ProposalOutcome {
        id: text(&shown["proposalId"]),
        state: text(&shown["proposalState"]),
        failure: text(&shown["failure"]["reason"]),
    }
}

fn body(output: &Output) -> Value {
    assert_eq!(output.status, 200);
    let Body::Json(text) = &output.body else { panic!("not JSON: {output:?}") };
    serde_json::from_str(text).unwrap()
}
