//! A simulated SEV-SNP host in an isolated network, and a service that runs in its guests.

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use simulated_guest::{ChipDirectory, KeyDistributionService, Transport};
use suites::{ChildGuard, Consortium, KeyFolder, Node, Result, Settings, cgs, run, scratch, simulated_guest_binary};

/// Set for the process that runs a test inside its namespaces.
const IS_ISOLATED: &str = "CGS_TEST_IS_ISOLATED";
/// Brings up the loopback interface, and replaces the hosts file with `$0`.
const SET_UP: &str = r#"ip link set lo up && mount --bind "$0" /etc/hosts && exec "$@""#;
/// Nodes and sidecars keep their default settings, so the name of AMD's server must lead to the mock.
const HOSTS: &str = "127.0.0.1 localhost kdsintf.amd.com\n";
const CONTRACT: &str = "/app/contracts/c";

pub fn is_isolated() -> bool {
    std::env::var_os(IS_ISOLATED).is_some()
}

/// Runs the calling test in a new process, in a network namespace that has only a loopback interface. `test` must be a
/// closure in the test function itself.
pub fn isolated<F: AsyncFnOnce(Host) -> Result<()>>(test: F) -> Result<()> {
    isolated_with(&["--map-root-user"], test)
}

/// Like [`isolated`], but keeps root's user IDs, because root runs each job as another user.
pub fn isolated_for_jobs<F: AsyncFnOnce(Host) -> Result<()>>(test: F) -> Result<()> {
    let is_root = std::os::unix::fs::MetadataExt::uid(&fs::metadata("/proc/self")?) == 0;
    isolated_with(if is_root { &[] } else { &["--map-root-user"] }, test)
}

fn isolated_with<F: AsyncFnOnce(Host) -> Result<()>>(user: &[&str], test: F) -> Result<()> {
    let path = std::any::type_name::<F>().trim_end_matches("::{{closure}}");
    let (_, name) = path.split_once("::").ok_or("the test has no module path")?;
    let scratch_name = name.replace("::", "-");
    if is_isolated() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        return runtime.block_on(test(Host::new(scratch(&format!("{scratch_name}/host"))?)?));
    }
    let hosts = scratch(&scratch_name)?.join("hosts");
    fs::write(&hosts, HOSTS)?;
    let mut command = Command::new("unshare");
    command.args(user).args(["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-c", SET_UP]).arg(hosts).arg(std::env::current_exe()?);
    command.args(["--exact", name, "--include-ignored"]).env(IS_ISOLATED, "1");
    command.env("XDG_CONFIG_HOME", scratch(&format!("{scratch_name}/config"))?);
    command.env("PATH", std::env::var("PATH")? + ":/usr/sbin:/sbin");
    for proxy in ["http_proxy", "https_proxy", "all_proxy"] {
        command.env_remove(proxy).env_remove(proxy.to_uppercase());
    }
    let output = run(&mut command)?;
    // A name that matches no test would also exit with 0.
    let has_passed = output.code == 0 && output.stdout.contains(" 1 passed");
    assert!(has_passed, "{}\n{}", output.stdout, output.stderr);
    Ok(())
}

/// Starts a node, and waits until it serves requests. If the node exits instead, returns its log as the error.
pub fn spawn_node(command: &mut Command) -> Result<ChildGuard> {
    let mut node = ChildGuard(command.stderr(Stdio::piped()).spawn()?);
    let mut log = String::new();
    for line in BufReader::new(node.0.stderr.as_mut().ok_or("no pipe")?).lines() {
        log += &line?;
        if log.contains("serving") {
            return Ok(node);
        }
    }
    Err(log.into())
}

/// A machine with one simulated chip.
pub struct Host {
    /// An empty directory for the test's files.
    pub directory: PathBuf,
    pub chip: ChipDirectory,
}

impl Host {
    fn new(directory: PathBuf) -> Result<Self> {
        let chip = ChipDirectory::open(&directory.join("chip"))?;
        Ok(Self { directory, chip })
    }

    /// Starts the mock at the default address of AMD's Key Distribution Service. It stops when dropped.
    pub fn start_certificate_server(&self) -> Result<KeyDistributionService> {
        KeyDistributionService::start(self.chip.clone(), 443, Transport::Https)
    }

    /// Returns the words to put before a command to run it in a guest. `guest` is a profile and any further options of
    /// `simulated-guest`, separated by spaces.
    pub fn launcher(&self, guest: &str) -> Vec<OsString> {
        let chip = self.directory.join("chip");
        let mut words = vec![simulated_guest_binary().into(), "--chip".into(), chip.into(), "--profile".into()];
        words.extend(guest.split(' ').chain(["--"]).map(OsString::from));
        words
    }
}

