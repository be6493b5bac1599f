use std::{
    env, fs,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Stdio},
};

use crypto::Curve;
use test_support::azure::{
    entra::{access_token, claims},
    vault::Vault,
};

use crate::vault::*;

/// Environment variable that marks the child test process, whose `PATH` starts with the test's mock programs.
const IS_ALONE: &str = "CGS_TEST_IS_ALONE";

/// Re-runs `test` in a child process with a mock `az` script and the tokens that the script prints. Returns `true` in
/// the child process and `false` in the parent.
fn run_in_child_process(test: &str, az: &str, tokens: &[(&str, String)]) -> bool {
    if env::var_os(IS_ALONE).is_some() {
        return true;
    }
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("az");
    fs::write(&program, format!("#!/bin/sh\ncd \"${{0%/*}}\"\n{az}")).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).unwrap();
    for (name, token) in tokens {
        let answer = json!({ "accessToken": token, "expires_on": 1_999_999_999, "tenant": name });
        fs::write(directory.path().join(name), answer.to_string()).unwrap();
    }
    let path = format!("{}:/usr/bin:/bin", directory.path().display());
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", &format!("vault::tests::{test}"), "--nocapture"])
        .stdin(Stdio::null())
        .env(IS_ALONE, "1")
        .env("PATH", path)
        .env_remove("AZURE_FEDERATED_TOKEN_FILE")
        .env_remove("IDENTITY_ENDPOINT")
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    let said = said.concat();
    assert!(output.status.success() && said.contains("1 passed"), "{said}");
    false
}

/// Returns `tenant` together with a vault access token issued by that tenant.
fn issued_by(tenant: &'static str) -> (&'static str, String) {
    (tenant, access_token(tenant, "https://vault.azure.net", 3600))
}

fn parse(url: &str) -> VaultReference {
    match KeyReference::parse(Path::new(url)) {
        Some(Ok(KeyReference::Vault(reference))) => reference,
        other => panic!("{other:?}"),
    }
}

/// Returns a reference to the local mock vault that, unlike an emulator reference, uses Azure access tokens.
fn authenticated_reference(vault: &Vault, path: &str) -> VaultReference {
    let emulator = parse(&vault.url(path));
    VaultReference { scope: Some("https://vault.azure.net/.default"), ..emulator }
}

#[test]
fn access_token_uses_tenant_from_vault_challenge() {
    // This mock Azure CLI simulates a user who is signed in to one tenant and also has an account in the vault's
    // tenant.
    let az = r#"case "$*" in
*"--tenant theirs.example") cat theirs.example ;;
*--tenant*) echo "ERROR: AADSTS50020: the user does not exist in this tenant" >&2; exit 1 ;;
*) cat mine.example ;;
esac
"#;
    let tokens = ["mine.example", "theirs.example"].map(issued_by);
    if !run_in_child_process("access_token_uses_tenant_from_vault_challenge", az, &tokens) {
        // Not a skip: the test has passed in a child process.
        return;
    }
    let vault = Vault::start();
    vault.add_key("ada", Curve::P384);
    vault.require_sign_in("theirs.example");
    let key = open(&authenticated_reference(&vault, "keys/ada")).unwrap().key;
    key.sign(b"message").unwrap();
    // The first request discovers the vault's tenant, and later requests reuse it.
    let tenants = vault.requests().into_iter().map(|request| {
        let token = request.header("authorization").trim_start_matches("Bearer ").to_owned();
        claims(&token).unwrap()["tid"].as_str().unwrap().to_owned()
    });
    assert_eq!(tenants.collect::<Vec<_>>(), ["mine.example", "theirs.example", "theirs.example"]);

    let foreign = Vault::start();
    foreign.require_sign_in("others.example");
    let error = open(&authenticated_reference(&foreign, "keys/ada")).unwrap_err().to_string();
    assert!(error.ends_with("Sign in to the vault's tenant with `az login --tenant others.example`"), "{error}");
    assert!(!error.contains("role"), "{error}");
}

#[test]
fn token_rejected_as_expired_is_replaced() {
    let az = "cat expired 2>/dev/null && rm expired || cat mine.example\n";
    let expired = access_token("mine.example", "https://vault.azure.net", -1);
    let tokens = [("expired", expired), issued_by("mine.example")];
    if !run_in_child_process("token_rejected_as_expired_is_replaced", az, &tokens) {
        // Not a skip: the test has passed in a child process.
        return;
    }
    let vault = Vault::start();
    vault.add_key("ada", Curve::P384);
    vault.require_sign_in("mine.example");
    open(&authenticated_reference(&vault, "keys/ada")).unwrap();
    assert_eq!(vault.requests().len(), 2);
}

#[test]
fn suggested_role_depends_on_operation_and_vault_kind() {
    let role = |url: &str, operation| VaultRequest::get(&parse(url), operation).role();
    assert_eq!(role("https://ada.vault.azure.net/keys/ada", "/sign"), "Key Vault Crypto User");
    assert_eq!(role("https://ada.vault.azure.net/keys/ada", "/create"), "Key Vault Crypto Officer");
    assert_eq!(role("https://ada.vault.azure.net/certificates/ada", ""), "Key Vault Certificate User");
    assert!(role("https://ada.managedhsm.azure.net/keys/ada", "/create").starts_with("Managed HSM Crypto User"));
}
