//! Generates and checks anchored clean rooms, which need a strict service in a TEE.

use std::fs;

use serde_json::json;
use suites::{Result, wary_cgs};

use super::host::isolated;
use crate::attested::image::Image;
use crate::rekey::founded::{Founded, RecoveryKey};

#[test]
#[ignore = "needs user namespaces, /dev/fuse, Node.js"]
fn d157_voter_recomputes_the_anchor_of_a_generated_policy() -> Result<()> {
    isolated(async |host| {
        let mut image = Image::create(&host.directory, "1.0.0")?;
        let launcher = host.launcher(&format!("kvm --certificates chain --measurement {}", image.measurement));
        let mut service =
            Founded::start_in(host.directory.clone(), &RecoveryKey::generate()?, launcher, "witnessed").await?;
        service.consortium.open(&service.node).await?;
        image.list_binary_of(&service.node).await?;
        let profiles = host.directory.join("profiles");
        let options = image.options();
        let login = service.node.log_in(&profiles, "founder", service.consortium.first(), &options)?;
        login.expect_success("cgs login")?;
        let run = |line: &str| wary_cgs(&profiles, &line.split(' ').collect::<Vec<_>>());
        let succeed = |line: &str| run(line)?.expect_success(line);

        let directory = host.directory.display();
        let mut manifest = image.contents.clone();
        manifest["role"] = json!("clean-room");
        manifest["programs"] = json!({"cgs-sidecar": "00".repeat(32)});
        fs::write(host.directory.join("room.guest.json"), manifest.to_string())?;
        let listed = json!({
            "digests": [format!("sha256:{}", "1".repeat(64))], "layers": ["1".repeat(64)], "command": ["/program"],
            "variables": [], "workingDir": "/data", "user": "65532:65532",
        });
        let images =
            json!({"version": "1.0", "images": {"cgs-sidecar": listed, "cgs-answers": listed, "cgs-jobs": listed}});
        fs::write(host.directory.join("images.json"), images.to_string())?;
        fs::write(host.directory.join("text.json"), r#"{"purpose": "testing"}"#)?;
        let guest = format!("--image {directory}/room.guest.json");
        let release = format!("--release-images {directory}/images.json");
        for (contract, workload, own_copy, expected) in [
            ("kvm", "", &guest, "to this service, with an anchor"),
            ("azure", "--jobs registry.example/cgs ", &release, "all of the anchor's signers"),
        ] {
            succeed(&format!("contract create {contract} --file {directory}/text.json --allow-unreviewed"))?;
            succeed(&format!("contract propose {contract} --vote"))?;
            succeed(&format!(
                "deployment generate {contract} {workload}{own_copy} --anchor --to {directory}/{contract} --propose"
            ))?;
            let checked = succeed(&format!("deployment check {contract} {own_copy} --verbose"))?;
            assert!(checked.contains(expected), "{checked}");
        }

        // `cgs deployment guest` and the guest's init program derive the host data from the file on the disk.
        let script = succeed(&format!(
            "deployment guest {directory}/room.guest.json --service-cert {directory}/kvm/disk/service_cert.pem \
             --contract kvm --disk {directory}/kvm/disk.img"
        ))?;
        assert_eq!(script.trim_end(), fs::read_to_string(host.directory.join("kvm/start.sh"))?.trim_end());

        // The proposed anchor would leave out a member that has joined since.
        service.join(&RecoveryKey::generate()?).await?;
        let outdated = run(&format!("deployment check kvm {guest}"))?;
        assert!(outdated.code == 13 && outdated.stdout.contains("does not bind"), "{outdated:?}");
        Ok(())
    })
}
