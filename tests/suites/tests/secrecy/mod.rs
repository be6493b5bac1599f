//! Checks that no secret is written to a readable file or returned to an unauthorised caller.
//!
//! The suite uses known secrets wherever the service accepts or generates one, sends valid and invalid requests with
//! full logging enabled, and then searches all files and responses.

pub mod forms;
mod people;
mod use_it;

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::{Duration, Instant};

use forms::{Canaries, read_files};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use suites::secrets::LedgerSecrets;
use suites::{API_VERSION, KeyFolder, Node, Result, Settings, World, action, scratch};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn secrets_never_appear_in_files_or_responses() -> Result<()> {
    // Raise the core file size limit, so that only the node's own protection can prevent a core dump.
    let most = getrlimit(Resource::Core).maximum;
    setrlimit(Resource::Core, Rlimit { current: most, maximum: most })?;
    let directory = scratch("secrecy")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let settings = Settings { log: Some("trace".into()), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    let mut world = World::from_node(node, &keys).await?;

    let mut canaries = Canaries::new();
    use_it::store(&world, &mut canaries).await?;
    use_it::send_invalid_requests(&world, &mut canaries).await?;
    use_it::release(&world, &mut canaries).await?;
    let stored = canaries.count();
    let answers = use_it::read_all_endpoints(&world).await?;
    take_snapshot(&world, &directory).await?;
    assert_core_dumps_disabled(&world.node)?;
    world.node.stop().await?;
    world.node.start().await?;
    world.member()?.post("/app/contracts/c").await?.expect_status(200)?;
    let ended = world.node.abort()?;
    assert!(ended.signal().is_some() && !ended.core_dumped(), "{ended:?}");

    let made = add_ledger_secrets(&world, &keys, &mut canaries)?;
    assert!(made >= 3, "keys for tokens, signatures and certificates, not {made}");
    for file in std::fs::read_dir(keys.path())? {
        let file = file?.path();
        if file.to_string_lossy().ends_with("_privk.pem") {
            canaries.add_key(file.display().to_string(), &std::fs::read_to_string(&file)?)?;
        }
    }
    let mut places = BTreeMap::from([("the answers".to_owned(), answers)]);
    read_files(world.node.directory(), &mut places)?;
    assert!(places.keys().any(|name| name.contains("snapshot_")), "there is no snapshot to search");
    let bytes: usize = places.values().map(Vec::len).sum();
    println!(
        "{} secrets ({stored} of them sent or received), {} places, {bytes} bytes",
        canaries.count(),
        places.len()
    );
    let found = canaries.find(&places)?;
    assert!(found.is_empty(), "{} times:\n{}", found.len(), found[..found.len().min(40)].join("\n"));
    let mut public = Canaries::new();
    public.add("what everybody may know", &world.consortium.first().id);
    assert!(!public.find(&places)?.is_empty(), "the search finds nothing at all");
    Ok(())
}

pub(crate) async fn take_snapshot(world: &World, directory: &Path) -> Result<()> {
    world.pass(&[action("trigger_snapshot", &Value::Null)]).await?;
    let asked = Instant::now();
    while asked.elapsed() < WAIT_TIMEOUT {
        // Keep writing contracts, because a snapshot file is only complete once its evidence is committed, which needs
        // further transactions.
        let contract = format!("/app/contracts/s{}", asked.elapsed().as_millis());
        world.member()?.put(&contract, &json!({"data": 1})).await?.expect_status(200)?;
        let files = std::fs::read_dir(directory.join("node/snapshots")).into_iter().flatten().flatten();
        if files.into_iter().any(|file| file.file_name().to_string_lossy().ends_with(".committed")) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Err(format!("there is no snapshot after {WAIT_TIMEOUT:?}").into())
}

/// Checks that the node and its script hosts cannot write core dumps.
fn assert_core_dumps_disabled(node: &Node) -> Result<()> {
    let pid = node.pid().ok_or("the node does not run")?;
    let mut processes = vec![pid.to_string()];
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let children = std::fs::read_to_string(task?.path().join("children"))?;
        processes.extend(children.split_whitespace().map(str::to_owned));
    }
    assert!(processes.len() > 1, "there are no script hosts");
    for process in processes {
        let limits = std::fs::read_to_string(format!("/proc/{process}/limits"))?;
        let core = limits.lines().find_map(|line| line.strip_prefix("Max core file size")).ok_or("no such limit")?;
        assert_eq!(core.split_whitespace().collect::<Vec<_>>(), ["0", "0", "bytes"], "{process}");
    }
    Ok(())
}

/// Decrypts the ledger as a disaster recovery would, and adds its private contents to `canaries`. Returns the number of
/// private keys found.
fn add_ledger_secrets(world: &World, keys: &KeyFolder, canaries: &mut Canaries) -> Result<usize> {
    let entries = world.node.read_ledger()?;
    let secrets = LedgerSecrets::recover(&entries, &keys.share_key()?)?;
    for (number, secret) in secrets.all().enumerate() {
        canaries.add(format!("ledger secret {number}"), secret);
    }
    let mut made = 0;
    let mut text = String::new();
    for entry in &entries {
        text.push_str(&String::from_utf8_lossy(&secrets.open(entry)?));
    }
    for key in text.split("-----BEGIN PRIVATE KEY-----").skip(1).filter_map(|rest| rest.split("-----END").next()) {
        made += 1;
        canaries.add_key(format!("private key {made} of the service"), &key.replace("\\n", "\n"))?;
    }
    for planted in ["member", "user", "clean room", "HTTP/2"] {
        assert!(text.contains(&use_it::canary_value(planted)), "the secret of the {planted} is not in the ledger");
    }
    Ok(made)
}

/// Fetches and decrypts the first member's recovery share.
pub(crate) async fn share(world: &World) -> Result<Vec<u8>> {
    use base64::Engine as _;
    let path = format!("/gov/recovery/encrypted-shares/{}?{API_VERSION}", world.consortium.first().id);
    let answer = world.node.api(None)?.get(&path).await?.expect_status(200)?.json()?;
    let share = answer["encryptedShare"].as_str().ok_or("no share")?;
    let share = base64::engine::general_purpose::STANDARD.decode(share)?;
    let folder = world.consortium.first().key_file.parent().ok_or("a key without folder")?;
    Ok(crypto::wrap::rsa_oaep_decrypt(&KeyFolder::existing(folder).share_key()?, &share)?.to_vec())
}
