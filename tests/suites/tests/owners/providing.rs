//! `cgs data provide` and `cgs data upload` with an owner's Vault and MinIO.

use std::fs;

use suites::{Minio, Result};

use super::owner::{BUCKET, text, vault_options};
use super::proxy::Request;
use super::scene::{Scene, get, read};
use super::service::{APPROVED, CONTRACT};

const PARTS: usize = 1000;
const RANGE_BYTES: usize = 64 << 10;

/// The first part has many chunks, and the folder is larger than the sidecar's memory.
fn content(part: usize) -> String {
    format!("{part:07}\n").repeat(if part == 0 { 1 << 20 } else { 1 << 14 })
}

pub async fn folder_needs_one_release_and_is_fetched_once(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let folder = birch.home.join("claims");
    fs::create_dir(&folder)?;
    (0..PARTS).try_for_each(|part| fs::write(folder.join(format!("{part:04}.csv")), content(part)))?;
    let size: usize = (0..PARTS).map(|part| content(part).len()).sum();
    let provide = ["data", "provide", CONTRACT, "claims"];
    birch.cgs(service, &provide)?;

    // Another profile knows nothing of the setup, and must not bypass the vault.
    service.log_in("birch-laptop", "birch")?;
    let refused = service.cgs(
        "birch-laptop",
        &["data", "provide", CONTRACT, text(&folder), "--name", "other"],
    );
    assert!(refused.unwrap_err().to_string().contains("--key-in-service"));

    let sign_ins = || birch.requests().iter().filter_map(Request::id_token).count();
    let fetched = || {
        birch
            .store_proxy
            .requests()
            .iter()
            .map(Request::range_length)
            .sum::<usize>()
    };
    let room = service.start_room("parts-room", APPROVED, &[])?;
    for is_archive in [false, true] {
        let before = (service.releases().await?.len(), sign_ins(), fetched());
        if is_archive {
            assert_eq!(read(&room, "birch/claims").await?.len(), size + (PARTS + 4) * 512);
        } else {
            for start in (0..content(0).len()).step_by(RANGE_BYTES) {
                let range = format!("{start}-{}", start + RANGE_BYTES - 1);
                assert_eq!(
                    get(&room, "birch/claims?open=all&part=0", Some(&range)).await?.1.len(),
                    RANGE_BYTES
                );
            }
            for part in 1..PARTS {
                assert!(read(&room, &format!("birch/claims?open=all&part={part}")).await? == content(part));
            }
        }
        assert_eq!(service.releases().await?.len() - before.0, 1);
        assert_eq!(sign_ins() - before.1, 2, "one at the vault, and one at the store");
        let fetched = fetched() - before.2;
        println!(
            "fetched {fetched} bytes for {size}, with a peak of {} KiB",
            room.peak_memory()?
        );
        assert!((size..=size * 12 / 10).contains(&fetched), "{fetched} for {size}");
    }
    assert!(room.peak_memory()? < 100 << 10);

    let uploads = || {
        birch
            .store_proxy
            .requests()
            .iter()
            .filter(|request| request.method == "PUT")
            .count()
    };
    let before = uploads();
    fs::write(folder.join("0007.csv"), "changed")?;
    birch.cgs(service, &provide)?;
    assert_eq!(uploads() - before, 2, "the part and the index");
    assert_eq!(read(&room, "birch/claims?part=7").await?, "changed");
    assert!(read(&room, "birch/claims?open=all&part=7").await? == content(7));
    // The omitted role is the one from the setup.
    birch.cgs(
        service,
        &[&provide[..], &vault_options(&birch.vault_proxy)[..6]].concat(),
    )?;
    assert_eq!(read(&room, "birch/claims?part=7").await?, "changed");
    let sidecar = format!("127.0.0.1:{}", room.port());
    assert!(
        birch
            .cgs(
                service,
                &[
                    "data",
                    "open",
                    "birch/patients",
                    "patients.csv.age",
                    "--to",
                    "-",
                    "--sidecar",
                    &sidecar
                ]
            )?
            .starts_with(" birch,")
    );

    birch.cgs(service, &["data", "remove", CONTRACT, "claims"])?;
    let left = birch
        .minio
        .mc(&["ls", "--recursive", &format!("{}/{BUCKET}", Minio::ALIAS)])?;
    assert!(left.contains("patients") && !left.contains("claims"), "{left}");
    // The later cases copy the recorded requests many times.
    birch.store_proxy.forget(|request| request.target.contains(".parts/"));
    Ok(fs::remove_dir_all(folder)?)
}

pub async fn upload_for_another_key_leaves_the_granted_object(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    birch.publish(service, "stays", "granted")?;
    fs::write(birch.home.join("stays.csv"), "for another key")?;
    fs::remove_file(birch.home.join("stays.csv.age"))?;
    birch.cgs(service, &["data", "keygen", "stays.key"])?;
    birch.cgs(service, &["data", "encrypt", "stays.csv", "--key", "stays.key"])?;
    birch.cgs(service, &["data", "upload", "stays.csv.age"])?;
    assert_eq!(scene.read("birch/stays").await?, "granted");
    birch.grant(
        service,
        "stays",
        &birch.vault_proxy,
        &["--key", "stays.key", "--replace"],
    )?;
    assert_eq!(scene.read("birch/stays").await?, "for another key");
    birch.cgs(service, &["secret", "delete", CONTRACT, "stays"]).map(drop)
}
