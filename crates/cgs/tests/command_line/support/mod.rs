//! Test support for running the `cgs` binary as a user would, and for starting nodes.

#![allow(dead_code, unreachable_pub, reason = "each test file is a crate and uses a part of this")]
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

pub mod clean_room;
mod guest;
pub mod http;
pub mod recorder;
pub mod shell;

use std::{
    fmt::Display,
    fs::{self, File},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use client::{
    Action, Ballot, PinPolicy, Service,
    assessment::{Expectations, assess},
    custody::{Refusal, Risk, RiskFinding, RiskOwner},
    protection::TrustedPrograms,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{age_files, node::NodeProcess, review::approval, risks::suggested_options};

pub const CGS: &str = env!("CARGO_BIN_EXE_cgs");
/// Replaces the system's root certificates, which a minimal system lacks. No test server has this certificate.
pub const ROOT_CERTIFICATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/key-files/member.pem");
/// Cached member keys are replaced long before their certificates expire.
const MAX_KEY_AGE: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    pub fn capture(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Asserts the exit code, and returns standard output followed by standard error.
    #[track_caller]
    pub fn expect_exit(self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:#?}");
        format!("{}{}", self.out, self.err)
    }

    /// Asserts the exit code, and parses standard output as JSON.
    #[track_caller]
    pub fn json(self, code: i32) -> Value {
        assert_eq!(self.code, code, "{self:#?}");
        serde_json::from_str(&self.out).unwrap_or_else(|why| panic!("{why}: {self:#?}"))
    }
}

/// A test user who runs commands in `directory` and has a separate configuration directory. Unless the user is
/// [wary](Self::wary), it accepts the risks that a refusal names, and runs the command again.
pub struct TestUser {
    pub directory: PathBuf,
    pub profiles: PathBuf,
    configuration: PathBuf,
    is_wary: bool,
}

/// Gives the same answer to every question about a risk.
#[derive(Debug)]
pub struct Answer(pub bool);

impl RiskOwner for Answer {
    fn warn(&self, _: &RiskFinding) {}

    fn accepts(&self, _: &Refusal) -> bool {
        self.0
    }
}

impl TestUser {
    pub fn new(directory: &Path, configuration: &str) -> Self {
        let configuration = directory.join(configuration);
        Self { directory: directory.to_path_buf(), profiles: configuration.join("cgs"), configuration, is_wary: false }
    }

    /// Makes the user accept only the risks that a command line names.
    #[must_use]
    pub fn wary(self) -> Self {
        Self { is_wary: true, ..self }
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(CGS);
        command.args(arguments).current_dir(&self.directory).stdin(Stdio::null());
        // Few tests concern results. Those of this option use `paste`, which runs a line exactly as it is written.
        let writes_draft = arguments.windows(2).any(|words| matches!(words, ["contract", "create" | "update"]));
        if writes_draft && arguments.first() != Some(&"complete") {
            command.arg("--allow-unreviewed");
        }
        self.set_environment(&mut command);
        command
    }

    /// Sets `command`'s environment so that it uses this user's profiles by default, and keeps its files in the
    /// test's directory.
    pub fn set_environment(&self, command: &mut Command) {
        command
            .env_remove("CGS_PROFILE")
            .env_remove("CGS_PROFILE_DIR")
            .env_remove("SSL_CERT_DIR")
            .env("SSL_CERT_FILE", ROOT_CERTIFICATES)
            .env("HOME", &self.configuration)
            .env("TMPDIR", &self.directory)
            .env("XDG_CONFIG_HOME", &self.configuration);
    }

    /// Runs a command line in a shell, as if the user had pasted it from a command's output.
    pub fn paste(&self, line: &str) -> CommandOutput {
        CommandOutput::capture(&mut self.shell(line))
    }

    /// Returns a shell that runs `line` with `cgs` on the `PATH`.
    pub fn shell(&self, line: &str) -> Command {
        let path =
            format!("{}:{}", Path::new(CGS).parent().unwrap().display(), std::env::var("PATH").unwrap_or_default());
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.directory).env("PATH", path).stdin(Stdio::null());
        self.set_environment(&mut shell);
        shell
    }

    pub fn cgs(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = self.command(arguments);
        let mut accepted = Vec::new();
        loop {
            let output = CommandOutput::capture(&mut command);
            let options = suggested_options(&format!("{}{}", output.out, output.err), &mut accepted);
            if self.is_wary || output.code == 0 || options.is_empty() {
                return output;
            }
            command.args(options);
        }
    }

    /// Runs `cgs` with the whitespace-separated arguments in `line`.
    pub fn run_line(&self, line: &str) -> CommandOutput {
        self.cgs(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Writes `value` as JSON to a file in the user's working directory.
    pub fn write(&self, name: &str, value: &Value) {
        fs::write(self.directory.join(name), value.to_string()).unwrap();
    }

    /// Runs `cgs` with `--output json`, asserts that it succeeds and returns the parsed output.
    #[track_caller]
    pub fn run_json(&self, line: &str) -> Value {
        self.run_line(&format!("{line} --output json")).json(0)
    }

    /// Writes a new age key.
    pub fn write_data_key(&self, name: &str) {
        age_files::write_key(self.directory.join(name));
    }

    /// Encrypts a file or a folder to the key in the file `key`.
    pub fn encrypt(&self, key: &str, source: &str, to: &str) {
        age_files::encrypt(self.directory.join(key), self.directory.join(source), self.directory.join(to));
    }

    /// Saves and selects a member profile for a service that is not running. `cgs login` refuses to save such a
    /// profile.
    pub fn store_profile(&self, name: &str, url: &str, member: &str) {
        let file = |kind: &str| self.directory.join(format!("{member}_{kind}.pem"));
        let profile = client::Profile {
            url: format!("https://{url}"),
            // Use the member's certificate as the service certificate. Any certificate will do, because the service
            // never responds.
            service_certificate: fs::read_to_string(file("cert")).unwrap(),
            member_certificate_file: Some(file("cert")),
            member_key_file: Some(file("privk")),
            nodes: None,
            token_file: None,
        };
        client::Profiles::in_directory(self.profiles.clone()).save(name, &profile).unwrap();
    }

    /// Runs a proposing command with `--vote` and asserts that the proposal is accepted. This works only if the user's
    /// vote alone is enough.
    #[track_caller]
    pub fn decide(&self, line: &str) {
        let decided = self.run_json(&format!("{line} --vote"));
        assert_eq!(decided["proposal"]["proposalState"], "Accepted", "{line}: {decided:#}");
    }

    /// Reviews the only item that `selection` selects, and approves it by its digest. The output of the approval follows
    /// what was shown.
    #[track_caller]
    pub fn approve(&self, selection: &str) -> CommandOutput {
        self.approve_with(selection, "")
    }

    /// Like [`Self::approve`], with further `options` for the approval.
    #[track_caller]
    pub fn approve_with(&self, selection: &str, options: &str) -> CommandOutput {
        let shown = self.run_line(&format!("review {selection}")).expect_exit(0);
        let approved = self.run_line(&format!("{} {options}", approval(&shown).join(" ")));
        CommandOutput { out: shown + &approved.out, ..approved }
    }

    /// Returns the items that `cgs status` lists.
    #[track_caller]
    pub fn inbox(&self) -> Value {
        self.run_json("status")["inbox"].take()
    }

    /// Proposes a contract, and has this user and `other` review and accept it.
    #[track_caller]
    pub fn decide_with(&self, other: &Self, contract: &str) {
        self.run_line(&format!("contract show {contract}")).expect_exit(0);
        self.run_line(&format!("contract propose {contract} --vote")).expect_exit(0);
        other.approve(contract).expect_exit(0);
    }

    /// Adds and activates a new member, and returns its test user.
    pub fn with_member(&self, name: &str) -> Self {
        write_keys(name, &self.directory);
        self.decide(&format!("member add {name} --cert {name}_cert.pem"));
        self.welcome(name)
    }

    /// Invites, logs in and activates a member that has already been added.
    pub fn welcome(&self, name: &str) -> Self {
        self.run_line(&format!("member invite {name} --file {name}.json")).expect_exit(0);
        let member = Self::new(&self.directory, &format!("profiles-{name}"));
        let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
        member.run_line(&format!("login {name} --invitation {name}.json {keys}")).expect_exit(0);
        member.online(name, activate);
        member
    }

    /// Runs `work` against a profile's service in-process, which takes a third of the time of running a command.
    pub fn online<T>(&self, profile: &str, work: impl AsyncFnOnce(&Service) -> client::Result<T>) -> T {
        let profiles = client::Profiles::in_directory(self.profiles.clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let done = runtime.block_on(async {
            let service = Service::open(&profiles, profile, PinPolicy::Enforce).await?;
            let done = Box::pin(work(&service.asking(Arc::new(Answer(!self.is_wary))))).await?;
            service.keep_pin().await.map(|()| done)
        });
        done.unwrap()
    }
}

/// Verifies the service, accepts the risk of its platform and activates the member, who creates no spare key.
async fn activate(service: &Service) -> client::Result<()> {
    let expectations = Expectations { constitution: sandbox::DEFAULT_CONSTITUTION, invitation: None, build: None };
    let (assessment, _, report) = assess(service, expectations, &TrustedPrograms::default()).await?;
    let risks = [Risk::VirtualPlatform, Risk::UnattestedProgram];
    service.record_verification(&assessment, &report, None, &risks).await?;
    service.activate(&assessment.judged).await?.unwrap();
    Ok(())
}

async fn open(service: &Service) -> client::Result<()> {
    let identity = json!({ "next_service_identity": service.service_info().await?.certificate });
    let opening = Action::new("transition_service_to_open", identity);
    let proposal = service.propose(&[opening]).await?;
    service.vote(&proposal.id, &Ballot::Accept).await.map(|_| ())
}

/// Returns a port that no other test can take.
pub fn free_port() -> u16 {
    test_support::ports::reserve_port().unwrap()
}

/// A node with its own subdirectory in a scratch directory. The process is killed on drop.
pub struct Node {
    pub directory: PathBuf,
    pub url: String,
    process: NodeProcess,
}

impl Node {
    /// Writes the configuration for a new service, along with the keys of its founding member, `member0`.
    pub fn prepare(scratch: &Path) -> Self {
        let port = free_port();
        let directory = scratch.join("node");
        let person = TestUser::new(scratch, "nobody");
        person.run_line(&format!("node init node --azure-containers --address 127.0.0.1:{port}")).expect_exit(0);
        // Tests read the service anonymously, but its restarts need the usual confirmation.
        edit_json(&directory.join("node.json"), |node| node["command"]["start"]["resume"] = "witnessed".into());
        write_keys("member0", &directory);
        any_admin_port(&directory.join("node.json"));
        Self::in_directory(directory, &format!("127.0.0.1:{port}"))
    }

    /// Uses a directory that is already configured for a node at `address`.
    pub fn in_directory(directory: PathBuf, address: &str) -> Self {
        Self { process: NodeProcess::new(&directory), directory, url: format!("https://{address}") }
    }

    /// Starts a node that asks to join `first`'s service, without waiting for it to be admitted.
    pub fn join(scratch: &Path, name: &str, first: &Self) -> Self {
        let port = free_port();
        let directory = scratch.join(name);
        let init = format!("node init {name} --address 127.0.0.1:{port} --service-cert node/service_cert.pem");
        TestUser::new(scratch, "nobody").run_line(&format!("{init} --join {}", first.url)).expect_exit(0);
        any_admin_port(&directory.join("node.json"));
        let mut node = Self::in_directory(directory, &format!("127.0.0.1:{port}"));
        node.spawn();
        node
    }

    /// Applies `change` to `node.json`.
    pub fn configure(&self, change: impl FnOnce(&mut Value)) {
        edit_json(&self.directory.join("node.json"), change);
    }

    /// Starts the node without waiting for it to be ready.
    pub fn spawn(&mut self) {
        self.spawn_from(Path::new(CGS));
    }

    /// Starts the node from the executable `program` without waiting for it to be ready, and returns its process ID.
    pub fn spawn_from(&mut self, program: &Path) -> u32 {
        self.spawn_with(Command::new(program))
    }

    fn spawn_with(&mut self, program: Command) -> u32 {
        let mut command = self.process.command(program);
        or_panic(self.process.launch(command.arg("--stop-with-parent")));
        self.process.pid().unwrap()
    }

    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_open();
    }

    /// Waits until the node responds and reports that the service is opening or open.
    pub fn wait_until_open(&mut self) {
        // This prefix matches both `Opening` and `Open`.
        self.wait_for_status("Open");
    }

    /// Waits until the node responds and reports a service status that starts with `status`.
    pub fn wait_for_status(&mut self, status: &str) {
        let expected = format!(r#""service_status":"{status}"#);
        self.wait_until(|url| http::get(url, "/node/network").is_ok_and(|response| response.text.contains(&expected)));
    }

    /// Waits until the node accepts connections, whatever its status.
    pub fn wait_until_listening(&mut self) {
        self.wait_until(|url| TcpStream::connect(url.trim_start_matches("https://")).is_ok());
    }

    /// Waits until the node has written its service certificate, and `is_ready` accepts its URL.
    fn wait_until(&mut self, is_ready: impl Fn(&str) -> bool) {
        let certificate = self.directory.join("service_cert.pem");
        or_panic(self.process.block_until(|| certificate.exists() && is_ready(&self.url)));
    }

    /// Waits for the node to exit on its own, and returns its exit code.
    pub fn exit_code(&mut self) -> Option<i32> {
        or_panic(self.process.wait_for_exit()).code()
    }

    /// Kills the node with SIGKILL and waits for it to exit.
    pub fn kill(&mut self) {
        or_panic(self.process.kill());
    }

    /// Lets no request be answered while `work` runs.
    pub fn stall(&self, work: impl FnOnce()) {
        or_panic(self.process.run_while_suspended(|| {
            work();
            Ok(())
        }));
    }

    /// Waits until the log contains `text`.
    pub fn wait_for_log(&self, text: &str) {
        or_panic(self.process.wait_for_log(text));
    }

    pub fn log(&self) -> String {
        self.process.log()
    }
}

/// Like `unwrap`, but keeps the line breaks of the log that the error quotes.
fn or_panic<T>(result: Result<T, impl Display>) -> T {
    result.unwrap_or_else(|why| panic!("{why}"))
}

/// Writes the files that `cgs member keygen NAME` produces. They are slow to generate, so all test processes share one
/// set for each name, until `cgs` is rebuilt.
pub fn write_keys(name: &str, directory: &Path) {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("member-keys").join(name);
    fs::create_dir_all(&cache).unwrap();
    let lock = File::open(&cache).unwrap();
    lock.lock().unwrap();
    let keys = cache.join("keys");
    let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    let limit = age(CGS.as_ref()).unwrap_or_default().min(MAX_KEY_AGE);
    if age(&keys).is_none_or(|age| age > limit) {
        // Renaming ensures that an interrupted run leaves no partial set.
        let scratch = tempfile::tempdir_in(&cache).unwrap();
        TestUser::new(scratch.path(), "nobody").run_line(&format!("member keygen {name} --dir new")).expect_exit(0);
        let _ = fs::rename(&keys, scratch.path().join("old"));
        fs::rename(scratch.path().join("new"), &keys).unwrap();
    }
    for file in fs::read_dir(keys).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), directory.join(file.file_name())).unwrap();
    }
}

/// Starts a new, open service. Its founder is an active member, logged in with the profile `me`.
pub fn open_service() -> (TempDir, Node, TestUser) {
    open_service_with(|_| {})
}

/// Like [`open_service`], but applies `change` to `node.json` first.
pub fn open_service_with(change: impl FnOnce(&mut Value)) -> (TempDir, Node, TestUser) {
    open_service_by(|node| {
        node.configure(change);
        node.start();
    })
}

/// Like [`open_service`], but lets `start` start the prepared node.
pub fn open_service_by(start: impl FnOnce(&mut Node)) -> (TempDir, Node, TestUser) {
    let scratch = tempfile::tempdir().unwrap();
    let mut node = Node::prepare(scratch.path());
    start(&mut node);
    let person = TestUser::new(scratch.path(), "profiles");
    person.run_line(&login("me", &node)).expect_exit(0);
    person.online("me", async |service| {
        activate(service).await?;
        open(service).await
    });
    (scratch, node, person)
}

/// Returns the `cgs` arguments that log in as the founder with the given profile name.
pub fn login(profile: &str, node: &Node) -> String {
    format!(
        "login {profile} --url {} --service-cert node/service_cert.pem --member-cert node/member0_cert.pem \
         --member-key node/member0_privk.pem",
        node.url
    )
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
    fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
}

/// Binds the admin (metrics) interface to any free port. The default, one above the node's port, may belong to another
/// test.
fn any_admin_port(file: &Path) {
    edit_json(file, |node| node["admin"]["bind_address"] = "127.0.0.1:0".into());
}

fn edit_json(file: &Path, change: impl FnOnce(&mut Value)) {
    let mut value: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    change(&mut value);
    fs::write(file, value.to_string()).unwrap();
}
