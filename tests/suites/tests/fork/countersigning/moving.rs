//! Tests that a countersigner can move, leave and be restored without weakening its guarantee (D176, D177).

use client::ClientError;

use super::*;

impl Study {
    /// Logs the owner in on another machine, or again.
    fn log_in(&self, machine: &str) -> Result<()> {
        let output = self.nodes[0].log_in(&self.directory.join(machine), "owner", self.owner(), &[])?;
        output.expect_success("cgs login").map(drop)
    }

    /// Runs a round in a machine's profile, against the service at which the profile points.
    async fn round_on(&self, machine: &str) -> Result<Option<Verdict>> {
        let profiles = Profiles::in_directory(self.directory.join(machine));
        let round = Service::open(&profiles, "owner", PinPolicy::Enforce).await?.countersign(None).await?;
        Ok(round.verdicts.first().map(|(_, verdict)| *verdict))
    }

    /// Sends a clean room's request to a copy, and returns the error code, which is null after a success.
    async fn refusal(&self, copy: usize, rest: &str, body: &Value) -> Result<Value> {
        Ok(self.post(copy, None, rest, body).await?.json()?["error"]["code"].clone())
    }

    fn json_of(&self, machine: &str, arguments: &[&str]) -> Result<Value> {
        let output = self.cgs(machine, &[arguments, &["--output", "json"]].concat())?;
        Ok(serde_json::from_str(&output.expect_success("cgs")?)?)
    }
}

#[tokio::test]
async fn d176_successor_signs_in_place_of_the_old_profile_and_keeps_its_withdrawals() -> Result<()> {
    let mut study = Study::start("countersigning-moves").await?;
    study.fork(0).await?;
    study.log_in("laptop")?;
    assert_ne!(study.cgs("server", &["consent", "successor", CONTRACT])?.code, 0);
    let successor = study.json_of("laptop", &["consent", "successor", CONTRACT])?;
    let key = study.directory.join("successor.pem");
    std::fs::write(&key, successor["publicKey"].as_str().ok_or("no key")?)?;
    let key = key.display().to_string();
    let move_with = |code: &str| study.cgs("server", &["consent", "move", CONTRACT, &key, "--code", code]);
    assert!(move_with("0000-0000-0000-0000-0000-0000")?.stderr.contains("does not match"));

    // The service never hears of this withdrawal.
    let server = Profiles::in_directory(study.directory.join("server"));
    let withdrawal = AccessWithdrawal::contract(CONTRACT);
    server.keep_withdrawal("owner", None, &withdrawal)?;
    std::fs::remove_file(study.directory.join("server/owner/withdrawals.json"))?;
    assert!(server.enforces_withdrawal("owner", &withdrawal)?);
    for _ in 0..2 {
        move_with(successor["code"].as_str().ok_or("no code")?)?.expect_success("cgs consent move")?;
    }
    assert!(!server.enforces_withdrawal("owner", &withdrawal)?);

    let request = study.room.full_request(&json!({}))?;
    for copy in 0..2 {
        assert_eq!(study.refusal(copy, &study.key_path(), &request).await?, "AwaitingOwner");
        assert_eq!(study.countersign(copy).await?, None);
    }
    let status = study.cgs("server", &["status", CONTRACT])?;
    assert!(!status.stderr.contains("waits for your countersignature"), "{status:?}");
    assert_eq!(study.round_on("laptop").await?, Some(Verdict::Withdrawn));
    study.cgs("laptop", &["consent", "give", CONTRACT])?.expect_success("cgs consent give")?;
    assert_eq!(study.round_on("laptop").await?, Some(Verdict::Signed));
    study.post(0, None, &study.key_path(), &request).await?.expect_status(200)?;
    study.assert_audits_pass(0)
}

/// Starts a service with a hidden copy, which lacks a transaction that the countersigning profile has pinned. That
/// transaction adds no link, like a vote.
async fn with_outdated_copy(name: &str) -> Result<Study> {
    let mut study = Study::start(name).await?;
    study.fork(0).await?;
    study.json_of("server", &["member", "spare-key", "--dir", &study.directory.display().to_string()])?;
    Ok(study)
}

