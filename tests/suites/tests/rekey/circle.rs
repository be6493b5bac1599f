//! A test consortium whose members hold recovery shares.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};
use suites::chunks::Entry;
use suites::secrets::{LedgerSecrets, RecoveryShareSet, Share};
use suites::{Api, Consortium, Member, Node, Result, Settings, action, read_ledger_with_ccf, run_with_ccf, scratch};

/// Index of the recovery owner, whose share is the complete secret.
pub(crate) const OWNER: usize = 3;

/// A service with one recovery owner and three members that each hold one share.
pub(crate) struct RecoveryConsortium {
    pub(crate) consortium: Consortium,
    /// Private encryption keys, keyed by member ID.
    pub(crate) keys: BTreeMap<String, String>,
    pub(crate) node: Node,
}

impl RecoveryConsortium {
    /// Starts a new service with a recovery threshold of two.
    pub(crate) async fn start(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let mut members = Vec::new();
        let mut keys = BTreeMap::new();
        let mut given = Vec::new();
        for number in 0..=OWNER {
            let name = format!("member{number}");
            let member = Member::create(&directory, &name)?;
            let (public, private) = crypto::wrap::generate_rsa_pair()?;
            let file = directory.join(format!("{name}_enc_pubk.pem"));
            std::fs::write(&file, public)?;
            let role = if number == OWNER { "Owner" } else { "Participant" };
            given.push(json!({
                "certificate_file": member.certificate_file,
                "encryption_public_key_file": file,
                "recovery_role": role,
            }));
            keys.insert(member.id.clone(), private.to_string());
            members.push(member);
        }
        let mut node = Node::prepare(&directory.join("node"), &directory, Settings::on_free_port()?)?;
        let file = node.directory().join("node.json");
        let mut config: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        config["command"]["start"]["members"] = given.into();
        config["command"]["start"]["service_configuration"]["recovery_threshold"] = 2.into();
        std::fs::write(&file, config.to_string())?;
        node.start().await?;
        Ok(Self { consortium: Consortium { members }, keys, node })
    }

    /// Like [`Self::start`], but also opens the service.
    pub(crate) async fn open(name: &str) -> Result<Self> {
        let circle = Self::start(name).await?;
        circle.consortium.activate_and_open(&circle.node).await?;
        Ok(circle)
    }

    pub(crate) fn id(&self, number: usize) -> &str {
        &self.consortium.members[number].id
    }

    pub(crate) fn api(&self) -> Result<Api> {
        self.node.api(None)
    }

    /// Submits a proposal with a single action, and votes until it is accepted.
    pub(crate) async fn pass(&self, name: &str, arguments: Value) -> Result<()> {
        self.consortium.pass(&self.api()?, &[action(name, &arguments)]).await.map(|_| ())
    }

    pub(crate) async fn write(&self, id: &str) -> Result<String> {
        let api = self.node.api(Some(self.consortium.first()))?;
        let answer = api.put(&format!("/app/contracts/{id}"), &json!({"data": {"id": id}})).await?;
        Ok(answer.expect_status(200)?.transaction.ok_or("an answer without its transaction id")?)
    }

    pub(crate) async fn restart(&mut self) -> Result<()> {
        self.node.kill()?;
        self.node.start().await
    }

    pub(crate) fn entries(&self) -> Result<Vec<Entry>> {
        self.node.read_ledger()
    }

    pub(crate) fn share(&self, issued: &RecoveryShareSet, number: usize) -> Result<Share> {
        issued.share(self.id(number), &self.keys[self.id(number)])
    }

    /// Unwraps the ledger secret of a share set with the recovery owner's share.
    pub(crate) fn unwrap_as_owner(&self, issued: &RecoveryShareSet) -> Result<[u8; 32]> {
        issued.unwrap(&[self.share(issued, OWNER)?])
    }

    /// Decrypts the whole ledger as the recovery owner, and checks that no (key, IV) pair is used twice.
    pub(crate) fn read_all(&self) -> Result<(Vec<Entry>, LedgerSecrets)> {
        let entries = self.entries()?;
        let secrets = LedgerSecrets::from_latest(&entries, self.unwrap_as_owner(&RecoveryShareSet::last(&entries)?)?)?;
        let mut used = BTreeSet::new();
        for entry in &entries {
            secrets.open(entry)?;
            assert!(used.insert((secrets.for_seqno(entry.seqno)?, entry.iv)), "{} repeats an IV", entry.id());
            let evidence = crypto::sha256(secrets.commit_evidence(entry)?.as_bytes());
            assert_eq!(entry.commit_evidence_digest(), Some(evidence), "{}", entry.id());
        }
        let distinct: BTreeSet<_> = secrets.all().collect();
        assert_eq!(distinct.len(), secrets.count(), "a secret came back");
        Ok((entries, secrets))
    }

    /// Verifies the ledger with CCF's tools.
    pub(crate) fn check_with_python(&self) -> Result<()> {
        for finished in run_with_ccf("ledger.py", &[&self.node.ledger(), Path::new("--secret-chain")])? {
            finished.expect_success("ledger.py")?;
        }
        read_ledger_with_ccf(&self.node.ledger())?;
        self.node.verify_ledger()?.expect_success("cgs ledger verify")?;
        Ok(())
    }
}
