//! The demo's clean room, which requests keys, decrypts the data, trains a model and records events. Each of these
//! steps is verified. The result is released only after the reviewers approve it.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use client::{ClientError, Events, Range, ResultState, TxId};
use crypto::{
    Certificate, Curve, PeerPublicKey, Scheme, SigningKey, Zeroizing, sha256_hex,
    streaming_aead::{self, Plaintext},
};
use hyper::Method;
use protocol::JsonFields as _;
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    files,
    results::ResultVerdict,
};

use super::{
    Timeline,
    contract::CONTRACT,
    datasets::DataSet,
    environment::expect,
    parties::Party,
    state::Scenario,
    training::{self, ModelMetrics},
};
use crate::{
    address::free_port,
    local_api::SidecarResponse,
    local_service::{Sidecar, SidecarSetup, write},
};

/// The ID token's audience, which is a fictitious cloud provider.
const AUDIENCE: &str = "api%3A%2F%2Fcloud.example";

/// Name of the result file that leaves the clean room.
const RESULT: &str = "adapter.csv";

/// An encrypted input of the clean room.
#[derive(Debug)]
pub(super) struct ProtectedInput {
    data: DataSet,
    pub(super) secret: String,
}

/// Encrypts the inputs and stores their keys in the service.
pub(super) async fn protect_inputs(scenario: &Scenario<'_>) -> Result<[ProtectedInput; 2]> {
    let directory = scenario.environment.folder("data")?;
    let protect = async |party: &Party<'_>, name: &'static str, data: &str, content: &str| {
        let (data, key) = DataSet::protect(name, data, &directory)?;
        let secret = party.put_secret(CONTRACT, name, &key).await?;
        party
            .print_step(format!("encrypts {name} ({content}) and stores the key for this contract's clean rooms"))
            .await?;
        Ok::<_, TaskError>(ProtectedInput { data, secret })
    };
    let inputs = [
        protect(&scenario.ada, "vitals-2025", &training::vitals(), "synthetic patient records").await?,
        protect(&scenario.birch, "birch-base-3", training::BASE_MODEL, "the base model").await?,
    ];
    scenario.timeline.summarise("Ada and Birch encrypt their inputs and store the keys in the service.").await?;
    Ok(inputs)
}

pub(super) async fn run(scenario: &Scenario<'_>, [vitals, model]: &[ProtectedInput; 2]) -> Result {
    let mut room = CleanRoom::start(scenario).await?;
    room.print_step(scenario.environment.machine.description).await?;
    room.expect_consent("enabled").await?;
    room.print_step("checks that every party consents: enabled").await?;
    let vitals = room.open(vitals).await?;
    let model = room.open(model).await?;
    let timeline = scenario.timeline;
    timeline.summarise("Keys released: the clean room passes attestation and decrypts both inputs.").await?;
    request_credentials(scenario, &room).await?;
    let trained = training::train(&vitals, &model)?;
    room.record_event(&format!("trained on {} patients", trained.patients)).await?;
    let quality = |measured: ModelMetrics| {
        let ModelMetrics { found, cases, false_alarms } = measured;
        format!("{found} of {cases} cases detected, {false_alarms} false positives")
    };
    room.print_step(format!(
        "fine-tunes the model and evaluates it on held-out patients:\nbefore       {}\nafter        {}",
        quality(trained.before),
        quality(trained.after)
    ))
    .await?;
    let (before, ModelMetrics { found, cases, .. }) = (trained.before.found, trained.after);
    timeline
        .summarise(format!("After training, the model detects {found} of {cases} sepsis cases, up from {before}."))
        .await?;
    release_result(scenario, &room, trained.adapter.to_csv().as_bytes()).await?;
    timeline.summarise("Helio can decrypt the result only after Ada and Birch have reviewed and approved it.").await?;
    room.stop().await;
    Ok(())
}

/// Requests an ID token and a certificate, and saves them along with the keys needed to verify them.
async fn request_credentials(scenario: &Scenario<'_>, room: &CleanRoom<'_>) -> Result {
    let directory = scenario.environment.folder("issued")?;
    let keep = |name: &str, text: &str| write(&directory.join(name), text);
    let token = format!("/oauth/token?sub={CONTRACT}&tenantId=helio&aud={AUDIENCE}");
    let token = room.post(&token, None).await?;
    let keys = scenario.helio.issuer_keys().await?;
    check_token(token.text("/value"), &keys)?;
    keep("token.txt", token.text("/value"))?;
    keep("jwks.json", &keys.to_string())?;

    let key = SigningKey::generate(Curve::P384)?;
    let wanted = json!({
        "publicKey": key.public().to_pem(), "subjectName": "CN=sepsis-trainer",
        "subjectAlternateNames": ["dNSName:sepsis.example"], "validityPeriodDays": 30,
    });
    let certificate = room.post("/ca/generateEndorsedCert", Some(&wanted)).await?;
    let authority = scenario.ada.authority(CONTRACT).await?.certificate.unwrap_or_default();
    Certificate::from_pem(certificate.text("/cert"))?.verify_issued_by(&Certificate::from_pem(&authority)?)?;
    keep("certificate.pem", certificate.text("/cert"))?;
    keep("authority.pem", &authority)?;
    room.print_step("obtains an ID token and a certificate, and verifies both").await
}

