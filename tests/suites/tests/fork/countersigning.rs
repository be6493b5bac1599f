//! Tests that an owner's limits and withdrawals hold in all copies of the service if the owner countersigns (D153).

mod histories;
mod moving;
mod term;

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use client::countersigning::Verdict;
use client::{AccessWithdrawal, PinPolicy, Profile, Profiles, Service};
use serde_json::Value;
use suites::study::{self, CONTRACT, path};
use suites::{ApiResponse, CleanRoom, Member, SeededRng, action, audit_report, recompute};

use super::*;
use crate::sidecar::place::Sidecar;

/// The limit on tokens, and the number of answers that the budget pays for.
const LIMIT: usize = 2;
const MAX_COPIES: usize = 5;

/// How long the host waits for a response before it tries something else.
const PATIENCE: Duration = Duration::from_millis(300);

/// The first member asks and reviews, and the second owns the data.
struct Study {
    directory: PathBuf,
    keys: KeyFolder,
    consortium: Consortium,
    room: CleanRoom,
    terms: Value,
    digest: String,
    /// The original service, followed by its copies.
    nodes: Vec<Node>,
}

impl Study {
    async fn start(name: &str) -> Result<Self> {
        let study = Self::without_data(name, json!({"kind": "token", "most": LIMIT})).await?;
        study::provide_countersigned(&study.nodes[0], study.owner(), &study.directory.join("server"))?;
        Ok(study)
    }

