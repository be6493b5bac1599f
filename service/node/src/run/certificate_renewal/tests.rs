use std::{fs, sync::Arc};

use crypto::{
    Curve, SigningKey,
    issue::{self, Validity},
};
use governance::service::ServiceConfiguration;
use kv::{TxId, UNIT_KEY};
use replication::{PendingTransaction, Replica};
use rustls::{
    RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::{Value, json};

use super::*;
use crate::{
    cluster::links::Links,
    config::Config,
    execute::executor::Executor,
    keys::certificates::valid_from,
    server::tls,
    startup::tests::{Fixture, NOW, open_service},
};

/// A running node with a controlled clock.
struct World {
    fixture: Fixture,
    replica: Replica,
    renewer: CertificateRenewer,
    lock: disk::Lock,
}

impl World {
    async fn new() -> Self {
        Self::at(Fixture::new(), NOW).await
    }

    async fn at(fixture: Fixture, now: i64) -> Self {
        let started = fixture.start_at(now).await.unwrap();
        let clocks = ClockMonitor {
            links: Links::default(),
            executor: Executor::new(started.replica.clone(), Arc::default()),
            node_id: started.node.node_id.clone(),
        };
        let renewer = CertificateRenewer {
            executor: Executor::new(started.replica.clone(), Arc::default()),
            node: started.node,
            identity: started.identity,
            config: Arc::new(Config::parse(&fixture.config.to_string()).unwrap()),
            names: started.names,
            signing_certificate: started.signing_certificate,
            endorsed: tls::CertificateResolver::empty(),
            own: tls::CertificateResolver::empty(),
            clocks,
            progress: Progress::default(),
        };
        Self { fixture, replica: started.replica, renewer, lock: started.lock }
    }

    /// Restarts the node with its clock set to `now`.
    async fn restart_at(self, now: i64) -> Self {
        self.replica.stop().await.unwrap();
        drop(self.lock);
        Self::at(self.fixture, now).await
    }

    /// Commits a change directly, as an accepted proposal would.
    async fn write(&self, change: impl FnOnce(&mut Tx)) -> TxId {
        let mut tx = Tx::new(self.replica.state());
        change(&mut tx);
        self.replica.submit(PendingTransaction::new(tx, [0; 32])).await.unwrap()
    }

    async fn write_endorsed(&self, certificate: &str) {
        let id = self.renewer.node.node_id.clone();
        self.write(|tx| tx.put(tables::NODES_ENDORSED_CERTIFICATES, id, certificate.to_owned())).await;
    }

    async fn write_service(&self, certificate: &str) {
        let state = self.replica.state();
        let mut record: Value =
            serde_json::from_slice(&state.get(tables::SERVICE_INFO, &UNIT_KEY).unwrap().value).unwrap();
        record["cert"] = certificate.into();
        self.write(|tx| tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), record.to_string())).await;
    }

    fn endorsed(&self, validity: Validity) -> Certificate {
        let renewer = &self.renewer;
        let service = &renewer.identity.service_certificate;
        endorse(&renewer.identity, service, &renewer.config, &renewer.names, validity).unwrap()
    }

    fn current(&self) -> Arc<CertificateSet> {
        self.renewer.node.certificates.current()
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.fixture.path(name)).unwrap()
    }

    /// Commits a transaction and returns the node certificate from the signature that covers it.
    async fn signing_certificate_pem(&self) -> Option<String> {
        let id = self.write(|tx| tx.put("public:x", "k", "v")).await;
        let replica = self.replica.clone();
        let receipt = tokio::task::spawn_blocking(move || replica.receipt(id)).await.unwrap().unwrap();
        serde_json::to_value(&receipt).unwrap()["cert"].as_str().map(str::to_owned)
    }

    fn certificate_in_ledger(&self) -> Certificate {
        let state = self.replica.state();
        let stored = state.get(tables::NODES_ENDORSED_CERTIFICATES, self.renewer.node.node_id.as_bytes()).unwrap();
        Certificate::from_pem(&String::from_utf8_lossy(&stored.value)).unwrap()
    }
}

