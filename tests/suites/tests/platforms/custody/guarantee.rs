//! The line that tells an owner on an attested service whether the guarantee holds (D183).

use serde_json::{Value, json};
use suites::{Result, action};

use super::clean_rooms::write_image;
use super::strict_service::{OLD, StrictService, UNTRUSTED};
use crate::platforms::host::isolated;

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d183_line_names_each_missing_step_and_never_forgets_an_earlier_key() -> Result<()> {
    isolated(async |host| {
        let strict = StrictService::found(&host).await?;
        strict.log_in("laptop", 0, &[OLD])?;
        let run = |profile: &str, line: &str| {
            let output = strict.cgs(profile, &line.split(' ').collect::<Vec<_>>())?;
            assert_eq!(output.code, 0, "{line}: {output:?}");
            Result::Ok(output)
        };
        let assert_line = |profile: &str, contract: &str, missing: Value, words: &str| -> Result<()> {
            let status: Value =
                serde_json::from_str(&run(profile, &format!("status {contract} --output json"))?.stdout)?;
            let line = &status["guarantee"];
            let shown = run(profile, &format!("status {contract}"))?.stdout;
            assert!(line["missing"] == missing && line["holds"] == missing.is_null(), "{line}");
            assert!(shown.contains(words), "{shown}");
            Ok(())
        };
        let file = host.directory.join("rows.txt");
        let store = host.directory.join("store");
        std::fs::write(&file, "the rows")?;
        let provide = |contract: &str, option: &str| {
            run(
                "founder",
                &format!("data provide {contract} {} --raw --to {}{option}", file.display(), store.display()),
            )
        };
        for id in ["first", "late", "risky"] {
            let contract = json!({"data": "text"});
            strict.service.api()?.put(&format!("/app/contracts/{id}"), &contract).await?.expect_status(200)?;
            strict.service.pass(&[action("set_contract", &json!({"contractId": id, "contract": contract}))]).await?;
        }
        assert!(!run("founder", "status first")?.stdout.contains("the guarantee"));

        provide("first", "")?;
        assert_line("founder", "first", json!("service"), "cannot be confirmed, because the service is not verified")?;
        for profile in ["founder", "laptop"] {
            run(profile, "service verify")?;
        }
        assert_line("founder", "first", Value::Null, "the guarantee holds for your data\n")?;
        assert_line("laptop", "first", json!("countersigning"), "another profile countersigns for you")?;
        assert!(provide("first", "")?.stderr.contains("the guarantee holds for your data"));
        assert!(run("founder", "consent withdraw first")?.stderr.contains("holds in every copy"));

        // The owner's other machine votes for an image that this profile has not seen.
        let image = write_image(&strict, UNTRUSTED)?;
        let room = host.directory.join("room");
        run("laptop", &format!("deployment generate first {image} --to {} --propose --vote", room.display()))?;
        assert_line("founder", "first", json!("clean-room"), "deployment check first")?;
        run("founder", &format!("deployment check first {image}"))?;
        assert_line("founder", "first", Value::Null, "the guarantee holds for your data\n")?;

        // A vote counts although it precedes the first key, and no policy shows it any more.
        let claims = json!({"x-ms-sevsnpvm-hostdata": ["11".repeat(32)]});
        let [addition, removal] = ["add", "remove"].map(|change| {
            action("set_clean_room_policy", &json!({"contractId": "risky", "type": change, "claims": claims}))
        });
        let proposal = host.directory.join("addition.json");
        std::fs::write(&proposal, json!({"actions": [addition]}).to_string())?;
        run("founder", &format!("proposal create {} --vote --accept unidentified-clean-room", proposal.display()))?;
        strict.service.pass(&[removal]).await?;
        provide("risky", "")?;
        assert_line("founder", "risky", json!("clean-room"), "you have accepted a clean room")?;

        assert!(provide("late", " --accept unlocked-key")?.stderr.contains("data provide late PATH"));
        provide("late", "")?;
        assert_line("founder", "late", json!("countersigning"), "does not hold for an earlier key of rows")?;
        let removed = run("founder", "data remove late rows")?.stderr;
        assert!(removed.contains("an earlier key of rows") && !removed.contains("holds in every copy"), "{removed}");
        Ok(())
    })
}
