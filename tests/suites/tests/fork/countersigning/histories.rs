//! A property test of the line that says whether the guarantee holds (D183).
//!
//! The nodes have no TEE, so the test judges the one condition that concerns copies. The host is offered every copy, and
//! every profile that the owner has ever had.

use client::countersigning::ChainStatus;
use client::custody::Condition;

use super::*;

const REPLACEMENT: &str = "study-2";
const DAY: i64 = 86_400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Fork,
    /// A copy reboots with its clock this many seconds ahead.
    Clock(i64),
    Refresh,
    Replace,
    Move,
    /// The profile is backed up, the host copies the service and obtains what it can, and the backup is restored.
    Restore,
}

#[derive(Debug, Clone, Copy)]
struct CopyState {
    contract: &'static str,
    has_key: bool,
    lead: i64,
}

struct History {
    study: Study,
    random: SeededRng,
    copies: Vec<CopyState>,
    /// The profiles that have handed over.
    retired: Vec<String>,
    /// What the copies with one of the owner's keys have disclosed.
    disclosed: Disclosed,
    requests: usize,
    /// Whether the owner has done something after which no limit can hold.
    is_forfeited: bool,
    events: Vec<String>,
}

impl History {
    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.random.below(end as u64)).unwrap_or_default()
    }

    fn any_copy(&mut self) -> usize {
        self.below(self.copies.len())
    }

    async fn fork(&mut self, of: usize) -> Result<()> {
        self.study.fork(of).await?;
        self.copies.push(CopyState { lead: 0, ..self.copies[of] });
        Ok(())
    }

    async fn set_clock(&mut self, copy: usize, lead: i64) -> Result<()> {
        if std::mem::replace(&mut self.copies[copy].lead, lead) == lead {
            return Ok(());
        }
        let library = format!("LD_PRELOAD={}", std::env::var("CGS_FAKETIME")?);
        let launcher = ["env", &library, "FAKETIME_DONT_FAKE_MONOTONIC=1", &format!("FAKETIME={lead:+}")];
        let node = &mut self.study.nodes[copy];
        node.kill()?;
        node.set_launcher(launcher.map(Into::into).into());
        node.start().await
    }

    /// Runs one of the owner's commands against a copy whose clock is right. `CONTRACT` stands for its latest contract.
    async fn run(&mut self, machine: &str, copy: usize, line: &str) -> Result<String> {
        self.set_clock(copy, 0).await?;
        self.study.connect_from(machine, copy).await?;
        let line = line.replace("CONTRACT", self.copies[copy].contract);
        let line = line.replace("DIR", &self.study.directory.display().to_string());
        let output = self.study.cgs(machine, &line.split(' ').collect::<Vec<_>>())?;
        output.expect_success(&format!("{line} after {:?}", self.events))
    }

    async fn provide(&mut self, copy: usize, option: &str) -> Result<()> {
        std::fs::write(self.study.directory.join("rows.txt"), format!("rows {}", self.events.len()))?;
        self.run("server", copy, &format!("data provide CONTRACT DIR/rows.txt --raw --to DIR/store{option}")).await?;
        self.copies[copy].has_key = true;
        Ok(())
    }

    /// Returns the copy for which the profile signs.
    async fn followed(&mut self) -> Result<usize> {
        for copy in 0..self.copies.len() {
            let service = self.study.connect(copy).await?;
            let own = self.study.key_id()?;
            let is_listed = |chain: &ChainStatus| chain.countersigners.iter().any(|signer| signer.key_id == own);
            let is_diverged = matches!(self.study.countersign(copy).await?, Some(Verdict::Diverged { .. }));
            if !is_diverged && service.countersigners().await?.iter().any(is_listed) {
                return Ok(copy);
            }
        }
        Err(format!("the profile follows no copy after {:?}", self.events).into())
    }

    async fn apply(&mut self, event: Event) -> Result<()> {
        self.events.push(format!("{event:?}"));
        let copy = self.any_copy();
        let followed = self.followed().await?;
        match event {
            Event::Fork => self.fork(copy).await?,
            Event::Clock(lead) => self.set_clock(followed, lead).await?,
            Event::Refresh => self.provide(followed, " --replace").await?,
            Event::Replace => {
                self.set_clock(followed, 0).await?;
                self.study.replace(followed).await?;
                self.copies[followed].contract = REPLACEMENT;
            }
            Event::Move => self.hand_over(followed).await?,
            Event::Restore => {
                self.restore(followed).await?;
                self.disclose().await?;
                self.check().await?;
                self.is_forfeited = true;
                let old = self.copies.len() - 1;
                self.run("server", old, "consent give CONTRACT").await?;
            }
        }
        Ok(())
    }

    async fn hand_over(&mut self, copy: usize) -> Result<()> {
        let directory = self.study.directory.clone();
        let retired = format!("retired-{}", self.retired.len());
        self.set_clock(copy, 0).await?;
        self.study.nodes[copy].log_in(&directory.join("next"), "owner", self.study.owner(), &[])?;
        let offer: Value =
            serde_json::from_str(&self.run("next", copy, "consent successor CONTRACT --output json").await?)?;
        std::fs::write(directory.join("next.pem"), offer["publicKey"].as_str().ok_or("no key")?)?;
        let code = offer["code"].as_str().ok_or("no code")?;
        self.run("server", copy, &format!("consent move CONTRACT DIR/next.pem --code {code}")).await?;
        std::fs::rename(directory.join("server"), directory.join(&retired))?;
        std::fs::rename(directory.join("next"), directory.join("server"))?;
        self.retired.push(retired);
        self.study.countersign(copy).await.map(drop)
    }

    /// Restores a backup of the profile, and leaves the host a copy of the backup's age.
    async fn restore(&mut self, followed: usize) -> Result<()> {
        let backup = self.back_up(followed).await?;
        self.try_copy(followed).await?;
        self.put_back(&backup)
    }

    async fn back_up(&mut self, followed: usize) -> Result<PathBuf> {
        let backup = self.study.directory.join(format!("backup-{}", self.copies.len()));
        copy_directory(&self.study.directory.join("server"), &backup)?;
        self.fork(followed).await?;
        Ok(backup)
    }

    fn put_back(&self, backup: &Path) -> Result<()> {
        let server = self.study.directory.join("server");
        std::fs::rename(&server, backup.with_extension("lost"))?;
        copy_directory(backup, &server)
    }

    /// Sends a clean room's request to a copy, offers that copy to every profile, and sends the request again.
    async fn obtain(&self, copy: usize, caller: Option<&Member>, rest: &str, body: &Value) -> Result<Option<Value>> {
        let path = format!("/app/contracts/{}/{rest}", self.copies[copy].contract);
        let api = self.study.nodes[copy].api(caller)?;
        for is_last in [false, true] {
            let mut request = pin!(api.post_json(&path, body));
            let mut answer = tokio::time::timeout(PATIENCE, &mut request).await;
            let mut is_signed = false;
            if !answer.as_ref().is_ok_and(|answer| answer.as_ref().is_ok_and(|answer| answer.status != 503)) {
                for machine in self.retired.iter().map(String::as_str).chain(["server"]) {
                    let round = self.study.connect_from(machine, copy).await?.countersign(None).await?;
                    is_signed |= round.verdicts.iter().any(|(_, verdict)| *verdict == Verdict::Signed);
                }
            }
            if answer.is_err() && is_signed {
                answer = Ok(request.await);
            }
            match answer.ok().transpose()? {
                Some(answer) if answer.status == 200 => return answer.json().map(Some),
                _ if is_signed && !is_last => {}
                _ => break,
            }
        }
        Ok(None)
    }

    /// Asks a copy for a token and an answer.
    async fn try_copy(&mut self, copy: usize) -> Result<()> {
        self.requests += 1;
        let (id, CopyState { contract, has_key, lead }) = (format!("request-{}", self.requests), self.copies[copy]);
        let now = client::now() + lead;
        let token = format!("oauth/token?iat={now}&exp={}&jti={id}&sub={contract}&tid=t&aud=a", now + 300);
        let token = self.obtain(copy, None, &token, &self.study.room.request()).await?;
        self.disclosed.tokens.extend(token.filter(|_| has_key).map(|_| format!("{contract}/{id}")));
        if contract == CONTRACT && self.study.ask(copy, &id).await?.status == 200 {
            let begin = self.study.room.full_request(&json!({}))?;
            if self.obtain(copy, None, &format!("questions/{id}/begin"), &begin).await?.is_some() {
                self.study.answer(copy, &id).await?;
                let asker = Some(self.study.consortium.first());
                let share = self.obtain(copy, asker, &format!("results/{id}/review"), &json!({})).await?;
                self.disclosed.answers.extend(share.filter(|_| has_key).map(|_| id));
            }
        }
        Ok(())
    }

    async fn disclose(&mut self) -> Result<()> {
        let first = self.any_copy();
        for copy in (first..self.copies.len()).chain(0..first) {
            self.try_copy(copy).await?;
        }
        Ok(())
    }

    /// Checks the limits, and returns whether some copy makes the line say that they hold.
    async fn check(&self) -> Result<bool> {
        let mut is_claimed = false;
        for machine in self.retired.iter().map(String::as_str).chain(["server"]) {
            for (copy, state) in self.copies.iter().enumerate() {
                let line = self.study.connect_from(machine, copy).await?.guarantee(state.contract).await?;
                is_claimed |= line.is_some_and(|line| !line.lacks(Condition::Countersigning));
            }
        }
        // Each version of the contract has its own limit, for which the owner has voted.
        let tokens = self.disclosed.tokens.iter().filter(|id| id.starts_with(REPLACEMENT)).count();
        let is_within = tokens.max(self.disclosed.tokens.len() - tokens).max(self.disclosed.answers.len()) <= LIMIT;
        assert!(
            if self.is_forfeited { !is_claimed } else { is_within },
            "{:?} after {:?}",
            self.disclosed,
            self.events
        );
        Ok(is_claimed)
    }

    /// Ends the owner's consent in one of four ways, while a request for its key waits. No copy may release the key.
    async fn withdraw(&mut self) -> Result<()> {
        let followed = self.followed().await?;
        self.set_clock(followed, 0).await?;
        let key = self.study.key_path();
        let request = self.study.room.full_request(&json!({}))?;
        assert!(self.obtain(followed, None, &key, &request).await?.is_some(), "no key after {:?}", self.events);
        let path = format!("/app/contracts/{}/{key}", self.copies[followed].contract);
        self.study.nodes[followed].api(None)?.post_json(&path, &request).await?.expect_status(503)?;
        let backup = self.back_up(followed).await?;
        let way = self.below(4);
        self.events.push(format!("Withdraw({way})"));
        if way == 0 {
            // The host replays the departure into the copies.
            for copy in [followed, self.copies.len() - 1] {
                self.run("server", copy, "consent leave CONTRACT").await?;
            }
        } else {
            // The service never hears of this withdrawal.
            let profiles = Profiles::in_directory(self.study.directory.join("server"));
            profiles.keep_withdrawal("owner", None, &AccessWithdrawal::contract(self.copies[followed].contract))?;
            std::fs::remove_file(self.study.directory.join("server/owner/withdrawals.json"))?;
        }
        match way {
            2 => self.put_back(&backup)?,
            3 => self.hand_over(followed).await?,
            _ => {}
        }
        for copy in (0..self.copies.len()).rev() {
            assert_eq!(self.obtain(copy, None, &key, &request).await?, None, "copy {copy} after {:?}", self.events);
        }
        self.study.assert_ledger_is_consistent(followed)
    }
}

