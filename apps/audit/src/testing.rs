//! Test fixtures: a small consortium with real keys that writes a real ledger.

mod custody;
mod key_changes;
mod recovery;

use std::{
    path::Path,
    sync::{Mutex, OnceLock},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::{
    AesKey, Certificate, Curve, SigningKey, cose,
    issue::{self, Validity},
};
use governance::{
    Scripts, ServiceContext,
    envelope::{self, MessageType, Policy, SignedRequest},
    genesis::{Application, GenesisInput, GenesisMember, GenesisNode, ResumeMode, genesis},
    proposals,
    service::ServiceConfiguration,
    state_digests,
};
use handler::{ApiError, Body, Output};
use kv::{State, Tx, TxId, WriteSet};
use ledger::{
    entry::{EntryInput, decode, encode},
    merkle::Tree,
    secrets::{HistoricalSecret, LedgerSecrets},
    signature::{NodeSignature, write_set},
    tables,
};
use sandbox::{Budget, Call, Effect, Engine, ScriptError, ScriptOutcome, Tables};
use serde_json::{Value, json};

pub(crate) use recovery::{Forge, GENUINE};

use crate::{AuditInput, Checklist, PortalAuditLog, Report, audit, decision::with_context};

const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 365 };
const NOW: i64 = 1_700_000_100;

/// A mock constitution that accepts every proposal on its first vote.
#[derive(Default)]
pub(crate) struct MockConstitution {
    /// Script failures to inject, each paired with the name of the script function that should fail. The last entry in
    /// the list is used first.
    pub(crate) troubles: Mutex<Vec<(&'static str, ScriptError)>>,
}

impl MockConstitution {
    /// Returns a constitution whose `function` fails with `error` for the first `times` calls.
    pub(crate) fn failing(times: usize, function: &'static str, error: &ScriptError) -> Self {
        Self { troubles: Mutex::new(vec![(function, error.clone()); times]) }
    }
}

impl Engine for MockConstitution {
    fn run(&self, _: &str, call: &Call, _: &mut dyn Tables, _: &mut Budget) -> Result<ScriptOutcome, ScriptError> {
        let mut troubles = self.troubles.lock().unwrap();
        if troubles.last().is_some_and(|(function, _)| *function == call.function) {
            return Err(troubles.pop().unwrap().1);
        }
        let value = match call.function.as_str() {
            "validate" => json!({ "valid": true }),
            "resolve" if call.arguments[2] == json!([]) => "Open".into(),
            "resolve" => "Accepted".into(),
            function => (function == "vote").into(),
        };
        let effects = if call.function == "apply" { effects(&call.arguments[0]) } else { Vec::new() };
        Ok(ScriptOutcome { value, writes: Vec::new(), effects })
    }
}

const OPEN: &str = "transition_service_to_open";

/// Returns a proposal's effects. The only supported effect is opening the service.
fn effects(proposal: &Value) -> Vec<Effect> {
    let proposal: Value = serde_json::from_str(proposal.as_str().unwrap()).unwrap();
    let text = |action: &Value, name: &str| action["args"][name].as_str().map(str::to_owned);
    let open = |action: &Value| Effect::TransitionServiceToOpen {
        previous: text(action, "previous_service_identity"),
        next: text(action, "next_service_identity").unwrap(),
    };
    proposal["actions"].as_array().unwrap().iter().filter(|action| action["name"] == OPEN).map(open).collect()
}

/// Returns the PEM public and private keys with which the member's recovery shares are encrypted and decrypted.
fn encryption_keys() -> &'static (String, String) {
    static KEYS: OnceLock<(String, String)> = OnceLock::new();
    KEYS.get_or_init(|| {
        let (public, private) = crypto::wrap::generate_rsa_pair().unwrap();
        (public, private.to_string())
    })
}

