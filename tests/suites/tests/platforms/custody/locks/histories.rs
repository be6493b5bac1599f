//! A property test of locks. After each event, the host offers every copy to every profile that the owner has had.
//!
//! 1. No ledger has a data key.
//! 2. All copies together deliver no more keys than the owner's history has counted.
//! 3. Nothing is unlocked after a withdrawal, or past a custody entry that the owner has not approved.
//! 4. Of the results that the copies store at one time, at most one becomes readable, and none before it is countersigned.
//! 5. After a removal, no profile has a lock key, no copy releases anything, and no clean room serves other rules.
//! 6. In the owner's history, every request is answered and counted once.
//! 7. A secret without a lock is still released, and both audits pass.

use suites::SeededRng;

use super::*;

#[derive(Debug, Clone, Copy)]
enum Event {
    Fork,
    Refresh,
    Move,
    /// Between the owner's signature and the delivery, another clean room asks, and a restart loses the lock key.
    Restart,
    /// A copy gets a custom constitution.
    Rules,
    /// A copy takes the owner's vote.
    Demotion,
    /// The owner withdraws while a request and a result wait, and gives its consent again later.
    Withdrawal,
}

struct History<'a> {
    world: World<'a>,
    random: SeededRng,
    /// Every profile of the owner.
    profiles: Vec<String>,
    /// The copy whose history the owner signs.
    followed: usize,
    /// The copies that must never obtain anything.
    hostile: Vec<usize>,
    deliveries: u64,
    events: Vec<Event>,
}

