//! A runner, a query engine, an agent and a sidecar that nobody restarts.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use suites::{Agent, ChildGuard, Node, Result, Settings, cgs_binary, repository, run, wait_for_text};

use super::anchors::{assert_released, save_anchor, start_room};
use super::handover::deposit_for_parties;
use super::strict_service::{NEW, OLD, StrictService};
use super::upgrade::upgrade;
use crate::platforms::host::{is_isolated, isolated_for_jobs};
use crate::platforms::joining::wait_for;
use crate::rekey::founded::{Founded, RecoveryKey};

/// The founder's runner and query engine, each with a contract and something approved to run.
struct Workloads {
    directory: PathBuf,
    profiles: PathBuf,
    rooms: Vec<ChildGuard>,
}

impl Workloads {
    fn start(directory: &Path, profiles: PathBuf, owner: &str) -> Result<Self> {
        let directory = directory.join("workloads");
        fs::create_dir(&directory)?;
        let rows: Vec<String> = (0..3000).map(|number| format!("p{number},heart")).collect();
        fs::write(directory.join("patients.csv"), format!("patient,ward\n{}\n", rows.join("\n")))?;
        fs::write(directory.join("count.sql"), "SELECT count(*) AS n FROM patients")?;
        fs::write(directory.join("study.md"), "Only totals leave the clean room.")?;
        let mut workloads = Self { directory, profiles, rooms: Vec::new() };
        for (purpose, options) in [("jobs", ""), ("queries", "--person patient --publish-values")] {
            workloads.run(&format!(
                "contract propose {purpose} --file study.md --for {purpose} --owner {owner} --host-here --vote"
            ))?;
            workloads.run(&format!("data provide {purpose} patients.csv --allow-trusted-host {options}"))?;
            let log = File::create(workloads.directory.join(format!("{purpose}.log")))?;
            let mut room = workloads.command(&format!("room run {purpose}"));
            workloads.rooms.push(ChildGuard(room.stdout(log.try_clone()?).stderr(log).spawn()?));
            // The first start installs libraries, which can take minutes on a busy machine.
            let is_ready = (0..10).any(|_| wait_for_text(|| workloads.log(purpose), "ready for").is_ok());
            assert!(is_ready, "{}", workloads.log(purpose));
        }
        workloads.run("job propose jobs count.sql --runs 12 --vote")?;
        workloads.run("query propose queries count.sql --vote")?;
        Ok(workloads)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(cgs_binary());
        command.arg("--profile-dir").arg(&self.profiles).args(line.split_whitespace());
        command.current_dir(&self.directory).stdin(Stdio::null());
        let sandbox = PathBuf::from(std::env::var_os("CGS_BWRAP").unwrap_or_default()).with_file_name("");
        command.env("PATH", format!("{}:{}", std::env::var("PATH").unwrap(), sandbox.display()));
        // The Python tests install into `target/data` under a lock that cgs does not take.
        command.env("XDG_DATA_HOME", repository().join("target/continuity-data"));
        command
    }

    fn run(&self, line: &str) -> Result<String> {
        let output = run(&mut self.command(line))?;
        assert_eq!(output.code, 0, "{line}: {output:?}\n{}\n{}", self.log("jobs"), self.log("queries"));
        Ok(output.stdout + &output.stderr)
    }

    fn log(&self, contract: &str) -> String {
        fs::read_to_string(self.directory.join(format!("{contract}.log"))).unwrap_or_default()
    }

    /// Approves a handover or a recovery for the founder's locked tables.
    fn approve_change(&self) -> Result<()> {
        self.run("consent give jobs")?;
        self.run("consent give queries").map(drop)
    }

    fn assert_serve(&mut self) -> Result<()> {
        let job = self.run("job run jobs count --review")?;
        assert!(job.contains("3000"), "{job}");
        let answer = self.run("query run queries count --again --review")?;
        assert!(answer.contains('±'), "{answer}");
        assert!(self.rooms.iter_mut().all(|room| matches!(room.0.try_wait(), Ok(None))));
        Ok(())
    }
}

