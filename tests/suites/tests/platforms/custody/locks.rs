//! Locked deposits and results on a simulated processor (D243, D244).
//!
//! The founder hosts the service and reads the results first. The test holds every disk and every member's keys, including
//! the owner's signing key, which stands for any ballot that the host could replay. Only the owner's profile is honest.

mod histories;

use std::{
    fs,
    path::{Path, PathBuf},
    pin::pin,
    process::{Command, Stdio},
    time::Duration,
};

use attestation::snp::ChipKey;
use client::{
    PinPolicy, Profiles, Service,
    countersigning::Verdict,
    custody::{Acceptance, Concern},
};
use serde_json::{Value, json};
use simulated_guest::Claims;
use suites::{
    API_VERSION, CleanRoom, Node, ProgramOutput, Result, action,
    secrets::{LedgerSecrets, RecoveryShareSet},
    study::{self, CONTRACT, path},
};

use super::{
    handover::CLEAN_ROOM,
    strict_service::{NEW, OLD, StrictService},
};
use crate::{
    platforms::host::{Host, isolated},
    sidecar::place::Sidecar,
};

const LIMIT: u64 = 1000;
const DATA_KEY: &str = "AGE-SECRET-KEY-";
const UNLOCKED: &str = "a secret without a lock";
const ACCEPT: &str = "--accept unidentified-clean-room --accept existing-contract";

/// How long the host waits for a response before it offers the copy to the owner.
const PATIENCE: Duration = Duration::from_millis(400);

struct World<'a> {
    strict: StrictService<'a>,
    /// The hidden copies. Copy 0 is the service itself.
    hidden: Vec<Node>,
    room: CleanRoom,
    /// The name of the owner's current profile.
    profile: String,
}

impl<'a> World<'a> {
    /// Agrees on a contract, under which the founder stores a secret as version 0.4 did.
    async fn start(host: &'a Host) -> Result<Self> {
        let mut strict = StrictService::found(host).await?;
        strict.add_member().await?;
        strict.add_member().await?;
        let room = clean_room(host)?;
        let consortium = &strict.service.consortium;
        let mut terms = study::terms(&[&consortium.members[0], &consortium.members[1]], 1);
        terms["limits"] =
            json!([{"kind": "secret", "item": format!("{}_rows", consortium.members[1].id), "most": LIMIT}]);
        let contract = json!({"data": "text", "terms": terms});
        let api = strict.service.api()?;
        api.put(&format!("/app/contracts/{CONTRACT}"), &contract).await?.expect_status(200)?;
        let claims = json!({
            "x-ms-sevsnpvm-launchmeasurement": "22".repeat(48),
            "x-ms-sevsnpvm-hostdata": room.host_data,
            "x-ms-sevsnpvm-is-debuggable": false,
        });
        let actions = [
            action("set_contract", &json!({"contractId": CONTRACT, "contract": contract})),
            action("set_clean_room_policy", &json!({"contractId": CONTRACT, "type": "add", "claims": claims})),
        ];
        strict.service.pass(&actions).await?;
        api.put(&path("secrets/old"), &json!({ "value": UNLOCKED })).await?.expect_status(200)?;
        let profile = consortium.members[1].name.clone();
        Ok(Self { strict, hidden: Vec::new(), room, profile })
    }

    fn node(&self, copy: usize) -> &Node {
        copy.checked_sub(1).map_or(&self.strict.service.node, |index| &self.hidden[index])
    }

    async fn restart(&mut self, copy: usize) -> Result<()> {
        let node = copy.checked_sub(1).map_or(&mut self.strict.service.node, |index| &mut self.hidden[index]);
        node.kill()?;
        node.start().await?;
        self.confirm_restart(copy).await
    }

    async fn confirm_restart(&self, copy: usize) -> Result<()> {
        let consortium = &self.strict.service.consortium;
        consortium.confirm_restart(&self.node(copy).api(Some(consortium.first()))?).await
    }

    fn file(&self, name: &str) -> PathBuf {
        self.strict.host.directory.join(name)
    }

    fn secret(&self, member: usize, name: &str) -> String {
        format!("secrets/{}_{name}", self.strict.service.consortium.members[member].id)
    }

    /// Starts a copy of a copy, whose restart every member's key confirms. Returns its number.
    async fn fork(&mut self, of: usize) -> Result<usize> {
        let name = self.strict.service.unique("disk");
        let mut copy = crate::rekey::founded::copy_disk(self.node(of), &self.file(&name))?;
        copy.start().await?;
        self.hidden.push(copy);
        self.confirm_restart(self.hidden.len()).await?;
        Ok(self.hidden.len())
    }

