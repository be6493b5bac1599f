//! Tests transfers through a node's file store (D185). `application` tests who can make them.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use client::{Connection, Identity};
use crypto::{Certificate, Curve, SigningKey};
use protocol::{codes, delivery::DeliveredFile};
use serde_json::{Value, json};
use suites::{
    Consortium, KeyFolder, Node, Result, Settings, action, cgs_binary, scratch,
    study::{CONTRACT, path},
};
use test_support::wait::until;
use tokio::sync::watch;

const MIB: u64 = 1 << 20;

/// A node with a store, and a contract whose first party provides data to a trusted host.
struct Scene {
    directory: PathBuf,
    node: Node,
    consortium: Consortium,
    operator: Connection,
}

impl Scene {
    async fn start(name: &str, store: Value) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
        let mut configuration = node.settings().node_json(keys.path());
        configuration["file_store"] = store;
        fs::write(directory.join("node/node.json"), configuration.to_string())?;
        node.set_binary(cgs_binary());
        node.start().await?;
        consortium.activate_and_open(&node).await?;

        let key = SigningKey::generate(Curve::P256)?;
        let parties = [&consortium.members[0].id, &consortium.members[1].id];
        let contract = json!({"data": "text", "terms": {"parties": parties}});
        let api = node.api(Some(consortium.first()))?;
        api.put(&format!("/app/contracts/{CONTRACT}"), &contract).await?.expect_status(200)?;
        let claims = json!({"trusted-host-operator": [format!("{} helio", key.public().id())]});
        let actions = [
            action("set_contract", &json!({"contractId": CONTRACT, "contract": contract})),
            action(
                "set_clean_room_policy",
                &json!({"contractId": CONTRACT, "type": "add", "policyType": "trusted-host", "claims": claims}),
            ),
        ];
        consortium.pass(&node.api(None)?, &actions).await?;
        let operator = connect(&node, None)?.for_operator(key)?;
        Ok(Self { directory, node, consortium, operator })
    }

    fn member(&self, number: usize) -> Result<Connection> {
        let member = &self.consortium.members[number];
        connect(&self.node, Some(client::read_identity(&member.certificate_file, &member.key_file)?))
    }

    /// Writes a sparse file in which every MiB differs, and grants it under the secret `name`.
    async fn grant(&self, name: &str, size: u64) -> Result<(DeliveredFile, PathBuf)> {
        let source = self.directory.join(format!("{name}.{size}.age"));
        let content = File::create(&source)?;
        for offset in (0..size).step_by(MIB as usize) {
            content.write_all_at(&(offset + 1).to_be_bytes(), offset)?;
        }
        content.set_len(size)?;
        let owner = self.consortium.first();
        let file = DeliveredFile::read(&source, Some(format!("{}_{name}", owner.id)))?;
        let secret = json!({"value": file.grant_line(), "allowTrustedHost": true});
        self.node.api(Some(owner))?.put(&path(&format!("secrets/{name}")), &secret).await?.expect_status(200)?;
        Ok((file, source))
    }

    async fn upload(&self, file: &DeliveredFile, source: &Path) -> Result<client::Result<()>> {
        Ok(self.member(0)?.upload_file(CONTRACT, file, source, |_| {}).await)
    }

    /// Returns whether the store has each file, as another party sees it.
    async fn listed(&self) -> Result<Vec<bool>> {
        let list = self.member(1)?.delivered_files(CONTRACT).await?.ok_or("the node has no store")?;
        Ok(list.files.iter().map(|listed| listed.is_stored).collect())
    }

    fn store(&self) -> PathBuf {
        self.directory.join("node/files")
    }

    /// Returns the node's highest resident memory so far, in bytes.
    fn peak_memory(&self) -> Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.node.pid().ok_or("the node is not running")?))?;
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        Ok(peak.ok_or("the status has no VmHWM")?.parse::<u64>()? << 10)
    }
}

fn connect(node: &Node, identity: Option<Identity>) -> Result<Connection> {
    let service = Certificate::from_pem(&fs::read_to_string(node.service_certificate())?)?;
    Ok(Connection::new(&node.url(), service, identity)?)
}

fn code<T: std::fmt::Debug>(outcome: client::Result<T>) -> String {
    let error = outcome.unwrap_err();
    error.code().map_or_else(|| error.to_string(), str::to_owned)
}

