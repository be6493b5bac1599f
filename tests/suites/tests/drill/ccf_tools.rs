//! Runs two consecutive recoveries using CCF's own tools.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use suites::{
    Consortium, KeyFolder, Member, Node, Result, Settings, action, copy_directory, python, read_ledger_with_ccf, run,
    run_with_ccf, scratch,
};

use crate::drill::lost::{LostService, lost_service};

/// The second recovery starts from a snapshot taken before the first recovery, and needs only a recovery owner's share.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ccf_tools_recover_service_twice_and_verify_ledger() -> Result<()> {
    let lost = lost_service().await?;
    let mut first = lost.start("drill-first", &lost.ledger()).await?;
    lost.consortium().approve_recovery(&first, &lost.identity).await?;
    for member in [1, 2] {
        submit_with_script(&first, &lost.consortium().members[member], &lost.keys.share_key_file(member))?;
    }
    suites::wait_until_recovered(&first).await?;
    let written = write(lost, &first, "first").await?;
    let (everyone, share_key) = admit_owner(lost, &first).await?;
    first.kill()?;

    let settings = Settings { host: "localhost".to_owned(), ..Settings::on_free_port()? };
    let directory = scratch("drill-second")?;
    let mut second = Node::for_recovery(&directory, &first.ledger(), &first.identity()?, settings)?;
    copy_directory(&lost.snapshots(), &directory.join("snapshots"))?;
    second.start().await?;
    everyone.approve_recovery(&second, &first.identity()?).await?;
    submit_with_script(&second, &everyone.members[3], &share_key)?;
    suites::wait_until_recovered(&second).await?;
    lost.check_all_except(&second, &["GET /app/contracts", "GET /gov/service/members"]).await?;
    assert_eq!(second.api(None)?.get("/node/network").await?.json()?["recovery_count"], json!(2));

    // Receipts from all three service identities must chain to the latest service certificate.
    let receipts = directory.join("receipts");
    std::fs::create_dir_all(&receipts)?;
    let oldest = lost.member(&second)?.post("/app/contracts/c").await?.json()?["version"].take();
    let newest = write(lost, &second, "second").await?;
    for transaction in [oldest.as_str().unwrap_or_default(), &written, &newest] {
        let path = format!("/node/receipt?transaction_id={transaction}");
        let receipt = second.api(None)?.get(&path).await?.expect_status(200)?;
        std::fs::write(receipts.join(format!("{transaction}.json")), &receipt.body)?;
    }
    second.stop().await?;
    verify(&second, &receipts)
}

async fn write(lost: &LostService, node: &Node, id: &str) -> Result<String> {
    let answer = lost.member(node)?.put(&format!("/app/contracts/{id}"), &json!({"data": id})).await?;
    Ok(answer.expect_status(200)?.transaction.ok_or("an answer without its transaction id")?)
}

/// Submits a member's recovery share with CCF's `submit_recovery_share.sh`.
fn submit_with_script(node: &Node, member: &Member, share_key: &Path) -> Result<()> {
    let programs = python().parent().map(Path::to_path_buf).unwrap_or_default();
    let mut path = programs.clone().into_os_string();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    let mut command = Command::new(programs.join("submit_recovery_share.sh"));
    command.env("PATH", path).arg(node.url()).arg("--member-enc-privk").arg(share_key);
    command.arg("--member-id-privk").arg(&member.key_file).arg("--member-id-cert").arg(&member.certificate_file);
    command.args(["--api-version", "2024-07-01", "--cacert"]).arg(node.service_certificate());
    let said = run(&mut command)?.expect_success("submit_recovery_share.sh")?;
    assert!(said.contains("successfully submitted"), "{said}");
    Ok(())
}

/// Adds a fourth member as a recovery owner, which can recover the service alone. Returns all members and the path of
/// the key that decrypts the owner's share.
async fn admit_owner(lost: &LostService, node: &Node) -> Result<(Consortium, PathBuf)> {
    let keys = KeyFolder::with_share_holders(&node.directory().join("owner"), 1)?;
    let owner = Member::create(keys.path(), "owner")?;
    let public = std::fs::read_to_string(keys.path().join("member0_enc_pubk.pem"))?;
    let certificate = std::fs::read_to_string(&owner.certificate_file)?;
    let member = json!({"cert": certificate, "encryption_pub_key": public, "recovery_role": "Owner"});
    let api = node.api(None)?;
    lost.consortium().pass(&api, &[action("set_member", &member)]).await?;
    lost.consortium().acknowledge(&api, &owner).await?;
    let mut everyone = Consortium::from_keys(&lost.keys)?;
    everyone.members.push(owner);
    Ok((everyone, keys.share_key_file(0)))
}

fn verify(node: &Node, receipts: &Path) -> Result<()> {
    let ledger = node.ledger();
    let certificate = node.service_certificate();
    let [chain, option, service] = ["--secret-chain", "--receipts", "--service-cert"].map(Path::new);
    let read = run_with_ccf("ledger.py", &[&ledger, chain, option, receipts, service, &certificate])?;
    let verified = run_with_ccf("receipts.py", &[receipts, service, &certificate])?;
    for finished in read.into_iter().chain(verified) {
        finished.expect_success("CCF's package")?;
    }
    read_ledger_with_ccf(&ledger)?;
    node.verify_ledger()?.expect_success("cgs ledger verify").map(drop)
}
