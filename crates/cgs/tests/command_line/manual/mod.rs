//! Runs the manual's code blocks as its readers would.
//!
//! Each page runs in its own network namespace, in which the guides' addresses belong to this machine, and each user
//! has a separate home directory. The annotations after a block's language specify who runs it and what setup comes
//! first (see `tests/README.md`).

#![allow(clippy::unwrap_used, clippy::panic, reason = "a panic is the failure report of a test")]

mod blocks;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::support::{CGS, ROOT_CERTIFICATES, write_keys};

/// `unshare` options that run as root in new namespaces, where all processes are killed when the first process exits.
const UNSHARE: [&str; 7] = ["--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
/// Time limit for one page in seconds, allowing for a busy machine.
const PAGE_TIMEOUT_SECS: &str = "180";
/// Members of the services that are set up before a page starts.
const MEMBERS: [&str; 4] = ["ada", "birch", "cedar", "helio"];
/// Pages that need another environment. "The manual" in `tests/README.md` lists their tests.
const TESTED_ELSEWHERE: [&str; 10] = [
    "docs/members/jobs.md",
    "docs/members/own-services.md",
    "docs/members/queries.md",
    "docs/members/spark.md",
    "docs/operate/high-availability.md",
    "docs/operate/kubernetes.md",
    "docs/operate/production.md",
    "docs/tutorials/first-workload.md",
    "docs/tutorials/pilot.md",
    "docs/workloads/write.md",
];

/// Defines a test for each page, and the `PAGES` list of all of them.
macro_rules! pages {
    ($($name:ident: $file:literal),+ $(,)?) => {
        const PAGES: &[&str] = &[$($file),+];
        $(
            #[test]
            #[ignore = "needs user namespaces, curl, jq, openssl, Python, Node.js"]
            fn $name() {
                run_page($file);
            }
        )+
    };
}

pages! {
    quickstart: "crates/cgs/tests/command_line/manual/further/quickstart.txt",
    agent: "docs/members/agent.md",
    auditor: "docs/operate/audit.md",
    azure: "docs/operate/azure.md",
    cloud_vm: "docs/operate/confidential-vm.md",
    consortium: "docs/members/contracts-as-code.md",
    contract: "docs/members/contracts.md",
    data: "docs/members/data.md",
    portal: "docs/members/team-portal.md",
    identity: "docs/workloads/identity.md",
    install: "docs/start/install.md",
    keys: "docs/members/keys.md",
    kvm: "docs/operate/kvm.md",
    member: "docs/members/join.md",
    operator: "docs/operate/service.md",
    packages: "docs/operate/packages.md",
    upgrade: "docs/operate/upgrade.md",
    own_hosts: "docs/workloads/own-images.md",
    page: "docs/members/web-ui.md",
    pods: "docs/workloads/confidential-containers.md",
    recovery: "docs/operate/recovery.md",
    releases: "docs/workloads/signed-builds.md",
    room: "docs/workloads/room.md",
    users: "docs/members/users.md",
}

fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// Runs a script in new namespaces, and returns whether it succeeded.
fn run(script: &str, directory: &Path, said: &File) -> bool {
    let mut command = Command::new("unshare");
    command.args(UNSHARE).args(["timeout", PAGE_TIMEOUT_SECS, "bash", "-c", script]).current_dir(directory);
    let programs = Path::new(CGS).parent().unwrap().display();
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    command
        .env("project", project())
        .env("world", directory)
        .env("HOME", directory)
        .env("SSL_CERT_FILE", ROOT_CERTIFICATES)
        .env("TMPDIR", directory);
    for variable in ["CGS_PROFILE", "CGS_PROFILE_DIR", "SSL_CERT_DIR", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR"] {
        command.env_remove(variable);
    }
    command.stdin(Stdio::null()).stdout(said.try_clone().unwrap()).stderr(said.try_clone().unwrap());
    command.status().is_ok_and(|status| status.success())
}

/// Runs a page's code blocks. Panics with the full output if a block exits with a code that the page does not state.
fn run_page(page: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let log = scratch.path().join("said");
    let said = File::create(&log).unwrap();
    let keys = scratch.path().join("keys");
    fs::create_dir(&keys).unwrap();
    for member in MEMBERS {
        write_keys(member, &keys);
    }
    let text = fs::read_to_string(project().join(page)).unwrap();
    let world = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command_line/manual/world.sh");
    let world = fs::read_to_string(world).unwrap();
    let script = format!("{world}\n{}\nat_the_end\n", blocks::script(page, &text));
    let has_succeeded = run(&script, scratch.path(), &said);
    let said = fs::read_to_string(log).unwrap();
    assert!(has_succeeded, "{said}");
    println!("{said}");
}

#[test]
fn d157_guides_reach_a_jobs_result_in_25_commands() {
    for page in ["docs/operate/kvm.md", "docs/operate/azure.md"] {
        let text = fs::read_to_string(project().join(page)).unwrap();
        let (_, steps) = text.split_once("\n## Found ").unwrap();
        let (steps, _) = steps.split_once("\n## Add nodes").unwrap();
        let blocks = steps.split("```").filter(|block| block.starts_with("sh "));
        let lines = blocks.flat_map(|block| block.lines().skip(1)).map(str::trim);
        let commands: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.ends_with('\\')).collect();
        // The requester's review opens the result.
        assert!(commands.last().unwrap().split_whitespace().eq(["cgs", "review", "#", "Birch"]), "{page}");
        assert!(commands.len() <= 25, "{page} has {} commands", commands.len());
    }
}

#[test]
fn d192_production_takes_20_commands_and_no_edit_of_the_node_configuration() {
    let text = fs::read_to_string(project().join("docs/operate/production.md")).unwrap();
    let blocks = text.split("```").filter(|block| block.starts_with("sh "));
    let lines = blocks.flat_map(|block| block.lines().skip(1)).map(str::trim);
    let commands: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.ends_with('\\')).collect();
    assert_eq!(commands.len(), 20, "{commands:?}");
    assert!(commands.iter().all(|command| !command.contains("&&")) && !text.contains("node.json"));
}

#[test]
fn every_page_with_commands_is_tested() {
    let mut pages = Vec::new();
    for section in ["start", "tutorials", "concepts", "members", "workloads", "operate"] {
        for entry in fs::read_dir(project().join("docs").join(section)).unwrap() {
            pages.push(format!("docs/{section}/{}", entry.unwrap().file_name().display()));
        }
    }
    let has_commands =
        |page: &String| fs::read_to_string(project().join(page)).is_ok_and(|text| text.contains("```sh"));
    pages.retain(|page| {
        has_commands(page) && !TESTED_ELSEWHERE.contains(&page.as_str()) && !PAGES.contains(&page.as_str())
    });
    assert!(pages.is_empty(), "not typed: {pages:?}");
}