/// A service with one node, whose configuration has no `attestation` section unless a test adds one.
pub struct Service<'a> {
    host: &'a Host,
    pub node: Node,
    pub keys: KeyFolder,
    pub consortium: Consortium,
}

impl<'a> Service<'a> {
    pub fn prepare(host: &'a Host) -> Result<Self> {
        let keys = KeyFolder::with_share_holders(&host.directory.join("keys"), 1)?;
        Ok(Self {
            host,
            node: Node::prepare(
                &host.directory.join("node"),
                keys.path(),
                Settings { resume: Some("witnessed"), ..Settings::on_free_port()? },
            )?,
            consortium: Consortium::from_keys(&keys)?,
            keys,
        })
    }

    /// Creates and opens a service in `guest`, and stores a contract in its encrypted tables.
    pub async fn found(host: &'a Host, guest: &str) -> Result<Self> {
        let mut service = Self::prepare(host)?;
        service.boot(guest).await?;
        service.consortium.activate_and_open(&service.node).await?;
        let api = service.node.api(Some(service.consortium.first()))?;
        api.put(CONTRACT, &json!({"data": "text"})).await?.expect_status(200)?;
        Ok(service)
    }

    /// Stops the node and changes its settings.
    pub async fn configure(&mut self, change: impl FnOnce(&mut Settings)) -> Result<()> {
        self.node.stop().await?;
        let mut settings = self.node.settings().clone();
        change(&mut settings);
        self.node = Node::prepare(self.node.directory(), self.keys.path(), settings)?;
        Ok(())
    }

    pub async fn require_tee(&mut self, is_required: bool) -> Result<()> {
        let attestation = is_required.then(|| json!({"require_tee": true}));
        self.configure(|settings| settings.attestation = attestation).await
    }

    /// Stops the node if it is running, and starts it in a new guest (see [`Host::launcher`]).
    pub async fn boot(&mut self, guest: &str) -> Result<()> {
        self.node.stop().await?;
        self.node.set_launcher(self.host.launcher(guest));
        self.node.start().await
    }

    /// Boots the node, and asserts that it still has the service key and can decrypt the ledger.
    pub async fn assert_resumes(&mut self, guest: &str) -> Result<()> {
        let identity = self.node.identity()?;
        self.boot(guest).await?;
        assert_eq!(self.node.identity()?, identity, "{guest}");
        self.assert_has_contract().await
    }

    pub async fn assert_has_contract(&self) -> Result<()> {
        let api = self.node.api(Some(self.consortium.first()))?;
        assert_eq!(api.post(CONTRACT).await?.expect_status(200)?.json()?["data"], "text");
        Ok(())
    }

    /// Boots the node, asserts that it exits with an error and changes none of its keys, and returns the error.
    pub async fn refusal(&mut self, guest: &str) -> Result<String> {
        self.node.stop().await?;
        let sealed = fs::read(self.sealed_key()).ok();
        fs::write(self.node.directory().join("node.log"), "")?;
        assert!(self.boot(guest).await.is_err(), "the node started in {guest}");
        assert!(self.node.has_exited()?, "{}", self.node.log_tail());
        // Forget the process, so that the next boot does not send it a signal.
        self.node.kill()?;
        assert_eq!(fs::read(self.sealed_key()).ok(), sealed);
        Ok(self.node.log_tail().lines().last().unwrap_or_default().to_owned())
    }

    pub fn state_file(&self, name: impl AsRef<Path>) -> PathBuf {
        self.node.directory().join("ledger.state").join(name)
    }

    pub fn sealed_key(&self) -> PathBuf {
        self.state_file("sealing_key.sealed")
    }

    /// Returns the node's evidence as the service reports it.
    pub async fn quote(&self) -> Result<Value> {
        self.node.api(None)?.get("/node/quotes/self").await?.expect_status(200)?.json()
    }

    /// Returns the protection level that `cgs service verify` reports to a member who logs in with `expectations`.
    pub fn protection(&self, expectations: &[&str]) -> Result<Value> {
        let profiles = self.host.directory.join("profiles");
        let login = self.node.log_in(&profiles, "service", self.consortium.first(), expectations)?;
        login.expect_success("cgs login")?;
        let verified = cgs(&profiles, &["service", "verify", "--output", "json"])?;
        Ok(serde_json::from_str::<Value>(&verified.stdout)?["protection"].take())
    }
}
