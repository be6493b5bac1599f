//! Each fault at an owner's servers is explained, and costs the contract nothing beyond the one release of the grant.

use std::fs;

use serde_json::json;
use suites::{Minio, Result};

use super::owner::{AUTH_MOUNT, Owner, TRANSIT_KEY, VAULT_ROLE, text};
use super::proxy::Proxy;
use super::scene::{Refusal, Scene};

const REFUSED: &str = "OwnerServiceRefused";
const UNAVAILABLE: &str = "OwnerServiceUnavailable";
const KEY_SIGN_IN: &str = "signing in to the key service";
const READ: &str = "reading the encrypted file";

const NAME: &str = "birch/stays";
const DATA: &str = "ward,days\nheart,4\n";

/// Subjects one new grant to one fault after another, and reads it once the last fault has been repaired.
pub async fn faults_are_explained_and_repeat_no_charge(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    birch.publish(service, "stays", DATA)?;
    let charged = service.charged().await?;
    sealed_vault(scene).await?;
    deleted_vault_role(scene).await?;
    expired_storage_role(scene).await?;
    missing_object(scene).await?;
    disabled_key(scene).await?;
    rate_limited_vault(scene).await?;
    assert_eq!(scene.read(NAME).await?, DATA);
    assert_eq!(service.charged().await?, charged + 1);
    Ok(())
}

/// Grants addresses at which a server listened only while the grant was being made.
pub async fn wrong_addresses_are_explained(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let Owner { vault, minio, home, .. } = birch;
    let former_vault = Proxy::start(&home.join("former-vault"), &vault.url, &vault.ca_file).await?;
    let former_store = Proxy::start(&home.join("former-store"), &minio.url, &minio.ca_file).await?;
    let file = ["--only", "patients.csv.age"];
    birch.grant(service, "wrong-vault", &former_vault, &file)?;
    birch.use_store(service, "birch", &former_store)?;
    birch.grant(service, "wrong-store", &birch.vault_proxy, &file)?;
    birch.use_store(service, "birch", &birch.store_proxy)?;
    let addresses = [former_vault.url.clone(), former_store.url.clone()];
    former_vault.stop().await;
    former_store.stop().await;
    let before = (service.releases().await?.len(), service.charged().await?);
    // The sidecar retries each connection for several seconds.
    let (vault, store) = tokio::try_join!(scene.refusal("birch/wrong-vault"), scene.refusal("birch/wrong-store"))?;
    let expected = [(vault, KEY_SIGN_IN), (store, "signing in to the storage")];
    for ((refusal, step), address) in expected.into_iter().zip(addresses) {
        refusal.assert_is(UNAVAILABLE, step, "birch", "Check that the address is correct");
        assert!(refusal.message.contains(&address), "{refusal:?}");
    }
    let after = (service.releases().await?.len(), service.charged().await?);
    assert_eq!(after, (before.0 + 2, before.1 + 2));
    Ok(())
}

/// Reads data, which must fail without the sidecar asking the service a second time.
async fn refusal_with_one_record(scene: &Scene, name: &str) -> Result<Refusal> {
    let before = scene.service.releases().await?.len();
    let refusal = scene.refusal(name).await?;
    assert_eq!(scene.service.releases().await?.len(), before + 1, "{refusal:?}");
    scene.assert_free_of_secrets("an error", &refusal.message);
    Ok(refusal)
}

async fn sealed_vault(scene: &Scene) -> Result<()> {
    let birch = &scene.birch;
    birch.write_vault("sys/seal", &json!({})).await?;
    let refusal = refusal_with_one_record(scene, NAME).await?;
    refusal.assert_is(UNAVAILABLE, KEY_SIGN_IN, "birch", "Unseal the vault");
    assert_eq!(refusal.status, 503);
    assert!(scene.read("ada/patients").await? == scene.ada.data);
    birch.write_vault("sys/unseal", &json!({"key": birch.vault.unseal_key})).await
}

async fn deleted_vault_role(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    birch.delete_in_vault(&format!("{AUTH_MOUNT}/role/{VAULT_ROLE}")).await?;
    let refusal = refusal_with_one_record(scene, NAME).await?;
    refusal.assert_is(REFUSED, KEY_SIGN_IN, "birch", "setup script");
    birch.write_vault_role(service, &[]).await
}

/// Vault's roles cannot expire, but the policy of an S3 role can have an end date.
async fn expired_storage_role(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let setup = birch.setup(service, &[])?;
    let name = setup["minio"]["policyName"].as_str().ok_or("the policy has no name")?;
    let printed = &setup["minio"]["policy"];
    let mut expired = printed.clone();
    expired["Statement"][0]["Condition"]["DateLessThan"] = json!({"aws:CurrentTime": "2020-01-01T00:00:00Z"});
    let file = birch.home.join("policy.json");
    let create = ["admin", "policy", "create", Minio::ALIAS, name, text(&file)];
    fs::write(&file, expired.to_string())?;
    birch.minio.mc(&create)?;
    let refusal = refusal_with_one_record(scene, NAME).await?;
    refusal.assert_is(REFUSED, READ, "birch", "setup script");
    fs::write(&file, printed.to_string())?;
    birch.minio.mc(&create).map(drop)
}

async fn missing_object(scene: &Scene) -> Result<()> {
    let birch = &scene.birch;
    birch.minio.mc(&["rm", &Owner::object("stays")])?;
    let refusal = refusal_with_one_record(scene, NAME).await?;
    refusal.assert_is("DataNotFound", READ, "birch", "Upload the file");
    assert!(refusal.status == 404 && refusal.message.contains("stays.csv.age"), "{refusal:?}");
    birch.copy_to_store("stays")
}

/// A transit key is disabled by rotating it, and then refusing to decrypt with older versions.
async fn disabled_key(scene: &Scene) -> Result<()> {
    let birch = &scene.birch;
    let key = format!("transit/keys/{TRANSIT_KEY}");
    let config = format!("{key}/config");
    birch.write_vault(&format!("{key}/rotate"), &json!({})).await?;
    birch.write_vault(&config, &json!({"min_decryption_version": 2})).await?;
    let refusal = refusal_with_one_record(scene, NAME).await?;
    refusal.assert_is(REFUSED, "unwrapping the data key", "birch", "Restore the key");
    birch.write_vault(&config, &json!({"min_decryption_version": 1})).await
}

/// Uses up a quota of one sign-in, and lifts the quota once it has refused the clean room.
async fn rate_limited_vault(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    let quota = "sys/quotas/rate-limit/sign-ins";
    birch.write_vault(quota, &json!({"path": format!("{AUTH_MOUNT}/"), "rate": 1, "interval": "1h"})).await?;
    assert_eq!(birch.sign_in_to_vault("not a token").await?.0, 400);
    let (requests, releases) = (birch.vault_proxy.count(), service.releases().await?.len());
    let lift = async {
        birch.vault_proxy.wait_for(requests, |request| request.status == Some(429)).await?;
        birch.delete_in_vault(quota).await
    };
    let (data, ()) = tokio::try_join!(scene.read(NAME), lift)?;
    assert_eq!(data, DATA);
    assert_eq!(service.releases().await?.len(), releases + 1);
    Ok(())
}
