//! Tests for member keys in a mock Azure Key Vault.

use serde_json::Value;
use suites::Result;

use crate::keys::{KeyFixture, has_plain_key};
use test_support::azure::vault::Vault;

impl KeyFixture {
    /// Removes the key or certificate version from the profile, to mimic profiles written by older software versions.
    fn forget_version(&self, version: &str) -> Result<()> {
        let file = self.path("profiles/ada/profile.json");
        let profile = std::fs::read_to_string(&file)?;
        assert!(profile.contains(version), "{profile}");
        Ok(std::fs::write(file, profile.replace(&format!("/{version}"), ""))?)
    }

    /// Creates a contract, which only succeeds if the caller is authenticated as a member.
    fn create_contract(&self, contract: &str) -> Result<String> {
        std::fs::write(self.directory.join("contract.json"), "{}")?;
        self.run(&["contract", "create", contract, "--file", "contract.json", "--allow-unreviewed"])
    }
}

#[tokio::test]
async fn key_vault_signs_proposals_and_votes() -> Result<()> {
    let mut stage = KeyFixture::set_up("keys-vault").await?;
    let vault = Vault::start();
    let key = vault.url("keys/ada");
    stage.set_passphrase("correct horse")?;
    stage.run(&["member", "keygen", "ada", "--key", &key, "--encryption-key", "--passphrase"])?;
    stage.admit(&key).await?;
    stage.propose_and_vote().await?;

    // The new recovery share key is encrypted, just as the previous key was.
    stage.run(&["member", "renew"])?;
    assert!(std::fs::read_to_string(stage.path("ada-2_enc_privk.pem"))?.contains("ENCRYPTED"));
    // A spare key in the vault can replace the signing key with another key in the vault.
    stage.run(&["member", "spare-key", "--key", &vault.url("keys/spare")])?;
    stage.run(&["member", "renew", "--spare-key", &vault.url("keys/spare"), "--key", &vault.url("keys/later")])?;
    stage.create_contract("of-ada")?;
    let lines: Vec<String> = vault.requests().into_iter().map(|request| request.line).collect();
    assert!(lines.iter().all(|line| line.contains(" /keys/")), "{lines:?}");
    std::fs::remove_dir_all(stage.directory.join("keys"))?;
    assert!(!has_plain_key(&stage.directory)?);
    Ok(())
}

#[tokio::test]
async fn member_identity_survives_new_vault_key_versions() -> Result<()> {
    let stage = KeyFixture::set_up("keys-versions").await?;
    let vault = Vault::start();
    let first = vault.add_certificate("ada");
    let certificate = vault.url("certificates/ada");
    std::fs::write(stage.directory.join("ada_cert.pem"), vault.certificate("ada").to_pem())?;
    stage.admit(&vault.url("keys/ada")).await?;
    let second = vault.add_certificate("ada");
    stage.create_contract("with-a-version")?;
    // If the profile has no key version, the certificate file determines which version to use.
    stage.forget_version(&first)?;
    stage.create_contract("without-a-version")?;

    let earlier = format!("{certificate}/{first}");
    stage.log_in("ada", &["--member-key", &earlier])?;
    stage.forget_version(&first)?;
    let create = ["contract", "create", "refused", "--file", "contract.json", "--allow-unreviewed"];
    let said = stage.expect_failure(&create, "The vault renewed")?;
    assert!(said.contains(&format!("now uses {certificate}/{second}")), "{said}");
    let (_, command) = said.split_once(" login ").ok_or("no command")?;
    assert!(command.contains(&earlier), "{command}");
    stage.run(&[&["login"][..], &command.split_whitespace().collect::<Vec<_>>()].concat())?;
    stage.create_contract("as-before")?;

    // The vault refuses to sign with an expired certificate, so the member switches to the new version before the old
    // one expires.
    stage.run(&["member", "renew", "--key", &certificate])?;
    let profile: Value = serde_json::from_str(&std::fs::read_to_string(stage.path("profiles/ada/profile.json"))?)?;
    assert_eq!(profile["member_key_file"], format!("{certificate}/{second}"));
    stage.create_contract("renewed")?;
    Ok(())
}