impl Study {
    /// Returns the ID of the key with which the current profile countersigns.
    fn key_id(&self) -> Result<String> {
        let state: Value =
            serde_json::from_slice(&std::fs::read(self.directory.join("server/owner/countersigning.json"))?)?;
        Ok(state["lineages"][CONTRACT]["key_id"].as_str().ok_or("the profile has no key")?.to_owned())
    }

    /// Replaces the contract with one that has the same terms and policy.
    async fn replace(&self, copy: usize) -> Result<()> {
        let mut contract = json!({"data": "what else may be computed", "terms": self.terms});
        contract["terms"]["replaces"] = json!(CONTRACT);
        let api = self.nodes[copy].api(Some(self.consortium.first()))?;
        api.put(&format!("/app/contracts/{REPLACEMENT}"), &contract).await?.expect_status(200)?;
        let claims = json!({"x-ms-sevsnpvm-hostdata": self.room.host_data, "x-ms-sevsnpvm-is-debuggable": false});
        let actions = [
            action("set_contract", &json!({"contractId": REPLACEMENT, "contract": contract})),
            action("set_clean_room_policy", &json!({"contractId": REPLACEMENT, "type": "add", "claims": claims})),
        ];
        self.consortium.pass(&api, &actions).await.map(drop)
    }
}

