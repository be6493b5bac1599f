//! Tests that the host's clock neither resets a countersigned limit nor stops a contract (D178).

mod locks;

use std::{collections::BTreeSet, sync::Arc};

use crypto::{Curve, SigningKey};
use handler::{Caller, Input};
use kv::{Tx, UNIT_KEY};
use protocol::{
    countersigning::{COUNTERSIGNERS, Checkpoint},
    tables::FORMAT,
};
use serde_json::{Value, json};

use super::void_postdated;
use crate::{
    attested::{AttestedContext, Caches, PendingRelease, release::inconsistency},
    countersigning::{post_checkpoint, status},
    records::{BUDGETS, COSE_HISTORY, MEMBERS_ACKS, RELEASES},
    secrets::get_secret,
    terms::{CONTRACT_TERMS, Moment},
    testing::{NOW, commit, container, deposits::DepositWorld, input, member, refused, run_attested_at, sign_at},
    uptime::Uptime,
};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const SECRETS: usize = 32;

const RELEASED: &str = "released";
const AWAITING: &str = "AwaitingOwner";
const LIMITED: &str = "LimitReached";

/// Returns the clock reading that many seconds after [`NOW`].
fn millis(seconds: i64) -> u64 {
    NOW.saturating_add_signed(seconds * 1000)
}

/// A node whose host controls its clocks. `active` owns the secrets and countersigns, and `other` helps the host.
#[derive(Clone)]
struct Host {
    tx: Tx,
    key: Arc<SigningKey>,
    caches: Arc<Caches>,
    request: Value,
    /// The true time, in seconds after [`NOW`].
    time: i64,
    /// How many seconds the node's clock is ahead.
    lead: i64,
    boots: u32,
    uptime: i64,
    delivered: BTreeSet<usize>,
}

impl Host {
    /// Both parties have just signed a contract that allows `most` releases an hour and lasts for `seconds`.
    fn new(most: u64, seconds: i64) -> Self {
        let mut tx = DepositWorld::new().tx;
        tx.put(FORMAT, UNIT_KEY.to_vec(), "8");
        tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
        let end = Moment(i64::try_from(millis(seconds) / 1000).unwrap()).to_string();
        let limits = json!([{"kind": "secret", "most": most, "perSeconds": HOUR}]);
        let terms = json!({"parties": ["active", "other"], "validUntil": end, "limits": limits});
        tx.put(CONTRACT_TERMS, "c", json!({"terms": terms, "unanimous": true}).to_string());
        for secret in 0..SECRETS {
            tx.put("secrets-c", format!("active_{secret}"), r#"{"value":"v"}"#);
        }
        let key = Arc::new(SigningKey::generate(Curve::P256).unwrap());
        let signers = json!({"active": {"publicKey": key.public().to_pem(), "request": ""}});
        tx.put(COUNTERSIGNERS, "c", signers.to_string());
        for party in ["active", "other"] {
            sign_at(&mut tx, party, NOW);
        }
        let mut request = container().request();
        request["requestId"] = "a1".repeat(16).into();
        let tx = commit(tx);
        let caches = Arc::default();
        let delivered = BTreeSet::new();
        Self { tx, key, caches, request, time: 0, lead: 0, boots: 0, uptime: 0, delivered }
    }

    fn commit(&mut self) {
        self.tx = commit(self.tx.clone());
    }

    fn wait(&mut self, seconds: i64) {
        self.time += seconds;
        self.uptime += seconds;
    }

    /// Sets the clock, after which the node voids what is postdated.
    fn set_clock(&mut self, lead: i64) {
        self.lead = lead;
        void_postdated(&mut self.tx, millis(self.time + lead)).unwrap();
        self.commit();
    }

    fn reboot(&mut self, lead: i64) {
        self.boots += 1;
        self.uptime = 0;
        self.set_clock(lead);
    }

    fn acknowledge(&mut self, party: &str, lead: i64) {
        sign_at(&mut self.tx, party, millis(self.time + lead));
        self.commit();
    }

    /// Requests a secret once, audits the transaction, and returns the error code or [`RELEASED`].
    fn ask(&mut self, secret: usize) -> &'static str {
        let params = vec![("contractId", "c".to_owned()), ("secretName", format!("active_{secret}"))];
        let asked = Input { params, body: self.request.to_string().into(), ..input("", "", "", b"") };
        let now = millis(self.time + self.lead);
        let uptime = Uptime { start: self.boots.to_string(), seconds: self.uptime };
        let seed = crypto::random_bytes().unwrap();
        let mut own = Some(AttestedContext::new(now, seed, self.caches.clone()).with_uptime(uptime));
        let outcome = run_attested_at(now, &mut self.tx, |tx, context| {
            if let Some(own) = own.take() {
                *context = own;
            }
            get_secret(tx, &Caller::anonymous(), &asked, context)
        });
        if let Some(record) = self.tx.writes().get(RELEASES, b"c").flatten() {
            let record: Value = serde_json::from_slice(record).unwrap();
            let mut audit = Tx::new(self.tx.base().clone());
            assert_eq!(inconsistency(&mut audit, "c", &record).unwrap(), None);
            assert_eq!(audit.writes().map(BUDGETS), self.tx.writes().map(BUDGETS));
        }
        self.commit();
        let finish = |(_, release): (_, Option<PendingRelease>)| release.unwrap().finish(self.tx.base().tx_id());
        if let Err(why) = outcome.and_then(|outcome| outcome.into_parts()).and_then(finish) {
            return why.code;
        }
        self.delivered.insert(secret);
        RELEASED
    }

