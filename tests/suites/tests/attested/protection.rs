//! Tests the protection levels that `cgs service verify` and both audits report for nodes on a simulated processor.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use attestation::snp::Family;
use serde_json::{Value, json};
use suites::{
    Consortium, KeyFolder, Node, ProgramOutput, Result, Settings, action, audit_report, cgs, cgs_binary, recompute,
    run, scratch,
};

use super::{
    NOT_AS_EXPECTED, NOT_VERIFIABLE,
    forged::forge_genesis,
    image::{Image, copy_independent_audit},
};

const ATTESTED: &str = "program-attested";
const ENCRYPTED: &str = "memory-encrypted";

/// These tests concern the nodes' program, and their service's key is not bound.
const VERIFY: [&str; 4] = ["service", "verify", "--accept", "unproven-custody"];

struct Fixture {
    directory: PathBuf,
    keys: KeyFolder,
    consortium: Consortium,
    node: Node,
}

impl Fixture {
    fn cgs(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        cgs(&self.directory.join("profiles"), arguments)
    }

    /// Logs in without a service certificate.
    fn log_in(&self, profile: &str, options: &[&str]) -> Result<ProgramOutput> {
        let member = self.consortium.first();
        let [certificate, key] = [&member.certificate_file, &member.key_file].map(|file| file.display().to_string());
        let url = self.node.url();
        let login = ["login", profile, "--url", &url, "--member-cert", &certificate, "--member-key", &key];
        self.cgs(&[&login, options].concat())
    }

    /// Checks the exit code and level of `cgs service verify`, and returns its output.
    fn expect_level(&self, options: &[&str], code: i32, level: &str) -> Result<String> {
        let said = self.cgs(&[&VERIFY[..], &["--output", "json"], options].concat())?;
        let report: Value = serde_json::from_str(&said.stdout).map_err(|why| format!("{why}: {said:?}"))?;
        assert_eq!((said.code, &report["protection"]), (code, &json!(level)), "{}", report["findings"]);
        Ok(report["findings"].to_string())
    }

    /// Checks that both audits report `level` for the service, and `nodes` for its nodes in the order of admission.
    fn expect_audits(&self, options: &[&str], level: &str, nodes: &[&str]) -> Result<()> {
        let ledger = self.node.ledger();
        let service = self.node.service_certificate();
        self.expect_audits_of([&ledger, &service], options, level, nodes)
    }

    /// Like [`Self::expect_audits`], for any ledger and its service certificate.
    fn expect_audits_of(&self, files: [&Path; 2], options: &[&str], level: &str, nodes: &[&str]) -> Result<()> {
        let [ledger, service] = files;
        let options_for_json = [options, &["--output", "json", "--for", "c5"]].concat();
        let own = audit_report(ledger, service, &options_for_json)?;
        let own: Value = serde_json::from_str(&own.expect_success("cgs audit report")?)?;
        let mut independent = Command::new("node");
        independent.arg(self.directory.join("audit/recompute.mjs")).arg(ledger);
        let independent = run(independent.arg("--json").args(options))?.expect_success("recompute.mjs")?;
        for report in [&own, &serde_json::from_str(&independent)?] {
            let found = report["nodes"].as_array().ok_or("no nodes")?.iter();
            let found: Vec<&Value> = found.map(|node| &node["protection"]).collect();
            assert_eq!(json!([report["protection"], found]), json!([level, nodes]), "{}", report["nodes"]);
        }
        let rows = own["checklists"][0]["rows"].as_array().ok_or("no checklist")?;
        let mut findings = rows.iter().filter_map(|row| row["findings"].as_array()).flatten();
        let is_doubted = findings.any(|finding| finding["fact"] == "protected" && finding["answer"] != "shown");
        assert_eq!(is_doubted, level != ATTESTED);
        Ok(())
    }