#[tokio::test]
async fn d38_voted_node_certificate_is_presented_everywhere() {
    let mut world = World::new().await;
    world.renewer.apply_ledger();
    let voted = world.endorsed(Validity { from: NOW + DAY, days: 200 });
    let old = world.current();
    assert_eq!(world.signing_certificate_pem().await, Some(old.endorsed.to_pem()));
    world.write_endorsed(&voted.to_pem()).await;
    world.renewer.apply_ledger();
    let shown = world.current();
    assert_eq!((&shown.endorsed, &shown.service), (&voted, &old.service));
    assert_eq!(
        (shown.self_signed.not_before(), shown.self_signed.not_after()),
        (voted.not_before(), voted.not_after())
    );
    assert_eq!(world.renewer.endorsed.current().as_deref(), Some(voted.der()));
    assert_eq!(world.renewer.own.current().as_deref(), Some(shown.self_signed.der()));
    assert_eq!(world.signing_certificate_pem().await, Some(voted.to_pem()));
    assert_eq!(world.file("node_cert.pem"), shown.self_signed.to_pem());
}

#[tokio::test]
async fn d38_voted_service_certificate_is_presented_and_survives_restart() {
    let mut world = World::new().await;
    world.renewer.apply_ledger();
    let key = &world.renewer.identity.service_key;
    let voted = issue::service_certificate(key, "CCF Service", Validity { from: NOW + DAY, days: 365 }).unwrap();
    let keystore = fs::read(world.fixture.state("identity.sealed")).unwrap();
    world.write_service(&voted.to_pem()).await;
    world.renewer.apply_ledger();
    assert_eq!(world.current().service, voted);
    assert_eq!(world.file("service_cert.pem"), voted.to_pem());
    // The node's endorsed certificate remains valid, because its issuer still has the same name and key.
    world.current().endorsed.verify_issued_by(&voted).unwrap();

    // Restore the keystore from before the vote, as a host might. The certificate in the ledger must take precedence.
    fs::write(world.fixture.state("identity.sealed"), keystore).unwrap();
    let world = world.restart_at(NOW + 2 * DAY).await;
    assert_eq!(world.current().service, voted);
    assert_eq!(world.file("service_cert.pem"), voted.to_pem());
    world.certificate_in_ledger().verify_issued_by(&voted).unwrap();
}

#[tokio::test]
async fn d38_certificates_for_other_keys_are_rejected() {
    let mut world = World::new().await;
    world.renewer.apply_ledger();
    let before = world.current();
    let other = SigningKey::generate(Curve::P384).unwrap();
    let validity = Validity { from: NOW, days: 1 };
    let service = issue::service_certificate(&other, "CCF Service", validity).unwrap();
    let stolen =
        issue::node_certificate(world.renewer.identity.node_key.public(), "x", &[], validity, &other, &service);
    let own = issue::self_signed(&other, "CN=x", &[], validity).unwrap();
    for certificate in [stolen.unwrap().to_pem(), own.to_pem(), "nonsense".into()] {
        world.write_endorsed(&certificate).await;
        world.renewer.apply_ledger();
        assert_eq!(world.current(), before);
    }
    world.write_endorsed(&before.endorsed.to_pem()).await;
    for certificate in [service.to_pem(), "nonsense".into()] {
        world.write_service(&certificate).await;
        world.renewer.apply_ledger();
        assert_eq!(world.current(), before);
    }
    assert_eq!(world.signing_certificate_pem().await, Some(before.endorsed.to_pem()));
    assert_eq!(world.file("service_cert.pem"), before.service.to_pem());
}