#[tokio::test]
async fn d241_successor_signs_nothing_in_a_copy_that_lacks_its_predecessors_receipt() -> Result<()> {
    let study = with_outdated_copy("countersigning-inherits").await?;
    study.log_in("laptop")?;
    let successor = study.json_of("laptop", &["consent", "successor", CONTRACT])?;
    let key = study.directory.join("successor.pem").display().to_string();
    std::fs::write(&key, successor["publicKey"].as_str().ok_or("no key")?)?;
    let code = successor["code"].as_str().ok_or("no code")?;
    study.cgs("server", &["consent", "move", CONTRACT, &key, "--code", code])?.expect_success("cgs consent move")?;

    let chains = study.nodes[0].api(Some(study.owner()))?.post_json("/app/countersigners", &json!({})).await?.json()?;
    assert!(study.post(1, None, "lastlinks", &chains["lastLinks"][CONTRACT]).await?.status < 300);

    // The successor's own receipt is the copy's, and later than the inherited one.
    let request = study.room.full_request(&json!({}))?;
    for copy in 0..2 {
        assert_eq!(study.refusal(copy, &study.key_path(), &request).await?, "AwaitingOwner");
    }
    let copy = study.connect_from("laptop", 1).await?;
    for number in 0..10 {
        copy.put_contract_with_terms(&format!("padding-{number}"), &json!("text"), None, None).await?;
    }
    copy.keep_pin().await?;
    for _ in 0..2 {
        let round = copy.countersign(None).await;
        assert!(matches!(round, Err(ClientError::Forked { .. })), "{round:?}");
    }
    assert!(matches!(copy.guarantee(CONTRACT).await, Err(ClientError::Forked { .. })));
    assert_eq!(study.refusal(1, &study.key_path(), &request).await?, "AwaitingOwner");
    study.connect_from("laptop", 0).await?.countersign(None).await?;
    study.post(0, None, &study.key_path(), &request).await?.expect_status(200).map(drop)
}

#[tokio::test]
async fn d241_removed_profile_keeps_its_receipt() -> Result<()> {
    let study = with_outdated_copy("countersigning-keeps").await?;
    study.cgs("server", &["profile", "remove", "owner"])?.expect_success("cgs profile remove")?;
    let profiles = study.directory.join("server");
    study.nodes[1].log_in(&profiles, "owner", study.owner(), &[])?;
    let opened = Service::open(&Profiles::in_directory(profiles), "owner", PinPolicy::Enforce).await.map(drop);
    assert!(matches!(opened, Err(ClientError::Forked { .. })), "{opened:?}");
    study.cgs("server", &["profile", "remove", "owner"])?.expect_success("cgs profile remove")?;
    study.log_in("server")?;
    let request = study.room.full_request(&json!({}))?;
    assert_eq!(study.refusal(0, &study.key_path(), &request).await?, "AwaitingOwner");
    assert_eq!(study.round_on("server").await?, Some(Verdict::Signed));
    Ok(())
}

#[tokio::test]
async fn d176_departure_delivers_nothing_that_waited_and_is_final() -> Result<()> {
    for is_lost in [false, true] {
        let study = Study::start(&format!("countersigning-leaves-{is_lost}")).await?;
        study.log_in("laptop")?;
        let directory = study.directory.display().to_string();
        let spare = study.json_of("laptop", &["member", "spare-key", "--dir", &directory])?;
        let request = study.room.full_request(&json!({}))?;
        assert_eq!(study.refusal(0, &study.key_path(), &request).await?, "AwaitingOwner");
        assert!(study.cgs("laptop", &["consent", "leave", CONTRACT])?.stderr.contains("spare key"));

        let with_spare = ["consent", "leave", CONTRACT, "--spare-key", spare["spareKey"].as_str().ok_or("no key")?];
        let (machine, arguments) = if is_lost { ("laptop", &with_spare[..]) } else { ("server", &with_spare[..3]) };
        for _ in 0..2 {
            study.cgs(machine, arguments)?.expect_success("cgs consent leave")?;
        }
        assert_eq!(study.refusal(0, &study.key_path(), &request).await?, "OwnerLeft");
        assert_eq!(study.refusal(0, &token_path("token"), &study.room.request()).await?, "OwnerLeft");
        assert!(study.cgs("laptop", &["status", CONTRACT])?.stdout.contains("Left for good"));
        assert!(study.cgs("laptop", &["contract", "show", CONTRACT])?.stdout.contains("has left for good"));
        let owner = study.nodes[0].api(Some(study.owner()))?;
        owner.put(&path("secrets/again"), &json!({"value": "key"})).await?.expect_status(403)?;

        let other = study.consortium.first();
        let api = study.nodes[0].api(Some(other))?;
        api.put(&path("secrets/own"), &json!({"value": "key"})).await?.expect_status(200)?;
        study.post(0, None, &format!("secrets/{}_own", other.id), &request).await?.expect_status(200)?;
        let node = &study.nodes[0];
        node.run_while_suspended(|| {
            recompute(&node.ledger(), &["--json"])?.expect_success("recompute.mjs")?;
            let report = audit_report(&node.ledger(), &node.service_certificate(), &["--output", "json"])?;
            report.expect_success("cgs audit report").map(drop)
        })?;
    }
    Ok(())
}