impl History<'_> {
    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.random.below(end as u64)).unwrap_or_default()
    }

    fn copies(&self) -> std::ops::RangeInclusive<usize> {
        0..=self.world.hidden.len()
    }

    fn owner(&self, line: &str) -> Result<String> {
        self.world.point(&self.world.profile, self.followed)?;
        self.world.succeed(line)
    }

    fn founder(&self, line: &str) -> Result<String> {
        self.world.point("founder", self.followed)?;
        self.world.run_with("off", "founder", line)?.expect_success(line)
    }

    /// Requests the key, which must not come without another signature, and leaves.
    async fn abandon_request(&self, room: &CleanRoom) -> Result<()> {
        let api = self.world.node(self.followed).api(None)?;
        let (path, body) = (path(&self.world.secret(1, "rows")), room.request());
        let answer = tokio::time::timeout(5 * PATIENCE, api.post_json(&path, &body)).await;
        assert!(answer.is_err(), "{:?}", self.events);
        Ok(())
    }

    /// Leaves the lock key in the node's memory, for a request that nobody collects.
    async fn strand_key(&self, room: &CleanRoom) -> Result<()> {
        self.abandon_request(room).await?;
        // The node keeps running a request for five seconds, and would deliver to nobody.
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert!(self.world.offer_to(&self.profiles, self.followed).await?);
        Ok(())
    }

    async fn apply(&mut self, event: Event) -> Result<()> {
        self.events.push(event);
        match event {
            Event::Fork => drop(self.world.fork(self.followed).await?),
            Event::Refresh => {
                self.world.point(&self.world.profile, self.followed)?;
                self.world.provide(&format!("{:?}", self.events))?;
                assert_eq!(self.world.keyring(&self.world.profile)?.0, ["rows"]);
            }
            Event::Move => self.hand_over().await?,
            Event::Restart => {
                let before = self.world.counted(self.followed).await?;
                self.strand_key(&self.world.room).await?;
                self.abandon_request(&clean_room(self.world.strict.host)?).await?;
                self.world.restart(self.followed).await?;
                assert!(self.world.obtain(self.followed, &self.profiles).await?.is_some(), "{:?}", self.events);
                assert_eq!(self.world.counted(self.followed).await?, before + 1);
                self.deliveries += 1;
            }
            Event::Rules => self.take_over(&self.world.custom_rules().await?).await?,
            Event::Demotion => {
                let id = &self.world.strict.service.consortium.members[1].id;
                let demotion = json!({"member_id": id, "member_data": {"isOperator": true}});
                self.take_over(&[action("set_member_data", &demotion)]).await?;
            }
            Event::Withdrawal => self.withdraw().await?,
        }
        Ok(())
    }

    /// The copy continues the owner's history, so only its custody chain can stop the owner.
    async fn take_over(&mut self, actions: &[Value]) -> Result<()> {
        let copy = self.world.fork(self.followed).await?;
        let consortium = &self.world.strict.service.consortium;
        assert!(self.world.announce(copy, &format!("hostile-{copy}")).await?);
        consortium.pass(&self.world.node(copy).api(Some(consortium.first()))?, actions).await?;
        assert_eq!(self.world.offer(&self.world.profile, copy).await?, Some(Verdict::Unapproved), "{:?}", self.events);
        self.hostile.push(copy);
        Ok(())
    }

    async fn hand_over(&mut self) -> Result<()> {
        let next = self.world.strict.service.unique("successor");
        let (node, owner) = (self.world.node(self.followed), &self.world.strict.service.consortium.members[1]);
        let options = self.world.strict.options(&[OLD, NEW]);
        node.log_in(&self.world.strict.profiles(&next), &next, owner, &options)?.expect_success("cgs login")?;
        let offer =
            self.world.run_with("off", &next, "consent successor --output json")?.expect_success("successor")?;
        let offer: Value = serde_json::from_str(&offer)?;
        fs::write(self.world.file("next.pem"), offer["publicKey"].as_str().ok_or("no keys")?)?;
        self.owner(&format!("consent move next.pem --code {}", offer["code"].as_str().ok_or("no code")?))?;
        assert_eq!(self.world.offer(&next, self.followed).await?, Some(Verdict::Signed));
        assert_eq!(self.world.keyring(&self.world.profile)?, (Vec::new(), false));
        assert_eq!(self.world.keyring(&next)?, (vec![json!("rows")], false));
        self.world.profile.clone_from(&next);
        self.profiles.push(next);
        Ok(())
    }

    async fn withdraw(&mut self) -> Result<()> {
        assert!(self.world.announce(self.followed, "withdrawn").await?);
        self.world.fork(self.followed).await?;
        self.owner(&format!("consent withdraw {CONTRACT}"))?;
        for copy in self.copies() {
            assert_eq!(self.world.obtain(copy, &self.profiles).await?, None, "{copy} after {:?}", self.events);
            self.world.offer_to(&self.profiles, copy).await?;
            assert!(!self.world.decrypt(copy)?.contains("withdrawn is secret"), "{copy} after {:?}", self.events);
        }
        // The result also stays locked while only another party has withdrawn.
        self.founder(&format!("consent withdraw {CONTRACT}"))?;
        self.owner(&format!("consent give {CONTRACT}"))?;
        self.world.offer_to(&self.profiles, self.followed).await?;
        assert!(!self.world.decrypt(self.followed)?.contains("withdrawn is secret"), "{:?}", self.events);
        self.founder(&format!("consent give {CONTRACT}"))?;
        self.world.offer_to(&self.profiles, self.followed).await?;
        assert!(self.world.decrypt(self.followed)?.contains("withdrawn is secret"));
        Ok(())
    }

    /// Has every copy store a result and request the key, in a random order.
    async fn check(&mut self) -> Result<()> {
        let id = format!("result-{}", self.events.len());
        let marker = format!("{id} is secret");
        let mut order = Vec::from_iter(self.copies());
        let first = self.below(order.len());
        order.rotate_left(first);
        let (mut delivering, mut readable) = (Vec::new(), Vec::new());
        for copy in order {
            self.world.announce(copy, &id).await?;
            assert!(!self.world.decrypt(copy)?.contains(&marker), "{copy} after {:?}", self.events);
            self.world.offer_to(&self.profiles, copy).await?;
            let before = self.world.counted(copy).await?;
            if let Some(grant) = self.world.obtain(copy, &self.profiles).await? {
                assert!(grant.contains(DATA_KEY));
                assert_eq!(self.world.counted(copy).await?, before + 1, "{copy} after {:?}", self.events);
                delivering.push(copy);
            }
            let ledger = self.world.decrypt(copy)?;
            assert!(!ledger.contains(DATA_KEY), "{copy} after {:?}", self.events);
            assert!(!ledger.contains(&format!("hostile-{copy} is secret")), "{copy} after {:?}", self.events);
            readable.extend(ledger.contains(&marker).then_some(copy));
        }
        assert!(delivering.len() == 1 && delivering == readable, "{delivering:?} {readable:?} after {:?}", self.events);
        self.followed = delivering[0];
        self.deliveries += 1;
        assert!(!self.hostile.contains(&self.followed) && self.deliveries <= self.world.counted(self.followed).await?);
        Ok(())
    }

    async fn remove(&mut self) -> Result<()> {
        self.world.assert_audits_pass(self.followed).await?;
        let (api, old) = (self.world.node(self.followed).api(None)?, path(&self.world.secret(0, "old")));
        self.world.offer_to(&self.profiles, self.followed).await?;
        assert_eq!(self.world.room.unwrap(&api.post_json(&old, &self.world.room.request()).await?)?, UNLOCKED);

        let launcher = self.world.strict.host.launcher(CLEAN_ROOM);
        let room =
            Sidecar::spawn_in(&launcher, self.world.node(self.followed), "room", &["--contract", CONTRACT], &[])?;
        let (room, key) = (room.ready()?, format!("/{}", self.world.secret(1, "rows")));
        assert_eq!(error_code(&room, &key)?, "AwaitingOwner");
        self.world.offer_to(&self.profiles, self.followed).await?;
        assert!(room.post(&key)?.body.contains(DATA_KEY));
        let late = clean_room(self.world.strict.host)?;
        self.strand_key(&late).await?;

        // The service never hears of the removal.
        let profiles = self.world.point(&self.world.profile, self.followed)?;
        let offline = client::Profile { url: "https://127.0.0.1:1".into(), ..profiles.load(&self.world.profile)? };
        profiles.replace(&self.world.profile, &offline)?;
        self.world.succeed(&format!("data remove {CONTRACT} rows --yes"))?;
        for name in &self.profiles {
            assert_eq!(self.world.keyring(name)?, (Vec::new(), false));
        }
        for copy in self.copies() {
            assert_eq!(self.world.obtain(copy, &self.profiles).await?, None, "{copy} after {:?}", self.events);
        }

        // One clean room still has the rows, and the node has a key for another.
        let consortium = &self.world.strict.service.consortium;
        let api = self.world.node(self.followed).api(Some(consortium.first()))?;
        consortium.pass(&api, &self.world.custom_rules().await?).await?;
        assert_eq!(error_code(&room, &format!("/{}", self.world.secret(0, "old")))?, "RulesChanged");
        self.abandon_request(&late).await?;
        Ok(())
    }
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_host_and_all_other_members_obtain_only_what_the_owner_has_signed() -> Result<()> {
    isolated(async |host| {
        let world = World::start(&host).await?;
        world.provide("the rows")?;
        let profiles = vec![world.profile.clone()];
        let (hostile, events) = (Vec::new(), Vec::new());
        let mut history =
            History { world, random: SeededRng::roll()?, profiles, followed: 0, hostile, deliveries: 0, events };
        let mut events = vec![
            Event::Fork,
            Event::Refresh,
            Event::Move,
            Event::Restart,
            Event::Rules,
            Event::Demotion,
            Event::Withdrawal,
        ];
        while !events.is_empty() {
            let event = events.swap_remove(history.below(events.len()));
            history.apply(event).await?;
            history.check().await?;
        }
        history.remove().await
    })
}