    /// Points a profile at a copy. It forgets its receipts, so that only countersigning and its locks protect it.
    fn point(&self, name: &str, copy: usize) -> Result<Profiles> {
        let profiles = Profiles::in_directory(self.strict.profiles(name));
        let profile = client::Profile { url: self.node(copy).url(), ..profiles.load(name)? };
        profiles.replace(name, &profile)?;
        for file in ["pin.json", "custody.json", "service.json"].map(|file| profiles.directory().join(name).join(file))
        {
            if file.exists() {
                fs::remove_file(file)?;
            }
        }
        Ok(profiles)
    }

    async fn offer(&self, name: &str, copy: usize) -> Result<Option<Verdict>> {
        let service = Service::open(&self.point(name, copy)?, name, PinPolicy::Enforce).await?;
        Ok(service.countersign(None).await?.verdicts.first().map(|(_, verdict)| *verdict))
    }

    /// Returns a command in a profile, which starts no countersigner unless `switch` is on.
    fn command(&self, switch: &str, name: &str, line: &str) -> Command {
        let mut command = Command::new(suites::cgs_binary());
        command.arg("--profile-dir").arg(self.strict.profiles(name)).args(line.split(' '));
        command.env("CGS_COUNTERSIGNER", switch).current_dir(&self.strict.host.directory);
        command
    }

    fn run_with(&self, switch: &str, name: &str, line: &str) -> Result<ProgramOutput> {
        suites::run(&mut self.command(switch, name, line))
    }

    fn succeed(&self, line: &str) -> Result<String> {
        self.run_with("off", &self.profile, line)?.expect_success(line)
    }

    fn provide(&self, rows: &str) -> Result<String> {
        fs::write(self.file("rows.txt"), rows)?;
        self.succeed(&format!("data provide {CONTRACT} rows.txt --raw --replace --to store {ACCEPT}"))
    }

    /// Requests the owner's grant from a copy, and offers that copy to `profiles` whenever the request waits.
    async fn obtain(&self, copy: usize, profiles: &[String]) -> Result<Option<String>> {
        let (api, path, body) = (self.node(copy).api(None)?, path(&self.secret(1, "rows")), self.room.request());
        // An undelivered request adds one round, and a lost key another.
        for _ in 0..3 {
            let mut request = pin!(api.post_json(&path, &body));
            let answer = loop {
                if let Ok(answer) = tokio::time::timeout(PATIENCE, &mut request).await {
                    break answer?;
                }
                if !self.offer_to(profiles, copy).await? {
                    match tokio::time::timeout(PATIENCE, &mut request).await {
                        Ok(answer) => break answer?,
                        Err(_) if self.offer_to(profiles, copy).await? => {}
                        Err(_) => return Ok(None),
                    }
                }
            };
            if answer.status != 503 {
                return (answer.status == 200).then(|| self.room.unwrap(&answer)).transpose();
            }
            self.offer_to(profiles, copy).await?;
        }
        Ok(None)
    }

    /// Returns whether a profile has signed.
    async fn offer_to(&self, profiles: &[String], copy: usize) -> Result<bool> {
        let mut is_signed = false;
        for name in profiles {
            is_signed |= self.offer(name, copy).await? == Some(Verdict::Signed);
        }
        Ok(is_signed)
    }

    async fn release(&self) -> Result<Option<String>> {
        self.obtain(0, std::slice::from_ref(&self.profile)).await
    }

    /// Stores a result whose summary is its ID followed by ` is secret`. Returns whether the copy has taken it.
    async fn announce(&self, copy: usize, id: &str) -> Result<bool> {
        let body = self.room.full_request(&json!({"name": "n", "summary": format!("{id} is secret"), "text": "7"}))?;
        Ok(self.node(copy).api(None)?.put(&path(&format!("results/{id}")), &body).await?.status == 200)
    }

    /// Returns a copy's private records, as all members together decrypt them.
    fn decrypt(&self, copy: usize) -> Result<String> {
        let node = self.node(copy);
        let entries = node.run_while_suspended(|| node.read_ledger())?;
        let issued = RecoveryShareSet::last(&entries)?;
        let mut shares = Vec::new();
        for member in &self.strict.service.consortium.members {
            let key = fs::read_to_string(self.file(&format!("{}_enc_privk.pem", member.name)))?;
            shares.extend(issued.share(&member.id, &key).ok());
        }
        let secrets = LedgerSecrets::from_latest(&entries, issued.unwrap(&shares)?)?;
        let private = entries.iter().map(|entry| secrets.open(entry)).collect::<Result<Vec<_>>>()?;
        let text = String::from_utf8_lossy(&private.concat()).into_owned();
        assert!(text.contains(UNLOCKED), "the members cannot decrypt the ledger");
        Ok(text)
    }