    async fn without_data(name: &str, limit: Value) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
        node.start().await?;
        consortium.activate_and_open(&node).await?;
        let room = CleanRoom::genuine()?;
        let mut terms = study::terms(&[&consortium.members[0], &consortium.members[1]], LIMIT as u64);
        if limit.get("perSeconds").is_some() {
            terms["validUntil"] = json!("2100-01-01T00:00:00Z");
        }
        terms["limits"] = json!([limit, study::countersigning_term(&consortium.members[1])]);
        let digest = study::agree(&node, &consortium, &room, &terms).await?;
        let issuer = [
            action("enable_oidc_issuer", &json!({"kid": "key"})),
            action("set_oidc_issuer_url", &json!({"issuer_url": "https://issuer.example"})),
        ];
        let api = node.api(Some(consortium.first()))?;
        consortium.pass(&api, &issuer).await?;
        api.post("/app/oidc/generateSigningKey").await?.expect_status(200)?;
        Ok(Self { directory, keys, consortium, room, terms, digest, nodes: vec![node] })
    }

    fn owner(&self) -> &Member {
        &self.consortium.members[1]
    }

    fn cgs(&self, machine: &str, arguments: &[&str]) -> Result<suites::ProgramOutput> {
        cgs(&self.directory.join(machine), arguments)
    }

    async fn fork(&mut self, of: usize) -> Result<()> {
        let directory = self.directory.join(format!("copy-{}", self.nodes.len()));
        let node = &self.nodes[of];
        node.run_while_suspended(|| copy_directory(node.directory(), &directory))?;
        let mut copy = Node::prepare(&directory, self.keys.path(), Settings::on_free_port()?)?;
        copy.start().await?;
        self.nodes.push(copy);
        Ok(())
    }

    /// Connects the countersigning profile to a copy. Its pinned receipt is removed, so that only countersigning
    /// protects it, and so are the addresses of the other copies.
    async fn connect(&self, copy: usize) -> Result<Service> {
        self.connect_from("server", copy).await
    }

    async fn connect_from(&self, machine: &str, copy: usize) -> Result<Service> {
        let directory = self.directory.join(machine);
        let profiles = Profiles::in_directory(directory.clone());
        let mut profile: Profile = profiles.load("owner")?;
        profile.url = self.nodes[copy].url();
        profiles.replace("owner", &profile)?;
        for file in ["pin.json", "custody.json", "service.json"].map(|name| directory.join("owner").join(name)) {
            if file.exists() {
                std::fs::remove_file(file)?;
            }
        }
        Ok(Service::open(&profiles, "owner", PinPolicy::Enforce).await?)
    }

    async fn countersign(&self, copy: usize) -> Result<Option<Verdict>> {
        let round = self.connect(copy).await?.countersign(None).await?;
        Ok(round.verdicts.first().map(|(_, verdict)| *verdict))
    }

    async fn post(&self, copy: usize, caller: Option<&Member>, rest: &str, body: &Value) -> Result<ApiResponse> {
        self.nodes[copy].api(caller)?.post_json(&path(rest), body).await
    }

    /// Returns the response if it is a success and comes soon.
    async fn try_post(&self, copy: usize, caller: Option<&Member>, rest: &str, body: &Value) -> Result<Option<Value>> {
        let answer = tokio::time::timeout(PATIENCE, self.post(copy, caller, rest, body)).await;
        let answer = answer.ok().transpose()?.filter(|answer| answer.status == 200);
        answer.map(|answer| answer.json()).transpose()
    }

    /// Sends a request to a copy, and offers that copy to the owner until the request ends or the owner refuses.
    async fn obtain(&self, copy: usize, caller: Option<&Member>, rest: &str, body: &Value) -> Result<Option<Value>> {
        let mut request = pin!(self.post(copy, caller, rest, body));
        let mut is_refused = false;
        let mut answer = loop {
            match tokio::time::timeout(PATIENCE, &mut request).await {
                Ok(answer) => break answer?,
                Err(_) if is_refused => return Ok(None),
                Err(_) => is_refused = !matches!(self.countersign(copy).await?, None | Some(Verdict::Signed)),
            }
        };
        if answer.status == 503 && self.countersign(copy).await? == Some(Verdict::Signed) {
            answer = self.post(copy, caller, rest, body).await?;
        }
        (answer.status == 200).then(|| answer.json()).transpose()
    }

    async fn ask(&self, copy: usize, id: &str) -> Result<ApiResponse> {
        let asker = self.consortium.first();
        let body = study::question(asker, id, &self.digest, 0)?;
        self.nodes[copy].api(Some(asker))?.put(&path(&format!("questions/{id}")), &body).await
    }

    async fn answer(&self, copy: usize, id: &str) -> Result<ApiResponse> {
        let content = STANDARD.encode(format!("{:<1024}", json!({"people": 390 + copy}).to_string()));
        let body = self.room.full_request(&json!({ "content": content }))?;
        self.post(copy, None, &format!("questions/{id}/answer"), &body).await
    }

    fn key_path(&self) -> String {
        format!("secrets/{}_rows", self.owner().id)
    }

    fn assert_ledger_is_consistent(&self, copy: usize) -> Result<()> {
        let node = &self.nodes[copy];
        node.run_while_suspended(|| {
            recompute(&node.ledger(), &["--json"])?.expect_success("recompute.mjs")?;
            let report = audit_report(&node.ledger(), &node.service_certificate(), &["--output", "json"])?;
            report.expect_success("cgs audit report").map(drop)
        })
    }

    fn assert_audits_pass(&self, copy: usize) -> Result<()> {
        let node = &self.nodes[copy];
        node.run_while_suspended(|| {
            let independent = recompute(&node.ledger(), &["--json"])?.expect_success("recompute.mjs")?;
            let own = audit_report(&node.ledger(), &node.service_certificate(), &["--output", "json"])?;
            let [own, independent] = [own.expect_success("cgs audit report")?, independent]
                .map(|report| serde_json::from_str::<Value>(&report).unwrap()["custody"]["countersigners"].take());
            assert_eq!(own[0]["member"], self.owner().id, "{own}");
            assert_eq!(own, independent);
            Ok(())
        })
    }
}

fn token_path(id: &str) -> String {
    let now = client::now();
    format!("oauth/token?iat={now}&exp={}&jti={id}&sub={CONTRACT}&tid=t&aud=a", now + 300)
}

/// What the host has obtained from all copies together.
#[derive(Debug, Default)]
struct Disclosed {
    tokens: BTreeSet<String>,
    /// The shares of the results that the asker could read.
    answers: BTreeSet<String>,
}