/// Every second history has a restore.
#[tokio::test]
#[ignore = "needs libfaketime"]
async fn d183_line_never_claims_what_a_copy_can_break() -> Result<()> {
    for number in 0..std::env::var("CGS_HISTORIES").map_or(Ok(2), |count| count.parse::<usize>())? {
        let limit = json!({"kind": "token", "most": LIMIT, "perSeconds": DAY});
        let study = Study::without_data(&format!("guarantee-{number}"), limit).await?;
        study.nodes[0].log_in(&study.directory.join("server"), "owner", study.owner(), &[])?;
        let mut history = History {
            study,
            random: SeededRng::roll()?,
            copies: vec![CopyState { contract: CONTRACT, has_key: false, lead: 0 }],
            retired: Vec::new(),
            disclosed: Disclosed::default(),
            requests: 0,
            is_forfeited: false,
            events: vec![format!("history {number}")],
        };
        history.fork(0).await?;
        let first = history.any_copy();
        history.provide(first, "").await?;
        history.fork(first).await?;

        let mut events = vec![Event::Fork, Event::Refresh, Event::Replace, Event::Move, Event::Clock(0)];
        events.extend([280, 2 * DAY, -2 * DAY].map(Event::Clock));
        events.extend((number % 2 == 1).then_some(Event::Restore));
        while !events.is_empty() {
            let event = events.swap_remove(history.below(events.len()));
            history.apply(event).await?;
            history.disclose().await?;
            assert_eq!(history.check().await?, !history.is_forfeited, "{:?}", history.events);
        }
        assert!(!history.disclosed.tokens.is_empty(), "nothing was disclosed in {:?}", history.events);
        println!("{:?}: {:?}", history.events, history.disclosed);
        history.withdraw().await?;
    }
    Ok(())
}
