//! `cgs data provide` with an owner's Vault and MinIO.

use std::fs;

use serde_json::{Value, json};
use suites::{Minio, Result};

use super::owner::{AUTH_MOUNT, BUCKET, VAULT_ROLE, text, vault_options};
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
    let folder = birch.home.join("invoices");
    fs::create_dir(&folder)?;
    // As CSV files, the parts would have 17 million rows, whose columns each `provide` would check.
    (0..PARTS).try_for_each(|part| fs::write(folder.join(format!("{part:04}.bin")), content(part)))?;
    let size: usize = (0..PARTS).map(|part| content(part).len()).sum();
    let provide = ["data", "provide", CONTRACT, "invoices"];
    birch.cgs(service, &provide)?;

    let sign_ins = || birch.requests().iter().filter_map(Request::id_token).count();
    let fetched = || birch.store_proxy.requests().iter().map(Request::range_length).sum::<usize>();
    let room = service.start_room("parts-room", APPROVED, &[])?;
    for is_archive in [false, true] {
        let before = (service.releases().await?.len(), sign_ins(), fetched());
        if is_archive {
            assert_eq!(read(&room, "birch/invoices").await?.len(), size + (PARTS + 4) * 512);
        } else {
            for start in (0..content(0).len()).step_by(RANGE_BYTES) {
                let range = format!("{start}-{}", start + RANGE_BYTES - 1);
                assert_eq!(get(&room, "birch/invoices?open=all&part=0", Some(&range)).await?.1.len(), RANGE_BYTES);
            }
            for part in 1..PARTS {
                assert!(read(&room, &format!("birch/invoices?open=all&part={part}")).await? == content(part));
            }
        }
        assert_eq!(service.releases().await?.len() - before.0, 1);
        assert_eq!(sign_ins() - before.1, 2, "one at the vault, and one at the store");
        let fetched = fetched() - before.2;
        println!("fetched {fetched} bytes for {size}, with a peak of {} KiB", room.peak_memory()?);
        assert!((size..=size * 12 / 10).contains(&fetched), "{fetched} for {size}");
    }
    assert!(room.peak_memory()? < 100 << 10);

    let uploads = || birch.store_proxy.requests().iter().filter(|request| request.method == "PUT").count();
    let before = uploads();
    fs::write(folder.join("0007.bin"), "changed")?;
    birch.cgs(service, &provide)?;
    assert_eq!(uploads() - before, 2, "the part and the index");
    assert_eq!(read(&room, "birch/invoices?part=7").await?, "changed");
    assert!(read(&room, "birch/invoices?open=all&part=7").await? == content(7));
    // The omitted role is the one from the setup.
    birch.cgs(service, &[&provide[..], &vault_options(&birch.vault_proxy)[..6]].concat())?;
    assert_eq!(read(&room, "birch/invoices?part=7").await?, "changed");
    let sidecar = format!("127.0.0.1:{}", room.port());
    assert!(
        birch
            .cgs(service, &["data", "open", "birch/patients", "patients.csv.age", "--to", "-", "--sidecar", &sidecar])?
            .starts_with(" birch,")
    );

    birch.cgs(service, &["data", "remove", CONTRACT, "invoices"])?;
    let left = birch.minio.mc(&["ls", "--recursive", &format!("{}/{BUCKET}", Minio::ALIAS)])?;
    assert!(left.contains("patients") && !left.contains("invoices"), "{left}");
    // The later cases copy the recorded requests many times.
    birch.store_proxy.forget(|request| request.target.contains(".parts/"));
    Ok(fs::remove_dir_all(folder)?)
}

/// Another profile knows nothing of the setup, and must not bypass the vault.
pub fn key_reaches_the_service_only_by_choice(scene: &Scene) -> Result<()> {
    const PROFILE: &str = "birch-laptop";
    let service = &scene.service;
    service.log_in(PROFILE, "birch")?;
    fs::write(service.home(PROFILE).join("other.csv"), "row")?;
    let provide = |more: &[&str]| service.cgs(PROFILE, &[&["data", "provide", CONTRACT, "other.csv"], more].concat());
    // The choice holds for a refresh, but not for new data under the name of a deleted grant.
    for _ in 0..2 {
        assert!(provide(&[]).unwrap_err().to_string().contains("--key-in-service"));
        provide(&["--key-in-service"])?;
        provide(&[])?;
        service.cgs(PROFILE, &["secret", "delete", CONTRACT, "other"])?;
    }
    Ok(())
}

pub async fn refresh_follows_the_setup_and_checks_the_vault_role(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let provide = |content: &str, more: &[&str]| -> Result<Value> {
        fs::write(birch.home.join("referrers.csv"), content)?;
        let command = ["data", "provide", CONTRACT, "referrers.csv", "--output", "json"];
        Ok(serde_json::from_str(&birch.cgs(service, &[&command[..], more].concat())?)?)
    };
    assert!(provide("one", &["--key-in-service"])?.get("keyService").is_none());

    // This store has the same address, but a role that was set for another contract.
    let address = format!("s3://{BUCKET}/{CONTRACT}");
    let server = ["--endpoint", &birch.store_proxy.url, "--ca", text(&birch.store_proxy.ca_file)];
    let other_role = ["data", "store", &address, "--minio", "--region", "other"];
    birch.cgs(service, &[&other_role[..], &server].concat())?;
    assert!(provide("two", &[])?.get("keyService").is_some());
    assert_eq!(scene.read("birch/referrers").await?, "two");
    birch.use_store(service, "birch", &birch.store_proxy)?;

    let role = format!("{AUTH_MOUNT}/role/{VAULT_ROLE}");
    let mut settings = birch.setup(service, &[])?["vault"]["role"].take();
    settings["bound_claims"]["sub"] = json!(["urn:cgs:owner:birch:another"]);
    birch.write_vault(&role, &settings).await?;
    let refused = provide("three", &[]).unwrap_err().to_string();
    assert!(refused.contains("does not accept this contract's"), "{refused}");
    birch.delete_in_vault(&role).await?;
    let refused = provide("three", &[]).unwrap_err().to_string();
    assert!(refused.contains("does not exist") && refused.contains("data setup"), "{refused}");
    birch.write_vault_role(service, &[]).await?;
    assert_eq!(scene.read("birch/referrers").await?, "two");
    birch.cgs(service, &["data", "remove", CONTRACT, "referrers"]).map(drop)
}
