//! The use of a transit key in a real Vault, and mistakes in its settings that Vault's own errors do not identify.

use serde_json::json;
use suites::{Result, Vault, run_accepting};

use super::owner::{AUTH_MOUNT, TRANSIT_KEY, VAULT_ROLE, text};
use super::scene::Scene;
use super::service::CONTRACT;

const REFUSED: &str = "OwnerServiceRefused";
const UNWRAP: &str = "unwrapping the data key";

/// Runs Birch's `cgs data grant` with a vault token, and returns the error message if the command fails.
fn grant(scene: &Scene, token: &str, name: &str, options: &[&str]) -> Result<Option<String>> {
    let Scene { service, birch, .. } = scene;
    let mut command = birch.command(service, "birch");
    command.env("VAULT_TOKEN", token);
    command.args(["data", "grant", CONTRACT, name, "--only", "patients.csv.age"]);
    command.args(["--vault", &birch.vault_proxy.url, "--vault-role", VAULT_ROLE]);
    command.args(["--vault-ca", text(&birch.vault_proxy.ca_file)]).args(options);
    let output = run_accepting(&mut command)?;
    assert!(!output.stderr.contains(token), "{}", output.stderr);
    Ok((output.code != 0).then_some(output.stderr))
}

/// Creates a token that has `capabilities` on every transit key's encryption path, and cannot read any key.
async fn encrypting_token(scene: &Scene, capabilities: &[&str]) -> Result<String> {
    let name = capabilities.join("-");
    let policy = json!({"path": {"transit/encrypt/*": {"capabilities": capabilities}}}).to_string();
    let path = format!("sys/policies/acl/{name}");
    scene.birch.write_vault(&path, &json!({"policy": policy})).await?;
    let (api, body) = (scene.birch.vault.api()?, json!({"policies": [name]}));
    let created = api.post_json("/v1/auth/token/create", &body).await?.json()?;
    Ok(created["auth"]["client_token"].as_str().ok_or("no token")?.to_owned())
}

pub async fn mistyped_transit_key_is_never_created(scene: &Scene) -> Result<()> {
    let creating = encrypting_token(scene, &["create", "update"]).await?;
    let updating = encrypting_token(scene, &["update"]).await?;
    for (token, fix) in [
        (Vault::ROOT_TOKEN, "vault write -f transit/keys/typo"),
        (&creating, "capability read on transit/keys/typo"),
        (&updating, "Check that the transit key exists"),
    ] {
        let said = grant(scene, token, "typo", &["--transit-key", "typo"])?.unwrap_or_default();
        assert!(said.contains(fix), "{said}");
    }
    let key = scene.birch.vault.api()?.get("/v1/transit/keys/typo").await?;
    assert_eq!(key.status, 404);
    assert_eq!(grant(scene, &updating, "copy", &["--transit-key", TRANSIT_KEY])?, None);
    assert!(scene.read("birch/copy").await? == scene.birch.data);
    Ok(())
}

pub async fn clean_room_revokes_its_vault_token(scene: &Scene) -> Result<()> {
    let ada = &scene.ada;
    scene.read("ada/patients").await?;
    let requests = ada.vault_proxy.requests();
    let token = requests.last().and_then(|request| request.header("x-vault-token"));
    let body = json!({"token": token.ok_or("the last request has no token")?});
    assert_ne!(body["token"], Vault::ROOT_TOKEN);
    let found = ada.vault.api()?.post_json("/v1/auth/token/lookup", &body).await?;
    assert_eq!(found.json()?["errors"], json!(["bad token"]));
    Ok(())
}

pub async fn wrong_mount_policy_and_deleted_key_are_explained(scene: &Scene) -> Result<()> {
    let (birch, root) = (&scene.birch, Vault::ROOT_TOKEN);
    let options = ["--transit-key", TRANSIT_KEY, "--vault-auth-mount", "typo"];
    assert_eq!(grant(scene, root, "wrong-mount", &options)?, None);
    let refusal = scene.refusal("birch/wrong-mount").await?;
    refusal.assert_is(REFUSED, "signing in to the key service", "birch", "enabled at auth/typo");

    birch.write_vault("transit/keys/spare", &json!({})).await?;
    assert_eq!(grant(scene, root, "spare", &["--transit-key", "spare"])?, None);
    let refusal = scene.refusal("birch/spare").await?;
    refusal.assert_is(REFUSED, UNWRAP, "birch", "update on transit/decrypt/spare");

    let policy = json!({"path": {"transit/decrypt/spare": {"capabilities": ["update"]}}}).to_string();
    birch.write_vault("sys/policies/acl/spare", &json!({"policy": policy})).await?;
    let mut role = birch.setup(&scene.service, &[])?["vault"]["role"].take();
    role["token_policies"] = json!(["spare"]);
    birch.write_vault(&format!("{AUTH_MOUNT}/role/{VAULT_ROLE}"), &role).await?;
    birch.write_vault("transit/keys/spare/config", &json!({"deletion_allowed": true})).await?;
    birch.delete_in_vault("transit/keys/spare").await?;
    let refusal = scene.refusal("birch/spare").await?;
    refusal.assert_is(REFUSED, UNWRAP, "birch", "was deleted or replaced");
    birch.write_vault_role(&scene.service, &[]).await
}
