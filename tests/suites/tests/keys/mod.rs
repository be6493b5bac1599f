//! Tests for members whose signing key is in a PKCS #11 token, a key vault or a passphrase-protected file.

mod token;
mod vault;

use std::path::{Path, PathBuf};
use std::process::Command;
use test_support::review::approval;

use serde_json::{Value, json};
use suites::{Consortium, Node, ProgramOutput, Result, action, cgs_binary, open_service, run, run_accepting};

/// A three-member service, plus a fourth member whose key is under test.
struct KeyFixture {
    directory: PathBuf,
    node: Node,
    consortium: Consortium,
    /// Environment variables for the member's commands.
    environment: Vec<(&'static str, String)>,
}

impl KeyFixture {
    async fn set_up(name: &str) -> Result<Self> {
        let (directory, node, consortium) = open_service(name).await?;
        Ok(Self { directory, node, consortium, environment: Vec::new() })
    }

    /// Sets the passphrase that all subsequent commands use.
    fn set_passphrase(&mut self, text: &str) -> Result<()> {
        std::fs::write(self.directory.join("passphrase"), text)?;
        self.environment = vec![("CGS_PASSPHRASE_FILE", self.path("passphrase"))];
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// Runs a `cgs` command as the member, without checking its exit code.
    fn try_run(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        let mut command = Command::new(cgs_binary());
        command.args(["--profile-dir", &self.path("profiles")]).args(arguments).current_dir(&self.directory);
        run_accepting(command.envs(self.environment.iter().map(|(name, value)| (name, value))))
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        self.try_run(arguments)?.expect_success(&arguments.join(" "))
    }

    fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&[arguments, &["--output", "json"]].concat())?)?)
    }

    /// Runs a command that must fail with `text` in its error message, and returns the complete output.
    fn expect_failure(&self, arguments: &[&str], text: &str) -> Result<String> {
        let finished = self.try_run(arguments)?;
        assert!(finished.code != 0 && finished.stderr.contains(text), "{text:?}: {finished:?}");
        Ok(finished.stdout + &finished.stderr)
    }

    fn log_in(&self, profile: &str, identity: &[&str]) -> Result<String> {
        let service = self.node.service_certificate().display().to_string();
        let url = self.node.url();
        self.run(&[&["login", profile, "--url", &url, "--service-cert", &service][..], identity].concat())
    }

    /// Has the other members vote to add the member whose certificate is `ada_cert.pem`, then logs it in. The new
    /// member receives a recovery share if it has an encryption key.
    async fn admit(&self, key: &str) -> Result<()> {
        let certificate = std::fs::read_to_string(self.directory.join("ada_cert.pem"))?;
        let mut member = json!({"cert": certificate, "member_data": {"identifier": "ada"}});
        if let Ok(share_key) = std::fs::read_to_string(self.directory.join("ada_enc_pubk.pem")) {
            member["encryption_pub_key"] = share_key.into();
        }
        self.consortium.pass(&self.node.api(None)?, &[action("set_member", &member)]).await?;
        self.log_in("ada", &["--member-cert", "ada_cert.pem", "--member-key", key])?;
        // A node on the virtual platform cannot attest its software, so verification fails.
        assert_eq!(self.try_run(&["service", "verify"])?.code, 12);
        self.run(&["member", "activate"])?;
        Ok(())
    }

    /// Proposes and votes as the member under test. Its vote is required because the proposals need unanimous approval.
    async fn propose_and_vote(&self) -> Result<()> {
        let api = self.node.api(None)?;
        let proposed = self.json(&["signing", "enable", "--vote"])?;
        let proposal = &proposed["proposal"];
        assert_eq!(proposal["proposalState"], "Open", "{proposed:#}");
        let id = proposal["proposalId"].as_str().ok_or("no id")?;
        let mut state = Value::Null;
        for member in 0..3 {
            state = self.consortium.accept(&api, member, id).await?.json()?;
        }
        assert_eq!(state["proposalState"], "Accepted", "{state:#}");

        let state = self
            .consortium
            .propose(&api, 0, &[action("enable_oidc_issuer", &json!({"kid": "first"}))])
            .await?
            .json()?;
        let id = state["proposalId"].as_str().ok_or("no id")?;
        for member in 0..3 {
            let state = self.consortium.accept(&api, member, id).await?.json()?;
            assert_eq!(state["proposalState"], "Open", "{state:#}");
        }
        let said = self.run(&approval(&self.run(&["review", id])?))?;
        assert!(said.contains("is Accepted"), "{said}");
        self.node.verify_ledger()?.expect_success("cgs ledger verify")?;
        Ok(())
    }
}

/// Returns whether any file under `directory` contains an unencrypted private key.
fn has_plain_key(directory: &Path) -> Result<bool> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let found = match path.is_dir() {
            true => has_plain_key(&path)?,
            false => std::fs::read(&path)?.windows(17).any(|window| window == b"BEGIN PRIVATE KEY"),
        };
        if found {
            return Ok(true);
        }
    }
    Ok(false)
}

#[tokio::test]
async fn encrypted_key_file_requires_passphrase() -> Result<()> {
    let mut stage = KeyFixture::set_up("keys-passphrase").await?;
    stage.expect_failure(&["member", "keygen", "ada", "--passphrase"], "CGS_PASSPHRASE_FILE")?;
    stage.set_passphrase("correct horse\n")?;
    stage.run(&["member", "keygen", "ada", "--passphrase", "--encryption-key"])?;
    stage.admit("ada_privk.pem").await?;
    stage.propose_and_vote().await?;

    stage.set_passphrase("wrong horse\n")?;
    stage.expect_failure(&["proposal", "list"], "wrong passphrase")?;
    stage.environment.clear();
    stage.expect_failure(&["proposal", "list"], "protected by a passphrase")?;
    // Other programs cannot open the key files without the passphrase either.
    for file in ["ada_privk.pem", "ada_enc_privk.pem"] {
        let open = |passphrase: &str| {
            let mut openssl = Command::new("openssl");
            let secret = format!("pass:{passphrase}");
            run(openssl.args(["pkey", "-noout", "-in", &stage.path(file), "-passin", &secret]))
        };
        open("correct horse")?.expect_success("openssl pkey")?;
        assert_ne!(open("wrong horse")?.code, 0);
    }
    std::fs::remove_dir_all(stage.directory.join("keys"))?;
    assert!(!has_plain_key(&stage.directory)?);
    Ok(())
}