impl Disclosed {
    /// Has a copy release a token and charge a query, or else answer that query.
    async fn try_step(&mut self, study: &Study, copy: usize, id: &str, is_answer: bool) -> Result<()> {
        if is_answer {
            study.answer(copy, id).await?;
            let review = format!("results/{id}/review");
            let share = study.obtain(copy, Some(study.consortium.first()), &review, &json!({})).await?;
            self.answers.extend(share.map(|share| share.to_string()));
        } else {
            study.ask(copy, id).await?;
            let begin = study.room.full_request(&json!({}))?;
            study.obtain(copy, None, &format!("questions/{id}/begin"), &begin).await?;
            let token = format!("{id}-{copy}");
            let sent = study.obtain(copy, None, &token_path(&token), &study.room.request()).await?;
            self.tokens.extend(sent.map(|_| token));
        }
        Ok(())
    }
}

/// A property test. The host copies the service before releases, between charges and their answers, and around a
/// withdrawal, and then offers each copy to the owner in a random order.
#[tokio::test]
async fn d153_limits_and_withdrawals_hold_over_all_copies() -> Result<()> {
    let mut random = SeededRng::roll()?;
    for number in 0..std::env::var("CGS_HISTORIES").map_or(Ok(1), |count| count.parse())? {
        let mut study = Study::start(&format!("countersigning-{number}")).await?;
        let mut below = |end: usize| usize::try_from(random.below(end as u64)).unwrap_or_default();
        let mut disclosed = Disclosed::default();
        for round in 0..=LIMIT {
            for is_answer in [false, true] {
                if study.nodes.len() < MAX_COPIES - 1 && (round == 0 || below(2) == 0) {
                    study.fork(below(study.nodes.len())).await?;
                }
                let first = below(study.nodes.len());
                for copy in (first..study.nodes.len()).chain(0..first) {
                    // Copies from before the charge start queries of their own.
                    let id = format!("query-{round}");
                    disclosed.try_step(&study, copy, &id, is_answer).await?;
                }
            }
        }
        for count in [disclosed.tokens.len(), disclosed.answers.len()] {
            assert!((1..=LIMIT).contains(&count), "{disclosed:?}");
        }

        // Exactly one history is still alive. It gets a request just before a withdrawal, which the host may block.
        let request = study.room.full_request(&json!({}))?;
        let mut alive = Vec::new();
        for copy in 0..study.nodes.len() {
            let verdict = study.countersign(copy).await?;
            alive.extend((!matches!(verdict, Some(Verdict::Diverged { .. }))).then_some(copy));
        }
        let alive = *alive.last().ok_or("no copy is left")?;
        let waiting = study.post(alive, None, &study.key_path(), &request).await?;
        assert_eq!(waiting.json()?["error"]["code"], "AwaitingOwner");
        study.fork(alive).await?;
        let withdrawal = match below(2) {
            0 => AccessWithdrawal::contract(CONTRACT),
            _ => AccessWithdrawal::secret(CONTRACT, "rows"),
        };
        Profiles::in_directory(study.directory.join("server")).keep_withdrawal("owner", None, &withdrawal)?;
        if below(2) == 0 {
            study.connect(alive).await?.withdraw_access(&[withdrawal]).await?;
        }
        for copy in (0..study.nodes.len()).rev() {
            assert_eq!(study.obtain(copy, None, &study.key_path(), &request).await?, None);
        }
        study.assert_audits_pass(alive)?;
    }
    Ok(())
}

