//! Tests resilience to host conditions: log readers that exit or stall, full disks, signals from log rotation, and
//! addresses that are not reachable yet.

use std::fs::OpenOptions;
use std::io::Read;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use suites::{ChildGuard, Consortium, Group, KeyFolder, Node, Result, Settings, cgs, cgs_binary, node_binary, scratch};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Capacity of a pipe in bytes. `REQUESTS` requests produce more log output than this.
const PIPE_CAPACITY: usize = 64 << 10;
const REQUESTS: usize = 2000;

/// A single-node service that is configured but not started.
struct World {
    directory: PathBuf,
    keys: KeyFolder,
    node: Node,
}

impl World {
    fn new(name: &str, settings: Settings) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        Ok(Self { directory, keys, node })
    }
}

#[tokio::test]
async fn node_keeps_serving_after_log_reader_exits() -> Result<()> {
    let World { keys, mut node, .. } = World::new("machine-gone", Settings::on_free_port()?)?;
    node.spawn_with(Stdio::null(), Stdio::piped())?;
    node.wait_until_responding().await?;
    drop(node.take_log());
    // Each SIGHUP makes the node write a log line to the pipe, whose reader is now gone.
    for _ in 0..3 {
        node.signal(Signal::HUP)?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Consortium::from_keys(&keys)?.activate_and_open(&node).await?;
    node.stop().await
}

#[tokio::test]
async fn node_keeps_serving_while_log_reader_stalls() -> Result<()> {
    let settings = Settings { log: Some("trace".into()), ..Settings::on_free_port()? };
    let World { mut node, .. } = World::new("machine-still", settings)?;
    node.spawn_with(Stdio::null(), Stdio::piped())?;
    node.wait_until_responding().await?;
    let api = node.api(None)?;
    for _ in 0..REQUESTS {
        let answer = tokio::time::timeout(WAIT_TIMEOUT, api.get("/node/network")).await??;
        assert_eq!(answer.status, 200);
    }
    let mut log = node.take_log().ok_or("no pipe")?;
    let reading = std::thread::spawn(move || {
        let mut text = String::new();
        log.read_to_string(&mut text).map(|_| text)
    });
    node.stop().await?;
    let text = reading.join().map_err(|_| "the reader panicked")??;
    assert!(text.len() > PIPE_CAPACITY, "the pipe was not full");
    assert!(text.contains("stopping"), "the last lines arrive");
    Ok(())
}

#[tokio::test]
async fn node_starts_and_stops_with_full_log_disk() -> Result<()> {
    let World { keys, mut node, .. } = World::new("machine-full", Settings::on_free_port()?)?;
    let full = OpenOptions::new().write(true).open("/dev/full")?;
    node.spawn_with(full.try_clone()?, full)?;
    node.wait_until_responding().await?;
    Consortium::from_keys(&keys)?.activate_and_open(&node).await?;
    node.stop().await
}

#[test]
fn exit_code_is_preserved_when_stderr_is_unwritable() -> Result<()> {
    for log in ["/dev/full", "/dev/null"] {
        let log = OpenOptions::new().write(true).open(log)?;
        let ended = Command::new(node_binary()).args(["node", "--config", "absent.json"]).stderr(log).status()?;
        assert_eq!(ended.code(), Some(1));
    }
    Ok(())
}

/// Simulates an operator who once started the node manually as root, which left files that the node's usual user cannot
/// read.
#[tokio::test]
#[ignore = "needs root, a world-readable target directory"]
async fn startup_reports_owner_of_unreadable_files() -> Result<()> {
    const USER: u32 = 65534;
    let World { mut node, .. } = World::new("machine-owner", Settings::on_free_port()?)?;
    node.start().await?;
    node.stop().await?;
    for directory in ["", "ledger", "ledger.state", "snapshots"] {
        std::os::unix::fs::chown(node.directory().join(directory), Some(USER), None)?;
    }
    let mut command = Command::new(node_binary());
    command.args(["node", "--config", "node.json"]).current_dir(node.directory()).uid(USER);
    let ended = command.output()?;
    let error = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(1), "{error}");
    assert!(error.contains("belongs to user 0") && error.contains("`chown -R 65534 /"), "{error}");
    Ok(())
}

