//! A strict service in a simulated guest, whose members use the command line.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use attestation::snp::Family;
use serde_json::{Value, json};
use suites::{Node, ProgramOutput, Result, Settings, action, audit_report, run, wary_cgs};

use crate::attested::image::{Image, copy_independent_audit};
use crate::platforms::host::Host;
use crate::rekey::founded::{Founded, RecoveryKey};

/// Indexes of the images. The members trust the first two.
pub const OLD: usize = 0;
pub const NEW: usize = 1;
pub const UNTRUSTED: usize = 2;

/// The oldest firmware of Genoa that meets the baseline, and the same with the previous microcode.
pub const AT_BASELINE: [u8; 8] = [7, 0, 0, 0, 0, 0, 0x1e, 0x5b];
pub const BELOW_BASELINE: [u8; 8] = [7, 0, 0, 0, 0, 0, 0x1e, 0x5a];

pub struct StrictService<'a> {
    pub host: &'a Host,
    pub service: Founded,
    pub images: Vec<Image>,
    pub founder_key: RecoveryKey,
}

impl<'a> StrictService<'a> {
    /// Founds and opens a service on the image [`OLD`], with the founder as its only member.
    pub async fn found(host: &'a Host) -> Result<Self> {
        Self::found_on(host, Family::Genoa).await
    }

    pub async fn found_on(host: &'a Host, family: Family) -> Result<Self> {
        host.chip.set_family(family)?;
        let create = |version| Image::create(&host.directory, version);
        let mut images = ["1.0.0", "2.0.0", "6.6.6"].into_iter().map(create).collect::<Result<Vec<_>>>()?;
        let key = RecoveryKey::generate()?;
        let service =
            Founded::start_in(host.directory.clone(), &key, launcher(host, &images[OLD]), "witnessed").await?;
        service.consortium.open(&service.node).await?;
        for image in &mut images {
            image.list_binary_of(&service.node).await?;
        }
        copy_independent_audit(&host.directory.join("audit"), family)?;
        let strict = Self { host, service, images, founder_key: key };
        strict.set_up_last_member(&strict.founder_key)?;
        Ok(strict)
    }

    pub async fn add_member(&mut self) -> Result<()> {
        let key = RecoveryKey::generate()?;
        self.service.join(&key).await?;
        self.set_up_last_member(&key)
    }

    fn set_up_last_member(&self, key: &RecoveryKey) -> Result<()> {
        let index = self.service.consortium.members.len() - 1;
        let name = &self.service.consortium.members[index].name;
        fs::write(self.host.directory.join(format!("{name}_enc_privk.pem")), &key.private)?;
        self.log_in(name, index, &[OLD, NEW])
    }

    /// Creates a profile that trusts `images`. Each profile has its own directory.
    pub fn log_in(&self, profile: &str, member: usize, images: &[usize]) -> Result<()> {
        self.log_in_only(profile, member, images)?;
        // A profile learns the members with its first request.
        self.cgs(profile, &["member", "list"])?.expect_success("cgs member list").map(drop)
    }

    /// Replaces each member's profile with one that trusts `images`.
    pub fn trust_only(&self, images: &[usize]) -> Result<()> {
        for (index, member) in self.service.consortium.members.iter().enumerate() {
            fs::remove_dir_all(self.profiles(&member.name))?;
            self.log_in(&member.name, index, images)?;
            self.member(index, &["member", "confirm-restart", "--only-profile"])?;
        }
        Ok(())
    }

    /// Like [`Self::log_in`], but the profile learns nothing about the service.
    pub fn log_in_only(&self, profile: &str, member: usize, images: &[usize]) -> Result<()> {
        let options = self.options(images);
        let member = &self.service.consortium.members[member];
        let login = self.service.node.log_in(&self.profiles(profile), profile, member, &options)?;
        login.expect_success("cgs login").map(drop)
    }

    pub fn profiles(&self, profile: &str) -> PathBuf {
        self.host.directory.join("profiles").join(profile)
    }

    pub fn cgs(&self, profile: &str, arguments: &[&str]) -> Result<ProgramOutput> {
        wary_cgs(&self.profiles(profile), arguments)
    }

    /// Runs a command that must succeed in a member's profile, and returns its output.
    pub fn member(&self, index: usize, arguments: &[&str]) -> Result<String> {
        let output = self.cgs(&self.service.consortium.members[index].name, arguments)?;
        assert_eq!(output.code, 0, "{arguments:?}: {output:?}");
        Ok(output.stdout)
    }

    /// Stops and starts the node.
    pub async fn reboot(&mut self) -> Result<()> {
        self.service.node.kill()?;
        self.service.node.start().await
    }

    /// Runs a command in every member's profile at the same time, and requires it to succeed.
    pub fn everyone(&self, arguments: &[&str]) -> Result<()> {
        std::thread::scope(|scope| {
            let profiles = self.service.consortium.members.iter().map(|member| self.profiles(&member.name));
            let run = |profiles: PathBuf| {
                scope.spawn(move || wary_cgs(&profiles, arguments)?.expect_success(&arguments.join(" ")))
            };
            let running: Vec<_> = profiles.map(run).collect();
            running.into_iter().try_for_each(|thread| thread.join().unwrap().map(drop))
        })
    }