    /// Returns the owner's checkpoint for the end of the chain, unless the chain is empty or a link is postdated.
    fn checkpoint(&self) -> Option<Checkpoint> {
        let chain = status::chains(&mut self.tx.clone(), &member("active"), &[], NOW).unwrap().remove(0);
        if chain.unsigned_links("active").any(|link| link.held_since > Some(millis(self.time + 300))) {
            return None;
        }
        Some(Checkpoint::sign(&self.key, "c", chain.links.last()?.position.clone()).unwrap())
    }

    fn record(&mut self, checkpoint: &Checkpoint) -> handler::Result {
        self.post("active", &json!(checkpoint))
    }

    fn post(&mut self, caller: &str, body: &Value) -> handler::Result {
        let posted = input("contractId", "c", "", body.to_string().as_bytes());
        let mut context = AttestedContext::new(NOW, [0; 32], self.caches.clone());
        run_attested_at(NOW, &mut self.tx, |tx, _| {
            post_checkpoint(tx, &member(caller), (&posted).into(), &mut context)
        })?;
        self.commit();
        Ok(())
    }

    fn countersign(&mut self) -> bool {
        self.checkpoint().map(|checkpoint| self.record(&checkpoint).unwrap()).is_some()
    }

    /// Requests a secret while the owner is online.
    fn obtain(&mut self, secret: usize) -> &'static str {
        self.countersign();
        match self.ask(secret) {
            AWAITING if self.countersign() => self.ask(secret),
            code => code,
        }
    }
}

#[test]
fn d178_reboots_do_not_reset_a_countersigned_limit() {
    for leads in [[280, 190, 100, 0], [280, -DAY, 280, -DAY], [-DAY, 0, -DAY, 280]] {
        let mut host = Host::new(1, 365 * DAY);
        host.wait(600);
        for (secret, lead) in leads.into_iter().enumerate() {
            host.reboot(lead);
            assert_eq!(host.obtain(secret), if secret == 0 { RELEASED } else { LIMITED }, "{leads:?}");
        }
        host.uptime += DAY;
        assert_eq!(host.obtain(4), LIMITED, "the uptime is the host's too");
        host.wait(HOUR + 300);
        host.set_clock(0);
        assert_eq!(host.obtain(4), RELEASED);
    }
}

#[test]
fn d178_small_step_back_does_not_end_a_window() {
    let mut host = Host::new(1, 365 * DAY);
    host.wait(DAY);
    assert_eq!(host.obtain(0), RELEASED);
    host.reboot(-100);
    assert_eq!(host.obtain(1), LIMITED);
}

#[test]
fn d178_corrected_clock_resumes_the_contract_without_a_second_count() {
    let mut host = Host::new(2, 365 * DAY);
    host.reboot(30 * DAY);
    assert_eq!(host.obtain(0), AWAITING);
    assert!(!host.countersign());
    let mut copy = host.clone();

    host.reboot(0);
    let checkpoint = host.checkpoint().expect("no request is needed first");
    assert_eq!(refused(copy.record(&checkpoint)), (409, "CheckpointInvalid"));
    host.record(&checkpoint).unwrap();
    assert_eq!(host.ask(0), AWAITING, "a void ticket needs a signature for its new date");
    assert_eq!([0, 1, 2].map(|secret| host.obtain(secret)), [RELEASED, RELEASED, LIMITED]);
}

