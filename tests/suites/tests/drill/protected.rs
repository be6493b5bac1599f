//! Recovery tests for services on a simulated SEV-SNP CPU. Keys exist only in memory, so every restart requires a
//! recovery.

use serde_json::json;
use suites::{Api, Consortium, KeyFolder, Node, Processor, Result, Settings, cgs, scratch};
use tokio::task::JoinSet;

const WRITERS: usize = 8;
/// Number of acknowledged writes before the node is killed.
const WRITES: usize = 60;
/// File name of the previous service certificate, which is stored next to the new certificate.
const PREVIOUS_CERTIFICATE_FILE: &str = "previous_service_cert.pem";

/// The machine reboots under load. Its disk survives, but the keys on the disk can no longer be unsealed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tee_node_is_recovered_from_disk_after_reboot() -> Result<()> {
    let directory = scratch("drill-protected")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
    let consortium = Consortium::from_keys(&keys)?;
    let processor = Processor::start()?;
    let attestation = Some(processor.settings());
    let settings = Settings { attestation, recovery_threshold: 2, ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings.clone())?;
    node.start().await?;
    node.wait_for_log("TEST BUILD")?;
    consortium.activate_and_open(&node).await?;
    let expected = Processor::login_arguments();
    let expected = expected.each_ref().map(String::as_str);
    for member in &consortium.members {
        let profiles = directory.join(&member.name);
        node.log_in(&profiles, "service", member, &expected)?.expect_success("cgs login")?;
        cgs(&profiles, &["contract", "list"])?.expect_success("cgs contract list")?;
    }
    let answered = write_until_killed(&mut node, &consortium).await?;
    let refused = node.start().await.err().ok_or("a protected node resumed")?.to_string();
    assert!(refused.contains("Recover"), "{refused}");
    let earlier = node.identity()?;
    std::fs::write(node.directory().join(PREVIOUS_CERTIFICATE_FILE), &earlier)?;
    let recover = Some(json!({"previous_service_identity_file": PREVIOUS_CERTIFICATE_FILE}));
    let mut node = Node::prepare(node.directory(), keys.path(), Settings { recover, ..settings })?;
    node.start().await?;
    consortium.recover(&node, &keys, &earlier).await?;
    let api = node.api(Some(consortium.first()))?;
    for (id, version) in &answered {
        let contract = api.post(&format!("/app/contracts/{id}")).await?.expect_status(200)?.json()?;
        assert_eq!(contract["version"], version.as_str(), "{id}");
    }
    println!("{} answered transactions, all there", answered.len());
    for member in &consortium.members {
        let said = cgs(&directory.join(&member.name), &["contract", "list"])?.expect_success("cgs contract list")?;
        assert!(said.contains(&answered[0].0), "{said}");
    }
    Ok(())
}

/// Writes contracts over several connections, and kills the node while writes are in flight. Returns the ID and version
/// of each acknowledged contract.
async fn write_until_killed(node: &mut Node, consortium: &Consortium) -> Result<Vec<(String, String)>> {
    let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let api: Api = node.api(Some(consortium.first()))?;
        let sender = sender.clone();
        writers.spawn(async move {
            for number in 0.. {
                let id = format!("w{writer}-{number}");
                let Ok(answer) = api.put(&format!("/app/contracts/{id}"), &json!({"data": {"number": number}})).await
                else {
                    break;
                };
                let Some(version) = answer.transaction.filter(|_| answer.status == 200) else {
                    break;
                };
                if sender.send((id, version)).is_err() {
                    break;
                }
            }
        });
    }
    drop(sender);
    let mut answered = Vec::new();
    while answered.len() < WRITES {
        answered.push(answers.recv().await.ok_or("the node does not answer")?);
    }
    node.kill()?;
    while let Some(answer) = answers.recv().await {
        answered.push(answer);
    }
    Ok(answered)
}
