//! Recovery tests for a service with three members and a recovery threshold of two.

mod ccf;
mod life;
mod rehearsals;
mod requests;
mod shares;

use std::sync::OnceLock;

use base64::prelude::*;
use crypto::{AesKey, Curve, SigningKey, Zeroizing, cose, issue, wrap::rsa_oaep_decrypt};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::{
    secrets::{LedgerSecrets, Secret},
    shares::RecoveryShares,
    tables,
};
use sandbox::Effect;
use serde_json::{Value, json};

use super::*;
use crate::{
    GovernanceError, ServiceContext, effects,
    envelope::{MessageType, SignedRequest},
    service,
    testing::{
        self, Consortium, ROOT, encryption_keys, genesis_input, ledger_secret, service_certificate, service_key,
    },
};

/// A service key and its PEM certificate.
struct Identity(SigningKey, String);

fn identity(subject: &str) -> Identity {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let validity = issue::Validity { from: 1_700_000_000, days: 365 };
    let certificate = issue::service_certificate(&key, subject, validity).unwrap().to_pem();
    Identity(key, certificate)
}

/// Returns the service identity used for the first recovery.
fn new_identity() -> &'static Identity {
    static IDENTITY: OnceLock<Identity> = OnceLock::new();
    IDENTITY.get_or_init(|| identity("CN=Recovered"))
}

/// Returns the ledger secret of a recovery that begins at `seqno`.
fn new_secret(seqno: u64) -> Secret {
    Secret::new(seqno, AesKey::from_bytes([seqno as u8; 32]).unwrap())
}

fn commit(consortium: &mut Consortium, tx: Tx, view: u64) {
    let (reads, writes) = tx.into_parts();
    reads.check(&consortium.state).unwrap();
    consortium.state.apply(TxId::new(view, consortium.state.tx_id().seqno + 1), &writes);
}

fn sign(consortium: &mut Consortium, view: u64) {
    let mut tx = consortium.tx();
    tx.put(tables::SIGNATURES, UNIT_KEY.to_vec(), json!({ "root": ROOT }).to_string());
    commit(consortium, tx, view);
}

/// Returns an open service whose ledger ends with a signature.
fn open() -> Consortium {
    let mut consortium = Consortium::active(3);
    let mut tx = consortium.tx();
    for member in consortium.by_id() {
        tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member.id.clone(), encryption_keys().0.clone());
    }
    tx.put(tables::SERVICE_CONFIG, UNIT_KEY.to_vec(), r#"{"recovery_threshold":2}"#);
    let key = service_key();
    let message = cose::endorse_identity(key, key.public(), 1_700_000_000, "2.1", None).unwrap();
    let endorsement = json!({
        "endorsement": BASE64_STANDARD.encode(message),
        "endorsement_epoch_begin": "2.1",
        "endorsing_key": BASE64_STANDARD.encode(key.public().spki_der()),
    })
    .to_string();
    let context = ServiceContext { identity_endorsement: endorsement.as_bytes(), ..testing::context() };
    let effect = Effect::TransitionServiceToOpen { previous: None, next: service_certificate().into() };
    effects::apply(&mut tx, effect, &context).unwrap();
    consortium.commit(tx);
    sign(&mut consortium, 2);
    consortium
}

fn begin_input(consortium: &Consortium, identity: &Identity) -> BeginInput {
    let last = consortium.state.tx_id();
    let node = genesis_input(1).0.node;
    BeginInput {
        origin: None,
        node: crate::genesis::GenesisNode { id: format!("{:064x}", last.seqno), ..node },
        service_certificate: identity.1.clone(),
        service_data: None,
        tx_id: TxId::new(last.view + 2, last.seqno + 1),
    }
}

/// Begins a recovery, and returns its first transaction.
fn recover(consortium: &mut Consortium, identity: &Identity) -> TxId {
    let input = begin_input(consortium, identity);
    let mut tx = consortium.tx();
    begin(&mut tx, &input).unwrap();
    commit(consortium, tx, input.tx_id.view);
    input.tx_id
}

fn transition(tx: &mut Tx, previous: Option<&str>, next: &str) -> Result<(), GovernanceError> {
    let effect = Effect::TransitionServiceToOpen { previous: previous.map(str::to_owned), next: next.into() };
    effects::apply(tx, effect, &testing::context()).map(|effects| assert_eq!(effects, []))
}

/// Begins a recovery and applies the members' vote to open it, leaving the service waiting for shares.
fn service_waiting_for_shares() -> (Consortium, TxId) {
    let mut consortium = open();
    let created = recover(&mut consortium, new_identity());
    let mut tx = consortium.tx();
    transition(&mut tx, Some(service_certificate()), &new_identity().1).unwrap();
    commit(&mut consortium, tx, created.view);
    (consortium, created)
}

/// Returns a member's decrypted recovery share.
fn share_of(tx: &mut Tx, id: &str) -> Zeroizing<Vec<u8>> {
    let shares = RecoveryShares::from_json(&tx.get(tables::RECOVERY_SHARES, &UNIT_KEY).unwrap()).unwrap();
    rsa_oaep_decrypt(&encryption_keys().1, &BASE64_STANDARD.decode(&shares.encrypted_shares[id]).unwrap()).unwrap()
}

/// Submits a recovery share as `member`, and returns the uncommitted transaction with the result.
fn submit(
    consortium: &Consortium,
    created: TxId,
    member: &str,
    share: &[u8],
) -> (Tx, Result<ShareSubmission, ApiError>) {
    let payload = json!({ "share": BASE64_STANDARD.encode(share) }).to_string();
    let signed =
        SignedRequest { msg_type: MessageType::RecoveryShare, payload: payload.into(), ..testing::signed(member) };
    let secret = new_secret(created.seqno);
    let seed = crypto::random_bytes().unwrap();
    let context = ServiceContext { ledger_secret: &secret, share_seed: &seed, ..testing::context() };
    let mut tx = consortium.tx();
    let submitted = submit_share(&mut tx, &signed, member, &context);
    (tx, submitted)
}

fn finish(consortium: &mut Consortium, created: TxId, identity: &Identity, earlier: &[(u64, AesKey)]) {
    let new = new_secret(created.seqno);
    let all = earlier.iter().cloned().chain([(new.version(), new.key().clone())]);
    let secrets = LedgerSecrets::from_keys(all).unwrap();
    let service_key = &identity.0;
    let share_seed = &crypto::random_bytes().unwrap();
    let mut tx = consortium.tx();
    complete(&mut tx, &CompleteInput { secrets: &secrets, service_key, share_seed, now: 1_700_000_000 }).unwrap();
    commit(consortium, tx, created.view);
}

fn record(tx: &mut Tx, table: &str) -> Value {
    serde_json::from_slice(&tx.get(table, &UNIT_KEY).unwrap()).unwrap()
}
