//! Tests where the spare key ends up, and which service a copy of the ledger must belong to.

use std::fs;

use serde_json::json;

use super::organisation::Organisation;
use crate::support::free_port;

fn create_command() -> String {
    format!("service create --name helio --address 127.0.0.1:{} --accept virtual-platform", free_port())
}

#[test]
#[ignore = "slow"]
fn spare_key_is_saved_in_the_folder_that_the_member_chooses() {
    let helio = Organisation::new();
    fs::create_dir(helio.directory.join("usb")).unwrap();
    let answers = ["unmounted", ".config/cgs/.keys", "~/usb"];
    let said = helio.answer(&format!("cgs {}", create_command()), &answers).expect_exit(0);
    assert_eq!(said.matches("enter an existing folder").count(), 2, "{said}");
    assert!(!helio.profiles.join(".keys/helio_spare_privk.pem").exists());
    assert_eq!(helio.inbox(), json!([]));
    helio.run_json("member renew --spare-key usb/helio_spare_privk.pem");
}

#[test]
#[ignore = "slow"]
fn spare_key_in_the_profile_is_a_task_until_it_has_moved() {
    let helio = Organisation::new();
    helio.run_json(&create_command());
    let status = helio.run_json("status");
    assert_eq!((&status["inbox"][0]["kind"], &status["settled"]), (&json!("spareKeyInProfile"), &json!(false)));
    let file = status["inbox"][0]["id"].as_str().unwrap();
    helio.expect("status", 0, &format!("Move {file} to offline storage"));
    fs::rename(helio.directory.join(file), helio.directory.join("spare.pem")).unwrap();
    assert_eq!(helio.inbox(), json!([]));
}

#[test]
#[ignore = "slow"]
fn copy_of_a_ledger_passes_only_as_a_trusted_service() {
    let [own, forger] = [(); 2].map(|()| Organisation::new());
    for founder in [&own, &forger] {
        founder.run_json(&create_command());
        founder.run_json("service backup copy");
    }
    let auditor = Organisation::new();
    let certificate = own.directory.join("service/service_cert.pem");
    for command in ["ledger verify", "service rehearse", "service recover new --from"] {
        let check = |owner: &Organisation| format!("{command} {}", owner.directory.join("copy").display());
        own.run_line(&check(&forger)).expect_exit(14);
        auditor.expect(&check(&forger), 2, "--service-cert");
        assert!(!own.directory.join("new").exists() && !auditor.directory.join("new").exists());
        own.run_line(&check(&own)).expect_exit(0);
        auditor.run_line(&format!("{} --service-cert {}", check(&own), certificate.display())).expect_exit(0);
    }
    own.run_line(&format!("ledger verify --any-service {}", forger.directory.join("copy").display())).expect_exit(0);
}