#[tokio::test]
async fn agent_keeps_serving_after_sighup_and_without_log_reader() -> Result<()> {
    let directory = scratch("machine-agent")?;
    let port = suites::reserve_port()?;
    let agent = Command::new(cgs_binary())
        .arg("--profile-dir")
        .arg(directory.join("profiles"))
        .args(["agent", "serve", "--address", &format!("127.0.0.1:{port}")])
        .env("XDG_RUNTIME_DIR", &directory)
        .env("CGS_LOG", "trace")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut agent = ChildGuard(agent);
    let is_ready = || async { status(&format!("http://127.0.0.1:{port}/ready")).await == Some(200) };
    let started = Instant::now();
    while !is_ready().await {
        assert!(started.elapsed() < WAIT_TIMEOUT, "the agent does not respond");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    drop(agent.0.stderr.take());
    kill_process(Pid::from_child(&agent.0), Signal::HUP)?;
    for _ in 0..20 {
        tokio::time::sleep(POLL_INTERVAL).await;
        assert!(is_ready().await);
    }
    Ok(())
}

/// A joining node must respond to health probes and notify systemd even while its join target does not respond, for
/// example because the target node was replaced.
#[tokio::test]
async fn waiting_node_responds_to_probes_and_service_manager() -> Result<()> {
    let target = format!("127.0.0.1:{}", suites::reserve_port()?);
    let admin = format!("127.0.0.1:{}", suites::reserve_port()?);
    let World { directory, mut node, .. } = World::new("machine-waiting", Settings::on_free_port()?)?;
    node.start().await?;
    let settings = Settings { join: Some(target), admin: Some(admin.clone()), ..Settings::on_free_port()? };
    let waiting = Node::prepare(&directory.join("waiting"), &directory.join("keys"), settings)?;
    std::fs::copy(node.service_certificate(), waiting.service_certificate())?;
    let manager = UnixDatagram::bind(directory.join("notify"))?;
    manager.set_read_timeout(Some(WAIT_TIMEOUT))?;
    let mut running = ChildGuard(start(waiting.directory(), &directory.join("notify"))?);
    let mut message = [0; 1024];
    let length = manager.recv(&mut message)?;
    let message = String::from_utf8_lossy(&message[..length]).into_owned();
    assert!(message.starts_with("READY=1\nSTATUS=") && message.contains("is not responding"), "{message}");

    assert_eq!(status(&format!("http://{admin}/livez")).await, Some(200));
    let ready = suites::http_client().build()?.get(format!("http://{admin}/readyz")).send().await?;
    assert_eq!(ready.status(), 503);
    let why = ready.text().await?;
    assert!(why.contains("is not responding"), "{why}");
    let metrics = suites::http_client().build()?.get(format!("http://{admin}/metrics")).send().await?.text().await?;
    assert!(metrics.contains("\ncgs_node_serving 0\n") && metrics.contains("process_open_fds"), "{metrics}");
    kill_process(Pid::from_child(&running.0), Signal::TERM)?;
    assert!(running.0.wait()?.success());
    Ok(())
}

/// The members remove a node while its machine is suspended. When the machine resumes, the node is unaware that it was
/// removed.
#[tokio::test]
async fn backup_does_not_rely_on_removed_node() -> Result<()> {
    let directory = scratch("machine-suspended")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut group = Group::create(&directory.join("nodes"), &keys).await?;
    for _ in 0..2 {
        group.join().await?;
    }
    group.wait_until_voting().await?;
    let index = if group.primary().await? == 1 { 2 } else { 1 };
    let (id, removed) = group.nodes.get(index).ok_or("no such node")?;
    let [known, fresh] = ["known", "fresh"].map(|name| directory.join(name));
    for profiles in [&known, &fresh] {
        removed.log_in(profiles, "service", group.consortium.first(), &[])?.expect_success("cgs login")?;
    }
    let copy = directory.join("copy").display().to_string();
    let backup = |profiles: &Path| cgs(profiles, &["service", "backup", &copy]);
    let before = backup(&known)?.expect_success("cgs service backup")?;
    let last = |said: &str| said.split_whitespace().last().map(str::to_owned);

    removed.signal(Signal::STOP)?;
    group.remove_node(id).await?;
    let (_, other) = group.nodes.first().ok_or("no such node")?;
    let member = other.api(Some(group.consortium.first()))?;
    member.put("/app/contracts/later", &serde_json::json!({"data": "x"})).await?.expect_status(200)?;
    removed.signal(Signal::CONT)?;

    // The `fresh` profile knows only the removed node's URL, so its backup fails. The `known` profile can fall back on
    // another node.
    let unconfirmed = backup(&fresh)?;
    assert_eq!(unconfirmed.code, 3, "{unconfirmed:?}");
    let complete = backup(&known)?.expect_success("cgs service backup")?;
    assert_ne!(last(&complete), last(&before), "the later transactions are there");
    Ok(())
}

fn start(directory: &Path, manager: &Path) -> Result<Child> {
    let mut command = Command::new(node_binary());
    command.args(["node", "--config", "node.json"]).current_dir(directory).env("NOTIFY_SOCKET", manager);
    Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
}

async fn status(url: &str) -> Option<u16> {
    Some(suites::http_client().build().ok()?.get(url).send().await.ok()?.status().as_u16())
}