#[tokio::test]
async fn d38_node_renews_certificate_in_time_up_to_maximum_validity() {
    let mut world = World::new().await;
    let first = world.current().endorsed.clone();
    assert_eq!(first.not_after() - first.not_before(), 90 * DAY - 1);
    world.renewer.check(NOW + 59 * DAY).await;
    assert_eq!(world.current().endorsed, first);

    let now = NOW + 61 * DAY;
    world.renewer.check(now).await;
    let second = world.current().endorsed.clone();
    assert_eq!((second.not_before(), second.not_after()), (valid_from(now), valid_from(now) + 90 * DAY - 1));
    assert_eq!(world.certificate_in_ledger(), second);
    assert_eq!(world.signing_certificate_pem().await, Some(second.to_pem()));
    second.verify_issued_by(&world.current().service).unwrap();

    // Renew again long after the certificate has expired, with a shorter maximum validity period.
    let settings = ServiceConfiguration { maximum_node_certificate_validity_days: Some(10), ..Default::default() };
    world.write(|tx| tx.put(tables::SERVICE_CONFIG, UNIT_KEY.to_vec(), json!(settings).to_string())).await;
    let now = NOW + 400 * DAY;
    world.renewer.check(now).await;
    let third = world.current().endorsed.clone();
    assert_eq!((third.not_before(), third.not_after()), (valid_from(now), valid_from(now) + 10 * DAY - 1));
}

#[tokio::test]
async fn d38_primary_renews_certificates_of_other_trusted_nodes() {
    let mut world = World::new().await;
    let service = world.current().service.clone();
    let service_key = &world.renewer.identity.service_key;
    let validity = Validity { from: NOW, days: 30 };
    let node = |status: &str| {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let request = issue::signing_request(&key, "CN=CCF Node", &["dNSName:b".into()]).unwrap();
        let record = json!({ "status": status, "certificate_signing_request": request }).to_string();
        let certificate = issue::endorse_request(&request, validity, service_key, &service).unwrap();
        (key.public().id(), record, certificate)
    };
    let trusted = node("Trusted");
    let retired = node("Retired");
    for (id, record, certificate) in [&trusted, &retired] {
        let id = id.clone();
        let record = record.clone();
        let certificate = certificate.to_pem();
        world
            .write(|tx| {
                tx.put(tables::NODES_INFO, id.clone(), record);
                tx.put(tables::NODES_ENDORSED_CERTIFICATES, id, certificate);
            })
            .await;
    }
    let stored = |world: &World, id: &str| {
        let state = world.replica.state();
        let stored = state.get(tables::NODES_ENDORSED_CERTIFICATES, id.as_bytes()).unwrap();
        Certificate::from_pem(&String::from_utf8_lossy(&stored.value)).unwrap()
    };
    world.renewer.check(NOW + 19 * DAY).await;
    assert_eq!(stored(&world, &trusted.0), trusted.2, "it is not due");
    let now = NOW + 21 * DAY;
    world.renewer.check(now).await;
    let renewed = stored(&world, &trusted.0);
    renewed.verify_issued_by(&service).unwrap();
    assert_eq!((renewed.not_before(), renewed.not_after()), (valid_from(now), valid_from(now) + 30 * DAY - 1));
    assert_eq!(renewed.public_key().unwrap(), trusted.2.public_key().unwrap());
    assert_eq!(stored(&world, &retired.0), retired.2);
}

#[tokio::test]
async fn d38_certificate_renewed_by_members_is_not_renewed_again() {
    let mut world = World::new().await;
    let now = NOW + 61 * DAY;
    let voted = world.endorsed(Validity { from: now, days: 300 });
    world.write_endorsed(&voted.to_pem()).await;
    world.renewer.check(now).await;
    assert_eq!((world.current().endorsed.clone(), world.certificate_in_ledger()), (voted.clone(), voted));
}