#[tokio::test]
async fn d176_profile_stops_for_good_once_it_sees_a_departure_with_the_spare_key() -> Result<()> {
    let mut study = Study::start("countersigning-left-elsewhere").await?;
    study.fork(0).await?;
    study.log_in("laptop")?;
    let directory = study.directory.display().to_string();
    let spare = study.json_of("laptop", &["member", "spare-key", "--dir", &directory])?;
    let leave = ["consent", "leave", CONTRACT, "--spare-key", spare["spareKey"].as_str().ok_or("no key")?];
    study.cgs("laptop", &leave)?.expect_success("cgs consent leave")?;
    assert_eq!(study.countersign(0).await?, None);

    let request = study.room.full_request(&json!({}))?;
    assert_eq!(study.refusal(1, &study.key_path(), &request).await?, "AwaitingOwner");
    assert_eq!(study.countersign(1).await?, None);
    Ok(())
}

#[tokio::test]
async fn d176_removed_profile_resumes_after_a_new_login() -> Result<()> {
    let study = Study::start("countersigning-removed").await?;
    let removed = study.cgs("server", &["profile", "remove", "owner"])?;
    assert!(removed.code == 0 && removed.stderr.contains("countersigning keys"), "{removed:?}");
    assert!(Profiles::in_directory(study.directory.join("server")).names()?.is_empty());
    study.log_in("server")?;
    let request = study.room.full_request(&json!({}))?;
    assert!(study.obtain(0, None, &study.key_path(), &request).await?.is_some());
    Ok(())
}

#[tokio::test]
async fn d177_restored_profile_releases_nothing_until_its_owner_gives_consent() -> Result<()> {
    let mut study = Study::start("countersigning-restored").await?;
    let [server, backup] = ["server", "backup"].map(|name| study.directory.join(name));
    copy_directory(&server, &backup)?;
    study.fork(0).await?;
    study.cgs("server", &["consent", "withdraw", CONTRACT])?.expect_success("cgs consent withdraw")?;
    std::fs::rename(&server, study.directory.join("lost"))?;
    copy_directory(&backup, &server)?;

    let request = study.room.full_request(&json!({}))?;
    assert_eq!(study.obtain(1, None, &study.key_path(), &request).await?, None);
    let reviewed = study.cgs("server", &["review", "--accept-rollback"])?;
    assert!(reviewed.stderr.contains("cannot know how much") && !reviewed.stderr.contains("up to"), "{reviewed:?}");
    assert_eq!(study.countersign(1).await?, Some(Verdict::Restored));

    // The real service has a checkpoint that the backup lacks.
    assert_eq!(study.countersign(0).await?, Some(Verdict::Restored));
    let given = study.cgs("server", &["consent", "give", CONTRACT])?;
    assert!(given.code == 0 && given.stderr.contains("cannot know how much"), "{given:?}");
    assert!(study.obtain(0, None, &study.key_path(), &request).await?.is_some());
    assert_eq!(study.obtain(1, None, &study.key_path(), &request).await?, None);
    Ok(())
}
