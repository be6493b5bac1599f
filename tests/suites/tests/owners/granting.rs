//! Later grants and setups never change whom an owner trusts unless the owner asks for it.

use std::fs;

use suites::{Minio, Result, age_files, run_accepting};

use super::owner::{BUCKET, Owner, data_key_in, text, vault_options};
use super::scene::Scene;
use super::service::CONTRACT;

/// Runs a command with Birch's credentials and the profile in `home`, and returns the error that it must report.
fn refusal(scene: &Scene, home: &str, arguments: &[&str]) -> Result<String> {
    let output = run_accepting(scene.birch.command(&scene.service, home).args(arguments))?;
    Ok(output.expect_success("").expect_err("the command succeeded").to_string())
}

fn grant<'a>(name: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&["data", "grant", CONTRACT, name], more].concat()
}

pub async fn later_grants_keep_the_key_service_and_the_store(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let since = |more: &[&'static str]| grant("visits", &[&["--since", "visits.csv.age"], more].concat());
    birch.publish(service, "visits", "one")?;
    birch.encrypt("visits", "two", "data.key")?;
    let stale = refusal(scene, "birch", &since(&[]))?;
    assert!(stale.contains("is not the granted version"), "{stale}");
    birch.copy_to_store("visits")?;
    birch.cgs(service, &since(&[]))?;
    assert_eq!(scene.read("birch/visits").await?, "two");
    // Wrapping again gives another ciphertext, which is still a grant of the same key.
    birch.grant(service, "visits", &birch.vault_proxy, &[])?;

    let mut renamed = grant("renamed", &["--since", "visits.csv.age", "--output", "json"]);
    renamed.extend(vault_options(&birch.vault_proxy));
    let granted: serde_json::Value = serde_json::from_str(&birch.cgs(service, &renamed)?)?;
    assert_eq!(granted["files"]["name"], "visits.csv", "the file's version is required");

    age_files::write_key(birch.home.join("new.key"));
    birch.upload("visits", "three", "new.key")?;
    let conflict = refusal(scene, "birch", &since(&["--key", "new.key"]))?;
    assert!(conflict.contains("--replace"), "{conflict}");
    birch.cgs(service, &since(&["--key", "new.key", "--replace"]))?;
    assert_eq!(scene.read("birch/visits").await?, "three");

    let other_name = grant("wards", &["--any", "--key", "new.key", "--no-store"]);
    let other_name = refusal(scene, "birch", &other_name)?;
    assert!(other_name.contains("--key-in-service"), "{other_name}");
    // Only the profile knows about a copy of the key.
    fs::copy(birch.home.join("new.key"), birch.home.join("copy.key"))?;
    let copied = refusal(scene, "birch", &grant("wards", &["--any", "--key", "copy.key", "--no-store"]))?;
    assert!(copied.contains("--key-in-service"), "{copied}");
    let widened = refusal(scene, "birch", &grant("visits", &["--any", "--key", "copy.key"]))?;
    assert!(widened.contains("--replace"), "{widened}");

    fs::write(birch.home.join("next.json"), "{}")?;
    let create = ["contract", "create", "next", "--file", "next.json", "--replaces", CONTRACT, "--allow-unreviewed"];
    birch.cgs(service, &create)?;
    age_files::write_key(birch.home.join("next.key"));
    let draft =
        refusal(scene, "birch", &["data", "grant", "next", "visits", "--any", "--key", "next.key", "--no-store"])?;
    assert!(draft.contains("--key-in-service"), "{draft}");

    service.log_in("laptop", "birch")?;
    fs::copy(birch.home.join("new.key"), service.home("laptop").join("data.key"))?;
    let no_vault = refusal(scene, "laptop", &grant("visits", &["--any", "--replace"]))?;
    assert!(no_vault.contains("--key-in-service"), "{no_vault}");
    let with_vault = [&vault_options(&birch.vault_proxy)[..], &["--any", "--replace"]].concat();
    let no_store = refusal(scene, "laptop", &grant("visits", &with_vault))?;
    assert!(no_store.contains("--no-store"), "{no_store}");
    service.assert_ledger_lacks(&[&data_key_in(&birch.home.join("new.key"))?])
}

pub async fn signed_url_is_not_saved_and_held_key_cannot_move(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    age_files::write_key(birch.home.join("held.key"));
    birch.upload("public", "open", "held.key")?;
    let public = format!("{}/{BUCKET}/{CONTRACT}/public", Minio::ALIAS);
    birch.minio.mc(&["anonymous", "set", "download", &public])?;
    let object = Owner::object("public").replacen(Minio::ALIAS, &birch.store_proxy.url, 1);
    for signature in ["hunter1", "hunter2"] {
        let url = format!("{object}?sig={signature}");
        let options = [
            "--since",
            "public.csv.age",
            "--key",
            "held.key",
            "--url",
            &url,
            "--url-ca",
            text(&birch.store_proxy.ca_file),
        ];
        let mut said = birch.cgs(service, &grant("public", &options))?;
        for file in ["held.key.versions", "profiles/birch/grants.json"] {
            said += &fs::read_to_string(birch.home.join(file))?;
        }
        assert!(!said.contains(signature), "{said}");
    }
    assert_eq!(scene.read("birch/public").await?, "open");
    let no_url = refusal(scene, "birch", &grant("public", &["--since", "public.csv.age", "--key", "held.key"]))?;
    assert!(no_url.contains("--url"), "{no_url}");

    let moving = ["--since", "public.csv.age", "--key", "held.key", "--no-store", "--replace"];
    let moving = [&vault_options(&birch.vault_proxy)[..], &moving].concat();
    let held = refusal(scene, "birch", &grant("public", &moving))?;
    assert!(held.contains("a new key and re-encryption"), "{held}");
    Ok(())
}

pub async fn setup_keeps_another_source_of_signing_keys(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let script = birch.cgs(service, &birch.setup_arguments(&["--keys-from-issuer", "--no-store"]))?;
    assert!(birch.run_script(&script).is_err());
    let config = birch.vault.api()?.get("/v1/auth/cgs/config").await?.json()?;
    assert_eq!(config["data"]["oidc_discovery_url"], "");
    Ok(())
}

pub async fn setup_replaces_stored_keys(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let script = birch.cgs(service, &birch.setup_arguments(&["--no-store"]))?;
    // The second run replaces stored keys, as after a rotation.
    for _ in 0..2 {
        birch.run_script(&script)?;
    }
    let config = birch.vault.api()?.get("/v1/auth/cgs/config").await?.json()?;
    assert_eq!(config["data"]["jwks_url"], "");
    assert_eq!(scene.read("birch/patients").await?, birch.data);
    for description in ["https://other.example/app/oidc/keys", ""] {
        let tuning = serde_json::json!({ "description": description });
        birch.write_vault("sys/auth/cgs/tune", &tuning).await?;
        assert!(birch.run_script(&script).is_err(), "{description}");
    }
    Ok(())
}

/// Cedar has no store and no key service.
pub async fn every_grant_of_a_file_reports_its_version(scene: &Scene) -> Result<()> {
    let service = &scene.service;
    let home = service.home("cedar");
    let cgs = |line: &str| service.cgs("cedar", &line.split(' ').collect::<Vec<_>>());
    let granted = async |options: &str| -> Result<serde_json::Value> {
        cgs(&format!("data grant {CONTRACT} beds{options}"))?;
        let inputs = service.inputs().await?.into_iter();
        let mut beds = inputs.filter(|input| input["data"] == "beds");
        Ok(beds.next().ok_or("the grant is not listed")?)
    };
    fs::write(home.join("export.CSV.gz"), "rows")?;
    let encrypt = || age_files::encrypt(home.join("data.key"), home.join("export.CSV.gz"), home.join("beds.age"));
    encrypt();
    let first = granted(" --since beds.age").await?;
    assert_eq!(first["format"], "csv.gz");
    assert_eq!(first["size"], fs::metadata(home.join("beds.age"))?.len());
    assert!(first["version"].is_string() && first["store"].is_null(), "{first}");
    assert_eq!(granted(" --since beds.age").await?, first);

    fs::rename(home.join("beds.age"), home.join("first.age"))?;
    encrypt();
    let second = granted(" --since beds.age --replace").await?;
    assert_ne!(second["version"], first["version"]);
    assert_eq!(granted(" --since first.age --replace").await?, first);
    assert!(granted(" --any --replace").await?["version"].is_null());

    // A grant of any file is narrowed without `--replace`.
    assert_eq!(granted(" --since beds.age").await?, second);
    assert_eq!(granted(" --only first.age --replace").await?, first);
    Ok(())
}