    /// Returns how often a copy has counted a release of the owner's key.
    async fn counted(&self, copy: usize) -> Result<u64> {
        let api = self.node(copy).api(Some(self.strict.service.consortium.first()))?;
        Ok(LIMIT - api.get(&path("terms")).await?.json()?["left"][0].as_u64().ok_or("no limit")?)
    }

    /// Returns the names of the secrets for which a profile has lock keys, and whether it has a one-time key.
    fn keyring(&self, name: &str) -> Result<(Vec<Value>, bool)> {
        let file = self.strict.profiles(name).join(name).join("countersigning-locks.json");
        let keyring = serde_json::from_slice::<Value>(&fs::read(file)?)?[CONTRACT].take();
        let locks = keyring["locks"].as_array().into_iter().flatten();
        Ok((locks.map(|lock| lock["name"].clone()).collect(), !keyring["transfer_key"].is_null()))
    }

    /// Returns the proposal of a constitution that cgs has not released.
    async fn custom_rules(&self) -> Result<[Value; 1]> {
        let current = self.strict.service.api()?.get(&format!("/gov/service/constitution?{API_VERSION}")).await?;
        let text = String::from_utf8(current.expect_status(200)?.body.to_vec())? + "\n// theirs";
        Ok([action("set_constitution", &json!({ "constitution": text }))])
    }

    async fn assert_audits_pass(&self, copy: usize) -> Result<()> {
        let node = self.node(copy);
        let audit = || self.strict.audit(&node.ledger(), &node.service_certificate(), &[OLD, NEW]);
        for (code, report) in node.run_while_suspended(audit)? {
            assert_eq!(code, 0, "{report}");
        }
        let old = node.api(None)?.post_json(&path(&self.secret(0, "old")), &self.room.request()).await?;
        assert!(old.status == 503 || self.room.unwrap(&old)? == UNLOCKED);
        Ok(())
    }
}

fn clean_room(host: &Host) -> Result<CleanRoom> {
    let firmware = host.chip.firmware()?;
    let chip = host.chip.chip(firmware, ChipKey::Vcek)?;
    let claims = Claims { measurement: [0x22; 48], host_data: [0; 32], committed: firmware, ..Claims::default() };
    CleanRoom::attested_by(chip.chain().as_ref(), |data| Ok(chip.report(&claims, data)?.to_vec()))
}

