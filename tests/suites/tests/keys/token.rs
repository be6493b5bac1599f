//! Tests for member keys in a SoftHSM2 token.

use std::path::PathBuf;
use std::process::Command;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::session::UserType;
use suites::{Result, run, scratch};

use crate::keys::{KeyFixture, has_plain_key};

/// Environment variable with the path of the SoftHSM2 module, if it differs from Debian's default.
const MODULE_ENV: &str = "CGS_SOFTHSM2";
/// Environment variable with the path of SoftHSM2's configuration file. Each process reads the file only once.
const CONFIGURATION_ENV: &str = "SOFTHSM2_CONF";
const PIN: &str = "864213";

/// Creates a token labelled `cgs` in the directory that the SoftHSM2 configuration specifies.
fn create_token(module: &PathBuf) -> Result<()> {
    let context = Pkcs11::new(module)?;
    context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))?;
    let slot = *context.get_slots_with_token()?.first().ok_or("no slot")?;
    context.init_token(slot, &"so-pin".into(), "cgs")?;
    let slot = *context.get_slots_with_initialized_token()?.first().ok_or("no token")?;
    let session = context.open_rw_session(slot)?;
    session.login(UserType::So, Some(&"so-pin".into()))?;
    Ok(session.init_pin(&PIN.into())?)
}

#[tokio::test]
#[ignore = "needs SoftHSM2"]
async fn softhsm2_signs_proposals_and_votes() -> Result<()> {
    let module = std::env::var_os(MODULE_ENV).map_or_else(|| "/usr/lib/softhsm/libsofthsm2.so".into(), PathBuf::from);
    assert!(module.exists(), "SoftHSM2 is not at {}", module.display());
    if std::env::var_os(CONFIGURATION_ENV)
        .is_none_or(|file| !file.to_string_lossy().ends_with("keys-token/softhsm2.conf"))
    {
        let directory = scratch("keys-token")?;
        std::fs::create_dir(directory.join("tokens"))?;
        let configuration = directory.join("softhsm2.conf");
        let tokens = directory.join("tokens");
        std::fs::write(&configuration, format!("directories.tokendir = {}\nlog.level = ERROR\n", tokens.display()))?;
        let mut again = Command::new(std::env::current_exe()?);
        let again = again.args([
            "--exact",
            "keys::token::softhsm2_signs_proposals_and_votes",
            "--include-ignored",
            "--nocapture",
        ]);
        let finished = run(again.env(CONFIGURATION_ENV, configuration))?;
        assert!(finished.code == 0 && finished.stdout.contains("1 passed"), "{}{}", finished.stdout, finished.stderr);
        // Not a skip: the test has passed in a child process.
        return Ok(());
    }
    create_token(&module)?;
    let mut stage = KeyFixture::set_up("keys-token-service").await?;
    std::fs::write(stage.directory.join("pin"), PIN)?;
    let module = module.display();
    let key = format!("pkcs11:token=cgs;object=ada?module-path={module}&pin-source=file:{}", stage.path("pin"));
    let said = stage.run(&["member", "keygen", "ada", "--key", &key])?;
    assert!(said.contains("not exported") && !said.contains(PIN), "{said}");
    stage.admit(&key).await?;
    assert!(!stage.directory.join("ada_spare_privk.pem").exists(), "such a file could replace the token's key");
    stage.propose_and_vote().await?;

    // Renewing the member's certificate normally keeps the signing key. Renewing it with a spare key replaces the
    // signing key, and here the spare key and the new key are both in the PKCS #11 token.
    let at = |object: &str| key.replace("object=ada", &format!("object={object}"));
    std::fs::write(stage.directory.join("contract.json"), "{}")?;
    stage.run(&["member", "renew"])?;
    stage.run(&["contract", "create", "of-ada", "--file", "contract.json", "--allow-unreviewed"])?;
    stage.run(&["member", "spare-key", "--key", &at("spare")])?;
    stage.run(&["member", "renew", "--spare-key", &at("spare"), "--key", &at("later")])?;
    stage.run(&["contract", "create", "of-ada-too", "--file", "contract.json", "--allow-unreviewed"])?;

    // Without `--key`, the renewal writes the new key to a file instead of the token. The member may not expect that,
    // so the command must say so.
    stage.set_passphrase("correct horse")?;
    let renewed = stage.try_run(&["member", "renew", "--spare-key", &at("spare"), "--passphrase"])?;
    assert!(
        renewed.code == 0 && renewed.stderr.contains("unlike the old key, the new key is stored in a file"),
        "{renewed:?}"
    );
    stage.run(&["member", "renew", "--key", &at("later")])?;
    stage.run(&["contract", "create", "of-ada-again", "--file", "contract.json", "--allow-unreviewed"])?;

    // Generate a new certificate for the existing key.
    std::fs::remove_file(stage.directory.join("ada_cert.pem"))?;
    stage.run(&["member", "keygen", "ada", "--key", &key])?;

    std::fs::write(stage.directory.join("pin"), "1111")?;
    let said = stage.expect_failure(&["proposal", "list"], "the PIN for token \"cgs\" is incorrect")?;
    assert!(!said.contains("1111"), "{said}");
    std::fs::remove_dir_all(stage.directory.join("keys"))?;
    assert!(!has_plain_key(&stage.directory)?);
    Ok(())
}