#[test]
fn d178_voided_request_gains_no_allowance_and_costs_at_most_its_window() {
    // The date is advanced by the host's clock, or by the party that helps the host.
    for (clock, signed) in [(30 * DAY, 0), (0, 30 * DAY)] {
        let mut host = Host::new(1, 365 * DAY);
        assert_eq!(host.obtain(0), RELEASED);
        host.acknowledge("other", signed);
        host.reboot(clock);
        assert_eq!(host.obtain(1), AWAITING);
        host.acknowledge("other", 0);
        host.set_clock(0);
        assert!(host.countersign());
        assert_eq!([0, 1, 2].map(|secret| host.obtain(secret)), [LIMITED; 3]);
        host.wait(HOUR);
        assert_eq!([1, 2].map(|secret| host.obtain(secret)), [RELEASED, LIMITED]);
        host.wait(HOUR);
        assert_eq!(host.obtain(2), RELEASED);
    }
}

#[test]
fn d178_owner_that_was_offline_for_days_can_still_sign() {
    let mut host = Host::new(1, 365 * DAY);
    assert_eq!(host.ask(0), AWAITING);
    host.wait(5 * DAY);
    host.reboot(0);
    assert_eq!(host.ask(1), AWAITING);
    assert!(host.countersign());
    assert_eq!([0, 1].map(|secret| host.ask(secret)), [RELEASED, AWAITING]);
}

#[test]
fn d178_interrupted_acknowledgement_does_not_backdate_the_allowance() {
    let mut host = Host::new(1, 365 * DAY);
    let ack = host.tx.get(MEMBERS_ACKS, b"active").unwrap();
    let ack: Value = serde_json::from_slice(&ack).unwrap();
    host.tx.put(COSE_HISTORY, "active", ack["cose_sign1_req"].to_string());
    host.commit();
    // The request for a new digest rewrites the record of an old acknowledgement.
    host.acknowledge("active", -DAY);
    host.acknowledge("other", -DAY);
    host.reboot(-DAY);
    assert_eq!(host.obtain(0), RELEASED);
    host.reboot(0);
    assert_eq!(host.obtain(1), LIMITED);
}

#[test]
fn d178_limit_without_countersigners_is_capped_over_the_lifetime_from_level_8() {
    for (level, expected) in [("7", 20), ("8", 6)] {
        let mut host = Host::new(1, 6 * HOUR);
        host.tx.remove(COUNTERSIGNERS, "c");
        host.tx.put(FORMAT, UNIT_KEY.to_vec(), level);
        for (secret, lead) in (0..20).zip([0, 2 * HOUR].into_iter().cycle()) {
            host.reboot(lead);
            host.ask(secret);
        }
        assert_eq!(host.delivered.len(), expected, "level {level}");
    }
}

/// A seeded test of the bound in `docs/reference/clock.md`.
#[test]
fn d178_no_clock_steps_exceed_the_allowance_or_stop_the_contract() {
    const MOST: u64 = 2;
    const LEADS: [i64; 9] = [-30 * DAY, -HOUR, -200, 0, 0, 280, 400, 2 * HOUR, 30 * DAY];
    for seed in 0..12 {
        let mut host = Host::new(MOST, 365 * DAY);
        for step in 0..200 {
            let [action, choice, ..] = crypto::sha256(format!("{seed} {step}").as_bytes());
            let lead = LEADS[usize::from(choice) % LEADS.len()];
            let secret = usize::from(choice) % (SECRETS - 1);
            match action % 16 {
                0 | 1 => host.reboot(lead),
                2 => host.set_clock(lead),
                3 => host.lead = lead,
                4 => host.uptime += 2 * HOUR,
                5 => host.wait(i64::from(choice) * 8),
                6 => host.acknowledge("other", lead),
                7 => host.acknowledge("other", -DAY),
                8 => host.acknowledge("active", 0),
                9 | 10 => {
                    host.ask(secret);
                }
                _ => {
                    host.obtain(secret);
                }
            }
            let windows = 1 + (host.time + 300) / HOUR;
            assert!(host.delivered.len() as u64 <= MOST * windows.unsigned_abs(), "seed {seed}, step {step}");
        }
        host.acknowledge("other", 0);
        host.reboot(0);
        assert!(host.countersign(), "seed {seed}");
        // Even if every step was counted, the limit recovers long before the wrong date.
        host.wait(5 * DAY);
        assert_eq!(host.obtain(SECRETS - 1), RELEASED, "seed {seed}");
    }
}