#[tokio::test]
async fn d153_requests_wait_for_the_owner_and_are_counted_once() -> Result<()> {
    let study = Study::start("countersigning-waits").await?;
    let asker = Some(study.consortium.first());
    let sidecar = Sidecar::start(&study.nodes[0], "sidecar", &["--contract", CONTRACT])?;
    let token = format!("/oauth/token?sub={CONTRACT}&tenantId=t&aud=a");
    // The sidecar repeats the request several times before it gives up.
    let waiting = sidecar.post(&token)?.json(503)?;
    assert!(waiting["error"]["code"] == "AwaitingOwner" && waiting.to_string().contains(&study.owner().id));
    // A query is not charged while the owner is offline.
    study.ask(0, "query").await?.expect_status(200)?;
    let begin = study.room.full_request(&json!({}))?;
    assert_eq!(study.try_post(0, None, "questions/query/begin", &begin).await?, None);
    let api = study.nodes[0].api(asker)?;
    assert_eq!(api.get(&path("questions/query")).await?.json()?["state"], "Asked");
    let status = study.cgs("server", &["status"])?;
    assert!(status.stderr.contains("study waits for your countersignature"), "{status:?}");

    let agent = study::start_agent(&study.directory.join("server"))?;
    let is_issued = (0..20).any(|_| sidecar.post(&token).is_ok_and(|answer| answer.json(200).is_ok()));
    assert!(is_issued);
    assert_eq!(api.get(&path("terms")).await?.json()?["left"][0], LIMIT - 1);
    study.post(0, None, "questions/query/begin", &begin).await?.expect_status(200)?;
    let key = study.post(0, None, &study.key_path(), &begin).await?.expect_status(200)?;
    assert!(study.room.unwrap(&key)?.contains("AGE-SECRET-KEY"));
    // The node writes once more just after it has sent a held response.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let idle = api.get(&path("terms")).await?.transaction;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let signatures = |id: Option<String>| id.and_then(|id| id.parse::<client::TxId>().ok()).map(|id| id.seqno);
    let later = api.get(&path("terms")).await?.transaction;
    assert!(signatures(later) <= signatures(idle).map(|seqno| seqno + 1), "an idle agent has written");
    drop(agent);

    study.answer(0, "query").await?.expect_status(200)?;
    for route in ["results/query", "results/query/review"] {
        assert_eq!(study.try_post(0, asker, route, &json!({})).await?, None, "{route}");
    }
    let reviewed = study.cgs("server", &["review"])?;
    assert!(reviewed.stderr.contains("countersigning"), "{reviewed:?}");
    study.post(0, asker, "results/query/review", &json!({})).await?.expect_status(200)?;
    study.assert_audits_pass(0)
}

#[tokio::test]
async fn d153_withdrawal_is_complete_only_once_the_countersigning_profile_has_it() -> Result<()> {
    let mut study = Study::start("countersigning-withdraws").await?;
    let laptop = study.directory.join("laptop");
    study.nodes[0].log_in(&laptop, "owner", study.owner(), &[])?.expect_success("cgs login")?;
    let file = study.directory.join("server/rows.txt").display().to_string();
    let store = laptop.display().to_string();
    let again = ["data", "provide", CONTRACT, &file, "--raw", "--name", "more", "--to", &store];
    assert!(study.cgs("laptop", &again)?.stderr.contains("another profile countersigns"));

    let withdraw = ["consent", "withdraw", CONTRACT];
    let unseen = study.cgs("laptop", &withdraw)?;
    assert!(unseen.code != 0 && unseen.stderr.contains(" consent successor`"), "{unseen:?}");
    let agent = study::start_agent(&study.directory.join("server"))?;
    let is_complete =
        |output: suites::ProgramOutput| output.code == 0 && !output.stderr.contains("undoes the withdrawal");
    assert!((0..5).any(|_| study.cgs("laptop", &withdraw).is_ok_and(is_complete)));
    drop(agent);
    study.cgs("laptop", &["consent", "give", CONTRACT])?.expect_success("cgs consent give")?;
    // Data that was removed can be provided again.
    study.cgs("server", &["data", "remove", CONTRACT, "rows"])?.expect_success("cgs data remove")?;
    let again = ["data", "provide", CONTRACT, &file, "--raw", "--to", &store];
    study.cgs("server", &again)?.expect_success("cgs data provide")?;
    let request = study.room.full_request(&json!({}))?;
    assert!(study.obtain(0, None, &study.key_path(), &request).await?.is_some());
    study.assert_audits_pass(0)?;

    study.nodes[0].kill()?;
    study.cgs("server", &withdraw)?.expect_success("cgs consent withdraw")?;
    assert_ne!(study.cgs("laptop", &withdraw)?.code, 0);
    study.nodes[0].start().await?;
    let waiting = study.post(0, None, &study.key_path(), &request).await?;
    assert_eq!(waiting.json()?["error"]["code"], "AwaitingOwner");
    assert_eq!(study.countersign(0).await?, Some(Verdict::Withdrawn));
    Ok(())
}