/// The optional inputs to a test audit, in addition to the ledger.
#[derive(Default)]
pub(crate) struct AuditExtras<'a> {
    pub(crate) contract: Option<&'a str>,
    pub(crate) checklists: &'a [Checklist],
    pub(crate) portal_records: &'a [PortalAuditLog],
    pub(crate) entries: Option<&'a Path>,
}

/// A callback that tampers with the writes of the genesis transaction. Its second argument is the member ID.
pub(crate) type GenesisChange<'a> = &'a dyn Fn(&mut WriteSet, &str);

/// A test service with one node and one member.
pub(crate) struct TestConsortium {
    service: SigningKey,
    pub(crate) certificate: Certificate,
    node: SigningKey,
    node_certificate: Certificate,
    member: SigningKey,
    member_certificate: Certificate,
    secrets: LedgerSecrets,
    pub(crate) state: State,
    tree: Tree,
    view: u64,
    /// The format level that the node supports.
    level: u64,
    /// The first transaction of the current service identity.
    created: TxId,
    signed: u64,
    entries: Vec<Vec<u8>>,
    /// Whether to record signed requests with their payloads detached.
    pub(crate) detaches: bool,
}

impl TestConsortium {
    /// Creates a service, applying `change` to its first transaction before signing it.
    pub(crate) fn with_genesis(change: GenesisChange<'_>) -> Self {
        Self::at_level(protocol::custody::LEVEL, change)
    }

    /// Like [`Self::with_genesis`], but at the given format level.
    pub(crate) fn at_level(level: u64, change: GenesisChange<'_>) -> Self {
        let [service, node, member] = [(); 3].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let certificate = issue::service_certificate(&service, "CCF Service", VALIDITY).unwrap();
        let node_certificate =
            issue::node_certificate(node.public(), "CCF Node", &[], VALIDITY, &service, &certificate).unwrap();
        let member_certificate = issue::self_signed(&member, "CN=ada", &[], VALIDITY).unwrap();
        let mut world = Self {
            service,
            certificate,
            node,
            node_certificate,
            member,
            member_certificate,
            secrets: LedgerSecrets::from_keys([(1, AesKey::from_bytes([7; 32]).unwrap())]).unwrap(),
            state: State::default(),
            tree: Tree::new(),
            view: 2,
            level,
            created: TxId::new(2, 1),
            signed: 0,
            entries: Vec::new(),
            detaches: false,
        };
        let mut writes = genesis(&world.genesis_input()).unwrap();
        change(&mut writes, &world.member_certificate.id());
        world.commit(&writes);
        world.sign(true);
        world
    }

    pub(crate) fn active() -> Self {
        Self::with_genesis(&|_, _| {}).activated()
    }

    /// Activates the member by acknowledging the service state.
    pub(crate) fn activated(mut self) -> Self {
        let update = self.request(MessageType::StateDigest, None, "");
        let rules = MockConstitution::default();
        let digest = self.decide(&rules, |tx, _, _| state_digests::update(tx, &update, &update.member_id));
        let ack = self.request(MessageType::Ack, None, &text(&digest));
        self.decide(&rules, |tx, _, context| state_digests::acknowledge(tx, &ack, &ack.member_id, context));
        self
    }

    fn genesis_input(&self) -> GenesisInput {
        GenesisInput {
            origin: None,
            constitution: "// closures".into(),
            members: vec![GenesisMember {
                certificate: self.member_certificate.to_pem(),
                encryption_public_key: Some(encryption_keys().0.clone()),
                data: Some(json!({ "identifier": "ada", "weight": 0.1 })),
                recovery_role: None,
            }],
            node: GenesisNode {
                id: self.node.public().id(),
                info: json!({
                    "status": "Trusted",
                    "quote_info": { "format": "Insecure_Virtual" },
                    "format_level": self.level,
                }),
                endorsed_certificate: self.node_certificate.to_pem(),
                join_policy: vec![(tables::NODES_VIRTUAL_HOST_DATA, b"aa".to_vec(), vec![0; 8])],
                baseline: None,
            },
            configuration: ServiceConfiguration::default(),
            service_certificate: self.certificate.to_pem(),
            tx_id: TxId::new(2, 1),
            service_data: Some(json!({ "region": "north" })),
            resume: ResumeMode::Auto,
            is_for_members_only: false,
            is_strict: false,
            application: Application {
                name: "cgs".into(),
                version: "0.1.0".into(),
                build_digest: String::new(),
                node_measurement: String::new(),
            },
        }
    }