/// Verifies a token's signature against the published JWKS (RFC 7515, RS256).
fn check_token(token: &str, keys: &Value) -> Result {
    let malformed = |why: &str| TaskError::Demo(format!("invalid ID token: {why}"));
    let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).map_err(|_| malformed("not valid base64"));
    let (signed, signature) = token.rsplit_once('.').ok_or_else(|| malformed("the signature is missing"))?;
    let head = signed.split('.').next().unwrap_or_default();
    let head: Value = serde_json::from_slice(&decode(head)?).map_err(|_| malformed("the header is not valid JSON"))?;
    let key = keys.list("keys").iter().find(|key| key.get("kid") == head.get("kid"));
    let number = |name: &str| decode(key.and_then(|key| key.text(name)).unwrap_or_default());
    let key = PeerPublicKey::from_rsa(&number("n")?, &number("e")?)?;
    Ok(key.verify(Scheme::RS256, signed.as_bytes(), &decode(signature)?)?)
}

/// Encrypts and announces a result, obtains approval from the data owner and the model owner, and decrypts it as a
/// recipient.
async fn release_result(scenario: &Scenario<'_>, room: &CleanRoom<'_>, result: &[u8]) -> Result {
    let plain = Plaintext::of(result)?;
    let description = json!({
        "name": RESULT, "digest": hex::encode(plain.digest), "size": plain.size, "summary": "adapter weights",
    });
    let announced = room.post("/results", Some(&description)).await?;
    let key = Zeroizing::new(STANDARD.decode(announced.text("/key")).unwrap_or_default());
    let key = key.as_slice().try_into();
    let key = key.map_err(|_| TaskError::Demo("the sidecar did not return a key".into()))?;
    let mut encrypted = Vec::new();
    streaming_aead::encrypt(key, result, &mut encrypted)?;
    let file = scenario.environment.folder("results")?.join(format!("{RESULT}.enc"));
    write(&file, &encrypted)?;
    room.print_step("encrypts the adapter weights with a new key, which only reviewers can get for now").await?;

    let id = announced.text("/resultId");
    let helio = &scenario.helio;
    let early = helio.result_key(CONTRACT, &helio.result(CONTRACT, id).await?).await;
    let code = early.as_ref().err().and_then(ClientError::code).unwrap_or_default();
    expect(code, "ResultNotApproved", "the response to a recipient before approval")?;
    helio.print_step(format!("requests the result key before approval and is refused: {code}")).await?;
    // Decrypts the result file as a reviewer or recipient, and checks that it matches the announced result.
    let open = async |party: &Party<'_>| {
        let announced = party.result(CONTRACT, id).await?;
        let key = party.result_key(CONTRACT, &announced).await?;
        let mut opened = Zeroizing::new(Vec::new());
        let read = streaming_aead::decrypt(&key, encrypted.as_slice(), &mut *opened)?;
        let digest = announced.description.as_ref().map(|description| &*description.digest);
        expect(hex::encode(read.digest).as_str(), digest.unwrap_or_default(), "the result digest")?;
        Ok::<_, TaskError>(announced)
    };
    // Let the hospital review last. It is also a recipient of the result, so it can open the file only after all other
    // reviewers have approved.
    for party in [&scenario.birch, &scenario.ada] {
        let opened = open(party).await?;
        let after = ResultVerdict::Approve.sign(party, CONTRACT, &opened, client::ReviewNotes::default()).await?;
        let state = if after.state == ResultState::Approved { "Approved" } else { "one more approval needed" };
        party.print_step(format!("reviews the weights and approves the result: {state}")).await?;
    }
    open(helio).await?;
    helio.print_step("receives the result key and decrypts the weights").await
}

// The sidecar process and requests to its local API.

#[derive(Debug)]
pub(super) struct CleanRoom<'a> {
    sidecar: Sidecar,
    timeline: Timeline<'a>,
}

impl<'a> CleanRoom<'a> {
    /// Starts a clean room and waits until it is ready. The sidecar loads the previous clean room's pinned receipt, and
    /// saves its own on exit.
    pub(super) async fn start(scenario: &Scenario<'a>) -> Result<Self> {
        let room = SidecarSetup {
            directory: &scenario.environment.directory().join("clean-room"),
            node: scenario.environment.node()?,
            contract: CONTRACT,
            port: free_port()?,
            evidence: &scenario.environment.machine.report,
        };
        Ok(Self { sidecar: Sidecar::start(room, &[]).await?, timeline: scenario.timeline })
    }

    pub(super) async fn print_step(&self, what: impl Into<String>) -> Result {
        self.timeline.print_step("clean room", what).await
    }

    /// Sends a POST request to the sidecar's local API and returns the response, whatever its status.
    pub(super) async fn try_post(&self, path: &str, body: Option<&Value>) -> Result<SidecarResponse> {
        self.sidecar.request(Method::POST, path, body).await
    }