/// Covers a machine that boots with a wrong clock, which is corrected soon after.
#[tokio::test]
async fn d38_restart_keeps_valid_certificate() {
    let world = World::new().await;
    let founded = world.current();
    let world = world.restart_at(NOW + DAY / 2).await;
    assert_eq!(world.current(), founded);
    assert_eq!(world.certificate_in_ledger(), founded.endorsed);
    let world = world.restart_at(NOW + 61 * DAY).await;
    assert_eq!(world.current().endorsed.not_before(), valid_from(NOW + 61 * DAY), "it was due");
    let mut world = world.restart_at(NOW).await;
    assert_eq!(world.current().endorsed.not_before(), valid_from(NOW), "it was of the future");

    let voted = world.endorsed(Validity { from: NOW, days: 200 });
    world.write_endorsed(&voted.to_pem()).await;
    world.fixture.config["node_certificate"]["subject_alt_names"] = json!(["dNSName:another"]);
    let world = world.restart_at(NOW + DAY).await;
    assert_eq!(world.current().endorsed.not_before(), valid_from(NOW + DAY), "the node has another name");
}

#[tokio::test]
async fn d38_future_dated_certificate_is_due_once_clock_is_corrected() {
    let mut world = World::new().await;
    let ahead = NOW + 4000 * DAY;
    world.renewer.check_if_due(|| ahead).await;
    assert_eq!(world.certificate_in_ledger().not_before(), valid_from(ahead));
    world.renewer.check_if_due(|| NOW).await;
    assert_eq!(world.certificate_in_ledger().not_before(), valid_from(NOW));
}

/// Clients with slightly slow clocks must be able to connect to a node that has only just been created or started.
#[tokio::test]
async fn d38_new_certificates_are_backdated_for_slow_clocks() {
    let world = World::new().await;
    let founded = world.current();
    let now = NOW + DAY;
    let resumed = world.restart_at(now).await.current();
    for (shown, made) in [(founded, NOW), (resumed, now)] {
        for certificate in [&shown.service, &shown.endorsed, &shown.self_signed] {
            assert!(certificate.not_before() <= made - 240);
        }
    }
}

/// The host sets the clock ahead and later corrects it. Unless the certificate is replaced, clients would reject the
/// node until that future date.
#[tokio::test]
async fn d38_certificate_issued_while_clock_was_ahead_is_replaced() {
    let mut world = World::new().await;
    let ahead = NOW + 4000 * DAY;
    world.renewer.check(ahead).await;
    assert_eq!(world.current().endorsed.not_before(), valid_from(ahead));
    let now = NOW + DAY;
    world.renewer.check(now).await;
    assert_eq!(
        (world.current().endorsed.not_before(), world.certificate_in_ledger()),
        (valid_from(now), world.current().endorsed.clone())
    );
    world.renewer.check(now + DAY).await;
    assert_eq!(world.certificate_in_ledger().not_before(), valid_from(now), "and stays");
}

/// Members may take longer to complete a recovery than the node certificate is valid for.
#[tokio::test]
async fn d38_node_renews_certificate_during_recovery() {
    let mut fixture = Fixture::new();
    let started = fixture.start_at(NOW).await.unwrap();
    open_service(&started).await;
    started.replica.stop().await.unwrap();
    drop(started);
    fs::remove_dir_all(fixture.state("")).unwrap();
    fixture.config["command"]["type"] = json!("Recover");
    let mut world = World::at(fixture, NOW).await;
    let now = NOW + 61 * DAY;
    world.renewer.check(now).await;
    assert_eq!(world.certificate_in_ledger().not_before(), valid_from(now));
    assert_eq!(world.signing_certificate_pem().await, Some(world.certificate_in_ledger().to_pem()));
}