    /// Appends a transaction without signing it.
    pub(crate) fn commit(&mut self, writes: &WriteSet) {
        let tx_id = TxId::new(self.view, self.tree.size());
        let input = EntryInput { tx_id, flags: 0, writes, claims_digest: [0; 32], secrets: &self.secrets };
        let sealed = encode(input).unwrap();
        self.state.apply(tx_id, writes);
        self.tree.append(sealed.leaf);
        self.entries.push(sealed.bytes);
    }

    /// Appends a signature transaction. It includes the service's signature if `as_service` is set, and otherwise only
    /// the node's.
    pub(crate) fn sign(&mut self, as_service: bool) {
        let tx_id = TxId::new(self.view, self.tree.size());
        let root = self.tree.root();
        let node = NodeSignature::sign(tx_id, &root, &self.node, &self.node_certificate.to_pem()).unwrap();
        let txid = tx_id.to_string();
        let cose = cose::sign_ledger_root(&self.service, &root, &txid, NOW, "example.com", "ledger.sig").unwrap();
        let mut writes = WriteSet::default();
        for (table, values) in write_set(&node, &cose, &self.tree, self.signed).unwrap().maps() {
            if as_service || table != tables::COSE_SIGNATURES {
                values.iter().for_each(|(key, value)| writes.set(table, key.clone(), value.clone()));
            }
        }
        self.commit(&writes);
        self.signed = tx_id.seqno;
    }

    fn request(&self, kind: MessageType, proposal: Option<&str>, payload: &str) -> SignedRequest {
        let id = self.member_certificate.id();
        let message =
            cose::sign_governance(&self.member, &id, kind.as_str(), NOW, proposal, payload.as_bytes()).unwrap();
        let mut tx = Tx::new(self.state.clone());
        envelope::authenticate(&mut tx, &Bytes::from(message), Some(envelope::CONTENT_TYPE), Policy::ANY, kind).unwrap()
    }

    /// Processes and commits a governance request as a node would.
    fn decide<T>(
        &mut self,
        rules: &MockConstitution,
        run: impl FnOnce(&mut Tx, &mut Scripts<'_>, &ServiceContext<'_>) -> Result<T, ApiError>,
    ) -> T {
        let mut tx = Tx::new(self.state.clone());
        let last = decode(self.entries.last().unwrap()).unwrap();
        let mut scripts = Scripts { engine: rules, budget: Budget::default() };
        let identity_endorsement = self.identity_endorsement();
        let following = self.tree.size() + 1;
        let next_secret = AesKey::from_bytes(crypto::sha256(&following.to_le_bytes())).unwrap();
        let decided = with_context(&last, |context| {
            let context = ServiceContext {
                ledger_secret: self.secrets.latest().unwrap(),
                next_secret: &next_secret,
                identity_endorsement: identity_endorsement.as_bytes(),
                ..*context
            };
            run(&mut tx, &mut scripts, &context)
        })
        .unwrap();
        let mut writes = tx.into_parts().1;
        if self.detaches {
            detach_requests(&mut writes);
        }
        self.commit(&writes);
        if HistoricalSecret::in_writes(&writes).unwrap().is_some_and(|record| record.is_rekey()) {
            self.secrets.push(following, next_secret).unwrap();
        }
        self.sign(true);
        decided
    }

