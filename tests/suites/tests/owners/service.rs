//! A service whose contract is ready for grants that name an owner's key service and storage.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use simulated_guest::{Chip, Claims};
use suites::secrets::{LedgerSecrets, RecoveryShareSet};
use suites::{
    Api, Consortium, KeyFolder, Node, Result, Settings, action, cgs_binary, evidence, run_accepting, scratch,
};

use crate::sidecar::place::Sidecar;

pub const CONTRACT: &str = "trial";
/// The byte that fills the launch measurement of the software that the owners expect.
pub const APPROVED: u8 = 0xa1;
/// The same for other software, which the contract's policy also admits.
pub const OTHER: u8 = 0xb2;

const MEMBERS: [&str; 3] = ["ada", "birch", "cedar"];
const SECRET_LIMIT: u64 = 1000;

/// An open service with the members Ada, Birch and Cedar, who are all parties to [`CONTRACT`].
pub struct Service {
    pub node: Node,
    pub directory: PathBuf,
    consortium: Consortium,
    keys: KeyFolder,
}

impl Service {
    pub async fn start(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::with_share_holders(&directory.join("keys"), MEMBERS.len())?;
        for (index, name) in MEMBERS.iter().enumerate() {
            let data = json!({"identifier": name}).to_string();
            fs::write(keys.path().join(format!("member{index}_data.json")), data)?;
        }
        let settings = Settings { recovery_threshold: 3, ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        node.start().await?;
        let consortium = Consortium::from_keys(&keys)?;
        consortium.activate_and_open(&node).await?;
        let service = Self { node, directory, consortium, keys };
        service.agree().await?;
        for name in MEMBERS {
            service.log_in(name, name)?;
        }
        Ok(service)
    }

    async fn agree(&self) -> Result<()> {
        let api = self.api()?;
        let path = format!("/app/contracts/{CONTRACT}");
        // The limit on tokens is too low for any test, so the tests fail if an owner's tokens count against it.
        let limits = json!([{"kind": "secret", "most": SECRET_LIMIT}, {"kind": "token", "most": 1}]);
        let draft = json!({"data": "readmissions by ward", "terms": {"limits": limits}});
        api.put(&path, &draft).await?.expect_status(200)?;
        let contract = api.post(&path).await?.expect_status(200)?.json()?;
        let claims = json!({"x-ms-sevsnpvm-launchmeasurement": [measurement(APPROVED), measurement(OTHER)]});
        let policy = json!({"contractId": CONTRACT, "type": "add", "claims": claims});
        let actions = [
            action("set_contract", &json!({"contractId": CONTRACT, "contract": contract})),
            action("set_clean_room_policy", &policy),
        ];
        self.consortium.pass(&api, &actions).await?;
        let actions = [
            action("enable_oidc_issuer", &json!({"kid": "tokens"})),
            action("set_oidc_issuer_url", &json!({"issuer_url": self.issuer()})),
        ];
        self.consortium.pass(&api, &actions).await?;
        api.post("/app/oidc/generateSigningKey").await?.expect_status(200)?;
        Ok(())
    }

    /// Creates the directory `home`, with a profile that acts as `member`.
    pub fn log_in(&self, home: &str, member: &str) -> Result<()> {
        let member = &self.consortium.members[index_of(member)];
        fs::create_dir_all(self.home(home))?;
        let login = self.node.log_in(&self.home(home).join("profiles"), home, member, &[])?;
        login.expect_success("cgs login").map(drop)
    }

    pub fn issuer(&self) -> String {
        format!("{}/app/oidc", self.node.url())
    }

    pub fn member_id(&self, member: &str) -> &str {
        &self.consortium.members[index_of(member)].id
    }

    pub fn home(&self, member: &str) -> PathBuf {
        self.directory.join(member)
    }

    /// Returns the `cgs` command, to be run in a member's directory and without any credentials from the environment.
    pub fn command(&self, member: &str) -> Command {
        let home = self.home(member);
        let mut command = Command::new(cgs_binary());
        command.env_clear().current_dir(&home).env("HOME", &home);
        command.env("CGS_PROFILE_DIR", home.join("profiles"));
        command.envs(std::env::vars().filter(|(name, _)| name.starts_with("AWS_LC_")));
        command
    }

    /// Runs a `cgs` command that must succeed, and returns its output.
    pub fn cgs(&self, member: &str, arguments: &[&str]) -> Result<String> {
        run_accepting(self.command(member).args(arguments))?.expect_success(&arguments.join(" "))
    }

    /// Like [`Self::cgs`], for arguments without spaces.
    pub fn run_line(&self, member: &str, line: &str) -> Result<String> {
        self.cgs(member, &line.split_whitespace().collect::<Vec<_>>())
    }

    pub async fn set_issuer(&self, url: &str) -> Result<()> {
        let actions = [action("set_oidc_issuer_url", &json!({"issuer_url": url}))];
        self.consortium.pass(&self.api()?, &actions).await?;
        Ok(())
    }

    /// Starts a sidecar whose evidence comes from a simulated processor, and reports the measurement of `software`.
    pub fn start_room(&self, name: &str, software: u8, more: &[&str]) -> Result<Sidecar> {
        // Keep the sample's key pair, because generating an RSA key is slow.
        let mut canned: Value = serde_json::from_slice(&fs::read(evidence().join("attestation.json"))?)?;
        let key = canned["publicKey"].as_str().ok_or("the sample has no key")?;
        let claims = Claims { measurement: [software; 48], ..Claims::default() };
        let chip = Chip::new()?;
        let report = chip.report(&claims, &attestation::report_data_of(key.as_bytes(), None))?;
        canned["report"]["snpCACI"] =
            json!({"attestation": STANDARD.encode(report), "platformCertificates": STANDARD.encode(chip.chain())});
        let file = self.directory.join(format!("{name}.json")).display().to_string();
        fs::write(&file, canned.to_string())?;
        let arguments = [&["--contract", CONTRACT, "--attestation-report", &file], more].concat();
        Sidecar::spawn_with(&self.node, name, &arguments, &[("CGS_LOG", "debug")])?.ready()
    }

    /// Returns the contract's committed release records, oldest first.
    pub async fn releases(&self) -> Result<Vec<Value>> {
        let listed = self.api()?.get(&format!("/app/contracts/{CONTRACT}/releases")).await?;
        let mut listed = listed.expect_status(200)?.json()?;
        assert!(listed["nextLink"].is_null(), "the releases fill more than one page");
        Ok(serde_json::from_value(listed["value"].take())?)
    }

    /// Returns the data sets that the parties have granted.
    pub async fn inputs(&self) -> Result<Vec<Value>> {
        let listed = self.api()?.get(&format!("/app/contracts/{CONTRACT}/inputs")).await?;
        Ok(serde_json::from_value(listed.expect_status(200)?.json()?["value"].take())?)
    }

    /// Returns the number of releases that have been charged to the contract's limit on secrets.
    pub async fn charged(&self) -> Result<u64> {
        let terms = self.api()?.get(&format!("/app/contracts/{CONTRACT}/terms")).await?;
        let terms = terms.expect_status(200)?.json()?;
        assert_eq!(terms["left"][1], 1, "an owner's token was charged: {terms}");
        Ok(SECRET_LIMIT - terms["left"][0].as_u64().ok_or("the terms have no limit")?)
    }

    /// Returns the public and private part of every transaction, decrypted with the shares of all members.
    pub fn decrypted_ledger(&self) -> Result<String> {
        let entries = self.node.read_ledger()?;
        let issued = RecoveryShareSet::last(&entries)?;
        let shares = self
            .consortium
            .members
            .iter()
            .enumerate()
            .map(|(index, member)| issued.share(&member.id, &fs::read_to_string(self.keys.share_key_file(index))?));
        let latest = issued.unwrap(&shares.collect::<Result<Vec<_>>>()?)?;
        let secrets = LedgerSecrets::from_latest(&entries, latest)?;
        let mut bytes = Vec::new();
        for entry in &entries {
            bytes.extend(&entry.public);
            bytes.extend(secrets.open(entry)?);
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Asserts that the decrypted ledger contains none of these data keys, either as text or in base64.
    pub fn assert_ledger_lacks(&self, keys: &[&str]) -> Result<()> {
        let ledger = self.decrypted_ledger()?;
        for key in keys {
            // A key's encoding depends on its offset in the encoded text, modulo three.
            let encodings = [0, 1, 2].map(|offset| STANDARD.encode(&key[offset..offset + 60]));
            assert!(!ledger.contains(key), "the ledger contains a data key");
            assert!(
                !encodings.iter().any(|encoded| ledger.contains(encoded)),
                "the ledger contains an encoded data key"
            );
        }
        Ok(())
    }

    pub fn api(&self) -> Result<Api> {
        self.node.api(Some(self.consortium.first()))
    }
}

pub fn measurement(software: u8) -> String {
    hex::encode([software; 48])
}

fn index_of(member: &str) -> usize {
    MEMBERS.iter().position(|name| *name == member).expect("a member's name")
}