    /// Sends a POST request to the sidecar's local API, and fails unless the status is 200.
    async fn post(&self, path: &str, body: Option<&Value>) -> Result<SidecarResponse> {
        let answer = self.try_post(path, body).await?;
        if answer.status == 200 { Ok(answer) } else { Err(TaskError::Demo(format!("{path}: {}", answer.body))) }
    }

    pub(super) async fn expect_consent(&self, state: &str) -> Result {
        let consent = self.post("/consentcheck/execution", None).await?;
        expect(consent.text("/status"), state, "the consent status")
    }

    /// Requests an input's data key and decrypts the input, recording audit events before and after.
    async fn open(&self, input: &ProtectedInput) -> Result<String> {
        let name = input.data.name;
        self.record_event(&format!("opening {name}")).await?;
        let key = self.post(&format!("/secrets/{}", input.secret), None).await?;
        let data = input.data.open(key.text("/value"))?;
        let rows = match data.lines().count().saturating_sub(1) {
            1 => "1 row".to_owned(),
            rows => format!("{rows} rows"),
        };
        self.record_event(&format!("opened {name}: {rows}")).await?;
        self.print_step(format!("records an audit event, receives the key for {name} and decrypts {rows}")).await?;
        Ok(data)
    }

    pub(super) async fn record_event(&self, message: &str) -> Result {
        let event = json!({ "source": "sepsis-trainer", "message": message });
        match self.sidecar.request(Method::PUT, "/events", Some(&event)).await? {
            SidecarResponse { status: 200, .. } => Ok(()),
            refused => Err(TaskError::Demo(format!("failed to record the event: {}", refused.body))),
        }
    }

    /// Stops the sidecar, which saves its pinned receipt.
    pub(super) async fn stop(&mut self) {
        self.sidecar.process.stop().await;
    }
}

// The report of key releases and audit events, each with a verified receipt.

struct Activity {
    transaction: TxId,
    what: String,
    /// SHA-256 hash of the record, if the receipt's claims digest must match it.
    claims: Option<String>,
}

/// Reports key releases and audit events in ledger order, and saves a receipt for each.
pub(super) async fn report(scenario: &Scenario<'_>) -> Result {
    let birch = &scenario.birch;
    let directory = scenario.environment.folder("receipts")?;
    let mut activities = Vec::new();
    // Fetch the releases as raw JSON, because each receipt's claims digest covers the exact record.
    let path = format!("/app/contracts/{CONTRACT}/releases?from_seqno=1");
    for record in birch.connection().get(&path).await?.list::<Value>("the list of key releases")? {
        let malformed = || TaskError::Demo(format!("malformed record: {record}"));
        activities.push(release_activity(&record).ok_or_else(malformed)?);
    }
    // Audit events carry only a sequence number, so take the Raft view of their transaction IDs from the last commit.
    // All transactions have the same view, since the node did not restart.
    let view = birch.commit().await?.view;
    for event in birch.events(CONTRACT, Events::default(), Range::default())?.all().await? {
        let message = event.data.text("message");
        let malformed = || TaskError::Demo(format!("malformed record: {}", event.data));
        activities.push(Activity {
            transaction: TxId::new(view, event.seqno),
            what: format!("event: {}", message.ok_or_else(malformed)?),
            claims: None,
        });
    }
    activities.sort_by_key(|activity| activity.transaction);
    let mut text = "reads the clean room's activity and verifies the receipt for each entry:".to_owned();
    for Activity { transaction, what, claims } in activities {
        let proof = client::receipts::fetch(birch, transaction).await?;
        let parts = proof.receipt.leaf_components.as_ref();
        let claimed = parts.and_then(|parts| parts.claims_digest.as_ref());
        if claims.is_some() && claimed != claims.as_ref() {
            return Err(TaskError::Demo(format!("the receipt for {transaction} does not match the record")));
        }
        files::save_receipt(&directory.join(format!("{transaction}.json")), &proof)?;
        text += &format!("\n{:<12} {what}", transaction.to_string());
    }
    birch.print_step(text).await
}

/// Converts a key release record to an `Activity`. The receipt's claims digest covers the record exactly as it was
/// written.
fn release_activity(record: &Value) -> Option<Activity> {
    let mut record = record.as_object()?.clone();
    record.shift_remove("seqno");
    let transaction = record.shift_remove("transactionId")?.as_str()?.parse().ok()?;
    let text = |name: &str| record.text(name);
    let what = match (text("kind")?, text("item")?, text("subject")) {
        ("consent", item, _) => format!("consent confirmed for {item}"),
        ("secret", item, _) => {
            let name = item.split_once('_').map_or(item, |(_, name)| name);
            format!("key released for {name}")
        }
        ("result-key", ..) => "new key released to encrypt the result".to_owned(),
        (kind, _, Some(subject)) => format!("{kind} issued for {subject}"),
        (kind, item, None) => format!("{kind} released: {item}"),
    };
    Some(Activity { transaction, what, claims: Some(sha256_hex(Value::Object(record).to_string())) })
}