#[tokio::test]
async fn d185_file_arrives_after_its_upload_and_its_node_are_killed() -> Result<()> {
    let size = std::env::var("CGS_FILE_MIB").map_or(Ok(64), |text| text.parse::<u64>())? * MIB + 17;
    let mut scene = Scene::start("file-store-kills", json!({"disk_reserve": "1MB"})).await?;
    let (file, source) = scene.grant("visits", size).await?;
    let idle = scene.peak_memory()?;

    let (report, mut progress) = watch::channel(0);
    let owner = scene.member(0)?;
    tokio::select! {
        ended = owner.upload_file(CONTRACT, &file, &source, |done| { report.send_replace(done); }) => {
            panic!("the upload ended before it was interrupted: {ended:?}");
        }
        _ = progress.wait_for(|done| *done > size / 3) => {}
    }
    drop(owner);
    assert_eq!(scene.listed().await?, [false]);

    let owner = scene.member(0)?;
    let mut resumed_at = None;
    let uploading = owner.upload_file(CONTRACT, &file, &source, |done| {
        resumed_at = resumed_at.or(Some(done));
        report.send_replace(done);
    });
    let restarting = async {
        progress.wait_for(|done| *done > size / 3 * 2).await?;
        let growth = scene.peak_memory()?.saturating_sub(idle);
        scene.node.kill()?;
        scene.node.start().await?;
        Result::Ok((growth, scene.peak_memory()?))
    };
    let (first_growth, idle) = tokio::try_join!(restarting, async { Result::Ok(uploading.await?) })?.0;
    assert!(resumed_at > Some(size / 3), "the upload started again at {resumed_at:?}");
    assert_eq!(scene.listed().await?, [true]);

    let target = scene.directory.join("received.age");
    report.send_replace(0);
    tokio::select! {
        ended = scene.operator.download_file(CONTRACT, &file, &target, |done| { report.send_replace(done); }) => {
            panic!("the download ended before it was interrupted: {ended:?}");
        }
        _ = progress.wait_for(|done| *done > size / 2) => {}
    }
    assert!(!target.exists());
    scene.operator.download_file(CONTRACT, &file, &target, |done| assert!(done > size / 2)).await?;
    assert_eq!(DeliveredFile::read(&target, None)?.sha256, file.sha256);
    for growth in [first_growth, scene.peak_memory()?.saturating_sub(idle)] {
        assert!(growth < 50_000_000, "the node's memory grew by {growth} bytes");
    }
    fs::remove_file(target)?;
    fs::remove_dir_all(scene.store())?;
    Ok(())
}

#[tokio::test]
async fn d185_store_keeps_only_the_granted_bytes_within_the_quota() -> Result<()> {
    let scene = Scene::start("file-store-lifecycle", json!({"contract_quota": "3MB", "disk_reserve": "1MB"})).await?;
    let target = scene.directory.join("received.age");
    let (first, source) = scene.grant("visits", 2 * MIB).await?;
    let other = scene.directory.join("other.age");
    fs::write(&other, vec![7; 2 << 20])?;
    assert_eq!(code(scene.upload(&first, &other).await?), codes::FILE_DIGEST_MISMATCH);
    assert_eq!(code(scene.operator.download_file(CONTRACT, &first, &target, |_| {}).await), codes::FILE_NOT_STORED);
    scene.upload(&first, &source).await??;
    let by_owner = scene.member(0)?.download_file(CONTRACT, &first, &target, |_| {}).await;
    assert_eq!(code(by_owner), codes::CALLER_NOT_AUTHORIZED);
    assert_eq!(code(scene.member(2)?.delivered_files(CONTRACT).await), codes::NOT_PARTY);
    assert_eq!(code(connect(&scene.node, None)?.delivered_files(CONTRACT).await), codes::CALLER_NOT_AUTHORIZED);

    // The refresh fits only because the first file is deleted.
    let (second, newer) = scene.grant("visits", 2 * MIB + 9).await?;
    scene.upload(&second, &newer).await??;
    assert_eq!(code(scene.upload(&first, &source).await?), codes::FILE_NOT_NAMED);
    let (further, source) = scene.grant("wards", MIB).await?;
    assert_eq!(code(scene.upload(&further, &source).await?), codes::FILE_STORE_FULL);
    assert_eq!(scene.listed().await?, [true, false]);

    fs::remove_dir_all(scene.store())?;
    assert_eq!(scene.listed().await?, [false, false]);
    scene.upload(&second, &newer).await??;
    for found in fs::read_dir(scene.store())? {
        let found = found?.path();
        if found.extension().is_some_and(|extension| extension == "file") {
            File::options().write(true).open(found)?.write_all_at(b"changed", MIB)?;
        }
    }
    let changed = scene.operator.download_file(CONTRACT, &second, &target, |_| {}).await;
    assert!(matches!(changed, Err(client::ClientError::Malformed { .. })) && !target.exists(), "{changed:?}");

    let api = scene.node.api(Some(scene.consortium.first()))?;
    api.post(&path("secrets/visits/delete")).await?.expect_status(200)?;
    let is_empty = || std::future::ready(fs::read_dir(scene.store()).map(|files| files.count() == 0));
    assert!(until(Duration::from_secs(30), is_empty).await?, "the removed data is still stored");
    Ok(())
}

#[tokio::test]
async fn d185_uploads_leave_the_disk_reserve_free() -> Result<()> {
    let scene = Scene::start("file-store-reserve", json!({"disk_reserve": "100000TB"})).await?;
    let (file, source) = scene.grant("visits", 100).await?;
    assert_eq!(code(scene.upload(&file, &source).await?), codes::FILE_STORE_FULL);
    assert_eq!(scene.operator.delivered_files(CONTRACT).await?.map(|list| list.available), Some(0));
    Ok(())
}

#[tokio::test]
async fn d185_client_finds_the_node_that_has_a_store() -> Result<()> {
    let scene = Scene::start("file-store-nodes", json!({"disk_reserve": "1MB"})).await?;
    let (file, source) = scene.grant("visits", 100).await?;
    let owner = scene.consortium.first();
    let identity = client::read_identity(&owner.certificate_file, &owner.key_file)?;
    let service = scene.operator.service().clone();
    let unused = format!("https://127.0.0.1:{}", suites::reserve_port()?);
    let owner = Connection::new(&unused, service, Some(identity))?.also_at([scene.node.url()])?;
    owner.upload_file(CONTRACT, &file, &source, |_| {}).await?;

    let (_, plain, _) = suites::open_service("file-store-none").await?;
    assert_eq!(connect(&plain, None)?.delivered_files(CONTRACT).await?, None);
    Ok(())
}