#[tokio::test]
async fn d38_retired_node_does_not_renew_certificate() {
    let mut world = World::new().await;
    let id = world.renewer.node.node_id.clone();
    world.write(|tx| tx.put(tables::NODES_INFO, id, r#"{"status":"Retired"}"#)).await;
    let before = world.certificate_in_ledger();
    world.renewer.check(NOW + 400 * DAY).await;
    assert_eq!(world.certificate_in_ledger(), before);
}

#[tokio::test]
async fn d38_service_resumes_after_certificates_expire() {
    let world = World::new().await;
    assert_eq!(world.current().warnings(NOW), Vec::<String>::new());
    let service = world.current().service.clone();
    let now = NOW + 500 * DAY;
    assert!(service.not_after() < now);
    let world = world.restart_at(now).await;
    assert_eq!(world.current().service, service);
    assert_eq!(
        (world.current().endorsed.not_before(), world.certificate_in_ledger()),
        (valid_from(now), world.current().endorsed.clone())
    );
    let warnings = world.current().warnings(now);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("the service's certificate expired on 2026-06-15, "), "{warnings:?}");
    assert!(warnings[0].contains("set_service_certificate_validity"), "{warnings:?}");
}

#[tokio::test]
async fn d38_expiry_warnings_are_issued_in_time() {
    let world = World::new().await;
    let shown = world.current();
    let day = |days: i64| NOW + days * DAY;
    let named =
        |now: i64| -> Vec<bool> { shown.warnings(now).iter().map(|warning| warning.contains("this node")).collect() };
    assert_eq!(named(day(59)), Vec::<bool>::new());
    assert_eq!(named(day(61)), [true]);
    assert_eq!(named(day(336)), [false, true]);
    assert!(shown.warnings(day(61))[0].contains("in 28 days"), "{:?}", shown.warnings(day(61)));
    assert!(shown.warnings(day(90) - 7200)[0].contains("in less than a day"));
    let [service, node] = shown.warnings(day(-1)).try_into().unwrap();
    assert!(
        service.contains("the service's certificate is not valid before ")
            && node.contains("this node's certificate is not valid before "),
        "{service}"
    );
}

/// Returns whether a webpki-based client that trusts only `root` accepts the certificate chain.
fn accepts(root: &Certificate, chain: &[Vec<u8>], now: i64) -> bool {
    let der = |bytes: &Vec<u8>| CertificateDer::from(bytes.clone());
    let mut roots = RootCertStore::empty();
    roots.add(der(&root.der().to_vec())).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let issuers: Vec<_> = chain.iter().skip(1).map(der).collect();
    let name = ServerName::try_from("127.0.0.1").unwrap();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(u64::try_from(now).unwrap()));
    verifier.verify_server_cert(&der(&chain[0]), &issuers, &name, &[], now).is_ok()
}

#[tokio::test]
async fn pods_trusting_only_pod_ca_accept_node_after_renewal() {
    let mut world = World::new().await;
    world.renewer.apply_ledger();
    assert_eq!(world.renewer.endorsed.chain().len(), 0, "nothing is new, and nothing follows");
    let key = SigningKey::generate(Curve::P384).unwrap();
    let period = issue::Period { from: NOW - DAY, until: NOW + 7000 * DAY };
    let authority = issue::authority_of_services(&key, "Pods", period, &[1; 16]).unwrap();
    let record = json!({ "privateKey": *key.to_pem().unwrap(), "caCert": authority.to_pem() });
    world.write(|tx| tx.put(key_broker::AUTHORITY, UNIT_KEY.to_vec(), record.to_string())).await;
    world.renewer.apply_ledger();
    let first = world.renewer.endorsed.chain();
    assert_eq!(first.len(), 2);
    let service = world.current().service.clone();
    assert!(accepts(&authority, &first, NOW) && accepts(&service, &first, NOW));

    let later = NOW + 400 * DAY;
    let validity = Validity { from: later, days: 365 };
    let renewed = issue::renew_service_certificate(&world.renewer.identity.service_key, &service, validity).unwrap();
    world.write_service(&renewed.to_pem()).await;
    world.write_endorsed(&world.endorsed(validity).to_pem()).await;
    world.renewer.apply_ledger();
    let chain = world.renewer.endorsed.chain();
    assert!(accepts(&authority, &chain, later) && accepts(&renewed, &chain, later));
    assert!(!accepts(&authority, &first, later), "it lasts as long as that of the node");
    world.renewer.apply_ledger();
    assert_eq!(world.renewer.endorsed.chain(), chain, "without a change nothing is signed again");
}