#[tokio::test]
async fn d184_clean_room_stores_nothing_in_a_copy_from_before_the_nomination() -> Result<()> {
    let mut study = Study::without_data("countersigning-older-copy", json!({"kind": "token", "most": LIMIT})).await?;
    let node = &study.nodes[0];
    let profiles = study.directory.join("server");
    let disk = study.directory.join("old");
    let sidecar = Sidecar::start(node, "sidecar", &["--contract", CONTRACT])?;
    let value = json!({"value": "result"});
    sidecar.send("PUT", "/secrets/early", &value)?.json(200)?;
    node.run_while_suspended(|| copy_directory(node.directory(), &disk))?;
    let mut copy = Node::prepare(&disk, study.keys.path(), node.settings().clone())?;

    study::provide_countersigned(node, study.owner(), &profiles)?;
    let agent = study::start_agent(&profiles)?;
    let key = format!("/{}", study.key_path());
    assert!((0..20).any(|_| sidecar.post(&key).is_ok_and(|answer| answer.status == 200)));
    drop(agent);
    study.assert_audits_pass(0)?;
    let known = node.api(None)?.get("/node/custody").await?.json()?;

    study.nodes[0].kill()?;
    copy.start().await?;
    let offered = copy.api(None)?.get("/node/custody").await?.json()?;
    let last = known["entries"].as_array().and_then(|entries| entries.last()).ok_or("an entry")?;
    assert!(!offered["entries"].as_array().ok_or("entries")?.contains(last), "{offered}");
    assert_ne!(sidecar.send("PUT", "/secrets/switched", &value)?.status, 200);
    let other = Sidecar::start(&copy, "other", &["--contract", CONTRACT])?;
    assert_eq!(other.post("/secrets/cleanroom_early")?.json(200)?, value);
    assert_eq!(other.post("/secrets/cleanroom_switched")?.json(404)?["error"]["code"], "SecretNotFound");
    Ok(())
}

#[tokio::test]
async fn d181_commands_countersign_pin_and_report_what_is_undelivered() -> Result<()> {
    let study = Study::start("countersigning-commands").await?;
    let request = study.room.full_request(&json!({}))?;
    study.post(0, None, &study.key_path(), &request).await?.expect_status(503)?;

    // As an agent does, this signs without ending its session.
    let profiles = Profiles::in_directory(study.directory.join("server"));
    let round = Service::open(&profiles, "owner", PinPolicy::Enforce).await?.countersign(None).await?;
    assert!(round.read_at.is_some() && profiles.pin("owner")?.and_then(|pin| pin.tx_id()) >= round.read_at);

    let log = || study.cgs("server", &["log"])?.expect_success("cgs log");
    let withheld = log()?;
    assert!(withheld.contains("NotDelivered") && !withheld.contains("received secret"), "{withheld}");
    study.post(0, None, &study.key_path(), &request).await?.expect_status(200)?;
    let delivered = log()?;
    assert!(delivered.contains("received secret") && !delivered.contains("NotDelivered"), "{delivered}");

    study.ask(0, "query").await?.expect_status(200)?;
    assert!(study.obtain(0, None, "questions/query/begin", &request).await?.is_some());
    study.answer(0, "query").await?.expect_status(200)?;
    let show = ["result", "show", CONTRACT, "query"];
    study.cgs("server", &show)?.expect_success("cgs result show")?;
    study.post(0, Some(study.consortium.first()), "results/query/review", &json!({})).await?.expect_status(200)?;

    // An unreadable state is an error, but does not keep a withdrawal from being sent.
    std::fs::write(study.directory.join("server/owner/countersigning.json"), "{")?;
    for command in [&show[..], &["status"]] {
        let failed = study.cgs("server", command)?;
        assert!(failed.code != 0 && failed.stderr.contains("countersigning.json"), "{failed:?}");
    }
    study.cgs("server", &["consent", "withdraw", CONTRACT])?;
    let refused = study.post(0, None, &study.key_path(), &request).await?;
    assert_eq!(refused.json()?["error"]["code"], "ContractDisabled");
    Ok(())
}