/// Makes cgs install the workloads' libraries, which it cannot download in the test's network namespace.
fn install_libraries() -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let service = Founded::open("continuity-libraries", &RecoveryKey::generate()?).await?;
        let profiles = service.directory.join("profiles");
        service.node.log_in(&profiles, "founder", service.consortium.first(), &[])?.expect_success("cgs login")?;
        let mut verify = Command::new(cgs_binary());
        verify.arg("--profile-dir").arg(&profiles).args(["service", "verify", "--accept", "virtual-platform"]);
        run(&mut verify)?.expect_success("cgs service verify")?;
        Workloads::start(&service.directory, profiles, &service.consortium.first().id).map(drop)
    })
}

/// Reboots the node. The founder and the second member's agent confirm that, while the third member is away.
async fn reboot(strict: &mut StrictService<'_>) -> Result<()> {
    strict.reboot().await?;
    strict.member(0, &["member", "confirm-restart"])?;
    wait_for(&strict.service.node, async || {
        let status = strict.service.get("/node/service/resume").await.ok()?;
        (status["resume"]["absent"].as_array()?.len() == 1).then_some(())
    })
    .await;
    Ok(())
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse, bubblewrap, a working job sandbox"]
fn d149_clean_rooms_and_agents_outlive_a_reboot_a_handover_and_a_recovery() -> Result<()> {
    if !is_isolated() {
        install_libraries()?;
    }
    isolated_for_jobs(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let key = deposit_for_parties(&strict, "c").await?;
        strict.add_member().await?;
        strict.trust_only(&[OLD])?;
        let mut workloads =
            Workloads::start(&host.directory, strict.profiles("founder"), &strict.service.consortium.first().id)?;
        let name = strict.service.consortium.members[1].name.clone();
        let profiles = strict.profiles(&name);
        let options = ["--profile-dir", profiles.to_str().unwrap(), "--profile", &name, "--watch-interval", "5"];
        let agent = Agent::start(&host.directory.join("agent"), &options, &[])?;
        let anchor = save_anchor(&mut strict)?;
        let sidecar = start_room(&host, &strict.service.node, &anchor)?;
        assert_released(&sidecar, &key);
        let assert_all_work = |first: &Node, workloads: &mut Workloads| {
            assert_released(&sidecar, &key);
            assert_released(&start_room(&host, first, &anchor)?, &key);
            workloads.assert_serve()
        };

        reboot(&mut strict).await?;
        assert_all_work(&strict.service.node, &mut workloads)?;

        strict.member(2, &["member", "confirm-restart"])?;
        strict.member(1, &["member", "renew"])?;
        wait_for(&strict.service.node, async || agent.ask("GET", "/contracts", None).ok()?.expect_status(200).ok())
            .await;
        let first = upgrade(&mut strict, &[])?;
        strict.member(2, &["member", "list"])?;
        workloads.approve_change()?;
        let backup = strict.service.copy_disk()?;
        reboot(&mut strict).await?;
        assert_all_work(&first, &mut workloads)?;

        // The backup lacks a restart, runs and key releases that the agent and all clean rooms have seen.
        let lost = &mut strict.service.node;
        lost.kill()?;
        let settings = Settings { port: lost.port(), ..Settings::on_free_port()? };
        *lost = Node::for_recovery(&host.directory.join("recovered"), &backup.ledger(), &lost.identity()?, settings)?;
        strict.service.node.set_launcher(strict.launcher(NEW));
        strict.service.node.start().await?;
        strict.everyone(&["member", "recover", "--accept-rollback"])?;
        // The first command shows the loss that the second accepts.
        workloads.run("review")?;
        workloads.run("review --accept-rollback")?;
        strict.everyone(&["member", "review"])?;
        strict.everyone(&["member", "confirm"])?;
        workloads.approve_change()?;
        reboot(&mut strict).await?;
        assert_all_work(&first, &mut workloads)?;
        strict.assert_keys(&[OLD, NEW], &["bound", "bound", "bound"])
    })
}