    /// Returns the service's endorsement of its own identity.
    fn identity_endorsement(&self) -> String {
        let key = self.service.public();
        let begin = self.created.to_string();
        let message = cose::endorse_identity(&self.service, key, NOW, &begin, None).unwrap();
        json!({
            "endorsement": STANDARD.encode(message),
            "endorsement_epoch_begin": begin,
            "endorsing_key": STANDARD.encode(key.spki_der()),
        })
        .to_string()
    }

    pub(crate) fn member_id(&self) -> String {
        self.member_certificate.id()
    }

    /// Appends an application transaction, followed by a signature.
    pub(crate) fn write_application(&mut self, writes: &WriteSet) {
        self.commit(writes);
        self.sign(true);
    }

    /// Appends a signed transaction that writes one record.
    pub(crate) fn write_record(&mut self, table: &str, key: &str, record: &Value) {
        let mut writes = WriteSet::default();
        writes.put(table, key.to_owned(), record.to_string());
        self.write_application(&writes);
    }

    /// Returns the ID of the last transaction.
    pub(crate) fn last(&self) -> TxId {
        self.state.tx_id()
    }

    /// Submits an empty proposal and returns its ID.
    pub(crate) fn propose(&mut self, rules: &MockConstitution) -> String {
        self.propose_text(rules, r#"{"actions":[]}"#)
    }

    pub(crate) fn propose_text(&mut self, rules: &MockConstitution, proposal: &str) -> String {
        let signed = self.request(MessageType::Proposal, None, proposal);
        let root = self.tree.root();
        let decided = self.decide(rules, |tx, scripts, context| {
            let validated = proposals::validate(&mut Tx::new(tx.base().clone()), &signed, scripts)?;
            proposals::create(tx, &signed, &validated, &root, scripts, context)
        });
        let shown: Value = serde_json::from_str(&text(&decided.output)).unwrap();
        shown["proposalId"].as_str().unwrap().to_owned()
    }

    pub(crate) fn vote(&mut self, rules: &MockConstitution, proposal: &str) {
        let signed = self.request(MessageType::Ballot, Some(proposal), r#"{"ballot":"yes"}"#);
        self.decide(rules, |tx, scripts, context| {
            proposals::submit_ballot(tx, &signed, proposal, &signed.member_id, scripts, context)
        });
    }

    /// Writes the ledger to `directory` as a single open chunk, as a running node would leave it.
    pub(crate) fn write(&self, directory: &Path) {
        std::fs::write(directory.join("ledger_1"), [&[0; 8], self.entries.concat().as_slice()].concat()).unwrap();
    }

    pub(crate) fn audit(&self, engine: &dyn Engine) -> Report {
        self.audit_with(engine, AuditExtras::default())
    }

    /// Like [`Self::audit`], but with additional inputs such as checklists.
    pub(crate) fn audit_with(&self, engine: &dyn Engine, audited: AuditExtras<'_>) -> Report {
        let directory = tempfile::tempdir().unwrap();
        self.write(directory.path());
        let input = AuditInput {
            contract: audited.contract,
            now: NOW,
            checklists: audited.checklists,
            portal_records: audited.portal_records,
            entries: audited.entries,
            ..AuditInput::new(directory.path(), &self.certificate)
        };
        audit(&input, engine, &mut |_| {}).unwrap()
    }
}

fn detach_requests(writes: &mut WriteSet) {
    for (member, value) in writes.map(tables::COSE_HISTORY).cloned().into_iter().flatten() {
        let text: String = serde_json::from_slice(&value.unwrap()).unwrap();
        let message = cose::Sign1::from_bytes(&STANDARD.decode(text).unwrap()).unwrap();
        let detached = STANDARD.encode(message.with_payload(None).unwrap());
        writes.put(tables::COSE_HISTORY, member, json!(detached).to_string());
    }
}

fn text(output: &Output) -> String {
    let Body::Json(text) = &output.body else { panic!("not JSON: {output:?}") };
    text.to_string()
}