fn error_code(room: &Sidecar, path: &str) -> Result<Value> {
    Ok(serde_json::from_str::<Value>(&room.post(path)?.body)?["error"]["code"].take())
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d244_countersigner_starts_itself_and_a_clean_room_stays_under_the_approved_rules() -> Result<()> {
    isolated(async |host| {
        let world = World::start(&host).await?;
        let owner = |line: &str| world.run_with("on", &world.profile, line);
        let put = format!("secret put {CONTRACT} rows --value hunter2 {ACCEPT}");
        let first = owner(&put)?;
        assert!(first.code == 0 && first.stderr.contains("can unlock it"), "{first:?}");
        let again = owner(&put)?;
        assert!(again.code == 0 && !again.stderr.contains("can unlock it"), "{again:?}");
        let api = world.node(0).api(Some(&world.strict.service.consortium.members[1]))?;
        api.put(&path("secrets/rows"), &json!({"value": "hunter2"})).await?.expect_status(409)?;
        assert!(!world.decrypt(0)?.contains("hunter2"));

        let start =
            |name| Sidecar::spawn_in(&host.launcher(CLEAN_ROOM), world.node(0), name, &["--contract", CONTRACT], &[]);
        let (room, key) = (start("room")?.ready()?, format!("/{}", world.secret(1, "rows")));
        let release = room.post(&key)?;
        assert_eq!(release.json(200)?["value"], "hunter2");
        let process = release.headers.lines().find(|line| line.starts_with("x-cgs-sidecar-process")).ok_or("no ID")?;
        assert_eq!(room.curl(&["/show", "--header", process])?.status, 200);

        // Any command starts the countersigner again.
        let pid_file =
            world.strict.profiles(&world.profile).join(format!(".countersigners/{}/countersigner.pid", world.profile));
        suites::run(Command::new("sh").args(["-c", "kill -9 $(cat \"$0\")"]).arg(&pid_file))?.expect_success("kill")?;
        assert_eq!(error_code(&room, &key)?, "AwaitingOwner");
        let status = world.strict.cgs("founder", &["status", CONTRACT])?;
        assert!(status.stderr.contains("machine to countersign"), "{status:?}");
        owner("contract list")?.expect_success("cgs contract list")?;
        assert!((0..10).any(|_| room.post(&key).is_ok_and(|answer| answer.status == 200)));

        // It also sends a deletion that the service has missed, without which it would sign nothing more.
        owner(&format!("secret put {CONTRACT} more --value v {ACCEPT}"))?.expect_success("cgs secret put")?;
        let profiles = Profiles::in_directory(world.strict.profiles(&world.profile));
        let held = fs::File::create(pid_file.with_file_name("resending.lock"))?;
        held.lock_shared()?;
        profiles.keep_withdrawal(&world.profile, None, &client::AccessWithdrawal::secret(CONTRACT, "more"))?;
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert!(!profiles.pending_withdrawals(&world.profile)?.is_empty(), "a command could still be checking it");
        drop(held);
        assert!((0..10).any(|_| room.post(&key).is_ok_and(|answer| answer.status == 200)));
        assert_eq!(error_code(&room, &format!("/{}", world.secret(1, "more")))?, "SecretNotFound");

        world.strict.service.pass(&world.custom_rules().await?).await?;
        assert_eq!(error_code(&room, &key)?, "RulesChanged");
        let restarted = start("restarted")?.ready()?;
        assert_eq!(error_code(&restarted, &key)?, "AwaitingOwner");
        assert_eq!(restarted.curl(&["/show", "--header", process])?.json(409)?["error"]["code"], "SidecarRestarted");
        assert!(owner(&format!("status {CONTRACT}"))?.stdout.contains("the guarantee"));
        let give = format!("consent give {CONTRACT}");
        let refused = owner(&give)?;
        assert!(refused.code == 13 && refused.stderr.contains("custom-rules"), "{refused:?}");
        owner(&format!("service acknowledge --accept custom-rules {ACCEPT}"))?;
        owner(&format!("service verify --accept custom-rules {ACCEPT}"))?;
        owner(&give)?.expect_success("cgs consent give")?;
        assert!((0..10).any(|_| restarted.post(&key).is_ok_and(|answer| answer.status == 200)));
        assert_eq!(error_code(&room, &key)?, "RulesChanged");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d244_typed_passphrase_reaches_the_countersigner_but_not_its_environment() -> Result<()> {
    isolated(async |host| {
        let world = World::start(&host).await?;
        let profiles = world.strict.profiles(&world.profile);
        let script = format!(
            "openssl pkcs8 -topk8 -in \"$KEY\" -passout pass:staple -out encrypted && cp encrypted \"$KEY\" && \
             echo staple | script -qec '\"$CGS\" secret put {CONTRACT} rows --value hunter2 {ACCEPT}' /dev/null"
        );
        let mut typing = Command::new("sh");
        let program = world.file("cgs");
        fs::copy(suites::cgs_binary(), &program)?;
        typing.args(["-c", &script]).current_dir(&host.directory).env("CGS", &program);
        typing.env("KEY", &world.strict.service.consortium.members[1].key_file).env("CGS_PROFILE_DIR", &profiles);
        suites::run(typing.env("CGS_COUNTERSIGNER", "on"))?.expect_success("cgs secret put")?;

        let (api, key) = (world.node(0).api(None)?, path(&world.secret(1, "rows")));
        assert_eq!(world.room.unwrap(&api.post_json(&key, &world.room.request()).await?)?, "hunter2");
        let id = fs::read_to_string(profiles.join(format!(".countersigners/{}/countersigner.pid", world.profile)))?;
        let process = PathBuf::from(format!("/proc/{}", id.trim()));
        assert!(!fs::read_to_string(process.join("environ"))?.contains("staple"));

        // The passphrase also survives an upgrade.
        fs::copy(&program, world.file("upgrade"))?;
        fs::rename(world.file("upgrade"), &program)?;
        while fs::read_link(process.join("exe"))? != program {
            tokio::time::sleep(PATIENCE).await;
        }
        assert_eq!(world.room.unwrap(&api.post_json(&key, &world.room.request()).await?)?, "hunter2");
        Ok(fs::remove_file(program)?)
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_removal_and_departure_destroy_the_keys_before_they_connect() -> Result<()> {
    isolated(async |host| {
        let world = World::start(&host).await?;
        world.provide("the rows")?;
        for name in ["more", "plain", "stuck"] {
            world.succeed(&format!("secret put {CONTRACT} {name} --value v {ACCEPT}"))?;
        }
        // Its lock key is gone before the command learns that the secret is no data set.
        world.succeed(&format!("data remove {CONTRACT} plain --yes"))?;
        assert!(!world.succeed(&format!("secret list {CONTRACT}"))?.contains("plain"));

        // Not even root can replace a mount point.
        let keyring = world.strict.profiles(&world.profile).join(&world.profile).join("countersigning-locks.json");
        let fails_with = |content: &Path, line: &str| -> Result<String> {
            suites::run(Command::new("mount").arg("--bind").args([content, &keyring]))?.expect_success("mount")?;
            let failed = world.run_with("off", &world.profile, line)?;
            assert!(failed.code != 0 && failed.stderr.contains("could not be destroyed"), "{failed:?}");
            suites::run(Command::new("umount").arg(&keyring))?.expect_success("umount")?;
            Ok(failed.stdout)
        };
        fails_with(&keyring, &format!("secret delete {CONTRACT} stuck"))?;
        world.run_with("off", &world.profile, &format!("secret delete {CONTRACT} stuck --yes"))?;

        let profiles = world.point(&world.profile, 0)?;
        let offline = client::Profile { url: "https://127.0.0.1:1".into(), ..profiles.load(&world.profile)? };
        profiles.replace(&world.profile, &offline)?;
        let misspelt = world.run_with("off", &world.profile, &format!("data remove {CONTRACT} row --yes"))?;
        assert!(misspelt.code != 0 && misspelt.stderr.contains(r#"["more", "rows"]"#), "{misspelt:?}");
        for content in [keyring.as_path(), Path::new("/dev/null")] {
            assert_eq!(fails_with(content, &format!("data remove {CONTRACT} rows --yes"))?, "");
        }
        for (line, left) in [
            (format!("data remove {CONTRACT} rows --yes"), vec![json!("more")]),
            (format!("consent leave {CONTRACT}"), Vec::new()),
        ] {
            let stalling = std::net::TcpListener::bind("127.0.0.1:0")?;
            let url = format!("https://{}", stalling.local_addr()?);
            profiles.replace(&world.profile, &client::Profile { url, ..profiles.load(&world.profile)? })?;
            let mut command = world.command("off", &world.profile, &line).stdin(Stdio::null()).spawn()?;
            let _connection = stalling.accept()?;
            command.kill()?;
            command.wait()?;
            assert_eq!(world.keyring(&world.profile)?.0, left, "{line}");
        }
        // The profile knows that it has yet to tell the service.
        world.point(&world.profile, 0)?;
        assert!(world.announce(0, "waiting").await?);
        let status = world.run_with("off", &world.profile, "status")?;
        assert!(status.stderr.contains(&format!("consent leave {CONTRACT}")), "{status:?}");
        world.succeed(&format!("consent leave {CONTRACT}"))?;
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_removal_destroys_the_key_even_if_the_profile_has_missed_a_replacement() -> Result<()> {
    isolated(async |host| {
        let world = World::start(&host).await?;
        world.provide("the rows")?;
        let members = &world.strict.service.consortium.members;
        let mut terms = study::terms(&[&members[0], &members[1]], 1);
        terms["replaces"] = json!(CONTRACT);
        let contract = json!({"data": "text", "terms": terms});
        let api = world.node(0).api(Some(&members[1]))?;
        api.put("/app/contracts/next", &contract).await?.expect_status(200)?;
        world
            .strict
            .service
            .pass(&[action("set_contract", &json!({"contractId": "next", "contract": contract}))])
            .await?;
        api.post("/app/contracts/next/secrets/rows/delete").await?.expect_status(200)?;
        assert_eq!(world.keyring(&world.profile)?.0, ["rows"]);
        // No countersigner confirms the deletion, so the command itself fails.
        world.run_with("off", &world.profile, &format!("data remove {CONTRACT} rows"))?;
        assert!(world.keyring(&world.profile)?.0.is_empty());
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_recovery_needs_the_owners_approval_and_a_new_clean_room() -> Result<()> {
    isolated(async |host| {
        let mut world = World::start(&host).await?;
        world.provide("the rows")?;
        world.strict.everyone(&["service", "verify"])?;
        world.strict.service.node = world.strict.recovering_node(world.strict.launcher(OLD))?;
        world.strict.service.node.start().await?;
        world.strict.everyone(&["member", "recover"])?;
        suites::wait_until_recovered(world.node(0)).await?;
        world.strict.service.consortium.activate(&world.strict.service.api()?).await?;
        world.run_with("off", &world.profile, &format!("service verify {ACCEPT}"))?;
        assert_eq!(world.release().await?, None);
        assert_eq!(world.offer(&world.profile, 0).await?, Some(Verdict::Unapproved));
        world.succeed(&format!("consent give {CONTRACT}"))?;
        assert!(world.release().await?.is_some_and(|grant| grant.contains(DATA_KEY)));
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_spare_key_names_the_successor_of_a_lost_profile() -> Result<()> {
    isolated(async |host| {
        let mut world = World::start(&host).await?;
        let spare: Value = serde_json::from_str(&world.succeed("member spare-key --dir . --output json")?)?;
        world.provide("the rows")?;
        assert!(world.release().await?.is_some() && world.announce(0, "waiting").await?);
        fs::remove_dir_all(world.strict.profiles(&world.profile))?;
        world.profile = "laptop".into();
        world.strict.log_in("laptop", 1, &[OLD, NEW])?;
        let refused = world.run_with("off", "laptop", &format!("secret put {CONTRACT} more --value v {ACCEPT}"))?;
        assert!(refused.stderr.contains(" consent successor`"), "{refused:?}");

        world.succeed(&format!("consent successor --spare-key {}", spare["spareKey"].as_str().ok_or("no key")?))?;
        assert!(!world.succeed(&format!("secret list {CONTRACT}"))?.contains("rows"));
        let review = world.strict.service.api()?.post_json(&path("results/waiting/review"), &json!({})).await?;
        assert_eq!(review.json()?["error"]["code"], "TableKeyDeleted");
        assert!(!world.announce(0, "refused").await?);
        // The service cannot tell whether a clean room has received the rows from a hidden copy.
        world.room = clean_room(&host)?;
        assert!(world.announce(0, "between").await? && !world.decrypt(0)?.contains("between is secret"));
        assert_eq!(world.offer("laptop", 0).await?, Some(Verdict::Restored));
        world.run_with("off", "laptop", &format!("service verify {ACCEPT}"))?;
        world.succeed(&format!("consent give {CONTRACT}"))?;
        world.provide("the rows again")?;
        assert!(world.release().await?.is_some() && world.announce(0, "later").await?);
        world.offer("laptop", 0).await?;
        let ledger = world.decrypt(0)?;
        assert!(ledger.contains("later is secret") && !ledger.contains("waiting is secret"));
        world.assert_audits_pass(0).await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d243_key_that_a_hidden_copy_has_without_a_lock_is_never_called_protected() -> Result<()> {
    isolated(async |host| {
        let mut world = World::start(&host).await?;
        let outsider = &world.strict.service.consortium.members[2].name;
        let refused = world.run_with("off", outsider, &format!("secret put {CONTRACT} key --value v {ACCEPT}"))?;
        assert!(refused.code == 13 && refused.stderr.contains("--accept unlocked-key"), "{refused:?}");
        // The browser shows these findings, and accepts their causes.
        for (name, concern) in [(&world.profile, Concern::FirstLock), (outsider, Concern::UnlockedKey)] {
            let service = Service::open(&world.point(name, 0)?, name, PinPolicy::Enforce).await?;
            let findings = service.deposit_risks(Some(CONTRACT)).await?;
            let found = findings.into_iter().find(|finding| finding.concern == concern).ok_or("no finding")?;
            if found.is_blocking() {
                service.accept_risks(&Acceptance::from_causes(found.causes)).await?;
            }
        }
        world
            .run_with("off", outsider, &format!("secret put {CONTRACT} key --value v {ACCEPT}"))?
            .expect_success("put")?;

        let copy = world.fork(0).await?;
        world.succeed(&format!("secret put {CONTRACT} rows --value hunter2 {ACCEPT} --accept unlocked-key"))?;
        assert!(world.decrypt(0)?.contains("hunter2"));
        world.point(&world.profile, copy)?;
        world.provide("the rows")?;
        let service = Service::open(&world.point(&world.profile, copy)?, &world.profile, PinPolicy::Enforce).await?;
        let line = service.guarantee(CONTRACT).await?.ok_or("no line")?;
        assert!(line.lacks(client::custody::Condition::Countersigning), "{line}");
        Ok(())
    })
}