    pub fn launcher(&self, image: usize) -> Vec<OsString> {
        launcher(self.host, &self.images[image])
    }

    pub fn address(&self) -> String {
        self.service.node.url().replace("https://", "")
    }

    pub async fn admit(&self, image: usize) -> Result<()> {
        let measurement = json!({"measurement": self.images[image].measurement});
        self.service.pass(&[action("add_snp_measurement", &measurement)]).await
    }

    /// Prepares a node that boots `image` and contacts the service.
    pub fn newcomer(&mut self, image: usize, successor: bool) -> Result<Node> {
        let directory = self.host.directory.join(self.service.unique("node"));
        let settings = Settings { successor, ..Settings::on_free_port()? };
        let mut node = self.service.node.prepare_newcomer(&directory, settings)?;
        node.set_launcher(self.launcher(image));
        Ok(node)
    }

    /// Starts a node with another program than the service's, and waits until it has made its offer.
    pub fn successor(&mut self, image: usize) -> Result<Node> {
        let mut node = self.newcomer(image, false)?;
        node.spawn()?;
        node.wait_for_log("waits as a successor")?;
        Ok(node)
    }

    /// Hands the service over to `image`, and returns the previous node.
    pub async fn hand_over(&mut self, image: usize) -> Result<Node> {
        self.admit(image).await?;
        let successor = self.successor(image)?;
        self.everyone(&["member", "rehearse"])?;
        self.everyone(&["node", "replace", &self.address()])?;
        Ok(std::mem::replace(&mut self.service.node, successor))
    }

    /// Kills the node, and prepares a node that recovers its ledger through `launcher`.
    pub fn recovering_node(&mut self, launcher: Vec<OsString>) -> Result<Node> {
        let name = self.service.unique("recovered");
        let directory = self.service.directory.join(name);
        let lost = &mut self.service.node;
        lost.kill()?;
        let settings = Settings { port: lost.port(), ..Settings::on_free_port()? };
        let mut node = Node::for_recovery(&directory, &lost.ledger(), &lost.identity()?, settings)?;
        node.set_launcher(launcher);
        Ok(node)
    }

    /// Returns the exit code and the report of `cgs service verify`.
    pub fn verify(&self, profile: &str) -> Result<(i32, Value)> {
        report(&self.cgs(profile, &["service", "verify", "--output", "json"])?)
    }

    /// Returns the exit codes and reports of both audits, for an auditor that trusts `images`.
    pub fn audit(&self, ledger: &Path, certificate: &Path, images: &[usize]) -> Result<[(i32, Value); 2]> {
        let options = self.options(images);
        let own = audit_report(ledger, certificate, &[&options[..], &["--output", "json"]].concat())?;
        let independent = self.recompute(ledger, &[&options[..], &["--json"]].concat())?;
        Ok([report(&own)?, report(&independent)?])
    }

    /// Runs the independent audit.
    pub fn recompute(&self, ledger: &Path, options: &[&str]) -> Result<ProgramOutput> {
        let program = self.host.directory.join("audit/recompute.mjs");
        run(Command::new("node").arg(program).arg(ledger).args(options))
    }

    /// Asserts that a new profile and both audits, all of which trust `images`, report this custody for each key.
    pub fn assert_keys(&mut self, images: &[usize], expected: &[&str]) -> Result<()> {
        let profile = self.service.unique("newcomer");
        self.log_in(&profile, 0, images)?;
        let (code, verified) = self.verify(&profile)?;
        let is_proven = expected.iter().all(|custody| *custody == "bound");
        assert_eq!(key_custody(&verified), expected, "{verified}");
        assert_eq!(code, if is_proven { 0 } else { 12 }, "{verified}");
        let findings = verified["findings"].to_string();
        for limit in ["physical access", "AMD-SB-3034", "copy of the service", "second machine", "Spark"] {
            assert!(findings.contains(limit), "{limit}: {findings}");
        }
        let node = &self.service.node;
        for (code, report) in
            node.run_while_suspended(|| self.audit(&node.ledger(), &node.service_certificate(), images))?
        {
            assert_eq!((code, key_custody(&report)), (0, expected.to_vec()), "{report}");
        }
        Ok(())
    }

    pub fn options(&self, images: &[usize]) -> Vec<&str> {
        images.iter().flat_map(|image| self.images[*image].options()).collect()
    }
}

pub fn key_custody(report: &Value) -> Vec<&str> {
    let keys = report["custody"]["keys"].as_array().into_iter().flatten();
    keys.filter_map(|key| key["custody"].as_str()).collect()
}

fn report(output: &ProgramOutput) -> Result<(i32, Value)> {
    let report = serde_json::from_str(&output.stdout).map_err(|why| format!("{why}: {output:?}"))?;
    Ok((output.code, report))
}

fn launcher(host: &Host, image: &Image) -> Vec<OsString> {
    host.launcher(&format!("kvm --certificates chain --measurement {}", image.measurement))
}