    async fn change_join_policy(&self, name: &str, measurement: &str) -> Result<()> {
        let change = action(name, &json!({ "measurement": measurement }));
        self.consortium.pass(&self.node.api(None)?, &[change]).await.map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_is_attested_only_by_images_that_member_supplies() -> Result<()> {
    let directory = scratch("attested-levels")?;
    let mut old = Image::create(&directory, "1.0.0")?;
    let mut new = Image::create(&directory, "2.0.0")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 1)?;
    let settings = Settings { attestation: Some(old.boot()?), ..Settings::on_free_port()? };
    let mut fixture = Fixture {
        node: Node::prepare(&directory.join("node"), keys.path(), settings)?,
        consortium: Consortium::from_keys(&keys)?,
        keys,
        directory,
    };
    fixture.node.start().await?;
    fixture.consortium.activate_and_open(&fixture.node).await?;
    copy_independent_audit(&fixture.directory.join("audit"), Family::Milan)?;
    old.list_binary_of(&fixture.node).await?;

    wrong_images_are_explained(&fixture, &old, &new)?;
    level_follows_expectation(&fixture, &old)?;
    installed_release_needs_no_image(&fixture, &old, &new)?;
    d110_profile_keeps_minimum_firmware(&fixture, &old)?;
    copied_node_record_attests_no_other_service(&fixture, &old)?;
    level_follows_join_policy(&fixture, &old, &new).await?;
    new.list_binary_of(&fixture.node).await?;
    recovery_with_new_image(&mut fixture, &old, &new).await
}

fn installed_release_needs_no_image(fixture: &Fixture, booted: &Image, other: &Image) -> Result<()> {
    let prefix = fixture.directory.join("installed");
    fs::create_dir_all(prefix.join("bin"))?;
    fs::create_dir_all(prefix.join("share/cgs"))?;
    let (binary, file) = (prefix.join("bin/cgs"), prefix.join("share/cgs/images.json"));
    fs::hard_link(cgs_binary(), &binary).or_else(|_| fs::copy(cgs_binary(), &binary).map(drop))?;
    let installed = |arguments: &[&str]| {
        let mut command = Command::new(&binary);
        command.arg("--profile-dir").arg(prefix.join("profiles"));
        run(command.args(arguments).args(["--output", "json"]))
    };
    let certificate = fixture.node.service_certificate().display().to_string();
    installed(&["login", "reader", "--url", &fixture.node.url(), "--service-cert", &certificate])?
        .expect_success("cgs login")?;
    for (released, mode, options, level, code) in [
        (booted, 0o644, &[][..], ATTESTED, 0),
        (booted, 0o666, &[], ENCRYPTED, NOT_VERIFIABLE),
        (other, 0o644, &[], ENCRYPTED, NOT_VERIFIABLE),
        (booted, 0o644, &other.options(), ENCRYPTED, NOT_AS_EXPECTED),
    ] {
        let nodes = installed(&["deployment", "guest", "--release-measurements", &released.manifest])?;
        let nodes: Value = serde_json::from_str(&nodes.expect_success("cgs deployment guest")?)?;
        fs::write(&file, json!({"version": "1", "nodes": nodes, "images": {}}).to_string())?;
        fs::set_permissions(&file, fs::Permissions::from_mode(mode))?;
        let said = installed(&[&VERIFY[..], options].concat())?;
        let report: Value = serde_json::from_str(&said.stdout).map_err(|why| format!("{why}: {said:?}"))?;
        assert_eq!(report["protection"], level, "{said:?}");
        assert_eq!(said.code, code, "{said:?}");
    }
    Ok(())
}

fn wrong_images_are_explained(fixture: &Fixture, booted: &Image, other: &Image) -> Result<()> {
    let mut clean_room = booted.contents.clone();
    clean_room["role"] = json!("clean-room");
    clean_room["programs"] = json!({"cgs-sidecar": "00".repeat(32)});
    let clean_room_manifest = fixture.directory.join("clean-room.guest.json").display().to_string();
    fs::write(&clean_room_manifest, clean_room.to_string())?;
    for (options, code, advice) in [
        (&["--image", &booted.manifest][..], NOT_AS_EXPECTED, "--processors 4"),
        (&other.options(), NOT_AS_EXPECTED, "contains cgs 2.0.0"),
        (&["--image", &clean_room_manifest], 2, "clean room"),
        (&["--expect-measurement", &booted.measurement], 2, "--service-cert"),
    ] {
        let refused = fixture.log_in("ada", options)?;
        assert!(refused.code == code && refused.stderr.contains(advice), "{refused:?}");
    }
    assert_eq!(recompute(&fixture.node.ledger(), &["--image", &clean_room_manifest])?.code, 2);
    Ok(())
}

fn level_follows_expectation(fixture: &Fixture, image: &Image) -> Result<()> {
    fixture.log_in("ada", &image.options())?.expect_success("cgs login")?;
    let certificate = fixture.cgs(&["service", "certificate"])?.expect_success("cgs service certificate")?;
    assert_eq!(certificate.trim(), fixture.node.identity()?.trim());
    let findings = fixture.expect_level(&[], 0, ATTESTED)?;
    assert!(findings.contains("runs the AML code") && findings.contains("as trustworthy as its source"));
    assert!(findings.contains("cgs audit report"), "{findings}");

    let bare = ["--expect-measurement", image.measurement.as_str()];
    fixture.log_in("ada", &bare)?.expect_success("cgs login")?;
    fixture.expect_level(&[], 0, ENCRYPTED)?;
    let findings = fixture.expect_level(&["--image", &image.manifest], NOT_AS_EXPECTED, ENCRYPTED)?;
    assert!(findings.contains("--processors 4"), "{findings}");
    fixture.expect_level(&image.options(), 0, ATTESTED)?;
    fixture.cgs(&["member", "activate"])?.expect_success("cgs member activate")?;

    // An invitation contains the same measurement, but the invited member did not compute it.
    let invitation = fixture.directory.join("invitation.json").display().to_string();
    let invite = ["member", "invite", &fixture.consortium.first().id, "--file", &invitation];
    fixture.cgs(&invite)?.expect_success("cgs member invite")?;
    let login = ["login", "ada", "--invitation", invitation.as_str()];
    fixture.cgs(&login)?.expect_success("cgs login")?;
    fixture.expect_level(&["--invitation", &invitation], 0, ENCRYPTED)?;
    fixture.cgs(&[login, image.options()].concat())?.expect_success("cgs login")?;
    fixture.expect_level(&["--invitation", &invitation], 0, ATTESTED)?;

    fixture.expect_audits(&[], ENCRYPTED, &[ENCRYPTED])?;
    let unchanged = recompute(&fixture.node.ledger(), &[&image.options()[..], &["--json"]].concat())?;
    let unchanged: Value = serde_json::from_str(&unchanged.expect_success("recompute.mjs")?)?;
    assert_eq!(unchanged["protection"], "none", "the evidence is simulated");
    Ok(())
}

fn d110_profile_keeps_minimum_firmware(fixture: &Fixture, image: &Image) -> Result<()> {
    let profiles = fixture.directory.join("firmware-profiles");
    let file = profiles.join("ada/profile.json");
    let url = fixture.node.url();
    let certificate = fixture.node.service_certificate().display().to_string();
    let pinned = ["--service-cert", certificate.as_str()];
    let log_in =
        |options: &[&[&str]]| cgs(&profiles, &[vec!["login", "ada", "--url", &url], options.concat()].concat());
    let require = |model: &str| -> Result<()> {
        let mut profile: Value = serde_json::from_slice(&fs::read(&file)?)?;
        profile["nodes"]["minimum_tcb"] = json!({ model: "ff18000000000004" });
        Ok(fs::write(&file, profile.to_string())?)
    };
    let [this_model, other_milan, genoa] = ["00a00f11", "00a00f12", "00a10f11"];

    log_in(&[&pinned])?.expect_success("cgs login")?;
    require(other_milan)?;
    log_in(&[&image.options()])?.expect_success("a login after a move to another model")?;
    assert!(fs::read_to_string(&file)?.contains("ff18000000000004"));
    require(this_model)?;
    for refused in [
        log_in(&[&image.options()])?,
        log_in(&[&image.options(), &pinned])?,
        log_in(&[&image.options(), &["--replace"]])?,
        log_in(&[&pinned, &["--replace"]])?,
    ] {
        assert!(refused.code == NOT_AS_EXPECTED && refused.stderr.contains("ff18000000000004"), "{refused:?}");
    }
    let invitation = fixture.directory.join("lower.json").display().to_string();
    let invite = ["member", "invite", &fixture.consortium.first().id, "--file", &invitation];
    fixture.cgs(&invite)?.expect_success("cgs member invite")?;
    let lowered = cgs(&profiles, &["login", "ada", "--invitation", &invitation])?;
    assert!(lowered.code == 0 && lowered.stderr.contains("ff18000000000004"), "{lowered:?}");

    // Only an invitation admits Milan to a profile that excluded it (D111).
    require(genoa)?;
    for refused in [log_in(&[&image.options()])?, log_in(&[&pinned, &["--replace"]])?] {
        assert!(refused.code == NOT_AS_EXPECTED && refused.stderr.contains(this_model), "{refused:?}");
    }
    let added = cgs(&profiles, &["login", "ada", "--invitation", &invitation])?;
    assert!(added.code == 0 && added.stderr.contains(this_model), "{added:?}");
    Ok(())
}

fn copied_node_record_attests_no_other_service(fixture: &Fixture, image: &Image) -> Result<()> {
    let [ledger, service] = forge_genesis(&fixture.node, &fixture.directory.join("forged"), |_, _| Ok(()))?;
    fixture.expect_audits_of([&ledger, &service], &image.options(), "none", &[ATTESTED])
}

async fn level_follows_join_policy(fixture: &Fixture, booted: &Image, other: &Image) -> Result<()> {
    fixture.change_join_policy("add_snp_measurement", &other.measurement).await?;
    let findings = fixture.expect_level(&[], NOT_VERIFIABLE, ENCRYPTED)?;
    assert!(findings.contains(&other.measurement), "{findings}");
    fixture.expect_audits(&booted.options(), ENCRYPTED, &[ATTESTED])?;
    fixture.change_join_policy("remove_snp_measurement", &other.measurement).await?;
    fixture.expect_level(&[], 0, ATTESTED).map(drop)
}

async fn recovery_with_new_image(fixture: &mut Fixture, old: &Image, new: &Image) -> Result<()> {
    let earlier = fixture.node.identity()?;
    fixture.node.kill()?;
    fs::write(fixture.node.directory().join("previous.pem"), &earlier)?;
    let settings = Settings {
        attestation: Some(new.boot()?),
        recover: Some(json!({"previous_service_identity_file": "previous.pem"})),
        ..fixture.node.settings().clone()
    };
    fixture.node = Node::prepare(fixture.node.directory(), fixture.keys.path(), settings)?;
    fixture.node.start().await?;

    let refused = fixture.cgs(&["member", "recover"])?;
    assert!(refused.code == NOT_AS_EXPECTED && refused.stderr.contains("--image"), "{refused:?}");
    let url = fixture.node.url();
    let login = ["login", "ada", "--url", url.as_str()];
    fixture.cgs(&[login, new.options()].concat())?.expect_success("cgs login")?;
    assert!(fixture.directory.join("profiles/ada/pin.json").is_file());
    fixture.consortium.recover(&fixture.node, &fixture.keys, &earlier).await?;
    fixture.expect_level(&[], 0, ATTESTED)?;

    // The old node is no longer recorded or admitted, but it held the ledger secrets.
    fixture.change_join_policy("remove_snp_measurement", &old.measurement).await?;
    fixture.log_in("newcomer", &new.options())?.expect_success("cgs login")?;
    let findings = fixture.expect_level(&[], NOT_VERIFIABLE, ENCRYPTED)?;
    assert!(findings.contains(&old.measurement), "{findings}");
    let both = [old.options(), new.options()].concat();
    fixture.expect_level(&both, 0, ATTESTED)?;
    fixture.expect_audits(&new.options(), ENCRYPTED, &[ENCRYPTED, ATTESTED])?;
    fixture.expect_audits(&both, ATTESTED, &[ATTESTED, ATTESTED])
}
